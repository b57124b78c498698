//! CLIENT TRACKING and related commands: the settings of client-side caching. Leaves invalidations to [`crate::tracking`].

use tenure_engine::CommandError;
use tenure_engine::command::{Flags, specs};
use tenure_ownership::Standing;

use crate::client::{PREFIX_BYTES, Tracker, TrackingMode};
use crate::commands::argument::{integer, is, one_of, to_text};
use crate::session::{Next, SessionCall, SessionCommand, SessionError, TrackingError};
use crate::tracking::PREFIXES_MAX;

pub(super) const TRACKING: SessionCommand = SessionCommand::new(
    specs::CLIENT_TRACKING.doc(
        "Turns invalidation messages for the keys that the connection caches on or off.",
        "O(N*log(M)) for N prefixes, and M prefixes of all clients",
    ),
    tracking,
);

/// Options of CLIENT TRACKING, not yet checked against each other.
#[derive(Debug, Default)]
struct Options<'a> {
    redirect: Option<u64>,
    prefixes: Vec<&'a [u8]>,
    bcast: bool,
    optin: bool,
    optout: bool,
    noloop: bool,
}

fn tracking(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let options = Options::parse(call)?;
    if one_of(&call.args[2], "on", "off")? {
        if options.bcast && call.turn.standing() == Standing::Sealed {
            // No write arrives here.
            call.turn.can_run(Flags::READONLY)?;
        }
        check_room(call, options.prefixes.len())?;
        let tracker = options.check(call.client.info.borrow().tracker.as_deref())?;
        call.replica.frontend.tracking.enable(call.client, tracker);
    } else {
        call.replica.frontend.tracking.disable(call.client);
    }
    call.reply.ok();
    Ok(Next::Continue)
}

/// Checks that a client can add this many prefixes. A short request could otherwise take 20 times its size.
fn check_room(call: &SessionCall<'_, '_>, prefixes: usize) -> Result<(), TrackingError> {
    if prefixes > call.replica.frontend.tracking.prefixes_left() {
        return Err(TrackingError::TooManyPrefixes { max: PREFIXES_MAX });
    }
    let present_bytes = call
        .client
        .info
        .borrow()
        .tracker
        .as_deref()
        .map_or(0, Tracker::memory_bytes);
    let bytes = present_bytes + call.args.bytes() + prefixes * PREFIX_BYTES;
    if bytes > call.replica.output_bytes_max(call.client) {
        return Err(TrackingError::NoMemoryForPrefixes);
    }
    Ok(())
}

impl<'a> Options<'a> {
    fn parse(call: &SessionCall<'a, '_>) -> Result<Self, SessionError> {
        let (mut options, mut words) = (Self::default(), call.args.from(3).iter());
        while let Some(word) = words.next() {
            match word {
                _ if is(word, "bcast") => options.bcast = true,
                _ if is(word, "optin") => options.optin = true,
                _ if is(word, "optout") => options.optout = true,
                _ if is(word, "noloop") => options.noloop = true,
                _ if is(word, "prefix") => options.prefixes.push(words.next().ok_or(CommandError::Syntax)?),
                _ if is(word, "redirect") => {
                    let id = words.next().ok_or(CommandError::Syntax)?;
                    if options.redirect.is_some() {
                        return Err(TrackingError::TwoRedirects.into());
                    }
                    let id = u64::try_from(integer(id)?).ok();
                    let target = id.and_then(|id| call.replica.frontend.clients.get(id));
                    options.redirect = Some(target.ok_or(TrackingError::NoSuchRedirect)?.id);
                }
                _ => return Err(CommandError::Syntax.into()),
            }
        }
        Ok(options)
    }

    /// Returns the settings if the options fit each other and the present ones. The checks have the order of Redis.
    fn check(&self, present: Option<&Tracker>) -> Result<Tracker, TrackingError> {
        let was = |mode| present.is_some_and(|present| present.mode == mode);
        let mut tracker = Tracker::default();
        tracker.mode = match (self.bcast, self.optin, self.optout) {
            (false, ..) if !self.prefixes.is_empty() => return Err(TrackingError::PrefixWithoutBroadcast),
            _ if present.is_some() && self.bcast != was(TrackingMode::Broadcast) => {
                return Err(TrackingError::SwitchesBroadcast);
            }
            (true, false, false) => TrackingMode::Broadcast,
            (true, ..) => return Err(TrackingError::OptWithBroadcast),
            (false, true, true) => return Err(TrackingError::OptInAndOut),
            (false, true, false) if was(TrackingMode::OptOut) => return Err(TrackingError::SwitchesOpt),
            (false, false, true) if was(TrackingMode::OptIn) => return Err(TrackingError::SwitchesOpt),
            (false, true, false) => TrackingMode::OptIn,
            (false, false, true) => TrackingMode::OptOut,
            (false, false, false) => TrackingMode::Reads,
        };
        for prefix in &self.prefixes {
            if let Some(other) = present.and_then(|present| present.overlapping(prefix)) {
                let (prefix, other) = (to_text(prefix), to_text(other));
                return Err(TrackingError::OverlapsExisting { prefix, other });
            }
            if let Some(earlier) = tracker.overlapping(prefix) {
                let (prefix, other) = (to_text(earlier), to_text(prefix));
                return Err(TrackingError::OverlapsProvided { prefix, other });
            }
            tracker.add_prefix(&(*prefix).into());
        }
        if self.bcast && self.prefixes.is_empty() {
            tracker.add_prefix(&[].into());
        }
        (tracker.redirect, tracker.ignores_own_writes) = (self.redirect, self.noloop);
        Ok(tracker)
    }
}

pub(super) const CACHING: SessionCommand = SessionCommand::new(
    specs::CLIENT_CACHING.doc(
        "Says whether the keys of the next command, transaction or script are tracked.",
        "O(1)",
    ),
    |call| {
        let mut info = call.client.info.borrow_mut();
        let tracker = info.tracker.as_mut().ok_or(TrackingError::NotTracking)?;
        let (word, mode, needed) = match one_of(&call.args[2], "yes", "no")? {
            true => ("YES", "OPTIN", TrackingMode::OptIn),
            false => ("NO", "OPTOUT", TrackingMode::OptOut),
        };
        if tracker.mode != needed {
            return Err(TrackingError::CachingInOtherMode { word, mode }.into());
        }
        tracker.has_caching = true;
        call.reply.ok();
        Ok(Next::Continue)
    },
);

pub(super) const GETREDIR: SessionCommand = SessionCommand::new(
    specs::CLIENT_GETREDIR.doc(
        "Returns the ID of the connection that gets invalidation messages.",
        "O(1)",
    ),
    |call| {
        call.reply
            .integer(Tracker::redirection(call.client.info.borrow().tracker.as_deref()));
        Ok(Next::Continue)
    },
);

pub(super) const TRACKINGINFO: SessionCommand = SessionCommand::new(
    specs::CLIENT_TRACKINGINFO.doc(
        "Describes the tracking of keys for the connection.",
        "O(N) for N prefixes",
    ),
    |call| {
        let info = call.client.info.borrow();
        let tracker = info.tracker.as_deref();
        let flags = tracker.map_or(vec!["off"], flags);
        call.reply.map(3);
        call.reply.bulk(b"flags");
        call.reply.set(flags.len());
        flags.iter().for_each(|flag| call.reply.bulk(flag.as_bytes()));
        call.reply.bulk(b"redirect");
        call.reply.integer(Tracker::redirection(tracker));
        call.reply.bulk(b"prefixes");
        call.reply.array(tracker.map_or(0, |tracker| tracker.prefixes().len()));
        let prefixes = tracker.into_iter().flat_map(Tracker::prefixes);
        prefixes.for_each(|prefix| call.reply.bulk(prefix));
        Ok(Next::Continue)
    },
);

fn flags(tracker: &Tracker) -> Vec<&'static str> {
    let (mode, caching) = match tracker.mode {
        TrackingMode::Reads => (None, None),
        TrackingMode::OptIn => (Some("optin"), Some("caching-yes")),
        TrackingMode::OptOut => (Some("optout"), Some("caching-no")),
        TrackingMode::Broadcast => (Some("bcast"), None),
    };
    let flags = [
        Some("on"),
        mode,
        caching.filter(|_| tracker.has_caching),
        tracker.ignores_own_writes.then_some("noloop"),
        tracker.is_redirect_broken.then_some("broken_redirect"),
    ];
    flags.into_iter().flatten().collect()
}

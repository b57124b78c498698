//! XCLAIM and XAUTOCLAIM: a consumer takes over entries that have been pending for too long.

use std::collections::BTreeMap;

use super::delivery::{Delivery, ENTRIES_MAX};
use super::{count_of, reply_entries, with_group};
use crate::command::{Command, Flags, specs};
use crate::commands::shown;
use crate::number::parse_i64;
use crate::types::stream::id::Id;
use crate::types::stream::value::{COUNTER_MAX, Group, StreamEntry};
use crate::{Args, CommandError, Effect, Image, Reply, Stream, StreamChange, StreamError};

/// Number of entries that XAUTOCLAIM claims without COUNT.
const DEFAULT_COUNT: usize = 100;
/// Number of pending entries that XAUTOCLAIM examines for each one that it may claim.
const ATTEMPTS_PER_ENTRY: usize = 10;
/// Maximum COUNT of XAUTOCLAIM, as in Redis.
const COUNT_MAX: i64 = i64::MAX / 16;

pub(super) const XCLAIM: Command = Command::new(
    specs::XCLAIM.with(Flags::AMPLIFIES).doc(
        "Transfers pending entries to a consumer, if they have been idle for long enough.",
        "O(K*log(N)) for K IDs and N entries",
    ),
    |call| {
        let (args, now) = (call.args, call.image.now().as_unix_millis());
        let (stream, group) = with_group(call.image.get(&args[1])?, &args[1], &args[2], "")?;
        let mut options = Options::new(args, "XCLAIM", now)?;
        let ids: Vec<_> = args.from(5).iter().map_while(|id| Id::parse(id).ok()).collect();
        options.parse(args.from(5 + ids.len()))?;
        let mut claim = Claim::new(stream, group, options);
        ids.into_iter().for_each(|id| claim.examine(id));
        claim.reply_claimed(call.reply)?;
        call.reply.check_length()?;
        write(claim.finish(args)?, args, call.image)
    },
);

pub(super) const XAUTOCLAIM: Command = Command::new(
    specs::XAUTOCLAIM.with(Flags::AMPLIFIES).doc(
        "Searches the pending entries from an ID on, and transfers those to a consumer that have been idle for long enough.",
        "O(M*log(N)) for a count of M and N entries",
    ),
    |call| {
        let (args, now) = (call.args, call.image.now().as_unix_millis());
        let mut options = Options::new(args, "XAUTOCLAIM", now)?;
        let start = Id::parse_start(&args[5])?;
        let (mut count, mut words) = (DEFAULT_COUNT, args.from(6).iter());
        while let Some(option) = words.next() {
            match option.to_ascii_uppercase().as_slice() {
                b"JUSTID" => options.only_ids = true,
                b"COUNT" => {
                    let number = parse_i64(words.next().ok_or(CommandError::Syntax)?);
                    let number = number.filter(|number| (1..=COUNT_MAX).contains(number));
                    count = count_of(number.ok_or(StreamError::CountOutOfRange)?).min(ENTRIES_MAX);
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        let (stream, group) = with_group(call.image.get(&args[1])?, &args[1], &args[2], "")?;
        let mut claim = Claim::new(stream, group, options);
        let mut ids = group.pending().range(start..).map(|(id, _)| *id);
        for id in ids.by_ref().take(count * ATTEMPTS_PER_ENTRY) {
            claim.examine(id);
            if claim.claimed.len() + claim.deleted.len() == count {
                break;
            }
        }
        call.reply.array(3);
        ids.next().unwrap_or(Id::MIN).reply(call.reply);
        claim.reply_claimed(call.reply)?;
        call.reply.array(claim.deleted.len());
        claim.deleted.iter().for_each(|id| id.reply(call.reply));
        call.reply.check_length()?;
        write(claim.finish(args)?, args, call.image)
    },
);

/// Options of both commands. Times are in milliseconds.
#[derive(Default)]
struct Options {
    now: u64,
    idle_min: u64,
    delivered_at: u64,
    /// RETRYCOUNT: number of deliveries that claimed entries get.
    deliveries: Option<u64>,
    /// FORCE: entries that aren't pending are claimed too.
    forces: bool,
    /// JUSTID: the reply has no fields, and doesn't count as a delivery.
    only_ids: bool,
    /// LASTID: the group is moved forward to this ID.
    last_id: Id,
}

impl Options {
    /// Creates the defaults, with the minimum idle time from the arguments.
    fn new(args: Args<'_>, command: &'static str, now: u64) -> Result<Self, StreamError> {
        let argument = "min-idle-time";
        let idle_min = parse_i64(&args[4]).ok_or(StreamError::InvalidArgument { argument, command })?;
        Ok(Self {
            now,
            idle_min: idle_min.max(0).unsigned_abs(),
            delivered_at: now,
            ..Self::default()
        })
    }

    /// Parses the options of XCLAIM.
    fn parse(&mut self, options: Args<'_>) -> Result<(), StreamError> {
        let (now, command, mut words) = (self.now, "XCLAIM", options.iter());
        while let Some(option) = words.next() {
            let unknown = || StreamError::UnknownClaimOption { option: shown(option) };
            // `None` if it is negative.
            let mut natural = |argument| {
                let number = parse_i64(words.next().ok_or_else(unknown)?);
                let number = number.ok_or(StreamError::InvalidArgument { argument, command })?;
                Ok(u64::try_from(number).ok())
            };
            // A time before 1970 or in the future means now.
            let past = |at: Option<u64>| at.map_or(now, |at| at.min(now));
            match option.to_ascii_uppercase().as_slice() {
                b"FORCE" => self.forces = true,
                b"JUSTID" => self.only_ids = true,
                b"IDLE" => self.delivered_at = past(natural("IDLE option")?.and_then(|idle| now.checked_sub(idle))),
                b"TIME" => self.delivered_at = past(natural("TIME option")?),
                b"RETRYCOUNT" => self.deliveries = natural("RETRYCOUNT option")?,
                b"LASTID" => self.last_id = Id::parse(words.next().ok_or_else(unknown)?)?,
                _ => return Err(unknown()),
            }
        }
        Ok(())
    }
}

/// Entries that a command has decided to claim so far.
struct Claim<'a> {
    stream: &'a Stream,
    group: &'a Group,
    options: Options,
    /// Claimed entries in the order of the reply. An entry that is named twice may be claimed twice.
    claimed: Vec<StreamEntry<'a>>,
    /// New numbers of deliveries of the claimed entries.
    deliveries: BTreeMap<Id, u64>,
    /// Pending entries that were removed from the stream. They are acknowledged instead of claimed.
    deleted: Vec<Id>,
}

impl<'a> Claim<'a> {
    fn new(stream: &'a Stream, group: &'a Group, options: Options) -> Self {
        Self {
            stream,
            group,
            options,
            claimed: Vec::new(),
            deliveries: BTreeMap::new(),
            deleted: Vec::new(),
        }
    }

    /// Claims an entry if the options allow it.
    fn examine(&mut self, id: Id) {
        let options = &self.options;
        let again = self.deliveries.get(&id).map(|count| (options.delivered_at, *count));
        let stored = self.group.pending().get(&id);
        let pending = again.or(stored.map(|pending| (pending.delivered_at, pending.deliveries)));
        let Some(entry) = self.stream.entries.get(id) else {
            return self.deleted.extend(pending.map(|_| id));
        };
        let before = match pending {
            Some((at, deliveries)) if options.now.saturating_sub(at) >= options.idle_min => deliveries,
            None if options.forces => 1,
            Some(_) | None => return,
        };
        let counted = COUNTER_MAX.min(before.saturating_add((!options.only_ids).into()));
        self.deliveries.insert(id, options.deliveries.unwrap_or(counted));
        self.claimed.push(entry);
    }

    fn reply_claimed(&self, reply: &mut dyn Reply) -> Result<(), CommandError> {
        if !self.options.only_ids {
            return reply_entries(reply, self.claimed.iter().copied());
        }
        reply.array(self.claimed.len());
        self.claimed.iter().for_each(|entry| entry.id.reply(reply));
        Ok(())
    }

    /// Returns the delivery, and the IDs to acknowledge.
    fn finish<'r>(self, args: Args<'r>) -> Result<(Delivery<'r>, Vec<Id>), StreamError> {
        let names = [1, 2, 3].map(|at| args.get(at).unwrap_or_default());
        let mut delivery = Delivery::new(names, self.group, self.options.now)?;
        delivery.delivered_at = self.options.delivered_at;
        delivery.progress.last_id = delivery.progress.last_id.max(self.options.last_id);
        for (id, deliveries) in self.deliveries {
            delivery.add(id, deliveries);
            delivery.activate();
        }
        Ok((delivery, self.deleted))
    }
}

fn write((delivery, ids): (Delivery<'_>, Vec<Id>), args: Args<'_>, image: &mut Image) -> Result<(), CommandError> {
    Delivery::write_all(vec![delivery], image)?;
    if !ids.is_empty() {
        let group = &args[2];
        image.write_quietly(&Effect::change(&args[1], StreamChange::Acknowledge { group, ids }))?;
    }
    Ok(())
}

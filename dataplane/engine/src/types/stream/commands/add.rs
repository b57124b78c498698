//! XADD, and XSETID, which sets the counters that XADD continues.

use super::trim::TrimOptions;
use crate::command::{Command, specs};
use crate::number::integer;
use crate::types::stream::id::Id;
use crate::types::stream::value::{Counters, encode_strings};
use crate::{CommandError, Effect, Stream, StreamChange, StreamError};

/// Maximum size of an entry in bytes, as in Redis. Files can't hold much larger ones.
const ENTRY_BYTES_MAX: usize = 1 << 30;

pub(super) const XADD: Command = Command::new(
    specs::XADD.doc(
        "Appends an entry to a stream, and optionally removes the oldest entries.",
        "O(1), and O(N) for N entries removed",
    ),
    |call| {
        let args = call.args;
        let (mut trim, mut creates, mut rest) = (TrimOptions::default(), true, args.from(2));
        let requested = loop {
            rest = trim.parse(rest)?;
            let Some(word) = rest.get(0) else { break NewId::Next };
            rest = rest.from(1);
            if !word.eq_ignore_ascii_case(b"NOMKSTREAM") {
                break NewId::parse(word)?;
            }
            creates = false;
        };
        let trim = trim.finish()?;
        if rest.is_empty() || !rest.len().is_multiple_of(2) {
            let command = "xadd".to_owned();
            return Err(CommandError::WrongArity { command });
        }
        if requested == NewId::Exactly(Id::MIN) {
            return Err(StreamError::ZeroId.into());
        }
        if rest.bytes() > ENTRY_BYTES_MAX {
            return Err(StreamError::EntryTooLarge.into());
        }
        let (key, now) = (&args[1], call.image.now().as_unix_millis());
        let stream = call.image.get::<&Stream>(key)?;
        if stream.is_none() && !creates {
            call.reply.null();
            return Ok(());
        }
        let id = requested.after(stream.map_or(Id::MIN, |stream| stream.counters().last_id), now)?;
        let names = &encode_strings(rest.iter().step_by(2));
        let values = &encode_strings(rest.iter().skip(1).step_by(2));
        call.image
            .write(Effect::change(key, StreamChange::Add { id, names, values }))?;
        if let Some(trim) = trim {
            trim.apply(call.image, key)?;
        }
        id.reply(call.reply);
        Ok(())
    },
);

/// ID that XADD requests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewId {
    /// `*`: the current time, or the ID after the last one if that is later.
    Next,
    /// `MILLIS-*`: the next ID with these milliseconds.
    NextAt(u64),
    Exactly(Id),
}

impl NewId {
    fn parse(text: &[u8]) -> Result<Self, StreamError> {
        Ok(match text {
            b"*" => Self::Next,
            [millis @ .., b'-', b'*'] if !millis.contains(&b'-') => Self::NextAt(Id::parse(millis)?.millis),
            _ => Self::Exactly(Id::parse(text)?),
        })
    }

    fn after(self, last: Id, now_millis: u64) -> Result<Id, StreamError> {
        let next = last.next().ok_or(StreamError::IdsExhausted)?;
        let id = match self {
            Self::Next => next.max(Id::new(now_millis, 0)),
            Self::NextAt(millis) if millis == next.millis => next,
            Self::NextAt(millis) => Id::new(millis, 0),
            Self::Exactly(id) => id,
        };
        (id > last).then_some(id).ok_or(StreamError::IdNotIncreasing)
    }
}

pub(super) const XSETID: Command = Command::new(
    specs::XSETID.doc(
        "Sets the last ID of a stream, and optionally its other counters.",
        "O(1)",
    ),
    |call| {
        let args = call.args;
        let too_small = |than| Err(StreamError::LastIdTooSmall { than }.into());
        let (last_id, mut entries_added, mut max_deleted_id) = (Id::parse(&args[2])?, None, Id::MIN);
        let mut words = args.from(3).iter();
        while let Some(option) = words.next() {
            match (option.to_ascii_uppercase().as_slice(), words.next()) {
                (b"ENTRIESADDED", Some(value)) => {
                    let added = u64::try_from(integer(value)?);
                    entries_added = Some(added.map_err(|_| StreamError::EntriesAddedNegative)?);
                }
                (b"MAXDELETEDID", Some(value)) => {
                    max_deleted_id = Id::parse(value)?;
                    if last_id < max_deleted_id {
                        return too_small("the provided max_deleted_entry_id");
                    }
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        let stream = call.image.get::<&Stream>(&args[1])?.ok_or(CommandError::NoSuchKey)?;
        let old = stream.counters();
        if last_id < old.max_deleted_id {
            return too_small("current max_deleted_entry_id");
        }
        if stream.entries.last().is_some_and(|entry| last_id < entry.id) {
            return too_small("the target stream top item");
        }
        if entries_added.is_some_and(|added| added < stream.entries.len() as u64) {
            return Err(StreamError::EntriesAddedTooSmall.into());
        }
        if max_deleted_id == Id::MIN {
            max_deleted_id = old.max_deleted_id;
        }
        let counters = Counters {
            last_id,
            max_deleted_id,
            entries_added: entries_added.unwrap_or(old.entries_added),
        };
        call.image
            .write(Effect::change(&args[1], StreamChange::SetCounters { counters }))?;
        call.reply.ok();
        Ok(())
    },
);

//! XTRIM, and the options by which XADD trims.

use super::{REMOVAL_STEPS, count_of, limit_of, reply_number};
use crate::command::{Command, specs};
use crate::commands::Steps;
use crate::number::integer;
use crate::types::stream::id::Id;
use crate::{Args, CommandError, Effect, Image, References, Stream, StreamChange, StreamError};

/// Maximum number of entries that `~` removes without LIMIT.
const DEFAULT_LIMIT: usize = 10_000;

pub(super) const XTRIM: Command = Command::new(
    specs::XTRIM.doc("Removes the oldest entries of a stream.", "O(N) for N entries removed"),
    |call| {
        let mut options = TrimOptions::default();
        if !options.parse(call.args.from(2))?.is_empty() {
            return Err(CommandError::Syntax);
        }
        if options.threshold.is_none() && options.limit.is_none_or(|limit| limit == 0) {
            return Err(StreamError::NoThreshold.into());
        }
        let (trim, key) = (options.finish()?, &call.args[1]);
        call.image.get::<&Stream>(key)?;
        let removed = trim.map_or(Ok(0), |trim| trim.apply(call.image, key))?;
        reply_number(call.reply, removed);
        Ok(())
    },
);

/// Options MAXLEN, MINID, LIMIT, KEEPREF, DELREF and ACKED as they were given.
#[derive(Default)]
pub(super) struct TrimOptions {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<i64>,
    references: Option<References>,
}

/// Request to remove the oldest entries.
pub(super) struct Trim {
    threshold: Threshold,
    /// With `~`: only whole nodes are removed, with at most this many entries.
    approximate_limit: Option<usize>,
    references: References,
}

#[derive(Clone, Copy)]
enum Threshold {
    MaxLen(usize),
    MinId(Id),
}

impl TrimOptions {
    /// Parses the options at the start of the arguments, and returns the remaining arguments.
    pub(super) fn parse<'a>(&mut self, mut args: Args<'a>) -> Result<Args<'a>, CommandError> {
        let natural = |text, option| match integer(text)? {
            number @ 0.. => Ok(number),
            _ => Err(CommandError::from(StreamError::Negative { option })),
        };
        while let Some(option) = args.get(0) {
            if let (None, Some(references)) = (self.references, References::named(option)) {
                (self.references, args) = (Some(references), args.from(1));
                continue;
            }
            let Some(value) = args.get(1) else { break };
            let is_max_len = option.eq_ignore_ascii_case(b"MAXLEN");
            if option.eq_ignore_ascii_case(b"LIMIT") {
                self.limit = Some(natural(value, "LIMIT")?);
            } else if is_max_len || option.eq_ignore_ascii_case(b"MINID") {
                if self.threshold.is_some() {
                    return Err(StreamError::TwoThresholds.into());
                }
                let after_operator = args.get(2).filter(|_| matches!(value, b"~" | b"="));
                self.is_approximate = value == b"~";
                args = args.from(after_operator.is_some().into());
                let value = after_operator.unwrap_or(value);
                self.threshold = Some(match is_max_len {
                    true => Threshold::MaxLen(count_of(natural(value, "MAXLEN")?)),
                    false => Threshold::MinId(Id::parse(value)?),
                });
            } else {
                break;
            }
            args = args.from(2);
        }
        Ok(args)
    }

    /// Checks that the options fit together. Returns `None` if they request nothing.
    pub(super) fn finish(self) -> Result<Option<Trim>, StreamError> {
        match self.limit {
            Some(1..) if self.threshold.is_none() => Err(StreamError::LimitWithoutThreshold),
            Some(_) if !self.is_approximate => Err(StreamError::LimitOfExactTrim),
            limit => Ok(self.threshold.map(|threshold| Trim {
                threshold,
                approximate_limit: self.is_approximate.then(|| limit.map_or(DEFAULT_LIMIT, limit_of)),
                references: self.references.unwrap_or_default(),
            })),
        }
    }
}

impl Trim {
    /// Trims the stream at a key that the command has looked up. Returns the number of removed entries.
    pub(super) fn apply(self, image: &mut Image, key: &[u8]) -> Result<usize, CommandError> {
        let Some(stream @ Stream { entries, .. }) = image.live::<&Stream>(key) else {
            return Ok(0);
        };
        let mut removed = match self.threshold {
            Threshold::MaxLen(len) => entries.len().saturating_sub(len),
            Threshold::MinId(id) => entries.count_before(id, self.approximate_limit.unwrap_or(usize::MAX)),
        };
        if let Some(limit) = self.approximate_limit {
            removed = entries.in_whole_nodes(removed.min(limit));
        }
        let references = self.references;
        let change = match removed {
            0 => None,
            _ if references == References::Keep || stream.groups().len() == 0 => {
                Some(StreamChange::Trim { count: removed as u64 })
            }
            _ => self
                .last_to_remove(stream, removed)
                .map(|last| StreamChange::TrimThrough { last, references }),
        };
        change.map_or(Ok(0), |change| Ok(image.write(Effect::change(key, change))?.removed))
    }

    /// Returns the last of up to `count` entries that DELREF or ACKED removes. Stops early at the limit of work, because XADD has already
    /// added its entry and must not fail.
    fn last_to_remove(&self, stream: &Stream, mut count: usize) -> Option<Id> {
        let (keeps_pending, groups) = (self.references == References::Acknowledged, stream.groups().len());
        let read_by_all = stream.groups().map(|(_, group)| group.progress.last_id).min();
        let end = read_by_all.filter(|_| keeps_pending).unwrap_or(Id::MAX);
        let (mut steps, mut last, mut has_skipped) = (Steps::new(), None, false);
        // With `~`, LIMIT counts the entries that stay too. Else each XADD would read all that a stuck consumer has left pending.
        let entries = stream
            .entries
            .range(Id::MIN..=end)
            .take(self.approximate_limit.unwrap_or(usize::MAX));
        for id in entries.map(|entry| entry.id) {
            let pending = stream.pending_in(id);
            let removals = if keeps_pending {
                usize::from(has_skipped && pending == 0)
            } else {
                pending
            };
            let is_beyond = matches!(self.threshold, Threshold::MinId(min) if id >= min);
            if count == 0 || is_beyond || steps.spend(groups + removals * REMOVAL_STEPS).is_err() {
                break;
            }
            if keeps_pending && pending > 0 {
                has_skipped = true;
            } else {
                (last, count) = (Some(id), count - 1);
            }
        }
        last
    }
}

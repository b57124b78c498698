//! XDEL and XTRIM, and the options by which XADD trims. Removed entries stay pending in their groups.

use super::{count_of, limit_of, parse_ids, reply_number};
use crate::command::{Command, specs};
use crate::number::integer;
use crate::types::stream::id::Id;
use crate::{Args, CommandError, Effect, Image, Stream, StreamChange, StreamError};

/// Maximum number of entries that `~` removes without LIMIT.
const DEFAULT_LIMIT: usize = 10_000;

pub(super) const XDEL: Command = Command::new(
    specs::XDEL.doc("Removes entries from a stream.", "O(K*log(N)) for K IDs and N entries"),
    |call| {
        let (key, mut ids) = (&call.args[1], Vec::new());
        if let Some(stream) = call.image.get::<&Stream>(key)? {
            ids = parse_ids(call.args.from(2))?;
            ids.retain(|id| stream.entries.get(*id).is_some());
        }
        let applied = (!ids.is_empty()).then(|| call.image.write(Effect::change(key, StreamChange::Delete { ids })));
        reply_number(call.reply, applied.unwrap_or_default().removed);
        Ok(())
    },
);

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
        let removed = trim.map_or(0, |trim| trim.apply(call.image, key));
        reply_number(call.reply, removed);
        Ok(())
    },
);

/// Options MAXLEN, MINID and LIMIT as they were given.
#[derive(Default)]
pub(super) struct TrimOptions {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<i64>,
}

/// Request to remove the oldest entries.
pub(super) struct Trim {
    threshold: Threshold,
    /// With `~`: only whole nodes are removed, with at most this many entries.
    approximate_limit: Option<usize>,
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
        while let (Some(option), Some(value)) = (args.get(0), args.get(1)) {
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
            })),
        }
    }
}

impl Trim {
    /// Trims the stream at a key that the command has looked up. Returns the number of removed entries.
    pub(super) fn apply(self, image: &mut Image, key: &[u8]) -> usize {
        let Some(Stream { entries, .. }) = image.live::<&Stream>(key) else {
            return 0;
        };
        let mut removed = match self.threshold {
            Threshold::MaxLen(len) => entries.len().saturating_sub(len),
            Threshold::MinId(id) => entries.count_before(id, self.approximate_limit.unwrap_or(usize::MAX)),
        };
        if let Some(limit) = self.approximate_limit {
            removed = entries.in_whole_nodes(removed.min(limit));
        }
        if removed > 0 {
            let count = removed as u64;
            image.write(Effect::change(key, StreamChange::Trim { count }));
        }
        removed
    }
}

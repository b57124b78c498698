//! ZRANGE and similar commands: return or store elements in a range of ranks, scores or members, from either end.

use std::ops::Range;

use super::interval::{Members, Scores, logged, reversed};
use crate::command::{Call, Command, specs};
use crate::commands::{Ranks, Shape};
use crate::number::integer;
use crate::{Args, CommandError, Effect, SortedSet};

pub(super) const ZRANGE: Command = Command::new(
    specs::ZRANGE.doc(
        "Returns members in a range of ranks, scores or names.",
        "O(log(N)+M) for N members, M of them returned",
    ),
    |call| read(call, Options::ANY),
);

pub(super) const ZREVRANGE: Command = Command::new(
    specs::ZREVRANGE.doc(
        "Returns members in a range of ranks, from the highest score on. ZRANGE with REV does the same.",
        "O(log(N)+M) for N members, M of them returned",
    ),
    |call| read(call, Options::only(By::Rank, true)),
);

pub(super) const ZRANGEBYSCORE: Command = Command::new(
    specs::ZRANGEBYSCORE.doc(
        "Returns members in a range of scores. ZRANGE with BYSCORE does the same.",
        "O(log(N)+M) for N members, M of them returned",
    ),
    |call| read(call, Options::only(By::Score, false)),
);

pub(super) const ZREVRANGEBYSCORE: Command = Command::new(
    specs::ZREVRANGEBYSCORE.doc(
        "Returns members in a range of scores, from the highest on. ZRANGE with BYSCORE and REV does the same.",
        "O(log(N)+M) for N members, M of them returned",
    ),
    |call| read(call, Options::only(By::Score, true)),
);

pub(super) const ZRANGEBYLEX: Command = Command::new(
    specs::ZRANGEBYLEX.doc(
        "Returns members in a range of names, if all scores are equal. ZRANGE with BYLEX does the same.",
        "O(log(N)+M) for N members, M of them returned",
    ),
    |call| read(call, Options::only(By::Member, false)),
);

pub(super) const ZREVRANGEBYLEX: Command = Command::new(specs::ZREVRANGEBYLEX.doc("Returns members in a range of names, from the last on, if all scores are equal. ZRANGE with BYLEX and REV does the same.", "O(log(N)+M) for N members, M of them returned"), |call| read(call, Options::only(By::Member, true)));

fn read(call: &mut Call<'_>, begin: Options) -> Result<(), CommandError> {
    let args = call.args;
    let options = begin.parse(args.from(4), false)?;
    let interval = options.interval(&args[2], &args[3])?;
    let shape = Shape::of(options.with_scores, call.reply.protocol());
    let Some(set) = call.image.get::<&SortedSet>(&args[1])? else {
        call.reply.array(0);
        return Ok(());
    };
    let ranks = options.ranks(interval, set);
    shape.header(call.reply, ranks.len());
    let elements = set.range(ranks);
    let put = |element| shape.put_scored(call.reply, element);
    if options.is_reverse() {
        elements.rev().for_each(put);
    } else {
        elements.for_each(put);
    }
    Ok(())
}

pub(super) const ZRANGESTORE: Command = Command::new(
    specs::ZRANGESTORE.doc(
        "Stores a range of members under another key.",
        "O(log(N)+M) for N members, M of them stored",
    ),
    store,
);

fn store(call: &mut Call<'_>) -> Result<(), CommandError> {
    let args = call.args;
    let (to, from) = (&args[1], &args[2]);
    let options = Options::ANY.parse(args.from(5), true)?;
    let interval = options.interval(&args[3], &args[4])?;
    let set = call.image.get::<&SortedSet>(from)?;
    let ranks = set.map_or(0..0, |set| options.ranks(interval, set));
    let there = call.image.peek(to)?.is_some();
    if !ranks.is_empty() {
        call.image.write(Effect::StoreSortedSetRange {
            from,
            to,
            ranks: logged(&ranks),
        })?;
    } else if there {
        call.image.write(Effect::Remove { key: to })?;
    }
    call.reply.integer(ranks.len() as i64);
    Ok(())
}

/// Kind of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Member,
}

/// Range of elements.
#[derive(Debug, Clone, Copy)]
enum Interval<'a> {
    Ranks(Ranks),
    Scores(Scores),
    Members(Members<'a>),
}

/// Options after the ends of a range.
#[derive(Debug, Clone, Copy)]
struct Options {
    /// `None`: not given, which means by rank.
    by: Option<By>,
    /// `None`: not given, which means from the start.
    reverse: Option<bool>,
    with_scores: bool,
    offset: i64,
    /// Negative: no limit.
    count: i64,
}

impl Options {
    /// Options of a command whose arguments determine all of them.
    const ANY: Self = Self {
        by: None,
        reverse: None,
        with_scores: false,
        offset: 0,
        count: -1,
    };

    /// Options of a command whose name determines the kind of the range and the order.
    const fn only(by: By, reverse: bool) -> Self {
        Self {
            by: Some(by),
            reverse: Some(reverse),
            ..Self::ANY
        }
    }

    fn parse(mut self, words: Args<'_>, stores: bool) -> Result<Self, CommandError> {
        let mut words = words.iter();
        while let Some(word) = words.next() {
            match word.to_ascii_uppercase().as_slice() {
                b"WITHSCORES" if !stores => self.with_scores = true,
                b"LIMIT" if words.len() >= 2 => {
                    self.offset = integer(words.next().unwrap_or_default())?;
                    self.count = integer(words.next().unwrap_or_default())?;
                }
                b"REV" if self.reverse.is_none() => self.reverse = Some(true),
                b"BYLEX" if self.by.is_none() => self.by = Some(By::Member),
                b"BYSCORE" if self.by.is_none() => self.by = Some(By::Score),
                _ => return Err(CommandError::Syntax),
            }
        }
        match self.by() {
            By::Rank if self.count != -1 => Err(CommandError::LimitOfRanks),
            By::Member if self.with_scores => Err(CommandError::ScoresOfMembers),
            By::Rank | By::Score | By::Member => Ok(self),
        }
    }

    fn by(self) -> By {
        self.by.unwrap_or(By::Rank)
    }

    fn is_reverse(self) -> bool {
        self.reverse.unwrap_or(false)
    }

    /// Parses the ends of a range. In reverse order the greater one comes first, unless they are ranks.
    fn interval<'a>(self, first: &'a [u8], last: &'a [u8]) -> Result<Interval<'a>, CommandError> {
        let (min, max) = if self.is_reverse() {
            (last, first)
        } else {
            (first, last)
        };
        Ok(match self.by() {
            By::Rank => Interval::Ranks(Ranks {
                first: integer(first)?,
                last: integer(last)?,
            }),
            By::Score => Interval::Scores(Scores::parse(min, max)?),
            By::Member => Interval::Members(Members::parse(min, max)?),
        })
    }

    /// Returns the ranks of the elements in a range. They are counted from the start, even in reverse order.
    fn ranks(self, interval: Interval<'_>, set: &SortedSet) -> Range<usize> {
        let ranks = match interval {
            Interval::Ranks(ranks) => {
                let ranks = ranks.among(set.len());
                return if self.is_reverse() {
                    reversed(&ranks, set.len())
                } else {
                    ranks
                };
            }
            Interval::Scores(scores) => scores.ranks(set),
            Interval::Members(members) => members.ranks(set),
        };
        // A negative offset skips all elements, as in Redis.
        let offset = usize::try_from(self.offset).unwrap_or(usize::MAX);
        let left = ranks.len().saturating_sub(offset);
        let count = usize::try_from(self.count).map_or(left, |count| count.min(left));
        let skipped = ranks.len() - left;
        if self.is_reverse() {
            let end = ranks.end - skipped;
            end - count..end
        } else {
            let start = ranks.start + skipped;
            start..start + count
        }
    }
}

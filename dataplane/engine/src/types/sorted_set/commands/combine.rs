//! ZUNION, ZINTER, ZDIFF, ZINTERCARD: combine sorted sets and return the result.

use crate::command::{Call, Command, specs};
use crate::commands::{Shape, check_keys, check_steps};
use crate::number::{integer, parse_i64};
use crate::types::sorted_set::{AnySet, Source};
use crate::{Aggregate, Args, Combination, CommandError, Image, Operation, Score};

pub(super) const ZUNION: Command = Command::new(
    specs::ZUNION.doc(
        "Returns the union of sorted sets.",
        "O(N)+O(M*log(M)) for N members in all sorted sets and M in the result",
    ),
    |call| read(call, "zunion", Operation::Union),
);

pub(super) const ZINTER: Command = Command::new(
    specs::ZINTER.doc(
        "Returns the intersection of sorted sets.",
        "O(N*K)+O(M*log(M)) for N members in the smallest of K sorted sets and M in the result",
    ),
    |call| read(call, "zinter", Operation::Intersection),
);

pub(super) const ZDIFF: Command = Command::new(
    specs::ZDIFF.doc(
        "Returns the difference of sorted sets.",
        "O(N*K)+O(M*log(M)) for N members in the first of K sorted sets and M in the result",
    ),
    |call| read(call, "zdiff", Operation::Difference),
);

fn read(call: &mut Call<'_>, name: &'static str, operation: Operation) -> Result<(), CommandError> {
    let input = Input::find(call.image, call.args.from(1), name)?;
    let options = Options::parse(input.words, Asked::Elements(operation), input.keys.len())?;
    let shape = Shape::of(options.with_scores, call.reply.protocol());
    let sources = input.sources(call.image, &options.weights, operation)?;
    let elements = options.combination(operation).of(&sources);
    shape.header(call.reply, elements.len());
    for (score, member) in elements {
        shape.put_scored(call.reply, (score, &member));
    }
    Ok(())
}

pub(super) const ZINTERCARD: Command = Command::new(
    specs::ZINTERCARD.doc(
        "Counts the members of the intersection of sorted sets, up to a limit.",
        "O(N*K) for N members in the smallest of K sorted sets",
    ),
    |call| {
        let input = Input::find(call.image, call.args.from(1), "zintercard")?;
        let options = Options::parse(input.words, Asked::Count, input.keys.len())?;
        let sources = input.sources(call.image, &[], Operation::Intersection)?;
        let combination = options.combination(Operation::Intersection);
        let count = combination.count(&sources, options.limit.unwrap_or(usize::MAX));
        call.reply.integer(count as i64);
        Ok(())
    },
);

/// Keys of the sorted sets and sets to combine, and the options after them.
pub(super) struct Input<'a> {
    pub(super) keys: Args<'a>,
    pub(super) words: Args<'a>,
}

impl<'a> Input<'a> {
    /// Parses the arguments from the number of keys on. Fails if a key holds another type, before the options are parsed.
    pub(super) fn find(image: &mut Image, args: Args<'a>, command: &'static str) -> Result<Self, CommandError> {
        let number = integer(args.get(0).unwrap_or_default())?;
        let number = usize::try_from(number).ok().filter(|number| *number > 0);
        let number = number.ok_or(CommandError::InputKeyMissing { command })?;
        let behind = args.from(1);
        if number > behind.len() {
            return Err(CommandError::Syntax);
        }
        let (keys, words) = (behind.up_to(number), behind.from(number));
        for key in keys.iter() {
            image.get::<AnySet<'_>>(key)?;
        }
        Ok(Self { keys, words })
    }

    /// Returns the sets with their weights. The default weight is 1.
    pub(super) fn sources<'i>(
        &self,
        image: &'i Image,
        weights: &[Score],
        operation: Operation,
    ) -> Result<Vec<Source<'i>>, CommandError> {
        check_keys(self.keys.len())?;
        let sets = Vec::from_iter(self.keys.iter().map(|key| image.live::<AnySet<'i>>(key)));
        let sizes: Vec<_> = sets.iter().map(|set| set.map_or((0, 0), AnySet::size)).collect();
        check_steps(&sizes, operation)?;
        let weights = weights.iter().copied().chain(std::iter::repeat(Score::ONE));
        Ok(sets.into_iter().zip(weights).collect())
    }
}

/// Kind of result, which determines the valid options.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Asked {
    /// Elements of the result.
    Elements(Operation),
    /// Elements that are stored.
    Stored(Operation),
    /// Number of elements.
    Count,
}

/// Options after the keys.
#[derive(Debug)]
pub(super) struct Options {
    /// Weight for each key; empty if none was given.
    pub(super) weights: Vec<Score>,
    aggregate: Aggregate,
    with_scores: bool,
    limit: Option<usize>,
}

impl Options {
    pub(super) fn parse(words: Args<'_>, asked: Asked, keys: usize) -> Result<Self, CommandError> {
        let mut options = Self {
            weights: Vec::new(),
            aggregate: Aggregate::Sum,
            with_scores: false,
            limit: None,
        };
        let scores_count = matches!(
            asked,
            Asked::Elements(Operation::Union | Operation::Intersection)
                | Asked::Stored(Operation::Union | Operation::Intersection)
        );
        let mut words = words.iter();
        while let Some(word) = words.next() {
            match word.to_ascii_uppercase().as_slice() {
                b"WEIGHTS" if scores_count && words.len() >= keys => {
                    let weights = words.by_ref().take(keys).map(Score::parse);
                    let weights: Option<Vec<_>> = weights.collect();
                    options.weights = weights.ok_or(CommandError::WeightNotAFloat)?;
                }
                b"AGGREGATE" if scores_count && words.len() > 0 => {
                    options.aggregate = parse_aggregate(words.next().unwrap_or_default())?;
                }
                b"WITHSCORES" if matches!(asked, Asked::Elements(_)) => options.with_scores = true,
                b"LIMIT" if asked == Asked::Count && words.len() > 0 => {
                    let limit = parse_i64(words.next().unwrap_or_default());
                    let limit = limit.and_then(|limit| usize::try_from(limit).ok());
                    // Zero: no limit.
                    options.limit = Some(limit.ok_or(CommandError::LimitNegative)?).filter(|limit| *limit > 0);
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(options)
    }

    pub(super) fn combination(&self, operation: Operation) -> Combination {
        Combination {
            operation,
            aggregate: self.aggregate,
        }
    }
}

fn parse_aggregate(word: &[u8]) -> Result<Aggregate, CommandError> {
    match word.to_ascii_uppercase().as_slice() {
        b"SUM" => Ok(Aggregate::Sum),
        b"MIN" => Ok(Aggregate::Min),
        b"COUNT" => Ok(Aggregate::Count),
        b"MAX" => Ok(Aggregate::Max),
        _ => Err(CommandError::Syntax),
    }
}

//! Union, intersection and difference of sorted sets, and of sets among them.
//! Guarantees that the same sources give the same result, to the last bit of each score. Scores are added in the order of Redis: from the
//! smallest source to the largest, and in the order of the arguments where sizes are equal.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::effect::{Decoder, Encoded, encoded_choice};
use crate::types::OtherType;
use crate::types::Value;
use crate::{EffectError, Score, Set, SortedSet, ValueRef};

/// Operation that combines sets or sorted sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Members of at least one source.
    Union,
    /// Members of all sources.
    Intersection,
    /// Members of the first source that no other one has, with their scores. Weights are ignored.
    Difference,
}

/// Function that combines the scores of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Aggregate {
    /// Sum. Infinity minus infinity is zero.
    Sum,
    /// Minimum.
    Min,
    /// Maximum.
    Max,
    /// Sum of the weights. Scores are ignored.
    Count,
}

encoded_choice!(Operation { Union = 0, Intersection = 1, Difference = 2 });
encoded_choice!(Aggregate { Sum = 0, Min = 1, Max = 2, Count = 3 });

impl Encoded<'_> for Combination {
    fn encode(&self, out: &mut Vec<u8>) {
        self.operation.encode(out);
        self.aggregate.encode(out);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, EffectError> {
        Ok(Self {
            operation: Operation::decode(input)?,
            aggregate: Aggregate::decode(input)?,
        })
    }
}

impl Aggregate {
    /// Returns the score with which a member of a source counts.
    fn counted(self, score: Score) -> Score {
        if self == Self::Count { Score::ONE } else { score }
    }

    /// Combines two scores. `other` may be NaN: as in Redis, an intersection doesn't convert the product of zero and infinity to zero.
    fn of(self, one: Score, other: f64) -> Score {
        let all = match self {
            Self::Sum | Self::Count => one.get() + other,
            Self::Min if other < one.get() => other,
            Self::Max if other > one.get() => other,
            Self::Min | Self::Max => one.get(),
        };
        Score::new(all).unwrap_or(Score::ZERO)
    }
}

/// Combination of sorted sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Combination {
    /// Operation that selects the members.
    pub operation: Operation,
    /// Function that combines their scores.
    pub aggregate: Aggregate,
}

/// Sorted set or set. The members of a set have the score 1.
#[derive(Debug, Clone, Copy)]
pub(crate) enum AnySet<'a> {
    SortedSet(&'a SortedSet),
    Set(&'a Set),
}

impl<'a> TryFrom<ValueRef<'a>> for AnySet<'a> {
    type Error = OtherType;

    fn try_from(value: ValueRef<'a>) -> Result<Self, OtherType> {
        let sorted = value.try_into().map(Self::SortedSet);
        sorted.or_else(|_| value.try_into().map(Self::Set))
    }
}

impl<'a> AnySet<'a> {
    pub(crate) fn len(self) -> usize {
        match self {
            Self::SortedSet(set) => set.len(),
            Self::Set(set) => set.len(),
        }
    }

    /// Returns the number of members, and the memory in bytes.
    pub(crate) fn size(self) -> (usize, usize) {
        match self {
            Self::SortedSet(set) => (set.len(), set.memory_bytes()),
            Self::Set(set) => (set.len(), set.memory_bytes()),
        }
    }

    fn iter(self) -> impl Iterator<Item = (Score, Cow<'a, [u8]>)> {
        let (sorted, plain) = match self {
            Self::SortedSet(set) => (Some(set.iter()), None),
            Self::Set(set) => (None, Some(set.iter())),
        };
        let sorted = sorted.into_iter().flatten();
        let plain = plain.into_iter().flatten();
        let scored = sorted.map(|(score, member)| (score, Cow::Borrowed(member)));
        scored.chain(plain.map(|member| (Score::ONE, member)))
    }

    fn score(self, member: &[u8]) -> Option<Score> {
        match self {
            Self::SortedSet(set) => set.score(member),
            Self::Set(set) => set.contains(member).then_some(Score::ONE),
        }
    }
}

/// Set that is combined, or `None` if the key doesn't exist; and the weight of its scores.
pub(crate) type Source<'a> = (Option<AnySet<'a>>, Score);

impl Combination {
    /// Returns the elements of the result, in order.
    pub(crate) fn of<'a>(self, sources: &[Source<'a>]) -> Vec<(Score, Cow<'a, [u8]>)> {
        let mut elements: Vec<_> = match self.operation {
            Operation::Union => self.union(sources),
            Operation::Intersection => self.intersection(sources).collect(),
            Operation::Difference => difference(sources).collect(),
        };
        elements.sort_unstable();
        elements
    }

    /// Counts the elements of the result, up to a limit.
    pub(crate) fn count(self, sources: &[Source<'_>], limit: usize) -> usize {
        match self.operation {
            Operation::Union if limit == 1 => sources.iter().filter_map(|(set, _)| *set).take(1).count(),
            Operation::Union => self.union(sources).len().min(limit),
            Operation::Intersection => self.intersection(sources).take(limit).count(),
            Operation::Difference => difference(sources).take(limit).count(),
        }
    }

    fn union<'a>(self, sources: &[Source<'a>]) -> Vec<(Score, Cow<'a, [u8]>)> {
        let mut scores: BTreeMap<Cow<'a, [u8]>, Score> = BTreeMap::new();
        for (set, weight) in from_smallest(sources) {
            for (score, member) in set.into_iter().flat_map(AnySet::iter) {
                let score = self.aggregate.counted(score).times(weight);
                let all = scores
                    .get(&*member)
                    .map_or(score, |before| self.aggregate.of(*before, score.get()));
                scores.insert(member, all);
            }
        }
        scores.into_iter().map(|(member, score)| (score, member)).collect()
    }

    fn intersection<'a>(self, sources: &[Source<'a>]) -> impl Iterator<Item = (Score, Cow<'a, [u8]>)> {
        let sources = from_smallest(sources);
        let (smallest, weight) = sources.first().copied().unwrap_or((None, Score::ONE));
        smallest
            .into_iter()
            .flat_map(AnySet::iter)
            .filter_map(move |(score, member)| {
                let mut all = self.aggregate.counted(score).times(weight);
                for (set, weight) in sources.iter().skip(1) {
                    let score = self.aggregate.counted((*set)?.score(&member)?);
                    all = self.aggregate.of(all, score.get() * weight.get());
                }
                Some((all, member))
            })
    }
}

fn difference<'a>(sources: &[Source<'a>]) -> impl Iterator<Item = (Score, Cow<'a, [u8]>)> {
    let first = sources.first().and_then(|(set, _)| *set);
    let others: Vec<_> = sources.iter().skip(1).filter_map(|(set, _)| *set).collect();
    let is_left = move |member: &[u8]| others.iter().all(|other| other.score(member).is_none());
    let elements = first.into_iter().flat_map(AnySet::iter);
    elements.filter(move |(_, member)| is_left(member))
}

fn from_smallest<'a>(sources: &[Source<'a>]) -> Vec<Source<'a>> {
    let mut sources = sources.to_vec();
    sources.sort_by_key(|(set, _)| set.map_or(0, AnySet::len));
    sources
}

//! Pair of keys that transactions write together, with the same value, and read together.

use crate::Model;

/// Model of a pair: one register stored in two keys.
#[derive(Debug, Clone, Copy)]
pub struct Pair;

/// Operation on a pair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PairInput {
    /// Writes the value to both keys.
    Write(u64),
    /// Reads both keys.
    Read,
}

/// Answer of a pair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PairAnswer {
    /// Reply to a write.
    Written,
    /// Reply to a read: the value of each key. `None` if the key does not exist.
    Values(Option<u64>, Option<u64>),
}

impl Model for Pair {
    const NAME: &'static str = "pair";
    type Input = PairInput;
    type Answer = PairAnswer;
    type State = Option<u64>;

    fn is_read(input: &PairInput) -> bool {
        matches!(input, PairInput::Read)
    }

    fn step(state: &Self::State, input: &PairInput, answer: Option<&PairAnswer>) -> Option<Self::State> {
        let (after, expected) = match *input {
            PairInput::Write(value) => (Some(value), PairAnswer::Written),
            PairInput::Read => (*state, PairAnswer::Values(*state, *state)),
        };
        answer.is_none_or(|answer| *answer == expected).then_some(after)
    }
}

#[cfg(test)]
mod tests {
    use super::PairAnswer::{Values, Written};
    use super::PairInput::{Read, Write};
    use super::*;
    use crate::judge::testing::{accepts, answered, open, refuses};

    #[test]
    fn both_keys_hold_the_last_written_value() {
        accepts::<Pair>(&[
            answered(1, 0, 1, Read, Values(None, None)),
            answered(1, 2, 3, Write(7), Written),
            answered(2, 4, 5, Read, Values(Some(7), Some(7))),
            open(1, 6, Write(8)),
            answered(2, 7, 8, Read, Values(Some(8), Some(8))),
        ]);
    }

    #[test]
    fn both_keys_must_have_the_same_value() {
        for torn in [
            Values(Some(7), Some(8)),
            Values(Some(8), Some(7)),
            Values(Some(8), None),
        ] {
            refuses::<Pair>(&[
                answered(1, 0, 1, Write(7), Written),
                answered(1, 2, 10, Write(8), Written),
                answered(2, 3, 4, Read, torn),
            ]);
        }
        // The same applies to a write with an unknown outcome.
        refuses::<Pair>(&[open(1, 0, Write(7)), answered(2, 1, 2, Read, Values(Some(7), None))]);
    }

    #[test]
    fn a_read_must_not_miss_an_earlier_write_of_another_client() {
        refuses::<Pair>(&[
            answered(1, 0, 1, Write(7), Written),
            answered(1, 2, 3, Write(8), Written),
            answered(2, 4, 5, Read, Values(Some(7), Some(7))),
        ]);
    }

    #[test]
    fn an_acknowledged_write_must_not_be_lost() {
        refuses::<Pair>(&[
            answered(1, 0, 1, Write(7), Written),
            answered(2, 2, 3, Read, Values(None, None)),
        ]);
    }

    #[test]
    fn a_read_must_not_return_an_older_state_than_an_earlier_read() {
        refuses::<Pair>(&[
            answered(1, 0, 20, Write(7), Written),
            answered(2, 1, 2, Read, Values(Some(7), Some(7))),
            answered(3, 3, 4, Read, Values(None, None)),
        ]);
    }
}

//! Register: a single value that is overwritten, read, and changed by compare-and-set.

use crate::{Model, Operation};

/// Model of a register. Written values are unique, so that a read identifies the write that it saw.
#[derive(Debug, Clone, Copy)]
pub struct Register;

/// Operation on a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegisterInput {
    /// Overwrites the value.
    Write(u64),
    /// Reads the value.
    Read,
    /// Replaces the value by `new` if it is `old`. Does nothing if the register was never written.
    Swap {
        /// Expected value.
        old: u64,
        /// New value.
        new: u64,
    },
}

/// Answer of a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegisterAnswer {
    /// Reply to a write.
    Written,
    /// Reply to a read. `None` if the register was never written.
    Value(Option<u64>),
    /// Reply to a swap: whether the value was replaced.
    Swapped(bool),
}

impl Model for Register {
    const NAME: &'static str = "register";
    type Input = RegisterInput;
    type Answer = RegisterAnswer;
    type State = Option<u64>;

    fn is_read(input: &RegisterInput) -> bool {
        matches!(input, RegisterInput::Read)
    }

    fn step(state: &Self::State, input: &RegisterInput, answer: Option<&RegisterAnswer>) -> Option<Self::State> {
        let (after, expected) = match *input {
            RegisterInput::Write(value) => (Some(value), RegisterAnswer::Written),
            RegisterInput::Read => (*state, RegisterAnswer::Value(*state)),
            RegisterInput::Swap { old, new } if *state == Some(old) => (Some(new), RegisterAnswer::Swapped(true)),
            RegisterInput::Swap { .. } => (*state, RegisterAnswer::Swapped(false)),
        };
        answer.is_none_or(|answer| *answer == expected).then_some(after)
    }

    fn is_unobserved(input: &RegisterInput, history: &[Operation<Self>]) -> bool {
        let (RegisterInput::Write(value) | RegisterInput::Swap { new: value, .. }) = *input else {
            return true;
        };
        !history.iter().any(|other| match other.input {
            RegisterInput::Write(_) => false,
            RegisterInput::Read => other.answer == Some(RegisterAnswer::Value(Some(value))),
            // Any value can make a swap fail.
            RegisterInput::Swap { old, .. } => old == value || other.answer == Some(RegisterAnswer::Swapped(false)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::RegisterAnswer::{Swapped, Value, Written};
    use super::RegisterInput::{Read, Swap, Write};
    use super::*;
    use crate::judge::testing::{accepts, answered, open, refuses};

    #[test]
    fn a_client_reads_its_own_writes() {
        accepts::<Register>(&[
            answered(1, 0, 1, Read, Value(None)),
            answered(1, 2, 3, Write(7), Written),
            answered(1, 4, 5, Read, Value(Some(7))),
            answered(1, 6, 7, Write(8), Written),
            answered(1, 8, 9, Read, Value(Some(8))),
        ]);
    }

    #[test]
    fn overlapping_writes_may_take_effect_in_either_order() {
        for seen in [7, 8] {
            accepts::<Register>(&[
                answered(1, 0, 10, Write(7), Written),
                answered(2, 0, 10, Write(8), Written),
                answered(3, 5, 6, Read, Value(None)),
                answered(3, 11, 12, Read, Value(Some(seen))),
            ]);
        }
    }

    #[test]
    fn a_read_must_not_miss_an_earlier_write_of_another_client() {
        refuses::<Register>(&[
            answered(1, 0, 1, Write(7), Written),
            answered(1, 2, 3, Write(8), Written),
            answered(2, 4, 5, Read, Value(Some(7))),
        ]);
    }

    #[test]
    fn an_acknowledged_write_must_not_be_lost() {
        refuses::<Register>(&[
            answered(1, 0, 1, Write(7), Written),
            answered(2, 2, 3, Read, Value(None)),
        ]);
    }

    #[test]
    fn a_read_must_not_return_an_older_state_than_an_earlier_read() {
        refuses::<Register>(&[
            answered(1, 0, 1, Write(7), Written),
            answered(1, 2, 20, Write(8), Written),
            answered(2, 3, 4, Read, Value(Some(8))),
            answered(3, 5, 6, Read, Value(Some(7))),
        ]);
    }

    #[test]
    fn values_of_refused_writes_must_not_appear() {
        // The write of 8 was refused, so the history does not contain it.
        refuses::<Register>(&[
            answered(1, 0, 1, Write(7), Written),
            answered(2, 2, 3, Read, Value(Some(8))),
        ]);
    }

    #[test]
    fn a_write_with_an_unknown_outcome_may_take_effect_at_once_later_or_never() {
        for seen in [[7, 7], [7, 8], [8, 8]] {
            accepts::<Register>(&[
                answered(1, 0, 1, Write(7), Written),
                open(2, 2, Write(8)),
                answered(3, 10, 11, Read, Value(Some(seen[0]))),
                answered(3, 12, 13, Read, Value(Some(seen[1]))),
            ]);
        }
    }

    #[test]
    fn a_write_with_an_unknown_outcome_must_not_take_effect_twice_or_before_its_call() {
        refuses::<Register>(&[
            open(2, 0, Write(8)),
            answered(3, 1, 2, Read, Value(Some(8))),
            answered(1, 3, 4, Write(7), Written),
            answered(3, 5, 6, Read, Value(Some(8))),
        ]);
        refuses::<Register>(&[answered(3, 0, 1, Read, Value(Some(8))), open(2, 2, Write(8))]);
    }

    #[test]
    fn a_history_with_many_failed_writes_is_decided() {
        let ending_with = |seen| {
            let mut history = vec![answered(1, 0, 1, Write(7), Written)];
            history.extend((100..200).map(|value| open(1, 2, Write(value))));
            history.push(answered(2, 3, 4, Read, Value(seen)));
            history
        };
        accepts::<Register>(&ending_with(Some(7)));
        accepts::<Register>(&ending_with(Some(150)));
        refuses::<Register>(&ending_with(None));
    }

    #[test]
    fn a_write_with_an_unknown_outcome_can_decide_a_swap() {
        for (old, is_swapped) in [(7, false), (8, true)] {
            accepts::<Register>(&[
                answered(1, 0, 1, Write(7), Written),
                open(2, 2, Write(8)),
                answered(1, 3, 4, Swap { old, new: 9 }, Swapped(is_swapped)),
            ]);
        }
    }

    #[test]
    fn a_swap_succeeds_only_if_the_register_holds_the_old_value() {
        accepts::<Register>(&[
            answered(1, 0, 1, Swap { old: 7, new: 8 }, Swapped(false)),
            answered(1, 2, 3, Write(7), Written),
            answered(1, 4, 5, Swap { old: 7, new: 8 }, Swapped(true)),
            answered(1, 6, 7, Swap { old: 7, new: 9 }, Swapped(false)),
            answered(1, 8, 9, Read, Value(Some(8))),
        ]);
        refuses::<Register>(&[
            answered(1, 0, 1, Write(7), Written),
            answered(1, 2, 3, Swap { old: 7, new: 8 }, Swapped(false)),
        ]);
    }

    #[test]
    fn two_swaps_of_the_same_old_value_must_not_both_succeed() {
        refuses::<Register>(&[
            answered(1, 0, 1, Write(7), Written),
            answered(1, 2, 9, Swap { old: 7, new: 8 }, Swapped(true)),
            answered(2, 2, 9, Swap { old: 7, new: 9 }, Swapped(true)),
        ]);
    }

    #[test]
    fn a_swap_with_an_unknown_outcome_may_take_effect_or_not() {
        for (seen, possible) in [(7, true), (8, true), (9, false)] {
            let history = [
                answered(1, 0, 1, Write(7), Written),
                open(2, 2, Swap { old: 7, new: 8 }),
                open(3, 2, Swap { old: 6, new: 9 }),
                answered(1, 4, 5, Read, Value(Some(seen))),
            ];
            if possible {
                accepts::<Register>(&history);
            } else {
                refuses::<Register>(&history);
            }
        }
    }

    #[test]
    fn an_answer_to_another_operation_is_impossible() {
        refuses::<Register>(&[answered(1, 0, 1, Read, Written)]);
    }
}

//! Counter that clients increment by one and read.

use crate::Model;

/// Model of a counter.
#[derive(Debug, Clone, Copy)]
pub struct Counter;

/// Operation on a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CounterInput {
    /// Increments the counter and returns the new value.
    Add,
    /// Reads the counter.
    Read,
}

impl Model for Counter {
    const NAME: &'static str = "counter";
    type Input = CounterInput;
    /// Value after the operation. A new counter is 0.
    type Answer = u64;
    type State = u64;

    fn is_read(input: &CounterInput) -> bool {
        matches!(input, CounterInput::Read)
    }

    fn step(state: &u64, input: &CounterInput, answer: Option<&u64>) -> Option<u64> {
        let after = match input {
            CounterInput::Add => state + 1,
            CounterInput::Read => *state,
        };
        answer.is_none_or(|answer| *answer == after).then_some(after)
    }
}

#[cfg(test)]
mod tests {
    use super::CounterInput::{Add, Read};
    use super::*;
    use crate::judge::testing::{accepts, answered, open, refuses};

    #[test]
    fn increments_of_all_clients_add_up() {
        accepts::<Counter>(&[
            answered(1, 0, 1, Read, 0),
            answered(1, 2, 3, Add, 1),
            answered(2, 4, 5, Add, 2),
            answered(3, 6, 7, Read, 2),
        ]);
    }

    #[test]
    fn increments_must_not_be_lost_or_counted_twice() {
        refuses::<Counter>(&[answered(1, 0, 1, Add, 1), answered(2, 2, 3, Add, 1)]);
        refuses::<Counter>(&[answered(1, 0, 1, Add, 1), answered(2, 2, 3, Read, 0)]);
        refuses::<Counter>(&[answered(1, 0, 1, Add, 1), answered(2, 2, 3, Read, 2)]);
    }

    #[test]
    fn an_increment_with_an_unknown_outcome_may_take_effect_late_or_never_but_only_once() {
        for seen in [[1, 1], [1, 2], [2, 2]] {
            accepts::<Counter>(&[
                answered(1, 0, 1, Add, 1),
                open(2, 2, Add),
                answered(3, 3, 4, Read, seen[0]),
                answered(3, 5, 6, Read, seen[1]),
            ]);
        }
        refuses::<Counter>(&[answered(1, 0, 1, Add, 1), open(2, 2, Add), answered(3, 3, 4, Read, 3)]);
    }
}

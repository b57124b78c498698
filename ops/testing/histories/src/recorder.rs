//! Records operations of clients while they run.
//! The time of a call is taken before the operation can have any effect, and the time of its return after the answer
//! arrived. A call without a reported outcome counts as unknown. The recorder assigns the keys, so that the history of
//! each key stays small.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::{History, Instant, Key, Model, Operation, Outcome};

/// Number of calls after which the next key is used. The search takes exponential time in the worst case, so histories
/// must be short.
const CALLS_PER_KEY_MAX: u32 = 60;

/// Growing history of all keys of a model.
#[derive(Debug)]
pub struct Recorder<M: Model> {
    begun: std::time::Instant,
    state: Mutex<State<M>>,
}

#[derive(Debug)]
struct State<M: Model> {
    history: History<M>,
    current: Key,
    /// Number of calls on the current key.
    calls: u32,
    /// Last value returned by [`Recorder::fresh_value`].
    value: u64,
}

impl<M: Model> Recorder<M> {
    /// Creates an empty history. All recorders of a test must have the same start, so that their times can be compared.
    pub fn starting_at(begun: std::time::Instant) -> Self {
        Self {
            begun,
            state: Mutex::new(State {
                history: History::default(),
                current: Key::new::<M>(1),
                calls: 0,
                value: 0,
            }),
        }
    }

    /// Key that new operations should use.
    pub fn current(&self) -> Key {
        self.state().current
    }

    /// Switches to the next key.
    pub fn use_next_key(&self) {
        let mut state = self.state();
        let current = state.current;
        state.leave(current);
    }

    /// All keys that were used so far.
    pub fn keys(&self) -> Vec<Key> {
        self.state().history.keys().map(|(key, _)| key).collect()
    }

    /// Returns a value that no other write uses, on any key.
    pub fn fresh_value(&self) -> u64 {
        let mut state = self.state();
        state.value += 1;
        state.value
    }

    /// Starts an operation. Must be called before any byte of the request is sent.
    pub fn call(&self, client: u32, key: Key, input: M::Input) -> Call<'_, M> {
        self.state().begin(key);
        Call {
            recorder: self,
            key,
            called: self.now(),
            open: Some((client, input)),
        }
    }

    /// Ends the recording and returns the history.
    pub fn finish(self) -> History<M> {
        self.state.into_inner().unwrap_or_else(PoisonError::into_inner).history
    }

    fn now(&self) -> Instant {
        let nanos = self.begun.elapsed().as_nanos();
        // A test cannot run for 292 years.
        Instant::from_nanos(i64::try_from(nanos).unwrap_or(i64::MAX - 1))
    }

    fn state(&self) -> MutexGuard<'_, State<M>> {
        // The state is consistent even after a panic of another thread.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<M: Model> State<M> {
    fn begin(&mut self, key: Key) {
        self.history.note_key(key);
        if key == self.current {
            self.calls += 1;
            if self.calls >= CALLS_PER_KEY_MAX {
                self.leave(key);
            }
        }
    }

    fn leave(&mut self, key: Key) {
        if key == self.current {
            self.current = key.next();
            self.calls = 0;
        }
    }
}

/// Operation in progress. If dropped, its outcome is recorded as unknown.
#[derive(Debug)]
#[must_use = "the outcome must be reported"]
pub struct Call<'r, M: Model> {
    recorder: &'r Recorder<M>,
    key: Key,
    called: Instant,
    /// Client and operation. `None` once the outcome is recorded.
    open: Option<(u32, M::Input)>,
}

impl<M: Model> Call<'_, M> {
    /// Records the outcome. Must be called after the whole answer arrived.
    pub fn end(mut self, outcome: Outcome<M::Answer>) {
        self.note(outcome);
    }

    fn note(&mut self, outcome: Outcome<M::Answer>) {
        let Some((client, input)) = self.open.take() else {
            return;
        };
        let (returned, answer) = match outcome {
            Outcome::Ok(answer) => (self.recorder.now(), Some(answer)),
            Outcome::Refused => return,
            // A read without an answer has no effect and no result.
            Outcome::Unknown if M::is_read(&input) => return,
            Outcome::Unknown => (Instant::OPEN, None),
        };
        let operation = Operation {
            client,
            called: self.called,
            returned,
            input,
            answer,
        };
        let mut state = self.recorder.state();
        if operation.answer.is_none() {
            state.leave(self.key);
        }
        state.history.push(self.key, operation);
    }
}

impl<M: Model> Drop for Call<'_, M> {
    fn drop(&mut self) {
        self.note(Outcome::Unknown);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;
    use crate::{Register, RegisterAnswer, RegisterInput};

    const KEY: Key = Key::new::<Register>(1);

    fn recorder() -> Recorder<Register> {
        Recorder::starting_at(std::time::Instant::now())
    }

    fn recorded(recorder: Recorder<Register>) -> Vec<Operation<Register>> {
        recorder
            .finish()
            .keys()
            .flat_map(|(_, operations)| operations.to_vec())
            .collect()
    }

    #[test]
    fn the_return_of_an_operation_is_later_than_its_call() {
        let recorder = recorder();
        let call = recorder.call(3, KEY, RegisterInput::Write(7));
        call.end(Outcome::Ok(RegisterAnswer::Written));
        let recorded = recorded(recorder);
        let [operation] = recorded.as_slice() else {
            panic!("{recorded:?}")
        };
        assert_eq!((operation.client, operation.answer), (3, Some(RegisterAnswer::Written)));
        assert!(operation.called < operation.returned && operation.returned < Instant::OPEN);
    }

    #[test]
    fn refused_operations_are_left_out() {
        let recorder = recorder();
        recorder.call(0, KEY, RegisterInput::Write(7)).end(Outcome::Refused);
        assert!(recorded(recorder).is_empty());
    }

    #[test]
    fn writes_with_an_unknown_outcome_stay_open_and_such_reads_are_left_out() {
        let recorder = recorder();
        recorder.call(0, KEY, RegisterInput::Read).end(Outcome::Unknown);
        recorder.call(0, KEY, RegisterInput::Write(7)).end(Outcome::Unknown);
        let recorded = recorded(recorder);
        let [operation] = recorded.as_slice() else {
            panic!("{recorded:?}")
        };
        assert_eq!((operation.returned, operation.answer), (Instant::OPEN, None));
    }

    #[test]
    fn a_dropped_call_has_an_unknown_outcome() {
        let recorder = recorder();
        drop(recorder.call(0, KEY, RegisterInput::Write(7)));
        assert_eq!(recorded(recorder)[0].returned, Instant::OPEN);
    }

    #[test]
    fn the_next_key_is_used_after_some_calls_and_after_an_unknown_outcome() {
        let recorder = recorder();
        let outcomes = |outcome: Outcome<RegisterAnswer>, calls: u32| {
            for _ in 0..calls {
                recorder
                    .call(0, recorder.current(), RegisterInput::Write(7))
                    .end(outcome);
            }
            recorder.current()
        };
        assert_eq!(outcomes(Outcome::Refused, CALLS_PER_KEY_MAX - 1), KEY);
        assert_eq!(outcomes(Outcome::Refused, 1), Key::new::<Register>(2));
        assert_eq!(outcomes(Outcome::Unknown, 1), Key::new::<Register>(3));
        recorder.use_next_key();
        assert_eq!(recorder.current(), Key::new::<Register>(4));
        // Unknown outcomes on earlier keys don't switch the key.
        recorder.call(0, KEY, RegisterInput::Write(7)).end(Outcome::Unknown);
        assert_eq!(recorder.current(), Key::new::<Register>(4));
        assert_eq!(recorder.keys(), [1, 2].map(Key::new::<Register>));
    }

    #[test]
    fn fresh_values_are_unique() {
        let recorder = recorder();
        assert_ne!(recorder.fresh_value(), recorder.fresh_value());
    }
}

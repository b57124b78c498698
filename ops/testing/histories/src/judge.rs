//! Checks that the history of each key is linearizable, using porcupine-rs.
//! Reports each key whose history is not linearizable, and each key for which the search timed out, because such a test
//! proves nothing. Draws wrong histories as HTML pages.

use std::fmt;
use std::io;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::time::Duration;

use porcupine_rs::CheckResult;

use crate::{History, Key, Model, Operation};

/// Checker of histories.
#[derive(Debug, Clone)]
pub struct Judge {
    /// Time limit for the search on one key.
    pub within: Duration,
    /// Folder for the pages of wrong histories. Created when the first page is written.
    pub folder: PathBuf,
    /// Seed that repeats the test. Named in errors.
    pub seed: u64,
}

/// Numbers of keys and operations that passed the check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Checked {
    /// Number of keys.
    pub keys: usize,
    /// Number of operations.
    pub operations: usize,
    /// Number of operations with an unknown outcome.
    pub unknown: usize,
}

/// Problem with the history of one key.
#[derive(Debug, thiserror::Error)]
pub enum Objection {
    /// The history is not linearizable: no single copy of the data could have given these answers.
    #[error("the {operations} operations on {key} are not linearizable: see {} (seed {seed})", page.display())]
    Illegal {
        /// Affected key.
        key: Key,
        /// Number of operations on the key.
        operations: usize,
        /// Page with the history.
        page: PathBuf,
        /// Seed that repeats the test.
        seed: u64,
    },
    /// The history is not linearizable, and its page could not be written.
    #[error("the {operations} operations on {key} are not linearizable, and {} could not be written (seed {seed})", page.display())]
    IllegalUnseen {
        /// Affected key.
        key: Key,
        /// Number of operations on the key.
        operations: usize,
        /// Path of the page.
        page: PathBuf,
        /// Seed that repeats the test.
        seed: u64,
        /// Cause of the write error.
        source: io::Error,
    },
    /// The search timed out.
    #[error(
        "the check of the {operations} operations on {key}, {unknown} of them with an unknown outcome, timed out after \
         {within:?}: the run proves nothing (seed {seed})"
    )]
    Undecided {
        /// Affected key.
        key: Key,
        /// Number of operations on the key.
        operations: usize,
        /// Number of operations with an unknown outcome.
        unknown: usize,
        /// Time limit of the search.
        within: Duration,
        /// Seed that repeats the test.
        seed: u64,
    },
}

/// One or more problems.
#[derive(Debug, thiserror::Error)]
pub struct Objections(Vec<Objection>);

impl Judge {
    /// Checks the history of every key against its model.
    pub fn check<M: Model>(&self, history: &History<M>) -> Result<Checked, Objections> {
        let mut checked = Checked::default();
        let mut objections = Vec::new();
        for (key, operations) in history.keys() {
            match self.check_key(key, operations) {
                Ok(()) => {
                    checked.keys += 1;
                    checked.operations += operations.len();
                    checked.unknown += unknown(operations);
                }
                Err(objection) => objections.push(objection),
            }
        }
        if objections.is_empty() {
            Ok(checked)
        } else {
            Err(Objections(objections))
        }
    }

    fn check_key<M: Model>(&self, key: Key, operations: &[Operation<M>]) -> Result<(), Objection> {
        let matters = |call: &&Operation<M>| call.answer.is_some() || !M::is_unobserved(&call.input, operations);
        let history: Vec<_> = operations.iter().filter(matters).map(rewrite).collect();
        // The function that also returns the data for a page reports timeouts as wrong histories (porcupine-rs 0.3.0).
        match porcupine_rs::check_operations_timeout(&history, self.within) {
            CheckResult::Ok => Ok(()),
            CheckResult::Unknown => Err(Objection::Undecided {
                key,
                operations: operations.len(),
                unknown: unknown(operations),
                within: self.within,
                seed: self.seed,
            }),
            CheckResult::Illegal => Err(self.illegal(key, &history)),
        }
    }

    fn illegal<M: Model>(&self, key: Key, history: &[porcupine_rs::Operation<Rules<M>>]) -> Objection {
        let (page, seed, operations) = (self.folder.join(format!("{key}.html")), self.seed, history.len());
        // If this search times out, the page shows its partial result.
        let (_, info) = porcupine_rs::check_operations_info_timeout(history, self.within);
        let written = std::fs::create_dir_all(&self.folder).and_then(|()| porcupine_rs::visualize_path(&info, &page));
        match written {
            Ok(()) => Objection::Illegal {
                key,
                operations,
                page,
                seed,
            },
            Err(source) => Objection::IllegalUnseen {
                key,
                operations,
                page,
                seed,
                source,
            },
        }
    }
}

impl Objections {
    /// Returns the problems, one per key.
    pub fn each(&self) -> &[Objection] {
        &self.0
    }
}

impl fmt::Display for Objections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<_> = self.0.iter().map(ToString::to_string).collect();
        f.write_str(&lines.join("\n"))
    }
}

/// Adapter from a [`Model`] to a model of porcupine-rs.
#[derive(Debug, Clone)]
struct Rules<M>(PhantomData<M>);

/// Operation with its answer, as used by porcupine-rs.
#[derive(Debug, Clone)]
struct Answered<M: Model> {
    input: M::Input,
    answer: Option<M::Answer>,
}

impl<M: Model> porcupine_rs::Model for Rules<M> {
    type State = M::State;
    type Op = Answered<M>;
    type Metadata = ();

    fn init() -> Self::State {
        M::State::default()
    }

    fn step(state: &Self::State, op: &Self::Op) -> (bool, Self::State) {
        match M::step(state, &op.input, op.answer.as_ref()) {
            Some(after) => (true, after),
            // The state after an impossible answer is ignored.
            None => (false, M::State::default()),
        }
    }

    fn describe_operation(op: &Self::Op) -> String {
        match &op.answer {
            Some(answer) => format!("{:?} → {answer:?}", op.input),
            None => format!("{:?} → unknown", op.input),
        }
    }
}

fn rewrite<M: Model>(operation: &Operation<M>) -> porcupine_rs::Operation<Rules<M>> {
    porcupine_rs::Operation {
        client_id: Some(operation.client),
        call_time: operation.called.as_nanos(),
        return_time: operation.returned.as_nanos(),
        op: Answered {
            input: operation.input.clone(),
            answer: operation.answer.clone(),
        },
        metadata: None,
    }
}

fn unknown<M: Model>(operations: &[Operation<M>]) -> usize {
    operations.iter().filter(|operation| operation.answer.is_none()).count()
}

/// Shortcuts to write histories with one line per operation, for tests of the models.
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
pub(crate) mod testing {
    use super::*;
    use crate::Instant;

    /// Creates an operation with an answer.
    pub(crate) fn answered<M: Model>(
        client: u32,
        called: i64,
        returned: i64,
        input: M::Input,
        answer: M::Answer,
    ) -> Operation<M> {
        Operation {
            client,
            called: Instant::from_nanos(called),
            returned: Instant::from_nanos(returned),
            input,
            answer: Some(answer),
        }
    }

    /// Creates an operation with an unknown outcome.
    pub(crate) fn open<M: Model>(client: u32, called: i64, input: M::Input) -> Operation<M> {
        Operation {
            client,
            called: Instant::from_nanos(called),
            returned: Instant::OPEN,
            input,
            answer: None,
        }
    }

    pub(crate) fn history<M: Model>(operations: &[Operation<M>]) -> History<M> {
        let mut history = History::default();
        for operation in operations {
            history.push(Key::new::<M>(1), operation.clone());
        }
        history
    }

    fn check<M: Model>(operations: &[Operation<M>]) -> Result<Checked, Objections> {
        let folder = tempfile::tempdir().unwrap();
        let judge = Judge {
            within: Duration::from_secs(60),
            folder: folder.path().to_owned(),
            seed: 0,
        };
        judge.check(&history(operations))
    }

    pub(crate) fn accepts<M: Model>(operations: &[Operation<M>]) {
        let checked = check(operations).unwrap_or_else(|objections| panic!("{objections}\n{operations:#?}"));
        assert_eq!(checked.operations, operations.len());
    }

    pub(crate) fn refuses<M: Model>(operations: &[Operation<M>]) {
        let objections = check(operations).expect_err("a wrong history");
        assert!(matches!(objections.each(), [Objection::Illegal { .. }]), "{objections}");
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::testing::{answered, history, open};
    use super::*;
    use crate::RegisterAnswer::{Value, Written};
    use crate::RegisterInput::{Read, Write};
    use crate::{Instant, Register};

    fn judge(folder: &tempfile::TempDir) -> Judge {
        Judge {
            within: Duration::from_secs(60),
            folder: folder.path().join("pages"),
            seed: 0x5eed,
        }
    }

    fn wrong() -> History<Register> {
        history(&[
            answered(1, 0, 1, Write(7), Written),
            answered(2, 2, 3, Read, Value(None)),
        ])
    }

    #[test]
    fn a_wrong_history_is_reported_with_its_page_and_seed() {
        let folder = tempfile::tempdir().unwrap();
        let objections = judge(&folder).check(&wrong()).unwrap_err();
        let page = folder.path().join("pages/register-1.html");
        assert!(std::fs::read_to_string(&page).unwrap().contains("Write(7)"));
        let message = objections.to_string();
        for named in ["2 operations on register-1", &page.display().to_string(), "seed 24301"] {
            assert!(message.contains(named), "{message}");
        }
    }

    #[test]
    fn a_wrong_history_is_reported_even_if_its_page_cannot_be_written() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("pages"), "in the way").unwrap();
        let objections = judge(&folder).check(&wrong()).unwrap_err();
        assert!(
            matches!(objections.each(), [Objection::IllegalUnseen { .. }]),
            "{objections}"
        );
    }

    #[test]
    fn keys_are_checked_separately() {
        let folder = tempfile::tempdir().unwrap();
        let mut history = wrong();
        let reads_nothing = answered(2, 2, 3, Read, Value(None));
        history.push(Key::new::<Register>(2), reads_nothing);
        let objections = judge(&folder).check(&history).unwrap_err();
        assert!(objections.to_string().contains("register-1") && !objections.to_string().contains("register-2"));
    }

    #[test]
    fn correct_operations_are_counted() {
        let folder = tempfile::tempdir().unwrap();
        let mut history = history::<Register>(&[answered(1, 0, 1, Write(7), Written), open(1, 2, Write(8))]);
        history.push(Key::new::<Register>(2), answered(1, 0, 1, Read, Value(None)));
        let checked = judge(&folder).check(&history).unwrap();
        let expected = Checked {
            keys: 2,
            operations: 3,
            unknown: 1,
        };
        assert_eq!(checked, expected);
    }

    #[test]
    fn a_timeout_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        // The search tries all orders of the unknown writes before it finds that no operation wrote the value.
        let mut operations: Vec<Operation<Register>> = (0..40).map(|value| open(1, 0, Write(value))).collect();
        operations.push(answered(2, 1, 2, Read, Value(Some(99))));
        operations.extend((0..40).map(|value| answered(2, 3, 4, Read, Value(Some(value)))));
        let judge = Judge {
            within: Duration::from_millis(10),
            ..judge(&folder)
        };
        let objections = judge.check(&history(&operations)).unwrap_err();
        let [
            Objection::Undecided {
                operations: 81,
                unknown: 40,
                ..
            },
        ] = objections.each()
        else {
            unreachable!("{objections}")
        };
        assert!(objections.to_string().contains("proves nothing"), "{objections}");
        assert!(!folder.path().join("pages").exists());
    }

    #[test]
    fn open_is_later_than_any_other_time() {
        assert!(Instant::from_nanos(i64::MAX - 1) < Instant::OPEN);
    }
}

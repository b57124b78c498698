//! Progress of an operation through its steps, which are done in order.

use tenure_control_model::{Operation, OperationError, OperationState, StepState};
use tenure_types::WallTime;

/// Progress of an operation, as its workflow finds it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Progress {
    /// Name of the current step, and what it is waiting for. The steps before it are done.
    At(&'static str, String),
    /// All steps are done. Detail for the last one.
    Done(String),
    /// The operation has failed.
    Failed(OperationError),
}

impl Progress {
    /// Returns a failure with its code in kebab-case, and a sentence.
    pub(crate) fn failed(code: &str, detail: impl Into<String>) -> Self {
        let (code, detail) = (code.to_owned(), detail.into());
        Self::Failed(OperationError { code, detail })
    }

    /// Returns the operation with this progress.
    pub(crate) fn of(&self, operation: &Operation, now: WallTime) -> Operation {
        let mut next = operation.clone();
        let last = operation.steps.len().saturating_sub(1);
        let number_of = |name| operation.steps.iter().position(|step| step.name == name).unwrap_or(0);
        let current = operation.steps.iter().position(|step| step.state != StepState::Done);
        for (number, step) in next.steps.iter_mut().enumerate() {
            let (state, detail) = match self {
                Self::At(name, _) if number < number_of(*name) => (StepState::Done, None),
                Self::At(name, detail) if number == number_of(*name) => (StepState::Running, Some(detail)),
                Self::At(..) => (StepState::Pending, None),
                Self::Done(detail) => (StepState::Done, (number == last).then_some(detail)),
                Self::Failed(error) if Some(number) == current => (StepState::Failed, Some(&error.detail)),
                Self::Failed(_) => (step.state, None),
            };
            if state == StepState::Done && step.state != StepState::Done && detail.is_none() {
                // The detail said what the step was waiting for.
                step.detail = String::new();
            }
            step.state = state;
            if let Some(detail) = detail {
                step.detail.clone_from(detail);
            }
        }
        next.state = match self {
            Self::At(..) => OperationState::Running,
            Self::Done(_) => OperationState::Succeeded,
            Self::Failed(error) => {
                next.error = Some(error.clone());
                OperationState::Failed
            }
        };
        if next.state.is_over() {
            next.finished_at = Some(now);
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::delete_cluster::DeleteCluster;
    use crate::testing::{NOW, operation};

    fn with_two_steps() -> Operation {
        let mut deletion = operation(&DeleteCluster::default());
        deletion.steps.remove(1);
        deletion
    }

    fn at(step: &'static str, detail: &str, operation: &Operation) -> Operation {
        Progress::At(step, detail.to_owned()).of(operation, NOW)
    }

    fn shown(operation: &Operation) -> Vec<(StepState, &str)> {
        operation
            .steps
            .iter()
            .map(|step| (step.state, step.detail.as_str()))
            .collect()
    }

    #[test]
    fn steps_are_done_one_after_the_other() {
        use StepState::{Done, Pending, Running};
        let first = at("stop replicas", "waits", &with_two_steps());
        assert_eq!(shown(&first), [(Running, "waits"), (Pending, "")]);
        assert_eq!(first.state, OperationState::Running);
        assert_eq!(at("stop replicas", "waits", &first), first, "nothing new");
        let second = at("delete streams", "waits too", &first);
        assert_eq!(shown(&second), [(Done, ""), (Running, "waits too")]);
        let done = Progress::Done("it is".to_owned()).of(&second, NOW);
        assert_eq!(shown(&done), [(Done, ""), (Done, "it is")]);
        assert_eq!((done.state, done.finished_at), (OperationState::Succeeded, Some(NOW)));
    }

    #[test]
    fn a_failed_operation_has_the_error_and_keeps_its_finished_steps() {
        let second = at("delete streams", "waits", &with_two_steps());
        let failed = Progress::failed("gone", "it is gone").of(&second, NOW);
        assert_eq!(
            shown(&failed),
            [(StepState::Done, ""), (StepState::Failed, "it is gone")]
        );
        assert_eq!(
            (failed.state, failed.error.unwrap().code.as_str()),
            (OperationState::Failed, "gone")
        );
    }
}

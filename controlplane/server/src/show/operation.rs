//! Response bodies for operations.

use tenure_admin as api;
use tenure_control_model::{Operation, OperationState, Step, StepState};

use crate::text::time;
use crate::view::View;

/// Returns the current state of an operation.
pub(crate) fn operation(view: &View, operation: &Operation) -> api::Operation {
    api::Operation {
        id: operation.id.to_string(),
        kind: operation.kind.clone(),
        state: state(operation.state),
        tenant: operation.tenant.map(|id| view.tenant_name(id)),
        cluster: operation.cluster.map(|id| id.to_string()),
        target: operation.target.clone(),
        steps: operation.steps.iter().map(step).collect(),
        progress_percent: progress_percent(operation),
        error: operation.error.as_ref().map(|error| api::OperationError {
            code: error.code.clone(),
            detail: error.detail.clone(),
        }),
        created_at: time(operation.created_at),
        finished_at: operation.finished_at.map(time),
    }
}

const fn state(state: OperationState) -> api::OperationState {
    match state {
        OperationState::Pending => api::OperationState::Pending,
        OperationState::Running => api::OperationState::Running,
        OperationState::Succeeded => api::OperationState::Succeeded,
        OperationState::Failed => api::OperationState::Failed,
    }
}

fn step(step: &Step) -> api::Step {
    api::Step {
        name: step.name.clone(),
        state: match step.state {
            StepState::Pending => api::StepState::Pending,
            StepState::Running => api::StepState::Running,
            StepState::Done => api::StepState::Done,
            StepState::Failed => api::StepState::Failed,
        },
        detail: step.detail.clone(),
    }
}

fn progress_percent(operation: &Operation) -> u8 {
    if operation.state == OperationState::Succeeded {
        return 100;
    }
    let done = operation
        .steps
        .iter()
        .filter(|step| step.state == StepState::Done)
        .count();
    let percent = (done * 100).checked_div(operation.steps.len()).unwrap_or(0);
    u8::try_from(percent).unwrap_or(100)
}

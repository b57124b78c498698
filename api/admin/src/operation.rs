//! Operations: `/v1/operations`

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A change or check that continues after the response to its request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Operation {
    /// Id, such as `op_0192…`.
    pub id: String,
    /// Kind of operation in kebab-case, `create-cluster`, `update-cluster`, `change-password`, `delete-cluster`,
    /// `failover`, `verify-log`, `create-snapshots`, `attach-plugin`, `detach-plugin`, `drain-node`, `remove-node`, `rebalance`,
    /// `reshard`, `rotate-authority` or `upgrade`.
    pub kind: String,
    /// Current state.
    pub state: OperationState,
    /// Name of the tenant. Absent for operations on the platform.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Id of the cluster that the operation changes. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// Description of the target, such as `demo/shop` or `demo/shop/0001 to data-2`.
    pub target: String,
    /// Steps of the operation, in order.
    pub steps: Vec<Step>,
    /// Share of the completed steps, in percent.
    pub progress_percent: u8,
    /// Reason of the failure. Absent unless the operation has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<OperationError>,
    /// Time of the request that started the operation.
    pub created_at: String,
    /// Time when the operation ended. Absent while it is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<String>,
}

/// State of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum OperationState {
    /// The operation has not started yet.
    Pending,
    /// The operation is in progress.
    Running,
    /// The operation has completed.
    Succeeded,
    /// The operation has failed.
    Failed,
}

/// A step of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Step {
    /// Name, such as `place shards`.
    pub name: String,
    /// Current state.
    pub state: StepState,
    /// Current obstacle or result, as a sentence. May be empty.
    pub detail: String,
}

impl Step {
    /// Name of the step that only a deletion with a final snapshot has.
    pub const FINAL_SNAPSHOT: &str = "make final snapshot";
}

/// State of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum StepState {
    /// The step has not started yet.
    Pending,
    /// The step is in progress.
    Running,
    /// The step has completed.
    Done,
    /// The step has failed.
    Failed,
}

/// Reason why an operation failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OperationError {
    /// Error code in kebab-case, for programs.
    pub code: String,
    /// Explanation, and what to do.
    pub detail: String,
}

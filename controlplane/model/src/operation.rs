//! Operations: changes and checks that continue after the response to their request.

use tenure_types::{NodeId, WallTime};

use crate::{ClusterId, OperationId, Revision, TenantKey};

/// Operation with its progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// Id of the operation.
    pub id: OperationId,
    /// Tenant of the operation; `None` for operations on the platform.
    pub tenant: Option<TenantKey>,
    /// Cluster of the operation, if it has one.
    pub cluster: Option<ClusterId>,
    /// Kind of operation in kebab-case, such as `create-cluster`. Names its workflow in `controlplane/server`.
    pub kind: String,
    /// Parameters of the workflow, as JSON.
    pub parameters: String,
    /// Subject of the operation for people, such as `demo/shop/0001 to data-2`.
    pub target: String,
    /// Locks that the operation holds until it ends.
    pub locks: Vec<Lock>,
    /// Current state.
    pub state: OperationState,
    /// Steps, in order.
    pub steps: Vec<Step>,
    /// Reason of the failure.
    pub error: Option<OperationError>,
    /// Time of the request that started the operation.
    pub created_at: WallTime,
    /// Time when the operation ended.
    pub finished_at: Option<WallTime>,
    /// Revision of the row.
    pub revision: Revision,
}

/// Name of something that only one unfinished operation may hold, such as `cluster/clu_0192…`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lock(pub String);

impl Lock {
    /// Returns the lock of all operations that change a cluster.
    pub fn cluster(id: ClusterId) -> Self {
        Self(format!("cluster/{id}"))
    }

    /// Returns the lock of all operations that empty a data node.
    pub fn node(id: NodeId) -> Self {
        Self(format!("node/{}", id.get()))
    }
}

/// State of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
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

impl OperationState {
    /// Returns whether the state is final.
    pub const fn is_over(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed)
    }
}

/// Step of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// Name, such as `place shards`.
    pub name: String,
    /// Current state.
    pub state: StepState,
    /// Current obstacle or result.
    pub detail: String,
}

/// State of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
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
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OperationError {
    /// Error code in kebab-case, for programs, such as `no-capacity`.
    pub code: String,
    /// Explanation, as a sentence.
    pub detail: String,
}

//! Workflows: the code of operations, and the driver that runs them.
//! Guarantees that a step's writes and the progress of its operation are stored in one transaction, and that no two unfinished
//! operations hold the same lock. A workflow finds its step from the view, not from memory, so it continues after a crash at any point.
//! `operations` has the workflows themselves.

mod driver;
mod progress;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tenure_control_model::{
    Change, Cluster, ClusterId, Lock, Operation, OperationId, OperationState, Revision, Step, StepState, World,
};

pub(crate) use self::driver::{Driver, Kind, Run, cancel};
pub(crate) use self::progress::Progress;
use crate::view::{View, new_id};

/// Parameters and code of one kind of operation. The parameters are stored as JSON, so a new field needs a default.
pub(crate) trait Workflow: Serialize + DeserializeOwned {
    /// Name of the kind in the API and in the database, in kebab-case. Never changes.
    const KIND: &'static str;

    /// Names of the steps, in order.
    const STEPS: &'static [&'static str];

    /// Returns the locks that the operation holds until it ends. Default: the lock of its cluster.
    fn locks(&self, cluster: Option<ClusterId>) -> Vec<Lock> {
        Vec::from_iter(cluster.map(Lock::cluster))
    }

    /// Returns the subject of the operation for people. `cluster` is the path of its cluster, or empty.
    fn target(&self, _world: &World, cluster: String) -> String {
        cluster
    }

    /// Returns the current progress, and adds the writes of the current step to `run`. Called in every pass of the reconcilers.
    fn advance(&self, run: &mut Run<'_>) -> Progress;

    /// Returns the change that leaves the world in order if the operation ends now, or what to do instead of cancelling.
    fn cancel(&self, view: &View) -> Result<Change, &'static str>;
}

/// Returns the row of a new operation. `Call::decide` refuses it if another operation holds one of its locks.
pub(crate) fn new<W: Workflow>(view: &View, cluster: Option<&Cluster>, workflow: &W) -> Operation {
    let step = |name: &&str| Step {
        name: (*name).to_owned(),
        state: StepState::Pending,
        detail: String::new(),
    };
    let path = cluster.map(|cluster| view.cluster_path(cluster));
    Operation {
        id: OperationId::new(new_id()),
        tenant: cluster.map(|cluster| cluster.tenant),
        cluster: cluster.map(|cluster| cluster.id),
        kind: W::KIND.to_owned(),
        parameters: parameters(workflow),
        target: workflow.target(view, path.unwrap_or_default()),
        locks: workflow.locks(cluster.map(|cluster| cluster.id)),
        state: OperationState::Pending,
        steps: W::STEPS.iter().map(step).collect(),
        error: None,
        created_at: view.now,
        finished_at: None,
        revision: Revision::FIRST,
    }
}

/// Returns the parameters of a workflow as they are stored. They are numbers and text, which always serialize.
pub(crate) fn parameters(workflow: &impl Workflow) -> String {
    serde_json::to_string(workflow).unwrap_or_default()
}

/// Returns the workflow of an operation, if it is of this kind.
pub(crate) fn of<W: Workflow>(operation: &Operation) -> Option<W> {
    let parameters = (operation.kind == W::KIND).then_some(&operation.parameters)?;
    serde_json::from_str(parameters).ok()
}

/// Returns the unfinished operations of one kind.
pub(crate) fn running<W: Workflow>(world: &World) -> impl Iterator<Item = (&Operation, W)> {
    let operations = world.operations.iter();
    operations.filter_map(|operation| Some((operation, of(operation)?)))
}

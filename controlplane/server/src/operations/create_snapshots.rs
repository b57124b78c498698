//! Operation that waits until every shard of a cluster has a snapshot with all writes that were acknowledged before the request.
//! The snapshotter makes them: its orders come from the running operations of this kind.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tenure_admin::ClusterChange;
use tenure_control_model::{Change, ClusterId, ClusterState, Lock, Role};
use tenure_types::WallTime;

use crate::service::{ApiError, Call, Decision, Reply, Request, Scope};
use crate::snapshots::{Idle, final_failure, idle, lacking, next_begin, obstacle};
use crate::view::View;
use crate::workflow::{self, Progress, Run, Workflow};

/// Time that the operation waits for a snapshotter.
const SNAPSHOTTER_WAIT_MAX: Duration = Duration::from_secs(60);

const MAKE: &str = "make snapshots";

pub(crate) const REQUEST: Request = Request {
    name: "create_snapshots",
    doc: "Makes a snapshot of every shard of a cluster.",
    replies: &[Reply::started::<ClusterChange>()],
    run: |call| Box::pin(call.decide(|view| plan(call, view))),
    ..Request::change(Role::Operator, Scope::Tenant)
};

fn plan(call: &Call, view: &View) -> Result<Decision, ApiError> {
    call.read_nothing()?;
    let cluster = call.cluster(view)?;
    if cluster.state != ClusterState::Active {
        return Err(ApiError::not_active(cluster, "no snapshots can be made"));
    }
    let begun_from = next_begin(view, cluster.id, view.now);
    let operation = workflow::new(view, Some(cluster), &CreateSnapshots { begun_from });
    Decision::start(view, Change::default(), &operation)
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CreateSnapshots {
    /// Earliest accepted start time, by the snapshotter's clock. Later than the start of every snapshot that existed at the request.
    pub(crate) begun_from: WallTime,
}

impl Workflow for CreateSnapshots {
    const KIND: &'static str = "create-snapshots";
    const STEPS: &'static [&'static str] = &[MAKE];

    /// Not the lock of the cluster: a failover must not have to wait for an object store that does not answer.
    fn locks(&self, cluster: Option<ClusterId>) -> Vec<Lock> {
        Vec::from_iter(cluster.map(|cluster| Lock(format!("snapshots/{cluster}"))))
    }

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let view = run.view;
        let Some(cluster) = run.cluster().filter(|cluster| cluster.state != ClusterState::Deleting) else {
            return Progress::failed("superseded", "the cluster was deleted");
        };
        let mut lacking = lacking(view, cluster.id, self.begun_from);
        let Some(first) = lacking.clone().next() else {
            return Progress::Done("every shard has a new snapshot".to_owned());
        };
        match idle(view, view.now).filter(|_| run.is_late(SNAPSHOTTER_WAIT_MAX)) {
            None => {}
            Some(Idle::Refused(refusal)) => return Progress::failed("no-snapshotter", refusal),
            Some(Idle::Silent) => {
                let silent = "no snapshotter is responding: start one with tenure server snapshot, then try again";
                return Progress::failed("no-snapshotter", silent);
            }
        }
        if let Some(reason) = lacking.find_map(|shard| final_failure(view, shard)) {
            return Progress::failed("cannot-snapshot", reason);
        }
        let waiting = || format!("shard {} has no new snapshot yet", first.name);
        Progress::At(MAKE, obstacle(view, first, view.now).unwrap_or_else(waiting))
    }

    fn cancel(&self, _: &View) -> Result<Change, &'static str> {
        Ok(Change::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{SHOP, before, drive, failure, observed, operation, world};
    use tenure_control_model::{OperationState, World, Write};

    #[test]
    fn requested_snapshots_are_done_once_every_shard_has_one_begun_since_the_request() {
        let mut world = world();
        let begun_from = before(60_000);
        let mut asked = operation(&CreateSnapshots { begun_from });
        asked.created_at = begun_from;
        world.operations = vec![asked].into();
        let outcome = |world: &World| {
            let changes = drive(&View::of(world, &observed(), &Options::default()));
            let [Write::PutOperation(operation, _)] = &changes[0].writes[..] else {
                panic!("{changes:?}");
            };
            (operation.state, operation.steps[0].detail.clone())
        };
        use OperationState::{Failed, Running, Succeeded};
        assert_eq!(outcome(&world).0, Succeeded);
        world.saved[1].newest.as_mut().unwrap().begun_at = before(60_001);
        assert_eq!(
            outcome(&world),
            (Running, "shard 0002 has no new snapshot yet".to_owned())
        );
        world.saved[1].failure = Some(failure("the bucket is gone"));
        assert_eq!(outcome(&world), (Running, "shard 0002: the bucket is gone".to_owned()));
        world.saved[1].failure.as_mut().unwrap().is_final = true;
        assert_eq!(outcome(&world), (Failed, "shard 0002: the bucket is gone".to_owned()));
        world.saved.clear();
        assert_eq!(
            outcome(&world),
            (Running, "shard 0001 has no new snapshot yet".to_owned())
        );
        world.snapshotters[0].seen_at = before(30_000);
        assert_eq!(outcome(&world), (Running, "no snapshotter is responding".to_owned()));
        world.operations[0].created_at = before(60_001);
        assert_eq!(outcome(&world).0, Failed);
        world.clusters[SHOP].state = ClusterState::Deleting;
        assert_eq!(outcome(&world), (Failed, "the cluster was deleted".to_owned()));
        world.clusters.clear();
        assert_eq!(outcome(&world).0, Failed);
    }
}

//! Operation that deletes a cluster: stops its replicas, deletes its streams, then its rows.
//!
//! 1. The rows of the replicas say `Leaving`, so nodes no longer host them.
//! 2. Each node reports that it has removed its replicas, or is lost for long enough.
//! 3. The streams are deleted in the log, so that a node that returns can never serve them again.
//! 4. The rows are deleted. The snapshotter removes the files in the object store once the restore window has passed.
//!
//! After a crash the next pass continues at the same step: deleting a stream is idempotent.

use std::time::Duration;

use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use tenure_admin::ClusterChange;
use tenure_control_model::{
    Beginning, Change, Cluster, ClusterState, Lock, Origin, Removal, Replica, ReplicaState, Role, Shard, Write,
};
use tenure_log::Delete;
use tenure_types::WallTime;
use tokio::time::{sleep, timeout};

use crate::service::{ApiError, Call, Code, Decision, IF_MATCH, Reply, Request, Scope};
use crate::show::data_node;
use crate::view::View;
use crate::workflow::{self, Progress, Run, Workflow};

/// Timeout for deleting streams, and pause before the next attempt.
const DELETE_TIMEOUT: Duration = Duration::from_millis(500);

/// Minimum time for which the files of a deleted cluster are retained, for the case that it was deleted by mistake.
const RETAIN_FILES_SECONDS_MIN: u64 = 3600;

const STOP: &str = "stop replicas";
const DELETE: &str = "delete streams";

pub(crate) const REQUEST: Request = Request {
    name: "delete_cluster",
    doc: "Deletes a cluster and its data.\n\n\
          A creation in progress is cancelled. If the cluster is already being deleted, the response has the running \
          operation.",
    options: &[IF_MATCH],
    replies: &[Reply::of::<ClusterChange>(202, "The deletion has started.")],
    run: |call| Box::pin(call.decide(|view| plan(call, view))),
    ..Request::change(Role::Admin, Scope::Tenant)
};

fn plan(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let cluster = call.cluster(view)?;
    call.require_match(cluster.revision)?;
    let running = view.holder_of(&Lock::cluster(cluster.id));
    let mut change = Change::default();
    match (cluster.state, running) {
        (ClusterState::Deleting, Some(_)) => return Decision::of_cluster(view, change, cluster.id, running),
        (ClusterState::Creating, Some(creation)) => {
            let superseded = Progress::failed("superseded", "the cluster was deleted while it was being created");
            change = change.with(Write::operation(superseded.of(creation, view.now)));
        }
        // A deletion that has failed is started again.
        (ClusterState::Creating | ClusterState::Active | ClusterState::Deleting, _) => {}
    }
    if let Some(restoring) = restoring_from(view, cluster) {
        let name = restoring.name.as_str();
        let detail = format!(
            "the cluster {name:?} is being restored from this one: wait until it is active, or delete it first"
        );
        return Err(ApiError::new(Code::InUse, detail));
    }
    let deleting = Cluster {
        state: ClusterState::Deleting,
        ..cluster.clone()
    };
    let leaving = |replica: &Replica| Replica {
        state: ReplicaState::Leaving,
        since: view.now,
        ..replica.clone()
    };
    let message = format!("cluster {} is being deleted, with its data", view.cluster_path(cluster));
    change.writes.push(Write::cluster(deleting));
    change
        .writes
        .extend(view.members_of_cluster(cluster.id).map(leaving).map(Write::replica));
    change
        .writes
        .push(Write::AddEvent(view.event("cluster-deleting", Some(cluster), message)));
    Decision::start(view, change, &workflow::new(view, Some(cluster), &DeleteCluster {}))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DeleteCluster {}

impl Workflow for DeleteCluster {
    const KIND: &'static str = "delete-cluster";
    const STEPS: &'static [&'static str] = &[STOP, DELETE];

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let (view, done) = (run.view, Progress::Done("its streams are deleted".to_owned()));
        let Some(cluster) = run.cluster() else { return done };
        if let Some(waiting) = still_hosted(view, cluster) {
            return Progress::At(STOP, waiting);
        }
        let progress = run.task(DELETE, |log, progress| {
            let streams = Vec::from_iter(view.shards_of(cluster.id).map(|shard| shard.stream));
            async move {
                let delete = || try_join_all(streams.iter().map(|stream| log.delete(Delete { stream: *stream })));
                while !matches!(timeout(DELETE_TIMEOUT, delete()).await, Ok(Ok(_))) {
                    progress.send_replace(Progress::At(DELETE, "the log does not answer".to_owned()));
                    sleep(DELETE_TIMEOUT).await;
                }
                done
            }
        });
        if matches!(progress, Progress::Done(_)) {
            removals(view, cluster).for_each(|removal| run.write(Write::AddRemoval(removal)));
            run.event("cluster-deleted", format!("cluster {} was deleted", cluster.name));
            run.write(Write::DeleteCluster(cluster.id, cluster.revision));
        }
        progress
    }

    fn cancel(&self, _: &View) -> Result<Change, &'static str> {
        Err("its replicas are stopped already")
    }
}

/// Returns a cluster that is still being restored from this one.
fn restoring_from<'a>(view: &'a View, source: &Cluster) -> Option<&'a Cluster> {
    let is_waiting = |shard: &Shard| match &shard.beginning {
        Beginning::Restoring(Origin::Moment { stream, .. }) => {
            view.shard_of(*stream).is_some_and(|of| of.cluster == source.id)
        }
        Beginning::Restoring(Origin::RdbFile(_)) | Beginning::Empty | Beginning::Restored => false,
    };
    let mut remaining = view
        .clusters_of(source.tenant)
        .filter(|other| other.state != ClusterState::Deleting);
    remaining.find(|other| view.shards_of(other.id).any(is_waiting))
}

/// Returns which node still hosts a replica of the cluster, as a message.
fn still_hosted(view: &View, cluster: &Cluster) -> Option<String> {
    let mut replicas = view.shards_of(cluster.id).flat_map(|shard| view.replicas_of(shard.id));
    let hosting = replicas.find(|replica| {
        let is_lost = view.silence_of(replica.node) > view.options.rescue_after;
        !is_lost && !view.is_removed(replica)
    })?;
    Some(format!("{} still hosts a replica", data_node(hosting.node)))
}

/// Returns the rows that order the removal of the cluster's files. There are none if the platform never had snapshots.
fn removals(view: &View, cluster: &Cluster) -> impl Iterator<Item = Removal> {
    let has_objects = view.object_store.is_some() || !view.snapshotters.is_empty();
    let tenant = view.tenant(cluster.tenant).filter(|_| has_objects);
    let seconds = cluster.spec.restore_window_seconds.max(RETAIN_FILES_SECONDS_MIN);
    let keep_until = view.now.as_unix_millis().saturating_add(seconds.saturating_mul(1000));
    let removal = move |shard: &Shard| {
        Some(Removal {
            stream: shard.stream,
            tenant: tenant?.number,
            cluster: cluster.name.to_string(),
            shard: shard.name.clone(),
            keep_until: WallTime::from_unix_millis(keep_until),
            stored_bytes: view.saved_of(shard.stream).map_or(0, |saved| saved.stored_bytes),
        })
    };
    view.shards_of(cluster.id).filter_map(removal)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{NOW, SHOP, before, observed, report, world};

    #[test]
    fn streams_are_deleted_only_after_all_nodes_removed_their_replicas() {
        let (mut world, observed, options) = (world(), observed(), Options::default());
        world.clusters[SHOP].state = ClusterState::Deleting;
        for replica in world.replicas.iter_mut() {
            replica.state = ReplicaState::Leaving;
            replica.since = before(1000);
        }
        let waiting = |world: &_| still_hosted(&View::of(world, &observed, &options), &world_cluster(world));
        assert_eq!(waiting(&world).unwrap(), "data-1 still hosts a replica");
        world.reports[0] = report(1, Vec::new());
        assert_eq!(waiting(&world).unwrap(), "data-2 still hosts a replica");
        world.nodes[1].seen_at = before(4000);
        assert_eq!(
            waiting(&world).unwrap(),
            "data-2 still hosts a replica",
            "it may return soon"
        );
        world.nodes[1].seen_at = before(10_001);
        assert_eq!(waiting(&world), None);
    }

    #[test]
    fn files_are_retained_for_the_restore_window_and_at_least_an_hour() {
        let (mut world, observed, options) = (world(), observed(), Options::default());
        let retained = |world: &_| {
            let view = View::of(world, &observed, &options);
            let cluster = world_cluster(world);
            let removals = removals(&view, &cluster);
            let seconds = |removal: &Removal| (removal.keep_until.as_unix_millis() - NOW.as_unix_millis()) / 1000;
            let retained = removals.map(|removal| (seconds(&removal), removal.stored_bytes));
            retained.collect::<Vec<_>>()
        };
        assert_eq!(retained(&world), [(86_400, 500); 2]);
        world.clusters[SHOP].spec.restore_window_seconds = 0;
        assert_eq!(retained(&world), [(3600, 500); 2]);
        (world.snapshotters, world.object_store) = Default::default();
        assert_eq!(retained(&world), []);
    }

    fn world_cluster(world: &tenure_control_model::World) -> Cluster {
        world.clusters[SHOP].clone()
    }
}

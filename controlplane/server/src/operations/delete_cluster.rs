//! Operation that deletes a cluster: stops its replicas, makes a final snapshot, deletes its streams, then its rows.
//!
//! 1. The rows of the replicas say `Leaving`, so nodes no longer host them.
//! 2. Each node reports that it has removed its replicas, or is lost for long enough. For a final snapshot, the log must not hear a lost
//!    one either. The time of that is stored.
//! 3. The snapshotter makes a snapshot of each shard that begins after that time, so it has every acknowledged write.
//! 4. The streams are deleted in the log, so that a node that returns can never serve them again.
//! 5. The rows are deleted. The snapshotter removes the files in the object store when they expire.
//!
//! After a crash the next pass continues at the same step: deleting a stream is idempotent.

use std::time::Duration;

use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use tenure_admin::{ClusterChange, Step};
use tenure_control_model::{
    Beginning, Change, Cluster, ClusterState, FinalSnapshot, Lock, Moments, Operation, Removal, Role, Shard, Write,
};
use tenure_log::{Delete, Log};
use tenure_types::{Lsn, StreamId, Timeline, WallTime};
use tokio::time::{sleep, timeout};

use crate::service::{ApiError, Argument, Call, Code, Decision, Form, IF_MATCH, Reply, Request, Scope};
use crate::snapshots::{first_moment, lacking, lineage_of, next_begin, obstacle};
use crate::text::data_node;
use crate::timeline::is_superseded;
use crate::view::View;
use crate::waits::still_hosted;
use crate::workflow::{self, Progress, Run, Workflow};

/// Timeout for deleting streams, which takes two calls to the log.
const DELETE_TIMEOUT: Duration = Duration::from_secs(4);
/// Pause before the next attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Minimum time for which the files of a deleted cluster are retained, for the case that it was deleted by mistake.
const RETAIN_SECONDS_MIN: u64 = 3600;
/// Time for which a final snapshot is retained, unless the restore window is longer.
const RETAIN_SECONDS_DEFAULT: u64 = 7 * 24 * 3600;
const RETAIN_SECONDS_MAX: u64 = 365 * 24 * 3600;

const STOP: &str = "stop replicas";
/// Left out for a deletion without a final snapshot.
const SNAPSHOT: &str = Step::FINAL_SNAPSHOT;
const DELETE: &str = "delete streams";

const HINT: &str = "wait, or delete the cluster again without a final snapshot";

const FINAL_SNAPSHOT: Argument = Argument(
    "final_snapshot",
    Form::Flag,
    "Whether to make a snapshot from which the deleted cluster can be restored. Default true, unless the cluster has never served, or \
     the platform has never had a snapshotter.",
);
const RETAIN: Argument = Argument(
    "retain_seconds",
    Form::Count(3600, Some(31_536_000)),
    "Time for which the final snapshot is kept: 3600 to 31536000 (365 days). Default 7 days, or the restore window if that is longer.",
);

pub(crate) const REQUEST: Request = Request {
    name: "delete_cluster",
    doc: "Deletes a cluster and its data.\n\n\
          A creation in progress is cancelled. If the cluster is already being deleted, the response has the running \
          operation, which takes over `retain_seconds`. With `final_snapshot=false`, one with a final snapshot is replaced.",
    options: &[IF_MATCH, FINAL_SNAPSHOT, RETAIN],
    replies: &[Reply::of::<ClusterChange>(202, "The deletion has started.")],
    run: |call| Box::pin(call.decide(|view| plan(call, view))),
    ..Request::change(Role::Admin, Scope::Tenant)
};

fn plan(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let cluster = call.cluster(view)?;
    let deletion = requested(call, view, cluster)?;
    call.require_match(cluster.revision)?;
    if cluster.is_protected {
        let detail = format!(
            "the cluster {:?} has deletion protection: turn that off first",
            cluster.name.as_str()
        );
        return Err(ApiError::new(Code::DeletionProtected, detail));
    }
    let mut change = Change::default();
    let superseded = |operation, why| Write::operation(Progress::failed("superseded", why).of(operation, view.now));
    match (cluster.state, view.holder_of(&Lock::cluster(cluster.id))) {
        (ClusterState::Deleting, Some(running)) => {
            let old = workflow::of::<DeleteCluster>(running).unwrap_or_default();
            let is_wanted = call.get(FINAL_SNAPSHOT.0).map(|flag| flag == "true");
            if !old.has_final_snapshot && (is_wanted == Some(true) || deletion.retain_seconds.is_some()) {
                return Err(ApiError::in_progress(running));
            }
            if !old.has_final_snapshot || is_wanted != Some(false) {
                let retain_seconds = deletion.retain_seconds.or(old.retain_seconds);
                let parameters = workflow::parameters(&DeleteCluster { retain_seconds, ..old });
                let is_other = retain_seconds != old.retain_seconds;
                change.writes.extend(is_other.then(|| {
                    Write::operation(Operation {
                        parameters,
                        ..running.clone()
                    })
                }));
                return Decision::of_cluster(view, change, cluster.id, Some(running));
            }
            change = change.with(superseded(running, "the cluster is deleted without a final snapshot"));
        }
        (ClusterState::Creating, Some(creation)) => {
            change = change.with(superseded(
                creation,
                "the cluster was deleted while it was being created",
            ));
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
    let message = format!("cluster {} is being deleted, with its data", view.cluster_path(cluster));
    change.writes.push(Write::cluster(deleting));
    change
        .writes
        .extend(view.answering_for(cluster.id).map(|replica| replica.removed(view.now)));
    change
        .writes
        .push(Write::AddEvent(view.event("cluster-deleting", Some(cluster), message)));
    let mut operation = workflow::new(view, Some(cluster), &deletion);
    operation
        .steps
        .retain(|step| deletion.has_final_snapshot || step.name != SNAPSHOT);
    Decision::start(view, change, &operation)
}

/// Returns the deletion that the options of a request describe.
fn requested(call: &Call, view: &View, cluster: &Cluster) -> Result<DeleteCluster, ApiError> {
    let is_wanted = call.get(FINAL_SNAPSHOT.0).map(|flag| flag == "true");
    let seconds = |text: &str| {
        let is_allowed =
            |seconds: &u64| (RETAIN_SECONDS_MIN..=RETAIN_SECONDS_MAX).contains(seconds) && is_wanted != Some(false);
        let rule = "from an hour to 365 days, a whole number of seconds, and only with a final snapshot";
        text.parse()
            .ok()
            .filter(is_allowed)
            .ok_or_else(|| ApiError::invalid_field(RETAIN.0, rule))
    };
    let retain_seconds = call.get(RETAIN.0).map(seconds).transpose()?;
    // Without an owner a shard has no stream, and no data of its own.
    let has_served =
        cluster.state == ClusterState::Active || view.shards_of(cluster.id).all(|shard| view.owned(shard).is_some());
    Ok(DeleteCluster {
        has_final_snapshot: has_served && is_wanted.unwrap_or(retain_seconds.is_some() || has_objects(view)),
        retain_seconds,
        stopped_at: None,
    })
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DeleteCluster {
    pub(crate) has_final_snapshot: bool,
    /// Requested time for which the final snapshot is kept.
    retain_seconds: Option<u64>,
    /// Time when all replicas had stopped, by the snapshotter's clock. `None` until then.
    pub(crate) stopped_at: Option<WallTime>,
}

impl Workflow for DeleteCluster {
    const KIND: &'static str = "delete-cluster";
    const STEPS: &'static [&'static str] = &[STOP, SNAPSHOT, DELETE];

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let (view, done) = (run.view, Progress::Done("its streams are deleted".to_owned()));
        let Some(cluster) = run.cluster() else { return done };
        if self.stopped_at.is_none() {
            let serving = || still_served(view, cluster).filter(|_| self.has_final_snapshot);
            if let Some(waiting) = still_hosted(view, cluster).or_else(serving) {
                return Progress::At(STOP, waiting);
            }
            let stopped_at = Some(next_begin(view, cluster.id, view.now));
            run.remember(&Self { stopped_at, ..*self });
        }
        if let Some(waiting) = self.waiting_for_snapshot(view, cluster) {
            return Progress::At(SNAPSHOT, waiting);
        }
        let progress = run.task(DELETE, |log, progress| {
            let streams = Vec::from_iter(view.all_shards_of(cluster.id).map(|shard| shard.stream));
            let timeline = view.timeline();
            async move {
                while !delete_streams(&*log, timeline, &streams).await {
                    progress.send_replace(Progress::At(DELETE, "the log does not answer".to_owned()));
                    sleep(RETRY_PAUSE).await;
                }
                done
            }
        });
        if matches!(progress, Progress::Done(_)) {
            self.removals(view, cluster)
                .into_iter()
                .for_each(|removal| run.write(Write::AddRemoval(removal)));
            run.event("cluster-deleted", format!("cluster {} was deleted", cluster.name));
            run.write(Write::DeleteCluster(cluster.id, cluster.revision));
        }
        progress
    }

    fn cancel(&self, _: &View) -> Result<Change, &'static str> {
        Err("its replicas are stopped already")
    }
}

impl DeleteCluster {
    /// Returns why the final snapshot is not complete, as a message.
    fn waiting_for_snapshot(&self, view: &View, cluster: &Cluster) -> Option<String> {
        let from = self.stopped_at.unwrap_or(WallTime::from_unix_millis(u64::MAX));
        let shard = lacking(view, cluster.id, from)
            .next()
            .filter(|_| self.has_final_snapshot)?;
        Some(match obstacle(view, shard, view.now) {
            Some(obstacle) => format!("{obstacle}; {HINT}"),
            None => format!("shard {} has no final snapshot yet", shard.name),
        })
    }

    /// Returns the rows that order the removal of the cluster's files. There are none if the platform never had snapshots.
    fn removals(&self, view: &View, cluster: &Cluster) -> Vec<Removal> {
        let least = if self.has_final_snapshot {
            RETAIN_SECONDS_DEFAULT
        } else {
            RETAIN_SECONDS_MIN
        };
        let seconds = self
            .retain_seconds
            .unwrap_or(cluster.spec.restore_window_seconds.max(least));
        removals(
            view,
            cluster,
            view.shards_of(cluster.id),
            seconds,
            self.has_final_snapshot,
        )
    }
}

/// Returns the rows that order the removal of the files of these shards after some seconds. `are_final`: whether their newest snapshots
/// have all data, so that they can be restored. There are none if the platform never had snapshots.
pub(super) fn removals<'a>(
    view: &View,
    cluster: &Cluster,
    shards: impl Iterator<Item = &'a Shard> + Clone,
    seconds: u64,
    are_final: bool,
) -> Vec<Removal> {
    let tenant = view.tenant(cluster.tenant).filter(|_| has_objects(view));
    let keep_until = view.now.as_unix_millis().saturating_add(seconds.saturating_mul(1000));
    let from = first_moment(view, cluster, shards.clone(), view.now);
    let removal = |shard: &Shard| {
        let saved = view.saved_of(shard.stream);
        let newest = saved.and_then(|saved| saved.newest).filter(|_| are_final);
        Some(Removal {
            stream: shard.stream,
            tenant: tenant?.number,
            cluster: cluster.name.to_string(),
            shard: shard.name.clone(),
            keep_until: WallTime::from_unix_millis(keep_until),
            stored_bytes: saved.map_or(0, |saved| saved.stored_bytes),
            final_snapshot: newest.map(|newest| FinalSnapshot {
                cluster: cluster.id,
                spec: view.spec_of(shard).unwrap_or(cluster.spec),
                lowered: cluster.lowered,
                port: cluster.port,
                plugins: view.plugins_of(cluster.id),
                slots: shard.slots.clone(),
                began_with_data: shard.beginning != Beginning::Empty,
                lineage: lineage_of(view, shard),
                engine_min: view.engine_needed(shard),
                lsn: Lsn::count(newest.lsn),
                restorable: Moments {
                    from,
                    to: newest.begun_at,
                },
            }),
        })
    };
    shards.filter_map(removal).collect()
}

/// Deletes streams in the log, within a limited time. Returns whether all are deleted.
pub(crate) async fn delete_streams(log: &dyn Log, timeline: Timeline, streams: &[StreamId]) -> bool {
    let delete = async {
        // A control plane that was recovered meanwhile may need them.
        let deletions = streams.iter().map(|stream| log.delete(Delete { stream: *stream }));
        is_superseded(log, timeline).await == Some(false) && try_join_all(deletions).await.is_ok()
    };
    timeout(DELETE_TIMEOUT, delete).await == Ok(true)
}

/// Returns a node that only this process cannot reach, and that may still acknowledge writes, as a message.
fn still_served(view: &View, cluster: &Cluster) -> Option<String> {
    view.shards_of(cluster.id).find_map(|shard| {
        let (_, owner) = view.owned(shard)?;
        let is_unconfirmed = view
            .replicas_of(shard.id)
            .any(|replica| replica.node == owner.node && !view.is_removed(replica));
        let (node, name) = (data_node(owner.node), &shard.name);
        (is_unconfirmed && view.may_be_heard(shard))
            .then(|| format!("{node} is not responding, but may still serve shard {name}; {HINT}"))
    })
}

/// Whether the platform has ever had a snapshotter.
fn has_objects(view: &View) -> bool {
    view.object_store.is_some() || !view.snapshotters.is_empty()
}

/// Returns a cluster that is still being restored from this one.
pub(super) fn restoring_from<'a>(view: &'a View, source: &Cluster) -> Option<&'a Cluster> {
    let is_of_source = |stream| view.shard_of(stream).is_some_and(|of| of.cluster == source.id);
    let is_waiting = |shard: &Shard| {
        shard
            .beginning
            .moments()
            .iter()
            .any(|moment| is_of_source(moment.stream))
    };
    let mut remaining = view
        .clusters_of(source.tenant)
        .filter(|other| other.state == ClusterState::Creating && view.operations_of(other.id).next().is_some());
    remaining.find(|other| view.shards_of(other.id).any(is_waiting))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{NOW, SHOP, before, observed, report, world};
    use tenure_control_model::ReplicaState;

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
    fn a_final_snapshot_waits_for_a_lost_node_that_the_log_still_hears() {
        let (mut world, mut observed) = (world(), observed());
        let waits = |world: &_, observed: &_| {
            still_served(&View::of(world, observed, &Options::default()), &world_cluster(world))
        };
        world.nodes[0].seen_at = before(60_000);
        world.reports[1].replicas = Default::default();
        assert!(
            waits(&world, &observed)
                .unwrap()
                .starts_with("data-1 is not responding, but may still serve shard 0001")
        );
        observed.streams.values_mut().next().unwrap().silent = Duration::from_secs(60);
        assert_eq!(waits(&world, &observed), None);
    }

    #[test]
    fn files_are_retained_for_the_restore_window_and_at_least_an_hour() {
        let (mut world, observed, options) = (world(), observed(), Options::default());
        let retained = |world: &_| {
            let view = View::of(world, &observed, &options);
            let cluster = world_cluster(world);
            let deletion = DeleteCluster::default();
            let removals = deletion.removals(&view, &cluster);
            let seconds = |removal: &Removal| (removal.keep_until.as_unix_millis() - NOW.as_unix_millis()) / 1000;
            let retained = removals
                .into_iter()
                .map(|removal| (seconds(&removal), removal.stored_bytes));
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

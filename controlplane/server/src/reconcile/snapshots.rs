//! Snapshots: the data of restored clusters, requested snapshots, and events when snapshots are stale or a restore window is short.
//! Guarantees that nodes start a restored cluster only once each of its shards has its data. Events are added only for changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tenure_control_model::{
    Beginning, Change, Cluster, ClusterId, ClusterState, Operation, OperationError, OperationKind, Shard, Write,
};
use tenure_types::WallTime;

use super::View;
use super::progress::{Progress, advanced};
use super::view::{change, put_shard};
use crate::snapshots::{Freshness, Idle, Stale, freshness, idle, short_window};

/// Time that a request for snapshots waits for a snapshotter. Only time in which this process was watching counts.
const SNAPSHOTTER_WAIT_MAX: Duration = Duration::from_secs(60);

/// Plans the changes for restored shards and for requested snapshots.
pub(super) fn plan(view: &View<'_>) -> Vec<Change> {
    let restored = view.world.clusters.iter().filter_map(|cluster| restored(view, cluster));
    let operations = view.world.operations.iter();
    let made = operations.filter_map(|operation| match operation.kind {
        OperationKind::CreateSnapshots { begun_from } => {
            Some(advanced(operation, &progress(view, operation, begun_from), view.now))
        }
        OperationKind::CreateCluster
        | OperationKind::DeleteCluster
        | OperationKind::Failover { .. }
        | OperationKind::VerifyLog
        | OperationKind::AttachPlugin { .. }
        | OperationKind::DetachPlugin { .. } => None,
    });
    restored
        .chain(made)
        .filter(|change| !change.writes.is_empty())
        .collect()
}

/// Marks the shards of a cluster whose data is there as restored. One change for all, because each change creates a generation.
fn restored(view: &View<'_>, cluster: &Cluster) -> Option<Change> {
    if cluster.state == ClusterState::Deleting {
        return None;
    }
    let has_data = |shard: &&Shard| {
        let newest = view.world.saved_of(shard.stream).and_then(|saved| saved.newest);
        matches!(shard.beginning, Beginning::Restoring(_)) && newest.is_some()
    };
    let restored = |shard: &Shard| Shard {
        beginning: Beginning::Restored,
        ..shard.clone()
    };
    let writes = view
        .shards_of(cluster.id)
        .filter(has_data)
        .map(|shard| put_shard(restored(shard)));
    Some(Change {
        writes: writes.collect(),
    })
}

/// Returns the progress of restoring the cluster's data, which is step 1 of its creation. `None` if no shard is being restored.
pub(super) fn restoring(view: &View<'_>, cluster: &Cluster) -> Option<Progress> {
    let is_restoring = |shard: &&Shard| matches!(shard.beginning, Beginning::Restoring(_));
    let (lacking, others): (Vec<_>, Vec<_>) = view.shards_of(cluster.id).partition(is_restoring);
    let (shard, all) = (lacking.first()?, lacking.len() + others.len());
    if let Some(reason) = lacking.iter().find_map(|shard| final_failure(view, shard)) {
        return Some(failed("cannot-restore", &format!("{reason}; delete the cluster")));
    }
    let waiting = || {
        let (name, done) = (&shard.name, others.len());
        format!("the data of shard {name} is being restored, {done} of {all} shards are done")
    };
    Some(Progress::At(1, obstacle(view, shard).unwrap_or_else(waiting)))
}

/// Returns the failure of a shard's snapshots, if a retry would not help.
fn final_failure(view: &View<'_>, shard: &Shard) -> Option<String> {
    let failure = view.world.saved_of(shard.stream)?.failure.as_ref();
    let failure = failure.filter(|failure| failure.is_final)?;
    Some(format!("shard {}: {}", shard.name, failure.reason))
}

/// Returns why the snapshots of a shard are not made at the moment.
fn obstacle(view: &View<'_>, shard: &Shard) -> Option<String> {
    match idle(view.world, view.now) {
        None => {}
        Some(Idle::Silent) => return Some("no snapshotter is responding".to_owned()),
        Some(Idle::Refused(refusal)) => return Some(refusal),
    }
    let failure = view.world.saved_of(shard.stream)?.failure.as_ref()?;
    Some(format!("shard {}: {}", shard.name, failure.reason))
}

fn progress(view: &View<'_>, operation: &Operation, begun_from: WallTime) -> Progress {
    let cluster = operation.cluster.and_then(|cluster| view.cluster(cluster));
    let Some(cluster) = cluster.filter(|cluster| cluster.state != ClusterState::Deleting) else {
        return failed("superseded", "the cluster was deleted");
    };
    let is_missing = |shard: &&Shard| {
        let newest = view.world.saved_of(shard.stream).and_then(|saved| saved.newest);
        newest.is_none_or(|newest| newest.begun_at < begun_from)
    };
    let Some(missing) = view.shards_of(cluster.id).find(is_missing) else {
        return Progress::Done("every shard has a new snapshot".to_owned());
    };
    if let Some(idle) = idle(view.world, view.now)
        && view.waited_since(operation.created_at) > SNAPSHOTTER_WAIT_MAX
    {
        let silent = "no snapshotter is responding: start one with tenure server snapshot, then try again";
        return match idle {
            Idle::Silent => failed("no-snapshotter", silent),
            Idle::Refused(refusal) => failed("no-snapshotter", &refusal),
        };
    }
    if let Some(reason) = view
        .shards_of(cluster.id)
        .filter(is_missing)
        .find_map(|shard| final_failure(view, shard))
    {
        return failed("cannot-snapshot", &reason);
    }
    let waiting = || format!("shard {} has no new snapshot yet", missing.name);
    Progress::At(0, obstacle(view, missing).unwrap_or_else(waiting))
}

fn failed(code: &str, detail: &str) -> Progress {
    Progress::Failed(OperationError {
        code: code.to_owned(),
        detail: detail.to_owned(),
    })
}

/// Adds events when snapshots become stale or a restore window becomes short, and when that is over.
#[derive(Debug, Default)]
pub(super) struct Snapshots {
    /// Reason why no snapshotter was active, if there was none. The outer `None` means not known yet.
    idle: Option<Option<Stale>>,
    /// Whether the snapshots of each cluster were fresh.
    fresh: BTreeMap<ClusterId, bool>,
    /// Clusters whose restore window was short.
    short: BTreeSet<ClusterId>,
}

impl Snapshots {
    pub(super) fn plan(&mut self, view: &View<'_>) -> Vec<Change> {
        let clusters = &view.world.clusters;
        let exists = |id: &ClusterId| clusters.binary_search_by_key(id, |cluster| cluster.id).is_ok();
        self.fresh.retain(|id, _| exists(id));
        self.short.retain(exists);
        let mut shards: BTreeMap<ClusterId, Vec<&Shard>> = BTreeMap::new();
        for shard in &view.world.shards {
            shards.entry(shard.cluster).or_default().push(shard);
        }
        let mut changes = Vec::new();
        let mut idle = None;
        for cluster in clusters.iter().filter(|cluster| cluster.state == ClusterState::Active) {
            let shards = shards.get(&cluster.id).into_iter().flatten().copied();
            let short = short_window(view.world, cluster, shards.clone(), view.now);
            changes.extend(self.window_event(view, cluster, short));
            let state = freshness(view.world, view.observed, view.now, view.watching_for, shards);
            let stale = match state {
                Freshness::Unknown => continue,
                // One event for all clusters together.
                Freshness::Stale(reason @ (Stale::NoSnapshotter | Stale::OtherStore), message) => {
                    idle = Some(Some((reason, message)));
                    continue;
                }
                Freshness::Stale(Stale::Failing | Stale::Late, message) => Some(message),
                Freshness::Fresh => None,
            };
            idle = Some(None);
            let was_fresh = self.fresh.insert(cluster.id, stale.is_none());
            let (kind, message) = match (was_fresh, stale) {
                (None | Some(true), Some(reason)) => ("snapshots-stale", format!("are stale: {reason}")),
                (Some(false), None) => ("snapshots-fresh", "are made again".to_owned()),
                (Some(false), Some(_)) | (None | Some(true), None) => continue,
            };
            let message = format!("snapshots of cluster {} {message}", cluster.name);
            changes.push(change(Write::AddEvent(view.event(kind, Some(cluster), message))));
        }
        if let Some(idle) = idle {
            changes.extend(self.idle_event(view, idle));
        }
        changes
    }

    /// Returns the event for a change of a cluster's restore window. `short` is the message if it is short.
    fn window_event(&mut self, view: &View<'_>, cluster: &Cluster, short: Option<String>) -> Option<Change> {
        let (kind, message) = match short {
            Some(why) if self.short.insert(cluster.id) => ("restore-window-shortened", format!("is short: {why}")),
            None if self.short.remove(&cluster.id) => ("restore-window-kept", "has its full length again".to_owned()),
            Some(_) | None => return None,
        };
        let message = format!("the restore window of cluster {} {message}", cluster.name);
        Some(change(Write::AddEvent(view.event(kind, Some(cluster), message))))
    }

    /// Returns the event for a change of `idle`: the reason why no snapshotter is active, with a message.
    fn idle_event(&mut self, view: &View<'_>, idle: Option<(Stale, String)>) -> Option<Change> {
        let reason = idle.as_ref().map(|(reason, _)| *reason);
        let before = self.idle.replace(reason);
        if before == Some(reason) {
            return None;
        }
        let (kind, message) = match (before, idle) {
            (_, Some((Stale::OtherStore, message))) => ("snapshotter-refused", message),
            // The platform never had a snapshotter that it could lose.
            (None, _) => return None,
            (Some(_), Some((_, message))) => ("snapshotter-lost", message),
            (Some(_), None) => ("snapshotter-back", "a snapshotter is active again".to_owned()),
        };
        Some(change(Write::AddEvent(view.event(kind, None, message))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::Options;
    use crate::testing::{SHOP, before, failure, observed, operation, saved, world};
    use tenure_control_model::{Moments, OperationState, Origin, World};

    fn plans(world: &World) -> Vec<Change> {
        let (observed, options) = (observed(), Options::default());
        plan(&View::of(world, &observed, &options))
    }

    #[test]
    fn a_shard_is_restored_once_its_first_snapshot_is_there() {
        let mut world = world();
        for shard in &mut world.shards {
            shard.beginning = Beginning::Restoring(Origin::RdbFile("imports/a.rdb".to_owned()));
        }
        world.saved = vec![saved(2, 0)];
        let changes = plans(&world);
        let [Write::PutShard(shard, _)] = &changes[0].writes[..] else {
            panic!("{changes:?}");
        };
        assert_eq!((shard.name.as_str(), &shard.beginning), ("0002", &Beginning::Restored));
        world.saved[0].newest = None;
        assert!(plans(&world).is_empty());
        world.saved[0].newest = saved(2, 0).newest;
        world.clusters[SHOP].state = ClusterState::Deleting;
        assert!(plans(&world).is_empty());
    }

    #[test]
    fn requested_snapshots_are_done_once_every_shard_has_one_begun_since_the_request() {
        let mut world = world();
        let begun_from = before(60_000);
        let mut asked = operation(OperationKind::CreateSnapshots { begun_from });
        asked.created_at = begun_from;
        world.operations = vec![asked];
        let outcome = |world: &World| {
            let changes = plans(world);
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

    #[test]
    fn events_are_added_when_snapshots_become_stale_and_fresh_again() {
        let (mut world, observed, options) = (world(), observed(), Options::default());
        let mut snapshots = Snapshots::default();
        let mut event_kinds = |world: &World| {
            let changes = snapshots.plan(&View::of(world, &observed, &options));
            let kind = |change: &Change| match &change.writes[..] {
                [Write::AddEvent(event)] => event.kind.clone(),
                _ => panic!("{change:?}"),
            };
            changes.iter().map(kind).collect::<Vec<_>>()
        };
        let nothing: [&str; 0] = [];
        assert_eq!(event_kinds(&world), nothing);
        world.saved[0].failure = Some(failure("the bucket is gone"));
        assert_eq!(event_kinds(&world), ["snapshots-stale"]);
        assert_eq!(event_kinds(&world), nothing, "the event was added");
        world.snapshotters[0].seen_at = before(10_001);
        assert_eq!(event_kinds(&world), ["snapshotter-lost"]);
        assert_eq!(event_kinds(&world), nothing);
        world.snapshotters[0].seen_at = before(0);
        world.saved[0].failure = None;
        assert_eq!(event_kinds(&world), ["snapshots-fresh", "snapshotter-back"]);
        assert_eq!(event_kinds(&world), nothing);
        (world.object_store, world.snapshotters[0].store) = (Some("one".to_owned()), Some("two".to_owned()));
        assert_eq!(event_kinds(&world), ["snapshotter-refused"]);
        assert_eq!(event_kinds(&world), nothing);
        world.snapshotters[0].store = Some("one".to_owned());
        assert_eq!(event_kinds(&world), ["snapshotter-back"]);
        let from = before(1000);
        (world.saved[0].restorable, world.saved[0].is_truncated) = (Some(Moments { from, to: from }), true);
        assert_eq!(event_kinds(&world), ["restore-window-shortened"]);
        assert_eq!(event_kinds(&world), nothing);
        world.clusters[SHOP].spec.restore_window_seconds = 1;
        assert_eq!(event_kinds(&world), ["restore-window-kept"]);
    }
}

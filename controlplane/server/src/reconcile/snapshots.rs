//! Snapshots: the data of restored clusters, and events when snapshots are stale or a restore window is short.
//! Guarantees that nodes start a restored cluster only once each of its shards has its data. Events are added only for changes.

use std::collections::{BTreeMap, BTreeSet};

use tenure_control_model::{Beginning, Change, Cluster, ClusterId, ClusterState, Shard, Write};

use crate::snapshots::{Freshness, Stale, freshness, short_window};
use crate::view::View;

/// Plans the changes for restored shards.
pub(super) fn plan(view: &View) -> Vec<Change> {
    let creating = view
        .clusters_in_focus()
        .filter(|cluster| cluster.state == ClusterState::Creating);
    let restored = creating.map(|cluster| restored(view, cluster));
    restored.filter(|change| !change.writes.is_empty()).collect()
}

/// Marks the shards of a cluster whose data is there as restored. One change for all, because each change creates a generation.
fn restored(view: &View, cluster: &Cluster) -> Change {
    let has_data = |shard: &&Shard| {
        let newest = view.saved_of(shard.stream).and_then(|saved| saved.newest);
        matches!(shard.beginning, Beginning::Restoring(_)) && newest.is_some()
    };
    let restored = |shard: &Shard| Shard {
        beginning: Beginning::Restored,
        ..shard.clone()
    };
    let writes = view
        .shards_of(cluster.id)
        .filter(has_data)
        .map(|shard| Write::shard(restored(shard)));
    Change {
        writes: writes.collect(),
    }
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
    pub(super) fn plan(&mut self, view: &View) -> Vec<Change> {
        view.forget_deleted(&mut self.fresh);
        self.short.retain(|id| view.cluster(*id).is_some());
        let mut changes = Vec::new();
        let mut idle = None;
        let is_active = |cluster: &&Cluster| cluster.state == ClusterState::Active;
        // Any cluster shows whether a snapshotter is active.
        let any = view
            .clusters
            .iter()
            .find(is_active)
            .filter(|any| !view.is_in_focus(any.id));
        for cluster in view.clusters_in_focus().filter(is_active).chain(any) {
            let shards = view.shards_of(cluster.id);
            let short = short_window(view, cluster, shards.clone(), view.now);
            changes.extend(self.window_event(view, cluster, short));
            let state = freshness(view, &view.observed, view.now, view.watching_for, shards);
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
            changes.push(Change::from(Write::AddEvent(view.event(kind, Some(cluster), message))));
        }
        if let Some(idle) = idle {
            changes.extend(self.idle_event(view, idle));
        }
        changes
    }

    /// Returns the event for a change of a cluster's restore window. `short` is the message if it is short.
    fn window_event(&mut self, view: &View, cluster: &Cluster, short: Option<String>) -> Option<Change> {
        let (kind, message) = match short {
            Some(why) if self.short.insert(cluster.id) => ("restore-window-shortened", format!("is short: {why}")),
            None if self.short.remove(&cluster.id) => ("restore-window-kept", "has its full length again".to_owned()),
            Some(_) | None => return None,
        };
        let message = format!("the restore window of cluster {} {message}", cluster.name);
        Some(Change::from(Write::AddEvent(view.event(kind, Some(cluster), message))))
    }

    /// Returns the event for a change of `idle`: the reason why no snapshotter is active, with a message.
    fn idle_event(&mut self, view: &View, idle: Option<(Stale, String)>) -> Option<Change> {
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
        Some(Change::from(Write::AddEvent(view.event(kind, None, message))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{SHOP, before, events_in, failure, observed, saved, world};
    use tenure_control_model::{Moments, Origin, World};

    fn plans(world: &World) -> Vec<Change> {
        let (observed, options) = (observed(), Options::default());
        plan(&View::of(world, &observed, &options))
    }

    #[test]
    fn a_shard_is_restored_once_its_first_snapshot_is_there() {
        let mut world = world();
        world.clusters[SHOP].state = ClusterState::Creating;
        for shard in world.shards.iter_mut() {
            shard.beginning = Beginning::Restoring(Origin::RdbFile("imports/a.rdb".to_owned()));
        }
        world.saved = vec![saved(2, 0)].into();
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
    fn events_are_added_when_snapshots_become_stale_and_fresh_again() {
        let (mut world, observed, options) = (world(), observed(), Options::default());
        let mut snapshots = Snapshots::default();
        let mut event_kinds = |world: &World| {
            let changes = snapshots.plan(&View::of(world, &observed, &options));
            events_in(changes).map(|event| event.kind).collect::<Vec<_>>()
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

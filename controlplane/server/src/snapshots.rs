//! State of the snapshots of clusters, and of the snapshotters that make them.
//! Only reads the world. `snapshotters` stores the reports that it comes from, and sends the orders.

mod freshness;
mod window;

use std::time::Duration;

use tenure_control_model::{ClusterId, Shard, Snapshotter, World};
use tenure_types::WallTime;

pub(crate) use self::freshness::{Freshness, Stale, freshness};
pub(crate) use self::window::{
    first_moment, inherited_from, lineage_of, restorable_lineage, short_window, window_from,
};
use crate::observed::is_recent;

/// Time without a report after which a snapshotter is replaced by another one. They report about once a second.
pub(crate) const SNAPSHOTTER_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the responding snapshotters by number. The first of them with the right object store is active.
pub(crate) fn responding(world: &World, now: WallTime) -> impl Iterator<Item = &Snapshotter> {
    let is_responding = move |snapshotter: &&Snapshotter| is_recent(snapshotter.seen_at, now, SNAPSHOTTER_TIMEOUT);
    world.snapshotters.iter().filter(is_responding)
}

/// Returns why a snapshotter must not be active: its snapshots would not be with the others, and the log would trim
/// records that only they hold. A snapshotter without an object store does not prevent another one from being active.
pub(crate) fn refusal(world: &World, snapshotter: &Snapshotter) -> Option<String> {
    let id = snapshotter.id.get();
    let Some(store) = &snapshotter.store else {
        return Some(format!(
            "snapshotter {id} has not identified its object store yet: if this lasts, see its log"
        ));
    };
    match &world.object_store {
        // Omits the right name, by which a snapshotter shows that it has the store.
        Some(known) => (known != store).then(|| {
            format!("snapshotter {id} writes to another object store than the one that holds the snapshots: {store:?}")
        }),
        // The platform has no object store yet. Only one that its own snapshotter has named may become its store.
        None => (!store.starts_with(&format!("{}-", world.platform))).then(|| {
            format!(
                "snapshotter {id} writes to the object store {store:?}, which another platform uses: give each \
                 platform its own folder, or its own prefix in a bucket"
            )
        }),
    }
}

/// Reason why no snapshotter is active.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Idle {
    /// No snapshotter responds.
    Silent,
    /// Each responding snapshotter is refused. Message about the first.
    Refused(String),
}

/// Returns why no snapshotter is active. `None` if one is.
pub(crate) fn idle(world: &World, now: WallTime) -> Option<Idle> {
    let mut reason = Idle::Silent;
    for snapshotter in responding(world, now) {
        match (refusal(world, snapshotter), &reason) {
            (None, _) => return None,
            (Some(refusal), Idle::Silent) => reason = Idle::Refused(refusal),
            (Some(_), Idle::Refused(_)) => {}
        }
    }
    Some(reason)
}

/// Returns the earliest start time of snapshots that have all writes to a cluster up to now. Snapshots have times of the snapshotter's
/// clock. If that is ahead, existing ones would seem to be newer.
pub(crate) fn next_begin(world: &World, cluster: ClusterId, now: WallTime) -> WallTime {
    let newest = world
        .shards_of(cluster)
        .filter_map(|shard| world.saved_of(shard.stream)?.newest);
    let after = newest.map(|newest| WallTime::from_unix_millis(newest.begun_at.as_unix_millis().saturating_add(1)));
    after.fold(now, WallTime::max)
}

/// Returns the shards of a cluster without a snapshot that was begun at this time or later.
pub(crate) fn lacking(world: &World, cluster: ClusterId, from: WallTime) -> impl Iterator<Item = &Shard> + Clone {
    world.shards_of(cluster).filter(move |shard| {
        let newest = world.saved_of(shard.stream).and_then(|saved| saved.newest);
        newest.is_none_or(|newest| newest.begun_at < from)
    })
}

/// Returns the failure of a shard's snapshots, if a retry would not help.
pub(crate) fn final_failure(world: &World, shard: &Shard) -> Option<String> {
    let failure = world.saved_of(shard.stream)?.failure.as_ref();
    let failure = failure.filter(|failure| failure.is_final)?;
    Some(format!("shard {}: {}", shard.name, failure.reason))
}

/// Returns why the snapshots of a shard are not made at the moment.
pub(crate) fn obstacle(world: &World, shard: &Shard, now: WallTime) -> Option<String> {
    match idle(world, now) {
        None => {}
        Some(Idle::Silent) => return Some("no snapshotter is responding".to_owned()),
        Some(Idle::Refused(refusal)) => return Some(refusal),
    }
    let failure = world.saved_of(shard.stream)?.failure.as_ref()?;
    Some(format!("shard {}: {}", shard.name, failure.reason))
}

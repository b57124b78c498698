//! Restore window of a cluster: where it begins, and whether the limit of its archive or the quota of its tenant has made it shorter than its setting.

use tenure_control_model::{Beginning, Cluster, Lineage, Shard, Tenant, World, quota_use, stored_share};
use tenure_types::{Quota, WallTime};

use crate::text::time;

/// Returns the earliest time that the settings of a cluster promise to keep.
pub(crate) fn window_from(cluster: &Cluster, now: WallTime) -> WallTime {
    let window_millis = cluster.spec.restore_window_seconds.saturating_mul(1000);
    let from = WallTime::from_unix_millis(now.as_unix_millis().saturating_sub(window_millis));
    cluster.window_from.map_or(from, |changed| changed.max(from))
}

/// Returns the lineage of a shard for restores. If the start of its history is truncated, its parents are unreachable.
pub(crate) fn lineage_of(world: &World, shard: &Shard) -> Lineage {
    let is_truncated = world.saved_of(shard.stream).is_some_and(|saved| saved.is_truncated);
    Lineage {
        began_at: shard.lineage.began_at.filter(|_| !is_truncated),
        ..shard.lineage
    }
}

/// Returns the same for the current shards of a cluster.
pub(crate) fn restorable_lineage(world: &World, cluster: &Cluster) -> impl Iterator<Item = Lineage> {
    world.shards_of(cluster.id).map(|shard| lineage_of(world, shard))
}

/// Returns the earliest time that can be restored from the shards that reshardings have replaced. `None` if there is none.
pub(crate) fn inherited_from(world: &World, cluster: &Cluster, now: WallTime) -> Option<WallTime> {
    let ancestors = world.ancestors(cluster.id, restorable_lineage(world, cluster), now);
    Some(ancestors.last()?.first.1.restorable.from)
}

/// Returns the earliest time that can be restored from these shards of a cluster. One that began empty within its restore window has all
/// its records, unless its archive was full. Without a report of a snapshotter the creation time is assumed.
pub(crate) fn first_moment<'a>(
    world: &World,
    cluster: &Cluster,
    shards: impl Iterator<Item = &'a Shard> + Clone,
    now: WallTime,
) -> WallTime {
    let shards = || shards.clone();
    let has_all_records = |shard: &Shard| {
        shard.beginning == Beginning::Empty && world.saved_of(shard.stream).is_none_or(|saved| !saved.is_truncated)
    };
    if window_from(cluster, now) < cluster.created_at && shards().all(has_all_records) {
        return cluster.created_at;
    }
    let reported = shards().filter_map(|shard| world.saved_of(shard.stream)?.restorable);
    reported
        .map(|moments| moments.from)
        .fold(cluster.created_at, WallTime::max)
}

/// Returns a message if some moments of the restore window can't be restored any more. `shards` are those of the cluster.
pub(crate) fn short_window<'a>(
    world: &World,
    cluster: &Cluster,
    shards: impl Iterator<Item = &'a Shard>,
    now: WallTime,
) -> Option<String> {
    let truncated = shards.filter_map(|shard| {
        let saved = world.saved_of(shard.stream).filter(|saved| saved.is_truncated)?;
        Some((saved.restorable?.from, &shard.name))
    });
    let (from, shard) = truncated.max()?;
    (from > window_from(cluster, now)).then(|| {
        let (from, bytes) = (time(from), cluster.spec.archive_bytes());
        let is_at_quota = |tenant: &&Tenant| stored_share(world, tenant).is_some_and(|share| share <= bytes);
        let reason = match world.tenant(cluster.tenant).filter(is_at_quota) {
            Some(tenant) => quota_use(world, &[], tenant, Quota::StoredBytes).to_string(),
            None => format!(
                "the archive of shard {shard} is limited to {} MiB, and to its share of 50,000 snapshots",
                bytes >> 20
            ),
        };
        format!("moments before {from} cannot be restored: {reason}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, SHOP, before, world};
    use tenure_control_model::Moments;

    #[test]
    fn a_window_is_short_if_moments_within_it_were_removed() {
        // Window in seconds, age of the first moment in seconds, whether there were earlier ones; expected result.
        let cases = [
            (600, 599, true, true),
            (600, 600, true, false),
            (600, 599, false, false),
            (0, 0, true, false),
        ];
        for case @ (window, age, is_truncated, is_short) in cases {
            let mut world = world();
            world.clusters[SHOP].spec.restore_window_seconds = window;
            let from = before(age * 1000);
            (world.saved[1].restorable, world.saved[1].is_truncated) = (Some(Moments { from, to: NOW }), is_truncated);
            let message = short_window(&world, &world.clusters[SHOP], world.shards.iter(), NOW);
            assert_eq!(message.is_some(), is_short, "{case:?}");
        }
    }
}

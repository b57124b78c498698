//! Checks of new settings against the state of a cluster. Each error has the figures.

use std::time::Duration;

use tenure_control_model::{Cluster, Shard, size};
use tenure_types::{ClusterMode, ClusterSpec};

use crate::observed::since;
use crate::operations::reshard::child_bytes_max;
use crate::service::{ApiError, Code};
use crate::text::time;
use crate::view::View;

/// Time for which keys of different slots must not have met before a switch to cluster mode. Covers weekly jobs.
const SLOTS_CROSSED_WITHIN: Duration = Duration::from_secs(7 * 24 * 3600);

/// Returns the memory that a shard uses, as its primary or else its replicas last reported.
fn used_bytes(view: &View, shard: &Shard) -> Option<u64> {
    let of_primary = view.owned(shard).and_then(|(_, owner)| view.seen(shard, owner.node));
    let of_others = view
        .members_of(shard.id)
        .filter_map(|replica| view.last_seen(shard, replica.node));
    let seen = of_primary.or_else(|| of_others.max_by_key(|seen| seen.memory_bytes))?;
    Some(seen.memory_bytes)
}

/// Checks that a cluster can get new shards with these settings, except that the nodes have room for them.
pub(super) fn check_resharding(view: &View, cluster: &Cluster, new: &ClusterSpec) -> Result<(), ApiError> {
    if cluster.spec.mode() == ClusterMode::Standalone {
        let crossed = match cluster.slots_crossed_at.map(time) {
            Some(at) => format!(
                "It has used keys of different slots together, last at {at}, which fails with CROSSSLOT in cluster mode: give such keys \
                 a common hash tag"
            ),
            None => "It has not used keys of different slots together so far".to_owned(),
        };
        let detail = format!(
            "the cluster is standalone, so it has one shard. First switch it to cluster mode (`tenure cluster update {} --mode cluster`) \
             and give the application a cluster client, then change the shards. {crossed}",
            cluster.name
        );
        return Err(ApiError::new(Code::NeedsClusterMode, detail));
    }
    if new.mode() == ClusterMode::Standalone {
        let detail = "the clients of the old shards are redirected, which needs cluster mode: keep that mode now, and switch to \
                      standalone when the cluster has one shard";
        return Err(ApiError::new(Code::NeedsClusterMode, detail));
    }
    let used = view.shards_of(cluster.id).filter_map(|shard| used_bytes(view, shard));
    let used = used.fold(0, u64::saturating_add);
    let each = used / u64::from(new.shards);
    if each > child_bytes_max(new) {
        let detail = format!(
            "the keys use {}, which is {} for each new shard, but a shard would have {}: ask for more memory in the same request, or \
             delete keys first",
            size(used),
            size(each),
            size(new.memory_bytes)
        );
        return Err(ApiError::new(Code::MemoryInUse, detail));
    }
    Ok(())
}

/// Checks that the keys of these shards fit into less memory, or can be evicted.
pub(super) fn check_keys_fit<'v>(
    view: &View,
    shards: impl Iterator<Item = &'v Shard>,
    new: &ClusterSpec,
) -> Result<(), ApiError> {
    let used = shards.filter_map(|shard| Some((shard, used_bytes(view, shard)?)));
    let too_large = used.filter(|(_, used)| *used > new.memory_bytes && !new.eviction_policy.evicts_all());
    let Some((shard, used)) = too_large.max_by_key(|(_, used)| *used) else {
        return Ok(());
    };
    let evicts = if new.eviction_policy.is_volatile() {
        "only keys with an expiry"
    } else {
        "nothing"
    };
    let detail = format!(
        "shard {} uses {}, which is more than {}, and {} evicts {evicts}: delete keys first, or choose an allkeys- policy",
        shard.name,
        size(used),
        size(new.memory_bytes),
        new.eviction_policy
    );
    Err(ApiError::new(Code::MemoryInUse, detail))
}

/// Checks that the application is likely to work in the new mode.
pub(super) fn check_mode(view: &View, cluster: &Cluster, new: &ClusterSpec) -> Result<(), ApiError> {
    let is_stricter = (cluster.spec.mode(), new.mode()) == (ClusterMode::Standalone, ClusterMode::Cluster);
    let is_recent = |at: &_| is_stricter && since(*at, view.now) < SLOTS_CROSSED_WITHIN;
    let Some(at) = cluster.slots_crossed_at.filter(is_recent) else {
        return Ok(());
    };
    let detail = format!(
        "the application used keys of different slots together at {}, which fails with CROSSSLOT in cluster mode: give such keys \
         a common hash tag, then force the change",
        time(at)
    );
    Err(ApiError::new(Code::SlotsCrossed, detail))
}

//! Quotas of a tenant. They bound everything that a tenant has once for each cluster, shard or replica.
//! A cluster counts until its row is deleted. A lower quota takes no cluster away: it only refuses growth.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use tenure_types::{ClusterSpec, StreamId};

use crate::{Cluster, Tenant, World, size};

/// Quota that a new or larger cluster would exceed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the tenant has {used} {unit}, and the cluster needs {needed} more, but its quota {name} is {quota}: delete or shrink a cluster, or ask \
     the operator for `tenure tenant update --{option}`"
)]
pub struct QuotaExceeded {
    /// Name of the setting.
    name: &'static str,
    /// Option of the command line that changes the setting.
    option: &'static str,
    unit: &'static str,
    quota: String,
    used: String,
    needed: String,
}

/// Checks that a tenant may have a cluster with the settings `new`: a further one, or in place of one with the settings `old`.
pub fn check_quotas(
    world: &World,
    tenant: &Tenant,
    new: &ClusterSpec,
    old: Option<&ClusterSpec>,
) -> Result<(), QuotaExceeded> {
    let own = || world.clusters_of(tenant.id);
    let check = |name, option, unit, text: fn(u64) -> String, quota: u64, of: fn(&ClusterSpec) -> u64, excess| {
        let used = own().map(|cluster| of(&cluster.spec)).fold(excess, u64::saturating_add);
        let needed = of(new).saturating_sub(old.map_or(0, of));
        if needed == 0 || used.saturating_add(needed) <= quota {
            return Ok(());
        }
        Err(QuotaExceeded {
            name,
            option,
            unit,
            quota: text(quota),
            used: text(used),
            needed: text(needed),
        })
    };
    let (replicas_max, bytes_max) = (tenant.spec.replicas_max.into(), tenant.spec.memory_bytes_max);
    check(
        "replicas_max",
        "replicas-max",
        "primaries and replicas",
        |count| count.to_string(),
        replicas_max,
        members,
        0,
    )?;
    check(
        "memory_bytes_max",
        "memory-max",
        "of memory",
        size,
        bytes_max,
        reserved_bytes,
        own()
            .map(|cluster| excess_bytes(world, cluster))
            .fold(0, u64::saturating_add),
    )
}

fn excess_bytes(world: &World, cluster: &Cluster) -> u64 {
    let shards = world.shards_of(cluster.id);
    let members = shards.flat_map(|shard| world.members_of(shard.id).map(move |replica| (shard, replica.node)));
    let excesses = members.map(|(shard, node)| world.excess_bytes(cluster, shard, node));
    excesses.fold(0, u64::saturating_add)
}

fn members(spec: &ClusterSpec) -> u64 {
    u64::from(spec.shards) * (u64::from(spec.replicas) + 1)
}

fn reserved_bytes(spec: &ClusterSpec) -> u64 {
    members(spec).saturating_mul(spec.reserved_bytes())
}

/// Returns the streams of deleted clusters whose files have to go before their time. A tenant keeps as many deleted shards as it may have
/// replicas, with as many bytes as the archives of its memory quota would have. Those that would stay longest are kept.
pub fn removals_over_quota(world: &World) -> BTreeSet<StreamId> {
    let room = |tenant: &Tenant| {
        let bytes = tenant.spec.memory_bytes_max.saturating_mul(ClusterSpec::ARCHIVE_FACTOR);
        (tenant.number, (tenant.spec.replicas_max, bytes))
    };
    // A deleted tenant adds no further removals, so all of its files stay.
    let mut left: BTreeMap<_, _> = world.tenants.iter().map(room).collect();
    let mut removals: Vec<_> = world.removals.iter().collect();
    removals.sort_by_key(|removal| Reverse(removal.keep_until));
    let mut over = BTreeSet::new();
    for removal in removals {
        match left.get_mut(&removal.tenant) {
            Some((shards @ 1.., bytes)) if *bytes >= removal.stored_bytes => {
                *shards -= 1;
                *bytes -= removal.stored_bytes;
            }
            Some(_) => _ = over.insert(removal.stream),
            None => {}
        }
    }
    over
}

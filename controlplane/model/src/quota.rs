//! Use of a tenant's quotas, and those that the control plane enforces. Leaves connections and rates to the data nodes.
//! A cluster counts until its row is deleted. A lower quota takes no cluster away: it only refuses growth.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use tenure_types::{ClusterSpec, Quota, QuotaUse, StreamId, TenantLoad, fair_share};

use crate::{Cluster, ClusterState, FinalSnapshot, NodeReport, Replica, ReplicaState, Shard, Stage, Tenant, World};

/// Silence after which the leaving replicas of a node no longer count for their tenants, in milliseconds.
const SILENCE_MILLIS_MAX: u64 = 10_000;

/// Quota that a new or larger cluster would exceed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{reached}, but the request needs {needed}: {remedy} `tenure tenant update --{}`",
    reached.quota.name().replace("_bytes", "").replace('_', "-")
)]
pub struct QuotaExceeded {
    reached: QuotaUse,
    needed: String,
    /// Words before the command that raises the quota.
    remedy: String,
}

/// Returns how much of a quota a tenant uses. `reports`: those of the live data nodes.
pub fn quota_use(world: &World, reports: &[&NodeReport], tenant: &Tenant, quota: Quota) -> QuotaUse {
    let of_clusters = |of: &dyn Fn(&Cluster) -> u64| sum(world.clusters_of(tenant.id).map(of));
    let of_nodes = |of: fn(&TenantLoad) -> u64| {
        let loads = reports.iter().filter_map(|report| report.load(tenant.number.get()));
        sum(loads.map(of))
    };
    // A cluster that is resharded counts once, with the larger of its two settings.
    let of_spec = |cluster: &Cluster, of: fn(&ClusterSpec) -> u64| {
        of(&counted_spec(world, cluster)).max(cluster.resharding.map_or(0, |resharding| of(&resharding.other)))
    };
    let used = match quota {
        Quota::Clusters => of_clusters(&|_| 1),
        Quota::Replicas => of_clusters(&|cluster| of_spec(cluster, members)),
        Quota::Memory => {
            of_clusters(&|cluster| of_spec(cluster, reserved_bytes).saturating_add(excess_bytes(world, cluster)))
        }
        Quota::Connections => of_nodes(|load| load.connections),
        Quota::Requests => of_nodes(|load| load.requests_per_second),
        Quota::LogBytes => of_nodes(|load| load.log_bytes_per_second),
        Quota::StoredBytes => sum(stored_bytes(world, tenant).chain([deleted_bytes(world, tenant)])),
        Quota::Plugins => world.pushed_by(tenant.id).count() as u64,
        Quota::Ports => of_clusters(&|cluster| ports_in_use(world, cluster)) + resting_ports(world, tenant),
    };
    let max = tenant.spec.quota(quota);
    QuotaUse { quota, max, used }
}

/// Returns the settings with which a cluster counts. Replicas that it no longer asks for count until they are removed.
pub fn counted_spec(world: &World, cluster: &Cluster) -> ClusterSpec {
    let (spec, shards) = (cluster.reserving_spec(), world.shards_of(cluster.id));
    // A deleted cluster has only leaving replicas.
    let requested = match cluster.state == ClusterState::Deleting {
        true => 0,
        false => usize::from(spec.replicas) + 1,
    };
    let counted = |shard: &Shard| {
        let leaving = world
            .replicas_of(shard.id)
            .filter(|replica| is_being_removed(world, shard, replica));
        world.settled_members_of(shard.id).count().max(requested) + leaving.count()
    };
    let members = shards.map(counted).max();
    let replicas = members.and_then(|members| members.checked_sub(1)?.try_into().ok());
    ClusterSpec {
        replicas: replicas.unwrap_or(0).max(spec.replicas),
        ..spec
    }
}

/// Whether a live node has yet to confirm that a leaving replica is removed. A world has no clock, so the node that was seen last tells the time.
fn is_being_removed(world: &World, shard: &Shard, replica: &Replica) -> bool {
    let is_gone = |report: &NodeReport| report.at > replica.since && report.replica(shard.stream).is_none();
    if replica.state != ReplicaState::Leaving || world.last_report(replica.node).is_none_or(is_gone) {
        return false;
    }
    let seen_millis = world.node(replica.node).map_or(0, |node| node.seen_at.as_unix_millis());
    let mut all_millis = world.nodes.iter().map(|node| node.seen_at.as_unix_millis());
    all_millis.all(|millis| millis.saturating_sub(seen_millis) <= SILENCE_MILLIS_MAX)
}

/// Checks that a tenant may have a cluster with the settings `new`: a further one, or in place of one with the settings `old`.
pub fn check_quotas(
    world: &World,
    tenant: &Tenant,
    new: &ClusterSpec,
    old: Option<&ClusterSpec>,
) -> Result<(), QuotaExceeded> {
    let more = |of: fn(&ClusterSpec) -> u64| of(new).saturating_sub(old.map_or(0, of));
    let needs = [
        (Quota::Clusters, more(|_| 1)),
        (Quota::Replicas, more(members)),
        (Quota::Memory, more(reserved_bytes)),
        // The size of its snapshots is unknown, but more data needs more space.
        (Quota::StoredBytes, more(|spec| spec.memory_bytes).min(1)),
    ];
    for (quota, needed) in needs
        .into_iter()
        .filter(|(quota, _)| tenant.spec.quota(*quota) < quota.unlimited())
    {
        let reached = quota_use(world, &[], tenant, quota);
        if needed > 0 && reached.used.saturating_add(needed) > reached.max {
            let needed = match quota == Quota::StoredBytes {
                true => "space for snapshots".to_owned(),
                false => format!("{} more", quota.text(needed)),
            };
            let remedy = "free some, or ask the operator for".to_owned();
            return Err(QuotaExceeded {
                reached,
                needed,
                remedy,
            });
        }
    }
    Ok(())
}

/// Checks that a tenant may have the ports that a change takes. Their number is known only after the placement.
pub fn check_ports(before: &World, after: &World, tenant: &Tenant) -> Result<(), QuotaExceeded> {
    // A port may come from a retired replica of another cluster.
    let changed = after.changed_clusters(before);
    let ports = |world: &World| {
        let clusters = changed.iter().filter_map(|id| world.cluster(*id));
        resting_ports(world, tenant) + sum(clusters.map(|cluster| ports_in_use(world, cluster)))
    };
    let needed = ports(after).saturating_sub(ports(before));
    if needed == 0 || tenant.spec.quota(Quota::Ports) == Quota::Ports.unlimited() {
        return Ok(());
    }
    let reached = quota_use(before, &[], tenant, Quota::Ports);
    if reached.used + needed <= reached.max {
        return Ok(());
    }
    let remedy = match resting_ports(before, tenant) {
        0 => "ask the operator for".to_owned(),
        resting => format!(
            "{resting} of its ports rest, but each fits only a URL or only one node. Ask the operator for `tenure port free` or"
        ),
    };
    let needed = format!("{needed} more");
    Err(QuotaExceeded {
        reached,
        needed,
        remedy,
    })
}

fn ports_in_use(world: &World, cluster: &Cluster) -> u64 {
    let replicas = world
        .all_shards_of(cluster.id)
        .flat_map(|shard| world.all_replicas_of(shard.id));
    let own = replicas.filter(|replica| !replica.shares_port && !replica.inherits_port);
    (BTreeSet::from_iter(cluster.client_ports()).len() + own.count()) as u64
}

/// Returns the number of a tenant's resting ports, without those of hosts that have left the platform.
fn resting_ports(world: &World, tenant: &Tenant) -> u64 {
    let hosts = world.resting_ports_of(tenant.id).map(|row| row.host.as_ref());
    hosts
        .filter(|host| host.is_none_or(|host| world.nodes_at(host).next().is_some()))
        .count() as u64
}

/// Returns the size that the files of each of a tenant's shards may have, in bytes. `None` while the tenant uses less than half of its quota.
pub fn stored_share(world: &World, tenant: &Tenant) -> Option<u64> {
    let QuotaUse { max, used, .. } = quota_use(world, &[], tenant, Quota::StoredBytes);
    let mut others = Vec::from_iter(stored_bytes(world, tenant));
    // The share is that of the largest shard. Smaller ones take from it as they grow.
    others.sort_unstable();
    others.pop();
    let share = fair_share(max.saturating_sub(deleted_bytes(world, tenant)), others).max(1);
    // Rounded down by up to 3 %, so that orders do not change with every snapshot.
    let step = 1 << share.ilog2().saturating_sub(5);
    (used >= max / 2).then_some(share - share % step)
}

/// Returns the size of the files of each of a tenant's shards.
fn stored_bytes(world: &World, tenant: &Tenant) -> impl Iterator<Item = u64> {
    let clusters = world.clusters_of(tenant.id);
    let shards = clusters.flat_map(|cluster| world.all_shards_of(cluster.id));
    shards.filter_map(|shard| Some(world.saved_of(shard.stream)?.stored_bytes))
}

fn deleted_bytes(world: &World, tenant: &Tenant) -> u64 {
    let deleted = world
        .removals_of(tenant)
        .filter(|removal| world.shard_of(removal.stream).is_none());
    sum(deleted.map(|removal| removal.stored_bytes))
}

fn sum(amounts: impl Iterator<Item = u64>) -> u64 {
    amounts.fold(0, u64::saturating_add)
}

fn excess_bytes(world: &World, cluster: &Cluster) -> u64 {
    let shards = world.shards_of(cluster.id);
    let members = shards.flat_map(|shard| world.members_of(shard.id).map(move |replica| (shard, replica.node)));
    sum(members.map(|(shard, node)| world.excess_bytes(shard, node)))
}

fn members(spec: &ClusterSpec) -> u64 {
    u64::from(spec.shards) * (u64::from(spec.replicas) + 1)
}

fn reserved_bytes(spec: &ClusterSpec) -> u64 {
    members(spec).saturating_mul(spec.reserved_bytes())
}

/// Returns the streams of deleted clusters whose files have to go before their time. A tenant keeps as many deleted shards as it may have
/// replicas, with as many bytes as the archives of its memory quota would have. Those that would stay longest are kept, but shards
/// that a resharding has replaced only after all deleted ones.
pub fn removals_over_quota(world: &World) -> BTreeSet<StreamId> {
    let room = |tenant: &Tenant| {
        let bytes = tenant.spec.memory_bytes_max.saturating_mul(ClusterSpec::ARCHIVE_FACTOR);
        (tenant.number, (tenant.spec.replicas_max, bytes))
    };
    // A deleted tenant adds no further removals, so all of its files stay.
    let mut left: BTreeMap<_, _> = world.tenants.iter().map(room).collect();
    let mut removals: Vec<_> = world.removals.iter().collect();
    let is_replaced = |snapshot: &FinalSnapshot| snapshot.lineage.stage != Stage::Current;
    removals.sort_by_key(|removal| {
        (
            removal.final_snapshot.as_ref().is_some_and(is_replaced),
            Reverse(removal.keep_until),
        )
    });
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

//! Response bodies for shards and their replicas.

use tenure_admin as api;
use tenure_control_model::{Cluster, Replica, ReplicaState, Shard, Standing};

use crate::text::{data_node, slots};
use crate::view::View;

/// Returns all shards of a cluster by name.
pub(crate) fn shards(view: &View, cluster: &Cluster) -> Vec<api::Shard> {
    let shards = view.shards_of(cluster.id);
    shards.map(|shard| show(view, cluster, shard)).collect()
}

/// Returns the address of a replica. The schema guarantees that its node exists.
pub(super) fn address(view: &View, replica: &Replica) -> String {
    view.address_of(replica).map(String::from).unwrap_or_default()
}

/// Returns the current role of a replica.
pub(super) fn role(view: &View, shard: &Shard, replica: &Replica) -> api::ReplicaRole {
    if !view.is_alive(replica.node) {
        return api::ReplicaRole::Lost;
    }
    if replica.state == ReplicaState::Leaving {
        return api::ReplicaRole::Leaving;
    }
    match view.last_seen(shard, replica.node).map(|seen| seen.standing) {
        None => api::ReplicaRole::Pending,
        Some(Standing::Loading) => api::ReplicaRole::Loading,
        // The report may be older than the loss of the epoch: the log is authoritative.
        Some(Standing::Primary) if !is_owner(view, shard, replica) => api::ReplicaRole::Lapsed,
        Some(Standing::Primary) => api::ReplicaRole::Primary,
        Some(Standing::Replica) => api::ReplicaRole::Replica,
        Some(Standing::Lapsed) => api::ReplicaRole::Lapsed,
        Some(Standing::Broken) => api::ReplicaRole::Broken,
        Some(Standing::Outdated) => api::ReplicaRole::Outdated,
        Some(Standing::Sealed) => api::ReplicaRole::Sealed,
        Some(Standing::Asleep) => api::ReplicaRole::Asleep,
        Some(Standing::Waking) => api::ReplicaRole::Waking,
    }
}

/// Whether the replica's node owns the shard. Also true while the owner is unknown.
fn is_owner(view: &View, shard: &Shard, replica: &Replica) -> bool {
    view.owned(shard).is_none_or(|(_, owner)| owner.node == replica.node)
}

fn show(view: &View, cluster: &Cluster, shard: &Shard) -> api::Shard {
    let owned = view.owned(shard);
    let stream = view.last_stream(shard);
    let silent = stream.map(|stream| view.silent(stream));
    let tail = stream.and_then(|stream| stream.tail).map_or(0, |tail| tail.get());
    let replicas = view.replicas_of(shard.id);
    api::Shard {
        id: shard.id.to_string(),
        name: shard.name.clone(),
        slots: shard.slots.iter().map(slots).collect(),
        stream: shard.stream.to_string(),
        epoch: owned.map_or(0, |(epoch, _)| epoch.get()),
        owner: owned.map(|(_, owner)| data_node(owner.node)),
        preferred: data_node(shard.preferred),
        silent_millis: silent.map(|silent| u64::try_from(silent.as_millis()).unwrap_or(u64::MAX)),
        tail,
        replicas: replicas
            .map(|replica| show_replica(view, cluster, shard, replica, tail))
            .collect(),
    }
}

fn show_replica(view: &View, cluster: &Cluster, shard: &Shard, replica: &Replica, tail: u64) -> api::Replica {
    let seen = view.last_seen(shard, replica.node);
    let is_asleep = seen.is_some_and(|seen| seen.standing == Standing::Asleep);
    let lsn = seen
        .and_then(|seen| seen.lsn)
        .map_or(if is_asleep { tail } else { 0 }, |lsn| lsn.get());
    api::Replica {
        node: data_node(replica.node),
        zone: view.zone_of(replica.node).unwrap_or_default().to_owned(),
        address: address(view, replica),
        shares_port: replica.shares_port,
        role: role(view, shard, replica),
        lsn,
        lag_records: tail.saturating_sub(lsn),
        loading: seen.and_then(|seen| seen.loading).map(|loading| api::Loading {
            loaded_bytes: loading.loaded_bytes,
            total_bytes: loading.total_bytes,
        }),
        keys: seen.map_or(0, |seen| seen.keys),
        memory_bytes: seen.map_or(0, |seen| seen.memory_bytes),
        clients: seen.map_or(0, |seen| seen.clients),
        replaces: replica.replaces.map(|replaces| data_node(replaces.node)),
        why: replica.why.clone(),
        problem: view.last_refusal(cluster, shard, replica.node).map(str::to_owned),
    }
}

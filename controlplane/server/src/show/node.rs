//! Response bodies for data nodes.

use tenure_admin as api;
use tenure_control_model::{Lock, Node, NodePolicy, Replica};
use tenure_types::NodeRole;

use super::shard::{address, role};
use crate::text::{data_node, time};
use crate::view::View;

/// Returns the current state of a data node. If its replicas are limited, those that don't serve come first.
pub(crate) fn node(view: &View, node: &Node, replicas_max: Option<usize>) -> api::Node {
    let replicas = view.replicas_on(node.id);
    let mut replicas =
        Vec::from_iter(replicas.filter_map(|replica| Some((replica, role(view, view.shard(replica.shard)?, replica)))));
    if replicas_max.is_some_and(|max| max < replicas.len()) {
        replicas.sort_by_key(|(_, role)| {
            matches!(
                role,
                api::ReplicaRole::Primary | api::ReplicaRole::Replica | api::ReplicaRole::Asleep
            )
        });
    }
    let ports = node.ports.iter().map(|range| format!("{}-{}", range.first, range.last));
    api::Node {
        name: data_node(node.id),
        zone: node.zone.clone(),
        host: node.host.to_string(),
        ports: ports.collect(),
        policy: match node.policy {
            NodePolicy::Active => api::NodePolicy::Active,
            _ if view.holder_of(&Lock::node(node.id)).is_some() => api::NodePolicy::Draining,
            NodePolicy::Cordoned => api::NodePolicy::Cordoned,
            NodePolicy::Drained => api::NodePolicy::Drained,
        },
        alive: view.is_alive(node.id),
        seen_at: time(node.seen_at),
        certificate_expires_at: view
            .identity(NodeRole::Data.node(node.id))
            .map(|identity| time(identity.expires_at)),
        registered_at: time(node.registered_at),
        version: node.version.clone(),
        memory_bytes: node.memory_bytes,
        promised_bytes: promised_bytes(view, node),
        generation: view.last_report(node.id).map_or(0, |report| report.generation),
        forwarded_clients: view.report_of(node.id).map_or(0, |report| report.forwarded_clients),
        replica_count: replicas.len() as u64,
        primary_count: replicas
            .iter()
            .filter(|(_, role)| *role == api::ReplicaRole::Primary)
            .count() as u64,
        replicas: replicas
            .iter()
            .take(replicas_max.unwrap_or(usize::MAX))
            .filter_map(|(replica, _)| show_replica(view, replica))
            .collect(),
    }
}

/// Returns the memory that is reserved on a node. Leaving replicas count until they are removed.
fn promised_bytes(view: &View, node: &Node) -> u64 {
    let of_replica = |replica: &Replica| view.shard(replica.shard).map_or(0, |shard| view.promised_bytes(shard));
    view.replicas_on(node.id).map(of_replica).fold(0, u64::saturating_add)
}

fn show_replica(view: &View, replica: &Replica) -> Option<api::NodeReplica> {
    let shard = view.shard(replica.shard)?;
    let cluster = view.cluster(shard.cluster)?;
    Some(api::NodeReplica {
        tenant: view.tenant_name(cluster.tenant),
        cluster: cluster.name.to_string(),
        shard: shard.name.clone(),
        log_group: shard.stream.group().get(),
        address: address(view, replica),
        role: role(view, shard, replica),
        why: replica.why.clone(),
    })
}

//! Data nodes: `/v1/admin/nodes`

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Operation, ReplicaRole};

/// A data node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// Name, such as `data-1`.
    pub name: String,
    /// Availability zone.
    pub zone: String,
    /// IP address at which clients reach the node.
    pub host: String,
    /// Ports on which the node can serve shards, such as `7501-7516`.
    pub ports: Vec<String>,
    /// Whether the node gets new replicas and clients.
    pub policy: NodePolicy,
    /// Whether the node is connected to the control plane.
    pub alive: bool,
    /// Time when the node was last known to be alive.
    pub seen_at: String,
    /// Time when the node's certificate expires. After that, the log and the control plane refuse the node.
    pub certificate_expires_at: Option<String>,
    /// Time when the node first connected.
    pub registered_at: String,
    /// Version of the node's program.
    pub version: String,
    /// Memory that can be allocated to shards, in bytes.
    pub memory_bytes: u64,
    /// Memory that is allocated to shards, in bytes.
    pub promised_bytes: u64,
    /// Generation of the newest desired state that the node has stored.
    pub generation: u64,
    /// Number of client connections that the node forwards.
    #[serde(default)]
    pub forwarded_clients: u64,
    /// Number of replicas that are on the node or assigned to it, including primaries.
    #[serde(default)]
    pub replica_count: u64,
    /// Number of primaries.
    #[serde(default)]
    pub primary_count: u64,
    /// Replicas of the node, as many as `replicas_max` allows.
    pub replicas: Vec<NodeReplica>,
}

/// Whether a node gets new replicas and clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum NodePolicy {
    /// The node is in service.
    Active,
    /// A drain or a removal is in progress.
    Draining,
    /// The node was drained: it gets no new replicas, and forwards no clients.
    Drained,
    /// The node was drained, but still forwards clients.
    Cordoned,
}

/// A replica on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeReplica {
    /// Name of the tenant.
    pub tenant: String,
    /// Name of the cluster.
    pub cluster: String,
    /// Name of the shard.
    pub shard: String,
    /// Number of the log group that has the shard's stream.
    #[serde(default)]
    pub log_group: u32,
    /// Address at which clients reach the replica.
    pub address: String,
    /// Current role.
    pub role: ReplicaRole,
    /// Reason why this node was chosen for the replica.
    pub why: String,
}

/// Request body of `POST /v1/admin/nodes/{name}/drain`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DrainNode {
    /// Whether replicas stay, and only stop being primaries. For a short maintenance. One still moves if its shard has no other replica on
    /// a node in service.
    pub keep_replicas: bool,
    /// Whether the node goes on forwarding clients.
    pub keep_clients: bool,
    /// Number of moves in progress at a time. Default 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 32)]
    pub parallel: Option<u8>,
}

/// Request body of `POST /v1/admin/rebalance`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Rebalance {
    /// Number of moves in progress at a time. Default 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 32)]
    pub parallel: Option<u8>,
}

/// Response to a request that drains, removes or rebalances nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Moves {
    /// Planned moves, at most 500. A drain chooses each target again when the move begins.
    pub moves: Vec<Move>,
    /// Whether no further moves are needed. A drain makes those, too; a rebalance has to be repeated.
    pub is_complete: bool,
    /// Operation that makes the moves. Absent with `?dry_run=true`, and if there is nothing to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
}

/// A planned move.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Move {
    /// Kind of the move.
    pub kind: MoveKind,
    /// Tenant, cluster and shard, such as `demo/shop/0001`.
    pub shard: String,
    /// Name of the old node.
    pub from: String,
    /// Name of the new node.
    pub to: String,
}

/// Kind of a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum MoveKind {
    /// A new replica replaces the old one, also as the primary.
    Replica,
    /// An existing replica becomes the primary. No data is copied.
    Primary,
}

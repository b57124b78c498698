//! Clusters and their shards: `/v1/tenants/{tenant}/clusters`

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use tenure_types::{ClusterSettings, ClusterSpec};
use utoipa::ToSchema;

use crate::{ClusterPlugin, Operation, Restorable, Restore};

/// A cluster of a tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Cluster {
    /// Id, such as `clu_0192…`.
    pub id: String,
    /// Name of the tenant that owns the cluster.
    pub tenant: String,
    /// Name, unique within the tenant. Cannot be changed.
    pub name: String,
    /// Lifecycle state. `conditions` show whether the cluster currently works.
    pub state: ClusterState,
    /// Current health of the cluster, one entry for each type of condition.
    pub conditions: Vec<Condition>,
    /// Whether all shards are asleep: they have no data in memory, and the next data command wakes them.
    #[serde(default)]
    pub asleep: bool,
    /// Requested configuration.
    pub spec: ClusterSpec,
    /// Resharding in progress. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resharding: Option<Resharding>,
    /// Labels, which have no effect.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
    /// Whether requests to delete the cluster are refused.
    #[serde(default)]
    pub deletion_protection: bool,
    /// URL for clients, such as `rediss://redis.example.com:20000/0`, or `redis://…` without TLS. It leads to the primary, whichever node that
    /// is. Add the user and the password if your client takes them from the URL. Absent if the cluster has no such address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// URL on the port that all clusters share, such as `rediss://shop.acme.redis.example.com:6379/0`. Clients have to send this host name in
    /// the TLS handshake (SNI). Absent if there is no such port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sni_url: Option<String>,
    /// URL for reading. It leads to a replica, or to the primary if there is none, and refuses writes at both. Absent unless `reader` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reader_url: Option<String>,
    /// URL for reading on the port that all clusters share, such as `rediss://shop-ro.acme.redis.example.com:6379/0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reader_sni_url: Option<String>,
    /// Addresses (`host:port`) of all replicas of the current shards. Clients that know Redis Cluster can connect to any of them.
    pub endpoints: Vec<String>,
    /// Names of the users that can log in.
    pub users: Vec<String>,
    /// Whether a rotation of the password has begun and is not finished, so that two passwords work.
    #[serde(default)]
    pub password_rotation: bool,
    /// Login by client certificates. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificates: Option<crate::ClientCertificates>,
    /// Attached plugins, ordered by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub plugins: Vec<ClusterPlugin>,
    /// Range of time from which the cluster can be restored. Absent if it cannot be restored yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restorable: Option<Restorable>,
    /// Authorities that clients have to trust, in PEM format: two while one is being replaced. Absent without TLS, and if the cluster has the
    /// certificate of a public authority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_pem: Option<String>,
    /// Time when the application last used keys of different slots together, in one command or transaction; up to an hour late. It would need
    /// changes before the cluster can have more shards. Absent if it never did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slots_crossed_at: Option<String>,
    /// Id of the operation that is in progress on the cluster. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// Time of the request that created the cluster.
    pub created_at: String,
    /// Version of the resource, for the header `If-Match`.
    pub etag: String,
}

/// Replacement of all shards of a cluster by another number of new ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Resharding {
    /// Current phase.
    pub phase: ReshardingPhase,
    /// Settings of the new shards. They become those of the cluster with the switch.
    pub spec: ClusterSpec,
}

/// Phase of a resharding. `loading`: the new shards load their data while the old ones serve, and the operation can be cancelled.
/// `switching`: the slots pass to the new shards. `saving`: these serve, and get their first snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ReshardingPhase {
    /// The new shards load their data.
    Loading,
    /// The slots pass to the new shards.
    Switching,
    /// The new shards get their first snapshots.
    Saving,
}

/// Lifecycle state of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ClusterState {
    /// The cluster is being placed and started.
    Creating,
    /// The cluster is in service.
    Active,
    /// The cluster and its data are being deleted.
    Deleting,
}

/// Condition of a cluster: one aspect of its health.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Condition {
    /// Aspect that the condition describes.
    #[serde(rename = "type")]
    pub kind: ConditionType,
    /// Whether the condition holds.
    pub status: ConditionStatus,
    /// Reason in CamelCase, for programs.
    pub reason: String,
    /// Reason as a sentence.
    pub message: String,
}

/// Aspects of a cluster's health.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum ConditionType {
    /// Every shard has a primary that answers, or is asleep and can wake.
    Available,
    /// Writes to every shard can be committed.
    Durable,
    /// Every replica follows its primary.
    ReplicasReady,
    /// Every shard has at least two replicas, the primary included, and all of them are in different zones.
    ZoneRedundant,
    /// Every replica has been assigned to a node.
    Scheduled,
    /// Snapshots are up to date, so the log can drop old records.
    SnapshotsFresh,
    /// Every moment of the restore window can be restored: the limit of the archive has not shortened it.
    RestoreWindowKept,
    /// Every replica has the current users. One whose node is cut off from the control plane keeps the earlier ones until it is back.
    UsersApplied,
}

/// Status of a condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum ConditionStatus {
    /// The condition holds.
    True,
    /// The condition does not hold.
    False,
    /// The status cannot be determined at the moment.
    Unknown,
}

/// Request body of `POST /v1/tenants/{tenant}/clusters`, and of `PUT` of a cluster. If a cluster is restored from another one, absent settings have
/// the values of that one.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreateCluster {
    /// Name of the cluster, unique within the tenant: 1 to 63 lowercase letters, digits and hyphens. Must start with a letter and must not
    /// end with a hyphen.
    #[schema(format = "name", pattern = "^[a-z]([a-z0-9-]{0,61}[a-z0-9])?$")]
    pub name: String,
    /// Settings that can be changed later.
    #[serde(flatten)]
    #[schema(inline)]
    pub settings: ClusterSettings,
    /// Whether clients connect with TLS. Default true. Without TLS, passwords and data are sent unencrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<bool>,
    /// Whether the cluster gets a port of its own. Without one, clients have to send its name in the TLS handshake (SNI) on the port that
    /// all clusters share. Default: true while ports are free.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_port: Option<bool>,
    /// Initial data. Default: the cluster starts empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Restore>,
    /// Password of the user `default`: 16 to 128 printable ASCII characters without spaces. Only its hash is stored.
    #[schema(format = "password", pattern = "^[!-~]{16,128}$")]
    pub password: String,
}

impl fmt::Debug for CreateCluster {
    /// Omits the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CreateCluster")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// Request body of `POST …/clusters/{cluster}/password`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangePassword {
    /// Change of the user `default`.
    pub action: PasswordAction,
    /// New password, for `rotate` and `replace`: 16 to 128 printable ASCII characters without spaces. Only its hash is stored.
    #[schema(format = "password", pattern = "^[!-~]{16,128}$")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

impl fmt::Debug for ChangePassword {
    /// Omits the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChangePassword({:?})", self.action)
    }
}

/// Change of a password. `rotate` adds a new one, so that both work. Then `finish` removes the old one, or `abort` the new one. After
/// `replace` only the new one works.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "the text above is the one in the OpenAPI document")]
pub enum PasswordAction {
    Rotate,
    Finish,
    Abort,
    Replace,
}

/// A deleted cluster that can be restored from its final snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeletedCluster {
    /// Id that the cluster had.
    pub id: String,
    /// Name of the tenant that owned the cluster.
    #[serde(default)]
    pub tenant: String,
    /// Name that the cluster had. Several deleted clusters may have the same.
    pub name: String,
    /// Settings that the cluster had.
    pub spec: ClusterSpec,
    /// Range of time from which the cluster can be restored. It ends with the deletion.
    pub restorable: Restorable,
    /// Total size of its files in the object store, in bytes.
    pub stored_bytes: u64,
    /// Time when the files are removed.
    pub expires_at: String,
}

/// Response to a request that creates or changes a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterChange {
    /// The cluster after the change. With `?dry_run=true`, the cluster as it would be.
    pub cluster: Cluster,
    /// Operation that carries out the change. Absent with `?dry_run=true`, and if there is nothing to wait for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// Shards with the placement of their replicas. With `?dry_run=true`, the planned placement.
    pub shards: Vec<Shard>,
}

/// A shard of a cluster: a part of the hash slots, served by one primary and its replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Shard {
    /// Id, such as `shd_0192…`.
    pub id: String,
    /// Name, such as `0001`.
    pub name: String,
    /// Hash slots of the shard, such as `0-8191`.
    pub slots: Vec<String>,
    /// Name of the shard's stream in the log.
    pub stream: String,
    /// Number of the current epoch, which increases whenever the shard gets another primary. 0 before the first.
    pub epoch: u64,
    /// Node that owns the current epoch, such as `data-1`, even if the node is lost. Absent if the shard never had a primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Node that should be the primary when there is a choice.
    pub preferred: String,
    /// Milliseconds since the log last received a request from the primary. Absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_millis: Option<u64>,
    /// Position of the newest record in the log; 0 if there is none.
    pub tail: u64,
    /// All replicas, including the primary.
    pub replicas: Vec<Replica>,
}

/// A replica of a shard on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Replica {
    /// Name of the node, such as `data-1`.
    pub node: String,
    /// Availability zone of the node.
    pub zone: String,
    /// Address at which clients reach the replica.
    pub address: String,
    /// Whether other replicas of the node have the same port. A client then has to send the host name of `sni_url` in the TLS handshake.
    #[serde(default)]
    pub shares_port: bool,
    /// Current role.
    pub role: ReplicaRole,
    /// Position of the last log record that the replica has applied.
    pub lsn: u64,
    /// Number of log records that the replica has not applied yet.
    pub lag_records: u64,
    /// Progress of loading the data. Absent if there is nothing to load, or if the amount is not known yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loading: Option<Loading>,
    /// Number of keys.
    pub keys: u64,
    /// Memory used by the keys, in bytes.
    pub memory_bytes: u64,
    /// Number of client connections.
    pub clients: u64,
    /// Node whose replica this one is going to replace. Absent unless a move is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// Reason why this node was chosen for the replica.
    pub why: String,
    /// Problem that keeps the node from serving the replica. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// Progress of loading a replica's data from a snapshot and the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Loading {
    /// Bytes that have been loaded.
    pub loaded_bytes: u64,
    /// Bytes to load in total. Excludes data that was written since loading began.
    pub total_bytes: u64,
}

/// Role of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ReplicaRole {
    /// The node has not reported the replica yet.
    Pending,
    /// The replica is loading its data, or waits until the lease of the previous primary has expired.
    Loading,
    /// The replica serves reads and writes.
    Primary,
    /// The replica follows the primary and serves reads.
    Replica,
    /// The primary cannot reach the log, so its lease has expired and it serves no requests.
    Lapsed,
    /// The replica's data does not match the log. An operator has to investigate.
    Broken,
    /// The shard's data was written by a newer version. The node has to be upgraded.
    Outdated,
    /// New shards have replaced this one. The replica has no data, and redirects its clients.
    Sealed,
    /// The cluster is idle. The replica has no data in memory, and loads it for the next data command.
    Asleep,
    /// The replica loads its data after sleep, or is about to fall asleep. Requests wait for it.
    Waking,
    /// The node does not respond.
    Lost,
    /// The replica is being removed from the node.
    Leaving,
}

/// Request body of `POST …/shards/{shard}/failover`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Failover {
    /// Node that becomes the primary, such as `data-2`. Default: the replica with the fewest missing records.
    #[schema(format = "data-node", pattern = "^data-(0|[1-9][0-9]{0,17})$")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

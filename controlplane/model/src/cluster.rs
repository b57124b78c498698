//! Clusters, their shards, and the placement of replicas.

use std::collections::BTreeMap;
use std::fmt;
// `core::net` has addresses but no sockets (ARCHITECTURE.md, "Pure packages").

use serde::{Deserialize, Serialize};
use tenure_types::{
    ClientCertificates, ClusterMode, ClusterSpec, Epoch, Lsn, NodeId, Owner, StreamId, User, WallTime, access_digest,
};

use crate::{ClusterId, Lineage, Name, Phase, Resharding, Revision, ShardId, TenantKey, Write};

/// Desired state of a tenant's cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    /// Id of the cluster.
    pub id: ClusterId,
    /// Tenant that owns the cluster.
    pub tenant: TenantKey,
    /// Name, unique within the tenant. Never changes.
    pub name: Name,
    /// Lifecycle state.
    pub state: ClusterState,
    /// Requested configuration.
    pub spec: ClusterSpec,
    /// Labels of the tenant, which have no effect.
    pub tags: BTreeMap<String, String>,
    /// Whether requests to delete the cluster are refused.
    pub is_protected: bool,
    /// Beginning of the restore window when it was last changed. A longer window doesn't bring earlier moments back.
    pub window_from: Option<WallTime>,
    /// Last time that the memory limit was lowered.
    pub lowered: Option<Lowered>,
    /// Previous memory limit, in bytes. Nodes keep it while replicas move to nodes with room for a higher limit. Before a lower one it stays
    /// reserved, until the nodes have confirmed that.
    pub held_memory_bytes: Option<u64>,
    /// Resharding in progress.
    pub resharding: Option<Resharding>,
    /// Seed for hashing keys. Only sent to data nodes.
    pub seed: u64,
    /// Users, ordered by name. One of them is `default`.
    pub users: Vec<User>,
    /// Login by client certificates. `None`: there is none.
    pub client_certificates: Option<ClientCertificates>,
    /// Certificate for client connections. `None` if the cluster does not use TLS, or if the certificate has not been issued yet.
    pub certificate: Option<Certificate>,
    /// Port on every data node for clients of this cluster. Never changes. `None` on request, or if all ports were in use: the cluster then
    /// has only its name on the [`SharedPort`](crate::SharedPort).
    pub port: Option<u16>,
    /// Time when keys of different slots were last used together; `None` if they never were. Up to an hour late. Such an application would need
    /// changes before the cluster can have more shards.
    pub slots_crossed_at: Option<WallTime>,
    /// Time of the request that created the cluster.
    pub created_at: WallTime,
    /// Revision of the row. Changes of `slots_crossed_at` are not counted.
    pub revision: Revision,
}

impl Cluster {
    /// Whether removed replicas are retired instead of deleted. Only cluster clients remember addresses other than the URL.
    pub fn keeps_addresses(&self) -> bool {
        self.spec.mode() == ClusterMode::Cluster
    }

    /// Returns the ports of its URLs. In a resharding: those before it and after it.
    pub fn client_ports(&self) -> impl Iterator<Item = u16> + use<> {
        let other = self.resharding.and_then(|resharding| resharding.other.reader_port);
        [self.port, self.spec.reader_port, other].into_iter().flatten()
    }

    /// Returns the user with this name.
    pub fn user(&self, name: &str) -> Option<&User> {
        let at = self.users.binary_search_by(|user| user.name.as_str().cmp(name));
        self.users.get(at.ok()?)
    }

    /// Returns the user with this name, to change it.
    pub fn user_mut(&mut self, name: &str) -> Option<&mut User> {
        self.users.iter_mut().find(|user| user.name == name)
    }

    /// Returns the digest that replicas report once they have its users and its setting for client certificates.
    pub fn access_digest(&self) -> u64 {
        access_digest(&self.users, self.client_certificates.as_ref())
    }

    /// Returns the settings that the cluster has once its resharding, if any, is complete.
    pub fn requested_spec(&self) -> ClusterSpec {
        let pending = self
            .resharding
            .filter(|resharding| !matches!(resharding.phase, Phase::Saving { .. }));
        pending.map_or(self.spec, |resharding| resharding.other)
    }

    /// Whether the nodes have yet to confirm a lower memory limit. The cluster stays awake until then.
    pub fn awaits_lowering(&self) -> bool {
        self.held_memory_bytes > Some(self.spec.memory_bytes)
    }

    /// Returns the settings that nodes apply.
    pub fn spec_of_nodes(&self) -> ClusterSpec {
        ClusterSpec {
            sleep_after_seconds: self.spec.sleep_after_seconds.filter(|_| !self.awaits_lowering()),
            ..self.held_spec()
        }
    }

    /// Returns the settings for which memory is reserved: those with the higher limit.
    pub fn reserving_spec(&self) -> ClusterSpec {
        if self.awaits_lowering() {
            self.held_spec()
        } else {
            self.spec
        }
    }

    /// Returns the requested settings, but with the memory limit that is held, and bounds that include it.
    pub fn held_spec(&self) -> ClusterSpec {
        self.held_memory_bytes.map_or(self.spec, |memory_bytes| {
            let highest = ClusterSpec::request_bytes_highest(memory_bytes);
            ClusterSpec {
                memory_bytes,
                memory_bytes_min: self.spec.memory_bytes_min.map(|min| min.min(memory_bytes)),
                memory_bytes_max: self.spec.memory_bytes_max.map(|max| max.max(memory_bytes)),
                request_bytes_max: self.spec.request_bytes_max.min(highest),
                ..self.spec
            }
        })
    }
}

/// Memory that the earlier moments of a cluster may need, since its limit was lowered. Stored as JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lowered {
    /// Time from which the keys fit into the lower limit.
    pub at: WallTime,
    /// Highest limit in the restore window before that time, in bytes.
    pub from_bytes: u64,
}

/// Lifecycle state of a cluster. Conditions describe its current health.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ClusterState {
    /// The cluster is being placed and started. Followed by `Active` or `Deleting`.
    Creating,
    /// The cluster is in service. Followed by `Deleting`.
    Active,
    /// The cluster and its data are being deleted. The row is removed at the end.
    Deleting,
}

/// Certificate with its private key.
#[derive(Clone, PartialEq, Eq)]
pub struct Certificate {
    /// Certificate in PEM format, followed by the intermediate certificates.
    pub certificate_pem: String,
    /// Private key in PEM format.
    pub key_pem: String,
    /// Time when the certificate expires.
    pub not_after: WallTime,
    /// SHA-256 of its authority, or of the chain if the operator has supplied it. `None` if unknown.
    pub source: Option<[u8; 32]>,
}

impl fmt::Debug for Certificate {
    /// Omits the private key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate")
            .field("not_after", &self.not_after)
            .finish_non_exhaustive()
    }
}

/// Shard of a cluster: a set of hash slots with one stream in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shard {
    /// Id of the shard.
    pub id: ShardId,
    /// Cluster of the shard.
    pub cluster: ClusterId,
    /// Name, such as `0001`.
    pub name: String,
    /// Hash slots of the shard.
    pub slots: Vec<SlotRange>,
    /// Stream in the log. Never reused for another shard.
    pub stream: StreamId,
    /// Node that should be the primary when there is a choice.
    pub preferred: NodeId,
    /// Epoch whose owner has to release it in favour of `preferred`.
    pub give_up: Option<Epoch>,
    /// Newest known epoch and its owner; `None` before the first. A copy: the log is the source of truth. Not updated when the same
    /// node wakes the shard.
    pub owned: Option<(Epoch, Owner)>,
    /// Initial data of the shard.
    pub beginning: Beginning,
    /// Position in the resharding history.
    pub lineage: Lineage,
    /// For a parent in a resharding: the most that each of its children may inherit from it, in bytes. Empty until they have caught up.
    pub portion_bytes_max: Vec<u64>,
    /// Revision of the row.
    pub revision: Revision,
}

/// Initial data of a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Beginning {
    /// The shard begins without data.
    Empty,
    /// The snapshot with the initial data has not been created yet. The cluster is not sent to any node until then. Followed by `Restored`.
    Restoring(Origin),
    /// The initial data is in a snapshot, or in the parents of a resharding. Nodes never start the shard without it.
    Restored,
}

/// Source of a new shard's initial data. Only keys in the shard's slots are imported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// States of other shards, ordered by their slots. Never empty.
    Moments(Vec<Moment>),
    /// Name of an RDB file in the object store.
    RdbFile(String),
}

/// State of a shard in the past: all records that were written up to a time, and no later ones except those up to `upto`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moment {
    /// Stream of the shard.
    pub stream: StreamId,
    /// Time of the moment.
    pub at: WallTime,
    /// Tail of the stream when `at` was chosen as "now". Includes acknowledged records whose timestamps lie in the future because of clock
    /// skew.
    pub upto: Option<Lsn>,
    /// Slots that are taken from the shard. Empty: all that it has.
    pub slots: Vec<SlotRange>,
}

impl Beginning {
    /// Returns the moments that the shard is being restored from.
    pub fn moments(&self) -> &[Moment] {
        match self {
            Self::Restoring(Origin::Moments(moments)) => moments,
            Self::Restoring(Origin::RdbFile(_)) | Self::Empty | Self::Restored => &[],
        }
    }
}

/// Range of hash slots; both ends are included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SlotRange {
    /// First slot.
    pub first: u16,
    /// Last slot.
    pub last: u16,
}

/// Placement of a shard's replica on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replica {
    /// Shard of the replica.
    pub shard: ShardId,
    /// Node of the replica. Together with `shard`, the key of the row.
    pub node: NodeId,
    /// Port on the node.
    pub port: u16,
    /// Whether the port is the one that replicas of the node share. Only in standalone clusters, whose clients are never redirected.
    pub shares_port: bool,
    /// Whether the replica is a child that shares its port with an older replica, until the resharding ends.
    pub inherits_port: bool,
    /// Desired state of the replica.
    pub state: ReplicaState,
    /// Move that has added this replica, until the old one is removed.
    pub replaces: Option<Replaces>,
    /// Reason for choosing the node, as a sentence.
    pub why: String,
    /// Time of the last change of `state`.
    pub since: WallTime,
    /// Revision of the row.
    pub revision: Revision,
}

/// Move in progress, as part of its new replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replaces {
    /// Node of the old replica.
    pub node: NodeId,
    /// Generation of the desired states from which nodes know the new replica.
    pub generation: u64,
}

impl Replica {
    /// Returns the write that orders its node to remove the replica.
    pub fn removed(&self, now: WallTime) -> Write {
        self.put_in(ReplicaState::Leaving, now)
    }

    /// Returns the write that deletes the row.
    pub const fn deleted(&self) -> Write {
        Write::DeleteReplica(self.shard, self.node, self.revision)
    }

    /// Whether this replica needs the row or the port of a retired one.
    pub fn displaces(&self, other: &Self) -> bool {
        (self.state, other.state) == (ReplicaState::Wanted, ReplicaState::Retired)
            && self.node == other.node
            && (self.shard == other.shard || self.port == other.port && !self.inherits_port)
    }

    pub(crate) fn put_in(&self, state: ReplicaState, now: WallTime) -> Write {
        Write::replica(Self {
            state,
            replaces: None,
            since: now,
            ..self.clone()
        })
    }
}

/// Desired state of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReplicaState {
    /// The node has to host the replica.
    Wanted,
    /// The node has to remove the replica. Its port and memory are free again once the node has reported the removal, or once the node
    /// itself is removed.
    Leaving,
    /// The replica has left its shard and has no data, but answers the cluster clients that still know its address. Its row is deleted after a
    /// week, or when its tenant needs the port.
    Retired,
}

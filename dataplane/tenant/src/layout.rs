//! Layout of clusters: their shards, nodes, users and settings, as the control plane has assigned them.
//! Plain data. A node calls [`ClusterLayout::check`] before it hosts a cluster.

mod users;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use sha2::{Digest, Sha256};
use tenure_engine::Slots;
use tenure_types::{
    Address, ClusterMode, ClusterSpec, ClusterSpecError, Epoch, NodeId, StreamId, TenantId, TenantSpec,
};

pub use self::users::Users;
use crate::encodings::json;

/// Identifier of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct ClusterName {
    /// Tenant that owns the cluster.
    pub tenant: TenantId,
    /// Name, unique within the tenant.
    pub name: String,
}

impl ClusterName {
    /// Returns the identifier of a cluster.
    pub fn of(cluster: &ClusterLayout) -> Self {
        Self {
            tenant: cluster.tenant,
            name: cluster.name.clone(),
        }
    }
}

/// Cluster of a tenant.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ClusterLayout {
    /// Name, unique within the tenant.
    pub name: String,
    /// Tenant that owns the cluster.
    pub tenant: TenantId,
    /// Name of the tenant, for metrics. Its id if the name is unknown.
    pub tenant_name: String,
    /// Settings of the tenant.
    #[serde(with = "json")]
    pub tenant_spec: TenantSpec,
    /// Seed for the hashes of keys. The same on all nodes, and never shown to clients.
    pub seed: u64,
    /// Users that can log in.
    #[serde(with = "json")]
    pub users: Users,
    /// Settings.
    #[serde(with = "json")]
    pub spec: ClusterSpec,
    /// Lower memory limit that owners take if their keys allow it. The one in `spec` stays reserved until all have.
    pub lower_memory_bytes: Option<u64>,
    /// Certificate for clients. `None`: no TLS, for development only.
    pub tls: Option<ServerCertificate>,
    /// Shards, which together have each slot exactly once.
    pub shards: Vec<ShardLayout>,
    /// Resharding in progress, which replaces all of `shards`.
    pub resharding: Option<Resharding>,
    /// Retired replicas, grouped by their former shard, which may still exist. The n-th old shard maps to the n-th current shard and has
    /// its `slots`, or no slots if there is no such shard.
    pub retired: Vec<ShardLayout>,
    /// Plugins that are attached to the cluster.
    pub plugins: Vec<PluginLayout>,
}

/// Replacement of the shards of a cluster (the parents) by new ones (the children), which inherit their data.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Resharding {
    /// New shards, which together have each slot exactly once.
    pub children: Vec<ShardLayout>,
    /// Settings of the children.
    #[serde(with = "json")]
    pub spec: ClusterSpec,
    /// Whether the owner of the first parent is ordered to seal.
    pub is_sealing: bool,
    /// For each parent: the most that each of its children may inherit from it, in their order. Empty until the children have caught up.
    pub portion_bytes_max: BTreeMap<StreamId, Vec<u64>>,
}

impl Resharding {
    /// Returns the plan ID, which the seals of this resharding carry. It is unique, because stream IDs are never reused.
    pub(crate) fn plan(&self) -> u64 {
        self.children.first().map_or(0, |first| first.stream.to_bits())
    }
}

/// Plugin that is attached to a cluster.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct PluginLayout {
    /// Name, unique within the tenant.
    pub name: String,
    /// Version of the plugin.
    pub version: String,
    /// SHA-256 of the module.
    pub sha256: [u8; 32],
    /// Whether the file of the module is on this node, so that the tenant can read it.
    pub is_stored: bool,
}

/// TLS certificate of a cluster, as PEM.
#[derive(Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ServerCertificate {
    /// Certificate with its intermediate certificates.
    pub certificate_pem: String,
    /// Private key.
    pub key: PrivateKey,
}

/// Private key of a cluster. It is valid for the addresses of other tenants, too, because all clusters have the same hosts.
#[derive(Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum PrivateKey {
    /// The key as a tenant has it: the node signs.
    AtNode {
        /// Schemes with which it can sign, by their numbers in TLS. The best one is first.
        schemes: Vec<u16>,
        /// Secret of the links to the replicas of each stream, which is derived from the key.
        relay_secrets: BTreeMap<StreamId, [u8; 32]>,
    },
    /// The key itself. No message can contain it.
    #[serde(skip)]
    Pem(String),
}

impl fmt::Debug for ServerCertificate {
    /// Omits the private key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerCertificate").finish_non_exhaustive()
    }
}

/// Converts a limit from the settings. One that exceeds the address space has no effect anyway.
pub(crate) fn limit(value: u64) -> usize {
    usize::try_from(value).unwrap_or(usize::MAX)
}

/// Shard: a set of slots, stored in one stream of the log.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ShardLayout {
    /// Name, such as `0001`.
    pub name: String,
    /// Stream id.
    pub stream: StreamId,
    /// Slots of the shard.
    pub slots: Vec<SlotRange>,
    /// Preferred primary (first choice). In layouts for clients, the current primary.
    pub primary: NodeId,
    /// Replicas of the shard, including the primary.
    pub replicas: Vec<ReplicaLayout>,
    /// Epoch that its owner must hand over to the first choice. Should be set only when that replica has caught up.
    /// `None` without a handover.
    pub give_up: Option<Epoch>,
    /// Whether the shard has initial data, so that its replicas must start with a snapshot and wait for one.
    pub begins_with_snapshot: bool,
}

/// Range of slots, both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct SlotRange {
    /// First slot.
    pub first: u16,
    /// Last slot.
    pub last: u16,
}

/// Replica of a shard on a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct ReplicaLayout {
    /// Node id.
    pub node: NodeId,
    /// Address at which others reach the replica.
    pub address: Address,
    /// Whether other replicas of the node have the same port. A connection then names its shard, by a header or in the TLS handshake.
    pub shares_port: bool,
}

/// Error in a layout.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LayoutError {
    /// The settings are invalid.
    #[error("cluster {cluster}: {error}")]
    Spec {
        /// Name of the cluster.
        cluster: String,
        /// Invalid setting.
        error: ClusterSpecError,
    },
    /// A standalone cluster has several shards.
    #[error("cluster {cluster}: it has {shards} shards, so its mode must be cluster")]
    Standalone {
        /// Name of the cluster.
        cluster: String,
        /// Number of shards.
        shards: usize,
    },
    /// A slot belongs to no shard.
    #[error("cluster {cluster}: slot {slot} is in no shard")]
    SlotMissing {
        /// Name of the cluster.
        cluster: String,
        /// Slot number.
        slot: u16,
    },
    /// A slot belongs to two shards.
    #[error("cluster {cluster}: slot {slot} is in two shards")]
    SlotTwice {
        /// Name of the cluster.
        cluster: String,
        /// Slot number.
        slot: u16,
    },
    /// A range ends before its start or after the last slot.
    #[error("cluster {cluster}: {first}-{last} is not a range of slots")]
    BadRange {
        /// Name of the cluster.
        cluster: String,
        /// Start of the range.
        first: u16,
        /// End of the range.
        last: u16,
    },
    /// A slot was moved to another known shard. The data of a slot is in one stream, and nothing would copy it.
    #[error(
        "cluster {cluster}: slot {slot} was in {from} and can't be moved to {to}, which exists already: its keys would be \
         lost"
    )]
    SlotMoved {
        /// Name of the cluster.
        cluster: String,
        /// First moved slot.
        slot: u16,
        /// Previous stream.
        from: StreamId,
        /// Stream in the new layout.
        to: StreamId,
    },
    /// The preferred primary hosts no replica of the shard.
    #[error("cluster {cluster}, shard {shard}: its primary {primary} does not host it")]
    PrimaryElsewhere {
        /// Name of the cluster.
        cluster: String,
        /// Name of the shard.
        shard: String,
        /// Preferred primary.
        primary: NodeId,
    },
}

impl ClusterLayout {
    /// Whether a move is in progress: the shard has more replicas than configured.
    pub(crate) fn is_moving(&self, shard: &ShardLayout) -> bool {
        shard.replicas.len() > usize::from(self.spec.replicas) + 1
    }

    /// Returns the kind of Redis server that clients see.
    pub fn mode(&self) -> ClusterMode {
        self.spec.mode.unwrap_or(ClusterMode::default_for(self.shards.len()))
    }

    /// Whether clients see a Redis server without cluster support.
    pub(crate) fn is_standalone(&self) -> bool {
        self.mode() == ClusterMode::Standalone
    }

    /// Returns the shard of a slot.
    pub fn shard_of(&self, slot: u16) -> Option<&ShardLayout> {
        self.shards.iter().find(|shard| shard.has(slot))
    }

    /// Returns the shards that have a stream: the current ones, and the children of a resharding.
    pub fn live_shards(&self) -> impl Iterator<Item = &ShardLayout> {
        let children = self.resharding.iter().flat_map(|resharding| &resharding.children);
        self.shards.iter().chain(children)
    }

    /// Returns all shards that have replicas, including retired ones.
    pub fn all_shards(&self) -> impl Iterator<Item = &ShardLayout> {
        self.live_shards().chain(&self.retired)
    }

    /// Returns the shard with this stream: current, child or retired.
    pub fn shard(&self, stream: StreamId) -> Option<&ShardLayout> {
        self.all_shards().find(|shard| shard.stream == stream)
    }

    /// Returns the entry of `retired` that has the replica of a stream on this node.
    pub fn retired_on(&self, stream: StreamId, node: NodeId) -> Option<&ShardLayout> {
        let mut retired = self.retired.iter();
        retired.find(|shard| shard.stream == stream && shard.replica_on(node).is_some())
    }

    /// Returns the replica of a stream on a node, whether it is retired or not.
    pub(crate) fn replica(&self, stream: StreamId, node: NodeId) -> Option<&ReplicaLayout> {
        let mut shards = self.all_shards().filter(|shard| shard.stream == stream);
        shards.find_map(|shard| shard.replica_on(node))
    }

    /// Returns the stream of the replica that shares this one's address. In a resharding, a child may share it with an older replica.
    pub fn partner_of(&self, stream: StreamId, node: NodeId) -> Option<StreamId> {
        self.resharding.as_ref()?;
        let own = self.replica(stream, node).filter(|own| !own.shares_port)?;
        let mut others = self.all_shards().filter(|shard| shard.stream != stream);
        Some(others.find(|shard| shard.replicas.contains(own))?.stream)
    }

    /// Returns the stream of the replica whose address this one takes over at the switch.
    pub fn predecessor_of(&self, stream: StreamId, node: NodeId) -> Option<StreamId> {
        let mut children = self.resharding.as_ref()?.children.iter();
        children
            .any(|child| child.stream == stream)
            .then(|| self.partner_of(stream, node))?
    }

    /// Returns the idle timeout of a stream's replicas. `None` if they never sleep, as during a resharding.
    pub fn sleeps_after(&self, stream: StreamId) -> Option<Duration> {
        let is_settled = || self.resharding.is_none() && self.shards.iter().any(|shard| shard.stream == stream);
        self.spec.sleep_after().filter(|_| is_settled())
    }

    /// Returns the memory that the replica of a stream on a node needs while it is awake, in bytes.
    pub fn reserved_bytes(&self, stream: StreamId, node: NodeId) -> u64 {
        if self.retired_on(stream, node).is_some() {
            return 0;
        }
        let is_in = |shards: &[ShardLayout]| shards.iter().any(|shard| shard.stream == stream);
        let resharding = self
            .resharding
            .as_ref()
            .filter(|resharding| is_in(&resharding.children));
        let spec = resharding
            .map(|resharding| resharding.spec)
            .or(is_in(&self.shards).then_some(self.spec));
        spec.map_or(0, |spec| spec.reserved_bytes())
    }

    /// Returns the slots that each child inherits from the shard of a stream, in their order. Empty unless that is a parent.
    pub(crate) fn portions_of(&self, stream: StreamId) -> Vec<Slots> {
        let parent = || self.shards.iter().find(|shard| shard.stream == stream);
        let Some((resharding, own)) = self
            .resharding
            .as_ref()
            .and_then(|plan| Some((plan, parent()?.slot_set())))
        else {
            return Vec::new();
        };
        let shared = resharding.children.iter().map(|child| child.slot_set().and(&own));
        shared.filter(|slots| !slots.is_empty()).collect()
    }

    /// Returns the layout after the current resharding.
    pub fn resharded(&self) -> Option<Self> {
        let mut after = self.resharding.as_ref().map(|_| self.clone())?;
        let Resharding { children, spec, .. } = after.resharding.take()?;
        for (position, parent) in after.shards.iter_mut().enumerate() {
            parent.slots = children
                .get(position)
                .map_or_else(Vec::new, |child| child.slots.clone());
        }
        after.retired.append(&mut after.shards);
        (after.shards, after.spec) = (children, spec);
        Some(after)
    }

    /// Returns the secret that opens a link to a replica of this stream. Only the nodes of the cluster know all of its parts.
    pub(crate) fn relay_secret(&self, stream: StreamId) -> Option<[u8; 32]> {
        let mut hash = Sha256::new_with_prefix("tenure relay");
        hash.update(stream.to_bits().to_le_bytes());
        hash.update(self.seed.to_le_bytes());
        // The order of SCAN depends on the seed, so a client could compute the seed.
        match self.tls.as_ref().map(|tls| &tls.key) {
            Some(PrivateKey::AtNode { relay_secrets, .. }) => return relay_secrets.get(&stream).copied(),
            Some(PrivateKey::Pem(pem)) => hash.update(pem),
            None => {
                let passwords = self.users.iter().flat_map(|user| user.passwords.items());
                passwords.for_each(|password| hash.update(password));
            }
        }
        Some(hash.finalize().into())
    }

    /// Whether another layout has the same certificate, and the same authorities for clients.
    pub fn has_certificates_of(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|layout| layout.tls.as_ref().map(|tls| &tls.certificate_pem));
        own == others && self.users.authorities_pem() == other.users.authorities_pem()
    }

    /// Checks that this layout can replace `before`: no slot may move between two shards that exist in both.
    pub fn check_after(&self, before: &Self) -> Result<(), LayoutError> {
        let known = |stream| before.shards.iter().any(|shard| shard.stream == stream);
        let moves = self.shards.iter().filter(|shard| known(shard.stream)).flat_map(|to| {
            let others = before.shards.iter().filter(|from| from.stream != to.stream);
            others.filter_map(move |from| Some((first_common(from, to)?, from.stream, to.stream)))
        });
        match moves.min() {
            Some((slot, from, to)) => Err(LayoutError::SlotMoved {
                cluster: self.name.clone(),
                slot,
                from,
                to,
            }),
            None => Ok(()),
        }
    }

    /// Checks the settings, that each slot is in one shard, and that each primary hosts its shard.
    pub fn check(&self) -> Result<(), LayoutError> {
        self.resharded().map_or(Ok(()), |after| after.check())?;
        self.spec.check().map_err(|error| LayoutError::Spec {
            cluster: self.name.clone(),
            error,
        })?;
        if !self.mode().allows(self.shards.len()) {
            let (cluster, shards) = (self.name.clone(), self.shards.len());
            return Err(LayoutError::Standalone { cluster, shards });
        }
        let mut owned = vec![false; usize::from(tenure_engine::SLOTS)];
        for range in self.shards.iter().flat_map(|shard| &shard.slots) {
            let SlotRange { first, last } = *range;
            if first > last || last >= tenure_engine::SLOTS {
                let cluster = self.name.clone();
                return Err(LayoutError::BadRange { cluster, first, last });
            }
            for slot in first..=last {
                if std::mem::replace(&mut owned[usize::from(slot)], true) {
                    let cluster = self.name.clone();
                    return Err(LayoutError::SlotTwice { cluster, slot });
                }
            }
        }
        if let Some(slot) = (0..tenure_engine::SLOTS).find(|slot| !owned[usize::from(*slot)]) {
            let cluster = self.name.clone();
            return Err(LayoutError::SlotMissing { cluster, slot });
        }
        // The replicas of sealed parents aren't replaced when their nodes are removed.
        let is_sealing = self.resharding.as_ref().is_some_and(|resharding| resharding.is_sealing);
        let misplaced = self
            .shards
            .iter()
            .find(|shard| !is_sealing && shard.address_on(shard.primary).is_none());
        match misplaced {
            Some(shard) => Err(LayoutError::PrimaryElsewhere {
                cluster: self.name.clone(),
                shard: shard.name.clone(),
                primary: shard.primary,
            }),
            None => Ok(()),
        }
    }
}

impl ShardLayout {
    /// Whether the shard has this slot.
    pub fn has(&self, slot: u16) -> bool {
        self.slots
            .iter()
            .any(|range| (range.first..=range.last).contains(&slot))
    }

    /// Returns the slots as a set.
    pub(crate) fn slot_set(&self) -> Slots {
        Slots::of(self.slots.iter().map(|range| range.first..=range.last))
    }

    /// Returns the address of the replica on a node.
    pub fn address_on(&self, node: NodeId) -> Option<Address> {
        Some(self.replica_on(node)?.address.clone())
    }

    /// Returns the replica on a node.
    pub fn replica_on(&self, node: NodeId) -> Option<&ReplicaLayout> {
        self.replicas.iter().find(|replica| replica.node == node)
    }

    /// Returns the takeover rank of a node: the number of replicas ahead of it. The first choice is first, then the others in layout order.
    /// Replicas with a newer engine version don't count, because they yield to older ones. The last owner is last, because it may fail
    /// again for the same reason.
    pub(crate) fn rank_of(&self, node: NodeId, owner: Option<NodeId>, is_newer: impl Fn(NodeId) -> bool) -> u32 {
        let others = self.replicas.iter().map(|replica| replica.node);
        let others = others.filter(|other| *other != self.primary && Some(*other) != owner);
        let first_choice = Some(self.primary).filter(|primary| Some(*primary) != owner);
        let rank = first_choice
            .into_iter()
            .chain(others)
            .take_while(|other| *other != node)
            .filter(|other| owner == Some(node) || !is_newer(*other))
            .count();
        u32::try_from(rank).unwrap_or(u32::MAX)
    }

    /// Returns the other nodes that may own the shard next.
    pub(crate) fn other_candidates(&self, node: NodeId, owner: Option<NodeId>) -> impl Iterator<Item = NodeId> {
        let nodes = self.replicas.iter().map(|replica| replica.node);
        nodes.filter(move |other| *other != node && Some(*other) != owner)
    }

    /// Returns the address of the primary.
    pub fn primary_address(&self) -> Option<Address> {
        self.address_on(self.primary)
    }
}

/// Returns the first slot that both shards have.
fn first_common(one: &ShardLayout, other: &ShardLayout) -> Option<u16> {
    let pairs = one
        .slots
        .iter()
        .flat_map(|one| other.slots.iter().map(move |other| (one, other)));
    let common = pairs.map(|(one, other)| (one.first.max(other.first), one.last.min(other.last)));
    common
        .filter(|(first, last)| first <= last)
        .map(|(first, _)| first)
        .min()
}

#[cfg(test)]
mod tests {
    use tenure_types::GroupId;

    use super::*;
    use crate::testing::{cluster, two_shards};

    #[test]
    fn the_first_choice_goes_first_then_the_others_in_order_and_the_last_owner_last() {
        let replica = |node| ReplicaLayout {
            node: NodeId::new(node),
            address: "127.0.0.1:1".parse().unwrap(),
            shares_port: false,
        };
        let shard = ShardLayout {
            primary: NodeId::new(2),
            replicas: [1, 2, 3, 4].map(replica).into(),
            ..cluster().shards.remove(0)
        };
        // Current owner, and the ranks of nodes 1 to 4.
        let cases = [
            (None, [1, 0, 2, 3]),
            (Some(2), [0, 3, 1, 2]),
            (Some(1), [3, 0, 1, 2]),
            (Some(3), [1, 0, 3, 2]),
            // The layout has no replica on that node.
            (Some(9), [1, 0, 2, 3]),
        ];
        for (owner, ranks) in cases {
            let rank = |node| shard.rank_of(NodeId::new(node), owner.map(NodeId::new), |_| false);
            assert_eq!([1, 2, 3, 4].map(rank), ranks, "owned by {owner:?}");
        }
        // Only node 2 is upgraded.
        for (owner, ranks) in [(1, [3, 0, 0, 1]), (3, [0, 0, 3, 1])] {
            let is_newer = |node: u64| move |other: NodeId| node != 2 && other == NodeId::new(2);
            let rank = |node| shard.rank_of(NodeId::new(node), Some(NodeId::new(owner)), is_newer(node));
            assert_eq!([1, 2, 3, 4].map(rank), ranks, "owned by {owner}");
        }
    }

    #[test]
    fn a_standalone_cluster_has_one_shard() {
        let mut cluster = two_shards();
        cluster.spec.mode = Some(ClusterMode::Standalone);
        assert!(matches!(
            cluster.check(),
            Err(LayoutError::Standalone { shards: 2, .. })
        ));
    }

    #[test]
    fn a_cluster_that_no_node_could_host_is_refused_with_the_reason() {
        type Change = fn(&mut ClusterLayout);
        let cases: [(Change, &str); 5] = [
            (|c| c.shards[1].slots[0].first += 1, "slot 8192 is in no shard"),
            (|c| c.shards[1].slots[0].first -= 1, "slot 8191 is in two shards"),
            (|c| c.shards[1].slots[0].last += 1, "8192-16384 is not a range of slots"),
            (|c| c.shards[1].primary = NodeId::new(9), "node-9 does not host it"),
            (|c| c.spec.memory_bytes = 0, "memory_bytes is 0: it must be at least 1"),
        ];
        for (change, reason) in cases {
            let mut cluster = two_shards();
            change(&mut cluster);
            let message = cluster.check().unwrap_err().to_string();
            assert!(message.contains(reason), "{reason}: {message}");
        }
    }

    #[test]
    fn no_slot_can_move_between_existing_shards() {
        let before = two_shards();
        let [first, second] = [before.shards[0].stream, before.shards[1].stream];
        let new = StreamId::new(GroupId::new(1), 3);
        // Streams with their slots, and the slot that was moved.
        let cases = [
            (vec![(first, 0, 8_191), (second, 8_192, 16_383)], None),
            (vec![(second, 8_192, 16_383), (first, 0, 8_191)], None),
            (vec![(first, 0, 16_383)], Some((8_192, second, first))),
            (vec![(second, 0, 16_383)], Some((0, first, second))),
            (
                vec![(first, 0, 8_190), (second, 8_191, 16_383)],
                Some((8_191, first, second)),
            ),
            (
                vec![(first, 8_192, 16_383), (second, 0, 8_191)],
                Some((0, first, second)),
            ),
            // A new shard may get slots. Whoever adds it is responsible for their keys.
            (vec![(first, 0, 8_191), (new, 8_192, 16_383)], None),
            (vec![(first, 0, 99), (new, 100, 8_191), (second, 8_192, 16_383)], None),
        ];
        for (shards, moved) in cases {
            let shard = |&(stream, first, last): &(StreamId, u16, u16)| ShardLayout {
                stream,
                slots: vec![SlotRange { first, last }],
                ..before.shards[0].clone()
            };
            let after = ClusterLayout {
                shards: shards.iter().map(shard).collect(),
                ..before.clone()
            };
            assert_eq!(after.check(), Ok(()), "{shards:?}");
            let cluster = before.name.clone();
            let expected = match moved {
                Some((slot, from, to)) => Err(LayoutError::SlotMoved {
                    cluster,
                    slot,
                    from,
                    to,
                }),
                None => Ok(()),
            };
            assert_eq!(after.check_after(&before), expected, "{shards:?}");
        }
    }
}

//! World: the complete desired and reported state at one moment, with lookups.
//! Guarantees that a lookup by key takes logarithmic time, except the first one after a change of its table, which repairs an index.

use std::time::Duration;

use tenure_types::{Address, ClusterSpec, Epoch, LeaseLength, Lsn, NodeId, Owner, StreamId, WallTime};

use crate::table::Index::{First, Second, Third};
use crate::{
    Attachment, Authority, Cluster, ClusterId, ControlPlane, Gateway, Identity, JoinToken, Lock, Node, NodeReport,
    Operation, OperationId, PluginId, Process, Pushed, Recalled, Recovery, Removal, Replica, ReplicaState, RestingPort,
    SavedStream, Shard, ShardId, Snapshotter, Stage, Table, Tenant, TenantKey, Write,
};

/// State of the database that decisions need. All parts are consistent. Clones share their tables.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct World {
    /// Random id of the platform, created with its database. The name of the platform's object store begins with it.
    pub platform: String,
    /// Generation of the desired states. Increases with every change that affects a node.
    pub generation: u64,
    /// Generation that the log had when it was found to be ahead of this database; 0 if it never was.
    pub logged_generation: u64,
    /// Part of every node's desired state that does not follow from the rows below.
    pub gateway: Gateway,
    /// All tenants, ordered by id.
    pub tenants: Table<Tenant>,
    /// All clusters, ordered by id.
    pub clusters: Table<Cluster>,
    /// All shards, ordered by cluster and name.
    pub shards: Table<Shard>,
    /// All replicas, ordered by shard and node.
    pub replicas: Table<Replica>,
    /// Ports that clusters have left, ordered by host and port.
    pub resting_ports: Table<RestingPort>,
    /// All plugin versions, ordered by id.
    pub plugins: Table<Pushed>,
    /// All attached plugins, ordered by cluster and name.
    pub attachments: Table<Attachment>,
    /// All data nodes, ordered by id.
    pub nodes: Table<Node>,
    /// Latest report of every node that has sent one.
    pub reports: Table<NodeReport>,
    /// Unfinished operations, ordered by id.
    pub operations: Table<Operation>,
    /// Snapshotters that have called within the retention time of the history, ordered by id.
    pub snapshotters: Table<Snapshotter>,
    /// Name of the object store for snapshots; `None` if no snapshotter has reported one yet.
    pub object_store: Option<String>,
    /// State of the snapshots of every stream that was reported, ordered by stream.
    pub saved: Table<SavedStream>,
    /// Removals in progress, ordered by stream.
    pub removals: Table<Removal>,
    /// Processes of the control plane, ordered by name.
    pub control_planes: Table<ControlPlane>,
    /// Recovery in progress.
    pub recovery: Option<Recovery>,
    /// Desired states that nodes have returned for the recovery, ordered by node.
    pub recalled: Table<Recalled>,
    /// All certificate authorities, ordered by purpose and hash.
    pub authorities: Table<Authority>,
    /// Keys of all nodes, including revoked ones, ordered by hash.
    pub identities: Table<Identity>,
    /// Join tokens that are valid or have ended within the retention time of the history, ordered by id.
    pub join_tokens: Table<JoinToken>,
    /// Processes that have reported within the retention time of the history, ordered by name.
    pub processes: Table<Process>,
    /// Newest sweep over the usage of memory and stored bytes; `None` before the first.
    pub sweep: Option<crate::Sweep>,
}

impl World {
    /// Returns the tenant with this id.
    pub fn tenant(&self, id: TenantKey) -> Option<&Tenant> {
        self.tenants.select(First, |tenant| tenant.id, id).next()
    }

    /// Returns the tenant with this name.
    pub fn tenant_named(&self, name: &str) -> Option<&Tenant> {
        let next = self.tenants_from(name).next();
        next.filter(|tenant| tenant.name.as_str() == name)
    }

    /// Returns tenants ordered by name, beginning at this one.
    pub fn tenants_from<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Tenant> + use<'a> {
        self.tenants.range(Second, |tenant| tenant.name.as_str(), &name)
    }

    /// Returns the cluster with this id.
    pub fn cluster(&self, id: ClusterId) -> Option<&Cluster> {
        self.clusters.select(First, |cluster| cluster.id, id).next()
    }

    /// Returns the tenant's cluster with this name.
    pub fn cluster_named(&self, tenant: TenantKey, name: &str) -> Option<&Cluster> {
        let next = self.clusters_from(tenant, name).next();
        next.filter(|cluster| cluster.name.as_str() == name)
    }

    /// Returns the clusters of a tenant, ordered by name.
    pub fn clusters_of(&self, tenant: TenantKey) -> impl Iterator<Item = &Cluster> {
        self.clusters_from(tenant, "")
    }

    /// Returns clusters of a tenant ordered by name, beginning at this one.
    pub fn clusters_from<'a>(&'a self, tenant: TenantKey, name: &str) -> impl Iterator<Item = &'a Cluster> + use<'a> {
        let clusters = self
            .clusters
            .range(Second, |row| (row.tenant, row.name.as_str()), &(tenant, name));
        clusters.take_while(move |cluster| cluster.tenant == tenant)
    }

    /// Returns the shard with this id.
    pub fn shard(&self, id: ShardId) -> Option<&Shard> {
        self.shards.select(First, |shard| shard.id, id).next()
    }

    /// Returns the current shards of a cluster, ordered by name. Together they have each slot once.
    pub fn shards_of(&self, cluster: ClusterId) -> impl Iterator<Item = &Shard> + Clone {
        self.shards_in(cluster, Stage::Current)
    }

    /// Returns the shards of a cluster in all stages, ordered by name.
    pub fn all_shards_of(&self, cluster: ClusterId) -> impl Iterator<Item = &Shard> + Clone {
        self.shards.select(Second, |shard| shard.cluster, cluster)
    }

    /// Returns the shard with this stream.
    pub fn shard_of(&self, stream: StreamId) -> Option<&Shard> {
        self.shards_from(stream).next().filter(|shard| shard.stream == stream)
    }

    /// Returns shards ordered by stream, beginning at this one.
    pub fn shards_from(&self, stream: StreamId) -> impl Iterator<Item = &Shard> {
        self.shards.range(Third, |shard| shard.stream, &stream)
    }

    /// Returns the replicas of a shard in all states, ordered by node.
    pub fn all_replicas_of(&self, shard: ShardId) -> impl Iterator<Item = &Replica> {
        self.replicas.select(First, |replica| replica.shard, shard)
    }

    /// Returns the replicas of a shard that may have data, ordered by node. That includes those that are leaving.
    pub fn replicas_of(&self, shard: ShardId) -> impl Iterator<Item = &Replica> {
        self.all_replicas_of(shard)
            .filter(|replica| replica.state != ReplicaState::Retired)
    }

    /// Returns the retired replicas of a shard, ordered by node.
    pub fn retired_of(&self, shard: ShardId) -> impl Iterator<Item = &Replica> {
        self.all_replicas_of(shard)
            .filter(|replica| replica.state == ReplicaState::Retired)
    }

    /// Returns the replicas at which clients reach a cluster: its members, and the retired ones.
    pub fn answering_for(&self, cluster: ClusterId) -> impl Iterator<Item = &Replica> {
        let all = self
            .all_shards_of(cluster)
            .flat_map(|shard| self.all_replicas_of(shard.id));
        all.filter(|replica| replica.state != ReplicaState::Leaving)
    }

    /// Returns the write that removes a member from its shard. The member is retired if cluster clients may know its address.
    pub fn dismissal(&self, member: &Replica, now: WallTime) -> Write {
        let shown = self
            .shard(member.shard)
            .filter(|shard| shard.lineage.stage != Stage::Next);
        match shown.and_then(|shard| self.cluster(shard.cluster)) {
            Some(cluster) if cluster.keeps_addresses() && !member.shares_port => {
                member.put_in(ReplicaState::Retired, now)
            }
            Some(_) | None => member.removed(now),
        }
    }

    /// Returns the replicas of a shard, ordered by node, without those that are leaving.
    pub fn members_of(&self, shard: ShardId) -> impl Iterator<Item = &Replica> {
        let replicas = self.replicas_of(shard);
        replicas.filter(|replica| replica.state == ReplicaState::Wanted)
    }

    /// Returns the members of a shard without those that moves are adding.
    pub fn settled_members_of(&self, shard: ShardId) -> impl Iterator<Item = &Replica> {
        self.members_of(shard).filter(|replica| replica.replaces.is_none())
    }

    /// Returns the members of a shard as they will be after its moves.
    pub fn future_members_of(&self, shard: ShardId) -> impl Iterator<Item = &Replica> {
        self.members_of(shard)
            .filter(|replica| self.successor_of(replica).is_none())
    }

    /// Returns the new replica of a move that replaces this one.
    pub fn successor_of(&self, old: &Replica) -> Option<&Replica> {
        let mut members = self.members_of(old.shard);
        members.find(|new| new.replaces.is_some_and(|replaces| replaces.node == old.node))
    }

    /// Returns the replicas of a cluster's shards in all stages, without those that are leaving.
    pub fn members_of_cluster(&self, cluster: ClusterId) -> impl Iterator<Item = &Replica> {
        self.all_shards_of(cluster).flat_map(|shard| self.members_of(shard.id))
    }

    /// Returns the replicas on a node that may have data. That includes those that are leaving.
    pub fn replicas_on(&self, node: NodeId) -> impl Iterator<Item = &Replica> {
        self.all_replicas_on(node)
            .filter(|replica| replica.state != ReplicaState::Retired)
    }

    /// Returns the replicas on a node in all states.
    pub fn all_replicas_on(&self, node: NodeId) -> impl Iterator<Item = &Replica> {
        self.replicas.select(Second, |replica| replica.node, node)
    }

    /// Returns the plugin versions of a tenant.
    pub fn pushed_by(&self, tenant: TenantKey) -> impl Iterator<Item = &Pushed> {
        self.plugins.select(First, |plugin| plugin.tenant, tenant)
    }

    /// Returns the plugins that are attached to a cluster, ordered by name.
    pub fn attachments_of(&self, cluster: ClusterId) -> impl Iterator<Item = &Attachment> {
        self.attachments.select(First, |attachment| attachment.cluster, cluster)
    }

    /// Returns the names and versions of the plugins that are attached to a cluster.
    pub fn plugins_of(&self, cluster: ClusterId) -> Vec<(String, String)> {
        let plugin = |attachment: &Attachment| (attachment.name.clone(), attachment.version.to_string());
        self.attachments_of(cluster).map(plugin).collect()
    }

    /// Returns the cluster's attachment of the plugin with this name.
    pub fn attachment(&self, cluster: ClusterId, name: &str) -> Option<&Attachment> {
        self.attachments_of(cluster).find(|attachment| attachment.name == name)
    }

    /// Returns the clusters that run a version of a plugin.
    pub fn clusters_with(&self, plugin: PluginId) -> impl Iterator<Item = &Cluster> {
        let attachments = self.attachments.select(Second, |attachment| attachment.plugin, plugin);
        attachments.filter_map(|attachment| self.cluster(attachment.cluster))
    }

    /// Returns the data node with this id.
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.select(First, |node| node.id, id).next()
    }

    /// Returns the address of a replica, with the host that its node announced last.
    pub fn address_of(&self, replica: &Replica) -> Option<Address> {
        Some(self.node(replica.node)?.host.at(replica.port))
    }

    /// Returns the last report of a node, however old it is.
    pub fn last_report(&self, node: NodeId) -> Option<&NodeReport> {
        self.reports.select(First, |report| report.node, node).next()
    }

    /// Returns the memory that the keys of a replica take beyond its reservation, in bytes. A shard that can evict only some keys can stay there, and
    /// a replica without a reservation has its keys until it has dropped them.
    pub fn excess_bytes(&self, shard: &Shard, node: NodeId) -> u64 {
        let seen = self.last_report(node).and_then(|report| report.replica(shard.stream));
        let is_member = self.replicas_of(shard.id).any(|replica| replica.node == node);
        seen.map_or(0, |seen| match self.spec_of(shard).filter(|_| is_member) {
            Some(spec) => spec.excess_bytes(seen.memory_bytes),
            None => seen.memory_bytes.saturating_sub(ClusterSpec::MARGIN_BYTES),
        })
    }

    /// Returns the operation with this id, unless it has ended.
    pub fn operation(&self, id: OperationId) -> Option<&Operation> {
        self.operations.select(Second, |operation| operation.id, id).next()
    }

    /// Returns the unfinished operations of a cluster, oldest first.
    pub fn operations_of(&self, cluster: ClusterId) -> impl Iterator<Item = &Operation> {
        self.operations
            .select(First, |operation| operation.cluster, Some(cluster))
    }

    /// Returns the operation that holds a lock. Searches all unfinished operations.
    pub fn holder_of(&self, lock: &Lock) -> Option<&Operation> {
        self.operations.iter().find(|operation| operation.locks.contains(lock))
    }

    /// Returns the last reported state of a stream's snapshots, or `None` if there is none yet.
    pub fn saved_of(&self, stream: StreamId) -> Option<&SavedStream> {
        self.saved.select(First, |saved| saved.stream, stream).next()
    }

    /// Returns the pending removal of a stream's files.
    pub fn removal_of(&self, stream: StreamId) -> Option<&Removal> {
        self.removals.select(First, |removal| removal.stream, stream).next()
    }

    /// Returns the pending removals of a tenant's files.
    pub fn removals_of(&self, tenant: &Tenant) -> impl Iterator<Item = &Removal> {
        self.removals.select(Second, |removal| removal.tenant, tenant.number)
    }

    /// Returns the tenant's name, or its id if the tenant was deleted.
    pub fn tenant_name(&self, id: TenantKey) -> String {
        self.tenant(id)
            .map_or_else(|| id.to_string(), |tenant| tenant.name.to_string())
    }

    /// Returns the path of a cluster for messages, such as `demo/shop`.
    pub fn cluster_path(&self, cluster: &Cluster) -> String {
        format!("{}/{}", self.tenant_name(cluster.tenant), cluster.name)
    }

    /// Returns the path of a shard for messages, such as `demo/shop/0001`.
    pub fn path_of(&self, shard: &Shard) -> String {
        let cluster = self.cluster(shard.cluster).map(|cluster| self.cluster_path(cluster));
        format!("{}/{}", cluster.as_deref().unwrap_or("?"), shard.name)
    }

    /// Whether no platform has used this database yet.
    pub fn is_unused(&self) -> bool {
        self.tenants.is_empty() && self.nodes.is_empty() && self.object_store.is_none()
    }

    /// Returns those who know a newer generation than this world. The database is then an outdated copy.
    pub fn all_ahead(&self) -> impl Iterator<Item = Ahead> {
        let of_nodes = self.reports.iter().map(|report| (Some(report.node), report.generation));
        let all = of_nodes.chain([(None, self.logged_generation)]);
        all.filter_map(|(node, generation)| (generation > self.generation).then_some(Ahead { node, generation }))
    }

    /// Returns the one of them with the newest generation.
    pub fn outrun_by(&self) -> Option<Ahead> {
        self.all_ahead().max_by_key(|ahead| ahead.generation)
    }
}

/// Generation that is newer than that of the database. Is displayed as a clause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ahead {
    /// Data node that has reported it; `None` if the log has it.
    pub node: Option<NodeId>,
    /// Its number.
    pub generation: u64,
}

impl std::fmt::Display for Ahead {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.node {
            Some(node) => write!(
                f,
                "data-{} has generation {} of its desired state",
                node.get(),
                self.generation
            ),
            None => write!(
                f,
                "the log has noted generation {} of the desired states",
                self.generation
            ),
        }
    }
}

/// State of a stream, as reported by the leader of its log group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamSeen {
    /// Stream.
    pub stream: StreamId,
    /// Time when the answer arrived.
    pub at: WallTime,
    /// Current epoch and its owner; `None` if the stream never had an owner.
    pub owned: Option<(Epoch, Owner)>,
    /// Length of the owner's lease; `None` if the stream never had an owner.
    pub lease: Option<LeaseLength>,
    /// Whether the owner has released its epoch.
    pub released: bool,
    /// Position of the newest record; `None` if there is none.
    pub tail: Option<Lsn>,
    /// Time since the leader last received a request from the owner.
    pub silent: Duration,
    /// Size of the records that the log retains.
    pub retained_bytes: u64,
    /// Whether the log has dropped records, so that the shard can't be loaded without a snapshot.
    pub is_trimmed: bool,
}

impl StreamSeen {
    /// Whether the owner may have a lease.
    pub fn is_heard(&self) -> bool {
        !self.released && self.lease.is_some_and(|lease| self.silent < lease.as_duration())
    }
}

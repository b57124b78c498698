//! Changes: sets of rows that are written in one transaction.
//! Guarantees that the whole change fails if another writer has changed one of the rows meanwhile.

use core::num::NonZeroU64;

use tenure_types::{Timeline, WallTime};

use crate::{
    ApiKey, ApiKeyId, Attachment, AuditRow, Authority, Cluster, ClusterId, ControlPlane, Event, FailoverAttempt,
    Gateway, Identity, JoinToken, Node, NodePolicy, NodeReport, Operation, Plugin, PluginId, PluginLogLine, Process,
    Recalled, Recovery, Remembered, Removal, Replica, RestingPort, Revision, SavedStream, Shard, ShardId, Snapshot,
    SnapshotFailure, Snapshotter, StreamUsage, Sweep, Tenant, TenantKey,
};

/// Rows to write in one transaction. Ports that they give up begin to [rest](RestingPort). Refused if they take one of another tenant.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Change {
    /// Writes, applied in this order.
    pub writes: Vec<Write>,
}

/// Expected state of a row before it is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expect {
    /// The row does not exist.
    Absent,
    /// The row has this revision. The write increments it.
    Revision(Revision),
}

/// Write of one row. The store sets the `revision` of the row and ignores the given one.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "every variant is named after its row")]
#[allow(
    clippy::large_enum_variant,
    reason = "writes are few, and live only until they are stored"
)]
pub enum Write {
    /// Fails unless the generation of the desired states is still this one. For decisions that are based on a [`World`](crate::World) that
    /// was read before.
    ExpectGeneration(u64),
    /// Fails unless the control plane with this process holds the lease to reconcile.
    ExpectLeader(u64),
    /// Refused if the row leads, and another one does too.
    PutControlPlane(ControlPlane, Expect),
    DeleteControlPlane(String, Revision),
    /// Raises the generation to the first of a timeline, and skips the numbers of tenants and streams that earlier ones may have used.
    BeginTimeline(Timeline),
    /// Raises [`World::logged_generation`](crate::World::logged_generation).
    PutLoggedGeneration(u64),
    /// Begins or changes a recovery. `None` ends it, and deletes the recalled states.
    PutRecovery(Option<Recovery>),
    /// Replaces the state that the node has returned before. Ignored without a recovery.
    PutRecalled(Recalled),
    /// Begins a new generation of the desired states, unless the tenant is new.
    PutTenant(Tenant, Expect),
    /// Deletes a tenant. Refused while the tenant has clusters or unfinished operations.
    DeleteTenant(TenantKey, Revision),
    /// Begins a new generation.
    PutCluster(Cluster, Expect),
    /// Sets the time when keys of different slots were last used together. Keeps the revision. Ignores a cluster that does not exist.
    PutSlotsCrossed(ClusterId, WallTime),
    /// Deletes a cluster with its shards, replicas and attachments. Begins a new generation.
    DeleteCluster(ClusterId, Revision),
    /// Begins a new generation.
    PutShard(Shard, Expect),
    /// Deletes a shard. Refused while it has replicas. Begins a new generation.
    DeleteShard(ShardId, Revision),
    /// Begins a new generation. First deletes the retired replicas that this one [displaces](Replica::displaces).
    PutReplica(Replica, Expect),
    /// Begins a new generation.
    DeleteReplica(ShardId, tenure_types::NodeId, Revision),
    /// Lets a port rest that no row has had. Ignores one that rests or is in use.
    RestPort(RestingPort),
    /// Ends the rest of these ports. Ignores those that no longer rest for the same tenant.
    FreePorts(Vec<RestingPort>),
    /// Sets the times that resting ports lack, and frees those whose rest has ended by this time.
    AgePorts(WallTime),
    /// Adds a plugin version with its module, which never changes. Refused if the tenant has reached its limit of versions or bytes.
    AddPlugin(Plugin, Vec<u8>),
    /// Deletes a plugin version. Refused while it is attached to a cluster.
    DeletePlugin(PluginId),
    /// Begins a new generation. Refused if the cluster has reached its limit of plugins.
    PutAttachment(Attachment, Expect),
    /// Begins a new generation.
    DeleteAttachment(ClusterId, String, Revision),
    /// Begins a new generation.
    PutGateway(Gateway),
    PutNode(Node, Expect),
    /// Sets the policy of a node that has this revision. Begins a new generation.
    PutNodePolicy(tenure_types::NodeId, NodePolicy, Revision),
    /// Deletes a node with its report. Refused while a replica or a shard refers to it. Begins a new generation.
    DeleteNode(tenure_types::NodeId, Revision),
    /// Renews the lease of a node whose session was alive at this time. Keeps the revision. Ignores a node that does not exist.
    RenewNode(tenure_types::NodeId, WallTime),
    /// Replaces the node's previous report. Ignores a node that does not exist.
    PutReport(NodeReport),
    /// Refused if another unfinished operation holds one of its locks.
    PutOperation(Operation, Expect),
    /// Replaces the snapshotter's previous row.
    PutSnapshotter(Snapshotter),
    /// Sets the name of the object store for snapshots. Refused if another one was set before.
    PutObjectStore(String),
    /// Replaces the state of a stream's snapshots, with the list of snapshots, oldest first. Refused if the shard does not exist any more.
    PutSaved(SavedStream, Vec<Snapshot>),
    /// Sets or clears the failure of the snapshotter for a stream. Keeps the list of snapshots.
    PutSavedFailure(tenure_types::StreamId, Option<SnapshotFailure>),
    /// Schedules the removal of a stream's files from the object store. Refused if the stream has one already.
    AddRemoval(Removal),
    /// Deletes a removal that is complete.
    DeleteRemoval(tenure_types::StreamId),
    /// Refused if another authority has the same purpose and state, unless both are retired.
    PutAuthority(Authority, Expect),
    /// Refused if another key that is not revoked has the same name.
    PutIdentity(Identity, Expect),
    PutJoinToken(JoinToken, Expect),
    /// Replaces the previous row of the process.
    PutProcess(Process),
    PutApiKey(ApiKey, Expect),
    /// Revokes an API key. It stays in the list but is not accepted any more.
    RevokeApiKey(ApiKeyId, WallTime),
    /// Adds a link or a session of the console. A key keeps its newest 100 of each.
    AddSignIn(crate::SignIn),
    /// Deletes the link or the session with this hash. Conflicts if there is none, so a link works once.
    DeleteSignIn([u8; 32]),
    /// Adds a failover attempt, or sets the outcome of the one with the same id.
    PutFailover(FailoverAttempt),
    AddEvent(Event),
    /// Adds lines to the log of a cluster's plugins, and drops the oldest ones. Ignored if the cluster does not exist.
    AddPluginLog(ClusterId, Vec<PluginLogLine>),
    /// Adds an audit row, or completes the one with the same id.
    PutAudit(AuditRow),
    /// Stores the response to a request with an idempotency key. Fails if the caller already used this key.
    Remember(Remembered),
    /// Sets the total that this process of a data node has counted. Ignored if a higher one is stored.
    PutUsage(NonZeroU64, StreamUsage),
    /// Adds to the usage that sweeps have counted.
    AddUsage(StreamUsage),
    PutSweep(Sweep, Expect),
}

impl Change {
    /// Adds a write.
    #[must_use]
    pub fn with(mut self, write: Write) -> Self {
        self.writes.push(write);
        self
    }

    /// Returns whether the change begins a new generation of the desired states.
    pub fn changes_what_nodes_host(&self) -> bool {
        self.writes.iter().any(Write::changes_what_nodes_host)
    }

    /// Returns whether the change needs a backup. Others consist of history, and of reports that their senders repeat.
    pub fn needs_backup(&self) -> bool {
        !self.writes.iter().all(|write| {
            matches!(
                write,
                Write::ExpectLeader(_)
                    | Write::PutControlPlane(..)
                    | Write::DeleteControlPlane(..)
                    | Write::RenewNode(..)
                    | Write::PutReport(_)
                    | Write::PutSnapshotter(_)
                    | Write::PutProcess(_)
                    | Write::PutSaved(..)
                    | Write::PutSavedFailure(..)
                    | Write::PutFailover(_)
                    | Write::AddEvent(_)
                    | Write::AddPluginLog(..)
                    | Write::PutAudit(_)
                    | Write::PutUsage(..)
                    | Write::AddUsage(_)
                    | Write::PutSweep(..)
            )
        })
    }
}

impl From<Write> for Change {
    fn from(write: Write) -> Self {
        Self { writes: vec![write] }
    }
}

impl Write {
    /// Returns the write of a shard's row, which fails if the row has changed since it was read.
    pub fn shard(shard: Shard) -> Self {
        let expect = Expect::Revision(shard.revision);
        Self::PutShard(shard, expect)
    }

    /// Returns the write of a replica's row, which fails if the row has changed since it was read.
    pub fn replica(replica: Replica) -> Self {
        let expect = Expect::Revision(replica.revision);
        Self::PutReplica(replica, expect)
    }

    /// Returns the write of a cluster's row, which fails if the row has changed since it was read.
    pub fn cluster(cluster: Cluster) -> Self {
        let expect = Expect::Revision(cluster.revision);
        Self::PutCluster(cluster, expect)
    }

    /// Returns the write of an operation's row, which fails if the row has changed since it was read.
    pub fn operation(operation: Operation) -> Self {
        let expect = Expect::Revision(operation.revision);
        Self::PutOperation(operation, expect)
    }

    /// Returns whether the write can affect the desired state of a node.
    fn changes_what_nodes_host(&self) -> bool {
        match self {
            Self::PutTenant(_, Expect::Revision(_))
            | Self::PutCluster(..)
            | Self::DeleteCluster(..)
            | Self::PutShard(..)
            | Self::DeleteShard(..)
            | Self::PutReplica(..)
            | Self::DeleteReplica(..)
            | Self::PutAttachment(..)
            | Self::DeleteAttachment(..)
            | Self::PutNodePolicy(..)
            | Self::DeleteNode(..)
            | Self::PutGateway(_) => true,
            Self::ExpectGeneration(_)
            | Self::ExpectLeader(_)
            | Self::PutControlPlane(..)
            | Self::DeleteControlPlane(..)
            | Self::BeginTimeline(_)
            | Self::PutLoggedGeneration(_)
            | Self::PutRecovery(_)
            | Self::PutRecalled(_)
            | Self::PutTenant(_, Expect::Absent)
            | Self::PutSlotsCrossed(..)
            | Self::DeleteTenant(..)
            | Self::RestPort(_)
            | Self::FreePorts(_)
            | Self::AgePorts(_)
            | Self::AddPlugin(..)
            | Self::DeletePlugin(_)
            | Self::PutNode(..)
            | Self::RenewNode(..)
            | Self::PutReport(..)
            | Self::PutOperation(..)
            | Self::PutSnapshotter(_)
            | Self::PutProcess(_)
            | Self::PutObjectStore(_)
            | Self::PutSaved(..)
            | Self::PutSavedFailure(..)
            | Self::AddRemoval(_)
            | Self::DeleteRemoval(_)
            | Self::PutAuthority(..)
            | Self::PutIdentity(..)
            | Self::PutJoinToken(..)
            | Self::PutApiKey(..)
            | Self::RevokeApiKey(..)
            | Self::AddSignIn(_)
            | Self::DeleteSignIn(_)
            | Self::PutFailover(..)
            | Self::AddEvent(..)
            | Self::AddPluginLog(..)
            | Self::PutAudit(..)
            | Self::Remember(..)
            | Self::PutUsage(..)
            | Self::AddUsage(_)
            | Self::PutSweep(..) => false,
        }
    }
}

//! Data model of the control plane: resources and their states, and the decisions that need nothing else.
//! Consists of plain data and pure functions: the same world always gives the same plan.
//! `controlplane/store` stores the data. `controlplane/server` handles requests, acts on the decisions and provides the time.
//!
//! ```text
//!   desired (SQL) ─┐
//!                  ├─▶ World ─▶ planner ─▶ Change ─▶ store (one transaction, revisions checked)
//!   reported ──────┘
//! ```

mod access;
mod apply;
mod change;
mod cluster;
mod control_plane;
mod deleted;
mod difference;
mod failover;
mod gateway;
mod id;
mod identity;
mod name;
mod node;
mod operation;
mod placement;
mod plugin;
mod ports;
mod process;
mod quota;
mod record;
mod resharding;
mod snapshot;
mod table;
mod tenant;
mod upgrade;
mod usage;
mod world;

pub use access::{ApiKey, Role, SignIn};
pub use change::{Change, Expect, Write};
pub use cluster::{
    Beginning, Certificate, Cluster, ClusterState, Lowered, Moment, Origin, Replaces, Replica, ReplicaState, Shard,
    SlotRange,
};
pub use control_plane::{ControlPlane, Recalled, Recovery};
pub use deleted::{DeletedCluster, DeletedShard, FinalSnapshot};
pub use failover::{FailoverAttempt, FailoverOutcome, FailoverReason};
pub use gateway::{Gateway, GatewayNode, READER_SUFFIX, SharedPort, free_client_port};
pub use id::{
    ApiKeyId, AuditId, ClusterId, EventId, FailoverId, JoinTokenId, LineId, OperationId, PluginId, ShardId, TenantKey,
};
pub use identity::{Admission, Authority, AuthorityState, Identity, JoinToken, Purpose};
pub use name::{Name, NameError};
pub use node::{
    Loading, Node, NodePolicy, NodeReport, PluginSeen, PluginStanding, PortRange, Refusal, ReplicaSeen, Standing,
};
pub use operation::{Lock, Operation, OperationError, OperationState, Step, StepState};
pub use placement::{
    Allocation, Inventory, Members, NoCapacity, NodeMemory, Placed, PlacementRequest, PortNeed, complete,
    largest_shard, place, place_at, replacement, slots_of, spread,
};
pub use plugin::{
    Attachment, PLUGIN_BYTES_OF_TENANT_MAX, PLUGINS_OF_CLUSTER_MAX, Plugin, PluginLogLine, PluginVersion,
    PluginVersionError, Pushed,
};
pub use ports::{ForeignPort, PortOwner, RestingPort};
pub use process::Process;
pub use quota::{QuotaExceeded, check_ports, check_quotas, counted_spec, quota_use, removals_over_quota, stored_share};
pub use record::{AuditRow, Event, Remembered};
pub use resharding::{Lineage, Phase, Resharding, Stage, common_slots};
pub use snapshot::{ListedSnapshot, Moments, Removal, SavedPoint, SavedStream, Snapshot, SnapshotFailure, Snapshotter};
pub use table::Table;
pub use tenant::Tenant;
pub use tenure_types::size;
pub use upgrade::LeftBehind;
pub use usage::{Hour, StreamUsage, Sweep, Usage, UsageSum, oldest_usage, sweep};
pub use world::{Ahead, StreamSeen, World};

/// Number of hash slots of a cluster.
pub const SLOTS: u16 = 16_384;

/// Number of changes of a row, starting at 1. A writer names the revision that it has read, so concurrent changes are detected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(u64);

impl Revision {
    /// Revision of a new row.
    pub const FIRST: Self = Self(1);

    /// Creates the revision with this number.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Returns the number.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the next revision.
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

//! Messages between a node and a tenant: [`Order`] and [`Offer`] one way, [`Notice`] and [`MeasuredWorker`] the other.
//! Guarantees that they are plain data, which could cross a socket between two processes. The only other things in them are a socket
//! and a [`Reply`]. Leaves to [`crate::Tenant`] what a tenant does with them.
//!
//! ```text
//!   node                                              tenant
//!   Host, Configure, Remove, Stop      ──▶    ◀──     Reports, Dormant, Stuck            replicas
//!   Tick, Renewed                      ──▶    ◀──     Renew                              leases
//!   Observed                           ──▶    ◀──     Watch, PollWithin                  owners of streams
//!   Count, Loads                       ──▶    ◀──     Load, Usage, Plugin, PluginLog     figures
//!   Platform, UsersLease               ──▶    ◀──     TakeRoom, FreeRoom, ChangeUsers
//!                                             ◀──     ReadModule, Compiled               modules of plugins
//! ```

mod durations;
mod faults;
mod measured;
mod platform;
mod plugin;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::{TcpListener, TcpStream};
use std::ops::AddAssign;
use std::sync::Arc;
use std::time::Duration;

use tenure_lobby::Replayed;
use tenure_log::{Renew, RenewAnswer, StreamStatus};
use tenure_types::{BootTime, StreamId, TenantLoad};
use tenure_wire::control_v1::{UserChange, UserChanged};
use tokio::sync::oneshot;

pub use self::durations::Durations;
pub use self::faults::Faults;
pub use self::measured::{
    CommandTotals, Counters, Invalidations, Measured, MeasuredTracking, MeasuredWorker, Reason, Tallies,
};
pub use self::platform::Platform;
pub use self::plugin::{AttachedPlugin, Compiled, LogLine, PluginId, PluginState, PluginStats};
pub use self::report::{Loading, Refused, ReplicaReport};
use crate::forwarded::{Forwarded, Header};
use crate::layout::ClusterLayout;

/// Way back for one answer. Whoever waits for it also learns when this is dropped.
pub type Reply<T> = oneshot::Sender<T>;

/// Receiver of a tenant's notices. Must not wait. Dropped when all threads of the tenant have ended.
pub type Notices = Arc<dyn Fn(Notice) + Send + Sync>;

/// Order of a node to a tenant.
#[derive(Debug)]
pub enum Order {
    /// Starts a replica.
    Host(NewReplica),
    /// Changes a cluster. Once this is delivered, no request runs with an earlier configuration.
    Configure(Cluster),
    /// Stops a replica. [`NewReplica::ended`] closes when that is complete.
    Remove(StreamId),
    /// Stops all replicas.
    Stop,
    /// Requests [`Notice::Renew`], and [`Notice::Stuck`] if that has changed. Sent six times in a lease length.
    Tick,
    /// Answer of the log to a renewal, with the time from its [`Notice::Renew`].
    Renewed(BootTime, RenewAnswer),
    /// News of the streams that the tenant [watches](Notice::Watch).
    Observed(Vec<Observed>),
    /// Replaces the facts about the platform.
    Platform(Arc<Platform>),
    /// Replaces the term of the node's lease on its users.
    UsersLease(LeaseTerm),
    /// Replaces the loads of the tenant on the other nodes.
    Loads(Vec<TenantLoad>),
    /// Requests figures. They are sent before the order returns, and need no worker.
    Count(Figures),
}

/// Notice of a tenant to its node.
#[derive(Debug)]
pub enum Notice {
    /// Reports of the replicas of one worker.
    Reports {
        /// Current reports.
        reports: Vec<ReplicaReport>,
        /// Streams whose replicas it no longer has.
        gone: Vec<StreamId>,
    },
    /// Last report of a replica that is about to end as [`Unused`].
    Dormant(ReplicaReport),
    /// Streams of all replicas whose workers don't answer.
    Stuck(BTreeSet<StreamId>),
    /// Requests renewals. The leases count from this time, which the tenant has read before.
    Renew(BootTime, Vec<Renew>),
    /// Replaces the watched streams. `true`: the tenant has a replica of the stream here.
    Watch(BTreeMap<StreamId, bool>),
    /// Requests the status of a watched stream within this time, even if nothing changes.
    PollWithin(StreamId, Duration),
    /// Requests the reserved memory of a replica that wakes. The answer is whether it fits.
    TakeRoom(StreamId, Reply<bool>),
    /// Frees the reserved memory of a replica that has fallen asleep.
    FreeRoom(StreamId),
    /// Requests a change of users from the control plane.
    ChangeUsers(UserChange, Reply<Result<UserChanged, ChangeError>>),
    /// Load of the tenant on this node.
    Load(TenantLoad),
    /// Usage since the last such notice. Also sent when the tenant ends.
    Usage(Vec<(StreamId, Amounts)>),
    /// Requests the module of a plugin. `None` if the node can't read it now, or still reads another one for the tenant.
    ReadModule(PluginId, Reply<Option<Vec<u8>>>),
    /// Result of compiling a plugin. After a success, every further request finds the plugin.
    Compiled(PluginId, Compiled),
    /// State of a plugin. Also sent when the tenant drops the plugin.
    Plugin(PluginId, PluginState),
    /// Line in the log of a plugin.
    PluginLog(PluginId, LogLine),
}

/// Figures that a node can request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Figures {
    /// [`Notice::Load`].
    Load,
    /// [`Notice::Usage`], unless there is too little.
    Usage,
    /// [`Notice::Plugin`] for each plugin.
    Plugins,
}

/// Configuration of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    /// Layout without its plugins: connections keep it for longer than a plugin is attached.
    pub layout: Arc<ClusterLayout>,
    /// Plugins that are attached, after those that they replace. Of the compiled ones with a name, and of the policies, the last one counts.
    pub plugins: Vec<AttachedPlugin>,
}

/// Replica to be started. The tenant must have no other one of the stream.
#[derive(Debug)]
pub struct NewReplica {
    /// Stream of a shard of the cluster.
    pub stream: StreamId,
    /// Current configuration of the cluster.
    pub cluster: Cluster,
    /// Bound port. `None` if all clients come by an [`Offer`].
    pub listener: Option<Arc<TcpListener>>,
    /// Whether the node knows that the shard sleeps.
    pub is_resting: bool,
    /// Answered or closed when the replica has ended.
    pub ended: Reply<Unused>,
}

/// Result of a replica that has become dormant. The node restarts it on demand, and repeats the offers that it missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unused;

/// Client that has come to a port of the node. A replica that accepts it gets its socket as [`Handed`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Offer {
    /// Stream of the replica.
    pub stream: StreamId,
    /// Header of a forwarding node. `None` for a client that has come by itself.
    pub header: Option<Header>,
    /// Addresses of the socket.
    pub addresses: Forwarded,
}

/// Reason why an [`Offer`] was not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Declined {
    /// The client belongs elsewhere, or the replica takes none at present.
    Refused,
    /// The replica has [ended](NewReplica::ended).
    Ended,
}

/// Connection of an accepted client.
#[derive(Debug)]
pub struct Handed {
    /// Socket, with the bytes that the node has read from it.
    pub socket: Replayed<TcpStream>,
    /// Dropped when the connection has ended.
    pub is_open: Reply<Infallible>,
}

/// Status of a stream, as reported by the leader of its log group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Observed {
    /// Stream id.
    pub stream: StreamId,
    /// Answer of the leader.
    pub status: StreamStatus,
    /// Time before the query was sent.
    pub asked_at: BootTime,
}

/// Term of a node's lease on its users.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseTerm {
    /// End of the lease.
    pub end: BootTime,
    /// Whether the node has given up waiting for a renewal.
    pub is_lost: bool,
}

/// Usage of a stream between two collections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Amounts {
    /// Share of the processor time of its thread.
    pub processor: Duration,
    /// Number of requests.
    pub requests: u64,
    /// Bytes from clients.
    pub input_bytes: u64,
    /// Bytes to clients.
    pub output_bytes: u64,
    /// Bytes of the effects of requests.
    pub log_bytes: u64,
    /// Memory limit multiplied by the time awake, if the cluster can sleep.
    pub memory_byte_hours: u64,
}

impl AddAssign for Amounts {
    fn add_assign(&mut self, other: Self) {
        self.processor = self.processor.saturating_add(other.processor);
        for (own, other) in [
            (&mut self.requests, other.requests),
            (&mut self.input_bytes, other.input_bytes),
            (&mut self.output_bytes, other.output_bytes),
            (&mut self.log_bytes, other.log_bytes),
            (&mut self.memory_byte_hours, other.memory_byte_hours),
        ] {
            *own = own.saturating_add(other);
        }
    }
}

/// Error of a change of users. Its text is sent to the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The change is invalid.
    #[error("ERR {reason}")]
    Refused {
        /// Reason of the control plane.
        reason: String,
    },
    /// The change was not sent.
    #[error(
        "TRYAGAIN users can't be changed while this node has no connection to the control plane. Nothing was changed"
    )]
    NoSession,
    /// The change may have been made.
    #[error("TRYAGAIN the change of users is not confirmed: {reason}")]
    Unconfirmed {
        /// Reason why there is no answer.
        reason: String,
    },
}

//! Messages between a node and the process of a tenant: [`Order`] one way, [`Notice`] and [`LogCall`] the other.
//! They are all that the two share. The only things in them that aren't plain data are a [`Passed`] socket and a [`Reply`]. The node trusts
//! none that it gets. Leaves to [`crate::run`] what a tenant does with them.
//!
//! ```text
//!   node                                              tenant
//!   Start, Host, Configure, Remove, Stop  ──▶    ◀──  Reports, Dormant, Stuck             replicas
//!   Offer                                 ──▶    ◀──  Sign, LoggedIn                      clients
//!   Tick                                  ──▶    ◀──  Renew                               leases, and the sign of life
//!   Observed                              ──▶    ◀──  Watch, PollWithin                   owners of streams
//!   Measure, Loads                        ──▶    ◀──  Load, Usage, Plugin, PluginLog      figures
//!   Platform                              ──▶    ◀──  TakeRoom, FreeRoom, ChangeUsers
//!                                                ◀──  ReadModule, Compiled                modules of plugins
//!                                                ◀──  Tail, ReadSnapshot, StartCompiler   each is answered with a socket
//!                                                ◀──  Connect                             so is this, to another replica
//!                                                ◀──  LogCall                             on a channel of each worker
//! ```

mod durations;
mod faults;
mod log_call;
mod measured;
mod platform;
mod plugin;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, TcpStream};
use std::ops::AddAssign;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
pub use tenure_channel::{Answer, Passed, Reply, reply};
use tenure_log::{Renew, RenewAnswer, StreamStatus};
use tenure_types::{Address, BootTime, Lsn, NodeId, StreamId, TenantId, TenantLoad, WallTime};
use tenure_wire::control_v1::{UserChange, UserChanged};

pub use self::durations::Durations;
pub use self::faults::Faults;
pub use self::log_call::{LogCall, Tailed};
pub(crate) use self::measured::{CODES_MAX, COMMANDS_MAX};
pub use self::measured::{
    CommandTotals, Counters, Invalidations, Measured, MeasuredTracking, MeasuredWorker, Reason, Tallies,
};
pub use self::platform::{Jumps, Platform, Settings};
pub use self::plugin::{AttachedPlugin, Compiled, LogLine, PluginId, PluginState, PluginStats};
pub use self::report::{Loading, Refused, ReplicaReport};
use crate::forwarded::{Forwarded, Header};
use crate::layout::ClusterLayout;

/// Receiver of a tenant's notices. Must not wait.
pub(crate) type Notices = Arc<dyn Fn(Notice) + Send + Sync>;

/// Order of a node to a tenant.
#[derive(Debug, Serialize, Deserialize)]
pub enum Order {
    /// First order of a process.
    Start(Box<Start>),
    /// Starts a replica.
    Host(NewReplica),
    /// Changes a cluster. Once the tenant has taken this, no request runs with an earlier configuration. Then it answers.
    Configure(Cluster, Reply<()>),
    /// Stops a replica. [`NewReplica::ended`] closes when that is complete.
    Remove(StreamId),
    /// Stops all replicas. The node ends the process when it has none.
    Stop,
    /// Offers a client to a replica. One that accepts it answers with the way for its socket.
    Offer(Offer, Reply<Reply<Handed>>),
    /// Requests [`Notice::Renew`], and all figures that have changed. Sent six times in a lease length.
    Tick(Tick),
    /// News of the streams that the tenant [watches](Notice::Watch).
    Observed(Vec<Observed>),
    /// Replaces the facts about the platform.
    Platform(Arc<Platform>),
    /// Replaces the loads of the tenant on the other nodes.
    Loads(Vec<TenantLoad>),
    /// Requests the measurements of all workers. Takes a second at most.
    Measure(Reply<Vec<MeasuredWorker>>),
}

/// Notice of a tenant to its node.
#[derive(Debug, Serialize, Deserialize)]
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
    /// Requests the signature of a handshake. Each [`Order::Offer`] allows one.
    Sign(Handshake, Reply<Vec<u8>>),
    /// Requests a connection to the replica of one of its streams at this address. The error is a reason.
    Connect(StreamId, Address, Reply<Result<Linked, String>>),
    /// First login of a client or of another replica.
    LoggedIn,
    /// Replaces the epochs that the node renews at its next ticks. Answers each [`Order::Tick`].
    Renew(Vec<Renewal>),
    /// Replaces the watched streams. `true`: the tenant has a replica of the stream here.
    Watch(BTreeMap<StreamId, bool>),
    /// Requests the status of a watched stream within this time, even if nothing changes.
    PollWithin(StreamId, Duration),
    /// Requests a channel on which the node sends the records from this position on, as [`Tailed`].
    Tail(StreamId, Lsn, Reply<Passed<UnixStream>>),
    /// Requests a socket on which the node sends the newest snapshot.
    ReadSnapshot(StreamId, Reply<Passed<UnixStream>>),
    /// Requests a process that compiles scripts, with at most this many bytes of memory.
    StartCompiler(u64, Reply<Result<StartedCompiler, String>>),
    /// Result of compiling a script, for metrics.
    ScriptCompiled(Compilation),
    /// Requests the reserved memory of a replica that wakes. The answer is whether it fits.
    TakeRoom(StreamId, Reply<bool>),
    /// Frees the reserved memory of a replica that has fallen asleep.
    FreeRoom(StreamId),
    /// Requests a change of users from the control plane.
    ChangeUsers(Protobuf<UserChange>, Reply<Result<Protobuf<UserChanged>, ChangeError>>),
    /// Load of the tenant on this node.
    Load(TenantLoad),
    /// Usage since the last such notice. Also sent before a replica ends.
    Usage(Vec<(StreamId, Amounts)>),
    /// Requests the module of a plugin. `None` if the node can't read it now, or still reads another one for the tenant.
    ReadModule(PluginId, Reply<Option<Vec<u8>>>),
    /// Result of compiling a plugin. After a success, every further request finds the plugin.
    Compiled(PluginId, Compiled),
    /// State of a plugin. Also sent before the last replica of its cluster ends.
    Plugin(PluginId, PluginState),
    /// Line in the log of a plugin.
    PluginLog(PluginId, LogLine),
    /// Number of lines that a plugin has printed beyond those that are sent between two ticks, and the time of the last one.
    LinesDropped(PluginId, u64, WallTime),
}

/// Message of `api/wire` within one of these.
#[derive(Debug, Serialize, Deserialize)]
pub struct Protobuf<M: prost::Message + Default>(#[serde(with = "crate::encodings::protobuf")] pub M);

/// Facts that a process needs before anything else.
#[derive(Debug, Serialize, Deserialize)]
pub struct Start {
    /// Tenant that it serves.
    pub tenant: TenantId,
    /// Settings of the node.
    pub settings: Settings,
    /// Random seed for incarnations and samples.
    pub seed: u64,
    /// Jumps of the clocks that the node has seen.
    pub jumps: Jumps,
    /// Memory that its replicas may load beyond their limits, all together.
    pub excess_bytes_max: u64,
    /// Channel for the [`LogCall`]s of each worker.
    pub logs: Vec<Passed<UnixStream>>,
}

/// Connection to another replica.
#[derive(Debug, Serialize, Deserialize)]
pub struct Linked {
    /// Its socket.
    pub socket: Passed<TcpStream>,
    /// Dropping this lets the node end the connection. Until then it counts for the tenant.
    pub is_open: Reply<()>,
}

/// Part of a TLS handshake that a server signs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Handshake {
    /// Key, by [`ClusterKey::id_of`](crate::ClusterKey::id_of).
    pub key: [u8; 32],
    /// Number of the scheme in TLS.
    pub scheme: u16,
    /// Bytes to sign.
    pub message: Vec<u8>,
}

/// Epoch that a tenant owns.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Renewal {
    /// Request that renews it.
    pub renew: Renew,
    /// End of its lease. `None` before the start.
    pub lease_end: Option<BootTime>,
    /// Whether its wait-out is over. Only then may the node release it, once the process is gone.
    pub has_waited: bool,
}

/// All that a node tells a tenant regularly. It is one message, because each one wakes the process.
#[derive(Debug, Serialize, Deserialize)]
pub struct Tick {
    /// Answers of the log to renewals, each with a time before the node sent it. The lease counts from then.
    pub renewed: Vec<(BootTime, RenewAnswer)>,
    /// Term of the node's lease on its users. It holds for the users of all earlier orders.
    pub users_lease: LeaseTerm,
}

/// Process that compiles scripts.
#[derive(Debug, Serialize, Deserialize)]
pub struct StartedCompiler {
    /// Socket that it serves.
    pub socket: Passed<UnixStream>,
    /// Limit of its memory.
    pub memory_bytes: u64,
    /// Dropping this ends the process. So does an answer, which gets its status as `wait` has it.
    pub end: Reply<Reply<i32>>,
}

/// Result of compiling a script.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants of `CompileError` describe them")]
pub enum Compilation {
    Compiled,
    Invalid,
    TooComplex,
    Timeout,
    Unavailable,
}

/// Configuration of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// Layout without its plugins: connections keep it for longer than a plugin is attached.
    pub layout: Arc<ClusterLayout>,
    /// Plugins that are attached, after those that they replace. Of the compiled ones with a name, and of the policies, the last one counts.
    pub plugins: Vec<AttachedPlugin>,
}

/// Replica to be started. The tenant must have no other one of the stream.
#[derive(Debug, Serialize, Deserialize)]
pub struct NewReplica {
    /// Stream of a shard of the cluster.
    pub stream: StreamId,
    /// Current configuration of the cluster.
    pub cluster: Cluster,
    /// Whether the node knows that the shard sleeps.
    pub is_resting: bool,
    /// Answered or closed when the replica has ended.
    pub ended: Reply<Unused>,
}

/// Result of a replica that has become dormant. The node restarts it on demand, and repeats the offers that it missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unused;

/// Client that has come to a port of the node. A replica that accepts it gets its socket as [`Handed`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// Stream of the replica.
    pub stream: StreamId,
    /// Header of a forwarding node. `None` for a client that has come by itself.
    pub header: Option<Header>,
    /// Sender of the header, if it has proven to be a data node. Only then is the header believed.
    pub sender: Option<NodeId>,
    /// Addresses of the socket.
    pub addresses: Forwarded,
}

impl Offer {
    /// Returns the source address of the client.
    pub fn source(&self) -> IpAddr {
        let believed = self.sender.and(self.header).and_then(|header| header.forwarded);
        believed.unwrap_or(self.addresses).client.ip()
    }
}

/// Connection of an accepted client.
#[derive(Debug, Serialize, Deserialize)]
pub struct Handed {
    /// Socket of the client.
    pub socket: Passed<TcpStream>,
    /// Bytes that the node has read from it.
    pub received: Vec<u8>,
    /// Seat in the node's lobby. Dropped at the login, and closed if the client is evicted before.
    pub seat: Reply<()>,
    /// Dropped when the connection has ended. Only for a client that has come to this node's own gateway, and so has no other node in between.
    pub is_open: Option<Reply<()>>,
    /// Dropped when the socket is closed, after it has lingered. The node then shuts it down, or resets it if this is answered.
    /// Until then it counts for the tenant.
    pub is_held: Reply<()>,
}

/// Status of a stream, as reported by the leader of its log group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observed {
    /// Stream id.
    pub stream: StreamId,
    /// Answer of the leader.
    pub status: StreamStatus,
    /// Time before the query was sent.
    pub asked_at: BootTime,
}

/// Term of a node's lease on its users.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseTerm {
    /// End of the lease.
    pub end: BootTime,
    /// Whether the node has given up waiting for a renewal.
    pub is_lost: bool,
}

/// Usage of a stream between two collections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Amounts {
    /// Share of the processor time of its process.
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
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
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

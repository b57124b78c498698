//! Status of the log itself.

use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::time::Duration;

use tenure_log_protocol::Description;
use tenure_types::{GroupId, NodeId};

use crate::Unknown;

/// Round trip to a log node above which it is reported as too far away: the supported 300 ms, and room for jitter.
pub const ROUND_TRIP_MAX: Duration = Duration::from_millis(400);

/// Status of a stream, as reported by the leader of its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct StreamStatus {
    /// Replicated state.
    pub description: Description,
    /// Time since the last sign of life of the owner: its last Append or Renew under a valid lease, its release, its
    /// fence, or the start of the leadership, whichever came last. Never overstated.
    pub last_request_age: Duration,
    /// Payload size of the records that are not trimmed, in bytes.
    pub retained_bytes: u64,
    /// Whether the tenant gets no more credit soon unless records are trimmed.
    pub short_of_room: bool,
}

/// Status of a log quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogStatus {
    /// Status of each group.
    pub groups: Vec<GroupStatus>,
    /// Voters of all groups. Empty for an in-memory log.
    pub members: Vec<LogMember>,
    /// Highest number that a member has ever had. A node up to it that is no member was removed. `None` for an in-memory log.
    pub newest_member: Option<NodeId>,
}

/// Log node that is a voter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogMember {
    /// Node id.
    pub node: NodeId,
    /// `host:port` at which other processes reach the node.
    pub address: String,
    /// Last announcement of the node, or `None` if the answering node has received none since its own start.
    pub announced: Option<Announced>,
}

/// Properties that a log node announces to the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Announced {
    /// Availability zone. May be empty.
    pub zone: String,
    /// Address of the Prometheus endpoint, or `None` without one. An unspecified IP stands for all addresses of the node.
    pub metrics: Option<SocketAddr>,
}

/// Status of a group, as one node sees it. Its parts may be from different moments, so no promise may depend on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupStatus {
    /// Group id.
    pub group: GroupId,
    /// Leader, or `None` if it is unknown.
    pub leader: Option<NodeId>,
    /// Voters of the group.
    pub voters: Vec<NodeId>,
    /// Number of committed log entries.
    pub committed: u64,
    /// Voters that have not answered the reporting node recently.
    pub silent: Vec<NodeId>,
    /// Voters that answer, and whose disks are full.
    pub full: Vec<NodeId>,
    /// Other voters that answer, but have not synced what was committed ten seconds ago.
    pub behind: Vec<NodeId>,
    /// Round-trip times from the reporting node to the other members that answer it.
    pub round_trips: BTreeMap<NodeId, Duration>,
}

impl GroupStatus {
    /// Whether full disks leave the group without a majority that can write.
    pub fn are_disks_full(&self) -> bool {
        !self.full.is_empty() && 2 * (self.full.len() + self.silent.len()) >= self.voters.len()
    }
}

/// Progress of a disk check on one log node since its last report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskReport {
    /// Node id.
    pub node: NodeId,
    /// Number of bytes read.
    pub read_bytes: u64,
    /// Description of each damaged location. Truncated to the first ones if there are very many.
    pub damage: Vec<String>,
    /// Total number of damaged locations.
    pub damaged: u64,
    /// Description of each location that couldn't be read. Truncated to the first ones if there are very many.
    pub unread: Vec<String>,
    /// `None` while the check continues. Otherwise this is the last report, and [`Unknown`] is the reason if the check is incomplete.
    pub end: Option<Result<(), Unknown>>,
}

impl DiskReport {
    /// Creates an empty report.
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            read_bytes: 0,
            damage: Vec::new(),
            damaged: 0,
            unread: Vec::new(),
            end: None,
        }
    }
}

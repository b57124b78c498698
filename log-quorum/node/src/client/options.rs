//! Options of the client: timeouts, limits and location.

use std::sync::Arc;
use std::time::Duration;

/// Options of a [`QuorumLog`](super::QuorumLog).
#[derive(Debug, Clone)]
pub struct ClientOptions {
    /// Timeout of a call, after which its outcome is unknown. Until then every call except an append is repeated
    /// unchanged if a node could not judge it, and appends wait for a connection. A node that leaves any call
    /// unanswered for this time is abandoned. Up to 12 times longer while large appends are in flight to a node that still leads.
    /// Default 5 s: longer than an election plus a round trip. Since 0.1.
    pub call_deadline: Duration,
    /// Timeout of a renewal. Default 1 s: an owner renews several times in that time, and a lease of the fast profile
    /// is nearly over. Since 0.1.
    pub renew_deadline: Duration,
    /// Maximum time between the submission and the sending of an append or renewal that claims a live lease for its
    /// sender. Default 200 ms, a sixth of the fast profile's lease: requests that waited in a queue must not make an
    /// owner look alive that cannot reach the log. Since 0.1.
    pub lease_claim_max: Duration,
    /// Maximum number of pending appends per group, and the same number of other calls. Further calls are answered with
    /// `Busy`. Default 16,384, the limit of a log node per caller. Since 0.1.
    pub queued_calls_max: usize,
    /// Target size of a message in bytes. A larger call gets a message of its own. Default 1 MiB. Since 0.1.
    pub message_bytes_max: usize,
    /// Whether to use log nodes that joined the quorum and are not in the client's list. Default true. Set to false to
    /// query specific nodes. Since 0.1.
    pub learns_nodes: bool,
    /// Availability zone of the shard owner that renews its leases with this client. Leadership of a log group moves to
    /// the zone of most of its primaries. At most [`ZONE_BYTES_MAX`](crate::ZONE_BYTES_MAX) bytes; otherwise renewals
    /// are rejected. Default empty: unknown. Since 0.1.
    pub zone: Arc<str>,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            call_deadline: Duration::from_secs(5),
            renew_deadline: Duration::from_secs(1),
            lease_claim_max: Duration::from_millis(200),
            queued_calls_max: 16_384,
            message_bytes_max: 1 << 20,
            learns_nodes: true,
            zone: Arc::default(),
        }
    }
}

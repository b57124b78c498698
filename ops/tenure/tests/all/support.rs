//! Shared parts of the tests: platforms of real processes, their clients, and faults of disks and networks.
//! Everything that a test starts here ends when its value is dropped.

pub(crate) mod control_plane;
pub(crate) mod fixed_cluster;
pub(crate) mod log_client;
pub(crate) mod mounted;
pub(crate) mod nodes_service;
pub(crate) mod platform;
pub(crate) mod power_loss_disks;
pub(crate) mod quorum;
pub(crate) mod redis_server;
#[path = "../../../../dataplane/snapshots/src/tests/s3/server.rs"]
pub(crate) mod s3_server;
pub(crate) mod scenario;
pub(crate) mod scripted;
pub(crate) mod shard;
pub(crate) mod slow_syncs;
pub(crate) mod small_disk;
pub(crate) mod wait;
pub(crate) mod write_history;

/// Size of log segments in tests. A log node fills several segments with zeros when it starts. With the default size, the start of one
/// test would delay the syncs of the others.
const SEGMENT_BYTES: u64 = 8 << 20;

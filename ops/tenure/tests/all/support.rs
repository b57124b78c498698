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
pub(crate) mod server;
pub(crate) mod shard;
pub(crate) mod slow_syncs;
pub(crate) mod small_disk;
pub(crate) mod wait;
pub(crate) mod write_history;

use std::io::{self, Write};
use std::path::Path;
use std::{env, fs};

/// Size of log segments in tests. A log node fills several segments with zeros when it starts. With the default size, the start of one
/// test would delay the syncs of the others.
const SEGMENT_BYTES: u64 = 8 << 20;

/// Reports that a test is not run because this machine lacks something, and returns `None`. With `CI=true`, the test fails.
pub(crate) fn skip<T>(reason: &str) -> Option<T> {
    assert!(!env::var("CI").is_ok_and(|ci| ci == "true"), "{reason}");
    // `eprintln!` would not be shown for a test that passes.
    let _ = writeln!(io::stderr(), "not run: {reason}");
    None
}

/// Copies the output of each process that has its folder in `from`.
fn save_outputs(from: &Path, to: &Path) {
    println!("the output of the processes is in {}", to.display());
    let _ = fs::create_dir_all(to);
    for node in fs::read_dir(from).into_iter().flatten().flatten() {
        let file = format!("{}.log", node.file_name().display());
        let _ = fs::copy(node.path().join("output.log"), to.join(file));
    }
}

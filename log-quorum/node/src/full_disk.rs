//! Disks that are full before the log has reached its cap, because they are small or other programs have filled them.
//! A disk counts as full while the journal still has a prepared segment. That is for the writes in flight, for elections, fences and trims.
//! Without a majority of other disks a group takes no writes, and its leader goes on renewing leases. With one, a leader whose disk is
//! full hands the group over.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tenure_log_storage::{Disk, Usage};
use tenure_types::NodeId;
use tokio::time::sleep;
use tracing::{error, info, warn};

use crate::disk_budget::DiskBudget;
use crate::group::Group;
use crate::hand_over::hand_over_to;
use crate::raft::log_store::ColdReads;

/// Interval between checks. In this time a disk writes only a part of a segment.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Number of successive checks before a group is handed over. By then it is known if the other disks have filled up at the same time.
const HAND_OVER_CHECKS: u32 = 4;

/// Notes in the budget whether the disk of this node is full. Never returns.
pub(crate) async fn watch_disk(disk: Arc<dyn Disk>, budget: Arc<DiskBudget>, segment_bytes: u64, reads: ColdReads) {
    loop {
        let disk = Arc::clone(&disk);
        let available_bytes = reads.run(move || disk.available_bytes()).await.ok().flatten();
        let is_full = is_full(budget.usage(), available_bytes, segment_bytes);
        match (budget.is_disk_full.swap(is_full, Ordering::Relaxed), is_full) {
            (false, true) => error!(available_bytes, segment_bytes, "the disk is full: free some space"),
            (true, false) => info!(available_bytes, "the disk has space again"),
            (false, false) | (true, true) => {}
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Lets a group refuse writes, or hands it over, as the disks of its voters require. Never returns.
pub(crate) async fn avoid_full_disks(group: Group) {
    let mut checks = 0;
    loop {
        let status = group.check_disks();
        let should_move = group.is_leader() && group.is_disk_full() && !status.are_disks_full();
        checks = if should_move { checks + 1 } else { 0 };
        if checks > HAND_OVER_CHECKS {
            checks = 0;
            warn!(group = %group.id(), "the journal has no disk space; handing over the group");
            hand_over_to(&group, |node| group.health().problem_of(NodeId::new(node)).is_none()).await;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Whether the journal can't get another segment, and has no whole one to spare.
fn is_full(usage: Usage, available_bytes: Option<u64>, segment_bytes: u64) -> bool {
    // A file needs a little more than its length.
    let lacks_space = available_bytes.is_some_and(|bytes| bytes < segment_bytes + segment_bytes / 16);
    usage.stalled || lacks_space && usage.writable_bytes < 2 * segment_bytes
}

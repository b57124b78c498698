//! Transfer of leadership to other voters: when this node stops, or on request. openraft runs the election.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;

use crate::group::Group;

/// Time to wait for another leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Transfers the leadership of all groups to other voters, concurrently, before this node stops. So the others need not detect its loss.
pub(crate) async fn hand_over(groups: &[Group]) {
    // After a failed transfer, openraft would campaign again, and might win just before the end.
    groups
        .iter()
        .for_each(|group| group.raft().runtime_config().elect(false));
    futures::future::join_all(groups.iter().map(|group| hand_over_to(group, |_| true))).await;
}

/// Transfers the leadership of one group to a voter that `may_lead` accepts, if this node leads it.
pub(crate) async fn hand_over_to(group: &Group, may_lead: impl Fn(u64) -> bool) {
    let metrics = group.raft().metrics().borrow_watched().clone();
    let (true, Some(replication)) = (metrics.state.is_leader(), &metrics.replication) else {
        return;
    };
    // The voter with the longest log can take over soonest.
    let voters: Vec<u64> = metrics.membership_config.voter_ids().collect();
    let others = replication
        .iter()
        .filter(|(node, _)| **node != metrics.id && voters.contains(node) && may_lead(**node));
    let Some((next, _)) = others.max_by_key(|(_, matching)| matching.map(|log_id| log_id.index)) else {
        return;
    };
    if group.raft().trigger().transfer_leader(*next).await.is_ok() {
        let moved = group.raft().wait(Some(TRANSFER_TIMEOUT));
        // If the transfer fails, the other voters detect the loss of this node.
        let _ = moved
            .metrics(|metrics| !metrics.state.is_leader(), "leadership moves")
            .await;
    }
}

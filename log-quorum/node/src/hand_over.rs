//! Transfer of leadership to other voters: when this node stops, while its journal has no disk space, or on request.
//! A node without disk space hands a group over only if the other voters can lead it without this node's disk. So while
//! all disks are full nothing moves, and the leader goes on renewing leases. openraft runs the election.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use tenure_log_storage::Wal;

use crate::group::Group;

/// Time to wait for another leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Number of successive checks without disk space before leadership is handed over. The journal is then unlikely to get
/// space: it uses at once whatever it frees.
const STALLED_CHECKS: u32 = 4;
/// Interval between checks of the journal.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Transfers the leadership of all groups to other voters, concurrently, before this node stops. So the others need not detect its loss.
pub(crate) async fn hand_over(groups: &[Group]) {
    // After a failed transfer, openraft would campaign again, and might win just before the end.
    groups
        .iter()
        .for_each(|group| group.raft().runtime_config().elect(false));
    futures::future::join_all(groups.iter().map(hand_over_group)).await;
}

/// Transfers leadership away when the journal has had no disk space for a second. A leader without space grants no
/// credit, so nobody could write although the other voters have space.
pub(crate) async fn hand_over_when_stalled(wal: Wal, groups: Arc<Vec<Group>>) {
    let mut stalled_checks = 0;
    loop {
        // Read before the pause, so that the other voters had time to write these entries.
        let ends: Vec<_> = groups.iter().map(end_of).collect();
        tokio::time::sleep(CHECK_INTERVAL).await;
        stalled_checks = if wal.usage().stalled { stalled_checks + 1 } else { 0 };
        if stalled_checks < STALLED_CHECKS {
            continue;
        }
        stalled_checks = 0;
        // An idle group shows nothing about the other disks. If all of them are full, the group could move to a voter
        // that cannot lead.
        if !groups.iter().any(others_have_space) {
            continue;
        }
        for (group, end) in groups.iter().zip(&ends) {
            if can_hand_over(group, *end) {
                tracing::warn!(group = %group.id(), "the journal has no disk space; handing over the group");
                hand_over_group(group).await;
            }
        }
    }
}

async fn hand_over_group(group: &Group) {
    hand_over_to(group, |_| true).await;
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

/// Returns the index of the last entry in the group's log.
fn end_of(group: &Group) -> Option<u64> {
    group.raft().metrics().borrow_watched().last_log_index
}

/// Whether this node leads the group and a majority of the voters, without this node, has all entries up to `end`.
fn can_hand_over(group: &Group, end: Option<u64>) -> bool {
    Progress::of(group).is_some_and(|progress| progress.is_majority_without_leader(end))
}

/// Whether a majority of the other voters has written entries that this node, the leader, could not write.
fn others_have_space(group: &Group) -> bool {
    Progress::of(group).is_some_and(|progress| {
        let here = progress.durable.get(&progress.leader).copied().flatten();
        progress.is_majority_without_leader(Some(here.map_or(0, |here| here + 1)))
    })
}

/// Durable log index of each voter of a group.
struct Progress {
    leader: u64,
    voters: Vec<u64>,
    durable: BTreeMap<u64, Option<u64>>,
}

impl Progress {
    /// Reads the progress of a group. Returns `None` if this node is not the leader.
    fn of(group: &Group) -> Option<Self> {
        let metrics = group.raft().metrics().borrow_watched().clone();
        let replication = metrics.replication.as_ref().filter(|_| metrics.state.is_leader())?;
        let durable = replication
            .iter()
            .map(|(node, matching)| (*node, matching.map(|log_id| log_id.index)));
        Some(Self {
            leader: metrics.id,
            voters: metrics.membership_config.voter_ids().collect(),
            durable: durable.collect(),
        })
    }

    /// Whether the voters that have synced everything up to `end`, without the leader, are a majority. Only then can
    /// they elect one of them and commit its entries. A voter whose disk is also full lacks the last entries.
    fn is_majority_without_leader(&self, end: Option<u64>) -> bool {
        let has_all = |voter: &u64| self.durable.get(voter).is_some_and(|durable| *durable >= end);
        let have_all = self
            .voters
            .iter()
            .filter(|voter| **voter != self.leader && has_all(voter));
        have_all.count() > self.voters.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_handed_over_only_if_a_majority_of_the_others_has_its_whole_log() {
        let cases: [(&[u64], [u64; 4], bool); 6] = [
            (&[1, 2, 3], [0, 9, 9, 0], true),
            (&[1, 2, 3], [9, 9, 8, 0], false),
            (&[1, 2, 3], [9, 8, 8, 9], false),
            (&[1, 2, 3, 4], [0, 9, 9, 9], true),
            (&[1, 2], [0, 9, 9, 9], false),
            (&[1], [9, 9, 9, 9], false),
        ];
        for (voters, durable, handed_over) in cases {
            let progress = Progress {
                leader: 1,
                voters: voters.to_vec(),
                durable: (1..).zip(durable.map(Some)).collect(),
            };
            let decided = progress.is_majority_without_leader(Some(9));
            assert_eq!(decided, handed_over, "{voters:?} {durable:?}");
        }
    }
}

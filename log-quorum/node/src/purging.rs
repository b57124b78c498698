//! Purging of journal entries, and the schedule of the group snapshots that replace them.
//! An entry is purged only after a snapshot on this disk covers it. Copying records into snapshots writes at most half
//! as many bytes as it frees, except when credit would otherwise end: it never ends while at least half of the journal,
//! and more than the floor, could be purged. Snapshots are made one at a time. Neither an idle group nor a slow voter
//! keeps the segments, which all groups share. Each node decides for itself.

use std::sync::Arc;
use std::time::Duration;

use crate::disk_budget::DiskBudget;
use crate::group::Group;

/// Interval between checks of the journal. In this time a disk writes only a part of a segment.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Timeout after which openraft is asked again for a snapshot that it may not have started.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause after a failed snapshot, so that a full disk is not filled again at once.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Limits for purging the journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PurgeLimits {
    /// Minimum number of bytes that a snapshot must free.
    pub floor_bytes: u64,
    /// Newest bytes of the journal, retained for voters that were briefly away.
    pub tail_bytes: u64,
}

/// Progress of a group on this node, as log indexes.
#[derive(Debug, Clone, Copy)]
struct GroupProgress {
    /// First entry in the journal.
    first: Option<u64>,
    /// Last entry before the retained tail. Purging up to it frees the segments before the tail.
    last_before_tail: Option<u64>,
    /// Last entry that is old enough for a snapshot that covers it to free enough bytes.
    due: Option<u64>,
    /// Last applied entry.
    applied: Option<u64>,
    /// Last entry covered by the group's snapshot.
    covered: Option<u64>,
    /// Last entry that openraft knows to be covered by a snapshot. It ignores requests to purge later ones.
    droppable: Option<u64>,
    /// Last entry that openraft was asked to purge.
    requested: Option<u64>,
    /// Whether this node leads the group.
    is_leader: bool,
    /// Whether the group's snapshot is being sent to a voter.
    is_sending: bool,
    /// Whether the journal is too long to retain entries for a slow voter.
    is_long: bool,
}

impl PurgeLimits {
    /// Returns the limits for a log of this size, so that a small one can purge entries before it is full.
    pub(crate) fn within(self, bytes: u64) -> Self {
        Self {
            floor_bytes: self.floor_bytes.min(bytes / 8),
            tail_bytes: self.tail_bytes.min(bytes / 8),
        }
    }

    /// Returns how many bytes must be written after an entry before a snapshot is made for it. `untrimmed_bytes` is the size
    /// of the untrimmed records of all groups, all of which may have to be copied. Credit ends when the journal reaches
    /// `journal_bytes_max`.
    fn due_after_bytes(self, untrimmed_bytes: u64, journal_bytes_max: u64) -> u64 {
        let pays = self.floor_bytes.max(untrimmed_bytes.saturating_mul(2));
        let due = self.tail_bytes.saturating_add(pays);
        due.min(journal_bytes_max / 2).max(self.floor_bytes)
    }
}

impl GroupProgress {
    /// Reads the current progress of `group`.
    fn of(group: &Group, limits: PurgeLimits, budget: &DiskBudget, requested: Option<u64>) -> Self {
        let journal_bytes_max = budget.journal_bytes_max();
        // The disk may be smaller than the cap.
        let limits = if budget.is_disk_full() {
            limits.within(journal_bytes_max)
        } else {
            limits
        };
        let due_after_bytes = limits.due_after_bytes(budget.retained.all(), journal_bytes_max);
        let (applied, covered) = group.applied_and_covered();
        let last_before_newest = |bytes| group.store().last_before_newest(bytes);
        Self {
            first: group.store().first(),
            last_before_tail: last_before_newest(limits.tail_bytes),
            due: last_before_newest(due_after_bytes),
            applied,
            covered,
            droppable: group.droppable(),
            requested,
            is_leader: group.is_leader(),
            is_sending: group.is_sending_snapshot(),
            // A snapshot was due at half of the maximum. The last quarter is for writes while a snapshot is being made.
            is_long: budget.usage().segment_bytes > journal_bytes_max / 4 * 3,
        }
    }

    /// Whether a snapshot should be made now. Entries covered by the previous one don't count, even if they are not
    /// purged yet: otherwise every new segment would cause another copy while a slow voter needs the entries. A
    /// snapshot that is being sent is not replaced until the journal is too long, because the voter would have to start
    /// over each time.
    fn wants_snapshot(self) -> bool {
        let may_replace = !self.is_sending || self.is_long;
        self.due.is_some() && self.covered < self.due.min(self.applied) && may_replace
    }

    /// Returns the last entry that openraft was asked to purge, while it waits for a voter that still needs it.
    fn pending_purge(self) -> Option<u64> {
        self.requested
            .filter(|requested| self.is_leader && Some(*requested) >= self.first)
    }

    /// Returns the entry that a voter must have to be sent entries instead of a snapshot.
    fn cutoff(self) -> Option<u64> {
        self.pending_purge().filter(|_| self.is_long)
    }

    /// Returns the last entry that can be purged now, if any.
    fn purge_to(self) -> Option<u64> {
        let (first, upto) = (self.first?, self.last_before_tail.min(self.droppable)?);
        // Nothing more while openraft waits: otherwise a voter slower than the writers would never get past the
        // requested entry.
        (first <= upto && self.pending_purge().is_none()).then_some(upto)
    }
}

/// Purges the journal at an interval, forever.
pub(crate) async fn purge_all(groups: Arc<Vec<Group>>, limits: PurgeLimits, budget: Arc<DiskBudget>) {
    let mut requested = vec![None; groups.len()];
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        for (group, requested) in groups.iter().zip(&mut requested) {
            let progress = |requested| GroupProgress::of(group, limits, &budget, requested);
            if progress(*requested).wants_snapshot() && !make_snapshot(group).await {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            let progress = progress(*requested);
            group.set_cutoff(progress.cutoff());
            if let Some(upto) = progress.purge_to() {
                // A stopped group reports its error elsewhere.
                let _ = group.raft().trigger().purge_log(upto).await;
                *requested = Some(upto);
            }
        }
    }
}

/// Makes a snapshot. Returns whether there is a newer one now.
async fn make_snapshot(group: &Group) -> bool {
    let (_, before) = group.applied_and_covered();
    let attempted = group.snapshot_attempted();
    loop {
        // openraft ignores a request while another snapshot is being made.
        if group.raft().trigger().snapshot().await.is_err() {
            return false;
        }
        if tokio::time::timeout(REQUEST_TIMEOUT, attempted.notified())
            .await
            .is_ok()
        {
            break;
        }
    }
    let (_, covered) = group.applied_and_covered();
    covered > before
}

#[cfg(test)]
mod tests {
    use super::*;

    const PURGING: PurgeLimits = PurgeLimits {
        floor_bytes: 100,
        tail_bytes: 50,
    };

    /// Group with the entries 10 to 99. Those up to 79 are before the tail.
    const GROUP: GroupProgress = GroupProgress {
        first: Some(10),
        last_before_tail: Some(79),
        due: Some(59),
        applied: Some(99),
        covered: Some(9),
        droppable: Some(9),
        requested: Some(9),
        is_leader: true,
        is_sending: false,
        is_long: false,
    };

    #[test]
    fn records_are_copied_only_if_that_frees_twice_as_much() {
        // Untrimmed bytes, and the bytes that must be written since the last snapshot.
        for (untrimmed_bytes, due_after_bytes) in [(0, 150), (50, 150), (51, 152), (500, 1050)] {
            let due = PURGING.due_after_bytes(untrimmed_bytes, 1 << 20);
            assert_eq!(due, due_after_bytes, "{untrimmed_bytes}");
        }
    }

    /// Limits of a node with this cap and otherwise default options.
    fn limits(cap_bytes: u64) -> PurgeLimits {
        PurgeLimits {
            floor_bytes: (cap_bytes / 8).min(256 << 20),
            tail_bytes: (cap_bytes / 8).min(64 << 20),
        }
    }

    #[test]
    fn credit_does_not_end_while_half_of_the_journal_could_be_purged() {
        for cap_bytes in [8 << 20, 512 << 20, 1 << 30, 8 << 30, 1 << 40] {
            let (limits, grantable_bytes) = (limits(cap_bytes), cap_bytes / 8 * 7);
            for held_percent in 0..=44 {
                let untrimmed_bytes = cap_bytes / 100 * held_percent;
                // Size of the other files without and with an existing snapshot.
                for others_bytes in [untrimmed_bytes, 2 * untrimmed_bytes] {
                    let max = grantable_bytes.saturating_sub(others_bytes);
                    // After the last snapshot the journal begins with the retained tail.
                    let due = limits.tail_bytes + limits.due_after_bytes(untrimmed_bytes, max);
                    let frees = max.saturating_sub(limits.tail_bytes);
                    assert!(
                        due <= max || frees <= max / 2 || frees <= limits.floor_bytes,
                        "at {held_percent} % of {cap_bytes} it ends at {max} bytes, before {due}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_snapshot_is_made_only_for_entries_since_the_previous_one() {
        let covered = |covered| GroupProgress { covered, ..GROUP };
        assert!(covered(None).wants_snapshot() && covered(Some(58)).wants_snapshot());
        // Even while nothing is purged, because a voter is being sent entries.
        assert!(!covered(Some(59)).wants_snapshot());
        let slow = GroupProgress {
            applied: Some(9),
            ..GROUP
        };
        assert!(!slow.wants_snapshot(), "nothing was applied since");
        let short = GroupProgress { due: None, ..GROUP };
        assert!(!short.wants_snapshot(), "it would free too little");
    }

    #[test]
    fn a_snapshot_being_sent_is_replaced_only_if_the_journal_is_long() {
        let sending = GroupProgress {
            is_sending: true,
            ..GROUP
        };
        assert!(GROUP.wants_snapshot() && !sending.wants_snapshot());
        let long = GroupProgress {
            is_long: true,
            ..sending
        };
        assert!(long.wants_snapshot());
    }

    #[test]
    fn only_entries_covered_by_a_snapshot_and_before_the_tail_are_purged() {
        let purge_to = |last_before_tail, droppable| {
            let group = GroupProgress {
                last_before_tail,
                droppable,
                ..GROUP
            };
            group.purge_to()
        };
        assert_eq!(purge_to(Some(79), Some(50)), Some(50));
        assert_eq!(purge_to(Some(79), Some(90)), Some(79));
        assert_eq!(purge_to(Some(79), Some(9)), None, "they are already purged");
        assert_eq!(purge_to(Some(79), None), None);
        assert_eq!(purge_to(None, Some(90)), None);
    }

    #[test]
    fn a_leader_requests_one_purge_at_a_time_while_a_voter_is_slow() {
        let requested = |is_leader| GroupProgress {
            droppable: Some(90),
            requested: Some(40),
            is_leader,
            ..GROUP
        };
        assert_eq!(requested(true).purge_to(), None);
        assert_eq!(requested(false).purge_to(), Some(79), "it sends nothing");
        let dropped = GroupProgress {
            first: Some(41),
            ..requested(true)
        };
        assert_eq!(dropped.purge_to(), Some(79));
    }

    #[test]
    fn a_slow_voter_gets_a_snapshot_before_the_journal_is_full() {
        let waits = GroupProgress {
            requested: Some(40),
            ..GROUP
        };
        assert_eq!(waits.cutoff(), None, "the journal is short");
        let long = GroupProgress { is_long: true, ..waits };
        assert_eq!(long.cutoff(), Some(40));
        let dropped = GroupProgress {
            first: Some(41),
            ..long
        };
        assert_eq!(dropped.cutoff(), None);
        let follower = GroupProgress {
            is_leader: false,
            ..long
        };
        assert_eq!(follower.cutoff(), None, "it sends nothing");
    }
}

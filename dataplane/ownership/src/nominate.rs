//! Self-nomination: decides from the reported status of the stream whether a replica takes over its shard.
//! Guarantees that no replica fences an owner that may be alive before the log has heard nothing of it for L + 2 L/6, where L is the
//! lease of the owner, and that a lagging replica takes nothing over. The control plane acts L/6 earlier. Only decides, and has no side
//! effects. Safety is up to the log: only one of several candidates wins, and it waits until the earlier leases have expired.

use std::time::Duration;

use tenure_log::{Ownership, StreamStatus};
use tenure_types::{Epoch, LeaseLength, Lsn, Owner};

/// Time that other replicas give the first choice to start a new stream, in leases.
const FIRST_CHOICE_LEASES: u32 = 10;

/// Number of checks per renewal interval by a replica that lags behind a silent owner, or that the control plane may choose.
const CHECKS_PER_STEP: u32 = 4;

/// Replica that could own its shard.
#[derive(Debug, Clone, Copy)]
pub struct Candidate {
    /// Identity of the replica.
    pub owner: Owner,
    /// Last position in its image.
    pub tail: Option<Lsn>,
    /// Number of replicas that go first.
    pub rank: u32,
    /// Whether the layout prefers this replica as the owner.
    pub is_first_choice: bool,
    /// Whether the owner was ordered to hand the current epoch over to the first choice.
    pub is_given_up: bool,
    /// Whether another replica has an older engine version, and could no longer follow once this one has written.
    pub outdates_others: bool,
    /// Time since the replica was created. For a child in a resharding: since it caught up.
    pub uptime: Duration,
    /// Whether it is a child that has just inherited its data. Clients are then waiting for its first owner.
    pub is_heir: bool,
    /// Lease length of the epochs that it requests.
    pub lease: LeaseLength,
}

/// Decision of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// Follow until a new status is reported.
    Follow,
    /// Follow. If the owner stays silent for this long, the replica may take over, or may have been chosen.
    FollowFor(Duration),
    /// Fence the owner.
    TakeOver(Takeover),
    /// Start the epoch that the replica already owns: somebody fenced on its behalf, or the answer to its own fence was lost.
    Adopt(Takeover),
}

/// Conditions of the fence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Takeover {
    /// Epoch that the fence ends.
    pub expect_epoch: Epoch,
    /// Last position in the image of the new owner.
    pub expect_tail: Option<Lsn>,
}

/// Decides what a replica does.
pub fn decide(candidate: &Candidate, status: &StreamStatus) -> Decision {
    let Some(current) = status.description.ownership else {
        return first(candidate, status.last_request_age);
    };
    if current.owner == candidate.owner {
        return own(candidate, &current);
    }
    let silence_required = silence_required(candidate, &current);
    if status.last_request_age < silence_required {
        let left = silence_required.saturating_sub(status.last_request_age);
        if current.released {
            return Decision::FollowFor(left);
        }
        // After L + L/6 the control plane may fence on behalf of this replica, so poll again by then.
        let until_fenced = (current.lease.as_duration() + step(current.lease)).saturating_sub(status.last_request_age);
        return Decision::FollowFor(left.min(until_fenced + step(current.lease) / CHECKS_PER_STEP));
    }
    if candidate.tail < status.description.tail {
        // Nobody else writes, so the replica will soon have caught up.
        return Decision::FollowFor(step(current.lease) / CHECKS_PER_STEP);
    }
    Decision::TakeOver(Takeover {
        expect_epoch: current.epoch,
        expect_tail: candidate.tail,
    })
}

/// Decides for a stream that never had an owner. The first choice takes it at once. The others wait long, because the first choice may
/// start late. The replicas of a child shard are known to be ready, so they wait only for their rank.
fn first(candidate: &Candidate, age: Duration) -> Decision {
    let delay = if candidate.is_first_choice {
        Duration::ZERO
    } else if candidate.is_heir {
        step(candidate.lease) * candidate.rank
    } else {
        candidate.lease.as_duration() * FIRST_CHOICE_LEASES + step(candidate.lease) * candidate.rank
    };
    let waited = candidate.uptime.min(age);
    if waited < delay {
        return Decision::FollowFor(delay.saturating_sub(waited));
    }
    Decision::TakeOver(Takeover {
        expect_epoch: Epoch::NONE,
        expect_tail: None,
    })
}

/// Decides for a replica that the log already names as the owner.
fn own(candidate: &Candidate, current: &Ownership) -> Decision {
    let before = current.epoch.get().checked_sub(1).map(Epoch::new);
    match before.filter(|_| !current.released) {
        Some(expect_epoch) => Decision::Adopt(Takeover {
            expect_epoch,
            expect_tail: candidate.tail,
        }),
        // The replica has released the epoch, so it must never serve in it again.
        None => Decision::Follow,
    }
}

/// Returns the time for which the owner must have been silent.
fn silence_required(candidate: &Candidate, current: &Ownership) -> Duration {
    let step = step(current.lease);
    // After a release, only the rank delays a takeover. In a handover, the other replicas give the target one lease to catch up. An earlier
    // incarnation of this node counts like any other owner.
    let is_for_another = candidate.is_given_up && !candidate.is_first_choice;
    let delay = match (current.released, is_for_another) {
        (true, false) => Duration::ZERO,
        (true, true) => current.lease.as_duration(),
        (false, _) => current.lease.as_duration() + step * 2,
    };
    // Replicas with an older engine version get a head start of one lease, because they couldn't follow this one. A handover to this
    // replica has already checked the versions.
    let is_for_itself = candidate.is_given_up && candidate.is_first_choice;
    let courtesy = if candidate.outdates_others && !is_for_itself {
        current.lease.as_duration()
    } else {
        Duration::ZERO
    };
    delay + courtesy + step * candidate.rank
}

/// Interval between the renewals of an owner, and delay between the takeovers of replicas with consecutive ranks.
fn step(lease: LeaseLength) -> Duration {
    lease.as_duration() / 6
}

#[cfg(test)]
mod tests {
    use super::*;
    use tenure_log::{Chain, Description, WaitOut};
    use tenure_types::{GroupId, Incarnation, NodeId, StreamId, TenantId};

    const L: LeaseLength = LeaseLength::from_millis(1200).unwrap();
    const STREAM: StreamId = StreamId::new(GroupId::new(0), 1);

    fn owner(node: u64, incarnation: u64) -> Owner {
        Owner::new(NodeId::new(node), Incarnation::new(incarnation).unwrap())
    }

    fn candidate(rank: u32) -> Candidate {
        Candidate {
            owner: owner(2, 20),
            tail: Lsn::new(7),
            rank,
            is_first_choice: false,
            is_given_up: false,
            outdates_others: false,
            is_heir: false,
            uptime: Duration::from_secs(100),
            lease: L,
        }
    }

    /// Epoch 5 with records up to position 7. The owner has been silent for this time.
    fn status(owner: Option<Owner>, released: bool, silent_millis: u64) -> StreamStatus {
        StreamStatus {
            description: Description {
                stream: STREAM,
                tenant: TenantId::new(1),
                restore_window: false,
                ownership: owner.map(|owner| Ownership {
                    epoch: Epoch::new(5),
                    owner,
                    lease: L,
                    began_at: None,
                    wait_out: WaitOut::Nothing,
                    released,
                }),
                longest_lease: None,
                tail: Lsn::new(7),
                trim: None,
                chain: Chain::start_of(STREAM),
                appended_bytes: 0,
            },
            last_request_age: Duration::from_millis(silent_millis),
            retained_bytes: 0,
            short_of_room: false,
        }
    }

    const TAKE: Decision = Decision::TakeOver(Takeover {
        expect_epoch: Epoch::new(5),
        expect_tail: Lsn::new(7),
    });

    fn in_millis(millis: u64) -> Decision {
        Decision::FollowFor(Duration::from_millis(millis))
    }

    #[test]
    fn an_owner_is_fenced_only_after_a_silence_of_l_and_two_sixths() {
        let of_another = |silent| status(Some(owner(1, 10)), false, silent);
        // In the sixth before, it asks whether the control plane has fenced.
        assert_eq!(decide(&candidate(0), &of_another(0)), in_millis(1450));
        assert_eq!(decide(&candidate(0), &of_another(1450)), in_millis(50));
        assert_eq!(decide(&candidate(0), &of_another(1599)), in_millis(1));
        assert_eq!(decide(&candidate(0), &of_another(1600)), TAKE);
    }

    #[test]
    fn replicas_take_over_in_the_order_of_their_ranks() {
        let silent = status(Some(owner(1, 10)), false, 1999);
        assert_eq!(decide(&candidate(2), &silent), in_millis(1));
        assert_eq!(decide(&candidate(2), &status(Some(owner(1, 10)), false, 2000)), TAKE);
    }

    #[test]
    fn a_lagging_replica_takes_nothing_over() {
        let behind = Candidate {
            tail: Lsn::new(6),
            ..candidate(0)
        };
        for released in [false, true] {
            let silent = status(Some(owner(1, 10)), released, 9000);
            assert_eq!(decide(&behind, &silent), in_millis(50), "it checks again soon");
        }
    }

    #[test]
    fn a_replica_fences_with_its_own_tail() {
        let ahead = Candidate {
            tail: Lsn::new(8),
            ..candidate(0)
        };
        let take = Decision::TakeOver(Takeover {
            expect_epoch: Epoch::new(5),
            expect_tail: Lsn::new(8),
        });
        assert_eq!(decide(&ahead, &status(Some(owner(1, 10)), false, 9000)), take);
    }

    #[test]
    fn a_released_epoch_is_taken_over_at_once_by_the_first_in_rank() {
        let released = |silent| status(Some(owner(1, 10)), true, silent);
        assert_eq!(decide(&candidate(0), &released(0)), TAKE);
        assert_eq!(decide(&candidate(1), &released(0)), in_millis(200));
        assert_eq!(decide(&candidate(1), &released(200)), TAKE);
    }

    #[test]
    fn an_epoch_released_for_another_replica_is_left_to_it_for_a_whole_lease() {
        let bystander = Candidate {
            is_given_up: true,
            ..candidate(1)
        };
        // Released by the third replica, and by an earlier incarnation of the candidate.
        for node in [1, 2] {
            let given_up = |silent| status(Some(owner(node, 10)), true, silent);
            assert_eq!(decide(&bystander, &given_up(0)), in_millis(1400));
            assert_eq!(decide(&bystander, &given_up(1400)), TAKE);
        }
    }

    #[test]
    fn a_newer_engine_lets_older_ones_go_first_for_a_whole_lease() {
        let newer = Candidate {
            outdates_others: true,
            ..candidate(0)
        };
        for (released, delay) in [(true, 1200), (false, 2800)] {
            let of_another = |silent| status(Some(owner(1, 10)), released, silent);
            assert_eq!(decide(&newer, &of_another(delay - 1)), in_millis(1));
            assert_eq!(decide(&newer, &of_another(delay)), TAKE);
            // The last of six replicas, with an older engine version.
            assert_eq!(decide(&candidate(4), &of_another(delay - 1)), TAKE);
        }
        let chosen = Candidate {
            is_given_up: true,
            is_first_choice: true,
            ..newer
        };
        assert_eq!(
            decide(&chosen, &status(Some(owner(1, 10)), true, 0)),
            TAKE,
            "the shard was handed to it"
        );
    }

    #[test]
    fn an_earlier_incarnation_of_the_same_node_counts_like_any_owner() {
        let of_own_node = |released, silent| status(Some(owner(2, 10)), released, silent);
        assert_eq!(decide(&candidate(0), &of_own_node(false, 1599)), in_millis(1));
        assert_eq!(decide(&candidate(0), &of_own_node(false, 1600)), TAKE);
        assert_eq!(decide(&candidate(0), &of_own_node(true, 0)), TAKE);
    }

    #[test]
    fn a_replica_adopts_an_epoch_that_was_fenced_for_it_unless_it_has_released_it() {
        let adopt = Decision::Adopt(Takeover {
            expect_epoch: Epoch::new(4),
            expect_tail: Lsn::new(7),
        });
        assert_eq!(decide(&candidate(0), &status(Some(owner(2, 20)), false, 0)), adopt);
        assert_eq!(
            decide(&candidate(0), &status(Some(owner(2, 20)), true, 9000)),
            Decision::Follow
        );
    }

    #[test]
    fn a_new_stream_is_started_by_the_first_choice_and_by_others_only_if_that_stays_away() {
        let none = |age| status(None, false, age);
        let take = Decision::TakeOver(Takeover {
            expect_epoch: Epoch::NONE,
            expect_tail: None,
        });
        let first = Candidate {
            is_first_choice: true,
            uptime: Duration::ZERO,
            ..candidate(0)
        };
        assert_eq!(decide(&first, &none(0)), take);
        assert_eq!(decide(&candidate(1), &none(12_199)), in_millis(1));
        assert_eq!(decide(&candidate(1), &none(12_200)), take);
        let young = Candidate {
            uptime: Duration::from_millis(12_000),
            ..candidate(1)
        };
        assert_eq!(
            decide(&young, &none(90_000)),
            in_millis(200),
            "the first choice may still start"
        );
    }
}

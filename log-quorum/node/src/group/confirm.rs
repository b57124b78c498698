//! Confirmation that this node is still the leader (ReadIndex). One round of requests to the voters serves all callers
//! that asked before it began. A slow round is not given up: the next one begins beside it.
//! A caller gets the confirmed term only from a round that began after its request. By then this node has applied
//! everything that was committed before the request. No clock is involved: neither a lease nor the age of a response.
//!
//! Each voter is asked for its newest vote. If a majority, asked after the request, has given no later vote than that of this leader's
//! term, no other node has led until then. openraft's own round is not used: it asks all voters, and orders responses by a clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use openraft::Raft;
use tenure_log::Unknown;
use tenure_types::{Clock, NodeId};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::ingress::window::RecentMinimum;
use super::read_state;
use crate::raft::network::Network;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{LeaderId, LogId, Membership, TypeConfig, Vote, Voter};

/// Maximum number of requests waiting for a round. Each node sends one per group and sixth of a lease.
const WAITING_MAX: usize = 4096;

/// Time for the voters of the last majority to respond before the others are asked, too. Longer than most rounds take.
const MAJORITY_TIMEOUT: Duration = Duration::from_millis(20);

/// Age of the newest round from which another one may begin. Between distant voters, a request then waits for one round trip, not two.
const OVERLAP_AFTER: Duration = Duration::from_millis(50);

/// Timeout of a round: the time in which the transport notices a silent voter. Clients ask another node much earlier.
const ROUND_TIMEOUT: Duration = Duration::from_secs(2);

/// Queue of confirmation requests. Clones are handles to the same queue.
#[derive(Clone)]
pub(crate) struct Confirmer(Arc<Inner>);

struct Inner {
    waiting: Mutex<Vec<oneshot::Sender<Result<LeaderId, Unknown>>>>,
    requested: Notify,
    clock: Arc<dyn Clock>,
    /// Shortest recent round. Used only for the in-flight window.
    took: Arc<RecentMinimum>,
}

impl Confirmer {
    /// Creates the queue. Records the duration of rounds in `took`.
    pub(crate) fn new(clock: Arc<dyn Clock>, took: Arc<RecentMinimum>) -> Self {
        Self(Arc::new(Inner {
            waiting: Mutex::default(),
            requested: Notify::new(),
            clock,
            took,
        }))
    }

    /// Returns the term of this leader, confirmed by a round that begins after this call.
    pub(crate) async fn confirm(&self) -> Result<LeaderId, Unknown> {
        let (sender, receiver) = oneshot::channel();
        {
            let mut waiting = self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner);
            if waiting.len() >= WAITING_MAX {
                return Err(Unknown::Busy);
            }
            waiting.push(sender);
        }
        self.0.requested.notify_one();
        receiver.await.unwrap_or(Err(Unknown::Discarded))
    }

    /// Runs rounds as long as the group exists.
    pub(crate) async fn confirm_all(self, raft: Raft<TypeConfig, StateMachine>, network: Network) {
        let last = Mutex::default();
        self.run(|| round(&self.0, &raft, &network, &last)).await;
    }

    /// Answers each request with the outcome of the first round that begins after it and ends. Never returns.
    async fn run<R: Future<Output = Result<LeaderId, Unknown>>>(&self, mut begin: impl FnMut() -> R) {
        // Requests of each round without an outcome, after its number and start.
        let mut unanswered = VecDeque::<(u64, Instant, Vec<_>)>::new();
        let (mut rounds, mut begun) = (FuturesUnordered::new(), 0);
        loop {
            let newest_at = unanswered.back().map(|(_, began_at, _)| *began_at);
            let due = async {
                if let Some(began_at) = newest_at {
                    sleep_until(began_at + OVERLAP_AFTER).await;
                }
                self.0.requested.notified().await;
                std::mem::take(&mut *self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner))
            };
            tokio::select! {
                biased;
                Some((ended, outcome)) = rounds.next() => {
                    let served = std::iter::from_fn(|| unanswered.pop_front_if(|(round, ..)| *round <= ended));
                    for sender in served.flat_map(|(_, _, requests)| requests) {
                        // Fails if the caller has given up.
                        let _ = oneshot::Sender::send(sender, outcome);
                    }
                }
                requests = due => if !requests.is_empty() {
                    begun += 1;
                    unanswered.push_back((begun, Instant::now(), requests));
                    let (round, timed_out) = (timeout(ROUND_TIMEOUT, begin()), Unknown::TimedOut { after: ROUND_TIMEOUT });
                    rounds.push(async move { (begun, round.await.unwrap_or(Err(timed_out))) });
                },
            }
        }
    }
}

/// Leadership of this node according to openraft's core, read at one instant.
struct OwnState {
    vote: Vote,
    committed: Option<LogId>,
    voters: Membership,
}

async fn round(
    confirmer: &Inner,
    raft: &Raft<TypeConfig, StateMachine>,
    network: &Network,
    last: &Mutex<BTreeSet<u64>>,
) -> Result<LeaderId, Unknown> {
    // 1. Read this node's own vote and committed index, after the request arrived.
    let own = read_state(raft, |state| OwnState {
        vote: *state.vote_ref(),
        committed: state.local_committed().copied(),
        voters: state.membership_state.effective().membership().clone(),
    });
    let own = own.await.map_err(|_| Unknown::Discarded)?;
    let leadership = led_by(*raft.node_id(), &own)?;
    // 2. Check that a majority of the voters, asked now, has given no later vote.
    let begun = confirmer.clock.boot();
    let ask = |voter, at: &Voter| network.newest_vote(voter, at);
    confirm_by_majority(*raft.node_id(), &own, last, ask).await?;
    confirmer.took.note(begun, confirmer.clock.boot());
    // 3. Wait until everything committed at step 1 is applied. That entry is of this node's own term, so it covers
    //    everything that earlier leaders committed.
    let index = own.committed.map(|committed| committed.index);
    raft.wait(None)
        .applied_index_at_least(index, "a confirmed read")
        .await
        .map_err(|_| Unknown::Discarded)?;
    Ok(leadership)
}

/// Returns the term if this node leads it and has committed an entry in it. Before that, earlier leaders may have
/// committed entries that this node does not yet know to be committed.
fn led_by(node: u64, own: &OwnState) -> Result<LeaderId, Unknown> {
    let leader = own.vote.leader_id;
    if !own.vote.committed || leader.node_id != node {
        let hint = (own.vote.committed).then(|| NodeId::new(leader.node_id));
        return Err(Unknown::NoLeader { hint });
    }
    match own.committed {
        Some(committed) if committed.leader_id == leader => Ok(leader),
        _ => Err(Unknown::NoLeader { hint: None }),
    }
}

/// Asks the voters of the last majority, and the others if these do not respond in time. Returns once a majority of
/// every configuration has confirmed.
async fn confirm_by_majority<A: Future<Output = Option<Vote>>>(
    node: u64,
    own: &OwnState,
    last: &Mutex<BTreeSet<u64>>,
    mut ask: impl FnMut(u64, &Voter) -> A,
) -> Result<(), Unknown> {
    let mut votes = BTreeMap::from([(node, own.vote)]);
    let voters = own.voters.voter_ids().filter(|voter| *voter != node);
    let last = || last.lock().unwrap_or_else(PoisonError::into_inner);
    let (first, others): (Vec<_>, Vec<_>) = voters.partition(|voter| last().contains(voter));
    let mut requested = FuturesUnordered::new();
    for (voters, within) in [(first, MAJORITY_TIMEOUT), (others, Duration::MAX)] {
        requested.extend(voters.into_iter().filter_map(|voter| {
            let asking = ask(voter, own.voters.get_node(&voter)?);
            Some(async move { (voter, asking.await) })
        }));
        let majority = async {
            while !is_majority(&votes, own) {
                match requested.next().await {
                    Some((voter, vote)) => votes.extend(vote.map(|vote| (voter, vote))),
                    None => return false,
                }
            }
            true
        };
        if timeout(within, majority).await == Ok(true) {
            *last() = votes.into_keys().collect();
            return Ok(());
        }
    }
    Err(Unknown::NoLeader { hint: None })
}

/// Whether a majority of each configuration has given no vote later than this leader's.
fn is_majority(votes: &BTreeMap<u64, Vote>, own: &OwnState) -> bool {
    let agrees = |voter: &&u64| votes.get(*voter).is_some_and(|vote| *vote <= own.vote);
    own.voters
        .get_joint_config()
        .iter()
        .all(|config| config.iter().filter(agrees).count() > config.len() / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: u64 = 1;

    fn own(vote: Vote, committed: Option<(u64, u64)>, configs: &[&[u64]]) -> OwnState {
        let configs: Vec<_> = configs.iter().map(|config| config.iter().copied().collect()).collect();
        let members: BTreeMap<_, _> = (1..=9).map(|node| (node, Voter::default())).collect();
        let committed = committed.map(|(term, node_id)| LogId::new(LeaderId { term, node_id }, 7));
        OwnState {
            vote,
            committed,
            voters: Membership::new(configs, members).unwrap(),
        }
    }

    #[test]
    fn only_a_leader_that_committed_an_entry_of_its_own_can_be_confirmed() {
        let three: &[&[u64]] = &[&[1, 2, 3]];
        let leads = own(Vote::new_committed(5, NODE), Some((5, NODE)), three);
        assert_eq!(led_by(NODE, &leads), Ok(LeaderId { term: 5, node_id: NODE }));
        let candidate = own(Vote::new(5, NODE), Some((5, NODE)), three);
        assert_eq!(led_by(NODE, &candidate), Err(Unknown::NoLeader { hint: None }));
        let follower = own(Vote::new_committed(5, 2), Some((5, 2)), three);
        assert_eq!(
            led_by(NODE, &follower),
            Err(Unknown::NoLeader {
                hint: Some(NodeId::new(2))
            })
        );
        for before in [None, Some((4, NODE)), Some((5, 3))] {
            let new = own(Vote::new_committed(5, NODE), before, three);
            assert_eq!(led_by(NODE, &new), Err(Unknown::NoLeader { hint: None }), "{before:?}");
        }
    }

    #[test]
    fn a_voter_that_gave_a_later_vote_does_not_confirm() {
        let own = own(Vote::new_committed(5, NODE), None, &[&[1, 2, 3]]);
        let mut votes = BTreeMap::from([(NODE, own.vote)]);
        assert!(!is_majority(&votes, &own), "one of three");
        for later in [Vote::new(6, 3), Vote::new(5, 9), Vote::new_committed(6, 2)] {
            votes.insert(2, later);
            assert!(!is_majority(&votes, &own), "{later}");
        }
        votes.insert(2, own.vote);
        assert!(is_majority(&votes, &own));
    }

    #[test]
    fn a_voter_that_does_not_know_of_the_election_result_confirms() {
        let own = own(Vote::new_committed(5, NODE), None, &[&[1, 2, 3]]);
        let votes = BTreeMap::from([(NODE, own.vote), (3, Vote::new(5, NODE))]);
        assert!(is_majority(&votes, &own));
    }

    #[test]
    fn while_voters_change_both_configurations_must_confirm() {
        let own = own(Vote::new_committed(5, NODE), None, &[&[1, 2, 3], &[1, 4, 5]]);
        let mut votes = BTreeMap::from([(NODE, own.vote), (2, own.vote), (3, own.vote)]);
        assert!(!is_majority(&votes, &own));
        votes.insert(4, own.vote);
        assert!(is_majority(&votes, &own));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_is_answered_by_the_first_round_that_begins_after_it_and_ends() {
        let confirmer = Confirmer::new(Arc::new(tenure_log::ManualClock::new()), Arc::default());
        let pause = |millis| tokio::time::sleep(Duration::from_millis(millis));
        // Each round confirms its number as the term. The third is lost.
        let mut rounds = (1..).zip([900, 900, 60_000, 900]).map(|(term, millis)| async move {
            pause(millis).await;
            Ok(LeaderId { term, node_id: NODE })
        });
        let began = Instant::now();
        let requests = [0, 10, 20, 300, 400].map(async |millis| {
            pause(millis).await;
            (confirmer.confirm().await.unwrap().term, began.elapsed().as_millis())
        });
        tokio::select! {
            () = confirmer.run(|| rounds.next().unwrap()) => unreachable!(),
            answers = futures::future::join_all(requests) => {
                assert_eq!(answers, [(1, 900), (2, 950), (2, 950), (4, 1300), (4, 1300)]);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn other_voters_are_asked_only_if_the_last_majority_does_not_respond() {
        let own = own(Vote::new_committed(5, NODE), None, &[&[1, 2, 3]]);
        let last = Mutex::default();
        // Voter that does not respond, and the voters that are asked in that round.
        for (hangs, expected) in [(3, &[2, 3][..]), (3, &[2]), (2, &[2, 3]), (2, &[3]), (9, &[3])] {
            let mut requested = Vec::new();
            let ask = |voter, _: &Voter| {
                requested.push(voter);
                async move {
                    if voter == hangs {
                        std::future::pending::<()>().await;
                    }
                    Some(own.vote)
                }
            };
            assert_eq!(confirm_by_majority(NODE, &own, &last, ask).await, Ok(()));
            assert_eq!(requested, expected, "{hangs} hangs");
        }
    }
}

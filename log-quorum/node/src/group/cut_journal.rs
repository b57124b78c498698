//! Recovery of a voter that truncated a damaged end of its journal at start, and may have acknowledged entries there
//! ([`CUT_FILE`]).
//! Until the voter has these entries again, it does not stand for election, and votes only for nodes that have them. So
//! an acknowledged write survives damage in one journal. After a crash the recovery starts over. Votes are never
//! truncated: the journal ensures that.
//!
//! The leader or one of the other voters has the missing entries. So the voter asks the leader or, if there is none,
//! all other voters: a log at least as new as the newest of theirs has all of them. After a power loss of the whole
//! quorum it therefore recovers once all voters have restarted, whichever journals were truncated. The leader
//! replicates the missing entries, which then count towards its majorities as usual.
//!
//! [`CUT_FILE`]: tenure_log_storage::CUT_FILE

use std::sync::PoisonError;
use std::time::Duration;

use futures::future::join_all;
use openraft::RaftState;
use tenure_wire::log_v1 as wire;
use tokio::time::{sleep, timeout};

use super::{Group, read_state};
use crate::raft::network::{Network, log_id_from_wire, raft_vote_from_wire};
use crate::raft::types::{LogId, StoredMembership, TypeConfig, Vote};

/// Timeout of one request to the other voters.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause between two rounds of requests.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Entries that a voter may have acknowledged and no longer has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MissingEntries {
    /// None. It votes according to Raft.
    Nothing,
    /// Unknown entries. It votes for no node.
    Unknown,
    /// Entries that are in every log at least as new as this one. It votes for nodes with such a log.
    UpTo(Option<LogId>),
}

impl MissingEntries {
    /// Whether a log with this last entry contains all missing entries.
    fn is_in(self, last: Option<LogId>) -> bool {
        match self {
            Self::Nothing => true,
            Self::Unknown => false,
            Self::UpTo(newest) => last >= newest,
        }
    }

    /// Applies a response of the other voters: logs at least as new as `newest` have everything. The oldest response
    /// counts; otherwise a leader that keeps writing would always be ahead.
    fn known(self, newest: Option<LogId>) -> Self {
        match self {
            Self::Nothing => Self::Nothing,
            Self::Unknown => Self::UpTo(newest),
            Self::UpTo(first) => Self::UpTo(first.min(newest)),
        }
    }
}

impl Group {
    /// Whether this node may vote for a node whose log has this last entry. openraft decides whether it does.
    pub(crate) fn may_vote_for(&self, last: Option<LogId>) -> bool {
        self.missing_entries().is_in(last)
    }

    /// Returns once this node has every entry that it has ever acknowledged.
    pub(crate) async fn fill_journal(&self) {
        if self.missing_entries() == MissingEntries::Nothing {
            return;
        }
        tracing::warn!(group = %self.id, "truncated the damaged end of the journal; the node votes again once it has the missing entries");
        // If openraft has stopped, this returns only when the node stops. The error is reported elsewhere.
        while let Ok(own) = read_state(&self.raft, OwnState::read).await {
            if let Some(newest) = ask(*self.raft.node_id(), &own, &self.network).await {
                self.set_missing_entries(self.missing_entries().known(newest));
            }
            if self.missing_entries().is_in(own.last) {
                // Synced before this node forgets that entries were missing.
                self.store.flushed().await;
                self.set_missing_entries(MissingEntries::Nothing);
                tracing::info!(group = %self.id, "the journal has all truncated entries again");
                return;
            }
            sleep(RETRY_PAUSE).await;
        }
        std::future::pending().await
    }

    fn missing_entries(&self) -> MissingEntries {
        *self.missing_entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_missing_entries(&self, missing_entries: MissingEntries) {
        *self.missing_entries.lock().unwrap_or_else(PoisonError::into_inner) = missing_entries;
    }
}

/// This node's vote, last entry and members, read at one instant.
struct OwnState {
    vote: Vote,
    last: Option<LogId>,
    members: StoredMembership,
}

impl OwnState {
    fn read(state: &RaftState<TypeConfig>) -> Self {
        Self {
            vote: *state.vote_ref(),
            last: state.log_ids.last().copied(),
            members: StoredMembership::clone(state.membership_state.effective()),
        }
    }
}

/// Asks the other voters for the last entry of a log that has everything this node may have acknowledged.
async fn ask(node: u64, own: &OwnState, network: &Network) -> Option<Option<LogId>> {
    let voters = own.members.voter_ids().filter(|voter| *voter != node);
    let asked = voters.map(|voter| {
        let asking = own.members.get_node(&voter).map(|at| network.ask(voter, at));
        async { timeout(REQUEST_TIMEOUT, asking?).await.ok()? }
    });
    newest(own, &join_all(asked.collect::<Vec<_>>()).await)
}

/// Returns the last entry of such a log, given the responses of all other voters.
fn newest(own: &OwnState, answers: &[Option<wire::RaftConfirmResponse>]) -> Option<Option<LogId>> {
    let ends = answers.iter().map(|answer| {
        let answer = answer.as_ref()?;
        Some((raft_vote_from_wire(answer.vote.as_ref()?), answer.log.as_ref()?))
    });
    let ends: Vec<_> = ends.collect();
    let last = |end: &wire::RaftLogEnd| end.last.as_ref().map(log_id_from_wire);
    // A leader of an earlier term may lack entries of a newer one.
    let leads = |(vote, end): &&(Vote, &wire::RaftLogEnd)| end.leads && *vote >= own.vote;
    if let Some((_, end)) = ends.iter().flatten().find(leads) {
        return Some(last(end));
    }
    let ends: Vec<_> = ends.into_iter().collect::<Option<_>>()?;
    // A voter with a newer membership knows voters that were not asked.
    let members = |end: &wire::RaftLogEnd| end.members.as_ref().map(log_id_from_wire);
    let are_all = ends.iter().all(|(_, end)| members(end) <= *own.members.log_id());
    are_all.then(|| ends.iter().filter_map(|(_, end)| last(end)).max())
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::raft::network::{log_id_to_wire, raft_vote_to_wire};
    use crate::raft::types::{LeaderId, Membership, Voter};

    fn at(term: u64, index: u64) -> LogId {
        LogId::new(LeaderId { term, node_id: 2 }, index)
    }

    /// Response of another voter that voted in `term` and has everything up to `last`.
    fn voter(term: u64, last: LogId, leads: bool) -> Option<wire::RaftConfirmResponse> {
        let end = wire::RaftLogEnd {
            last: Some(log_id_to_wire(&last)),
            members: Some(log_id_to_wire(&at(1, 0))),
            leads,
        };
        Some(wire::RaftConfirmResponse {
            vote: Some(raft_vote_to_wire(&Vote::new(term, 2))),
            log: Some(end),
        })
    }

    /// One of three voters, which voted in term 5.
    fn own() -> OwnState {
        let voters: BTreeSet<_> = (1..=3).collect();
        let nodes: BTreeMap<_, _> = voters.iter().map(|node| (*node, Voter::default())).collect();
        let members = Membership::new(vec![voters], nodes).unwrap();
        OwnState {
            vote: Vote::new(5, 2),
            last: Some(at(5, 7)),
            members: StoredMembership::new(Some(at(1, 0)), members),
        }
    }

    #[test]
    fn truncated_entries_are_known_to_a_leader_or_to_all_other_voters_together() {
        let follows = |last| voter(5, last, false);
        for (answers, expected) in [
            ([follows(at(5, 8)), follows(at(5, 9))], Some(at(5, 9))),
            ([follows(at(4, 9)), follows(at(5, 1))], Some(at(5, 1))),
            ([follows(at(5, 9)), None], None),
            ([voter(5, at(5, 8), true), None], Some(at(5, 8))),
            ([voter(6, at(6, 8), true), follows(at(5, 9))], Some(at(6, 8))),
            // It led before this node followed another leader.
            ([voter(4, at(4, 8), true), None], None),
        ] {
            assert_eq!(newest(&own(), &answers), expected.map(Some), "{answers:?}");
        }
    }

    #[test]
    fn a_newer_membership_means_that_some_voters_were_not_asked() {
        let mut newer = voter(5, at(5, 9), false);
        let end = newer.as_mut().unwrap().log.as_mut().unwrap();
        end.members = Some(log_id_to_wire(&at(5, 8)));
        assert_eq!(newest(&own(), &[newer, voter(5, at(5, 9), false)]), None);
    }

    #[test]
    fn a_voter_of_an_older_release_does_not_report_its_log() {
        let mut older = voter(5, at(5, 9), false);
        older.as_mut().unwrap().log = None;
        assert_eq!(newest(&own(), &[older, voter(5, at(5, 9), false)]), None);
    }

    #[test]
    fn a_vote_goes_only_to_nodes_that_have_the_truncated_entries() {
        let missing_entries = MissingEntries::UpTo(Some(at(5, 8)));
        assert!(missing_entries.is_in(Some(at(5, 8))) && missing_entries.is_in(Some(at(6, 2))));
        assert!(
            !missing_entries.is_in(Some(at(5, 7)))
                && !missing_entries.is_in(Some(at(4, 9)))
                && !missing_entries.is_in(None)
        );
        assert!(!MissingEntries::Unknown.is_in(Some(at(9, 9))) && MissingEntries::Nothing.is_in(None));
    }

    #[test]
    fn a_voter_can_catch_up_with_a_leader_that_keeps_writing() {
        let responses = [at(5, 8), at(5, 20), at(5, 7), at(6, 9)].map(Some);
        let missing_entries = responses
            .into_iter()
            .fold(MissingEntries::Unknown, MissingEntries::known);
        assert_eq!(missing_entries, MissingEntries::UpTo(Some(at(5, 7))));
    }
}

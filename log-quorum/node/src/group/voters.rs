//! Membership of a group, and the steps by which its leader changes the voters.
//! Guarantees:
//! - A new node has synced everything that the leader had at the time of the request before it gets a vote.
//! - There is one change at a time, and only if a majority of the future voters responds.
//! - A change is proposed only if the members are still those for which it was decided, so it never undoes the change
//!   of another leader.
//! - An id belongs to a single data folder, forever.
//! - A request can be repeated after any crash and continues where it stopped.
//!
//! `change_voters` asks the leaders of all groups.
//!
//! A new member has a higher id than all members before it. So it is never taken for an old one, and a node whose
//! membership is out of date can tell a newer member from a removed one (`identity`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, Precondition};
use tenure_types::{GroupId, Incarnation, NodeId};

use super::Group;
use crate::hand_over::hand_over_to;
use crate::raft::format::Format;
use crate::raft::types::{StoredMembership, TypeConfig, Voter};
use crate::transport::REQUEST_TIMEOUT;

/// Time to wait for a new node in one request. Then the caller gets its progress and asks again.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for committing a membership entry. Longer than an election.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Requested membership change of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VoterChange {
    /// Nodes that become voters, with their addresses.
    pub add: BTreeMap<u64, String>,
    /// Nodes that are removed.
    pub remove: BTreeSet<u64>,
    /// Whether to stop after sending the log to the new nodes, without changing any vote.
    pub only_prepare: bool,
    /// Highest id that a member of any group ever had. An interrupted change may have reached only some groups.
    pub newest_anywhere: u64,
}

/// Progress of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// The group has the requested voters.
    Done {
        /// Current voters.
        voters: Vec<u64>,
    },
    /// A new node does not have the whole log yet.
    CatchesUp {
        /// New node.
        node: NodeId,
        /// Number of entries that it lacks.
        missing_entries: u64,
    },
}

/// Reason for which a change was not made, or not completely.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ChangeError {
    /// Another node is the leader.
    #[error("another node leads the group")]
    NotLeader {
        /// Leader, if known.
        hint: Option<NodeId>,
    },
    /// Another change is in progress. The caller must retry.
    #[error("another membership change of {group} is in progress; try again")]
    InProgress {
        /// The group.
        group: GroupId,
    },
    /// No node with the certificate of the new node responds at its address.
    #[error("{node} does not answer at {address}; start it, and check its address and its certificate")]
    NoResponse {
        /// New node.
        node: NodeId,
        /// Address of the request.
        address: String,
    },
    /// The id was used before.
    #[error("{node} cannot join: {group} has had members up to {newest}, and ids are never reused; choose a higher id")]
    IdUsed {
        /// New node.
        node: NodeId,
        /// The group.
        group: GroupId,
        /// Highest id so far.
        newest: NodeId,
    },
    /// The replacement is already a voter, so it cannot replace another one.
    #[error(
        "{node} is already a voter of {group} and cannot replace another one; repeat tenure log add until it is done, \
         then remove the old voter"
    )]
    AlreadyVoter {
        /// Replacement.
        node: NodeId,
        /// The group.
        group: GroupId,
    },
    /// The node joined with another address.
    #[error("{node} joined {group} with the address {known}; remove it, and let the node join with a higher id")]
    OtherAddress {
        /// New node.
        node: NodeId,
        /// The group.
        group: GroupId,
        /// Address that the group has for it.
        known: String,
    },
    /// The node has lost its disk since it joined.
    #[error("{node} has another data folder than when it joined; remove it, and let the node join with a higher id")]
    OtherIncarnation {
        /// New node.
        node: NodeId,
    },
    /// The node has an older version than the leader.
    #[error(
        "{node} cannot join: it reads formats up to {known}, and the leader of {group} up to {needed}; start it with the newest version \
         that the others have"
    )]
    TooOld {
        /// New node.
        node: NodeId,
        /// The group.
        group: GroupId,
        /// Newest format that the new node reads.
        known: Format,
        /// Newest format that the leader reads.
        needed: Format,
    },
    /// No member has the id of a node to remove.
    #[error(
        "{node} is not a voter of {group}, so it cannot be removed or replaced; if a change was interrupted, \
         add the new node first, and then remove the old ones"
    )]
    NotAMember {
        /// Node to remove.
        node: NodeId,
        /// The group.
        group: GroupId,
    },
    /// Too few voters would be left.
    #[error("only {up} of the {voters} future voters of {group} respond; without a majority nothing could be written")]
    NoMajority {
        /// The group.
        group: GroupId,
        /// Number of future voters.
        voters: usize,
        /// Number of them that respond.
        up: usize,
    },
}

impl Group {
    /// Takes the next steps of a change.
    pub(crate) async fn change_voters(&self, change: &VoterChange) -> Result<Step, ChangeError> {
        let in_progress = ChangeError::InProgress { group: self.id };
        let _guard = self.membership_change.try_lock().map_err(|_| in_progress)?;
        // 1. Complete a change that another leader left unfinished.
        let mut present = self.settle().await?;
        let voters: BTreeSet<u64> = present.voter_ids().collect();
        // 2. Refuse an impossible change.
        self.check_removed(change, &present)?;
        let new_nodes = self.check_new_nodes(change, &present).await?;
        let wanted: BTreeSet<u64> = voters.union(&change.add.keys().copied().collect()).copied().collect();
        let wanted: BTreeSet<u64> = wanted.difference(&change.remove).copied().collect();
        if wanted != voters {
            self.check_majority(&wanted, &present, &new_nodes).await?;
        }
        // 3. Add new nodes as learners, and send them the log.
        let mut learners = new_nodes;
        learners.retain(|node, _| present.get_node(node).is_none());
        if !learners.is_empty() {
            for (node, voter) in &learners {
                tracing::info!(group = %self.id, node, address = voter.address, "sending the log to a new node");
            }
            present = self.propose(&present, ChangeMembers::AddNodes(learners)).await?;
        }
        let joining: BTreeSet<u64> = wanted.difference(&voters).copied().collect();
        if let Some(behind) = self.behind(&joining).await? {
            return Ok(behind);
        }
        if change.only_prepare {
            return Ok(Step::Done {
                voters: voters.into_iter().collect(),
            });
        }
        // 4. If this node is removed, hand over to a remaining voter, which completes the change.
        if !wanted.contains(self.raft.node_id()) {
            hand_over_to(self, |node| wanted.contains(&node)).await;
            self.led_members()?;
        }
        // 5. Replace the voters in one change. A crash before it leaves learners, which have no vote. A crash during it
        //    leaves a change that the next leader completes (1).
        if wanted != voters {
            tracing::info!(group = %self.id, from = ?voters, to = ?wanted, "changing the voters");
            let replaced = ChangeMembers::ReplaceAllVoters(wanted.clone());
            present = self.propose(&present, replaced).await?;
        }
        // 6. Remove learners that were about to join.
        let left: BTreeSet<u64> = change
            .remove
            .iter()
            .copied()
            .filter(|node| present.get_node(node).is_some())
            .collect();
        if !left.is_empty() {
            self.propose(&present, ChangeMembers::RemoveNodes(left)).await?;
        }
        Ok(Step::Done {
            voters: wanted.into_iter().collect(),
        })
    }

    /// Returns the voters if the change is already complete. Sends no requests and changes nothing.
    ///
    /// The last membership entry counts before it is committed. An entry that removes a voter is proposed only after
    /// the old and the new voters have agreed to the change, and the next leader would complete it, too.
    pub(crate) fn voters_if_done(&self, change: &VoterChange) -> Option<Vec<u64>> {
        let metrics = self.raft.server_metrics();
        let members = Arc::clone(&metrics.borrow_watched().membership_config);
        let newest = self.newest_member().max(change.newest_anywhere);
        is_done(change, &members, newest).then(|| members.voter_ids().collect())
    }

    /// Completes a change that another leader left unfinished, because until then majorities of the old and the new
    /// voters are needed. Called at an interval.
    pub(crate) async fn settle_voters(&self) {
        let Ok(_turn) = self.membership_change.try_lock() else {
            return;
        };
        // If it fails, the next call tries again.
        let _ = self.settle().await;
    }

    /// Returns the applied members, and the highest id that a member ever had by then.
    pub(crate) fn applied_members(&self) -> (StoredMembership, u64) {
        let state = self.state.lock();
        (state.membership.clone(), state.newest_member)
    }

    /// Returns the highest id that a member ever had, including unapplied entries of this node's log.
    pub(crate) fn newest_member(&self) -> u64 {
        let metrics = self.raft.server_metrics();
        let effective = metrics
            .borrow_watched()
            .membership_config
            .nodes()
            .map(|(node, _)| *node)
            .max();
        self.state.lock().newest_member.max(effective.unwrap_or(0))
    }

    /// Completes an unfinished change, and returns the members.
    async fn settle(&self) -> Result<StoredMembership, ChangeError> {
        let present = self.led_members()?;
        if present.get_joint_config().len() < 2 {
            return Ok(present);
        }
        tracing::info!(group = %self.id, "completing an unfinished change of voters");
        let nobody_more = ChangeMembers::AddVoterIds(BTreeSet::new());
        self.propose(&present, nobody_more).await
    }

    /// Returns the members, if this node is the leader.
    pub(super) fn led_members(&self) -> Result<StoredMembership, ChangeError> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state.is_leader() {
            return Ok((*metrics.membership_config).clone());
        }
        let hint = metrics.current_leader.map(NodeId::new);
        Err(ChangeError::NotLeader { hint })
    }

    /// Checks the nodes to remove. A node that is not a member may have been removed by an earlier request, but its id
    /// must have existed, and a replacement needs a current voter.
    fn check_removed(&self, change: &VoterChange, present: &StoredMembership) -> Result<(), ChangeError> {
        let newest = self.newest_member().max(change.newest_anywhere);
        let is_voter = |node: &u64| present.voter_ids().any(|voter| voter == *node);
        let is_repeat = change.add.keys().all(is_voter);
        // A replacement joins a group only by the change that removes the other voter.
        if let Some(node) = change.add.keys().next()
            && is_repeat
            && change.remove.iter().any(is_voter)
        {
            let (node, group) = (NodeId::new(*node), self.id);
            return Err(ChangeError::AlreadyVoter { node, group });
        }
        let was_never = |node: &u64| present.get_node(node).is_none() && *node > newest;
        let mut removed = change.remove.iter();
        let unknown = removed.find(|node| if is_repeat { was_never(node) } else { !is_voter(node) });
        match unknown {
            Some(node) => Err(ChangeError::NotAMember {
                node: NodeId::new(*node),
                group: self.id,
            }),
            None => Ok(()),
        }
    }

    /// Returns the new nodes with the identities that they report.
    async fn check_new_nodes(
        &self,
        change: &VoterChange,
        present: &StoredMembership,
    ) -> Result<BTreeMap<u64, Voter>, ChangeError> {
        let mut new_nodes = BTreeMap::new();
        for (number, address) in &change.add {
            let node = NodeId::new(*number);
            let member = present.get_node(number);
            let newest = self.newest_member();
            if member.is_none() && *number <= newest {
                let (group, newest) = (self.id, NodeId::new(newest));
                return Err(ChangeError::IdUsed { node, group, newest });
            }
            if let Some(member) = member.filter(|member| member.address != *address) {
                let (group, known) = (self.id, member.address.clone());
                return Err(ChangeError::OtherAddress { node, group, known });
            }
            let hello = self.network.hello(*number, address).await;
            let hello = hello.filter(|hello| hello.node == *number);
            let reported =
                hello.and_then(|hello| Some((Incarnation::new(hello.incarnation)?, Format::from_wire(hello.format))));
            match (member, reported) {
                (Some(member), Some((incarnation, _))) if member.incarnation != Some(incarnation) => {
                    return Err(ChangeError::OtherIncarnation { node });
                }
                (Some(member), Some(_)) => drop(new_nodes.insert(*number, member.clone())),
                // Already a voter when an earlier request was repeated.
                (Some(_), None) if present.voter_ids().any(|voter| voter == *number) => {}
                (_, None) => {
                    let address = address.clone();
                    return Err(ChangeError::NoResponse { node, address });
                }
                // The group's format may be newer than the last one applied here, but not newer than what this node
                // reads.
                (None, Some((_, known))) if known < self.store.formats().own() => {
                    let (group, needed) = (self.id, self.store.formats().own());
                    return Err(ChangeError::TooOld {
                        node,
                        group,
                        known,
                        needed,
                    });
                }
                (None, Some((incarnation, _))) => {
                    let voter = Voter {
                        address: address.clone(),
                        incarnation: Some(incarnation),
                    };
                    new_nodes.insert(*number, voter);
                }
            }
        }
        Ok(new_nodes)
    }

    /// Checks that a majority of the future voters responds. The new nodes have just responded.
    async fn check_majority(
        &self,
        wanted: &BTreeSet<u64>,
        present: &StoredMembership,
        new_nodes: &BTreeMap<u64, Voter>,
    ) -> Result<(), ChangeError> {
        let here = *self.raft.node_id();
        let known = |node: &&u64| **node == here || new_nodes.contains_key(node);
        let others = wanted.iter().filter(|node| !known(node));
        let asked: Vec<_> = others
            .filter_map(|node| Some(self.network.newest_vote(*node, present.get_node(node)?)))
            .map(|answer| tokio::time::timeout(REQUEST_TIMEOUT, answer))
            .collect();
        let answers = futures::future::join_all(asked).await;
        let answered = answers.iter().filter(|answer| matches!(answer, Ok(Some(_)))).count();
        let (voters, up) = (wanted.len(), answered + wanted.iter().filter(known).count());
        if up > voters / 2 {
            Ok(())
        } else {
            let group = self.id;
            Err(ChangeError::NoMajority { group, voters, up })
        }
    }

    /// Returns the new node that lacks the most entries. First waits a moment for all of them to catch up.
    async fn behind(&self, joining: &BTreeSet<u64>) -> Result<Option<Step>, ChangeError> {
        let end = self.raft.metrics().borrow_watched().last_log_index;
        let missing = |metrics: &openraft::RaftMetrics<TypeConfig>, node: &u64| {
            let matching = metrics
                .replication
                .as_ref()
                .and_then(|all| all.get(node).copied().flatten());
            let held = matching.map_or(0, |matching| matching.index + 1);
            end.map_or(0, |end| end + 1).saturating_sub(held)
        };
        let waiting = self.raft.wait(Some(CATCH_UP_TIMEOUT));
        let is_over = |metrics: &openraft::RaftMetrics<TypeConfig>| {
            !metrics.state.is_leader() || joining.iter().all(|node| missing(metrics, node) == 0)
        };
        // After a timeout the progress is reported below.
        let _ = waiting.metrics(is_over, "new nodes have the whole log").await;
        self.led_members()?;
        let metrics = self.raft.metrics().borrow_watched().clone();
        let missing = joining.iter().map(|node| (missing(&metrics, node), NodeId::new(*node)));
        let last = missing.max().filter(|(missing_entries, _)| *missing_entries > 0);
        Ok(last.map(|(missing_entries, node)| Step::CatchesUp { node, missing_entries }))
    }

    /// Changes the members if they are still `decided_by`, and returns the new ones. Removed voters are not kept as
    /// learners.
    async fn propose(
        &self,
        decided_by: &StoredMembership,
        change: ChangeMembers<u64, Voter>,
    ) -> Result<StoredMembership, ChangeError> {
        let in_progress = ChangeError::InProgress { group: self.id };
        // This node may have lost the leadership and won it again. Then the log may contain a change of another leader.
        let unchanged: Precondition<TypeConfig> = Precondition::LastMembershipLogId {
            last_membership_log_id: *decided_by.log_id(),
        };
        let raft = self.raft.clone();
        // Spawned, so that it completes even if the caller gives up. A change of voters takes two entries, and between
        // them both majorities are needed.
        let changing = tokio::spawn(async move { raft.change_membership_if(change, false, [unchanged]).await });
        let changed = tokio::time::timeout(COMMIT_TIMEOUT, changing).await;
        match changed
            .map_err(|_| in_progress.clone())?
            .map_err(|_| in_progress.clone())?
        {
            Ok(changed) => {
                // A membership entry always returns the members.
                let members = changed.membership.unwrap_or_default();
                Ok(StoredMembership::new(Some(changed.log_id), members))
            }
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(leader))) => {
                let hint = leader.leader_id.map(NodeId::new);
                Err(ChangeError::NotLeader { hint })
            }
            Err(error) => {
                tracing::info!(group = %self.id, %error, "the members could not be changed; the caller will retry");
                Err(in_progress)
            }
        }
    }
}

/// Whether a change is complete: all added nodes are voters at the given address, all removed ones are former members,
/// and no change is in progress.
fn is_done(change: &VoterChange, members: &StoredMembership, newest_member: u64) -> bool {
    let votes = |(node, address): (&u64, &String)| {
        let is_there = |member: &Voter| member.address == *address;
        members.voter_ids().any(|voter| voter == *node) && members.get_node(node).is_some_and(is_there)
    };
    let is_gone = |node: &u64| members.get_node(node).is_none() && *node <= newest_member;
    let is_settled = members.membership().get_joint_config().len() == 1;
    is_settled && change.add.iter().all(votes) && change.remove.iter().all(is_gone)
}

#[cfg(test)]
pub(crate) mod tests {
    use tenure_log::ManualClock;
    use tenure_log_storage::fault::SimDisk;
    use tenure_log_storage::{QuorumId, Scheduling};
    use tenure_types::{Clock, LeaseLength, WallTime};
    use tokio::net::TcpListener;

    use super::*;
    use crate::raft::types::Membership;
    use crate::transport::{TcpDial, Timeouts, Transport};
    use crate::{Bootstrap, LogNode, Member, NodeOptions, Profile, drive_by_thread};

    /// Generous timeout for everything in these tests.
    const BOUND: Duration = Duration::from_secs(60);

    /// Returns an address at which no node answers.
    fn address(number: u64) -> String {
        format!("127.0.0.1:{number}")
    }

    fn voters(numbers: impl IntoIterator<Item = u64>) -> BTreeMap<u64, Voter> {
        let voter = |number| Voter {
            address: address(number),
            incarnation: Incarnation::new(number),
        };
        numbers.into_iter().map(|number| (number, voter(number))).collect()
    }

    /// Runs a test with a group whose only voter is this node.
    pub(crate) async fn with_a_group_of_one(clock: Arc<dyn Clock>, test: impl AsyncFnOnce(&Group)) {
        with_groups_of_one(1, clock, async |groups| test(&groups[0]).await).await;
    }

    /// Runs a test with several such groups.
    pub(crate) async fn with_groups_of_one(count: u32, clock: Arc<dyn Clock>, test: impl AsyncFnOnce(&[Group])) {
        let node = first_of(1, count, clock).await;
        let groups = node.groups().to_vec();
        let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let testing = async {
            // The first entry contains the members, the second is written by the new leader.
            let leads = |metrics: &openraft::RaftMetrics<TypeConfig>| {
                metrics.state.is_leader() && metrics.last_applied.is_some_and(|applied| applied.index > 0)
            };
            for group in &groups {
                group.raft.wait(Some(BOUND)).metrics(leads, "it leads").await.unwrap();
            }
            test(&groups).await;
        };
        tokio::select! {
            served = node.serve(port, || {}, std::future::pending()) => served.expect("the node serves until the test ends"),
            () = testing => {}
        }
    }

    /// Starts the first of this number of voters. The others do not respond.
    pub(crate) async fn first_of(voters: u64, groups: u32, clock: Arc<dyn Clock>) -> LogNode {
        let member = |number| Member {
            node: NodeId::new(number),
            address: address(number),
            incarnation: Incarnation::new(number).unwrap(),
        };
        let mut options = NodeOptions::new(NodeId::new(1));
        options.profile = Profile::Fast;
        options.bootstrap = Some(Bootstrap {
            quorum: QuorumId::new(1),
            groups,
            lease_max: LeaseLength::from_millis(1000).unwrap(),
            good_until: WallTime::from_unix_millis(u64::MAX),
            members: (1..=voters).map(member).collect(),
        });
        let timeouts = Timeouts {
            connect: BOUND,
            silence: BOUND,
        };
        let transport = Transport::new(Arc::new(TcpDial), None, timeouts);
        let drive = drive_by_thread(Scheduling::Ordinary, Box::new(|error| unreachable!("{error}")));
        let disk = Arc::new(SimDisk::new());
        LogNode::start(options, disk, clock, transport, drive).await.unwrap()
    }

    #[tokio::test]
    async fn a_change_that_was_decided_before_another_one_does_not_undo_it() {
        with_a_group_of_one(Arc::new(ManualClock::new()), async |group| {
            let before = group.settle().await.unwrap();
            let after = group.propose(&before, ChangeMembers::AddNodes(voters([2]))).await;
            let after = after.unwrap();
            // Members before the change.
            let late = before.nodes().map(|(node, voter)| (*node, voter.clone())).collect();
            let late = group.propose(&before, ChangeMembers::ReplaceAllNodes(late)).await;
            assert_eq!(late, Err(ChangeError::InProgress { group: group.id }));
            let in_time = group.propose(&after, ChangeMembers::AddNodes(voters([3]))).await;
            let members: Vec<_> = in_time.unwrap().nodes().map(|(node, _)| *node).collect();
            assert_eq!(members, [1, 2, 3]);
        })
        .await;
    }

    #[test]
    fn a_change_is_complete_when_added_nodes_are_voters_and_removed_nodes_are_gone() {
        // Node 4 has replaced node 1, and node 5 is about to join.
        let settled = vec![BTreeSet::from([2, 3, 4])];
        let half_way = vec![BTreeSet::from([2, 3, 4]), BTreeSet::from([2, 3])];
        let done_with = |voting: &[BTreeSet<u64>], add: &[(u64, u64)], remove: &[u64]| {
            let members = Membership::new(voting.to_vec(), voters([2, 3, 4, 5])).unwrap();
            let members = StoredMembership::new(None, members);
            let change = VoterChange {
                add: add.iter().map(|(node, at)| (*node, address(*at))).collect(),
                remove: remove.iter().copied().collect(),
                only_prepare: false,
                newest_anywhere: 5,
            };
            is_done(&change, &members, 5)
        };
        let done = |add: &[(u64, u64)], remove: &[u64]| done_with(&settled, add, remove);
        assert!(!done_with(&half_way, &[(4, 4)], &[1]), "another change is in progress");
        assert!(done(&[(4, 4)], &[1]) && done(&[(4, 4)], &[]) && done(&[], &[1]));
        assert!(!done(&[(5, 5)], &[1]), "the node is not a voter");
        assert!(!done(&[(4, 9)], &[1]), "the node has another address");
        assert!(!done(&[(4, 4)], &[2]), "the node is a voter");
        assert!(!done(&[], &[5]), "the node is a member");
        assert!(!done(&[], &[6]), "the id never existed");
    }
}

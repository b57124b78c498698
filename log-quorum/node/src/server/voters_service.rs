//! Service for operators' commands about the members of the quorum.
//! Changes voters only for a caller with the certificate of a log node that was not removed. A removed one is only told
//! if its change is already complete. Data nodes have certificates of the same authority, but may only read the
//! members. `group/voters` makes the changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver as _;
use tenure_types::{LeaseLength, NodeId};
use tenure_wire::log_v1::{self as wire, change_voters_response::Outcome};
use tonic::{Request, Response, Status};

use crate::generated::voters_server::Voters;
use crate::group::Group;
use crate::group::voters::{ChangeError, Step, VoterChange};
use crate::identity::{Caller, Proof};

/// Maximum number of nodes in one change. Quorums are small.
const NODES_MAX: usize = 64;
/// Maximum length of `host:port`: a DNS name has at most 253 characters.
const ADDRESS_BYTES_MAX: usize = 260;

/// Service for operators.
pub(crate) struct VotersService {
    /// Identity of this node.
    pub here: Caller,
    /// Longest lease that a fence may request.
    pub lease_max: LeaseLength,
    /// Groups, by number.
    pub groups: Arc<Vec<Group>>,
    /// Proof of identity that callers must provide.
    pub proof: Proof,
    /// Announcement of this node.
    pub announcement: wire::LogAnnouncement,
}

#[tonic::async_trait]
impl Voters for VotersService {
    async fn show(
        &self,
        _request: Request<wire::ShowVotersRequest>,
    ) -> Result<Response<wire::ShowVotersResponse>, Status> {
        Ok(Response::new(wire::ShowVotersResponse {
            quorum: Bytes::copy_from_slice(&self.here.quorum.get().to_be_bytes()),
            lease_max_millis: self.lease_max.as_millis(),
            groups: self.groups.iter().map(voters_of).collect(),
            zone: self.announcement.zone.clone(),
            metrics: self.announcement.metrics.clone(),
            is_disk_full: self.groups.iter().any(Group::is_disk_full),
        }))
    }

    async fn change(
        &self,
        request: Request<wire::ChangeVotersRequest>,
    ) -> Result<Response<wire::ChangeVotersResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let proven = self.proof.judge(&extensions, NodeId::new(request.caller));
        proven.map_err(|rejection| Status::permission_denied(rejection.to_string()))?;
        if request.quorum[..] != self.here.quorum.get().to_be_bytes()[..] {
            return Err(Status::permission_denied("this node belongs to another quorum"));
        }
        let group = usize::try_from(request.group)
            .ok()
            .and_then(|index| self.groups.get(index));
        let group = group.ok_or_else(|| Status::not_found("the group does not exist"))?;
        let newest_anywhere = self.groups.iter().map(Group::newest_member).max().unwrap_or(0);
        let caller = request.caller;
        let change = VoterChange {
            newest_anywhere,
            ..change_from_wire(request)?
        };
        if self.was_removed(caller, newest_anywhere) {
            return answer_removed_caller(caller, group, &change).map(Response::new);
        }
        let outcome = match group.change_voters(&change).await {
            Ok(Step::Done { voters }) => Outcome::Done(wire::VotersChanged { voters }),
            Ok(Step::CatchesUp { node, missing_entries }) => Outcome::CatchesUp(wire::VoterCatchesUp {
                node: node.get(),
                missing_entries,
            }),
            Err(ChangeError::NotLeader { hint }) => Outcome::LedElsewhere(wire::VotersLedElsewhere {
                leader: hint.and_then(|leader| member(group, leader)),
            }),
            Err(not_yet @ ChangeError::InProgress { .. }) => return Err(Status::unavailable(not_yet.to_string())),
            Err(
                refused @ (ChangeError::NoResponse { .. }
                | ChangeError::IdUsed { .. }
                | ChangeError::OtherIncarnation { .. }
                | ChangeError::TooOld { .. }
                | ChangeError::NotAMember { .. }
                | ChangeError::AlreadyVoter { .. }
                | ChangeError::OtherAddress { .. }
                | ChangeError::NoMajority { .. }),
            ) => return Err(Status::failed_precondition(refused.to_string())),
        };
        Ok(Response::new(wire::ChangeVotersResponse { outcome: Some(outcome) }))
    }
}

impl VotersService {
    /// Whether a log node was a member and no longer is one of any group. Its key may be compromised.
    fn was_removed(&self, node: u64, newest: u64) -> bool {
        let is_member = |group: &Group| {
            let metrics = group.raft().server_metrics();
            let membership = &metrics.borrow_watched().membership_config;
            membership.get_node(&node).is_some()
        };
        node <= newest && !self.groups.iter().any(is_member)
    }
}

/// Answers a removed caller, which may be the node that the change has removed and that did not get the response. The
/// list of voters is not secret.
fn answer_removed_caller(
    caller: u64,
    group: &Group,
    change: &VoterChange,
) -> Result<wire::ChangeVotersResponse, Status> {
    let voters = group.voters_if_done(change).ok_or_else(|| {
        Status::permission_denied(format!(
            "log-{caller} was removed from the quorum; use the certificate of a current member"
        ))
    })?;
    let outcome = Some(Outcome::Done(wire::VotersChanged { voters }));
    Ok(wire::ChangeVotersResponse { outcome })
}

/// Returns the members of a group that are applied on this node.
fn voters_of(group: &Group) -> wire::GroupVoters {
    let (members, newest_member) = group.applied_members();
    // The borrow must end before `status` takes another one: with openraft's thread waiting in between, both would wait for ever.
    let leader = group.raft().metrics().borrow_watched().current_leader;
    wire::GroupVoters {
        leader,
        voters: members.voter_ids().collect(),
        members: members.nodes().map(|(node, voter)| voter.to_wire(*node)).collect(),
        newest_member,
        behind: group.status().behind.into_iter().map(NodeId::get).collect(),
    }
}

fn member(group: &Group, node: NodeId) -> Option<wire::LogMember> {
    let metrics = group.raft().server_metrics();
    let members = &metrics.borrow_watched().membership_config;
    members.get_node(&node.get()).map(|voter| voter.to_wire(node.get()))
}

fn change_from_wire(request: wire::ChangeVotersRequest) -> Result<VoterChange, Status> {
    let (added, removed) = (request.add.len(), request.remove.len());
    if added + removed == 0 || added + removed > NODES_MAX {
        return Err(Status::invalid_argument(format!(
            "{} nodes in one change, but it must have from 1 to {NODES_MAX}",
            added + removed
        )));
    }
    let add: BTreeMap<_, _> = request
        .add
        .into_iter()
        .map(|member| (member.node, member.address))
        .collect();
    let remove: BTreeSet<_> = request.remove.into_iter().collect();
    let is_address = |address: &String| !address.is_empty() && address.len() <= ADDRESS_BYTES_MAX;
    let is_sound = add.len() == added && remove.len() == removed && add.keys().all(|node| !remove.contains(node));
    if !is_sound || !add.values().all(is_address) || add.contains_key(&0) {
        return Err(Status::invalid_argument(
            "name each node only once, and give each new one an id of at least 1 and an address",
        ));
    }
    Ok(VoterChange {
        add,
        remove,
        only_prepare: request.only_prepare,
        newest_anywhere: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(add: &[(u64, &str)], remove: &[u64]) -> wire::ChangeVotersRequest {
        let member = |(node, address): &(u64, &str)| wire::LogMember {
            node: *node,
            address: (*address).to_owned(),
        };
        wire::ChangeVotersRequest {
            add: add.iter().map(member).collect(),
            remove: remove.to_vec(),
            ..wire::ChangeVotersRequest::default()
        }
    }

    #[test]
    fn an_invalid_change_reaches_no_group() {
        let sound = change_from_wire(request(&[(4, "a:1"), (5, "b:1")], &[1])).unwrap();
        assert_eq!((sound.add.len(), sound.remove.len()), (2, 1));
        let many: Vec<u64> = (1..=65).collect();
        for (add, remove) in [
            (&[][..], &[][..]),
            (&[(4, "a:1")], &[4]),
            (&[(4, "a:1"), (4, "b:1")], &[]),
            (&[(4, "")], &[]),
            (&[(0, "a:1")], &[]),
            (&[], &[1, 1]),
            (&[], &many),
        ] {
            assert!(change_from_wire(request(add, remove)).is_err(), "{add:?} {remove:?}");
        }
    }
}

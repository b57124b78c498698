//! Service for the other voters.
//! Accepts calls only from a member of the quorum with its own certificate and the incarnation that the group knows.
//! Entries are passed to openraft and answered in order. Before its bootstrap is complete the node answers only
//! `Hello`.

use std::sync::Arc;

use futures::FutureExt;
use futures::stream::{BoxStream, Stream, StreamExt};
use openraft::RaftState;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use tenure_types::{GroupId, NodeId};
use tenure_wire::log_v1::{self as wire, RaftStage};
use tonic::{Extensions, Request, Response, Status, Streaming};

use crate::bootstrap::Bootstrapping;
use crate::generated::raft_server::Raft;
use crate::group::{Group, GroupRaft, read_state};
use crate::identity::{Caller, CallerStatus, Proof, Rejection};
use crate::raft::format::Formats;
use crate::raft::network::{log_id_from_wire, log_id_to_wire, raft_vote_from_wire, raft_vote_to_wire, until_dropped};
use crate::raft::stored;
use crate::raft::types::{Entry, TypeConfig};
use crate::server::receive_snapshot;

/// Service for the voters of all groups of this node.
pub(crate) struct RaftService {
    /// Identity of this node.
    pub here: Caller,
    /// Groups, by number.
    pub groups: Arc<Vec<Group>>,
    /// Progress of this node's bootstrap.
    pub bootstrapping: Bootstrapping,
    /// Proof of identity that other voters must provide.
    pub proof: Proof,
}

impl RaftService {
    /// Returns the group of a call if the caller is admitted.
    fn admit(&self, extensions: &Extensions, caller: Option<&wire::RaftCaller>) -> Result<&Group, Status> {
        if !self.bootstrapping.takes_part() {
            if let Some(member) = self.calls_as_voter(extensions, caller) {
                self.bootstrapping.was_called_by(member);
            }
            return Err(Status::unavailable(
                "this node does not take part yet; its bootstrap is in progress",
            ));
        }
        let group = caller.and_then(|caller| self.group(caller.group));
        if group.is_some_and(Group::is_stopping) {
            return Err(Status::unavailable("this node is stopping"));
        }
        let known = |node: NodeId| self.status_of(group, node);
        let certified = |id| {
            let node = NodeId::new(caller.map_or(0, |caller| caller.node));
            self.proof.judge(extensions, node).map(|()| id)
        };
        match self.here.admit(caller, known).and_then(certified) {
            Ok(id) => group.ok_or_else(|| Status::not_found(format!("{id} does not exist here"))),
            Err(rejection) => {
                tracing::warn!(%rejection, "rejected a call from another log node");
                Err(refused(rejection))
            }
        }
    }

    /// Returns the caller if it is a log node that knows the incarnation of this folder. Voters are only called once
    /// the quorum has begun.
    fn calls_as_voter(&self, extensions: &Extensions, caller: Option<&wire::RaftCaller>) -> Option<NodeId> {
        let caller = caller?;
        let (node, here) = (NodeId::new(caller.node), self.here);
        let is_meant = caller.quorum[..] == here.quorum.get().to_be_bytes()[..]
            && caller.target == here.node.get()
            && caller.target_incarnation == here.incarnation.get();
        (is_meant && self.proof.judge(extensions, node).is_ok()).then_some(node)
    }

    /// Returns the stage of this node.
    fn stage(&self) -> RaftStage {
        match self.bootstrapping.stage() {
            RaftStage::Ready if self.groups.iter().any(|group| group.store().has_begun()) => RaftStage::Begun,
            stage @ (RaftStage::Unspecified | RaftStage::Fresh | RaftStage::Ready | RaftStage::Begun) => stage,
        }
    }

    fn group(&self, id: u32) -> Option<&Group> {
        self.groups.get(usize::try_from(id).ok()?)
    }

    /// Returns the membership of a node according to the group's newest membership, or to the bootstrap before there is
    /// one.
    fn status_of(&self, group: Option<&Group>, node: NodeId) -> CallerStatus {
        let Some(group) = group else {
            return CallerStatus::Removed;
        };
        let metrics = group.raft().server_metrics();
        let membership = Arc::clone(&metrics.borrow_watched().membership_config);
        let incarnation = if membership.voter_ids().next().is_none() {
            self.bootstrapping.incarnation_of(node)
        } else {
            membership.get_node(&node.get()).and_then(|member| member.incarnation)
        };
        match incarnation {
            Some(incarnation) => CallerStatus::Member(incarnation),
            None if node.get() > group.newest_member() => CallerStatus::NewerId,
            None => CallerStatus::Removed,
        }
    }
}

fn refused(rejection: Rejection) -> Status {
    match rejection {
        Rejection::NoCaller => Status::invalid_argument(rejection.to_string()),
        Rejection::OtherNode { .. } => Status::failed_precondition(rejection.to_string()),
        Rejection::OtherQuorum { .. }
        | Rejection::NotAMember { .. }
        | Rejection::CertificateMismatch { .. }
        | Rejection::StaleTarget { .. }
        | Rejection::OtherIncarnation { .. } => Status::permission_denied(rejection.to_string()),
    }
}

#[tonic::async_trait]
impl Raft for RaftService {
    type AppendStream = BoxStream<'static, Result<wire::RaftAppendResponse, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<wire::RaftAppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let (_, extensions, mut inbound) = request.into_parts();
        let Some(first) = inbound.message().await? else {
            return Ok(Response::new(futures::stream::empty().boxed()));
        };
        let group = self.admit(&extensions, first.caller.as_ref())?;
        let (raft, formats) = (group.raft().clone(), group.store().formats().clone());
        // Waits for openraft's core. While the core saves a vote it takes no new stream. Otherwise every retry of the
        // leader would leave a whole stream's worth of requests queued in it.
        read_state(&raft, |_| ()).await.map_err(stopped)?;
        let first = append_from_wire(first, &formats)?;
        let requests = futures::stream::iter([first]).chain(readable(inbound, formats));
        let journal = group.store().clone();
        let requests = requests.then(move |request| {
            let journal = journal.clone();
            async move {
                if !request.entries.is_empty() {
                    journal.wait_for_capacity().await;
                }
                request
            }
        });
        // A request that waits for capacity is dropped with its caller.
        let (open, requests) = until_dropped(requests.take_until(group.stops().boxed()).boxed());
        let answers = answers(group, requests).inspect(move |_| _ = &open);
        // An answer that is still due when the core ends would be an error to openraft.
        Ok(Response::new(answers.take_until(group.stops().boxed()).boxed()))
    }

    async fn vote(&self, request: Request<wire::RaftVoteRequest>) -> Result<Response<wire::RaftVoteResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let group = self.admit(&extensions, request.caller.as_ref())?;
        let vote_request = vote_from_wire(&request, group.raft())?;
        if !group.may_vote_for(vote_request.last_log_id) {
            return refuse_vote(group).await;
        }
        let response = group.raft().vote(vote_request).await.map_err(stopped)?;
        Ok(Response::new(vote_to_wire(&response)))
    }

    async fn pre_vote(
        &self,
        request: Request<wire::RaftVoteRequest>,
    ) -> Result<Response<wire::RaftVoteResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let group = self.admit(&extensions, request.caller.as_ref())?;
        let vote_request = vote_from_wire(&request, group.raft())?;
        if !group.may_vote_for(vote_request.last_log_id) {
            return refuse_vote(group).await;
        }
        let response = group.raft().pre_vote(vote_request).await.map_err(stopped)?;
        Ok(Response::new(vote_to_wire(&response)))
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::RaftTransferLeaderRequest>,
    ) -> Result<Response<wire::RaftTransferLeaderResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let raft = self.admit(&extensions, request.caller.as_ref())?.raft();
        let from = request.from_leader.as_ref().ok_or_else(|| missing("from_leader"))?;
        let last = request.last_log_id.as_ref().map(log_id_from_wire);
        let request = TransferLeaderRequest::new(raft_vote_from_wire(from), request.to_node, last);
        let response = raft.handle_transfer_leader(request).await.map_err(stopped)?;
        Ok(Response::new(wire::RaftTransferLeaderResponse {
            accepted: response.is_ok(),
        }))
    }

    async fn confirm(
        &self,
        request: Request<wire::RaftConfirmRequest>,
    ) -> Result<Response<wire::RaftConfirmResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let raft = self.admit(&extensions, request.caller.as_ref())?.raft();
        // Read in openraft's core, in order with the votes that it gives. Published metrics may lag behind.
        let response = read_state(raft, |state| wire::RaftConfirmResponse {
            vote: Some(raft_vote_to_wire(state.vote_ref())),
            log: Some(wire::RaftLogEnd {
                last: state.log_ids.last().map(log_id_to_wire),
                members: state.membership_state.effective().log_id().as_ref().map(log_id_to_wire),
                leads: state.server_state.is_leader(),
            }),
        });
        Ok(Response::new(response.await.map_err(stopped)?))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<wire::RaftSnapshotPart>>,
    ) -> Result<Response<wire::RaftSnapshotResponse>, Status> {
        let (_, extensions, mut inbound) = request.into_parts();
        let first = inbound.message().await?.and_then(|part| part.part);
        let Some(wire::raft_snapshot_part::Part::Begin(begin)) = first else {
            return Err(missing("begin"));
        };
        let group = self.admit(&extensions, begin.caller.as_ref())?;
        receive_snapshot::receive(group, &begin, inbound)
            .await
            .map(Response::new)
    }

    async fn hello(
        &self,
        request: Request<wire::RaftHelloRequest>,
    ) -> Result<Response<wire::RaftHelloResponse>, Status> {
        if !self.proof.is_log_node(request.extensions()) {
            return Err(Status::permission_denied("only a log node may call this"));
        }
        if request.into_inner().quorum[..] != self.here.quorum.get().to_be_bytes()[..] {
            return Err(refused(Rejection::OtherQuorum {
                quorum: self.here.quorum,
            }));
        }
        let caller = self.here.to(GroupId::new(0), self.here.node, None);
        let format = self.groups.first().map(|group| group.store().formats().own().to_wire());
        Ok(Response::new(wire::RaftHelloResponse {
            quorum: caller.quorum,
            node: caller.node,
            incarnation: caller.incarnation,
            stage: self.stage().into(),
            format: format.unwrap_or(0),
        }))
    }
}

/// Returns the response of a voter that must not vote now. Like every response it contains the newest vote and the end
/// of the log.
async fn refuse_vote(group: &Group) -> Result<Response<wire::RaftVoteResponse>, Status> {
    let refusal =
        |state: &RaftState<TypeConfig>| VoteResponse::new(state.vote_ref(), state.log_ids.last().copied(), false);
    let response = read_state(group.raft(), refusal).await.map_err(stopped)?;
    Ok(Response::new(vote_to_wire(&response)))
}

/// Returns the requests up to the first unreadable one, which ends the stream.
fn readable(
    inbound: Streaming<wire::RaftAppendRequest>,
    formats: Formats,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static {
    futures::stream::unfold((inbound, formats), |(mut inbound, formats)| async {
        let message = inbound.message().await.ok()??;
        match append_from_wire(message, &formats) {
            Ok(request) => Some((request, (inbound, formats))),
            Err(status) => {
                tracing::error!(%status, "a replication request could not be decoded");
                None
            }
        }
    })
}

fn answers(
    group: &Group,
    requests: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static,
) -> BoxStream<'static, Result<wire::RaftAppendResponse, Status>> {
    let (leader_contact, budget) = (group.leader_contact(), Arc::clone(&group.snapshot_files().budget));
    group
        .raft()
        .stream_append(requests)
        .inspect(move |answer| {
            if matches!(answer, Ok(Ok(_))) {
                leader_contact.note();
            }
        })
        .map(move |answer| Ok(append_to_wire(answer.map_err(stopped)?, budget.is_disk_full())))
        .boxed()
}

fn append_from_wire(
    request: wire::RaftAppendRequest,
    formats: &Formats,
) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
    let vote = request.vote.as_ref().ok_or_else(|| missing("vote"))?;
    let entries = request.entries.into_iter();
    let decoded = entries.map(|entry| stored::decode_entry(entry, formats));
    let entries: Result<Vec<Entry>, _> = decoded.collect();
    Ok(AppendEntriesRequest {
        vote: raft_vote_from_wire(vote),
        prev_log_id: request.prev.as_ref().map(log_id_from_wire),
        entries: entries.map_err(|unreadable| Status::invalid_argument(unreadable.to_string()))?,
        leader_commit: request.commit.as_ref().map(log_id_from_wire),
    })
}

fn append_to_wire(result: AppendResult<TypeConfig>, is_disk_full: bool) -> wire::RaftAppendResponse {
    use wire::raft_append_response::Outcome;
    let mut conflict_hint = Vec::new();
    let outcome = match result {
        Ok(matching) => Outcome::Matching(wire::RaftMatching {
            log_id: matching.as_ref().map(log_id_to_wire),
        }),
        Err(AppendError::Conflict { log_id, hint }) => {
            conflict_hint.extend(hint.iter().flat_map(|hint| &hint.log_ids).map(log_id_to_wire));
            Outcome::Conflict(log_id_to_wire(&log_id))
        }
        Err(AppendError::HigherVote(vote)) => Outcome::HigherVote(raft_vote_to_wire(&vote)),
    };
    wire::RaftAppendResponse {
        outcome: Some(outcome),
        conflict_hint,
        is_disk_full,
    }
}

fn vote_from_wire(request: &wire::RaftVoteRequest, raft: &GroupRaft) -> Result<VoteRequest<TypeConfig>, Status> {
    let vote = request.vote.as_ref().ok_or_else(|| missing("vote"))?;
    let last = request.last_log_id.as_ref().map(log_id_from_wire);
    let mut vote_request = VoteRequest::new(raft_vote_from_wire(vote), last);
    // A transfer counts as one from the leader that this node follows. A late one from an earlier leader then causes an election, which is
    // harmless because nothing relies on openraft's leases.
    let followed = || raft.server_metrics().borrow_watched().vote;
    vote_request.leadership_transfer_from = request.leadership_transfer.then(followed);
    Ok(vote_request)
}

fn vote_to_wire(response: &VoteResponse<TypeConfig>) -> wire::RaftVoteResponse {
    wire::RaftVoteResponse {
        vote: Some(raft_vote_to_wire(&response.vote)),
        last_log_id: response.last_log_id.as_ref().map(log_id_to_wire),
        granted: response.vote_granted,
    }
}

fn missing(field: &'static str) -> Status {
    Status::invalid_argument(format!("the message has no {field}"))
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("the group has stopped: {error}"))
}

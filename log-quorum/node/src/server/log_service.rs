//! Service for data nodes, snapshotters and the control plane. Each call is checked against the `rights` of its caller.
//! Calls of one connection reach their group in order, except for trims. A caller that does not read its answers, or
//! exceeds the limit for calls in flight, delays only itself. A tail sends only the requested batches.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::stream::{BoxStream, StreamExt};
use prometheus::IntCounter;
use tenure_identity::Credentials;
use tenure_log::Credit;
use tenure_log_protocol::{Answer, Call, Unsettled};
use tenure_types::{Lsn, StreamId};
use tenure_wire::log_v1 as wire;
use tonic::{Request, Response, Status, Streaming};

use super::rights::{Peer, Rights};
use crate::convert;
use crate::generated::log_server::Log;
use crate::group::Group;
use crate::group::answers::Answers;
use crate::group::ingress::Arrived;
use crate::group::tail::Reader;
use crate::raft::types::StoredMembership;
use crate::server::Verifier;
use crate::zones::{Announcements, ZONE_BYTES_MAX};

/// Maximum number of unanswered calls of one caller to one group. An owner has at most 1,024 records in flight, and a
/// node has many owners.
const PENDING_CALLS_MAX: usize = 16_384;
/// Maximum size of the unanswered calls of one caller to one group.
const PENDING_BYTES_MAX: usize = 32 << 20;

/// Maximum number of renewals or streams in one request: a node has no more shards in a group than the group has
/// streams.
const STREAMS_PER_REQUEST_MAX: usize = tenure_log_protocol::STREAMS_MAX;

/// Service for callers of all groups of this node.
#[derive(Clone)]
pub(crate) struct LogService {
    /// Groups, by number.
    pub groups: Arc<Vec<Group>>,
    /// Checks the stored data on request.
    pub verifier: Verifier,
    /// Announcements of all log nodes.
    pub announcements: Announcements,
    /// Credentials of this node. Without any, as in a simulation, callers have all rights.
    pub credentials: Option<Credentials>,
    /// Number of calls that were denied.
    pub denied: IntCounter,
}

impl LogService {
    fn peer<T>(&self, request: &Request<T>) -> Peer {
        Peer::of(request, self.credentials.as_ref(), &self.denied)
    }

    fn group(&self, id: u32) -> Result<&Group, Status> {
        let group = usize::try_from(id).ok().and_then(|index| self.groups.get(index));
        group.ok_or_else(|| no_group(id, self.groups.len()))
    }
}

fn no_group(id: u32, groups: usize) -> Status {
    Status::not_found(format!("group-{id} does not exist: this quorum has {groups}"))
}

/// Returns the highest id so far that does not belong to a node about to join.
fn newest_voter(members: &StoredMembership, newest: u64) -> u64 {
    let is_voter = |node: &u64| members.voter_ids().any(|voter| voter == *node);
    let joining = members.nodes().map(|(node, _)| *node).filter(|node| !is_voter(node));
    joining
        .map(|node| node.saturating_sub(1))
        .chain([newest])
        .min()
        .unwrap_or(newest)
}

#[tonic::async_trait]
impl Log for LogService {
    type SubmitStream = BoxStream<'static, Result<wire::SubmitResponse, Status>>;
    type TailStream = BoxStream<'static, Result<wire::TailResponse, Status>>;
    type VerifyStream = BoxStream<'static, Result<wire::VerifyResponse, Status>>;

    async fn submit(
        &self,
        request: Request<Streaming<wire::SubmitRequest>>,
    ) -> Result<Response<Self::SubmitStream>, Status> {
        let (peer, mut inbound) = (self.peer(&request), request.into_inner());
        let Some(first) = inbound.message().await? else {
            return Ok(Response::new(futures::stream::empty().boxed()));
        };
        let group = self.group(first.group)?.clone();
        let answers = Answers::default();
        tokio::spawn(submit_all(peer, group, first, inbound, answers.clone()));
        Ok(Response::new(sent(answers)))
    }

    async fn renew(&self, request: Request<wire::RenewRequest>) -> Result<Response<wire::RenewResponse>, Status> {
        let (peer, request) = (self.peer(&request), request.into_inner());
        bounded(request.renews.len())?;
        if request.zone.len() > ZONE_BYTES_MAX {
            let message = format!("the name of the zone has more than {ZONE_BYTES_MAX} bytes");
            return Err(Status::invalid_argument(message));
        }
        let group = self.group(request.group)?;
        let renews: Result<Vec<_>, _> = request.renews.iter().map(convert::renew_from_wire).collect();
        let renews = renews.map_err(bad_message)?;
        of_group(request.group, renews.iter().map(|renew| renew.stream))?;
        peer.check("renewal", |rights| {
            renews.iter().all(|renew| rights.may_own(renew.stream))
        })?;
        let outcomes = group.renew(&renews, &request.zone).await;
        let answers = outcomes.iter().map(convert::renew_outcome_to_wire).collect();
        Ok(Response::new(wire::RenewResponse { answers }))
    }

    async fn describe(
        &self,
        request: Request<wire::DescribeRequest>,
    ) -> Result<Response<wire::DescribeResponse>, Status> {
        self.peer(&request).check("description", Rights::may_describe)?;
        let request = request.into_inner();
        bounded(request.streams.len())?;
        let group = self.group(request.group)?;
        let streams: Vec<_> = request.streams.iter().copied().map(StreamId::from_bits).collect();
        of_group(request.group, streams.iter().copied())?;
        let outcomes = group.describe(&streams).await;
        let answers = outcomes.iter().map(convert::describe_outcome_to_wire).collect();
        Ok(Response::new(wire::DescribeResponse { answers }))
    }

    async fn tail(&self, request: Request<Streaming<wire::TailRequest>>) -> Result<Response<Self::TailStream>, Status> {
        let (peer, mut inbound) = (self.peer(&request), request.into_inner());
        let Some(first) = inbound.message().await? else {
            return Ok(Response::new(futures::stream::empty().boxed()));
        };
        let open = first
            .open
            .ok_or_else(|| Status::invalid_argument("the first message has no open"))?;
        let from = Lsn::new(open.from).ok_or_else(|| Status::invalid_argument("positions begin at 1"))?;
        let stream = StreamId::from_bits(open.stream);
        peer.check("read", |rights| rights.may_tail(stream))?;
        let reader = self.group(stream.group().get())?.tail(stream, from);
        Ok(Response::new(tailed(reader, inbound)))
    }

    async fn verify(&self, request: Request<wire::VerifyRequest>) -> Result<Response<Self::VerifyStream>, Status> {
        self.peer(&request)
            .check("verification", |rights| rights == Rights::ControlPlane)?;
        self.verifier.verify(&self.groups).map(Response::new)
    }

    async fn status(&self, _request: Request<wire::StatusRequest>) -> Result<Response<wire::StatusResponse>, Status> {
        let groups = self
            .groups
            .iter()
            .map(|group| convert::group_status_to_wire(&group.status()));
        let (mut members, mut newest_member) = (BTreeMap::new(), u64::MAX);
        for (of_group, newest) in self.groups.iter().map(Group::applied_members) {
            // A node that is about to join does not have the whole log yet.
            let voters = of_group
                .nodes()
                .filter(|(node, _)| of_group.voter_ids().any(|voter| voter == **node));
            members.extend(voters.map(|(node, voter)| (*node, voter.to_wire(*node))));
            // Minimum over all groups: a joining node may have joined only the first one and may not be a voter yet.
            // Clients must not take it for a removed one.
            newest_member = newest_member.min(newest_voter(&of_group, newest));
        }
        Ok(Response::new(wire::StatusResponse {
            groups: groups.collect(),
            members: members.into_values().collect(),
            newest_member,
            announcements: self.announcements.all(),
        }))
    }
}

/// Submits the calls of a caller to their group until the caller ends the stream.
async fn submit_all(
    peer: Peer,
    group: Group,
    first: wire::SubmitRequest,
    mut inbound: Streaming<wire::SubmitRequest>,
    answers: Answers,
) {
    let group_id = first.group;
    let mut request = first;
    let why = loop {
        if let Err(status) = submit_each(&peer, &group, group_id, request, &answers).await {
            break Err(status);
        }
        match inbound.message().await {
            Ok(Some(next)) => request = next,
            Ok(None) => break Ok(()),
            Err(status) => break Err(status),
        }
    };
    answers.end(why);
}

async fn submit_each(
    peer: &Peer,
    group: &Group,
    group_id: u32,
    request: wire::SubmitRequest,
    answers: &Answers,
) -> Result<(), Status> {
    let at = group.now();
    for submission in request.submissions {
        let call = submission
            .call
            .ok_or_else(|| Status::invalid_argument("a submission has no call"))?;
        // Decodes the whole call first, so that no unreadable call is logged.
        let judged = convert::call_from_wire(&call).map_err(bad_message)?;
        let stream = judged.stream();
        let sender = match &judged {
            Call::Append(append) => Some(append.sender()),
            Call::Fence(_) | Call::Release(_) | Call::Trim(_) | Call::Create(_) | Call::Delete(_) => None,
        };
        of_group(group_id, [stream])?;
        if !answers.wait_for_capacity(PENDING_CALLS_MAX, PENDING_BYTES_MAX).await {
            return Ok(());
        }
        let responder = answers.responder(submission.number, prost::Message::encoded_len(&call));
        // A denial is an answer, because the end of the stream would hit the other calls in it.
        if let Call::Create(create) = &judged
            && matches!(peer.rights(), Rights::DataNode(_))
        {
            group.repeat_create(*create, responder);
            continue;
        }
        if peer.check("change", |rights| rights.may_submit(&judged)).is_err() {
            group.deny(responder);
            continue;
        }
        match (malformed(&judged), judged) {
            // Not logged, because every node would store it and read it again at every start.
            (Some(malformed), _) => responder.answer(malformed),
            (None, Call::Trim(trim)) => group.submit_trim(Arrived { call, at, responder }, trim),
            (None, _) => group.submit(Arrived { call, at, responder }, stream, sender),
        }
    }
    Ok(())
}

/// Returns the answer to an append that is invalid for every stream.
fn malformed(call: &Call) -> Option<wire::answered::Answer> {
    let Call::Append(append) = call else { return None };
    let malformed = append.check().err()?;
    let refused = Answer::Append(Err(Unsettled::Malformed(malformed)));
    Some(convert::answer_to_wire(&refused, Credit::NONE))
}

/// Returns the answers as a stream. Dropping it records that the caller has disconnected.
fn sent(answers: Answers) -> BoxStream<'static, Result<wire::SubmitResponse, Status>> {
    struct DisconnectGuard(Answers);
    impl Drop for DisconnectGuard {
        fn drop(&mut self) {
            self.0.abandon();
        }
    }
    futures::stream::unfold(DisconnectGuard(answers), |answers| async {
        let taken = answers.0.take().await?;
        Some((taken.map(|answers| wire::SubmitResponse { answers }), answers))
    })
    .boxed()
}

/// Sends one batch for each message of the reader, including the first. Ends when the reader ends its requests, or
/// after an error.
fn tailed(
    reader: Reader,
    inbound: Streaming<wire::TailRequest>,
) -> BoxStream<'static, Result<wire::TailResponse, Status>> {
    let begin = Some((reader, inbound, NextRequest::Received));
    futures::stream::unfold(begin, |state| async {
        let (mut reader, mut inbound, asked) = state?;
        match asked {
            NextRequest::Received => {}
            NextRequest::Pending => drop(inbound.message().await.ok()??),
        }
        // If the reader disconnects during the wait, its stream is reset, and tonic drops this future.
        let outcome = reader.next_batch().await;
        let goes_on = outcome.is_ok().then_some((reader, inbound, NextRequest::Pending));
        Some((Ok(convert::tail_outcome_to_wire(&outcome)), goes_on))
    })
    .boxed()
}

/// Whether the request for the next batch was already received.
enum NextRequest {
    Received,
    Pending,
}

fn bounded(asked: usize) -> Result<(), Status> {
    if asked <= STREAMS_PER_REQUEST_MAX {
        Ok(())
    } else {
        Err(Status::invalid_argument(format!(
            "{asked} streams in one request, at most {STREAMS_PER_REQUEST_MAX} are allowed"
        )))
    }
}

/// Checks that all streams belong to the group of the request. The id of a stream contains its group.
fn of_group(group: u32, streams: impl IntoIterator<Item = StreamId>) -> Result<(), Status> {
    match streams.into_iter().find(|stream| stream.group().get() != group) {
        None => Ok(()),
        Some(stream) => Err(Status::invalid_argument(format!("{stream} is not of group-{group}"))),
    }
}

fn bad_message(bad: convert::BadMessage) -> Status {
    Status::invalid_argument(bad.to_string())
}

#[cfg(test)]
mod tests;

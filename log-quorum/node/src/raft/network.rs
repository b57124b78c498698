//! openraft's network: messages between the voters of a group, over gRPC.
//! Requests are pipelined and answered in order. A stream is closed when the peer does not respond within the
//! configured time, or is too slow for the journal to retain its entries. Every call contains the sender's quorum and
//! incarnation, so a voter that lost its disk is not mistaken for its earlier self. `peers` keeps the connections.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, Stream, StreamExt, TryStreamExt};
use openraft::OptionalSend;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption, RaftNetworkFactory,
};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use tenure_types::{GroupId, NodeId};
use tenure_wire::log_v1 as wire;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::backoff::Backoff;
use super::format::Formats;
use super::health::Health;
use super::log_store::ColdReads;
use super::peers::{Clients, Peers};
use super::runtime::stream_with_backoff;
use super::snapshot_parts::{SILENCE_MAX, Sending};
use super::state_machine::SnapshotData;
use super::types::{LeaderId, LogId, Membership, TypeConfig, Vote, Voter};
use super::{lone_commits, stored};
use crate::bootstrap::hello;
use crate::identity::Caller;

/// Maximum size of a message between voters. An entry contains at most an append of 16 MiB and the calls batched with
/// it.
pub(crate) const RAFT_MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Pause before another attempt to reach a peer. Equals the heartbeat interval of the fast profile, so a restarted peer
/// is detected as fast as a running one.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Pause before a group snapshot is sent again to a voter that rejected it. Doubles each time, up to half a minute: a
/// voter with a full disk receives most of the snapshot before it fails.
const SNAPSHOT_RETRY_PAUSE: Duration = Duration::from_millis(500);
const SNAPSHOT_RETRY_DOUBLINGS: u32 = 6;

/// Maximum time for the first response on a replication stream. Until then, each stream gets twice the time that the one before has failed
/// in, because it begins with the same entries.
const FIRST_RESPONSE_TIMEOUT_MAX: Duration = Duration::from_secs(60);

const NO_ADDRESS: &str = "the voter's address is invalid";
const NO_ANSWER: &str = "the voter ended the stream without a response";
const TOO_SLOW: &str = "the voter is too far behind for the journal to retain its entries";

/// Network of one group.
#[derive(Clone)]
pub(crate) struct Network {
    /// Connections to the other members.
    pub peers: Peers,
    /// Health of the members.
    pub health: Health,
    /// Identity of this node.
    pub caller: Caller,
    /// Id of the group.
    pub group: GroupId,
    /// Maximum time without a response while requests are in flight.
    pub silence_max: Duration,
    /// Factor of the group's timeouts.
    pub backoff: Backoff,
    /// Execution of reads from the group snapshot.
    pub cold_reads: ColdReads,
    /// Entry that a voter must have to be sent entries.
    pub cutoff: Cutoff,
    /// Formats of the group on this node.
    pub formats: Formats,
}

/// Entry that a voter must have. Otherwise its replication stream is closed at its next response. Clones share it.
///
/// openraft does not purge entries that are being sent to a voter. After the stream is closed it purges them, and the
/// voter is sent the group snapshot instead. This never affects a majority: only committed entries can be purged, and a
/// majority has those.
#[derive(Clone, Default)]
pub(crate) struct Cutoff(Arc<AtomicU64>);

impl Cutoff {
    /// Sets the entry. `None`: no voter is too slow. Returns whether the entry has changed.
    pub(crate) fn set(&self, entry: Option<u64>) -> bool {
        let entry = entry.unwrap_or(0);
        self.0.swap(entry, Ordering::Relaxed) != entry
    }

    /// Whether the voter that sent this response lacks the entry. A conflict says nothing about its speed.
    fn is_missed_by(&self, answer: &AppendResult<TypeConfig>) -> bool {
        let entry = self.0.load(Ordering::Relaxed);
        matches!(answer, Ok(Some(last)) if last.index < entry)
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &Voter) -> Peer {
        Peer {
            clients: self.peers.clients(target, &node.address),
            caller: self.caller.to(self.group, NodeId::new(target), node.incarnation),
            silence_max: self.silence_max,
            backoff: self.backoff.clone(),
            cold_reads: self.cold_reads,
            cutoff: self.cutoff.clone(),
            formats: self.formats.clone(),
            health: self.health.clone(),
            heartbeats: None,
            failed_after: Duration::ZERO,
            refusals: 0,
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Voter) -> Peer {
        Peer {
            heartbeats: Some(Heartbeats(None)),
            ..self.new_client(target, node).await
        }
    }
}

impl Network {
    /// Returns the newest vote of a voter, or `None` if it does not respond. The caller sets the timeout.
    pub(crate) fn newest_vote(&self, voter: u64, at: &Voter) -> impl Future<Output = Option<Vote>> + use<> {
        let asking = self.ask(voter, at);
        async { asking.await?.vote.as_ref().map(raft_vote_from_wire) }
    }

    /// Asks a voter for its newest vote and the end of its log.
    pub(crate) fn ask(
        &self,
        voter: u64,
        at: &Voter,
    ) -> impl Future<Output = Option<wire::RaftConfirmResponse>> + use<> {
        let clients = self.peers.clients(voter, &at.address);
        let caller = Some(self.caller.to(self.group, NodeId::new(voter), at.incarnation));
        async move {
            let answered = clients?.urgent.confirm(wire::RaftConfirmRequest { caller }).await;
            Some(answered.ok()?.into_inner())
        }
    }

    /// Asks a node for its identity and format. It need not be a member.
    pub(crate) async fn hello(&self, node: u64, address: &str) -> Option<wire::RaftHelloResponse> {
        hello(self.caller.quorum, self.peers.clients(node, address)?.urgent).await
    }
}

/// Client of one other voter. openraft creates one for each vote, and for the heartbeats and the entries of each term.
pub(crate) struct Peer {
    /// `None` if the address is invalid.
    clients: Option<Clients>,
    caller: wire::RaftCaller,
    silence_max: Duration,
    backoff: Backoff,
    cold_reads: ColdReads,
    cutoff: Cutoff,
    formats: Formats,
    health: Health,
    /// `None` unless this is the client for heartbeats.
    heartbeats: Option<Heartbeats>,
    /// Time for which the last replication stream has waited in vain to be opened.
    failed_after: Duration,
    /// Number of successive attempts in which the voter rejected the group snapshot.
    refusals: u32,
}

impl Peer {
    fn clients(&self) -> Result<Clients, RPCError<TypeConfig>> {
        let unreachable = || Unreachable::from_string(NO_ADDRESS);
        self.clients.clone().ok_or_else(|| RPCError::Unreachable(unreachable()))
    }

    /// Waits for the single response of a call, also beyond its timeout: a late vote counts as long as its election lasts.
    async fn ask<T>(
        &self,
        option: &RPCOption,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, RPCError<TypeConfig>> {
        let answered = self.backoff.measure(option.hard_ttl(), call).await;
        let answered = answered.ok_or_else(|| silent(option.hard_ttl()))?;
        answered.map(tonic::Response::into_inner).map_err(unreachable)
    }
}

/// Sends a heartbeat, with a timeout. The call goes on after that, so that the backoff learns whether the voter is slow or down.
async fn measured<T: Send + 'static>(
    backoff: &Backoff,
    option: &RPCOption,
    call: impl Future<Output = Result<T, RPCError<TypeConfig>>> + Send + 'static,
) -> Result<T, RPCError<TypeConfig>> {
    let (measuring, timeout) = (backoff.clone(), option.hard_ttl());
    let call = tokio::spawn(async move { measuring.measure(timeout, call).await });
    // openraft sends no other heartbeat until this returns.
    let answered = tokio::time::timeout(backoff.extend(timeout), call).await;
    answered
        .ok()
        .and_then(Result::ok)
        .flatten()
        .ok_or_else(|| silent(timeout))?
}

impl NetStreamAppend<TypeConfig> for Peer {
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            let Clients { mut urgent, mut bulk } = self.clients()?;
            if let Some(heartbeats) = &mut self.heartbeats {
                // openraft sends one heartbeat per call.
                let Some(heartbeat) = input.next().await else {
                    return Ok(futures::stream::empty().boxed());
                };
                let heartbeat = append_to_wire(heartbeat, Some(self.caller.clone()), &self.formats);
                let mut stream = Heartbeats(heartbeats.0.take());
                let sending = async move {
                    let open = async move |requests| Ok(urgent.append(requests).await?.into_inner());
                    Ok((stream.send(heartbeat, open).await?, stream))
                };
                let (answer, stream) = measured(&self.backoff, &option, sending).await?;
                *heartbeats = stream;
                return Ok(futures::stream::iter([Ok(answer)]).boxed());
            }
            let unanswered = Arc::new(AtomicUsize::new(0));
            let sent = Arc::clone(&unanswered);
            let (mut caller, formats) = (Some(self.caller.clone()), self.formats.clone());
            let (open, input) = until_dropped(stream_with_backoff(self.backoff.clone(), input));
            let requests = lone_commits::merged(input).map(move |request| {
                sent.fetch_add(1, Ordering::Relaxed);
                append_to_wire(request, caller.take(), &formats)
            });
            let (began, retry_within) = (Instant::now(), 2 * std::mem::take(&mut self.failed_after));
            let answers = Answers {
                unanswered,
                silence_max: self
                    .backoff
                    .extend(self.silence_max)
                    .max(retry_within.min(FIRST_RESPONSE_TIMEOUT_MAX)),
                cutoff: self.cutoff.clone(),
                any: false,
                _open: Box::new(open),
            };
            let opened = answers.in_time(bulk.append(requests)).await;
            match opened.and_then(|opened| opened.map_err(unreachable)) {
                Ok(opened) => {
                    // Under load, the last segments of a full disk may not last until the next regular question.
                    let (health, node) = (self.health.clone(), NodeId::new(self.caller.target));
                    let inbound = opened
                        .into_inner()
                        .inspect_ok(move |answer| health.note_answer(node, answer.is_disk_full));
                    Ok(answers.stream(inbound).boxed())
                }
                Err(failed) => {
                    drop(answers);
                    self.failed_after = began.elapsed();
                    // openraft limits the rate of requests, but a refused connection never gets to one.
                    tokio::time::sleep(RETRY_PAUSE).await;
                    Err(failed)
                }
            }
        })
    }
}

/// Stream for all heartbeats to a voter. openraft would open a stream for each, at twice the cost for both nodes.
struct Heartbeats<A = tonic::Streaming<wire::RaftAppendResponse>>(Option<(mpsc::Sender<wire::RaftAppendRequest>, A)>);

impl<A: Stream<Item = Result<wire::RaftAppendResponse, tonic::Status>> + Unpin> Heartbeats<A> {
    /// Sends a heartbeat and returns the response. The stream is reused only after the response has arrived: the
    /// caller may have timed out, and a late response must not be taken for that of the next heartbeat.
    async fn send<O: Future<Output = Result<A, tonic::Status>>>(
        &mut self,
        heartbeat: wire::RaftAppendRequest,
        open: impl FnOnce(mpsc::Receiver<wire::RaftAppendRequest>) -> O,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        if let Some((mut requests, mut answers)) = self.0.take()
            && requests.try_send(heartbeat.clone()).is_ok()
            && let Some(Ok(answer)) = answers.next().await
        {
            self.0 = Some((requests, answers));
            return append_from_wire(answer);
        }
        // There was no stream, or the voter ended it after a rejection or a restart.
        let (mut requests, sent) = mpsc::channel(1);
        let _ = requests.try_send(heartbeat);
        let mut answers = open(sent).await.map_err(unreachable)?;
        let no_answer = || RPCError::Unreachable(Unreachable::from_string(NO_ANSWER));
        let answer = answers.next().await.ok_or_else(no_answer)?.map_err(unreachable)?;
        self.0 = Some((requests, answers));
        append_from_wire(answer)
    }
}

/// Guard of the requests of a connection. Dropping it ends them and releases what they hold, even if the connection is
/// not polling for more.
pub(crate) struct RequestsGuard<S> {
    requests: Arc<Mutex<Option<S>>>,
    /// Wakes a connection that waits for a request.
    _ended: oneshot::Sender<()>,
}

impl<S> Drop for RequestsGuard<S> {
    fn drop(&mut self) {
        let requests = self.requests.lock().unwrap_or_else(PoisonError::into_inner).take();
        drop(requests);
    }
}

/// Returns the items of a stream until the guard is dropped. openraft reads the requests of successive streams to a
/// voter from one queue under one lock: a connection that closes slowly would take requests from the next stream, or
/// block it.
pub(crate) fn until_dropped<S: Stream + Unpin>(requests: S) -> (RequestsGuard<S>, impl Stream<Item = S::Item>) {
    let (sender, ended) = oneshot::channel();
    let requests = Arc::new(Mutex::new(Some(requests)));
    let shared = Arc::clone(&requests);
    let given =
        futures::stream::poll_fn(
            move |context| match &mut *shared.lock().unwrap_or_else(PoisonError::into_inner) {
                Some(requests) => requests.poll_next_unpin(context),
                None => Poll::Ready(None),
            },
        );
    let open = RequestsGuard {
        requests,
        _ended: sender,
    };
    (open, given.take_until(ended))
}

/// Responses of one replication stream, with their timeout.
struct Answers {
    unanswered: Arc<AtomicUsize>,
    silence_max: Duration,
    cutoff: Cutoff,
    /// Whether a response has arrived.
    any: bool,
    /// Ends the requests together with the responses.
    _open: Box<dyn Send + Sync>,
}

impl Answers {
    /// Waits for a response while requests are in flight, up to `silence_max`. An idle stream may be silent forever.
    async fn in_time<T>(&self, answer: impl Future<Output = T>) -> Result<T, RPCError<TypeConfig>> {
        tokio::pin!(answer);
        loop {
            let idle = self.unanswered.load(Ordering::Relaxed) == 0;
            match tokio::time::timeout(self.silence_max, &mut answer).await {
                Ok(answered) => return Ok(answered),
                // The stream was idle when the wait began. A request sent since then gets a whole timeout of its own.
                Err(_) if idle => {}
                Err(_) => return Err(silent(self.silence_max)),
            }
        }
    }

    /// Replaces the response of a voter that is too slow by an error, which ends the stream.
    fn in_reach(&self, answer: AppendResult<TypeConfig>) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        if self.cutoff.is_missed_by(&answer) {
            return Err(RPCError::Unreachable(Unreachable::from_string(TOO_SLOW)));
        }
        Ok(answer)
    }

    fn stream(
        self,
        inbound: impl Stream<Item = Result<wire::RaftAppendResponse, tonic::Status>> + Unpin,
    ) -> impl Stream<Item = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>> {
        futures::stream::unfold(Some((self, inbound)), |state| async move {
            let (mut answers, mut inbound) = state?;
            let received = match answers.in_time(inbound.try_next()).await {
                Ok(Ok(None)) if answers.any => return None,
                // Without an error openraft would resend the same entries, which may be purged by now.
                Ok(Ok(None)) => Err(RPCError::Unreachable(Unreachable::from_string(NO_ANSWER))),
                Ok(Ok(Some(message))) => append_from_wire(message).and_then(|answer| answers.in_reach(answer)),
                Ok(Err(status)) => Err(unreachable(status)),
                Err(silent) => Err(silent),
            };
            answers.any = true;
            answers.unanswered.fetch_sub(1, Ordering::Relaxed);
            let goes_on = matches!(received, Ok(Ok(_)));
            Some((received, goes_on.then_some((answers, inbound))))
        })
    }
}

impl NetVote<TypeConfig> for Peer {
    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut client = self.clients()?.urgent;
        let request = vote_to_wire(&rpc, self.caller.clone());
        let response = self.ask(&option, client.vote(request)).await?;
        vote_response_from_wire(&response)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut client = self.clients()?.urgent;
        let request = vote_to_wire(&rpc, self.caller.clone());
        let response = self.ask(&option, client.pre_vote(request)).await?;
        vote_response_from_wire(&response)
    }
}

impl NetTransferLeader<TypeConfig> for Peer {
    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut client = self.clients()?.urgent;
        let request = wire::RaftTransferLeaderRequest {
            caller: Some(self.caller.clone()),
            from_leader: Some(raft_vote_to_wire(req.from_leader())),
            to_node: *req.to_node_id(),
            last_log_id: req.last_log_id().map(log_id_to_wire),
        };
        let response = self.ask(&option, client.transfer_leader(request)).await?;
        if response.accepted {
            Ok(Ok(()))
        } else {
            Err(RPCError::Unreachable(Unreachable::from_string(
                "the voter refused to become the leader",
            )))
        }
    }
}

impl NetSnapshot<TypeConfig> for Peer {
    type SnapshotData = SnapshotData;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<LeaderId, Membership, Self::SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let failed = |why: String| StreamingError::Unreachable(Unreachable::from_string(why));
        let SnapshotData::Current(current) = snapshot.snapshot else {
            return Err(failed("only the current group snapshot can be sent".to_owned()));
        };
        let mut client = self.clients.clone().ok_or_else(|| failed(NO_ADDRESS.to_owned()))?.bulk;
        let sending = Sending::new(current, self.cold_reads);
        let mut cancel = std::pin::pin!(cancel);
        let parts = sending.parts(self.caller.clone(), raft_vote_to_wire(&vote));
        let answered = tokio::select! {
            answered = client.snapshot(parts) => answered,
            closed = &mut cancel => return Err(StreamingError::Closed(closed)),
            () = sending.replaced() => return Err(failed("a newer group snapshot has replaced it".to_owned())),
            () = sending.stalled() => return Err(failed(format!("the voter received nothing for {SILENCE_MAX:?}"))),
        };
        // Stops the group, like a damaged entry does. A retry would fail at the same block every time, and another node
        // may have an intact snapshot.
        if let Some(error) = sending.unreadable() {
            return Err(StreamingError::StorageError(error));
        }
        match answered {
            Ok(answered) => {
                let vote = answered
                    .into_inner()
                    .vote
                    .ok_or_else(|| failed("the response has no vote".to_owned()))?;
                Ok(SnapshotResponse::new(raft_vote_from_wire(&vote)))
            }
            Err(status) => {
                tracing::warn!(target = self.caller.target, %status, "a voter did not take the group snapshot");
                // Released first, so that a newer snapshot can replace it during the pause.
                drop(sending);
                let pause = pause_after(self.refusals);
                self.refusals += 1;
                tokio::select! {
                    () = tokio::time::sleep(pause) => Err(failed(status.to_string())),
                    closed = cancel => Err(StreamingError::Closed(closed)),
                }
            }
        }
    }
}

impl NetBackoff<TypeConfig> for Peer {
    fn backoff(&self) -> Option<openraft::network::Backoff> {
        Some(openraft::network::Backoff::new(std::iter::repeat(RETRY_PAUSE)))
    }
}

/// Pause before the group snapshot is sent again to a voter that has rejected it `refusals` times.
fn pause_after(refusals: u32) -> Duration {
    SNAPSHOT_RETRY_PAUSE * 2_u32.pow(refusals.min(SNAPSHOT_RETRY_DOUBLINGS))
}

fn silent(silence_max: Duration) -> RPCError<TypeConfig> {
    let why = format!("no response to a replication request within {silence_max:?}");
    RPCError::Unreachable(Unreachable::from_string(why))
}

fn unreachable(status: tonic::Status) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(status.to_string()))
}

/// Error for a message without a mandatory field. The sender has a bug; the call fails like one that was lost.
pub(crate) fn missing(what: &'static str) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(format!("the message has no {what}")))
}

pub(crate) fn raft_vote_to_wire(vote: &Vote) -> wire::RaftVote {
    wire::RaftVote {
        term: vote.leader_id.term,
        node: vote.leader_id.node_id,
        committed: vote.committed,
    }
}

pub(crate) fn raft_vote_from_wire(vote: &wire::RaftVote) -> Vote {
    if vote.committed {
        Vote::new_committed(vote.term, vote.node)
    } else {
        Vote::new(vote.term, vote.node)
    }
}

pub(crate) fn log_id_to_wire(log_id: &LogId) -> wire::RaftLogId {
    wire::RaftLogId {
        term: log_id.leader_id.term,
        node: log_id.leader_id.node_id,
        index: log_id.index,
    }
}

pub(crate) fn log_id_from_wire(log_id: &wire::RaftLogId) -> LogId {
    let leader_id = LeaderId {
        term: log_id.term,
        node_id: log_id.node,
    };
    LogId::new(leader_id, log_id.index)
}

fn append_to_wire(
    request: AppendEntriesRequest<TypeConfig>,
    caller: Option<wire::RaftCaller>,
    formats: &Formats,
) -> wire::RaftAppendRequest {
    let entries = request.entries.iter();
    wire::RaftAppendRequest {
        caller,
        vote: Some(raft_vote_to_wire(&request.vote)),
        prev: request.prev_log_id.as_ref().map(log_id_to_wire),
        commit: request.leader_commit.as_ref().map(log_id_to_wire),
        entries: entries.map(|entry| stored::encode_entry(entry, formats)).collect(),
    }
}

fn append_from_wire(response: wire::RaftAppendResponse) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
    use wire::raft_append_response::Outcome;
    let hint = Vec::from_iter(response.conflict_hint.iter().map(log_id_from_wire));
    match response.outcome.ok_or_else(|| missing("outcome"))? {
        Outcome::Matching(matching) => Ok(Ok(matching.log_id.as_ref().map(log_id_from_wire))),
        Outcome::Conflict(log_id) => Ok(Err(AppendError::Conflict {
            log_id: log_id_from_wire(&log_id),
            // To openraft an empty hint means an empty log, but version 0.1 sends none.
            hint: (!hint.is_empty()).then(|| ConflictHint::new(hint)),
        })),
        Outcome::HigherVote(vote) => Ok(Err(AppendError::HigherVote(raft_vote_from_wire(&vote)))),
    }
}

fn vote_to_wire(request: &VoteRequest<TypeConfig>, caller: wire::RaftCaller) -> wire::RaftVoteRequest {
    wire::RaftVoteRequest {
        caller: Some(caller),
        vote: Some(raft_vote_to_wire(&request.vote)),
        last_log_id: request.last_log_id.as_ref().map(log_id_to_wire),
        leadership_transfer: request.leadership_transfer_from.is_some(),
    }
}

fn vote_response_from_wire(
    response: &wire::RaftVoteResponse,
) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
    let vote = response.vote.as_ref().ok_or_else(|| missing("vote"))?;
    let last_log_id = response.last_log_id.as_ref().map(log_id_from_wire);
    Ok(VoteResponse::new(
        raft_vote_from_wire(vote),
        last_log_id,
        response.granted,
    ))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn heartbeats_share_a_stream_until_one_times_out() {
        let at = |index| LogId::new(LeaderId { term: 1, node_id: 1 }, index);
        let (mut heartbeats, mut opened) = (Heartbeats(None), 0);
        // Each response repeats the commit index of its heartbeat. The third one is late.
        for (index, is_answered, streams) in [(1, true, 1), (2, true, 1), (3, false, 1), (4, true, 2), (5, true, 2)] {
            let heartbeat = wire::RaftAppendRequest {
                commit: Some(log_id_to_wire(&at(index))),
                ..Default::default()
            };
            let open = |requests: mpsc::Receiver<wire::RaftAppendRequest>| {
                opened += 1;
                let answers = requests.then(async |request| {
                    if request.commit == Some(log_id_to_wire(&at(3))) {
                        tokio::task::yield_now().await;
                    }
                    let matching = wire::RaftMatching { log_id: request.commit };
                    let outcome = Some(wire::raft_append_response::Outcome::Matching(matching));
                    Ok(wire::RaftAppendResponse {
                        is_disk_full: false,
                        outcome,
                        ..Default::default()
                    })
                });
                std::future::ready(Ok(answers.boxed_local()))
            };
            let answer = heartbeats.send(heartbeat, open).now_or_never();
            let matching = answer.map(|answer| answer.unwrap().unwrap());
            assert_eq!(matching, is_answered.then_some(Some(at(index))));
            assert_eq!(opened, streams, "after heartbeat {index}");
        }
    }

    #[test]
    fn a_conflict_without_a_hint_is_not_taken_for_an_empty_log() {
        let log_id = LogId::new(LeaderId { term: 1, node_id: 1 }, 7);
        for (sent, hint) in [(vec![], None), (vec![log_id], Some(ConflictHint::new(vec![log_id])))] {
            let response = wire::RaftAppendResponse {
                is_disk_full: false,
                outcome: Some(wire::raft_append_response::Outcome::Conflict(log_id_to_wire(&log_id))),
                conflict_hint: sent.iter().map(log_id_to_wire).collect(),
            };
            assert_eq!(
                append_from_wire(response).unwrap(),
                Err(AppendError::Conflict { log_id, hint })
            );
        }
    }

    #[test]
    fn the_pause_grows_for_a_voter_that_rejects_the_group_snapshot() {
        let pauses = [0, 1, 2, 5, 6, 7, u32::MAX].map(|refusals| pause_after(refusals).as_millis());
        assert_eq!(pauses, [500, 1000, 2000, 16_000, 32_000, 32_000, 32_000]);
    }

    #[test]
    fn a_closed_stream_takes_no_request_of_the_next_one() {
        let mut shared = futures::stream::iter(1..9);
        {
            let (open, requests) = until_dropped(&mut shared);
            let mut requests = std::pin::pin!(requests);
            assert_eq!(requests.next().now_or_never(), Some(Some(1)));
            drop(open);
            assert_eq!(requests.next().now_or_never(), Some(None));
        }
        assert_eq!(shared.next().now_or_never(), Some(Some(2)));
    }

    #[test]
    fn dropping_the_guard_releases_the_requests_of_an_idle_connection() {
        let lock = Arc::new(());
        let held = Arc::clone(&lock);
        let waits = futures::stream::poll_fn(move |_| {
            let _held = &held;
            Poll::<Option<u8>>::Pending
        });
        let (open, requests) = until_dropped(waits);
        let mut requests = std::pin::pin!(requests);
        assert_eq!(requests.next().now_or_never(), None);
        drop(open);
        assert_eq!(Arc::strong_count(&lock), 1);
    }

    #[test]
    fn only_a_voter_without_the_entry_is_too_slow() {
        let at = |index| LogId::new(LeaderId { term: 1, node_id: 1 }, index);
        let cutoff = Cutoff::default();
        assert!(!cutoff.is_missed_by(&Ok(Some(at(1)))), "there is no cutoff");
        assert!(cutoff.set(Some(7)) && !cutoff.set(Some(7)));
        assert!(cutoff.is_missed_by(&Ok(Some(at(6)))));
        assert!(!cutoff.is_missed_by(&Ok(Some(at(7)))));
        assert!(!cutoff.is_missed_by(&Err(AppendError::Conflict {
            log_id: at(6),
            hint: None
        })));
    }
}

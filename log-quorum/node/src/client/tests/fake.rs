//! Simulated log nodes on top of one in-memory log: real connections, but no consensus.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesOrdered, StreamExt};
use tenure_log::{Appended, CallError, Credit, Log as _, MemoryLog, Unknown};
use tenure_log_protocol::{Answer, Call};
use tenure_types::{Lsn, NodeId, StreamId};
use tenure_wire::log_v1 as wire;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming};

use crate::client::NodeAddress;
use crate::convert;
use crate::generated::log_server::{Log, LogServer};
use crate::transport::{Dial, Io, TcpDial, Timeouts, Transport};

pub(in crate::client) fn transport() -> Transport {
    transport_over(TcpDial)
}

/// Counts the connections.
pub(super) fn counted_transport(dialled: &Arc<AtomicUsize>) -> Transport {
    transport_over(CountedDial(Arc::clone(dialled)))
}

struct CountedDial(Arc<AtomicUsize>);

impl Dial for CountedDial {
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        TcpDial.dial(address)
    }
}

/// Delays each connection by this time.
pub(super) fn slow_transport(takes: Duration) -> Transport {
    transport_over(SlowDial(takes))
}

struct SlowDial(Duration);

impl Dial for SlowDial {
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        let (takes, dialled) = (self.0, TcpDial.dial(address));
        async move {
            tokio::time::sleep(takes).await;
            dialled.await
        }
        .boxed()
    }
}

fn transport_over(dial: impl Dial) -> Transport {
    let timeouts = Timeouts {
        connect: Duration::from_secs(1),
        silence: Duration::from_secs(5),
    };
    Transport::new(Arc::new(dial), None, timeouts)
}

/// Behavior of the nodes towards calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Behavior {
    Answers,
    /// Accepts calls but never answers them.
    Swallows,
    /// Answers all calls except appends.
    SwallowsAppends,
}

/// Calls that take effect although they are answered as unknown.
enum Losing {
    Nothing,
    /// The next call.
    Next {
        repeats_for: Duration,
    },
    /// Repeats of this call until a deadline.
    Repeats {
        of: wire::Call,
        until: Instant,
    },
}

/// Nodes that share one log.
pub(super) struct Cluster {
    shared: Arc<Shared>,
    addresses: Vec<NodeAddress>,
}

struct Shared {
    memory: MemoryLog,
    leader: Mutex<Option<NodeId>>,
    behavior: Mutex<Behavior>,
    losing: Mutex<Losing>,
    /// Incremented to close all open streams.
    cuts: watch::Sender<u64>,
    /// Number of open submit streams.
    open: AtomicUsize,
    /// Number of submit streams ever opened.
    opened: AtomicUsize,
    /// Node that believes it is the leader but reaches no other node.
    isolated: Mutex<Option<NodeId>>,
    /// Answers to the next queries.
    answer_unknown: Mutex<VecDeque<Unknown>>,
    /// Nodes that received queries, in order.
    queried: Mutex<Vec<NodeId>>,
    /// Whether each append and renewal claimed a live lease.
    claims: Mutex<Vec<bool>>,
    /// Members that the nodes report.
    members: Mutex<Vec<wire::LogMember>>,
}

impl Cluster {
    pub(super) async fn start(memory: &MemoryLog, nodes: u64) -> Self {
        let shared = Arc::new(Shared {
            memory: memory.clone(),
            leader: Mutex::default(),
            behavior: Mutex::new(Behavior::Answers),
            losing: Mutex::new(Losing::Nothing),
            cuts: watch::Sender::new(0),
            open: AtomicUsize::new(0),
            opened: AtomicUsize::new(0),
            isolated: Mutex::default(),
            answer_unknown: Mutex::default(),
            queried: Mutex::default(),
            claims: Mutex::default(),
            members: Mutex::default(),
        });
        let mut addresses = Vec::new();
        for number in 1..=nodes {
            let id = NodeId::new(number);
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            addresses.push(NodeAddress { id, address });
            let node = Node {
                id,
                shared: Arc::clone(&shared),
            };
            let service = LogServer::new(node).max_decoding_message_size(32 << 20);
            let router = transport().server().add_service(service);
            tokio::spawn(async move {
                router
                    .serve_with_incoming(TcpListenerStream::new(listener))
                    .await
                    .unwrap();
            });
        }
        Self { shared, addresses }
    }

    pub(super) fn addresses(&self) -> Vec<NodeAddress> {
        self.addresses.clone()
    }

    pub(super) fn id(&self, index: usize) -> NodeId {
        self.addresses[index].id
    }

    pub(super) fn lead(&self, index: usize) {
        *self.shared.leader.lock().unwrap() = Some(self.id(index));
    }

    pub(super) fn remove_leader(&self) {
        *self.shared.leader.lock().unwrap() = None;
    }

    /// Makes the nodes report all of them as members.
    pub(super) fn report_all_members(&self) {
        let member = |node: &NodeAddress| wire::LogMember {
            node: node.id.get(),
            address: node.address.clone(),
        };
        *self.shared.members.lock().unwrap() = self.addresses.iter().map(member).collect();
    }

    /// Isolates a leader, which continues to accept calls, and makes `new_leader` the leader of the others.
    pub(super) fn isolate(&self, index: usize, new_leader: usize) {
        *self.shared.isolated.lock().unwrap() = Some(self.id(index));
        self.lead(new_leader);
    }

    /// Sets the answers to the next requests for renewals and descriptions, one per request.
    pub(super) fn answer_unknown(&self, unknowns: &[Unknown]) {
        self.shared.answer_unknown.lock().unwrap().extend(unknowns);
    }

    /// Returns the indexes of the nodes that received renewals and descriptions since the last call.
    pub(super) fn take_queried(&self) -> Vec<usize> {
        let asked = std::mem::take(&mut *self.shared.queried.lock().unwrap());
        let place = |id| self.addresses.iter().position(|node| node.id == id).unwrap();
        asked.into_iter().map(place).collect()
    }

    /// Returns whether each append and renewal so far claimed a live lease.
    pub(super) fn claims(&self) -> Vec<bool> {
        self.shared.claims.lock().unwrap().clone()
    }

    /// Waits for the first append or renewal.
    pub(super) async fn wait_for_owner(&self) {
        while self.claims().is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Returns the number of submit streams ever opened.
    pub(super) fn opened(&self) -> usize {
        self.shared.opened.load(Ordering::SeqCst)
    }

    pub(super) fn behavior(&self, behavior: Behavior) {
        *self.shared.behavior.lock().unwrap() = behavior;
    }

    /// Loses the answer to the next call, and to its repeats if the client repeats it.
    pub(super) fn lose_answers_to_next(&self, repeats_for: Duration) {
        *self.shared.losing.lock().unwrap() = Losing::Next { repeats_for };
    }

    /// Closes all submit streams with an error.
    pub(super) fn cut(&self) {
        self.shared.cuts.send_modify(|cuts| *cuts += 1);
    }

    /// Waits until no submit stream is open.
    pub(super) async fn idle(&self) {
        while self.shared.open.load(Ordering::SeqCst) > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Addresses without a listener, reserved so that no other process uses them.
pub(super) struct Nowhere(Vec<TcpSocket>);

impl Nowhere {
    pub(super) fn new(count: usize) -> Self {
        let held = |_| {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
            socket
        };
        Self((0..count).map(held).collect())
    }

    pub(super) fn addresses(&self) -> Vec<NodeAddress> {
        let address = |(id, socket): (u64, &TcpSocket)| NodeAddress {
            id: NodeId::new(id),
            address: socket.local_addr().unwrap().to_string(),
        };
        (1..).zip(&self.0).map(address).collect()
    }
}

struct Node {
    id: NodeId,
    shared: Arc<Shared>,
}

impl Shared {
    /// Returns the reason if the node cannot answer queries now.
    fn answer_unknown(&self, node: NodeId) -> Option<Unknown> {
        self.queried.lock().unwrap().push(node);
        if *self.isolated.lock().unwrap() == Some(node) {
            let after = Duration::from_millis(400);
            return Some(Unknown::TimedOut { after });
        }
        let next = self.answer_unknown.lock().unwrap().pop_front();
        next.or_else(|| self.refused_by(node))
    }

    fn swallows(&self, node: NodeId, call: &wire::Call) -> bool {
        let is_isolated = *self.isolated.lock().unwrap() == Some(node);
        is_isolated
            || match *self.behavior.lock().unwrap() {
                Behavior::Answers => false,
                Behavior::Swallows => true,
                Behavior::SwallowsAppends => matches!(call.call, Some(wire::call::Call::Append(_))),
            }
    }

    fn refused_by(&self, node: NodeId) -> Option<Unknown> {
        let leader = *self.leader.lock().unwrap();
        (leader != Some(node)).then_some(Unknown::NoLeader { hint: leader })
    }

    fn loses_answer_to(&self, call: &wire::Call) -> bool {
        let mut losing = self.losing.lock().unwrap();
        match &*losing {
            Losing::Nothing => false,
            Losing::Next { repeats_for } => {
                let until = Instant::now() + *repeats_for;
                let is_append = matches!(call.call, Some(wire::call::Call::Append(_)));
                *losing = if is_append {
                    Losing::Nothing
                } else {
                    Losing::Repeats {
                        of: call.clone(),
                        until,
                    }
                };
                true
            }
            Losing::Repeats { of, until } => of == call && Instant::now() < *until,
        }
    }

    fn answer(&self, node: NodeId, call: &wire::Call) -> BoxFuture<'static, Option<wire::answered::Answer>> {
        let lost = self.loses_answer_to(call);
        let judged = self.judge(node, call);
        judged
            .map(move |answer| {
                if lost {
                    Some(unknown_answer(Unknown::Discarded))
                } else {
                    answer
                }
            })
            .boxed()
    }

    fn judge(&self, node: NodeId, call: &wire::Call) -> BoxFuture<'static, Option<wire::answered::Answer>> {
        if let Some(wire::call::Call::Append(append)) = &call.call {
            self.claims.lock().unwrap().push(append.under_lease);
        }
        if self.swallows(node, call) {
            return std::future::ready(None).boxed();
        }
        if let Some(unknown) = self.refused_by(node) {
            return std::future::ready(Some(unknown_answer(unknown))).boxed();
        }
        let memory = &self.memory;
        match convert::call_from_wire(call).unwrap() {
            Call::Append(append) => memory
                .append(append)
                .map(|outcome| Some(append_answer(outcome)))
                .boxed(),
            Call::Fence(fence) => memory
                .fence(fence)
                .map(|outcome| Some(answer(outcome, Answer::Fence)))
                .boxed(),
            Call::Release(release) => memory
                .release(release)
                .map(|outcome| Some(answer(outcome, Answer::Release)))
                .boxed(),
            Call::Trim(trim) => memory
                .trim(trim)
                .map(|outcome| Some(answer(outcome, Answer::Trim)))
                .boxed(),
            Call::Create(create) => memory
                .create(create)
                .map(|outcome| Some(answer(outcome, Answer::Create)))
                .boxed(),
            Call::Delete(delete) => {
                let outcome = memory.delete(delete);
                outcome
                    .map(|outcome| {
                        let deleted = convert::answer_to_wire(&Answer::Delete, Credit::NONE);
                        Some(outcome.map_or_else(unknown_answer, |()| deleted))
                    })
                    .boxed()
            }
        }
    }
}

fn unknown_answer(unknown: Unknown) -> wire::answered::Answer {
    wire::answered::Answer::Unknown(convert::unknown_to_wire(unknown))
}

fn append_answer(outcome: Result<Appended, CallError<tenure_log_protocol::Unsettled>>) -> wire::answered::Answer {
    match outcome {
        Ok(appended) => convert::answer_to_wire(&Answer::Append(Ok(appended.verdict)), appended.credit),
        Err(CallError::Refused(refused)) => convert::answer_to_wire(&Answer::Append(Err(refused)), Credit::NONE),
        Err(CallError::Unknown(unknown)) => unknown_answer(unknown),
    }
}

fn answer<T, R>(outcome: Result<T, CallError<R>>, of: fn(Result<T, R>) -> Answer) -> wire::answered::Answer {
    match outcome {
        Ok(outcome) => convert::answer_to_wire(&of(Ok(outcome)), Credit::NONE),
        Err(CallError::Refused(refused)) => convert::answer_to_wire(&of(Err(refused)), Credit::NONE),
        Err(CallError::Unknown(unknown)) => unknown_answer(unknown),
    }
}

/// Counts an open stream until it is dropped.
struct Counts(Arc<Shared>);

impl Drop for Counts {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::SeqCst);
    }
}

#[tonic::async_trait]
impl Log for Node {
    type SubmitStream = BoxStream<'static, Result<wire::SubmitResponse, Status>>;
    type TailStream = BoxStream<'static, Result<wire::TailResponse, Status>>;
    type VerifyStream = BoxStream<'static, Result<wire::VerifyResponse, Status>>;

    async fn submit(
        &self,
        request: Request<Streaming<wire::SubmitRequest>>,
    ) -> Result<Response<Self::SubmitStream>, Status> {
        let mut inbound = request.into_inner();
        let first = inbound.message().await?.unwrap();
        assert_eq!((first.group, first.submissions.len()), (0, 0));
        let (shared, node) = (Arc::clone(&self.shared), self.id);
        shared.open.fetch_add(1, Ordering::SeqCst);
        shared.opened.fetch_add(1, Ordering::SeqCst);
        let counts = Counts(Arc::clone(&shared));
        let mut cuts = shared.cuts.subscribe();
        let (to, answers) = mpsc::channel(1);
        tokio::spawn(async move {
            let _counts = counts;
            loop {
                let message = tokio::select! {
                    message = inbound.message() => message,
                    _ = cuts.changed() => {
                        let _ = to.send(Err(Status::unavailable("cut"))).await;
                        return;
                    }
                };
                let Ok(Some(request)) = message else { return };
                let mut answers = FuturesOrdered::new();
                for submission in request.submissions {
                    let judged = shared.answer(node, &submission.call.unwrap());
                    let number = submission.number;
                    answers.push_back(judged.map(move |answer| answer.map(|answer| (number, answer))));
                }
                let answers: Vec<_> = answers.filter_map(std::future::ready).collect().await;
                let answers = answers.into_iter().rev().map(|(number, answer)| wire::Answered {
                    number,
                    answer: Some(answer),
                });
                let response = wire::SubmitResponse {
                    answers: answers.collect(),
                };
                if !response.answers.is_empty() && to.send(Ok(response)).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(answers).boxed()))
    }

    async fn renew(&self, request: Request<wire::RenewRequest>) -> Result<Response<wire::RenewResponse>, Status> {
        let renews = request.into_inner().renews;
        let renews: Vec<_> = renews
            .iter()
            .map(|renew| convert::renew_from_wire(renew).unwrap())
            .collect();
        let claims = renews.iter().map(|renew| renew.under_lease);
        self.shared.claims.lock().unwrap().extend(claims);
        let outcomes: Vec<_> = match self.shared.answer_unknown(self.id) {
            Some(unknown) => renews.iter().map(|_| Err(CallError::Unknown(unknown))).collect(),
            None => {
                self.shared
                    .memory
                    .renew(renews)
                    .map(|answer| answer.outcome)
                    .collect()
                    .await
            }
        };
        let answers = outcomes.iter().map(convert::renew_outcome_to_wire).collect();
        Ok(Response::new(wire::RenewResponse { answers }))
    }

    async fn describe(
        &self,
        request: Request<wire::DescribeRequest>,
    ) -> Result<Response<wire::DescribeResponse>, Status> {
        let streams: Vec<_> = request
            .into_inner()
            .streams
            .into_iter()
            .map(StreamId::from_bits)
            .collect();
        let outcomes: Vec<_> = match self.shared.answer_unknown(self.id) {
            Some(unknown) => streams.iter().map(|_| Err(unknown)).collect(),
            None => {
                self.shared
                    .memory
                    .describe(streams)
                    .map(|answer| answer.outcome)
                    .collect()
                    .await
            }
        };
        let answers = outcomes.iter().map(convert::describe_outcome_to_wire).collect();
        Ok(Response::new(wire::DescribeResponse { answers }))
    }

    async fn tail(&self, request: Request<Streaming<wire::TailRequest>>) -> Result<Response<Self::TailStream>, Status> {
        let mut inbound = request.into_inner();
        let open = inbound.message().await?.unwrap().open.unwrap();
        let tailing = self
            .shared
            .memory
            .tail(StreamId::from_bits(open.stream), Lsn::new(open.from).unwrap());
        // Sends one batch for each message, including the first.
        let begin = (tailing, inbound, true);
        let batches = futures::stream::unfold(begin, |(mut tailing, mut inbound, asked)| async move {
            if !asked {
                inbound.message().await.ok()??;
            }
            let outcome = tokio::select! {
                outcome = tailing.next() => outcome?,
                early = inbound.message() => {
                    assert!(!matches!(early, Ok(Some(_))), "a batch was requested before the previous one arrived");
                    return None;
                }
            };
            Some((Ok(convert::tail_outcome_to_wire(&outcome)), (tailing, inbound, false)))
        });
        Ok(Response::new(batches.boxed()))
    }

    async fn verify(&self, _request: Request<wire::VerifyRequest>) -> Result<Response<Self::VerifyStream>, Status> {
        let responses = [false, true].map(|is_over| {
            Ok(wire::VerifyResponse {
                is_over,
                ..wire::VerifyResponse::default()
            })
        });
        Ok(Response::new(futures::stream::iter(responses).boxed()))
    }

    async fn status(&self, _request: Request<wire::StatusRequest>) -> Result<Response<wire::StatusResponse>, Status> {
        let status = self.shared.memory.status().await.unwrap();
        let groups = status.groups.iter().map(convert::group_status_to_wire).collect();
        Ok(Response::new(wire::StatusResponse {
            groups,
            members: self.shared.members.lock().unwrap().clone(),
            newest_member: 0,
            announcements: Vec::new(),
        }))
    }
}

//! Client of the log quorum: the [`Log`] trait over gRPC.
//! A call is submitted when its method returns, and dropping the returned future does not cancel it. The client sends
//! an append once, to a single node, and never repeats it. It repeats every other call unchanged, to whichever node is
//! the leader, until the call is judged or its deadline passes. The pending calls are limited; beyond the limit the
//! answer is `Busy`. Methods can be called from any thread, and their futures and streams can be polled by any
//! executor.
//!
//! A call that ended as `Unknown` may still take effect. When the client leaves a node it submits no more calls there,
//! but calls already passed to the connection (the content of its send buffer, or one larger message) may still reach
//! the node. So may an earlier copy of a repeated call. The protocol makes both harmless: an append counts only at its
//! position in the chain and in its epoch, and a repeated call is judged like the first one.
//!
//! `transport` authenticates the nodes and detects silent ones.
//!
//! ```text
//!   append, fence, … ──▶ Queue ──▶ Submitter ──▶ Link ──▶ leader     one task and one stream per group
//!   renew, describe  ──▶ QueryTask ────────────────────▶ leader     one short task per request and group
//!   tail             ──▶ Tail ─────────────────────────▶ any node   one task and one stream per reader
//! ```
//!
//! The configured nodes are only the entry point. The client learns the current members from them.
//!
//! Each log node, group and class of calls has its own connection, so that one class cannot fill the flow-control
//! window of another.

mod call_limit;
mod calls;
mod confirm;
mod describe;
mod discovery;
mod group;
mod hedge;
mod known_leader;
mod leader_search;
mod link;
mod nodes;
mod options;
mod queue;
mod renew;
mod reply_sender;
#[cfg(test)]
mod samples;
mod status;
mod submitter;
mod tail;
mod unanswered;
mod verify;

use std::collections::BTreeMap;
use std::future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, Stream, StreamExt};
use tenure_log::{
    Appended, CallError, DescribeAnswer, DiskReport, Log, LogStatus, RenewAnswer, Reply, TailError, Tailing, Unknown,
};
use tenure_log_protocol::{
    Append, Call, Create, CreateRefused, Delete, Fence, FenceRefused, Granted, NotHeld, Release, Released, Renew,
    STREAMS_MAX, Trim, TrimRefused, Trimmed, Unsettled,
};
use tenure_types::{GroupId, Lsn, NodeId, StreamId, TenantId};
use tenure_wire::log_v1 as wire;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use self::confirm::{Query, QueryTask};
use self::group::Group;
use self::nodes::{ConnectError, Connections, Nodes};
use self::reply_sender::{ReplySender, reply, reply_unrefused};
use self::tail::Tail;
use crate::convert;
use crate::transport::{Traffic, Transport, TransportError};

pub(crate) use self::leader_search::LeaderSearch;
pub use self::nodes::NodeAddress;
pub(crate) use self::nodes::NodeEntry;
pub use self::options::ClientOptions;

/// Maximum number of groups that a client connects to. A quorum has only a few. The limit keeps invalid stream ids from
/// starting tasks without end.
const GROUPS_MAX: usize = 1024;

/// Maximum number of concurrent status requests.
const STATUS_REQUESTS_MAX: usize = 8;

/// Client of a log quorum. Clones are handles to the same client. Its tasks end after the last one is dropped and all
/// submitted calls are answered.
#[derive(Clone)]
pub struct QuorumLog(Arc<Inner>);

struct Inner {
    nodes: Arc<Nodes>,
    options: Arc<ClientOptions>,
    runtime: Handle,
    /// Runtime for renewals and descriptions.
    asking: Handle,
    groups: RwLock<BTreeMap<GroupId, Arc<Group>>>,
    /// Connections for status requests.
    status: Arc<Connections>,
    /// Index of the node that answered the last status request.
    status_from: Arc<AtomicUsize>,
    status_permits: Arc<Semaphore>,
    /// Task that learns the current members.
    learning: Option<AbortHandle>,
    /// Number of readers started so far. Each starts with the next node, so that a reader which was interrupted or
    /// whose node lags behind gets another one.
    tails_begun: AtomicUsize,
}

impl Drop for Inner {
    /// Closes the queues. Not done when the last user of a group is dropped, because a reader may still need the group
    /// without submitting calls.
    fn drop(&mut self) {
        let groups = self.groups.get_mut().unwrap_or_else(PoisonError::into_inner);
        groups.values().for_each(|group| group.queue.close());
        if let Some(learning) = &self.learning {
            learning.abort();
        }
    }
}

/// Error in the configuration of a client.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// There are no nodes, and no credentials that could name some later.
    #[error("the list of log nodes is empty")]
    NoNodes,
    /// Two nodes have the same name.
    #[error("{node} appears twice in the list of log nodes")]
    NamedTwice {
        /// Duplicate name.
        node: NodeId,
    },
    /// An address or the credentials are invalid.
    #[error("the address of {node} or the credentials are invalid")]
    Transport {
        /// The node.
        node: NodeId,
        /// Cause of the error.
        source: TransportError,
    },
}

impl QuorumLog {
    /// Creates a client of the quorum that contains these nodes. Connects on first use. The tasks run on `runtime`,
    /// whose network and timers must be enabled.
    pub fn new(
        transport: Transport,
        nodes: Vec<NodeAddress>,
        options: ClientOptions,
        runtime: &Handle,
    ) -> Result<Self, ClientError> {
        Self::on(transport, nodes, options, runtime, runtime)
    }

    /// Same as `new`, but renews leases and describes streams on the runtime `asking`, so that large writes don't delay
    /// these. Both runtimes share what they learn about the leader.
    pub fn on(
        transport: Transport,
        nodes: Vec<NodeAddress>,
        options: ClientOptions,
        runtime: &Handle,
        asking: &Handle,
    ) -> Result<Self, ClientError> {
        let nodes = Arc::new(Nodes::new(transport, nodes, options.learns_nodes));
        check(&nodes, runtime)?;
        let (status, status_from) = (
            Arc::new(Connections::new(Arc::clone(&nodes), Traffic::Urgent)),
            Arc::default(),
        );
        let learning = discovery::learn_nodes(Arc::clone(&status), options.call_deadline);
        let learning = options.learns_nodes.then(|| runtime.spawn(learning).abort_handle());
        Ok(Self(Arc::new(Inner {
            status,
            status_from,
            learning,
            nodes,
            options: Arc::new(options),
            runtime: runtime.clone(),
            asking: asking.clone(),
            groups: RwLock::default(),
            status_permits: Arc::new(Semaphore::new(STATUS_REQUESTS_MAX)),
            tails_begun: AtomicUsize::new(0),
        })))
    }

    fn submit(&self, stream: StreamId, call: wire::Call, reply_to: ReplySender) {
        self.submit_for(None, stream, call, reply_to);
    }

    fn submit_for(&self, tenant: Option<TenantId>, stream: StreamId, call: wire::Call, reply_to: ReplySender) {
        match self.group(stream.group()) {
            Some(group) => group.queue.submit(tenant, call, reply_to),
            None => reply_to.unknown(Unknown::NoLeader { hint: None }),
        }
    }

    fn submit_append(&self, tenant: Option<TenantId>, append: &Append) -> Reply<Appended, Unsettled> {
        // Rejected here, because every node would refuse it, and one that is too large would break the stream for all
        // other calls.
        if let Err(malformed) = append.check() {
            let refused = CallError::Refused(Unsettled::Malformed(malformed));
            return future::ready(Err(refused)).boxed();
        }
        let (sender, receiver) = oneshot::channel();
        let call = Some(wire::call::Call::Append(convert::append_to_wire(append)));
        self.submit_for(tenant, append.stream, wire::Call { call }, ReplySender::Append(sender));
        reply(receiver)
    }

    /// Sends requests to all groups concurrently, split to the maximum size of a request.
    fn ask_all<Q: Query>(
        &self,
        queries: Vec<Q>,
        within: Duration,
    ) -> impl Stream<Item = (Q, Q::Outcome)> + Send + use<Q> {
        let mut groups: BTreeMap<GroupId, Vec<Q>> = BTreeMap::new();
        for query in queries {
            groups.entry(query.target_group()).or_default().push(query);
        }
        let parts = |(group, queries): (GroupId, Vec<Q>)| {
            let parts = queries.chunks(STREAMS_MAX).map(|part| (group, part.to_vec()));
            parts.collect::<Vec<_>>()
        };
        let requests: Vec<_> = groups.into_iter().flat_map(parts).collect();
        // Every request sends one answer, so sending never blocks.
        let (to, answers) = mpsc::channel(requests.len().max(1));
        for (group, queries) in requests {
            self.ask(group, queries, to.clone(), within);
        }
        ReceiverStream::new(answers).flat_map(stream::iter)
    }

    fn ask<Q: Query>(&self, group: GroupId, queries: Vec<Q>, to: mpsc::Sender<confirm::Answers<Q>>, within: Duration) {
        let Some(group) = self.group(group) else {
            return confirm::refuse(queries, to, Unknown::NoLeader { hint: None });
        };
        let options = Arc::clone(&self.0.options);
        if let Some(asking) = QueryTask::begin(queries, to, group, options, within) {
            self.0.asking.spawn(asking.ask());
        }
    }

    /// Returns a group, and starts it on first use. `None` if there are too many groups.
    fn group(&self, id: GroupId) -> Option<Arc<Group>> {
        let groups = self.0.groups.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(group) = groups.get(&id) {
            return Some(Arc::clone(group));
        }
        drop(groups);
        let mut groups = self.0.groups.write().unwrap_or_else(PoisonError::into_inner);
        if groups.len() >= GROUPS_MAX && !groups.contains_key(&id) {
            return None;
        }
        let Inner {
            nodes,
            options,
            runtime,
            ..
        } = self.0.as_ref();
        let group = groups
            .entry(id)
            .or_insert_with(|| Arc::new(Group::start(id, nodes, options, runtime)));
        Some(Arc::clone(group))
    }
}

impl Log for QuorumLog {
    fn append(&self, append: Append) -> Reply<Appended, Unsettled> {
        self.submit_append(None, &append)
    }

    fn append_for(&self, tenant: TenantId, append: Append) -> Reply<Appended, Unsettled> {
        self.submit_append(Some(tenant), &append)
    }

    fn fence(&self, fence: Fence) -> Reply<Granted, FenceRefused> {
        let (sender, receiver) = oneshot::channel();
        let call = convert::call_to_wire(&Call::Fence(fence));
        self.submit(fence.stream, call, ReplySender::Fence(sender));
        reply(receiver)
    }

    fn renew(&self, renews: Vec<Renew>) -> BoxStream<'static, RenewAnswer> {
        let answers = self.ask_all(renews, self.0.options.renew_deadline);
        answers.map(|(renew, outcome)| RenewAnswer { renew, outcome }).boxed()
    }

    fn release(&self, release: Release) -> Reply<Released, NotHeld> {
        let (sender, receiver) = oneshot::channel();
        let call = convert::call_to_wire(&Call::Release(release));
        self.submit(release.stream, call, ReplySender::Release(sender));
        reply(receiver)
    }

    fn trim(&self, trim: Trim) -> Reply<Trimmed, TrimRefused> {
        let (sender, receiver) = oneshot::channel();
        let call = convert::call_to_wire(&Call::Trim(trim));
        self.submit(trim.stream, call, ReplySender::Trim(sender));
        reply(receiver)
    }

    fn create(&self, create: Create) -> Reply<(), CreateRefused> {
        let (sender, receiver) = oneshot::channel();
        let call = convert::call_to_wire(&Call::Create(create));
        self.submit(create.stream, call, ReplySender::Create(sender));
        reply(receiver)
    }

    fn delete(&self, delete: Delete) -> BoxFuture<'static, Result<(), Unknown>> {
        let (sender, receiver) = oneshot::channel();
        let call = convert::call_to_wire(&Call::Delete(delete));
        self.submit(delete.stream, call, ReplySender::Delete(sender));
        reply_unrefused(receiver)
    }

    fn describe(&self, streams: Vec<StreamId>) -> BoxStream<'static, DescribeAnswer> {
        let answers = self.ask_all(streams, self.0.options.call_deadline);
        answers
            .map(|(stream, outcome)| DescribeAnswer { stream, outcome })
            .boxed()
    }

    fn status(&self) -> BoxFuture<'static, Result<LogStatus, Unknown>> {
        let Ok(permit) = Arc::clone(&self.0.status_permits).try_acquire_owned() else {
            return future::ready(Err(Unknown::Busy)).boxed();
        };
        let (sender, receiver) = oneshot::channel();
        let (connections, first) = (Arc::clone(&self.0.status), Arc::clone(&self.0.status_from));
        let asking = status::status(connections, first, self.0.options.call_deadline);
        self.0.runtime.spawn(async move {
            // Fails if the caller has dropped the future.
            let _ = sender.send(asking.await);
            drop(permit);
        });
        reply_unrefused(receiver)
    }

    fn verify(&self) -> BoxStream<'static, DiskReport> {
        let (to, answers) = mpsc::channel(1);
        let asking = verify::verify(Arc::clone(&self.0.status), self.0.options.call_deadline, to);
        self.0.runtime.spawn(asking);
        ReceiverStream::new(answers).boxed()
    }

    fn tail(&self, stream: StreamId, from: Lsn) -> Tailing {
        let Some(group) = self.group(stream.group()) else {
            let interrupted = TailError::Interrupted(Unknown::NoLeader { hint: None });
            return stream::iter([Err(interrupted)]).boxed();
        };
        let tail = Tail {
            group,
            stream,
            from,
            first_node: self.0.tails_begun.fetch_add(1, Ordering::Relaxed),
            within: self.0.options.call_deadline,
        };
        let (tailing, task) = tail.begin();
        self.0.runtime.spawn(task);
        tailing
    }
}

/// Checks the list of nodes and the credentials, which would otherwise fail with every call.
fn check(nodes: &Nodes, runtime: &Handle) -> Result<(), ClientError> {
    let ids: Vec<_> = nodes.entries().iter().map(|entry| entry.id).collect();
    if ids.is_empty() && !nodes.learns_announced() {
        return Err(ClientError::NoNodes);
    }
    let _on_runtime = runtime.enter();
    for (index, node) in ids.iter().copied().enumerate() {
        if ids[..index].contains(&node) {
            return Err(ClientError::NamedTwice { node });
        }
        match nodes.connect(index, Traffic::Urgent) {
            Ok(_) => {}
            Err(ConnectError::Transport(source)) => return Err(ClientError::Transport { node, source }),
            Err(ConnectError::NoNode) => return Err(ClientError::NoNodes),
        }
    }
    Ok(())
}

/// Returns `instant` plus `wait`, limited to a point in the far future.
fn later(instant: Instant, wait: Duration) -> Instant {
    const FAR: Duration = Duration::from_secs(30 * 365 * 24 * 3600);
    instant.checked_add(wait).unwrap_or_else(|| instant + FAR)
}

#[cfg(test)]
mod tests;

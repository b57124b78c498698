//! Calls of a tenant to the log, which the node makes with its own client.
//! Guarantees that they are about the tenant's own streams and in the name of this node, and that its appends keep their order. Runs on the
//! thread of that client, so a write passes no further thread.

use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use serde::Serialize;
use tenure_channel::{Closed, Trust};
use tenure_log::{APPEND_RECORDS_MAX, Log, Nomination, TailBatch, Unknown};
use tenure_ownership::APPEND_BYTES_MAX;
use tenure_tenant::messages::{LogCall, Reply, Tailed};
use tenure_types::{Lsn, StreamId};
use tokio::time::timeout;

use super::inbox::Inbox;

/// Limits of a tenant on a channel for calls. A record has less than 64 bytes besides its payload, and a slice has a head of 9. The log
/// would take far larger records, of which each reader gets a whole copy.
const TRUST: Trust = Trust::None {
    frame_bytes_max: APPEND_BYTES_MAX + APPEND_RECORDS_MAX * 128,
};

/// Times for which a request for a batch holds up others of its tenant. A new reader gets none while its stream is idle, and one that is
/// behind gets none from a log node that hangs.
const FIRST_BATCH_TURN: Duration = Duration::from_millis(10);
const BEHIND_TURN: Duration = Duration::from_millis(250);

/// Call in flight, which ends with its answer.
type Pending = BoxFuture<'static, ()>;

/// Makes the calls of one worker until its channel ends.
pub(super) async fn serve(inbox: Arc<Inbox>, socket: UnixStream) -> Closed {
    let (_, mut calls) = tenure_channel::open::<(), LogCall>(socket, TRUST);
    let (mut appends, mut others) = (FuturesUnordered::new(), FuturesUnordered::new());
    loop {
        tokio::select! {
            biased;
            Some(()) = appends.next(), if !appends.is_empty() => {}
            Some(()) = others.next(), if !others.is_empty() => {}
            call = calls.next() => match call {
                Ok(call @ LogCall::Append(..)) => appends.extend(begin(&inbox, call, true)),
                Ok(call) => {
                    let permit = inbox.permits.other_calls.try_acquire();
                    let pending = begin(&inbox, call, permit.is_ok());
                    others.extend(pending.map(|pending| pending.map(move |()| drop(permit))));
                }
                Err(closed) => return closed,
            },
        }
    }
}

/// Submits a call, or answers that the log is busy if there is no room for it. Drops one that the tenant may not make.
fn begin(inbox: &Arc<Inbox>, call: LogCall, has_room: bool) -> Option<Pending> {
    fn answer<T, E, F>(
        is_allowed: bool,
        has_room: bool,
        reply: Reply<Result<T, E>>,
        call: impl FnOnce() -> F,
    ) -> Option<Pending>
    where
        F: Future<Output = Result<T, E>> + Send + 'static,
        T: Serialize + Send + 'static,
        E: Serialize + From<Unknown> + Send + 'static,
    {
        if is_allowed && !has_room {
            reply.send(Err(Unknown::Busy.into()));
            return None;
        }
        is_allowed.then(|| call().map(|outcome| reply.send(outcome)).boxed())
    }
    let (log, settings, tenant) = (&inbox.process.log, &inbox.process.settings, inbox.tenant);
    match call {
        LogCall::Append(append, reply) => {
            let is_allowed = inbox.may_change(append.stream) && append.check().is_ok();
            answer(is_allowed, has_room, reply, || log.append_for(tenant, append))
        }
        LogCall::Create(create, reply) => {
            let is_allowed = inbox.may_change(create.stream) && create.tenant == tenant;
            answer(is_allowed, has_room, reply, || log.create(create))
        }
        LogCall::Fence(fence, reply) => {
            let is_own = matches!(fence.nomination, Nomination::BySelf { .. }) && fence.owner.node == settings.node;
            // The process has got these settings at its start. With a shorter lease, its shard would fail over without end.
            let is_allowed = is_own && fence.lease == settings.lease && inbox.may_change(fence.stream);
            answer(is_allowed, has_room, reply, || log.fence(fence))
        }
        LogCall::Renew(renew, reply) => answer(inbox.may_change(renew.stream), has_room, reply, || {
            let answer = query(inbox, renew.stream, move |log| log.renew(vec![renew]));
            answer.map(|answer| answer.map_or(Err(Unknown::Disconnected.into()), |answer| answer.outcome))
        }),
        LogCall::Release(release, reply) => answer(inbox.may_change(release.stream), has_room, reply, || {
            log.release(release)
        }),
        LogCall::Describe(stream, reply) => answer(inbox.may_read(stream), has_room, reply, || {
            let answer = query(inbox, stream, move |log| log.describe(vec![stream]));
            answer.map(|answer| answer.map_or(Err(Unknown::Disconnected), |answer| answer.outcome))
        }),
    }
}

/// Asks the log about one stream, once the tenant and the group have a permit.
fn query<A, Q>(inbox: &Arc<Inbox>, stream: StreamId, ask: Q) -> impl Future<Output = Option<A>> + use<A, Q>
where
    Q: FnOnce(&dyn Log) -> BoxStream<'static, A>,
{
    let inbox = Arc::clone(inbox);
    async move {
        let of_group = inbox.services.queries(stream.group());
        let _permits = (inbox.permits.queries.acquire().await, of_group.acquire().await);
        let mut answers = ask(&*inbox.process.log);
        answers.next().await
    }
}

/// Bytes that wait in the node for a tenant to read them, and count as its memory until this is dropped.
struct Unread<'i>(&'i AtomicU64, u64);

impl Drop for Unread<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// Waits for a batch. With a `turn`, that begins when the tenant has a permit, and holds it for this time at most.
async fn in_turn<T>(inbox: &Inbox, turn: Option<Duration>, batch: impl Future<Output = T>) -> T {
    let mut batch = pin!(batch);
    if let Some(turn) = turn {
        let _permit = inbox.permits.batches.acquire().await;
        if let Ok(batch) = timeout(turn, &mut batch).await {
            return batch;
        }
    }
    batch.await
}

/// Sends batches until the tenant closes the socket, or sends any frame. Takes the next one only when the socket has taken the one before.
pub(super) async fn send_tail(inbox: Arc<Inbox>, stream: StreamId, from: Lsn, socket: UnixStream) {
    let (batches, mut nothing) = tenure_channel::open::<Tailed, ()>(socket, Trust::None { frame_bytes_max: 0 });
    let sending = async {
        // Opening a reader requests its first batch.
        let mut tail = stream::once(async { inbox.process.log.tail(stream, from) })
            .flatten()
            .boxed();
        let mut turn = Some(FIRST_BATCH_TURN);
        while let Some(batch) = in_turn(&inbox, turn, tail.next()).await {
            let is_behind = |batch: &TailBatch| batch.numbered().last().is_some_and(|(lsn, _)| lsn < batch.tail);
            turn = batch.as_ref().is_ok_and(is_behind).then_some(BEHIND_TURN);
            batches.send(batch);
            let unread = Unread(&inbox.unread_bytes, batches.backlog_bytes() as u64);
            unread.0.fetch_add(unread.1, Ordering::Relaxed);
            batches.flushed().await;
        }
    };
    tokio::select! {
        () = sending => {}
        _ = nothing.next() => {}
    }
}

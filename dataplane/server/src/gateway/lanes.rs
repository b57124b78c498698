//! Tasks that forward the connections of tenants.
//! Guarantees that tenants take turns at the threads, however many connections each has: all of a tenant's run in one task for each thread,
//! which yields when it has used the budget that tokio gives every task.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tenure_types::TenantId;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::coop::has_budget_remaining;

/// Tasks of all tenants that have connections.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    /// Each queue is bounded by the files of its tenant.
    queues: Mutex<BTreeMap<Lane, UnboundedSender<Work>>>,
    spawned: AtomicUsize,
}

/// Tenant, and the number of one of its tasks.
type Lane = (TenantId, usize);

type Work = BoxFuture<'static, ()>;

impl Lanes {
    /// Runs the work of a connection on the current runtime.
    pub(super) fn spawn(self: &Arc<Self>, tenant: TenantId, work: impl Future<Output = ()> + Send + 'static) {
        let threads = Handle::current().metrics().num_workers();
        let lane = (tenant, self.spawned.fetch_add(1, Ordering::Relaxed) % threads);
        let mut queues = self.lock();
        // A task that has panicked leaves its queue behind.
        let queue = queues
            .remove(&lane)
            .filter(|queue| !queue.is_closed())
            .unwrap_or_else(|| {
                let (queue, arriving) = unbounded_channel();
                tokio::spawn(Arc::clone(self).run(lane, arriving));
                queue
            });
        drop(queue.send(within_budget(Box::pin(work)).boxed()));
        queues.insert(lane, queue);
    }

    async fn run(self: Arc<Self>, lane: Lane, mut arriving: UnboundedReceiver<Work>) {
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(work) = arriving.recv() => running.push(work),
                Some(()) = running.next() => {
                    if running.is_empty() {
                        let mut queues = self.lock();
                        if arriving.is_empty() {
                            return drop(queues.remove(&lane));
                        }
                    }
                }
                else => return,
            }
        }
    }

    /// Locks the queues. A panic can't leave them half changed.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Lane, UnboundedSender<Work>>> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Wakes itself instead of working if the task has no budget left. [`FuturesUnordered`] then yields, and doesn't try all others in vain.
fn within_budget(mut work: Work) -> impl Future<Output = ()> {
    poll_fn(move |cx| {
        if has_budget_remaining() {
            return work.poll_unpin(cx);
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use tokio::task::coop::consume_budget;

    use super::*;

    #[tokio::test]
    async fn a_tenant_waits_for_only_a_few_of_the_connections_of_another_and_tasks_end_with_their_work() {
        let (lanes, served) = (Arc::new(Lanes::default()), Arc::new(AtomicUsize::new(0)));
        let (start, started) = tokio::sync::watch::channel(());
        for _ in 0..10_000 {
            let (served, mut started) = (Arc::clone(&served), started.clone());
            lanes.spawn(TenantId::new(1), async move {
                started.changed().await.unwrap();
                consume_budget().await;
                served.fetch_add(1, Ordering::Relaxed);
            });
        }
        start.send_replace(());
        while served.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        let (before, (after, counted)) = (served.load(Ordering::Relaxed), oneshot::channel());
        let of_other = Arc::clone(&served);
        lanes.spawn(TenantId::new(2), async move {
            after.send(of_other.load(Ordering::Relaxed)).unwrap();
        });
        let after = counted.await.unwrap();
        assert!(after - before < 500 && after < 10_000, "{before}, {after}");
        while !lanes.lock().is_empty() {
            tokio::task::yield_now().await;
        }
        assert_eq!(served.load(Ordering::Relaxed), 10_000);
    }
}

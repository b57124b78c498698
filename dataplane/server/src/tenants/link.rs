//! Process of a tenant, as the node gives it orders.
//! Guarantees that no order waits, and that a process which takes none costs the node a bounded amount of memory and time: it is ended.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use tenure_channel::Sender;
use tenure_log::RenewAnswer;
use tenure_tenant::UsersLease;
use tenure_tenant::messages::{
    Answer, Cluster, Handed, LeaseTerm, Measured, NewReplica, Offer, Order, Reply, Tick, Unused, reply,
};
use tenure_types::{BootTime, StreamId, TenantLoad};
use tokio::time::timeout;

use super::Undelivered;
use super::inbox::{Inbox, lock};
use super::supervisor::End;
use crate::layout::ClusterLayout;
use crate::plugins::Attached;

/// Timeout for the measurements of a tenant. Longer than it waits for its workers.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(2);

/// Process of a tenant. It is ended when this is dropped.
#[derive(Debug)]
pub(crate) struct Link {
    pub(super) orders: Sender<Order>,
    pub(super) inbox: Arc<Inbox>,
    told: Mutex<Told>,
}

/// Facts that the tenant has got last.
#[derive(Debug, Default)]
struct Told {
    users_lease: Option<LeaseTerm>,
    elsewhere: Vec<TenantLoad>,
    /// Whether it has got answers of the log since the last regular tick, which is then not needed.
    was_renewed: bool,
}

/// Replica that a tenant has got.
#[derive(Debug, Clone)]
pub(crate) struct Running {
    pub(crate) link: Arc<Link>,
    pub(crate) ended: Ended,
}

/// End of a replica. Is ready for each clone as soon as the end has arrived. Without the lock it would not be while another thread polls it.
#[derive(Debug, Clone)]
pub(crate) struct Ended(Shared<BoxFuture<'static, Ending>>, Arc<Mutex<()>>);

impl Ended {
    /// Returns an end that is ready only after this function has run.
    pub(crate) fn after(self, run: impl FnOnce() + Send + 'static) -> Self {
        Self(self.inspect(|_| run()).boxed().shared(), Arc::default())
    }
}

impl Future for Ended {
    type Output = Ending;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Ending> {
        let Self(ending, polling) = self.get_mut();
        let _only = lock(polling);
        ending.poll_unpin(cx)
    }
}

/// Confirmation of a new configuration. `None` if the process has ended first.
pub(crate) type Confirmed = Shared<Answer<()>>;

/// Reason why a replica has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The replica slept, and had no connection.
    Unused,
    /// The process served only clients without a login, and was ended for others that wait.
    Evicted,
    /// The replica was removed, or its process has failed.
    Gone,
}

/// Measurements of a tenant.
#[derive(Debug)]
pub(crate) struct MeasuredTenant {
    pub(crate) name: String,
    pub(crate) memory_bytes: u64,
    /// For each worker, its replicas. `None` if it has not answered in time.
    pub(crate) workers: Vec<Option<Vec<MeasuredShard>>>,
    pub(crate) stuck_workers: usize,
}

/// Measurements of a replica, with its names as the node knows them.
#[derive(Debug)]
pub(crate) struct MeasuredShard {
    pub(crate) cluster: Arc<ClusterLayout>,
    pub(crate) shard: String,
    pub(crate) measured: Measured,
}

impl std::ops::Deref for MeasuredShard {
    type Target = Measured;

    fn deref(&self) -> &Measured {
        &self.measured
    }
}

fn cluster(layout: Arc<ClusterLayout>, plugins: &[Arc<Attached>]) -> Cluster {
    Cluster {
        layout,
        plugins: plugins.iter().map(|plugin| plugin.for_tenant()).collect(),
    }
}

impl Link {
    pub(super) fn new(orders: Sender<Order>, inbox: Arc<Inbox>) -> Arc<Self> {
        let told = Mutex::default();
        Arc::new(Self { orders, inbox, told })
    }

    pub(super) fn host(
        self: Arc<Self>,
        (layout, plugins): (&Arc<ClusterLayout>, &[Arc<Attached>]),
        stream: StreamId,
        is_resting: bool,
    ) -> Result<Running, Undelivered> {
        if self.inbox.is_stuck() {
            return Err(Undelivered::Stuck);
        }
        if self.orders.is_congested() {
            return Err(Undelivered::Busy);
        }
        let layout = self.inbox.grant(layout, plugins, Some(stream))?;
        let (cluster, (ended, has_ended)) = (cluster(layout, plugins), reply());
        self.orders.send(Order::Host(NewReplica {
            stream,
            cluster,
            is_resting,
            ended,
        }));
        // A replica that is being removed still needs its lease, so this keeps the process.
        let link = Arc::clone(&self);
        let ending = move |unused| {
            link.inbox.revoke(stream);
            match (unused, link.inbox.end()) {
                (Some(Unused), _) => Ending::Unused,
                (None, Some(End::Evicted)) => Ending::Evicted,
                (None, _) => Ending::Gone,
            }
        };
        let ended = Ended(has_ended.map(ending).boxed().shared(), Arc::default());
        self.inbox.services.runtime.spawn(ended.clone());
        Ok(Running { link: self, ended })
    }

    /// Changes a cluster of the tenant. Later orders, such as those that extend the lease on its users, find it changed.
    /// So this is sent even to a process that is far behind. The node doesn't hear such a one, and ends it if that lasts.
    pub(crate) fn configure(&self, layout: &Arc<ClusterLayout>, plugins: &[Arc<Attached>]) -> Confirmed {
        let (done, confirmed) = reply();
        // The next process gets the new configuration anyway.
        if let Ok(layout) = self.inbox.grant(layout, plugins, None) {
            self.orders.send(Order::Configure(cluster(layout, plugins), done));
        }
        confirmed.shared()
    }

    /// Stops a replica. The process is ended if that takes too long.
    pub(crate) fn remove(&self, stream: StreamId) {
        self.inbox.note_removal(stream);
        self.orders.send(Order::Remove(stream));
    }

    /// Offers a client to a replica. Returns the way for its socket, or `None` if it is refused. Waits while the replica is busy.
    pub(crate) async fn offer(&self, offer: Offer) -> Option<Reply<Handed>> {
        let (accepted, answer) = (!self.orders.is_congested()).then(reply)?;
        self.inbox.note_offer();
        self.orders.send(Order::Offer(offer, accepted));
        answer.await
    }

    /// Sends a tick with these answers of the log.
    pub(super) fn tick(&self, renewed: Vec<(BootTime, RenewAnswer)>, users_lease: &UsersLease) {
        // Read under the lock, so that the newest term arrives last.
        let (mut told, users_lease) = (lock(&self.told), users_lease.term());
        (told.was_renewed, told.users_lease) = (told.was_renewed || !renewed.is_empty(), Some(users_lease));
        self.orders.send(Order::Tick(Tick { renewed, users_lease }));
    }

    /// Counts an interval between ticks, and sends one unless answers of the log bring them. Ends a process that is stuck for too long.
    pub(super) fn count_tick(&self, users_lease: &UsersLease) {
        if let Some(failure) = self.inbox.count_tick() {
            self.inbox.fail(failure);
        }
        if !std::mem::take(&mut lock(&self.told).was_renewed) {
            self.tick(Vec::new(), users_lease);
        }
    }

    /// Sends a new term of the lease on the users, unless the next tick is early enough: it only extends one that lasts beyond `due`.
    pub(super) fn set_users_lease(&self, users_lease: &UsersLease, due: BootTime) {
        let term = users_lease.term();
        let can_wait = |told: LeaseTerm| told.is_lost == term.is_lost && (due..=term.end).contains(&told.end);
        if !lock(&self.told).users_lease.is_some_and(can_wait) {
            self.tick(Vec::new(), users_lease);
        }
    }

    pub(super) fn set_loads_elsewhere(&self, elsewhere: Vec<TenantLoad>) {
        let told = &mut lock(&self.told).elsewhere;
        if *told != elsewhere {
            told.clone_from(&elsewhere);
            self.orders.send(Order::Loads(elsewhere));
        }
    }

    pub(super) async fn measure(&self) -> MeasuredTenant {
        let ((measured, answer), is_silent) = (reply(), self.inbox.is_silent());
        if is_silent {
            drop(measured);
        } else {
            self.orders.send(Order::Measure(measured));
        }
        let mut seen = BTreeSet::new();
        let mut named = |measured: Measured| {
            let (cluster, shard) = self.inbox.names_of(measured.report.stream)?;
            seen.insert(measured.report.stream).then(|| MeasuredShard {
                measured: measured.bounded(&cluster),
                cluster,
                shard,
            })
        };
        let (workers, stuck_workers) = match timeout(MEASURE_TIMEOUT, answer).await.ok().flatten() {
            Some(mut workers) => {
                workers.truncate(self.inbox.process.settings.workers.get());
                let stuck = workers.iter().filter(|worker| worker.is_stuck).count();
                let replicas = workers.into_iter().map(|worker| worker.replicas);
                let replicas = replicas.map(|replicas| Some(replicas?.into_iter().filter_map(&mut named).collect()));
                (replicas.collect(), stuck)
            }
            None if self.inbox.end().is_some() => (Vec::new(), 0),
            None => (vec![None], usize::from(is_silent)),
        };
        MeasuredTenant {
            name: self.inbox.tenant_name.clone(),
            memory_bytes: self.inbox.usage().memory_bytes,
            workers,
            stuck_workers,
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.inbox.set_end(End::Unneeded);
    }
}

//! Tenants that have a replica running on this node, each in a process of its own.
//! Guarantees that a process exists until its last replica has ended, and that it has the newest facts of the node from its start. One that
//! has failed is started again after a pause that grows. Never waits for a tenant, except to measure it. Leaves to `node` what they host.
//!
//! ```text
//!   Link ──orders──▶ process ──notices, calls to the log──▶ Inbox ──▶ Services of the node
//!                       ▲
//!                  supervise: starts it, ends it, and then ends its replicas
//! ```

mod access;
mod compilers;
mod inbox;
mod link;
mod log_calls;
mod renewals;
mod strangers;
mod supervisor;
mod unread;
mod users_lease;
mod watch;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use futures::future::join_all;
use tenure_tenant::UsersLease;
use tenure_tenant::messages::{Amounts, Order, Platform};
use tenure_types::{StreamId, TenantId, TenantLoad};
use tenure_wire::control_v1::TenantRestart;
use tokio::sync::mpsc;
use tokio::sync::watch::{Receiver, Sender};

pub(crate) use self::inbox::Services;
pub(crate) use self::link::{Confirmed, Ended, Ending, Link, MeasuredShard, MeasuredTenant, Running};
pub(crate) use self::strangers::Probation;
pub(crate) use self::supervisor::{Failure, Restarts};
use crate::layout::ClusterLayout;
use crate::plugins::Attached;
use crate::process::Process;
use crate::reports::Stuck;

/// Maximum number of failures that wait for the control plane.
const EVENTS_MAX: usize = 1024;

/// Running tenants of a node.
#[derive(Debug)]
pub(crate) struct Tenants {
    pub(crate) process: Arc<Process>,
    pub(crate) services: Arc<Services>,
    /// Original of the lease of which each tenant has a copy. Changed while `all` is locked, like `platform`.
    pub(crate) users_lease: UsersLease,
    platform: Sender<Arc<Platform>>,
    all: Mutex<All>,
    events: mpsc::Sender<TenantRestart>,
    /// Failures of which the control plane has not heard.
    pub(crate) unreported: tokio::sync::Mutex<mpsc::Receiver<TenantRestart>>,
}

#[derive(Debug)]
struct All {
    running: BTreeMap<TenantId, Weak<Link>>,
    /// Tenants whose processes have failed lately.
    restarts: BTreeMap<TenantId, Restarts>,
    /// Sender of which each process has a clone until it has ended. `None` once the node stops.
    alive: Option<mpsc::Sender<Infallible>>,
}

/// Reason why a tenant gets no order about a replica or a cluster. The node may repeat it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Undelivered {
    #[error("{Stuck}")]
    Stuck,
    #[error("the tenant's process is busy, retrying")]
    Busy,
    #[error("the tenant's process on this node starts again after a pause")]
    Restarting(#[source] Failure),
    #[error("could not open sockets for the tenant's process")]
    Sockets(#[from] io::Error),
}

impl Tenants {
    /// Begins without tenants. `alive` closes after a [stop](Self::stop), when all of their processes have ended.
    pub(crate) fn new(process: Process, services: Services, alive: mpsc::Sender<Infallible>) -> Arc<Self> {
        let all = All {
            running: BTreeMap::new(),
            restarts: BTreeMap::new(),
            alive: Some(alive),
        };
        let (events, unreported) = mpsc::channel(EVENTS_MAX);
        Arc::new(Self {
            events,
            unreported: unreported.into(),
            process: Arc::new(process),
            services: Arc::new(services),
            users_lease: UsersLease::default(),
            platform: Sender::default(),
            all: Mutex::new(all),
        })
    }

    /// Starts a replica, and before that the process of its tenant if it has no other. `probation`: if that is only for a stranger.
    pub(crate) fn host(
        self: &Arc<Self>,
        (layout, plugins): (&Arc<ClusterLayout>, &[Arc<Attached>]),
        stream: StreamId,
        is_resting: bool,
        probation: Option<Probation>,
    ) -> Result<Running, Undelivered> {
        let mut all = self.lock();
        let link = match all.running.get(&layout.tenant).and_then(Weak::upgrade) {
            Some(link) => link,
            None => {
                let alive = all.alive.clone().ok_or(Undelivered::Busy)?;
                let restarts = all.restarts.get(&layout.tenant);
                restarts.map_or(Ok(()), Restarts::check_pause)?;
                let lacks_memory = restarts.is_some_and(Restarts::lacks_memory);
                let link = supervisor::start(self, layout, (probation, lacks_memory), alive)?;
                link.orders.send(Order::Platform(Arc::clone(&self.platform.borrow())));
                link.tick(Vec::new(), &self.users_lease);
                all.running.insert(layout.tenant, Arc::downgrade(&link));
                link
            }
        };
        // Still locked, so that no replica follows the order to stop.
        all.alive.as_ref().ok_or(Undelivered::Busy)?;
        link.host((layout, plugins), stream, is_resting)
    }

    /// Whether a tenant has a process.
    pub(crate) fn runs(&self, tenant: TenantId) -> bool {
        (self.lock().running.get(&tenant)).is_some_and(|link| link.strong_count() > 0)
    }

    /// Stops all replicas, and starts none any more.
    pub(crate) fn stop(&self) {
        let mut all = self.lock();
        all.alive = None;
        all.links().iter().for_each(|link| link.orders.send(Order::Stop));
    }

    /// Returns the facts about the platform, as they change.
    pub(crate) fn platform(&self) -> Receiver<Arc<Platform>> {
        self.platform.subscribe()
    }

    pub(crate) fn change_platform(&self, change: impl FnOnce(&mut Platform)) {
        let mut all = self.lock();
        let mut platform = Platform::clone(&self.platform.borrow());
        change(&mut platform);
        if platform != **self.platform.borrow() {
            let platform = Arc::new(platform);
            let tell = |link: &Arc<Link>| link.orders.send(Order::Platform(Arc::clone(&platform)));
            all.links().iter().for_each(tell);
            self.platform.send_replace(platform);
        }
    }

    /// Returns the load of each tenant on this node.
    pub(crate) fn loads(&self) -> Vec<TenantLoad> {
        self.links().iter().filter_map(|link| link.inbox.load()).collect()
    }

    /// Replaces the loads of the tenants on the other nodes.
    pub(crate) fn set_loads_elsewhere(&self, loads: impl IntoIterator<Item = TenantLoad>) {
        let mut by_tenant = BTreeMap::<_, Vec<_>>::new();
        for load in loads {
            by_tenant.entry(load.tenant).or_default().push(load);
        }
        for link in self.links() {
            let elsewhere = by_tenant.remove(&link.inbox.tenant.get());
            link.set_loads_elsewhere(elsewhere.unwrap_or_default());
        }
    }

    /// Returns the usage since the last call, also that of tenants that have ended.
    pub(crate) fn collect_usage(&self) -> Vec<(StreamId, Amounts)> {
        self.services.take_usage()
    }

    /// Measures all tenants. Takes two seconds at most.
    pub(crate) async fn measure(&self) -> Vec<MeasuredTenant> {
        join_all(self.links().iter().map(|link| link.measure())).await
    }

    /// Returns the failures of the tenants that have had any lately.
    pub(crate) fn restarts(&self) -> Vec<Restarts> {
        let restarts = &mut self.lock().restarts;
        restarts.retain(|_, restarts| restarts.is_recent());
        restarts.values().cloned().collect()
    }

    pub(crate) fn links(&self) -> Vec<Arc<Link>> {
        self.lock().links()
    }

    fn lock(&self) -> MutexGuard<'_, All> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl All {
    fn links(&mut self) -> Vec<Arc<Link>> {
        self.running.retain(|_, link| link.strong_count() > 0);
        self.running.values().filter_map(Weak::upgrade).collect()
    }
}

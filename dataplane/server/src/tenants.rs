//! Tenants that have a replica running on this node, and the way of all orders to them.
//! Guarantees that a tenant exists until its last replica has ended, and that it has the newest facts of the node from its start. Never waits
//! for a tenant, except to measure it. Leaves to [`inbox`] their notices, and to `node` what they host.

mod inbox;
mod renewals;
mod users_lease;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use futures::FutureExt;
use futures::future::join_all;
use tenure_tenant::messages::{Amounts, Cluster, Figures, MeasuredWorker, NewReplica, Order, Platform, Unused};
use tenure_tenant::process::Process;
use tenure_tenant::{Tenant, Undelivered, UsersLease};
use tenure_types::{StreamId, TenantId, TenantLoad};
use tokio::sync::{mpsc, oneshot, watch};

use self::inbox::Inbox;
pub(crate) use self::inbox::Services;
use crate::layout::ClusterLayout;
use crate::plugins::Attached;
use crate::task::Task;

/// Running tenants of a node.
pub(crate) struct Tenants {
    pub(crate) process: Arc<Process>,
    pub(crate) services: Arc<Services>,
    /// Original of the lease of which each tenant has a copy. Changed while `all` is locked, like `platform`.
    pub(crate) users_lease: UsersLease,
    platform: watch::Sender<Arc<Platform>>,
    all: Mutex<All>,
}

struct All {
    running: BTreeMap<TenantId, Weak<Link>>,
    /// Sender of which each tenant has a clone until its threads have ended. `None` once the node stops.
    alive: Option<mpsc::Sender<Infallible>>,
}

/// Tenant, as the node has it. Stops when this is dropped.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) tenant: Tenant,
    inbox: Arc<Inbox>,
    _observing: Task,
}

/// Replica that a tenant has got.
#[derive(Debug, Clone)]
pub(crate) struct Running {
    pub(crate) link: Arc<Link>,
    pub(crate) ended: Ended,
}

/// End of a replica. Fails unless it was unused.
pub(crate) type Ended = futures::future::Shared<oneshot::Receiver<Unused>>;

impl Tenants {
    /// Begins without tenants. `alive` closes after a [stop](Self::stop), when all of their threads have ended.
    pub(crate) fn new(process: Process, services: Services, alive: mpsc::Sender<Infallible>) -> Arc<Self> {
        let (running, alive) = (BTreeMap::new(), Some(alive));
        Arc::new(Self {
            process: Arc::new(process),
            services: Arc::new(services),
            users_lease: UsersLease::default(),
            platform: watch::Sender::default(),
            all: Mutex::new(All { running, alive }),
        })
    }

    /// Starts a replica, and before that its tenant if it has no other.
    pub(crate) fn host(
        &self,
        (layout, plugins): (&Arc<ClusterLayout>, &[Arc<Attached>]),
        stream: StreamId,
        listener: Option<Arc<TcpListener>>,
        is_resting: bool,
    ) -> Result<Running, Undelivered> {
        let (link, (ended, has_ended)) = (self.start(layout.tenant)?, oneshot::channel());
        link.tenant.send(Order::Host(NewReplica {
            stream,
            cluster: link.cluster(layout, plugins),
            listener,
            is_resting,
            ended,
        }))?;
        let ended = has_ended.shared();
        // A replica that is being removed still needs its lease.
        let kept = Arc::clone(&link);
        self.services.runtime.spawn(ended.clone().map(move |_| drop(kept)));
        Ok(Running { link, ended })
    }

    fn start(&self, id: TenantId) -> Result<Arc<Link>, Undelivered> {
        let mut all = self.lock();
        let alive = all.alive.clone().ok_or(Undelivered::Busy)?;
        if let Some(link) = all.running.get(&id).and_then(Weak::upgrade) {
            return Ok(link);
        }
        let inbox = Inbox::new(id, Arc::clone(&self.services), alive);
        let (receiver, watcher) = (Arc::clone(&inbox), Arc::clone(&inbox.watcher));
        let notices = Arc::new(move |notice| receiver.receive(notice));
        let link = Arc::new_cyclic(|link: &Weak<Link>| {
            let link = link.clone();
            let observing = async move {
                // There is no news before the tenant has a replica.
                while let (news, Some(link)) = (watcher.news().await, link.upgrade()) {
                    link.tell(Order::Observed(news));
                }
            };
            Link {
                tenant: Tenant::new(id, Arc::clone(&self.process), notices),
                inbox,
                _observing: Task(self.process.supervisor.spawn(observing)),
            }
        });
        link.tell(Order::Platform(Arc::clone(&self.platform.borrow())));
        link.tell(Order::UsersLease(self.users_lease.term()));
        all.running.insert(id, Arc::downgrade(&link));
        Ok(link)
    }

    /// Stops all replicas, and starts none any more.
    pub(crate) fn stop(&self) {
        let mut all = self.lock();
        all.alive = None;
        all.links().iter().for_each(|link| link.tell(Order::Stop));
    }

    /// Returns the facts about the platform, as they change.
    pub(crate) fn platform(&self) -> watch::Receiver<Arc<Platform>> {
        self.platform.subscribe()
    }

    pub(crate) fn change_platform(&self, change: impl FnOnce(&mut Platform)) {
        let mut all = self.lock();
        let mut platform = Platform::clone(&self.platform.borrow());
        change(&mut platform);
        if platform != **self.platform.borrow() {
            let platform = Arc::new(platform);
            let tell = |link: &Arc<Link>| link.tell(Order::Platform(Arc::clone(&platform)));
            all.links().iter().for_each(tell);
            self.platform.send_replace(platform);
        }
    }

    /// Returns the load of each tenant on this node.
    pub(crate) fn loads(&self) -> Vec<TenantLoad> {
        let links = self.count(Figures::Load);
        links.iter().filter_map(|link| link.inbox.load()).collect()
    }

    /// Replaces the loads of the tenants on the other nodes.
    pub(crate) fn set_loads_elsewhere(&self, loads: impl IntoIterator<Item = TenantLoad>) {
        let mut by_tenant = BTreeMap::<_, Vec<_>>::new();
        for load in loads {
            by_tenant.entry(load.tenant).or_default().push(load);
        }
        for link in self.links() {
            let elsewhere = by_tenant.remove(&link.inbox.tenant.get());
            link.tell(Order::Loads(elsewhere.unwrap_or_default()));
        }
    }

    /// Returns the usage since the last call, also that of tenants that have ended.
    pub(crate) fn collect_usage(&self) -> Vec<(StreamId, Amounts)> {
        self.count(Figures::Usage);
        self.services.take_usage()
    }

    /// Requests figures from all tenants, and returns those.
    pub(crate) fn count(&self, figures: Figures) -> Vec<Arc<Link>> {
        let links = self.links();
        links.iter().for_each(|link| link.tell(Order::Count(figures)));
        links
    }

    /// Measures the workers of all tenants. Takes a second at most.
    pub(crate) async fn measure(&self) -> Vec<MeasuredWorker> {
        let links = self.links();
        let measured = join_all(links.iter().map(|link| link.tenant.measure())).await;
        measured.into_iter().flatten().collect()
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

impl Link {
    /// Changes a cluster of the tenant. Afterwards no request runs with an earlier configuration.
    pub(crate) fn configure(&self, layout: &Arc<ClusterLayout>, plugins: &[Arc<Attached>]) -> Result<(), Undelivered> {
        self.tenant.send(Order::Configure(self.cluster(layout, plugins)))
    }

    fn cluster(&self, layout: &Arc<ClusterLayout>, plugins: &[Arc<Attached>]) -> Cluster {
        self.inbox.expect_news_of(plugins);
        Cluster {
            layout: Arc::clone(layout),
            plugins: plugins.iter().map(|plugin| plugin.for_tenant()).collect(),
        }
    }

    /// Sends an order that needs no worker, and so can't fail.
    fn tell(&self, order: Order) {
        let _ = self.tenant.send(order);
    }
}

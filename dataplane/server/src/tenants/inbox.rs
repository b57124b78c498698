//! Notices of tenants, and the services of the node that they are for.
//! Guarantees that a notice takes only short locks, because it arrives on a thread of its tenant. Sends no order.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tenure_tenant::messages::{Amounts, Notice, PluginId, Reply};
use tenure_tenant::observe::{Watcher, Watchers};
use tenure_types::{StreamId, TenantId, TenantLoad};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};

use super::renewals::Renewals;
use crate::plugins::Attached;
use crate::reports::Reports;
use crate::room::Room;
use crate::user_changes::UserChanges;

/// Services of a node for all of its tenants.
#[derive(Debug)]
pub(crate) struct Services {
    /// Runtime with several threads, which no tenant's request or large state delays for long.
    pub(crate) runtime: Handle,
    pub(crate) reports: Reports,
    pub(crate) room: Room,
    pub(crate) watchers: Arc<Watchers>,
    pub(crate) user_changes: UserChanges,
    pub(super) renewals: Renewals,
    /// Usage that was not collected yet.
    usage: Mutex<BTreeMap<StreamId, Amounts>>,
}

/// Receiver of the notices of one tenant. Dropped when its threads have ended.
#[derive(Debug)]
pub(super) struct Inbox {
    pub(super) tenant: TenantId,
    pub(super) watcher: Arc<Watcher>,
    services: Arc<Services>,
    known: Mutex<Known>,
    /// Permit to read a module. One tenant can't occupy more than one thread.
    reading: Arc<Semaphore>,
    _alive: mpsc::Sender<Infallible>,
}

#[derive(Debug, Default)]
struct Known {
    load: Option<TenantLoad>,
    stuck: BTreeSet<StreamId>,
    /// Plugins that the tenant was given.
    plugins: BTreeMap<PluginId, Weak<Attached>>,
}

impl Services {
    /// `memory_bytes`: memory for the reservations of replicas.
    pub(crate) fn new(runtime: Handle, memory_bytes: u64) -> Self {
        Self {
            runtime,
            reports: Reports::default(),
            room: Room::new(memory_bytes),
            watchers: Arc::default(),
            user_changes: UserChanges::default(),
            renewals: Renewals::default(),
            usage: Mutex::default(),
        }
    }

    pub(super) fn take_usage(&self) -> Vec<(StreamId, Amounts)> {
        std::mem::take(&mut *lock(&self.usage)).into_iter().collect()
    }
}

impl Inbox {
    pub(super) fn new(tenant: TenantId, services: Arc<Services>, alive: mpsc::Sender<Infallible>) -> Arc<Self> {
        Arc::new(Self {
            tenant,
            watcher: Watcher::new(&services.watchers),
            services,
            known: Mutex::default(),
            reading: Arc::new(Semaphore::new(1)),
            _alive: alive,
        })
    }

    pub(super) fn receive(&self, notice: Notice) {
        let services = &*self.services;
        match notice {
            Notice::Reports { reports, gone } => services.reports.replace(reports, gone),
            Notice::Dormant(report) => services.reports.put_dormant_if_hosted(report),
            Notice::Stuck(streams) => {
                let before = &mut lock(&self.known).stuck;
                services.reports.replace_stuck(before, &streams);
                *before = streams;
            }
            Notice::Renew(sent, renewals) => services.renewals.add(self.tenant, sent, renewals),
            Notice::Watch(streams) => self.watcher.watch(streams),
            Notice::PollWithin(stream, pause) => self.watcher.poll_within(stream, pause),
            Notice::TakeRoom(stream, reply) => _ = reply.send(services.room.take(stream)),
            Notice::FreeRoom(stream) => services.room.free(stream),
            Notice::ChangeUsers(change, reply) => {
                drop(services.runtime.spawn(services.user_changes.request(change, reply)))
            }
            Notice::Load(load) => lock(&self.known).load = Some(load),
            Notice::Usage(usage) => {
                let mut all = lock(&services.usage);
                usage
                    .into_iter()
                    .for_each(|(stream, amounts)| *all.entry(stream).or_default() += amounts);
            }
            Notice::ReadModule(id, reply) => self.read_module(id, reply),
            Notice::Compiled(id, compiled) => _ = self.plugin(id).map(|plugin| plugin.set_compiled(compiled)),
            Notice::Plugin(id, state) => _ = self.plugin(id).map(|plugin| plugin.set_state(state)),
            Notice::PluginLog(id, line) => _ = self.plugin(id).map(|plugin| plugin.log.write(line.bounded())),
        }
    }

    fn read_module(&self, id: PluginId, reply: Reply<Option<Vec<u8>>>) {
        let (Some(plugin), Ok(permit)) = (self.plugin(id), Arc::clone(&self.reading).try_acquire_owned()) else {
            return drop(reply.send(None));
        };
        self.services.runtime.spawn_blocking(move || {
            let module = plugin.read_module();
            // First, because the tenant may ask for the next one at once.
            drop(permit);
            drop(reply.send(module));
        });
    }

    /// Returns the newest load of the tenant.
    pub(super) fn load(&self) -> Option<TenantLoad> {
        lock(&self.known).load
    }

    /// Notes that the tenant gets these plugins.
    pub(super) fn expect_news_of(&self, plugins: &[Arc<Attached>]) {
        let known = &mut lock(&self.known).plugins;
        if plugins.iter().any(|plugin| !known.contains_key(&plugin.id)) {
            known.retain(|_, plugin| plugin.strong_count() > 0);
            known.extend(plugins.iter().map(|plugin| (plugin.id, Arc::downgrade(plugin))));
        }
    }

    /// Returns a plugin of the tenant, unless it was detached.
    fn plugin(&self, id: PluginId) -> Option<Arc<Attached>> {
        lock(&self.known).plugins.get(&id)?.upgrade()
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.receive(Notice::Stuck(BTreeSet::new()));
    }
}

/// Locks a state that a panic can't leave half changed.
pub(super) fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tenure_tenant::testing::cluster;
    use tenure_tenant::testing::plugins::FakePlugin;
    use tokio::sync::oneshot;

    use super::*;
    use crate::plugins::PluginService;

    #[tokio::test]
    async fn a_tenant_reads_only_the_modules_of_its_plugins_and_one_at_a_time() {
        let (service, disk, mut cluster) = (
            Arc::<PluginService>::default(),
            Arc::new(tokio::sync::Mutex::new(())),
            cluster(),
        );
        let slow = Arc::clone(&disk);
        service
            .reader
            .get_or_init(|| Arc::new(move |_| Some(slow.blocking_lock()).map(|_| vec![7])));
        cluster.plugins = ["own", "other"]
            .map(|name| FakePlugin::new(name, "1.0.0").layout())
            .into();
        let plugins = Attached::all(&cluster, &[], &service);
        let inbox = Inbox::new(
            cluster.tenant,
            Arc::new(Services::new(Handle::current(), 0)),
            mpsc::channel(1).0,
        );
        inbox.expect_news_of(&plugins[..1]);
        let read = |index: usize| {
            let (reply, answer) = oneshot::channel();
            inbox.receive(Notice::ReadModule(plugins[index].id, reply));
            answer
        };
        assert_eq!(read(1).await, Ok(None));
        let (busy, first) = (disk.lock().await, read(0));
        assert_eq!(read(0).try_recv(), Ok(None));
        drop(busy);
        assert_eq!((first.await, read(0).await), (Ok(Some(vec![7])), Ok(Some(vec![7]))));
    }
}

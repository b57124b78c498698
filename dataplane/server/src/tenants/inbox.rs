//! Notices of tenants, and the services of the node that they are for.
//! Guarantees that a notice takes only short locks, because it arrives on a thread of its tenant. Sends no order.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tenure_tenant::messages::{Amounts, Notice, PluginId};
use tenure_tenant::observe::{Watcher, Watchers};
use tenure_types::{StreamId, TenantId, TenantLoad};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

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
            Notice::Plugin(id, state) => _ = self.plugin(id).map(|plugin| plugin.set_state(state)),
            Notice::PluginLog(id, line) => _ = self.plugin(id).map(|plugin| plugin.log.write(line)),
        }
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

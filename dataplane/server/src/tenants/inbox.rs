//! Notices of tenants, and the services of the node that they are for.
//! Guarantees that a tenant reads only the streams of its own clusters, and changes and reports only the replicas that it was given. Any
//! other request is dropped: it may also have crossed the end of a replica. A notice takes only short locks. Sends no order.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use prost::Message;
use tenure_log::{Release, Renew};
use tenure_ownership::Standing;
use tenure_tenant::messages::{Amounts, Notice, Passed, PluginId, Refused, Renewal, ReplicaReport, Reply};
use tenure_tenant::observe::{Watcher, Watchers};
use tenure_tenant::without_key;
use tenure_types::{BootTime, GroupId, Incarnation, StreamId, TenantId, TenantLoad};
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::Instant;

use super::access::Keys;
use super::compilers::Compilers;
use super::strangers::Strangers;
use super::supervisor::{End, Failure};
use super::{Undelivered, log_calls, unread};
use crate::layout::{ClusterLayout, ClusterName};
use crate::plugins::Attached;
use crate::process::{Bounds, Child, Memory, Process, Usage};
use crate::reports::Reports;
use crate::resolver::Resolver;
use crate::room::Room;
use crate::sockets::Sockets;
use crate::user_changes::UserChanges;

/// Number of ticks without an answer after which the leases of a tenant are no longer renewed.
const RENEWED_TICKS_MAX: u32 = 2;

/// Number of ticks without an answer after which all of its replicas count as stuck: two lease lengths.
const SILENT_TICKS_MAX: u32 = 12;

/// Timeout for the removal of a replica. Longer than it takes to send clients away and to release an epoch without the log.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(15);

/// Further time to free the keys of a removed replica, for each GiB of its limit.
const FREEING_PER_GIB: Duration = Duration::from_secs(4);

/// Maximum number of readers of the log that a tenant has. A replica has one, and up to seven while log nodes are slow.
const TAILS_MAX: usize = 1024;

/// Maximum number of readers of a stream, besides one for each replica of its cluster. Each gets a copy of every record.
const SPARE_TAILS_MAX: usize = 16;

/// Maximum number of batches that are on their way to the readers of a tenant which are new or behind.
const BATCHES_MAX: usize = 8;

/// Maximum number of calls of a tenant to the log in flight, other than appends, which the client limits by tenant. More are answered as `Busy`.
const OTHER_CALLS_MAX: usize = 512;

/// Maximum number of snapshots that are sent to a tenant. They take up to five eighths of the node's transfers.
const SNAPSHOTS_MAX: usize = 8;

/// Maximum number of changes of users in flight for each worker of a tenant. It has two, and two that it has just cancelled.
const USER_CHANGES_MAX: usize = 4;

/// Maximum size of a change of users. Its command has at most a quarter of that.
const USER_CHANGE_BYTES_MAX: usize = 256 << 10;

/// Maximum numbers of queries in flight of a tenant, and of all tenants to one log group. The client takes twice as many for a group: the rest
/// is for the node, which renews all leases.
const TENANT_QUERIES_MAX: usize = 8;
const GROUP_QUERIES_MAX: usize = 32;

/// Services of a node for all of its tenants.
#[derive(Debug)]
pub(crate) struct Services {
    /// Runtime with several threads, which no tenant's request or large state delays for long.
    pub(crate) runtime: Handle,
    pub(crate) reports: Reports,
    pub(crate) room: Room,
    pub(crate) watchers: Arc<Watchers>,
    pub(crate) user_changes: UserChanges,
    pub(crate) compilers: Compilers,
    pub(crate) strangers: Strangers,
    pub(crate) sockets: Arc<Sockets>,
    pub(super) resolver: Resolver,
    /// Usage that was not collected yet.
    usage: Mutex<BTreeMap<StreamId, Amounts>>,
    queries: Mutex<BTreeMap<GroupId, Arc<Semaphore>>>,
}

/// Receiver of the notices of one process.
pub(super) struct Inbox {
    pub(super) tenant: TenantId,
    pub(super) tenant_name: String,
    pub(super) process: Arc<Process>,
    pub(super) services: Arc<Services>,
    pub(super) watcher: Arc<Watcher>,
    pub(super) child: OnceLock<Arc<dyn Child>>,
    pub(super) compilers: Mutex<Vec<Weak<dyn Child>>>,
    /// Bounds of the process, the time at which it last had their whole reservation, and the bounds that the kernel has got last.
    pub(super) bounds: Mutex<Option<(Bounds, Instant, Bounds)>>,
    /// Part of its reservation for which the node had no room at the last measurement.
    pub(super) uncovered_bytes: AtomicU64,
    /// Notified when the process turns out not to be only for strangers.
    pub(super) needed: Notify,
    /// Set once, when the process has to end.
    pub(super) end: watch::Sender<Option<End>>,
    pub(super) permits: Permits,
    /// Size of the records that wait in the node until the process reads them.
    pub(super) unread_bytes: AtomicU64,
    known: Mutex<Known>,
}

/// Limits of the work that the node does for a tenant at the same time.
pub(super) struct Permits {
    pub(super) compilers: Semaphore,
    pub(super) queries: Semaphore,
    pub(super) signatures: Semaphore,
    pub(super) links: Semaphore,
    pub(super) batches: Semaphore,
    pub(super) other_calls: Semaphore,
    tails: Arc<Semaphore>,
    snapshots: Arc<Semaphore>,
    user_changes: Arc<Semaphore>,
    modules: Arc<Semaphore>,
}

#[derive(Debug, Default)]
struct Known {
    /// Replicas that the process has. It may change their streams.
    replicas: BTreeMap<StreamId, Granted>,
    /// Streams of all layouts that it was given. It may read them: a stream never goes to another tenant.
    readable: BTreeSet<StreamId>,
    /// Each has a reference for each reader of its stream.
    readers: BTreeMap<StreamId, Weak<()>>,
    plugins: BTreeMap<PluginId, Weak<Attached>>,
    keys: Keys,
    renewals: Vec<Renewal>,
    load: Option<TenantLoad>,
    /// Sum of the memory that `replicas` have reported.
    reported_bytes: u64,
    /// Streams that the tenant has called stuck, and those that the reports have as stuck.
    stuck: BTreeSet<StreamId>,
    reported_stuck: BTreeSet<StreamId>,
    /// Ticks since the last answer to one, and since all of the tenant last answered. A frozen node counts none.
    silent_ticks: u32,
    stuck_ticks: u32,
}

#[derive(Debug)]
struct Granted {
    cluster: Arc<ClusterLayout>,
    /// Ticks since the order to remove the replica.
    removal_ticks: Option<u32>,
    /// Memory in its last report.
    reported_bytes: u64,
}

impl Services {
    /// `memory_bytes`: memory for the reservations of replicas.
    pub(crate) fn new(runtime: Handle, memory_bytes: u64, memory: Memory, sockets: Arc<Sockets>) -> Self {
        Self {
            runtime,
            reports: Reports::default(),
            room: Room::new(memory_bytes),
            watchers: Arc::default(),
            user_changes: UserChanges::default(),
            compilers: Compilers::default(),
            strangers: Strangers::new(memory.tenants_bytes_max),
            sockets,
            resolver: Resolver::default(),
            usage: Mutex::default(),
            queries: Mutex::default(),
        }
    }

    /// Returns the permits for the queries of all tenants to a group.
    pub(super) fn queries(&self, group: GroupId) -> Arc<Semaphore> {
        let new = || Arc::new(Semaphore::new(GROUP_QUERIES_MAX));
        Arc::clone(lock(&self.queries).entry(group).or_insert_with(new))
    }

    pub(super) fn take_usage(&self) -> Vec<(StreamId, Amounts)> {
        std::mem::take(&mut *lock(&self.usage)).into_iter().collect()
    }
}

impl Inbox {
    pub(super) fn new(of: &ClusterLayout, process: Arc<Process>, services: Arc<Services>) -> Arc<Self> {
        let workers = process.settings.workers.get();
        Arc::new(Self {
            tenant: of.tenant,
            tenant_name: of.tenant_name.clone(),
            watcher: Watcher::new(&services.watchers),
            child: OnceLock::new(),
            compilers: Mutex::default(),
            bounds: Mutex::default(),
            uncovered_bytes: AtomicU64::default(),
            needed: Notify::new(),
            end: watch::Sender::default(),
            permits: Permits {
                // One for each worker, and one that is ending.
                compilers: Semaphore::new(workers + 1),
                queries: Semaphore::new(TENANT_QUERIES_MAX),
                signatures: Semaphore::new(1),
                links: Semaphore::new(1),
                batches: Semaphore::new(BATCHES_MAX),
                other_calls: Semaphore::new(OTHER_CALLS_MAX),
                tails: Arc::new(Semaphore::new(TAILS_MAX)),
                snapshots: Arc::new(Semaphore::new(SNAPSHOTS_MAX)),
                user_changes: Arc::new(Semaphore::new(USER_CHANGES_MAX * workers)),
                modules: Arc::new(Semaphore::new(1)),
            },
            unread_bytes: AtomicU64::new(0),
            known: Mutex::default(),
            process,
            services,
        })
    }

    pub(super) fn receive(self: &Arc<Self>, notice: Notice) {
        let bytes_max = self.bounds().map_or(0, |bounds| bounds.memory_bytes_max);
        let (services, mut known) = (&*self.services, lock(&self.known));
        match notice {
            Notice::Reports { reports, mut gone } => {
                // The report of a removed replica stays until its memory is free: see `revoke`.
                gone.retain(|stream| (known.replicas.get(stream)).is_some_and(|own| own.removal_ticks.is_none()));
                gone.retain(|stream| !services.room.is_held(*stream));
                let reports = reports
                    .into_iter()
                    .filter_map(|report| known.checked(report, bytes_max));
                services.reports.replace(reports.collect(), gone);
            }
            Notice::Dormant(mut report) => {
                if let Some(granted) = known.replicas.get(&report.stream) {
                    // A dormant replica holds no keys. A false claim would stay after the process has ended.
                    report.memory_bytes = 0;
                    services
                        .reports
                        .put_dormant_if_hosted(report.confined_to(&granted.cluster));
                }
            }
            Notice::Stuck(streams) => {
                known.stuck = streams.into_iter().filter(|stream| known.has(*stream)).collect();
                known.report_stuck(&services.reports);
            }
            Notice::Sign(handshake, reply) => {
                if let Some(key) = known.keys.take_signature(&handshake) {
                    (self.process.for_signing).spawn(Arc::clone(self).sign(key, handshake, reply));
                }
            }
            Notice::Connect(stream, address, reply) => {
                let mut shards = known
                    .replicas
                    .values()
                    .filter_map(|granted| granted.cluster.shard(stream));
                let replica = shards.find_map(|shard| shard.replicas.iter().find(|one| one.address == address));
                if let Some(replica) = replica {
                    services
                        .runtime
                        .spawn(Arc::clone(self).connect(stream, replica.clone(), reply));
                }
            }
            Notice::LoggedIn => self.needed.notify_one(),
            Notice::Renew(renewals) => {
                // A copy, because a vector that is cut keeps its memory.
                let renewals = renewals.iter().take(known.replicas.len()).copied().collect();
                (known.renewals, known.silent_ticks) = (renewals, 0);
                known.report_stuck(&services.reports);
            }
            Notice::Watch(mut streams) => {
                streams.retain(|stream, _| known.readable.contains(stream));
                self.watcher.watch(streams);
            }
            Notice::PollWithin(stream, pause) => self.watcher.poll_within(stream, pause),
            Notice::Tail(stream, from, reply) if known.readable.contains(&stream) => {
                if let Some(counted) = known.count_reader(stream) {
                    let inbox = Arc::clone(self);
                    let serve =
                        async move |socket| (log_calls::send_tail(inbox, stream, from, socket).await, counted).1;
                    self.serve_socket(&self.process.for_log, &self.permits.tails, reply, serve);
                }
            }
            Notice::ReadSnapshot(stream, reply) if known.readable.contains(&stream) => {
                if let Some(serve) = self.process.snapshots.clone() {
                    let serve = move |socket| serve(stream, socket);
                    self.serve_socket(&self.process.for_children, &self.permits.snapshots, reply, serve);
                }
            }
            Notice::StartCompiler(bytes, reply) => {
                drop(services.runtime.spawn(Arc::clone(self).run_compiler(bytes, reply)))
            }
            Notice::ScriptCompiled(result) => services.compilers.count(result),
            Notice::TakeRoom(stream, reply) if known.has(stream) => {
                self.needed.notify_one();
                // Without a report, the control plane would not learn of it.
                let has_room =
                    services.room.is_held(stream) || services.reports.has(stream) && services.room.take(stream);
                if has_room {
                    services.reports.repeat(stream);
                }
                reply.send(has_room);
            }
            Notice::FreeRoom(stream) if known.may_sleep(stream) => {
                services.room.free(stream);
                services.reports.repeat(stream);
            }
            Notice::ChangeUsers(change, reply) if known.has(StreamId::from_bits(change.0.stream)) => {
                let permit = Arc::clone(&self.permits.user_changes).try_acquire_owned();
                if permit.is_ok() && change.0.encoded_len() <= USER_CHANGE_BYTES_MAX {
                    let change = services.user_changes.request(change.0);
                    // Goes on if its client leaves. Calls that are cancelled in quick succession would end the session of the node.
                    services.runtime.spawn(async move {
                        let answer = change.await;
                        drop(permit);
                        reply.send(answer);
                    });
                }
            }
            Notice::Load(load) => {
                let tenant = self.tenant.get();
                known.load = Some(TenantLoad { tenant, ..load });
            }
            Notice::Usage(usage) => {
                let (own, mut all) = (usage.into_iter(), lock(&services.usage));
                for (stream, amounts) in own.filter(|(stream, _)| known.readable.contains(stream)) {
                    *all.entry(stream).or_default() += amounts;
                }
            }
            Notice::ReadModule(id, reply) => self.read_module(known.plugin(id), reply),
            Notice::Compiled(id, compiled) => _ = known.plugin(id).map(|plugin| plugin.set_compiled(compiled)),
            Notice::Plugin(id, state) => _ = known.plugin(id).map(|plugin| plugin.set_state(state)),
            Notice::PluginLog(id, line) => _ = known.plugin(id).map(|plugin| plugin.log.write(line.bounded())),
            Notice::LinesDropped(id, lines, at) => {
                _ = known.plugin(id).map(|plugin| plugin.log.count_dropped(lines, at))
            }
            Notice::Tail(..)
            | Notice::ReadSnapshot(..)
            | Notice::TakeRoom(..)
            | Notice::FreeRoom(_)
            | Notice::ChangeUsers(..) => {}
        }
    }

    /// Answers with one end of a new socket once there is a permit, and serves the other one. Keeps the permit, and the result of `serve`,
    /// until the socket is empty.
    fn serve_socket<F: Future<Output: Send> + Send>(
        &self,
        runtime: &Handle,
        permits: &Arc<Semaphore>,
        mut reply: Reply<Passed<UnixStream>>,
        serve: impl FnOnce(UnixStream) -> F + Send + 'static,
    ) {
        let permit = Arc::clone(permits).acquire_owned();
        runtime.spawn(async move {
            let _permit = tokio::select! {
                permit = permit => permit,
                () = reply.closed() => return,
            };
            if let Ok((own, theirs)) = UnixStream::pair()
                && let Ok(kept) = own.try_clone()
            {
                reply.send(theirs.into());
                let _counted = serve(own).await;
                unread::until_taken(kept).await;
            }
        });
    }

    fn read_module(&self, plugin: Option<Arc<Attached>>, reply: Reply<Option<Vec<u8>>>) {
        let (Some(plugin), Ok(permit)) = (plugin, Arc::clone(&self.permits.modules).try_acquire_owned()) else {
            return reply.send(None);
        };
        self.services.runtime.spawn_blocking(move || {
            let module = plugin.read_module();
            // First, because the tenant may ask for the next one at once.
            drop(permit);
            reply.send(module);
        });
    }

    /// Gives the process the rights that a configuration and a new replica need. Returns the layout as it may see it. Fails if it is ending.
    pub(super) fn grant(
        &self,
        layout: &Arc<ClusterLayout>,
        plugins: &[Arc<Attached>],
        replica: Option<StreamId>,
    ) -> Result<Arc<ClusterLayout>, Undelivered> {
        let mut known = lock(&self.known);
        if self.end().is_some() {
            return Err(Undelivered::Busy);
        }
        known.readable.extend(layout.all_shards().map(|shard| shard.stream));
        known.plugins.retain(|_, plugin| plugin.strong_count() > 0);
        (known.plugins).extend(plugins.iter().map(|plugin| (plugin.id, Arc::downgrade(plugin))));
        for shard in layout.all_shards() {
            let cluster = Arc::clone(layout);
            if replica == Some(shard.stream) {
                let granted = Granted {
                    cluster,
                    removal_ticks: None,
                    reported_bytes: 0,
                };
                let before = known.replicas.insert(shard.stream, granted);
                known.reported_bytes -= before.map_or(0, |before| before.reported_bytes);
            } else if let Some(granted) = known.replicas.get_mut(&shard.stream) {
                granted.cluster = cluster;
            }
        }
        let Known { keys, replicas, .. } = &mut *known;
        let key = keys.add(layout);
        keys.prune(replicas.values().map(|granted| &*granted.cluster));
        drop(known);
        Ok(without_key(layout, key.as_ref()))
    }

    /// Allows the process one handshake.
    pub(super) fn note_offer(&self) {
        lock(&self.known).keys.allow_signature();
    }

    /// Takes back the rights of a replica that has ended, and its report.
    pub(super) fn revoke(&self, stream: StreamId) {
        let mut known = lock(&self.known);
        let granted = known.replicas.remove(&stream);
        known.reported_bytes -= granted.map_or(0, |granted| granted.reported_bytes);
        known.stuck.remove(&stream);
        self.services.reports.replace(Vec::new(), vec![stream]);
        known.report_stuck(&self.services.reports);
    }

    /// Replaces the reports of all replicas after the process has ended, so that none is missing until they start again.
    pub(super) fn report_end(&self, end: &End) {
        let (services, known) = (&*self.services, lock(&self.known));
        self.watcher.watch(BTreeMap::new());
        for (stream, Granted { cluster, .. }) in &known.replicas {
            if known.may_sleep(*stream) {
                services.room.free(*stream);
            }
            let Some(incarnation) = Incarnation::new(self.process.seeds.next()) else {
                continue;
            };
            let mut report = ReplicaReport::dormant(*stream, incarnation, cluster.users.digest());
            if let End::Failed(failure) = end {
                let why = Undelivered::Restarting(failure.clone());
                report.trouble = Some(Refused::new(ClusterName::of(cluster), Some(*stream), &why));
                (report.standing, report.has_settled) = (Standing::Loading, true);
            }
            services.reports.put_dormant_if_hosted(report);
        }
    }

    pub(super) fn note_removal(&self, stream: StreamId) {
        if let Some(granted) = lock(&self.known).replicas.get_mut(&stream) {
            granted.removal_ticks.get_or_insert(0);
        }
    }

    /// Counts an interval between ticks. Returns the reason if the process has to end.
    pub(super) fn count_tick(&self) -> Option<Failure> {
        let (mut known, interval) = (lock(&self.known), self.process.tick_interval());
        known.silent_ticks += 1;
        known.report_stuck(&self.services.reports);
        known.stuck_ticks = if known.reported_stuck.is_empty() {
            0
        } else {
            known.stuck_ticks + 1
        };
        for Granted {
            cluster, removal_ticks, ..
        } in known.replicas.values_mut()
        {
            let Some(ticks) = removal_ticks else { continue };
            let freeing = FREEING_PER_GIB * u32::try_from(cluster.spec.memory_bytes >> 30).unwrap_or(u32::MAX);
            if interval * std::mem::replace(ticks, *ticks + 1) > (REMOVAL_TIMEOUT + freeing).min(self.process.end_after)
            {
                return Some(Failure::Unremoved);
            }
        }
        (interval * known.stuck_ticks > self.process.end_after).then_some(Failure::Stuck)
    }

    /// Returns the renewals that are to be sent now. There are none for a process that is frozen or ending.
    pub(super) fn renewals(&self, now: BootTime) -> Vec<Renew> {
        let known = lock(&self.known);
        let is_due = known.silent_ticks <= RENEWED_TICKS_MAX && self.end().is_none();
        let renew = |renewal: &Renewal| Renew {
            under_lease: renewal.lease_end.is_some_and(|end| now < end),
            ..renewal.renew
        };
        known.own_renewals().filter(|_| is_due).map(renew).collect()
    }

    /// Returns the epochs that may be released when the process is gone. Not those of a cluster that can sleep: its replicas would take
    /// that for the start of sleep, and drop their data.
    pub(super) fn releases(&self) -> Vec<Release> {
        let known = lock(&self.known);
        let waited = known.own_renewals().filter(|renewal| renewal.has_waited);
        let release = |Renewal { renew, .. }: &Renewal| Release {
            stream: renew.stream,
            epoch: renew.epoch,
            incarnation: renew.incarnation,
        };
        (waited.map(release).filter(|release| !known.may_sleep(release.stream))).collect()
    }

    /// Returns the names of the clusters that have a replica in the process.
    pub(super) fn cluster_names(&self) -> BTreeSet<String> {
        let replicas = &lock(&self.known).replicas;
        replicas.values().map(|granted| granted.cluster.name.clone()).collect()
    }

    pub(super) fn may_read(&self, stream: StreamId) -> bool {
        lock(&self.known).readable.contains(&stream)
    }

    pub(super) fn may_change(&self, stream: StreamId) -> bool {
        lock(&self.known).has(stream)
    }

    /// Returns the cluster and the name of the shard of one of its replicas.
    pub(super) fn names_of(&self, stream: StreamId) -> Option<(Arc<ClusterLayout>, String)> {
        let cluster = Arc::clone(&lock(&self.known).replicas.get(&stream)?.cluster);
        let shard = cluster.shard(stream)?.name.clone();
        Some((cluster, shard))
    }

    /// Returns the newest load of the tenant.
    pub(super) fn load(&self) -> Option<TenantLoad> {
        lock(&self.known).load
    }

    pub(super) fn is_stuck(&self) -> bool {
        !lock(&self.known).reported_stuck.is_empty()
    }

    /// Whether the process has answered no tick for long.
    pub(super) fn is_silent(&self) -> bool {
        lock(&self.known).silent_ticks > SILENT_TICKS_MAX
    }

    /// Returns the usage of the process and its compilers, with the memory that the node holds for it.
    pub(super) fn usage(&self) -> Usage {
        let mut usage = self.child.get().map(|child| child.usage()).unwrap_or_default();
        let compilers = Vec::from_iter(lock(&self.compilers).iter().filter_map(Weak::upgrade));
        for Usage { memory_bytes, threads } in compilers.iter().map(|compiler| compiler.usage()) {
            usage.memory_bytes += memory_bytes;
            usage.threads += threads;
        }
        usage.memory_bytes += self.unread_bytes.load(Ordering::Relaxed);
        usage
    }

    /// Returns the memory that is reserved for its replicas that are awake.
    pub(super) fn reserved_bytes(&self) -> u64 {
        self.services.room.held_bytes(lock(&self.known).replicas.keys())
    }

    /// Returns the sum of these numbers for the replicas of the process.
    pub(super) fn sum_of(&self, numbers: &BTreeMap<StreamId, u64>) -> u64 {
        let known = lock(&self.known);
        let own = known.replicas.keys().filter_map(|stream| numbers.get(stream));
        own.copied().fold(0, u64::saturating_add)
    }

    pub(super) fn end(&self) -> Option<End> {
        self.end.borrow().clone()
    }

    pub(super) fn fail(&self, failure: Failure) {
        self.set_end(End::Failed(failure));
    }

    /// Has the process ended. Only the first reason counts.
    pub(super) fn set_end(&self, end: End) {
        (self.end).send_if_modified(|known| known.is_none() && known.replace(end).is_none());
    }
}

impl Known {
    fn has(&self, stream: StreamId) -> bool {
        self.replicas.contains_key(&stream)
    }

    fn own_renewals(&self) -> impl Iterator<Item = &Renewal> {
        self.renewals.iter().filter(|renewal| self.has(renewal.renew.stream))
    }

    fn may_sleep(&self, stream: StreamId) -> bool {
        (self.replicas.get(&stream)).is_some_and(|granted| granted.cluster.sleeps_after(stream).is_some())
    }

    /// Returns a report if it is about a replica of the process, and makes sure that it names nothing else. The control plane gives no
    /// reported memory to others, so all reports together claim at most `bytes_max`, which the process can really hold.
    fn checked(&mut self, mut report: ReplicaReport, bytes_max: u64) -> Option<ReplicaReport> {
        let granted = self.replicas.get_mut(&report.stream)?;
        let other_bytes = self.reported_bytes - granted.reported_bytes;
        report.memory_bytes = report.memory_bytes.min(bytes_max.saturating_sub(other_bytes));
        (granted.reported_bytes, self.reported_bytes) = (report.memory_bytes, other_bytes + report.memory_bytes);
        Some(report.confined_to(&granted.cluster))
    }

    /// Counts a reader of a stream until the result is dropped. `None` if the stream has too many.
    fn count_reader(&mut self, stream: StreamId) -> Option<Arc<()>> {
        self.readers.retain(|_, readers| readers.strong_count() > 0);
        let is_of_cluster = |granted: &&Granted| granted.cluster.shard(stream).is_some();
        let readers = self.readers.entry(stream).or_default();
        let surplus = readers.strong_count().checked_sub(SPARE_TAILS_MAX);
        if surplus.is_some_and(|surplus| surplus >= self.replicas.values().filter(is_of_cluster).count()) {
            return None;
        }
        let counted = readers.upgrade().unwrap_or_default();
        *readers = Arc::downgrade(&counted);
        Some(counted)
    }

    /// Returns a plugin of the tenant, unless it was detached.
    fn plugin(&self, id: PluginId) -> Option<Arc<Attached>> {
        self.plugins.get(&id)?.upgrade()
    }

    fn report_stuck(&mut self, reports: &Reports) {
        let stuck = match self.silent_ticks > SILENT_TICKS_MAX {
            true => self.replicas.keys().copied().collect(),
            false => self.stuck.clone(),
        };
        reports.replace_stuck(&self.reported_stuck, &stuck);
        self.reported_stuck = stuck;
    }
}

impl std::fmt::Debug for Inbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Inbox").field(&self.tenant).finish()
    }
}

/// Locks a state that a panic can't leave half changed.
pub(super) fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

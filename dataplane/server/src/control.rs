//! Connection between a data node and the control plane.
//! Guarantees that the desired state is stored on the disk of the node before it is applied, and that the node never accepts an older
//! generation or a different state with the same generation, except once after an upgrade. If the control plane sends such a state, the
//! node reports that. After it has received a desired state once, the node starts and serves without the control plane. Leaves the hosting
//! to [`DataNode`]. Leaves certificates and the detection of dead connections to the caller, who creates the channels.
//!
//! ```text
//!   session ── changes ──▶ stored on disk ──▶ wanted ──▶ DataNode::apply ──▶ refused
//!      ▲                                                                       │
//!      └───────── Report ◀── DataNode::report ◀────────────────────────────────┘
//! ```

mod bulletin;
mod changes;
mod desired;
mod desired_file;
mod fetch;
mod ledger;
mod modules;
mod plugin_logs;
mod plugins;
mod readiness;
mod renewal;
mod restarts;
mod session;
#[cfg(test)]
mod tests;
mod traffic;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, MaybeDone, OptionFuture, maybe_done};
use prometheus::Registry;
use tenure_log::EngineVersion;
use tenure_tenant::messages::Refused;
use tenure_types::{BootTime, Host, NodeId, StreamId};
use tenure_wire::control_v1::{self as wire, Desired, DesiredChange};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::transport::Channel;
use tracing::{debug, error, warn};

use self::bulletin::{NewerUsers, users_generation};
use self::desired::{Converted, convert};
pub use self::desired_file::{DesiredFile, DesiredFileError};
use self::fetch::Source;
pub use self::modules::Modules;
use self::modules::{ModuleId, Needed};
use self::plugins::{Missing, Tried};
use self::renewal::Renewal;
use self::usage::Usage;
use crate::layout::Scope;
use crate::metrics::{self, MeasuredControl};
use crate::node::DataNode;
use crate::task::Task;

/// Pause before refused parts are retried. Doubles after each attempt without success.
const RETRY_AFTER_MIN: Duration = Duration::from_secs(1);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(10);

/// Pause between two passes for news of plugins. Limits the work that a tenant can cause.
const PLUGIN_NEWS_PAUSE: Duration = Duration::from_millis(100);

/// Properties that a node sends to the control plane.
#[derive(Debug, Clone)]
pub struct Introduction {
    /// Node id. Must match the certificate of the node.
    pub node: NodeId,
    /// Random number that identifies the process. Differs at each start.
    pub process: NonZeroU64,
    /// Version of the program, for display.
    pub version: String,
    /// Availability zone. Replicas of a shard are placed in different zones.
    pub zone: String,
    /// IP address or DNS name at which others reach the ports of the node.
    pub host: Host,
    /// Ports that the control plane can use for shards.
    pub ports: Vec<RangeInclusive<u16>>,
    /// Memory that the control plane can assign to shards on this node.
    pub memory_bytes: u64,
    /// Address of the Prometheus endpoint, or `None` without one.
    pub metrics: Option<SocketAddr>,
}

/// State that a node shares with the control plane. Outlives their sessions.
#[derive(Debug)]
pub struct Control {
    introduction: Introduction,
    received: Arc<Received>,
    applied: watch::Sender<Applied>,
    /// Number of [changes of users](Received::user_changes) that hold for all requests, except in refused clusters.
    configured: watch::Sender<u64>,
    /// Start of the newest lease on the users that the control plane has granted.
    granted: watch::Sender<BootTime>,
    /// Renewal of that lease. Outlives [`run`](Self::run), because a node that stops still has clients.
    renewal: Mutex<Option<Task>>,
    /// Whether the session waits for the whole state that has to replace users from the bulletin.
    awaits_state: AtomicBool,
    /// Whether the control plane knows of no data node that is ready, as it has last said.
    none_is_ready: watch::Sender<bool>,
    /// Modules of plugins. `None` if this node runs no plugins.
    modules: Option<Modules>,
    /// Source of modules. `None` without a session.
    source: watch::Sender<Option<Source>>,
    /// Last error for each module that couldn't be fetched.
    fetch_errors: Mutex<BTreeMap<ModuleId, String>>,
    usage: Usage,
}

/// Desired state from the control plane. Shared with the thread that writes it to disk, so that a stored state is applied even if the
/// session has ended.
struct Received {
    stored: Mutex<DesiredFile>,
    /// Desired state on disk. `None` before the first one.
    wanted: watch::Sender<Option<Arc<Desired>>>,
    /// Part of it that has to be applied. Changed while `wanted` is locked.
    unapplied: Mutex<Scope>,
    /// Number of its changes since the start that have changed users. Changed while `wanted` is locked.
    user_changes: AtomicU64,
    /// Users from the bulletin that are newer than the state, even if they have changed nothing here. Changed while `stored` is locked.
    noted: Mutex<NewerUsers>,
    /// Error if the last received state was refused.
    refused: watch::Sender<Option<Outdated>>,
}

/// Reason for refusing a desired state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
enum Outdated {
    #[error(
        "the control plane sent generation {received}, but this node has {stored}: the control plane's database seems to be \
         an older copy; the node keeps its state"
    )]
    Older { received: u64, stored: u64 },
    #[error(
        "the control plane sent a different generation {generation} than this node has: the control plane's database seems \
         to be an older copy that has changed since; the node keeps its state"
    )]
    Forked { generation: u64 },
}

impl fmt::Debug for Received {
    /// Omits the desired state, because it contains private keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Received")
            .field("stored", &self.stored)
            .finish_non_exhaustive()
    }
}

/// Result of applying a desired state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Applied {
    /// Generation of the state. 0 if none was applied.
    generation: u64,
    refused: Vec<Refused>,
    /// Whether tenants still compile modules of plugins.
    is_compiling: bool,
}

/// Parts of a desired state that were not applied.
#[derive(Debug, Default)]
struct Incomplete {
    /// Whether a later attempt may succeed.
    may_retry: bool,
    /// Parts that the next attempt has to include.
    scope: Scope,
    /// Modules that must be fetched from the control plane, because they are not on disk or unreadable.
    missing: Missing,
}

/// Result of receiving a desired state.
#[derive(Debug, PartialEq, Eq)]
enum Acceptance {
    /// The state is new. It was stored, and will be applied.
    Newer,
    /// The state is the current one.
    Same,
    /// The state is older than the current one, or differs from it in spite of the same generation.
    Refused,
    /// The message is a change of a state that the node doesn't have, or is older than its users from the bulletin. A new whole state
    /// was stored even so, with those users.
    OutOfStep,
}

impl Control {
    /// Starts with the desired state on the node's disk, and the unreported usage beside it.
    pub fn new(introduction: Introduction, mut desired_file: DesiredFile) -> Self {
        let wanted = watch::Sender::new(desired_file.take());
        let source = watch::Sender::default();
        Self {
            introduction,
            usage: Usage::open(desired_file.folder(), source.subscribe()),
            received: Arc::new(Received {
                stored: Mutex::new(desired_file),
                wanted,
                unapplied: Mutex::default(),
                user_changes: AtomicU64::default(),
                noted: Mutex::default(),
                refused: watch::Sender::default(),
            }),
            applied: watch::Sender::default(),
            configured: watch::Sender::default(),
            granted: watch::Sender::new(BootTime::from_nanos(0)),
            renewal: Mutex::default(),
            awaits_state: AtomicBool::default(),
            none_is_ready: watch::Sender::default(),
            modules: None,
            source,
            fetch_errors: Mutex::default(),
        }
    }

    /// Enables plugins, with modules from this store.
    #[must_use]
    pub fn with_modules(self, modules: Modules) -> Self {
        Self {
            modules: Some(modules),
            ..self
        }
    }

    /// Applies the stored desired state and all new ones, and holds a session with the control plane over one of these channels at a time.
    /// Never returns, and works without the control plane.
    pub fn run<'a>(&'a self, node: &'a DataNode, channels: Vec<Channel>) -> BoxFuture<'a, Infallible> {
        // Boxed, so that it is compiled in this package, which is optimized.
        Box::pin(self.run_all(node, channels))
    }

    async fn run_all(&self, node: &DataNode, channels: Vec<Channel>) -> Infallible {
        // Before anything is hosted.
        self.require_lease(node);
        tokio::select! {
            never = self.apply_all(node) => never,
            never = Box::pin(node.probe()) => never,
            never = Box::pin(self.report_traffic(node, channels.clone())) => never,
            never = self.connect_all(node, channels) => never,
            never = self.report_all_usage(&node.tenants) => never,
            never = Box::pin(self.report_plugin_logs(node)) => never,
            never = Box::pin(self.report_restarts(&node.tenants)) => never,
        }
    }

    /// Lets the node serve only with a lease on its users, and begins to renew that.
    fn require_lease(&self, node: &DataNode) {
        if self
            .received
            .wanted
            .borrow()
            .as_ref()
            .is_some_and(|desired| desired.is_fixed)
        {
            return;
        }
        node.tenants.require_users_lease();
        let renewal = Renewal {
            tenants: Arc::clone(&node.tenants),
            received: Arc::clone(&self.received),
            configured: self.configured.subscribe(),
        };
        let renewal = node.spawn(renewal.run(self.granted.subscribe()));
        *self.renewal.lock().unwrap_or_else(PoisonError::into_inner) = Some(renewal);
    }

    /// [Stops](DataNode::stop) the node, and then reports the rest of its usage, or leaves that to the next process.
    pub async fn stop(&self, node: DataNode) {
        let tenants = Arc::clone(&node.tenants);
        // The lease on the users is renewed only when their changes are applied.
        node.stop_beside(async |node| self.apply_all(node).await).await;
        self.report_usage(&tenants, true).await;
    }

    /// Returns the generation on disk, or 0 without one.
    fn generation(&self) -> u64 {
        generation_of(&self.received.wanted.borrow())
    }

    /// Registers metrics of the connection with the control plane.
    pub fn register_metrics(&self, registry: &Registry) -> Result<(), prometheus::Error> {
        let (wanted, applied) = (self.received.wanted.subscribe(), self.applied.subscribe());
        let (source, usage_backlog) = (self.source.subscribe(), Arc::clone(&self.usage.backlog));
        metrics::register_control(registry, move || MeasuredControl {
            is_in_session: source.borrow().is_some(),
            desired_generation: generation_of(&wanted.borrow()),
            applied_generation: applied.borrow().generation,
            refusals: applied.borrow().refused.len(),
            usage_backlog: usage_backlog.load(Ordering::Relaxed),
        })
    }

    /// Applies the newest desired state, and retries refused parts. Never returns.
    async fn apply_all(&self, node: &DataNode) -> Infallible {
        let (mut wanted, mut source) = (self.received.wanted.subscribe(), self.source.subscribe());
        if let Some(modules) = &self.modules {
            node.set_module_reader(modules.reader());
        }
        let (changed_plugins, mut plugin_news) =
            (&node.plugin_service.changed, node.plugin_service.changed.subscribe());
        // Outside of the loop, so that no tenant can put them off with its changes or news.
        let (mut retry_after, mut retry_at, mut news_at) = (RETRY_AFTER_MIN, None, Instant::now());
        let mut scope = Scope::default();
        // A download outlives newer states, or a tenant that keeps changing its clusters would let none end.
        let (mut download, mut tried) = (None::<MaybeDone<BoxFuture<()>>>, Tried::default());
        loop {
            let changed = changed_plugins.send_replace(BTreeSet::new());
            let has_news = !changed.is_empty();
            // Has the plugins that run now reported.
            self.applied.send_if_modified(|_| has_news);
            scope.add(Scope::of(changed, []));
            let newest = wanted.borrow_and_update().as_ref().map(|desired| {
                scope.add(std::mem::replace(&mut self.received.unapplied(), Scope::of([], [])));
                let changes = self.received.user_changes.load(Ordering::Relaxed);
                (changes::part(desired, &scope), plugins::needed(desired), changes)
            });
            let mut incomplete = Incomplete::default();
            if let Some((part, modules, changes)) = newest {
                let awaited = part
                    .awaited
                    .iter()
                    .map(|one| (StreamId::from_bits(one.stream), one.bytes));
                let awaited = Vec::from_iter(awaited);
                // Polls the download meanwhile, because each pass can wait 500 ms for a tenant.
                let downloading = OptionFuture::from(download.as_mut()).then(|_| std::future::pending::<!>());
                incomplete = tokio::select! {
                    incomplete = Box::pin(self.apply(node, part, &scope, modules, changes)) => incomplete,
                    never = downloading => never,
                };
                // Only now, so that a replica that arrives is never without its room.
                node.tenants.services.room.set_awaited(awaited);
            }
            let Incomplete { may_retry, missing, .. } = incomplete;
            scope = incomplete.scope;
            if download.is_none() {
                let source = source.borrow_and_update().clone();
                download = source.and_then(|source| {
                    let round = tried.next_round(&missing);
                    (!round.is_empty()).then(|| maybe_done(self.fetch(node, source, round).boxed()))
                });
            }
            if has_news {
                news_at = Instant::now() + PLUGIN_NEWS_PAUSE;
            }
            let due_at = Instant::now() + retry_after;
            retry_at = may_retry.then(|| retry_at.map_or(due_at, |at| due_at.min(at)));
            let news = sleep_until(news_at).then(|()| plugin_news.wait_for(|clusters| !clusters.is_empty()).map(drop));
            tokio::select! {
                biased;
                Some(()) = OptionFuture::from(retry_at.map(sleep_until)) => {
                    (retry_after, retry_at) = ((retry_after * 2).min(RETRY_AFTER_MAX), None);
                    tried.allow_again();
                    self.recheck(&missing);
                }
                Some(()) = OptionFuture::from(download.as_mut()) => download = None,
                _ = source.changed(), if !missing.is_empty() => (download, tried) = (None, Tried::default()),
                Ok(()) = wanted.changed() => {
                    retry_after = RETRY_AFTER_MIN;
                    tried.allow_again();
                }
                () = news => {}
            }
        }
    }

    /// Applies the part of the desired state that is in scope. `modules`: those of the whole state. `changes`: the number of changes of
    /// users that it has.
    async fn apply(&self, node: &DataNode, part: Desired, scope: &Scope, modules: Needed, changes: u64) -> Incomplete {
        let generation = part.generation;
        let Converted {
            mut layout,
            mut refused,
        } = convert(&part);
        drop(part);
        for Refused { cluster, reason, .. } in &refused {
            warn!(cluster = %cluster.name, reason, "ignoring an invalid part of the desired state");
        }
        let whole = refused.iter().filter(|refused| refused.plugin.is_none());
        let unchanged: BTreeSet<_> = whole.map(|refused| refused.cluster.clone()).collect();
        let missing = self.find_modules(&mut layout, &mut refused).await;
        let configured = || _ = self.configured.send_replace(changes);
        let incomplete = node.apply_part(layout, scope, &unchanged, configured).await;
        self.remove_modules(node, modules).await;
        let plugins = node.attached_plugins();
        // In this order, so that a plugin that is refused in between is not missed by both.
        let is_compiling = plugins.iter().any(|plugin| plugin.is_compiling());
        let by_tenants = Vec::from_iter(plugins.iter().filter_map(|plugin| plugin.refusal()));
        // Only another attempt notices that the cluster of such a plugin has become dormant.
        let may_retry = !incomplete.is_empty() || !missing.is_empty() || is_compiling || !by_tenants.is_empty();
        refused.extend(incomplete);
        let mut scope = Scope::of(refused.iter().map(|refused| refused.cluster.clone()), []);
        // A refusal without a cluster is one of stable addresses.
        scope
            .routes
            .take_if(|_| refused.iter().any(|refused| refused.cluster.name.is_empty()));
        refused.extend(by_tenants);
        let applied = Applied {
            generation,
            refused,
            is_compiling,
        };
        self.applied.send_if_modified(|before| {
            let is_other = *before != applied;
            if before.generation != applied.generation {
                debug!(generation = applied.generation, "applying a new desired state");
            }
            *before = applied;
            is_other
        });
        Incomplete {
            may_retry,
            scope,
            missing,
        }
    }

    /// Stores a new desired state, and then has it applied.
    async fn accept(&self, desired: Desired) -> Result<Acceptance, DesiredFileError> {
        self.received
            .store(|received| received.accept(changes::sorted(desired)))
            .await
    }

    /// Stores a change of the desired state, and then has it applied.
    async fn accept_change(&self, change: DesiredChange) -> Result<Acceptance, DesiredFileError> {
        self.received.store(|received| received.accept_change(change)).await
    }
}

fn generation_of(wanted: &Option<Arc<Desired>>) -> u64 {
    wanted.as_ref().map_or(0, |desired| desired.generation)
}

impl Applied {
    /// Whether this generation was applied and no module is being compiled.
    fn is_complete(&self, generation: u64) -> bool {
        self.generation == generation && !self.is_compiling
    }
}

impl Received {
    async fn store(
        self: &Arc<Self>,
        accept: impl FnOnce(&Self) -> Result<Acceptance, DesiredFileError> + Send + 'static,
    ) -> Result<Acceptance, DesiredFileError> {
        let received = Arc::clone(self);
        let accepting = move || accept(&received);
        // Don't block this thread on a slow disk, because it also handles signals.
        match tokio::task::spawn_blocking(accepting).await {
            Ok(acceptance) => acceptance,
            Err(panicked) => {
                error!(error = %panicked, "storing the desired state panicked");
                Ok(Acceptance::Refused)
            }
        }
    }

    fn accept(&self, mut desired: Desired) -> Result<Acceptance, DesiredFileError> {
        // A panic can't leave the state behind this lock half changed.
        let mut store = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        let (stored, generation) = (store.generation(), desired.generation);
        let may_lack_fields = store.is_of_other_version();
        let known = self.wanted.borrow().clone();
        if !may_lack_fields && known.as_deref() == Some(&desired) {
            debug!(generation, "the control plane sent the current state again");
            self.refused.send_replace(None);
            return Ok(Acceptance::Same);
        }
        if generation == stored && generation < users_generation(&known) {
            return Ok(Acceptance::OutOfStep);
        }
        // An upgraded control plane may write the same state in another way, for example with a new setting at its default.
        let is_same = || known.is_some_and(|known| convert(&known) == convert(&desired));
        if generation < stored || generation == stored && !may_lack_fields && !is_same() {
            self.refuse(stored, generation);
            return Ok(Acceptance::Refused);
        }
        let acceptance = match self.keep_newer_users(&mut desired) {
            true => Acceptance::OutOfStep,
            false => Acceptance::Newer,
        };
        // 1. Store the state. 2. Have it applied. After a crash in between, the restart applies it.
        store.replace(&desired)?;
        self.wanted.send_modify(|wanted| {
            self.count_user_changes(wanted.as_deref(), Some(&desired));
            (*wanted, *self.unapplied()) = (Some(Arc::new(desired)), Scope::default());
        });
        self.refused.send_replace(None);
        Ok(acceptance)
    }

    fn accept_change(&self, mut change: DesiredChange) -> Result<Acceptance, DesiredFileError> {
        let mut store = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        let follows = change.after == store.generation()
            && change.desired.as_ref().is_some_and(|new| new.generation > change.after)
            && users_generation(&self.wanted.borrow()) == 0
            && self.refused.borrow().is_none();
        let follows = follows && change.desired.as_mut().is_some_and(|new| !self.keep_newer_users(new));
        let Some(before) = self.wanted.borrow().clone().filter(|_| follows) else {
            return Ok(Acceptance::OutOfStep);
        };
        store.append(&before, &change)?;
        // Otherwise the whole state would be copied.
        drop(before);
        self.patch(change);
        Ok(Acceptance::Newer)
    }

    /// Has a change applied.
    fn patch(&self, change: DesiredChange) {
        self.wanted.send_modify(|wanted| {
            self.count_user_changes(wanted.as_deref(), change.desired.as_ref());
            let scope = changes::patch(Arc::make_mut(wanted.get_or_insert_default()), change);
            self.unapplied().add(scope);
        });
    }

    fn unapplied(&self) -> MutexGuard<'_, Scope> {
        self.unapplied.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Refuses a state. Generations only increase, and each has one content. Otherwise the control plane has lost a part of its history.
    fn refuse(&self, stored: u64, received: u64) {
        let outdated = match (stored, received) {
            // Neither side has a state yet.
            (0, 0) => return,
            _ if stored == received => Outdated::Forked { generation: stored },
            _ => Outdated::Older { received, stored },
        };
        let is_news = self.refused.send_replace(Some(outdated)) != Some(outdated);
        // Every session starts with the same state, so log this only once.
        if is_news {
            error!(%outdated, "refusing the desired state");
        }
    }
}

impl Introduction {
    fn hello(&self, engine_version: EngineVersion, generation: u64) -> wire::Hello {
        let port_range = |ports: &RangeInclusive<u16>| wire::PortRange {
            first: u32::from(*ports.start()),
            last: u32::from(*ports.end()),
        };
        wire::Hello {
            node: self.node.get(),
            process: self.process.get(),
            version: self.version.clone(),
            zone: self.zone.clone(),
            host: self.host.to_string(),
            ports: self.ports.iter().map(port_range).collect(),
            memory_bytes: self.memory_bytes,
            engine_version: engine_version.get().into(),
            metrics: self.metrics.map_or_else(String::new, |address| address.to_string()),
            generation: Some(generation),
        }
    }
}

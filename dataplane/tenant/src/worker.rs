//! Worker: a thread of a tenant, which runs its replicas with all their connections.
//! Guarantees that a replica uses no other thread. Replicas can be added and removed without disturbing the others. When the node stops,
//! the worker releases its epochs and ends within a limited time. Leaves to the node a worker that doesn't
//! answer, or holds too much memory.

mod hosting;
mod report;

use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use rustls::ServerConfig;
use tenure_ownership::Standing;
use tenure_types::{StreamId, TenantId};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::task::LocalSet;
use tracing::error;

use self::hosting::Hosting;
use crate::client::{End, LOGIN_TIMEOUT};
use crate::entrance::{Entrance, Entrances};
use crate::layout::{ClusterLayout, ShardLayout, limit};
use crate::leases::{Leases, Pulse};
use crate::messages::{Measured, Notice, Reply, Unused};
use crate::meter::Meters;
use crate::node::Node;
use crate::observe::{Watcher, Watchers};
use crate::plugin::Attached;
use crate::process::Process;
use crate::quota::TenantQuotas;
use crate::remote::LogLink;
use crate::replica::{Replica, apply_observations};

/// Time that a stopping replica gives its connections to send their last replies.
const LAST_REPLIES_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause before a worker is restarted after a panic.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Stack size of a worker. A guest may use 512 KiB of it, in addition to its callers.
const STACK_BYTES: usize = 4 << 20;

/// State that the workers of a tenant share.
pub(crate) struct Shared {
    pub(crate) id: TenantId,
    pub(crate) process: Process,
    pub(crate) node: Arc<Node>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) watchers: Arc<Watchers>,
    pub(crate) entrances: Entrances,
    pub(crate) quotas: Arc<TenantQuotas>,
    meters: Meters,
}

/// Handle of a worker, which ends when this is dropped.
pub(crate) struct Worker {
    /// The node bounds these: it ends a tenant whose worker takes none for a minute.
    pub(crate) orders: mpsc::UnboundedSender<WorkerOrder>,
    pub(crate) pulse: Arc<Pulse>,
}

/// Order of a tenant to one of its workers.
pub(crate) enum WorkerOrder {
    /// Adds a replica. The worker must have none of the same stream.
    Host(Box<ToHost>),
    /// Stops and removes a replica.
    Remove(StreamId),
    Configure(Arc<ClusterConfig>),
    /// Requests the measurements of all replicas.
    Measure(Reply<Vec<Measured>>),
}

/// Configuration of a cluster, shared by the workers of its tenant.
pub(crate) struct ClusterConfig {
    pub(crate) layout: Arc<ClusterLayout>,
    /// TLS configuration for new connections. `None`: without TLS.
    pub(crate) tls: Option<Arc<ServerConfig>>,
    pub(crate) plugins: Vec<Arc<Attached>>,
}

/// Replica to be added to a worker.
pub(crate) struct ToHost {
    pub(crate) config: Arc<ClusterConfig>,
    pub(crate) shard: ShardLayout,
    /// Entrance at which clients may wait already.
    pub(crate) entrance: Option<Entrance>,
    /// Whether the node knows that the shard sleeps.
    pub(crate) is_resting: bool,
    pub(crate) hosted: Arc<Hosted>,
}

/// Stay of a replica on its worker, over all of its restarts. Tells the node when it ends.
pub(crate) struct Hosted {
    /// Counts as its load.
    _worker: Arc<Worker>,
    ended: Option<Reply<Unused>>,
    /// Entrance of a replica that was unused. Stays open until the replica has ended, so that its offers are repeated and not refused.
    unused: OnceLock<Entrance>,
}

impl Shared {
    pub(crate) fn new(id: TenantId, process: Process, node: Arc<Node>) -> Arc<Self> {
        Arc::new(Self {
            id,
            process,
            leases: Arc::default(),
            watchers: Watchers::through(&node),
            entrances: Entrances::default(),
            quotas: Arc::default(),
            meters: Meters::new(),
            node,
        })
    }

    /// Sends the usage since the last call.
    pub(crate) fn tell_usage(&self) {
        let usage = self.meters.collect();
        if !usage.is_empty() {
            self.node.tell(Notice::Usage(usage));
        }
    }
}

impl Worker {
    pub(crate) fn order(&self, order: WorkerOrder) {
        // Fails if the tenant has stopped.
        let _ = self.orders.send(order);
    }
}

impl ClusterConfig {
    /// Whether layout and plugins are the same, so that workers need no update.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let plugins = |config: &Self| Vec::from_iter(config.plugins.iter().map(Arc::as_ptr));
        self.layout == other.layout && plugins(self) == plugins(other)
    }
}

impl Hosted {
    pub(crate) fn new(worker: Arc<Worker>, ended: Reply<Unused>) -> Arc<Self> {
        Arc::new(Self {
            _worker: worker,
            ended: Some(ended),
            unused: OnceLock::new(),
        })
    }
}

impl Drop for Hosted {
    fn drop(&mut self) {
        if let Some(ended) = self.ended.take().filter(|_| self.unused.get().is_some()) {
            ended.send(Unused);
        }
    }
}

/// Worker as its thread has it.
struct WorkerParts {
    shared: Arc<Shared>,
    pulse: Arc<Pulse>,
    log: Arc<LogLink>,
    watcher: Arc<Watcher>,
    stop: watch::Receiver<bool>,
    /// The worker ends when the channel is closed.
    orders: mpsc::UnboundedReceiver<WorkerOrder>,
}

/// Starts the worker with this number, without replicas. It can run only once, and stops when `stop` is set or closed.
pub(crate) fn start(shared: &Arc<Shared>, number: usize, stop: watch::Receiver<bool>) -> io::Result<Arc<Worker>> {
    let prepared = Arc::clone(shared.process.workers.get(number).ok_or(io::ErrorKind::NotFound)?);
    let (pulse, (sender, orders)) = (Arc::clone(&prepared.pulse), mpsc::unbounded_channel());
    let parts = WorkerParts {
        shared: Arc::clone(shared),
        pulse: Arc::clone(&pulse),
        log: Arc::clone(&prepared.log),
        watcher: Watcher::new(&shared.watchers),
        stop,
        orders,
    };
    let thread = thread::Builder::new().name("worker".to_owned()).stack_size(STACK_BYTES);
    thread.spawn(move || prepared.take_runtime().map(|runtime| work(parts, runtime)))?;
    Ok(Arc::new(Worker { orders: sender, pulse }))
}

fn work(mut parts: WorkerParts, runtime: Runtime) {
    let (pulse, mut hosted) = (Arc::clone(&parts.pulse), Vec::new());
    pulse.set_awake(true);
    loop {
        let log = Arc::clone(&parts.log.log);
        let mut hosting = Hosting::new(Arc::clone(&parts.shared), Arc::clone(&pulse), log);
        let running = async {
            // The sign of life is given here and not by a task, so that orders are taken with each one.
            tokio::select! {
                biased;
                never = pulse.beat() => never,
                ended = run(&mut parts, &mut hosting, hosted) => ended,
            }
        };
        // Unwind safety: after a panic only the list of replicas is used, not their state.
        let ended = catch_unwind(AssertUnwindSafe(|| LocalSet::new().block_on(&runtime, running)));
        // All connections of this thread have ended. Writes without a verdict may be lost, committed ones are in the log.
        hosted = hosting.into_replicas();
        match ended.unwrap_or(Ended::ByDefect) {
            Ended::Stopped => break,
            Ended::ByDefect => {
                error!(tenant = %parts.shared.id, "a worker panicked, restarting it");
                thread::sleep(RESTART_DELAY);
            }
        }
    }
    pulse.set_awake(false);
    parts.watcher.watch(BTreeMap::new());
    runtime.shutdown_timeout(LAST_REPLIES_TIMEOUT);
}

/// Reason why a worker ended.
enum Ended {
    /// The node stops.
    Stopped,
    /// A task that all replicas need has panicked.
    ByDefect,
}

async fn run(parts: &mut WorkerParts, hosting: &mut Hosting, hosted: Vec<ToHost>) -> Ended {
    tokio::task::spawn_local(Arc::clone(&parts.log).receive());
    let shared = Arc::clone(&parts.shared);
    hosted.into_iter().for_each(|hosted| hosting.host(hosted));
    let watcher = Arc::clone(&parts.watcher);
    let observing = apply_observations(
        watcher,
        Rc::clone(hosting.replicas()),
        shared.process.settings.lease.as_duration() / 6,
    );
    let mut observing = tokio::task::spawn_local(observing);
    let mut reporting = tokio::task::spawn_local(hosting.reporting());
    let defect = loop {
        tokio::select! {
            // A dropped sender means that the node has stopped.
            _ = parts.stop.wait_for(|stop| *stop) => break None,
            order = parts.orders.recv() => match order {
                Some(order) => {
                    // All at once: no request may run with users that a waiting order revokes.
                    let waiting = (0..parts.orders.len()).map_while(|_| parts.orders.try_recv().ok());
                    std::iter::once(order).chain(waiting).for_each(|order| hosting.execute(order));
                }
                None => break None,
            },
            // A replica whose task has panicked would never commit again.
            ended = hosting.next_ended() => if let Err(panicked) = ended {
                break Some(panicked);
            },
            // These tasks end only with a panic.
            Err(panicked) = &mut observing => break Some(panicked),
            Err(panicked) = &mut reporting => break Some(panicked),
        }
    };
    match defect {
        None => {
            hosting.stop().await;
            Ended::Stopped
        }
        Some(panicked) => {
            error!(tenant = %shared.id, error = %panicked, "a task of a worker panicked");
            Ended::ByDefect
        }
    }
}

/// Closes or wakes connections that wait for the log, and closes those without a login after a timeout. Returns whether any still wait.
fn sweep(replicas: &[Rc<Replica>], reply_deadline: Duration) -> bool {
    let serving = replicas.iter().filter(|replica| replica.holds_address());
    let waits = serving.map(|replica| sweep_replica(replica, reply_deadline));
    waits.fold(false, |any, waits| any | waits)
}

/// Like [`sweep`], for one replica. Wakes connections whose requests are now refused: after the lease has expired, or while the log has no
/// space for writes. Nothing else would wake them.
pub(crate) fn sweep_replica(replica: &Replica, reply_deadline: Duration) -> bool {
    let (now, standing) = (replica.clock().boot(), replica.standing());
    let (progressed_at, is_blocked) = (replica.progressed_at(), replica.is_blocked());
    replica
        .frontend
        .clients
        .relieve(limit(replica.cluster().spec.clients_memory_bytes()));
    let mut any_waits = replica.frontend.clients.wake_awaiting_memory();
    any_waits |= replica.exports.end_overdue(now);
    for client in replica.frontend.clients.list() {
        if !client.is_admitted() {
            any_waits = true;
            if now.elapsed_since(client.since) > LOGIN_TIMEOUT {
                client.end(End::NoLogin);
            }
        }
        let Some(since) = client.held_since.get() else {
            continue;
        };
        any_waits = true;
        // Replies behind a large write wait for as long as that makes progress.
        let since = progressed_at.map_or(since, |progressed_at| progressed_at.max(since));
        if now.elapsed_since(since) > reply_deadline {
            client.end(End::RepliesOverdue);
        } else if standing != Standing::Primary || is_blocked {
            client.wake();
        }
    }
    any_waits
}

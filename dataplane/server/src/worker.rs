//! Worker: a thread of one tenant, which runs its replicas with all their connections.
//! Guarantees that a replica uses no other thread. So a tenant with slow commands doesn't block others, because the operating system
//! shares the processor between threads. Replicas can be added and removed without disturbing the others. When the node stops or the last
//! replica was removed, the worker releases its epochs and ends within a limited time. Leaves to [`watchdog`] a worker that doesn't answer,
//! and to [`heap`] one that holds too much memory.

mod heap;
mod hosting;
mod report;
mod watchdog;

use std::convert::Infallible;
use std::io;
use std::net::TcpListener;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use rustls::ServerConfig;
use tenure_log::{EngineVersion, Log};
use tenure_ownership::Standing;
use tenure_scripts::Compiler;
use tenure_types::{LeaseLength, NodeId, StreamId, TenantId};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::LocalSet;
use tracing::{error, warn};

pub(crate) use self::heap::limit_heaps;
use self::hosting::Hosting;
pub(crate) use self::report::Reports;
pub(crate) use self::watchdog::{DEMOTE_AFTER, Stuck, Watched, watch_all};
use crate::access::{UserChanges, UsersLease};
use crate::budget::Pools;
use crate::client::{ClientIds, End, LOGIN_TIMEOUT};
use crate::clocks::Clocks;
use crate::engines::Engines;
use crate::forwarded::{Entrance, Forwarders};
use crate::layout::{ClusterLayout, ShardLayout, limit};
use crate::leases::{Leases, Watcher, Watchers};
use crate::meter::Meters;
use crate::plugin::Attached;
use crate::replica::{Measured, Replica, apply_observations};
use crate::room::Room;
use crate::snapshots::Snapshots;

/// Time that a stopping replica gives its connections to send their last replies.
const LAST_REPLIES_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause before a worker is restarted after a panic.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Stack size of a worker. A guest may use 512 KiB of it, in addition to its callers.
const STACK_BYTES: usize = 4 << 20;

/// State that all workers of a node share.
pub(crate) struct Shared {
    pub(crate) node: NodeId,
    pub(crate) lease: LeaseLength,
    pub(crate) durable_copies: Arc<std::sync::atomic::AtomicUsize>,
    pub(crate) zone: Arc<str>,
    pub(crate) reply_deadline: Duration,
    pub(crate) engine_version: EngineVersion,
    pub(crate) engines: Engines,
    /// Way to the control plane for changes of users.
    pub(crate) user_changes: UserChanges,
    pub(crate) users_lease: Arc<UsersLease>,
    pub(crate) forwarders: Forwarders,
    pub(crate) clock: Arc<Clocks>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) watchers: Arc<Watchers>,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) snapshots: Option<Arc<dyn Snapshots>>,
    pub(crate) compiler: Arc<dyn Compiler>,
    pub(crate) client_ids: Arc<ClientIds>,
    /// Seed for the samples and the incarnation of the next replica. Never reused, not even after a restart of the worker:
    /// otherwise the log would take a new image for the old one, although it may lack the last records.
    pub(crate) next_seed: AtomicU64,
    pub(crate) pools: Pools,
    pub(crate) room: Arc<Room>,
    pub(crate) meters: Arc<Meters>,
    pub(crate) reports: Reports,
}

/// Id of a worker within its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WorkerId {
    pub(crate) tenant: TenantId,
    /// Number of the worker within its tenant, starting at 0.
    pub(crate) number: usize,
}

/// Handle of a worker that doesn't keep it alive.
#[derive(Debug, Clone)]
pub(crate) struct WorkerHandle {
    pub(crate) orders: mpsc::WeakSender<Order>,
    pub(crate) watched: Arc<Watched>,
}

/// Arguments of [`start`].
pub(crate) struct WorkerParts {
    pub(crate) id: WorkerId,
    pub(crate) shared: Arc<Shared>,
    pub(crate) watched: Arc<Watched>,
    /// Runtime whose threads have the normal priority.
    pub(crate) supervisor: Handle,
    pub(crate) stop: watch::Receiver<bool>,
    /// Orders from the node. The worker ends when the channel is closed.
    pub(crate) orders: mpsc::Receiver<Order>,
    /// Dropped when the worker has ended.
    pub(crate) alive: mpsc::Sender<Infallible>,
}

/// Replica to be added to a worker.
pub(crate) struct NewReplica {
    /// Bound port. `None` if all clients come through the entrance.
    pub(crate) listener: Option<Arc<TcpListener>>,
    /// Entrance at which clients may wait already.
    pub(crate) entrance: Option<Entrance>,
    /// Whether the node knows that the shard sleeps.
    pub(crate) is_resting: bool,
    /// Gets the entrance when the worker has dropped the replica, because it sleeps and has no connection.
    pub(crate) unused: Option<oneshot::Sender<Entrance>>,
    pub(crate) cluster: Arc<ClusterLayout>,
    pub(crate) shard: ShardLayout,
    pub(crate) tls: Option<Arc<ServerConfig>>,
    pub(crate) plugins: Vec<Arc<Attached>>,
}

/// Order of a node to a worker.
pub(crate) enum Order {
    /// Adds a replica. The worker must have none of the same stream.
    Host(Box<NewReplica>),
    /// Stops and removes a replica.
    Remove(StreamId, Removing),
    /// Changes the layout of a cluster, the TLS configuration for new connections, and the plugins.
    Cluster(Arc<ClusterLayout>, Option<Arc<ServerConfig>>, Vec<Arc<Attached>>),
    /// Requests the measurements of all replicas.
    Measure(oneshot::Sender<Vec<Measured>>),
}

/// Dropped when the removal of a replica is complete.
pub(crate) struct Removing {
    pub(crate) _done: oneshot::Sender<Infallible>,
    /// Keeps the worker open for orders. Otherwise a tenant could get a new thread while its old one is stuck.
    pub(crate) _orders: mpsc::Sender<Order>,
}

/// Worker before it runs on a thread.
struct Worker {
    parts: WorkerParts,
    runtime: Runtime,
    hosted: Vec<NewReplica>,
}

/// Starts a worker without replicas.
pub(crate) fn start(parts: WorkerParts) -> io::Result<()> {
    let (parks, wakes) = (Arc::clone(&parts.watched.pulse), Arc::clone(&parts.watched.pulse));
    let watched = Arc::clone(&parts.watched);
    let runtime = Builder::new_current_thread()
        .enable_all()
        // The threads for blocking work load snapshots.
        .on_thread_start(move || watched.heap.enter())
        .on_thread_park(move || parks.set_awake(false))
        .on_thread_unpark(move || wakes.set_awake(true))
        .build()?;
    let hosted = Vec::new();
    // The thread waits for this.
    let _ = start_thread()?.send(Worker { parts, runtime, hosted });
    Ok(())
}

/// Starts a thread that runs the worker which it is sent. The thread has the priority of the caller.
fn start_thread() -> io::Result<SyncSender<Worker>> {
    let (sender, worker) = sync_channel(1);
    let thread = thread::Builder::new()
        // All workers have the same name, because thread names are label values of a metric. Other metrics have the
        // processor time of each tenant.
        .name("worker".to_owned())
        .stack_size(STACK_BYTES);
    thread.spawn(move || worker.recv().map(work))?;
    Ok(sender)
}

fn work(worker: Worker) {
    let Worker {
        mut parts,
        runtime,
        mut hosted,
    } = worker;
    let watched = Arc::clone(&parts.watched);
    watched.enter();
    loop {
        let mut hosting = Hosting::new(Arc::clone(&parts.shared), parts.id.tenant, Arc::clone(&watched));
        let running = async {
            // The sign of life is given here and not by a task, so that orders are taken with each one.
            tokio::select! {
                biased;
                () = watched.demoted() => Ended::Demoted,
                never = watched.pulse.beat() => never,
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
                error!(worker = ?parts.id, "a worker panicked, restarting it");
                thread::sleep(RESTART_DELAY);
            }
            Ended::Demoted => match runtime.block_on(parts.supervisor.spawn(async { start_thread() })) {
                Ok(Ok(thread)) => {
                    warn!(worker = ?parts.id, "restarting a worker that was stuck");
                    return drop(thread.send(Worker { parts, runtime, hosted }));
                }
                failed => error!(worker = ?parts.id, ?failed, "a worker that was stuck keeps the lowest priority"),
            },
        }
    }
    watched.pulse.set_awake(false);
    runtime.shutdown_timeout(LAST_REPLIES_TIMEOUT);
    drop(parts.alive);
}

/// Reason why a worker ended.
enum Ended {
    /// The node stops, or the worker has no replicas left.
    Stopped,
    /// A task that all replicas need has panicked.
    ByDefect,
    /// The thread was stuck, and has the lowest priority now.
    Demoted,
}

async fn run(parts: &mut WorkerParts, hosting: &mut Hosting, hosted: Vec<NewReplica>) -> Ended {
    let shared = Arc::clone(&parts.shared);
    hosted.into_iter().for_each(|hosted| hosting.host(hosted));
    let watcher = Watcher::new(&shared.watchers);
    let observing = apply_observations(watcher, Rc::clone(hosting.replicas()), shared.lease.as_duration() / 6);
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
            () = parts.watched.heap.must_reload() => hosting.reload(),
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
            error!(worker = ?parts.id, error = %panicked, "a task of a worker panicked");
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

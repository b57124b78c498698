//! Starts and stops the servers and background tasks of a control plane.
//! Guarantees that a failed part ends the whole process, so that no part is missing unnoticed, and that a stop
//! completes the requests in flight in bounded time. The REST API has one thread for its connections and one for its
//! handlers, so that no flood of requests makes nodes look lost. The caller provides ports, files, clocks and signals.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use prometheus::Registry;
use tenure_control_model::{Purpose, World};
use tenure_control_store::Store;
use tenure_identity::{IdentityError, PublicFace, Supplied, server_config};
use tenure_log::Log;
use tenure_types::{Clock, Timeline, Vocabulary};
use tokio::runtime::Builder;
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tonic::transport::Server;
use tracing::{error, warn};

use crate::backup::{Backup, BackupPlan, BackupState};
use crate::built_in::BuiltInPlugins;
use crate::generated::nodes_server::NodesServer;
use crate::generated::snapshotters_server::SnapshottersServer;
use crate::history::History;
use crate::identity::{OwnIdentity, ca_pem};
use crate::metrics::Metrics;
use crate::node_port::{Port, connections};
use crate::observe::observe;
use crate::observed::Observed;
use crate::options::Options;
use crate::plugin_check::PluginCheck;
use crate::process_reports::report_own;
use crate::processes::OwnProcess;
use crate::reconcile::{Reconcilers, resign};
use crate::rest::{Bounds, RestError, router, serve_rest};
use crate::service::Service;
use crate::sessions::{ReportBuffer, Sessions, Transfers, store_reports};
use crate::shared::{Shared, Worlds};
use crate::snapshotters::Exchanges;
use crate::supplied::SuppliedCertificates;
use crate::view::Focus;

/// Maximum size of a message from a node or snapshotter: the desired state that a node returns for a recovery.
const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// Interval and timeout of HTTP/2 keepalives, which only free the connections of lost machines. Long, because a ping waits behind a large
/// message, which a new connection would have to send again.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// Maximum interval between checks of this process' own certificates.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// Timeout for releasing the lease to reconcile at a stop.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout of the backup at a stop.
const LAST_BACKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Dependencies and configuration of a control plane.
pub struct Parts {
    /// Database.
    pub store: Arc<dyn Store>,
    /// Log, which owns the epochs.
    pub log: Arc<dyn Log>,
    /// Clocks of the machine.
    pub clock: Arc<dyn Clock>,
    /// Credentials of this process, for both ports and for the log.
    pub identity: OwnIdentity,
    /// This process and its machine.
    pub process: Arc<dyn OwnProcess>,
    /// Check of pushed plugin modules.
    pub plugin_check: Arc<dyn PluginCheck>,
    /// Plugins that come with Tenure.
    pub built_in_plugins: BuiltInPlugins,
    /// Names of commands, for the rules of users.
    pub vocabulary: Vocabulary,
    /// Whether the command with this name can wait for other clients, or has replies without end.
    pub waits: fn(&[u8]) -> bool,
    /// Way in which the database is backed up.
    pub backups: BackupPlan,
    /// Certificates that the operator has supplied.
    pub supplied: watch::Receiver<SuppliedCertificates>,
    /// Receives all that users of the API and applications have to trust, in PEM format, whenever it changes.
    pub ca_pem: watch::Sender<String>,
    /// Configuration.
    pub options: Options,
    /// Listener of the REST API.
    pub api: TcpListener,
    /// Listener for data nodes and snapshotters.
    pub sessions: TcpListener,
    /// Registry that the metrics are added to.
    pub registry: Registry,
}

/// Error that prevents a control plane from starting, or that ended it.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// Listener that cannot be used.
    #[error("a port of the control plane cannot be used")]
    Port(#[source] std::io::Error),
    /// Certificate of the control plane that cannot be used.
    #[error("the certificate of the control plane cannot be used")]
    Certificate(#[from] IdentityError),
    /// Failure of the server for data nodes and snapshotters.
    #[error("the server for data nodes and snapshotters failed")]
    Sessions(#[source] tonic::transport::Error),
    /// Failure of the REST server.
    #[error("the server of the REST API failed")]
    Rest(#[source] RestError),
    /// The process can't get a thread or file descriptors.
    #[error("the thread of the REST API cannot be started")]
    Thread(#[source] std::io::Error),
    /// Metrics that are already in the registry, such as those of a second control plane.
    #[error("the metrics of the control plane cannot be registered")]
    Metrics(#[from] prometheus::Error),
    /// Another control plane was recovered from a backup, and has replaced this database.
    #[error("this database has timeline {0}, but the control plane was recovered since, and has a later one")]
    Superseded(Timeline),
    /// Panic of a background task.
    #[error("a task of the control plane panicked")]
    Defect(#[source] tokio::task::JoinError),
}

/// Runs the control plane until `stop` resolves or one of its parts fails.
pub async fn run(parts: Parts, stop: impl Future<Output = ()> + Send + 'static) -> Result<(), RunError> {
    let (world_sender, world) = watch::channel(None);
    let (engines_sender, engines) = watch::channel(None);
    let (observed_sender, observed) = watch::channel(Arc::new(Observed::default()));
    let (backup_state, backups) = watch::channel(BackupState::default());
    let (store, clock) = (Arc::clone(&parts.store), Arc::clone(&parts.clock));
    let backup = Backup::of(parts.backups, store, clock, &parts.registry, backup_state)?;
    let shared = Shared {
        backups,
        process: rand::random(),
        own: Arc::clone(&parts.process),
        store: parts.store,
        log: parts.log,
        clock: parts.clock,
        observed,
        plugin_check: parts.plugin_check,
        built_in_plugins: parts.built_in_plugins,
        vocabulary: parts.vocabulary,
        waits: parts.waits,
        history: Arc::default(),
        awaits_bulletin: Arc::new(true.into()),
        stalls: Arc::default(),
        allocations: Arc::default(),
        wake: Arc::new(Notify::new()),
        supplied: parts.supplied,
        options: Arc::new(parts.options),
        metrics: Metrics::register(&parts.registry)?,
    };
    let buffer = Arc::new(ReportBuffer::default());
    let (stopping, stopped) = watch::channel(false);
    let mut tasks = JoinSet::new();
    let own = parts.identity.credentials().clone();
    let shown = watch::Sender::new(shared.supplied.borrow().shown_by_api(parts.identity.world()).cloned());
    let face = PublicFace {
        supplied: shown.subscribe(),
        own: own.clone(),
    };
    let rest = serve_api(shared.clone(), parts.api, face, wait_for_stop(stopped.clone()))?;
    let sessions = Sessions {
        shared: shared.clone(),
        buffer: Arc::clone(&buffer),
        world: world.clone(),
        engines,
        transfers: Transfers::default(),
        log_budget: Arc::default(),
        ended: Arc::default(),
        service: Service::new(shared.clone()),
    };
    let port = Port {
        shared: shared.clone(),
        own,
        process: Arc::clone(&parts.process),
        worlds: world.clone(),
    };
    let sessions = serve_sessions(sessions, parts.sessions, port)?;
    tasks.spawn(forever(report_own(shared.clone(), world.clone())));
    tasks.spawn(forever(renew(
        parts.identity,
        shared.clone(),
        world.clone(),
        shown,
        parts.ca_pem,
    )));
    tasks.spawn(async move { sessions.await.map_err(RunError::Sessions) });
    let observing = observe(shared.clone(), world.clone(), observed_sender, Arc::clone(&buffer));
    tasks.spawn(async move { Err(RunError::Superseded(observing.await)) });
    tasks.spawn(forever(crate::bulletin::keep_bulletin(shared.clone(), world.clone())));
    tasks.spawn(forever(record_history(shared.clone(), world.clone())));
    tasks.spawn(forever(store_reports(shared.clone(), world, buffer)));
    tasks.spawn(forever(
        Reconcilers::new(shared.clone(), world_sender, engines_sender).run(),
    ));
    let (tell_last, last) = oneshot::channel::<()>();
    let mut backing_up = JoinSet::from_iter(backup.map(|backup| backup.run(last)));
    let mut rest = std::pin::pin!(rest);
    tokio::select! {
        () = stop => {}
        ended = &mut rest => return ended,
        Some(ended) = tasks.join_next() => return ended.map_err(RunError::Defect)?,
    }
    stopping.send_replace(true);
    // `serve_rest` ends in bounded time by itself. Sessions end with this process, and nodes continue without them.
    let ended = rest.await;
    tasks.shutdown().await;
    // If that fails, the lease expires.
    let _ = tokio::time::timeout(RESIGN_TIMEOUT, resign(&shared)).await;
    ended?;
    drop(tell_last);
    if tokio::time::timeout(LAST_BACKUP_TIMEOUT, backing_up.join_next())
        .await
        .is_err()
    {
        warn!("the last changes are in no backup");
    }
    Ok(())
}

async fn wait_for_stop(mut stopped: watch::Receiver<bool>) {
    // A dropped sender also means stop.
    let _ = stopped.wait_for(|stopped| *stopped).await;
}

async fn forever(task: impl Future<Output = ()>) -> Result<(), RunError> {
    task.await;
    Ok(())
}

/// Keeps the credentials of this process, the supplied certificate that the API has `shown`, and `exported` current, forever.
async fn renew(
    mut own: OwnIdentity,
    shared: Shared,
    mut worlds: Worlds,
    shown: watch::Sender<Option<Arc<Supplied>>>,
    exported: watch::Sender<String>,
) {
    // Certificates expire while the database does not answer, too.
    while !matches!(
        tokio::time::timeout(RENEWAL_INTERVAL, worlds.changed()).await,
        Ok(Err(_))
    ) {
        let Some(world) = worlds.borrow_and_update().clone() else {
            continue;
        };
        if let Err(failed) = own.follow(&world, shared.options.validity(shared.now())) {
            error!(
                error = crate::error_chain(&failed),
                "cannot renew the certificates of the control plane"
            );
        }
        let supplied = shared.supplied.borrow().clone();
        shown.send_replace(supplied.shown_by_api(&world).cloned());
        let pem = ca_pem(&world, &supplied, &[Purpose::Clients, Purpose::Api]);
        exported.send_if_modified(|known| std::mem::replace(known, pem.clone()) != pem);
    }
}

/// Samples all clusters for their history, forever.
async fn record_history(shared: Shared, worlds: Worlds) {
    let mut focus = Focus::default();
    loop {
        tokio::time::sleep(History::next_sample_in(shared.now())).await;
        let world = worlds.borrow().clone();
        if let Some(world) = world {
            let view = focus.next(&shared.view_of(World::clone(&world), Duration::ZERO));
            focus.keep(shared.history.sample(&view));
        }
    }
}

fn serve_sessions(
    sessions: Sessions,
    listener: TcpListener,
    port: Port,
) -> Result<impl Future<Output = Result<(), tonic::transport::Error>> + use<>, RunError> {
    listener.set_nonblocking(true).map_err(RunError::Port)?;
    let listener = tokio::net::TcpListener::from_std(listener).map_err(RunError::Port)?;
    let incoming = connections(listener, port);
    let mut server = Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE));
    let exchanges = Exchanges {
        shared: sessions.shared.clone(),
        world: sessions.world.clone(),
        sent: Arc::default(),
    };
    let exchanges = SnapshottersServer::new(exchanges).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let sessions = NodesServer::new(sessions).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let services = server.add_service(sessions).add_service(exchanges);
    Ok(services.serve_with_incoming(incoming))
}

fn serve_api(
    shared: Shared,
    listener: TcpListener,
    face: PublicFace,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<impl Future<Output = Result<(), RunError>>, RunError> {
    let tls = server_config(face)?;
    let serving = spawn_blocking(move || {
        let runtime = Builder::new_current_thread().enable_all().build();
        let handlers = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let handlers = handlers.map_err(RunError::Thread)?;
        let router = handlers.block_on(async { router(shared) });
        let served = serve_rest(listener, tls, router, Bounds::default(), stop);
        let served = runtime.map_err(RunError::Thread)?.block_on(served);
        served.map_err(RunError::Rest)
    });
    Ok(async { serving.await.map_err(RunError::Defect)? })
}

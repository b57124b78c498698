//! `tenure server control`: runs a control plane, from reading its configuration to a clean stop.
//! The line `ready` is printed to stdout when both ports are bound and the database is open. SIGINT and SIGTERM stop
//! the process in bounded time. The first start creates what is missing: the database, the authorities, and an API key
//! for the operator, whose token is in `operator.token`. Everything else is done by `tenure_control_server`.

mod backup;
mod check;
mod client_trust;
pub(super) mod clients;
pub(super) mod config;
mod first_start;
pub(super) mod plugin_check;
pub(super) mod recover;
pub(super) mod secrets;

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use anyhow::{Context, anyhow};
use async_trait::async_trait;
use clap::Args;
use tenure_control_model::World;
use tenure_control_server::{BuiltInPlugin, Options, OwnIdentity, OwnProcess, Parts, RunError, is_superseded};
use tenure_control_store::{OpenError, PostgresStore, SqliteStore, Store};
use tenure_identity::Credentials;
use tenure_log_node::transport::{TcpDial, Timeouts, Transport};
use tenure_log_node::{ClientOptions, QuorumLog};
use tenure_plugin_builtin::BuiltIn;
use tenure_program::atomic_file::make_folder;
use tenure_program::failure::{DEFECT, Exit, Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_program::parent::DieWithParent;
use tenure_program::runtime;
use tenure_program::stop_signals::StopSignals;
use tenure_types::{Clock, ProcessReport};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tracing::info;

use self::check::CheckInChild;
use self::client_trust::ClientTrust;
use self::config::Config;
use crate::log_client::{addresses, no_client};
use crate::metrics_port::MetricsPort;
use crate::private_folder::close_to_others;
use crate::process::Process;
use crate::{logging, open_files};

/// Timeout of requests to the log. A caller that still needs the answer retries.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

const CHECK_DISK: &str = "check data_dir and its disk";
const CHECK_DATABASE: &str = "check tenure.sqlite in data_dir and its disk, or the server that database names";

#[derive(Args)]
#[command(after_long_help = config::EXAMPLE)]
pub struct Arguments {
    /// Configuration file, in TOML. `--help` shows an example. Variables such as TENURE__METRICS__LISTEN replace its keys.
    #[arg(long, value_name = "FILE", default_value = "/etc/tenure/control.toml")]
    config: PathBuf,
    #[command(flatten)]
    die_with_parent: DieWithParent,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    arguments.die_with_parent.apply()?;
    let config = Config::read(&arguments.config)?;
    logging::start(config.log_format)?;
    open_files::raise_limit();
    let runtime = runtime::start()?;
    let process = Process::new(&config.data_dir, &arguments.config, |path| {
        Config::read(path)?.settings()
    });
    let outcome = runtime::serve(&runtime, pin!(run_control(config, process.with_children())));
    runtime.shutdown_background();
    outcome
}

/// Opens the files and ports of the control plane, and runs it.
async fn run_control(config: Config, process: Process) -> Result<(), Failure> {
    let mut stop = StopSignals::listen()?;
    make_folder(&config.data_dir).or_hint(CHECK_DISK)?;
    close_to_others(&config.data_dir)?;
    let (api, sessions) = (bind(config.listen_api)?, bind(config.listen_nodes)?);
    let (store, sqlite) = open_database(&config).await?;
    let world = store.world().await.or_hint(CHECK_DATABASE)?;
    let is_new = world.is_unused();
    if is_new {
        backup::check_none_exists(&config).await?;
    }
    let world = first_start::authorities(&config, &*store, world).await?;
    let identity = identity(&config, &world)?;
    let credentials = identity.credentials().clone();
    let metrics_port = MetricsPort::open(config.metrics.as_ref(), "control", "control", &credentials)?;
    let log = log_client(&config, credentials)?;
    // A log that does not answer now is asked again and again.
    if !is_new && is_superseded(&log, world.timeline()).await == Some(true) {
        return Err(ended(RunError::Superseded(world.timeline())));
    }
    first_start::operator_key(&*store, &config.data_dir, MachineClock.wall()).await?;
    let trust = ClientTrust::open(&config, &world)?;
    let backups = backup::plan(&config, sqlite)?;
    let settings = config.settings()?;
    let options = Options {
        settings: settings.text(),
        ..config.options()
    };
    let snapshots = config.snapshots.as_ref();
    let object_store = snapshots.map(|store| store.location()?.open_optional()).transpose()?;
    if let Some(cluster) = options.clients.cluster_on_shared_port(&world) {
        let error = anyhow!("shared_port under [clients] is the port of the cluster {cluster}");
        return Err(Failure::new(
            error,
            "choose another shared_port, or delete the cluster first",
        ));
    }
    info!(api = %config.listen_api, nodes = %config.listen_nodes, "serving");
    let parts = Parts {
        store,
        log: Arc::new(log),
        clock: Arc::new(MachineClock),
        identity,
        process: Arc::new(Own(process.clone(), object_store)),
        backups,
        supplied: trust.supplied.subscribe(),
        ca_pem: trust.ca_pem.clone(),
        plugin_check: Arc::new(CheckInChild::default()),
        built_in_plugins,
        vocabulary: tenure_server::VOCABULARY,
        waits: tenure_server::waits,
        options,
        api,
        sessions,
        registry: metrics_port.registry().clone(),
    };
    tokio::spawn(trust.follow());
    metrics_port.ready();
    process.ready();
    let (tell_stop, stopped) = oneshot::channel();
    let stopped = async move {
        // A dropped sender also stops the control plane.
        let _ = stopped.await;
    };
    let mut running = pin!(tenure_control_server::run(parts, stopped));
    let outcome = tokio::select! {
        outcome = &mut running => outcome,
        () = stop.next() => {
            metrics_port.stopping();
            let _ = tell_stop.send(());
            running.await
        }
    };
    outcome.map_err(ended)?;
    metrics_port.close().await;
    info!("stopped");
    Ok(())
}

/// This process, and the object store of its configuration.
struct Own(Process, Option<tenure_snapshots::Store>);

#[async_trait]
impl OwnProcess for Own {
    async fn report(&self) -> Option<ProcessReport> {
        self.0.report().await
    }

    fn stop(&self) {
        self.0.stop();
    }

    async fn has_probe(&self, probe: u64) -> bool {
        let Some(store) = &self.1 else { return false };
        store.has_probe(probe).await.unwrap_or(false)
    }

    async fn may_be_store(&self, name: &str) -> std::io::Result<bool> {
        let Some(store) = &self.1 else { return Ok(true) };
        Ok(store.name().await.map_err(std::io::Error::other)?.as_deref() == Some(name))
    }

    async fn has_imports(&self, tenant: &str) -> std::io::Result<bool> {
        let Some(store) = &self.1 else { return Ok(false) };
        store.has_imports(tenant).await.map_err(std::io::Error::other)
    }
}

/// Opens the database. Returns it a second time if it is SQLite.
async fn open_database(config: &Config) -> Result<(Arc<dyn Store>, Option<Arc<SqliteStore>>), Failure> {
    if let Some(url) = &config.database {
        return Ok((Arc::new(open_postgres(url).await?), None));
    }
    let store = Arc::new(SqliteStore::open(&config.sqlite_path()).await.map_err(not_opened)?);
    Ok((store.clone(), Some(store)))
}

async fn open_postgres(url: &str) -> Result<PostgresStore, Failure> {
    let hint = "check database in the configuration: host, user, password and the files that it names. The database must exist";
    PostgresStore::open(url).await.or_hint(hint)
}

/// Issues the credentials of this process.
fn identity(config: &Config, world: &World) -> Result<OwnIdentity, Failure> {
    let identity = OwnIdentity::new(world, config.hosts(), config.options().validity(MachineClock.wall()));
    identity
        .context("the control plane cannot issue its own certificates")
        .or_hint("check hosts in the configuration")
}

fn log_client(config: &Config, credentials: Credentials) -> Result<QuorumLog, Failure> {
    let nodes = addresses(&config.log);
    let transport = Transport::new(Arc::new(TcpDial), Some(credentials), Timeouts::BETWEEN_NODES);
    let options = ClientOptions {
        call_deadline: LOG_TIMEOUT,
        ..ClientOptions::default()
    };
    QuorumLog::new(transport, nodes, options, &Handle::current()).map_err(no_client)
}

fn bind(address: SocketAddr) -> Result<TcpListener, Failure> {
    TcpListener::bind(address)
        .with_context(|| format!("could not listen on {address}"))
        .or_hint("stop the process that uses the port, or configure another address")
}

fn not_opened(error: OpenError) -> Failure {
    let hint = match &error {
        OpenError::Unreleased { .. } => "move tenure.sqlite away from data_dir, or configure another data_dir",
        OpenError::Newer { .. } | OpenError::Unusable { .. } => {
            "check tenure.sqlite in data_dir: it must be of this version of tenure or an older one"
        }
    };
    Failure::new(error, hint)
}

fn ended(error: RunError) -> Failure {
    let hint = match &error {
        RunError::Port(_) | RunError::Sessions(_) | RunError::Rest(_) | RunError::Thread(_) => {
            "check the limit for open files of this machine, and start the control plane again"
        }
        RunError::Superseded(_) => {
            let hint = "use the recovered control plane. To go back to this database, stop that one and run tenure server recover --existing-database";
            return Failure::new(error, hint).with_exit(Exit::Removed);
        }
        RunError::Certificate(_) | RunError::Defect(_) | RunError::Metrics(_) => DEFECT,
    };
    Failure::new(error, hint)
}

fn built_in_plugins() -> &'static [BuiltInPlugin] {
    static ALL: LazyLock<Vec<BuiltInPlugin>> = LazyLock::new(|| {
        let modules = tenure_plugin_builtin::ALL.iter().map(BuiltIn::module);
        let with_manifest = |module: Vec<u8>| {
            let manifest = tenure_plugin_host::inspect(&module).ok()?;
            Some(BuiltInPlugin { manifest, module })
        };
        modules.filter_map(with_manifest).collect()
    });
    &ALL
}

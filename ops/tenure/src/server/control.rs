//! `tenure server control`: runs a control plane, from reading its configuration to a clean stop.
//! The line `ready` is printed to stdout when both ports are bound and the database is open. SIGINT and SIGTERM stop
//! the process in bounded time. The first start creates what is missing: the authority, the database, and an API key
//! for the operator, whose token is in `operator.token`. Everything else is done by `tenure_control_server`.

mod check;
mod clients;
mod config;
mod first_start;
pub(super) mod plugin_check;

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::Args;
use tenure_control_server::{Parts, RunError};
use tenure_control_store::{OpenError, SqliteStore, Store};
use tenure_devcluster::make_folder;
use tenure_log_node::transport::{Credentials, TcpDial, Transport};
use tenure_log_node::{ClientOptions, QuorumLog};
use tenure_types::Clock;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tracing::{info, warn};

use self::check::CheckInChild;
use self::config::Config;
use crate::failure::{DEFECT, Failure, OrHint};
use crate::machine_clock::MachineClock;
use crate::parent::DieWithParent;
use crate::ready_line;
use crate::server::log_client::{TIMEOUTS, addresses, no_client};
use crate::server::metrics_port::MetricsPort;
use crate::server::private_folder::close_to_others;
use crate::server::{logging, open_files};
use crate::stop_signals::StopSignals;

/// Timeout of requests to the log. A caller that still needs the answer retries.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Args)]
#[command(after_long_help = config::EXAMPLE)]
pub(crate) struct Arguments {
    /// Configuration file, in TOML. `--help` shows an example.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Accept an older copy of the database, although nodes have received desired states up to this generation from a
    /// newer one. The event database-behind reports the generation. Clusters that were created after the copy are
    /// closed on the nodes; see ops/docs/control-plane.md.
    #[arg(long, value_name = "GENERATION")]
    accept_older_database: Option<u64>,
    #[command(flatten)]
    die_with_parent: DieWithParent,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    arguments.die_with_parent.apply()?;
    let config = Config::read(&arguments.config)?;
    logging::start(config.log_format)?;
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("could not start the runtime").or_hint(DEFECT)?;
    let outcome = runtime.block_on(run_control(config, arguments.accept_older_database));
    runtime.shutdown_background();
    outcome
}

/// Opens the files and ports of the control plane, and runs it.
async fn run_control(config: Config, accepted: Option<u64>) -> Result<(), Failure> {
    let mut stop = StopSignals::listen()?;
    let disk = "check data_dir and its disk";
    make_folder(&config.data_dir).or_hint(disk)?;
    close_to_others(&config.data_dir)?;
    let (api, sessions) = (bind(config.listen_api)?, bind(config.listen_nodes)?);
    let authority = first_start::authority(&config)?;
    let certificate = authority
        .control_plane(&config.hosts(), MachineClock.wall())
        .or_hint("check the files under [authority]")?;
    let credentials = Credentials {
        authority_pem: authority.certificate_pem().to_string(),
        certificate_pem: certificate.certificate_pem.clone(),
        key_pem: certificate.key_pem.clone(),
    };
    let metrics_port = MetricsPort::open(config.metrics.as_ref(), "control", "control", &credentials)?;
    let transport = Transport::new(Arc::new(TcpDial), Some(credentials), TIMEOUTS);
    let options = ClientOptions {
        call_deadline: LOG_TIMEOUT,
        ..ClientOptions::default()
    };
    let log = QuorumLog::new(transport, addresses(&config.log), options, &Handle::current()).map_err(no_client)?;
    let store = SqliteStore::open(&config.data_dir.join("tenure.sqlite"))
        .await
        .map_err(not_opened)?;
    if let Some(generation) = accepted {
        store
            .outgrow(generation)
            .await
            .or_hint("check tenure.sqlite in data_dir and its disk")?;
        warn!(
            generation,
            "accepted an older database; nodes may have received more from a newer one"
        );
    }
    first_start::operator_key(&store, &config.data_dir, MachineClock.wall()).await?;
    let options = config.options();
    let world = store
        .world()
        .await
        .or_hint("check tenure.sqlite in data_dir and its disk")?;
    if let Some(cluster) = options.clients.cluster_on_shared_port(&world) {
        let error = anyhow!("shared_port under [clients] is the port of the cluster {cluster}");
        return Err(Failure::new(
            error,
            "choose another shared_port, or delete the cluster first",
        ));
    }
    info!(api = %config.listen_api, nodes = %config.listen_nodes, "serving");
    let parts = Parts {
        store: Arc::new(store),
        log: Arc::new(log),
        clock: Arc::new(MachineClock),
        authority,
        certificate,
        plugin_check: Arc::new(CheckInChild::default()),
        options,
        api,
        sessions,
        registry: metrics_port.registry().clone(),
    };
    metrics_port.ready();
    ready_line::print();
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

fn bind(address: SocketAddr) -> Result<TcpListener, Failure> {
    TcpListener::bind(address)
        .with_context(|| format!("could not listen on {address}"))
        .or_hint("stop the process that uses the port, or configure another address")
}

fn not_opened(error: OpenError) -> Failure {
    let hint = match &error {
        OpenError::Unreleased { .. } => "move tenure.sqlite away from data_dir, or configure another data_dir",
        OpenError::File { .. } | OpenError::Newer { .. } | OpenError::Unusable { .. } => {
            "check tenure.sqlite in data_dir: it must be of this version of tenure or an older one"
        }
    };
    Failure::new(error, hint)
}

fn ended(error: RunError) -> Failure {
    let hint = match &error {
        RunError::Certificate(_) => "check the files under [authority]",
        RunError::Port(_) | RunError::Sessions(_) | RunError::Rest(_) | RunError::Thread(_) => {
            "check the limit for open files of this machine, and start the control plane again"
        }
        RunError::Defect(_) | RunError::Metrics(_) => DEFECT,
    };
    Failure::new(error, hint)
}

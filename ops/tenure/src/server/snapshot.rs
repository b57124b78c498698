//! `tenure server snapshot`: runs a snapshotter, from reading its configuration to a clean stop.
//! The line `ready` is printed to stdout when it accepts jobs. SIGINT and SIGTERM stop it at once, and the next
//! snapshotter repeats unfinished work. Everything else is done by `tenure_snapshots`.

mod config;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context;
use clap::Args;
use tenure_devcluster::make_folder;
use tenure_identity::Credentials;
use tenure_log_node::transport::{TcpDial, Transport};
use tenure_log_node::{ClientOptions, QuorumLog};
use tenure_snapshots::Snapshotter;
use tenure_types::{NodeId, NodeRole};
use tokio::runtime::Handle;
use tracing::info;

use self::config::Config;
use crate::failure::{DEFECT, Failure, OrHint};
use crate::machine_clock::MachineClock;
use crate::parent::DieWithParent;
use crate::ready_line;
use crate::server::log_client::{TIMEOUTS, addresses, no_client};
use crate::server::metrics_port::MetricsPort;
use crate::server::{control_channels, logging};
use crate::stop_signals::StopSignals;

#[derive(Args)]
#[command(after_long_help = config::example())]
pub(crate) struct Arguments {
    /// Configuration file, in TOML. `--help` shows an example.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    #[command(flatten)]
    die_with_parent: DieWithParent,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    arguments.die_with_parent.apply()?;
    let config = Config::read(&arguments.config)?;
    logging::start(config.log_format)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("could not start the runtime").or_hint(DEFECT)?;
    make_folder(&config.data_dir).or_hint("check data_dir, and that this user may read and write there")?;
    let serve = async |node, credentials| run_snapshotter(&config, node, credentials).await;
    let outcome = runtime.block_on(config.member().run(serve));
    // Encoding or loading a shard must not delay the shutdown.
    runtime.shutdown_background();
    outcome
}

/// Opens the files and ports of the snapshotter, and runs it.
async fn run_snapshotter(config: &Config, node: NodeId, credentials: Credentials) -> Result<(), Failure> {
    let mut stop = StopSignals::listen()?;
    let metrics_port = MetricsPort::open(
        config.metrics.as_ref(),
        "snapshot",
        &NodeRole::Snapshot.node(node).to_string(),
        &credentials,
    )?;
    let channels = control_channels::open(&config.control.addresses, &credentials)?;
    let mut options = config.options(node);
    options.platform = credentials.grant().platform.to_string();
    let transport = Transport::new(Arc::new(TcpDial), Some(credentials), TIMEOUTS);
    let log = QuorumLog::new(
        transport,
        addresses(&config.log),
        ClientOptions::default(),
        &Handle::current(),
    );
    let log = Arc::new(log.map_err(no_client)?);
    let store = config.snapshots.open()?;
    let snapshotter = Snapshotter::new(options, log, store, Arc::new(MachineClock));
    snapshotter.register_metrics(metrics_port.registry()).or_hint(DEFECT)?;
    info!(%node, "serving");
    metrics_port.ready();
    ready_line::print();
    snapshotter.run(channels, stop.next()).await;
    metrics_port.close().await;
    info!("stopped");
    Ok(())
}

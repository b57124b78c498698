//! `tenure server snapshot`: runs a snapshotter, from reading its configuration to a clean stop.
//! The line `ready` is printed to stdout when it accepts jobs. SIGINT and SIGTERM stop it at once, and the next
//! snapshotter repeats unfinished work. If the control plane names another object store, or pauses it, all its work ends before it
//! begins again. Everything else is done by `tenure_snapshots`.

pub(super) mod config;
pub(super) mod parser;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures::FutureExt;
use tenure_identity::Credentials;
use tenure_log_node::transport::{TcpDial, Timeouts, Traffic, Transport};
use tenure_log_node::{ClientOptions, QuorumLog};
use tenure_program::atomic_file::make_folder;
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_program::parent::DieWithParent;
use tenure_program::runtime;
use tenure_program::stop_signals::StopSignals;
use tenure_snapshots::{Snapshotter, Store};
use tenure_types::{NodeId, NodeRole, StoreSeen};
use tokio::runtime::Handle;
use tokio::time::sleep;
use tracing::{info, warn};

use self::config::Config;
use crate::children::Children;
use crate::log_client::{addresses, no_client};
use crate::metrics_port::MetricsPort;
use crate::platform_settings::{NO_STORE, PlatformSettings, watch_store};
use crate::process::Process;
use crate::snapshot_store::SnapshotStoreText;
use crate::{control_channels, logging};

/// Time for new settings to reach the disk. If they have not, they arrive again.
const SAVE_TIME: Duration = Duration::from_millis(300);

#[derive(Args)]
#[command(after_long_help = config::example())]
pub struct Arguments {
    /// Configuration file, in TOML. `--help` shows an example. Variables such as TENURE__METRICS__LISTEN replace its keys.
    #[arg(long, value_name = "FILE", default_value = "/etc/tenure/snapshot.toml")]
    config: PathBuf,
    #[command(flatten)]
    die_with_parent: DieWithParent,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    arguments.die_with_parent.apply()?;
    let config = Config::read(&arguments.config)?;
    logging::start(config.log_format)?;
    make_folder(&config.data_dir).or_hint("check data_dir, and that this user may read and write there")?;
    let process = Process::new(&config.data_dir, &arguments.config, Config::read).with_children();
    loop {
        let runtime = runtime::start()?;
        let mut end = End::Stop;
        let serve = async |node, credentials| {
            end = run_snapshotter(&config, node, credentials, &process).await?;
            Ok(())
        };
        let outcome = runtime::serve(&runtime, pin!(config.member().run(&process, serve)));
        if end == End::Stop {
            // A slow object store must not delay the shutdown.
            runtime.shutdown_background();
            return outcome;
        }
        // Waits for all threads. So a snapshotter that reports a pause has no write in flight.
        drop(runtime);
    }
}

/// Reason why a snapshotter has ended its work.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Stop,
    NewSettings,
}

/// Opens the files and ports of the snapshotter, and runs it with the settings that are on its disk.
async fn run_snapshotter(
    config: &Config,
    node: NodeId,
    credentials: Credentials,
    process: &Process,
) -> Result<End, Failure> {
    let (mut stop, settings) = (StopSignals::listen()?, PlatformSettings::of(&credentials));
    let name = NodeRole::Snapshot.node(node).to_string();
    let metrics_port = MetricsPort::open(config.metrics.as_ref(), "snapshot", &name, &credentials)?;
    let own_store = config.snapshots.as_ref().map(SnapshotStoreText::location).transpose()?;
    let mut end = End::Stop;
    let ending = async {
        let store_of = |settings: &PlatformSettings| (settings.snapshots.clone(), settings.paused_for.clone());
        tokio::select! {
            () = stop.next() => {}
            () = settings.changed(&credentials, store_of).then(|()| sleep(SAVE_TIME)), if own_store.is_none() => end = End::NewSettings,
        }
    };
    let ready = || {
        metrics_port.ready();
        process.ready();
    };
    if let Some(id) = settings.paused_for.as_ref().filter(|_| own_store.is_none()) {
        info!(%node, "pausing while the object store is moved");
        process.set_store(Some(StoreSeen::Paused(id.clone())));
        ready();
        ending.await;
    } else if own_store.is_none() && settings.snapshots.is_none() {
        warn!("{NO_STORE}");
        ending.await;
    } else {
        process.set_store(None);
        let location = own_store.as_ref().map_or_else(|| settings.location(), Ok)?;
        let (snapshotter, watched) = (
            snapshotter(
                config,
                node,
                &credentials,
                location.open()?,
                metrics_port.children().clone(),
            )?,
            location.open()?,
        );
        snapshotter.register_metrics(metrics_port.registry()).or_hint(DEFECT)?;
        let channels = control_channels::open(&config.control.addresses, &credentials, Traffic::BulkWrites)?;
        info!(%node, store = %location, "serving");
        ready();
        tokio::select! {
            () = snapshotter.run(channels, ending) => {}
            never = watch_store(&watched, location, process) => match never {},
        }
    }
    metrics_port.close().await;
    info!("stopped");
    Ok(end)
}

fn snapshotter(
    config: &Config,
    node: NodeId,
    credentials: &Credentials,
    store: Store,
    children: Children,
) -> Result<Snapshotter, Failure> {
    let mut options = config.options(node);
    options.platform = credentials.grant().platform.to_string();
    let transport = Transport::new(Arc::new(TcpDial), Some(credentials.clone()), Timeouts::BETWEEN_NODES);
    let log = QuorumLog::new(
        transport,
        addresses(&config.log),
        ClientOptions::default(),
        &Handle::current(),
    );
    Ok(Snapshotter::new(
        options,
        Arc::new(log.map_err(no_client)?),
        store,
        Arc::new(MachineClock),
        Arc::new(move |socket, memory| parser::start(&children, socket, memory)),
    ))
}

//! `tenure server data`: runs a data node, from reading its configuration to a clean stop.
//! The line `ready` is printed to stdout when the newest desired state is applied, and each shard of this node is served
//! by this or another node, or tenants have had their time for that. SIGINT and SIGTERM stop the node in bounded time, also if the log does not respond; a second
//! signal stops it at once. Everything else is done by `tenure_server` and the log's client.

pub(super) mod config;
mod control;
pub(super) mod health;
mod launcher;
#[cfg(debug_assertions)]
mod mischief;
mod output;
pub(super) mod script_compiler;
mod surroundings;
mod tcp;
pub(super) mod tenant_process;

use std::future;
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::Args;
use futures::FutureExt;
use tenure_identity::Credentials;
use tenure_log::Log;
use tenure_log_node::transport::{TcpDial, Timeouts, Traffic, Transport};
use tenure_log_node::{ClientOptions, QuorumLog};
use tenure_program::atomic_file::make_folder;
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_program::parent::DieWithParent;
use tenure_program::runtime;
use tenure_program::stop_signals::StopSignals;
use tenure_server::{Control, DataNode, DataNodeOptions, LogFactory, Memory, PortSettings, ServeSnapshot, StartError};
use tenure_types::{LeaseLength, NodeId};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tracing::info;

use self::config::{Config, Profile};
use self::launcher::Processes;
use self::surroundings::{LogContact, follow_settings};
use crate::log_client::{addresses, no_client};
use crate::metrics_port::{MetricsPort, Problem};
use crate::platform_settings::PlatformSettings;
use crate::process::Process;
use crate::{control_channels, logging, memory, open_files};

/// Lease of the fast profile. A dead primary is detected in less than two seconds, and machines must never stall for as
/// long. `tenure dev` creates its quorum with this as the maximum.
pub const LEASE_FAST: LeaseLength = LeaseLength::from_millis(1200).unwrap();

/// Minimum and maximum number of file descriptors reserved for the process itself: ports of shards, and connections to
/// the log and for metrics. The reserve is an eighth of the limit, within these bounds.
const RESERVED_FILES_MIN: usize = 256;
const RESERVED_FILES_MAX: usize = 16_384;

/// Part of a tenant's allowance that is for the compilers of its scripts and plugins. The rest is for its connections and its writes in flight.
const HELPERS_BYTES: u64 = 768 << 20;

#[derive(Args)]
#[command(after_long_help = config::example())]
pub struct Arguments {
    /// Configuration file, in TOML. `--help` shows an example. Variables such as TENURE__METRICS__LISTEN replace its keys.
    #[arg(long, value_name = "FILE", default_value = "/etc/tenure/data.toml")]
    config: PathBuf,
    #[command(flatten)]
    die_with_parent: DieWithParent,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    arguments.die_with_parent.apply()?;
    let config = Config::read(&arguments.config)?;
    logging::start(config.log_format)?;
    let open_files_max = open_files::raise_limit();
    // This thread only waits for signals. Tenants have their own processes.
    let runtime = runtime::start()?;
    make_folder(&config.data_dir).or_hint(control::CHECK_DATA_DIR)?;
    let process = Process::new(&config.data_dir, &arguments.config, Config::read).with_children();
    let serve = async |node, credentials| run_node(&config, node, credentials, &process, open_files_max).await;
    let outcome = runtime::serve(&runtime, pin!(config.member().run(&process, serve)));
    runtime.shutdown_background();
    outcome
}

/// Opens the files and ports of the node, and runs it.
async fn run_node(
    config: &Config,
    node: NodeId,
    credentials: Credentials,
    process: &Process,
    open_files_max: usize,
) -> Result<(), Failure> {
    let mut stop = StopSignals::listen()?;
    if config.snapshots.is_none() {
        tokio::select! {
            () = PlatformSettings::wait_for_store(&credentials) => {}
            () = stop.next() => return Ok(()),
        }
    }
    let metrics_port = MetricsPort::open(
        config.metrics.as_ref(),
        "data",
        &format!("data-{}", node.get()),
        &credentials,
    )?;
    let plane = &config.control;
    let channels = control_channels::open(&plane.addresses, &credentials, Traffic::Urgent)?;
    let metrics = config.metrics.as_ref().map(|metrics| metrics.listen);
    let control = plane.open(node, &config.data_dir, metrics)?;
    let (log, made_log) = log_factory(config, &credentials)?;
    let contact = LogContact::default();
    info!(%node, profile = ?config.profile, "starting");
    let own_store = config.snapshots.as_ref().map(|own| own.location()).transpose()?;
    let store = match &own_store {
        Some(own) => own.open_optional()?,
        None => PlatformSettings::of(&credentials).location()?.open_optional()?,
    };
    store.register_metrics(metrics_port.registry()).or_hint(DEFECT)?;
    let store = watch::Sender::new(store);
    let current = store.subscribe();
    let snapshots: ServeSnapshot = Arc::new(move |stream, socket| current.borrow().serve_newest(stream, socket));
    let options = options(config, node, open_files_max);
    let (processes, protection) = Processes::new(config, options.memory, metrics_port.children().clone());
    process.set_protection(protection);
    let processes = Arc::new(processes);
    let data_node = DataNode::start(options, Arc::new(MachineClock), log, Some(snapshots), processes);
    let data_node = data_node.map_err(not_started)?;
    register_metrics(&metrics_port, &data_node, &control).or_hint(DEFECT)?;
    let (accepts_clients, heard) = (data_node.accepts_clients(), contact.clone());
    let problem: Problem = Arc::new(move || match (accepts_clients(), heard.is_recent()) {
        (false, _) => Some("the node is starting, drained or stopping, or has missed the move of a shard"),
        (true, false) => Some("the node reaches no leader of the log"),
        (true, true) => None,
    });
    metrics_port.set_problem(Arc::clone(&problem));
    if let Some(address) = config.listen_health {
        let health = health::Health {
            problem,
            has_primary: Box::new(data_node.has_primary()),
            is_draining: Box::new(data_node.is_draining()),
        };
        health::open(address, health).await?;
    }
    let log = made_log
        .get()
        .context("the node has no client of the log")
        .or_hint(DEFECT)?;
    let report_ready = async {
        // A Service of Kubernetes sends clients only to pods that are ready.
        let tell = |is_needed| metrics_port.set_ready(is_needed);
        tokio::select! {
            () = control.ready(&data_node) => {}
            never = control.follow_need(&tell) => match never {},
        }
        info!(%node, "serving");
        metrics_port.ready();
        process.ready();
        future::pending().await
    };
    tokio::select! {
        () = stop.next() => metrics_port.stopping(),
        never = control.run(&data_node, channels) => match never {},
        never = contact.follow(&**log, &data_node) => match never {},
        never = follow_settings(&credentials, &data_node, &store, own_store.as_ref(), process) => match never {},
        () = report_ready => {}
    }
    info!(%node, "stopping");
    tokio::select! {
        // Has its own timeout, because without a log the epochs cannot be released.
        () = async {
            control.stop(data_node).await;
            metrics_port.close().await;
        } => info!(%node, "stopped"),
        () = stop.next() => {
            let error = anyhow!("stopped by a second signal before it had stopped cleanly");
            return Err(Failure::new(error, "no data is lost: the next owner waits until the leases have expired"));
        }
    }
    Ok(())
}

fn options(config: &Config, node: NodeId, open_files_max: usize) -> DataNodeOptions {
    let (offered_bytes, usable_bytes) = (config.control.memory_bytes, memory::usable_bytes());
    let defaults = DataNodeOptions::new(node, rand::random());
    DataNodeOptions {
        workers: config.workers,
        lease: lease(config.profile),
        durable_copies: config.log.len() / 2 + 1,
        connections_max: open_files_max
            - (open_files_max / 8).clamp(RESERVED_FILES_MIN.min(open_files_max), RESERVED_FILES_MAX),
        local_ports: local_ports(config.local_ports),
        clients_memory_bytes_max: usize::try_from(usable_bytes / 10).unwrap_or(usize::MAX),
        memory_bytes: config.control.memory_bytes,
        memory: Memory {
            allowance_bytes: (config.mischief())
                .map_or(usable_bytes / 16 * 3 + HELPERS_BYTES, |test| test.allowance_bytes),
            // The last sixteenth is for the node itself, and for the time until a tenant has freed its memory.
            tenants_bytes_max: offered_bytes.min(usable_bytes / 16 * 13) + usable_bytes / 8,
            spare_bytes: crate::memory::spare_bytes(usable_bytes),
        },
        listen: config.control.listen,
        zone: Arc::from(config.control.zone.as_str()),
        reply_deadline: Duration::from_millis(config.reply_deadline_millis.get()),
        engine_version: config.pretended_engine().unwrap_or(defaults.engine_version),
        ..defaults
    }
}

/// Returns the settings of the kernel for outgoing connections. `count` is the configured number of ports.
fn local_ports(count: Option<NonZeroU16>) -> PortSettings {
    let read = |name| {
        let text = std::fs::read_to_string(format!("/proc/sys/net/ipv4/{name}")).unwrap_or_default();
        Vec::from_iter(text.split_whitespace().map_while(|number| number.parse::<u16>().ok()))
    };
    let defaults = PortSettings::default();
    let of_kernel = match read("ip_local_port_range")[..] {
        // Linux takes an odd port only after it has tried all even ones, which blocks the thread for milliseconds in each connect.
        [first, last] => (first..=last).len() / 2,
        _ => defaults.count,
    };
    PortSettings {
        count: count.map_or(of_kernel, |count| of_kernel.min(count.get().into())),
        reuse: read("tcp_tw_reuse").first().copied().unwrap_or(defaults.reuse),
    }
}

/// Registers the metrics of the node.
fn register_metrics(
    metrics_port: &MetricsPort,
    data_node: &DataNode,
    control: &Control,
) -> Result<(), prometheus::Error> {
    let measurer = data_node.register_metrics(metrics_port.registry())?;
    metrics_port.set_measure(Box::new(move || {
        let measurer = measurer.clone();
        async move { measurer.measure().await }.boxed()
    }));
    control.register_metrics(metrics_port.registry())
}

/// Client of the log, once the node has made it.
type MadeLog = Arc<OnceLock<Arc<dyn Log>>>;

/// Returns a factory for the client of the log. Another client is created at once, so that an invalid configuration is
/// reported before anything is started.
fn log_factory(config: &Config, credentials: &Credentials) -> Result<(LogFactory, MadeLog), Failure> {
    let transport = Transport::new(Arc::new(TcpDial), Some(credentials.clone()), Timeouts::BETWEEN_NODES);
    let nodes = addresses(&config.log);
    let options = ClientOptions {
        zone: Arc::from(config.control.zone.as_str()),
        ..client_options(config.profile)
    };
    let client = move |runtime: &Handle, leases: &Handle| {
        QuorumLog::on(transport.clone(), nodes.clone(), options.clone(), runtime, leases)
    };
    client(&Handle::current(), &Handle::current()).map_err(no_client)?;
    let made = MadeLog::default();
    let kept = Arc::clone(&made);
    let factory: LogFactory = Arc::new(move |runtime, leases| {
        let log: Arc<dyn Log> = Arc::new(client(runtime, leases)?);
        Ok(Arc::clone(kept.get_or_init(|| log)))
    });
    Ok((factory, made))
}

fn lease(profile: Profile) -> LeaseLength {
    const CONSERVATIVE: LeaseLength = LeaseLength::from_millis(3000).unwrap();
    match profile {
        Profile::Fast => LEASE_FAST,
        Profile::Conservative => CONSERVATIVE,
    }
}

/// Returns the options of the log client. The timers depend on the length of the lease; the defaults are those of the fast profile.
fn client_options(profile: Profile) -> ClientOptions {
    match profile {
        Profile::Fast => ClientOptions::default(),
        Profile::Conservative => ClientOptions {
            renew_deadline: Duration::from_millis(2500),
            lease_claim_max: Duration::from_millis(500),
            ..ClientOptions::default()
        },
    }
}

fn not_started(error: StartError) -> Failure {
    let hint = match &error {
        StartError::Log(_) => "check the addresses under [log]",
        StartError::Thread(_) => "check the limits for threads and open files of this machine",
    };
    Failure::new(error, hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An owner renews its lease six times in its length. A request that waited longer than that must not make the owner look alive.
    #[test]
    fn the_clients_timers_follow_the_lease() {
        for profile in [Profile::Fast, Profile::Conservative] {
            let (lease_millis, client) = (u128::from(lease(profile).as_millis()), client_options(profile));
            assert_eq!(client.lease_claim_max.as_millis(), lease_millis / 6, "{profile:?}");
            assert_eq!(client.renew_deadline.as_millis(), lease_millis * 5 / 6, "{profile:?}");
        }
    }
}

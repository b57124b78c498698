//! `tenure server log`: runs a log node, from reading its configuration to a clean stop.
//! The line `ready` is printed to stdout when the port accepts connections. SIGINT and SIGTERM stop the node cleanly, a
//! second signal at once. If the disk fails, the process ends, because the kernel may have lost data that was written.
//! Everything else is done by `tenure_log_node`.

mod auto_join;
pub mod bootstrap_file;
pub mod config;
mod group_threads;
pub mod join_file;
pub mod reroute;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;

use anyhow::{Context, anyhow};
use clap::Args;
use tenure_identity::Credentials;
use tenure_log_node::transport::{Timeouts, Transport};
use tenure_log_node::{
    AutoJoin, Bootstrap, Join, JoinRefused, LogNode, NodeOptions, Profile, ServeError, StartError, drive_by_thread,
};
use tenure_log_storage::{Identity, IdentityError, OpenFolderError, Scheduling, StdDisk, WalError};
use tenure_program::failure::{DEFECT, Exit, Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_program::parent::DieWithParent;
use tenure_program::runtime;
use tenure_program::stop_signals::StopSignals;
use tenure_types::NodeId;
use tokio::net::TcpListener;
use tracing::{error, info};

use self::auto_join::AutoJoinFolder;
use self::bootstrap_file::random_incarnation;
use self::config::Config;
use self::group_threads::GroupThreads;
use self::join_file::Invitation;
use self::reroute::Reroute;
use crate::metrics_port::MetricsPort;
use crate::private_folder::close_to_others;
use crate::process::Process;
use crate::{logging, open_files};

/// Hint for an intact folder of a newer version.
const TOO_OLD: &str = "start the release that wrote it, or a newer one";

/// Hint for a node that was removed from its quorum.
const NOT_NEEDED: &str = "this node is no longer needed: stop it, remove its bootstrap_file, and then its data_dir";

#[expect(missing_docs, reason = "clap would show them in the help")]
#[derive(Args)]
#[command(after_long_help = config::example())]
pub struct Arguments {
    /// Configuration file, in TOML. `--help` shows an example. Variables such as TENURE__METRICS__LISTEN replace its keys.
    #[arg(long, value_name = "FILE", default_value = "/etc/tenure/log.toml")]
    config: PathBuf,
    #[command(flatten)]
    die_with_parent: DieWithParent,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    arguments.die_with_parent.apply()?;
    let config = Config::read(&arguments.config)?;
    logging::start(config.log_format)?;
    open_files::raise_limit();
    // One thread, and more only for several groups. A log node mostly waits for its peers and its disk, which has its own thread.
    let runtime = runtime::start()?;
    let (member, process) = (
        config.member(),
        Process::new(&config.data_dir, &arguments.config, Config::read),
    );
    let auto_join = AutoJoinFolder::of(&config)?;
    let serve = async |node, credentials| run_node(config, auto_join, node, credentials, &process).await;
    let outcome = runtime::serve(&runtime, pin!(member.run(&process, serve)));
    // A blocked read of the disk must not delay the shutdown.
    runtime.shutdown_background();
    outcome
}

/// Opens the files and ports of the node, and runs it.
async fn run_node(
    config: Config,
    auto_join: Option<AutoJoinFolder>,
    node: NodeId,
    credentials: Credentials,
    process: &Process,
) -> Result<(), Failure> {
    let mut stop = StopSignals::listen()?;
    let mut second_stop = StopSignals::listen()?;
    let format = config.format();
    let metrics_port = MetricsPort::open(
        config.metrics.as_ref(),
        "log",
        &format!("log-{}", node.get()),
        &credentials,
    )?;
    let dial = Reroute(config.dial);
    let transport = Transport::new(Arc::new(dial), Some(credentials.clone()), Timeouts::BETWEEN_NODES);
    let (auto_join, bootstrap_file) = match auto_join {
        Some(folder) => {
            let auto_join = AutoJoin {
                node,
                address: folder.address.clone(),
                credentials,
                transport: transport.clone(),
            };
            folder.check_is_alone(&auto_join).await?;
            (Some(auto_join), folder.bootstrap_file(node)?)
        }
        None => (None, config.bootstrap_file),
    };
    let bootstrap = bootstrap_file.as_deref().map(read_bootstrap).transpose()?.flatten();
    let mut join = config.join_file.as_deref().map(read_invitation).transpose()?.flatten();
    close_to_others(&config.data_dir)?;
    let disk = StdDisk::open(&config.data_dir).map_err(refused_folder)?;
    if let Some(auto_join) = &auto_join
        && node != AutoJoin::FIRST
        && matches!(Identity::read(&disk), Ok(None))
    {
        tokio::select! {
            view = Box::pin(auto_join.find_quorum()) => {
                join = Some(Invitation::from(&view).into_join(random_incarnation(&mut rand::rng())));
            }
            () = stop.next() => return Ok(()),
        }
    }

    let threads = GroupThreads::start(groups_of(&disk, bootstrap.as_ref(), join.as_ref()))
        .context("could not start the threads of log groups")
        .or_hint(DEFECT)?;
    let mut options = NodeOptions::new(node);
    options.runtimes = threads.runtimes();
    options.bootstrap = bootstrap;
    options.join = join;
    options.format = format;
    options.registry = metrics_port.registry().clone();
    options.zone = config.zone;
    options.metrics = config.metrics.map(|metrics| metrics.listen);
    options.profile = match config.profile {
        config::Profile::Fast => Profile::Fast,
        config::Profile::Conservative => Profile::Conservative,
    };
    if let Some(cap_bytes) = config.disk.cap_bytes {
        options.disk_cap_bytes = cap_bytes.get();
    }
    if let Some(floor_bytes) = config.disk.snapshot_floor_bytes {
        options.snapshot_floor_bytes = floor_bytes.get();
    }
    if let Some(tail_bytes) = config.disk.journal_tail_bytes {
        options.journal_tail_bytes = tail_bytes.get();
    }
    if let Some(segment_bytes) = config.disk.segment_bytes {
        options.wal.segment_bytes = segment_bytes.get();
    }
    let drive = drive_by_thread(Scheduling::default(), Box::new(exit_after_disk_error));
    info!(%node, data_dir = %config.data_dir.display(), "starting");
    let starting = LogNode::start(options, Arc::new(disk), Arc::new(MachineClock), transport, drive);
    let log_node = tokio::select! {
        started = starting => started.map_err(not_started)?,
        () = stop.next() => return Ok(()),
    };

    // Bound only now, so that clients are refused while the node still reads its journal, instead of waiting in a queue.
    let port = TcpListener::bind(config.listen)
        .await
        .with_context(|| format!("could not listen on {}", config.listen))
        .or_hint("configure another address as listen, or stop the process that uses it")?;
    let (readiness, standing) = (log_node.readiness(), log_node.readiness());
    metrics_port.set_problem(Arc::new(move || readiness.problem()));
    let become_voter = async {
        match &auto_join {
            Some(auto_join) => auto_join.become_voter(&standing).await,
            None => std::future::pending().await,
        }
    };
    let serving = || {
        info!(%node, listen = %config.listen, "serving");
        metrics_port.ready();
        process.ready();
    };
    let stopped = async {
        stop.next().await;
        metrics_port.stopping();
        info!(%node, "stopping");
    };
    tokio::select! {
        served = log_node.serve(port, serving, stopped) => served.map_err(not_serving)?,
        never = Box::pin(become_voter) => match never {},
        () = async { second_stop.next().await; second_stop.next().await } => {
            let error = anyhow!("stopped by a second signal before it had stopped cleanly");
            return Err(Failure::new(error, "no data is lost: the next start recovers as after a crash"));
        }
    }
    metrics_port.close().await;
    info!(%node, "stopped");
    Ok(())
}

/// Ends the process after an error of the disk. Called on the thread of the write-ahead log.
pub fn exit_after_disk_error(cause: WalError) {
    let cause = anyhow::Error::new(cause);
    error!(error = format!("{cause:#}"), "the disk failed, ending");
    let hint = "check the disk and the system log; if the disk is healthy, start the node again: it recovers";
    let failure = Failure::new(cause.context("the disk failed"), hint);
    let _ = write!(io::stderr(), "{failure}");
    std::process::exit(1);
}

/// Returns the number of log groups that the node will have.
fn groups_of(disk: &StdDisk, bootstrap: Option<&Bootstrap>, join: Option<&Join>) -> u32 {
    // An invalid folder is reported when the node starts.
    let identity = Identity::read(disk).ok().flatten();
    let known = identity.map(|identity| identity.groups);
    let begins = bootstrap.map(|bootstrap| bootstrap.groups);
    known.or(begins).or(join.map(|join| join.groups)).unwrap_or(1)
}

/// Reads the bootstrap file, if it exists. A folder with an identity does not need it; without both, the node does not start.
fn read_bootstrap(path: &Path) -> Result<Option<Bootstrap>, Failure> {
    if path.try_exists().is_ok_and(|exists| !exists) {
        info!(path = %path.display(), "no bootstrap file, relying on the data folder");
        return Ok(None);
    }
    bootstrap_file::read(path).map(Some)
}

/// Reads the join file, if it exists, like [`read_bootstrap`]. The incarnation is random, and used only for a new folder.
fn read_invitation(path: &Path) -> Result<Option<Join>, Failure> {
    if path.try_exists().is_ok_and(|exists| !exists) {
        info!(path = %path.display(), "no join file, relying on the data folder");
        return Ok(None);
    }
    let incarnation = random_incarnation(&mut rand::rng());
    join_file::read(path).map(|invitation| Some(invitation.into_join(incarnation)))
}

/// Converts an error of opening the data folder.
pub fn refused_folder(error: OpenFolderError) -> Failure {
    let hint = match &error {
        OpenFolderError::InUse { .. } => "stop the other process, or configure a different data_dir for each node",
        OpenFolderError::Io { .. } => "mount its disk; for a new node, create the folder with mkdir -m 700",
    };
    Failure::new(error, hint)
}

/// Converts an error of starting a node or opening its journal.
pub fn not_started(error: StartError) -> Failure {
    let hint = match &error {
        StartError::NoIdentity => {
            "set bootstrap_file to the file of this quorum; if this node has run before, its disk is lost: see tenure log replace"
        }
        StartError::NotAMember { .. } => "check node, and that bootstrap_file belongs to this quorum",
        StartError::OtherNode { .. } => "check node and data_dir: one of them belongs to another node",
        StartError::OtherQuorum => "check data_dir and bootstrap_file: one of them belongs to another quorum",
        StartError::Identity(IdentityError::Version { .. }) | StartError::Wal(WalError::Version { .. }) => TOO_OLD,
        StartError::Restore { source, .. } if source.kind() == io::ErrorKind::Unsupported => TOO_OLD,
        StartError::Identity(_) | StartError::Wal(_) | StartError::Restore { .. } => {
            "do not change the folder; check its disk; if the error persists, replace the voter: see tenure log replace"
        }
        StartError::Removed { .. } => return Failure::new(error, NOT_NEEDED).with_exit(Exit::Removed),
        StartError::Folder(_) => "check that this user may read and write the data_dir, and its disk",
        StartError::Thread(_) => "check the limits for threads and files of this user: ulimit -u -n",
        StartError::Panicked(_) | StartError::Group { .. } | StartError::Metrics(_) => DEFECT,
    };
    Failure::new(error, hint)
}

fn not_serving(error: ServeError) -> Failure {
    let hint = match &error {
        ServeError::JoinRefused(JoinRefused::TooLate) => {
            "if the quorum has been started before, mount the disks of its nodes, and stop those that were replaced; if not, check that \
             the clock is right, or create a new file with tenure log bootstrap and empty the data_dir of each member"
        }
        ServeError::JoinRefused(JoinRefused::Begun { .. } | JoinRefused::OtherIncarnation { .. }) => {
            "if the disk of this node was lost, replace the voter: see tenure log replace; otherwise check data_dir"
        }
        ServeError::Removed { .. } => return Failure::new(error, NOT_NEEDED).with_exit(Exit::Removed),
        ServeError::Port(_) => "see the log of this node",
        ServeError::Folder(_) => "check that this user may read and write the data_dir, and its disk",
        ServeError::GroupStopped => "see the log lines above for the reason; the other nodes continue",
    };
    Failure::new(error, hint)
}

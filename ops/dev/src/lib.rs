//! `tenure dev`: the whole platform on one machine, with the same processes as in production.
//! When the line `ready` is printed, every process serves, and `dev.json` says how to connect. If a process dies or a
//! shard gets another primary, that is reported, and the other processes keep running. SIGINT, SIGTERM and SIGHUP stop
//! all processes in bounded time, a second signal at once. No process outlives this one. With a folder that was used
//! before, its clusters come back. `tenure_devcluster` starts the processes, and the client of `tenure_cli` creates the
//! first cluster.

mod cluster;
mod contract;
pub mod demo;
mod folder;
mod greeting;
mod observe;
mod platform;
mod primaries;
mod programs;
mod saved_settings;
mod supervisor;

use std::convert::Infallible;
use std::future;
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use tenure_devcluster::Ports;
use tenure_program::failure::{Failure, OrHint};
use tenure_program::parent::DieWithParent;
use tenure_program::ready_line;
use tenure_program::runtime;
use tenure_program::stop_signals::StopSignals;
use tokio::time::timeout;

use self::folder::Folder;
use self::observe::{Observers, Programs};
use self::platform::Platform;
use self::primaries::StatusQuery;
use self::saved_settings::{Flags, SavedSettings};
use self::supervisor::Supervisor;

/// Maximum time that `ready` waits for the log to report the primaries.
const FIRST_QUERY_TIMEOUT: Duration = Duration::from_secs(1);

#[expect(missing_docs, reason = "clap would show them in the help")]
#[derive(Args)]
pub struct Arguments {
    /// Folder for all data. A later start with the same folder finds the clusters again. Default: a temporary folder,
    /// which is removed at the end.
    #[arg(long, value_name = "FOLDER")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    flags: Flags,
    /// Restart processes that die. By default, their death is only reported.
    #[arg(long)]
    respawn: bool,
    /// Also start Prometheus with all alerts, and Grafana with all dashboards if it is installed.
    #[arg(long)]
    observe: bool,
    #[command(flatten)]
    die_with_parent: DieWithParent,
}

/// Runs `tenure dev` until a signal stops it.
pub fn run(arguments: &Arguments) -> Result<(), Failure> {
    arguments.die_with_parent.apply()?;
    let folder = Folder::open(arguments.data_dir.as_deref())?;
    let runtime = runtime::start()?;
    runtime.block_on(run_platform(&folder, arguments))
}

async fn run_platform(folder: &Folder, arguments: &Arguments) -> Result<(), Failure> {
    let mut stop = StopSignals::listen()?;
    let programs = arguments.observe.then(Programs::find).transpose()?;
    let starting = async {
        let saved = load_or_create(folder, &arguments.flags).await?;
        let mut platform = Platform::start(folder, &saved, Ports::From).await?;
        let query = StatusQuery::new(&platform, &saved)?;
        // After a failover, the primaries in the layout are out of date, and so would the first dev.json be. If the log
        // does not respond in time, dev.json is updated later.
        if let Ok(reported) = timeout(FIRST_QUERY_TIMEOUT, query.clone().owners(&platform.layout)).await {
            platform.primaries.update(&platform.layout, &reported);
        }
        let observers = match programs {
            Some(programs) => Some(programs.start(folder, &saved.shape, &platform).await?),
            None => None,
        };
        Ok((saved, platform, query, observers))
    };
    let (saved, platform, query, observers) = tokio::select! {
        started = starting => started?,
        // Dropping the platform kills its processes. No client depends on them yet.
        () = stop.next() => return Ok(()),
    };
    contract::write(folder, &saved, &platform)
        .or_hint("check the disk and the permissions of the --data-dir folder")?;
    // stdout may be closed. Scripts read dev.json.
    let observed = observers.as_ref().map_or("", |observers| &observers.text);
    let greeting = greeting::text(folder, &saved, &platform) + observed;
    let _ = io::stdout().write_all(greeting.as_bytes());
    ready_line::print();

    let mut supervisor = Supervisor::new(platform, query, arguments.respawn);
    tokio::select! {
        () = stop.next() => {}
        never = supervisor.watch(folder, &saved) => match never {},
        never = watch_observers(observers.as_ref()) => match never {},
    }
    say("stopping");
    let platform = supervisor.into_platform();
    tokio::select! {
        () = async {
            if let Some(observers) = &observers {
                observers.stop().await;
            }
            platform.stop().await;
        } => {}
        () = stop.next() => {
            let error = anyhow!("stopped by a second signal before all processes had stopped cleanly");
            return Err(Failure::new(error, "no data is lost: the next start recovers as after a crash"));
        }
    }
    contract::write(folder, &saved, &platform).or_hint("all processes have stopped, but dev.json still lists them")
}

async fn watch_observers(observers: Option<&Observers>) -> Infallible {
    match observers {
        Some(observers) => observers.watch().await,
        None => future::pending().await,
    }
}

/// Returns the saved settings of the folder, or creates new ones. These are saved only if their ports are free, because
/// ports cannot be changed later.
async fn load_or_create(folder: &Folder, flags: &Flags) -> Result<SavedSettings, Failure> {
    if let Some(saved) = SavedSettings::load(folder, flags)? {
        return Ok(saved);
    }
    let saved = SavedSettings::new(flags)?;
    platform::check_ports(&saved.shape).await?;
    saved.write(folder)?;
    Ok(saved)
}

/// Prints a message to stderr. stdout is for the output of the command.
fn say(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

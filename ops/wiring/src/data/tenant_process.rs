//! `tenure tenant-process`: runs the replicas of one tenant. Data nodes run it; it is not meant for people.
//! Also starts it, and the compilers of its scripts. It gets no configuration, no credentials and no environment, only a socket to its node.

use std::num::NonZeroUsize;
use std::os::unix::net::UnixStream;
use std::process::{self, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::{env, io};

use anyhow::{Context, anyhow};
use clap::Args;
use tenure_engine::ImageOptions;
use tenure_engine::rdb::Subset;
use tenure_plugin_host::PluginHost;
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_program::parent::DieWithParent;
use tenure_server::{Child, Launcher, Program};
use tenure_snapshots::{LoadError, Loaded, Manifest};
use tenure_tenant::Parts;
use tenure_tenant::process::{Reading, Snapshot, SnapshotsError, TooLarge};

use crate::children::{self, Children, Watched};
use crate::logging::{self, FILTER_VARIABLE, LogFormat};

#[derive(Args)]
pub struct Arguments {
    /// Log as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    parent: DieWithParent,
}

/// Starter of the children of a data node.
pub(super) struct Processes {
    pub(super) children: Children,
    pub(super) log_format: LogFormat,
    pub(super) workers: NonZeroUsize,
}

struct Running {
    child: Mutex<process::Child>,
    watched: Arc<Watched>,
}

impl Launcher for Processes {
    fn launch(&self, program: Program, socket: UnixStream) -> io::Result<Arc<dyn Child>> {
        let (mut command, label) = match program {
            Program::Tenant => {
                let mut command = children::command(&["tenant-process"], socket);
                command.args((self.log_format == LogFormat::Json).then_some("--json"));
                let kept = [FILTER_VARIABLE, "RUST_BACKTRACE"].map(|name| Some((name, env::var_os(name)?)));
                command.envs(kept.into_iter().flatten()).stderr(Stdio::inherit());
                // Each arena of jemalloc costs an idle tenant memory and a thread. Only workers allocate much.
                command.env("_RJEM_MALLOC_CONF", format!("narenas:{}", self.workers));
                (command, "worker")
            }
            Program::Compiler { memory_bytes } => (
                children::command(&["script-compiler", &memory_bytes.to_string()], socket),
                "compiler",
            ),
        };
        let child = command.spawn()?;
        let watched = self.children.watch(child.id(), label);
        let child = Mutex::new(child);
        Ok(Arc::new(Running { child, watched }))
    }
}

impl Child for Running {
    fn memory_bytes(&self) -> u64 {
        self.watched.memory_bytes()
    }

    fn end(&self) -> io::Result<ExitStatus> {
        let mut child = self.child.lock().unwrap_or_else(PoisonError::into_inner);
        child.kill()?;
        child.wait()
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    arguments.parent.apply()?;
    logging::start(if arguments.json {
        LogFormat::Json
    } else {
        LogFormat::Text
    })?;
    let parts = Parts {
        clock: Arc::new(MachineClock),
        read_snapshot: Some(Arc::new(read_snapshot)),
        compiler: None,
        plugin_host: Arc::new(plugin_host),
    };
    let served = children::begin("tenure-tenant").map_err(Into::into);
    let served = served.and_then(|socket| tenure_tenant::run(socket, parts));
    served.context("could not serve the data node").or_hint(DEFECT)
}

fn read_snapshot(
    socket: UnixStream,
    subset: &Subset,
    options: ImageOptions,
    on_progress: &dyn Fn(Reading),
) -> Result<Option<Snapshot>, SnapshotsError> {
    let tell = |manifest: &Manifest, read_bytes| {
        on_progress(Reading {
            bytes: manifest.bytes,
            read_bytes,
            appended_bytes: manifest.appended_bytes,
        });
    };
    let loaded = match tenure_snapshots::load_newest(socket, subset, options, &tell) {
        Err(LoadError::TooLarge) => return Err(TooLarge.into()),
        loaded => loaded?,
    };
    Ok(loaded.map(|Loaded { manifest, image }| Snapshot {
        tenant: manifest.tenant,
        cluster: manifest.cluster,
        shard: manifest.shard,
        engine_version: manifest.engine_version,
        image,
        lsn: manifest.lsn,
        chain: manifest.chain,
        written_at: manifest.written_at,
    }))
}

/// Starts the runtime for the plugins of one tenant.
fn plugin_host() -> Result<Arc<dyn tenure_plugin_abi::Compiler>, String> {
    match PluginHost::new(tenure_plugin_host::Options::default()) {
        Ok(host) => Ok(Arc::new(host)),
        Err(error) => Err(format!(
            "{:#}; check the limit for address space: ulimit -v",
            anyhow!(error)
        )),
    }
}

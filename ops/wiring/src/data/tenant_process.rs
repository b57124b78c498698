//! `tenure tenant-process`: runs the replicas of one tenant. Data nodes run it; it is not meant for people.
//! It gets no configuration, no credentials and no environment, only a socket to its node. It is in its [sandbox] before it hears of its tenant.

use std::os::unix::net::UnixStream;
use std::sync::Arc;

use anyhow::{Context, anyhow};
use clap::Args;
use tenure_engine::ImageOptions;
use tenure_engine::rdb::Subset;
use tenure_plugin_host::PluginHost;
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_program::parent::DieWithParent;
use tenure_snapshots::{LoadError, Loaded, Manifest};
use tenure_tenant::Parts;
use tenure_tenant::process::{Reading, Snapshot, SnapshotsError, TooLarge};

use crate::logging::{self, LogFormat};
use crate::{children, sandbox};

#[derive(Args)]
pub struct Arguments {
    /// Log as JSON.
    #[arg(long)]
    json: bool,
    /// Socket of a test, which takes the process over.
    #[cfg(debug_assertions)]
    #[arg(long)]
    mischief: Option<String>,
    #[command(flatten)]
    parent: DieWithParent,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    arguments.parent.apply()?;
    logging::start(if arguments.json {
        LogFormat::Json
    } else {
        LogFormat::Text
    })?;
    #[cfg(debug_assertions)]
    let test = (arguments.mischief.as_ref().map(UnixStream::connect).transpose())
        .or_hint(DEFECT)?
        .map(Arc::new);
    let confine = move || {
        sandbox::enter(sandbox::NewThreads::Allowed, || Ok(()))?;
        #[cfg(debug_assertions)]
        test.clone().map(super::mischief::start).transpose()?;
        Ok(())
    };
    let parts = Parts {
        clock: Arc::new(MachineClock),
        read_snapshot: Some(Arc::new(read_snapshot)),
        compiler: None,
        plugin_host: Arc::new(plugin_host),
        confine: Some(Arc::new(confine)),
    };
    let served = children::begin("tenure-tenant").map_err(Into::into);
    let served = served.and_then(|socket| tenure_tenant::run(socket, parts));
    served.context("could not serve the data node").or_hint(DEFECT)
}

fn read_snapshot(
    socket: &UnixStream,
    subset: &Subset,
    options: ImageOptions,
    on_progress: &dyn Fn(Reading),
) -> Result<Option<Snapshot>, SnapshotsError> {
    let tell = |manifest: &Manifest, read_bytes| {
        on_progress(Reading {
            bytes: manifest.bytes,
            read_bytes,
            appended_bytes: manifest.appended_bytes,
            memory_bytes: manifest.memory_bytes,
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

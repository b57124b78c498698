//! `tenure plugin-check`: checks one module in a process of its own. The control plane runs it; it is not meant for
//! people.
//! Limits are set before the module is read. So whatever the module makes the compiler do, only this process is
//! affected, and the compiled code is discarded with it. Prints an [`Outcome`] as one line of JSON to stdout.

use std::fs::File;
use std::io::{self, Read, Write};
use std::num::NonZeroU32;
use std::os::unix::fs::FileExt;

use anyhow::Context;
use clap::Args;
use rustix::process::{Resource, Signal, set_parent_process_death_signal};
use serde::{Deserialize, Serialize};
use tenure_plugin_abi::MODULE_BYTES_MAX;
use tenure_plugin_host::{Options, PluginHost};
use tenure_program::failure::{DEFECT, Failure, OrHint};

use crate::cgroups::field;
use crate::confine::confine;

/// Maximum growth of the resident memory by a check. Each data node needs as much while it compiles the module in its own process. A plugin
/// in Go of 3.5 MiB needs 95 MiB.
const COMPILING_BYTES_MAX: u64 = 160 << 20;

#[derive(Args)]
pub struct Arguments {
    /// Maximum size of the address space of this process.
    #[arg(long, value_name = "BYTES")]
    memory_bytes: u64,
    /// Maximum processor time of this process.
    #[arg(long, value_name = "SECONDS")]
    cpu_seconds: u64,
    /// Maximum growth of the resident memory of this process.
    #[arg(long, value_name = "BYTES", default_value_t = COMPILING_BYTES_MAX)]
    compiling_bytes: u64,
}

/// Result of a check.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Outcome {
    /// Manifest of a valid module. The reader must validate it again, because a module could have taken over this process.
    Manifest(serde_json::Value),
    /// Reason why the module is not valid, for its author.
    Unfit(String),
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let status = File::open("/proc/self/status").ok();
    let peak_resident_bytes = || status.as_ref().and_then(peak_resident_bytes).unwrap_or(0);
    // Starts a thread, which the sandbox would deny.
    let options = Options {
        instances_max: NonZeroU32::MIN,
    };
    let host = PluginHost::new(options).or_hint(DEFECT)?;
    limit_resources(arguments)
        .context("could not limit this process")
        .or_hint(DEFECT)?;
    let mut module = Vec::new();
    // One extra byte shows that the module is too large.
    let bytes_max = u64::try_from(MODULE_BYTES_MAX).unwrap_or(u64::MAX).saturating_add(1);
    let read = io::stdin().lock().take(bytes_max).read_to_end(&mut module);
    read.context("could not read the module").or_hint(DEFECT)?;
    let before = peak_resident_bytes();
    let outcome = match host.check(&module) {
        Ok(_) if peak_resident_bytes().saturating_sub(before) > arguments.compiling_bytes => Outcome::Unfit(format!(
            "the module took more than {} MiB of memory to compile: make its largest functions smaller",
            arguments.compiling_bytes >> 20
        )),
        Ok(manifest) => {
            let manifest = serde_json::to_value(&manifest);
            Outcome::Manifest(manifest.context("could not write the manifest").or_hint(DEFECT)?)
        }
        Err(unfit) => Outcome::Unfit(unfit.to_string()),
    };
    let line = serde_json::to_string(&outcome)
        .context("could not write the outcome")
        .or_hint(DEFECT)?;
    let written = writeln!(io::stdout().lock(), "{line}");
    written.context("could not write to stdout").or_hint(DEFECT)
}

/// Returns the most memory that this process has used so far, from its file `status`.
fn peak_resident_bytes(status: &File) -> Option<u64> {
    let mut text = [0; 16 << 10];
    let length = status.read_at(&mut text, 0).ok()?;
    Some(field(&String::from_utf8_lossy(&text[..length]), "VmHWM:")? << 10)
}

/// Limits the resources of this process. The limits cannot be raised again.
fn limit_resources(arguments: &Arguments) -> io::Result<()> {
    // The name for `top` would be `exe`.
    let _ = std::fs::write("/proc/self/comm", "tenure-compiler");
    set_parent_process_death_signal(Some(Signal::KILL))?;
    confine(&[
        (Resource::Fsize, 0),
        (Resource::Nofile, 0),
        (Resource::As, arguments.memory_bytes),
        (Resource::Cpu, arguments.cpu_seconds),
    ])
}

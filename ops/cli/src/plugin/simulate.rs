//! `tenure plugin simulate`

pub(crate) mod guest;

use std::fs;
use std::io::{IsTerminal, stderr};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use clap::Args;
use serde::Serialize;
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_simulator::{Format, Report, Row, Trace, TraceError, simulate};
use tenure_types::EvictionPolicy;

use self::guest::{Host, Plugin};
use crate::output::{Output, Table, say, size};

/// Default cache sizes, in percent of the size of all objects.
const PERCENTS: [u64; 7] = [1, 2, 5, 10, 20, 40, 60];

#[derive(Args)]
pub struct Arguments {
    /// Eviction policy, such as allkeys-s3fifo, or an eviction plugin: its folder, .wasm or .wat. It is marked in the table and the plot.
    #[arg(value_name = "POLICY")]
    policy: String,
    /// Trace of requests: lines of time,object,size, or another format. A .zst file is decompressed; - reads standard input.
    #[arg(long, value_name = "FILE")]
    trace: PathBuf,
    /// Format of the trace: csv, oracle-general (libCacheSim), keys32 or keys64 (big-endian numbers). Default: detected from the file name.
    #[arg(long, value_parser = format)]
    format: Option<Format>,
    /// Size of a cache, such as 256MiB. Can be repeated. Default: 1 to 60 percent of the size of all objects.
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    memory: Vec<u64>,
    /// Use the sizes of objects in the trace, as publications do. By default, each object has the size that it would take in a cluster.
    #[arg(long)]
    traced_sizes: bool,
    /// SVG file for a plot of the misses.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Output format.
    #[arg(long, short, value_enum, default_value_t)]
    output: Output,
}

/// Report as JSON.
#[derive(Serialize)]
struct Document<'a> {
    requests: u64,
    objects: usize,
    #[serde(flatten)]
    misses: Misses<'a>,
}

/// Misses of a report as JSON.
#[derive(Serialize)]
pub(crate) struct Misses<'a> {
    memory_bytes: &'a [u64],
    policies: Vec<PolicyMisses<'a>>,
}

#[derive(Serialize)]
struct PolicyMisses<'a> {
    policy: &'a str,
    /// Number of misses for each size in `memory_bytes`.
    misses: &'a [u64],
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let plugin = match is_plugin(&arguments.policy) {
        true => Some(Host::new()?.load(Path::new(&arguments.policy))?),
        false => None,
    };
    let name = match &plugin {
        Some(plugin) => plugin.name(),
        None => built_in(&arguments.policy)?.name(),
    };
    let trace = Trace::read(&arguments.trace, arguments.format).map_err(|error| {
        let hint = match &error {
            TraceError::UnknownFormat { .. } => "set --format to one of csv, oracle-general, keys32 or keys64",
            TraceError::Unreadable { .. } => "check the path, and that the file is complete",
            TraceError::BadLine { .. } | TraceError::CutOff | TraceError::Empty | TraceError::TooManyObjects => {
                "check the format: --format csv, oracle-general, keys32 or keys64"
            }
        };
        Failure::usage(error, hint)
    })?;
    let trace = if arguments.traced_sizes { trace } else { trace.stored() };
    let memory = memory(&arguments.memory, trace.footprint_bytes());
    let guest = plugin.as_ref().map(|plugin| plugin.policy(plugin.name(), false));
    let report = simulate(&trace, &memory, guest, progress);
    if let Some(path) = &arguments.svg {
        let file = arguments
            .trace
            .file_name()
            .filter(|name| *name != "-")
            .map(|name| name.to_string_lossy());
        write_plot(path, &report, file.as_deref().unwrap_or("standard input"), name)?;
    }
    let document = Document {
        requests: report.requests,
        objects: trace.sizes.len(),
        misses: Misses::of(&report),
    };
    arguments.output.show(&document, || text(&report, &trace, name))?;
    plugin.as_ref().map_or(Ok(()), Plugin::check_faults)
}

/// Writes the plot of a report to an SVG file, with a thicker line for the marked policy.
pub(crate) fn write_plot(path: &Path, report: &Report, subject: &str, marked: &str) -> Result<(), Failure> {
    let svg = report.svg(subject, marked).map_err(|error| anyhow!(error));
    let svg = svg.context("could not draw the plot").or_hint(DEFECT)?;
    fs::write(path, svg)
        .with_context(|| format!("could not write {}", path.display()))
        .or_hint("check the folder and its permissions")
}

/// Returns the cache sizes in ascending order, without duplicates.
fn memory(named: &[u64], footprint_bytes: u64) -> Vec<u64> {
    let mut memory = if named.is_empty() {
        PERCENTS
            .map(|percent| (footprint_bytes / 100 * percent).max(1))
            .to_vec()
    } else {
        named.to_vec()
    };
    memory.sort_unstable();
    memory.dedup();
    memory
}

/// Prints the progress to stderr.
pub(crate) fn progress(done: usize, all: usize) {
    if stderr().is_terminal() {
        let end = if done == all { "\r\x1b[K" } else { "" };
        eprint!("\r{done} of {all} simulations{end}");
    } else if done * 4 / all > (done - 1) * 4 / all {
        say(&format!("{done} of {all} simulations"));
    }
}

impl<'a> Misses<'a> {
    pub(crate) fn of(report: &'a Report) -> Self {
        let policy = |row: &'a Row| PolicyMisses {
            policy: &row.policy,
            misses: &row.misses,
        };
        Self {
            memory_bytes: &report.cache_bytes,
            policies: report.rows.iter().map(policy).collect(),
        }
    }
}

fn text(report: &Report, trace: &Trace, marked: &str) -> String {
    format!(
        "{} requests for {} objects with a total size of {}\n\n{}",
        report.requests,
        trace.sizes.len(),
        size::text(trace.footprint_bytes()),
        table(report, marked, None),
    )
}

/// Formats the misses in percent, with a column for each cache size. A policy and a size can be marked.
pub(crate) fn table(report: &Report, marked: &str, marked_bytes: Option<u64>) -> Table {
    let mut head = vec!["MISSES IN %".to_owned()];
    for bytes in &report.cache_bytes {
        let mark = if Some(*bytes) == marked_bytes { "*" } else { "" };
        head.push(format!("{}{mark}", size::text(*bytes)));
    }
    let mut table = Table::bare();
    table.push(&head);
    for row in &report.rows {
        let mark = if row.policy == marked { "* " } else { "  " };
        let mut cells = vec![format!("{mark}{}", row.policy)];
        cells.extend(report.miss_percents(row).iter().map(|percent| format!("{percent:.2}")));
        table.push(&cells);
    }
    table
}

fn built_in(text: &str) -> Result<EvictionPolicy, Failure> {
    let hint = "use a policy that evicts any key, such as allkeys-lru, or the file of a plugin";
    let policy: EvictionPolicy = text.parse().map_err(|error| Failure::usage(error, hint))?;
    if policy == EvictionPolicy::NoEviction {
        return Err(Failure::usage(anyhow!("noeviction evicts nothing"), hint));
    }
    if policy.is_volatile() {
        return Err(Failure::usage(
            anyhow!("{policy} needs expiries, which traces don't have"),
            hint,
        ));
    }
    Ok(policy)
}

fn is_plugin(policy: &str) -> bool {
    [".wasm", ".wat"].iter().any(|end| policy.ends_with(end)) || Path::new(policy).is_dir()
}

fn format(text: &str) -> Result<Format, String> {
    let found = Format::ALL.into_iter().find(|(name, _)| *name == text);
    let names = Format::ALL.map(|(name, _)| name).join(", ");
    found
        .map(|(_, format)| format)
        .ok_or_else(|| format!("unknown format {text:?}: expected one of {names}"))
}

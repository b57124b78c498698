//! `tenure cluster advise`: samples the accesses to a cluster, and simulates other policies and sizes on this machine.
//! Changes nothing in the cluster. Everything that can be checked is checked before the sample begins.

mod collect;
mod conclusion;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, anyhow};
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::{Args, value_parser};
use serde::Serialize;
use tenure_admin::{Cluster, ClusterState, calls};
use tenure_control_model::PluginVersion;
use tenure_program::failure::{DEFECT, Exit, Failure, OrHint};
use tenure_simulator::{Advice, Policy, Question, Sample};

use self::collect::collect;
use self::conclusion::{Subject, conclusion, summary};
use super::connection::{Login, LoginArguments};
use crate::api_client::{ApiArguments, ApiClient, TenantArgument};
use crate::output::{say, size};
use crate::plugin::simulate::guest::{Host, Plugin};
use crate::plugin::simulate::{Misses, progress, table, write_plot};
use crate::times;

/// Start of the name of a row with a plugin that was given by its path.
const LOCAL: &str = "local:";

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "NAME")]
    name: String,
    /// Duration of the sample, such as 90s or 2h. Ctrl-C ends it earlier, and shows the result.
    #[arg(long = "for", value_name = "DURATION", default_value = "10m", value_parser = times::duration)]
    duration: Duration,
    /// Memory of a shard to compare with, such as 512MiB. Can be repeated. Default: a tenth to four times the present memory.
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    memory: Vec<u64>,
    /// Eviction plugin to compare besides those that the tenant has pushed: its folder, .wasm or .wat. Can be repeated.
    #[arg(long = "plugin", value_name = "PATH")]
    plugins: Vec<PathBuf>,
    /// Leave out the plugins that the tenant has pushed, except the cluster's own.
    #[arg(long)]
    no_pushed_plugins: bool,
    /// Maximum number of accesses to keep. More are more exact, and take longer to simulate.
    #[arg(long, value_name = "NUMBER", default_value = "2000000", value_parser = value_parser!(u32).range(10_000..=100_000_000))]
    accesses: u32,
    /// SVG file for a plot of the misses.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    #[command(flatten)]
    login: LoginArguments,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

/// Advice as JSON.
#[derive(Serialize)]
struct Document<'a> {
    seconds: u64,
    reads: u64,
    measured_misses: u64,
    sampled_keys: usize,
    /// Number of keys that each sampled key stands for.
    one_in: u64,
    present: Settings<'a>,
    advised: Settings<'a>,
    conclusion: &'a [String],
    #[serde(flatten)]
    misses: Misses<'a>,
}

#[derive(Serialize)]
struct Settings<'a> {
    policy: &'a str,
    memory_bytes: u64,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let cluster = client.send(calls::get_cluster(&tenant, &arguments.name))?;
    let login = Login::new(&cluster, &arguments.login, arguments.login.password()?)?;
    let plugins = plugins(&client, &cluster, arguments)?;
    if let Some(path) = &arguments.svg {
        let file = File::options().create(true).append(true).open(path);
        let file = file.with_context(|| format!("could not write {}", path.display()));
        file.or_hint("check the folder and its permissions")?;
    }
    let (samples, duration) = collect(&login, &cluster, arguments.duration, arguments.accesses)?;
    let has_changed = has_changed(&client, &cluster)?;
    let reads = samples.iter().map(Sample::reads).sum();
    if reads == 0 {
        let error = anyhow!("nothing was read from {} during the sample", cluster.name);
        let hint = "run this while the application uses the cluster; reads from replicas are not sampled";
        return Err(Failure::new(error, hint));
    }

    let spec = cluster.spec;
    let is_volatile = spec.eviction_policy.is_volatile();
    let guests = plugins.iter().map(|(name, plugin)| plugin.policy(name, is_volatile));
    let policies = Vec::from_iter(Policy::all_built_in(is_volatile).chain(guests));
    let attached = attached(&cluster).map(|(name, version)| policy_name(name, version));
    let attached = policies.iter().find(|policy| Some(policy.name) == attached.as_deref());
    let question = Question {
        memory_bytes: spec.memory_bytes,
        policy: attached.copied().unwrap_or(Policy::built_in(spec.eviction_policy)),
        other_policies: &policies,
        other_memory_bytes: &arguments.memory,
        has_worked: &|name| plugins.get(name).is_none_or(|plugin| plugin.check_faults().is_ok()),
    };
    let advice = Advice::of(&samples, &question, progress);
    let subject = Subject {
        cluster: &cluster.name,
        duration,
        reads,
        has_changed,
        evicts: question.policy.evicts(),
    };
    let mut conclusion = conclusion(&advice, &subject);
    let faults = plugins.values().filter_map(|plugin| plugin.check_faults().err());
    conclusion.extend(faults.map(|fault| format!("Not advised: {}.", fault.message())));

    let report = &advice.report;
    let settings = |row: usize, memory_bytes| Settings {
        policy: &report.rows[row].policy,
        memory_bytes,
    };
    let document = Document {
        seconds: duration.as_secs(),
        reads: report.requests,
        measured_misses: advice.measured_misses,
        sampled_keys: advice.keys,
        one_in: advice.weight,
        present: settings(0, spec.memory_bytes),
        advised: settings(advice.row, advice.enough_memory_bytes.unwrap_or(spec.memory_bytes)),
        conclusion: &conclusion,
        misses: Misses::of(report),
    };
    client.output.show(&document, || {
        let table = table(report, question.policy.name, Some(spec.memory_bytes));
        let of_shards = if spec.shards > 1 {
            "; sizes are those of each shard"
        } else {
            ""
        };
        let (summary, conclusion) = (summary(&advice, &subject), conclusion.join("\n"));
        format!("{summary}\n\n{table}* present settings{of_shards}\n\n{conclusion}\n")
    })?;
    let svg = arguments.svg.as_deref();
    svg.map_or(Ok(()), |path| {
        write_plot(path, report, &cluster.name, question.policy.name)
    })
}

/// Whether the settings that are simulated have changed. Fails only if the cluster was deleted: an outage of the control plane must not
/// cost the sample.
fn has_changed(client: &ApiClient, before: &Cluster) -> Result<bool, Failure> {
    let now = match client.send(calls::get_cluster(&before.tenant, &before.name)) {
        Err(failure) if failure.exit() != Exit::NotFound => return Ok(false),
        found => found
            .ok()
            .filter(|now| now.id == before.id && now.state != ClusterState::Deleting),
    };
    let now = now.with_context(|| format!("{} was deleted during the sample", before.name));
    let now = now.or_hint("tenure cluster list shows the clusters")?;
    let [now, before] = [&now, before].map(|at| (at.spec.memory_bytes, at.spec.eviction_policy, attached(at)));
    Ok(now != before)
}

/// Compiles the attached eviction plugin, the newest version of each that the tenant has pushed, and those of `--plugin`. Returns them
/// by the names of their rows.
fn plugins(client: &ApiClient, cluster: &Cluster, arguments: &Arguments) -> Result<BTreeMap<String, Plugin>, Failure> {
    let mut pushed = client
        .all(usize::MAX, |page| calls::list_plugins(&cluster.tenant, None, page))?
        .items;
    pushed.retain(|plugin| plugin.evicts && !arguments.no_pushed_plugins);
    pushed.sort_by_key(|plugin| plugin.version.parse::<PluginVersion>().ok());
    let newest = BTreeMap::from_iter(
        pushed
            .iter()
            .map(|plugin| (plugin.name.as_str(), plugin.version.as_str())),
    );
    let (host, mut plugins) = (Host::new()?, BTreeMap::new());
    for (name, version) in attached(cluster).into_iter().chain(newest) {
        let module = match client.send(calls::get_plugin_module(&cluster.tenant, name, version)) {
            Err(failure) if failure.exit() == Exit::Auth && attached(cluster).is_some() => {
                return Err(
                    failure.with_note("the cluster's policy is a plugin, and its module is needed to simulate it")
                );
            }
            Err(failure) if failure.exit() == Exit::Auth => {
                say("the tenant's plugins are not compared: their modules need an API key with the role admin");
                break;
            }
            module => BASE64_STANDARD.decode(module?.base64),
        };
        let module = module.context("the module is not in Base64").or_hint(DEFECT)?;
        plugins.insert(policy_name(name, version), host.compile(&module)?);
    }
    for path in &arguments.plugins {
        let plugin = host.load(path)?;
        plugins.insert(format!("{LOCAL}{}", plugin.name()), plugin);
    }
    Ok(plugins)
}

/// Returns name and version of the cluster's eviction plugin.
fn attached(cluster: &Cluster) -> Option<(&str, &str)> {
    let plugin = cluster.plugins.iter().find(|plugin| plugin.evicts)?;
    Some((&plugin.name, &plugin.version))
}

/// Returns a plugin as `--eviction-policy` takes it.
fn policy_name(name: &str, version: &str) -> String {
    format!("plugin:{name}@{version}")
}

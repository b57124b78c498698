//! `tenure plugin`: commands and eviction policies that tenants add to their clusters.

pub(crate) mod attach;
mod build;
mod delete;
mod detach;
mod dev;
mod list;
mod logs;
mod module;
mod new;
mod push;
mod run;
mod sdk;
mod show;
pub(crate) mod simulate;
mod version;

use clap::Subcommand;
use tenure_admin::{ClusterChange, ClusterPlugin, calls};
use tenure_program::failure::Failure;
use tenure_program::printable::printable;

use crate::api_client::ApiClient;
use crate::operation::follow::{self, Waiting};
use crate::operation::say_how_to_wait;
use crate::output::{Table, say, word};

#[derive(Subcommand)]
pub enum Plugin {
    /// Create a project with a new plugin, as a starting point.
    New(new::Arguments),
    /// Build a project in Rust, C or Go, and write its module to plugin.wasm.
    Build(build::Arguments),
    /// Run a plugin on an empty shard of this machine, without a platform. The data is lost at the end.
    Run(run::Arguments),
    /// Build a project and attach it to a cluster at each change of its files, and show what it prints.
    Dev(dev::Arguments),
    /// Check a module, and store it as a version of a plugin.
    Push(push::Arguments),
    /// List the plugin versions of a tenant.
    List(list::Arguments),
    /// Show a plugin version: its commands, and the clusters that run it.
    Show(show::Arguments),
    /// Attach a plugin to a cluster, or change its version there.
    Attach(attach::Arguments),
    /// Show what the plugins of a cluster have printed, and why they have failed.
    Logs(logs::Arguments),
    /// Detach a plugin from a cluster. The data that it wrote stays.
    Detach(detach::Arguments),
    /// Delete a plugin version that no cluster runs.
    Delete(delete::Arguments),
    /// Replay a trace of requests against eviction policies, and show how many requests each misses.
    Simulate(simulate::Arguments),
}

impl Plugin {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::New(arguments) => new::run(&arguments),
            Self::Build(arguments) => build::run(&arguments),
            Self::Run(arguments) => run::run(&arguments),
            Self::Dev(arguments) => dev::run(&arguments),
            Self::Logs(arguments) => logs::run(&arguments),
            Self::Push(arguments) => push::run(&arguments),
            Self::List(arguments) => list::run(&arguments),
            Self::Show(arguments) => show::run(&arguments),
            Self::Attach(arguments) => attach::run(&arguments),
            Self::Detach(arguments) => detach::run(&arguments),
            Self::Delete(arguments) => delete::run(&arguments),
            Self::Simulate(arguments) => simulate::run(&arguments),
        }
    }
}

/// Shows the plugins of a cluster: at once, or with `--wait` when the operation has ended.
fn finish(client: &ApiClient, mut change: ClusterChange, waiting: &Waiting) -> Result<(), Failure> {
    let Some(operation) = change.operation.take() else {
        return client.output.show(&change, || text(&change));
    };
    if !waiting.wait {
        say_how_to_wait(&operation);
        change.operation = Some(operation);
        return client.output.show(&change, || text(&change));
    }
    let operation = follow::wait_for_end(client, operation, waiting.timeout.timeout)?;
    let outcome = follow::outcome(&operation);
    // An error of this request does not change the outcome of the operation.
    let (tenant, name) = (&change.cluster.tenant, &change.cluster.name);
    let is_current = match client.send(calls::get_cluster(tenant, name)) {
        Ok(cluster) => {
            change.cluster = cluster;
            true
        }
        Err(failure) => {
            say(&format!(
                "could not read the current state of {tenant}/{name}: {}",
                failure.message()
            ));
            false
        }
    };
    change.operation = Some(operation);
    let shown = client
        .output
        .show(&change, || if is_current { text(&change) } else { String::new() });
    outcome.and(shown)
}

fn text(change: &ClusterChange) -> String {
    let cluster = &change.cluster;
    let name = printable(&format!("{}/{}", cluster.tenant, cluster.name));
    if cluster.plugins.is_empty() {
        return format!("cluster {name} runs no plugins\n");
    }
    format!("cluster {name} runs:\n{}", table(&cluster.plugins))
}

/// Formats the plugins of a cluster, with their problems.
pub(super) fn table(plugins: &[ClusterPlugin]) -> String {
    let mut table = Table::new(&["PLUGIN", "VERSION", "STATE"]);
    let mut problems = Table::bare().indented();
    for plugin in plugins {
        table.push(&[plugin.name.as_str(), &plugin.version, &word(&plugin.state)]);
        for problem in &plugin.problems {
            let (kind, reason) = (word(&problem.kind), &problem.reason);
            problems.push(&[format!("{} on {}: {kind}: {reason}", plugin.name, problem.node)]);
        }
    }
    format!("{table}{problems}")
}

#[cfg(test)]
mod tests {
    use tenure_admin::{PluginProblem, PluginProblemKind, PluginState};

    use super::*;

    #[test]
    fn each_plugin_is_a_row_followed_by_the_problems() {
        let plugin = |name: &str, state, problems| ClusterPlugin {
            name: name.to_owned(),
            version: "1.0.0".to_owned(),
            sha256: "00".repeat(32),
            evicts: false,
            state,
            problems,
        };
        let problem = PluginProblem {
            node: "data-2".to_owned(),
            kind: PluginProblemKind::Quarantined,
            reason: "it trapped\x1b[2J".to_owned(),
        };
        let plugins = [
            plugin("counter", PluginState::Active, Vec::new()),
            plugin("ratelimit", PluginState::Degraded, vec![problem]),
        ];
        assert_eq!(
            table(&plugins),
            "\
PLUGIN     VERSION  STATE
counter    1.0.0    ACTIVE
ratelimit  1.0.0    DEGRADED
  ratelimit on data-2: QUARANTINED: it trapped [2J
"
        );
    }
}

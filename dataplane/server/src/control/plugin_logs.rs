//! Sends the logs of plugins to the control plane, where their tenants read them.
//! Guarantees that the load on its database is limited, and that tenants share that evenly. Lines wait while there is no session. Those of a
//! failed call are lost.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tenure_wire::control_v1::{PluginLogLine, PluginLogs};
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use super::Control;
use super::fetch::Source;
use super::usage::{CALL_TIMEOUT, PAUSE_FACTOR, PAUSE_MAX};
use crate::generated::nodes_client::NodesClient;
use crate::node::DataNode;
use crate::plugins::Attached;

/// Minimum interval between calls.
const INTERVAL: Duration = Duration::from_millis(500);

/// Maximum number of lines in a call. Each is a statement in a transaction for which failovers may have to wait.
const LINES_MAX: usize = 200;

impl Control {
    /// Sends the logs. Never returns.
    pub(super) async fn report_plugin_logs(&self, node: &DataNode) -> Infallible {
        let (mut pause, mut round) = (INTERVAL, 0_usize);
        loop {
            sleep(pause).await;
            let (began, source) = (Instant::now(), self.source.borrow().clone());
            if let Some(Source::ControlPlane(channel)) = source
                && let lines = collect(&node.attached_plugins(), round)
                && !lines.is_empty()
            {
                let (node, mut client) = (self.introduction.node.get(), NodesClient::new(channel));
                let answer = timeout(CALL_TIMEOUT, client.report_plugin_logs(PluginLogs { node, lines })).await;
                if !matches!(answer, Ok(Ok(_))) {
                    debug!(?answer, "the control plane has not stored the logs of plugins");
                }
                round = round.wrapping_add(1);
            }
            pause = (began.elapsed() * PAUSE_FACTOR).clamp(INTERVAL, PAUSE_MAX);
        }
    }
}

/// Collects lines: an equal share of each tenant, and within it of each plugin. If the shares are too many, others come first in each round.
fn collect(plugins: &[Arc<Attached>], round: usize) -> Vec<PluginLogLine> {
    let mut tenants: BTreeMap<_, Vec<&Attached>> = BTreeMap::new();
    for plugin in plugins.iter().filter(|plugin| plugin.log.has_lines()) {
        tenants.entry(plugin.cluster.tenant).or_default().push(plugin);
    }
    let tenants = Vec::from_iter(tenants.into_values());
    let shares = shares(&tenants, LINES_MAX, round).flat_map(|(plugins, lines_max)| shares(plugins, lines_max, round));
    let lines = shares.flat_map(|(plugin, lines_max)| {
        plugin.log.collect(lines_max).into_iter().map(|line| PluginLogLine {
            tenant: plugin.cluster.tenant.get(),
            cluster: plugin.cluster.name.clone(),
            plugin: plugin.layout.name.clone(),
            version: plugin.layout.version.clone(),
            at_millis: line.at.as_unix_millis(),
            level: line.level_name().to_owned(),
            text: line.text,
        })
    });
    lines.collect()
}

/// Divides a total evenly among at most as many owners.
fn shares<T>(owners: &[T], total: usize, round: usize) -> impl Iterator<Item = (&T, usize)> {
    let served = owners.len().min(total);
    let first = round.checked_rem(owners.len()).unwrap_or(0);
    let owners = owners.iter().cycle().skip(first).take(served);
    owners.map(move |owner| (owner, total / served))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_equal_and_within_the_total_and_all_owners_get_a_turn() {
        let of = |owners: &[char], total, round| {
            Vec::from_iter(shares(owners, total, round).map(|(owner, share)| (*owner, share)))
        };
        assert_eq!(of(&[], 10, 3), []);
        assert_eq!(of(&['a', 'b', 'c'], 10, 0), [('a', 3), ('b', 3), ('c', 3)]);
        assert_eq!(of(&['a', 'b', 'c'], 2, 0), [('a', 1), ('b', 1)]);
        assert_eq!(of(&['a', 'b', 'c'], 2, 5), [('c', 1), ('a', 1)]);
    }
}

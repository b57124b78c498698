//! Lines of plugins that data nodes report. A node can add only to the logs of clusters that it hosts.
//! All nodes together get a fixed share of the time of the database, in which failovers may have to wait.

use std::collections::BTreeMap;
use std::time::Duration;

use tenure_control_model::{Change, ClusterId, LineId, PluginLogLine, World, Write};
use tenure_types::{NodeId, WallTime};
use tenure_wire::control_v1 as wire;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;

use crate::convert::truncated;
use crate::view::new_id;

/// Maximum number of lines in a report. Further ones are dropped.
const LINES_MAX: usize = 200;

/// Ratio of the pause after a report to the time that it took. So logs get a fifth of the time.
const PAUSE_FACTOR: u32 = 4;
/// Maximum pause for one report, so that a stall of the database doesn't stop all logs for long.
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// Sum of pauses that may be put off. So reports that take a second together don't pause.
const BURST: Duration = Duration::from_secs(5);
/// Timeout for a turn, after which the lines are dropped. A node waits 5 s for its answer.
const TURN_TIMEOUT: Duration = Duration::from_secs(3);

/// Budget of time for the reports of all nodes, which take turns in the order of their arrival. Holds the end of all pauses.
#[derive(Debug)]
pub(crate) struct LogBudget(Mutex<Instant>);

impl Default for LogBudget {
    fn default() -> Self {
        Self(Mutex::new(Instant::now()))
    }
}

impl LogBudget {
    /// Waits until a report may be stored.
    pub(super) async fn turn(&self) -> Result<Turn<'_>, Status> {
        let waiting = async {
            let paused_until = self.0.lock().await;
            if *paused_until > Instant::now() + BURST {
                sleep_until(*paused_until - BURST).await;
            }
            let began = Instant::now();
            Turn { paused_until, began }
        };
        let turn = timeout(TURN_TIMEOUT, waiting).await;
        turn.map_err(|_| Status::resource_exhausted("plugins print too much: these lines are dropped"))
    }
}

/// Permit to store one report. Its time is charged when it is dropped, so also if the node cancels the call.
pub(super) struct Turn<'a> {
    paused_until: MutexGuard<'a, Instant>,
    began: Instant,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let used = self.began.elapsed();
        *self.paused_until = self.began.max(*self.paused_until) + used + (used * PAUSE_FACTOR).min(PAUSE_MAX);
    }
}

/// Returns the change that stores the valid lines of a report.
pub(super) fn change(world: &World, report: wire::PluginLogs) -> Change {
    let node = NodeId::new(report.node);
    let mut logs: BTreeMap<ClusterId, Vec<PluginLogLine>> = BTreeMap::new();
    for line in report.lines.into_iter().take(LINES_MAX) {
        if let Some(cluster) = hosted_cluster(world, node, &line) {
            logs.entry(cluster).or_default().extend(checked(node, line));
        }
    }
    let writes = logs
        .into_iter()
        .map(|(cluster, lines)| Write::AddPluginLog(cluster, lines));
    Change {
        writes: writes.collect(),
    }
}

fn hosted_cluster(world: &World, node: NodeId, line: &wire::PluginLogLine) -> Option<ClusterId> {
    let tenant = world.tenants.iter().find(|tenant| tenant.number.get() == line.tenant)?;
    let cluster = world.cluster_named(tenant.id, &line.cluster)?.id;
    let is_hosted = world.members_of_cluster(cluster).any(|replica| replica.node == node);
    is_hosted.then_some(cluster)
}

fn checked(node: NodeId, line: wire::PluginLogLine) -> Option<PluginLogLine> {
    // PostgreSQL refuses a NUL in a text.
    let text = |text: String| truncated(text).replace(char::is_control, " ");
    Some(PluginLogLine {
        id: LineId::new(new_id()),
        at: WallTime::from_unix_millis(line.at_millis),
        node,
        plugin: text(line.plugin),
        version: line.version.parse().ok()?,
        level: Some(line.level).filter(|level| PluginLogLine::LEVELS.contains(&level.as_str()))?,
        text: text(line.text),
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::testing::{SHOP, world};

    #[tokio::test(start_paused = true)]
    async fn the_reports_of_all_nodes_pause_once_they_have_used_up_a_burst() {
        let budget = LogBudget::default();
        // Each takes 500 ms, and adds a pause of 2 s.
        for _ in 0..3 {
            let _turn = budget.turn().now_or_never().unwrap().unwrap();
            assert!(budget.turn().now_or_never().is_none(), "one at a time");
            tokio::time::advance(Duration::from_millis(500)).await;
        }
        assert!(budget.turn().now_or_never().is_none());
        assert!(budget.turn().await.is_ok());
    }

    #[test]
    fn a_node_adds_only_valid_lines_and_only_to_clusters_that_it_hosts() {
        let world = world();
        let shop = &world.clusters[SHOP];
        let line = |tenant: u64, level: &str| wire::PluginLogLine {
            tenant,
            cluster: shop.name.to_string(),
            plugin: "board".to_owned(),
            version: "1.0.0".to_owned(),
            at_millis: 1,
            level: level.to_owned(),
            text: "a\0b".to_owned(),
        };
        let own = world.tenant(shop.tenant).unwrap().number.get();
        let lines = vec![line(own, "info"), line(own, "loud"), line(own + 100, "info")];
        let writes = |node| {
            change(
                &world,
                wire::PluginLogs {
                    node,
                    lines: lines.clone(),
                },
            )
            .writes
        };
        let [Write::AddPluginLog(cluster, stored)] = &writes(1)[..] else {
            panic!("not one write");
        };
        assert_eq!((*cluster, stored.len(), stored[0].text.as_str()), (shop.id, 1, "a b"));
        assert!(writes(99).is_empty());
    }
}

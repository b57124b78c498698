//! Lines of plugins that data nodes report. A node can add only to the logs of clusters that it hosts.

use std::collections::BTreeMap;

use tenure_control_model::{Change, ClusterId, LineId, PluginLogLine, World, Write};
use tenure_types::{NodeId, WallTime};
use tenure_wire::control_v1 as wire;

use crate::convert::truncated;
use crate::view::new_id;

/// Maximum number of lines in a report. Further ones are dropped.
const LINES_MAX: usize = 200;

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
    use super::*;
    use crate::testing::{SHOP, world};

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

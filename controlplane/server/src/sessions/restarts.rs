//! Events about the processes of tenants that data nodes start again: one for each cluster that had a replica there.

use std::time::Duration;

use tenure_control_model::{Change, Event, EventId, World, Write};
use tenure_types::{NodeId, WallTime};
use tenure_wire::control_v1 as wire;

use crate::convert::truncated;
use crate::text::data_node;
use crate::view::new_id;

/// Maximum numbers of failures in a report, and of clusters in one. Further ones are dropped.
const RESTARTS_MAX: usize = 12;
const CLUSTERS_MAX: usize = 16;

/// Returns the change that stores the events of a report. Those of a deleted tenant are dropped.
pub(super) fn change(world: &World, now: WallTime, report: wire::Restarts) -> Change {
    let (node, mut change) = (NodeId::new(report.node), Change::default());
    for restart in report.restarts.into_iter().take(RESTARTS_MAX) {
        let Some(tenant) = world.tenants.iter().find(|known| known.number.get() == restart.tenant) else {
            continue;
        };
        let (name, on, pause) = (
            &tenant.name,
            data_node(node),
            Duration::from_millis(restart.pause_millis),
        );
        let how_often = match restart.count {
            ..=1 => String::new(),
            count => format!(" {count} times in a row"),
        };
        // PostgreSQL refuses a NUL in a text.
        let reason = truncated(restart.reason).replace(char::is_control, " ");
        let message = format!(
            "the process of tenant {name} on {on} has failed{how_often}, and starts again after {pause:?}: {reason}"
        );
        let named = restart.clusters.iter().take(CLUSTERS_MAX);
        let mut clusters = Vec::from_iter(named.filter_map(|name| world.cluster_named(tenant.id, name)).map(Some));
        if clusters.is_empty() {
            clusters.push(None);
        }
        change.writes.extend(clusters.into_iter().map(|cluster| {
            Write::AddEvent(Event {
                id: EventId::new(new_id()),
                at: now,
                kind: "tenant-restarted".to_owned(),
                message: message.clone(),
                tenant: Some(tenant.id),
                cluster: cluster.map(|cluster| cluster.id),
                shard: None,
                node: Some(node),
            })
        }));
    }
    change
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, SHOP, events_in, world};

    #[test]
    fn each_cluster_gets_the_event_and_without_one_the_tenant() {
        let world = world();
        let restart = |tenant, cluster: &str, count| wire::TenantRestart {
            tenant,
            clusters: vec![cluster.to_owned(), "deleted".to_owned()],
            reason: "it has crashed:\0why".to_owned(),
            count,
            pause_millis: 100 * count,
        };
        let restarts = vec![restart(1, "shop", 1), restart(1, "gone", 2), restart(99, "shop", 1)];
        let writes = change(&world, NOW, wire::Restarts { node: 2, restarts }).writes;
        let events = events_in(Vec::from_iter(writes.into_iter().map(Change::from)));
        let begins = "the process of tenant demo on data-2 has failed";
        assert_eq!(
            Vec::from_iter(events.map(|event| (event.cluster, event.message.replace(begins, "")))),
            [
                (
                    Some(world.clusters[SHOP].id),
                    ", and starts again after 100ms: it has crashed: why".to_owned()
                ),
                (
                    None,
                    " 2 times in a row, and starts again after 200ms: it has crashed: why".to_owned()
                ),
            ]
        );
    }
}

//! Adds events when a node puts a plugin in quarantine, and when it releases it.
//! The state at the start causes no event, and neither does a silent node or the detachment of a plugin. The cost of a
//! pass depends on the number of attached plugins that nodes run, not on the number of plugins that exist.

use std::collections::{BTreeMap, BTreeSet};

use tenure_control_model::{Attachment, Change, Cluster, ClusterId, Event, Write};
use tenure_types::{NodeId, TenantId};

use crate::text::data_node;
use crate::view::View;

/// Plugin of a cluster on a node.
type PluginOnNode = (NodeId, ClusterId, String);

/// State between two passes.
#[derive(Debug, Default)]
pub(super) struct Quarantine {
    /// Whether each reported plugin was in quarantine.
    known: BTreeMap<PluginOnNode, bool>,
    has_looked: bool,
}

impl Quarantine {
    pub(super) fn plan(&mut self, view: &View) -> Vec<Change> {
        let attached = attached(view);
        let attached_keys: BTreeSet<_> = attached
            .values()
            .map(|(cluster, attachment)| (cluster.id, &*attachment.name))
            .collect();
        self.known
            .retain(|(_, cluster, name), _| attached_keys.contains(&(*cluster, name.as_str())));
        let mut changes = Vec::new();
        let reports = view.nodes.iter().filter_map(|node| view.report_of(node.id));
        for (node, seen) in reports.flat_map(|report| report.plugins.iter().map(move |seen| (report.node, seen))) {
            let Some((cluster, attachment)) = attached.get(&(seen.tenant, &*seen.cluster, &*seen.name)) else {
                continue;
            };
            // The report is about another version.
            if seen.sha256 != attachment.sha256 {
                continue;
            }
            let is_quarantined = seen.quarantined.is_some();
            let before = self.known.insert((node, cluster.id, seen.name.clone()), is_quarantined);
            // A plugin that is first reported in quarantine was put there since it was attached.
            if self.has_looked && before.unwrap_or(false) != is_quarantined {
                let event = event(view, node, cluster, attachment, seen.quarantined.as_deref());
                changes.push(Change::from(Write::AddEvent(event)));
            }
        }
        self.has_looked = true;
        changes
    }
}

/// Attached plugins by the names that nodes use: number of the tenant, name of the cluster, name of the plugin.
type Attached<'a> = BTreeMap<(TenantId, &'a str, &'a str), (&'a Cluster, &'a Attachment)>;

fn attached(view: &View) -> Attached<'_> {
    let attachments = view.attachments.iter();
    let named = attachments.filter_map(|attachment| {
        let cluster = view.cluster(attachment.cluster)?;
        let tenant = view.tenant(cluster.tenant)?;
        let key = (tenant.number, cluster.name.as_str(), attachment.name.as_str());
        Some((key, (cluster, attachment)))
    });
    named.collect()
}

fn event(view: &View, node: NodeId, cluster: &Cluster, attachment: &Attachment, quarantined: Option<&str>) -> Event {
    let Attachment { name, version, .. } = attachment;
    let (node_name, cluster_name) = (data_node(node), &cluster.name);
    let (kind, message) = match quarantined {
        Some(reason) => (
            "plugin-quarantined",
            format!("plugin {name}@{version} of cluster {cluster_name} is in quarantine on {node_name}: {reason}"),
        ),
        None => (
            "plugin-released",
            format!("plugin {name}@{version} of cluster {cluster_name} runs again on {node_name}"),
        ),
    };
    Event {
        node: Some(node),
        ..view.event(kind, Some(cluster), message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{attachment, before, observed, world};
    use tenure_control_model::{PluginSeen, World};

    fn set(world: &mut World, quarantined: Option<&str>) {
        world.reports[0].plugins = vec![PluginSeen {
            tenant: TenantId::new(1),
            cluster: "shop".to_owned(),
            name: "ratelimit".to_owned(),
            sha256: world.attachments[0].sha256,
            quarantined: quarantined.map(str::to_owned),
        }]
        .into();
    }

    fn events_of(quarantine: &mut Quarantine, world: &World) -> Vec<String> {
        let (observed, options) = (observed(), Options::default());
        let changes = quarantine.plan(&View::of(world, &observed, &options));
        let event = |change: &Change| match &change.writes[..] {
            [Write::AddEvent(event)] => {
                assert_eq!(
                    (event.node, event.tenant),
                    (Some(NodeId::new(1)), Some(world.tenants[0].id))
                );
                format!("{}: {}", event.kind, event.message)
            }
            other => panic!("{other:?}"),
        };
        changes.iter().map(event).collect()
    }

    #[test]
    fn one_event_is_added_for_a_quarantine_and_one_for_its_end() {
        let (mut world, mut quarantine) = (world(), Quarantine::default());
        world.attachments.push(attachment("ratelimit", 1));
        set(&mut world, Some("it trapped"));
        assert!(
            events_of(&mut quarantine, &world).is_empty(),
            "it was in quarantine at the start"
        );
        set(&mut world, None);
        let runs = "plugin-released: plugin ratelimit@1.0.0 of cluster shop runs again on data-1";
        assert_eq!(events_of(&mut quarantine, &world), [runs]);
        assert!(events_of(&mut quarantine, &world).is_empty());
        set(&mut world, Some("it trapped"));
        let is_quarantined =
            "plugin-quarantined: plugin ratelimit@1.0.0 of cluster shop is in quarantine on data-1: it trapped";
        assert_eq!(events_of(&mut quarantine, &world), [is_quarantined]);
        set(&mut world, Some("it trapped, and again"));
        assert!(events_of(&mut quarantine, &world).is_empty(), "it is known");
        world.nodes[0].seen_at = before(60_000);
        set(&mut world, None);
        assert!(
            events_of(&mut quarantine, &world).is_empty(),
            "the state on a silent node is unknown"
        );
        world.nodes[0].seen_at = before(200);
        assert_eq!(events_of(&mut quarantine, &world), [runs]);
    }

    #[test]
    fn a_detached_plugin_causes_no_event() {
        let (mut world, mut quarantine) = (world(), Quarantine::default());
        assert!(events_of(&mut quarantine, &world).is_empty());
        world.attachments.push(attachment("ratelimit", 1));
        set(&mut world, Some("it trapped"));
        assert_eq!(events_of(&mut quarantine, &world).len(), 1);
        let attached = world.attachments.remove(0);
        assert!(events_of(&mut quarantine, &world).is_empty());
        world.attachments.push(attached);
        set(&mut world, None);
        assert!(events_of(&mut quarantine, &world).is_empty(), "it runs, as it should");
    }
}

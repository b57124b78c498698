//! Response bodies for plugins, and their state on the nodes of a cluster.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use tenure_admin as api;
use tenure_control_model::{Attachment, Cluster, Plugin, PluginStanding};
use tenure_plugin_abi::Manifest;
use tenure_types::NodeId;
use tracing::error;

use crate::text::{data_node, time};
use crate::view::View;

/// Returns a version of a plugin, with its manifest. `None` if the database has an unreadable manifest, which is logged.
pub(crate) fn plugin(view: &View, plugin: &Plugin) -> Option<api::Plugin> {
    let clusters = view.clusters_with(plugin.id).map(|cluster| cluster.name.to_string());
    let unreadable = |error: &dyn std::error::Error| {
        error!(plugin = %plugin.id, %error, "a manifest in the database cannot be read");
    };
    let manifest = Manifest::parse(plugin.manifest.as_bytes());
    let manifest = manifest.inspect_err(|error| unreadable(error)).ok()?;
    let shown = serde_json::to_value(&manifest);
    Some(api::Plugin {
        id: plugin.id.to_string(),
        tenant: view.tenant_name(plugin.tenant),
        name: plugin.name.clone(),
        version: plugin.version.to_string(),
        sha256: hex(&plugin.sha256),
        bytes: plugin.bytes,
        description: manifest.description.clone(),
        commands: manifest.commands.iter().map(|command| command.name.clone()).collect(),
        evicts: plugin.evicts,
        clusters: BTreeSet::from_iter(clusters).into_iter().collect(),
        created_at: time(plugin.created_at),
        manifest: Some(shown.inspect_err(|error| unreadable(error)).ok()?),
    })
}

/// Returns the plugins of a cluster by name, with their state.
pub(super) fn plugins_of(view: &View, cluster: &Cluster) -> Vec<api::ClusterPlugin> {
    let nodes: BTreeSet<NodeId> = view
        .members_of_cluster(cluster.id)
        .map(|replica| replica.node)
        .collect();
    let attachments = view.attachments_of(cluster.id);
    attachments
        .map(|attachment| of_cluster(view, cluster, attachment, &nodes))
        .collect()
}

fn of_cluster(view: &View, cluster: &Cluster, attachment: &Attachment, nodes: &BTreeSet<NodeId>) -> api::ClusterPlugin {
    let mut problems = Vec::new();
    let mut is_pending = false;
    for node in nodes {
        match problem(view, cluster, attachment, *node) {
            OnNode::Running => {}
            OnNode::Pending => is_pending = true,
            OnNode::Problem(kind, reason) => problems.push(api::PluginProblem {
                node: data_node(*node),
                kind,
                reason,
            }),
        }
    }
    let state = match (problems.is_empty(), is_pending) {
        (false, _) => api::PluginState::Degraded,
        (true, true) => api::PluginState::Attaching,
        (true, false) => api::PluginState::Active,
    };
    api::ClusterPlugin {
        name: attachment.name.clone(),
        version: attachment.version.to_string(),
        sha256: hex(&attachment.sha256),
        evicts: attachment.evicts,
        state,
        problems,
    }
}

/// State of a plugin on one node.
enum OnNode {
    Running,
    Pending,
    Problem(api::PluginProblemKind, String),
}

fn problem(view: &View, cluster: &Cluster, attachment: &Attachment, node: NodeId) -> OnNode {
    if !view.is_alive(node) {
        let reason = "the node is not responding".to_owned();
        return OnNode::Problem(api::PluginProblemKind::Lost, reason);
    }
    let tenant = view.tenant(cluster.tenant).map(|tenant| tenant.number);
    let report = view.last_report(node).zip(tenant);
    match report.map(|(report, tenant)| report.plugin(tenant, &cluster.name, attachment)) {
        Some(PluginStanding::Runs) => OnNode::Running,
        Some(PluginStanding::Quarantined(reason)) => {
            OnNode::Problem(api::PluginProblemKind::Quarantined, reason.to_owned())
        }
        Some(PluginStanding::Refused(reason)) => OnNode::Problem(api::PluginProblemKind::Refused, reason.to_owned()),
        Some(PluginStanding::NotYet) | None => OnNode::Pending,
    }
}

pub(crate) fn hex(sha256: &[u8; 32]) -> String {
    sha256.iter().fold(String::with_capacity(64), |mut hex, byte| {
        // Writing to a string cannot fail.
        let _ = write!(hex, "{byte:02x}");
        hex
    })
}

/// Returns a line of a plugin's log.
pub(crate) fn plugin_log_line(line: tenure_control_model::PluginLogLine) -> api::PluginLogLine {
    api::PluginLogLine {
        id: line.id.to_string(),
        at: time(line.at),
        node: data_node(line.node),
        plugin: line.plugin,
        version: line.version.to_string(),
        level: line.level,
        text: line.text,
    }
}

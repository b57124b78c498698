//! Conditions that moves and several operations wait for. Each function returns what is still missing, as a message.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt;
use tenure_control_model::{Cluster, Loading, NodeReport, PluginStanding, Replica, ReplicaState, Shard, Standing};
use tenure_types::{NodeId, TenantId};

use crate::bulletin::{outlast_leases, silent_hosts};
use crate::desired;
use crate::text::data_node;
use crate::view::View;
use crate::workflow::{Progress, Run};

/// Timeout of a rollout. It is limited, because its operation blocks others.
pub(crate) const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(60);

/// Reason why a rollout cannot be cancelled.
pub(crate) const IRREVOCABLE: &str =
    "the nodes have the change already; it ends within a minute, and can then be reverted";

/// State of a change on one node.
pub(crate) enum OnNode {
    Done,
    NotYet,
    /// The node tries again by itself. Error code and reason.
    Refused(&'static str, String),
}

impl From<PluginStanding<'_>> for OnNode {
    fn from(standing: PluginStanding<'_>) -> Self {
        match standing {
            // A plugin in quarantine was loaded, and failed only afterwards.
            PluginStanding::Runs | PluginStanding::Quarantined(_) => Self::Done,
            PluginStanding::Refused(reason) => Self::Refused("plugin-refused", reason.to_owned()),
            PluginStanding::NotYet => Self::NotYet,
        }
    }
}

/// Returns the progress of a step that waits until all nodes of a cluster have applied a generation, except those that are lost.
/// `state_on` gets the report of each node that has. `done` completes "2 of 3 nodes".
pub(crate) fn rollout(
    run: &Run<'_>,
    cluster: &Cluster,
    step: &'static str,
    generation: u64,
    done: &str,
    state_on: impl Fn(&NodeReport, TenantId) -> OnNode,
) -> Progress {
    let view = run.view;
    let Some(tenant) = view.tenant(cluster.tenant).map(|tenant| tenant.number) else {
        return Progress::failed("superseded", "the tenant no longer exists");
    };
    let state_on = |report: &NodeReport| {
        let mut refusals = report.refusals.iter();
        match refusals.find(|refusal| refusal.is_of_whole(tenant, &cluster.name)) {
            Some(refusal) => OnNode::Refused("node-refused", refusal.reason.clone()),
            None => state_on(report, tenant),
        }
    };
    let (mut finished, mut lost) = (0, Vec::new());
    let (mut waiting, mut refused) = (None, None);
    let nodes = BTreeSet::from_iter(view.awaited_replicas(cluster.id).map(|replica| replica.node));
    for node in &nodes {
        let name = data_node(*node);
        let report = view
            .report_of(*node)
            .filter(|report| report.applied_generation >= generation);
        match report.map_or(OnNode::NotYet, state_on) {
            OnNode::Done => finished += 1,
            // The node applies the change when it returns.
            OnNode::NotYet if is_lost(view, *node) => lost.push(name),
            OnNode::NotYet if view.is_alive(*node) => waiting = waiting.or(Some(format!("waiting for {name}"))),
            OnNode::NotYet => waiting = waiting.or(Some(format!("{name} is not responding"))),
            OnNode::Refused(code, reason) => refused = refused.or(Some((code, format!("{name} failed: {reason}")))),
        }
    }
    let all = nodes.len();
    // At least one node must have applied the change.
    let nothing_done = || {
        let reason = if lost.is_empty() {
            "the cluster has no replicas yet".to_owned()
        } else {
            format!("not responding: {}", lost.join(", "))
        };
        (finished == 0).then_some(reason)
    };
    match refused.or(waiting.or_else(nothing_done).map(|detail| ("too-slow", detail))) {
        Some((code, detail)) if run.is_late(ROLLOUT_TIMEOUT) => Progress::failed(code, detail),
        Some((_, detail)) => Progress::At(step, format!("{finished} of {all} nodes {done}; {detail}")),
        None if lost.is_empty() => Progress::Done(format!("{finished} of {all} nodes {done}")),
        None => Progress::Done(format!(
            "{finished} of {all} nodes {done}; not responding, and updated when they return: {}",
            lost.join(", ")
        )),
    }
}

/// Returns the progress of a [`rollout`] that may change a password. It also waits until no lost node accepts the old one.
pub(crate) fn rollout_with_users(
    run: &mut Run<'_>,
    cluster: &Cluster,
    step: &'static str,
    generation: u64,
    state_on: impl Fn(&NodeReport, TenantId) -> OnNode,
) -> Progress {
    let (view, progress) = (run.view, rollout(run, cluster, step, generation, "have it", state_on));
    let (Progress::Done(_), Some(node)) = (&progress, silent_hosts(view, cluster.id).pop_first()) else {
        return progress;
    };
    let outlast = |log, _| outlast_leases(log, desired::users(view, cluster)).map(|()| Progress::Done(String::new()));
    if matches!(run.task(step, outlast), Progress::Done(_)) {
        return progress;
    }
    let detail = format!(
        "{} is not responding, and has to get the users through the log",
        data_node(node)
    );
    match run.is_late(ROLLOUT_TIMEOUT) {
        true => Progress::failed("too-slow", detail),
        false => Progress::At(step, detail),
    }
}

/// Waits until the node of a replica reports it.
pub(crate) fn not_started(view: &View, cluster: &Cluster, replica: &Replica) -> Option<String> {
    let shard = view
        .shard(replica.shard)
        .filter(|shard| view.seen(shard, replica.node).is_none())?;
    let (name, node) = (&shard.name, data_node(replica.node));
    let refusal = view
        .report_of(replica.node)
        .and(view.last_refusal(cluster, shard, replica.node));
    Some(match refusal {
        Some(reason) => format!("{node} could not start shard {name}: {reason}"),
        None if view.is_alive(replica.node) => format!("{node} has not started shard {name} yet"),
        None => format!("{node}, which should host shard {name}, is not responding"),
    })
}

/// Waits until the node of a replica runs the plugins of its cluster.
pub(crate) fn not_loaded(view: &View, cluster: &Cluster, replica: &Replica) -> Option<String> {
    let (report, tenant) = (view.report_of(replica.node)?, view.tenant(cluster.tenant)?);
    let mut plugins = view.attachments_of(cluster.id);
    let is_missing = |plugin: &&_| !matches!(report.plugin(tenant.number, &cluster.name, plugin).into(), OnNode::Done);
    let plugin = plugins.find(is_missing)?;
    Some(format!("{} is loading plugin {}", data_node(replica.node), plugin.name))
}

/// Waits until a replica follows its shard, or is its primary.
pub(crate) fn not_following(view: &View, replica: &Replica) -> Option<String> {
    let shard = view
        .shard(replica.shard)
        .filter(|shard| !follows(view, shard, replica.node))?;
    let (node, loaded) = (data_node(replica.node), loaded(view, shard, [replica.node]));
    Some(format!("{node} does not follow shard {} yet{loaded}", shard.name))
}

/// Whether the replica on a node follows its shard, is its primary, or sleeps like the others.
pub(crate) fn follows(view: &View, shard: &Shard, node: NodeId) -> bool {
    let standing = view.seen(shard, node).map(|seen| seen.standing);
    matches!(standing, Some(Standing::Primary | Standing::Replica))
        || standing == Some(Standing::Asleep) && view.can_sleep(shard) && view.is_asleep(shard)
}

/// Waits until the nodes have removed the leaving replicas of a cluster, or are lost.
pub(crate) fn still_hosted(view: &View, cluster: &Cluster) -> Option<String> {
    let mut replicas = view
        .all_shards_of(cluster.id)
        .flat_map(|shard| view.replicas_of(shard.id));
    let hosting = replicas.find(|replica| is_still_hosted(view, replica))?;
    Some(format!("{} still hosts a replica", data_node(hosting.node)))
}

/// Whether a replica is leaving a node that has not removed it yet, and is not lost.
pub(crate) fn is_still_hosted(view: &View, replica: &Replica) -> bool {
    replica.state == ReplicaState::Leaving && !is_lost(view, replica.node) && !view.is_removed(replica)
}

/// Waits until the nodes have a generation, except those that are lost. Returns one that hasn't.
pub(crate) fn without_generation(view: &View, generation: u64) -> Option<NodeId> {
    let has_it = |node| {
        view.last_report(node)
            .is_some_and(|report| report.generation >= generation)
    };
    let mut nodes = view.nodes.iter().map(|node| node.id);
    nodes.find(|node| !has_it(*node) && !is_lost(view, *node))
}

/// Returns how much of its data a shard has loaded on the most advanced of these nodes. Empty if one of them does not
/// report that: it may have everything.
pub(crate) fn loaded(view: &View, shard: &Shard, nodes: impl IntoIterator<Item = NodeId>) -> String {
    let seen = nodes.into_iter().filter_map(|node| view.seen(shard, node));
    let percentages: Option<Vec<_>> = seen.map(|seen| seen.loading.map(Loading::percent)).collect();
    match percentages.and_then(|percentages| percentages.into_iter().max()) {
        // Rounded down to tens: each change is written to the database and shown to the waiting client.
        Some(percent) => format!(", {} % of its data is loaded", percent / 10 * 10),
        None => String::new(),
    }
}

/// Whether a node has been silent for so long that nobody waits for it.
pub(crate) fn is_lost(view: &View, node: NodeId) -> bool {
    view.silence_of(node) > view.options.rescue_after
}

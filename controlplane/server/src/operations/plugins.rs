//! Operations that attach and detach plugins. After the response the desired state of the nodes has the change, and the operation waits
//! until every node of the cluster reports it.
//! A node that could not load a plugin tries again by itself, so a refusal is shown and waited for. The wait is limited, because the
//! operation blocks others on the cluster. A failed operation does not revert the requested change.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tenure_admin::{self as api, ClusterChange};
use tenure_control_model::{
    Attachment, Change, Cluster, Expect, Lock, NodeReport, Operation, PLUGINS_OF_CLUSTER_MAX, Plugin, Role, World,
    Write,
};
use tenure_control_store::Limit;
use tenure_plugin_abi::Manifest;

use crate::service::{
    Answer, ApiError, Body, Call, Code, Decision, IF_MATCH, Reply, Request, Scope, Shape, limit_reached,
};
use crate::view::View;
use crate::waits::{IRREVOCABLE, OnNode, rollout};
use crate::workflow::{self, Progress, Run, Workflow};

const LOAD: &str = "load on nodes";
const UNLOAD: &str = "unload on nodes";

const UNCHANGEABLE: &str = "its plugins cannot be changed";

pub(crate) const ATTACH: Request = Request {
    name: "attach_plugin",
    doc: "Attaches a version of a plugin to a cluster.\n\n\
          Another version of the same plugin is replaced, and so is the cluster's eviction policy by a plugin that is \
          one. If the cluster already has this version, the operation only waits until all nodes run it. A built-in \
          plugin needs no push: its first attachment copies it to the tenant.",
    options: &[IF_MATCH],
    body: Body::Json(Shape::of::<api::AttachPlugin>()),
    replies: &[Reply::started::<ClusterChange>()],
    run: |call| Box::pin(attach(call)),
    ..Request::change(Role::Admin, Scope::Tenant)
};

async fn attach(call: &Call) -> Result<Answer, ApiError> {
    let requested: api::AttachPlugin = call.read()?;
    match attach_version(call, &requested.version).await {
        // Another request has stored the built-in plugin, or has changed the plugins of the cluster.
        Err(error) if error.code == Code::Conflict => attach_version(call, &requested.version).await,
        outcome => outcome,
    }
}

async fn attach_version(call: &Call, version: &str) -> Result<Answer, ApiError> {
    let view = call.service.view().await?;
    // Looked up first, so that a wrong name of a cluster is reported as such.
    let cluster = call.cluster(&view)?;
    let (plugin, storing) = call.plugin_or_built_in(call.name("name")?, version).await?;
    let mut checked = Vec::new();
    for other in view.attachments_of(cluster.id) {
        check_commands(&plugin, &call.plugin(&other.name, &other.version.to_string()).await?)?;
        checked.push(other.plugin);
    }
    let plan = |view: &View| {
        let decision = plan_attach(call, view, &plugin, storing.clone())?;
        let mut attachments = view.attachments_of(cluster.id);
        let are_checked = attachments.all(|attachment| checked.contains(&attachment.plugin));
        are_checked.then_some(decision).ok_or_else(ApiError::conflict)
    };
    call.decide(plan).await
}

/// Checks that a plugin has no command of another one that the cluster runs.
fn check_commands(plugin: &Plugin, other: &Plugin) -> Result<(), ApiError> {
    let commands = |plugin: &Plugin| {
        let manifest = Manifest::parse(plugin.manifest.as_bytes());
        let commands = manifest.into_iter().flat_map(|manifest| manifest.commands);
        BTreeSet::from_iter(commands.map(|command| command.name.to_ascii_uppercase()))
    };
    match commands(plugin).intersection(&commands(other)).next() {
        Some(command) if plugin.name != other.name => {
            let name = &other.name;
            let detail = format!("the cluster has the command {command} from plugin {name}: detach that first");
            Err(ApiError::new(Code::InUse, detail))
        }
        Some(_) | None => Ok(()),
    }
}

/// Plans the attachment, after the writes that `change` already has.
fn plan_attach(call: &Call, view: &View, plugin: &Plugin, mut change: Change) -> Result<Decision, ApiError> {
    let cluster = call.cluster(view)?;
    call.require_idle(view, cluster, UNCHANGEABLE)?;
    let (name, version) = (plugin.name.clone(), plugin.version.to_string());
    change.writes.extend(attaching(view, cluster, plugin)?.writes);
    if !change.writes.is_empty() {
        // Changes the etag.
        change = change.with(Write::cluster(cluster.clone()));
    }
    // The change creates the next generation. It is refused if another change did so first.
    let generation = view.generation + u64::from(change.changes_what_nodes_host());
    let operation = workflow::new(
        view,
        Some(cluster),
        &AttachPlugin {
            name,
            version,
            generation,
        },
    );
    Decision::start(view, change, &operation)
}

/// Returns the change that attaches a plugin. Empty if the cluster has this version.
pub(super) fn attaching(view: &View, cluster: &Cluster, plugin: &Plugin) -> Result<Change, ApiError> {
    let (before, mut change) = (view.attachment(cluster.id, &plugin.name), Change::default());
    if before.is_some_and(|before| before.plugin == plugin.id) {
        return Ok(change);
    }
    // A cluster has only one eviction policy.
    let is_replaced = |other: &&Attachment| plugin.evicts && other.evicts && other.name != plugin.name;
    let replaced = view.attachments_of(cluster.id).find(is_replaced);
    if before.or(replaced).is_none() && view.attachments_of(cluster.id).count() as u64 >= PLUGINS_OF_CLUSTER_MAX {
        return Err(limit_reached(Limit::PluginsOfCluster));
    }
    let path = view.cluster_path(cluster);
    let mut message = format!("cluster {path} will run plugin {}@{}", plugin.name, plugin.version);
    if let Some(other) = replaced {
        message += &format!(" instead of {}@{}", other.name, other.version);
        // Deleted first to stay within the limit of plugins.
        change = change.with(Write::DeleteAttachment(cluster.id, other.name.clone(), other.revision));
    }
    let expect = before.map_or(Expect::Absent, |before| Expect::Revision(before.revision));
    Ok(change
        .with(Write::PutAttachment(plugin.attached_to(cluster.id, view.now), expect))
        .with(Write::AddEvent(view.event("plugin-attaching", Some(cluster), message))))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AttachPlugin {
    name: String,
    version: String,
    /// Generation of the desired states in which the plugin was attached.
    pub(crate) generation: u64,
}

impl Workflow for AttachPlugin {
    const KIND: &'static str = "attach-plugin";
    const STEPS: &'static [&'static str] = &[LOAD];

    fn target(&self, _: &World, cluster: String) -> String {
        format!("{cluster}: {}@{}", self.name, self.version)
    }

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let (view, Self { name, version, .. }) = (run.view, self);
        let Some(cluster) = run.cluster() else {
            return no_longer_exists("the cluster");
        };
        let Some(attachment) = view.attachment(cluster.id, name) else {
            return no_longer_exists("the attachment");
        };
        let state_on = |report: &NodeReport, tenant| report.plugin(tenant, &cluster.name, attachment).into();
        let progress = rollout(run, cluster, LOAD, self.generation, "run it", state_on);
        if matches!(progress, Progress::Done(_)) {
            run.event(
                "plugin-attached",
                format!("cluster {} runs plugin {name}@{version}", cluster.name),
            );
        }
        progress
    }

    fn cancel(&self, _: &View) -> Result<Change, &'static str> {
        Err(IRREVOCABLE)
    }
}

pub(crate) const DETACH: Request = Request {
    name: "detach_plugin",
    doc: "Detaches a plugin from a cluster.\n\nIts commands become unknown. The data that they wrote stays.",
    options: &[IF_MATCH],
    replies: &[Reply::started::<ClusterChange>()],
    run: |call| Box::pin(call.decide(|view| plan_detach(call, view))),
    ..Request::change(Role::Admin, Scope::Tenant)
};

fn plan_detach(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let (cluster, name) = (call.cluster(view)?, call.name("name")?.to_owned());
    let attachment = view.attachment(cluster.id, &name);
    let attachment = attachment.ok_or_else(|| ApiError::not_found("plugin of the cluster", &name))?;
    // The write of the cluster changes its etag.
    let mut change = detaching(view, cluster, attachment).with(Write::cluster(cluster.clone()));
    // A plugin that nodes refuse must not keep itself attached.
    let attaches = |holder: &&Operation| workflow::of::<AttachPlugin>(holder).is_some_and(|attach| attach.name == name);
    if let Some(holder) = view.holder_of(&Lock::cluster(cluster.id)).filter(attaches) {
        call.require_match(cluster.revision)?;
        let superseded = Progress::failed("superseded", "the plugin was detached");
        change = change.with(Write::operation(superseded.of(holder, view.now)));
    } else {
        call.require_idle(view, cluster, UNCHANGEABLE)?;
    }
    // The change creates the next generation. It is refused if another change did so first.
    let generation = view.generation + 1;
    Decision::start(
        view,
        change,
        &workflow::new(view, Some(cluster), &DetachPlugin { name, generation }),
    )
}

/// Returns the change that detaches a plugin.
pub(super) fn detaching(view: &View, cluster: &Cluster, attachment: &Attachment) -> Change {
    let (path, name) = (view.cluster_path(cluster), &attachment.name);
    let message = format!("cluster {path} will no longer run plugin {name}");
    Change::from(Write::DeleteAttachment(cluster.id, name.clone(), attachment.revision))
        .with(Write::AddEvent(view.event("plugin-detaching", Some(cluster), message)))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DetachPlugin {
    name: String,
    /// Generation of the desired states in which the plugin was detached.
    generation: u64,
}

impl Workflow for DetachPlugin {
    const KIND: &'static str = "detach-plugin";
    const STEPS: &'static [&'static str] = &[UNLOAD];

    fn target(&self, _: &World, cluster: String) -> String {
        format!("{cluster}: {}", self.name)
    }

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let Some(cluster) = run.cluster() else {
            return no_longer_exists("the cluster");
        };
        let state_on = |report: &NodeReport, tenant| {
            let is_detached = report
                .plugins_of(tenant, &cluster.name)
                .all(|plugin| plugin.name != self.name);
            if is_detached { OnNode::Done } else { OnNode::NotYet }
        };
        let progress = rollout(run, cluster, UNLOAD, self.generation, "no longer run it", state_on);
        if matches!(progress, Progress::Done(_)) {
            run.event(
                "plugin-detached",
                format!("cluster {} no longer runs plugin {}", cluster.name, self.name),
            );
        }
        progress
    }

    fn cancel(&self, _: &View) -> Result<Change, &'static str> {
        Err(IRREVOCABLE)
    }
}

fn no_longer_exists(what: &str) -> Progress {
    Progress::failed("plugin-gone", format!("{what} no longer exists"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::options::Options;
    use crate::testing::{attachment, before, drive, observed, operation, world};
    use crate::waits::ROLLOUT_TIMEOUT;
    use tenure_control_model::{OperationState, PluginSeen, Refusal};
    use tenure_types::TenantId;

    fn requested(workflow: &impl Workflow, millis_ago: u64) -> World {
        let mut world = world();
        world.operations.push(operation(workflow));
        world.operations[0].created_at = before(millis_ago);
        world
    }

    fn attaching(millis_ago: u64) -> World {
        let attach = AttachPlugin {
            name: "ratelimit".to_owned(),
            version: "1.0.0".to_owned(),
            generation: 7,
        };
        let mut world = requested(&attach, millis_ago);
        world.attachments.push(attachment("ratelimit", 1));
        world
    }

    fn detaching(millis_ago: u64) -> World {
        let name = "ratelimit".to_owned();
        requested(&DetachPlugin { name, generation: 7 }, millis_ago)
    }

    fn running_plugin(number: u8) -> PluginSeen {
        PluginSeen {
            tenant: TenantId::new(1),
            cluster: "shop".to_owned(),
            name: "ratelimit".to_owned(),
            sha256: [number; 32],
            quarantined: None,
        }
    }

    /// Sets the plugin that nodes 1 and 2 report.
    fn report_on_both(world: &mut World, seen: PluginSeen) {
        for report in world.reports.iter_mut().take(2) {
            report.plugins = vec![seen.clone()].into();
        }
    }

    /// Returns the operation after a pass: its state, the detail of its step or its error, and the event.
    fn after_pass(world: &World) -> Option<(OperationState, String, Option<String>)> {
        let (observed, options) = (observed(), Options::default());
        let change = drive(&View::of(world, &observed, &options)).pop()?;
        let Write::PutOperation(operation, _) = &change.writes[0] else {
            panic!("{change:?}");
        };
        let event = change.writes.get(1).map(|write| {
            let Write::AddEvent(event) = write else {
                panic!("{write:?}");
            };
            format!("{}: {}", event.kind, event.message)
        });
        let error = operation
            .error
            .as_ref()
            .map(|error| format!("{}: {}", error.code, error.detail));
        let message = error.unwrap_or_else(|| operation.steps[0].detail.clone());
        Some((operation.state, message, event))
    }

    fn waiting(text: &str) -> Option<(OperationState, String, Option<String>)> {
        Some((OperationState::Running, text.to_owned(), None))
    }

    #[test]
    fn a_plugin_is_attached_once_every_node_of_the_cluster_runs_this_version() {
        let mut world = attaching(1000);
        assert_eq!(after_pass(&world), waiting("0 of 2 nodes run it; waiting for data-1"));
        report_on_both(&mut world, running_plugin(2));
        assert_eq!(
            after_pass(&world),
            waiting("0 of 2 nodes run it; waiting for data-1"),
            "another version"
        );
        report_on_both(&mut world, running_plugin(1));
        let done = after_pass(&world).unwrap();
        assert_eq!(
            (done.0, done.1.as_str()),
            (OperationState::Succeeded, "2 of 2 nodes run it")
        );
        assert_eq!(
            done.2.unwrap(),
            "plugin-attached: cluster shop runs plugin ratelimit@1.0.0"
        );
        // A plugin in quarantine was loaded all the same.
        world.reports[0].plugins[0].quarantined = Some("it trapped".to_owned());
        assert_eq!(after_pass(&world).unwrap().0, OperationState::Succeeded);
        // A plugin with the same name of another tenant does not count.
        world.reports[1].plugins[0].tenant = TenantId::new(2);
        assert_eq!(after_pass(&world), waiting("1 of 2 nodes run it; waiting for data-2"));
    }

    #[test]
    fn reports_of_an_older_generation_do_not_count() {
        for mut world in [attaching(1000), detaching(1000)] {
            if !world.attachments.is_empty() {
                report_on_both(&mut world, running_plugin(1));
            }
            world.reports[1].applied_generation = 6;
            let (state, message, _) = after_pass(&world).unwrap();
            assert_eq!(state, OperationState::Running);
            assert!(
                message.starts_with("1 of 2 nodes") && message.ends_with("waiting for data-2"),
                "{message}"
            );
        }
    }

    #[test]
    fn a_refusal_is_shown_and_fails_the_operation_after_a_minute() {
        let refused = |world: &mut World| {
            report_on_both(world, running_plugin(2));
            world.reports[0].plugins = vec![running_plugin(1)].into();
            world.reports[1].refusals.push(Refusal {
                stream: None,
                tenant: TenantId::new(1),
                cluster: "shop".to_owned(),
                reason: "the module does not start".to_owned(),
                plugin: Some("ratelimit".to_owned()),
            });
        };
        let mut world = attaching(60_000);
        refused(&mut world);
        let message = "1 of 2 nodes run it; data-2 failed: the module does not start";
        assert_eq!(after_pass(&world), waiting(message));
        let mut late = attaching(60_001);
        refused(&mut late);
        let message = "plugin-refused: data-2 failed: the module does not start".to_owned();
        assert_eq!(after_pass(&late), Some((OperationState::Failed, message, None)));
        // An older refusal does not count once the plugin runs.
        late.reports[1].plugins = vec![running_plugin(1)].into();
        assert_eq!(after_pass(&late).unwrap().0, OperationState::Succeeded);
        let message = "too-slow: waiting for data-1".to_owned();
        assert_eq!(
            after_pass(&attaching(60_001)),
            Some((OperationState::Failed, message, None))
        );
    }

    #[test]
    fn time_without_a_control_plane_does_not_count_against_the_timeout() {
        let (world, observed, options) = (attaching(600_000), observed(), Options::default());
        let state = |watching_for| {
            let mut view = View::of(&world, &observed, &options);
            view.watching_for = watching_for;
            let change = drive(&view).pop().unwrap();
            let Write::PutOperation(operation, _) = &change.writes[0] else {
                panic!("{change:?}");
            };
            operation.state
        };
        assert_eq!(state(ROLLOUT_TIMEOUT), OperationState::Running);
        assert_eq!(
            state(ROLLOUT_TIMEOUT + Duration::from_millis(1)),
            OperationState::Failed
        );
    }

    #[test]
    fn a_lost_node_is_not_waited_for_and_a_briefly_silent_one_is() {
        let mut world = attaching(1000);
        report_on_both(&mut world, running_plugin(1));
        world.nodes[1].seen_at = before(4000);
        assert_eq!(
            after_pass(&world),
            waiting("1 of 2 nodes run it; data-2 is not responding")
        );
        world.nodes[1].seen_at = before(10_001);
        let (state, message, _) = after_pass(&world).unwrap();
        assert_eq!(state, OperationState::Succeeded);
        assert_eq!(
            message,
            "1 of 2 nodes run it; not responding, and updated when they return: data-2"
        );
    }

    #[test]
    fn a_change_that_no_node_applied_is_not_done() {
        let lost = |world: &mut World| {
            for node in world.nodes.iter_mut() {
                node.seen_at = before(10_001);
            }
        };
        let unplaced = |world: &mut World| world.replicas.clear();
        type Case = (fn(&mut World), &'static str, &'static str);
        let cases: [Case; 2] = [
            (lost, "0 of 2 nodes", "not responding: data-1, data-2"),
            (unplaced, "0 of 0 nodes", "the cluster has no replicas yet"),
        ];
        for (change, counts, reason) in cases {
            for (requested, done) in [
                (attaching as fn(u64) -> World, "run it"),
                (detaching as fn(u64) -> World, "no longer run it"),
            ] {
                let (mut world, mut late) = (requested(60_000), requested(60_001));
                change(&mut world);
                change(&mut late);
                assert_eq!(after_pass(&world), waiting(&format!("{counts} {done}; {reason}")));
                let message = format!("too-slow: {reason}");
                assert_eq!(after_pass(&late), Some((OperationState::Failed, message, None)));
            }
        }
    }

    #[test]
    fn a_plugin_is_detached_once_no_node_of_the_cluster_runs_any_version() {
        let mut world = detaching(1000);
        report_on_both(&mut world, running_plugin(9));
        let message = "0 of 2 nodes no longer run it; waiting for data-1";
        assert_eq!(after_pass(&world), waiting(message));
        world.reports[0].plugins.clear();
        world.reports[1].plugins[0].name = "counter".to_owned();
        let done = after_pass(&world).unwrap();
        assert_eq!(done.0, OperationState::Succeeded);
        assert_eq!(
            done.2.unwrap(),
            "plugin-detached: cluster shop no longer runs plugin ratelimit"
        );
        world.clusters.clear();
        let message = "plugin-gone: the cluster no longer exists".to_owned();
        assert_eq!(after_pass(&world), Some((OperationState::Failed, message, None)));
    }
}

//! Operation that changes a cluster while it serves.
//! Guarantees that a request is refused as a whole, or that all its settings are written at once. The URL stays, and so do the primaries
//! whose nodes have room. No node applies a memory limit for which it has no room.
//!
//! 1. The request writes the settings, and places new replicas. If some have to move, nodes keep the old memory limit until they have. A
//!    higher limit stays reserved until the nodes have confirmed the lower one: see `lowering`.
//! 2. The nodes apply the settings. That also shows which nodes work: a primary may have died just before the request.
//! 3. Surplus replicas are removed, also if the operation fails or is cancelled.
//! 4. The operation waits for replicas to start or stop.
//!
//! A request with another number of shards starts the operation of `reshard` instead.

mod checks;
pub(crate) mod lowering;
mod replicas;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tenure_admin::{self as api, ClusterChange};
use tenure_control_model::{
    Change, Cluster, ClusterId, ClusterState, Expect, Lock, Lowered, NodeReport, Operation, Plugin, Role, Write,
    counted_spec,
};
use tenure_types::{Allowed, ClusterMode, ClusterSpec, StreamId, User};

use self::lowering::Lowering;
use super::create_cluster::{body, create, streams};
use super::plugins::{attaching, detaching};
use super::reshard;
use crate::certificates::completed_certificate;
use crate::clients::port_taken;
use crate::service::{
    Answer, ApiError, Argument, Body, Call, Code, DRY_RUN, Decision, Form, IF_MATCH, Reply, Request, Scope, Shape,
};
use crate::snapshots::window_from;
use crate::view::View;
use crate::waits::{OnNode, not_following, not_started, rollout_with_users, still_hosted};
use crate::workflow::{self, Progress, Run, Workflow};
use crate::{moves, reader, settings};

const APPLY: &str = "apply on nodes";
// The other steps are left out if the change doesn't need them.
const WAKE: &str = "wake up";
const FREE: &str = "free memory";
const MOVE: &str = "move replicas";
const START: &str = "start replicas";
const STOP: &str = "stop replicas";

const GROWN: &str = "it needed more memory than its node had";

const PART_OF_URL: &str = "cannot be changed, since it is part of the URL: a fork can have the other value";

const IF_NONE_MATCH: Argument = Argument(
    "If-None-Match",
    Form::Etags,
    "With `*`, only a cluster that does not exist is created.",
);

const FORCE: Argument = Argument(
    "force",
    Form::Flag,
    "Switches to cluster mode although the application has used keys of different slots together within a week.",
);

pub(crate) const PATCH: Request = Request {
    name: "update_cluster",
    doc: "Changes a cluster while it serves.\n\n\
          Settings that the body does not have stay as they are. A change that cannot work is refused as a whole. Tags and \
          deletion protection need no operation, and can be changed while one is in progress.",
    options: &[IF_MATCH, DRY_RUN, FORCE],
    body: Body::Json(Shape::of::<api::ClusterSettings>()),
    replies: &[
        Reply::of::<ClusterChange>(202, "An operation has started, or is still in progress."),
        Reply::of::<ClusterChange>(
            200,
            "There is nothing to wait for. With `dry_run`: the cluster as it would be.",
        ),
    ],
    problems: &[507],
    run: |call| Box::pin(patch(call)),
    ..Request::change(Role::Admin, Scope::Tenant)
};

async fn patch(call: &Call) -> Result<Answer, ApiError> {
    let requested: api::ClusterSettings = call.read().map_err(name_fixed_fields)?;
    // Looked up first, so that a wrong name of a cluster is reported as such.
    call.cluster(&call.view)?;
    let policy = Policy::of(call, requested.eviction_policy.as_deref()).await?;
    decide(call, &policy, |_, before| settings::changed(before, &requested)).await
}

/// Says of the fields that only a new cluster has why they are refused. They are unknown here, but not mistyped.
fn name_fixed_fields(mut error: ApiError) -> ApiError {
    for field in &mut error.errors {
        if ["/tls", "/own_port"].contains(&field.field.as_str()) {
            error.detail = error.detail.replace(
                &format!("{}: {}", field.field, field.rule),
                &format!("{}: {PART_OF_URL}", field.field),
            );
            PART_OF_URL.clone_into(&mut field.rule);
        }
    }
    error
}

pub(crate) const PUT: Request = Request {
    name: "put_cluster",
    doc: "Creates a cluster, or changes it to match the body.\n\n\
          The request can be repeated: it changes nothing if the cluster matches. Settings that the body does not have return \
          to their defaults; if it has `restore`, those that come from the source stay. `restore` has no other effect on a \
          cluster that exists. A password that the cluster does not accept replaces the ones that it has. Plugins that add \
          commands stay attached.",
    options: &[IF_MATCH, IF_NONE_MATCH, DRY_RUN, FORCE],
    body: Body::Json(Shape::of::<api::CreateCluster>()),
    run: |call| Box::pin(put(call)),
    ..PATCH
};

async fn put(call: &Call) -> Result<Answer, ApiError> {
    let requested: api::CreateCluster = call.read()?;
    if requested.name != call.name("cluster")? {
        return Err(ApiError::invalid_field(
            "/name",
            "the name in the path: a cluster cannot be renamed",
        ));
    }
    if call.cluster(&call.view).is_err() {
        if call.get(IF_MATCH.0).is_some() {
            let detail = "the cluster does not exist, so If-Match cannot have its etag";
            return Err(ApiError::new(Code::PreconditionFailed, detail));
        }
        match create(call, requested.clone()).await {
            // Another request was faster.
            Err(error) if error.code == Code::AlreadyExists => {}
            created => return created,
        }
    }
    if call.get(IF_NONE_MATCH.0).is_some_and(|etags| etags.trim() == "*") {
        return Err(ApiError::new(
            Code::PreconditionFailed,
            "the cluster exists, but If-None-Match is *",
        ));
    }
    let inherits = requested
        .restore
        .as_ref()
        .is_some_and(|restore| restore.cluster.is_some());
    let default = (!inherits).then_some(ClusterSpec::default().eviction_policy.name());
    let policy = Policy::of(call, requested.settings.eviction_policy.as_deref().or(default)).await?;
    let described = |view: &View, before: &Cluster| {
        if before.state == ClusterState::Creating && view.holder_of(&Lock::cluster(before.id)).is_none() {
            call.require_idle(view, before, "")?;
        }
        let mut after = body::described(before, &requested, inherits.then_some(&before.spec))?;
        if !inherits && body::gets_no_replica(&requested, view) {
            after.spec.replicas = 0;
        }
        settings::keep_grown_memory(&mut after.spec, &before.spec);
        let (old, new) = (before.spec, after.spec);
        if new.tls != old.tls {
            return Err(ApiError::invalid_field(
                "/tls",
                format!("{PART_OF_URL}; the cluster has {}", old.tls),
            ));
        }
        if requested.own_port == Some(before.port.is_none()) {
            let rule = format!("{PART_OF_URL}; the cluster has {}", before.port.is_some());
            return Err(ApiError::invalid_field("/own_port", rule));
        }
        let hash = settings::hash(&requested.password);
        if let Some(user) = after
            .user_mut(User::DEFAULT)
            .filter(|user| !user.passwords.items().contains(&hash))
        {
            user.passwords = Allowed::Only(vec![hash]);
        }
        Ok(after)
    };
    decide(call, &policy, described).await
}

/// Changes a cluster to the row that `wanted` returns.
async fn decide(
    call: &Call,
    policy: &Policy,
    wanted: impl Fn(&View, &Cluster) -> Result<Cluster, ApiError> + Send + Sync,
) -> Result<Answer, ApiError> {
    // Not the view of the call: another request may just have created the cluster.
    let view = &call.service.view().await?;
    let before = call.cluster(view)?;
    let shards = wanted(view, &as_requested(before))?.spec.shards;
    let mut streams = streams::placeholders(shards);
    if shards != before.requested_spec().shards && !call.is_dry_run() {
        // Stream numbers are never reused, so they are allocated only if the change is possible.
        plan(call, view, policy, &streams, |before| wanted(view, before))?;
        streams = streams::allocate(call, shards).await?;
    } else if !call.is_dry_run() {
        streams.clear();
    }
    call.decide(|view| plan(call, view, policy, &streams, |before| wanted(view, before)))
        .await
}

/// Returns a cluster with the settings that a request is compared with, so that repeating it changes nothing.
fn as_requested(cluster: &Cluster) -> Cluster {
    let spec = cluster.requested_spec();
    Cluster {
        // Clusters of earlier builds have no mode, which is no difference.
        spec: ClusterSpec {
            mode: Some(spec.mode()),
            ..spec
        },
        ..cluster.clone()
    }
}

/// Requested eviction policy.
enum Policy {
    Unchanged,
    BuiltIn,
    Plugin(Plugin),
}

impl Policy {
    async fn of(call: &Call, name: Option<&str>) -> Result<Self, ApiError> {
        let plugin = settings::evicting_plugin(call, name).await?;
        Ok(plugin.map_or(name.map_or(Self::Unchanged, |_| Self::BuiltIn), Self::Plugin))
    }

    /// Returns the change of the cluster's plugins.
    fn change(&self, view: &View, cluster: &Cluster) -> Result<Change, ApiError> {
        match (self, view.attachments_of(cluster.id).find(|plugin| plugin.evicts)) {
            (Self::Plugin(plugin), _) => attaching(view, cluster, plugin),
            (Self::BuiltIn, Some(attached)) => Ok(detaching(view, cluster, attached)),
            (Self::BuiltIn | Self::Unchanged, _) => Ok(Change::default()),
        }
    }
}

/// Plans the change of a cluster to the row that `wanted` returns. `streams`: those of new shards.
fn plan(
    call: &Call,
    view: &View,
    policy: &Policy,
    streams: &[StreamId],
    wanted: impl Fn(&Cluster) -> Result<Cluster, ApiError>,
) -> Result<Decision, ApiError> {
    let stored = call.cluster(view)?;
    let before = &as_requested(stored);
    call.require_match(before.revision)?;
    if before.state == ClusterState::Deleting {
        return Err(ApiError::not_active(before, "it is being deleted"));
    }
    let (mut after, mut change) = (wanted(before)?, policy.change(view, before)?);
    if after.spec.reader && !before.spec.reader {
        reader::open(view, &mut after, None)?;
        // At once, so that the URL works when the operation ends.
        after.certificate = completed_certificate(view, &after);
    }
    let (old, new) = (before.spec, after.spec);
    let concerns_nodes = new != old || after.users != before.users || !change.writes.is_empty();
    if new.restore_window_seconds != old.restore_window_seconds {
        after.window_from = Some(window_from(before, view.now));
    }
    let reshards = new.shards != old.shards;
    if reshards && !change.writes.is_empty() {
        let rule = "a plugin as the old or the new policy applies to all shards at once: change it in a request without shards";
        return Err(ApiError::invalid_field("/eviction_policy", rule));
    }
    // A resharding doesn't wait for unreachable nodes to drop the old password.
    if reshards && after.users != before.users {
        let rule = "the current one in a request that changes shards: change the password first";
        return Err(ApiError::invalid_field("/password", rule));
    }
    let new_port = new.reader_port.filter(|_| !old.reader);
    change.writes.extend(new_port.and_then(|port| port_taken(view, port)));
    if new.memory_bytes < old.memory_bytes && !reshards {
        after.lowered = Some(lowered(view, before));
    }
    let reserved = stored.reserving_spec();
    if concerns_nodes && (stored.awaits_lowering() || new.memory_bytes < old.memory_bytes) {
        after.held_memory_bytes = Some(reserved.memory_bytes).filter(|bytes| *bytes > new.memory_bytes);
    }
    if concerns_nodes || after != *before {
        let message = format!(
            "cluster {} changes: {}",
            view.cluster_path(before),
            differences(before, &after)
        );
        let event = view.event("cluster-updating", Some(before), message);
        if reshards {
            after.resharding = Some(reshard::begun(view, before.id, new));
        }
        // The current shards keep their settings during a resharding. A limit that was about to shrink by itself stays.
        let spec = after.resharding.map_or(new, |_| stored.reserving_spec());
        if reshards {
            after.held_memory_bytes = None;
        }
        let row = Cluster { spec, ..after.clone() };
        change.writes.extend([Write::cluster(row), Write::AddEvent(event)]);
    }
    if !concerns_nodes {
        let running = view.holder_of(&Lock::cluster(before.id)).filter(|_| !call.is_dry_run());
        return Decision::of_cluster(view, change, before.id, running);
    }
    call.require_idle(view, before, "it cannot be changed")?;
    replicas::check_room_to_stay_awake(view, &view.after(&change), before)?;
    if reshards {
        checks::check_resharding(view, before, &new)?;
        settings::permit(call, view, call.tenant(view)?, &new, Some(&old))?;
        return reshard::plan(call, view, change, &after, streams);
    }
    if new.memory_bytes < old.memory_bytes {
        checks::check_keys_fit(view, view.shards_of(before.id), &new)?;
    }
    if call.get(FORCE.0) != Some("true") {
        checks::check_mode(view, before, &new)?;
    }
    let tenant = call.tenant(view)?;
    settings::permit(call, view, tenant, &new, Some(&old))?;
    // Replicas that are added together with a lower limit count with the old one, which may stay. Those that go get a higher one first.
    let counted = counted_spec(view, stored);
    settings::check_limits(view, tenant, &counted_spec(view, &after), Some(&counted))?;
    make_room(view, &mut change, &mut after, &reserved)?;
    if new.mode() == ClusterMode::Cluster {
        change.writes.extend(replicas::own_ports(&view.after(&change), &after)?);
    }
    if new.replicas > old.replicas {
        change.writes.extend(replicas::additions(&view.after(&change), &after)?);
    }
    if call.is_dry_run() {
        return Decision::of_cluster(view, change, before.id, None);
    }
    let operation = operation(view, before, |step| match step {
        WAKE => after.awaits_lowering() && old.sleep_after().is_some(),
        FREE => after.awaits_lowering(),
        MOVE => after.held_memory_bytes.is_some() && !after.awaits_lowering(),
        START => new.replicas > old.replicas,
        STOP => new.replicas < old.replicas,
        _ => true,
    });
    Decision::start(view, change, &operation)
}

/// Plans a step of a memory limit that changes by itself. Only a step for which replicas move has an operation: others must neither wait for
/// the operations of the tenant, nor refuse them.
pub(crate) fn resize(view: &View, before: &Cluster, memory_bytes: u64) -> Result<Change, ApiError> {
    let mut after = before.clone();
    after.spec.memory_bytes = memory_bytes;
    if memory_bytes < before.spec.memory_bytes {
        after.lowered = Some(lowered(view, before));
        after.held_memory_bytes = Some(before.spec.memory_bytes);
    }
    let tenant = view.tenant(before.tenant).ok_or_else(ApiError::internal)?;
    let counted = counted_spec(view, before);
    let wanted = ClusterSpec {
        memory_bytes,
        ..counted
    };
    settings::check_limits(view, tenant, &wanted, Some(&counted))?;
    // Quotas and room were checked in this generation.
    let mut change = Change::from(Write::ExpectGeneration(view.generation)).with(Write::cluster(after.clone()));
    make_room(view, &mut change, &mut after, &before.spec)?;
    if after.held_memory_bytes.is_none() || after.awaits_lowering() {
        return Ok(change);
    }
    if let Some(holder) = view.holder_of(&Lock::cluster(before.id)) {
        return Err(ApiError::in_progress(holder));
    }
    let operation = operation(view, before, |step| [MOVE, APPLY].contains(&step));
    Ok(change.with(Write::PutOperation(operation, Expect::Absent)))
}

/// Adds the moves of replicas that are too large for their nodes after `change`. The cluster holds its old limit until they have ended.
fn make_room(view: &View, change: &mut Change, after: &mut Cluster, old: &ClusterSpec) -> Result<(), ApiError> {
    let changed = view.after(change);
    if after.spec.reserved_bytes() <= old.reserved_bytes() || replicas::too_large(&changed, after).is_empty() {
        return Ok(());
    }
    let moves = replicas::moves(&changed, after)?;
    after.held_memory_bytes = Some(old.memory_bytes);
    after.revision = after.revision.next();
    change.writes.push(Write::cluster(after.clone()));
    let begun = moves.into_iter().flat_map(|planned| planned.begin(view, GROWN));
    change.writes.extend(begun);
    Ok(())
}

/// Returns the memory that the earlier moments of a cluster need, if its limit is lowered now.
fn lowered(view: &View, before: &Cluster) -> Lowered {
    let (at, from) = (view.now, window_from(before, view.now));
    let earlier = before.lowered.filter(|lowered| lowered.at > from);
    let earlier_bytes = earlier.map_or(0, |lowered| lowered.from_bytes);
    let from_bytes = earlier_bytes.max(before.spec.memory_bytes);
    Lowered { at, from_bytes }
}

/// Returns the operation of a change.
fn operation(view: &View, before: &Cluster, has_step: impl Fn(&str) -> bool) -> Operation {
    // The change creates the next generation. It is refused if another change did so first.
    let (rollout, cluster) = (Some(view.generation + 1), before.id);
    let update = UpdateCluster {
        rollout,
        cluster,
        request_bytes_max: before.spec.request_bytes_max,
    };
    let mut operation = workflow::new(view, Some(before), &update);
    operation.steps.retain(|step| has_step(&step.name));
    operation
}

/// Returns the differences between two rows for an event, such as `replicas from 1 to 2, the password`.
fn differences(before: &Cluster, after: &Cluster) -> String {
    let settings = |cluster: &Cluster| {
        let mut settings = serde_json::to_value(cluster.spec).unwrap_or_default();
        settings["archive_bytes_max"] = cluster.spec.archive_bytes().into();
        settings["deletion_protection"] = cluster.is_protected.into();
        settings
    };
    let (old, new) = (settings(before), settings(after));
    // A setting that is off is absent.
    let text = |value: &Value, other: &Value| match (value, other) {
        (Value::Null, Value::Bool(_)) => "false".to_owned(),
        (Value::Null, Value::Number(_)) => "0".to_owned(),
        _ => value.to_string().replace('"', ""),
    };
    let names = BTreeSet::from_iter(
        [&old, &new]
            .into_iter()
            .filter_map(Value::as_object)
            .flat_map(Map::keys),
    );
    let changed = names
        .into_iter()
        .map(|name| (name, &old[name], &new[name]))
        .filter(|(_, old, new)| old != new);
    let mut all =
        Vec::from_iter(changed.map(|(name, old, new)| format!("{name} from {} to {}", text(old, new), text(new, old))));
    all.extend((before.tags != after.tags).then(|| "its tags".to_owned()));
    all.extend((before.users != after.users).then(|| "its password".to_owned()));
    if all.is_empty() {
        "its eviction policy".to_owned()
    } else {
        all.join(", ")
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct UpdateCluster {
    /// Generation of the desired states with the change. `None` once the nodes have applied it.
    rollout: Option<u64>,
    cluster: ClusterId,
    /// Size limit of requests before the change. It falls with the memory, so it comes back with it.
    #[serde(default)]
    request_bytes_max: u64,
}

impl Workflow for UpdateCluster {
    const KIND: &'static str = "update-cluster";
    const STEPS: &'static [&'static str] = &[WAKE, FREE, MOVE, APPLY, START, STOP];

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let view = run.view;
        let Some(cluster) = run.cluster() else {
            return Progress::failed("superseded", "the cluster was deleted");
        };
        if cluster.awaits_lowering() {
            return self.lower(run, cluster);
        }
        if cluster.held_memory_bytes.is_some() {
            return self.move_replicas(run, cluster);
        }
        let mut done = String::new();
        if let Some(generation) = self.rollout {
            let policy = view
                .attachments_of(cluster.id)
                .find(|plugin| plugin.attached_at == run.operation.created_at);
            let state_on = |report: &NodeReport, tenant| {
                policy.map_or(OnNode::Done, |policy| {
                    report.plugin(tenant, &cluster.name, policy).into()
                })
            };
            let progress = rollout_with_users(run, cluster, APPLY, generation, state_on);
            if !matches!(progress, Progress::At(..)) {
                replicas::removals(view, cluster)
                    .into_iter()
                    .for_each(|write| run.write(write));
            }
            let Progress::Done(detail) = progress else {
                return progress;
            };
            run.remember(&Self { rollout: None, ..*self });
            if run.has_step(STOP) {
                return Progress::At(STOP, "starting".to_owned());
            }
            done = detail;
        }
        let mut added = view
            .members_of_cluster(cluster.id)
            .filter(|replica| replica.since >= run.operation.created_at);
        let starting =
            added.find_map(|replica| not_started(view, cluster, replica).or_else(|| not_following(view, replica)));
        let waits = [(START, starting), (STOP, still_hosted(view, cluster))];
        for (step, waiting) in waits.into_iter().filter(|(step, _)| run.has_step(step)) {
            if let Some(waiting) = waiting {
                return Progress::At(step, waiting);
            }
        }
        run.event("cluster-updated", format!("cluster {} was changed", cluster.name));
        Progress::Done(done)
    }

    /// The cluster keeps the new settings, except a memory limit that its nodes don't have yet.
    fn cancel(&self, view: &View) -> Result<Change, &'static str> {
        let Some(cluster) = view.cluster(self.cluster) else {
            return Ok(Change::default());
        };
        let mut writes = replicas::removals(view, cluster);
        if cluster.held_memory_bytes.is_some() {
            let rest = view.after(&Change { writes: writes.clone() });
            let added = rest.members_of_cluster(cluster.id);
            writes.extend(moves::abort(&rest, added, "the change was cancelled"));
            let held = cluster.held_spec();
            let restored = ClusterSpec {
                request_bytes_max: self.request_bytes_max.max(held.request_bytes_max),
                ..held
            };
            writes.push(Write::cluster(Cluster {
                spec: restored.check().map_or(held, |()| restored),
                held_memory_bytes: None,
                ..cluster.clone()
            }));
        }
        Ok(Change { writes })
    }
}

impl UpdateCluster {
    /// Waits until all replicas are on nodes with room for them, and then gives nodes the new memory limit.
    fn move_replicas(&self, run: &mut Run<'_>, cluster: &Cluster) -> Progress {
        let view = run.view;
        // The target of a move may have been lost.
        let begun = match replicas::moves(view, cluster) {
            Ok(moves) => Vec::from_iter(moves.into_iter().flat_map(|planned| planned.begin(view, GROWN))),
            Err(obstacle) => return Progress::At(MOVE, obstacle.detail),
        };
        let starting = (!begun.is_empty()).then(|| "starting".to_owned());
        begun.into_iter().for_each(|write| run.write(write));
        let moving = view
            .members_of_cluster(cluster.id)
            .find_map(|replica| moves::in_progress(view, replica));
        if let Some(waiting) = moving.or(starting).or_else(|| still_hosted(view, cluster)) {
            return Progress::At(MOVE, waiting);
        }
        let row = Cluster {
            held_memory_bytes: None,
            ..cluster.clone()
        };
        self.apply_limit(run, Write::cluster(row))
    }

    /// Waits until the nodes have confirmed the lower memory limit, and then ends the reservation of the old one.
    fn lower(&self, run: &mut Run<'_>, cluster: &Cluster) -> Progress {
        match Lowering::of(run.view, cluster, self.rollout.unwrap_or(0)) {
            Lowering::Wakes(waiting) if run.has_step(WAKE) => Progress::At(WAKE, waiting),
            Lowering::Wakes(waiting) | Lowering::Frees(waiting) => Progress::At(FREE, waiting),
            Lowering::Confirmed => self.apply_limit(run, lowering::confirmed(run.view, cluster)),
            Lowering::Refused(refusal) => {
                let undone = self.cancel(run.view).unwrap_or_default();
                undone.writes.into_iter().for_each(|write| run.write(write));
                Progress::failed("memory-in-use", format!("the memory limit stays: {refusal}"))
            }
        }
    }

    /// Gives nodes the memory limit that was held back, by this write of the cluster.
    fn apply_limit(&self, run: &mut Run<'_>, cluster: Write) -> Progress {
        let view = run.view;
        run.write(Write::ExpectGeneration(view.generation));
        run.write(cluster);
        let rollout = Some(view.generation + 1);
        run.remember(&Self { rollout, ..*self });
        Progress::At(APPLY, "starting".to_owned())
    }
}

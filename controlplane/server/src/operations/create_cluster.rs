//! Operation that creates a cluster, with no data or with restored data.
//! A cluster is created as a whole or not at all. Each replica gets a node and a port. The
//! reconcilers issue its certificate, and the nodes create its streams.

pub(super) mod body;
mod progress;
mod restore;
pub(super) mod streams;

use std::collections::BTreeMap;

use tenure_admin::{self as api, ClusterChange, Restore, reason};
use tenure_control_model::{
    Attachment, Beginning, Change, Cluster, ClusterId, ClusterState, Expect, Lineage, Operation, OperationState,
    PLUGINS_OF_CLUSTER_MAX, Placed, PlacementRequest, Revision, Role, Shard, ShardId, SlotRange, StepState, Write,
    place,
};
use tenure_control_store::Limit;
use tenure_types::{ClusterSpec, StreamId, User};

pub(crate) use self::progress::CreateCluster;
use self::restore::{Source, Tails};
use crate::clients::port_taken;
use crate::service::{
    Answer, ApiError, Body, Call, Code, DRY_RUN, Decision, Reply, Request, Scope, Shape, formats, limit_reached,
};
use crate::view::{View, new_id};
use crate::{reader, settings, workflow};

pub(crate) const REQUEST: Request = Request {
    name: "create_cluster",
    doc: "Creates a cluster.\n\n\
          Its shards are placed at once, and an operation starts them. With `dry_run` nothing is created, and the \
          response shows the planned cluster.",
    options: &[DRY_RUN],
    body: Body::Json(Shape::of::<api::CreateCluster>()),
    replies: &[
        Reply::of::<ClusterChange>(202, "The cluster is placed and is being started."),
        Reply::of::<ClusterChange>(
            200,
            "With `dry_run`: the planned cluster. Its ids and streams are placeholders.",
        ),
    ],
    problems: &[507],
    run: |call| Box::pin(async { create(call, call.read()?).await }),
    ..Request::change(Role::Admin, Scope::Tenant)
};

/// Cluster that has to be placed.
struct New {
    requested: api::CreateCluster,
    cluster: Cluster,
    plugins: Vec<Attachment>,
    /// Tails of the streams that its data is restored from.
    tails: Tails,
    /// One stream for each shard.
    streams: Vec<StreamId>,
}

pub(super) async fn create(call: &Call, requested: api::CreateCluster) -> Result<Answer, ApiError> {
    let (view, tenant) = (&call.view, call.tenant(&call.view)?);
    if let Some(cluster) = view.cluster_named(tenant.id, &requested.name) {
        return Err(name_taken(cluster));
    }
    let source = restore::source(view, tenant, &requested)?;
    let blank = Cluster {
        id: ClusterId::new(new_id()),
        tenant: tenant.id,
        name: formats::name(&requested.name)?,
        state: ClusterState::Creating,
        spec: ClusterSpec::default(),
        tags: BTreeMap::new(),
        is_protected: false,
        window_from: None,
        lowered: None,
        seed: rand::random(),
        users: vec![User::new(User::DEFAULT, Some(settings::hash(&requested.password)))],
        certificate: None,
        // `plan` chooses it.
        port: None,
        slots_crossed_at: None,
        created_at: view.now,
        revision: Revision::FIRST,
        held_memory_bytes: None,
        resharding: None,
        client_certificates: None,
    };
    let mut cluster = body::described(&blank, &requested, source.as_ref().map(|source| &source.spec))?;
    if body::gets_no_replica(&requested, view) {
        cluster.spec.replicas = 0;
    }
    let (source, spec) = (source.as_ref(), cluster.spec);
    let mut new = New {
        plugins: plugins(call, &requested, source, &cluster).await?,
        tails: restore::tails(call, source, &requested).await?,
        streams: streams::placeholders(spec.shards),
        requested,
        cluster,
    };
    if !call.is_dry_run() {
        // Stream numbers are never reused, so they are allocated only if there is capacity.
        plan(call, view, &new)?;
        new.streams = streams::allocate(call, spec.shards).await?;
    }
    call.decide(|view| plan(call, view, &new)).await
}

fn plan(call: &Call, view: &View, new: &New) -> Result<Decision, ApiError> {
    let tenant = call.tenant(view)?;
    if let Some(cluster) = view.cluster_named(tenant.id, &new.requested.name) {
        return Err(name_taken(cluster));
    }
    settings::permit(call, view, tenant, &new.cluster.spec, None)?;
    let source = restore::source(view, tenant, &new.requested)?;
    let source = source.as_ref();
    let (cluster, new_port) = &with_addresses(view, new, source)?;
    let plans = restore::shard_plans(tenant, &new.requested, source, cluster, &new.tails)?;
    let ask = PlacementRequest {
        engine_min: source.map_or(0, |source| source.engine_min),
        ..PlacementRequest::of(cluster)
    };
    let placed = place(&view.inventory(), &ask);
    let placed = placed.map_err(|no_capacity| ApiError::not_placed(&no_capacity, no_capacity.to_string()))?;
    let mut change = Change::from(Write::PutCluster(cluster.clone(), Expect::Absent));
    let shards = (1..).zip(plans).zip(&new.streams);
    let shards = shards.map(|((number, (slots, beginning)), stream)| (number, slots, beginning, *stream));
    change
        .writes
        .extend(added_shards(view, cluster.id, Lineage::default(), shards, placed));
    let event = |kind, message| {
        let message = format!("cluster {} {message}", view.cluster_path(cluster));
        Write::AddEvent(view.event(kind, Some(cluster), message))
    };
    for plugin in &new.plugins {
        let message = format!("will run plugin {}@{}", plugin.name, plugin.version);
        change.writes.extend([
            Write::PutAttachment(plugin.clone(), Expect::Absent),
            event("plugin-attaching", message),
        ]);
    }
    if call.is_dry_run() {
        return Decision::of_cluster(view, change, cluster.id, None);
    }
    change.writes.extend(new_port.and_then(|port| port_taken(view, port)));
    let restore = new.requested.restore.as_ref();
    change = change.with(event("cluster-created", request_message(&cluster.spec, restore)));
    Decision::start(view, change, &operation(view, cluster, restore.is_some()))
}

/// Returns the writes that add shards with their members. `shards`: the number, slots, initial data and stream of each.
pub(super) fn added_shards(
    view: &View,
    cluster: ClusterId,
    lineage: Lineage,
    shards: impl Iterator<Item = (u16, Vec<SlotRange>, Beginning, StreamId)>,
    placed: Vec<Vec<Placed>>,
) -> Vec<Write> {
    let mut writes = Vec::new();
    for ((number, slots, beginning, stream), mut members) in shards.zip(placed) {
        // The first member becomes the primary, and the others have to be able to follow it. With equal engines the
        // order of the placement stays.
        members.sort_by_key(|member| view.engine_of(member.node));
        let id = ShardId::new(new_id());
        let shard = members.first().map(|first| Shard {
            id,
            cluster,
            name: format!("{number:04}"),
            slots,
            stream,
            preferred: first.node,
            give_up: None,
            owned: None,
            beginning,
            lineage,
            portion_bytes_max: Vec::new(),
            revision: Revision::FIRST,
        });
        writes.extend(shard.map(|shard| Write::PutShard(shard, Expect::Absent)));
        writes.extend(members.into_iter().map(|member| member.added(id, view.now)));
    }
    writes
}

/// Returns the operation, whose first step the request has done. `restores` is set if the cluster begins with data.
fn operation(view: &View, cluster: &Cluster, restores: bool) -> Operation {
    let mut operation = workflow::new(view, Some(cluster), &CreateCluster {});
    operation.state = OperationState::Running;
    operation
        .steps
        .retain(|step| restores || step.name != progress::RESTORE);
    if let Some(placed) = operation.steps.first_mut() {
        placed.state = StepState::Done;
    }
    operation
}

/// Returns the event message about the request.
fn request_message(spec: &ClusterSpec, restore: Option<&Restore>) -> String {
    let counted = |count: u16, what| format!("{count} {what}{}", if count == 1 { "" } else { "s" });
    let message = format!(
        "was requested: {} with {} each",
        counted(spec.shards, "shard"),
        counted(spec.replicas.into(), "replica")
    );
    let Some(Restore {
        cluster,
        at,
        lsns,
        rdb_file,
        plugins: _,
    }) = restore
    else {
        return message;
    };
    let as_of = match lsns {
        Some(lsns) => {
            let lsns = lsns.iter().map(|(shard, lsn)| format!("{shard}={lsn}"));
            format!("LSN {}", lsns.collect::<Vec<_>>().join(" "))
        }
        None => at.clone().unwrap_or_else(|| "now".to_owned()),
    };
    match (cluster, rdb_file) {
        (Some(cluster), _) => format!("{message}, with the data of {cluster} as of {as_of}"),
        (None, Some(file)) => format!("{message}, with the data in {file}"),
        (None, None) => message,
    }
}

/// Returns a new cluster with the ports of its URLs, and the last of them that it has not had before.
fn with_addresses(view: &View, new: &New, source: Option<&Source>) -> Result<(Cluster, Option<u16>), ApiError> {
    // A cluster that is deleted and restored keeps its URLs, unless a port was given to another one.
    let old = source.filter(|source| source.name == new.requested.name);
    let old_ports @ [old_port, old_reader_port] = old.map_or([None; 2], |old| [old.port, old.spec.reader_port]);
    let mut cluster = Cluster {
        port: client_port(view, new, old_port)?,
        ..new.cluster.clone()
    };
    reader::check_name(view, &cluster)?;
    if cluster.spec.reader {
        reader::open(view, &mut cluster, old_reader_port)?;
    }
    let new_ports = cluster.client_ports().filter(|port| !old_ports.contains(&Some(*port)));
    Ok((cluster, new_ports.last()))
}

/// Returns the port for clients of a new cluster. `None` on request or if all are in use: it then has its name on the port that all share.
fn client_port(view: &View, new: &New, preferred: Option<u16>) -> Result<Option<u16>, ApiError> {
    let (clients, own_port) = (&view.options.clients, new.requested.own_port);
    let has_name = clients.shared().is_some() && new.cluster.spec.tls;
    if own_port == Some(false) {
        let rule = "true, unless the cluster has TLS and the platform has a shared port: [clients] shared_port in the configuration of the \
                    control plane";
        return has_name
            .then_some(None)
            .ok_or_else(|| ApiError::invalid_field("/own_port", rule));
    }
    let port = clients.free_port(view, &new.cluster, &new.requested.name, preferred);
    if port.is_some() || has_name && own_port.is_none() {
        return Ok(port);
    }
    Err(ApiError::no_free_port(view))
}

/// Returns the plugins of a new cluster: the requested eviction policy, and those of the source.
async fn plugins(
    call: &Call,
    requested: &api::CreateCluster,
    source: Option<&Source>,
    cluster: &Cluster,
) -> Result<Vec<Attachment>, ApiError> {
    let policy = requested.settings.eviction_policy.as_deref();
    let mut plugins = Vec::from_iter(settings::evicting_plugin(call, policy).await?);
    let inherits = requested.restore.as_ref().and_then(|restore| restore.plugins) != Some(false);
    for (name, version) in source.iter().filter(|_| inherits).flat_map(|source| &source.plugins) {
        let plugin = call.plugin(name, version).await.map_err(|mut error| {
            if error.code == Code::NotFound {
                error.detail += ", which the deleted cluster ran: push it again, or restore without plugins";
            }
            error
        })?;
        let is_replaced = plugin.evicts && policy.is_some() || plugins.iter().any(|other| other.name == *name);
        plugins.extend((!is_replaced).then_some(plugin));
    }
    if plugins.len() as u64 > PLUGINS_OF_CLUSTER_MAX {
        return Err(limit_reached(Limit::PluginsOfCluster));
    }
    Ok(Vec::from_iter(
        plugins
            .iter()
            .map(|plugin| plugin.attached_to(cluster.id, cluster.created_at)),
    ))
}

fn name_taken(cluster: &Cluster) -> ApiError {
    let name = cluster.name.as_str();
    let taken = |detail| ApiError::new(Code::AlreadyExists, detail);
    match cluster.state {
        ClusterState::Deleting => taken(format!(
            "the cluster {name:?} is still being deleted: wait until that is done"
        ))
        .because(reason::BEING_DELETED),
        ClusterState::Creating | ClusterState::Active => taken(format!(
            "the tenant has a cluster {name:?} already: choose another name"
        )),
    }
}

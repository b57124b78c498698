//! Operation that creates a cluster, with no data or with restored data.
//! A cluster is created as a whole or not at all. Each replica gets a node and a port that no other replica has. The
//! reconcilers issue its certificate, and the nodes create its streams.

mod body;
mod progress;
mod restore;
mod streams;

use std::collections::BTreeSet;

use tenure_admin::{self as api, ClusterChange, Restore};
use tenure_control_model::{
    Attachment, Change, Cluster, ClusterId, ClusterState, Expect, Gateway, Inventory, Operation, OperationState,
    Placed, PlacementRequest, Replica, ReplicaState, Revision, Role, Shard, ShardId, StepState, Write, check_quotas,
    free_client_port, place,
};
use tenure_types::{ClusterSpec, StreamId};

pub(crate) use self::progress::CreateCluster;
use self::restore::Tails;
use crate::service::body::read_with_parts;
use crate::service::{Answer, ApiError, Body, Call, Code, DRY_RUN, Decision, Reply, Request, Scope, Shape, rules};
use crate::view::{View, new_id};
use crate::workflow;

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
    run: |call| Box::pin(create(call)),
    ..Request::change(Role::Admin, Scope::Tenant)
};

/// Cluster that has to be placed.
struct New {
    requested: api::CreateCluster,
    cluster: Cluster,
    /// Eviction policy that is a plugin.
    policy: Option<Attachment>,
    /// Tails of the streams that its data is restored from.
    tails: Tails,
    /// One stream for each shard.
    streams: Vec<StreamId>,
}

async fn create(call: &Call) -> Result<Answer, ApiError> {
    let requested: api::CreateCluster = read_with_parts(&call.input.body, body::FIELDS, body::PARTS)?;
    let (view, tenant) = (&call.view, call.tenant(&call.view)?);
    if let Some(cluster) = view.cluster_named(tenant.id, &requested.name) {
        return Err(name_taken(cluster));
    }
    let source = restore::source(view, tenant, &requested)?;
    let spec = body::spec(&requested, source.map(|source| &source.spec))?;
    body::permit(&call.key, &spec)?;
    let cluster = Cluster {
        id: ClusterId::new(new_id()),
        tenant: tenant.id,
        name: rules::name(&requested.name)?,
        state: ClusterState::Creating,
        spec,
        seed: rand::random(),
        users: body::users(&requested),
        certificate: None,
        // `plan` chooses it.
        port: None,
        slots_crossed_at: None,
        created_at: view.now,
        revision: Revision::FIRST,
    };
    let mut new = New {
        policy: policy(call, &requested, source, &cluster).await?,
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
    let within_quotas = check_quotas(view, tenant, &new.cluster.spec);
    within_quotas.map_err(|exceeded| ApiError::new(Code::QuotaExceeded, exceeded.to_string()))?;
    let cluster = &Cluster {
        port: client_port(view, &new.cluster)?,
        ..new.cluster.clone()
    };
    let plans = restore::shard_plans(view, tenant, &new.requested, cluster, &new.tails)?;
    let ask = PlacementRequest {
        engine_min: restore::engine_needed(view, &plans),
        ..PlacementRequest::of(cluster)
    };
    let placed = place(&Inventory::of(view, |node| view.is_alive(node.id)), &ask);
    let placed = placed.map_err(|no_capacity| ApiError::new(Code::NoCapacity, no_capacity.to_string()))?;
    let mut change = Change::from(Write::PutCluster(cluster.clone(), Expect::Absent));
    for (number, (((slots, beginning), mut members), stream)) in
        (1..).zip(plans.into_iter().zip(placed).zip(&new.streams))
    {
        // The first member becomes the primary, and the others have to be able to follow it. With equal engines the
        // order of the placement stays.
        members.sort_by_key(|member| view.engine_of(member.node));
        let id = ShardId::new(new_id());
        let shard = Shard {
            id,
            cluster: cluster.id,
            name: format!("{number:04}"),
            slots,
            stream: *stream,
            preferred: members.first().ok_or_else(ApiError::internal)?.node,
            give_up: None,
            owned: None,
            beginning,
            revision: Revision::FIRST,
        };
        change.writes.push(Write::PutShard(shard, Expect::Absent));
        change
            .writes
            .extend(members.into_iter().map(|member| replica(view, id, member)));
    }
    let event = |kind, message| {
        let message = format!("cluster {} {message}", view.cluster_path(cluster));
        Write::AddEvent(view.event(kind, Some(cluster), message))
    };
    if let Some(policy) = &new.policy {
        let message = format!("will run plugin {}@{}", policy.name, policy.version);
        change.writes.extend([
            Write::PutAttachment(policy.clone(), Expect::Absent),
            event("plugin-attaching", message),
        ]);
    }
    if call.is_dry_run() {
        return Decision::of_cluster(view, change, cluster.id, None);
    }
    if let Some(last_port) = cluster.port {
        let gateway = view.gateway.clone();
        change = change.with(Write::PutGateway(Gateway { last_port, ..gateway }));
    }
    let restore = new.requested.restore.as_ref();
    change = change.with(event("cluster-created", request_message(&cluster.spec, restore)));
    Decision::start(view, change, &operation(view, cluster, restore.is_some()))
}

fn replica(view: &View, shard: ShardId, placed: Placed) -> Write {
    let replica = Replica {
        shard,
        node: placed.node,
        address: placed.address,
        state: ReplicaState::Wanted,
        why: placed.why,
        since: view.now,
        revision: Revision::FIRST,
    };
    Write::PutReplica(replica, Expect::Absent)
}

/// Returns the operation, whose first step the request has done. `restores` is set if the cluster begins with data.
fn operation(view: &View, cluster: &Cluster, restores: bool) -> Operation {
    let mut operation = workflow::new(view, Some(cluster), &CreateCluster {});
    operation.state = OperationState::Running;
    operation
        .steps
        .retain(|step| restores || step.name != progress::RESTORE);
    if let Some(placed) = operation.steps.first_mut() {
        let ClusterSpec { shards, replicas, .. } = cluster.spec;
        let members = u32::from(shards) * (u32::from(replicas) + 1);
        (placed.state, placed.detail) = (StepState::Done, format!("{shards} shards, {members} replicas in all"));
    }
    operation
}

/// Returns the event message about the request.
fn request_message(spec: &ClusterSpec, restore: Option<&Restore>) -> String {
    let message = format!(
        "was requested: {} shards with {} replicas each",
        spec.shards, spec.replicas
    );
    let Some(Restore {
        cluster,
        at,
        lsns,
        rdb_file,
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

/// Returns the port for clients of a new cluster. `None` if all are in use, and it has its name on the port that all clusters share.
fn client_port(view: &View, cluster: &Cluster) -> Result<Option<u16>, ApiError> {
    let clients = &view.options.clients;
    let of_clusters: BTreeSet<_> = view.clusters.iter().filter_map(|cluster| cluster.port).collect();
    // Nodes may have registered before these ports were configured.
    let is_of_node = |port| {
        let mut ports = view.nodes.iter().flat_map(|node| &node.ports);
        ports.any(|range| (range.first..=range.last).contains(&port))
    };
    let port = free_client_port(&clients.ports, view.gateway.last_port, |port| {
        of_clusters.contains(&port) || is_of_node(port)
    });
    let has_name = clients.shared().is_some() && cluster.spec.tls;
    if port.is_some() || has_name {
        return Ok(port);
    }
    let detail = "every port for clients belongs to a cluster already: delete a cluster, or add ports to [clients] ports in the \
                  configuration of the control plane";
    Err(ApiError::new(Code::NoCapacity, detail))
}

/// Returns the plugin that is the eviction policy: the requested one, or else that of the source.
async fn policy(
    call: &Call,
    requested: &api::CreateCluster,
    source: Option<&Cluster>,
    cluster: &Cluster,
) -> Result<Option<Attachment>, ApiError> {
    let inherited = || {
        let policy = call.view.attachments_of(source?.id).find(|attached| attached.evicts)?;
        Some(format!("plugin:{}@{}", policy.name, policy.version))
    };
    let policy = requested.eviction_policy.clone().or_else(inherited);
    let Some((name, version)) = policy.as_deref().and_then(body::plugin_policy) else {
        return Ok(None);
    };
    let plugin = call.plugin(name, version).await?;
    if !plugin.evicts {
        let rule = format!(
            "an eviction policy: plugin {name}@{version} adds commands, so attach it after the cluster is created"
        );
        return Err(ApiError::invalid_field("/eviction_policy", rule));
    }
    Ok(Some(plugin.attached_to(cluster.id, cluster.created_at)))
}

fn name_taken(cluster: &Cluster) -> ApiError {
    let name = cluster.name.as_str();
    let detail = match cluster.state {
        ClusterState::Deleting => format!("the cluster {name:?} is still being deleted: wait until that is done"),
        ClusterState::Creating | ClusterState::Active => {
            format!("the tenant has a cluster {name:?} already: choose another name")
        }
    };
    ApiError::new(Code::AlreadyExists, detail)
}

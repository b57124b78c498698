//! `POST /v1/tenants/{tenant}/clusters`
//! A cluster is created as a whole or not at all. Each replica gets a node and a port that no other replica has. The
//! reconcilers issue its certificate, create its streams, restore its data and start it.

use std::collections::BTreeSet;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use tenure_admin::{ClusterChange, CreateCluster};
use tenure_control_model::{
    Cluster, ClusterId, ClusterState, Expect, Gateway, Inventory, Name, PlacementRequest, Plugin, Revision, Shard,
    Tenant, World, Write, check_quotas, free_client_port, place, spread,
};
use tenure_control_store::Counter;
use tenure_types::{ClusterSpec, GroupId, StreamId};
use tracing::warn;

use super::ask_log::{ask_log, log_groups};
use super::plugins::attach::attachment;
use super::restore::{self, Tails};
use super::{body, build, changed};
use crate::rest::answer::Answer;
use crate::rest::call::Call;
use crate::rest::decide::{Decision, apply_to};
use crate::rest::plugins::{attached_policy, version_of};
use crate::rest::problem::{ApiError, Code};
use crate::rest::{Rest, rules};

/// Stream number for a preview. No stream has this number.
const NO_STREAM: u32 = 0;
/// Maximum number of attempts to find stream numbers that are unknown to the log.
const STREAM_ATTEMPTS_MAX: u32 = 100;

/// Creates a cluster.
///
/// Its shards are placed at once, and an operation starts them. With `dry_run` nothing is created, and the response
/// shows the planned cluster.
#[utoipa::path(
    post,
    path = "/v1/tenants/{tenant}/clusters",
    tag = "clusters",
    params(
        ("tenant" = String, Path, description = "The tenant's name."),
        ("dry_run" = Option<bool>, Query, description = "Only shows the planned cluster."),
    ),
    request_body = CreateCluster,
    responses(
        (status = 202, description = "The cluster is placed and is being started.", body = ClusterChange),
        (status = 200, description = "With `dry_run`: the planned cluster. Its ids and streams are placeholders.", body = ClusterChange),
    )
)]
pub(in crate::rest) async fn create_cluster(
    State(rest): State<Rest>,
    Extension(call): Extension<Call>,
) -> Result<Answer, ApiError> {
    let requested: CreateCluster = call.read_with_parts(body::FIELDS, body::PARTS)?;
    let name = rules::name(&requested.name)?;
    let tenant = call.tenant()?;
    let is_dry_run = call.query.is_set("dry_run")?;
    if let Some(cluster) = rest.shared.store.cluster(tenant.id, &name).await? {
        return Err(name_taken(&cluster));
    }
    // Stream numbers are never reused, so they are allocated only if there is capacity. `plan` checks the capacity again below.
    let world = rest.shared.store.world().await?;
    let source = restore::source(&world, tenant, &requested)?;
    let spec = body::spec(&requested, source.map(|source| &source.spec))?;
    body::permit(&call.key, &spec)?;
    let cluster = new_cluster(&rest, tenant, name, spec, &requested);
    let policy = match source.filter(|_| requested.eviction_policy.is_none()) {
        Some(source) => attached_policy(&rest, &world, source).await?,
        None => eviction_plugin(&rest, tenant, &requested).await?,
    };
    let tails = restore::tails(&rest, &world, source, &requested).await?;
    let new = New { cluster, policy, tails };
    let shards = world.shards.clone();
    let placeholders = numbered(&vec![GroupId::new(0); new.cluster.spec.shards.into()], NO_STREAM);
    let preview = plan(&rest, &call, &requested, &new, &placeholders, world)?;
    if is_dry_run {
        return Ok(preview.answer);
    }
    let streams = streams(&rest, &shards, new.cluster.spec.shards).await?;
    let plan = |world| plan(&rest, &call, &requested, &new, &streams, world);
    rest.decide(&call, plan).await
}

/// Cluster that has to be placed.
struct New {
    cluster: Cluster,
    /// Eviction policy that is a plugin.
    policy: Option<Plugin>,
    /// Tails of the streams that its data is restored from.
    tails: Tails,
}

fn plan(
    rest: &Rest,
    call: &Call,
    requested: &CreateCluster,
    New { cluster, policy, tails }: &New,
    streams: &[StreamId],
    mut world: World,
) -> Result<Decision, ApiError> {
    let tenant = call.tenant()?;
    let current = world.tenants.iter().find(|row| row.id == tenant.id);
    let current = current.ok_or_else(|| ApiError::not_found("tenant", tenant.name.as_str()))?;
    let same_name = |row: &&Cluster| row.tenant == tenant.id && row.name == cluster.name;
    if let Some(row) = world.clusters.iter().find(same_name) {
        return Err(name_taken(row));
    }
    let within_quotas = check_quotas(&world, current, &cluster.spec);
    within_quotas.map_err(|exceeded| ApiError::new(Code::QuotaExceeded, exceeded.to_string()))?;
    let cluster = &Cluster {
        port: client_port(rest, &world, cluster)?,
        ..cluster.clone()
    };
    let plans = restore::shard_plans(&world, tenant, requested, cluster, tails)?;
    let inventory = Inventory::of(&world, |node| rest.shared.is_alive(node));
    let ask = PlacementRequest {
        engine_min: restore::engine_needed(&world, &plans),
        ..PlacementRequest::of(cluster)
    };
    let mut placed =
        place(&inventory, &ask).map_err(|no_capacity| ApiError::new(Code::NoCapacity, no_capacity.to_string()))?;
    for members in &mut placed {
        // The first member becomes the primary, and the others have to be able to follow it. With equal engines the
        // order of the placement stays.
        members.sort_by_key(|member| world.engine_of(member.node));
    }
    let mut change = build::rows(rest, cluster, plans, placed, streams)?;
    if let Some(policy) = policy {
        let message = format!("will run plugin {}@{}", policy.name, policy.version);
        let event = build::event(rest, tenant, cluster, "plugin-attaching", &message);
        change = change
            .with(Write::PutAttachment(attachment(rest, cluster, policy), Expect::Absent))
            .with(Write::AddEvent(event));
    }
    if streams.first().is_some_and(|first| first.number() == NO_STREAM) {
        apply_to(&mut world, &change);
        let mut answer = changed(rest, call, &world, cluster.id, None)?.at(None);
        answer.status = StatusCode::OK;
        return Ok(Decision::unchanged(answer));
    }
    if let Some(last_port) = cluster.port {
        let gateway = world.gateway.clone();
        change = change.with(Write::PutGateway(Gateway { last_port, ..gateway }));
    }
    let operation = build::operation(rest, cluster, requested.restore.is_some());
    let message = build::request_message(&cluster.spec, requested.restore.as_ref());
    let event = build::event(rest, tenant, cluster, "cluster-created", &message);
    change = change
        .with(Write::PutOperation(operation.clone(), Expect::Absent))
        .with(Write::AddEvent(event));
    apply_to(&mut world, &change);
    let answer = changed(rest, call, &world, cluster.id, Some(&operation))?;
    Ok(Decision { change, answer })
}

/// Returns the port for clients of a new cluster. `None` if all are in use, and it has its name on the port that all clusters share.
fn client_port(rest: &Rest, world: &World, cluster: &Cluster) -> Result<Option<u16>, ApiError> {
    let clients = &rest.shared.options.clients;
    let of_clusters: BTreeSet<_> = world.clusters.iter().filter_map(|cluster| cluster.port).collect();
    // Nodes may have registered before these ports were configured.
    let is_of_node = |port| {
        let mut ports = world.nodes.iter().flat_map(|node| &node.ports);
        ports.any(|range| (range.first..=range.last).contains(&port))
    };
    let port = free_client_port(&clients.ports, world.gateway.last_port, |port| {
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

/// Returns the plugin that was requested as the eviction policy, if any.
async fn eviction_plugin(rest: &Rest, tenant: &Tenant, requested: &CreateCluster) -> Result<Option<Plugin>, ApiError> {
    let Some((name, version)) = requested.eviction_policy.as_deref().and_then(body::plugin_policy) else {
        return Ok(None);
    };
    let plugin = version_of(rest, tenant, name, version).await?;
    if !plugin.evicts {
        let rule = format!(
            "an eviction policy: plugin {name}@{version} adds commands, so attach it after the cluster is created"
        );
        return Err(ApiError::invalid_field("/eviction_policy", rule));
    }
    Ok(Some(plugin))
}

fn new_cluster(rest: &Rest, tenant: &Tenant, name: Name, spec: ClusterSpec, requested: &CreateCluster) -> Cluster {
    Cluster {
        id: ClusterId::new(rest.shared.new_id()),
        tenant: tenant.id,
        name,
        state: ClusterState::Creating,
        spec,
        seed: rand::random(),
        users: body::users(requested),
        certificate: None,
        // `plan` chooses it.
        port: None,
        slots_crossed_at: None,
        created_at: rest.shared.now(),
        revision: Revision::FIRST,
    }
}

/// Returns one stream in each of these groups, numbered from `first`.
fn numbered(groups: &[GroupId], first: u32) -> Vec<StreamId> {
    let streams = groups.iter().zip(first..);
    streams.map(|(group, number)| StreamId::new(*group, number)).collect()
}

/// Allocates new streams. Unused numbers are lost, which is harmless. A number that the log already knows belongs to
/// another shard, which the database does not know because it is an older copy.
async fn streams(rest: &Rest, others: &[Shard], shards: u16) -> Result<Vec<StreamId>, ApiError> {
    let groups = log_groups(rest).await?;
    for _ in 0..STREAM_ATTEMPTS_MAX {
        let first = allocate(rest, shards).await?;
        let streams = numbered(&spread(&groups, others, shards, first), first);
        if are_new(rest, streams.clone()).await? {
            return Ok(streams);
        }
        warn!(
            ?streams,
            "the log has streams that this database does not know: is it an older copy?"
        );
    }
    Err(ApiError::new(
        Code::NoCapacity,
        "the log has streams that the database does not know, so it seems to be an older copy: try again",
    ))
}

async fn are_new(rest: &Rest, streams: Vec<StreamId>) -> Result<bool, ApiError> {
    let known = ask_log(rest, streams, "whether the streams are new").await?;
    Ok(known.values().all(Option::is_none))
}

async fn allocate(rest: &Rest, shards: u16) -> Result<u32, ApiError> {
    let first = rest.shared.store.allocate(Counter::Stream, u32::from(shards)).await?;
    let last = first.saturating_add(u64::from(shards));
    match (u32::try_from(first), u32::try_from(last)) {
        (Ok(first), Ok(_)) => Ok(first),
        _ => Err(ApiError::new(Code::NoCapacity, "all stream numbers are in use")),
    }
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

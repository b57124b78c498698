//! Operation of a planned failover: checks the request, and chooses the next primary. `handover` has the workflow.

use tenure_admin::{self as api, ClusterChange, reason};
use tenure_control_model::{Change, Role, Shard};
use tenure_types::NodeId;

use crate::handover::{Failover, most_advanced};
use crate::service::{ApiError, Body, Call, Code, Decision, IF_MATCH, Reply, Request, Scope, Shape};
use crate::text::{data_node, data_node_of};
use crate::view::View;
use crate::waits::follows;
use crate::workflow;

pub(crate) const REQUEST: Request = Request {
    name: "fail_over",
    doc: "Fails a shard over to another replica, without loss of writes.",
    options: &[IF_MATCH],
    body: Body::Optional(Shape::of::<api::Failover>()),
    replies: &[Reply::started::<ClusterChange>()],
    run: |call| Box::pin(call.decide(|view| plan(call, view))),
    ..Request::change(Role::Operator, Scope::Tenant)
};

fn plan(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let requested: api::Failover = call.read()?;
    let (cluster, name) = (call.cluster(view)?, call.name("shard")?);
    let shard = view.shards_of(cluster.id).find(|shard| shard.name == name);
    let shard = shard.ok_or_else(|| ApiError::not_found("shard", name).because(reason::NO_SHARD))?;
    call.require_idle(view, cluster, "its shards cannot fail over")?;
    if view.is_asleep(shard) {
        let detail = format!("shard {name} is asleep, so it has no primary: any data command wakes it");
        return Err(ApiError::new(Code::NotAReplica, detail).because(reason::ASLEEP));
    }
    // Otherwise a tenant could block the drain of a node with back-to-back failovers.
    let mut added = view.members_of(shard.id).filter(|replica| replica.replaces.is_some());
    if added.any(|new| follows(view, shard, new.node)) {
        let detail = format!("a move of shard {name} is about to end: try again in a moment");
        return Err(ApiError::new(Code::Busy, detail));
    }
    let to = next_primary(view, shard, requested.to.as_deref().and_then(data_node_of))?;
    let operation = workflow::new(view, Some(cluster), &Failover { shard: shard.id, to });
    Decision::start(view, Change::default(), &operation)
}

/// Returns the next primary. It must be in service and host the shard, and no live replica may be left behind with an older engine.
fn next_primary(view: &View, shard: &Shard, to: Option<NodeId>) -> Result<NodeId, ApiError> {
    let owner = view.owned(shard).map(|(_, owner)| owner.node);
    let to = match to {
        Some(to) => check_requested(view, shard, owner, to)?,
        None => most_advanced(view, shard, owner).ok_or_else(|| {
            let detail = format!(
                "shard {} has no live replica that follows and could take over",
                shard.name
            );
            ApiError::new(Code::NotAReplica, detail)
        })?,
    };
    if !view.is_open(to) {
        let detail = format!("{} is drained, so it gets no primary", data_node(to));
        return Err(ApiError::new(Code::NotAReplica, detail));
    }
    match view.left_behind_by(shard, to) {
        Some(left_behind) => Err(ApiError::new(Code::NewerEngine, left_behind.to_string())),
        None => Ok(to),
    }
}

fn check_requested(view: &View, shard: &Shard, owner: Option<NodeId>, to: NodeId) -> Result<NodeId, ApiError> {
    let (node, name) = (data_node(to), &shard.name);
    if owner == Some(to) {
        return Err(ApiError::new(
            Code::AlreadyPrimary,
            format!("{node} is the primary of shard {name} already"),
        ));
    }
    if view.members_of(shard.id).all(|replica| replica.node != to) {
        return Err(ApiError::new(
            Code::NotAReplica,
            format!("{node} has no replica of shard {name}"),
        ));
    }
    if !view.is_alive(to) {
        return Err(ApiError::new(
            Code::NotAReplica,
            format!("{node} is not responding: choose a live replica"),
        ));
    }
    Ok(to)
}

//! `/v1/tenants/{tenant}/clusters`

mod ask_log;
mod body;
mod build;
pub(super) mod create;
pub(super) mod delete;
pub(super) mod get;
pub(super) mod list;
pub(super) mod plugins;
mod restore;

use axum::http::StatusCode;
use tenure_admin::ClusterChange;
use tenure_control_model::{Cluster, ClusterId, Operation, Tenant, World};

use super::answer::Answer;
use super::call::Call;
use super::problem::{ApiError, Code};
use super::{Rest, location};
use crate::show;

/// Size of a response from which it is stored without its shards for an `Idempotency-Key`. A tenant could otherwise fill the database.
const REMEMBERED_BYTES_MAX: usize = 16 << 10;

/// Returns the tenant's cluster with this name.
pub(super) fn find<'a>(world: &'a World, tenant: &Tenant, name: &str) -> Result<&'a Cluster, ApiError> {
    let is_it = |cluster: &&Cluster| cluster.tenant == tenant.id && cluster.name.as_str() == name;
    let found = world.clusters.iter().find(is_it);
    found.ok_or_else(|| ApiError::not_found("cluster", name))
}

/// Returns the error for a request that needs an active cluster. `consequence` says what is not possible.
pub(super) fn not_active(cluster: &Cluster, consequence: &str) -> ApiError {
    let detail = format!("the cluster {:?} is not active: {consequence}", cluster.name.as_str());
    ApiError::new(Code::NotActive, detail)
}

/// Returns the running operation that excludes others on a cluster.
pub(super) fn running_operation(world: &World, cluster: ClusterId) -> Option<&Operation> {
    let of_it = |operation: &&Operation| operation.cluster == Some(cluster) && operation.kind.keeps_others_off();
    world.operations.iter().find(of_it)
}

/// Returns the response to a change of a cluster. `world` is the state after the change.
pub(super) fn changed(
    rest: &Rest,
    call: &Call,
    world: &World,
    cluster: ClusterId,
    operation: Option<&Operation>,
) -> Result<Answer, ApiError> {
    let found = world.clusters.iter().find(|row| row.id == cluster);
    let cluster = found.ok_or_else(ApiError::internal)?;
    let observed = rest.observed();
    let view = rest.view(world, &observed);
    let mut body = ClusterChange {
        cluster: show::cluster(&view, cluster),
        operation: operation.map(|operation| show::operation(&view, operation)),
        shards: show::shards(&view, cluster),
    };
    let mut answer = Answer::json(StatusCode::ACCEPTED, &body)?;
    if answer.body.len() > REMEMBERED_BYTES_MAX {
        body.shards.clear();
        answer.remembered = Some(Answer::json(answer.status, &body)?.body);
    }
    let location = location::of(&call.path, &answer.body);
    Ok(answer.at(location))
}

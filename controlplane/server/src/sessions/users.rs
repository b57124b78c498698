//! ACL SETUSER and ACL DELUSER, which data nodes pass on for their clients.
//! Guarantees that a node changes only clusters that it hosts, and only for a user that the database has as the node has it. The node has
//! checked the permissions of that user. A change takes the same path as one by the REST API: limits, audit log, and the wait for nodes.

use std::sync::Arc;

use prost::Message;
use tenure_admin::percent_encoded;
use tenure_control_model::{ApiKey, Cluster, Role};
use tenure_types::{NodeId, StreamId, User, access_digest};
use tenure_wire::control_v1::{UserChange, UserChanged};
use tonic::Status;

use crate::convert;
use crate::requests::users::{CHANGE, decide, delete, put};
use crate::service::{Answer, ApiError, Call, Code, Decision, Input, Origin, Request, Service, truncated};
use crate::show::NO_KEY;
use crate::view::View;

const REQUEST: Request = Request {
    name: "change_users",
    run: |call| Box::pin(call.decide(|view| plan(call, view))),
    ..CHANGE
};

/// Makes a change for a client of the node for which `is_caller` holds.
pub(crate) async fn change(
    service: &Arc<Service>,
    is_caller: impl Fn(NodeId) -> bool,
    change: UserChange,
) -> Result<UserChanged, Status> {
    let view = service.view().await.map_err(status)?;
    let hosted = view.shard_of(StreamId::from_bits(change.stream));
    let hosted = hosted.filter(|shard| view.all_replicas_of(shard.id).any(|replica| is_caller(replica.node)));
    let cluster = hosted.and_then(|shard| view.cluster(shard.cluster));
    let cluster = cluster.ok_or_else(|| Status::aborted("this node no longer hosts the cluster"))?;
    let (tenant, name) = (view.tenant_name(cluster.tenant), cluster.name.to_string());
    let key = ApiKey {
        id: NO_KEY,
        tenant: Some(cluster.tenant),
        name: String::new(),
        role: Role::Admin,
        secret_sha256: [0; 32],
        created_at: view.now,
        expires_at: None,
        revoked_at: None,
    };
    drop(view);
    let users = Vec::from_iter(change.names.iter().map(|name| percent_encoded(name))).join(",");
    let origin = Origin {
        source: format!("{} as {}", truncated(&change.client), truncated(&change.caller)),
        method: if change.is_deletion {
            "ACL DELUSER"
        } else {
            "ACL SETUSER"
        }
        .to_owned(),
        path: format!("/v1/tenants/{tenant}/clusters/{name}/users/{users}"),
        tenant: Some(tenant),
        operation: None,
    };
    let input = Input {
        arguments: vec![("cluster".to_owned(), name)],
        body: change.encode_to_vec(),
        idempotency: None,
        host: None,
    };
    let admitted = service.admit(&REQUEST, key).map_err(status)?;
    let answer = admitted.run(origin, async { Ok(input) }).await.map_err(status)?;
    let deleted = answer.body.parse().unwrap_or_default();
    Ok(UserChanged { deleted })
}

fn plan(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let change = UserChange::decode(call.input.body.as_slice()).map_err(|_| ApiError::internal())?;
    let before = call.cluster(view)?;
    check_caller(view, before, &change)?;
    let mut after = before.clone();
    match change.names.as_slice() {
        names if change.is_deletion => names.iter().try_for_each(|name| delete(&mut after, name))?,
        [name] if User::is_name(name) => {
            let user = before.user(name).cloned();
            let user = user.unwrap_or_else(|| User::blank(name.clone(), Some(view.now)));
            let user = user.with_rules(
                change.rules.iter().map(String::as_bytes),
                call.service.shared.vocabulary,
            );
            put(
                &mut after,
                user.map_err(|error| ApiError::new(Code::Invalid, error.to_string()))?,
            );
        }
        _ => return Err(ApiError::new(Code::Invalid, "the name of the user is invalid")),
    }
    let deleted = before.users.len().saturating_sub(after.users.len());
    decide(view, before, after, Answer::ok(&deleted)?)
}

fn check_caller(view: &View, cluster: &Cluster, change: &UserChange) -> Result<(), ApiError> {
    // Another cluster may have taken the name.
    let is_same = view
        .shard_of(StreamId::from_bits(change.stream))
        .is_some_and(|shard| shard.cluster == cluster.id);
    let caller = cluster
        .user(&change.caller)
        .filter(|user| is_same && !user.is_expired(view.now));
    if caller.is_some_and(|user| access_digest(std::slice::from_ref(user), None) == change.caller_digest) {
        return Ok(());
    }
    Err(ApiError::new(
        Code::Conflict,
        "the user of this connection has just been changed, so nothing else was",
    ))
}

/// Shortens the detail, which can quote the request. It travels in a header, and one that is too long ends the node's whole connection.
fn status(error: ApiError) -> Status {
    let detail = convert::truncated(error.detail);
    match error.code == Code::Invalid || error.code == Code::TooManyUsers {
        true => Status::invalid_argument(detail),
        false => Status::aborted(detail),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_that_quotes_a_long_rule_fits_into_one_frame_of_headers() {
        let refusal = status(ApiError::new(Code::Invalid, "ü".repeat(100_000)));
        assert!(percent_encoded(refusal.message()).len() < 16 << 10);
    }
}

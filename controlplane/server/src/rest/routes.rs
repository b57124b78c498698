//! Routes: method, path and OpenAPI tag of every request. A variable part of a path is an argument of the request.

use axum::http::Method;

use crate::operations::{
    change_password, create_cluster, create_snapshots, delete_cluster, drain_node, failover, rebalance,
    rotate_authority, update_cluster, upgrade, verify_log,
};
use crate::requests::{
    api_keys, clusters, commands, discovery, identities, nodes, operations, plugins, ports, processes, records, status,
    tenants, usage, users,
};
use crate::service::Request;

/// Route of a request. `GET` also covers `HEAD`.
#[derive(Debug)]
pub(super) struct Route {
    pub(super) method: &'static Method,
    pub(super) path: &'static str,
    pub(super) tag: &'static str,
    pub(super) request: &'static Request,
}

macro_rules! routes {
    ($($tag:literal { $($method:ident $path:literal => $request:expr,)* })*) => {
        &[$($(Route { method: &Method::$method, path: $path, tag: $tag, request: &$request },)*)*]
    };
}

/// All routes under `/v1`.
pub(super) const ROUTES: &[Route] = routes! {
    "tenants" {
        POST   "/v1/tenants"                                                     => tenants::CREATE,
        GET    "/v1/tenants"                                                     => tenants::LIST,
        GET    "/v1/tenants/{tenant}"                                            => tenants::GET,
        PATCH  "/v1/tenants/{tenant}"                                            => tenants::UPDATE,
        DELETE "/v1/tenants/{tenant}"                                            => tenants::DELETE,
    }
    "clusters" {
        POST   "/v1/tenants/{tenant}/clusters"                                   => create_cluster::REQUEST,
        GET    "/v1/tenants/{tenant}/clusters"                                   => clusters::LIST,
        GET    "/v1/tenants/{tenant}/clusters/{cluster}"                         => clusters::GET,
        PUT    "/v1/tenants/{tenant}/clusters/{cluster}"                         => update_cluster::PUT,
        PATCH  "/v1/tenants/{tenant}/clusters/{cluster}"                         => update_cluster::PATCH,
        DELETE "/v1/tenants/{tenant}/clusters/{cluster}"                         => delete_cluster::REQUEST,
        POST   "/v1/tenants/{tenant}/clusters/{cluster}/password"                => change_password::REQUEST,
        POST   "/v1/tenants/{tenant}/clusters/{cluster}/snapshots"               => create_snapshots::REQUEST,
        GET    "/v1/tenants/{tenant}/clusters/{cluster}/snapshots"               => clusters::LIST_SNAPSHOTS,
        GET    "/v1/tenants/{tenant}/clusters/{cluster}/shards"                  => clusters::LIST_SHARDS,
        POST   "/v1/tenants/{tenant}/clusters/{cluster}/shards/{shard}/failover" => failover::REQUEST,
        GET    "/v1/tenants/{tenant}/deleted-clusters"                           => clusters::LIST_DELETED,
        POST   "/v1/tenants/{tenant}/clusters/{cluster}/commands"                => commands::RUN,
    }
    "users" {
        POST   "/v1/tenants/{tenant}/clusters/{cluster}/users"                   => users::CREATE,
        GET    "/v1/tenants/{tenant}/clusters/{cluster}/users"                   => users::LIST,
        GET    "/v1/tenants/{tenant}/clusters/{cluster}/users/{user}"            => users::GET,
        PATCH  "/v1/tenants/{tenant}/clusters/{cluster}/users/{user}"            => users::UPDATE,
        DELETE "/v1/tenants/{tenant}/clusters/{cluster}/users/{user}"            => users::DELETE,
        PUT    "/v1/tenants/{tenant}/clusters/{cluster}/client-certificates"     => users::PUT_CERTIFICATES,
        DELETE "/v1/tenants/{tenant}/clusters/{cluster}/client-certificates"     => users::DELETE_CERTIFICATES,
    }
    "plugins" {
        PUT    "/v1/tenants/{tenant}/clusters/{cluster}/plugins/{name}"          => crate::operations::plugins::ATTACH,
        DELETE "/v1/tenants/{tenant}/clusters/{cluster}/plugins/{name}"          => crate::operations::plugins::DETACH,
        GET    "/v1/tenants/{tenant}/clusters/{cluster}/plugin-logs"             => plugins::LIST_LOGS,
        POST   "/v1/tenants/{tenant}/plugins"                                    => plugins::PUSH,
        GET    "/v1/tenants/{tenant}/plugins"                                    => plugins::LIST,
        GET    "/v1/tenants/{tenant}/plugins/{name}/versions/{version}"          => plugins::GET,
        GET    "/v1/tenants/{tenant}/plugins/{name}/versions/{version}/module"   => plugins::GET_MODULE,
        DELETE "/v1/tenants/{tenant}/plugins/{name}/versions/{version}"          => plugins::DELETE,
    }
    "api-keys" {
        POST   "/v1/tenants/{tenant}/api-keys"                                   => api_keys::CREATE,
        GET    "/v1/tenants/{tenant}/api-keys"                                   => api_keys::LIST,
        DELETE "/v1/tenants/{tenant}/api-keys/{id}"                              => api_keys::REVOKE,
        POST   "/v1/api-keys"                                                    => api_keys::CREATE_OF_PLATFORM,
        GET    "/v1/api-keys"                                                    => api_keys::LIST_OF_PLATFORM,
        DELETE "/v1/api-keys/{id}"                                               => api_keys::REVOKE_OF_PLATFORM,
        GET    "/v1/whoami"                                                      => api_keys::WHOAMI,
        POST   "/v1/sign-in-links"                                               => api_keys::CREATE_SIGN_IN_LINK,
    }
    "operations" {
        GET    "/v1/operations"                                                  => operations::LIST,
        GET    "/v1/operations/{id}"                                             => operations::GET,
        POST   "/v1/operations/{id}/cancel"                                      => operations::CANCEL,
    }
    "records" {
        GET    "/v1/events"                                                      => records::LIST_EVENTS,
        GET    "/v1/audit-log"                                                   => records::LIST_AUDIT_LOG,
    }
    "usage" {
        GET    "/v1/usage"                                                       => usage::LIST,
    }
    "admin" {
        GET    "/v1/admin/nodes"                                                 => nodes::LIST,
        GET    "/v1/admin/nodes/{name}"                                          => nodes::GET,
        DELETE "/v1/admin/nodes/{name}"                                          => drain_node::REMOVE_NODE,
        POST   "/v1/admin/nodes/{name}/drain"                                    => drain_node::DRAIN,
        DELETE "/v1/admin/nodes/{name}/drain"                                    => drain_node::UNDRAIN,
        POST   "/v1/admin/rebalance"                                             => rebalance::REQUEST,
        GET    "/v1/admin/processes"                                             => processes::LIST,
        POST   "/v1/admin/upgrade"                                               => upgrade::REQUEST,
        GET    "/v1/admin/log-groups"                                            => nodes::GET_LOG_GROUPS,
        POST   "/v1/admin/log-groups/verify"                                     => verify_log::REQUEST,
        GET    "/v1/admin/leases"                                                => nodes::LIST_LEASES,
        GET    "/v1/admin/resting-ports"                                         => ports::LIST,
        POST   "/v1/admin/resting-ports/free"                                    => ports::FREE,
        POST   "/v1/admin/join-tokens"                                           => identities::CREATE_TOKEN,
        GET    "/v1/admin/join-tokens"                                           => identities::LIST_TOKENS,
        DELETE "/v1/admin/join-tokens/{id}"                                      => identities::REVOKE_TOKEN,
        GET    "/v1/admin/certificates"                                          => identities::LIST_CERTIFICATES,
        DELETE "/v1/admin/certificates/{name}"                                   => identities::REVOKE_CERTIFICATE,
        GET    "/v1/admin/authorities"                                           => identities::GET_AUTHORITIES,
        POST   "/v1/admin/authorities/prepare"                                   => rotate_authority::PREPARE,
        POST   "/v1/admin/authorities/rotate"                                    => rotate_authority::REQUEST,
    }
    "health" {
        GET    "/v1/status"                                                      => status::GET,
    }
    "metrics" {
        GET    "/v1/sd/prometheus"                                               => discovery::DISCOVER,
        GET    "/v1/tenants/{tenant}/cluster-metrics"                            => clusters::LIST_METRICS,
        GET    "/v1/tenants/{tenant}/clusters/{cluster}/metrics"                 => clusters::GET_METRICS,
    }
};

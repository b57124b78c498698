//! Access rules: one row for each endpoint.
//! An endpoint without a row refuses every request. Tests compare the table with the OpenAPI document, and each role with the table.

use axum::http::Method;
use tenure_control_model::{ApiKey, Role};

use super::problem::{ApiError, Code};

/// Access rule of an endpoint.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rule {
    /// HTTP method. `GET` also covers `HEAD`.
    pub(super) method: &'static Method,
    /// Path template, as in the router.
    pub(super) path: &'static str,
    /// Lowest role that is allowed.
    pub(super) least: Role,
    /// Keys that are allowed.
    pub(super) scope: Scope,
    /// Supported query parameters.
    pub(super) query: &'static [&'static str],
    /// Kind of the request body.
    pub(super) body: BodyKind,
}

/// Keys that an endpoint accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Keys of the platform.
    Platform,
    /// Keys of the tenant in the path, and keys of the platform.
    Tenant,
    /// All keys. A tenant's key sees and changes only what belongs to the tenant.
    Caller,
}

/// Kind of a request body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BodyKind {
    /// JSON of at most 64 KiB.
    Json,
    /// Plugin module of at most 4 MiB.
    Module,
}

const PAGED: &[&str] = &["page_size", "page_token"];
const PAGED_BY_TENANT: &[&str] = &["page_size", "page_token", "tenant"];
const PAGED_BY_CLUSTER: &[&str] = &["page_size", "page_token", "tenant", "cluster"];
const PAGED_BY_NAME: &[&str] = &["page_size", "page_token", "name"];
const NONE: &[&str] = &[];
const GET: &Method = &Method::GET;
const POST: &Method = &Method::POST;
const PUT: &Method = &Method::PUT;
const PATCH: &Method = &Method::PATCH;
const DELETE: &Method = &Method::DELETE;

/// Access rules of all endpoints under `/v1`.
#[rustfmt::skip]
pub(super) const RULES: &[Rule] = &[
    rule(POST,   "/v1/tenants",                                                    Role::Admin,    Scope::Platform, NONE),
    rule(GET,    "/v1/tenants",                                                    Role::Viewer,   Scope::Platform, PAGED),
    rule(GET,    "/v1/tenants/{tenant}",                                           Role::Viewer,   Scope::Tenant,   NONE),
    rule(PATCH,  "/v1/tenants/{tenant}",                                           Role::Admin,    Scope::Platform, NONE),
    rule(DELETE, "/v1/tenants/{tenant}",                                           Role::Admin,    Scope::Platform, NONE),
    rule(POST,   "/v1/tenants/{tenant}/clusters",                                  Role::Admin,    Scope::Tenant,   &["dry_run"]),
    rule(GET,    "/v1/tenants/{tenant}/clusters",                                  Role::Viewer,   Scope::Tenant,   PAGED),
    rule(GET,    "/v1/tenants/{tenant}/clusters/{cluster}",                        Role::Viewer,   Scope::Tenant,   NONE),
    rule(DELETE, "/v1/tenants/{tenant}/clusters/{cluster}",                        Role::Admin,    Scope::Tenant,   NONE),
    rule(POST,   "/v1/tenants/{tenant}/clusters/{cluster}/snapshots",              Role::Operator, Scope::Tenant,   NONE),
    rule(GET,    "/v1/tenants/{tenant}/clusters/{cluster}/snapshots",              Role::Viewer,   Scope::Tenant,   PAGED),
    rule(GET,    "/v1/tenants/{tenant}/clusters/{cluster}/shards",                 Role::Viewer,   Scope::Tenant,   PAGED),
    rule(POST,   "/v1/tenants/{tenant}/clusters/{cluster}/shards/{shard}/failover", Role::Operator, Scope::Tenant,  NONE),
    rule(PUT,    "/v1/tenants/{tenant}/clusters/{cluster}/plugins/{name}",         Role::Admin,    Scope::Tenant,   NONE),
    rule(DELETE, "/v1/tenants/{tenant}/clusters/{cluster}/plugins/{name}",         Role::Admin,    Scope::Tenant,   NONE),
    rule(POST,   "/v1/tenants/{tenant}/plugins",                                   Role::Admin,    Scope::Tenant,   &["dry_run"]).of_module(),
    rule(GET,    "/v1/tenants/{tenant}/plugins",                                   Role::Viewer,   Scope::Tenant,   PAGED_BY_NAME),
    rule(GET,    "/v1/tenants/{tenant}/plugins/{name}/versions/{version}",         Role::Viewer,   Scope::Tenant,   NONE),
    rule(DELETE, "/v1/tenants/{tenant}/plugins/{name}/versions/{version}",         Role::Admin,    Scope::Tenant,   NONE),
    rule(POST,   "/v1/tenants/{tenant}/api-keys",                                  Role::Admin,    Scope::Tenant,   NONE),
    rule(GET,    "/v1/tenants/{tenant}/api-keys",                                  Role::Admin,    Scope::Tenant,   PAGED),
    rule(DELETE, "/v1/tenants/{tenant}/api-keys/{id}",                             Role::Admin,    Scope::Tenant,   NONE),
    rule(POST,   "/v1/api-keys",                                                   Role::Admin,    Scope::Platform, NONE),
    rule(GET,    "/v1/api-keys",                                                   Role::Admin,    Scope::Platform, PAGED),
    rule(DELETE, "/v1/api-keys/{id}",                                              Role::Admin,    Scope::Platform, NONE),
    rule(GET,    "/v1/whoami",                                                     Role::Metrics,  Scope::Caller,   NONE),
    rule(GET,    "/v1/sd/prometheus",                                              Role::Metrics,  Scope::Platform, NONE),
    rule(GET,    "/v1/operations",                                                 Role::Viewer,   Scope::Caller,   PAGED_BY_TENANT),
    rule(GET,    "/v1/operations/{id}",                                            Role::Viewer,   Scope::Caller,   &["wait"]),
    rule(GET,    "/v1/events",                                                     Role::Viewer,   Scope::Caller,   PAGED_BY_CLUSTER),
    rule(GET,    "/v1/audit-log",                                                  Role::Admin,    Scope::Caller,   PAGED_BY_TENANT),
    rule(GET,    "/v1/admin/nodes",                                                Role::Viewer,   Scope::Platform, PAGED),
    rule(GET,    "/v1/admin/nodes/{name}",                                         Role::Viewer,   Scope::Platform, NONE),
    rule(GET,    "/v1/admin/log-groups",                                           Role::Viewer,   Scope::Platform, NONE),
    rule(POST,   "/v1/admin/log-groups/verify",                                    Role::Operator, Scope::Platform, NONE),
    rule(GET,    "/v1/admin/leases",                                               Role::Viewer,   Scope::Platform, PAGED),
];

/// Returns the rule of an endpoint.
pub(super) fn rule_of(method: &Method, path: &str) -> Option<&'static Rule> {
    let method = if method == Method::HEAD { &Method::GET } else { method };
    RULES.iter().find(|rule| rule.method == method && rule.path == path)
}

impl Rule {
    /// Returns the same rule with a plugin module as the body.
    const fn of_module(self) -> Self {
        Self {
            body: BodyKind::Module,
            ..self
        }
    }

    /// Checks the scope and the role of a key. Whether the key may see the tenant in the path was checked before.
    pub(super) fn permit(&self, key: &ApiKey) -> Result<(), ApiError> {
        if self.scope == Scope::Platform && key.tenant.is_some() {
            return Err(ApiError::new(
                Code::Forbidden,
                "this needs an API key of the platform, not of a tenant",
            ));
        }
        // Roles with more permissions compare as smaller.
        if key.role > self.least {
            let (needed, has) = (role_name(self.least), role_name(key.role));
            let detail = format!("this needs the role {needed} or a higher one; the API key has {has}");
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        Ok(())
    }
}

/// Checks whether the holder of a key may create or revoke a key with this role.
pub(super) fn permit_key_of(caller: &ApiKey, role: Role) -> Result<(), ApiError> {
    if caller.role <= role {
        return Ok(());
    }
    let (asked, has) = (role_name(role), role_name(caller.role));
    let detail = format!("an API key with the role {has} cannot create or revoke one with the higher role {asked}");
    Err(ApiError::new(Code::Forbidden, detail))
}

const fn role_name(role: Role) -> &'static str {
    match role {
        Role::Owner => "owner",
        Role::Admin => "admin",
        Role::Operator => "operator",
        Role::Viewer => "viewer",
        Role::Metrics => "metrics",
    }
}

const fn rule(
    method: &'static Method,
    path: &'static str,
    least: Role,
    scope: Scope,
    query: &'static [&'static str],
) -> Rule {
    Rule {
        method,
        path,
        least,
        scope,
        query,
        body: BodyKind::Json,
    }
}

//! The REST API.
//! Guarantees that a request is authorized and in the audit log before it changes anything, and that a request with an
//! `Idempotency-Key` is carried out once. Handlers only plan changes and write them to SQL. The reconcilers do everything
//! that takes time.
//!
//! ```text
//!   socket ─▶ serve ─▶ trace (id, log line, problems) ─▶ gate (key, rate, role, audit, once) ─▶ a handler, one file each
//!                                                                                                │            │
//!                                                          show: model to body ◀── World ◀── decide ──▶ Store │
//! ```

mod access;
mod admin;
mod answer;
mod api_keys;
mod audit;
mod audit_log;
mod auth;
mod body;
mod call;
mod clusters;
mod concurrency;
mod connection;
mod decide;
mod discovery;
mod etag;
mod events;
mod gate;
mod health;
mod idempotency;
mod location;
mod names;
mod openapi;
mod operation;
mod operations;
mod paging;
mod plugins;
mod problem;
mod query;
mod rate;
mod rules;
mod serve;
mod shards;
mod snapshots;
mod tenants;
#[cfg(test)]
mod tests;
mod token;
mod trace;
mod whoami;

use std::ops::Deref;
use std::sync::Arc;

use axum::body::Bytes;
use axum::http::header;
use axum::{Router, middleware, routing};
use tenure_control_model::{TenantKey, World};
use tenure_types::BootTime;
use tokio::sync::Semaphore;
use utoipa::openapi::OpenApi;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub use connection::Bounds;
pub use serve::{RestError, serve_rest};
pub use token::{ParseTokenError, Token};

use self::call::Call;
use self::problem::{ApiError, Code};
use crate::show::{Moment, View};
use crate::{Observed, Shared};

/// Maximum number of requests that wait for the end of an operation. Each reads the database five times a second.
const WAITING_MAX: usize = 256;

/// Maximum number of concurrent changes. Others wait.
const CHANGES_MAX: usize = 32;

/// Maximum number of concurrent plugin checks. Each takes a processor and some memory.
const CHECKS_MAX: usize = 2;

/// Maximum number of plugin modules in memory. Each takes a few times 4 MiB.
const MODULES_MAX: usize = 8;

/// Returns the REST API as a router. [`serve_rest`] puts it on a socket; otherwise the addresses of callers are unknown.
pub fn router(shared: Shared) -> Router {
    router_of(rest(shared))
}

fn router_of(rest: Rest) -> Router {
    let (router, document) = endpoints(&rest);
    // A document that cannot be serialized is caught by the test that compares it with the committed one.
    let document = Bytes::from(document.to_json().unwrap_or_default());
    let json = [(header::CONTENT_TYPE, "application/json")];
    let openapi = routing::get(move || async move { (json, document) });
    router
        .route("/openapi.json", openapi)
        .method_not_allowed_fallback(|| async {
            ApiError::new(
                Code::MethodNotAllowed,
                "the path does not support this method: see the header Allow",
            )
        })
        .fallback(|| async { ApiError::new(Code::NotFound, "there is no such path: /openapi.json lists all paths") })
        .layer(middleware::from_fn_with_state(rest.clone(), trace::trace))
        .with_state(rest)
}

fn rest(shared: Shared) -> Rest {
    let limits = rate::Limits::new(&shared.clock, shared.options.requests_per_second);
    Rest(Arc::new(State {
        limits,
        names: names::Names::default(),
        waiting: Semaphore::new(WAITING_MAX),
        waiting_callers: concurrency::CallerPermits::default(),
        running_callers: concurrency::CallerPermits::default(),
        strangers: Semaphore::new(1),
        changes: Semaphore::new(CHANGES_MAX),
        deciding: Semaphore::new(1),
        checks: Semaphore::new(CHECKS_MAX),
        modules: Semaphore::new(MODULES_MAX),
        pushing_callers: concurrency::CallerPermits::default(),
        started_at: shared.clock.boot(),
        shared,
    }))
}

/// Returns all endpoints, with their OpenAPI document.
fn endpoints(rest: &Rest) -> (Router<Rest>, OpenApi) {
    let open = OpenApiRouter::with_openapi(openapi::head())
        .routes(routes!(health::healthz))
        .routes(routes!(health::readyz));
    let gated = OpenApiRouter::default()
        .routes(routes!(tenants::create::create_tenant, tenants::list::list_tenants))
        .routes(routes!(
            tenants::get::get_tenant,
            tenants::update::update_tenant,
            tenants::delete::delete_tenant
        ))
        .routes(routes!(clusters::create::create_cluster, clusters::list::list_clusters))
        .routes(routes!(clusters::get::get_cluster, clusters::delete::delete_cluster))
        .routes(routes!(
            clusters::plugins::attach::attach_plugin,
            clusters::plugins::detach::detach_plugin
        ))
        .routes(routes!(plugins::push::push_plugin, plugins::list::list_plugins))
        .routes(routes!(plugins::get::get_plugin, plugins::delete::delete_plugin))
        .routes(routes!(
            snapshots::create::create_snapshots,
            snapshots::list::list_snapshots
        ))
        .routes(routes!(shards::list::list_shards))
        .routes(routes!(shards::failover::fail_over))
        .routes(routes!(api_keys::create::create_api_key, api_keys::list::list_api_keys))
        .routes(routes!(api_keys::revoke::revoke_api_key))
        .routes(routes!(
            api_keys::create::create_platform_api_key,
            api_keys::list::list_platform_api_keys
        ))
        .routes(routes!(api_keys::revoke::revoke_platform_api_key))
        .routes(routes!(whoami::whoami))
        .routes(routes!(discovery::discover_targets))
        .routes(routes!(operations::list::list_operations))
        .routes(routes!(operations::get::get_operation))
        .routes(routes!(events::list_events))
        .routes(routes!(audit_log::list_audit_log))
        .routes(routes!(admin::nodes::list_nodes))
        .routes(routes!(admin::get_node::get_node))
        .routes(routes!(admin::log_groups::get_log_groups))
        .routes(routes!(admin::verify::verify_log))
        .routes(routes!(admin::leases::list_leases))
        .route_layer(middleware::from_fn_with_state(rest.clone(), gate::gate));
    let (router, document) = open.merge(gated).split_for_parts();
    (router, openapi::finish(document))
}

/// State that all handlers share.
#[derive(Debug, Clone)]
struct Rest(Arc<State>);

#[derive(Debug)]
struct State {
    shared: Shared,
    limits: rate::Limits,
    names: names::Names,
    /// Permits to wait for the end of an operation.
    waiting: Semaphore,
    /// Number of these permits per caller.
    waiting_callers: concurrency::CallerPermits,
    /// Running requests of each tenant.
    running_callers: concurrency::CallerPermits,
    /// Turn to send a response that no rate limit has admitted.
    strangers: Semaphore,
    /// Permits for changes.
    changes: Semaphore,
    /// Held while a change is planned. Concurrent plans would conflict, and all but one would have to be repeated.
    deciding: Semaphore,
    /// Permits for plugin checks.
    checks: Semaphore,
    /// Permits to hold a plugin module in memory.
    modules: Semaphore,
    /// Number of these permits per caller.
    pushing_callers: concurrency::CallerPermits,
    /// Time since which data nodes and snapshotters can report.
    started_at: BootTime,
}

impl Deref for Rest {
    type Target = State;

    fn deref(&self) -> &State {
        &self.0
    }
}

impl Rest {
    /// Returns the newest known state of the log.
    fn observed(&self) -> Arc<Observed> {
        self.shared.observed.borrow().clone()
    }

    /// Returns the view that response bodies are built from.
    fn view<'a>(&'a self, world: &'a World, observed: &'a Observed) -> View<'a> {
        let Shared {
            options, authority_pem, ..
        } = &self.shared;
        let moment = Moment {
            now: self.shared.now(),
            watching_for: self.shared.clock.boot().elapsed_since(self.started_at),
            node_lease: options.node_lease,
        };
        View::new(world, observed, moment, authority_pem, &options.clients)
    }

    /// Returns the tenant whose rows a list shows: the caller's own, or the one in the query. `None` means all tenants,
    /// for a key of the platform.
    async fn tenant_asked_for(&self, call: &Call) -> Result<Option<TenantKey>, ApiError> {
        match call.query.get("tenant") {
            Some(name) => Ok(Some(gate::visible_tenant(self, &call.key, name).await?.id)),
            None => Ok(call.key.tenant),
        }
    }
}

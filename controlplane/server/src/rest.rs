//! The REST API and the files of the console. Translates between HTTP and the service, which makes all decisions.
//!
//! ```text
//!   socket ─▶ serve ─▶ trace (id, log line, problems) ─▶ routes ─▶ gate (headers, query, body) ─▶ service
//! ```

mod connection;
mod console;
mod gate;
mod health;
mod location;
mod openapi;
mod query;
mod routes;
mod serve;
#[cfg(test)]
mod tests;
mod trace;
mod unsent;

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::header;
use axum::routing::{self, MethodFilter};
use axum::{Router, middleware};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

pub use self::connection::Bounds;
use self::routes::ROUTES;
pub use self::serve::{RestError, serve_rest};
use crate::service::{ApiError, Code, Service};
use crate::shared::Shared;

/// State that all handlers share.
#[derive(Debug, Clone)]
struct Rest {
    service: Arc<Service>,
    /// Turn to send a response that no rate limit has admitted.
    strangers: Arc<Semaphore>,
    unsent: unsent::Unsent,
    /// Runtime for the handlers. They hold connections to the database, which the reconcilers need, so nothing else may keep it busy.
    handlers: Handle,
}

/// Returns the REST API as a router. [`serve_rest`] puts it on a socket; otherwise the addresses of callers are unknown.
/// Its handlers run on the current runtime, wherever it is served.
pub fn router(shared: Shared) -> Router {
    router_of(rest(shared))
}

fn rest(shared: Shared) -> Rest {
    Rest {
        service: Service::new(shared),
        strangers: Arc::new(Semaphore::new(1)),
        unsent: unsent::Unsent::default(),
        handlers: Handle::current(),
    }
}

fn router_of(rest: Rest) -> Router {
    let mut router = console::routes();
    for route in ROUTES {
        let gate = move |State(rest), params, http| gate::gate(rest, route.request, params, http);
        // All methods of the table are known to axum.
        if let Ok(method) = MethodFilter::try_from(route.method.clone()) {
            router = router.route(route.path, routing::on(method, gate));
        }
    }
    // A document that cannot be serialized is caught by the test that compares it with the committed one.
    let document = Bytes::from(openapi::document().to_json().unwrap_or_default());
    let json = [(header::CONTENT_TYPE, gate::JSON)];
    router
        .route("/healthz", routing::get(health::healthz))
        .route("/readyz", routing::get(health::readyz))
        .route("/openapi.json", routing::get(move || async move { (json, document) }))
        .method_not_allowed_fallback(|| async {
            let detail = "the path does not support this method: see the header Allow";
            ApiError::new(Code::MethodNotAllowed, detail)
        })
        .fallback(|| async { ApiError::new(Code::NotFound, "there is no such path: /openapi.json lists all paths") })
        .layer(middleware::from_fn_with_state(rest.clone(), trace::trace))
        .with_state(rest)
}

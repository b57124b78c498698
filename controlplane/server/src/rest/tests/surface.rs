//! Properties of all responses.

use axum::body::Body;
use axum::http::Request;
use axum::{Router, middleware, routing};
use tower::ServiceExt;

use super::platform::TestPlatform;
use crate::rest::trace::trace;

#[tokio::test]
async fn an_unknown_path_or_method_gets_a_problem() {
    let platform = TestPlatform::new().await;
    for path in [
        "/console/none.js",
        "/v1",
        "/v1/",
        "/v2/tenants",
        "/v1/tenants/",
        "/v1/nothing",
    ] {
        let reply = platform.get(path).await;
        assert_eq!(reply.is(), (404, "not-found"), "{path}");
        assert_eq!(reply.header("content-type"), "application/problem+json");
    }
    for (method, path, allow) in [
        ("PUT", "/v1/tenants", "POST,GET,HEAD"),
        ("PUT", "/v1/tenants/demo", "GET,HEAD,PATCH,DELETE"),
        ("TRACE", "/v1/whoami", "GET,HEAD"),
        ("POST", "/healthz", "GET,HEAD"),
        ("DELETE", "/openapi.json", "GET,HEAD"),
        ("OPTIONS", "/v1/tenants", "POST,GET,HEAD"),
    ] {
        let reply = platform.send(method, path, &platform.owner, &[], None).await;
        assert_eq!(
            (reply.is(), reply.header("allow")),
            ((405, "method-not-allowed"), allow),
            "{method} {path}"
        );
    }
}

#[tokio::test]
async fn every_response_has_its_own_id() {
    let platform = TestPlatform::new().await;
    let mut ids = Vec::new();
    for path in ["/v1/whoami", "/v1/nothing", "/healthz", "/openapi.json"] {
        let reply = platform
            .send("GET", path, &platform.owner, &[("x-request-id", "mine")], None)
            .await;
        let id = reply.header("x-request-id").to_owned();
        assert!(id.parse::<uuid::Uuid>().is_ok(), "{path}: {id}");
        if reply.status != 200 {
            assert_eq!(reply.body["instance"], id.as_str());
            assert_eq!(reply.body["type"], "urn:tenure:problem:not-found");
            assert_eq!(reply.body["status"], 404);
        }
        assert_eq!(reply.header("cache-control"), "no-store");
        ids.push(id);
    }
    ids.sort();
    ids.dedup();
    assert_eq!(ids.len(), 4);
}

#[tokio::test]
async fn health_checks_need_no_key() {
    let platform = TestPlatform::new().await;
    for path in ["/healthz", "/readyz", "/openapi.json"] {
        let reply = platform.raw(Request::get(path).body(Body::empty()).unwrap()).await;
        assert_eq!(
            (reply.status.as_u16(), reply.header("content-type")),
            (200, "application/json"),
            "{path}"
        );
    }
}

#[tokio::test]
async fn a_head_is_a_get_without_its_body() {
    let platform = TestPlatform::new().await;
    let found = platform.send("HEAD", "/v1/tenants", &platform.owner, &[], None).await;
    assert_eq!((found.status.as_u16(), found.text.as_str()), (200, ""));
    let refused = platform.send("HEAD", "/v1/tenants", "x", &[], None).await;
    assert_eq!((refused.status.as_u16(), refused.text.as_str()), (401, ""));
}

#[tokio::test]
async fn a_panic_in_a_handler_becomes_a_problem() {
    let platform = TestPlatform::new().await;
    let rest = crate::rest::rest(platform.shared.clone());
    async fn panics() -> &'static str {
        panic!("on purpose")
    }
    let broken = routing::get(panics);
    let router: Router = Router::new()
        .route("/broken", broken)
        .layer(middleware::from_fn_with_state(rest, trace));
    let request = Request::get("/broken").body(Body::empty()).unwrap();
    let response = router.oneshot(request).await.unwrap();
    assert_eq!(response.status().as_u16(), 500);
    assert!(response.headers().contains_key("x-request-id"));
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
    assert!(
        String::from_utf8(body.to_vec())
            .unwrap()
            .contains("urn:tenure:problem:internal")
    );
}

#[tokio::test]
async fn prometheus_is_told_the_host_by_which_it_has_asked() {
    let platform = TestPlatform::with(crate::Options {
        metrics: "0.0.0.0:7402".parse().ok(),
        ..crate::Options::default()
    })
    .await;
    let host = [("host", "control.example:7400")];
    let targets = platform
        .send("GET", "/v1/sd/prometheus", &platform.owner, &host, None)
        .await;
    assert_eq!(targets.body[0]["targets"][0], "control.example:7402");
}

#[test]
fn requests_and_workflows_do_not_know_http() {
    let source = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let rooms = ["service", "requests", "operations", "workflow"];
    let mut paths = Vec::from_iter(
        rooms
            .iter()
            .flat_map(|room| [source.join(room), source.join(format!("{room}.rs"))]),
    );
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else {
            let text = std::fs::read_to_string(&path).unwrap();
            assert!(!text.contains("axum") && !text.contains("rest::"), "{}", path.display());
        }
    }
}

//! Audit log.

use std::sync::{Arc, Mutex};

use serde_json::json;
use tenure_control_model::{Change, Role, Write};

use super::platform::TestPlatform;
use super::store::{Fate, is_audit};
use crate::service::truncated;

#[tokio::test]
async fn every_change_has_a_row_with_its_outcome() {
    let platform = TestPlatform::new().await;
    let demo = platform.tenant("demo").await;
    let viewer = platform.key(Some(demo), Role::Viewer).await;
    platform.send("DELETE", "/v1/tenants/demo", &viewer, &[], None).await;
    platform
        .send("POST", "/v1/tenants/other/api-keys?x=1", &viewer, &[], None)
        .await;
    platform.post("/v1/tenants", &json!({"name": "Bad"})).await;
    platform.get("/v1/tenants").await;
    let rows = platform.get("/v1/audit-log").await;
    let rows_seen: Vec<_> = rows
        .items()
        .iter()
        .map(|row| {
            assert!(row["completed_at"].is_string() && row["key"].as_str().unwrap().starts_with("key_"));
            let of_tenant = row.get("tenant").is_some();
            (
                row["method"].clone(),
                row["path"].clone(),
                row["status"].clone(),
                row["problem"].clone(),
                of_tenant,
            )
        })
        .collect();
    let expected = [
        (json!("POST"), json!("/v1/tenants"), json!(400), json!("invalid"), false),
        // The tenant of the key sees the attempt, the other tenant does not.
        (
            json!("POST"),
            json!("/v1/tenants/other/api-keys"),
            json!(404),
            json!("not-found"),
            true,
        ),
        (
            json!("DELETE"),
            json!("/v1/tenants/demo"),
            json!(403),
            json!("forbidden"),
            true,
        ),
        (json!("POST"), json!("/v1/tenants"), json!(201), json!(null), false),
    ];
    assert_eq!(rows_seen, expected);
    let own = platform.get("/v1/audit-log?tenant=demo").await;
    assert_eq!(own.items().len(), 2);
}

#[tokio::test]
async fn the_row_is_written_before_the_change() {
    let platform = TestPlatform::new().await;
    let order = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&order);
    platform.store.intercept(move |change: &Change| {
        let kind = |write: &Write| {
            let Write::PutAudit(row) = write else {
                return "change";
            };
            if row.completed_at.is_none() { "begin" } else { "end" }
        };
        let kinds = change.writes.iter().map(kind);
        seen.lock().unwrap().extend(kinds);
        Fate::Apply
    });
    platform.tenant("demo").await;
    assert_eq!(*order.lock().unwrap(), ["begin", "change", "end"]);
    let viewer = platform.key(None, Role::Viewer).await;
    order.lock().unwrap().clear();
    let refused = platform.send("DELETE", "/v1/tenants/demo", &viewer, &[], None).await;
    assert_eq!(refused.is(), (403, "forbidden"));
    assert_eq!(*order.lock().unwrap(), ["end"], "no change was begun");
}

#[tokio::test]
async fn a_request_without_an_audit_row_changes_nothing() {
    let platform = TestPlatform::new().await;
    platform.store.fail_if(is_audit);
    let refused = platform.post("/v1/tenants", &json!({"name": "demo"})).await;
    assert_eq!(refused.is(), (503, "database-unavailable"));
    assert_eq!(platform.world().await.tenants, []);
    assert_eq!(platform.get("/v1/tenants").await.status, 200, "reading needs no row");
}

#[tokio::test]
async fn a_change_succeeds_even_if_its_outcome_cannot_be_written() {
    let platform = TestPlatform::new().await;
    let is_end = |write: &Write| matches!(write, Write::PutAudit(row) if row.completed_at.is_some());
    platform.store.fail_if(move |change| change.writes.iter().any(is_end));
    assert_eq!(platform.post("/v1/tenants", &json!({"name": "demo"})).await.status, 201);
    let row = &platform.get("/v1/audit-log").await.body["items"][0];
    assert!(row.get("completed_at").is_none() && row.get("status").is_none());
}

#[tokio::test]
async fn long_paths_are_truncated() {
    let platform = TestPlatform::new().await;
    let path = format!("/v1/tenants/{}", "a".repeat(5000));
    assert_eq!(platform.delete(&path).await.is(), (404, "not-found"));
    let row = &platform.get("/v1/audit-log").await.body["items"][0];
    assert_eq!(row["path"], path[..256]);
    // Truncated between two characters.
    let path = format!("/v1/tenants/{}", "\u{e4}".repeat(300));
    assert_eq!(truncated(&path), &path[..256]);
    let path = format!("/v1/tenants/x{}", "\u{e4}".repeat(300));
    assert_eq!(truncated(&path), &path[..255]);
    assert_eq!(truncated("/v1"), "/v1");
}

#[tokio::test]
async fn a_tenant_sees_the_names_of_its_own_keys_only() {
    let platform = TestPlatform::new().await;
    let admin = platform.key(Some(platform.tenant("demo").await), Role::Admin).await;
    platform.delete("/v1/tenants/demo/clusters/none").await;
    platform
        .send("DELETE", "/v1/tenants/demo/clusters/none", &admin, &[], None)
        .await;
    let named = |rows: serde_json::Value| [0, 1].map(|at| rows["items"][at]["key_name"].is_string());
    assert_eq!(named(platform.get("/v1/audit-log").await.body), [true, true]);
    assert_eq!(
        named(platform.send("GET", "/v1/audit-log", &admin, &[], None).await.body),
        [true, false]
    );
}

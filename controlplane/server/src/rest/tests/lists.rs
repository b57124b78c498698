//! Pages of lists.

use serde_json::{Value, json};
use tenure_control_model::Role;

use super::platform::{PASSWORD, TestPlatform};

/// Reads a whole list in pages of this size.
pub(super) async fn read_all(platform: &TestPlatform, path: &str, rows: usize) -> Vec<Value> {
    let separator = if path.contains('?') { '&' } else { '?' };
    let (mut all, mut token) = (Vec::new(), String::new());
    for _ in 0..100 {
        let page = platform.get(&format!("{path}{separator}page_size={rows}{token}")).await;
        assert_eq!(page.status, 200, "{}", page.text);
        let items = page.body["items"].as_array().unwrap();
        assert!(items.len() <= rows);
        all.extend(items.iter().cloned());
        match page.body.get("next_page_token") {
            Some(next) => token = format!("&page_token={}", next.as_str().unwrap()),
            None => return all,
        }
    }
    panic!("the list has no end");
}

#[tokio::test]
async fn pages_of_every_list_hold_every_row_once() {
    let platform = TestPlatform::new().await;
    for name in ["demo", "a", "b", "c", "d"] {
        platform.tenant(name).await;
    }
    for number in 0..3 {
        let body = json!({"name": format!("shop-{number}"), "shards": 3, "password": PASSWORD});
        assert_eq!(platform.post("/v1/tenants/demo/clusters", &body).await.status, 202);
    }
    let demo = platform.world().await.clusters[0].tenant;
    for _ in 0..4 {
        platform.key(None, Role::Viewer).await;
        platform.key(Some(demo), Role::Viewer).await;
        platform.key(Some(demo), Role::Viewer).await;
    }
    for (path, rows) in [
        ("/v1/tenants", 5),
        ("/v1/tenants/demo/clusters", 3),
        ("/v1/tenants/demo/clusters/shop-0/shards", 3),
        ("/v1/tenants/demo/api-keys", 8),
        ("/v1/api-keys", 5),
        ("/v1/operations", 3),
        ("/v1/operations?tenant=demo", 3),
        ("/v1/events?tenant=demo&cluster=shop-1", 1),
        ("/v1/events", 3),
        ("/v1/audit-log", 8),
        ("/v1/audit-log?tenant=demo", 3),
        ("/v1/admin/nodes", 3),
        ("/v1/admin/leases", 9),
    ] {
        let whole = read_all(&platform, path, 500).await;
        assert_eq!(whole.len(), rows, "{path}");
        for size in [1, 2, rows] {
            assert_eq!(read_all(&platform, path, size).await, whole, "{path} by {size}");
        }
    }
}

#[tokio::test]
async fn a_page_token_is_refused_by_other_lists() {
    let platform = TestPlatform::with_demo().await;
    platform.tenant("other").await;
    let page = platform.get("/v1/tenants?page_size=1").await;
    let token = page.body["next_page_token"].as_str().unwrap();
    for list in [
        "/v1/operations",
        "/v1/events",
        "/v1/api-keys",
        "/v1/audit-log",
        "/v1/admin/nodes",
        "/v1/admin/leases",
    ] {
        let refused = platform.get(&format!("{list}?page_token={token}")).await;
        assert_eq!(refused.is(), (400, "invalid"), "{list}");
    }
}

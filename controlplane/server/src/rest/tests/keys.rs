//! API keys.

use serde_json::{Value, json};
use tenure_control_model::Role;

use super::platform::TestPlatform;
use crate::Token;

#[tokio::test]
async fn a_token_is_shown_once_and_has_the_role_of_its_key() {
    let platform = TestPlatform::with_demo().await;
    let body = json!({"name": "ci", "role": "operator", "expires_in_days": 30});
    let headers = [("idempotency-key", "one")];
    let path = "/v1/tenants/demo/api-keys";
    let made = platform.post_with(path, &headers, &body).await;
    assert_eq!(made.status, 201, "{}", made.text);
    let token = made.body["token"].as_str().unwrap();
    let id = made.body["key"]["id"].as_str().unwrap();
    assert_eq!(token.parse::<Token>().unwrap().id().to_string(), id);
    assert_eq!(made.header("location"), format!("{path}/{id}"));
    assert_eq!(made.body["key"]["expires_at"], "2023-12-14T22:13:20.000Z");
    let me = platform.send("GET", "/v1/whoami", token, &[], None).await;
    assert_eq!(me.body["key"], made.body["key"]);
    assert_eq!(me.body["key"]["tenant"], "demo");

    let again = platform.post_with(path, &headers, &body).await;
    assert_eq!((again.status.as_u16(), &again.body["key"]), (201, &made.body["key"]));
    assert!(again.body.get("token").is_none());
    let list = platform.get(path).await;
    assert_eq!(list.body["items"], json!([made.body["key"]]));
    assert!(!list.text.contains(&token[37..]));
}

#[tokio::test]
async fn a_key_cannot_create_or_revoke_one_with_a_higher_role() {
    let platform = TestPlatform::new().await;
    let demo = platform.tenant("demo").await;
    let admin = platform.key(Some(demo), Role::Admin).await;
    let owner = platform.key(Some(demo), Role::Owner).await;
    let path = "/v1/tenants/demo/api-keys";
    for (role, status) in [
        ("owner", 403),
        ("admin", 201),
        ("operator", 201),
        ("viewer", 201),
        ("metrics", 201),
    ] {
        let body = json!({"name": "made", "role": role});
        let reply = platform.send("POST", path, &admin, &[], Some(&body)).await;
        assert_eq!(reply.status, status, "{role}: {}", reply.text);
    }
    let owner_id = owner.parse::<Token>().unwrap().id();
    let refused = platform
        .send("DELETE", &format!("{path}/{owner_id}"), &admin, &[], None)
        .await;
    assert_eq!(refused.is(), (403, "forbidden"));
    assert_eq!(platform.send("GET", "/v1/whoami", &owner, &[], None).await.status, 200);
}

#[tokio::test]
async fn a_revoked_key_is_refused_and_stays_in_the_list() {
    let platform = TestPlatform::new().await;
    let token = platform.key(None, Role::Viewer).await;
    let id = token.parse::<Token>().unwrap().id();
    assert_eq!(platform.delete(&format!("/v1/api-keys/{id}")).await.status, 204);
    assert_eq!(platform.send("GET", "/v1/whoami", &token, &[], None).await.status, 401);
    let list = platform.get("/v1/api-keys").await;
    let revoked = list.items().iter().filter(|key| key.get("revoked_at").is_some());
    assert_eq!(revoked.count(), 1);
}

#[tokio::test]
async fn a_key_cannot_revoke_itself() {
    let platform = TestPlatform::new().await;
    let id = platform.owner.parse::<Token>().unwrap().id();
    let refused = platform.delete(&format!("/v1/api-keys/{id}")).await;
    assert_eq!(refused.is(), (409, "own-key"));
    assert_eq!(platform.get("/v1/whoami").await.status, 200);
}

#[tokio::test]
async fn the_last_permanent_owner_key_of_the_platform_cannot_be_revoked() {
    let platform = TestPlatform::new().await;
    let make = async |days: Value| {
        let body = json!({"name": "boss", "role": "owner", "expires_in_days": days});
        platform.post("/v1/api-keys", &body).await.body
    };
    let (temporary, lasting) = (make(json!(1)).await, make(json!(null)).await);
    let revoke = async |by: &str, id: &str| {
        platform
            .send("DELETE", &format!("/v1/api-keys/{id}"), by, &[], None)
            .await
    };
    let token = temporary["token"].as_str().unwrap();
    let first = platform.owner.parse::<Token>().unwrap().id().to_string();
    let second = lasting["key"]["id"].as_str().unwrap();
    assert_eq!(revoke(token, &first).await.status, 204);
    let refused = revoke(token, second).await;
    assert_eq!(refused.is(), (409, "last-owner"), "{}", refused.text);
    let token = lasting["token"].as_str().unwrap();
    assert_eq!(
        revoke(token, temporary["key"]["id"].as_str().unwrap()).await.status,
        204
    );
}

#[tokio::test]
async fn a_tenant_has_at_most_a_hundred_valid_keys() {
    let platform = TestPlatform::new().await;
    let demo = platform.tenant("demo").await;
    let last = (0..100).map(async |_| platform.key(Some(demo), Role::Viewer).await);
    let tokens = futures::future::join_all(last).await;
    let path = "/v1/tenants/demo/api-keys";
    let body = json!({"name": "ci", "role": "viewer"});
    let refused = platform.post(path, &body).await;
    assert_eq!(refused.is(), (409, "too-many-keys"), "{}", refused.text);
    assert_eq!(platform.post("/v1/api-keys", &body).await.status, 201);
    let id = tokens[0].parse::<Token>().unwrap().id();
    assert_eq!(platform.delete(&format!("{path}/{id}")).await.status, 204);
    assert_eq!(platform.post(path, &body).await.status, 201);
}

#[tokio::test]
async fn a_key_cannot_create_one_that_expires_later() {
    let platform = TestPlatform::new().await;
    let make = async |by: &str, days: Value| {
        let body = json!({"name": "ci", "role": "owner", "expires_in_days": days});
        platform.send("POST", "/v1/api-keys", by, &[], Some(&body)).await
    };
    let made = make(&platform.owner, json!(2)).await;
    let token = made.body["token"].as_str().unwrap();
    for (days, status) in [(json!(1), 201), (json!(2), 201), (json!(3), 403), (json!(null), 403)] {
        let reply = make(token, days.clone()).await;
        assert_eq!(reply.status, status, "{days}: {}", reply.text);
    }
}

#[tokio::test]
async fn a_key_is_found_only_where_it_belongs() {
    let platform = TestPlatform::new().await;
    let demo = platform.tenant("demo").await;
    platform.tenant("other").await;
    let id = platform
        .key(Some(demo), Role::Viewer)
        .await
        .parse::<Token>()
        .unwrap()
        .id();
    for path in ["/v1/api-keys", "/v1/tenants/other/api-keys"] {
        assert_eq!(platform.delete(&format!("{path}/{id}")).await.is(), (404, "not-found"));
        let list = platform.get(path).await;
        assert!(!list.text.contains(&id.to_string()), "{path}");
    }
    assert_eq!(
        platform.delete(&format!("/v1/tenants/demo/api-keys/{id}")).await.status,
        204
    );
}

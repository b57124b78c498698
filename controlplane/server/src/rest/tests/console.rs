//! Files, sessions and commands of the console. `ops/tenure/tests/all/console.rs` uses its pages in a browser.

use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use futures::future::join_all;
use serde_json::{Value, json};
use tenure_control_model::{Expect, Replica, Role, Write};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::platform::{PASSWORD, Reply, TestPlatform};
use crate::Token;
use crate::rest::routes::ROUTES;

const COMMANDS: &str = "/v1/tenants/demo/clusters/shop/commands";

/// Secrets of a session, as a browser sends them.
struct Browser {
    cookie: String,
    header: String,
}

impl Browser {
    async fn sign_in(platform: &TestPlatform, token: &str) -> Self {
        Self::of(&open(platform, &link(platform, token).await).await)
    }

    fn of(reply: &Reply) -> Self {
        Self {
            cookie: reply.header("set-cookie").split(';').next().unwrap().to_owned(),
            header: reply.body["header"].as_str().unwrap().to_owned(),
        }
    }

    async fn send(&self, platform: &TestPlatform, method: &str, path: &str) -> u16 {
        let headers = [("cookie", self.cookie.as_str()), ("x-tenure-session", &self.header)];
        platform.send(method, path, "", &headers, None).await.status.as_u16()
    }
}

async fn link(platform: &TestPlatform, token: &str) -> String {
    let made = platform.send("POST", "/v1/sign-in-links", token, &[], None).await;
    made.body["path"]
        .as_str()
        .unwrap()
        .split_once('=')
        .unwrap()
        .1
        .to_owned()
}

async fn open(platform: &TestPlatform, link: &str) -> Reply {
    platform
        .send("POST", "/console/session", "", &[], Some(&json!({ "link": link })))
        .await
}

#[tokio::test]
async fn every_file_and_page_has_the_content_security_policy() {
    let platform = TestPlatform::new().await;
    assert_eq!(platform.get("/").await.header("location"), "/console/");
    let files = tenure_console::FILES.iter().map(|file| file.path);
    for path in files
        .chain(["", "tenants/demo/clusters"])
        .map(|path| format!("/console/{path}"))
    {
        let reply = platform.raw(Request::get(&path).body(Body::empty()).unwrap()).await;
        let policy = reply.header("content-security-policy");
        assert!(
            policy.starts_with("default-src 'none';") && !policy.contains("unsafe"),
            "{path}"
        );
        assert_eq!(reply.header("x-content-type-options"), "nosniff");
        let again = platform
            .send("GET", &path, "", &[("if-none-match", reply.header("etag"))], None)
            .await;
        assert_eq!((reply.status.as_u16(), again.status.as_u16()), (200, 304), "{path}");
    }
}

#[tokio::test]
async fn a_stranger_cannot_have_a_large_body_parsed() {
    assert_eq!(open(&TestPlatform::new().await, &"x".repeat(256)).await.status, 413);
}

#[tokio::test]
async fn a_link_signs_in_once_and_only_for_half_an_hour() {
    let platform = TestPlatform::new().await;
    let (first, second) = (
        link(&platform, &platform.owner).await,
        link(&platform, &platform.owner).await,
    );
    let replies = join_all((0..4).map(|_| open(&platform, &first))).await;
    let accepted = Vec::from_iter(replies.iter().filter(|reply| reply.status == 200));
    assert_eq!(accepted.len(), 1);
    assert!(
        accepted[0]
            .header("set-cookie")
            .ends_with("; HttpOnly; SameSite=Strict; Secure")
    );
    let Browser { cookie, header } = Browser::of(accepted[0]);
    let session_as_link = format!("{}:{header}", cookie.split_once('=').unwrap().1);
    assert_eq!(open(&platform, &session_as_link).await.status, 401);
    platform.clock.advance(Duration::from_secs(30 * 60));
    assert_eq!(open(&platform, &second).await.status, 401);
}

#[tokio::test]
async fn no_request_is_accepted_with_only_one_secret_of_a_session() {
    let platform = TestPlatform::new().await;
    let browser = Browser::sign_in(&platform, &platform.owner).await;
    let routes = ROUTES.iter().map(|route| (route.method.as_str(), route.path));
    for (method, path) in routes.chain([("DELETE", "/console/session")]) {
        for half in [
            ("cookie", browser.cookie.as_str()),
            ("x-tenure-session", &browser.header),
        ] {
            platform.clock.advance(Duration::from_secs(1));
            let reply = platform.send(method, path, "", &[half], None).await;
            assert_eq!(reply.status, 401, "{method} {path} with {}", half.0);
        }
    }
    assert_eq!(browser.send(&platform, "GET", "/v1/whoami").await, 200);
}

#[tokio::test]
async fn the_session_of_a_viewer_can_change_nothing_and_cannot_renew_itself() {
    let platform = TestPlatform::with_shop().await;
    let browser = Browser::sign_in(&platform, &platform.key(None, Role::Viewer).await).await;
    for route in ROUTES.iter().filter(|route| route.request.is_change) {
        let status = browser
            .send(
                &platform,
                route.method.as_str(),
                &route.path.replace("{tenant}", "demo"),
            )
            .await;
        assert_eq!(status, if route.request.needs_token { 401 } else { 403 }, "{route:?}");
    }
    assert_eq!(browser.send(&platform, "POST", "/v1/sign-in-links").await, 401);
}

#[tokio::test]
async fn a_session_ends_by_signing_out_with_its_key_and_after_twelve_hours() {
    let platform = TestPlatform::new().await;
    let other = platform.key(None, Role::Admin).await;
    let browsers =
        join_all([&platform.owner, &other, &platform.owner].map(|token| Browser::sign_in(&platform, token))).await;
    let statuses = || {
        join_all(
            browsers
                .iter()
                .map(|browser| browser.send(&platform, "GET", "/v1/whoami")),
        )
    };
    assert_eq!(browsers[0].send(&platform, "DELETE", "/console/session").await, 204);
    assert_eq!(statuses().await, [401, 200, 200]);
    platform
        .put(Write::RevokeApiKey(
            other.parse::<Token>().unwrap().id(),
            platform.shared.now(),
        ))
        .await;
    assert_eq!(statuses().await, [401, 401, 200]);
    platform.clock.advance(Duration::from_secs(12 * 3600));
    assert_eq!(statuses().await, [401, 401, 401]);
}

/// Returns a platform whose cluster has no TLS, and the port of its primary.
async fn with_primary() -> (TestPlatform, TcpListener) {
    let (platform, listener) = (
        TestPlatform::new().await,
        TcpListener::bind("127.0.0.1:0").await.unwrap(),
    );
    let (mut cluster, _) = platform.shop().await;
    cluster.spec.tls = false;
    platform
        .put(Write::PutCluster(cluster.clone(), Expect::Revision(cluster.revision)))
        .await;
    let world = platform.world().await;
    let (mut node, port) = (world.nodes[0].clone(), listener.local_addr().unwrap().port());
    node.host = "127.0.0.1".parse().unwrap();
    let replica = world.replicas_on(node.id).next().unwrap().clone();
    let revision = Expect::Revision(replica.revision);
    platform
        .put(Write::PutReplica(Replica { port, ..replica }, revision))
        .await;
    platform
        .put(Write::PutNode(node.clone(), Expect::Revision(node.revision)))
        .await;
    (platform, listener)
}

fn commands(commands: &Value) -> Value {
    json!({ "password": PASSWORD, "commands": commands })
}

#[tokio::test]
async fn commands_are_sent_only_after_a_login_and_never_if_one_can_wait() {
    let (platform, primary) = with_primary().await;
    let waiting = platform
        .post(
            COMMANDS,
            &commands(&json!([["PING"], [{"base64": "QkxQT1A="}, "jobs", "0"]])),
        )
        .await;
    assert!(
        waiting.status == 400 && waiting.text.contains("BLPOP can wait"),
        "{}",
        waiting.text
    );
    let refusing = async {
        let (mut socket, mut received) = (primary.accept().await.unwrap().0, String::new());
        socket.write_all(b"-WRONGPASS no\r\n").await.unwrap();
        socket.read_to_string(&mut received).await.unwrap();
        received
    };
    let body = commands(&json!([["FLUSHALL"]]));
    let (reply, received) = tokio::join!(platform.post(COMMANDS, &body), refusing);
    assert_eq!(reply.is(), (422, "login-refused"));
    assert!(received.ends_with(&format!("{PASSWORD}\r\n")), "{received}");
    let audit = platform.get("/v1/audit-log").await.text;
    assert!(audit.contains(COMMANDS) && !audit.contains(PASSWORD) && !audit.contains("FLUSHALL"));
}

#[tokio::test]
async fn commands_are_not_sent_to_a_primary_that_has_become_a_replica() {
    let (platform, primary) = with_primary().await;
    let following = async {
        let (mut socket, mut received) = (primary.accept().await.unwrap().0, String::new());
        socket
            .write_all(b"+OK\r\n*2\r\n$4\r\nrole\r\n$7\r\nreplica\r\n")
            .await
            .unwrap();
        socket.read_to_string(&mut received).await.unwrap();
        received
    };
    let body = commands(&json!([["GET", "k"]]));
    let (reply, received) = tokio::join!(platform.post(COMMANDS, &body), following);
    assert_eq!(
        (reply.is(), received.contains("GET")),
        ((503, "cluster-unreachable"), false)
    );
}

#[tokio::test]
async fn a_silent_cluster_holds_four_requests_and_nothing_that_others_need() {
    let (platform, primary) = with_primary().await;
    let body = commands(&json!([["PING"]]));
    let meanwhile = async {
        let sockets = join_all((0..4).map(|_| primary.accept())).await;
        assert_eq!(platform.post(COMMANDS, &body).await.is(), (429, "too-many-requests"));
        assert_eq!(
            platform.rest.service.changes.available_permits(),
            crate::service::CHANGES_MAX
        );
        drop(sockets);
    };
    let (replies, ()) = tokio::join!(join_all((0..4).map(|_| platform.post(COMMANDS, &body))), meanwhile);
    assert!(
        replies.iter().all(|reply| reply.is() == (503, "cluster-unreachable")),
        "{replies:?}"
    );
}

#[tokio::test]
async fn a_caller_that_reads_no_responses_gets_no_more() {
    let (platform, primary) = with_primary().await;
    let demo = platform.world().await.tenants[0].id;
    let token = platform.key(Some(demo), Role::Admin).await;
    let _primary = tokio::spawn(async move {
        while let Ok((mut socket, _)) = primary.accept().await {
            let replies = format!("+OK\r\n*0\r\n$1000000\r\n{}\r\n", "\0".repeat(1_000_000));
            socket.write_all(replies.as_bytes()).await.unwrap();
            let _ = socket.read_to_end(&mut Vec::new()).await;
        }
    });
    let send = || {
        let request = Request::post(COMMANDS).header("authorization", format!("Bearer {token}"));
        let body = Body::from(commands(&json!([["GET", "large"]])).to_string());
        let request = request.header("content-type", "application/json").body(body);
        tower::ServiceExt::oneshot(platform.router.clone(), request.unwrap())
    };
    let unread = [send().await.unwrap(), send().await.unwrap()];
    assert!(unread.iter().all(|response| response.status() == 200));
    assert_eq!(send().await.unwrap().status(), 429);
    assert_eq!(platform.get("/v1/whoami").await.status, 200);
    drop(unread);
    assert_eq!(send().await.unwrap().status(), 200);
}

#[tokio::test]
async fn commands_do_not_use_up_the_changes_of_a_tenant() {
    let platform = TestPlatform::new().await;
    let tenant = platform.tenant("demo").await;
    let token = platform.key(Some(tenant), Role::Admin).await;
    let key = platform
        .shared
        .store
        .api_key(token.parse::<Token>().unwrap().id())
        .await
        .unwrap()
        .unwrap();
    let limits = crate::service::rate::Limits::new(&platform.shared.clock, 50);
    let account = crate::service::rate::Account::of(&key, &crate::requests::commands::RUN);
    while limits.change(account, true).is_ok() {}
    assert_eq!(limits.change(account, false), Ok(()));
}

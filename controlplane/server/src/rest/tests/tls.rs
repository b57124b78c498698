//! REST API on a real socket with TLS.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use rcgen::{CertifiedKey, generate_simple_self_signed};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::platform::TestPlatform;
use crate::RestError;
use crate::rest::connection::Bounds;
use crate::rest::serve::{HEAD_TIME_MAX, serve};

/// Timeout for steps that have to succeed.
const BOUND: Duration = Duration::from_secs(20);

struct Served {
    address: SocketAddr,
    connector: TlsConnector,
    stop: oneshot::Sender<()>,
    server: JoinHandle<Result<(), RestError>>,
}

impl Served {
    fn start(platform: &TestPlatform) -> Self {
        Self::with(platform, BOUND, Bounds::default())
    }

    fn with(platform: &TestPlatform, end_time_max: Duration, bounds: Bounds) -> Self {
        let CertifiedKey { cert, signing_key } = generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let certificate = cert.der().clone();
        let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(signing_key.serialize_der()));
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (stop, stopped) = oneshot::channel();
        let stopped = async {
            let _ = stopped.await;
        };
        let server = serve(
            listener,
            server_config(&certificate, key),
            platform.router.clone(),
            stopped,
            end_time_max,
            bounds,
        );
        Self {
            address,
            connector: connector(&certificate),
            stop,
            server: tokio::spawn(server),
        }
    }

    /// Stops the server, and waits for its end.
    async fn stop(self) {
        self.stop.send(()).unwrap();
        ended(self.server).await;
    }

    async fn connect(&self) -> TlsStream<TcpStream> {
        self.try_connect().await.unwrap()
    }

    async fn try_connect(&self) -> io::Result<TlsStream<TcpStream>> {
        let socket = TcpStream::connect(self.address).await?;
        let name = ServerName::try_from("localhost").unwrap();
        self.connector.connect(name, socket).await
    }
}

/// Waits until a server has ended without an error.
async fn ended(server: JoinHandle<Result<(), RestError>>) {
    tokio::time::timeout(BOUND, server).await.unwrap().unwrap().unwrap();
}

fn server_config(certificate: &CertificateDer<'static>, key: PrivateKeyDer<'static>) -> Arc<ServerConfig> {
    let builder = ServerConfig::builder_with_provider(Arc::new(tenure_identity::crypto_provider()));
    let builder = builder
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    Arc::new(builder.with_single_cert(vec![certificate.clone()], key).unwrap())
}

fn connector(certificate: &CertificateDer<'static>) -> TlsConnector {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    let builder = ClientConfig::builder_with_provider(Arc::new(tenure_identity::crypto_provider()));
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    TlsConnector::from(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()))
}

/// Sends a request, and returns everything up to the end of the connection.
async fn exchange(stream: &mut TlsStream<TcpStream>, request: &str) -> String {
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    // A server that closes without a TLS alert has still answered.
    let _ = tokio::time::timeout(BOUND, stream.read_to_end(&mut answer))
        .await
        .unwrap();
    String::from_utf8(answer).unwrap()
}

#[tokio::test]
async fn a_request_over_tls_has_its_address_in_the_audit_log() {
    let platform = TestPlatform::new().await;
    let served = Served::start(&platform);
    let mut stream = served.connect().await;
    let body = r#"{"name":"demo"}"#;
    let request = format!(
        "POST /v1/tenants HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\nauthorization: Bearer {}\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        platform.owner,
        body.len()
    );
    let answer = exchange(&mut stream, &request).await;
    assert!(answer.starts_with("HTTP/1.1 201 Created\r\n"), "{answer}");
    assert!(answer.contains("location: /v1/tenants/demo"), "{answer}");
    let row = &platform.get("/v1/audit-log").await.body["items"][0];
    assert_eq!(row["source"], "127.0.0.1");
    served.stop().await;
}

#[tokio::test]
async fn the_server_stops_despite_open_connections() {
    let platform = TestPlatform::new().await;
    let served = Served::start(&platform);
    let idle = served.connect().await;
    let mut half = served.connect().await;
    half.write_all(b"GET /v1/tenants HTTP/1.1\r\nhost:").await.unwrap();
    let address = served.address;
    served.stop().await;
    drop((idle, half));
    assert!(TcpStream::connect(address).await.is_err());
}

#[tokio::test]
async fn a_stop_waits_for_requests_in_flight_for_a_limited_time() {
    let platform = TestPlatform::new().await;
    let begun = platform.post("/v1/admin/log-groups/verify", &json!({})).await;
    let path = format!("/v1/operations/{}?wait=60s", begun.body["id"].as_str().unwrap());
    let waiting = format!(
        "GET {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {}\r\n\r\n",
        platform.owner
    );
    let served = Served::with(&platform, Duration::from_millis(200), Bounds::default());
    let mut lingers = served.connect().await;
    lingers.write_all(waiting.as_bytes()).await.unwrap();
    served.stop().await;

    let served = Served::start(&platform);
    let mut answered = served.connect().await;
    answered.write_all(waiting.as_bytes()).await.unwrap();
    while platform.waiting() == 0 {
        tokio::task::yield_now().await;
    }
    served.stop.send(()).unwrap();
    platform.finish().await;
    let answer = exchange(&mut answered, "").await;
    assert!(
        answer.starts_with("HTTP/1.1 200 OK\r\n") && answer.contains("SUCCEEDED"),
        "{answer}"
    );
    ended(served.server).await;
}

#[tokio::test]
async fn an_invalid_request_ends_only_its_own_connection() {
    let platform = TestPlatform::new().await;
    let served = Served::start(&platform);
    let answer = exchange(&mut served.connect().await, "*1\r\n$4\r\nPING\r\n\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
    let get = "GET /healthz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    let answer = exchange(&mut served.connect().await, get).await;
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
    served.stop().await;
}

#[tokio::test]
async fn connections_without_a_key_keep_nobody_out_and_displace_no_caller() {
    let platform = TestPlatform::new().await;
    let bounds = Bounds {
        connections_max: 2,
        ..Bounds::default()
    };
    let served = Served::with(&platform, BOUND, bounds);
    let request = |connection| {
        let headers = format!(
            "host: localhost\r\nconnection: {connection}\r\nauthorization: Bearer {}",
            platform.owner
        );
        format!("GET /v1/tenants HTTP/1.1\r\n{headers}\r\n\r\n")
    };
    let mut caller = served.connect().await;
    caller.write_all(request("keep-alive").as_bytes()).await.unwrap();
    caller.read_u8().await.unwrap();
    let mut idle = [served.connect().await, served.connect().await, served.connect().await];
    let ended = tokio::time::timeout(HEAD_TIME_MAX / 2, idle[0].read_u8()).await;
    assert!(ended.unwrap().is_err());
    for mut stream in [served.connect().await, caller] {
        let answer = exchange(&mut stream, &request("close")).await;
        assert!(answer.contains("HTTP/1.1 200 OK\r\n"), "{answer}");
    }
}

#[tokio::test]
async fn a_busy_connection_ends_by_a_response_that_says_so_and_not_by_its_maximum_age() {
    let platform = TestPlatform::new().await;
    let bounds = Bounds {
        life_max: Duration::from_secs(4),
        ..Bounds::default()
    };
    let served = Served::with(&platform, BOUND, bounds);
    let (mut stream, mut head) = (served.connect().await, String::new());
    while !head.contains("connection: close") {
        let request = b"HEAD /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n";
        stream.write_all(request).await.unwrap();
        head.clear();
        while !head.ends_with("\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap().into());
        }
    }
}

#[tokio::test]
async fn a_refusal_reaches_a_caller_that_sends_all_of_a_large_body_first() {
    let platform = TestPlatform::new().await;
    let (served, body) = (Served::start(&platform), " ".repeat(16 << 20));
    for (key, status) in [(platform.owner.as_str(), 413), ("wrong", 401)] {
        let request = format!(
            "POST /v1/tenants HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {key}\r\n\
             content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        let answer = exchange(&mut served.connect().await, &request).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{answer}");
    }
}

#[tokio::test]
async fn an_endless_head_is_refused() {
    let platform = TestPlatform::new().await;
    let served = Served::start(&platform);
    for head in [
        format!("GET /healthz HTTP/1.1\r\nhost: localhost\r\nx: {}", "a".repeat(20_000)),
        format!("GET /{}", "a".repeat(20_000)),
    ] {
        let mut stream = served.connect().await;
        // A head that is not too large yet would be waited for until `HEAD_TIME_MAX`.
        let answer = tokio::time::timeout(HEAD_TIME_MAX / 2, exchange(&mut stream, &head))
            .await
            .unwrap();
        let is_refused = ["HTTP/1.1 431", "HTTP/1.1 414"].map(|status| answer.starts_with(status));
        assert!(is_refused.contains(&true), "{answer}");
    }
}

#[tokio::test]
async fn only_this_machine_is_served_without_tls() {
    let platform = TestPlatform::new().await;
    let served = Served::start(&platform);
    for (host, status) in [
        ("localhost:7400", 200),
        ("127.0.0.1:7400", 200),
        ("[::1]:7400", 200),
        ("localhost.example.com", 403),
        ("10.0.0.1:7400", 403),
        ("", 403),
        ("localhost\r\norigin: http://localhost:7400", 200),
        ("localhost\r\norigin: https://example.com", 403),
        ("localhost\r\nx-forwarded-for: 10.0.0.1", 403),
    ] {
        let mut plain = TcpStream::connect(served.address).await.unwrap();
        let get = format!("GET /healthz HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
        plain.write_all(get.as_bytes()).await.unwrap();
        let mut answer = String::new();
        plain.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{host}: {answer}");
    }
    let is_plain = |peer: &str| crate::rest::serve::is_plain(peer.parse().unwrap(), b"G");
    assert_eq!(
        ["127.0.0.1", "::ffff:127.0.0.1", "10.0.0.1"].map(is_plain),
        [true, true, false]
    );
}

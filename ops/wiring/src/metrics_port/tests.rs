//! Metrics port: access, responses, and errors at its start. Its limits are tested in `tenure_control_server`.

use std::sync::atomic::AtomicUsize;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use futures::FutureExt;
use tenure_devcluster::{Authority, Port};
use tenure_types::{NodeId, NodeRole};
use tokio::task::{spawn_blocking, yield_now};
use tower::ServiceExt;
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};

use super::*;

/// Timeout that no successful test reaches.
const BOUND: Duration = Duration::from_secs(20);

fn state(token: Option<&str>) -> Arc<HandlerState> {
    let registry = Registry::new();
    register_process_metrics(&registry, "log", "log-1", &Children::default()).unwrap();
    Arc::new(HandlerState {
        registry,
        measure: OnceLock::new(),
        problem: OnceLock::new(),
        token_sha256: token.map(|token| Sha256::digest(token).into()),
        credentials: Authority::new()
            .unwrap()
            .issue(NodeRole::Log.node(NodeId::new(1)))
            .unwrap(),
        is_ready: AtomicBool::new(false),
        scrape_lock: Mutex::new(()),
    })
}

/// Sends a request, and returns the status and the body.
async fn ask(state: &Arc<HandlerState>, method: &str, path: &str, authorization: Option<&str>) -> (u16, String) {
    let mut request = Request::builder().method(method).uri(path);
    if let Some(value) = authorization {
        request = request.header("Authorization", value);
    }
    let request = request.body(Body::empty()).unwrap();
    let answer = router(Arc::clone(state)).oneshot(request).await.unwrap();
    let status = answer.status().as_u16();
    let body = to_bytes(answer.into_body(), 1 << 20).await.unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test]
async fn a_scrape_without_the_token_is_refused() {
    let state = state(Some("s3cret"));
    for wrong in [
        None,
        Some("Bearer"),
        Some("Bearer "),
        Some("Bearer s3cre"),
        Some("Bearer s3cret2"),
        Some("bearer s3cret"),
        Some("Basic s3cret"),
        Some("s3cret"),
    ] {
        let (status, body) = ask(&state, "GET", "/metrics", wrong).await;
        assert_eq!(status, 401, "{wrong:?}");
        assert!(!body.contains("tenure_"), "{body}");
    }
    let (status, body) = ask(&state, "GET", "/metrics", Some("Bearer s3cret")).await;
    assert_eq!(status, 200);
    assert!(
        body.contains("tenure_build_info{node=\"log-1\",role=\"log\",version="),
        "{body}"
    );
    assert!(body.contains("process_resident_memory_bytes "), "{body}");
    assert_eq!(ask(&state, "GET", "/healthz", None).await.0, 200);
}

#[tokio::test]
async fn a_process_of_a_platform_shows_its_metrics_only_for_a_current_token() {
    for own in [None, Some("own")] {
        let state = state(own);
        for (current, old) in [("first", "second"), ("second", "first")] {
            let mut grant = tenure_identity::Grant::clone(&state.credentials.grant());
            grant.metrics_tokens = [tenure_identity::Fingerprint::of(current.as_bytes())].into();
            state.credentials.replace(grant).unwrap();
            for (token, is_valid) in [(current, true), (old, false), ("", false), ("own", own.is_some())] {
                let as_parameter = ask(&state, "GET", &format!("/metrics?a=b&token={token}"), None).await;
                let as_bearer = ask(&state, "GET", "/metrics", Some(&format!("Bearer {token}"))).await;
                assert_eq!(
                    [as_parameter.0, as_bearer.0],
                    [if is_valid { 200 } else { 401 }; 2],
                    "{token}"
                );
            }
            assert_eq!(ask(&state, "GET", "/metrics", None).await.0, 401);
        }
    }
}

#[tokio::test]
async fn an_unknown_path_is_404_and_nothing_can_be_changed() {
    let state = state(None);
    for path in ["/", "/metrics/", "/v1/clusters", "/metrics/x"] {
        assert_eq!(ask(&state, "GET", path, None).await.0, 404, "{path}");
    }
    for method in ["POST", "PUT", "PATCH", "DELETE", "BREW"] {
        for path in ["/metrics", "/healthz", "/readyz"] {
            assert_eq!(ask(&state, method, path, None).await.0, 405, "{method} {path}");
        }
    }
}

#[tokio::test]
async fn it_is_ready_while_the_process_serves_and_healthy_all_the_time() {
    let port = MetricsPort {
        state: state(None),
        children: Children::default(),
        serving: None,
    };
    let state = Arc::clone(&port.state);
    assert_eq!(ask(&state, "GET", "/healthz", None).await.0, 200);
    let (status, body) = ask(&state, "GET", "/readyz", None).await;
    assert_eq!(status, 503);
    assert!(body.contains("starting or stopping"), "{body}");
    port.ready();
    assert_eq!(ask(&state, "GET", "/readyz", None).await.0, 200);
    port.set_problem(Arc::new(|| Some("behind")));
    assert_eq!(ask(&state, "GET", "/readyz", None).await, (503, "behind\n".to_owned()));
    port.stopping();
    assert!(ask(&state, "GET", "/readyz", None).await.1.contains("stopping"));
    assert_eq!(ask(&state, "GET", "/healthz", None).await.0, 200);
    port.close().await;
    assert_eq!(ask(&state, "GET", "/readyz", None).await.0, 503);
}

#[tokio::test]
async fn metrics_are_updated_for_one_scrape_at_a_time() {
    let state = state(None);
    let (now, most, all) = (
        Arc::new(AtomicUsize::new(0)),
        Arc::new(AtomicUsize::new(0)),
        Arc::new(AtomicUsize::new(0)),
    );
    let counts = (Arc::clone(&now), Arc::clone(&most), Arc::clone(&all));
    let measure: Measure = Box::new(move || {
        let (now, most, all) = counts.clone();
        async move {
            most.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            yield_now().await;
            now.fetch_sub(1, Ordering::SeqCst);
            all.fetch_add(1, Ordering::SeqCst);
        }
        .boxed()
    });
    assert!(state.measure.set(measure).is_ok());
    let scrapes = (0..8).map(|_| ask(&state, "GET", "/metrics", None));
    let answers = futures::future::join_all(scrapes).await;
    assert!(answers.iter().all(|(status, _)| *status == 200), "{answers:?}");
    assert_eq!(most.load(Ordering::SeqCst), 1);
    assert_eq!(all.load(Ordering::SeqCst), 8);
}

#[tokio::test]
async fn it_has_the_certificate_of_the_process_and_can_be_closed() {
    let authority = Authority::new().unwrap();
    let credentials = authority.issue(NodeRole::Log.node(NodeId::new(1))).unwrap();
    let claimed = Port::claim().unwrap();
    let text = MetricsPortText {
        listen: claimed.address(),
        token_file: None,
    };
    let port = MetricsPort::open(Some(&text), "log", "log-1", &credentials).unwrap();
    let scrape = |authority_pem: String| {
        let url = format!("https://{}/metrics", text.listen);
        spawn_blocking(move || {
            let trusted: Vec<_> = parse_pem(authority_pem.as_bytes())
                .filter_map(|item| match item.unwrap() {
                    PemItem::Certificate(certificate) => Some(certificate),
                    PemItem::PrivateKey(_) | _ => None,
                })
                .collect();
            let tls = TlsConfig::builder()
                .unversioned_rustls_crypto_provider(Arc::new(tenure_identity::crypto_provider()))
                .root_certs(RootCerts::Specific(Arc::new(trusted)))
                .build();
            let agent: ureq::Agent = ureq::Agent::config_builder()
                .tls_config(tls)
                .timeout_global(Some(BOUND))
                .build()
                .into();
            let mut answer = agent.get(&url).call()?;
            answer.body_mut().read_to_string()
        })
    };
    let text_of = scrape(authority.certificate_pem()).await.unwrap().unwrap();
    assert!(text_of.contains("tenure_build_info"), "{text_of}");
    let other = Authority::new().unwrap();
    assert!(scrape(other.certificate_pem()).await.unwrap().is_err());
    port.close().await;
    assert!(scrape(authority.certificate_pem()).await.unwrap().is_err());
}

#[tokio::test]
async fn an_unusable_port_or_token_is_an_error_with_a_hint() {
    let credentials = Authority::new()
        .unwrap()
        .issue(NodeRole::Log.node(NodeId::new(1)))
        .unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = taken.local_addr().unwrap();
    let mut text = MetricsPortText {
        listen,
        token_file: None,
    };
    let refused = |text: &MetricsPortText| {
        let opened = MetricsPort::open(Some(text), "log", "log-1", &credentials);
        opened.err().unwrap().to_string()
    };
    let message = refused(&text);
    assert!(
        message.contains(&format!("could not listen on {listen} for metrics")),
        "{message}"
    );
    assert!(
        message.contains("\nhint: stop the process that uses the port"),
        "{message}"
    );
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("token");
    text.token_file = Some(file.clone());
    assert!(refused(&text).contains("could not read"), "the file does not exist");
    fs::write(&file, "\n").unwrap();
    let message = refused(&text);
    assert!(
        message.contains("there is no token in") && message.contains("\nhint: check token_file"),
        "{message}"
    );
}

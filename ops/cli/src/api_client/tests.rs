//! Timeouts of calls to servers that never respond. Tests that need TLS are in `tests/all/api_commands.rs`.

use std::io::{Read, Write};
use std::net::TcpListener;

use tenure_admin::calls;
use tenure_devcluster::Authority;

use super::*;

/// Creates a client whose CA signed no server's certificate.
fn client(folder: &tempfile::TempDir, url: String, total: Duration) -> ApiClient {
    let ca = folder.path().join("ca.pem");
    std::fs::write(&ca, Authority::new().unwrap().certificate_pem()).unwrap();
    let target = Target {
        url,
        token: "tnr_1".to_owned(),
        token_source: "a test".to_owned(),
        ca,
    };
    let timeouts = Timeouts { connect: total, total };
    ApiClient::new(&target, timeouts, Output::Table).unwrap()
}

fn error_of_call(url: String, total: Duration) -> String {
    let folder = tempfile::tempdir().unwrap();
    let failure = client(&folder, url, total).send(calls::whoami()).unwrap_err();
    failure.to_string()
}

#[test]
fn a_server_that_never_responds_ends_in_a_timeout() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let message = error_of_call(url.clone(), Duration::from_millis(200));
    let expected = format!("error: could not call the control plane at {url}: no response in time (");
    assert!(message.starts_with(&expected), "{message}");
    assert!(
        message.ends_with("\nhint: check that the control plane is running and not overloaded\n"),
        "{message}"
    );
}

#[test]
fn a_refused_connection_names_the_url() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    drop(listener);
    // Long enough for two retries.
    let message = error_of_call(url.clone(), Duration::from_secs(20));
    assert!(message.contains("Connection refused"), "{message}");
    assert!(
        message.ends_with(&format!("\nhint: check that the control plane is running at {url}\n")),
        "{message}"
    );
}

#[test]
fn a_server_without_tls_receives_no_token() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let server = thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        let mut received = vec![0; 4096];
        let length = socket.read(&mut received).unwrap();
        socket.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
        received.truncate(length);
        received
    });
    let message = error_of_call(url.clone(), Duration::from_secs(20));
    assert!(
        message.ends_with(&format!("\nhint: check that an HTTPS server listens at {url}\n")),
        "{message}"
    );
    let received = server.join().unwrap();
    assert!(
        !received.windows(5).any(|part| part == b"tnr_1"),
        "the token was sent without TLS"
    );
}

#[test]
fn idempotency_keys_are_unique() {
    assert_ne!(new_idempotency_key(), new_idempotency_key());
    assert_eq!(new_idempotency_key().len(), 36);
}

//! HTTP/1.1 over TLS to the control plane, with ureq. Of several, the first that can be reached is used, until it fails.
//! The token is sent only to a server whose certificate the configured CA signed. Redirects are not followed and
//! proxies not used. A response has at most [`BODY_BYTES_MAX`] bytes. Retries are left to `retry`.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use std::{fs, io};

use anyhow::anyhow;
use tenure_admin::{Call, Method};
use tenure_program::failure::Failure;
use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};
use ureq::{Agent, Body, http};

use super::arguments::Target;

/// Maximum size of a response body. A list of 500 clusters has less than 2 MiB.
const BODY_BYTES_MAX: u64 = 64 << 20;
/// Maximum idle time of a connection that is reused. After a longer pause, for example at a confirmation prompt, the
/// server may be closing the connection, and deletions are not retried.
const IDLE_MAX: Duration = Duration::from_secs(2);
/// Name of this client in the server's log.
const USER_AGENT: &str = concat!("tenure/", env!("CARGO_PKG_VERSION"));

/// HTTP client for one control plane.
pub(super) struct Transport {
    pub(super) agent: Agent,
    /// Scheme, host and port; also used in messages.
    pub(super) url: String,
    /// Number of times that the next of several control planes was chosen.
    switches: AtomicUsize,
    authorization: http::HeaderValue,
}

/// Response that is not decoded yet.
#[derive(Debug)]
pub(super) struct Response {
    pub(super) status: u16,
    /// Delay that the server asks for before a retry.
    pub(super) retry_after: Option<Duration>,
    pub(super) body: Vec<u8>,
}

/// Failure without a response.
#[derive(Debug)]
pub struct Unreachable {
    pub(super) error: anyhow::Error,
    pub(super) hint: String,
    /// Whether a retry would fail in the same way.
    pub(super) is_permanent: bool,
    /// Whether the server may have received and executed the whole request.
    pub(super) may_have_arrived: bool,
}

impl Transport {
    /// Creates a client. Opens no connection yet.
    pub(super) fn new(target: &Target, connect: Duration) -> Result<Self, Failure> {
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(Arc::new(tenure_identity::crypto_provider()))
            .root_certs(RootCerts::Specific(Arc::new(authorities(target)?)))
            .build();
        let config = Agent::config_builder()
            .tls_config(tls)
            .https_only(true)
            .proxy(None)
            .max_redirects(0)
            .max_redirects_will_error(false)
            .http_status_as_error(false)
            .user_agent(USER_AGENT)
            .max_idle_age(IDLE_MAX)
            .timeout_resolve(Some(connect))
            .timeout_connect(Some(connect))
            .build();
        let authorization = http::HeaderValue::from_str(&format!("Bearer {}", target.token));
        let mut authorization = authorization.map_err(|_| {
            let error = anyhow!(
                "the token from {} is not a valid token: it has characters that no token has",
                target.token_source
            );
            Failure::usage(
                error,
                "a token is one line that begins with tnr_, as shown by tenure api-key create",
            )
        })?;
        authorization.set_sensitive(true);
        Ok(Self {
            agent: config.into(),
            url: target.url.clone(),
            switches: AtomicUsize::new(0),
            authorization,
        })
    }

    /// Sends a request once and reads the whole response.
    pub(super) fn send<T>(&self, call: &Call<T>, timeout: Duration) -> Result<Response, Unreachable> {
        let (urls, end) = (Vec::from_iter(self.url.split(',')), Instant::now() + timeout);
        let mut untried = urls.len();
        loop {
            let url = urls[self.switches.load(Relaxed) % urls.len()];
            let answer = self.exchange(url, call, end.saturating_duration_since(Instant::now()));
            let answer = answer.map_err(|error| unreachable(error, url));
            if !answer.as_ref().is_ok_and(|answer| answer.status != 503) {
                self.switches.fetch_add(1, Relaxed);
            }
            untried -= 1;
            if untried == 0 || !answer.as_ref().is_err_and(|cause| !cause.may_have_arrived) {
                return answer;
            }
        }
    }

    fn exchange<T>(&self, url: &str, call: &Call<T>, timeout: Duration) -> Result<Response, ureq::Error> {
        let mut request = http::Request::builder()
            .method(call.method.as_str())
            .uri(format!("{url}{}", call.target))
            .header("Authorization", &self.authorization);
        for (name, value) in &call.headers {
            request = request.header(*name, value);
        }
        let answer = match (&call.body, call.method) {
            (None, Method::Get | Method::Delete) => self.run(request.body(())?, timeout)?,
            (body, Method::Get | Method::Post | Method::Put | Method::Patch | Method::Delete) => {
                self.run(request.body(body.as_deref().unwrap_or_default())?, timeout)?
            }
        };
        let (parts, mut body) = answer.into_parts();
        let retry_after = parts.headers.get("Retry-After").and_then(|value| value.to_str().ok());
        Ok(Response {
            status: parts.status.as_u16(),
            retry_after: retry_after.and_then(|secs| secs.parse().ok()).map(Duration::from_secs),
            body: body.with_config().limit(BODY_BYTES_MAX).read_to_vec()?,
        })
    }

    fn run(
        &self,
        request: http::Request<impl ureq::AsSendBody>,
        timeout: Duration,
    ) -> Result<http::Response<Body>, ureq::Error> {
        let request = self.agent.configure_request(request);
        // A timeout of 0 would mean no timeout.
        let timeout = timeout.max(Duration::from_millis(1));
        self.agent.run(request.timeout_global(Some(timeout)).build())
    }
}

/// Reads the CA certificates. No others are trusted.
fn authorities(target: &Target) -> Result<Vec<Certificate<'static>>, Failure> {
    let hint = "set --ca, TENURE_CA, or ca in the context file to a PEM file with the control plane's CA certificate";
    let unreadable = |error: anyhow::Error| Failure::new(error, hint);
    let path = target.ca.display();
    let pem = fs::read(&target.ca).map_err(|error| unreadable(anyhow!("could not read {path}: {error}")))?;
    let mut found = Vec::new();
    for item in parse_pem(&pem) {
        let item = item.map_err(|error| unreadable(anyhow!("{path} is not a valid PEM file: {error}")))?;
        if let PemItem::Certificate(certificate) = item {
            found.push(certificate);
        }
    }
    if found.is_empty() {
        return Err(unreadable(anyhow!("{path} contains no certificate")));
    }
    Ok(found)
}

#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "ureq's enum grows with its features, and all other errors are reported alike"
)]
fn unreachable(error: ureq::Error, url: &str) -> Unreachable {
    let check_server = format!("check that the control plane is running at {url}");
    // Nothing was sent without a connection, or to an untrusted server. For other errors it is unknown how far the request got.
    let may_have_arrived = match &error {
        ureq::Error::Io(error) => {
            error.kind() != io::ErrorKind::ConnectionRefused
                && !matches!(tls_error(error), Some(rustls::Error::InvalidCertificate(_)))
        }
        ureq::Error::Timeout(ureq::Timeout::Resolve | ureq::Timeout::Connect) | ureq::Error::HostNotFound => false,
        _ => true,
    };
    let (message, hint, is_permanent) = match error {
        ureq::Error::Io(error) => match tls_error(&error) {
            Some(tls @ rustls::Error::InvalidCertificate(_)) => (
                tls.to_string(),
                format!(
                    "check that the CA is that of this control plane, and that its certificate names the host of {url}"
                ),
                true,
            ),
            Some(tls) => (
                tls.to_string(),
                format!("check that an HTTPS server listens at {url}"),
                true,
            ),
            None => (error.to_string(), check_server, false),
        },
        ureq::Error::Timeout(part) => (
            format!("no response in time ({part})"),
            "check that the control plane is running and not overloaded".to_owned(),
            false,
        ),
        ureq::Error::Protocol(error) => (
            format!("the server does not speak HTTP: {error}"),
            format!("check that a control plane listens at {url}"),
            true,
        ),
        ureq::Error::BodyExceedsLimit(bytes) => (
            format!("the response has more than {bytes} bytes"),
            format!("check that a control plane listens at {url}"),
            true,
        ),
        // For example an unknown host. The message of ureq is clear enough.
        other => (other.to_string(), check_server, false),
    };
    Unreachable {
        error: anyhow!("could not call the control plane at {url}: {message}"),
        hint,
        is_permanent,
        may_have_arrived,
    }
}

/// Returns the TLS error that caused an IO error, if any.
fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

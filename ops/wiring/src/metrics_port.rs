//! Metrics port of a process: `/metrics` for Prometheus, and `/healthz` and `/readyz` for the system that starts and
//! stops the process. The comments here are the manual of `[metrics]`.
//! It uses TLS with the public certificate of the process, and responds already while the process starts. Connections, their
//! duration, and concurrent scrapes are limited. Requests change nothing. Metrics name tenants and clusters, so they need a token.
//! Each component defines its own metrics.

mod threads;

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, anyhow};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::{Router, routing};
use futures::future::BoxFuture;
use prometheus::process_collector::ProcessCollector;
use prometheus::{IntGauge, Opts, PullingGauge, Registry, TextEncoder};
use serde::Deserialize;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use tenure_control_server::{Bounds, serve_rest};
use tenure_identity::{Credentials, server_config};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_program::version::VERSION;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;
use tracing::{error, info, warn};

use self::threads::Threads;
use crate::children::Children;

/// Limits on connections. Two Prometheus servers and a person need less.
const BOUNDS: Bounds = Bounds {
    connections_max: 64,
    life_max: Duration::from_secs(600),
    stall_max: Duration::from_secs(10),
};

/// Maximum time that the shutdown waits for a scrape in flight.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Content type of the text format of Prometheus.
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Section `[metrics]`. Without it, the process has no metrics port.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MetricsPortText {
    /// Address and port to listen on. No default. Since 0.1.
    pub(crate) listen: SocketAddr,
    /// File with a token of your own, which a scrape can send as `Authorization: Bearer <token>`. The token that the control plane gives to
    /// Prometheus works, too. Default none. Since 0.1.
    pub(crate) token_file: Option<PathBuf>,
}

impl MetricsPortText {
    /// Makes relative paths start at `folder`.
    pub(crate) fn start_at(&mut self, folder: &Path) {
        if let Some(path) = &mut self.token_file {
            *path = folder.join(&*path);
        }
    }
}

/// Metrics of a process, and the port that serves them, if one is configured.
pub(crate) struct MetricsPort {
    state: Arc<HandlerState>,
    children: Children,
    serving: Option<(watch::Sender<bool>, JoinHandle<()>)>,
}

/// Function that updates the metrics before a scrape. It must return in bounded time.
pub(crate) type Measure = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// Function that returns the reason why a process that serves is not ready. It must not wait.
pub(crate) type Problem = Arc<dyn Fn() -> Option<&'static str> + Send + Sync>;

/// State of the request handlers.
struct HandlerState {
    registry: Registry,
    /// Set once, if the process has something to measure.
    measure: OnceLock<Measure>,
    /// Set once, if there is more to readiness than having started.
    problem: OnceLock<Problem>,
    token_sha256: Option<[u8; 32]>,
    /// Source of the tokens of the platform.
    credentials: Credentials,
    is_ready: AtomicBool,
    /// Held during a scrape, so that metrics are updated for one scrape at a time.
    scrape_lock: Mutex<()>,
}

impl MetricsPort {
    /// Creates the metrics, and opens the port if one is configured. `role` is the role of the process, and `name` its name for people.
    pub(crate) fn open(
        text: Option<&MetricsPortText>,
        role: &str,
        name: &str,
        credentials: &Credentials,
    ) -> Result<Self, Failure> {
        let registry = Registry::new();
        let children = Children::default();
        register_process_metrics(&registry, role, name, &children).or_hint(DEFECT)?;
        register_certificate_metric(&registry, credentials).or_hint(DEFECT)?;
        let token_sha256 = text.and_then(|text| text.token_file.as_deref()).map(read_token);
        let state = Arc::new(HandlerState {
            registry,
            measure: OnceLock::new(),
            problem: OnceLock::new(),
            token_sha256: token_sha256.transpose()?,
            credentials: credentials.clone(),
            is_ready: AtomicBool::new(false),
            scrape_lock: Mutex::new(()),
        });
        let serving = text.map(|text| serve(text.listen, credentials, Arc::clone(&state)));
        let serving = serving.transpose()?;
        Ok(Self {
            state,
            children,
            serving,
        })
    }

    /// Returns the registry for metrics.
    pub(crate) fn registry(&self) -> &Registry {
        &self.state.registry
    }

    /// Returns the children whose processor time and memory are shown.
    pub(crate) fn children(&self) -> &Children {
        &self.children
    }

    /// Sets the function that runs before each scrape. Only the first call has an effect.
    pub(crate) fn set_measure(&self, measure: Measure) {
        let _ = self.state.measure.set(measure);
    }

    /// Sets the function that `/readyz` asks while the process serves. Only the first call has an effect.
    pub(crate) fn set_problem(&self, problem: Problem) {
        let _ = self.state.problem.set(problem);
    }

    /// Reports that the process serves.
    pub(crate) fn ready(&self) {
        self.set_ready(true);
    }

    /// Reports whether the process takes clients.
    pub(crate) fn set_ready(&self, is_ready: bool) {
        self.state.is_ready.store(is_ready, Ordering::Relaxed);
    }

    /// Reports that the process is stopping, so that it gets no new clients while it finishes requests in flight.
    pub(crate) fn stopping(&self) {
        self.set_ready(false);
    }

    /// Closes the port at the end of the process.
    pub(crate) async fn close(self) {
        self.stopping();
        let Some((stop, mut task)) = self.serving else {
            return;
        };
        stop.send_replace(true);
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, &mut task).await.is_err() {
            task.abort();
        }
    }
}

fn register_process_metrics(
    registry: &Registry,
    role: &str,
    name: &str,
    children: &Children,
) -> Result<(), prometheus::Error> {
    let build = Opts::new(
        "tenure_build_info",
        "Version, role and name of this process. The value is always 1.",
    )
    .const_label("version", VERSION)
    .const_label("role", role)
    .const_label("node", name);
    let build = IntGauge::with_opts(build)?;
    build.set(1);
    registry.register(Box::new(build))?;
    registry.register(Box::new(Threads::new(children.clone())?))?;
    let (children, help) = (
        children.clone(),
        "Memory that the child processes hold, without the pages of files.",
    );
    let bytes = move || {
        children
            .list()
            .iter()
            .map(|child| child.usage().memory_bytes)
            .sum::<u64>() as f64
    };
    registry.register(Box::new(PullingGauge::new(
        "tenure_children_memory_bytes",
        help,
        Box::new(bytes),
    )?))?;
    registry.register(Box::new(ProcessCollector::for_self()))
}

/// Registers the expiry of the process' newest certificate.
fn register_certificate_metric(registry: &Registry, credentials: &Credentials) -> Result<(), prometheus::Error> {
    let help = "Expiry of the certificate that this process shows to other processes, in seconds since the Unix epoch.";
    let credentials = credentials.clone();
    let seconds = move || (credentials.grant().certificate.not_after.as_unix_millis() / 1000) as f64;
    registry.register(Box::new(PullingGauge::new(
        "tenure_certificate_expires_at_seconds",
        help,
        Box::new(seconds),
    )?))
}

fn read_token(path: &Path) -> Result<[u8; 32], Failure> {
    let hint = "check token_file under [metrics]: it must have one line, and this user must be able to read it";
    let text = fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()));
    let text = text.or_hint(hint)?;
    let token = text.trim();
    if token.is_empty() {
        return Err(Failure::new(anyhow!("there is no token in {}", path.display()), hint));
    }
    Ok(Sha256::digest(token).into())
}

fn serve(
    address: SocketAddr,
    credentials: &Credentials,
    state: Arc<HandlerState>,
) -> Result<(watch::Sender<bool>, JoinHandle<()>), Failure> {
    let tls = server_config(credentials.clone()).or_hint(DEFECT)?;
    let listener = TcpListener::bind(address)
        .with_context(|| format!("could not listen on {address} for metrics"))
        .or_hint("stop the process that uses the port, or configure another address under [metrics]")?;
    let (stop, mut stopped) = watch::channel(false);
    let serving = async move {
        let stop = async move {
            // A dropped sender also stops the port.
            let _ = stopped.wait_for(|stopped| *stopped).await;
        };
        if let Err(error) = serve_rest(listener, tls, router(state), BOUNDS, stop).await {
            error!(%error, "the metrics port has failed");
        }
    };
    let task = tokio::spawn(serving);
    info!(listen = %address, "serving metrics");
    Ok((stop, task))
}

fn router(state: Arc<HandlerState>) -> Router {
    Router::new()
        .route("/metrics", routing::get(metrics))
        .route("/healthz", routing::get(async || "ok\n"))
        .route("/readyz", routing::get(readyz))
        .with_state(state)
}

async fn readyz(State(state): State<Arc<HandlerState>>) -> (StatusCode, String) {
    let problem = match state.is_ready.load(Ordering::Relaxed) {
        true => state.problem.get().and_then(|problem| problem()),
        false => Some("the process is starting or stopping: see its log"),
    };
    problem.map_or((StatusCode::OK, "ready\n".to_owned()), |problem| {
        (StatusCode::SERVICE_UNAVAILABLE, format!("{problem}\n"))
    })
}

async fn metrics(State(state): State<Arc<HandlerState>>, uri: Uri, headers: HeaderMap) -> Response {
    if !state.may_scrape(&uri, &headers) {
        let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
        let text =
            "the token is missing or wrong: GET /v1/sd/prometheus of the API has it, as the label __param_token\n";
        return (StatusCode::UNAUTHORIZED, challenge, text).into_response();
    }
    let _lock = state.scrape_lock.lock().await;
    if let Some(measure) = state.measure.get() {
        measure().await;
    }
    // Many shards have many series, and this thread also reports to the control plane.
    let registry = state.registry.clone();
    let encoding = tokio::task::spawn_blocking(move || TextEncoder::new().encode_to_string(&registry.gather()));
    match encoding
        .await
        .unwrap_or_else(|ended| Err(prometheus::Error::Msg(ended.to_string())))
    {
        Ok(text) => ([(header::CONTENT_TYPE, TEXT)], text).into_response(),
        Err(error) => {
            warn!(%error, "could not encode the metrics");
            (StatusCode::INTERNAL_SERVER_ERROR, "see the log of this process\n").into_response()
        }
    }
}

impl HandlerState {
    /// Whether a request has a valid token. A process without any has never met a control plane that issues them, and needs none.
    fn may_scrape(&self, uri: &Uri, headers: &HeaderMap) -> bool {
        let grant = self.credentials.grant();
        let valid = Vec::from_iter(grant.metrics_tokens.iter().map(|hash| hash.0).chain(self.token_sha256));
        let bearer = (headers.get(header::AUTHORIZATION)).and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        let parameter = (uri.query().unwrap_or_default().split('&')).find_map(|pair| pair.strip_prefix("token="));
        // Compares hashes, so that the response time reveals not even the length of a token.
        let is_valid = |token| (valid.iter()).any(|hash| Sha256::digest(token).as_slice().ct_eq(hash).into());
        valid.is_empty() || bearer.into_iter().chain(parameter.map(str::as_bytes)).any(is_valid)
    }
}

#[cfg(test)]
mod tests;

//! Client of the control plane.
//! Guarantees that the token is sent only to a server of this platform. The authority for the API can be replaced at any time, so it is
//! fetched from the port for nodes, whose server proves that it has the authority with which the platform began.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use serde::de::DeserializeOwned;
use tenure_admin::{Call, ClientError, Problem};
use tenure_identity::{Certificate, Key, enrol};
use tenure_types::Address;
use tenure_wire::control_v1::enrolment_answer::Outcome;
use tenure_wire::control_v1::{EnrolmentRequest, Visit};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};
use ureq::{Agent, http};

/// Timeout of a connection attempt: a Service may lead to a lost node for a minute.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout of a whole request.
const TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Args)]
pub(crate) struct Arguments {
    /// Address of the REST API.
    #[arg(long, value_name = "HOST:PORT")]
    api: Address,
    /// Address of the control plane's port for nodes.
    #[arg(long, value_name = "HOST:PORT")]
    nodes: Address,
    /// File with the certificate of the platform's first authority for nodes, or of a later one.
    #[arg(long, value_name = "FILE")]
    authority: PathBuf,
    /// File with the token of an API key of the platform, with the role admin. It is read for each request.
    #[arg(long, value_name = "FILE")]
    token_file: PathBuf,
}

/// Control plane.
pub(crate) struct Platform {
    arguments: Arguments,
    /// Client that trusts the newest authorities. `None` until they are known.
    agent: Mutex<Option<Agent>>,
}

/// Answer of the control plane: the result, or the reason of a refusal.
pub(crate) type Answer<T> = Result<T, Box<Problem>>;

impl Platform {
    pub(crate) fn new(arguments: Arguments) -> Self {
        Self {
            arguments,
            agent: Mutex::default(),
        }
    }

    /// Fetches all that users of the API have to trust, and trusts it from now on. Returns it in PEM format.
    pub(crate) async fn refresh(&self) -> Result<String> {
        let fetched = timeout(TIMEOUT, Box::pin(self.fetch_ca()))
            .await
            .unwrap_or_else(|late| Err(late.into()));
        let ca_pem = fetched.with_context(|| format!("no control plane answers at {}", self.arguments.nodes))?;
        let roots = parse_pem(ca_pem.as_bytes()).filter_map(|item| {
            let Ok(PemItem::Certificate(root)) = item else {
                return None;
            };
            Some(root)
        });
        let tls = TlsConfig::builder().root_certs(RootCerts::Specific(Arc::new(roots.collect())));
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_global(Some(TIMEOUT));
        *self.agent.lock().unwrap_or_else(PoisonError::into_inner) = Some(config.build().into());
        Ok(ca_pem)
    }

    async fn fetch_ca(&self) -> Result<String> {
        let authority = Certificate::from_pem(&read(&self.arguments.authority)?)?.fingerprint();
        let request = EnrolmentRequest {
            visit: Some(Visit {
                probe: 0,
                only_ca: true,
            }),
            ..EnrolmentRequest::default()
        };
        let socket = timeout(CONNECT_TIMEOUT, TcpStream::connect(self.arguments.nodes.to_string())).await??;
        match enrol(socket, &Key::generate()?, authority, &request).await?.outcome {
            Some(Outcome::Welcome(welcome)) => Ok(welcome.ca_pem),
            other => bail!("its answer is {other:?}"),
        }
    }

    /// Sends a request once. Fails if there is no answer, or one that says nothing about the request.
    pub(crate) async fn send<T: DeserializeOwned>(&self, call: Call<T>) -> Result<Answer<T>> {
        let api = &self.arguments.api;
        let agent = self.agent.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let agent = agent.with_context(|| format!("no control plane has answered at {} yet", self.arguments.nodes))?;
        let request = http::Request::builder()
            .method(call.method.as_str())
            .uri(format!("https://{api}{}", call.target))
            .header(
                "Authorization",
                format!("Bearer {}", read(&self.arguments.token_file)?.trim()),
            );
        let request = call
            .headers
            .iter()
            .fold(request, |request, (name, value)| request.header(*name, value));
        let body = call.body.clone();
        let exchange = spawn_blocking(move || {
            let mut response = match body {
                Some(body) => agent.run(request.body(body)?)?,
                None => agent.run(request.body(())?)?,
            };
            Ok::<_, ureq::Error>((response.status().as_u16(), response.body_mut().read_to_vec()?))
        });
        let (status, body) = exchange
            .await?
            .with_context(|| format!("no control plane answers at {api}"))?;
        match call.decode(status, &body) {
            Ok(answer) => Ok(Ok(answer)),
            Err(ClientError::Problem(problem)) if !matches!(status, 401 | 429 | 500..=504) => Ok(Err(problem)),
            Err(error) => Err(error).context("the control plane has not taken the request"),
        }
    }
}

fn read(path: &PathBuf) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()))
}

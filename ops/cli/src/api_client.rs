//! Client of the control plane's REST API over TLS.
//! Every call has a deadline. A call is retried only if it is safe to repeat. The token is sent only to the server that
//! it belongs to, and never appears in a message. `tenure_admin` defines requests and responses.

mod arguments;
pub(crate) mod context_file;
mod hints;
mod metrics_ports;
mod retry;
mod tenant;
#[cfg(test)]
mod tests;
mod transport;
mod unknown_outcome;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use rand::RngExt;
use serde::de::DeserializeOwned;
use tenure_admin::calls::Page;
use tenure_admin::{Call, ClientError, List, Method};
use tenure_program::failure::Failure;

pub(crate) use self::arguments::ApiArguments;
use self::arguments::Target;
#[cfg(test)]
pub(crate) use self::hints::flag_of;
pub(crate) use self::metrics_ports::MetricsPorts;
pub(crate) use self::tenant::{TenantArgument, Tenants};
use self::transport::{Transport, Unreachable};
use crate::output::Output;

/// Page size of list requests: the maximum that the server allows.
const PAGE_SIZE: u16 = 500;

/// Timeouts of calls.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    /// Timeout for establishing a connection, without TLS. Default 5 s: an operator is waiting.
    pub(crate) connect: Duration,
    /// Timeout of a call including its retries, in addition to the time that the server is asked to wait. Default 30 s.
    pub(crate) total: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(5),
            total: Duration::from_secs(30),
        }
    }
}

/// Client of one control plane.
pub struct ApiClient {
    transport: Transport,
    timeouts: Timeouts,
    /// Output format of the command.
    pub(crate) output: Output,
    /// File or variable that the token came from.
    pub(crate) token_source: String,
}

/// Error of a call.
#[derive(Debug)]
pub enum CallError {
    /// The server did not respond. A change may have taken effect.
    Unreachable {
        /// Reason.
        cause: Unreachable,
        /// Whether the call was a change that may have taken effect.
        may_have_taken_effect: bool,
    },
    /// The server returned an error, or something that is not a response of this API.
    Answered(ClientError),
}

impl ApiClient {
    /// Creates a client for a control plane that this process has started. Sends nothing yet.
    pub fn for_local_platform(address: SocketAddr, token: String, ca: PathBuf) -> Result<Self, Failure> {
        let target = Target {
            url: format!("https://{address}"),
            token,
            token_source: "operator.token".to_owned(),
            ca,
        };
        Self::new(&target, Timeouts::default(), Output::Table)
    }

    fn new(target: &Target, timeouts: Timeouts, output: Output) -> Result<Self, Failure> {
        Ok(Self {
            transport: Transport::new(target, timeouts.connect)?,
            timeouts,
            output,
            token_source: target.token_source.clone(),
        })
    }

    /// Returns the URL of the control plane. Commas separate those of several.
    pub(crate) fn url(&self) -> &str {
        &self.transport.url
    }

    /// Replaces the timeout of a call including its retries.
    pub(crate) fn with_timeout(mut self, total: Duration) -> Self {
        self.timeouts.total = total;
        self
    }

    /// Returns a client for the ports for metrics, whose certificates the same authority has signed. It sends no token.
    pub(crate) fn metrics_ports(&self) -> MetricsPorts {
        MetricsPorts::new(self.transport.agent.config().clone())
    }

    /// Sends a request and returns the response.
    pub fn send<T: DeserializeOwned>(&self, call: Call<T>) -> Result<T, Failure> {
        self.try_send(call, Duration::ZERO).map_err(|error| self.failure(error))
    }

    /// Sends a change. If it fails and may have taken effect, `on_unknown_outcome` is called before this returns.
    pub(crate) fn send_change<T: DeserializeOwned>(
        &self,
        call: Call<T>,
        on_unknown_outcome: impl FnOnce(),
    ) -> Result<T, Failure> {
        let (outcome, may_have_taken_effect) = self.send_with_retries(call, Duration::ZERO);
        outcome.map_err(|error| {
            if may_have_taken_effect {
                on_unknown_outcome();
            }
            self.failure(error)
        })
    }

    /// Sends a request that asks the server to wait for up to `wait`. Returns an error that the caller can inspect.
    pub fn try_send<T: DeserializeOwned>(&self, call: Call<T>, wait: Duration) -> Result<T, CallError> {
        self.send_with_retries(call, wait).0
    }

    /// Sends a request, with retries. Also returns whether a change may have taken effect although the call failed.
    fn send_with_retries<T: DeserializeOwned>(&self, call: Call<T>, wait: Duration) -> (Result<T, CallError>, bool) {
        // All attempts share one key, so the server makes the change only once.
        let call =
            if matches!(call.method, Method::Post | Method::Put | Method::Patch) && call.idempotency_key().is_none() {
                call.with_idempotency_key(new_idempotency_key())
            } else {
                call
            };
        let end = Instant::now() + self.timeouts.total + wait;
        let is_change = call.method != Method::Get;
        let mut attempts = 1;
        let mut may_have_taken_effect = false;
        loop {
            let outcome = self
                .transport
                .send(&call, end.saturating_duration_since(Instant::now()));
            may_have_taken_effect =
                is_change && unknown_outcome::may_have_taken_effect(may_have_taken_effect, &outcome);
            let pause = retry::pause_before_next(&outcome, call.may_be_repeated(), attempts);
            let pause = pause.filter(|pause| Instant::now() + *pause < end);
            let Some(pause) = pause else {
                let outcome = match outcome {
                    Ok(answer) => call.decode(answer.status, &answer.body).map_err(CallError::Answered),
                    Err(cause) => Err(CallError::Unreachable {
                        cause,
                        may_have_taken_effect,
                    }),
                };
                return (outcome, may_have_taken_effect);
            };
            thread::sleep(pause);
            attempts += 1;
        }
    }

    /// Reads all pages of a list, up to `limit` elements.
    pub fn all<T: DeserializeOwned>(
        &self,
        limit: usize,
        page: impl Fn(&Page) -> Call<List<T>>,
    ) -> Result<List<T>, Failure> {
        let mut items = Vec::new();
        let mut token: Option<String> = None;
        loop {
            let missing = u16::try_from(limit - items.len()).unwrap_or(PAGE_SIZE).min(PAGE_SIZE);
            let asked = Page {
                size: Some(missing),
                token: token.clone(),
            };
            let list = self.send(page(&asked))?;
            items.extend(list.items);
            items.truncate(limit);
            match list.next_page_token {
                Some(next) if items.len() < limit => {
                    if token.as_ref() == Some(&next) {
                        let error = anyhow!("the control plane returned the same page of a list twice");
                        return Err(Failure::new(
                            error,
                            "this is a bug in the control plane: please report it",
                        ));
                    }
                    token = Some(next);
                }
                next_page_token => {
                    return Ok(List { items, next_page_token });
                }
            }
        }
    }

    /// Converts an error of a call to a failure of the command, in the requested output format.
    pub fn failure(&self, error: CallError) -> Failure {
        hints::failure(error, &self.transport.url, self.output)
    }
}

impl CallError {
    /// Whether the same call may succeed if it is repeated soon.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable { .. } => true,
            Self::Answered(ClientError::Problem(problem)) => is_transient(problem.status),
            Self::Answered(ClientError::Foreign { status, .. }) => is_transient(*status),
        }
    }

    /// Returns the delay that the server asks for before a retry.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Answered(ClientError::Problem(problem)) => {
                problem.retry_after.map(|secs| Duration::from_secs(secs.into()))
            }
            Self::Answered(ClientError::Foreign { .. }) | Self::Unreachable { .. } => None,
        }
    }
}

/// Whether the status means overload or a server error that may pass.
fn is_transient(status: u16) -> bool {
    matches!(status, 429 | 500..=599)
}

/// Returns a new idempotency key with 128 random bits.
fn new_idempotency_key() -> String {
    format!("cli-{:032x}", rand::rng().random::<u128>())
}

#[cfg(test)]
impl CallError {
    /// Creates an error without a response.
    pub(crate) fn unreachable_in_tests() -> Self {
        Self::Unreachable {
            cause: Unreachable {
                error: anyhow!("cut"),
                hint: String::new(),
                is_permanent: false,
                may_have_arrived: false,
            },
            may_have_taken_effect: false,
        }
    }
}

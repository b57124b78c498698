//! Requests to the ports for metrics, whose certificates all have one name instead of their hosts.

use std::time::Duration;

use tenure_identity::METRICS_NAME;
use ureq::config::Config;
use ureq::http::{Response, Uri};
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{DefaultConnector, NextTimeout};
use ureq::{Agent, Body};

/// Client for the ports for metrics of all processes.
pub(crate) struct MetricsPorts(Config);

impl MetricsPorts {
    pub(super) const fn new(config: Config) -> Self {
        Self(config)
    }

    /// Requests the metrics at `host:port`, with the token of that port.
    pub(crate) fn get(
        &self,
        address: &str,
        token: Option<&str>,
        timeout: Duration,
    ) -> Result<Response<Body>, ureq::Error> {
        let target = format!("https://{address}")
            .parse()
            .map_err(|_| ureq::Error::BadUri(address.to_owned()))?;
        let agent = Agent::with_parts(self.0.clone(), DefaultConnector::default(), Always(target));
        let mut request = agent.get(format!("https://{METRICS_NAME}/metrics"));
        if let Some(token) = token {
            request = request.header("Authorization", format!("Bearer {token}"));
        }
        request.config().timeout_global(Some(timeout)).build().call()
    }
}

/// Resolver that leads every name to one host and port.
#[derive(Debug)]
struct Always(Uri);

impl Resolver for Always {
    fn resolve(&self, _: &Uri, config: &Config, timeout: NextTimeout) -> Result<ResolvedSocketAddrs, ureq::Error> {
        DefaultResolver::default().resolve(&self.0, config, timeout)
    }
}

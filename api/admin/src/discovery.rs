//! Service discovery for Prometheus: `/v1/sd/prometheus`

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A scrape target with its labels, in the format of Prometheus's HTTP service discovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScrapeTarget {
    /// Address of the process: a single `host:port`.
    pub targets: Vec<String>,
    /// Labels of the target. `instance`: name of the process, such as `log-1`. `component`: `control`, `data`, `log` or `snapshot`. `zone`:
    /// availability zone, if it is known. `__param_token`: secret that the port needs, as `?token=` or as a bearer token. It is the same for all
    /// processes. Prometheus sends it by itself.
    pub labels: BTreeMap<String, String>,
}

impl ScrapeTarget {
    /// Name of the label with the token.
    pub const TOKEN_LABEL: &str = "__param_token";

    /// Returns the token for the port. `None` if the control plane is of version 0.1.
    pub fn token(&self) -> Option<&str> {
        self.labels.get(Self::TOKEN_LABEL).map(String::as_str)
    }
}

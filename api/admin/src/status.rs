//! Health at a glance: `/v1/status`

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Health of the platform, or of the clusters of a tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// Worst health of all components.
    pub health: HealthState,
    /// Name of the tenant whose clusters this describes. Absent for the whole platform.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Components, each before those that depend on it. A tenant has only `clusters` and `operations`.
    pub components: Vec<Component>,
}

/// Degree of health.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum HealthState {
    /// There is no problem.
    Healthy,
    /// Clusters serve, but something needs attention.
    Degraded,
    /// Some or all clusters do not serve, or cannot commit writes.
    Down,
}

/// A part of the platform.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Component {
    /// Name: `control plane`, `log`, `data nodes`, `snapshots`, `certificates`, `probes`, `isolation`, `machines`, `clusters` or `operations`.
    pub name: String,
    /// Worst health of its findings.
    pub health: HealthState,
    /// Its figures, as a sentence.
    pub summary: String,
    /// Current problems, one for each reason, worst first.
    pub findings: Vec<Finding>,
}

/// A problem that one or more nodes, clusters or other subjects have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// Severity. `HEALTHY` for a note about a valid state, such as an installation with one copy.
    pub health: HealthState,
    /// Reason in CamelCase, for programs.
    pub reason: String,
    /// Names of the first 20 subjects, such as `data-2` or `demo/shop`.
    pub subjects: Vec<String>,
    /// Number of all subjects.
    pub count: usize,
    /// Problem of the first subject, as a sentence.
    pub message: String,
    /// Next step for the first subject.
    pub hint: String,
}

//! Resting ports: those that clusters have left, and that no other tenant gets.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Port that a cluster has left. Its clients may still connect to it, so only its tenant gets it again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestingPort {
    /// Host of the replica that had it. Absent for the port of a URL, which all data nodes open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Port number.
    pub port: u16,
    /// Name of its tenant, which may be deleted. Absent for the port that the replicas of a node have shared, and will share again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Name of the cluster that had it, with `-ro` for a reader URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// Time when it was given up.
    #[schema(format = DateTime)]
    pub since: String,
    /// Time when it becomes free. Absent while its tenant exists.
    #[schema(format = DateTime)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

/// Request to free the resting ports that meet all of these conditions. At least one is required.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FreePorts {
    /// Name of their tenant, which may be deleted.
    #[schema(format = "name", pattern = "^[a-z]([a-z0-9-]{0,61}[a-z0-9])?$")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Port number, on any host.
    #[schema(minimum = 1, maximum = 65535)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// Minimum time for which they have rested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub older_than_seconds: Option<u64>,
}

/// Ports that any tenant can get now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FreedPorts {
    /// Ports, as they were before.
    pub ports: Vec<RestingPort>,
}

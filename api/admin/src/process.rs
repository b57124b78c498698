//! Processes of all roles, and their upgrade: `/v1/admin/processes` and `/v1/admin/upgrade`

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A log node, data node, snapshotter or control plane, as it has last described itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Process {
    /// Name, such as `log-2` or `control`.
    pub name: String,
    /// Name of its machine.
    pub hostname: String,
    /// Address of its machine. Absent unless `tenure init` or `tenure join` has set it up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// Current state.
    pub state: ProcessState,
    /// Version that runs.
    pub version: String,
    /// Version that would run after a restart. Absent if that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub installed_version: Option<String>,
    /// Time of its start, by its own clock.
    pub started_at: String,
    /// Time of its last report. It reports every 10 s.
    pub seen_at: String,
    /// Time by which its clock is ahead of that of the control plane, in milliseconds. Negative if it is behind.
    pub clock_ahead_millis: i64,
    /// Free space in its data folder, in bytes.
    pub disk_free_bytes: u64,
    /// Path or URL of the object store that it reads, if the control plane has named that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
    /// Id of the move of the object store for which this snapshotter has paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_for: Option<String>,
}

/// State of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ProcessState {
    /// The process runs, but does not serve yet.
    Starting,
    /// The process serves.
    Ready,
    /// The process has not reported for 25 s.
    Silent,
}

/// Request body of `POST /v1/admin/upgrade`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Upgrade {
    /// Whether processes are restarted that run the installed version already, such as after a change of their configuration.
    pub all: bool,
    /// Reasons of findings in `/v1/status` that do not stop the upgrade, such as `DiskLow`, and names of tenants whose findings do not.
    #[schema(max_items = 32)]
    pub ignore: Vec<String>,
}

/// Response to a request for an upgrade.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Restarts {
    /// Installed version.
    pub version: String,
    /// Names of the processes to restart, in order.
    pub processes: Vec<String>,
    /// Operation that restarts them. Absent with `?dry_run=true`, and if there is nothing to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<crate::Operation>,
}

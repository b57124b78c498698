//! Report of a process about itself and its machine, for the control plane.

use serde::{Deserialize, Serialize};

use crate::WallTime;

/// State of a process and of its machine. It is sent and stored as JSON, so a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessReport {
    /// Start of the process, by its own clock. Tells one start from another.
    pub started_at: WallTime,
    /// Time of the report, by the same clock.
    pub clock: WallTime,
    /// Version that runs.
    pub version: String,
    /// Version that would run after a restart. `None` if that is not known, or if that program does not start.
    pub installed_version: Option<String>,
    /// Reason why its configuration file, as it is now, would keep it from starting.
    pub config_error: Option<String>,
    /// Name of the machine.
    pub hostname: String,
    /// Address of the machine, if `tenure init` or `tenure join` has set it up. Then the process is started again when it ends.
    pub machine: Option<String>,
    /// Whether the process has finished its start.
    pub is_ready: bool,
    /// Size of the file system of its data folder.
    pub disk_bytes: u64,
    /// Free space there.
    pub disk_free_bytes: u64,
    /// Object store, as the process finds it. `None` if it uses none, or has not looked yet.
    pub store: Option<StoreSeen>,
}

/// Object store, as a process finds it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoreSeen {
    /// The store can be read.
    Named {
        /// Name that it contains.
        name: String,
        /// Its path or URL.
        place: String,
    },
    /// The store has no name: it is empty, or no snapshotter has used it.
    Unnamed,
    /// The store cannot be read, for this reason.
    Failed(String),
    /// The process is a snapshotter, and writes nothing until the move with this id ends.
    Paused(String),
}

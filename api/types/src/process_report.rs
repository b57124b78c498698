//! Report of a process about itself and its machine, for the control plane.

use std::fmt;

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
    /// Protection of its tenants from each other. `None` unless it is a data node.
    pub protection: Option<Protection>,
    /// Sandbox of its children. `None` if it has none that handle the code or data of tenants.
    pub sandbox: Option<Sandbox>,
}

/// Parts of the sandbox that the kernel gives to the children of a process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sandbox {
    /// Whether their system calls are filtered.
    pub has_seccomp: bool,
    /// Whether Landlock denies them files a second time.
    pub has_landlock: bool,
}

/// Means by which a data node bounds the processes of its tenants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protection {
    /// Version of the cgroups that tenants get. `None`: they only have resource limits, and the node watches them.
    pub cgroup_version: Option<u8>,
    /// Reason why they get none, although the node was given a cgroup.
    pub cgroup_error: Option<String>,
}

impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cgroup_version {
            Some(version) => write!(f, "cgroups v{version}"),
            None => f.write_str("resource limits and the node's watch"),
        }
    }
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

//! Processes of the platform, of all roles, as they describe themselves.

use tenure_types::{ProcessReport, WallTime};

use crate::World;

/// Newest report of a process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Process {
    /// Name of the node or of the control plane, such as `log-2` or `control`.
    pub name: String,
    /// The report.
    pub report: ProcessReport,
    /// Time of its arrival, by the clock of the control plane.
    pub seen_at: WallTime,
}

impl Process {
    /// Returns by how much the clock of the process is ahead of that of the control plane, in milliseconds.
    pub const fn clock_ahead_millis(&self) -> i64 {
        let (own, ours) = (self.report.clock.as_unix_millis(), self.seen_at.as_unix_millis());
        own.wrapping_sub(ours).cast_signed()
    }
}

impl World {
    /// Returns the process with this name.
    pub fn process(&self, name: &str) -> Option<&Process> {
        self.processes.iter().find(|row| row.name == name)
    }
}

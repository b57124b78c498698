//! Processes of the platform: which of their reports count, and when they are silent or forgotten.
//! `process_reports` stores the reports, and `status/machines` finds the problems in them.

use std::time::Duration;

use async_trait::async_trait;
use tenure_control_model::Process;
use tenure_types::{NodeName, ProcessReport, StoreSeen};

use crate::observed::is_recent;
use crate::view::View;

/// Time without a report after which a process is silent.
const SILENT_AFTER: Duration = Duration::from_secs(25);

/// Time without a renewal of its row after which a control plane is down.
pub(crate) const CONTROL_PLANE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time without contact after which a control plane, a snapshotter, or a data node without replicas, is no longer listed. Others do its
/// work by then, and its alerts have been active for a day.
pub(crate) const UNLIST_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

/// This process and its machine.
#[async_trait]
pub trait OwnProcess: Send + Sync {
    /// Describes the process, in bounded time. `None` if its disk does not answer.
    async fn report(&self) -> Option<ProcessReport>;

    /// Makes the process stop cleanly.
    fn stop(&self);

    /// Whether the object store has the probe with this number.
    async fn has_probe(&self, probe: u64) -> bool;

    /// Whether the object store has this name. `true` if none is configured.
    async fn may_be_store(&self, name: &str) -> std::io::Result<bool>;

    /// Whether the object store has files that a tenant of this name can import. `false` if none is configured.
    async fn has_imports(&self, tenant: &str) -> std::io::Result<bool>;
}

impl View {
    /// Returns all processes except revoked nodes, and control planes that are long gone.
    pub(crate) fn known_processes(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter().filter(|row| match row.name.parse::<NodeName>() {
            Ok(node) => self.identity(node).is_some(),
            Err(_) => is_recent(row.seen_at, self.now, UNLIST_AFTER),
        })
    }

    /// Returns those of them that should run.
    pub(crate) fn current_processes(&self) -> impl Iterator<Item = &Process> {
        self.known_processes().filter(|row| !self.cannot_vote(row))
    }

    /// Whether a process is a log node that the quorum has removed, or has passed over.
    pub(crate) fn cannot_vote(&self, process: &Process) -> bool {
        process.name.parse().is_ok_and(|node| self.has_left_quorum(node))
    }

    /// Returns reason and message if a process that runs can't read the platform's object store.
    pub(crate) fn store_problem(&self, process: &Process) -> Option<(&'static str, String)> {
        let seen = process.report.store.as_ref().filter(|_| !self.is_silent(process))?;
        match (seen, &self.object_store) {
            (StoreSeen::Failed(reason), _) => Some(("StoreUnreachable", reason.clone())),
            (StoreSeen::Named { name, .. }, Some(own)) if name == own => None,
            (StoreSeen::Named { .. } | StoreSeen::Unnamed, Some(_)) => {
                let message =
                    "does not see the snapshots of this platform in its object store: is their folder mounted?";
                Some(("StoreDiffers", message.to_owned()))
            }
            (StoreSeen::Paused(_), _) | (_, None) => None,
        }
    }

    /// Whether the reports of a process have stopped.
    pub(crate) fn is_silent(&self, process: &Process) -> bool {
        !is_recent(process.seen_at, self.now, SILENT_AFTER)
    }
}

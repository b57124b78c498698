//! Processes of the platform: which of their reports count, and the report of this control plane.
//! Nodes report when they ask for their grants. `requests/status/machines` finds the problems in the reports.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tenure_control_model::{Process, World, Write};
use tenure_types::{NodeName, ProcessReport, StoreSeen};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{debug, info};

use crate::observed::is_recent;
use crate::operations::upgrade::restart_ordered;
use crate::requests::discovery::UNLIST_AFTER;
use crate::shared::Shared;
use crate::view::View;

/// Maximum interval between two reports of a process.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Time without a report after which a process is silent.
const SILENT_AFTER: Duration = Duration::from_secs(25);

/// Newest state of the database. `None` before the first one is read.
pub(crate) type Worlds = watch::Receiver<Option<Arc<World>>>;

/// This process and its machine.
#[async_trait]
pub trait OwnProcess: Send + Sync {
    /// Describes the process, in bounded time. `None` if its disk does not answer.
    async fn report(&self) -> Option<ProcessReport>;

    /// Makes the process stop cleanly.
    fn stop(&self);

    /// Whether the object store has the probe with this number.
    async fn has_probe(&self, probe: u64) -> bool;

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

/// Stores a report. A lost one is repeated soon.
pub(crate) async fn store(shared: &Shared, process: Process) {
    if let Err(error) = shared.store.apply(Write::PutProcess(process).into()).await {
        debug!(
            error = crate::error_chain(&error),
            "the report of a process could not be stored"
        );
    }
}

/// Reports this process forever, and stops it when an upgrade says so.
pub(crate) async fn report_own(shared: Shared, mut worlds: Worlds) {
    let (name, own) = (&shared.options.name, &shared.own);
    loop {
        let Some(report) = own.report().await else {
            tokio::time::sleep(REPORT_INTERVAL).await;
            continue;
        };
        let process = Process {
            name: name.clone(),
            seen_at: report.clock,
            report,
        };
        store(&shared, process.clone()).await;
        if timeout(REPORT_INTERVAL, restart_ordered(&mut worlds, &process))
            .await
            .is_ok()
        {
            info!("restarting for an upgrade");
            own.stop();
            return std::future::pending().await;
        }
    }
}

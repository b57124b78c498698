//! Reports of processes: stores them, and waits for the order to restart that an upgrade may answer with.
//! Nodes report when they ask for their grants. This control plane reports itself.

use std::time::Duration;

use tenure_control_model::{Process, Write};
use tokio::time::timeout;
use tracing::{debug, info};

use crate::operations::upgrade::is_ordered;
use crate::shared::{Shared, Worlds};

/// Maximum interval between two reports of a process.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(10);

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

/// Resolves when an upgrade wants this start of a process to end.
pub(crate) async fn restart_ordered(worlds: &mut Worlds, process: &Process) {
    let ordered = worlds.wait_for(|world| world.as_ref().is_some_and(|world| is_ordered(world, process)));
    if ordered.await.is_err() {
        std::future::pending().await
    }
}

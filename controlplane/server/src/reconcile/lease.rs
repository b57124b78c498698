//! Lease to reconcile: of the control planes on one database, one leads.
//! Another one takes the lease when it has seen no renewal for five seconds by its own clock. Safety needs no clock: every change of a
//! reconciler checks in its transaction that its process still leads.

use std::collections::BTreeMap;
use std::time::Duration;

use tenure_control_model::{Change, ControlPlane, Expect, Revision, Write};
use tenure_control_store::StoreError;
use tenure_types::BootTime;
use tracing::warn;

use crate::shared::Shared;
use crate::view::View;

/// Minimum interval between renewals.
const RENEW_AFTER: Duration = Duration::from_secs(1);

/// Time without a renewal after which a control plane counts as lost. Longer than a pass that waits for a fence.
const LENGTH: Duration = Duration::from_secs(5);

/// State between two passes.
#[derive(Debug, Default)]
pub(super) struct Lease {
    /// Time of the last renewal. `None` before the first.
    renewed_at: Option<BootTime>,
    /// Revision of each row, and the time at which this process first read it.
    seen: BTreeMap<String, (Revision, BootTime)>,
    has_named_twin: bool,
}

impl Lease {
    /// Renews the row of this process if that is due, and takes the lease if it is free.
    pub(super) async fn hold(&mut self, shared: &Shared) -> Result<(), StoreError> {
        let view = shared.view(Duration::ZERO).await?;
        if let Some(change) = self.plan(&view, shared.process)
            && super::write(shared, change).await?
        {
            self.renewed_at = Some(view.boot);
        }
        Ok(())
    }

    pub(super) fn is_due(&self, now: BootTime) -> bool {
        self.renewed_at.is_none_or(|at| now.elapsed_since(at) >= RENEW_AFTER)
    }

    /// Returns the time until the next renewal, unless that is overdue.
    pub(super) fn due_in(&self, now: BootTime) -> Option<Duration> {
        RENEW_AFTER.checked_sub(now.elapsed_since(self.renewed_at?))
    }

    fn plan(&mut self, view: &View, process: u64) -> Option<Change> {
        let seen = |row: &ControlPlane| {
            let known = self
                .seen
                .get(&row.name)
                .filter(|(revision, _)| *revision == row.revision);
            (row.name.clone(), known.copied().unwrap_or((row.revision, view.boot)))
        };
        self.seen = view.control_planes.iter().map(seen).collect();
        let is_lost = |row: &ControlPlane| {
            self.seen
                .get(&row.name)
                .is_some_and(|(_, at)| view.boot.elapsed_since(*at) > LENGTH)
        };
        let name = &view.options.name;
        let own = view.control_planes.iter().find(|row| row.name == *name);
        // At the start, a row with this name is from the previous process, which is replaced at once.
        if own.is_some_and(|own| own.process != process && self.renewed_at.is_some() && !is_lost(own)) {
            if !std::mem::replace(&mut self.has_named_twin, true) {
                warn!(name, "another control plane has the same name: give each its own");
            }
            return None;
        }
        let other = view.leader().filter(|leader| leader.name != *name);
        let leads = other.is_none_or(is_lost);
        if own.is_some_and(|own| own.leads == leads) && !self.is_due(view.boot) {
            return None;
        }
        let mut change = Change::default();
        if let Some(lost) = other.filter(|_| leads) {
            let deposed = ControlPlane {
                leads: false,
                ..lost.clone()
            };
            let message = format!("{} is not responding, so {name} reconciles in its place", lost.name);
            change
                .writes
                .push(Write::PutControlPlane(deposed, Expect::Revision(lost.revision)));
            change
                .writes
                .push(Write::AddEvent(view.event("control-plane-lost", None, message)));
        }
        let row = ControlPlane {
            name: name.clone(),
            process,
            leads,
            host: view.options.host.clone(),
            metrics: view.options.metrics,
            seen_at: view.now,
            revision: Revision::FIRST,
        };
        let expect = own.map_or(Expect::Absent, |own| Expect::Revision(own.revision));
        Some(change.with(Write::PutControlPlane(row, expect)))
    }
}

/// Deletes the row of this process, so that another one leads at once.
pub(crate) async fn resign(shared: &Shared) -> Result<(), StoreError> {
    let world = shared.store.world().await?;
    if let Some(own) = world.control_planes.iter().find(|row| row.process == shared.process) {
        super::write(shared, Write::DeleteControlPlane(own.name.clone(), own.revision).into()).await?;
    }
    Ok(())
}

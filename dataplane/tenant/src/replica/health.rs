//! Failed checks of a replica: problems that its standing doesn't show, for the control plane.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use tenure_ownership::{Blocked, STALENESS_MAX};
use tenure_types::{Check, FailedCheck};

use super::Replica;

/// Time without credit that is reported. A fast writer lacks it for a moment before each trim.
const NO_CREDIT_MAX: Duration = Duration::from_secs(5);

/// Results of the last attempts to use the log and the object store.
#[derive(Debug, Default)]
pub(super) struct Health {
    pub(super) awaits_log: Cell<bool>,
    /// Reason why an idle shard stays awake.
    pub(super) cannot_wake: RefCell<Option<String>>,
}

impl Replica {
    /// Returns what is wrong with a replica whose standing doesn't show that.
    pub(super) fn failed_check(&self) -> Option<FailedCheck> {
        let stream = self.stream();
        if let Some(unfit) = self.fit.unfit.get() {
            return Some(Check::Memory(stream).failed(unfit.to_string()));
        }
        if self.is_stale() {
            let reason = format!(
                "it can't reach the log, or is more than {} s behind",
                STALENESS_MAX.as_secs()
            );
            return Some(Check::Reads(stream).failed(reason));
        }
        let reason = match self.state.borrow().pipeline.as_deref()?.blocked() {
            Some((Blocked::NoCredit, since)) if self.clock().boot().elapsed_since(since) < NO_CREDIT_MAX => {
                return None;
            }
            Some((Blocked::NoCredit, _)) => "the log has no room for the tenant until snapshots are made",
            Some((Blocked::DisksFull, _)) => "the disks of the log are full",
            Some((Blocked::NoVerdict, _)) => "the log answers, but does not commit the earlier ones",
            None => return Some(Check::Wake(stream).failed(self.health.cannot_wake.borrow().as_deref()?)),
        };
        Some(Check::Writes(stream).failed(reason))
    }

    fn is_stale(&self) -> bool {
        self.staleness().is_some_and(|time| time >= STALENESS_MAX)
    }
}

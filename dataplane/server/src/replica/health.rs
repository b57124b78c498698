//! Reasons why a replica doesn't serve: as an error for its clients, and as a failed check for the control plane.
//! Guarantees that both name the part that is at fault, and that clients learn nothing of its files or addresses.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use tenure_ownership::{Blocked, Pipeline, Standing};
use tenure_types::{Check, FailedCheck};

use super::role::Role;
use super::{Refusal, Replica, STALENESS_MAX};

/// Time without credit that is reported. A fast writer lacks it for a moment before each trim.
const NO_CREDIT_MAX: Duration = Duration::from_secs(5);

/// Results of the last attempts to use the log and the object store.
#[derive(Debug, Default)]
pub(super) struct Health {
    pub(super) awaits_log: Cell<bool>,
    pub(super) awaits_snapshot: Cell<bool>,
    /// Reason why an idle shard stays awake.
    pub(super) cannot_wake: RefCell<Option<String>>,
}

impl Role {
    /// Returns the error of an owner that may not write.
    pub(super) fn not_writable(&self) -> Refusal {
        match self.pipeline().and_then(Pipeline::blocked) {
            Some((Blocked::NoCredit, _)) | None => Refusal::NoCredit,
            Some((Blocked::DisksFull, _)) => Refusal::DisksFull,
            Some((Blocked::NoVerdict, _)) => Refusal::NoVerdict,
        }
    }

    /// Returns the error of a replica that is [`Standing::Broken`].
    pub(super) fn broken(&self) -> Refusal {
        if matches!(self, Self::Stranded) {
            Refusal::Stranded
        } else {
            Refusal::Broken
        }
    }
}

impl Replica {
    /// Returns the error for a command on data that isn't loaded.
    pub(super) fn not_loaded(&self) -> Refusal {
        if self.lacks_room() {
            Refusal::NoRoom
        } else if self.health.awaits_log.get() {
            Refusal::AwaitsLog
        } else if self.health.awaits_snapshot.get() {
            Refusal::AwaitsSnapshot
        } else {
            Refusal::Loading
        }
    }

    /// Returns the error for a client of a URL that no replica has taken.
    pub(crate) fn not_served(&self) -> Refusal {
        match self.standing() {
            Standing::Loading | Standing::Asleep => self.not_loaded(),
            Standing::Lapsed => Refusal::Lapsed,
            Standing::Replica if self.is_stale() => Refusal::Lapsed,
            Standing::Outdated => Refusal::Outdated,
            Standing::Broken => self.state.borrow().role.broken(),
            Standing::Primary | Standing::Replica | Standing::Sealed => Refusal::NoPrimary,
        }
    }

    /// Returns what is wrong with a replica whose standing doesn't show that.
    pub(super) fn failed_check(&self) -> Option<FailedCheck> {
        let stream = self.stream();
        if self.is_stale() {
            let reason = format!(
                "it can't reach the log, or is more than {} s behind",
                STALENESS_MAX.as_secs()
            );
            return Some(Check::Reads(stream).failed(reason));
        }
        let reason = match self.state.borrow().role.pipeline()?.blocked() {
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

//! Epoch of an owner, shared with the thread that renews it.
//! Guarantees that a renewal counts from the time at which it was sent, and that an answer which ends the epoch is kept until the owner has
//! taken it. Leaves to the caller the calls to the log, and waking the owner.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tenure_log::{CallError, NotHeld, Renew, Renewed};
use tenure_types::BootTime;

use super::AtomicTime;

/// Epoch that is shared by its owner and the thread that renews it.
#[derive(Debug)]
pub struct OwnedEpoch {
    epoch: Renew,
    length: Duration,
    /// Time at which the newest successful record or renewal was first sent.
    lease_start: AtomicTime,
    answer: Mutex<Option<Answer>>,
    has_answer: AtomicBool,
    /// Whether the owner waits for the next answer.
    is_awaited: AtomicBool,
    /// Whether the lease has expired since the owner last asked.
    has_lapsed: AtomicBool,
    has_waited: AtomicBool,
}

/// Answer to a renewal, and the time at which the renewal was sent.
type Answer = (BootTime, Result<Renewed, CallError<NotHeld>>);

impl OwnedEpoch {
    /// Creates an epoch without a lease. `length`: the lease length.
    pub fn new(epoch: Renew, length: Duration) -> Self {
        Self {
            epoch,
            length,
            lease_start: AtomicTime::default(),
            answer: Mutex::new(None),
            has_answer: AtomicBool::new(false),
            is_awaited: AtomicBool::new(true),
            has_lapsed: AtomicBool::new(false),
            has_waited: AtomicBool::new(false),
        }
    }

    /// Returns the renewal request of the epoch, which also identifies it.
    pub fn epoch(&self) -> &Renew {
        &self.epoch
    }

    /// Extends the lease after a record or renewal has succeeded. `first_sent`: the time of its first attempt.
    pub(crate) fn extend(&self, first_sent: BootTime) {
        self.lease_start.raise(first_sent);
    }

    /// Returns the start of the lease: the time at which the newest successful record or renewal was first sent.
    pub fn lease_start(&self) -> Option<BootTime> {
        self.lease_start.get()
    }

    /// Takes the newest answer that the owner has not processed yet, with the time at which its renewal was sent.
    pub fn take_answer(&self) -> Option<Answer> {
        if !self.has_answer.load(Ordering::Acquire) {
            return None;
        }
        let mut answer = self.answer.lock().unwrap_or_else(PoisonError::into_inner);
        self.has_answer.store(false, Ordering::Release);
        answer.take()
    }

    /// Sets whether the owner waits for the next answer. Otherwise it is woken only when it has lost the epoch, its lease
    /// has expired or the disks of the log are full, so that an idle tenant uses no processor time.
    pub fn set_awaited(&self, is_awaited: bool) {
        self.is_awaited.store(is_awaited, Ordering::Release);
    }

    pub(crate) fn note_waited(&self) {
        self.has_waited.store(true, Ordering::Release);
    }

    /// Whether the wait-out is known to be over, so that all earlier leases have expired.
    pub fn has_waited(&self) -> bool {
        self.has_waited.load(Ordering::Acquire)
    }

    /// Returns whether the lease has expired since the last call, even if it was renewed again.
    pub(crate) fn take_lapse(&self) -> bool {
        self.has_lapsed.swap(false, Ordering::AcqRel)
    }

    /// Returns the end of the lease, or `None` before its start.
    pub fn lease_end(&self) -> Option<BootTime> {
        self.lease_start().map(|from| from.saturating_add(self.length))
    }

    fn is_live(&self, now: BootTime) -> bool {
        self.lease_end().is_some_and(|end| now < end)
    }

    /// Returns the next renewal request, and whether to wake the owner: it gets no other notification that the log doesn't answer.
    pub fn renewal(&self, now: BootTime) -> (Renew, bool) {
        let under_lease = self.is_live(now);
        if !under_lease {
            self.set_awaited(true);
        }
        let renewal = Renew {
            under_lease,
            ..self.epoch
        };
        (renewal, !under_lease && !self.has_lapsed.swap(true, Ordering::AcqRel))
    }

    /// Processes the answer to a renewal that was sent at this time. Returns whether to wake the owner.
    pub fn on_answer(&self, sent: BootTime, outcome: Result<Renewed, CallError<NotHeld>>, now: BootTime) -> bool {
        let is_urgent = match &outcome {
            Ok(renewed) => {
                self.extend(sent);
                renewed.are_disks_full
            }
            Err(CallError::Refused(_)) => true,
            Err(CallError::Unknown(_)) => return false,
        };
        let is_awaited = self.is_awaited.load(Ordering::Acquire) || !self.is_live(now);
        let mut answer = self.answer.lock().unwrap_or_else(PoisonError::into_inner);
        // Keep a refusal until the owner has processed it, because it ends the epoch.
        if !matches!(&*answer, Some((_, Err(_)))) {
            *answer = Some((sent, outcome));
        }
        self.has_answer.store(true, Ordering::Release);
        is_urgent || is_awaited
    }
}

//! Renewal of the leases of all epochs that a tenant owns. The node sets the time, and sends the renewals of all tenants together.
//! Guarantees that a busy thread costs no other tenant its lease. The tenant of that thread keeps its own lease until the thread counts as
//! stuck, and then a replica takes over. A renewal counts from the time before it was sent, and only for its own epoch.
//! Leaves to the owner's thread the check of the lease in every turn.

mod pulse;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tenure_log::{Renew, RenewAnswer};
use tenure_ownership::OwnedEpoch;
use tenure_types::{BootTime, StreamId};
use tokio::sync::Notify;

pub(crate) use self::pulse::{Pulse, STUCK_AFTER};
use crate::clocks::Clocks;
use crate::messages::{Notice, Renewal};
use crate::node::Node;

/// Epochs that a tenant owns. Shared by its workers and the thread that takes its orders.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    epochs: Mutex<BTreeMap<StreamId, RenewedEpoch>>,
}

/// Epoch that is renewed until its owner drops it.
#[derive(Debug)]
struct RenewedEpoch {
    /// Weak: an epoch isn't renewed any more after its owner has dropped it, even while the log doesn't answer.
    owned: Weak<OwnedEpoch>,
    /// Thread of the owner.
    thread: Arc<Pulse>,
    wake_owner: Arc<Notify>,
    /// Time of the first request to renew it. Answers to renewals that were sent earlier were meant for an earlier owner.
    first_sent: Option<BootTime>,
}

impl Leases {
    /// Renews an epoch until the returned value is dropped. `thread` is the owner's thread. `wake_owner` is notified of
    /// answers that the owner needs. Must be called after the fence has succeeded.
    pub(crate) fn begin(
        &self,
        epoch: Renew,
        length: Duration,
        thread: &Arc<Pulse>,
        wake_owner: Arc<Notify>,
    ) -> Arc<OwnedEpoch> {
        let owned = Arc::new(OwnedEpoch::new(epoch, length));
        let renewed = RenewedEpoch {
            owned: Arc::downgrade(&owned),
            thread: Arc::clone(thread),
            wake_owner,
            first_sent: None,
        };
        self.lock().insert(epoch.stream, renewed);
        owned
    }

    /// Asks the node to renew all epochs at its next ticks.
    pub(crate) fn renew(&self, node: &Node, clocks: &Clocks) {
        // Reading the clocks notices a jump before the renewals are sent. Otherwise they would not count.
        let (now, mut renewals) = (clocks.read().boot, Vec::new());
        self.lock().retain(|_, epoch| {
            let Some(owned) = epoch.owned.upgrade() else {
                return false;
            };
            if !epoch.thread.is_stuck(now) {
                let (renew, wakes_owner) = owned.renewal(now);
                if wakes_owner {
                    epoch.wake_owner.notify_one();
                }
                epoch.first_sent.get_or_insert(now);
                renewals.push(Renewal {
                    renew,
                    lease_end: owned.lease_end(),
                    has_waited: owned.has_waited(),
                });
            }
            true
        });
        node.tell(Notice::Renew(renewals));
    }

    /// Processes the answer to a renewal. `sent`: a time before the node sent it.
    pub(crate) fn on_answer(&self, sent: BootTime, RenewAnswer { renew, outcome }: RenewAnswer, clocks: &Clocks) {
        if let Some(epoch) = self.lock().get(&renew.stream)
            && epoch.first_sent.is_some_and(|first| first <= sent)
            && let Some(owned) = epoch.owned.upgrade()
            && (owned.epoch().epoch, owned.epoch().incarnation) == (renew.epoch, renew.incarnation)
            && owned.on_answer(sent, outcome, clocks.read().boot)
        {
            epoch.wake_owner.notify_one();
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<StreamId, RenewedEpoch>> {
        self.epochs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;

//! Renewal of the leases of all epochs that a node owns, by one thread for all tenants.
//! Guarantees that a busy thread costs no other tenant its lease. The tenant of that thread keeps its own lease until the thread counts as
//! stuck, and then a replica takes over. A renewal counts from the time before it was sent, and only for its own epoch.
//! Leaves to the owner's thread the check of the lease in every turn. Leaves to [`observe`] the status of other owners.

mod observe;
mod pulse;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tenure_log::{Log, Renew, RenewAnswer};
use tenure_ownership::OwnedEpoch;
use tokio::sync::Notify;
use tokio::time::MissedTickBehavior;

pub(crate) use self::observe::{Observed, Watcher, Watchers, observe_all};
pub(crate) use self::pulse::{Pulse, STUCK_AFTER};
use crate::clocks::Clocks;

/// Epochs that the node owns. Shared by the threads of its tenants and the thread that renews.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    epochs: Mutex<Vec<RenewedEpoch>>,
}

/// Epoch that is renewed until its owner drops it.
#[derive(Debug, Clone)]
struct RenewedEpoch {
    owned: Weak<OwnedEpoch>,
    /// Thread of the owner.
    thread: Arc<Pulse>,
    wake_owner: Arc<Notify>,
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
        let mut epochs = self.epochs.lock().unwrap_or_else(PoisonError::into_inner);
        epochs.push(RenewedEpoch {
            owned: Arc::downgrade(&owned),
            thread: Arc::clone(thread),
            wake_owner,
        });
        owned
    }

    fn epochs(&self) -> Vec<RenewedEpoch> {
        let mut epochs = self.epochs.lock().unwrap_or_else(PoisonError::into_inner);
        epochs.retain(|epoch| epoch.owned.strong_count() > 0);
        epochs.clone()
    }

    /// Renews all epochs once.
    async fn renew(&self, log: &dyn Log, clocks: &Clocks) {
        // Read the clocks before the call is sent: the leases count from here.
        let sent = clocks.read().boot;
        let (mut renewals, mut renewed) = (Vec::new(), BTreeMap::new());
        for epoch in self.epochs() {
            if let Some(owned) = epoch.owned.upgrade()
                && !epoch.thread.is_stuck(sent)
            {
                let (renewal, wakes_owner) = owned.renewal(sent);
                if wakes_owner {
                    epoch.wake_owner.notify_one();
                }
                renewals.push(renewal);
                // Weak: an epoch isn't renewed any more after its owner has dropped it, even while the log doesn't answer.
                renewed.insert(renewal.stream, epoch);
            }
        }
        if renewals.is_empty() {
            return;
        }
        let mut answers = log.renew(renewals);
        while let Some(RenewAnswer { renew, outcome }) = answers.next().await {
            if let Some(epoch) = renewed.get(&renew.stream)
                && let Some(owned) = epoch.owned.upgrade()
                && owned.on_answer(sent, outcome, clocks.read().boot)
            {
                epoch.wake_owner.notify_one();
            }
        }
    }
}

/// Renews all leases at this interval, and never returns. A late answer doesn't delay other renewals.
pub(crate) async fn renew_all(log: Arc<dyn Log>, leases: Arc<Leases>, clocks: Arc<Clocks>, every: Duration) {
    let mut ticks = tokio::time::interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut renewals = FuturesUnordered::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => renewals.push(leases.renew(&*log, &clocks)),
            Some(()) = renewals.next(), if !renewals.is_empty() => {}
        }
    }
}

#[cfg(test)]
mod tests;

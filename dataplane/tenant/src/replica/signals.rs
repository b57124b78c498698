//! Notifications between the tasks of a replica.
//! Leaves the data to the state: a task that is woken reads that again.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;

use tenure_log::StreamStatus;
use tokio::sync::{Notify, watch};

use super::commit::EpochEnd;

/// Notifications between the tasks of a replica.
#[derive(Debug, Default)]
pub(crate) struct Signals {
    /// Notified when a turn has left effects to commit.
    pub(super) new_effects: Notify,
    /// Notified when there is an answer to a renewal.
    pub(super) renewed: Arc<Notify>,
    /// End of the current epoch, found by a renewal.
    pub(super) epoch_end: Cell<Option<EpochEnd>>,
    /// Newest status of the stream, as reported by the leader of its log group.
    pub(super) observed: watch::Sender<Option<StreamStatus>>,
    /// Notifies those who watch the list of the worker's replicas.
    pub(super) listed: OnceCell<watch::Sender<()>>,
    changed: watch::Sender<()>,
}

impl Signals {
    /// Returns a receiver that is notified of released records, renewed leases and role changes.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Notifies the receivers of [`Signals::changes`].
    pub(super) fn notify_change(&self) {
        self.changed.send_replace(());
    }

    /// Returns a receiver for the status of the stream, as reported by the leader of its log group.
    pub(crate) fn observations(&self) -> watch::Receiver<Option<StreamStatus>> {
        self.observed.subscribe()
    }

    /// Returns the number of losses in the last reported status of the stream.
    pub(super) fn reported_losses(&self) -> u64 {
        let status = *self.observed.borrow();
        status.map_or(0, |status| status.description.losses())
    }

    /// Resolves when more losses than these are reported.
    pub(super) async fn further_loss(&self, losses: u64) {
        let mut observed = self.observed.subscribe();
        while self.reported_losses() <= losses {
            // The sender lives as long as the replica.
            let _ = observed.changed().await;
        }
    }
}

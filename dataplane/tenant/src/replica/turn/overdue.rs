//! Transactions that take too long.
//! Guarantees that such a transaction ends between two commands, and that none of its changes is committed or seen. Most transactions have no
//! undo data, because it would slow them down. Then the owner drops its image and its epoch, and the log sees the same as after a crash.

use tenure_ownership::Validity;
use tenure_scripts::UNPAUSED_MAX;

use super::Turn;
use crate::leases::STUCK_AFTER;
use crate::replica::commit::EpochEnd;
use crate::replica::{Refusal, Replica};

/// Replica whose image holds a part of a transaction. Gives up the shard when it is dropped, before another task can run.
pub(super) struct Spoiled<'r>(&'r Replica);

impl Turn<'_> {
    /// Fails if the running transaction has no time for another command. All of it was taken back then.
    pub(crate) fn stop_if_overdue(&mut self) -> Result<(), Refusal> {
        let took = self.looked_at().elapsed_since(self.now);
        if took < UNPAUSED_MAX {
            return Ok(());
        }
        if self.roll_back() {
            return Err(Refusal::TooSlow);
        }
        if self.has_changes() && self.transaction.is_some_and(|transaction| transaction.writes) {
            // Loading the shard again is costly, so the transaction has time until the lease isn't renewed any more.
            if took < STUCK_AFTER {
                return Ok(());
            }
            self.spoiled = Some(Spoiled(self.replica));
            self.status = self.replica.status_with(&self.state, Some(Validity::Pending), self.now);
            self.hold = None;
        }
        self.state.image.take_messages();
        Err(Refusal::TooSlow)
    }
}

impl Drop for Spoiled<'_> {
    fn drop(&mut self) {
        let Self(replica) = self;
        replica.discard_image();
        replica.signals.epoch_end.set(Some(EpochEnd::Spoiled));
    }
}

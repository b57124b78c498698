//! Moments at which a replica sends invalidations.
//! Guarantees that none overtakes a reply that it invalidates, and that clients drop their caches when the replica may miss changes: when
//! its role changes, and when its lease expires. Leaves to [`crate::tracking`] which clients get them.

use tenure_ownership::Standing;

use super::{Replica, State};

impl Replica {
    /// Sends the pending invalidations, unless a script is paused: its reply comes first.
    #[inline]
    pub(super) fn send_invalidations(&self, state: &State) {
        if self.tracking.has_pending() && state.script.is_none() {
            let (pipeline, open_bytes) = (state.role.pipeline(), state.image.effects_bytes());
            let newest = pipeline.and_then(|pipeline| pipeline.newest_ticket(open_bytes));
            self.tracking.send_pending(&self.clients, newest);
        }
    }

    /// Invalidates the caches of all clients after a change of the role, unless nobody could read in the last one.
    pub(super) fn invalidate_caches_of_last_role(&self) {
        if self.tracking.take_has_served() {
            self.tracking.invalidate_caches(&self.clients, None);
        }
    }

    /// Invalidates the caches of all clients if another owner may soon change data. Waits for no ticket, because none may be released.
    pub(super) fn invalidate_caches_if_lapsed(&self) {
        if self.standing() == Standing::Lapsed {
            self.tracking.invalidate_caches(&self.clients, None);
        }
    }
}

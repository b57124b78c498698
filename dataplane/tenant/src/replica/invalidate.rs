//! Moments at which a replica sends invalidations.
//! Guarantees that none overtakes a reply that it invalidates, and that clients drop their caches when the lease expires, because the
//! replica may then miss changes. Leaves to the frontend the same after a change of the role, and to [`crate::tracking`] which clients get them.

use tenure_ownership::Standing;

use super::State;
use crate::frontend::Frontend;

/// Sends the pending invalidations, unless a script is paused: its reply comes first.
#[inline]
pub(super) fn send_invalidations(frontend: &Frontend, state: &State) {
    if frontend.tracking.has_pending() && state.script.is_none() {
        let (pipeline, open_bytes) = (state.pipeline.as_deref(), state.image.effects_bytes());
        let newest = pipeline.and_then(|pipeline| pipeline.newest_ticket(open_bytes));
        frontend.tracking.send_pending(&frontend.clients, newest);
    }
}

/// Invalidates the caches of all clients if another owner may soon change data.
pub(super) fn invalidate_caches_if_lapsed(frontend: &Frontend, standing: Standing) {
    if standing == Standing::Lapsed {
        frontend.invalidate_caches();
    }
}

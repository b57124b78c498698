//! Clients that read from replicas: which ones they are, and where those of the reader URL are served.
//! Guarantees that a client which may take this node for the primary is not one of them, and that readers stay at the primary only while
//! no replica can serve them. Leaves to the turn the refusal of their writes, and to `freshness` the age of what they read.

use std::convert::Infallible;
use std::time::Duration;

use tenure_ownership::{STALENESS_MAX, Standing};
use tokio::time::sleep;

use super::Replica;
use crate::client::Endpoint;
use crate::relay::has_follower;

/// Minimum interval between two searches for a replica.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// Backoff after readers were drained. Doubles until the primary has none, because they return if their node can't reach the replica.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// Drains readers from the primary once a replica can serve them. Otherwise they would stay there after a failover. Never returns.
pub(super) async fn shed_readers(replica: &Replica) -> Infallible {
    let (mut observed, mut pause) = (replica.signals.observations(), PAUSE_MIN);
    loop {
        // A shard that is awake gets its status every few seconds.
        let _ = observed.changed().await;
        if !replica.cluster().spec.reader {
            continue;
        }
        sleep(SEARCH_INTERVAL).await;
        let readers = replica.frontend.readers();
        if readers.is_empty() || replica.standing() != Standing::Primary {
            pause = PAUSE_MIN;
        } else if Box::pin(has_follower(replica)).await {
            readers
                .into_iter()
                .for_each(|reader| replica.frontend.send_away(&reader));
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }
}

impl Replica {
    /// Returns the role that a new direct client is assumed to expect. In doubt, the primary.
    pub(crate) fn endpoint(&self) -> Endpoint {
        let owns = self.phase().owns() || self.phase().is_taking_over();
        if owns || self.has_takeover_priority() || self.is_named_primary() {
            Endpoint::Primary
        } else {
            Endpoint::Replica
        }
    }

    /// Whether a new client of the reader URL is accepted. If not, the forwarding node tries the next replica.
    pub(crate) fn accept_reader(&self) -> bool {
        let is_fresh = self.staleness().is_some_and(|time| time < STALENESS_MAX);
        // The primary may not know the target of a move until the move ends, so WAIT would not cover it.
        let is_covered = self.topology().was_settled() && self.offset() >= self.frontend.acks.promised.get();
        let serves_soon = || self.phase().is_resting() || self.status().serves_soon();
        (is_fresh && is_covered || serves_soon()) && self.frontend.accept_forwarded()
    }
}

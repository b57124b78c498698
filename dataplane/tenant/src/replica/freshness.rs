//! Freshness of a replica that follows: the last moment for which its image is known to have had all committed records.
//! Guarantees that a replica shows no data unless that has every write which was acknowledged more than [`STALENESS_MAX`] ago, whether it
//! is cut off, was frozen, or is too slow. The leader of the log confirms its leadership before it reports a tail, so that tail covers
//! all writes before the question. Uses only the clock of this node.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use tenure_ownership::STALENESS_MAX;
use tenure_ownership::life::Unavailable;
use tenure_types::{BootTime, Lsn};
use tokio::time::sleep;
use tracing::{info, warn};

use super::Replica;

/// Minimum time between two tails that are remembered.
const SPACING: Duration = Duration::from_millis(250);

/// Interval between checks of a replica that is stale.
const STALE_INTERVAL: Duration = Duration::from_secs(1);

/// Tails that the log has reported, compared with the image.
#[derive(Debug, Default)]
pub(super) struct Freshness {
    /// Time of the newest question whose tail the image has.
    current_at: Option<BootTime>,
    /// Later questions with their tails, oldest first. None is older than [`STALENESS_MAX`].
    pending: VecDeque<(BootTime, Option<Lsn>)>,
}

impl Freshness {
    /// Notes the tail of the stream. `applied`: the position of the image.
    pub(super) fn note_tail(&mut self, asked_at: BootTime, tail: Option<Lsn>, applied: Option<Lsn>) {
        let age = |(at, _): &(BootTime, _)| asked_at.elapsed_since(*at);
        self.pending.retain(|pending| age(pending) < STALENESS_MAX);
        if tail <= applied {
            self.current_at = self.current_at.max(Some(asked_at));
        } else if self.pending.back().is_none_or(|last| age(last) >= SPACING) {
            self.pending.push_back((asked_at, tail));
        }
        self.note_applied(applied);
    }

    /// Notes the position of the image.
    pub(super) fn note_applied(&mut self, applied: Option<Lsn>) {
        while let Some((asked_at, _)) = self.pending.pop_front_if(|(_, tail)| *tail <= applied) {
            self.current_at = self.current_at.max(Some(asked_at));
        }
    }

    /// Returns an upper bound for the age of the oldest write that the image lacks.
    pub(super) fn staleness(&self, now: BootTime) -> Duration {
        self.current_at.map_or(STALENESS_MAX, |at| now.elapsed_since(at))
    }
}

/// Tells the clients that send no request when the replica has become stale. Never returns.
pub(super) async fn watch_freshness(replica: &Replica) -> Infallible {
    // A change of the role notifies this, too.
    let (mut observed, mut was_stale) = (replica.signals.observations(), false);
    loop {
        let left = replica.staleness().map(|time| STALENESS_MAX.saturating_sub(time));
        let is_stale = left == Some(Duration::ZERO);
        if is_stale != was_stale {
            replica.reporting.news.report_now();
        }
        match (std::mem::replace(&mut was_stale, is_stale), is_stale) {
            (false, true) => warn!(
                ?replica,
                "refusing reads: the replica can't reach the log, or is far behind it"
            ),
            (true, false) => info!(?replica, "the replica is no longer stale"),
            (false, false) | (true, true) => {}
        }
        if is_stale {
            replica.frontend.note_stale(&Unavailable::Stale.to_string());
        }
        tokio::select! {
            _ = observed.changed() => {}
            () = sleep(left.filter(|_| !is_stale).unwrap_or(STALE_INTERVAL)), if left.is_some() => {}
        }
    }
}

impl Replica {
    /// Returns the staleness of a replica that follows. `None` in other roles.
    pub(super) fn staleness(&self) -> Option<Duration> {
        let follower = self.phase().follower();
        follower.map(|_| self.state.borrow().freshness.staleness(self.clock().boot()))
    }

    /// Notes the tail that the leader of the log has reported for a question at this time.
    pub(super) fn note_tail(&self, asked_at: BootTime, tail: Option<Lsn>) {
        let state = &mut *self.state.borrow_mut();
        if state.pipeline.as_deref().is_none() {
            state.freshness.note_tail(asked_at, tail, state.position.tail);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_never_catches_up_is_as_stale_as_it_is_behind() {
        // One record each millisecond.
        for (behind, expected) in [
            (0, 0..=0),
            (3000, 3000..=3250),
            (9000, 9000..=9250),
            (11_000, 10_000..=60_000),
        ] {
            let (mut freshness, at) = (Freshness::default(), |millis| BootTime::from_nanos(millis * 1_000_000));
            for millis in 1..=60_000 {
                freshness.note_tail(at(millis), Lsn::new(millis), Lsn::new(millis.saturating_sub(behind)));
            }
            assert!(
                expected.contains(&freshness.staleness(at(60_000)).as_millis()),
                "{behind}: {freshness:?}"
            );
            assert!(freshness.pending.len() <= 40);
        }
    }
}

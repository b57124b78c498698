//! Lease of an epoch: the time in which its owner may answer.
//! Guarantees that a record or renewal that succeeds extends the lease to L after its *first* attempt, never longer, and that a new
//! owner serves no data before all earlier leases have expired: the wait-out. Reads no clock.

use std::sync::Arc;
use std::time::Duration;

use tenure_log::{Granted, WaitOut};
use tenure_types::BootTime;

use super::OwnedEpoch;

/// Lease of one epoch.
#[derive(Debug)]
pub struct Lease {
    length: Duration,
    /// Epoch, shared with the thread that renews it. Holds the start of the lease.
    owned: Arc<OwnedEpoch>,
    /// Records and renewals first sent before this time don't count: the fence was not known yet, or a clock has jumped since.
    counts_from: BootTime,
    /// Time of the last clock reading.
    read_at: BootTime,
    /// End of the wait-out. The owner serves no data before.
    visible_from: BootTime,
    /// Full length of the wait-out.
    wait: Duration,
}

impl Lease {
    /// Creates the lease of an epoch. `now`: the time at which the owner learned of its fence.
    pub(super) fn begin(granted: &Granted, owned: Arc<OwnedEpoch>, now: BootTime) -> Self {
        let wait = match granted.wait_out {
            WaitOut::Nothing => Duration::ZERO,
            WaitOut::For(longest) => longest.wait_out(),
        };
        Self {
            length: granted.lease.as_duration(),
            owned,
            counts_from: now,
            read_at: now,
            visible_from: now.saturating_add(wait),
            wait,
        }
    }

    /// Returns the epoch, shared with the thread that renews it.
    pub fn owned(&self) -> &Arc<OwnedEpoch> {
        &self.owned
    }

    /// Applies a new clock reading, with the time of the last jump. After a jump only records and renewals sent later extend the lease,
    /// and an unfinished wait-out starts again.
    pub(super) fn note_clocks(&mut self, now: BootTime, jumped_at: Option<BootTime>) {
        if let Some(jumped_at) = jumped_at.filter(|jumped_at| *jumped_at >= self.read_at) {
            if !self.is_visible(self.read_at) {
                self.visible_from = jumped_at.saturating_add(self.wait);
            }
            self.counts_from = jumped_at;
        }
        self.read_at = now;
    }

    /// Notes in the shared epoch if the wait-out was over at the last reading of the clocks. A later time may be after a jump.
    pub(super) fn tell_wait_out(&self) {
        if self.is_visible(self.read_at) {
            self.owned.note_waited();
        }
    }

    /// Extends the lease after a record or renewal has succeeded. `first_sent`: the time of its first attempt.
    pub(super) fn extend(&self, first_sent: BootTime) {
        self.owned.extend(first_sent);
    }

    /// Shortens the wait-out: all earlier leases expire within `clear_in` from now. Only for answers to renewals that were sent after the
    /// owner had learned of its fence.
    pub(super) fn shorten(&mut self, clear_in: Duration, now: BootTime) {
        self.visible_from = self.visible_from.min(now.saturating_add(clear_in));
    }

    /// Returns the end of the lease, or `None` if no record or renewal sent since the fence or the last clock jump has succeeded.
    fn deadline(&self) -> Option<BootTime> {
        let from = self.owned.lease_start().filter(|from| *from >= self.counts_from);
        from.map(|from| from.saturating_add(self.length))
    }

    /// Whether the lease has not started yet, because no record or renewal sent since the fence or the last clock jump has succeeded.
    pub fn is_to_begin(&self) -> bool {
        self.deadline().is_none()
    }

    /// Whether the lease is valid.
    pub(super) fn is_live(&self, now: BootTime) -> bool {
        self.deadline().is_some_and(|deadline| now < deadline)
    }

    /// Returns the remaining time. Zero if the lease has expired.
    pub(super) fn left(&self, now: BootTime) -> Duration {
        self.deadline()
            .map_or(Duration::ZERO, |deadline| deadline.elapsed_since(now))
    }

    /// Whether the wait-out has ended.
    pub(super) fn is_visible(&self, now: BootTime) -> bool {
        self.visible_from <= now
    }

    /// Returns the end of the wait-out.
    pub fn visible_from(&self) -> BootTime {
        self.visible_from
    }
}

#[cfg(test)]
pub(super) mod tests {
    use tenure_log::{Chain, Renew};
    use tenure_types::{Epoch, GroupId, Incarnation, LeaseLength, StreamId};

    use super::*;

    pub(crate) const LEASE: LeaseLength = LeaseLength::from_millis(1200).unwrap();

    const fn at(millis: u64) -> BootTime {
        BootTime::from_nanos(millis * 1_000_000)
    }

    /// Returns an epoch whose owner has no lease yet.
    pub(crate) fn granted(wait_out: WaitOut) -> (Granted, Arc<OwnedEpoch>) {
        let stream = StreamId::new(GroupId::new(0), 1);
        let granted = Granted {
            epoch: Epoch::new(2),
            lease: LEASE,
            fence_lsn: None,
            tail: None,
            chain: Chain::start_of(stream),
            appended_bytes: 0,
            wait_out,
        };
        let epoch = Renew {
            stream,
            epoch: granted.epoch,
            incarnation: Incarnation::new(7).unwrap(),
            under_lease: false,
        };
        (granted, Arc::new(OwnedEpoch::new(epoch, LEASE.as_duration())))
    }

    fn lease(wait_out: WaitOut) -> Lease {
        let (granted, owned) = granted(wait_out);
        Lease::begin(&granted, owned, at(1000))
    }

    #[test]
    fn a_lease_starts_with_the_first_success() {
        assert!(!lease(WaitOut::Nothing).is_live(at(1000)));
    }

    #[test]
    fn a_lease_lasts_l_from_the_first_attempt_exclusive() {
        let lease = lease(WaitOut::Nothing);
        lease.extend(at(2000));
        assert!(lease.is_live(at(3199)));
        assert!(!lease.is_live(at(3200)));
    }

    #[test]
    fn a_late_answer_to_an_older_attempt_does_not_shorten_the_lease() {
        let lease = lease(WaitOut::Nothing);
        lease.extend(at(2000));
        lease.extend(at(1500));
        assert!(lease.is_live(at(3199)));
    }

    #[test]
    fn a_clock_jump_ends_the_lease_and_earlier_attempts_no_longer_count() {
        let mut lease = lease(WaitOut::Nothing);
        lease.extend(at(2000));
        lease.note_clocks(at(2005), None);
        assert!(lease.is_live(at(2005)));
        lease.note_clocks(at(2010), Some(at(2010)));
        assert!(!lease.is_live(at(2010)));
        lease.extend(at(2006));
        assert!(!lease.is_live(at(2010)), "the time since that attempt is unknown");
        lease.extend(at(2010));
        assert!(lease.is_live(at(2010)));
        lease.note_clocks(at(2011), Some(at(2010)));
        assert!(lease.is_live(at(2011)));
    }

    #[test]
    fn a_clock_jump_restarts_an_unfinished_wait_out() {
        let mut lease = lease(WaitOut::For(LEASE));
        lease.note_clocks(at(1010), None);
        // The elapsed part of the wait-out is unknown.
        lease.note_clocks(at(3000), Some(at(3000)));
        let end = at(3000).saturating_add(LEASE.wait_out());
        assert_eq!(lease.visible_from(), end);
        lease.note_clocks(at(5000), Some(at(3000)));
        lease.note_clocks(at(9000), Some(at(9000)));
        assert_eq!(lease.visible_from(), end, "the wait-out had ended");
    }

    #[test]
    fn nothing_is_visible_before_the_longest_earlier_lease_has_expired() {
        let lease = lease(WaitOut::For(LEASE));
        let end = at(1000).saturating_add(LEASE.wait_out());
        assert!(!lease.is_visible(BootTime::from_nanos(end.as_nanos() - 1)));
        assert!(lease.is_visible(end));
    }

    #[test]
    fn a_renewal_can_shorten_the_wait_out_but_not_extend_it() {
        let mut lease = lease(WaitOut::For(LEASE));
        lease.shorten(Duration::from_millis(100), at(1050));
        assert_eq!(lease.visible_from(), at(1150));
        lease.shorten(Duration::from_millis(500), at(1060));
        assert_eq!(lease.visible_from(), at(1150));
    }
}

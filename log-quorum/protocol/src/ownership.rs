//! Ownership history of a stream: the owner of each epoch, and where its records end.
//! A call is judged by epoch and incarnation first, before its content. A refused sender learns the bound that applies
//! to its own records. Memory is limited by [`OWNERSHIPS_MAX`].

use std::collections::VecDeque;
use std::fmt;

use tenure_types::{Epoch, Incarnation, LeaseLength, Lsn, Owner};

use crate::limits::OWNERSHIPS_MAX;

/// Time that a new owner must wait, after it has learned of its fence, before it does anything that others can see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum WaitOut {
    /// Zero wait: this is the first epoch of the stream, or the preceding one was released, so no other lease can be valid.
    Nothing,
    /// Wait until a lease of this length has certainly ended ([`LeaseLength::wait_out`]). This is the longest lease of
    /// all earlier epochs, because the preceding owner may itself still have been waiting for an earlier one.
    For(LeaseLength),
}

/// Epoch of a stream with its owner and terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Ownership {
    /// Epoch number.
    pub epoch: Epoch,
    /// Owner, the only one who may append, renew and release in this epoch.
    pub owner: Owner,
    /// Lease length: the time for which a request allows the owner to answer clients. Set by the fence that started the epoch.
    pub lease: LeaseLength,
    /// Tail when the epoch began. Its records follow this position.
    pub began_at: Option<Lsn>,
    /// Wait of the owner at the start of the epoch.
    pub wait_out: WaitOut,
    /// Whether the owner released the epoch. Then no call is accepted in it, even if no other epoch has begun.
    pub released: bool,
}

/// Answer to a sender whose epoch has ended or never belonged to it. Final: nothing that it sends in this epoch will be accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Fenced {
    /// Current epoch of the stream. Equals that of the sender if it was released, or belongs to another incarnation.
    pub epoch: Epoch,
    /// Last position up to which the records that the sender closed *in the epoch of this call* are in the stream. All
    /// others never will be. So the sender may send the replies that wait for these records, and no others; this
    /// doesn't cover records of another epoch, even of the same process. `None`: it may send none.
    ///
    /// This is the end of the epoch *in the call*; later owners may have moved the tail far beyond. `None` if the
    /// sender never owned that epoch. A sender that is still in its own wait-out must not send any replies, whatever
    /// this says: an earlier owner may still be answering clients.
    pub fence_lsn: Option<Lsn>,
}

impl fmt::Display for Fenced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let records = Lsn::count(self.fence_lsn);
        write!(
            f,
            "fenced: the stream is in epoch {}, the sender's part ended after record {records}",
            self.epoch
        )
    }
}

/// Reason why a sender doesn't hold a stream. Answer to a Renew or Release that doesn't come from the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum NotHeld {
    /// The epoch of the sender has ended. Final.
    #[error("{0}")]
    Fenced(Fenced),
    /// The epoch of the sender has not begun on this node. The call can be repeated, because the fence may still be replicated.
    #[error("the sender's epoch has not begun: the stream is still in epoch {current}")]
    Ahead {
        /// Epoch of the stream on this node.
        current: Epoch,
    },
    /// The stream doesn't exist.
    #[error("the stream does not exist")]
    NoStream,
}

impl NotHeld {
    /// Whether the same call may succeed later.
    pub fn is_retryable(self) -> bool {
        match self {
            Self::Ahead { .. } => true,
            Self::Fenced(_) | Self::NoStream => false,
        }
    }
}

/// Sender of an Append or Renew, and the state of its lease. Not logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sender {
    /// Epoch that the sender believes to hold.
    pub epoch: Epoch,
    /// Incarnation of the sender.
    pub incarnation: Incarnation,
    /// Whether the lease of the sender was valid when it sent the request. An owner that sends requests but receives no
    /// answers has no valid lease, and must count as silent for those who wait to replace it.
    pub under_lease: bool,
}

/// Status of a sender according to its epoch and incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SenderStatus {
    /// The sender is the current owner. The content of the call is checked next.
    Holder,
    /// The sender is the current owner and has released the epoch. Only a repeated Release succeeds.
    Released(Fenced),
    /// The epoch has ended, or belongs to another owner.
    Fenced(Fenced),
    /// The epoch has not begun on this node.
    Ahead { current: Epoch },
}

/// Recent epochs of a stream, the current one last.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Ownerships {
    newest: VecDeque<Ownership>,
    longest_lease: Option<LeaseLength>,
}

impl Ownerships {
    /// Creates the value from a decoded snapshot. The caller checks its validity.
    pub(crate) fn from_stored(newest: VecDeque<Ownership>, longest_lease: Option<LeaseLength>) -> Self {
        Self { newest, longest_lease }
    }

    /// Remembered epochs, oldest first.
    pub(crate) fn remembered(&self) -> &VecDeque<Ownership> {
        &self.newest
    }

    /// Current epoch, or `None` before the first fence.
    pub(crate) fn current(&self) -> Option<&Ownership> {
        self.newest.back()
    }

    /// Current epoch number.
    pub(crate) fn epoch(&self) -> Epoch {
        self.current().map_or(Epoch::NONE, |current| current.epoch)
    }

    /// Longest lease of all epochs so far, including the current one and those no longer remembered.
    pub(crate) fn longest_lease(&self) -> Option<LeaseLength> {
        self.longest_lease
    }

    /// Determines the status of `incarnation` in `epoch`, on a stream that ends at `tail`.
    pub(crate) fn sender_status(&self, epoch: Epoch, incarnation: Incarnation, tail: Option<Lsn>) -> SenderStatus {
        let current = self.epoch();
        if epoch > current {
            return SenderStatus::Ahead { current };
        }
        let is_owner = |o: &&Ownership| o.epoch == epoch && o.owner.incarnation == incarnation;
        match self.current().filter(is_owner) {
            Some(own) if own.released => SenderStatus::Released(Fenced {
                epoch: current,
                fence_lsn: tail,
            }),
            Some(_) => SenderStatus::Holder,
            None => SenderStatus::Fenced(Fenced {
                epoch: current,
                fence_lsn: self.end_of_epoch(epoch, incarnation),
            }),
        }
    }

    /// Last record of `incarnation` as the owner of `epoch`, which has ended. `None` if it never owned the epoch, or if
    /// the epoch is no longer remembered.
    fn end_of_epoch(&self, epoch: Epoch, incarnation: Incarnation) -> Option<Lsn> {
        let owned = |o: &Ownership| o.epoch == epoch && o.owner.incarnation == incarnation;
        let index = self.newest.iter().position(owned)?;
        // The epoch ends where the next one begins. The current epoch has no successor, but the caller has already handled its owner.
        self.newest.get(index + 1)?.began_at
    }

    /// Starts `epoch` at `tail`.
    pub(crate) fn begin(&mut self, epoch: Epoch, owner: Owner, lease: LeaseLength, tail: Option<Lsn>) -> Ownership {
        let wait_out = self.wait_out_of_next();
        let next = Ownership {
            epoch,
            owner,
            lease,
            began_at: tail,
            wait_out,
            released: false,
        };
        if self.newest.len() == OWNERSHIPS_MAX {
            self.newest.pop_front();
        }
        self.newest.push_back(next);
        self.longest_lease = self.longest_lease.max(Some(lease));
        next
    }

    /// Releases the current epoch.
    pub(crate) fn release(&mut self) {
        if let Some(current) = self.newest.back_mut() {
            current.released = true;
        }
    }

    fn wait_out_of_next(&self) -> WaitOut {
        match (self.current(), self.longest_lease) {
            (Some(current), Some(longest)) if !current.released => WaitOut::For(longest),
            _ => WaitOut::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tenure_types::NodeId;

    fn new_incarnation(number: u64) -> Incarnation {
        Incarnation::new(number).unwrap()
    }

    fn owner(number: u64) -> Owner {
        Owner::new(NodeId::new(number), new_incarnation(number))
    }

    fn lease(millis: u32) -> LeaseLength {
        LeaseLength::from_millis(millis).unwrap()
    }

    /// Creates epochs 1, 2, … with owners 1, 2, … that began at these tails.
    fn begun_at(tails: &[u64]) -> Ownerships {
        let mut ownerships = Ownerships::default();
        for (number, tail) in (1..).zip(tails) {
            ownerships.begin(Epoch::new(number), owner(number), lease(1000), Lsn::new(*tail));
        }
        ownerships
    }

    fn bound(of: &Ownerships, epoch: u64, incarnation: u64) -> Option<u64> {
        let status = of.sender_status(Epoch::new(epoch), new_incarnation(incarnation), Lsn::new(99));
        let SenderStatus::Fenced(fenced) = status else {
            panic!("expected Fenced, got {status:?}")
        };
        fenced.fence_lsn.map(Lsn::get)
    }

    #[test]
    fn the_fenced_bound_is_the_end_of_the_senders_own_epoch() {
        let three = begun_at(&[0, 10, 20]);
        assert_eq!(bound(&three, 1, 1), Some(10));
        assert_eq!(bound(&three, 2, 2), Some(20));
    }

    #[test]
    fn a_sender_that_never_owned_its_epoch_gets_no_bound() {
        let three = begun_at(&[0, 10, 20]);
        assert_eq!(bound(&three, 1, 7), None, "unknown incarnation");
        assert_eq!(bound(&three, 2, 1), None, "it owned the preceding epoch");
        assert_eq!(bound(&three, 3, 2), None, "another owner holds the current epoch");
    }

    #[test]
    fn the_fenced_bound_of_a_released_epoch_is_the_tail_at_its_release() {
        let mut two = begun_at(&[0, 10]);
        two.release();
        let fenced = Fenced {
            epoch: Epoch::new(2),
            fence_lsn: Lsn::new(15),
        };
        assert_eq!(
            two.sender_status(Epoch::new(2), new_incarnation(2), Lsn::new(15)),
            SenderStatus::Released(fenced)
        );
    }

    #[test]
    fn the_owner_of_a_forgotten_epoch_gets_no_bound() {
        let count = OWNERSHIPS_MAX as u64 + 2;
        let tails: Vec<u64> = (0..count).map(|n| n * 10).collect();
        let many = begun_at(&tails);
        assert_eq!(bound(&many, 2, 2), None);
        assert_eq!(bound(&many, 3, 3), Some(30), "the oldest remembered");
        assert_eq!(many.newest.len(), OWNERSHIPS_MAX);
    }

    #[test]
    fn no_sender_holds_epoch_zero() {
        let none = begun_at(&[]);
        assert_eq!(bound(&none, 0, 1), None);
        assert_eq!(
            none.sender_status(Epoch::new(1), new_incarnation(1), None),
            SenderStatus::Ahead { current: Epoch::NONE }
        );
    }

    #[test]
    fn the_longest_lease_is_remembered_after_a_release_and_for_forgotten_epochs() {
        let mut ownerships = Ownerships::default();
        let begin = |ownerships: &mut Ownerships, millis| {
            let epoch = ownerships.epoch().next().unwrap();
            ownerships.begin(epoch, owner(1), lease(millis), None).wait_out
        };
        assert_eq!(begin(&mut ownerships, 3000), WaitOut::Nothing, "first epoch");
        assert_eq!(begin(&mut ownerships, 1000), WaitOut::For(lease(3000)));
        ownerships.release();
        assert_eq!(
            begin(&mut ownerships, 1200),
            WaitOut::Nothing,
            "the preceding epoch was released"
        );
        assert_eq!(
            begin(&mut ownerships, 1200),
            WaitOut::For(lease(3000)),
            "also earlier epochs than the preceding one count"
        );
        for _ in 0..OWNERSHIPS_MAX {
            begin(&mut ownerships, 500);
        }
        assert_eq!(
            begin(&mut ownerships, 500),
            WaitOut::For(lease(3000)),
            "epochs that are no longer remembered count too"
        );
    }
}

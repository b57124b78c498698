//! Epochs: numbers of the successive owners of a stream.
//! Guarantees that epochs only grow and are never reused, even after the log has lost records.

use std::fmt;

/// Distance between the first epochs after two successive losses. Far more epochs than a stream ever uses.
const PER_LOSS: u64 = 1_000_000_000;

/// Number of a stream's ownership. Every fence begins the next epoch, and calls of older epochs are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct Epoch(u64);

impl Epoch {
    /// Epoch of a stream that never had an owner. The first fence expects it; no owner ever holds it.
    pub const NONE: Self = Self(0);

    /// Creates the epoch with this number.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Returns the number, for encodings.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the epoch that a fence of this one begins, or `None` after 2^64 − 1.
    pub const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }

    /// Returns the first epoch after the log has lost records for good, or `None` when there are no numbers left.
    ///
    /// The log cannot know which epochs it granted in the lost records, so this epoch lies beyond all of them: no epoch is granted twice.
    pub const fn after_loss(self) -> Option<Self> {
        match (self.losses() + 1).checked_mul(PER_LOSS) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }

    /// Returns the number of times the log had lost records for good when this epoch began. Data that was read before the newest loss may
    /// come from a history that the log no longer has.
    pub const fn losses(self) -> u64 {
        self.0 / PER_LOSS
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_follow_each_other_and_never_wrap() {
        assert_eq!(Epoch::NONE.next(), Some(Epoch::new(1)));
        assert_eq!(Epoch::new(u64::MAX).next(), None);
        assert!(Epoch::NONE < Epoch::new(1));
    }

    #[test]
    fn no_epoch_before_a_loss_comes_again_after_it() {
        let after = Epoch::new(7).after_loss().unwrap();
        assert_eq!((after, after.losses()), (Epoch::new(1_000_000_000), 1));
        assert_eq!(Epoch::new(999_999_999).after_loss(), Some(after));
        assert_eq!(after.next().map(Epoch::losses), Some(1));
        assert_eq!(after.after_loss(), Some(Epoch::new(2_000_000_000)));
        assert_eq!((Epoch::NONE.losses(), Epoch::new(u64::MAX).after_loss()), (0, None));
    }
}

//! Renew: an owner checks whether it still holds its epoch. Changes nothing and is not logged.
//! `Ok` means that no fence and no release of the epoch had been applied before the check.
//! Leaves to `node`: confirming with ReadIndex, after the call has arrived, that the state here is current. Without
//! that the answer is meaningless, because another leader may already have applied a fence.

use tenure_types::{Epoch, Incarnation, StreamId};

use crate::ownership::SenderStatus;
use crate::{NotHeld, Sender, Stream};

/// Checks whether the sender still holds `epoch`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Renew {
    /// Stream id.
    pub stream: StreamId,
    /// Epoch that the sender holds.
    pub epoch: Epoch,
    /// Incarnation of the sender.
    pub incarnation: Incarnation,
    /// See [`Sender::under_lease`].
    pub under_lease: bool,
}

impl Renew {
    /// Returns the sender.
    pub fn sender(&self) -> Sender {
        Sender {
            epoch: self.epoch,
            incarnation: self.incarnation,
            under_lease: self.under_lease,
        }
    }
}

impl Stream {
    /// Checks a renewal against the state on this node.
    pub(crate) fn check_renew(&self, renew: &Renew) -> Result<(), NotHeld> {
        match self.sender_status(renew.epoch, renew.incarnation) {
            SenderStatus::Holder => Ok(()),
            SenderStatus::Released(fenced) | SenderStatus::Fenced(fenced) => Err(NotHeld::Fenced(fenced)),
            SenderStatus::Ahead { current } => Err(NotHeld::Ahead { current }),
        }
    }
}

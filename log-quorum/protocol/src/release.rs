//! Release: the owner gives up its epoch, so that the next owner doesn't have to wait.
//! After a release only a repeated Release is accepted in the epoch, even if no other epoch has begun.
//! Leaves to the owner: completing its own wait-out, its reads and its pending appends first. Once it has sent the
//! call, it must never serve in this epoch again, whatever the outcome.

use tenure_types::{Epoch, Incarnation, Lsn, StreamId};

use crate::ownership::SenderStatus;
use crate::{NotHeld, Stream};

/// Releases `epoch`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Release {
    /// Stream id.
    pub stream: StreamId,
    /// Epoch that the sender holds.
    pub epoch: Epoch,
    /// Incarnation of the sender.
    pub incarnation: Incarnation,
}

/// The epoch was released.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Released {
    /// Tail of the stream. It doesn't change until another epoch begins.
    pub lsn: Option<Lsn>,
}

impl Stream {
    /// Applies a release.
    pub(crate) fn release(&mut self, release: &Release) -> Result<Released, NotHeld> {
        match self.sender_status(release.epoch, release.incarnation) {
            // A repeat finds the epoch released and the tail unchanged.
            SenderStatus::Holder | SenderStatus::Released(_) => {
                self.ownerships.release();
                Ok(Released { lsn: self.tail() })
            }
            SenderStatus::Fenced(fenced) => Err(NotHeld::Fenced(fenced)),
            SenderStatus::Ahead { current } => Err(NotHeld::Ahead { current }),
        }
    }
}

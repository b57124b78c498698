//! Fence: the only way to change the owner of a stream.
//! Exactly one of several contenders for an epoch wins. If its answer is lost, it can repeat the call and gets the same
//! answer. After a fence, no append of an older epoch takes effect.
//! Leaves to the new owner: waiting ([`WaitOut`]) before it does anything that others can see.

use tenure_types::{Epoch, LeaseLength, Lsn, Owner, StreamId};

use crate::{Chain, Ownership, Stream, StreamTable, WaitOut};

/// Makes `owner` the owner of the next epoch if `expect_epoch` is still the current one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Fence {
    /// Stream id.
    pub stream: StreamId,
    /// Epoch that the caller wants to end. [`Epoch::NONE`] for a stream that never had an owner.
    pub expect_epoch: Epoch,
    /// Owner of the next epoch.
    pub owner: Owner,
    /// Lease length of the next epoch.
    pub lease: LeaseLength,
    /// Origin of the call.
    pub nomination: Nomination,
}

impl Fence {
    /// Fence for an owner that the control plane chose.
    pub const fn by_control_plane(stream: StreamId, expect_epoch: Epoch, owner: Owner, lease: LeaseLength) -> Self {
        Self {
            stream,
            expect_epoch,
            owner,
            lease,
            nomination: Nomination::ByControlPlane,
        }
    }
}

/// Origin of a fence, and the condition that it adds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Nomination {
    /// The control plane chose the owner, which may still have to catch up.
    ByControlPlane,
    /// A replica nominates itself. It must have applied the whole stream: the fence fails if the tail differs.
    BySelf {
        /// Tail up to which the replica has applied the stream.
        expect_tail: Option<Lsn>,
    },
    /// The log has permanently lost records, perhaps together with newer epochs. The next epoch number is higher than
    /// any that may have been granted.
    AfterLoss,
}

/// Successful fence: its owner holds `epoch`. A repeated fence gets the same answer, except for the tail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Granted {
    /// New epoch.
    pub epoch: Epoch,
    /// Lease length of the epoch, as stored in the log. Binding for the owner, even if a repeated fence asked for another one.
    pub lease: LeaseLength,
    /// Tail when the fence took effect, which is the end of the preceding epoch.
    pub fence_lsn: Option<Lsn>,
    /// Current tail. Differs from `fence_lsn` only in the answer to a repeated fence.
    pub tail: Option<Lsn>,
    /// Chain at `tail`, for the next record.
    pub chain: Chain,
    /// Total bytes charged up to `tail`. The owner's credit is counted from here.
    pub appended_bytes: u64,
    /// Time that the owner must wait.
    pub wait_out: WaitOut,
}

/// Reason why a fence changed nothing. The same call never succeeds later; a contender has to read the state of the stream again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum FenceRefused {
    /// The expected epoch is not the current one: another contender won.
    #[error("fence lost: epoch {expected} was expected, but the stream is in epoch {epoch}, {}", owned_by(*.owner))]
    Lost {
        /// Epoch that the fence was to end.
        expected: Epoch,
        /// Current epoch.
        epoch: Epoch,
        /// Current owner, or `None` before the first fence.
        owner: Option<Owner>,
    },
    /// The replica that nominated itself has not applied the whole stream.
    #[error("the replica has applied {} records, but the stream has {}", Lsn::count(*.expected), Lsn::count(*.tail))]
    TailMoved {
        /// Tail that the replica expected.
        expected: Option<Lsn>,
        /// Tail of the stream.
        tail: Option<Lsn>,
    },
    /// The lease exceeds the maximum of this quorum.
    #[error("a lease of {asked} is too long: this quorum allows at most {max}")]
    LeaseTooLong {
        /// Requested lease.
        asked: LeaseLength,
        /// Maximum lease of the quorum.
        max: LeaseLength,
    },
    /// The epoch numbers are exhausted.
    #[error("the stream has no epoch numbers left")]
    NoEpochsLeft,
    /// The stream doesn't exist.
    #[error("the stream does not exist")]
    NoStream,
}

impl StreamTable {
    /// Returns the fences that end all epochs after the log has permanently lost records. Owners that have more than the log learn of the
    /// loss from them. The new owner is the incarnation of `placeholder`, which no replica has, so the next real owners wait as for a dead
    /// one. The node stays the same, so clients are sent to the same nodes until then.
    pub fn fences_after_loss(&self, placeholder: Owner) -> impl Iterator<Item = Fence> {
        self.streams().map(move |stream| {
            let current = stream.ownership();
            Fence {
                stream: stream.id,
                expect_epoch: stream.epoch(),
                owner: Owner::new(
                    current.map_or(placeholder.node, |current| current.owner.node),
                    placeholder.incarnation,
                ),
                // Newer epochs with any lease may be among the lost records, so the next owner has to wait for the maximum.
                lease: self.lease_max,
                nomination: Nomination::AfterLoss,
            }
        })
    }
}

impl Stream {
    /// Applies a fence. `lease_max` is the maximum lease of the quorum.
    pub(crate) fn fence(&mut self, fence: &Fence, lease_max: LeaseLength) -> Result<Granted, FenceRefused> {
        if let Some(own) = self.repeated(fence) {
            return Ok(self.grant(own));
        }
        if fence.lease > lease_max {
            return Err(FenceRefused::LeaseTooLong {
                asked: fence.lease,
                max: lease_max,
            });
        }
        let epoch = self.epoch();
        if fence.expect_epoch != epoch {
            return Err(FenceRefused::Lost {
                expected: fence.expect_epoch,
                epoch,
                owner: self.ownership().map(|current| current.owner),
            });
        }
        let tail = self.tail();
        match fence.nomination {
            Nomination::BySelf { expect_tail } if expect_tail != tail => {
                return Err(FenceRefused::TailMoved {
                    expected: expect_tail,
                    tail,
                });
            }
            Nomination::BySelf { .. } | Nomination::ByControlPlane | Nomination::AfterLoss => {}
        }
        let next = match fence.nomination {
            Nomination::AfterLoss => epoch.after_loss(),
            Nomination::BySelf { .. } | Nomination::ByControlPlane => epoch.next(),
        };
        let next = next.ok_or(FenceRefused::NoEpochsLeft)?;
        let begun = self.ownerships.begin(next, fence.owner, fence.lease, tail);
        Ok(self.grant(begun))
    }

    /// Returns the current epoch if this fence started it. Every load of an image gets a new incarnation, so the same
    /// owner with the same expected epoch is the same attempt, repeated because its answer was lost.
    fn repeated(&self, fence: &Fence) -> Option<Ownership> {
        let current = self.ownership()?;
        let same = fence.expect_epoch.next() == Some(current.epoch) && fence.owner == current.owner;
        // A released epoch isn't granted again: a caller that asks for it has forgotten that it released it.
        (same && !current.released).then_some(*current)
    }

    fn grant(&self, ownership: Ownership) -> Granted {
        Granted {
            epoch: ownership.epoch,
            lease: ownership.lease,
            fence_lsn: ownership.began_at,
            tail: self.tail(),
            chain: self.recent.chain(),
            appended_bytes: self.appended_bytes,
            wait_out: ownership.wait_out,
        }
    }
}

fn owned_by(owner: Option<Owner>) -> String {
    owner.map_or_else(|| "without an owner".to_owned(), |owner| format!("owned by {owner}"))
}

//! Table of all streams in a log group.
//! Deterministic: applying the same calls in the same order gives the same table and the same answers on every node.
//! The meaning of each call is defined in its own file.

use std::collections::BTreeMap;

use tenure_types::{LeaseLength, StreamId};

use crate::append::{Append, AppendVerdict, Unsettled};
use crate::call::{Answer, Call};
use crate::create::{Create, CreateRefused};
use crate::delete::{Delete, Tombstones};
use crate::describe::Description;
use crate::fence::{Fence, FenceRefused, Granted};
use crate::limits::STREAMS_MAX;
use crate::ownership::NotHeld;
use crate::release::{Release, Released};
use crate::renew::Renew;
use crate::stream::Stream;
use crate::trim::{Trim, TrimRefused, Trimmed};

/// Replicated state of a log group. Tables that have applied the same log are equal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamTable {
    /// Maximum lease: a constant of the quorum, set at bootstrap and equal on every node.
    pub(crate) lease_max: LeaseLength,
    // Ordered, so that iteration has the same order on every node.
    pub(crate) streams: BTreeMap<StreamId, Stream>,
    pub(crate) tombstones: Tombstones,
}

impl StreamTable {
    /// Creates a table without streams. `lease_max` is the maximum lease of the quorum.
    pub fn new(lease_max: LeaseLength) -> Self {
        Self {
            lease_max,
            streams: BTreeMap::new(),
            tombstones: Tombstones::default(),
        }
    }

    /// Maximum lease of the quorum.
    pub fn lease_max(&self) -> LeaseLength {
        self.lease_max
    }

    /// Returns a stream.
    pub fn stream(&self, stream: StreamId) -> Option<&Stream> {
        self.streams.get(&stream)
    }

    /// Iterates over all streams, ordered by id.
    pub fn streams(&self) -> impl Iterator<Item = &Stream> {
        self.streams.values()
    }

    /// Applies the next call of the log.
    pub fn apply(&mut self, call: &Call) -> Answer {
        match call {
            Call::Append(append) => Answer::Append(self.append(append)),
            Call::Fence(fence) => Answer::Fence(self.fence(fence)),
            Call::Release(release) => Answer::Release(self.release(release)),
            Call::Trim(trim) => Answer::Trim(self.trim(trim)),
            Call::Create(create) => Answer::Create(self.create(create)),
            Call::Delete(delete) => {
                self.delete(delete);
                Answer::Delete
            }
        }
    }

    /// Adds records. A resend may contain records that are already in the stream; compare its tail before and after to find the new ones.
    pub fn append(&mut self, append: &Append) -> Result<AppendVerdict, Unsettled> {
        append.check()?;
        self.streams
            .get_mut(&append.stream)
            .ok_or(Unsettled::NoStream)?
            .append(append)
    }

    /// Starts an epoch. Compare the epoch of the stream before and after to distinguish a new fence from a repeated one.
    pub fn fence(&mut self, fence: &Fence) -> Result<Granted, FenceRefused> {
        self.streams
            .get_mut(&fence.stream)
            .ok_or(FenceRefused::NoStream)?
            .fence(fence, self.lease_max)
    }

    /// Releases an epoch.
    pub fn release(&mut self, release: &Release) -> Result<Released, NotHeld> {
        self.streams
            .get_mut(&release.stream)
            .ok_or(NotHeld::NoStream)?
            .release(release)
    }

    /// Checks a renewal against the state on this node. Not logged.
    pub fn check_renew(&self, renew: &Renew) -> Result<(), NotHeld> {
        self.stream(renew.stream).ok_or(NotHeld::NoStream)?.check_renew(renew)
    }

    /// Returns the replicated state of a stream.
    pub fn describe(&self, stream: StreamId) -> Option<Description> {
        self.stream(stream).map(Stream::describe)
    }

    /// Trims a stream.
    pub fn trim(&mut self, trim: &Trim) -> Result<Trimmed, TrimRefused> {
        self.streams
            .get_mut(&trim.stream)
            .ok_or(TrimRefused::NoStream)?
            .trim(trim)
    }

    /// Creates a stream.
    pub fn create(&mut self, create: &Create) -> Result<(), CreateRefused> {
        if let Some(outcome) = self.repeat_create(create) {
            return outcome;
        }
        if self.streams.len() >= STREAMS_MAX {
            return Err(CreateRefused::GroupFull);
        }
        self.streams.insert(create.stream, Stream::created(create));
        Ok(())
    }

    /// Returns the outcome of a create whose stream exists or was deleted. `None` if the stream is new.
    pub fn repeat_create(&self, create: &Create) -> Option<Result<(), CreateRefused>> {
        let Some(&Stream {
            tenant, restore_window, ..
        }) = self.stream(create.stream)
        else {
            return self
                .tombstones
                .covers(create.stream)
                .then_some(Err(CreateRefused::Deleted));
        };
        Some(
            match (tenant, restore_window) == (create.tenant, create.restore_window) {
                true => Ok(()),
                false => Err(CreateRefused::AlreadyExists { tenant, restore_window }),
            },
        )
    }

    /// Deletes a stream.
    pub fn delete(&mut self, delete: &Delete) {
        self.streams.remove(&delete.stream);
        self.tombstones.add(delete.stream);
    }
}

//! Checks by which a data node finds out what its clients would see.

use crate::{GroupId, NodeId, StreamId};

/// Part of the clients' path, as one data node sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum Check {
    /// The host of the URLs accepts connections.
    Url,
    /// Clients can be forwarded to the replicas on this other node.
    Forwarding(NodeId),
    /// This group of the log commits a record, and returns it.
    Log(GroupId),
    /// The primary of this stream takes writes.
    Writes(StreamId),
    /// The replica of this stream answers reads.
    Reads(StreamId),
    /// The idle shard with this stream could wake if it fell asleep.
    Wake(StreamId),
    /// The data of the shard with this stream fits into its memory.
    Memory(StreamId),
}

/// Check that fails at present.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct FailedCheck {
    /// Subject of the check.
    pub check: Check,
    /// Reason, as a sentence for operators.
    pub reason: String,
}

impl Check {
    /// Returns the name and the target, for encodings.
    pub fn to_parts(self) -> (&'static str, u64) {
        match self {
            Self::Url => ("url", 0),
            Self::Forwarding(node) => ("forwarding", node.get()),
            Self::Log(group) => ("log", group.get().into()),
            Self::Writes(stream) => ("writes", stream.to_bits()),
            Self::Reads(stream) => ("reads", stream.to_bits()),
            Self::Wake(stream) => ("wake", stream.to_bits()),
            Self::Memory(stream) => ("memory", stream.to_bits()),
        }
    }

    /// Reads the result of [`to_parts`](Self::to_parts). `None` for a check of a later version.
    pub fn from_parts(name: &str, target: u64) -> Option<Self> {
        let stream = StreamId::from_bits(target);
        let known = [
            Self::Url,
            Self::Forwarding(NodeId::new(target)),
            Self::Log(GroupId::new(stream.number())),
            Self::Writes(stream),
            Self::Reads(stream),
            Self::Wake(stream),
            Self::Memory(stream),
        ];
        known.into_iter().find(|check| check.to_parts() == (name, target))
    }

    /// Returns the failure of this check.
    pub fn failed(self, reason: impl Into<String>) -> FailedCheck {
        let reason = reason.into();
        FailedCheck { check: self, reason }
    }
}

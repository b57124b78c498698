//! Type configuration of openraft: content of entries, results of applying them, and notification of the proposer.
//! Payloads are shared, not copied, between the journal, replication and apply. Debug output contains lengths, never a
//! tenant's data. `stored` defines the encoding for disks and other nodes.

use std::fmt;

use bytes::Bytes;
use openraft::impls::leader_id_adv;
use openraft::{EntryPayload, RaftTypeConfig};
use tenure_log_protocol::Answer;
use tenure_types::Incarnation;
use tenure_wire::log_v1 as wire;

/// Term of a leader together with its node id, because this Raft allows several leaders per term.
pub(crate) type LeaderId = leader_id_adv::LeaderId<u64, u64>;
/// Position in a group's Raft log.
pub(crate) type LogId = openraft::LogId<LeaderId>;
/// Vote, before or after the candidate has won.
pub(crate) type Vote = openraft::impls::Vote<LeaderId>;
/// One entry of a group's Raft log.
pub(crate) type Entry = openraft::impls::Entry<LeaderId, Payload>;
/// Content of an entry.
pub(crate) type Payload = EntryPayload<Batch, Membership>;
/// Members and voters of a group.
pub(crate) type Membership = openraft::Membership<u64, Voter>;
/// Members and voters of a group, with the entry that contains them.
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;

/// Type configuration of a log group's Raft.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TypeConfig;

impl RaftTypeConfig for TypeConfig {
    type D = Batch;
    type R = Applied;
    type NodeId = u64;
    type Node = Voter;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::impls::ChangeMembers<u64, Voter>;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = super::runtime::Runtime;
    type Responder<T>
        = Completion<T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// Member of a log group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Voter {
    /// Address of its gRPC port, as `host:port`.
    pub address: String,
    /// Incarnation of its data folder. `None` only in a default value; such a member cannot make calls.
    pub incarnation: Option<Incarnation>,
}

impl Voter {
    /// Returns the member for clients, without its incarnation, which only other members need.
    pub(crate) fn to_wire(&self, node: u64) -> wire::LogMember {
        wire::LogMember {
            node,
            address: self.address.clone(),
        }
    }
}

/// Encoded calls of one entry (see `stored`). Clones share the memory.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Batch(pub Bytes);

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Display for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Results of the calls of one entry, in order. Empty for an entry without calls.
#[derive(Debug, Clone, Default)]
pub(crate) struct Applied(pub Vec<Answer>);

/// Callback for the result of one proposal. Runs inside openraft's tasks, so it must not block.
pub(crate) struct Completion<T>(Box<dyn FnOnce(T) + Send>);

impl<T> Completion<T> {
    /// Calls `callback` with the result.
    pub(crate) fn new(callback: impl FnOnce(T) + Send + 'static) -> Self {
        Self(Box::new(callback))
    }
}

impl<T: Send + 'static> openraft::raft::responder::Responder<TypeConfig, T> for Completion<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

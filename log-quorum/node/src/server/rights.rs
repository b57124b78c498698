//! Rights of callers at the log service, which follow from the role in their certificates.
//! Guarantees that only a control plane creates and deletes streams and writes the bulletin, and that a snapshotter changes nothing but the
//! trim point. Needs no running control plane: this node decides by the grant that it has.
//!
//! | | status | describe | tail | append, renew, release | fence | trim | create, delete, verify |
//! |---|---|---|---|---|---|---|---|
//! | control plane | yes | yes | yes | yes | yes | yes | yes |
//! | data node | yes | yes | yes | not the bulletin | for itself, and probes | probes | |
//! | snapshotter with the object store | yes | yes | shards | | | shards | |
//! | other snapshotter | yes | yes | | | | | |
//! | log node | yes | | | | | | |

use prometheus::IntCounter;
use tenure_identity::{Credentials, Name};
use tenure_log_protocol::{Call, Fence, Nomination};
use tenure_types::{NodeId, NodeName, NodeRole, StreamId};
use tonic::{Request, Status};
use tracing::warn;

/// Caller of the log service.
#[derive(Debug, Clone)]
pub(super) struct Peer {
    name: Option<Name>,
    /// Credentials of this node. `None` in a simulation, where callers have no names.
    own: Option<Credentials>,
    /// Number of denied calls of all callers.
    denied: IntCounter,
}

/// Rights of a caller at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rights {
    ControlPlane,
    DataNode(NodeId),
    Snapshotter,
    /// Snapshotter that has not shown a control plane that it has the platform's object store. Its trims would lose records.
    SnapshotterWithoutStore,
    /// Log node, whether or not it is a member. Voters get their records from Raft.
    LogNode,
}

impl Peer {
    pub(super) fn of<T>(request: &Request<T>, own: Option<&Credentials>, denied: &IntCounter) -> Self {
        Self {
            name: request.extensions().get::<Option<Name>>().copied().flatten(),
            own: own.cloned(),
            denied: denied.clone(),
        }
    }

    /// Returns the current rights. Those of a snapshotter can change while it is connected.
    pub(super) fn rights(&self) -> Rights {
        match (self.name, &self.own) {
            (_, None) | (Some(Name::Control), _) => Rights::ControlPlane,
            (Some(Name::Node(NodeName { role, id })), Some(own)) => match role {
                NodeRole::Data => Rights::DataNode(id),
                NodeRole::Snapshot if own.grant().admits_snapshotter(id) => Rights::Snapshotter,
                NodeRole::Snapshot => Rights::SnapshotterWithoutStore,
                NodeRole::Log => Rights::LogNode,
            },
            (None, Some(_)) => Rights::LogNode,
        }
    }

    /// Fails unless the caller has a right. `call` is the name of the call, for the error.
    pub(super) fn check(&self, call: &str, has_right: impl FnOnce(Rights) -> bool) -> Result<(), Status> {
        let rights = self.rights();
        if has_right(rights) {
            return Ok(());
        }
        self.denied.inc();
        warn!(caller = self.name.map(display), ?rights, call, "denied a call");
        Err(Status::permission_denied(format!(
            "this node has no right to this {call}"
        )))
    }
}

impl Rights {
    /// Whether a call may be logged.
    pub(super) fn may_submit(self, call: &Call) -> bool {
        let stream = call.stream();
        let is_probe = stream == StreamId::probe(stream.group());
        match (self, call) {
            // Only a recovery writes it, to a journal directly.
            (_, Call::Fence(fence)) if fence.nomination == Nomination::AfterLoss => false,
            (Self::ControlPlane, _) => true,
            (Self::DataNode(_), Call::Append(_) | Call::Release(_)) => self.may_own(stream),
            (Self::DataNode(node), Call::Fence(fence)) => is_probe || self.may_own(stream) && nominates(fence, node),
            (Self::DataNode(_), Call::Trim(_)) => is_probe,
            (Self::Snapshotter, Call::Trim(_)) => !stream.is_internal(),
            (Self::DataNode(_), Call::Create(_) | Call::Delete(_))
            | (Self::Snapshotter | Self::SnapshotterWithoutStore | Self::LogNode, _) => false,
        }
    }

    /// Whether the caller may be the owner of a stream.
    pub(super) fn may_own(self, stream: StreamId) -> bool {
        match self {
            Self::ControlPlane => true,
            // The bulletin says who can log in to the clusters of all nodes.
            Self::DataNode(_) => stream != StreamId::BULLETIN,
            Self::Snapshotter | Self::SnapshotterWithoutStore | Self::LogNode => false,
        }
    }

    /// Whether the caller may read the records of a stream.
    pub(super) fn may_tail(self, stream: StreamId) -> bool {
        match self {
            Self::ControlPlane | Self::DataNode(_) => true,
            Self::Snapshotter => !stream.is_internal(),
            Self::SnapshotterWithoutStore | Self::LogNode => false,
        }
    }

    /// Whether the caller may learn which streams exist, and their owners and positions.
    pub(super) fn may_describe(self) -> bool {
        self != Self::LogNode
    }
}

/// Whether a fence is the one by which this node takes a shard over.
fn nominates(fence: &Fence, node: NodeId) -> bool {
    matches!(fence.nomination, Nomination::BySelf { .. }) && fence.owner.node == node
}

//! Identity of this node towards other log nodes, and checks of the identity of callers.
//! The node rejects a call from another quorum, a call for another node, and a call whose caller or target has another
//! data folder than the group knows. So a voter that lost its disk cannot vote as if nothing had happened: others
//! reject its calls, and it rejects calls for its earlier incarnation.
//!
//! Ids of members only increase (`group/voters`). So a node whose membership is out of date can tell a member that
//! joined later, and may be the leader by now, from a removed one.

use bytes::Bytes;
use tenure_identity::Name;
use tenure_log_storage::QuorumId;
use tenure_types::{GroupId, Incarnation, NodeId, NodeRole};
use tenure_wire::log_v1 as wire;
use tonic::Extensions;

/// Identity of a log node, sent with every call to another log node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Caller {
    /// Quorum of the node.
    pub quorum: QuorumId,
    /// Name of the node.
    pub node: NodeId,
    /// Incarnation of its data folder.
    pub incarnation: Incarnation,
}

/// Reason for which a call from another log node is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Rejection {
    /// The message contains no caller.
    #[error("the call does not name its caller")]
    NoCaller,
    /// The caller belongs to another quorum.
    #[error("the caller belongs to another quorum; this node belongs to {quorum}")]
    OtherQuorum {
        /// Quorum of this node.
        quorum: QuorumId,
    },
    /// The call is for another node.
    #[error("the call is for {target}, but this node is {here}")]
    OtherNode {
        /// Target of the call.
        target: NodeId,
        /// This node.
        here: NodeId,
    },
    /// The call is for an earlier data folder of this node.
    #[error("the call is for {here} with another data folder than this one; the voter has lost its disk: replace it")]
    StaleTarget {
        /// This node.
        here: NodeId,
    },
    /// The caller is not a member of the group, or no longer.
    #[error("{node} is not a member of the group")]
    NotAMember {
        /// Caller.
        node: NodeId,
    },
    /// The caller's certificate belongs to another node, or is missing.
    #[error("the caller claims to be {node}, but its certificate is not for that node")]
    CertificateMismatch {
        /// Claimed name of the caller.
        node: NodeId,
    },
    /// The caller has another data folder than the group knows.
    #[error("{node} has another data folder than the group knows; the voter has lost its disk: replace it")]
    OtherIncarnation {
        /// Caller.
        node: NodeId,
    },
}

/// Membership of a caller, as this node knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallerStatus {
    /// Member with this incarnation of its data folder.
    Member(Incarnation),
    /// Unknown node with a higher id than all members so far. It may have joined after the last membership change that
    /// this node has applied.
    NewerId,
    /// Never a member, or removed.
    Removed,
}

/// Proof of identity that a caller must provide.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Proof {
    /// Certificate for the caller's name. Any certificate of the authority admits a client, but only a voter's
    /// certificate admits a voter.
    Certificate,
    /// None, for the unencrypted connections of the simulation.
    Nothing,
}

impl Proof {
    /// Whether the caller of a request is a log node.
    pub(crate) fn is_log_node(self, request: &Extensions) -> bool {
        let certified = request.get::<Option<Name>>().copied().flatten();
        self == Self::Nothing || matches!(certified, Some(Name::Node(name)) if name.role == NodeRole::Log)
    }

    /// Checks the certificate of a request's connection against the claimed name.
    pub(crate) fn judge(self, request: &Extensions, node: NodeId) -> Result<(), Rejection> {
        let certified = request.get::<Option<Name>>().copied().flatten();
        match self {
            Self::Nothing => Ok(()),
            Self::Certificate if certified == Some(NodeRole::Log.node(node).into()) => Ok(()),
            Self::Certificate => Err(Rejection::CertificateMismatch { node }),
        }
    }
}

impl Caller {
    /// Returns the identity to send in a call about `group` to `target`, whose incarnation in the group is `of_target`.
    pub(crate) fn to(&self, group: GroupId, target: NodeId, of_target: Option<Incarnation>) -> wire::RaftCaller {
        wire::RaftCaller {
            group: group.get(),
            quorum: Bytes::copy_from_slice(&self.quorum.get().to_be_bytes()),
            node: self.node.get(),
            incarnation: self.incarnation.get(),
            target: target.get(),
            target_incarnation: of_target.map_or(0, Incarnation::get),
        }
    }

    /// Checks a call to this node and returns its group. `known` returns the membership of the caller.
    pub(crate) fn admit(
        &self,
        caller: Option<&wire::RaftCaller>,
        known: impl FnOnce(NodeId) -> CallerStatus,
    ) -> Result<GroupId, Rejection> {
        let caller = caller.ok_or(Rejection::NoCaller)?;
        if caller.quorum[..] != self.quorum.get().to_be_bytes()[..] {
            return Err(Rejection::OtherQuorum { quorum: self.quorum });
        }
        let (node, target) = (NodeId::new(caller.node), NodeId::new(caller.target));
        if target != self.node {
            return Err(Rejection::OtherNode {
                target,
                here: self.node,
            });
        }
        let target_incarnation = Incarnation::new(caller.target_incarnation);
        if target_incarnation.is_some_and(|incarnation| incarnation != self.incarnation) {
            return Err(Rejection::StaleTarget { here: self.node });
        }
        match known(node) {
            CallerStatus::Member(incarnation) if Incarnation::new(caller.incarnation) == Some(incarnation) => {}
            CallerStatus::Member(_) => return Err(Rejection::OtherIncarnation { node }),
            // It knows the incarnation of this folder, as members do, and its certificate belongs to a log node.
            CallerStatus::NewerId if target_incarnation.is_some() => {}
            CallerStatus::NewerId | CallerStatus::Removed => return Err(Rejection::NotAMember { node }),
        }
        Ok(GroupId::new(caller.group))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn incarnation(number: u64) -> Incarnation {
        Incarnation::new(number).unwrap()
    }

    fn node(number: u64, incarnation: Incarnation) -> Caller {
        Caller {
            quorum: QuorumId::new(7),
            node: NodeId::new(number),
            incarnation,
        }
    }

    /// Result of a call from `caller` to node 1 with this target incarnation.
    fn judged(
        caller: &Caller,
        target_incarnation: Option<Incarnation>,
        known: CallerStatus,
    ) -> Result<GroupId, Rejection> {
        let here = node(1, incarnation(11));
        let call = caller.to(GroupId::new(3), here.node, target_incarnation);
        here.admit(Some(&call), |_| known)
    }

    #[test]
    fn a_member_is_admitted_only_with_the_incarnation_that_the_group_knows() {
        let known = CallerStatus::Member(incarnation(22));
        for target_incarnation in [None, Some(incarnation(11))] {
            assert_eq!(
                judged(&node(2, incarnation(22)), target_incarnation, known),
                Ok(GroupId::new(3))
            );
        }
        let wiped = judged(&node(2, incarnation(23)), None, known);
        assert_eq!(wiped, Err(Rejection::OtherIncarnation { node: NodeId::new(2) }));
    }

    #[test]
    fn a_node_that_lost_its_disk_rejects_calls_for_its_earlier_incarnation() {
        for known in [CallerStatus::Member(incarnation(22)), CallerStatus::NewerId] {
            let for_earlier_incarnation = judged(&node(2, incarnation(22)), Some(incarnation(10)), known);
            assert_eq!(
                for_earlier_incarnation,
                Err(Rejection::StaleTarget { here: NodeId::new(1) })
            );
        }
    }

    #[test]
    fn an_unknown_caller_is_admitted_only_with_a_newer_id_and_the_right_target() {
        let refused = Err(Rejection::NotAMember { node: NodeId::new(4) });
        let caller = node(4, incarnation(44));
        assert_eq!(
            judged(&caller, Some(incarnation(11)), CallerStatus::NewerId),
            Ok(GroupId::new(3))
        );
        assert_eq!(judged(&caller, None, CallerStatus::NewerId), refused);
        assert_eq!(judged(&caller, Some(incarnation(11)), CallerStatus::Removed), refused);
    }
}

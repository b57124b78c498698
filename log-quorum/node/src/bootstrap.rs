//! Bootstrap of a new quorum, and the check that keeps an empty folder from voting in an existing one.
//! A node takes part only if its folder took part before, or if it saw new folders on all members while the bootstrap
//! was valid. A voter whose disk was wiped and that starts again with the same bootstrap file finds that the quorum has
//! begun, and never takes part again.
//! The operator starts all members once for the bootstrap, and replaces lost voters. `joining` handles new folders in a
//! quorum that has begun.
//!
//! ```text
//!   FRESH ── all members answer, none is BEGUN ──▶ READY ── the group has entries ──▶ BEGUN
//!     │                                                  └─ the first member, once all are READY, initializes
//!     ├── a member is BEGUN: this folder is new in an existing quorum. It never takes part.
//!     └── none is BEGUN, but the bootstrap has expired: its quorum may have replaced all members. It never takes part.
//! ```
//!
//! **Safety.** Only the first member initializes the groups, once all members are READY, and is BEGUN from then on. A
//! FRESH folder that finds a BEGUN member does not take part. A folder that was wiped after its first vote finds one:
//! the leader that it voted for, or a member that holds what was committed with that vote. If no member holds an entry,
//! nothing was ever acknowledged.
//!
//! This holds while the first members are still members. After they were replaced and started again on empty folders,
//! all folders named by the bootstrap may be new. Then any node that still has this node as a voter calls it, which
//! shows that the quorum has begun. No such call arrives if all first members were replaced, or while the network is
//! down. Therefore a bootstrap also expires: after a while it cannot begin a quorum. Before it expires, and on a node
//! whose clock is behind by more than its lifetime, the calls are the only protection. A node whose clock is ahead
//! refuses to begin a new quorum and reports it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tenure_log_storage::QuorumId;
use tenure_types::{Incarnation, LeaseLength, NodeId, WallTime};
use tenure_wire::log_v1::{self as wire, RaftStage};
use tokio::sync::watch;
use tonic::transport::Channel;

use crate::generated::raft_client::RaftClient;
use crate::transport::{REQUEST_TIMEOUT, Transport};

/// Interval between requests to a member.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Bootstrap of a new quorum. All first members get the same one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bootstrap {
    /// Random id of the quorum.
    pub quorum: QuorumId,
    /// Number of log groups. Cannot be changed later.
    pub groups: u32,
    /// Longest lease that a fence may request (L_max). Cannot be changed later.
    pub lease_max: LeaseLength,
    /// Expiry, by the wall clock of each member. Afterwards the bootstrap cannot begin a quorum. A quorum that has
    /// begun no longer needs it.
    pub good_until: WallTime,
    /// First voters.
    pub members: Vec<Member>,
}

/// A first voter of a new quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Name of the node.
    pub node: NodeId,
    /// Address of its gRPC port, as `host:port`.
    pub address: String,
    /// Incarnation of its data folder, drawn at random for this bootstrap.
    pub incarnation: Incarnation,
}

impl Bootstrap {
    /// Returns the member with this name.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.node == node)
    }

    /// Returns the member that initializes the groups.
    pub fn first(&self) -> Option<&Member> {
        self.members.iter().min_by_key(|member| member.node)
    }

    /// Fails if the bootstrap has expired.
    pub(crate) fn check_age(&self, now: WallTime) -> Result<(), JoinRefused> {
        if now < self.good_until {
            Ok(())
        } else {
            Err(JoinRefused::TooLate)
        }
    }
}

/// Progress of a node in the bootstrap. Clones share it.
#[derive(Clone)]
pub(crate) struct Bootstrapping(Arc<Inner>);

struct Inner {
    stage: Mutex<RaftStage>,
    incarnations: BTreeMap<NodeId, Incarnation>,
    /// Last node that called this one as a voter while it did not take part.
    caller: watch::Sender<Option<NodeId>>,
}

/// Reason for which a node with an empty folder does not take part.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JoinRefused {
    /// The quorum has begun without this folder.
    #[error("the quorum has begun ({member} has entries of it), but the data folder of this node is new")]
    Begun {
        /// Node that has entries of the quorum.
        member: NodeId,
    },
    /// No member reports that the quorum has begun, but the bootstrap has expired.
    #[error("all members have new data folders, but the bootstrap file has expired by the clock of this machine")]
    TooLate,
    /// A member has another identity than in the bootstrap.
    #[error("{member} at {address} has another data folder than the one in the bootstrap file")]
    OtherIncarnation {
        /// Node that answered.
        member: NodeId,
        /// Address of the request.
        address: String,
    },
}

impl Bootstrapping {
    /// Starts at `stage`. `bootstrap` provides the incarnations of the first members.
    pub(crate) fn new(stage: RaftStage, bootstrap: Option<&Bootstrap>) -> Self {
        let members = bootstrap
            .map(|bootstrap| bootstrap.members.as_slice())
            .unwrap_or_default();
        let incarnations = members.iter().map(|member| (member.node, member.incarnation)).collect();
        Self(Arc::new(Inner {
            stage: Mutex::new(stage),
            incarnations,
            caller: watch::Sender::new(None),
        }))
    }

    /// Returns the current stage.
    pub(crate) fn stage(&self) -> RaftStage {
        *self.0.stage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the node answers other voters.
    pub(crate) fn takes_part(&self) -> bool {
        match self.stage() {
            RaftStage::Ready | RaftStage::Begun => true,
            RaftStage::Fresh | RaftStage::Unspecified => false,
        }
    }

    /// Records that a member of the quorum called this node as a voter.
    pub(crate) fn was_called_by(&self, member: NodeId) {
        self.0.caller.send_replace(Some(member));
    }

    /// Waits for such a call and returns the caller.
    pub(crate) async fn called(&self) -> NodeId {
        let mut caller = self.0.caller.subscribe();
        match caller.wait_for(Option::is_some).await.map(|caller| *caller) {
            Ok(Some(member)) => member,
            // Unreachable: the sender lives as long as `self`.
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    /// Returns the incarnation of a member according to the bootstrap.
    pub(crate) fn incarnation_of(&self, node: NodeId) -> Option<Incarnation> {
        self.0.incarnations.get(&node).copied()
    }

    /// Moves on to `stage`.
    pub(crate) fn reach(&self, stage: RaftStage) {
        *self.0.stage.lock().unwrap_or_else(PoisonError::into_inner) = stage;
    }
}

/// Asks all other members repeatedly until each has reached `wanted`.
pub(crate) async fn wait_for_all(
    bootstrap: &Bootstrap,
    here: NodeId,
    transport: &Transport,
    wanted: RaftStage,
) -> Result<(), JoinRefused> {
    // Concurrently: a member that is down must not hide that another one has begun.
    let others = bootstrap.members.iter().filter(|member| member.node != here);
    let waits = others.map(|member| wait_for(bootstrap.quorum, member, transport, wanted));
    futures::future::try_join_all(waits).await?;
    Ok(())
}

async fn wait_for(
    quorum: QuorumId,
    member: &Member,
    transport: &Transport,
    wanted: RaftStage,
) -> Result<(), JoinRefused> {
    let client = transport
        .channel(member.node, &member.address)
        .ok()
        .map(RaftClient::new);
    loop {
        let asking = async { hello(quorum, client.clone()?).await };
        match asking.await {
            Some(hello) => {
                if judge(member, &hello, wanted)? {
                    return Ok(());
                }
            }
            None => tracing::debug!(member = %member.node, "a member does not answer yet"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Whether a member has reached `wanted`.
fn judge(member: &Member, hello: &wire::RaftHelloResponse, wanted: RaftStage) -> Result<bool, JoinRefused> {
    if hello.node != member.node.get() || Incarnation::new(hello.incarnation) != Some(member.incarnation) {
        return Err(JoinRefused::OtherIncarnation {
            member: NodeId::new(hello.node),
            address: member.address.clone(),
        });
    }
    match hello.stage() {
        RaftStage::Begun => Err(JoinRefused::Begun { member: member.node }),
        stage @ (RaftStage::Fresh | RaftStage::Ready | RaftStage::Unspecified) => Ok(stage >= wanted),
    }
}

/// Asks a node of this quorum for its identity and stage. Returns `None` if no node with the right certificate answers.
pub(crate) async fn hello(quorum: QuorumId, mut client: RaftClient<Channel>) -> Option<wire::RaftHelloResponse> {
    let request = wire::RaftHelloRequest {
        quorum: Bytes::copy_from_slice(&quorum.get().to_be_bytes()),
    };
    let answered = tokio::time::timeout(REQUEST_TIMEOUT, client.hello(request))
        .await
        .ok()?;
    Some(answered.ok()?.into_inner())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn member() -> Member {
        Member {
            node: NodeId::new(2),
            address: "127.0.0.1:1".to_owned(),
            incarnation: Incarnation::new(22).unwrap(),
        }
    }

    fn hello(stage: RaftStage) -> wire::RaftHelloResponse {
        wire::RaftHelloResponse {
            quorum: Bytes::new(),
            node: 2,
            incarnation: 22,
            stage: stage.into(),
            format: 0,
        }
    }

    #[test]
    fn a_new_folder_stays_out_of_a_quorum_that_has_begun() {
        for wanted in [RaftStage::Fresh, RaftStage::Ready] {
            let begun = judge(&member(), &hello(RaftStage::Begun), wanted);
            assert_eq!(begun, Err(JoinRefused::Begun { member: NodeId::new(2) }));
        }
    }

    #[test]
    fn a_bootstrap_begins_a_quorum_while_it_is_new_and_never_again() {
        let bootstrap = Bootstrap {
            quorum: QuorumId::new(7),
            groups: 1,
            lease_max: LeaseLength::from_millis(1000).unwrap(),
            good_until: WallTime::from_unix_millis(600_000),
            members: vec![member()],
        };
        let judged = |now_millis| bootstrap.check_age(WallTime::from_unix_millis(now_millis));
        assert_eq!(judged(599_999), Ok(()));
        assert_eq!(judged(600_000), Err(JoinRefused::TooLate));
    }

    #[tokio::test]
    async fn a_new_folder_is_notified_when_it_is_called_as_a_voter() {
        let bootstrapping = Bootstrapping::new(RaftStage::Fresh, None);
        assert!(bootstrapping.called().now_or_never().is_none());
        bootstrapping.was_called_by(NodeId::new(4));
        assert_eq!(bootstrapping.called().await, NodeId::new(4));
    }

    #[test]
    fn a_member_with_another_folder_is_an_error() {
        let other = wire::RaftHelloResponse {
            incarnation: 23,
            ..hello(RaftStage::Fresh)
        };
        assert!(matches!(
            judge(&member(), &other, RaftStage::Fresh),
            Err(JoinRefused::OtherIncarnation { .. })
        ));
    }

    #[test]
    fn a_member_counts_once_it_has_reached_the_wanted_stage() {
        let far_enough = |stage, wanted| judge(&member(), &hello(stage), wanted).unwrap();
        assert!(far_enough(RaftStage::Fresh, RaftStage::Fresh));
        assert!(far_enough(RaftStage::Ready, RaftStage::Fresh));
        assert!(!far_enough(RaftStage::Fresh, RaftStage::Ready));
        assert!(far_enough(RaftStage::Ready, RaftStage::Ready));
    }
}

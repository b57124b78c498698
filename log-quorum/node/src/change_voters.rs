//! Membership changes of a quorum, as requested by an operator's command.
//! New voters receive the whole log of every group before any voter changes. Each step is retried until it is done, and
//! is idempotent: an interrupted change continues when the same command runs again. The leader of each group decides
//! whether a step is allowed (`group/voters`). Needs no control plane.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use tenure_log_storage::QuorumId;
use tenure_types::{GroupId, LeaseLength, NodeId};
use tenure_wire::log_v1::{self as wire, change_voters_response::Outcome};
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::client::{LeaderSearch, NodeAddress, NodeEntry};
use crate::generated::voters_client::VotersClient;
use crate::transport::Transport;

/// Timeout of one step on a node. Longer than all timeouts within the step.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout of a request for the members.
const SHOW_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between requests.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Time without progress after which the change fails. Long, because a new voter reports no progress until it has
/// received a whole group snapshot.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(600);

/// Client for membership changes. Authenticates as a log node.
#[derive(Debug, Clone)]
pub struct ChangeVoters {
    /// Connections with the certificate of a log node.
    pub transport: Transport,
    /// Log node of that certificate. It need not be running or a member.
    pub caller: NodeId,
    /// Addresses of log nodes to ask. One reachable node is enough.
    pub ways_in: Vec<NodeAddress>,
}

/// Members of a quorum, as reported by one of its nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumView {
    /// Id of the quorum.
    pub quorum: QuorumId,
    /// Number of its log groups.
    pub groups: u32,
    /// Longest lease that a fence may request.
    pub lease_max: LeaseLength,
    /// Voters, and nodes that are about to become voters.
    pub members: Vec<NodeAddress>,
    /// Members that are voters of at least one group.
    pub voters: BTreeSet<NodeId>,
    /// Highest id that a member ever had. A new node needs a higher one.
    pub newest_member: NodeId,
}

/// Progress of a membership change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// A new node is still receiving the log of a group.
    CatchesUp {
        /// The group.
        group: GroupId,
        /// New node.
        node: NodeId,
        /// Number of entries that it lacks.
        missing_entries: u64,
    },
    /// All new nodes have received the log of every group.
    Prepared,
    /// The voters of a group were changed.
    Changed {
        /// The group.
        group: GroupId,
    },
}

/// Error of a membership change. Some groups may already have the new voters.
#[derive(Debug, thiserror::Error)]
pub enum ChangeVotersError {
    /// No log node answered.
    #[error("no log node reports the members of the quorum; last error: {}", .0.message())]
    NoAnswer(#[source] Box<Status>),
    /// The response of a node is invalid.
    #[error("{node} sent an invalid description of its quorum")]
    Nonsense {
        /// Node that answered.
        node: NodeId,
    },
    /// The leader of a group refused the change.
    #[error("{why}")]
    Refused {
        /// The group.
        group: GroupId,
        /// Reason given by the leader.
        why: String,
    },
    /// No progress for a long time.
    #[error("no progress in {group} for {} s; last response: {last}", PROGRESS_TIMEOUT.as_secs())]
    Stuck {
        /// The group.
        group: GroupId,
        /// Last response about the group.
        last: String,
    },
}

impl ChangeVoters {
    /// Asks for the members of the quorum.
    pub async fn view(&self) -> Result<QuorumView, ChangeVotersError> {
        let mut last = Status::unavailable("no address is known");
        for way_in in &self.ways_in {
            match self.show(way_in).await {
                // The node waits to be added and knows no members.
                Ok(response) if response.groups.iter().all(|group| group.members.is_empty()) => {
                    last = Status::unavailable(format!("{} is not a member yet", way_in.id));
                }
                Ok(response) => {
                    return view_from_wire(&response).ok_or(ChangeVotersError::Nonsense { node: way_in.id });
                }
                Err(status) => last = status,
            }
        }
        Err(ChangeVotersError::NoAnswer(Box::new(last)))
    }

    /// Adds the voters `add` to every group and removes the voters `remove`. Returns the new voters.
    pub async fn change(
        &self,
        add: &[NodeAddress],
        remove: &[NodeId],
        mut report: impl FnMut(Stage),
    ) -> Result<Vec<NodeId>, ChangeVotersError> {
        // 1. Ask for the members. 2. In every group, send the log to the new nodes, and refuse an impossible change. 3.
        //    In every group, change the voters.
        // After an interruption before 3 the new nodes are learners without a vote. After one during 3 some groups have
        // the new voters and some the old.
        let view = self.view().await?;
        let mut nodes = view.members.clone();
        let mut voters = Vec::new();
        for only_prepare in [true, false] {
            for group in (0..view.groups).map(GroupId::new) {
                let wanted = wire::ChangeVotersRequest {
                    caller: self.caller.get(),
                    quorum: Bytes::copy_from_slice(&view.quorum.get().to_be_bytes()),
                    group: group.get(),
                    add: add.iter().map(member_to_wire).collect(),
                    remove: remove.iter().copied().map(NodeId::get).collect(),
                    only_prepare,
                };
                voters = self.run_step(group, &mut nodes, &wanted, &mut report).await?;
                if !only_prepare {
                    report(Stage::Changed { group });
                }
            }
            if only_prepare && !add.is_empty() {
                report(Stage::Prepared);
            }
        }
        Ok(voters)
    }

    /// Requests one step in one group until it is done. Adds leaders to `nodes` that are not in the list yet.
    async fn run_step(
        &self,
        group: GroupId,
        nodes: &mut Vec<NodeAddress>,
        wanted: &wire::ChangeVotersRequest,
        report: &mut impl FnMut(Stage),
    ) -> Result<Vec<NodeId>, ChangeVotersError> {
        let (mut progress_at, mut fewest_missing) = (Instant::now(), u64::MAX);
        // Hints alone could lead in a circle: a node that was removed from the group names its last leader for ever.
        let mut search = LeaderSearch::new(entries(nodes), 0);
        loop {
            let node = nodes[search.at()].clone();
            let last = match self.ask(&node, wanted.clone()).await {
                Ok(Some(Outcome::Done(done))) => return Ok(done.voters.into_iter().map(NodeId::new).collect()),
                Ok(Some(Outcome::CatchesUp(behind))) => {
                    let (node, missing_entries) = (NodeId::new(behind.node), behind.missing_entries);
                    report(Stage::CatchesUp {
                        group,
                        node,
                        missing_entries,
                    });
                    if missing_entries < fewest_missing {
                        (fewest_missing, progress_at) = (missing_entries, Instant::now());
                    }
                    format!("{node} lacks {missing_entries} entries")
                }
                Ok(Some(Outcome::LedElsewhere(led))) => {
                    let hint = led.leader.map(|leader| add_leader(nodes, leader));
                    search.update_nodes(entries(nodes));
                    search.refused(hint);
                    format!("{} is not its leader", node.id)
                }
                Ok(None) => return Err(ChangeVotersError::Nonsense { node: node.id }),
                Err(status) if is_final(&status) => {
                    let why = status.message().to_owned();
                    return Err(ChangeVotersError::Refused { group, why });
                }
                Err(status) => {
                    search.failed();
                    format!("{}: {}", node.id, status.message())
                }
            };
            if progress_at.elapsed() > PROGRESS_TIMEOUT {
                return Err(ChangeVotersError::Stuck { group, last });
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn show(&self, node: &NodeAddress) -> Result<wire::ShowVotersResponse, Status> {
        let mut client = self.client(node)?;
        let response = tokio::time::timeout(SHOW_TIMEOUT, client.show(wire::ShowVotersRequest {})).await;
        let response = response.map_err(|_| Status::deadline_exceeded(format!("no response from {}", node.id)))?;
        Ok(response?.into_inner())
    }

    async fn ask(&self, node: &NodeAddress, wanted: wire::ChangeVotersRequest) -> Result<Option<Outcome>, Status> {
        let mut client = self.client(node)?;
        let response = tokio::time::timeout(STEP_TIMEOUT, client.change(wanted)).await;
        let response = response.map_err(|_| Status::deadline_exceeded("no response"))?;
        Ok(response?.into_inner().outcome)
    }

    fn client(&self, node: &NodeAddress) -> Result<VotersClient<tonic::transport::Channel>, Status> {
        let channel = self.transport.channel(node.id, &node.address);
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(VotersClient::new(channel))
    }
}

/// Adds a leader to the list if it joined after the list was made. Returns its id.
fn add_leader(nodes: &mut Vec<NodeAddress>, leader: wire::LogMember) -> NodeId {
    let (id, address) = (NodeId::new(leader.node), leader.address);
    if nodes.iter().all(|node| node.id != id) {
        nodes.push(NodeAddress { id, address });
    }
    id
}

fn entries(nodes: &[NodeAddress]) -> Vec<NodeEntry> {
    let entry = |node: &NodeAddress| NodeEntry {
        id: node.id,
        is_removed: false,
    };
    nodes.iter().map(entry).collect()
}

/// Whether a retry cannot succeed.
fn is_final(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::FailedPrecondition | Code::InvalidArgument | Code::PermissionDenied | Code::NotFound
    )
}

fn member_to_wire(node: &NodeAddress) -> wire::LogMember {
    wire::LogMember {
        node: node.id.get(),
        address: node.address.clone(),
    }
}

fn view_from_wire(response: &wire::ShowVotersResponse) -> Option<QuorumView> {
    let mut members: Vec<NodeAddress> = Vec::new();
    for member in response.groups.iter().flat_map(|group| &group.members) {
        if members.iter().all(|known| known.id.get() != member.node) {
            members.push(NodeAddress {
                id: NodeId::new(member.node),
                address: member.address.clone(),
            });
        }
    }
    Some(QuorumView {
        quorum: QuorumId::new(u128::from_be_bytes(response.quorum[..].try_into().ok()?)),
        groups: u32::try_from(response.groups.len()).ok()?,
        lease_max: LeaseLength::from_millis(response.lease_max_millis)?,
        members,
        voters: BTreeSet::from_iter(
            response
                .groups
                .iter()
                .flat_map(|group| &group.voters)
                .copied()
                .map(NodeId::new),
        ),
        newest_member: NodeId::new(response.groups.iter().map(|group| group.newest_member).max()?),
    })
}

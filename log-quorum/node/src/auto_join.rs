//! A log node that finds its place in the quorum without an operator, for containers.
//! Guarantees that nodes become voters in the order of their numbers. A node that has lost its volume has also lost its key, so it gets a
//! higher number, and never votes as the old one. All else is what [`ChangeVoters`] does, and the leader refuses what is not safe.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use std::{future, io};

use futures::future::join_all;
use tenure_identity::Credentials;
use tenure_types::{Address, NodeId, NodeRole};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::change_voters::{ChangeVoters, ChangeVotersError, QuorumView};
use crate::client::NodeAddress;
use crate::readiness::Readiness;
use crate::transport::Transport;

/// Interval between attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Timeout for finding out whether a peer runs.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);

/// Node that joins by itself.
pub struct AutoJoin {
    /// Number that the control plane has given it.
    pub node: NodeId,
    /// Address at which the others reach it.
    pub address: Address,
    /// Its credentials, whose grant has the addresses of the others.
    pub credentials: Credentials,
    /// Connections to the others.
    pub transport: Transport,
}

/// Next step of a node that is not a voter.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Wait for a node with a lower number, which could not be added after this one.
    WaitFor(NodeId),
    /// Remove a node that was at this address, and was lost before it became a voter.
    RemoveLearner(NodeId),
    /// Become a voter, in place of those that were at this address.
    Replace(Vec<NodeId>),
}

/// Reason why a node is no voter yet.
#[derive(Debug, thiserror::Error)]
enum NotYet {
    #[error(
        "{0} has joined earlier, and must become a voter first. If it is gone: tenure certificate revoke {0}",
        NodeRole::Log.node(*.node)
    )]
    Earlier { node: NodeId },
    #[error(transparent)]
    Change(#[from] ChangeVotersError),
}

impl AutoJoin {
    /// Node that begins the quorum.
    pub const FIRST: NodeId = NodeId::new(1);

    /// Returns one of `peers` at which a log node runs. Nodes that wait for a new quorum have no port yet.
    pub async fn running_peer<'p>(&self, peers: &'p [Address]) -> Option<&'p Address> {
        let runs = async |peer: &Address| {
            let connecting = async {
                let socket = TcpStream::connect(peer.to_string()).await?;
                let first = NodeRole::Log.node(Self::FIRST).into();
                self.credentials.connect(first, None, socket).await
            };
            // Its certificate has another number. A proxy without a server behind it closes the connection instead.
            match timeout(PEER_TIMEOUT, Box::pin(connecting)).await {
                Ok(Err(error)) => error.kind() == io::ErrorKind::InvalidData,
                connected => connected.is_ok(),
            }
        };
        let running = join_all(peers.iter().map(runs)).await;
        peers.iter().zip(running).find_map(|(peer, runs)| runs.then_some(peer))
    }

    /// Waits until another node describes the quorum.
    pub async fn find_quorum(&self) -> QuorumView {
        let mut waiting = Waiting::default();
        loop {
            match self.voters().view().await {
                Ok(view) => return view,
                Err(error) => waiting.pause(error.into()).await,
            }
        }
    }

    /// Makes a node that serves a voter, unless it is one. Never returns.
    pub async fn become_voter(&self, readiness: &Readiness) -> Infallible {
        let mut waiting = Waiting::default();
        while self.node != Self::FIRST && !readiness.is_voter() {
            match self.take_step().await {
                Ok(()) => sleep(RETRY_PAUSE).await,
                Err(error) => waiting.pause(error).await,
            }
        }
        future::pending().await
    }

    async fn take_step(&self) -> Result<(), NotYet> {
        let voters = self.voters();
        let (id, address, view) = (self.node, self.address.to_string(), voters.view().await?);
        match next_step(id, &address, &view, &self.credentials.grant().log_addresses) {
            Step::WaitFor(node) => Err(NotYet::Earlier { node }),
            Step::RemoveLearner(lost) => Ok(voters.change(&[], &[lost], drop).await.map(drop)?),
            Step::Replace(lost) => {
                let now = voters.change(&[NodeAddress { id, address }], &lost, drop).await?;
                info!(
                    voters = now.len(),
                    replaced = lost.first().map(|lost| display(NodeRole::Log.node(*lost))),
                    "became a voter"
                );
                Ok(())
            }
        }
    }

    /// Returns a client that asks the other nodes that have announced an address, the newest first.
    fn voters(&self) -> ChangeVoters {
        let grant = self.credentials.grant();
        let others = grant
            .log_addresses
            .iter()
            .rev()
            .filter(|(other, _)| **other != self.node);
        ChangeVoters {
            transport: self.transport.clone(),
            caller: self.node,
            ways_in: Vec::from_iter(others.map(|(id, address)| NodeAddress {
                id: *id,
                address: address.to_string(),
            })),
        }
    }
}

fn next_step(node: NodeId, address: &str, view: &QuorumView, announced: &BTreeMap<NodeId, Address>) -> Step {
    let is_lost = |earlier: NodeId, at| announced.iter().any(|(later, same)| *later > earlier && same == at);
    let is_ahead =
        |(other, at): &(&NodeId, _)| view.newest_member < **other && **other < node && !is_lost(**other, *at);
    if let Some((earlier, _)) = announced.iter().find(is_ahead) {
        return Step::WaitFor(*earlier);
    }
    let here = view
        .members
        .iter()
        .filter(|member| member.id < node && member.address == address);
    let (voters, learners): (Vec<_>, Vec<_>) = here.map(|member| member.id).partition(|id| view.voters.contains(id));
    learners
        .first()
        .map_or(Step::Replace(voters), |lost| Step::RemoveLearner(*lost))
}

/// Reason of the last failure, so that it is logged once.
#[derive(Default)]
struct Waiting(String);

impl Waiting {
    async fn pause(&mut self, error: NotYet) {
        let reason = error.to_string();
        if reason != self.0 {
            warn!(reason, "waiting to become a voter");
        }
        self.0 = reason;
        sleep(RETRY_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use tenure_log_storage::QuorumId;
    use tenure_types::LeaseLength;

    use super::*;

    #[test]
    fn nodes_become_voters_in_the_order_of_their_numbers_and_replace_those_at_their_address() {
        let id = NodeId::new;
        // Node N is on the host that is the Nth letter of the first column. The node that asks is the third column.
        for (hosts, (voters, learners), node, expected) in [
            ("abc", (&[1][..], &[][..]), 2, Step::Replace(vec![])),
            ("abc", (&[1], &[]), 3, Step::WaitFor(id(2))),
            ("abc", (&[1], &[2]), 3, Step::Replace(vec![])),
            ("abca", (&[1, 2, 3], &[]), 4, Step::Replace(vec![id(1)])),
            ("abca", (&[1, 2, 3], &[4]), 4, Step::Replace(vec![id(1)])),
            ("abcaa", (&[1, 2, 3], &[]), 5, Step::Replace(vec![id(1)])),
            ("abcaa", (&[1, 2, 3], &[4]), 5, Step::RemoveLearner(id(4))),
            ("abcb", (&[1], &[]), 3, Step::Replace(vec![])),
        ] {
            let address = |node: u64| format!("{}:1", char::from(hosts.as_bytes()[usize::try_from(node).unwrap() - 1]));
            let members = Vec::from_iter(voters.iter().chain(learners).map(|node| NodeAddress {
                id: id(*node),
                address: address(*node),
            }));
            let view = QuorumView {
                quorum: QuorumId::new(1),
                groups: 1,
                lease_max: LeaseLength::from_millis(1).unwrap(),
                voters: voters.iter().copied().map(id).collect(),
                newest_member: members.last().unwrap().id,
                members,
            };
            let announced = (1..=hosts.len() as u64).map(|node| (id(node), address(node).parse().unwrap()));
            let step = next_step(id(node), &address(node), &view, &announced.collect());
            assert_eq!(step, expected, "log-{node} of {hosts}");
        }
    }
}

//! `auto_join`: a log node that finds its place in the quorum without an operator, for containers.
//! Guarantees that a control plane's database gets only one quorum: the node that it has numbered 1 begins it, at the start at which it got
//! that number. A node that has lost its volume has also lost its key, so it gets a higher number, and never votes as the old one.
//! All else is what `tenure log add` and `tenure log replace` do, and the leader refuses what is not safe.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, future, io};

use anyhow::{Context, anyhow};
use futures::future::join_all;
use tenure_devcluster::{PRIVATE, make_folder, replace};
use tenure_identity::Credentials;
use tenure_log_node::transport::Transport;
use tenure_log_node::{ChangeVoters, Join, NodeAddress, QuorumView, Readiness};
use tenure_types::{Address, NodeId, NodeRole};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::bootstrap_file::{self, random_incarnation};
use super::config::Config;
use super::join_file::Invitation;
use crate::failure::{Failure, OrHint};

/// Node that begins the quorum.
pub(super) const FIRST: NodeId = NodeId::new(1);

/// Empty file of a folder whose node has not yet acted on its number.
const NEW_FILE: &str = "new";

/// Interval between attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Timeout for finding out whether a peer runs.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);

const CHECK_FOLDER: &str = "check that this user may read and write the data_dir, and its disk";

/// Folder and address of a node that has `auto_join`.
pub(super) struct AutoJoin {
    folder: PathBuf,
    address: Address,
    peers: Vec<Address>,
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

impl AutoJoin {
    /// Prepares the folder, if the configuration has `auto_join`. Must be called before the node gets its credentials.
    pub(super) fn of(config: &Config) -> Result<Option<Self>, Failure> {
        let Some(address) = config.address.clone().filter(|_| config.auto_join) else {
            return Ok(None);
        };
        let folder = config.data_dir.clone();
        make_folder(&folder).or_hint(CHECK_FOLDER)?;
        if !config.identity.has_joined()? {
            replace(&folder.join(NEW_FILE), "", PRIVATE).or_hint(CHECK_FOLDER)?;
        }
        Ok(Some(Self {
            folder,
            address,
            peers: config.peers.clone(),
        }))
    }

    /// Fails if the node is about to begin a quorum while a peer runs. Nodes that wait for a new quorum have no port yet.
    pub(super) async fn check_is_alone(&self, node: NodeId, credentials: &Credentials) -> Result<(), Failure> {
        if node != FIRST || !self.folder.join(NEW_FILE).exists() {
            return Ok(());
        }
        let runs = async |peer: &Address| {
            let connecting = async {
                let socket = TcpStream::connect(peer.to_string()).await?;
                credentials
                    .connect(NodeRole::Log.node(FIRST).into(), None, socket)
                    .await
            };
            // Its certificate has another number. A proxy without a server behind it closes the connection instead.
            match timeout(PEER_TIMEOUT, Box::pin(connecting)).await {
                Ok(Err(error)) => error.kind() == io::ErrorKind::InvalidData,
                connected => connected.is_ok(),
            }
        };
        let running = join_all(self.peers.iter().map(runs)).await;
        let Some((peer, _)) = self.peers.iter().zip(running).find(|(_, runs)| *runs) else {
            return Ok(());
        };
        Err(Failure::new(
            anyhow!("the control plane takes this node for the first one, but a log node runs at {peer}"),
            "bring back the database of the control plane, and then empty this data_dir. For a new platform, empty those of all nodes",
        ))
    }

    /// Returns the path of the bootstrap file, which only the first node has. Writes it if that node is new.
    pub(super) fn bootstrap_file(&self, node: NodeId) -> Result<Option<PathBuf>, Failure> {
        let (path, new) = (self.folder.join("bootstrap.toml"), self.folder.join(NEW_FILE));
        // 1. Write the bootstrap file. 2. Remove the marker. 3. Start the node. After a crash before 2, nothing has used the file.
        if new.exists() {
            let remove = |path: &PathBuf| match fs::remove_file(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                Ok(()) | Err(_) => fs::File::open(&self.folder)?.sync_all(),
            };
            let could_not = || format!("could not change {}", self.folder.display());
            if node == FIRST {
                remove(&path).with_context(could_not).or_hint(CHECK_FOLDER)?;
                bootstrap_file::write_of_one(&path, self.address.to_string())?;
            }
            remove(&new).with_context(could_not).or_hint(CHECK_FOLDER)?;
        }
        Ok((node == FIRST).then_some(path))
    }

    /// Waits until another node describes the quorum.
    pub(super) async fn find_quorum(&self, node: NodeId, credentials: &Credentials, transport: &Transport) -> Join {
        let mut waiting = Waiting::default();
        loop {
            match voters(node, credentials, transport).view().await {
                Ok(view) => return Invitation::from(&view).into_join(random_incarnation(&mut rand::rng())),
                Err(error) => waiting.pause(error.into()).await,
            }
        }
    }

    /// Makes a node that serves a voter, unless it is one.
    pub(super) async fn become_voter(
        &self,
        node: NodeId,
        credentials: &Credentials,
        transport: &Transport,
        readiness: &Readiness,
    ) -> Infallible {
        let mut waiting = Waiting::default();
        while node != FIRST && !readiness.is_voter() {
            match self.take_step(&voters(node, credentials, transport), credentials).await {
                Ok(()) => sleep(RETRY_PAUSE).await,
                Err(error) => waiting.pause(error).await,
            }
        }
        future::pending().await
    }

    async fn take_step(&self, voters: &ChangeVoters, credentials: &Credentials) -> anyhow::Result<()> {
        let (id, address, view) = (voters.caller, self.address.to_string(), voters.view().await?);
        match next_step(id, &address, &view, &credentials.grant().log_addresses) {
            Step::WaitFor(earlier) => Err(anyhow!(
                "{0} has joined earlier, and must become a voter first. If it is gone: tenure certificate revoke {0}",
                NodeRole::Log.node(earlier)
            )),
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

/// Returns a client that asks the other nodes that have announced an address, the newest first.
fn voters(node: NodeId, credentials: &Credentials, transport: &Transport) -> ChangeVoters {
    let grant = credentials.grant();
    let others = grant.log_addresses.iter().rev().filter(|(other, _)| **other != node);
    ChangeVoters {
        transport: transport.clone(),
        caller: node,
        ways_in: Vec::from_iter(others.map(|(id, address)| NodeAddress {
            id: *id,
            address: address.to_string(),
        })),
    }
}

/// Reason of the last failure, so that it is logged once.
#[derive(Default)]
struct Waiting(String);

impl Waiting {
    async fn pause(&mut self, error: anyhow::Error) {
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

    #[test]
    fn only_the_first_node_begins_a_quorum_and_only_when_it_is_new() {
        for (node, is_new, begins) in [(1, true, true), (1, false, false), (2, true, false)] {
            let folder = tempfile::tempdir().unwrap();
            let auto = AutoJoin {
                folder: folder.path().to_owned(),
                address: "a:1".parse().unwrap(),
                peers: Vec::new(),
            };
            if is_new {
                fs::write(folder.path().join(NEW_FILE), "").unwrap();
            }
            let read = || fs::read(auto.bootstrap_file(NodeId::new(node)).unwrap()?).ok();
            let first = read();
            assert_eq!((first.is_some(), read()), (begins, first));
        }
    }
}

//! Voters of the log as machines come and go. The log has three if there are three machines. The log nodes of further machines wait as
//! spares, and so does that of a second one: with two voters, writes would need both machines.

use std::time::Duration;

use tenure_log_node::QuorumView;
use tenure_program::failure::Failure;
use tenure_types::{NodeId, NodeRole};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::setup::credentials;
use super::system::Role;
use crate::log::quorum::{Quorum, QuorumArguments};

/// Number of voters that survive the loss of one.
pub(super) const WANTED: usize = 3;

/// Timeout for connecting with a spare.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Log node with its address.
type Node = (NodeId, String);

/// Opens a connection to the quorum, in the name of this machine's log node.
pub(super) fn quorum() -> Result<Quorum, Failure> {
    QuorumArguments::of(Role::LOG.config()).open()
}

/// Makes spares voters if there are enough of them. Returns the number of voters.
pub(super) fn grow() -> Result<usize, Failure> {
    let quorum = quorum()?;
    let view = quorum.view()?;
    let wanted = wanted(&view, None, spares()?);
    if wanted.len() < WANTED {
        return Ok(view.members.len());
    }
    quorum
        .apply(&wanted, &[], wanted.len() > view.members.len())
        .map(|voters| voters.len())
}

/// Removes a log node from the voters, after a spare has taken its place if there is one. Returns the number of voters.
pub(super) fn remove(node: NodeId) -> Result<usize, Failure> {
    let quorum = quorum()?;
    let view = quorum.view()?;
    if view.members.iter().all(|member| member.id != node) {
        return Ok(view.members.len());
    }
    quorum.apply(&wanted(&view, Some(node), spares()?), &[], false)?;
    quorum.apply(&[], &[node], true).map(|voters| voters.len())
}

/// Returns a function that finds the first log node above a number that has joined, and that answers with its own certificate.
fn spares() -> Result<impl FnMut(NodeId) -> Option<Node>, Failure> {
    let own = credentials(NodeRole::Log)?.1;
    let announced = own.grant().log_addresses.clone();
    let runtime = tenure_program::runtime::start()?;
    Ok(move |after| {
        let answers = |(node, address): &Node| {
            let connecting = async {
                own.connect(
                    NodeRole::Log.node(*node).into(),
                    None,
                    TcpStream::connect(address).await?,
                )
                .await
            };
            runtime.block_on(async { matches!(timeout(CONNECT_TIMEOUT, Box::pin(connecting)).await, Ok(Ok(_))) })
        };
        let later = announced.iter().filter(|(node, _)| **node > after);
        later.map(|(node, address)| (*node, address.to_string())).find(answers)
    })
}

/// Returns the members that stay, and spares up to the wanted number. `spare_after` returns the first one with a higher number: a new
/// voter needs a higher one than all before it.
fn wanted(
    view: &QuorumView,
    leaving: Option<NodeId>,
    mut spare_after: impl FnMut(NodeId) -> Option<Node>,
) -> Vec<Node> {
    let staying = view.members.iter().filter(|member| Some(member.id) != leaving);
    let (mut wanted, mut newest) = (
        Vec::from_iter(staying.map(|member| (member.id, member.address.clone()))),
        view.newest_member,
    );
    while wanted.len() < WANTED
        && let Some(spare) = spare_after(newest)
    {
        newest = spare.0;
        wanted.push(spare);
    }
    wanted
}

#[cfg(test)]
mod tests {
    use tenure_log_node::NodeAddress;
    use tenure_log_storage::QuorumId;
    use tenure_types::LeaseLength;

    use super::*;

    #[test]
    fn the_lowest_spares_fill_up_to_three_voters_and_no_former_one_comes_back() {
        for (members, newest, leaving, running, expected) in [
            (&[1][..], 1, None, &[1, 2][..], &[1, 2][..]),
            (&[1], 1, None, &[1, 2, 3, 4], &[1, 2, 3]),
            (&[1, 2, 3], 3, Some(2), &[1, 2, 3, 5, 6], &[1, 3, 5]),
            (&[1, 2, 3], 3, Some(3), &[1, 2, 3], &[1, 2]),
            (&[1, 2], 3, None, &[1, 2, 3, 4], &[1, 2, 4]),
            (&[1, 2, 3, 4, 5], 5, Some(1), &[6], &[2, 3, 4, 5]),
        ] {
            let member = |id: &u64| NodeAddress {
                id: NodeId::new(*id),
                address: String::new(),
            };
            let view = QuorumView {
                quorum: QuorumId::new(1),
                groups: 1,
                lease_max: LeaseLength::from_millis(1).unwrap(),
                members: members.iter().map(member).collect(),
                voters: members.iter().copied().map(NodeId::new).collect(),
                newest_member: NodeId::new(newest),
            };
            let spare_after = |after: NodeId| {
                running
                    .iter()
                    .find(|id| **id > after.get())
                    .map(|id| (NodeId::new(*id), String::new()))
            };
            let wanted = wanted(&view, leaving.map(NodeId::new), spare_after);
            assert_eq!(Vec::from_iter(wanted.iter().map(|(id, _)| id.get())), expected);
        }
    }
}

//! Background maintenance of the members of a node's groups.
//! Completes a membership change that a crash interrupted, on whichever node leads then. Stops the node once it was
//! removed from every group, so that it does not go on answering as a member. `group/voters` handles requested changes.
//!
//! A removed node is not notified: its leader just stops calling it. So each node asks another member at an interval,
//! and asks all of them before it stands for its first election. Otherwise nodes that were given up as lost and return
//! together could elect a leader among themselves and acknowledge writes that the quorum does not have. Their answer is
//! final: they report committed membership, and ids are never reused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tenure_types::NodeId;
use tenure_wire::log_v1 as wire;
use tonic::transport::Channel;

use crate::generated::voters_client::VotersClient;
use crate::group::Group;
use crate::identity::Caller;
use crate::transport::{REQUEST_TIMEOUT, Transport};
use crate::zones::Announcements;

/// Interval between requests. A removed node may still serve reads for this long.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Maintains the members until this node is removed. Stores the announcements of other nodes in `announcements`. Calls
/// `journal_filled` once the node may vote in all its groups.
pub(crate) async fn until_removed(
    here: Caller,
    groups: Arc<Vec<Group>>,
    transport: Transport,
    announcements: Announcements,
    journal_filled: impl FnOnce(),
) {
    let others = others_of(here.node, &groups);
    let clients = clients_of(&others, &transport);
    let answers = clients.iter().map(|(node, client)| show(*node, client, &announcements));
    let answers = futures::future::join_all(answers).await;
    if answers
        .iter()
        .flatten()
        .any(|response| was_removed_from_all(&here, response, groups.len()))
    {
        return;
    }
    let stand = groups.iter().map(|group| async {
        group.fill_journal().await;
        group.raft().runtime_config().elect(true);
    });
    let stand = async {
        futures::future::join_all(stand).await;
        journal_filled();
        std::future::pending().await
    };
    tokio::select! {
        () = stand => {}
        () = maintain(here, &groups, &transport, &announcements, others, clients) => {}
    }
}

/// Maintains the members at an interval until this node is removed.
async fn maintain(
    here: Caller,
    groups: &[Group],
    transport: &Transport,
    announcements: &Announcements,
    mut others: Vec<(NodeId, String)>,
    mut clients: Vec<(NodeId, VotersClient<Channel>)>,
) {
    let mut round = 0;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        for group in groups.iter().filter(|group| group.is_leader()) {
            group.check_progress();
            group.settle_voters().await;
        }
        // The leader is a member, and applies its own removal.
        if groups.iter().all(|group| is_removed(here.node, group)) {
            return;
        }
        let known = std::mem::replace(&mut others, others_of(here.node, groups));
        if others != known {
            clients = clients_of(&others, transport);
        }
        // One member per round, in rotation: some may be down or out of date.
        if let Some((node, client)) = clients.get(round % clients.len().max(1)) {
            let response = show(*node, client, announcements).await;
            note_health(groups, *node, response.as_ref());
            if response.is_some_and(|response| was_removed_from_all(&here, &response, groups.len())) {
                return;
            }
        }
        round += 1;
    }
}

fn note_health(groups: &[Group], node: NodeId, response: Option<&wire::ShowVotersResponse>) {
    let Some(response) = response else {
        return groups.iter().for_each(|group| group.health().note_silence(node));
    };
    for (group, voters) in groups.iter().zip(&response.groups) {
        group.health().note_answer(node, response.is_disk_full);
        if voters.leader == Some(node.get()) && !group.is_leader() {
            group
                .health()
                .note_behind(voters.behind.iter().copied().map(NodeId::new).collect());
        }
    }
}

/// Returns the other members of all groups with their addresses.
fn others_of(here: NodeId, groups: &[Group]) -> Vec<(NodeId, String)> {
    let others: BTreeMap<_, _> = groups.iter().flat_map(|group| others(here, group)).collect();
    others.into_iter().collect()
}

fn others(here: NodeId, group: &Group) -> Vec<(NodeId, String)> {
    let (members, _) = group.applied_members();
    let members = members
        .nodes()
        .map(|(node, voter)| (NodeId::new(*node), voter.address.clone()));
    members.filter(|(node, _)| *node != here).collect()
}

/// Whether this node was a member and no longer is. A node that is about to join has a higher id than all members.
fn is_removed(here: NodeId, group: &Group) -> bool {
    let (members, newest) = group.applied_members();
    members.get_node(&here.get()).is_none() && here.get() <= newest
}

/// Whether another node reports that this one was removed from all groups.
fn was_removed_from_all(here: &Caller, response: &wire::ShowVotersResponse, groups: usize) -> bool {
    // Another quorum may have begun on the same machines.
    let is_ours = response.quorum[..] == here.quorum.get().to_be_bytes()[..];
    is_ours && response.groups.len() == groups && response.groups.iter().all(|group| was_removed(here.node, group))
}

fn was_removed(here: NodeId, group: &wire::GroupVoters) -> bool {
    let is_member = group.members.iter().any(|member| member.node == here.get());
    !is_member && here.get() <= group.newest_member
}

/// Connects to members. The connections are reused, because each new one costs a TLS handshake.
fn clients_of(members: &[(NodeId, String)], transport: &Transport) -> Vec<(NodeId, VotersClient<Channel>)> {
    let channels = members
        .iter()
        .filter_map(|(node, address)| Some((*node, transport.channel(*node, address).ok()?)));
    channels
        .map(|(node, channel)| (node, VotersClient::new(channel)))
        .collect()
}

/// Asks a node for the voters it knows, and stores its announcement.
async fn show(
    node: NodeId,
    client: &VotersClient<Channel>,
    announcements: &Announcements,
) -> Option<wire::ShowVotersResponse> {
    let mut client = client.clone();
    let answered = tokio::time::timeout(REQUEST_TIMEOUT, client.show(wire::ShowVotersRequest {})).await;
    let response = answered.ok()?.ok()?.into_inner();
    announcements.note(wire::LogAnnouncement {
        node: node.get(),
        zone: response.zone.clone(),
        metrics: response.metrics.clone(),
    });
    Some(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(members: &[u64], newest_member: u64) -> wire::GroupVoters {
        let member = |node: &u64| wire::LogMember {
            node: *node,
            address: String::new(),
        };
        wire::GroupVoters {
            members: members.iter().map(member).collect(),
            newest_member,
            ..wire::GroupVoters::default()
        }
    }

    #[test]
    fn a_removed_member_is_recognized_and_a_joining_node_is_not_taken_for_one() {
        assert!(!was_removed(NodeId::new(1), &response(&[1, 2, 3], 3)));
        assert!(was_removed(NodeId::new(1), &response(&[2, 3, 4], 4)));
        assert!(
            !was_removed(NodeId::new(5), &response(&[2, 3, 4], 4)),
            "it has not joined yet"
        );
        assert!(
            !was_removed(NodeId::new(1), &response(&[], 0)),
            "a node without members proves nothing"
        );
    }
}

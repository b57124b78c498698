//! Status of the log groups, for operators.

use std::time::Duration;

use tenure_log::{Announced, GroupStatus, LogMember, LogStatus};
use tenure_types::{GroupId, NodeId};
use tenure_wire::log_v1 as wire;

/// Decodes the status of all groups and members.
pub(crate) fn log_status_from_wire(response: &wire::StatusResponse) -> LogStatus {
    LogStatus {
        groups: response.groups.iter().map(group_status_from_wire).collect(),
        members: members_from_wire(response),
        newest_member: Some(NodeId::new(response.newest_member)),
    }
}

/// Decodes the members, each with its announcement if there is one.
fn members_from_wire(response: &wire::StatusResponse) -> Vec<LogMember> {
    let member = |member: &wire::LogMember| {
        let mut announcements = response.announcements.iter();
        let announced = announcements.find(|announced| announced.node == member.node);
        LogMember {
            node: NodeId::new(member.node),
            address: member.address.clone(),
            announced: announced.map(|announced| Announced {
                zone: announced.zone.clone(),
                metrics: announced.metrics.parse().ok(),
            }),
        }
    };
    response.members.iter().map(member).collect()
}

/// Decodes the status of a group.
fn group_status_from_wire(status: &wire::GroupStatus) -> GroupStatus {
    let round_trip = |trip: &wire::RoundTrip| (NodeId::new(trip.node), Duration::from_micros(trip.micros));
    GroupStatus {
        group: GroupId::new(status.group),
        leader: status.leader.map(NodeId::new),
        voters: status.voters.iter().copied().map(NodeId::new).collect(),
        committed: status.committed,
        silent: status.silent.iter().copied().map(NodeId::new).collect(),
        full: status.full.iter().copied().map(NodeId::new).collect(),
        behind: status.behind.iter().copied().map(NodeId::new).collect(),
        round_trips: status.round_trips.iter().map(round_trip).collect(),
    }
}

/// Encodes the status of a group.
pub(crate) fn group_status_to_wire(status: &GroupStatus) -> wire::GroupStatus {
    let round_trip = |(node, time): (&NodeId, &Duration)| wire::RoundTrip {
        node: node.get(),
        micros: u64::try_from(time.as_micros()).unwrap_or(u64::MAX),
    };
    wire::GroupStatus {
        group: status.group.get(),
        leader: status.leader.map(NodeId::get),
        voters: status.voters.iter().copied().map(NodeId::get).collect(),
        committed: status.committed,
        silent: status.silent.iter().copied().map(NodeId::get).collect(),
        full: status.full.iter().copied().map(NodeId::get).collect(),
        behind: status.behind.iter().copied().map(NodeId::get).collect(),
        round_trips: status.round_trips.iter().map(round_trip).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_group_survives_a_round_trip() {
        let led = GroupStatus {
            group: GroupId::new(3),
            leader: Some(NodeId::new(2)),
            voters: [1, 2, 3].map(NodeId::new).to_vec(),
            committed: 99,
            silent: vec![NodeId::new(3)],
            full: vec![NodeId::new(2)],
            behind: vec![NodeId::new(1)],
            round_trips: [(NodeId::new(1), Duration::from_micros(300_001))].into(),
        };
        let alone = GroupStatus {
            group: GroupId::new(0),
            leader: None,
            voters: Vec::new(),
            committed: 0,
            silent: Vec::new(),
            full: Vec::new(),
            behind: Vec::new(),
            round_trips: [].into(),
        };
        let groups = vec![led, alone];
        let response = wire::StatusResponse {
            groups: groups.iter().map(group_status_to_wire).collect(),
            newest_member: 4,
            ..wire::StatusResponse::default()
        };
        let (members, newest_member) = (Vec::new(), Some(NodeId::new(4)));
        assert_eq!(
            log_status_from_wire(&response),
            LogStatus {
                groups,
                members,
                newest_member
            }
        );
    }
}

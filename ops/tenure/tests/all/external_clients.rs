//! Rights of external clients at log nodes. Only a voter, which proves its identity by certificate, incarnation and
//! quorum, takes part in elections, and only a log node can change the voters.

use std::time::Duration;

use tenure_devcluster::Authority;
use tenure_identity::Credentials;
use tenure_log::Log;
use tenure_log_node::{ChangeVoters, ChangeVotersError, ClientOptions, QuorumLog};
use tenure_types::{NodeId, NodeRole};
use tenure_wire::log_v1 as wire;
use tonic::Code;

use crate::support::log_client::{node_addresses, transport};
use crate::support::quorum::{Quorum, leader};
use crate::support::wait::until;

/// Asks node 1 for its last vote, as another voter would.
async fn ask_for_a_vote(quorum: &Quorum, credentials: Credentials, caller: wire::RaftCaller) -> Result<(), Code> {
    let address = quorum.nodes.lock().await.address(NodeId::new(1)).unwrap().to_string();
    let channel = transport(credentials).channel(NodeId::new(1), &address).unwrap();
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.unwrap();
    let request = wire::RaftConfirmRequest { caller: Some(caller) };
    let path = tonic::codegen::http::uri::PathAndQuery::from_static("/tenure.log.v1.Raft/Confirm");
    let codec = tonic_prost::ProstCodec::<wire::RaftConfirmRequest, wire::RaftConfirmResponse>::default();
    let answered = client.unary(tonic::Request::new(request), path, codec).await;
    answered.map(|_| ()).map_err(|status| status.code())
}

/// Returns the identity of node 2, as in its bootstrap file, for a call to node 1.
fn as_node_2(quorum: &Quorum) -> wire::RaftCaller {
    let (quorum_id, incarnation) = quorum.bootstrapped(NodeId::new(2));
    wire::RaftCaller {
        group: 0,
        quorum: quorum_id.get().to_be_bytes().to_vec().into(),
        node: 2,
        incarnation: incarnation.get(),
        target: 1,
        target_incarnation: quorum.bootstrapped(NodeId::new(1)).1.get(),
    }
}

#[tokio::test]
async fn nobody_else_can_use_the_identity_of_a_voter() {
    let quorum = Quorum::start(|_| {}).await;
    leader(quorum.client().as_ref(), |_| true).await;
    let caller = as_node_2(&quorum);
    let (node_2, node_3, data_node) = {
        let nodes = quorum.nodes.lock().await;
        let authority = nodes.authority();
        (
            authority.issue(NodeRole::Log.node(NodeId::new(2))).unwrap(),
            authority.issue(NodeRole::Log.node(NodeId::new(3))).unwrap(),
            authority.data_node(NodeId::new(2)).unwrap(),
        )
    };
    assert_eq!(ask_for_a_vote(&quorum, node_2.clone(), caller.clone()).await, Ok(()));
    for other in [node_3, data_node] {
        let refused = ask_for_a_vote(&quorum, other, caller.clone()).await;
        assert_eq!(refused, Err(Code::PermissionDenied), "with another's certificate");
    }
    let other_incarnation = wire::RaftCaller {
        incarnation: caller.incarnation ^ 1,
        ..caller.clone()
    };
    let other_quorum = wire::RaftCaller {
        quorum: vec![0; 16].into(),
        ..caller.clone()
    };
    let unknown = wire::RaftCaller {
        node: 9,
        ..caller.clone()
    };
    // Addressed to an earlier incarnation of node 1, whose disk was lost.
    let lost_target = wire::RaftCaller {
        target_incarnation: caller.target_incarnation ^ 1,
        ..caller.clone()
    };
    for impostor in [other_incarnation, other_quorum, unknown, lost_target] {
        let refused = ask_for_a_vote(&quorum, node_2.clone(), impostor).await;
        assert_eq!(refused, Err(Code::PermissionDenied));
    }
    let misdirected = wire::RaftCaller { target: 3, ..caller };
    let refused = ask_for_a_vote(&quorum, node_2, misdirected).await;
    assert_eq!(refused, Err(Code::FailedPrecondition));
}

#[tokio::test]
async fn only_a_log_node_can_change_the_voters() {
    let quorum = Quorum::start(|_| {}).await;
    leader(quorum.client().as_ref(), |_| true).await;
    let (data_node, addresses) = {
        let nodes = quorum.nodes.lock().await;
        let data_node = nodes.authority().data_node(NodeId::new(2)).unwrap();
        (data_node, nodes.addresses())
    };
    let change = ChangeVoters {
        transport: transport(data_node),
        caller: NodeId::new(2),
        ways_in: node_addresses(addresses),
    };
    // A data node can read them. Log nodes that have just started don't know them yet.
    let view = until("the members of the quorum", async || change.view().await.ok()).await;
    assert_eq!(view.members.len(), 3);
    let refused = change.change(&[], &[NodeId::new(3)], |_| {}).await.unwrap_err();
    assert!(matches!(refused, ChangeVotersError::Refused { .. }), "{refused}");
}

#[tokio::test]
async fn a_client_with_a_certificate_of_another_authority_is_refused() {
    let quorum = Quorum::start(|_| {}).await;
    let credentials = Authority::new().unwrap().data_node(NodeId::new(101)).unwrap();
    let peers = node_addresses(quorum.nodes.lock().await.addresses());
    let options = ClientOptions {
        call_deadline: Duration::from_secs(1),
        ..ClientOptions::default()
    };
    let runtime = tokio::runtime::Handle::current();
    let log = QuorumLog::new(transport(credentials), peers, options, &runtime).unwrap();
    assert!(log.status().await.is_err());
}

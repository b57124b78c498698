//! Rules for nodes, their leases and their reports.

use tenure_control_model::{Cluster, Expect, NodePolicy, NodeReport, Replaces, Replica, Revision, Write};
use tenure_types::NodeId;

use super::UnderTest;
use super::sample::*;
use crate::StoreError;

/// The lease may have been renewed after the row was read, without a new revision.
pub async fn changing_a_node_keeps_a_newer_lease(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    apply_base(&store).await;
    let mut read = store.world().await.unwrap().nodes[0].clone();
    apply(&store, Write::RenewNode(read.id, at(500))).await;
    read.policy = NodePolicy::Cordoned;
    apply(&store, Write::PutNode(read, Expect::Revision(Revision::FIRST))).await;
    let mut stored = store.world().await.unwrap().nodes[0].clone();
    assert_eq!((stored.policy, stored.seen_at), (NodePolicy::Cordoned, at(500)));
    // A change with a later time renews the lease, as at the beginning of a session.
    stored.seen_at = at(900);
    let revision = stored.revision;
    apply(&store, Write::PutNode(stored, Expect::Revision(revision))).await;
    assert_eq!(store.world().await.unwrap().nodes[0].seen_at, at(900));
}

/// The previous report is removed completely.
pub async fn a_report_replaces_the_previous_one(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    apply_base(&store).await;
    apply(&store, Write::PutReport(report(2))).await;
    let mut changed = report(2);
    changed.replicas.remove(4);
    changed.replicas[0].keys += 1;
    apply(&store, Write::PutReport(changed.clone())).await;
    assert_eq!(store.world().await.unwrap().reports, [changed]);
    let short = NodeReport {
        node: NodeId::new(2),
        at: at(1),
        generation: 0,
        replicas: Default::default(),
        refusals: Vec::new(),
        plugins: Default::default(),
        applied_generation: 0,
        forwarded_clients: 0,
        loads: Vec::new().into(),
        failed_checks: Vec::new().into(),
    };
    apply(&store, Write::PutReport(short.clone())).await;
    assert_eq!(store.world().await.unwrap().reports, [short]);
}

/// Renewals therefore cause no conflicts with other changes of the node. Nodes that do not exist are ignored.
pub async fn renewing_a_lease_keeps_the_revision(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    apply_base(&store).await;
    for node in [1, 7] {
        apply(&store, Write::RenewNode(NodeId::new(node), at(500))).await;
    }
    let [mut first, second] = [node(1), node(2)];
    first.seen_at = at(500);
    let world = store.world().await.unwrap();
    assert_eq!(world.nodes, [first.clone(), second]);
    assert_eq!(world.generation, 1);
    apply(&store, Write::PutNode(first, Expect::Revision(Revision::FIRST))).await;
}

/// A policy concerns its node, so it begins a generation.
pub async fn a_move_and_a_policy_are_stored(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster = apply_cluster(&store).await;
    let (before, node) = (store.world().await.unwrap(), NodeId::new(2));
    let drain = single(Write::PutNodePolicy(node, NodePolicy::Drained, Revision::FIRST));
    apply(&store, drain.clone()).await;
    assert_conflict(store.apply(drain).await, "node-2");
    let (replaces, held_memory_bytes) = (Some(Replaces { node, generation: 7 }), Some(1 << 40));
    let new = Replica {
        replaces,
        ..before.replicas[0].clone()
    };
    let held = Cluster {
        held_memory_bytes,
        ..cluster
    };
    apply(&store, single(Write::replica(new)).with(Write::cluster(held))).await;
    let after = store.world().await.unwrap();
    assert_eq!(
        (after.nodes[1].policy, after.generation),
        (NodePolicy::Drained, before.generation + 2)
    );
    assert_eq!(
        (after.replicas[0].replaces, after.clusters[0].held_memory_bytes),
        (replaces, held_memory_bytes)
    );
}

/// A late report is ignored, because the reports of all nodes are written together.
pub async fn a_node_is_deleted_with_its_report_once_nothing_refers_to_it(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster = apply_cluster(&store).await;
    let delete = single(Write::DeleteNode(NodeId::new(2), Revision::FIRST));
    apply(&store, Write::PutReport(report(2))).await;
    assert!(matches!(
        store.apply(delete.clone()).await,
        Err(StoreError::InUse { .. })
    ));
    apply(&store, Write::DeleteCluster(cluster.id, cluster.revision)).await;
    apply(&store, delete).await;
    apply(
        &store,
        single(Write::PutReport(report(2))).with(Write::PutReport(report(1))),
    )
    .await;
    let world = store.world().await.unwrap();
    assert_eq!(world.nodes, [node(1)]);
    assert_eq!(world.reports, [report(1)]);
}

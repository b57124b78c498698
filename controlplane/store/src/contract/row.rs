//! Rules for single rows.

use tenure_control_model::{
    ApiKey, AuditRow, Beginning, Cluster, ClusterState, Event, Expect, FailoverAttempt, FailoverOutcome,
    FailoverReason, NodePolicy, Operation, OperationState, Origin, ReplicaState, Role, Write,
};
use tenure_types::Epoch;

use super::UnderTest;
use super::sample::*;

/// Completing a row changes only its outcome.
pub async fn a_row_is_completed_by_its_id(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let begun = single(Write::PutAudit(audit_row(1))).with(Write::PutFailover(failover(1)));
    apply(&store, begun).await;
    let completed = AuditRow {
        completed_at: Some(at(30)),
        status: Some(409),
        problem: Some("conflict".to_owned()),
        ..audit_row(1)
    };
    let won = FailoverAttempt {
        outcome: FailoverOutcome::Won(Epoch::new(5)),
        ended_at: Some(at(31)),
        ..failover(1)
    };
    let change = single(Write::PutAudit(completed.clone())).with(Write::PutFailover(won.clone()));
    apply(&store, change).await;
    assert_eq!(store.audit_log(None, &all()).await.unwrap(), [completed]);
    assert_eq!(store.failovers(&all()).await.unwrap(), std::slice::from_ref(&won));
    let lost = FailoverAttempt {
        outcome: FailoverOutcome::Lost(Epoch::new(u64::MAX)),
        reason: FailoverReason::GivenUp,
        ended_at: None,
        ..failover(2)
    };
    apply(&store, Write::PutFailover(lost.clone())).await;
    assert_eq!(store.failovers(&all()).await.unwrap(), [lost, won]);
}

/// A revoked key stays in the list.
pub async fn a_revoked_key_keeps_the_time_of_its_first_revocation(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    apply_base(&store).await;
    apply(&store, Write::PutApiKey(api_key(1), Expect::Absent)).await;
    for revoked_at in [at(40), at(41)] {
        apply(&store, Write::RevokeApiKey(api_key(1).id, revoked_at)).await;
        let revoked = ApiKey {
            revoked_at: Some(at(40)),
            ..api_key(1)
        };
        assert_eq!(store.api_key(revoked.id).await.unwrap(), Some(revoked.clone()));
        assert_eq!(store.api_keys(revoked.tenant, &all()).await.unwrap(), [revoked]);
    }
}

/// Covers the largest numbers, all states, and missing optional values.
pub async fn every_row_is_read_back_as_it_was_written(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let full = apply_cluster(&store).await;
    let bare = Cluster {
        certificate: None,
        port: None,
        slots_crossed_at: None,
        users: Vec::new(),
        state: ClusterState::Deleting,
        ..cluster(2)
    };
    let (shard_1, mut shard_2, mut far) = (shard(&full, 1), shard(&full, 2), node(u64::MAX));
    let mut replica_1 = replica(&shard_1, 1);
    (shard_2.slots, shard_2.give_up, shard_2.owned) = (Vec::new(), None, None);
    shard_2.beginning = Beginning::Restoring(Origin::RdbFile("imports/ü.rdb".to_owned()));
    shard_2.preferred = far.id;
    replica_1.state = ReplicaState::Leaving;
    replica_1.port = u16::MAX;
    (far.host, far.policy) = ("2001:db8::1".parse().unwrap(), NodePolicy::Cordoned);
    far.ports = Vec::new();
    let first = Expect::Revision(tenure_control_model::Revision::FIRST);
    let change = single(Write::PutCluster(bare.clone(), Expect::Absent))
        .with(Write::PutNode(far.clone(), Expect::Absent))
        .with(Write::PutShard(shard_2.clone(), first))
        .with(Write::PutReplica(replica_1.clone(), first))
        .with(Write::PutReport(report(1)))
        .with(Write::PutGateway(gateway()));
    apply(&store, change).await;
    shard_2.revision = shard_2.revision.next();
    replica_1.revision = replica_1.revision.next();

    let world = store.read_world().await.unwrap();
    assert_eq!(world.tenants, [tenant(1)]);
    assert_eq!(world.clusters, [full, bare]);
    let replicas = [
        replica_1,
        replica(&shard_1, 2),
        replica(&shard_2, 1),
        replica(&shard_2, 2),
    ];
    assert_eq!(world.replicas, replicas);
    assert_eq!(world.shards, [shard_1, shard_2]);
    assert_eq!(world.nodes, [node(1), node(2), far]);
    assert_eq!(world.reports, [report(1)]);
    assert_eq!(world.gateway, gateway());
    records_are_read_back(&store).await;
}

/// Writes and reads operations, keys and events with all states and roles.
async fn records_are_read_back(store: &std::sync::Arc<dyn crate::Store>) {
    let states = [
        OperationState::Pending,
        OperationState::Running,
        OperationState::Succeeded,
        OperationState::Failed,
    ];
    for (state, number) in states.into_iter().zip(1..) {
        let operation = Operation {
            state,
            ..finished_operation(number, at(7))
        };
        apply(store, Write::PutOperation(operation.clone(), Expect::Absent)).await;
        assert_eq!(store.operation(operation.id).await.unwrap(), Some(operation));
    }
    let roles = [Role::Owner, Role::Admin, Role::Operator, Role::Viewer, Role::Metrics];
    for (role, number) in roles.into_iter().zip(1..) {
        let key = ApiKey {
            role,
            tenant: None,
            expires_at: None,
            ..api_key(number)
        };
        apply(store, Write::PutApiKey(key.clone(), Expect::Absent)).await;
        assert_eq!(store.api_key(key.id).await.unwrap(), Some(key));
    }
    let bare = Event {
        tenant: None,
        cluster: None,
        shard: None,
        node: None,
        ..event(2)
    };
    let change = single(Write::AddEvent(event(1)))
        .with(Write::AddEvent(bare.clone()))
        .with(Write::Remember(remembered(1)));
    apply(store, change).await;
    assert_eq!(store.events(None, None, &all()).await.unwrap(), [bare, event(1)]);
    let remembered = remembered(1);
    assert_eq!(
        store.remembered(remembered.by, &remembered.key).await.unwrap(),
        Some(remembered)
    );
}

/// Others may change the cluster at any time, and must not be refused or undo it.
pub async fn the_time_of_crossed_slots_is_set_without_a_new_revision(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let read = apply_cluster(&store).await;
    let generation = store.world().await.unwrap().generation;
    let set = single(Write::PutSlotsCrossed(read.id, at(50))).with(Write::PutSlotsCrossed(cluster(9).id, at(50)));
    assert_eq!(apply(&store, set).await, generation);
    apply(&store, Write::PutCluster(read.clone(), Expect::Revision(read.revision))).await;
    assert_eq!(store.world().await.unwrap().clusters[0].slots_crossed_at, Some(at(50)));
}

/// Clients use it for ever.
pub async fn the_port_of_a_cluster_never_changes(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let mut cluster = apply_cluster(&store).await;
    let port = cluster.port.take();
    apply(
        &store,
        Write::PutCluster(cluster.clone(), Expect::Revision(cluster.revision)),
    )
    .await;
    assert_eq!(store.world().await.unwrap().clusters[0].port, port);
}

/// A missing row is not an error.
pub async fn missing_rows_are_not_found(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    assert_eq!(store.operation(operation(1).id).await.unwrap(), None);
    assert_eq!(store.api_key(api_key(1).id).await.unwrap(), None);
    assert_eq!(store.remembered(api_key(1).id, "key").await.unwrap(), None);
    let world = store.world().await.unwrap();
    let empty = tenure_control_model::World {
        platform: world.platform.clone(),
        generation: 1,
        ..tenure_control_model::World::default()
    };
    assert_eq!(world, empty);
}

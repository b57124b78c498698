//! Rules for references between rows and for unique values.

use tenure_control_model::{
    Change, Cluster, Expect, Lock, Remembered, Replica, ReplicaState, Revision, Shard, Tenant, Write,
};
use tenure_types::TenantId;

use super::UnderTest;
use super::sample::*;

/// Deleting it does not affect other clusters or the history.
pub async fn deleting_a_cluster_deletes_its_shards_and_replicas(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let deleted = apply_cluster(&store).await;
    let remaining = cluster(2);
    let mut shard = shard(&remaining, 3);
    shard.name = "0001".to_owned();
    let other = single(Write::PutCluster(remaining.clone(), Expect::Absent))
        .with(Write::PutShard(shard.clone(), Expect::Absent))
        .with(Write::PutReplica(replica(&shard, 1), Expect::Absent))
        .with(Write::AddEvent(event(1)));
    apply(&store, other).await;
    apply(&store, Write::DeleteCluster(deleted.id, Revision::FIRST)).await;
    let world = store.world().await.unwrap();
    let clusters: Vec<_> = world.clusters.iter().map(|cluster| cluster.id).collect();
    assert_eq!(clusters, [remaining.id]);
    assert_eq!(world.shards, [shard.clone()]);
    assert_eq!(world.replicas, [replica(&shard, 1)]);
    assert_eq!(store.events(None, Some(deleted.id), &all()).await.unwrap(), [event(1)]);
}

/// A replica that inherits the port leaves it to its holder.
pub async fn a_replica_displaces_the_retired_one_with_its_port_or_its_row(under_test: &mut impl UnderTest) {
    let cluster = apply_cluster(&under_test.store()).await;
    let (old, child) = (replica(&shard(&cluster, 1), 1), shard(&cluster, 9));
    let retired = |row: &Replica| {
        Write::replica(Replica {
            state: ReplicaState::Retired,
            ..row.clone()
        })
    };
    let heir = Replica {
        shard: child.id,
        inherits_port: true,
        ..old.clone()
    };
    let holder = Replica {
        inherits_port: false,
        ..heir.clone()
    };
    let back = Replica { port: 9, ..old.clone() };
    let add = |row: &Replica| Write::PutReplica(row.clone(), Expect::Absent);
    for (writes, ports) in [
        (
            vec![
                retired(&old),
                Write::PutShard(child.clone(), Expect::Absent),
                add(&heir),
            ],
            vec![old.port],
        ),
        (vec![Write::replica(holder)], vec![]),
        (
            vec![
                add(&back),
                retired(&back),
                add(&Replica {
                    port: 10,
                    ..back.clone()
                }),
            ],
            vec![10],
        ),
    ] {
        apply(&under_test.store(), Change { writes }).await;
        let known = under_test.store().world().await.unwrap();
        under_test.restart().await;
        let stored = under_test.store().world().await.unwrap();
        assert_eq!(stored.replicas, known.replicas);
        let here = stored.all_replicas_of(old.shard).filter(|row| row.node == old.node);
        assert_eq!(Vec::from_iter(here.map(|row| row.port)), ports);
    }
}

/// Whatever has planned the change, and also after a restart.
pub async fn a_port_that_was_given_up_is_refused_to_other_tenants(under_test: &mut impl UnderTest) {
    let old = apply_cluster(&under_test.store()).await;
    let port = replica(&shard(&old, 1), 1).port;
    apply(&under_test.store(), Write::DeleteCluster(old.id, Revision::FIRST)).await;
    under_test.restart().await;
    let store = under_test.store();
    let new = |number| Cluster {
        tenant: tenant(2).id,
        ..cluster(number)
    };
    let shard = shard(&new(2), 3);
    let other = single(Write::PutTenant(tenant(2), Expect::Absent))
        .with(Write::PutCluster(new(2), Expect::Absent))
        .with(Write::PutShard(shard.clone(), Expect::Absent))
        .with(Write::DeleteTenant(old.tenant, Revision::FIRST))
        .with(Write::AgePorts(at(10)));
    apply(&store, other).await;
    let takers = [
        Write::PutCluster(
            Cluster {
                port: old.port,
                ..new(3)
            },
            Expect::Absent,
        ),
        Write::PutReplica(
            Replica {
                port,
                ..replica(&shard, 1)
            },
            Expect::Absent,
        ),
    ];
    let resting = store.world().await.unwrap().resting_ports;
    for (at, taker) in takers.into_iter().enumerate() {
        assert_conflict(store.apply(single(taker.clone())).await, "the tenant of port");
        apply(
            &store,
            Write::FreePorts(Vec::from_iter(resting.iter().nth(at).cloned())),
        )
        .await;
        apply(&store, taker).await;
    }
}

/// Different callers can use the same key.
pub async fn an_idempotency_key_is_stored_once_per_caller(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    apply(&store, Write::Remember(remembered(1))).await;
    let again = Remembered {
        status: 500,
        ..remembered(1)
    };
    let change = single(Write::PutTenant(tenant(1), Expect::Absent)).with(Write::Remember(again.clone()));
    assert_conflict(store.apply(change).await, "key 1");
    assert_eq!(store.world().await.unwrap().tenants, []);
    let by = api_key(2).id;
    apply(&store, Write::Remember(Remembered { by, ..again })).await;
    assert_eq!(
        store.remembered(api_key(1).id, "key 1").await.unwrap(),
        Some(remembered(1))
    );
    assert_eq!(store.remembered(by, "key 1").await.unwrap().unwrap().status, 500);
}

/// The parent may have been deleted by another writer since it was read.
pub async fn a_row_without_its_parent_is_refused(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster = cluster(1);
    let shard = shard(&cluster, 1);
    let orphans = [
        (Write::PutCluster(cluster.clone(), Expect::Absent), "cluster cluster-1"),
        (Write::PutShard(shard.clone(), Expect::Absent), "shard 0001"),
        (Write::PutReplica(replica(&shard, 1), Expect::Absent), "replica of shd_"),
        (Write::AddPlugin(plugin(1), Vec::new()), "plugin plugin_1@1.0.1"),
        (
            Write::PutAttachment(attachment(&cluster, &plugin(1)), Expect::Absent),
            "plugin plugin_1 of clu_",
        ),
        (Write::PutApiKey(api_key(1), Expect::Absent), "API key key_"),
    ];
    for (write, row) in orphans {
        assert_conflict(store.apply(single(write)).await, row);
    }
}

/// A tenant is in use while it has clusters or unfinished operations.
pub async fn a_tenant_in_use_cannot_be_deleted(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster = apply_cluster(&store).await;
    let delete = || store.apply(single(Write::DeleteTenant(tenant(1).id, Revision::FIRST)));
    assert_in_use(delete().await, "tenant ten_");
    let operation = operation(1);
    let change = single(Write::DeleteCluster(cluster.id, Revision::FIRST))
        .with(Write::PutOperation(operation.clone(), Expect::Absent));
    apply(&store, change).await;
    assert_in_use(delete().await, "tenant ten_");
    let over = finished_operation(1, at(20));
    apply(&store, Write::PutOperation(over, Expect::Revision(Revision::FIRST))).await;
    delete().await.unwrap();
    assert_eq!(store.world().await.unwrap().tenants, []);
    assert!(
        store.operation(operation.id).await.unwrap().is_some(),
        "the history is kept"
    );
}

/// Keys of the platform are not affected.
pub async fn deleting_a_tenant_deletes_its_api_keys(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let mut platform = api_key(2);
    platform.tenant = None;
    let change = single(Write::PutTenant(tenant(1), Expect::Absent))
        .with(Write::PutApiKey(api_key(1), Expect::Absent))
        .with(Write::PutApiKey(platform.clone(), Expect::Absent));
    apply(&store, change).await;
    apply(&store, Write::DeleteTenant(tenant(1).id, Revision::FIRST)).await;
    assert_eq!(store.api_key(api_key(1).id).await.unwrap(), None);
    assert_eq!(store.api_keys(None, &all()).await.unwrap(), [platform]);
}

/// Names of clusters are unique within a tenant, ports of replicas within a node, and ports for clients on the platform.
pub async fn names_numbers_streams_and_ports_are_unique(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster_1 = apply_cluster(&store).await;
    let (shard_1, mut elsewhere) = (shard(&cluster_1, 1), cluster(3));
    let tenant_2 = tenant(2);
    elsewhere.tenant = tenant_2.id;
    elsewhere.name = cluster_1.name.clone();
    let change = single(Write::PutTenant(tenant_2, Expect::Absent))
        .with(Write::PutCluster(cluster(2), Expect::Absent))
        .with(Write::PutCluster(elsewhere.clone(), Expect::Absent));
    apply(&store, change).await;

    let same_name = Tenant {
        name: tenant(1).name,
        ..tenant(5)
    };
    let same_number = Tenant {
        number: TenantId::new(1),
        ..tenant(5)
    };
    let mut same_cluster_name = cluster(5);
    same_cluster_name.name = cluster_1.name.clone();
    let same_client_port = Cluster {
        port: cluster_1.port,
        ..cluster(5)
    };
    let same_stream = Shard {
        stream: shard_1.stream,
        ..shard(&elsewhere, 7)
    };
    let same_shard_name = Shard {
        name: shard_1.name.clone(),
        ..shard(&cluster_1, 8)
    };
    let fresh = shard(&elsewhere, 9);
    let same_port = Replica {
        port: replica(&shard_1, 1).port,
        ..replica(&fresh, 1)
    };
    let refused = [
        (Write::PutTenant(same_name, Expect::Absent), "tenant tenant-1"),
        (Write::PutTenant(same_number, Expect::Absent), "tenant tenant-5"),
        (
            Write::PutCluster(same_cluster_name, Expect::Absent),
            "cluster cluster-1",
        ),
        (Write::PutCluster(same_client_port, Expect::Absent), "cluster cluster-5"),
        (Write::PutShard(same_stream, Expect::Absent), "shard 0007"),
        (Write::PutShard(same_shard_name, Expect::Absent), "shard 0001"),
        (Write::PutReplica(same_port.clone(), Expect::Absent), "replica of shd_"),
    ];
    apply(&store, Write::PutShard(fresh, Expect::Absent)).await;
    for (write, row) in refused {
        assert_conflict(store.apply(single(write)).await, row);
    }
    let same_port_elsewhere = Replica {
        node: node(3).id,
        ..same_port
    };
    let change =
        single(Write::PutNode(node(3), Expect::Absent)).with(Write::PutReplica(same_port_elsewhere, Expect::Absent));
    apply(&store, change).await;
    // Updates are checked as well as inserts.
    let mut renamed = cluster(2);
    renamed.name = cluster_1.name;
    let change = single(Write::PutCluster(renamed, Expect::Revision(Revision::FIRST)));
    assert_conflict(store.apply(change).await, "cluster cluster-1");
}

/// An operation gets all its locks or none, and its end releases them.
pub async fn a_lock_has_one_unfinished_operation_at_a_time(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let locking = |number, names: &[&str]| {
        let mut operation = operation(number);
        operation.locks = names.iter().map(|name| Lock((*name).to_owned())).collect();
        Write::PutOperation(operation, Expect::Absent)
    };
    apply(&store, locking(1, &["a", "b"])).await;
    assert_conflict(store.apply(single(locking(2, &["c", "b"]))).await, "lock b");
    apply(
        &store,
        single(locking(3, &["c"])).with(locking(4, &[])).with(locking(5, &[])),
    )
    .await;
    let over = Write::PutOperation(finished_operation(1, at(1)), Expect::Revision(Revision::FIRST));
    apply(&store, single(over).with(locking(2, &["b"])).with(locking(6, &["a"]))).await;
}

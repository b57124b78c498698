//! Rules for `world`, and for restarts.

use futures::future;
use tenure_control_model::{Expect, Revision, Write};

use super::UnderTest;
use super::sample::*;

/// Every change that was answered is there after the restart.
pub async fn all_data_survives_a_restart(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster = apply_cluster(&store).await;
    let snapshots = vec![snapshot(0), snapshot(7)];
    let change = single(Write::PutOperation(operation(1), Expect::Absent))
        .with(Write::PutReport(report(1)))
        .with(Write::PutSnapshotter(snapshotter(1)))
        .with(Write::PutProcess(process("log-2", 1)))
        .with(Write::PutProcess(process("log-10", 1)))
        .with(Write::PutProcess(process("log-2", 2)))
        .with(Write::PutObjectStore("bücket".to_owned()))
        .with(Write::PutSaved(saved(&shard(&cluster, 1), &snapshots), snapshots))
        .with(Write::AddRemoval(removal(1)))
        .with(Write::PutApiKey(api_key(1), Expect::Absent))
        .with(Write::AddEvent(event(1)))
        .with(Write::PutAudit(audit_row(1)))
        .with(Write::PutFailover(failover(1)))
        .with(Write::Remember(remembered(1)));
    apply(&store, change).await;
    apply(&store, Write::RenewNode(node(1).id, at(99))).await;
    let before = store.world().await.unwrap();
    drop(store);
    under_test.restart().await;
    let store = under_test.store();
    assert_eq!(store.world().await.unwrap(), before);
    assert_eq!(store.snapshots(cluster.id, &all()).await.unwrap().len(), 2);
    assert_eq!(store.api_key(api_key(1).id).await.unwrap(), Some(api_key(1)));
    assert_eq!(store.events(None, None, &all()).await.unwrap(), [event(1)]);
    assert_eq!(store.audit_log(None, &all()).await.unwrap(), [audit_row(1)]);
    assert_eq!(store.failovers(&all()).await.unwrap(), [failover(1)]);
    let answer = remembered(1);
    assert_eq!(store.remembered(answer.by, &answer.key).await.unwrap(), Some(answer));
}

/// A change increments the revisions of three rows and the generation. Every world has matching values.
pub async fn the_world_is_consistent(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let base = single(Write::PutTenant(tenant(1), Expect::Absent))
        .with(Write::PutCluster(cluster(1), Expect::Absent))
        .with(Write::PutOperation(operation(1), Expect::Absent));
    apply(&store, base).await;
    let last = 300;
    let changes = async {
        for number in 1..last {
            let expect = Expect::Revision(Revision::new(number));
            let change = single(Write::PutTenant(tenant(1), expect))
                .with(Write::PutCluster(cluster(1), expect))
                .with(Write::PutOperation(operation(1), expect));
            apply(&store, change).await;
        }
    };
    let reads = async {
        let mut seen = 0;
        while seen <= last {
            let world = store.world().await.unwrap();
            let revisions = [
                world.tenants[0].revision.get(),
                world.clusters[0].revision.get(),
                world.operations[0].revision.get(),
            ];
            assert_eq!(revisions, [world.generation - 1; 3]);
            assert!(world.generation >= seen, "the world is older than the previous one");
            seen = world.generation;
        }
    };
    future::join(changes, reads).await;
}

/// The order in which the rows were inserted does not matter.
pub async fn the_world_is_sorted(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    for number in [3, 1, 2] {
        let change = single(Write::PutTenant(tenant(number), Expect::Absent))
            .with(Write::PutNode(node(number), Expect::Absent))
            .with(Write::PutReport(report(number)))
            .with(Write::PutSnapshotter(snapshotter(number)))
            .with(Write::AddRemoval(removal(number)));
        apply(&store, change).await;
    }
    let far = single(Write::PutNode(node(u64::MAX), Expect::Absent))
        .with(Write::PutReport(report(u64::MAX)))
        .with(Write::PutSnapshotter(snapshotter(u64::MAX)))
        .with(Write::AddRemoval(removal(u64::MAX)));
    apply(&store, far).await;
    for number in [2, 3, 1] {
        let cluster = cluster(number);
        let mut change = single(Write::PutCluster(cluster.clone(), Expect::Absent))
            .with(Write::PutOperation(operation(number), Expect::Absent));
        for index in [2, 1] {
            let mut shard = shard(&cluster, index);
            // The order of the names differs from that of the ids.
            shard.name = format!("{:04}", 9 - index);
            shard.stream = tenure_types::StreamId::from_bits(number << 8 | u64::from(index));
            change = change
                .with(Write::PutShard(shard.clone(), Expect::Absent))
                .with(Write::PutSaved(saved(&shard, &[]), Vec::new()));
            for node in [u64::MAX, 2, 1] {
                let mut replica = replica(&shard, node);
                let port = 7000 + u16::try_from(number * 10).unwrap() + u16::try_from(index).unwrap();
                replica.port = port;
                change = change.with(Write::PutReplica(replica, Expect::Absent));
            }
        }
        apply(&store, change).await;
    }
    let world = store.world().await.unwrap();
    assert!(world.tenants.is_sorted_by_key(|row| row.id));
    assert!(world.clusters.is_sorted_by_key(|row| row.id));
    assert!(world.shards.is_sorted_by_key(|row| (row.cluster, row.name.clone())));
    assert!(world.replicas.is_sorted_by_key(|row| (row.shard, row.node)));
    assert!(world.nodes.is_sorted_by_key(|row| row.id));
    assert!(world.reports.is_sorted_by_key(|row| row.node));
    assert!(world.operations.is_sorted_by_key(|row| row.id));
    assert!(world.snapshotters.is_sorted_by_key(|row| row.id));
    assert!(world.saved.is_sorted_by_key(|row| row.stream));
    assert!(world.removals.is_sorted_by_key(|row| row.stream));
    let saved = (world.snapshotters.len(), world.saved.len(), world.removals.len());
    assert_eq!(saved, (4, 6, 4));
    let counts = (world.shards.len(), world.replicas.len(), world.nodes.len());
    assert_eq!(counts, (6, 18, 4));
    for cluster in &world.clusters {
        assert!(
            world
                .shards_of(cluster.id)
                .map(|shard| &shard.name)
                .eq(["0007", "0008"])
        );
        for shard in world.shards_of(cluster.id) {
            let nodes = world.replicas_of(shard.id).map(|replica| replica.node.get());
            assert!(nodes.eq([1, 2, u64::MAX]));
            assert_eq!([world.shard(shard.id), world.shard_of(shard.stream)], [Some(shard); 2]);
        }
    }
}

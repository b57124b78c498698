//! Rules for snapshots and removals.

use tenure_control_model::{Change, Expect, ListedSnapshot, Revision, SavedStream, Snapshotter, Write};

use super::UnderTest;
use super::sample::*;

/// The removal stays until it is deleted. Deleting it twice succeeds.
pub async fn a_removal_outlives_its_cluster(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster = apply_cluster(&store).await;
    let change = single(Write::AddRemoval(removal(1))).with(Write::DeleteCluster(cluster.id, Revision::FIRST));
    apply(&store, change).await;
    assert_eq!(store.world().await.unwrap().removals, [removal(1)]);
    assert_conflict(store.apply(single(Write::AddRemoval(removal(1)))).await, "removal of ");
    for _ in 0..2 {
        apply(&store, Write::DeleteRemoval(removal(1).stream)).await;
        assert_eq!(store.world().await.unwrap().removals, []);
    }
}

/// Only the failure is replaced.
pub async fn a_failure_keeps_the_list_of_snapshots(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster = apply_cluster(&store).await;
    let (shard, other) = (shard(&cluster, 1), shard(&cluster, 2));
    let reported = saved(&shard, &[snapshot(3)]);
    apply(&store, Write::PutSaved(reported.clone(), vec![snapshot(3)])).await;
    for failure in [None, Some(failure())] {
        let change = single(Write::PutSavedFailure(shard.stream, failure.clone()))
            .with(Write::PutSavedFailure(other.stream, failure.clone()));
        apply(&store, change).await;
        let saved = store.world().await.unwrap().saved;
        let expected = SavedStream {
            failure: failure.clone(),
            ..reported.clone()
        };
        assert_eq!((saved.len(), &saved[0]), (2, &expected));
        assert_eq!((saved[1].newest, &saved[1].failure), (None, &failure));
        assert_eq!(store.snapshots(cluster.id, &all()).await.unwrap().len(), 1);
    }
    apply(&store, Write::DeleteCluster(cluster.id, Revision::FIRST)).await;
    let late = Write::PutSavedFailure(shard.stream, None);
    assert_conflict(store.apply(single(late)).await, "snapshots of stream-");
}

/// Otherwise, snapshots in the first object store would not be found any more.
pub async fn the_object_store_cannot_be_replaced(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let reported = |name: &str| single(Write::PutObjectStore(name.to_owned()));
    assert_eq!(store.world().await.unwrap().object_store, None);
    for _ in 0..2 {
        apply(&store, reported("one")).await;
    }
    assert_conflict(store.apply(reported("another")).await, "the object store");
    assert_eq!(store.world().await.unwrap().object_store.as_deref(), Some("one"));
}

/// A late report about a deleted shard would otherwise stay forever.
pub async fn snapshots_are_deleted_with_their_cluster_and_refused_afterwards(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster = apply_cluster(&store).await;
    let shard = shard(&cluster, 1);
    let reported = || {
        let snapshots = vec![snapshot(3)];
        single(Write::PutSaved(saved(&shard, &snapshots), snapshots))
    };
    apply(&store, reported()).await;
    apply(&store, Write::DeleteCluster(cluster.id, Revision::FIRST)).await;
    assert_eq!(store.world().await.unwrap().saved, []);
    assert_eq!(store.snapshots(cluster.id, &all()).await.unwrap(), []);
    assert_conflict(store.apply(reported()).await, "snapshots of stream-");
}

/// The snapshots of other streams are kept. The list is ordered by age across all shards.
pub async fn a_list_of_snapshots_replaces_the_previous_one(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster = apply_cluster(&store).await;
    let other = super::sample::cluster(2);
    let shards = [shard(&cluster, 1), shard(&cluster, 2), shard(&other, 3)];
    let elsewhere =
        single(Write::PutCluster(other, Expect::Absent)).with(Write::PutShard(shards[2].clone(), Expect::Absent));
    apply(&store, elsewhere).await;
    let reported = |number: usize, lsns: &[u64]| {
        let snapshots: Vec<_> = lsns.iter().copied().map(snapshot).collect();
        Write::PutSaved(saved(&shards[number], &snapshots), snapshots)
    };
    let first = Change {
        writes: vec![
            reported(0, &[0, 5, u64::MAX >> 1]),
            reported(1, &[4, 6]),
            reported(2, &[5]),
        ],
    };
    apply(&store, first).await;
    apply(&store, reported(0, &[5, 9])).await;
    let listed = store.snapshots(cluster.id, &all()).await.unwrap();
    let short = |row: &ListedSnapshot| (row.shard.clone(), row.snapshot.clone());
    let expected = [("0001", 9), ("0002", 6), ("0001", 5), ("0002", 4)];
    let expected = expected.map(|(shard, lsn)| (shard.to_owned(), snapshot(lsn)));
    assert_eq!(listed.iter().map(short).collect::<Vec<_>>(), expected);

    let empty = SavedStream {
        newest: None,
        restorable: None,
        failure: None,
        ..saved(&shards[0], &[])
    };
    let again = Snapshotter {
        seen_at: at(99),
        ..snapshotter(1)
    };
    let change = single(Write::PutSaved(empty.clone(), Vec::new()))
        .with(Write::PutSnapshotter(snapshotter(1)))
        .with(Write::PutSnapshotter(again.clone()));
    apply(&store, change).await;
    let world = store.world().await.unwrap();
    assert_eq!(world.saved[0], empty);
    assert_eq!(world.saved[1], saved(&shards[1], &[snapshot(6)]));
    assert_eq!(world.snapshotters, [again]);
    assert_eq!(store.snapshots(cluster.id, &all()).await.unwrap().len(), 2);
}

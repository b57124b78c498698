//! Work while no control plane answers.

use std::time::Duration;

use tenure_types::{GroupId, StreamId, Timeline};
use tenure_wire::control_v1 as wire;

use super::STREAM;
use super::world::{World, Writer, order_of};
use crate::Snapshotter;
use crate::outage::Memory;

/// Returns a world whose snapshotter has stored its orders.
async fn with_stored_orders(order: wire::StreamOrder) -> (World, Writer) {
    let (world, writer) = World::ordering(order).await;
    world.settle().await;
    world.snapshotter.outage_step(&mut Memory::default()).await.unwrap();
    (world, writer)
}

/// Lets 20 seconds pass. Returns which snapshotters work.
async fn working(world: &World, snapshotters: &[&Snapshotter]) -> Vec<bool> {
    let mut memories = Vec::from_iter(snapshotters.iter().map(|_| Memory::default()));
    for _ in 0..20 {
        world.clock.advance(Duration::from_secs(1));
        for (snapshotter, memory) in snapshotters.iter().zip(&mut memories) {
            snapshotter.outage_step(memory).await.unwrap();
        }
    }
    snapshotters
        .iter()
        .map(|snapshotter| snapshotter.orders.borrow().works)
        .collect()
}

#[tokio::test]
async fn a_new_process_follows_the_stored_orders_and_trims_but_removes_no_file() {
    let order = wire::StreamOrder {
        restore_window_seconds: 1,
        archive_bytes_max: 1,
        ..order_of(STREAM)
    };
    let (world, mut writer) = with_stored_orders(order).await;
    let restarted = world.another(1, "").await;
    assert_eq!(working(&world, &[&restarted]).await, [true]);
    for _ in 0..5 {
        writer.write_some(40).await;
        while restarted.pass().await {}
    }
    assert!(world.status(STREAM).await.description.trim.is_some());
    assert_eq!(world.restored(STREAM).await, writer.digest());
    let snapshots = async || world.clean.contents(STREAM).await.unwrap().snapshots.len();
    assert!(snapshots().await >= 5);

    writer.write_some(40).await;
    world.settle().await;
    assert_eq!(snapshots().await, 2, "a control plane answers again");
}

#[tokio::test]
async fn no_stream_is_removed_without_a_control_plane() {
    let (world, mut writer) = with_stored_orders(order_of(STREAM)).await;
    writer.write_some(40).await;
    world.settle().await;
    let other = order_of(StreamId::new(GroupId::new(0), 2));
    world.order(&[
        wire::StreamOrder {
            remove: true,
            ..order_of(STREAM)
        },
        other,
    ]);
    world.snapshotter.remove_nothing();
    while world.snapshotter.pass().await {}
    assert!(!world.clean.contents(STREAM).await.unwrap().snapshots.is_empty());
}

#[tokio::test]
async fn one_snapshotter_works_and_another_one_takes_over_when_it_is_silent() {
    let (world, _) = with_stored_orders(order_of(STREAM)).await;
    let (first, second, third) = (
        &world.snapshotter,
        world.another(2, "").await,
        world.another(3, "").await,
    );
    assert_eq!(working(&world, &[first, &second, &third]).await, [true, false, false]);
    assert_eq!(working(&world, &[&third, &second]).await, [false, true]);
    assert_eq!(working(&world, &[first, &second]).await, [true, false]);
}

#[tokio::test]
async fn stored_orders_of_another_platform_are_ignored() {
    let (world, _) = with_stored_orders(order_of(STREAM)).await;
    assert_eq!(
        working(&world, &[&world.another(1, "another platform").await]).await,
        [false]
    );
}

#[tokio::test]
async fn orders_of_an_earlier_timeline_are_refused_also_after_a_restart() {
    let (world, _) = with_stored_orders(order_of(STREAM)).await;
    let orders = |generation| wire::SnapshotterOrders {
        works: true,
        generation,
        ..wire::SnapshotterOrders::default()
    };
    let first = Timeline::new(1).first_generation();
    world
        .snapshotter
        .handle_answer(world.snapshotter.report(), orders(first + 5));
    world.snapshotter.outage_step(&mut Memory::default()).await.unwrap();
    let restarted = world.another(1, "").await;
    restarted.learn_timeline().await;
    for snapshotter in [&world.snapshotter, &restarted] {
        assert_eq!(
            [first - 1, first].map(|generation| snapshotter.outage.is_superseded(&orders(generation))),
            [true, false]
        );
    }
}

#[tokio::test]
async fn the_log_is_not_asked_about_a_shard_that_sleeps_unless_the_control_plane_is_down() {
    let order = wire::StreamOrder {
        asleep_in_epoch: Some(1),
        ..order_of(STREAM)
    };
    let (world, mut writer) = with_stored_orders(order).await;
    let trim_after_a_while = async || {
        world.clock.advance(Duration::from_secs(2));
        world.settle().await;
        world.status(STREAM).await.description.trim
    };
    writer.release().await;
    trim_after_a_while().await;
    writer.fence().await;
    writer.write_large(100).await;
    assert_eq!(trim_after_a_while().await, None);
    world.snapshotter.remove_nothing();
    world.clock.advance(Duration::from_secs(2));
    while world.snapshotter.pass().await {}
    assert!(world.status(STREAM).await.description.trim.is_some());
}

#[tokio::test]
async fn a_shard_that_has_slept_is_looked_after_as_soon_as_a_change_of_the_orders_says_that_it_woke() {
    let asleep = wire::StreamOrder {
        asleep_in_epoch: Some(1),
        ..order_of(STREAM)
    };
    let (world, mut writer) = World::ordering(asleep.clone()).await;
    writer.release().await;
    for _ in 0..3 {
        world.clock.advance(Duration::from_secs(2));
        world.settle().await;
        world.order(std::slice::from_ref(&asleep));
    }
    writer.fence().await;
    writer.write_large(100).await;
    for (streams, is_trimmed) in [(vec![], false), (vec![order_of(STREAM)], true)] {
        let change = wire::SnapshotterOrders {
            works: true,
            control_process: 1,
            is_partial: true,
            streams,
            ..wire::SnapshotterOrders::default()
        };
        world.snapshotter.handle_answer(world.snapshotter.report(), change);
        world.clock.advance(Duration::from_secs(2));
        while world.snapshotter.pass().await {}
        assert_eq!(world.status(STREAM).await.description.trim.is_some(), is_trimmed);
    }
}

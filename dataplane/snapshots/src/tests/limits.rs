//! Limits of what one tenant takes: the time of the snapshotter, and space in the object store.

use std::time::Duration;

use tenure_types::{Clock, GroupId, Lsn, StreamId};
use tenure_wire::control_v1 as wire;

use super::STREAM;
use super::origins::{beginning, moment, with_window};
use super::world::{OPTIONS, RETRY_POLICY, World, Writer, order_of};
use crate::names::folder;
use crate::orders::Orders;
use crate::stream_state::StreamState;

/// Creates a world in which every replay is cut after its first turn.
async fn with_slow_replays(order: wire::StreamOrder) -> (World, Writer) {
    let world = World::new(1).with_options(|options| options.replay_time_min = Duration::ZERO);
    let writer = Writer::of(&world, STREAM, order.restore_window_seconds > 0).await;
    world.carry_out(&[order]).await;
    (world, writer)
}

fn requested_now(world: &World, order: wire::StreamOrder) -> wire::StreamOrder {
    world.clock.advance(Duration::from_secs(1));
    wire::StreamOrder {
        begun_from_millis: world.clock.wall().as_unix_millis(),
        ..order
    }
}

#[tokio::test]
async fn a_tenant_gets_its_snapshot_while_that_of_another_one_takes_long() {
    let (world, other) = (World::new(1), StreamId::new(GroupId::new(0), 2));
    let mut orders = Vec::new();
    for (tenant, stream, records) in [(1, STREAM, 200), (2, other, 1)] {
        Writer::of(&world, stream, false).await.write_some(records).await;
        orders.push(wire::StreamOrder {
            tenant,
            memory_bytes: 1 << 20,
            ..order_of(stream)
        });
    }
    world.order(&orders);
    world.accept_store().await;
    world.faulty.hang_writes_below(folder(STREAM));
    let until_there = async {
        while world.clean.newest(other, OPTIONS).await.unwrap().is_none() {
            tokio::task::yield_now().await;
        }
    };
    world.snapshotter.run(Vec::new(), until_there).await;
    let slow = world.reported(STREAM);
    assert_eq!((slow.snapshots.len(), slow.failure), (0, None), "it has not ended");
}

#[tokio::test]
async fn a_tenant_gets_its_snapshot_while_the_files_of_another_one_are_listed() {
    for remove in [false, true] {
        let (mut world, _) = World::ordering(order_of(STREAM)).await;
        world.settle().await;
        let other = StreamId::new(GroupId::new(0), 2);
        Writer::of(&world, other, false).await.write_some(1).await;
        let (slow, neighbour) = (order_of(STREAM), order_of(other));
        world.restart(&[
            wire::StreamOrder { remove, ..slow },
            wire::StreamOrder { tenant: 2, ..neighbour },
        ]);
        world.accept_store().await;
        world.faulty.pause_listings_only_of(folder(STREAM));
        world.faulty.set_listing_pause(RETRY_POLICY.request / 2);
        let until_there = async {
            while world.clean.newest(other, OPTIONS).await.unwrap().is_none() {
                tokio::task::yield_now().await;
            }
        };
        world.snapshotter.run(Vec::new(), until_there).await;
        let has_ended = |state: &mut StreamState| state.contents.is_some() || state.is_failing();
        assert!(!world.snapshotter.with(STREAM, has_ended));
    }
}

#[tokio::test]
async fn a_slow_replay_is_cut_between_turns_and_the_next_round_continues_there() {
    let (world, mut writer) = with_slow_replays(with_window()).await;
    writer.write_some(2).await;
    writer.write_slices(3, 3).await;
    writer.write_some(2).await;
    let order = requested_now(&world, with_window());
    world.order(std::slice::from_ref(&order));
    for lsn in [1, 2, 5, 6, 7] {
        assert!(world.snapshotter.pass().await);
        let newest = world.clean.newest(STREAM, OPTIONS).await.unwrap().unwrap();
        assert_eq!(newest.manifest.lsn, Lsn::new(lsn));
        assert_eq!(
            newest.image.digest(),
            writer.moments[usize::try_from(lsn).unwrap() - 1].1
        );
        let counts_as_requested = newest.manifest.begun_at.as_unix_millis() >= order.begun_from_millis;
        assert_eq!(counts_as_requested, lsn == 7);
        assert_eq!(world.restored(STREAM).await, writer.digest());
    }
    assert_eq!(world.status(STREAM).await.description.trim, Lsn::new(6));
    assert_eq!(world.reported(STREAM).restorable_from_millis, Some(0));
}

#[tokio::test]
async fn a_restore_that_would_replay_for_long_waits_for_the_next_snapshot() {
    let (world, mut writer) = with_slow_replays(with_window()).await;
    writer.write_some(3).await;
    let (stream, restore) = beginning(2, moment(world.clock.wall()));
    world.carry_out(&[with_window(), restore.clone()]).await;
    let reported = world.reported(stream);
    assert!(reported.failure.unwrap().contains("waiting for the next one") && !reported.failure_is_final);
    world.clock.advance(Duration::from_secs(60));
    world.carry_out(&[requested_now(&world, with_window()), restore]).await;
    world.clock.advance(Duration::from_secs(60));
    world.settle().await;
    let begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
    assert_eq!(begun.image.digest(), writer.digest());
}

#[tokio::test]
async fn the_rest_of_a_replay_that_was_cut_is_due_however_short_it_is() {
    let (world, mut writer) = with_slow_replays(order_of(STREAM)).await;
    writer.write_some(40).await;
    world.settle().await;
    assert!(world.reported(STREAM).snapshots.last().unwrap().lsn >= 39);
}

#[tokio::test]
async fn a_requested_snapshot_is_made_although_the_replay_never_reaches_the_tail() {
    let (world, mut writer) = with_slow_replays(order_of(STREAM)).await;
    writer.write_some(3).await;
    let order = requested_now(&world, order_of(STREAM));
    world.order(std::slice::from_ref(&order));
    for lsn in 1..=3 {
        assert!(world.snapshotter.pass().await);
        let newest = world.reported(STREAM).snapshots.pop().unwrap();
        assert_eq!(newest.lsn, lsn);
        assert_eq!(newest.begun_at_millis >= order.begun_from_millis, lsn == 3);
        writer.write_some(2).await;
    }
}

#[tokio::test]
async fn a_full_archive_loses_its_oldest_moments_and_all_others_can_be_restored() {
    // With the first limit, only the two newest snapshots and the records after them remain.
    for (archive_bytes_max, stored_bytes_max, snapshots) in [(1, 0, 2..=2), (60_000, 0, 4..=10), (0, 80_000, 4..=10)] {
        let order = wire::StreamOrder {
            archive_bytes_max,
            stored_bytes_max,
            ..with_window()
        };
        let (world, mut writer) = World::ordering(order.clone()).await;
        world.settle().await;
        assert!(!world.reported(STREAM).truncated);
        for _ in 0..20 {
            writer.write_some(40).await;
            world.settle().await;
            assert_eq!(world.restored(STREAM).await, writer.digest());
        }
        let reported = world.reported(STREAM);
        assert!(
            reported.truncated && snapshots.contains(&reported.snapshots.len()),
            "{reported:?}"
        );
        // Two snapshots of 50 keys with their manifests, and the 40 records between them.
        assert!(
            reported.stored_bytes < stored_bytes_max.max(archive_bytes_max + 30_000),
            "{reported:?}"
        );

        let from = reported.restorable_from_millis.unwrap();
        let first = writer.moments.iter().position(|(at, _)| at.as_unix_millis() == from);
        let first = first.unwrap();
        for (number, at) in (2..).zip([first - 1, first, first + 20, writer.moments.len() - 1]) {
            let (written_at, digest) = writer.moments[at];
            let (stream, restore) = beginning(number, moment(written_at));
            world.carry_out(&[order.clone(), restore]).await;
            let restored = world.clean.newest(stream, OPTIONS).await.unwrap();
            assert_eq!(
                restored.map(|loaded| loaded.image.digest()),
                (at >= first).then_some(digest)
            );
        }
    }
}

#[tokio::test]
async fn a_shard_keeps_fewer_snapshots_only_beside_many_of_its_own_tenant_and_with_a_control_plane() {
    let world = World::new(1);
    Writer::of(&world, STREAM, true).await.write_some(1).await;
    world.carry_out(&[requested_now(&world, with_window())]).await;
    let mut contents = world.clean.contents(STREAM).await.unwrap();
    contents.snapshots = vec![contents.snapshots[0].clone(); 1000];
    let streams = (100..200).map(|number| StreamId::new(GroupId::new(0), number));
    let streams = Vec::from_iter([STREAM].into_iter().chain(streams).take(100));
    let limit = |tenant, is_outage| {
        let order = |&stream: &StreamId| wire::StreamOrder {
            tenant: if stream == STREAM { 1 } else { tenant },
            ..order_of(stream)
        };
        world.order(&Vec::from_iter(streams.iter().map(order)));
        for stream in &streams {
            world.snapshotter.with(*stream, |state| state.listed(contents.clone()));
        }
        let orders = Orders::clone(&world.snapshotter.orders.borrow());
        let orders = if is_outage { orders.removing_nothing() } else { orders };
        (world.snapshotter.with_its_share(&orders.streams[&STREAM])).archived_snapshots_max
    };
    assert_eq!(
        [limit(1, false), limit(2, false), limit(1, true)],
        [Some(500), Some(10_000), None]
    );
}

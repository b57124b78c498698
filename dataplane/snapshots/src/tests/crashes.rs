//! Interrupted work and failures of the object store: every record that was trimmed can always be restored.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tenure_types::{Clock, Lsn, StreamId};
use tenure_wire::control_v1 as wire;

use super::STREAM;
use super::faults::splitmix;
use super::origins::{beginning, moment};
use super::world::{OPTIONS, World, Writer, order_of};

/// Polls the work this many times and then drops it. Returns whether it was complete before.
async fn dropped_after(polls: usize, work: impl Future) -> bool {
    let (mut work, mut polls) = (pin!(work), polls);
    let done = poll_fn(|context| {
        if polls == 0 {
            return Poll::Ready(false);
        }
        polls -= 1;
        work.as_mut().poll(context).map(|_| true)
    });
    done.await
}

fn with_window(stream: StreamId) -> wire::StreamOrder {
    wire::StreamOrder {
        restore_window_seconds: 100,
        ..order_of(stream)
    }
}

/// Restores a sample of the moments since the oldest snapshot and compares the data.
async fn check_moments(world: &World, writer: &Writer, number: &mut u32) {
    let from = world.reported(STREAM).restorable_from_millis.unwrap();
    let moments = writer.moments.iter().filter(|(at, _)| at.as_unix_millis() >= from);
    for (at, digest) in moments.step_by(29) {
        *number += 1;
        let (stream, order) = beginning(*number, moment(*at));
        world.carry_out(&[with_window(STREAM), order]).await;
        let begun = world.clean.newest(stream, OPTIONS).await.unwrap();
        let begun = begun.unwrap_or_else(|| panic!("{at}: {:?}", world.reported(stream).failure));
        assert_eq!(begun.image.digest(), *digest, "{at}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_round_can_be_interrupted_at_any_point() {
    let mut number = 10;
    for polls in 1.. {
        let mut world = World::new(1);
        let mut writer = Writer::of(&world, STREAM, true).await;
        let orders = [with_window(STREAM)];
        world.order(&orders);
        world.run_rounds(&mut writer, 3).await;
        writer.write_some(40).await;
        let is_done = dropped_after(polls, world.snapshotter.pass()).await;
        assert_eq!(world.restored(STREAM).await, writer.digest(), "after {polls} polls");

        world.restart(&orders);
        writer.write_some(40).await;
        world.settle().await;
        let reported = world.reported(STREAM);
        assert_eq!(reported.failure, None, "after {polls} polls");
        // The last record may be covered only by the next snapshot.
        assert!(reported.snapshots.last().unwrap().lsn >= 199, "after {polls} polls");
        assert_eq!(world.restored(STREAM).await, writer.digest(), "after {polls} polls");
        check_moments(&world, &writer, &mut number).await;
        if is_done {
            assert!(polls > 10, "the round was polled only {polls} times");
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_can_be_interrupted_at_any_point() {
    for polls in 1.. {
        let mut world = World::new(1);
        let mut writer = Writer::of(&world, STREAM, true).await;
        writer.write_some(40).await;
        let (stream, order) = beginning(2, moment(world.clock.wall()));
        world.order(std::slice::from_ref(&order));
        let is_done = dropped_after(polls, world.snapshotter.pass()).await;
        let first = world.clean.newest(stream, OPTIONS).await.unwrap();
        world.restart(std::slice::from_ref(&order));
        world.settle().await;
        let begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
        assert_eq!(begun.image.digest(), writer.digest(), "after {polls} polls");
        if let Some(first) = first {
            assert_eq!(
                first.manifest, begun.manifest,
                "a completed snapshot is not created again"
            );
        }
        if is_done {
            return;
        }
    }
}

/// A full log takes no writes, so no new records make the next round due.
#[tokio::test(start_paused = true)]
async fn an_interrupted_round_is_repeated_without_new_writes() {
    for polls in 1.. {
        let mut world = World::new(1);
        let mut writer = Writer::of(&world, STREAM, false).await;
        let orders = [order_of(STREAM)];
        world.order(&orders);
        world.run_rounds(&mut writer, 3).await;
        writer.write_some(40).await;
        let is_done = dropped_after(polls, world.snapshotter.pass()).await;
        world.restart(&orders);
        world.settle().await;
        let trim = Lsn::count(world.status(STREAM).await.description.trim);
        assert!(trim >= 119, "{trim} after {polls} polls");
        assert_eq!(world.restored(STREAM).await, writer.digest());
        if is_done {
            return;
        }
    }
}

/// The write may be waiting for the space that the trim would free.
#[tokio::test(start_paused = true)]
async fn a_missed_trim_is_repeated_while_only_a_part_of_the_next_write_is_in_the_log() {
    for (polls, asks_again) in (1..).flat_map(|polls| [(polls, false), (polls, true)]) {
        let (mut world, mut writer) = World::ordering(order_of(STREAM)).await;
        world.run_rounds(&mut writer, 3).await;
        writer.write_some(40).await;
        // A snapshot that was ordered contains everything, so no complete record follows it.
        let ordered_now = |world: &World| wire::StreamOrder {
            begun_from_millis: world.clock.wall().as_unix_millis(),
            ..order_of(STREAM)
        };
        let mut orders = [ordered_now(&world)];
        world.order(&orders);
        let is_done = dropped_after(polls, world.snapshotter.pass()).await;
        writer.write_slices(10, 4).await;
        if asks_again {
            orders = [ordered_now(&world)];
        }
        world.restart(&orders);
        world.settle().await;
        let trim = Lsn::count(world.status(STREAM).await.description.trim);
        assert!(trim >= 119, "{trim} after {polls} polls");
        assert_eq!(world.reported(STREAM).failure, None, "after {polls} polls");
        assert_eq!(world.restored(STREAM).await, writer.digest());
        if is_done && asks_again {
            return;
        }
    }
}

/// Requests fail, hang and return wrong data, and snapshotters are killed. Everything that the log has dropped can be restored at any time.
///
/// Runs in real time, since tokio's paused clock does not advance while a thread waits for a request that hangs.
#[tokio::test]
async fn the_log_drops_only_what_can_be_restored_however_the_store_fails() {
    let begin: u64 = std::env::var("TENURE_SEED").map_or(1, |seed| seed.parse().unwrap());
    for seed in begin..begin + 5 {
        println!("TENURE_SEED={seed}");
        let mut world = World::impatient(seed);
        let mut writer = Writer::of(&world, STREAM, true).await;
        let orders = [with_window(STREAM)];
        world.order(&orders);
        let mut random = seed;
        for _ in 0..30 {
            random = splitmix(random);
            world
                .faulty
                .fail([0, 20, 100, 300][usize::try_from(random % 4).unwrap()]);
            writer.write_some(random / 4 % 40).await;
            if random / 1000 % 5 == 0 {
                let polls = usize::try_from(random / 10_000 % 100).unwrap();
                dropped_after(polls, world.snapshotter.pass()).await;
                world.restart(&orders);
            } else {
                world.snapshotter.pass().await;
            }
            assert_eq!(world.restored(STREAM).await, writer.digest(), "seed {seed}");
            world.clock.advance(Duration::from_secs(random / 7 % 40));
        }
        world.faulty.fail(0);
        writer.write_some(40).await;
        // On a busy machine, a response may be late.
        for _ in 0..10 {
            world.clock.advance(Duration::from_secs(100));
            world.settle().await;
        }
        let reported = world.reported(STREAM);
        assert_eq!(reported.failure, None, "seed {seed}");
        assert!(
            reported.snapshots.last().unwrap().lsn + 1 >= writer.moments.len() as u64,
            "seed {seed}"
        );
        check_moments(&world, &writer, &mut 10).await;
    }
}

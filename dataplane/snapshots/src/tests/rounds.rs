//! Rounds: which snapshots are created, which records the log drops, and which files are removed.

use std::time::Duration;

use object_store::ObjectStoreExt;
use object_store::path::Path;
use tenure_engine::Effect;
use tenure_log::{Chain, EngineVersion, Log, StreamPoint, Trim};
use tenure_types::{Clock, GroupId, Lsn, StreamId};
use tenure_wire::control_v1 as wire;

use super::STREAM;
use super::world::{OPTIONS, World, Writer, order_of};
use crate::due::{AGE_MAX, AGE_MAX_WHILE_SHORT};
use crate::names::{STORE_NAME, folder};
use crate::replay::ENGINE_VERSION;

fn lsns(reported: &wire::StreamSnapshots) -> Vec<u64> {
    reported.snapshots.iter().map(|snapshot| snapshot.lsn).collect()
}

fn with_window(seconds: u64) -> wire::StreamOrder {
    wire::StreamOrder {
        restore_window_seconds: seconds,
        ..order_of(STREAM)
    }
}

#[tokio::test]
async fn the_log_drops_what_the_second_newest_snapshot_covers() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    let mut trims = Vec::new();
    for _ in 0..4 {
        writer.write_some(40).await;
        world.settle().await;
        trims.push(Lsn::count(world.status(STREAM).await.description.trim));
        assert_eq!(world.restored(STREAM).await, writer.digest());
    }
    assert_eq!(trims, [39, 40, 79, 119]);
    let reported = world.reported(STREAM);
    assert_eq!(
        lsns(&reported),
        [119, 159],
        "without a window, only the two newest are kept"
    );
    assert_eq!(reported.failure, None);
    assert!(reported.restorable_from_millis <= reported.restorable_to_millis);
}

#[tokio::test]
async fn a_snapshot_never_ends_within_a_turn_and_interrupted_turns_are_trimmed() {
    let (world, mut writer) = World::ordering(with_window(1_000_000)).await;
    writer.write_some(40).await;
    writer.write_slices(10, 4).await;
    world.settle().await;
    assert!(lsns(&world.reported(STREAM)).iter().all(|lsn| *lsn <= 40));
    assert_eq!(world.restored(STREAM).await, writer.digest());

    writer.fence().await;
    for _ in 0..3 {
        writer.write_some(40).await;
        writer.write_slices(10, 10).await;
        world.settle().await;
        assert_eq!(world.restored(STREAM).await, writer.digest());
        let reported = world.reported(STREAM);
        assert_eq!(reported.failure, None);
        // Each pass adds 40 records and 10 slices after the interrupted write.
        let within = |lsn: &u64| *lsn > 44 && (41..50).contains(&((*lsn - 44) % 50));
        assert!(!lsns(&reported).iter().any(within), "{:?}", lsns(&reported));
    }
    assert!(Lsn::count(world.status(STREAM).await.description.trim) > 44);
}

#[tokio::test]
async fn a_snapshot_is_created_only_when_it_is_due() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    world.settle().await;
    writer.write_some(4).await;
    world.settle().await;
    assert_eq!(lsns(&world.reported(STREAM)), [0], "little was written");

    world.clock.advance(AGE_MAX + Duration::from_secs(1));
    world.settle().await;
    assert_eq!(lsns(&world.reported(STREAM)), [3, 4], "the newest snapshot is old");

    let asked = wire::StreamOrder {
        begun_from_millis: world.clock.wall().as_unix_millis() + 5000,
        ..order_of(STREAM)
    };
    world.carry_out(&[asked]).await;
    let reported = world.reported(STREAM);
    assert_eq!(lsns(&reported), [3, 4, 4]);
    let begun_at = reported.snapshots[2].begun_at_millis;
    assert_eq!(begun_at, world.clock.wall().as_unix_millis() + 5000);

    world.clock.advance(AGE_MAX + Duration::from_secs(1));
    world.settle().await;
    let reported = world.reported(STREAM);
    assert_eq!(
        lsns(&reported),
        [3, 4],
        "of two snapshots of one position, the later one is kept"
    );
    assert_eq!(reported.snapshots[1].begun_at_millis, begun_at);
}

#[tokio::test]
async fn only_the_files_that_the_restore_window_needs_are_kept() {
    let (world, mut writer) = World::ordering(with_window(200)).await;
    for _ in 0..20 {
        writer.write_some(40).await;
        world.settle().await;
        assert_eq!(world.restored(STREAM).await, writer.digest());
    }
    let reported = world.reported(STREAM);
    let window_from = world.clock.wall().as_unix_millis() - 200_000;
    assert!(reported.restorable_from_millis.unwrap() <= window_from);
    assert!(lsns(&reported)[0] > 400, "{:?}", lsns(&reported));
    let contents = world.clean.contents(STREAM).await.unwrap();
    assert!(
        contents.parts[0].last.get() > lsns(&reported)[0],
        "archive parts before the first snapshot are removed"
    );
    assert_eq!(Lsn::count(world.status(STREAM).await.description.trim), 759);
    let files = world.clean.objects.list(&folder(STREAM)).await.unwrap();
    let stored_bytes: u64 = files.iter().map(|file| file.size).sum();
    assert_eq!(reported.stored_bytes, stored_bytes, "snapshots and archive");

    // Time passes without writes.
    world.clock.advance(Duration::from_secs(10_000));
    world.settle().await;
    assert_eq!(
        lsns(&world.reported(STREAM)),
        lsns(&reported),
        "a clock that is ahead removes nothing"
    );
}

/// The store may contain something else than what was written.
#[tokio::test]
async fn data_that_cannot_be_read_back_does_not_count() {
    let cases = [
        (0, "the snapshot was written but cannot be loaded"),
        (100, "differs from what was written"),
    ];
    for (window, reason) in cases {
        let (world, mut writer) = World::ordering(with_window(window)).await;
        writer.write_some(40).await;
        world.settle().await;
        writer.write_some(40).await;
        world.faulty.set_flips_writes(true);
        world.snapshotter.pass().await;
        let failure = world.reported(STREAM).failure.unwrap();
        assert!(failure.contains(reason), "{failure}");
        let contents = world.clean.contents(STREAM).await.unwrap();
        assert_eq!(contents.snapshots.len(), 2);
        assert!(contents.orphans.is_empty(), "files of failed snapshots are removed");
        assert_eq!(Lsn::count(world.status(STREAM).await.description.trim), 39);

        world.faulty.set_flips_writes(false);
        world.clock.advance(Duration::from_secs(2));
        world.settle().await;
        assert_eq!(lsns(&world.reported(STREAM)).last(), Some(&79));
        assert_eq!(world.restored(STREAM).await, writer.digest());
    }
}

/// The log was trimmed by snapshots that do not exist any more.
#[tokio::test(start_paused = true)]
async fn a_missing_snapshot_after_a_trim_is_reported_and_nothing_is_removed() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    world.run_rounds(&mut writer, 3).await;
    let contents = world.clean.contents(STREAM).await.unwrap();
    let newest = &contents.snapshots[1].manifest;
    let status = world.status(STREAM).await.description;
    let point = |lsn: Option<Lsn>, chain| StreamPoint {
        lsn: lsn.unwrap(),
        chain,
    };
    writer.write_some(30).await;
    let now = world.status(STREAM).await.description;
    let trim = Trim {
        stream: STREAM,
        upto: newest.lsn.unwrap(),
        newest: point(now.tail, now.chain),
        second_newest: point(status.tail, status.chain),
        archived: None,
    };
    world.log.trim(trim).await.unwrap();
    world
        .faulty
        .inner
        .delete(&Path::from(newest.file.as_str()))
        .await
        .unwrap();

    let before = world.clean.objects.list(&folder(STREAM)).await.unwrap().len();
    assert!(world.snapshotter.pass().await);
    let failure = world.reported(STREAM).failure.unwrap();
    assert!(
        failure.contains("record 80 is missing: the log has dropped the records up to 119"),
        "{failure}"
    );
    let after = world.clean.objects.list(&folder(STREAM)).await.unwrap().len();
    assert_eq!(after, before);
}

/// The volume of the store was unmounted, which leaves an empty folder.
#[tokio::test]
async fn snapshots_in_another_store_do_not_trim_the_log() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    world.settle().await;

    let objects = world.clean.objects.list(&Path::from("v1")).await.unwrap();
    let removed = objects.into_iter().map(|object| object.location).collect();
    world.clean.objects.remove(removed).await.unwrap();
    for _ in 0..10 {
        writer.write_some(40).await;
        world.snapshotter.pass().await;
        world.clock.advance(Duration::from_secs(100));
    }
    assert_eq!(world.status(STREAM).await.description.trim, None);
    let failure = world.reported(STREAM).failure.unwrap();
    assert!(failure.contains("is its volume mounted?"), "{failure}");
}

#[tokio::test]
async fn a_snapshot_of_another_history_is_not_used() {
    let cases = [
        (0, "record 80 does not continue"),
        (100, "the snapshot at 79 does not belong to the history"),
    ];
    for (window, reason) in cases {
        let (world, mut writer) = World::ordering(order_of(STREAM)).await;
        world.run_rounds(&mut writer, 2).await;
        let mut other = world.clean.contents(STREAM).await.unwrap().snapshots.pop().unwrap();
        other.manifest.chain = Chain::from_stored(7);
        let stored = other.manifest.encode().unwrap().into();
        let path = other.name.manifest(STREAM);
        world.clean.objects.put(&path, stored).await.unwrap();

        writer.write_some(40).await;
        // With a restore window, records before the snapshot are read again for the archive.
        world.order(&[with_window(window)]);
        world.snapshotter.pass().await;
        let failure = world.reported(STREAM).failure.unwrap();
        assert!(failure.contains(reason), "{failure}");
        assert_eq!(world.clean.contents(STREAM).await.unwrap().snapshots.len(), 2);
    }
}

#[tokio::test]
async fn snapshots_with_lost_records_are_set_aside_and_new_ones_follow() {
    for window in [0, 10_000] {
        let (world, mut writer) = World::ordering(with_window(window)).await;
        world.run_rounds(&mut writer, 2).await;
        let (left, laggard) = (writer.digest(), world.log.laggard());
        writer.write_new(40).await;
        world.settle().await;
        let lost = world.clean.contents(STREAM).await.unwrap().snapshots.pop().unwrap();
        assert!(lost.manifest.lsn > Lsn::new(80));

        world.log.lose_all_but(laggard);
        world.clock.advance(Duration::from_secs(2));
        world.settle().await;
        assert_eq!(world.restored(STREAM).await, left);
        writer.continue_with_remaining_records(&world).await;
        let trim = world.status(STREAM).await.description.trim;
        for _ in 0..3 {
            writer.write_some(40).await;
            world.settle().await;
            assert_eq!(world.restored(STREAM).await, writer.digest());
        }
        assert_eq!(world.reported(STREAM).failure, None);
        assert!(
            world.status(STREAM).await.description.trim > trim,
            "the log drops records again"
        );
        let contents = world.clean.contents(STREAM).await.unwrap();
        assert!(contents.snapshots.iter().all(|snapshot| snapshot.name != lost.name));
        assert!(contents.orphans.is_empty(), "its file is kept for users");
        let file = Path::from(lost.manifest.file.as_str());
        assert!(world.clean.objects.head(&file).await.is_ok());
    }
}

/// Without a restore window, older snapshots are removed, and the survivor may have lagged behind all others.
#[tokio::test]
async fn snapshots_are_kept_if_all_of_them_have_lost_records() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    world.run_rounds(&mut writer, 2).await;
    let laggard = world.log.laggard();
    world.run_rounds(&mut writer, 2).await;
    let before = world.clean.objects.list(&folder(STREAM)).await.unwrap().len();
    world.log.lose_all_but(laggard);
    world.clock.advance(Duration::from_secs(2));
    assert!(world.snapshotter.pass().await);
    let failure = world.reported(STREAM).failure.unwrap();
    assert!(failure.contains("has no usable snapshot"), "{failure}");
    let after = world.clean.objects.list(&folder(STREAM)).await.unwrap().len();
    assert_eq!(after, before);
}

/// The archive has the records that the log has dropped.
#[tokio::test]
async fn a_lost_snapshot_is_replaced_with_the_help_of_the_archive() {
    let (world, mut writer) = World::ordering(with_window(1000)).await;
    world.run_rounds(&mut writer, 3).await;
    let contents = world.clean.contents(STREAM).await.unwrap();
    for lost in &contents.snapshots[1..] {
        let file = Path::from(lost.manifest.file.as_str());
        world.faulty.inner.delete(&file).await.unwrap();
    }
    writer.write_some(40).await;
    world.settle().await;
    assert_eq!(world.restored(STREAM).await, writer.digest());
    assert_eq!(
        lsns(&world.reported(STREAM)),
        [39, 159, 160],
        "the damaged snapshots were removed"
    );
}

#[tokio::test(start_paused = true)]
async fn a_failed_store_is_reported_and_work_continues_when_it_is_back() {
    let world = World::new(1);
    let other = StreamId::new(GroupId::new(0), 2);
    let mut writer = Writer::of(&world, STREAM, true).await;
    Writer::of(&world, other, false).await;
    world.order(&[order_of(STREAM), order_of(other)]);
    writer.write_some(40).await;
    world.settle().await;

    world.faulty.set_down(true);
    writer.write_some(40).await;
    assert!(world.snapshotter.pass().await);
    let reported = world.reported(STREAM);
    assert!(reported.failure.unwrap().contains("the object store failed"));
    assert_eq!(
        lsns(&world.reported(STREAM)),
        [39, 40],
        "the known snapshots are still reported"
    );
    assert!(world.clean.counts().failures.get() == 0);

    world.faulty.set_down(false);
    world.settle().await;
    assert_eq!(lsns(&world.reported(STREAM)), [39, 40], "the stream is paused");
    world.clock.advance(Duration::from_secs(2));
    world.settle().await;
    assert_eq!(
        (lsns(&world.reported(STREAM)), world.reported(STREAM).failure),
        (vec![40, 79], None)
    );
}

#[tokio::test]
async fn all_files_of_a_stream_are_removed_on_request() {
    let world = World::new(1);
    let other = StreamId::new(GroupId::new(0), 2);
    let mut writer = Writer::of(&world, STREAM, true).await;
    Writer::of(&world, other, false).await;
    world.order(&[with_window(1000), order_of(other)]);
    writer.write_some(40).await;
    world.settle().await;
    let remove = wire::StreamOrder {
        remove: true,
        ..with_window(1000)
    };
    world.carry_out(&[remove, order_of(other)]).await;
    assert!(world.clean.objects.list(&folder(STREAM)).await.unwrap().is_empty());
    let reported = world.reported(STREAM);
    assert!(reported.removed && reported.snapshots.is_empty());
    assert!(world.clean.newest(other, OPTIONS).await.unwrap().is_some());
}

/// Two platforms that use the same store have streams with the same numbers. The log of the other one may have dropped the records.
#[tokio::test]
async fn removing_a_stream_keeps_the_files_of_another_platform() {
    let (world, mut theirs) = World::ordering(order_of(STREAM)).await;
    world.run_rounds(&mut theirs, 2).await;
    let remove = wire::StreamOrder {
        remove: true,
        cluster: "ours".to_owned(),
        ..order_of(STREAM)
    };
    world.carry_out(&[remove]).await;
    let reported = world.reported(STREAM);
    assert!(reported.removed && !reported.unlisted, "{reported:?}");
    assert!(world.status(STREAM).await.description.trim.is_some());
    assert_eq!(world.restored(STREAM).await, theirs.digest());
}

/// The other platform may be newer and have manifests that this version cannot read.
#[tokio::test]
async fn nothing_is_removed_from_the_store_of_another_platform() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    writer.write_some(40).await;
    world.settle().await;

    // Another store is mounted in its place.
    world.put(STORE_NAME, r#"{"id":"theirs"}"#).await;
    let contents = world.clean.contents(STREAM).await.unwrap();
    for snapshot in &contents.snapshots {
        world.put(snapshot.name.manifest(STREAM), "of a later version").await;
    }
    let before = world.clean.objects.list(&folder(STREAM)).await.unwrap();
    let remove = wire::StreamOrder {
        remove: true,
        ..order_of(STREAM)
    };
    let restore = wire::StreamOrder {
        origin: Some(wire::Origin {
            origin: Some(wire::origin::Origin::RdbFile("imports/none.rdb".to_owned())),
        }),
        ..order_of(STREAM)
    };
    for order in [remove, restore, order_of(STREAM)] {
        world.order(&[order]);
        world.clock.advance(Duration::from_secs(10_000));
        world.snapshotter.pass().await;
        assert_eq!(world.clean.objects.list(&folder(STREAM)).await.unwrap(), before);
        let failure = world.reported(STREAM).failure.unwrap();
        assert!(
            failure.contains("not the one that holds the snapshots of this platform"),
            "{failure}"
        );
    }
}

#[tokio::test]
async fn changes_are_reported_until_the_control_plane_has_answered() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    writer.write_some(40).await;
    world.settle().await;
    for _ in 0..2 {
        assert_eq!(
            world.snapshotter.report().streams.len(),
            1,
            "no report was answered yet"
        );
    }
    world.order(&[order_of(STREAM)]);
    assert_eq!(world.snapshotter.report().streams.len(), 0);

    let waits = wire::SnapshotterOrders {
        works: false,
        streams: vec![order_of(STREAM)],
        ..wire::SnapshotterOrders::default()
    };
    world.snapshotter.handle_answer(world.snapshotter.report(), waits);
    assert_eq!(
        world.snapshotter.report().streams.len(),
        0,
        "a snapshotter that is not active reports nothing"
    );
}

/// The control plane may have been restarted with another copy of its database, which lacks earlier reports.
#[tokio::test]
async fn everything_is_reported_again_after_the_control_plane_has_restarted() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    writer.write_some(40).await;
    world.settle().await;
    let exchange = |control_process| {
        let orders = wire::SnapshotterOrders {
            works: true,
            streams: vec![order_of(STREAM)],
            control_process,
            ..wire::SnapshotterOrders::default()
        };
        world.snapshotter.handle_answer(world.snapshotter.report(), orders);
        world.snapshotter.report().streams.len()
    };
    exchange(7);
    assert_eq!(exchange(7), 0);
    // The new process has received the changes in the report that it answered.
    assert_eq!(exchange(8), 1);
    assert_eq!(exchange(8), 0);
}

#[tokio::test]
async fn a_snapshotter_works_only_while_it_is_active() {
    let world = World::new(1);
    let mut writer = Writer::of(&world, STREAM, false).await;
    writer.write_some(40).await;
    let works = |works| {
        let streams = vec![order_of(STREAM)];
        let orders = wire::SnapshotterOrders {
            works,
            streams,
            platform: Some("ours".to_owned()),
            ..wire::SnapshotterOrders::default()
        };
        world.snapshotter.handle_answer(world.snapshotter.report(), orders);
    };
    let has_snapshot = async || world.clean.newest(STREAM, OPTIONS).await.unwrap().is_some();
    let work_a_while = async || {
        let a_while = tokio::time::sleep(Duration::from_millis(200));
        world.snapshotter.run(Vec::new(), a_while).await;
    };
    works(true);
    work_a_while().await;
    assert!(
        !has_snapshot().await,
        "the control plane has not accepted the store yet"
    );
    works(false);
    work_a_while().await;
    assert!(!has_snapshot().await);
    works(true);
    let until_there = async {
        while !has_snapshot().await {
            tokio::task::yield_now().await;
        }
    };
    world.snapshotter.run(Vec::new(), until_there).await;
}

/// Snapshotters are upgraded first. Nodes of the previous version must be able to read their snapshots.
#[tokio::test]
async fn a_snapshot_has_the_engine_version_of_its_records() {
    let world = World::new(1);
    let mut writer = Writer::of(&world, STREAM, false).await;
    writer.engine_version = EngineVersion::new(ENGINE_VERSION.get() - 1);
    world.order(&[order_of(STREAM)]);
    for _ in 0..2 {
        writer.write_some(40).await;
        world.settle().await;
        let newest = world.clean.newest(STREAM, OPTIONS).await.unwrap().unwrap();
        assert_eq!(newest.manifest.engine_version, writer.engine_version);
    }
}

#[tokio::test]
async fn records_of_a_newer_engine_are_refused_with_their_version() {
    let world = World::new(1);
    let mut writer = Writer::of(&world, STREAM, false).await;
    let newer = EngineVersion::new(ENGINE_VERSION.get() + 1);
    writer.engine_version = newer;
    writer.write_some(1).await;
    world.order(&[order_of(STREAM)]);
    world.accept_store().await;
    world.snapshotter.pass().await;
    let failure = world.reported(STREAM).failure.unwrap();
    assert_eq!(
        failure,
        format!(
            "the stream has records of engine version {newer}, but this snapshotter supports only up to {ENGINE_VERSION}: upgrade it"
        )
    );
}

#[tokio::test(start_paused = true)]
async fn for_a_stream_that_could_not_be_listed_only_the_failure_is_reported() {
    let world = World::new(1);
    Writer::of(&world, STREAM, false).await;
    world.faulty.set_down(true);
    world.order(&[order_of(STREAM)]);
    world.snapshotter.pass().await;
    let reported = world.reported(STREAM);
    assert!(reported.unlisted && reported.failure.is_some());

    world.faulty.set_down(false);
    world.clock.advance(Duration::from_secs(2));
    world.settle().await;
    let reported = world.reported(STREAM);
    assert!(!reported.unlisted && reported.failure.is_none());
}

/// A log at its limit grants no credit, so its tails no longer move.
#[tokio::test]
async fn a_full_log_takes_writes_again_once_a_snapshotter_is_active() {
    let limit_bytes = 100_000;
    for (had_snapshots, writes_new_keys) in [(false, false), (false, true), (true, false), (true, true)] {
        let world = World::new(1);
        let mut writer = Writer::of(&world, STREAM, false).await;
        if had_snapshots {
            world.order(&[order_of(STREAM)]);
            world.run_rounds(&mut writer, 3).await;
        }
        while world.status(STREAM).await.retained_bytes < limit_bytes {
            if writes_new_keys {
                writer.write_new(10).await;
            } else {
                writer.write_some(10).await;
            }
        }
        world.carry_out(&[order_of(STREAM)]).await;
        let retained_bytes = world.status(STREAM).await.retained_bytes;
        assert!(
            retained_bytes < 500,
            "{retained_bytes} bytes are retained. There were snapshots: {had_snapshots}, new keys: {writes_new_keys}"
        );
        assert_eq!(world.restored(STREAM).await, writer.digest());
        let newest = world.reported(STREAM).snapshots.pop().unwrap();
        assert_eq!(newest.lsn, writer.moments.len() as u64);
    }
}

#[tokio::test]
async fn a_snapshot_is_due_earlier_while_the_log_is_short_of_space() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    for records in [40, 40, 20] {
        writer.write_some(records).await;
        world.settle().await;
    }
    assert_eq!(lsns(&world.reported(STREAM)), [40, 79], "little was written since");
    // No more writes are possible.
    world.log.grant_credit(0);
    world.clock.advance(Duration::from_secs(1));
    world.settle().await;
    assert_eq!(lsns(&world.reported(STREAM)), [99, 100]);
    assert!(world.status(STREAM).await.retained_bytes < 500);
    assert_eq!(world.restored(STREAM).await, writer.digest());
}

/// Writes three records, which are too few for a snapshot even while the log is short of space.
async fn write_little(writer: &mut Writer) {
    for value in [b"1", b"2", b"3"] {
        let set = Effect::set(b"key", value);
        writer.write(&[set]).await;
    }
}

#[tokio::test]
async fn many_shards_with_few_records_do_not_fill_the_log_forever() {
    let world = World::new(1);
    let streams = [1, 2, 3, 4, 5].map(|number| StreamId::new(GroupId::new(0), number));
    let mut writers = Vec::new();
    for stream in streams {
        writers.push(Writer::of(&world, stream, false).await);
    }
    world.carry_out(&streams.map(order_of)).await;
    for writer in &mut writers {
        write_little(writer).await;
    }
    // No more writes are possible.
    world.log.grant_credit(0);
    world.settle().await;
    for stream in streams {
        assert_eq!(
            lsns(&world.reported(stream)),
            [0],
            "not at once, which would create snapshots constantly"
        );
    }
    world.clock.advance(AGE_MAX_WHILE_SHORT + Duration::from_secs(1));
    world.settle().await;
    for (stream, writer) in streams.into_iter().zip(&writers) {
        assert_eq!(lsns(&world.reported(stream)), [2, 3]);
        assert_eq!(Lsn::count(world.status(stream).await.description.trim), 2);
        assert_eq!(world.restored(stream).await, writer.digest());
    }
}

/// The snapshot was created while the log had space. No new writes can make another one due.
#[tokio::test]
async fn a_snapshot_of_the_whole_log_does_not_keep_the_log_full() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    world.settle().await;
    write_little(&mut writer).await;
    world.clock.advance(AGE_MAX + Duration::from_secs(1));
    world.settle().await;
    assert_eq!(lsns(&world.reported(STREAM)), [0, 3]);
    world.log.grant_credit(0);
    world.clock.advance(AGE_MAX + Duration::from_secs(1));
    world.settle().await;
    assert_eq!(lsns(&world.reported(STREAM)), [2, 3]);
    assert_eq!(Lsn::count(world.status(STREAM).await.description.trim), 2);
    assert_eq!(world.restored(STREAM).await, writer.digest());
}

#[tokio::test]
async fn a_requested_snapshot_does_not_keep_a_full_log_full() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    world.settle().await;
    writer.write_some(20).await;
    world.log.grant_credit(0);
    let begun_from_millis = world.clock.wall().as_unix_millis();
    let asked = wire::StreamOrder {
        begun_from_millis,
        ..order_of(STREAM)
    };
    world.carry_out(&[asked]).await;
    let reported = world.reported(STREAM);
    assert_eq!(lsns(&reported), [19, 20]);
    assert!(reported.snapshots[1].begun_at_millis >= begun_from_millis);
    assert_eq!(Lsn::count(world.status(STREAM).await.description.trim), 19);
}

#[tokio::test]
async fn a_requested_snapshot_contains_everything_even_after_a_long_replay() {
    let world = World::new(1);
    let mut writer = Writer::of(&world, STREAM, false).await;
    writer.write_some(200).await;
    let begun_from_millis = world.clock.wall().as_unix_millis() - 50_000;
    let asked = wire::StreamOrder {
        begun_from_millis,
        ..order_of(STREAM)
    };
    world.order(&[asked]);
    world.accept_store().await;
    world.snapshotter.pass().await;
    let first = world.reported(STREAM).snapshots.pop().unwrap();
    assert!(
        first.lsn == 199 && first.begun_at_millis < begun_from_millis,
        "{first:?}"
    );
    world.settle().await;
    let newest = world.reported(STREAM).snapshots.pop().unwrap();
    assert!(
        newest.lsn == 200 && newest.begun_at_millis >= begun_from_millis,
        "{newest:?}"
    );
}

/// If the stream began empty, the log has all of its records.
#[tokio::test]
async fn a_damaged_first_manifest_is_fatal_only_if_the_stream_began_with_data() {
    for begins_with_snapshot in [false, true] {
        let world = World::new(1);
        let mut writer = Writer::of(&world, STREAM, false).await;
        let order = wire::StreamOrder {
            begins_with_snapshot,
            ..order_of(STREAM)
        };
        world.carry_out(&[order_of(STREAM)]).await;
        let first = world.clean.contents(STREAM).await.unwrap().snapshots.remove(0);
        let path = first.name.manifest(STREAM);
        world.clean.objects.put(&path, "damaged".into()).await.unwrap();
        writer.write_some(40).await;
        world.order(&[order]);
        // Drops the cached state.
        world.snapshotter.pass().await;
        world.settle().await;
        let failure = world.reported(STREAM).failure;
        assert_eq!(failure.is_some(), begins_with_snapshot, "{failure:?}");
        assert_eq!(world.clean.newest(STREAM, OPTIONS).await.is_ok(), !begins_with_snapshot);
    }
}

#[tokio::test]
async fn a_damaged_snapshot_of_an_idle_shard_is_replaced() {
    for newer in [0, 1] {
        let (world, mut writer) = World::ordering(with_window(10_000)).await;
        world.run_rounds(&mut writer, 3).await;
        let snapshots = world.clean.contents(STREAM).await.unwrap().snapshots;
        let damaged = &snapshots[snapshots.len() - 1 - newer].manifest.file;
        world.faulty.inner.delete(&Path::from(damaged.as_str())).await.unwrap();

        // The older snapshots are to be removed, so the two newest are loaded first.
        world.order(&[with_window(0)]);
        for _ in 0..5 {
            world.clock.advance(Duration::from_secs(3601));
            world.settle().await;
        }
        let reported = world.reported(STREAM);
        assert_eq!(reported.failure, None);
        assert!(reported.snapshots.len() <= 3, "{:?}", lsns(&reported));
        let snapshots = world.clean.contents(STREAM).await.unwrap().snapshots;
        let newest = &snapshots.last().unwrap().manifest;
        let loaded = world.clean.newest(STREAM, OPTIONS).await.unwrap().unwrap();
        assert_eq!(loaded.manifest, *newest);
    }
}

/// Otherwise, idle shards would gradually fill the log.
#[tokio::test]
async fn the_log_drops_the_records_of_an_idle_shard() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    world.settle().await;
    writer.write_some(20).await;
    for _ in 0..2 {
        world.clock.advance(AGE_MAX + Duration::from_secs(1));
        world.settle().await;
    }
    assert_eq!(lsns(&world.reported(STREAM)), [19, 20]);
    assert!(world.status(STREAM).await.retained_bytes < 500);
    assert_eq!(world.restored(STREAM).await, writer.digest());
}

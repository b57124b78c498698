//! Initial data of streams: restores and imports.

use std::time::Duration;

use object_store::ObjectStoreExt;
use object_store::path::Path;
use tenure_engine::{Effect, EventClasses, Image, MetadataChange, key_slot, rdb};
use tenure_log::{Delete, Log};
use tenure_types::{Clock, GroupId, StreamId, WallTime};
use tenure_wire::control_v1 as wire;
use tenure_wire::control_v1::origin::Origin;

use super::STREAM;
use super::world::{OPTIONS, World, Writer, order_of};

/// Creates a new stream and an order with its initial data.
pub(super) fn beginning(number: u32, origin: Origin) -> (StreamId, wire::StreamOrder) {
    let stream = StreamId::new(GroupId::new(0), number);
    let order = wire::StreamOrder {
        origin: Some(wire::Origin { origin: Some(origin) }),
        ..order_of(stream)
    };
    (stream, order)
}

/// Returns the origin with the records of [`STREAM`] up to a time, and all up to a position.
fn moment_upto(at_millis: u64, upto_lsn: u64) -> Origin {
    let moment = wire::Moment {
        stream: STREAM.to_bits(),
        at_millis,
        upto_lsn,
        ..wire::Moment::default()
    };
    Origin::Moments(wire::Moments {
        moments: vec![moment],
        are_parents: false,
    })
}

pub(super) fn moment(at: WallTime) -> Origin {
    moment_upto(at.as_unix_millis(), 0)
}

pub(super) fn with_window() -> wire::StreamOrder {
    wire::StreamOrder {
        restore_window_seconds: 1_000_000,
        ..order_of(STREAM)
    }
}

#[tokio::test]
async fn every_moment_of_the_window_is_restored_as_it_was() {
    let (world, mut writer) = World::ordering(with_window()).await;
    world.settle().await;
    for _ in 0..5 {
        writer.write_some(37).await;
        world.settle().await;
    }
    writer.write_some(5).await;
    assert!(world.status(STREAM).await.description.trim.is_some());
    for (number, at) in (2..).zip((0..writer.moments.len()).step_by(11)) {
        let (written_at, digest) = writer.moments[at];
        // Between two records, the data is that after the first.
        let between = WallTime::from_unix_millis(written_at.as_unix_millis() + 500);
        let (stream, order) = beginning(number, moment(between));
        world.carry_out(&[with_window(), order]).await;
        assert_eq!(world.reported(stream).failure, None);
        let begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
        assert_eq!(begun.image.digest(), digest, "after record {}", at + 1);
        assert_eq!(begun.manifest.lsn, None);
    }
}

/// This happens if snapshots were late and much was written before the first one.
#[tokio::test]
async fn moments_before_the_first_snapshot_can_be_restored() {
    let (world, mut writer) = World::ordering(with_window()).await;
    world.run_rounds(&mut writer, 3).await;
    assert!(world.status(STREAM).await.description.trim.is_some());
    assert_eq!(world.reported(STREAM).restorable_from_millis, Some(0));
    let (written_at, digest) = writer.moments[3];
    let (stream, order) = beginning(2, moment(written_at));
    world.carry_out(&[with_window(), order]).await;
    assert_eq!(world.reported(stream).failure, None);
    let begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
    assert_eq!(begun.image.digest(), digest);
}

#[tokio::test]
async fn a_restored_stream_continues_from_its_initial_data() {
    let world = World::new(1);
    let mut source = Writer::of(&world, STREAM, true).await;
    source.write_some(40).await;
    let (stream, order) = beginning(2, moment(world.clock.wall()));
    world.carry_out(&[with_window(), order.clone()]).await;
    let begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
    assert_eq!(begun.image.digest(), source.digest());

    let mut writer = Writer::of(&world, stream, true).await;
    writer.begin_with(begun.image);
    for _ in 0..4 {
        writer.write_some(40).await;
        // The order is repeated until the control plane knows that it was carried out.
        world.carry_out(&[with_window(), order.clone()]).await;
        assert_eq!(world.restored(stream).await, writer.digest());
    }
    assert!(world.status(stream).await.description.trim.is_some());
    let newest = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
    assert!(
        newest.manifest.begins_with_data,
        "its records alone cannot reproduce its data"
    );
}

#[tokio::test]
async fn a_moment_before_the_window_is_refused_with_the_earliest_one() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    world.run_rounds(&mut writer, 4).await;
    let (stream, order) = beginning(2, moment(writer.moments[3].0));
    world.carry_out(&[order_of(STREAM), order]).await;
    let failure = world.reported(stream).failure.unwrap();
    // 120 seconds after the start of the clock.
    assert_eq!(
        failure,
        "stream-0-1 cannot be restored to 2023-11-14T22:13:24Z: \
         the earliest moment that can be restored is 2023-11-14T22:15:19Z"
    );
    assert!(world.clean.newest(stream, OPTIONS).await.unwrap().is_none());
}

#[tokio::test]
async fn a_deleted_stream_can_be_restored_from_its_archive() {
    let (world, mut writer) = World::ordering(with_window()).await;
    world.run_rounds(&mut writer, 3).await;
    world.log.delete(Delete { stream: STREAM }).await.unwrap();
    let (written_at, digest) = writer.moments[100];
    let (stream, order) = beginning(2, moment(written_at));
    world.carry_out(&[with_window(), order]).await;
    let begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
    assert_eq!(begun.image.digest(), digest);

    world.clock.advance(Duration::from_secs(60));
    let (stream, order) = beginning(3, moment(world.clock.wall()));
    world.carry_out(&[with_window(), order]).await;
    let failure = world.reported(stream).failure.unwrap();
    assert!(
        failure.contains("it was deleted from the log, and its archive ends at 2023-11-14T22:15:20Z"),
        "{failure}"
    );
}

/// The snapshots with lost records may not have been set aside yet.
#[tokio::test]
async fn a_copy_contains_no_records_that_the_log_has_lost() {
    let (world, mut writer) = World::ordering(with_window()).await;
    writer.write_some(40).await;
    world.settle().await;
    let (left, laggard) = (writer.digest(), world.log.laggard());
    writer.write_new(40).await;
    world.settle().await;
    assert!(world.reported(STREAM).snapshots.last().unwrap().lsn > 40);
    world.log.lose_all_but(laggard);

    let (stream, order) = beginning(2, moment(world.clock.wall()));
    world.carry_out(&[order]).await;
    assert_eq!(world.reported(stream).failure, None);
    let begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
    assert_eq!(begun.image.digest(), left);

    // The log still had all records when the copy was requested.
    let all = moment_upto(world.clock.wall().as_unix_millis(), 80);
    let (stream, order) = beginning(3, all);
    world.carry_out(&[order]).await;
    let failure = world.reported(stream).failure.unwrap();
    assert!(
        failure.contains("has only 40 of the 80 records that stream-0-1 had"),
        "{failure}"
    );
}

#[tokio::test]
async fn an_import_takes_all_libraries_but_only_keys_of_the_slots_that_have_not_expired() {
    let world = World::new(1);
    let now = world.clock.wall().as_unix_millis();
    let mut image = Image::new(OPTIONS);
    for (key, expires_at) in [
        ("foo", None),
        ("over", Some(now - 1)),
        ("soon", Some(now + 1000)),
        ("bar", None),
    ] {
        image
            .write(Effect::Set {
                key: key.as_bytes(),
                value: b"value",
                expires_at: expires_at.map(WallTime::from_unix_millis),
            })
            .unwrap();
    }
    let (name, code) = (b"l", b"#!lua name=l\n");
    image.write_metadata(MetadataChange::SetLibrary { name, code }).unwrap();
    let classes = EventClasses::parse(b"KA").unwrap();
    image.write_metadata(MetadataChange::Notify { classes }).unwrap();
    let mut file = Vec::new();
    rdb::write(&image, &[], &mut file).unwrap();
    world.put("imports/dump.rdb", file).await;

    let (stream, mut order) = beginning(2, Origin::RdbFile("imports/dump.rdb".to_owned()));
    let without: u32 = key_slot(b"bar").get().into();
    order.slots = vec![
        wire::SlotRange {
            first: 0,
            last: without - 1,
        },
        wire::SlotRange {
            first: without + 1,
            last: 16383,
        },
    ];
    world.carry_out(&[order]).await;
    let mut begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
    assert_eq!(begun.manifest.keys, 2);
    assert_eq!(begun.image.metadata().libraries, image.metadata().libraries);
    assert_eq!(
        begun.image.metadata().event_classes,
        EventClasses::default(),
        "settings are not imported"
    );
    for (key, is_there) in [("foo", true), ("over", false), ("soon", true), ("bar", false)] {
        assert_eq!(begun.image.peek(key.as_bytes()).unwrap().is_some(), is_there, "{key}");
    }
}

#[tokio::test]
async fn a_compressed_file_is_imported() {
    let world = World::new(1);
    let name = "imports/dump.rdb";
    world.put(name, super::compressed::LZ4).await;
    let (stream, order) = beginning(2, Origin::RdbFile(name.to_owned()));
    world.carry_out(&[order]).await;
    let mut begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
    assert_eq!(begun.image.string(b"foo").unwrap().unwrap().len(), 200_000);
}

#[tokio::test]
async fn a_file_that_unpacks_to_too_much_is_refused_even_if_its_keys_are_of_other_shards() {
    let world = World::new(1).with_options(|options| options.memory_bytes_max = 100_000);
    let (stream, order) = importing(&world, 2, &[("bar", 1)]).await;
    world.put("imports/2.rdb", super::compressed::LZ4).await;
    world.carry_out(&[order]).await;
    let failure = world.reported(stream).failure.unwrap();
    assert!(failure.contains("unpacks to more than 191200 bytes"), "{failure}");
}

/// Writes an RDB file with these keys, and returns an order to import it. The order has only the slot of the first key.
async fn importing(world: &World, number: u32, keys: &[(&str, usize)]) -> (StreamId, wire::StreamOrder) {
    let mut image = Image::new(OPTIONS);
    for (key, value_bytes) in keys {
        image
            .write(Effect::set(key.as_bytes(), &vec![b'v'; *value_bytes]))
            .unwrap();
    }
    let (mut file, name) = (Vec::new(), format!("imports/{number}.rdb"));
    rdb::write(&image, &[], &mut file).unwrap();
    world.put(name.as_str(), file).await;
    let (stream, mut order) = beginning(number, Origin::RdbFile(name));
    let slot = key_slot(keys[0].0.as_bytes()).get().into();
    order.slots = vec![wire::SlotRange {
        first: slot,
        last: slot,
    }];
    (stream, order)
}

#[tokio::test]
async fn an_rdb_file_may_be_larger_than_the_memory_for_one_shard() {
    let world = World::new(1).with_options(|options| options.memory_bytes_max = 1 << 20);
    let (stream, order) = importing(&world, 2, &[("foo", 10), ("bar", 2 << 20)]).await;
    world.carry_out(&[order]).await;
    assert_eq!(world.reported(stream).failure, None);
    let begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
    assert_eq!(begun.manifest.keys, 1);
}

#[tokio::test]
async fn an_import_that_needs_too_much_memory_is_refused_with_a_hint() {
    let world = World::new(1).with_options(|options| options.memory_bytes_max = 1 << 20);
    let cases = [
        (200_000, 100_000, None),
        (0, 100_000, None),
        // The last write of a full shard has taken it beyond its limit.
        (90_000, 100_000, None),
        (
            50_000,
            100_000,
            Some(
                "the data of shard 0001 needs more than its 50000 bytes: create the cluster with more memory or shards",
            ),
        ),
        (
            4 << 20,
            2 << 20,
            Some("needs more than the 1048576 bytes that the snapshotter may use: raise its memory_bytes, or"),
        ),
    ];
    for (number, (memory_bytes, value_bytes, expected)) in (2..).zip(cases) {
        let (stream, mut order) = importing(&world, number, &[("foo", value_bytes)]).await;
        order.memory_bytes = memory_bytes;
        world.carry_out(&[order]).await;
        let failure = world.reported(stream).failure;
        let is_as_expected = match (&failure, expected) {
            (Some(failure), Some(expected)) => failure.contains(expected),
            (failure, expected) => failure.is_none() && expected.is_none(),
        };
        assert!(is_as_expected, "{failure:?}");
    }
}

#[tokio::test]
async fn a_moment_from_before_a_lower_memory_limit_needs_the_memory_of_that_time() {
    let world = World::new(1);
    Writer::of(&world, STREAM, true).await.write_some(40).await;
    let (stream, mut order) = beginning(2, moment(world.clock.wall()));
    order.memory_bytes = 100;
    world.carry_out(&[with_window(), order]).await;
    let reported = world.reported(stream);
    assert!(
        reported
            .failure
            .unwrap()
            .contains("create the new cluster with as much memory")
    );
    assert!(reported.failure_is_final && reported.snapshots.is_empty());
}

/// A missing file may still be uploaded, so the import is retried. Other errors are final.
#[tokio::test(start_paused = true)]
async fn a_failed_import_names_the_file_and_says_whether_a_retry_may_succeed() {
    let world = World::new(1);
    world.put("imports/bad.rdb", "no RDB file").await;
    let cases = [
        ("imports/none.rdb", "imports/none.rdb is not in the object store", false),
        ("imports/bad.rdb", "imports/bad.rdb cannot be imported", true),
        (
            "v1/streams/0/x.rdb",
            "\"v1/streams/0/x.rdb\" is not a path below imports/",
            true,
        ),
    ];
    for (number, (file, reason, is_final)) in (2..).zip(cases) {
        let (stream, order) = beginning(number, Origin::RdbFile(file.to_owned()));
        world.carry_out(&[order]).await;
        let reported = world.reported(stream);
        let failure = reported.failure.unwrap();
        assert!(failure.contains(reason), "{failure}");
        assert_eq!(reported.failure_is_final, is_final, "{failure}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_that_is_still_being_copied_is_imported_once_it_is_complete() {
    let world = World::new(1);
    let (stream, order) = importing(&world, 2, &[("foo", 10)]).await;
    let (objects, path) = (&world.faulty.inner, Path::from("imports/2.rdb"));
    let whole = objects.get(&path).await.unwrap().bytes().await.unwrap();
    let put = async |bytes| world.put(path.clone(), whole.slice(..bytes)).await;
    put(whole.len() / 2).await;
    world.order(&[order]);
    let copying = async {
        // Time advances only after the first half was read.
        tokio::time::sleep(Duration::from_millis(1)).await;
        put(whole.len() - 1).await;
    };
    tokio::join!(world.settle(), copying);
    let reported = world.reported(stream);
    let failure = reported.failure.unwrap();
    assert!(
        failure.contains("still being written") && !reported.failure_is_final,
        "{failure}"
    );

    put(whole.len()).await;
    world.clock.advance(Duration::from_secs(60));
    world.settle().await;
    assert_eq!(world.reported(stream).snapshots.len(), 1);
}

/// Two platforms that use the same store have streams with the same numbers.
#[tokio::test]
async fn a_stream_never_begins_with_snapshots_of_another_platform() {
    let world = World::new(1);
    let mut source = Writer::of(&world, STREAM, true).await;
    source.write_some(10).await;
    let (stream, order) = beginning(2, moment(world.clock.wall()));
    let theirs = wire::StreamOrder {
        cluster: "theirs".to_owned(),
        ..order.clone()
    };
    world.carry_out(&[theirs]).await;
    assert_eq!(world.reported(stream).snapshots.len(), 1);

    world.carry_out(&[]).await;
    world.carry_out(&[order]).await;
    let reported = world.reported(stream);
    assert!(reported.unlisted && reported.snapshots.is_empty(), "{reported:?}");
    let failure = reported.failure.unwrap();
    assert!(failure.contains("of the cluster \"theirs\" of"), "{failure}");
}

#[tokio::test]
async fn a_position_within_a_turn_restores_the_data_before_the_turn() {
    let world = World::new(1);
    let mut source = Writer::of(&world, STREAM, true).await;
    source.write_some(5).await;
    let before = source.digest();
    source.write_slices(4, 4).await;
    let after = source.digest();
    source.write_some(1).await;
    for (number, upto_lsn, digest) in [(2, 5, before), (3, 6, before), (4, 8, before), (5, 9, after)] {
        let moment = moment_upto(0, upto_lsn);
        let (stream, order) = beginning(number, moment);
        world.carry_out(&[with_window(), order]).await;
        assert_eq!(world.reported(stream).failure, None);
        let begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
        assert_eq!(begun.image.digest(), digest, "up to {upto_lsn}");
    }
}

/// The clock of a data node was ahead for a while, and times never decrease within a stream.
#[tokio::test]
async fn a_copy_of_now_has_all_acknowledged_writes_despite_clock_skew() {
    let world = World::new(1);
    let mut source = Writer::of(&world, STREAM, true).await;
    source.write_some(10).await;
    let now = world.clock.wall();
    source.write_some(30).await;
    let acknowledged = source.digest();
    world.order(&[with_window()]);
    for (number, later) in [(2, 0), (4, 80)] {
        // In the second pass, there are a snapshot of exactly that moment and newer ones.
        world.settle().await;
        source.write_some(later).await;
        world.settle().await;
        for (number, upto_lsn, digest) in [(number, 40, acknowledged), (number + 1, 0, source.moments[9].1)] {
            let moment = moment_upto(now.as_unix_millis(), upto_lsn);
            let (stream, order) = beginning(number, moment);
            world.carry_out(&[with_window(), order]).await;
            assert_eq!(world.reported(stream).failure, None);
            let begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
            assert_eq!(begun.image.digest(), digest, "up to {upto_lsn}");
        }
    }
}

/// The time of the copy decides which keys have expired.
#[tokio::test]
async fn a_copy_has_the_time_of_its_moment_and_not_that_of_the_snapshotter() {
    let world = World::new(1);
    let mut source = Writer::of(&world, STREAM, true).await;
    source.write_some(10).await;
    let at = WallTime::from_unix_millis(world.clock.wall().as_unix_millis() + 5);
    world.clock.advance(Duration::from_secs(1_000_000));
    let (stream, order) = beginning(2, moment(at));
    world.carry_out(&[order]).await;
    let begun = world.clean.newest(stream, OPTIONS).await.unwrap().unwrap();
    assert_eq!(begun.manifest.written_at, at);
}

#[tokio::test]
async fn a_child_gets_its_slots_of_all_parents_up_to_their_seals_once_it_has_an_owner() {
    let (world, mut first) = World::ordering(with_window()).await;
    let other = StreamId::new(GroupId::new(0), 2);
    let mut second = Writer::of(&world, other, true).await;
    // The slots are 3300, 7365, 11298 and 15495. The rename crosses the border of the child.
    first
        .write(&[
            Effect::set(b"b", b"1"),
            Effect::Rename { from: b"b", to: b"c" },
            Effect::set(b"b", b"2"),
        ])
        .await;
    second.write(&[Effect::set(b"d", b"3"), Effect::set(b"a", b"4")]).await;
    let parent = |stream: StreamId| wire::Moment {
        stream: stream.to_bits(),
        ..wire::Moment::default()
    };
    let moments = vec![parent(STREAM), parent(other)];
    let (child, mut order) = beginning(
        3,
        Origin::Moments(wire::Moments {
            moments,
            are_parents: true,
        }),
    );
    order.slots = vec![wire::SlotRange {
        first: 4096,
        last: 12_287,
    }];
    world.order(&[order]);
    first.write(&[Effect::Metadata(MetadataChange::Seal { plan: 3 })]).await;
    second
        .write(&[Effect::Metadata(MetadataChange::Seal { plan: 3 })])
        .await;
    world.settle().await;
    let reported = world.reported(child);
    assert_eq!((reported.snapshots.len(), reported.failure), (0, None));

    world.clock.advance(Duration::from_secs(60));
    Writer::of(&world, child, true).await;
    world.settle().await;
    let begun = world.clean.newest(child, OPTIONS).await.unwrap().unwrap();
    let mut expected = Image::new(OPTIONS);
    expected
        .write_all([Effect::set(b"c", b"1"), Effect::set(b"d", b"3")].into_iter())
        .unwrap();
    assert_eq!(begun.image.digest(), expected.digest());
    let sealed_at = second.moments[1].0;
    assert_eq!(begun.manifest.written_at, sealed_at);
    assert_eq!(
        world.reported(child).restorable_from_millis,
        Some(sealed_at.as_unix_millis())
    );
}

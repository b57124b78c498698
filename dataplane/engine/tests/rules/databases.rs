//! Databases: each has keys of its own, and they share the memory limit, the expiry and the log.

use tenure_engine::{Cursor, DatabaseNumber, Effect, Effects, Image, ImageOptions, Mode, Random, rdb};
use tenure_types::EvictionPolicy;

use crate::harness::{Shard, after, at, dump, options, run_any};

const NO_DATABASE: &str = "(error) ERR DB index is out of range";
const NO_INTEGER: &str = "(error) ERR value is not an integer or out of range";
const TOO_LARGE: &str = "(error) ERR value is out of range, value must between -2147483648 and 2147483647";
const SAME: &str = "(error) ERR source and destination objects are the same";

fn number(number: u64) -> DatabaseNumber {
    DatabaseNumber::new(number).unwrap()
}

#[test]
fn a_key_can_be_moved_to_a_database_that_does_not_have_it() {
    Shard::new().check(&[
        ("SET a 1 EX 100", "OK"),
        ("MOVE a 0", SAME),
        ("MOVE a 16", NO_DATABASE),
        ("MOVE a -1", NO_DATABASE),
        ("MOVE a x", NO_INTEGER),
        ("MOVE a 9999999999", TOO_LARGE),
        ("MOVE nope 1", "(integer) 0"),
        ("MOVE a 15", "(integer) 1"),
        ("EXISTS a", "(integer) 0"),
        ("SET a 2", "OK"),
        ("MOVE a 15", "(integer) 0"),
        ("SELECT 15", "OK"),
        ("GET a", "\"1\""),
        ("TTL a", "(integer) 100"),
    ]);
}

#[test]
fn an_expired_key_is_no_obstacle_in_another_database() {
    let mut shard = Shard::new();
    shard.check(&[
        ("SELECT 1", "OK"),
        ("SET a old PX 5", "OK"),
        ("SELECT 0", "OK"),
        ("SET a new", "OK"),
    ]);
    shard.pass(5);
    shard.check(&[("MOVE a 1", "(integer) 1"), ("SELECT 1", "OK"), ("GET a", "\"new\"")]);
}

#[test]
fn a_key_can_be_copied_to_any_database() {
    Shard::new().check(&[
        ("HSET a f v", "(integer) 1"),
        ("COPY a b DB 0", "(integer) 1"),
        ("COPY a a DB 0", SAME),
        ("COPY a a DB 3", "(integer) 1"),
        ("COPY a a DB 3", "(integer) 0"),
        ("COPY a a DB 3 REPLACE", "(integer) 1"),
        ("COPY nope b DB 3", "(integer) 0"),
        ("COPY a b DB 16", NO_DATABASE),
        ("COPY a b DB 9999999999", TOO_LARGE),
        ("COPY a b DB x", NO_INTEGER),
        ("COPY a b DB", "(error) ERR syntax error"),
        ("SELECT 3", "OK"),
        ("HGET a f", "\"v\""),
        ("COPY a a", SAME),
        ("COPY a a DB 0 REPLACE", "(integer) 1"),
        ("DBSIZE", "(integer) 1"),
    ]);
}

#[test]
fn databases_can_be_swapped() {
    Shard::new().check(&[
        ("SET a 0", "OK"),
        ("SELECT 2", "OK"),
        ("SET a 2", "OK"),
        ("SWAPDB 0 2", "OK"),
        ("GET a", "\"0\""),
        ("SWAPDB 2 14", "OK"),
        ("DBSIZE", "(integer) 0"),
        ("SELECT 14", "OK"),
        ("GET a", "\"0\""),
        ("SWAPDB 14 14", "OK"),
        ("SELECT 0", "OK"),
        ("GET a", "\"2\""),
        ("SWAPDB x 16", "(error) ERR invalid first DB index"),
        ("SWAPDB 16 x", "(error) ERR invalid second DB index"),
        ("SWAPDB 0 9999999999", "(error) ERR invalid second DB index"),
        ("SWAPDB 0 16", NO_DATABASE),
    ]);
}

#[test]
fn only_flushall_removes_the_keys_of_other_databases() {
    // Few keys are removed one by one.
    for keys in [1, 10_000] {
        let mut shard = Shard::new();
        for database in 0..3 {
            shard.run(&format!("SELECT {database}"));
            let pairs: String = (0..keys).map(|key| format!(" {key} v")).collect();
            shard.run(&format!("MSET{pairs}"));
        }
        let all = format!("(integer) {keys}");
        shard.check(&[
            ("SELECT 1", "OK"),
            ("FLUSHDB", "OK"),
            ("DBSIZE", "(integer) 0"),
            ("RANDOMKEY", "(nil)"),
            ("SELECT 2", "OK"),
            ("DBSIZE", &all),
            ("SELECT 0", "OK"),
            ("DBSIZE", &all),
            ("FLUSHALL", "OK"),
            ("DBSIZE", "(integer) 0"),
        ]);
        let empty = Image::new(options()).memory_bytes();
        assert_eq!(shard.primary.memory_bytes(), empty);
    }
}

#[test]
fn a_cursor_means_the_same_in_every_database() {
    let mut image = Image::new(options());
    let mut scans = Vec::new();
    for database in [0, 15] {
        image.select(number(database));
        for key in 0..1_000 {
            image.write(Effect::set(format!("{key}").as_bytes(), b"v")).unwrap();
        }
        let (mut cursors, mut from) = (Vec::new(), Some(Cursor::START));
        while let Some(cursor) = from {
            assert!(cursor.get() < 1 << 53);
            cursors.push(cursor.get());
            from = image.keyspace().selected().scan(cursor, 10, |_| {});
        }
        scans.push(cursors);
    }
    assert_eq!(scans[0], scans[1]);
}

#[test]
fn any_commands_do_the_same_on_a_replica() {
    run_any(|random| {
        let (database, key) = (random.below(4), random.below(5));
        match random.below(12) {
            0..4 => format!("SELECT {database}"),
            4..7 => format!("SET {key} {}", random.below(1_000)),
            7 => format!("MOVE {key} {}", (database + 4) % 16),
            8 => format!("COPY {key} {} DB {} REPLACE", key + 5, database + 4),
            9 => format!("SWAPDB {database} {}", random.below(5)),
            10 => format!("RPUSH l{key} x"),
            _ => if random.below(4) == 0 { "FLUSHDB" } else { "DBSIZE" }.to_owned(),
        }
    });
}

/// One record may have the effects of several turns, and none of them depends on the records before.
#[test]
fn the_effects_of_each_record_begin_in_the_first_database() {
    let (mut primary, mut replica) = (Image::new(options()), Image::new(options()));
    for databases in [[3, 3, 0], [0, 3, 3], [3, 1, 3]] {
        for database in databases {
            primary.begin_turn(at(0), Mode::Primary);
            primary.select(number(database));
            primary
                .write(Effect::set(format!("{databases:?}").as_bytes(), b"v"))
                .unwrap();
        }
        replica.replay(at(0), &primary.take_effects()).unwrap();
        assert_eq!(dump(&primary), dump(&replica));
    }
    primary.select(number(3));
    primary.write(Effect::set(b"k", b"v")).unwrap();
    primary.write(Effect::set(b"k", b"w")).unwrap();
    let effects = primary.take_effects();
    let selects = Effects::of(&effects).filter(|effect| matches!(effect, Ok(Effect::Select { .. })));
    assert_eq!(selects.count(), 1);
}

#[test]
fn keys_expire_in_every_database() {
    let mut image = Image::new(options());
    image.begin_turn(at(0), Mode::Primary);
    for database in [0, 7, 15] {
        image.select(number(database));
        for key in 0..1_000_u32 {
            image
                .write(Effect::Set {
                    key: &key.to_le_bytes(),
                    value: b"v",
                    expires_at: Some(at(1)),
                })
                .unwrap();
        }
        image.write(Effect::set(b"stays", b"v")).unwrap();
    }
    image.begin_turn(at(1), Mode::Primary);
    let mut expired = 0;
    while image.next_expiry().is_some_and(|next| next <= at(1)) {
        expired += image.expire_some(100);
    }
    assert_eq!((expired, image.stats().expired), (3_000, 3_000));
    assert_eq!(image.keyspace().len(), 3);
    let mut replica = Image::new(options());
    replica.replay(at(1), &image.take_effects()).unwrap();
    assert_eq!(dump(&image), dump(&replica));
}

#[test]
fn the_databases_share_the_memory_limit() {
    for policy in [
        EvictionPolicy::AllKeysLru,
        EvictionPolicy::VolatileTtl,
        EvictionPolicy::AllKeysSieve,
    ] {
        let mut image = Image::new(ImageOptions { policy, ..options() });
        let mut replica = Image::new(ImageOptions { policy, ..options() });
        for database in [0, 7, 9] {
            image.begin_turn(at(0), Mode::Primary);
            image.select(number(database));
            for key in 0..2_000_u32 {
                image
                    .write(Effect::Set {
                        key: &key.to_le_bytes(),
                        value: &[b'v'; 100],
                        expires_at: Some(at(100_000)),
                    })
                    .unwrap();
            }
        }
        // The keys enter new queues meanwhile.
        image
            .write(Effect::SwapDatabases {
                one: number(7),
                other: number(3),
            })
            .unwrap();
        image.select(number(9));
        image.write(Effect::ClearDatabase).unwrap();
        image.set_limits(Some(image.memory_bytes() / 2), policy);
        let mut random = Random::new(1);
        while image.is_over_limit() {
            image.begin_turn(at(1), Mode::Primary);
            image.make_room(&mut random, 7, None).unwrap();
        }
        for database in [0, 3] {
            let left = image.keyspace().database(number(database)).len();
            assert!((100..1_900).contains(&left), "{policy}: {left} in {database}");
        }
        replica.replay(at(1), &image.take_effects()).unwrap();
        assert_eq!(dump(&image), dump(&replica));
    }
}

#[test]
fn a_file_has_the_keys_of_every_database() {
    let shard = after(&[
        "SET a 0",
        "SELECT 5",
        "SET a 5",
        "SET b 5 PX 100",
        "SELECT 15",
        "RPUSH l x",
    ]);
    let mut file = Vec::new();
    let written = rdb::write(&shard.primary, &[], &mut file).unwrap();
    assert_eq!(written.keys, 4);
    let mut copy = Image::new(options());
    assert_eq!(rdb::read(&file[..], &mut copy, |_, _| true).unwrap().keys, 4);
    assert_eq!(dump(&copy), dump(&shard.primary));
    assert_eq!(copy.digest(), shard.primary.digest());
}

#[test]
fn equal_keys_in_different_databases_are_different_data() {
    let mut shard = after(&["SET a 1"]);
    let digest = shard.primary.digest();
    shard.run("SWAPDB 0 1");
    assert_ne!(shard.primary.digest(), digest);
    shard.run("SWAPDB 0 1");
    assert_eq!(shard.primary.digest(), digest);
}

#[test]
fn the_average_time_to_live_is_that_of_the_keys_that_expire() {
    let mut shard = after(&["SET a v", "SELECT 2", "SET a v PX 5000", "SET b v PX 5000", "SET c v"]);
    let mut average = |database| shard.primary.average_time_to_live(number(database)).as_millis();
    assert_eq!((average(0), average(2), average(3)), (0, 5_000, 0));
}

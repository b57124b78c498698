//! RDB files that real servers saved: each key is read as it was written, and an error names content that is not supported.
//! `golden/rdb/README.md` describes the servers, and how the files were made.

use tenure_engine::rdb::{self, Dialect, Target};
use tenure_engine::{Cursor, Entry, Image, ValueRef};
use tenure_types::WallTime;

use crate::harness::{Shard, options, read_rdb};

/// Commands that each server ran.
const KEYS: &str = include_str!("golden/rdb/keys.txt");
/// Commands of the file with all formats of lists.
const LISTS: &str = include_str!("golden/rdb/lists.txt");

/// Name and content of a file.
macro_rules! golden {
    ($name:literal) => {
        ($name, include_bytes!(concat!("golden/rdb/", $name, ".rdb")).as_slice())
    };
}

#[test]
fn every_key_that_a_server_saved_is_read_as_it_was_written() {
    let files = [
        (golden!("redis-2.4.18"), "REDIS0002", 0),
        (golden!("redis-6.2.14"), "REDIS0009", 0),
        (golden!("redis-7.0.15"), "REDIS0010", 1),
        (golden!("redis-7.2.6"), "REDIS0011", 1),
        (golden!("redis-7.4.1"), "REDIS0012", 1),
        (golden!("redis-8.2.3"), "REDIS0012", 1),
        (golden!("redis-8.8.0"), "REDIS0014", 1),
        (golden!("valkey-8.0.1"), "REDIS0011", 1),
        (golden!("valkey-9.1.2"), "VALKEY080", 1),
    ];
    for ((name, file), begin, libraries) in files {
        println!("{name}");
        assert!(file.starts_with(begin.as_bytes()));
        // The oldest server has no expiries in milliseconds.
        let was_known = |line: &&str| begin != "REDIS0002" || !line.starts_with("PEXPIREAT");
        let lines = KEYS.lines().filter(|line| !line.starts_with('#'));
        let mut expected: Vec<_> = lines.filter(was_known).collect();
        expected.sort_unstable();

        let (image, read) = read_rdb(file).unwrap();
        assert_eq!(commands(&image), expected);
        assert_eq!((read.skipped, image.metadata().libraries.len()), (0, libraries));

        // Keys that are not wanted are skipped.
        let of_others = rdb::read(file, &mut Image::new(options()), |_, _| false).unwrap();
        assert_eq!((of_others.keys, of_others.skipped), (0, read.keys));
    }
}

#[test]
fn lists_that_a_server_saved_are_read_as_they_were_written() {
    let mut many: Vec<_> = LISTS.lines().filter(|line| !line.starts_with('#')).collect();
    many.sort_unstable();
    let one = vec![r#"RPUSH "k" "a" "b""#];
    let files = [
        (golden!("redis-6.2.14-list"), one.clone()),
        (golden!("redis-7.0.15-list"), one),
        (golden!("redis-7.0.15-lists"), many),
    ];
    for ((name, file), expected) in files {
        println!("{name}");
        assert_eq!(commands(&read_rdb(file).unwrap().0), expected);
    }
}

/// The server had the slots of `a`, `d`, `e` and `foo`. It was importing that of `bar`, and had some of its keys.
#[test]
fn keys_of_a_slot_that_a_server_was_still_getting_are_left_out() {
    let (_, file) = golden!("valkey-9.1.2-importing");
    let (image, read) = read_rdb(file).unwrap();
    let expected = ["a", "d", "e", "foo"].map(|key| format!("SET \"{key}\" \"value of {key}\""));
    assert_eq!(commands(&image), expected);
    assert_eq!(read.skipped, 1);
}

/// Sets in each of the three formats that servers save.
#[test]
fn every_set_that_a_server_saved_is_read_as_it_was_written() {
    for ((name, file), expected) in [
        (golden!("redis-6.2.14-set"), "SADD \"k\" \"a\" \"b\""),
        (golden!("redis-6.2.14-set-of-numbers"), "SADD \"k\" \"1\" \"2\""),
        (golden!("redis-7.2.6-set"), "SADD \"k\" \"a\" \"b\""),
    ] {
        assert_eq!(commands(&read_rdb(file).unwrap().0), [expected], "{name}");
    }
}

/// Streams in each of the three formats that servers save.
#[test]
fn every_stream_that_a_server_saved_is_read_or_skipped() {
    for (name, file) in [
        golden!("redis-6.2.14-stream"),
        golden!("redis-7.0.15-stream"),
        golden!("redis-7.2.6-stream"),
    ] {
        assert_eq!(
            commands(&read_rdb(file).unwrap().0),
            [r#"XADD "k" 1-1 "f" "v""#],
            "{name}"
        );
        let of_others = rdb::read(file, &mut Image::new(options()), |_, _| false).unwrap();
        assert_eq!(of_others.skipped, 1, "{name}");
    }
}

/// Both streams have IDs of recent messages. In the second one, XNACK has taken an entry from its consumer.
#[test]
fn streams_of_redis_8_keep_their_entries_and_all_pending_entries() {
    for ((name, file), owners) in [
        (golden!("redis-8.6.2-stream"), r#"[["c" "2"]]"#),
        (golden!("redis-8.8.0-stream"), r#"[["" "1"] ["c" "1"]]"#),
    ] {
        let mut shard = Shard::new();
        (shard.primary, shard.replica) = (read_rdb(file).unwrap().0, read_rdb(file).unwrap().0);
        assert_eq!(shard.run("XLEN k"), "(integer) 3", "{name}");
        assert_eq!(
            shard.run("XPENDING k g"),
            format!(r#"[(integer) 2 "1-1" "2-1" {owners}]"#)
        );
        let claimed = shard.run("XAUTOCLAIM k g d 1000000000000 0 JUSTID");
        assert_eq!(claimed.contains("2-1"), name.contains("8.8"), "{claimed}");
        let of_others = rdb::read(file, &mut Image::new(options()), |_, _| false).unwrap();
        assert_eq!(of_others.skipped, 1, "{name}");
    }
}

/// Hashes in each of the three formats that servers save.
#[test]
fn every_hash_with_expiring_fields_is_read_or_skipped_and_written_in_both_dialects() {
    for ((name, file), fields) in [
        (golden!("redis-7.4.1-fields"), 2),
        (golden!("redis-7.4.1-many-fields"), 13),
        (golden!("valkey-9.1.2-fields"), 2),
    ] {
        let mut pairs: Vec<_> = (1..=fields).map(|field| format!(" \"{field}\" \"v\"")).collect();
        pairs.sort_unstable();
        let expected = format!(
            "HMSET \"k\"{}\nHPEXPIREAT \"k\" 2145916800000 FIELDS 1 \"1\"",
            pairs.concat()
        );
        let (image, _) = read_rdb(file).unwrap();
        assert_eq!(commands(&image), [expected], "{name}");

        for (dialect, header) in [(Dialect::Valkey, b"VALKEY080"), (Dialect::Redis, b"REDIS0012")] {
            let mut written = Vec::new();
            let target = Target {
                dialect,
                ..Target::default()
            };
            rdb::write_for(target, &image, &[], &mut written).unwrap();
            assert!(written.starts_with(header));
            assert_eq!(read_rdb(&written).unwrap().0.digest(), image.digest(), "{name}");
        }

        let of_others = rdb::read(file, &mut Image::new(options()), |_, _| false).unwrap();
        assert_eq!(of_others.skipped, 1, "{name}");
    }
}

#[test]
fn keys_are_read_into_their_databases() {
    let (_, file) = golden!("valkey-9.1.2-database");
    let (image, _) = read_rdb(file).unwrap();
    let databases: Vec<_> = image.keyspace().databases().collect();
    assert_eq!((databases.len(), databases[0].number().get()), (1, 3));
    assert_eq!(commands(&image), ["SET \"k\" \"v\""]);
}

#[test]
fn what_a_server_saved_and_we_cannot_hold_is_refused_by_name() {
    let module = |name| format!("holds a value of the module \"{name}\", which is not supported");
    let files = [
        (golden!("refused/redis-7.4.1-bloom"), module("MBbloom--")),
        (golden!("refused/redis-7.4.1-json"), module("ReJSON-RL")),
        (golden!("refused/redis-7.4.1-series"), module("TSDB-TYPE")),
        (
            golden!("refused/redis-8.8.0-array"),
            "holds an array, which is not supported".to_owned(),
        ),
        (golden!("refused/redis-8.2.3-graph"), module("graphdata")),
        (golden!("refused/redis-8.2.3-vectors"), module("vectorset")),
    ];
    for ((name, file), expected) in files {
        println!("{name}");
        let error = read_rdb(file).unwrap_err().to_string();
        let (key, said) = error.split_once(" of the RDB file ").unwrap();
        assert!(key.starts_with("the key \"k\" at byte "), "{error}");
        assert_eq!(said, expected);
    }
}

/// Returns the commands that create the data of an image, in alphabetical order.
fn commands(image: &Image) -> Vec<String> {
    let mut commands = Vec::new();
    for database in image.keyspace().databases() {
        database.scan(Cursor::START, usize::MAX, |entry| {
            commands.push(write_of(entry));
            commands.extend(expiry_of(entry));
        });
    }
    commands.sort_unstable();
    commands
}

fn write_of(entry: &Entry) -> String {
    let key = quoted(entry.key());
    match entry.value() {
        ValueRef::String(value) => format!("SET {key} {}", quoted(value)),
        ValueRef::Hash(hash) => {
            let mut fields: Vec<_> = hash.fields().collect();
            fields.sort_unstable_by_key(|field| field.name);
            let pairs = fields
                .iter()
                .map(|field| format!(" {} {}", quoted(field.name), quoted(field.value)));
            let expiries = fields.iter().filter_map(|field| {
                let millis = field.expires_at?.as_unix_millis();
                Some(format!("\nHPEXPIREAT {key} {millis} FIELDS 1 {}", quoted(field.name)))
            });
            format!("HMSET {key}{}", pairs.chain(expiries).collect::<String>())
        }
        ValueRef::SortedSet(set) => {
            let elements = set.iter();
            let elements = elements.map(|(score, member)| format!(" {} {}", score.get(), quoted(member)));
            format!("ZADD {key}{}", elements.collect::<String>())
        }
        ValueRef::Stream(stream) => {
            let pair = |(field, value)| format!(" {} {}", quoted(field), quoted(value));
            let entries = stream.iter();
            let adds = entries.map(|(id, fields)| format!("XADD {key} {id}{}", fields.map(pair).collect::<String>()));
            adds.collect::<Vec<_>>().join("\n")
        }
        ValueRef::List(list) => {
            let elements = list.iter().map(|element| format!(" {}", quoted(element)));
            format!("RPUSH {key}{}", elements.collect::<String>())
        }
        ValueRef::Set(set) => {
            let mut members: Vec<_> = set.iter().map(|member| quoted(&member)).collect();
            members.sort_unstable();
            format!("SADD {key} {}", members.join(" "))
        }
    }
}

fn expiry_of(entry: &Entry) -> Option<String> {
    let (key, millis) = (quoted(entry.key()), entry.expires_at().map(WallTime::as_unix_millis)?);
    Some(if millis.is_multiple_of(1_000) {
        format!("EXPIREAT {key} {}", millis / 1_000)
    } else {
        format!("PEXPIREAT {key} {millis}")
    })
}

fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes.escape_ascii())
}

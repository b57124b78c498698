//! Sets: rules that a comparison with redis-server cannot check. `dataplane/compat/scripts/sets.txt` compares the replies.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use tenure_engine::{Change, CommandError, Effect, Effects, Operation, Protocol, Random, Set, SetChange};

use crate::harness::{self, Shard, after, change, quoted, words};
use crate::payload::{bytes, restored, sealed, unquoted};

fn shard_with(key: &str, members: usize) -> Shard {
    let words: String = (0..members).map(|number| format!(" member:{number:06}")).collect();
    after(&[&format!("SADD {key}{words}")])
}

#[test]
fn what_a_short_command_does_to_many_members_is_logged_in_few_bytes() {
    for line in [
        "SPOP s",
        "SPOP s 1",
        "SPOP s 9999",
        "SPOP s 10000",
        "SUNIONSTORE to s s",
        "SINTERSTORE to s s",
        "SDIFFSTORE to s none",
        "SDIFFSTORE s s none",
    ] {
        let bytes = shard_with("s", 10_000).logged_bytes(line);
        assert!((1..30).contains(&bytes), "{line}: {bytes} bytes");
    }
}

/// The log contains a member's name when it is added, and not again when it is removed.
#[test]
fn a_long_member_is_taken_without_its_name() {
    let mut shard = shard_with("s", 10);
    let mut args = words("SADD s");
    args.extend((b'a'..b'd').map(|letter| vec![letter; 100_000]));
    shard.run_args(&args);
    while shard.run("SPOP s") != "(nil)" {
        assert!(shard.effects_bytes < 30, "{}", shard.effects_bytes);
    }
}

/// Otherwise each SPOP would sort all members for the draw, here and on each replica.
#[test]
fn one_of_few_members_is_taken_by_its_name() {
    for (key, line) in [("words", "SPOP words"), ("numbers", "SPOP numbers 1")] {
        let mut shard = shard_with("words", 100);
        shard.run("SADD numbers 1 2 3");
        shard.run_alone(line).unwrap();
        let effects = shard.primary.take_effects();
        let effects: Vec<_> = Effects::of(&effects).map(Result::unwrap).collect();
        let [Effect::Change { key: changed, change }] = &effects[..] else {
            panic!("{line}: {effects:?}");
        };
        let removes_one = matches!(change, Change::Set(SetChange::Remove { members }) if members.len() == 1);
        assert!(*changed == key.as_bytes() && removes_one, "{line}: {change:?}");
    }
}

#[test]
fn a_set_of_which_nothing_is_left_goes_as_one_key() {
    for line in ["SPOP s 1000", "SPOP s 2000"] {
        let mut shard = shard_with("s", 1000);
        shard.run_alone(line).unwrap();
        let effects = shard.primary.take_effects();
        let effects: Vec<_> = Effects::of(&effects).map(Result::unwrap).collect();
        assert!(
            matches!(effects[..], [Effect::Remove { key: b"s" }]),
            "{line}: {effects:?}"
        );
    }
}

#[test]
fn what_changes_nothing_is_not_logged() {
    for line in [
        "SADD s member:000000 member:000001",
        "SREM s none",
        "SREM none a",
        "SPOP none",
        "SPOP s 0",
        "SMOVE s s member:000000",
        "SMOVE s to none",
        "SMOVE none s a",
        "SUNIONSTORE to none",
        "SINTERSTORE to s none",
        "SDIFFSTORE to s s",
    ] {
        let bytes = shard_with("s", 10).logged_bytes(line);
        assert_eq!(bytes, 0, "{line}");
    }
}

#[test]
fn what_would_be_copied_to_be_undone_is_counted_and_bounded_before() {
    let mut shard = Shard::new();
    for number in 0..400 {
        let member = format!("{number:03}{}", "x".repeat(100_000));
        let members = vec![member.as_bytes()];
        change(&mut shard.primary, b"s", SetChange::Add { members });
    }
    shard.run_alone("SETRANGE other 5000000 x").unwrap();
    shard.run_alone("COPY other kept DB 1").unwrap();
    let before = shard.primary.digest();
    let bytes_max = shard.primary.memory_bytes();
    shard.primary.begin_undoable(0);
    // The notes may take as much memory as the data had. Three removed values take a part of that.
    for line in ["COPY other copy", "SWAPDB 1 2", "DEL copy"].repeat(3) {
        shard.run_alone(line).unwrap();
    }
    let too_large = Err(CommandError::UndoTooLarge { bytes_max });
    assert_eq!(shard.run_alone("SPOP s 399"), too_large);
    assert!(shard.primary.undo_bytes() < 100);
    shard.run_alone("SPOP s 10").unwrap();
    assert!(shard.primary.undo_bytes() > 1_000_000);
    for line in ["SINTERSTORE s s s", "ZUNIONSTORE s 1 s"] {
        shard.run_alone(line).unwrap();
        assert!(shard.primary.undo_bytes() < 2_000_000, "{line}: it is moved");
    }
    shard.primary.roll_back();
    assert_eq!(shard.primary.digest(), before);
}

#[test]
fn a_combination_that_would_look_at_too_much_is_refused_and_stores_nothing() {
    let mut shard = shard_with("s", 10_000);
    shard.run(&format!("SADD long {}", "x".repeat(1 << 20)));
    let times = |times: usize, key: &str| format!(" {key}").repeat(times);
    for line in [
        format!("SINTERSTORE to{}", times(3000, "long")),
        format!("ZUNIONSTORE to 3000{}", times(3000, "long")),
        format!("SDIFF long{}", times(3000, "s")),
        format!("SUNION{}", times(900, "s")),
        format!("SUNIONSTORE to{}", times(900, "s")),
        format!("SINTERCARD 900{}", times(900, "s")),
        format!("SDIFFSTORE to{}", times((64 << 10) + 1, "none")),
    ] {
        let reply = shard.run(&line);
        let refused = "(error) ERR the values are too large for one command, ";
        assert!(reply.starts_with(refused), "{reply}");
    }
    assert_eq!(shard.run("EXISTS to"), "(integer) 0");
    let line = format!("SUNIONSTORE to{}", times(6, "s"));
    assert_eq!(shard.run(&line), "(integer) 10000");
}

#[test]
fn small_sets_are_kept_as_newer_servers_keep_them() {
    let mut shard = Shard::new();
    shard.check(&[
        ("SADD s b a 5", "(integer) 3"),
        ("OBJECT ENCODING s", "\"listpack\""),
        // In the order of insertion, which clients like although it is not guaranteed.
        ("SMEMBERS s", "[\"b\" \"a\" \"5\"]"),
        ("SADD n 5 -3 70000", "(integer) 3"),
        ("OBJECT ENCODING n", "\"intset\""),
        ("SADD n x", "(integer) 1"),
        ("OBJECT ENCODING n", "\"listpack\""),
        ("SMEMBERS n", "[\"-3\" \"5\" \"70000\" \"x\"]"),
    ]);
    shard.protocol = Protocol::Resp3;
    shard.check(&[
        ("SMEMBERS s", "~[\"b\" \"a\" \"5\"]"),
        ("SINTER s n", "~[\"5\"]"),
        ("SRANDMEMBER none 1", "[]"),
        ("SPOP none 1", "~[]"),
    ]);
}

#[test]
fn what_is_stored_takes_no_expiry_of_what_was_there() {
    Shard::new().check(&[
        ("SADD s a b", "(integer) 2"),
        ("SADD to x", "(integer) 1"),
        ("EXPIRE to 100", "(integer) 1"),
        ("SADD to y", "(integer) 1"),
        ("TTL to", "(integer) 100"),
        ("SUNIONSTORE to s", "(integer) 2"),
        ("TTL to", "(integer) -1"),
    ]);
}

#[test]
fn a_set_whose_time_is_over_is_no_source() {
    let mut shard = Shard::new();
    shard.check(&[
        ("SADD a x", "(integer) 1"),
        ("SADD b y", "(integer) 1"),
        ("PEXPIRE a 10", "(integer) 1"),
    ]);
    shard.pass(11);
    shard.check(&[
        ("SUNIONSTORE to a b", "(integer) 1"),
        ("SMEMBERS to", "[\"y\"]"),
        ("SUNION a b", "[\"y\"]"),
        ("SMOVE a b x", "(integer) 0"),
        ("ZUNION 2 a b", "[\"y\"]"),
        ("EXISTS a", "(integer) 0"),
    ]);
}

/// After each command the harness compares primary and replica.
#[test]
fn replicas_hold_the_same_after_any_commands() {
    harness::run_any(some_command);
}

fn some_command(random: &mut Random) -> String {
    let key = |random: &mut Random| ["a", "b", "c", "d"][random.below(4)];
    let (one, other, to) = (key(random), key(random), key(random));
    let word = |random: &mut Random| format!("{}{}", ["", "", "m"][random.below(3)], random.below(300));
    match random.below(14) {
        0..6 => {
            let mut line = format!("SADD {one}");
            for _ in 0..=random.below(60) {
                write!(line, " {}", word(random)).unwrap();
            }
            line
        }
        6 => format!("SREM {one} {} {}", word(random), word(random)),
        7 => format!("SMOVE {one} {to} {}", word(random)),
        8 => format!("SPOP {one}"),
        9 => format!("SPOP {one} {}", random.below(100)),
        10 => format!("SUNIONSTORE {to} {one} {other}"),
        11 => format!("SINTERSTORE {to} {one} {other}"),
        12 => format!("SDIFFSTORE {to} {one} {other}"),
        _ => [
            format!("SET {one} x"),
            format!("COPY {one} {to} REPLACE"),
            format!("RENAME {one} {to}"),
            format!("PEXPIREAT {one} {}", harness::START_MILLIS + 1_000),
            format!("ZUNIONSTORE {to} 2 {one} {other}"),
        ][random.below(5)]
        .clone(),
    }
}

/// Effects in the log are applied whatever the key holds.
#[test]
fn effects_on_another_type_begin_anew_or_do_nothing() {
    let mut shard = after(&["SET k x"]);
    let (image, key) = (&mut shard.primary, b"k".as_slice());
    let members = vec![b"m".as_slice()];
    change(
        image,
        key,
        SetChange::Remove {
            members: members.clone(),
        },
    );
    change(image, key, SetChange::RemoveRandom { count: 1, seed: 1 });
    assert_eq!(image.string(key), Ok(Some(b"x".as_slice())));
    let applied = image.write(Effect::change(key, SetChange::Add { members })).unwrap();
    assert_eq!(applied.added, 1);
    assert_eq!(image.get::<&Set>(key).unwrap().map(Set::len), Some(1));
    let applied = image
        .write(Effect::StoreSets {
            to: key,
            operation: Operation::Union,
            sources: vec![b"none"],
        })
        .unwrap();
    assert_eq!((applied.added, applied.removed), (0, 1));
    assert_eq!(Effects::of(&image.take_effects()).count(), 4);
}

#[test]
fn sets_of_redis_are_restored() {
    let long = "x".repeat(65);
    let cases = [
        // Payloads of redis 7.0.15: integers of each width, strings, and a compressed string.
        (
            bytes("0b0e0200000003000000feff01002c010a005b0aa862f794600a"),
            "intset [\"-2\", \"1\", \"300\"]".to_owned(),
        ),
        (
            bytes("0b100400000002000000fbffffff701101000a005c8cec7a27ad205e"),
            "intset [\"-5\", \"70000\"]".to_owned(),
        ),
        (
            bytes("0b180800000002000000ffffffffffffffff00f2052a010000000a007c5c26b46e56fe62"),
            "intset [\"-1\", \"5000000000\"]".to_owned(),
        ),
        (
            bytes("0202016101620a00fe642125eb033d0d"),
            "listpack [\"a\", \"b\"]".to_owned(),
        ),
        // A listpack, as since 7.2.
        (
            sealed(b"\x14\x0c\x0c\0\0\0\x02\0\x81a\x02\x0c\x01\xff", 11),
            "listpack [\"a\", \"12\"]".to_owned(),
        ),
    ];
    for (payload, expected) in cases {
        assert_eq!(restored(&payload), format!("\"k\" = {expected} until None"));
    }
    let large = restored(&bytes("0202c00cc3094041017878e034000178780a006fbfef58a5144fd4"));
    let [one, other] = [format!("[\"12\", {long:?}]"), format!("[{long:?}, \"12\"]")];
    let is_either = [one, other].map(|members| large == format!("\"k\" = hashtable {members} until None"));
    assert!(is_either.contains(&true), "{large}");
}

#[test]
fn sets_that_make_no_sense_are_refused() {
    for value in [
        &b"\x02\x00"[..],
        b"\x02\x02\x01m\x01m",
        b"\x02\x02\x01m",
        b"\x02\x01\x01m\x01m",
        b"\x0b\x07\x02\0\0\0\x01\0\0",
        b"\x0b\x08\x02\0\0\0\0\0\0\0",
        b"\x0b\x0a\x02\0\0\0\x02\0\0\0\x01\0",
        b"\x0b\x0b\x03\0\0\0\x01\0\0\0\x01\0\0",
        b"\x0b\x0c\x02\0\0\0\x02\0\0\0\x01\0\x01\0",
        b"\x14\x09\x09\0\0\0\x02\0\x05\x01\xff",
    ] {
        assert_eq!(restored(&sealed(value, 11)), "(error) ERR Bad data format", "{value:?}");
    }
}

#[test]
fn a_dump_is_read_by_every_server() {
    let mut shard = Shard::new();
    shard.run("SADD s 12 a \"\"");
    let dumped = unquoted(&shard.run("DUMP s"));
    // redis 7.0.15 restores this.
    assert_eq!(dumped, sealed(b"\x02\x03\xc0\x0c\x01a\x00", 6));
    let mut shard = shard_with("k", 300);
    let dumped = unquoted(&shard.run("DUMP k"));
    assert_eq!(restored(&dumped), harness::dump(&shard.primary).remove(0));
}

/// Other members are added and removed during the scan.
#[test]
fn a_scan_sees_each_member_that_stays_exactly_once() {
    for start in [5, 127, 1_000] {
        let mut shard = shard_with("s", start);
        let (mut cursor, mut seen) = ("0".to_owned(), Vec::new());
        let mut random = Random::new(3);
        loop {
            let reply = shard.run(&format!("SSCAN s {cursor} COUNT 20"));
            let mut found = quoted(&reply).into_iter();
            cursor = found.next().unwrap();
            seen.extend(found);
            if cursor == "0" {
                break;
            }
            for _ in 0..10 {
                shard.run(&format!("SREM s member:{:06}", random.below(start / 2) * 2));
                shard.run(&format!("SADD s new:{}", random.below(1_000)));
            }
        }
        for number in (1..start).step_by(2) {
            let member = format!("member:{number:06}");
            assert_eq!(seen.iter().filter(|seen| **seen == member).count(), 1, "{member}");
        }
    }
}

#[test]
fn random_members_differ_and_each_is_as_likely() {
    for members in [100, 200] {
        let mut shard = shard_with("s", members);
        let mut counts = BTreeMap::<String, usize>::new();
        for _ in 0..400 {
            let picked: BTreeSet<_> = quoted(&shard.run("SRANDMEMBER s 50")).into_iter().collect();
            assert_eq!(picked.len(), 50);
            picked
                .into_iter()
                .for_each(|member| *counts.entry(member).or_default() += 1);
        }
        let expected = 400 * 50 / members;
        assert_eq!(counts.len(), members);
        let range = expected / 2..expected * 3 / 2;
        assert!(counts.values().all(|count| range.contains(count)), "{counts:?}");
    }
}

/// Redis has no such limit.
#[test]
fn a_repeated_answer_has_a_bound() {
    let mut shard = Shard::new();
    let out = "(error) ERR value is out of range";
    shard.run(&format!("SADD long {}", "x".repeat(1 << 20)));
    assert_eq!(shard.run("SRANDMEMBER long -9223372036854775807"), out);
    assert_eq!(shard.run("SRANDMEMBER long -64"), out);
    assert_eq!(quoted(&shard.run("SRANDMEMBER long -63")).len(), 63);
}

#[test]
fn unions_and_differences_are_counted_up_to_a_limit() {
    Shard::new().check(&[
        ("SADD a 1 2 3", "(integer) 3"),
        ("SADD b 3 4", "(integer) 2"),
        ("SUNIONCARD 3 a b none APPROX", "(integer) 4"),
        ("SUNIONCARD 2 a b LIMIT 3", "(integer) 3"),
        ("SDIFFCARD 2 a b LIMIT 0", "(integer) 2"),
        ("SDIFFCARD 2 a b APPROX", "(error) ERR syntax error"),
    ]);
}

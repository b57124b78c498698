//! Lists: rules that a comparison with redis-server cannot check. `dataplane/compat/scripts/lists.txt` compares the replies.

use std::fmt::Write;

use tenure_engine::{Effect, Effects, List, ListChange, ListEnd, Random};

use crate::harness::{self, Shard, after, change};
use crate::payload::{bytes, restored, sealed, unquoted};

fn shard_with(elements: usize) -> Shard {
    let words: String = (0..elements)
        .map(|number| format!(" element:{}", number % 100))
        .collect();
    after(&[&format!("RPUSH l{words}")])
}

#[test]
fn what_a_short_command_does_to_many_elements_is_logged_in_few_bytes() {
    for line in [
        "LPOP l 9000",
        "RPOP l 9000",
        "LMPOP 1 l RIGHT COUNT 9000",
        "LTRIM l 1 -2",
        "LTRIM l 5000 5001",
        "LREM l 0 element:7",
        "LREM l -99 element:7",
    ] {
        let mut shard = shard_with(10_000);
        shard.run(line);
        assert!(
            (1..60).contains(&shard.effects_bytes),
            "{line}: {}",
            shard.effects_bytes
        );
    }
}

#[test]
fn a_list_of_which_nothing_is_left_goes_as_one_key() {
    for line in [
        "LPOP l 1000",
        "RPOP l 2000",
        "LMPOP 1 l LEFT COUNT 1000",
        "LTRIM l 1 0",
        "LTRIM l 1000 -1",
    ] {
        let mut shard = shard_with(1_000);
        shard.run(line);
        // The tag, the length of the key, and the key.
        assert_eq!(shard.effects_bytes, 3, "{line}");
        assert_eq!(shard.run("EXISTS l"), "(integer) 0", "{line}");
    }
}

#[test]
fn an_element_that_moves_is_not_logged_again() {
    let mut shard = Shard::new();
    let element = "x".repeat(100_000);
    shard.run(&format!("RPUSH a {element}"));
    for line in ["LMOVE a b LEFT RIGHT", "RPOPLPUSH b c"] {
        assert_eq!(shard.run(line), format!("\"{element}\""));
        assert!(
            (1..20).contains(&shard.effects_bytes),
            "{line}: {}",
            shard.effects_bytes
        );
    }
    assert_eq!(shard.run("EXISTS a b c"), "(integer) 1");
}

#[test]
fn what_changes_nothing_is_not_logged() {
    for line in [
        "LPUSHX none a",
        "RPUSHX none a",
        "LPOP none",
        "LPOP l 0",
        "LMPOP 1 none LEFT",
        "LREM l 0 none",
        "LREM none 0 a",
        "LTRIM l 0 -1",
        "LTRIM none 1 2",
        "LINSERT l BEFORE none a",
        "LINSERT none AFTER a b",
        "LSET l 10 a",
        "LMOVE l l LEFT LEFT",
        "RPOPLPUSH none l",
    ] {
        let mut shard = shard_with(10);
        shard.run(line);
        assert_eq!(shard.effects_bytes, 0, "{line}");
    }
}

#[test]
fn a_list_that_turns_keeps_its_key_with_its_expiry() {
    let mut shard = Shard::new();
    shard.check(&[
        ("RPUSH one a", "(integer) 1"),
        ("EXPIRE one 100", "(integer) 1"),
        ("LMOVE one one LEFT RIGHT", "\"a\""),
        ("TTL one", "(integer) 100"),
        ("RPUSH one b c", "(integer) 3"),
        ("RPOPLPUSH one one", "\"c\""),
        ("LRANGE one 0 -1", "[\"c\" \"a\" \"b\"]"),
        ("TTL one", "(integer) 100"),
        // An element that moves to another key doesn't take the expiry along, and the empty list is removed.
        ("LTRIM one 0 0", "OK"),
        ("LMOVE one other LEFT LEFT", "\"c\""),
        ("TTL other", "(integer) -1"),
        ("EXISTS one", "(integer) 0"),
    ]);
}

#[test]
fn a_list_whose_time_is_over_gives_and_takes_nothing() {
    let mut shard = Shard::new();
    shard.check(&[
        ("RPUSH a x", "(integer) 1"),
        ("RPUSH b y", "(integer) 1"),
        ("PEXPIRE a 10", "(integer) 1"),
    ]);
    shard.pass(11);
    shard.check(&[
        ("LMOVE b a LEFT LEFT", "\"y\""),
        ("LRANGE a 0 -1", "[\"y\"]"),
        ("PEXPIRE a 10", "(integer) 1"),
    ]);
    shard.pass(11);
    shard.check(&[
        ("LMOVE a b LEFT LEFT", "(nil)"),
        ("RPUSHX a z", "(integer) 0"),
        ("DBSIZE", "(integer) 0"),
    ]);
}

/// Redis 7.0 overflows at this rank.
#[test]
fn the_rank_that_has_no_opposite_is_refused() {
    shard_with(3).check(&[
        (
            "LPOS l a RANK -9223372036854775808",
            "(error) ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
        ),
        ("LPOS l element:0 RANK -9223372036854775807", "(nil)"),
        ("LREM l -9223372036854775808 element:0", "(integer) 1"),
    ]);
}

#[test]
fn the_encoding_follows_from_the_elements() {
    let mut shard = shard_with(1_000);
    let long = "x".repeat(9_000);
    shard.check(&[
        ("OBJECT ENCODING l", "\"quicklist\""),
        ("LTRIM l 0 9", "OK"),
        ("OBJECT ENCODING l", "\"listpack\""),
        (&format!("LSET l 0 {long}"), "OK"),
        ("OBJECT ENCODING l", "\"quicklist\""),
        ("LSET l 0 short", "OK"),
        ("OBJECT ENCODING l", "\"listpack\""),
    ]);
}

/// After each command the harness compares primary and replica.
#[test]
fn replicas_hold_the_same_after_any_commands() {
    harness::run_any(some_command);
}

fn some_command(random: &mut Random) -> String {
    let key = |random: &mut Random| ["a", "b", "c"][random.below(3)];
    let end = |random: &mut Random| ["LEFT", "RIGHT"][random.below(2)];
    let element = |random: &mut Random| random.below(20).to_string().repeat([1, 1, 10, 300][random.below(4)]);
    let (one, other) = (key(random), key(random));
    let (first, last) = (random.below(100) as i64 - 50, random.below(100) as i64 - 50);
    match random.below(14) {
        0..5 => {
            let mut line = format!("{} {one}", ["LPUSH", "RPUSH", "RPUSHX"][random.below(3)]);
            for _ in 0..=random.below(60) {
                write!(line, " {}", element(random)).unwrap();
            }
            line
        }
        5 => format!("{} {one} {}", ["LPOP", "RPOP"][random.below(2)], random.below(30)),
        6 | 7 => format!("LMOVE {one} {other} {} {}", end(random), end(random)),
        8 => format!("LMPOP 2 {one} {other} {} COUNT {}", end(random), 1 + random.below(20)),
        9 => format!("LINSERT {one} BEFORE {} {}", element(random), element(random)),
        10 => format!("LSET {one} {first} {}", element(random)),
        11 => format!("LREM {one} {} {}", first / 10, element(random)),
        12 => format!("LTRIM {one} {first} {last}"),
        _ => [
            format!("SET {one} x"),
            format!("COPY {one} {other} REPLACE"),
            format!("RENAME {one} {other}"),
            format!("DEL {one}"),
        ][random.below(4)]
        .clone(),
    }
}

/// Effects in the log are applied whatever the key holds.
#[test]
fn effects_on_another_type_begin_anew_or_do_nothing() {
    let mut shard = after(&["SET k x"]);
    let image = &mut shard.primary;
    let (key, element, place) = (b"k".as_slice(), b"e".as_slice(), 0);
    let (left, right) = (ListEnd::Left, ListEnd::Right);
    let none = b"none".as_slice();
    for effect in [
        Effect::change(key, ListChange::Pop { end: left, count: 1 }),
        Effect::change(key, ListChange::Insert { index: place, element }),
        Effect::change(key, ListChange::Set { index: place, element }),
        Effect::change(
            key,
            ListChange::RemoveEqual {
                from: right,
                count: 0,
                element,
            },
        ),
        Effect::MoveElement {
            from: none,
            to: key,
            taken: left,
            put: left,
        },
        Effect::MoveElement {
            from: key,
            to: none,
            taken: left,
            put: left,
        },
    ] {
        image.write(effect).unwrap();
    }
    assert_eq!(image.string(key), Ok(Some(b"x".as_slice())));
    let applied = change(
        image,
        key,
        ListChange::Push {
            end: right,
            elements: vec![element, element],
        },
    );
    assert_eq!((applied.added, applied.removed), (2, 0));
    // These indexes don't exist.
    for place in [3, u64::MAX] {
        change(image, key, ListChange::Insert { index: place, element });
        change(image, key, ListChange::Set { index: place, element });
    }
    assert_eq!(image.get::<&List>(key).unwrap().unwrap().len(), 2);
    let applied = change(
        image,
        key,
        ListChange::Pop {
            end: right,
            count: u64::MAX,
        },
    );
    assert_eq!((applied.added, applied.removed), (0, 2));
    assert!(image.keyspace().is_empty());
    assert_eq!(Effects::of(&image.take_effects()).count(), 12);
}

#[test]
fn lists_of_redis_are_restored() {
    // Payloads of redis 7.0.15: a listpack with numbers, and two listpacks with a long element between them.
    let numbers = bytes("1201021d1d000000050081610280010c01f290eefe04f4cb04fb711f01000009ff0a00e389947e21001188");
    let expected = "\"k\" = listpack [\"a\", \"\", \"12\", \"-70000\", \"1234567890123\"] until None";
    assert_eq!(restored(&numbers), expected);
    let parts =
        bytes("1203020a0a0000000100816102ff01c30a405002787978e04201017879020a0a0000000100816202ff0a00672124f6065e4675");
    let long = "xy".repeat(40);
    assert_eq!(
        restored(&parts),
        format!("\"k\" = listpack [\"a\", {long:?}, \"b\"] until None")
    );
    // The same list in formats of older versions, made by hand: elements, a ziplist, ziplists of which one is empty.
    for (value, version) in [
        ("01040161c00200c1d4fe", 6),
        ("0a161600000011000000040000016103f3020002c0d4feff", 6),
        (
            "0e0310100000000d000000020000016103f3ff0b0b0000000a0000000000ff11110000000c0000000200000002c0d4feff",
            7,
        ),
    ] {
        assert_eq!(
            restored(&sealed(&bytes(value), version)),
            "\"k\" = listpack [\"a\", \"2\", \"\", \"-300\"] until None"
        );
    }
}

#[test]
fn lists_that_make_no_sense_are_refused() {
    for value in [
        &b"\x01\x00"[..],
        b"\x0e\x00",
        b"\x0e\x01\x0b\x0b\0\0\0\x0a\0\0\0\0\0\xff",
        b"\x12\x01\x03\x01a",
        b"\x12\x01\x02\x01a",
        b"\x01\x02\x01a",
        b"\x01\x81\x7f\xff\xff\xff\xff\xff\xff\xff\x01a",
    ] {
        assert_eq!(restored(&sealed(value, 10)), "(error) ERR Bad data format", "{value:?}");
    }
}

#[test]
fn a_dump_has_the_lowest_version_that_any_server_reads() {
    let mut shard = Shard::new();
    shard.run("RPUSH k a \"\" 7");
    assert_eq!(unquoted(&shard.run("DUMP k")), sealed(b"\x01\x03\x01a\x00\xc0\x07", 6));
    let mut shard = shard_with(3_000);
    let dumped = unquoted(&shard.run("DUMP l"));
    let expected = harness::dump(&shard.primary).remove(0).replacen("\"l\"", "\"k\"", 1);
    assert_eq!(restored(&dumped), expected);
}

/// The replies follow the description of Redis 8.10. No server of that version was compared.
#[test]
fn a_batch_is_moved_in_the_order_of_its_reply() {
    let quoted = |letters: &str| {
        let letters: Vec<_> = letters.chars().map(|letter| format!("\"{letter}\"")).collect();
        format!("[{}]", letters.join(" "))
    };
    for (to, options, moved, after) in [
        ("d", "LEFT LEFT", "a", "axy"),
        ("d", "LEFT LEFT COUNT 2 OBO", "ba", "baxy"),
        ("d", "LEFT LEFT COUNT 2 BULK", "ab", "abxy"),
        ("d", "LEFT RIGHT COUNT 2 OBO", "ab", "xyab"),
        ("d", "RIGHT LEFT EXACTLY 2 OBO", "cd", "cdxy"),
        ("d", "RIGHT RIGHT COUNT 2 OBO", "dc", "xydc"),
        ("d", "RIGHT RIGHT COUNT 9 BULK", "abcd", "xyabcd"),
        ("s", "LEFT LEFT COUNT 2 OBO", "ba", "bacd"),
        ("s", "LEFT RIGHT COUNT 2 BULK", "ab", "cdab"),
        ("s", "RIGHT RIGHT COUNT 4 OBO", "dcba", "dcba"),
        ("s", "LEFT LEFT COUNT 9 OBO", "dcba", "dcba"),
    ] {
        Shard::new().check(&[
            ("RPUSH s a b c d", "(integer) 4"),
            ("RPUSH d x y", "(integer) 2"),
            (&format!("EXPIRE {to} 100"), "(integer) 1"),
            ("LMOVEM s d LEFT LEFT EXACTLY 5 BULK", "(nil array)"),
            (&format!("LMOVEM s {to} {options}"), &quoted(moved)),
            (&format!("LRANGE {to} 0 -1"), &quoted(after)),
            (&format!("TTL {to}"), "(integer) 100"),
        ]);
    }
}

//! Sorted sets: rules that a comparison with redis-server cannot check. `dataplane/compat/scripts/sorted_sets.txt` compares the replies.

use std::fmt::Write;

use tenure_engine::{CommandError, Effect, Effects, Random, Score, SortedSet, SortedSetChange};

use crate::harness::{self, Shard, after, change, words};
use crate::payload::{bytes, restored, sealed, unquoted};

fn shard_with(key: &str, members: usize) -> Shard {
    let words: String = (0..members)
        .map(|number| format!(" {} member:{number:06}", number % 100))
        .collect();
    after(&[&format!("ZADD {key}{words}")])
}

#[test]
fn what_a_short_command_does_to_many_members_is_logged_in_few_bytes() {
    for line in [
        "ZUNIONSTORE to 2 z z WEIGHTS 2 0.1",
        "ZINTERSTORE to 2 z z AGGREGATE MAX",
        "ZDIFFSTORE to 2 z none",
        "ZRANGESTORE to z 1 -1 REV",
        "ZRANGESTORE to z 10 20 BYSCORE",
        "ZREMRANGEBYRANK z 1 -1",
        "ZREMRANGEBYSCORE z -inf 50",
        "ZPOPMIN z 9000",
        "ZPOPMAX z 9000",
        "ZMPOP 1 z MAX COUNT 9000",
    ] {
        let bytes = shard_with("z", 10_000).logged_bytes(line);
        assert!((1..60).contains(&bytes), "{line}: {bytes} bytes");
    }
}

#[test]
fn a_sorted_set_of_which_nothing_is_left_goes_as_one_key() {
    for line in [
        "ZREMRANGEBYRANK z 0 -1",
        "ZREMRANGEBYSCORE z -inf +inf",
        "ZREMRANGEBYLEX z - +",
        "ZPOPMIN z 1000",
        "ZPOPMAX z 2000",
        "ZMPOP 1 z MIN COUNT 1000",
    ] {
        let mut shard = shard_with("z", 1000);
        shard.run_alone(line).unwrap();
        let effects = shard.primary.take_effects();
        let effects: Vec<_> = Effects::of(&effects).map(Result::unwrap).collect();
        assert!(
            matches!(effects[..], [Effect::Remove { key: b"z" }]),
            "{line}: {effects:?}"
        );
    }
}

#[test]
fn what_would_be_copied_to_be_undone_is_counted_and_bounded_before() {
    let mut shard = Shard::new();
    for number in 0..400 {
        let member = format!("{number:03}{}", "x".repeat(100_000));
        let elements = vec![(Score::ONE, member.as_bytes())];
        change(&mut shard.primary, b"z", SortedSetChange::Add { elements });
    }
    shard.run_alone("SETRANGE other 5000000 x").unwrap();
    shard.run_alone("COPY other kept DB 1").unwrap();
    let bytes_max = shard.primary.memory_bytes();
    shard.primary.begin_undoable(0);
    // The notes may take as much memory as the data had. Three removed values take a part of that.
    for line in ["COPY other copy", "SWAPDB 1 2", "DEL copy"].repeat(3) {
        shard.run_alone(line).unwrap();
    }
    let too_large = Err(CommandError::UndoTooLarge { bytes_max });
    assert_eq!(shard.run_alone("ZREMRANGEBYRANK z 0 -2"), too_large);
    assert!(shard.primary.undo_bytes() < 100);
    shard.run_alone("ZREMRANGEBYRANK z 0 9").unwrap();
    assert!(shard.primary.undo_bytes() > 1_000_000);
    for line in ["ZINTERSTORE z 2 z z", "ZRANGESTORE z z 0 99", "ZREMRANGEBYRANK z 0 -1"] {
        shard.run_alone(line).unwrap();
        assert!(shard.primary.undo_bytes() < 2_000_000, "{line}: it is moved");
    }
    shard.primary.roll_back();
    let members = shard.primary.get::<&SortedSet>(b"z").unwrap().map(SortedSet::len);
    assert_eq!(members, Some(400));
}

#[test]
fn a_combination_that_would_look_at_too_much_is_refused_and_stores_nothing() {
    let mut shard = shard_with("z", 10_000);
    let times = |times: usize, key: &str| format!("{times}{}", format!(" {key}").repeat(times));
    for line in [
        format!("ZUNION {}", times(900, "z")),
        format!("ZUNIONSTORE to {}", times(900, "z")),
        format!("ZDIFFSTORE to {}", times((64 << 10) + 1, "none")),
        format!("ZINTERSTORE to {}", times((64 << 10) + 1, "none")),
    ] {
        let reply = shard.run(&line);
        let refused = "(error) ERR the values are too large for one command, ";
        assert!(reply.starts_with(refused), "{reply}");
    }
    assert_eq!(shard.run("EXISTS to"), "(integer) 0");
    assert_eq!(
        shard.run(&format!("ZUNIONSTORE to {}", times(6, "z"))),
        "(integer) 10000"
    );
}

#[test]
fn what_changes_nothing_is_not_logged() {
    for line in [
        "ZADD z 0 member:000000",
        "ZADD z -0 member:000000",
        "ZADD z NX 5 member:000000",
        "ZADD z XX 5 none",
        "ZADD z GT -1 member:000000",
        "ZADD z INCR 0 member:000000",
        "ZADD z 5 member:000000 0 member:000000",
        "ZREM z none",
        "ZREMRANGEBYRANK z 100 200",
        "ZREMRANGEBYSCORE none 0 1",
        "ZPOPMIN none",
        "ZPOPMIN z 0",
        "ZUNIONSTORE to 1 none",
        "ZINTERSTORE to 2 z none",
        "ZDIFFSTORE to 2 z z",
        "ZRANGESTORE to z 5 1",
    ] {
        let bytes = shard_with("z", 10).logged_bytes(line);
        // A score that is changed and changed back is written once more, with its old value.
        let allowed = if line.contains("5 member:000000 0") { 30 } else { 0 };
        assert!(bytes <= allowed, "{line}: {bytes} bytes");
    }
}

#[test]
fn one_effect_carries_each_member_once() {
    let bytes = Shard::new().logged_bytes("ZADD z 1 m 2 m 3 m 0.1 m");
    let one = Shard::new().logged_bytes("ZADD z 0.1 m");
    assert_eq!(bytes, one);
}

#[test]
fn members_are_as_large_and_as_many_as_a_request_may_say() {
    let mut args = words("ZADD z");
    for letter in b'a'..b'j' {
        args.extend([b".1".to_vec(), vec![letter; 1_000_000]]);
    }
    assert_eq!(Shard::new().run_args(&args), "(integer) 9");
}

#[test]
fn a_rank_comes_with_its_score_on_demand() {
    let mut shard = Shard::new();
    shard.check(&[
        ("ZADD z 1 a 2.5 b", "(integer) 2"),
        ("ZRANK z b WITHSCORE", "[(integer) 1 (double) 2.5]"),
        ("ZREVRANK z b withscore", "[(integer) 0 (double) 2.5]"),
        ("ZRANK z none WITHSCORE", "(nil array)"),
        ("ZRANK none a WITHSCORE", "(nil array)"),
        ("ZRANK z b WITHSCORES", "(error) ERR syntax error"),
        (
            "ZRANK z b WITHSCORE more",
            "(error) ERR wrong number of arguments for 'zrank' command",
        ),
    ]);
}

#[test]
fn what_is_stored_takes_no_expiry_of_what_was_there() {
    let mut shard = Shard::new();
    shard.check(&[
        ("ZADD z 1 a 2 b", "(integer) 2"),
        ("ZADD to 1 x", "(integer) 1"),
        ("EXPIRE to 100", "(integer) 1"),
        ("ZUNIONSTORE to 1 z", "(integer) 2"),
        ("TTL to", "(integer) -1"),
        ("EXPIRE to 100", "(integer) 1"),
        ("ZADD to 5 a", "(integer) 0"),
        ("TTL to", "(integer) 100"),
        ("ZRANGESTORE to z 0 0", "(integer) 1"),
        ("TTL to", "(integer) -1"),
    ]);
}

#[test]
fn a_sorted_set_whose_time_is_over_is_no_source() {
    let mut shard = Shard::new();
    shard.check(&[
        ("ZADD a 1 x", "(integer) 1"),
        ("ZADD b 1 y", "(integer) 1"),
        ("PEXPIRE a 10", "(integer) 1"),
    ]);
    shard.pass(11);
    shard.check(&[
        ("ZUNIONSTORE to 2 a b", "(integer) 1"),
        ("ZRANGE to 0 -1", "[\"y\"]"),
        ("ZUNION 2 a b", "[\"y\"]"),
        ("ZRANGESTORE to a 0 -1", "(integer) 0"),
        ("EXISTS a to", "(integer) 0"),
    ]);
}

/// After each command the harness compares primary and replica.
#[test]
fn replicas_hold_the_same_after_any_commands() {
    harness::run_any(some_command);
}

fn some_command(random: &mut Random) -> String {
    let key = |random: &mut Random| ["a", "b", "c", "d"][random.below(4)];
    let score = |random: &mut Random| ["0", "-0", "1", "2", "0.1", "-5", "inf", "-inf", "1e20"][random.below(9)];
    let (one, other, to) = (key(random), key(random), key(random));
    let (first, last) = (random.below(300) as i64 - 150, random.below(300) as i64 - 150);
    match random.below(16) {
        0..6 => {
            let option = ["", "NX", "XX", "GT", "LT CH"][random.below(5)];
            let mut line = format!("ZADD {one} {option}");
            for _ in 0..=random.below(60) {
                write!(line, " {} m{}", score(random), random.below(200)).unwrap();
            }
            line
        }
        6 => format!("ZINCRBY {one} {} m{}", score(random), random.below(200)),
        7 => format!("ZREM {one} m{} m{}", random.below(200), random.below(200)),
        8 => format!(
            "ZUNIONSTORE {to} 2 {one} {other} WEIGHTS {} {}",
            score(random),
            score(random)
        ),
        9 => format!(
            "ZINTERSTORE {to} 3 {one} {other} {to} AGGREGATE {}",
            ["SUM", "MIN", "MAX"][random.below(3)]
        ),
        10 => format!("ZDIFFSTORE {to} 2 {one} {other}"),
        11 => format!("ZRANGESTORE {to} {one} {first} {last} {}", ["", "REV"][random.below(2)]),
        12 => format!("ZREMRANGEBYRANK {one} {first} {last}"),
        13 => format!("ZREMRANGEBYSCORE {one} ({} {}", score(random), score(random)),
        14 => format!(
            "ZMPOP 2 {one} {other} {} COUNT {}",
            ["MIN", "MAX"][random.below(2)],
            1 + random.below(40)
        ),
        _ => [
            format!("SET {one} x"),
            format!("COPY {one} {to} REPLACE"),
            format!("RENAME {one} {to}"),
            format!("PEXPIREAT {one} {}", harness::START_MILLIS + 1_000),
            format!("HSET {one} f v"),
        ][random.below(5)]
        .clone(),
    }
}

/// Effects in the log are applied whatever the key holds.
#[test]
fn effects_on_another_type_begin_anew_or_do_nothing() {
    let mut shard = after(&["SET k x"]);
    let image = &mut shard.primary;
    let (key, ranks) = (b"k".as_slice(), 0..5);
    change(image, key, SortedSetChange::Remove { members: vec![b"m"] });
    change(image, key, SortedSetChange::RemoveRange { ranks: ranks.clone() });
    assert_eq!(image.string(key), Ok(Some(b"x".as_slice())));
    let applied = change(
        image,
        key,
        SortedSetChange::Add {
            elements: vec![(tenure_engine::Score::ONE, b"m")],
        },
    );
    assert_eq!(applied.added, 1);
    assert_eq!(image.get::<&SortedSet>(key).unwrap().unwrap().len(), 1);
    let (from, to) = (b"none".as_slice(), key);
    let applied = image.write(Effect::StoreSortedSetRange { from, to, ranks }).unwrap();
    assert_eq!((applied.added, applied.removed), (0, 1));
    assert_eq!(Effects::of(&image.take_effects()).count(), 4);
}

#[test]
fn sorted_sets_of_redis_are_restored() {
    let small = "\"k\" = listpack [(-inf, \"c\"), (1.0, \"a\"), (2.5, \"b\")] until None";
    // A listpack of redis 7.0.15. Then a ziplist, bits and texts, made by hand, from which it restores the same sorted set.
    let listpack = b"\x11\x1d\x1d\x00\x00\x00\x06\x00\x81c\x02\x84-inf\x05\x81a\x02\x01\x01\x81b\x02\x832.5\x04\xff\n\x009\x923\x9b\xe1\x1f2=";
    assert_eq!(restored(listpack), small);
    let body = b"\x00\x01c\x03\x04-inf\x06\x01a\x03\xf2\x02\x01b\x03\x032.5";
    let bytes_of_all = u8::try_from(10 + body.len() + 1).unwrap();
    let mut ziplist = vec![0x0c, bytes_of_all];
    ziplist.extend_from_slice(&u32::from(bytes_of_all).to_le_bytes());
    ziplist.extend_from_slice(&u32::from(bytes_of_all - 1 - 5).to_le_bytes());
    ziplist.extend_from_slice(b"\x06\x00");
    ziplist.extend_from_slice(body);
    ziplist.push(0xff);
    assert_eq!(restored(&sealed(&ziplist, 9)), small);
    let mut bits = b"\x05\x03".to_vec();
    for (member, score) in [(b"b", 2.5), (b"a", 1.0), (b"c", f64::NEG_INFINITY)] {
        bits.push(1);
        bits.extend_from_slice(member);
        bits.extend_from_slice(&f64::to_le_bytes(score));
    }
    assert_eq!(restored(&sealed(&bits, 8)), small);
    assert_eq!(restored(&sealed(b"\x03\x03\x01b\x032.5\x01a\x011\x01c\xff", 6)), small);
    // Compressed, and large because of a long member.
    let large = bytes(
        "0503c3094041017878e03400017878000000000000f03f01639a9999999999b93f016200000000000000800a0051041c3c5c813fe2",
    );
    let long = "x".repeat(65);
    assert_eq!(
        restored(&large),
        format!("\"k\" = skiplist [(-0.0, \"b\"), (0.1, \"c\"), (1.0, {long:?})] until None")
    );
}

#[test]
fn sorted_sets_that_make_no_sense_are_refused() {
    let nan = [&b"\x05\x01\x01m"[..], &f64::NAN.to_le_bytes()].concat();
    let twice = b"\x03\x02\x01m\x011\x01m\x012";
    for value in [
        &nan[..],
        twice,
        b"\x05\x00",
        b"\x03\x01\x01m\xfd",
        b"\x03\x01\x01m\x01x",
        b"\x03\x01\x01m\x051",
    ] {
        assert_eq!(restored(&sealed(value, 9)), "(error) ERR Bad data format", "{value:?}");
    }
}

#[test]
fn a_dump_has_the_lowest_version_with_scores_as_bits() {
    let mut shard = after(&["ZADD z 1 a 2.5 12"]);
    let dumped = unquoted(&shard.run("DUMP z"));
    let value = [
        &b"\x05\x02\xc0\x0c"[..],
        &2.5_f64.to_le_bytes(),
        b"\x01a",
        &1.0_f64.to_le_bytes(),
    ]
    .concat();
    assert_eq!(dumped, sealed(&value, 8));
    let mut shard = shard_with("k", 300);
    let dumped = unquoted(&shard.run("DUMP k"));
    assert_eq!(restored(&dumped), harness::dump(&shard.primary).remove(0));
}

#[test]
fn noscores_leaves_the_scores_out() {
    let mut shard = after(&["ZADD z 1 foo 2 bar"]);
    shard.check(&[
        ("ZSCAN z 0 NOSCORES", "[\"0\" [\"foo\" \"bar\"]]"),
        ("ZSCAN z 0 MATCH f* noscores COUNT 5", "[\"0\" [\"foo\"]]"),
        (
            "ZSCAN z 0 NOVALUES",
            "(error) ERR NOVALUES option can only be used in HSCAN",
        ),
        (
            "HSCAN z 0 NOSCORES",
            "(error) WRONGTYPE Operation against a key holding the wrong kind of value",
        ),
    ]);
}

/// Other members are added and removed during the scan, and scores change.
#[test]
fn a_scan_misses_no_member_that_stays() {
    let mut shard = shard_with("z", 1_000);
    let (mut cursor, mut seen) = ("0".to_owned(), std::collections::BTreeSet::new());
    let mut random = Random::new(3);
    loop {
        let reply = shard.run(&format!("ZSCAN z {cursor} COUNT 20"));
        let mut parts = reply.split('"').skip(1).step_by(2);
        cursor = parts.next().unwrap().to_owned();
        seen.extend(parts.step_by(2).map(str::to_owned));
        if cursor == "0" {
            break;
        }
        for _ in 0..10 {
            let number = random.below(500) * 2;
            shard.run(&format!("ZREM z member:{number:06}"));
            shard.run(&format!("ZINCRBY z {} member:{:06}", random.below(100), number + 1));
            shard.run(&format!("ZADD z 1 new:{}", random.below(1_000)));
        }
    }
    for number in (1..1_000).step_by(2) {
        assert!(seen.contains(&format!("member:{number:06}")), "{number}");
    }
}

#[test]
fn random_members_differ_and_each_is_as_likely() {
    let mut shard = shard_with("z", 200);
    let mut counts = std::collections::BTreeMap::<String, usize>::new();
    for _ in 0..400 {
        let reply = shard.run("ZRANDMEMBER z 50");
        let members: std::collections::BTreeSet<_> = reply.split('"').skip(1).step_by(2).collect();
        assert_eq!(members.len(), 50, "{reply}");
        members
            .into_iter()
            .for_each(|member| *counts.entry(member.to_owned()).or_default() += 1);
    }
    // 100 are expected of each; their standard deviation is below 9.
    assert_eq!(counts.len(), 200);
    assert!(counts.values().all(|count| (50..150).contains(count)), "{counts:?}");
}

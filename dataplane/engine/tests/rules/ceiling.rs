//! Ceiling of the memory, for commands that take far more than they are sent. `changes` tries every command at the ceiling, and the server
//! runs random sequences.

use tenure_engine::{CommandError, ImageOptions};
use tenure_types::{EvictionPolicy, WallTime};

use crate::harness::{START_MILLIS, Shard, options};

const LIMIT_BYTES: usize = 256 << 10;
const CEILING_BYTES: usize = 2 * LIMIT_BYTES;

fn limited() -> Shard {
    Shard::with(ImageOptions {
        memory_bytes_max: Some(LIMIT_BYTES),
        ..options()
    })
}

/// Returns some words, each after a blank.
fn many(numbers: std::ops::Range<usize>, word: impl Fn(usize) -> String) -> String {
    numbers.map(|number| format!(" {}", word(number))).collect()
}

/// Runs commands until one is refused, which must change nothing. Returns their number.
fn until_refused(shard: &mut Shard, line: impl Fn(usize) -> String) -> usize {
    for number in 0.. {
        let (digest, effects_bytes) = (shard.primary.digest(), shard.primary.effects_bytes());
        let outcome = shard.run_alone(&line(number));
        assert!(shard.primary.memory_bytes() <= CEILING_BYTES, "{}", line(number));
        if let Err(error) = outcome {
            assert_eq!(error, CommandError::OutOfMemory, "{}", line(number));
            assert_eq!(
                (shard.primary.digest(), shard.primary.effects_bytes()),
                (digest, effects_bytes)
            );
            return number;
        }
    }
    0
}

#[test]
fn the_margin_depends_on_the_limit_and_the_policy() {
    const MIB: usize = 1 << 20;
    let mut image = Shard::new().primary;
    assert_eq!(image.ceiling_bytes(), None);
    for (limit, without_eviction, with_eviction) in [(1, 2, 2), (64, 80, 128), (256, 272, 384), (8192, 8208, 10_240)] {
        for (policy, ceiling) in [
            (EvictionPolicy::NoEviction, without_eviction),
            (EvictionPolicy::AllKeysLru, with_eviction),
        ] {
            image.set_limits(Some(limit * MIB), policy);
            assert_eq!(image.ceiling_bytes(), Some(ceiling * MIB));
        }
    }
}

#[test]
fn long_names_do_not_pass_the_ceiling() {
    let mut shard = limited();
    shard.run(&format!("MSET{}", many(0..100, |key| format!("{key} v"))));
    let long = "n".repeat(60 << 10);
    assert_eq!(until_refused(&mut shard, |key| format!("RENAME {key} {key}{long}")), 7);
}

#[test]
fn expiries_of_tiny_fields_do_not_pass_the_ceiling() {
    let mut shard = limited();
    let mut hashes = 0;
    while shard.primary.memory_bytes() < CEILING_BYTES / 4 * 3 {
        let pairs = many(0..100, |field| format!("{field} \"\""));
        shard.run_alone(&format!("HSET {hashes}{pairs}")).unwrap();
        hashes += 1;
    }
    let fields = many(0..100, |field| field.to_string());
    assert!(until_refused(&mut shard, |key| format!("HEXPIRE {key} 100 FIELDS 100{fields}")) < hashes);
    shard
        .run_alone(&format!("HEXPIRE {} 0 FIELDS 100{fields}", hashes - 1))
        .unwrap();
}

#[test]
fn a_stored_result_counts_with_its_own_size_and_not_with_that_of_its_sources() {
    let mut shard = limited();
    // Two bytes for each member here, and far more in a large set.
    for key in 0..60 {
        let members = many(key * 500..(key + 1) * 500, |member| member.to_string());
        shard.run_alone(&format!("SADD {key}{members}")).unwrap();
    }
    let keys = many(0..60, |key| key.to_string());
    for command in ["SUNIONSTORE all", "ZUNIONSTORE all 60"] {
        assert_eq!(until_refused(&mut shard, |_| format!("{command}{keys}")), 0);
    }
    shard
        .run_alone(&format!("SUNIONSTORE all{}", " 0".repeat(1000)))
        .unwrap();
}

#[test]
fn a_command_with_several_effects_writes_all_or_none() {
    let mut shard = limited();
    let pairs = |first: usize| many(first..first + 10, |key| format!("{key} {}", "v".repeat(10_000)));
    assert!(until_refused(&mut shard, |number| format!("MSET{}", pairs(10 * number))) > 0);
    assert_eq!(
        until_refused(&mut shard, |_| format!("MSETEX 10{} EX 9", pairs(1000))),
        0
    );

    let mut shard = limited();
    for (key, entries) in [("short", 1), ("long", 5000)] {
        shard.run_alone(&format!("XGROUP CREATE {key} g 0 MKSTREAM")).unwrap();
        (0..entries).for_each(|_| shard.run_alone(&format!("XADD {key} * f v")).unwrap());
    }
    assert_eq!(
        until_refused(&mut shard, |_| "XREADGROUP GROUP g c STREAMS short long > >".to_owned()),
        0
    );
}

#[test]
fn a_value_can_be_replaced_although_the_old_and_the_new_one_do_not_fit_together() {
    let mut shard = limited();
    let value = "v".repeat(CEILING_BYTES / 4 * 3);
    for line in [
        format!("SET k {value}"),
        format!("SET k {value}"),
        "BITOP NOT k k".to_owned(),
    ] {
        shard.run_alone(&line).unwrap();
    }
    assert_eq!(shard.run_alone("COPY k other"), Err(CommandError::OutOfMemory));
}

#[test]
fn a_refusal_within_undoable_changes_leaves_them_undoable() {
    let mut shard = limited();
    shard.run(&format!("SADD large{}", many(0..1000, |member| format!("m{member}"))));
    shard.primary.begin_undoable(usize::MAX);
    let added = |number: usize| many(number * 1000..(number + 1) * 1000, |member| format!("new{member}"));
    assert!(until_refused(&mut shard, |number| format!("SADD large{}", added(number))) > 0);
    shard.primary.roll_back();
    assert_eq!(
        (shard.primary.digest(), shard.primary.effects_bytes()),
        (shard.replica.digest(), 0)
    );
}

#[test]
fn refused_elements_leave_no_table_larger() {
    // Words of one new element.
    for (command, element) in [
        ("HSET k", "f# v"),
        ("ZADD k", "1 m#"),
        ("SADD k", "m#"),
        ("MSET", "k# v"),
    ] {
        let line = |numbers| command.to_owned() + &many(numbers, |number| element.replace('#', &number.to_string()));
        let mut shard = Shard::new();
        shard.run_alone(&line(0..3000)).unwrap();
        let before = shard.primary.memory_bytes();
        shard
            .primary
            .set_limits(Some(before / 4 * 3), EvictionPolicy::NoEviction);
        assert_eq!(shard.run_alone(&line(3000..6000)), Err(CommandError::OutOfMemory));
        assert_eq!(shard.primary.memory_bytes(), before, "{command}");
        // The same elements again need no memory.
        shard.run_alone(&line(0..3000)).unwrap();
    }
}

#[test]
fn refused_commands_do_not_add_up() {
    let mut shard = Shard::new();
    // New scores split the nodes at one end of the order, and leave too much at the other for them to be joined.
    let scored = |step, score: usize| many(0..2000 / step, |at| format!("{} m{}", score + at, at * step));
    (0..100).for_each(|key| shard.run_alone(&format!("ZADD {key}{}", scored(1, 0))).unwrap());
    let before = shard.primary.memory_bytes();
    shard.primary.set_limits(Some(1), EvictionPolicy::NoEviction);
    (0..100).for_each(|key| drop(shard.run_alone(&format!("ZADD {key}{}", scored(4, 500)))));
    let grown = shard.primary.memory_bytes().saturating_sub(before);
    assert!(grown <= 300 << 10, "{grown}");
}

#[test]
fn a_replica_applies_every_record_whatever_its_limit() {
    let (mut shard, mut replica) = (Shard::new(), limited().replica);
    let members = many(0..20_000, |member| member.to_string());
    for line in [
        "SETRANGE s 4000000 x",
        "COPY s t",
        &format!("SADD m{members}"),
        "ZUNIONSTORE z 1 m",
    ] {
        shard.run_alone(line).unwrap();
    }
    let effects = shard.primary.take_effects();
    replica
        .replay(WallTime::from_unix_millis(START_MILLIS), &effects)
        .unwrap();
    assert_eq!(replica.digest(), shard.primary.digest());
}

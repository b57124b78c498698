//! Samples of accesses, for `tenure cluster advise`.

use std::collections::BTreeSet;

use tenure_engine::AccessKind::{self, Flush, Hit, Miss, Remove, Stored, Write};
use tenure_engine::{Image, SampleBatch, SampleRate};

use crate::harness::{START_MILLIS, Shard, after};

fn take(shard: &mut Shard) -> SampleBatch {
    shard.primary.take_sample(SampleRate::ALL, true)
}

#[test]
fn a_command_is_recorded_as_what_it_means_for_a_cache() {
    let mut shard = Shard::new();
    take(&mut shard);
    let script: [(&str, &[AccessKind]); 17] = [
        ("GET a", &[Miss]),
        ("SET a 1", &[Write]),
        ("MGET a a b", &[Hit, Hit, Miss]),
        ("SET c 2 NX", &[Write]),
        ("SET c 2 NX GET", &[Hit]),
        ("GETEX c PXAT 1", &[Hit, Remove]),
        ("EXISTS a", &[]),
        ("GETEX a EX 100", &[Hit, Write]),
        ("GETEX b EX 100", &[Miss]),
        ("INCR counter", &[Miss, Write]),
        ("HSET hash f v", &[Write]),
        ("HGET hash other", &[Hit]),
        ("LPOP list", &[Remove]),
        ("DEL a", &[Remove]),
        // A larger cache could still have the key.
        ("DEL a", &[Remove]),
        ("LPUSH hash wrong", &[]),
        ("FLUSHDB", &[Flush]),
    ];
    for (line, expected) in script {
        shard.run(line);
        let batch = take(&mut shard);
        let kinds = Vec::from_iter(batch.accesses.iter().map(|access| access.kind));
        assert_eq!(kinds, expected, "{line}");
        let count = |kind| kinds.iter().filter(|other| **other == kind).count() as u64;
        assert_eq!(
            (batch.reads, batch.misses),
            (count(Hit) + count(Miss), count(Miss)),
            "{line}"
        );
    }
}

#[test]
fn changes_that_are_taken_back_leave_the_sample() {
    let mut shard = Shard::new();
    take(&mut shard);
    shard.run("SET a 1");
    shard.primary.begin_undoable(usize::MAX);
    for line in ["GET a", "DEL a", "SET b 1", "FLUSHDB"] {
        shard.run_alone(line).unwrap();
    }
    shard.primary.roll_back();
    let kinds = Vec::from_iter(take(&mut shard).accesses.iter().map(|access| access.kind));
    assert_eq!(kinds, [Write, Hit]);
}

#[test]
fn a_sample_begins_with_the_stored_keys_of_all_databases_and_their_last_uses() {
    let mut shard = after(&["SET a 1 EX 100", "SET expired 1 EX 1", "SELECT 3"]);
    shard.pass(5_000);
    shard.run("SET a 1");
    let (first, second) = (take(&mut shard), take(&mut shard));
    assert!(first.is_scanning && !second.is_scanning);
    let stored = first.accesses.iter().chain(&second.accesses).map(|access| {
        let at = access.at.as_unix_millis() - START_MILLIS;
        (access.kind, access.database().get(), at, access.expires_at.is_some())
    });
    assert_eq!(
        Vec::from_iter(stored),
        [(Stored, 0, 0, true), (Stored, 3, 5_000, false)]
    );
}

#[test]
fn a_sample_that_is_not_taken_lowers_its_rate_and_loses_no_access_of_the_remaining_keys() {
    let (keys, rounds) = (10_000, 10);
    let mut shard = Shard::new();
    take(&mut shard);
    // All keys have the same slot.
    let mget = (0..keys).fold("MGET".to_owned(), |line, key| line + &format!(" {{tag}}{key}"));
    (0..rounds).for_each(|_| shard.run_alone(&mget).unwrap());
    let batch = take(&mut shard);
    assert!(batch.accesses.capacity() * size_of_val(&batch.accesses[0]) <= Image::SAMPLE_BYTES_MAX);
    assert_eq!((batch.rate.weight(), batch.reads), (4, keys * rounds as u64));
    let sampled = BTreeSet::from_iter(batch.accesses.iter().map(|access| access.key));
    assert!((2_300..2_700).contains(&sampled.len()), "{}", sampled.len());
    assert_eq!(batch.accesses.len(), sampled.len() * rounds);
    assert_eq!(take(&mut shard).rate, batch.rate, "the rate never rises");
}

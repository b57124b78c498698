//! Exports: RDB files that are written while the keys change. The replay test of the server tries them with all commands.

use tenure_engine::rdb::{Content, ExportError};
use tenure_engine::{Image, Random};

use crate::harness::{Shard, read_rdb};

const UNLIMITED: usize = usize::MAX;

/// Returns a shard with this many keys in each of the databases 0 and 1.
fn filled(keys: usize) -> Shard {
    let mut shard = Shard::new();
    for database in ["SELECT 1", "SELECT 0"] {
        shard.run(database);
        for key in 0..keys {
            shard.run_alone(&format!("SET {key} {}", "v".repeat(100))).unwrap();
        }
    }
    shard
}

/// Takes all parts of the export, and calls `between` before each.
fn finish(shard: &mut Shard, mut between: impl FnMut(&mut Shard)) -> Result<Vec<u8>, ExportError> {
    let mut file = Vec::new();
    loop {
        between(shard);
        match shard.primary.export_part()? {
            Some(part) => file.extend(part),
            None => return Ok(file),
        }
    }
}

fn loaded(file: &[u8]) -> Image {
    read_rdb(file).unwrap().0
}

#[test]
fn the_file_has_the_data_of_the_moment_at_which_the_export_began() {
    let (mut shard, mut random) = (filled(5_000), Random::new(1));
    let digest = shard.primary.digest();
    shard.primary.begin_export(Content::All, &[], UNLIMITED);
    let change = |shard: &mut Shard| {
        shard.run(&format!("SELECT {}", random.below(3)));
        shard.primary.begin_undoable(usize::MAX);
        for _ in 0..100 {
            let (key, other) = (random.below(6_000), random.below(6_000));
            let lines = [
                format!("APPEND {key} more"),
                format!("DEL {key}"),
                format!("RENAME {key} {other}"),
                format!("MOVE {key} {}", other % 3),
                format!("EXPIRE {key} 100"),
            ];
            drop(shard.run_alone(&lines[random.below(lines.len())]));
        }
        if random.below(4) == 0 {
            shard.primary.roll_back();
        }
        shard.primary.settle();
    };
    let file = finish(&mut shard, change).unwrap();
    assert_eq!(loaded(&file).digest(), digest);
    assert_ne!(shard.primary.digest(), digest);
    assert_eq!(shard.primary.export_bytes(), 0);
}

#[test]
fn the_header_has_the_lowest_version_that_holds_the_data_even_if_it_is_deleted_meanwhile() {
    for (line, header) in [
        ("SADD k m", "REDIS0008"),
        ("XADD k 1-1 f v", "REDIS0010"),
        ("HSETEX k EX 100 FIELDS 1 f v", "VALKEY080"),
    ] {
        for meanwhile in ["DEL k", "DEL other"] {
            let mut shard = Shard::new();
            shard.run("SELECT 15");
            shard.run(line);
            shard.primary.begin_export(Content::All, &[], UNLIMITED);
            let file = finish(&mut shard, |shard| drop(shard.run(meanwhile))).unwrap();
            assert!(file.starts_with(header.as_bytes()), "{line}, {meanwhile}");
            assert_eq!(loaded(&file).keyspace().len(), 1);
        }
    }
}

#[test]
fn without_changes_an_export_takes_little_more_memory_than_one_key() {
    let mut shard = Shard::new();
    for key in 0..50 {
        shard.run_alone(&format!("SETRANGE {key} 300000 v")).unwrap();
    }
    shard.primary.begin_export(Content::All, &[], UNLIMITED);
    let file = finish(&mut shard, |shard| assert!(shard.primary.export_bytes() < 500_000));
    assert_eq!(loaded(&file.unwrap()).digest(), shard.primary.digest());
}

#[test]
fn an_export_fails_before_it_exceeds_its_memory_and_writes_go_on() {
    // Values that are written early, and names of new keys.
    for first in [0, 1_000_000] {
        let (mut shard, bytes_max) = (filled(5_000), 200_000);
        shard.primary.begin_export(Content::All, &[], bytes_max);
        for key in first..first + 5_000 {
            shard.run_alone(&format!("SET {key} new")).unwrap();
            assert!(shard.primary.export_bytes() <= bytes_max);
        }
        assert_eq!(finish(&mut shard, |_| {}), Err(ExportError::OutOfMemory { bytes_max }));
    }
}

#[test]
fn a_key_that_cannot_fit_is_refused_before_it_is_written() {
    let mut shard = Shard::new();
    shard.run_alone("SETRANGE k 1000000 v").unwrap();
    shard.primary.begin_export(Content::All, &[], 200_000);
    assert!(matches!(
        finish(&mut shard, |_| {}),
        Err(ExportError::KeyTooLarge { .. })
    ));
}

#[test]
fn an_export_fails_if_a_database_is_replaced_before_its_keys_are_written() {
    for line in ["FLUSHALL", "FLUSHDB", "SWAPDB 5 0", "SWAPDB 0 5"] {
        let mut shard = filled(2_000);
        shard.primary.begin_export(Content::All, &[], UNLIMITED);
        shard.run_alone(line).unwrap();
        assert_eq!(finish(&mut shard, |_| {}), Err(ExportError::DatabaseChanged), "{line}");
    }
    let mut shard = filled(2_000);
    let (digest, mut file) = (shard.primary.digest(), Vec::new());
    shard.primary.begin_export(Content::All, &[], UNLIMITED);
    // More than the keys of database 0.
    while file.len() < 250_000 {
        file.extend(shard.primary.export_part().unwrap().unwrap());
    }
    shard.run_alone("FLUSHDB").unwrap();
    file.extend(finish(&mut shard, |_| {}).unwrap());
    assert_eq!(loaded(&file).digest(), digest);
}

//! Data that recovery keeps, cuts off or refuses.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tenure_log_storage::fault::SimDisk;
use tenure_log_storage::fault::hooked::{Call, Hooked};
use tenure_log_storage::{CUT_FILE, Damage, Disk, Done, Flaw, Sequence, Wal, WalError};

use crate::support::*;

fn newest(disk: &SimDisk) -> String {
    let names = disk.names();
    let segments = names.iter().filter(|name| Sequence::from_file_name(name).is_some());
    segments.max().unwrap().clone()
}

fn oldest(disk: &SimDisk) -> String {
    let names = disk.names();
    let segments = names.iter().filter(|name| Sequence::from_file_name(name).is_some());
    segments.min().unwrap().clone()
}

/// Writes one entry per batch, so that each batch takes one block.
fn append_one_by_one(disk: &SimDisk, indices: std::ops::RangeInclusive<u64>) {
    let (wal, mut writer) = open(&disk.reopen());
    for index in indices {
        wal.append(A, vec![entry(index, 100)], Done::Nothing);
        drain(&mut writer);
    }
    disk.freeze();
}

/// Creates a log with entries 0 to 4 on the disk. The process wrote entry 5, its sync failed, and the process ended.
fn with_a_failed_sync() -> SimDisk {
    let disk = SimDisk::new();
    append_one_by_one(&disk, 0..=4);
    let (wal, mut writer) = open(&disk.reopen());
    disk.fail_syncs(1);
    wal.append(A, entries(5..=5, 100), Done::Nothing);
    writer.write_queued().unwrap_err();
    disk.freeze();
    disk
}

fn damage(disk: &SimDisk) -> Damage {
    match try_open(&disk.reopen()) {
        Err(WalError::Damaged(damage)) => damage,
        Err(error) => panic!("another error: {error}"),
        Ok(_) => panic!("the damage was not seen"),
    }
}

#[test]
fn a_torn_last_batch_is_cut_off() {
    let disk = SimDisk::new();
    append_one_by_one(&disk, 0..=4);
    disk.flip_bit(&newest(&disk), 5 * BLOCK + 100);
    let (wal, mut writer) = open(&disk.reopen());
    assert_eq!(all(&wal, A), entries(0..=3, 100));
    wal.append(A, entries(4..=4, 77), Done::Nothing);
    drain(&mut writer);
    assert_eq!(all(&restart(&disk).0, A).last(), Some(&entry(4, 77)));
}

#[test]
fn a_batch_is_recovered_completely_or_not_at_all() {
    for offset in [0, 30, 48, 48 + 20, 48 + 1024 * 5, 48 + 1024 * 6 + 100, 8191] {
        let disk = SimDisk::new();
        append_one_by_one(&disk, 0..=1);
        let (wal, mut writer) = open(&disk.reopen());
        wal.append(A, entries(2..=8, 1000), Done::Nothing);
        assert_eq!(drain(&mut writer), 1);
        disk.freeze();
        disk.flip_bit(&newest(&disk), 3 * BLOCK + offset);
        assert_eq!(all(&open(&disk.reopen()).0, A), entries(0..=1, 100), "byte {offset}");
    }
}

fn is_marked_as_cut(disk: &SimDisk) -> bool {
    disk.names().iter().any(|name| name == CUT_FILE)
}

#[test]
fn cutting_off_a_batch_that_may_have_been_acknowledged_is_recorded() {
    // Offsets in the header, in the first record and in the last one.
    for offset in (0..48).chain([50, 48 + 1024 * 5, 48 + 1024 * 6 + 100]) {
        let disk = SimDisk::new();
        append_one_by_one(&disk, 0..=1);
        let (wal, mut writer) = open(&disk.reopen());
        wal.append(A, entries(2..=8, 1000), Done::Nothing);
        drain(&mut writer);
        disk.freeze();
        assert!(!is_marked_as_cut(&disk));
        disk.flip_bit(&newest(&disk), 3 * BLOCK + offset);
        drop(open(&disk.reopen()));
        disk.freeze();
        assert!(is_marked_as_cut(&disk), "byte {offset}");
        drop(open(&disk.reopen()));
        assert!(is_marked_as_cut(&disk), "the record stays until the caller removes it");
    }
}

#[test]
fn a_crash_while_the_cut_is_recorded_leaves_the_damage_or_the_record() {
    for changes in 0..20 {
        for seed in 0..8 {
            let disk = SimDisk::new();
            append_one_by_one(&disk, 0..=4);
            disk.crash(&mut SmallRng::seed_from_u64(seed));
            disk.flip_bit(&newest(&disk), 5 * BLOCK + 100);
            let dying = disk.reopen();
            disk.die_after(changes);
            let _ = try_open(&dying);
            disk.crash(&mut SmallRng::seed_from_u64(seed));
            drop(open(&disk.reopen()));
            assert!(is_marked_as_cut(&disk), "{changes} changes, seed {seed}");
        }
    }
}

#[test]
fn a_partly_unwritten_batch_counts_as_never_acknowledged() {
    let mut cut = 0;
    // Zeros look like unwritten data.
    for fill in [0, 7] {
        for seed in 0..50 {
            let disk = SimDisk::new();
            let (wal, mut writer) = open(&disk);
            wal.append(A, vec![entry(0, 100)], Done::Nothing);
            drain(&mut writer);
            // The process ends between the write and the sync of the batch.
            disk.die_after(1);
            let mixed = [vec![fill; 2000], vec![1; 2000], vec![fill; 2000]].concat();
            wal.append(A, vec![(1, Bytes::from(mixed))], Done::Nothing);
            writer.write_queued().unwrap_err();
            disk.crash(&mut SmallRng::seed_from_u64(seed));
            let (wal, _writer) = open(&disk.reopen());
            cut += usize::from(wal.state(A).last == Some(0));
            assert!(!is_marked_as_cut(&disk), "seed {seed}");
        }
    }
    assert!(cut > 50, "{cut}");
}

#[test]
fn a_vote_that_was_given_is_never_cut() {
    for offset in [0, 20, 50, 72] {
        let disk = SimDisk::new();
        append_one_by_one(&disk, 0..=1);
        let (wal, mut writer) = open(&disk.reopen());
        let last = newest(&disk);
        wal.save_vote(A, Bytes::from_static(b"vote"), Done::Nothing);
        drain(&mut writer);
        disk.freeze();
        disk.flip_bit(&last, 3 * BLOCK + offset);
        assert_eq!(damage(&disk).offset, 3 * BLOCK, "byte {offset}");
    }
}

#[test]
fn a_flipped_bit_below_the_durable_mark_is_refused() {
    // Offsets of all kinds of fields in the middle of the newest segment. A later batch proves that the data was durable.
    for offset in [0, 5, 20, 33, 45, 50, 60, 100, 171, 4000] {
        let disk = SimDisk::new();
        append_one_by_one(&disk, 0..=4);
        disk.flip_bit(&newest(&disk), 2 * BLOCK + offset);
        assert_eq!(damage(&disk).offset, 2 * BLOCK, "byte {offset}");
    }
}

#[test]
fn after_a_clean_shutdown_damage_of_the_last_batch_is_refused() {
    let disk = SimDisk::new();
    let (wal, mut writer) = open(&disk);
    wal.append(A, entries(0..=0, 100), Done::Nothing);
    wal.close();
    drain(&mut writer);
    disk.freeze();
    disk.flip_bit(&newest(&disk), BLOCK + 100);
    damage(&disk);
}

#[test]
fn recovered_data_is_known_to_be_durable() {
    let disk = SimDisk::new();
    append_one_by_one(&disk, 0..=4);
    drop(open(&disk.reopen()));
    disk.freeze();
    // The last batch: only the segment header proves that it was durable.
    disk.flip_bit(&newest(&disk), 5 * BLOCK + 100);
    assert_eq!(damage(&disk).offset, 5 * BLOCK);
}

#[test]
fn a_flipped_bit_in_an_older_segment_is_refused() {
    let disk = SimDisk::new();
    append_one_by_one(&disk, 0..=19);
    assert!(disk.names().len() >= 2);
    for offset in [9, 100, BLOCK + 10, BLOCK + 100, 9 * BLOCK + 3000] {
        let name = oldest(&disk);
        disk.flip_bit(&name, offset);
        let Damage { segment, .. } = damage(&disk);
        assert_eq!(segment.file_name(), name);
        disk.flip_bit(&name, offset);
    }
    assert_eq!(all(&open(&disk.reopen()).0, A), entries(0..=19, 100));
}

#[test]
fn a_flipped_bit_is_refused_in_a_batch_that_is_read_in_parts() {
    let disk = SimDisk::new();
    let options = tenure_log_storage::WalOptions {
        segment_bytes: 4 << 20,
        batch_bytes_max: 1 << 20,
        ..OPTIONS
    };
    let (wal, mut writer) = Wal::open(Arc::new(disk.clone()), GROUPS, options).unwrap();
    // One read covers 1 MiB, so it ends within most of the batches.
    for index in 0..=7 {
        wal.append(A, vec![entry(index, 700_000)], Done::Nothing);
        drain(&mut writer);
    }
    disk.freeze();
    let (name, batch_bytes) = (oldest(&disk), 171 * BLOCK);
    for batch in 0..5 {
        let begin = BLOCK + batch * batch_bytes;
        for offset in [20, 100, 350_000, 699_000] {
            disk.flip_bit(&name, begin + offset);
            let Damage {
                segment, offset: at, ..
            } = damage(&disk);
            assert_eq!((segment.file_name(), at), (name.clone(), begin), "byte {offset}");
            disk.flip_bit(&name, begin + offset);
        }
    }
    assert_eq!(all(&open(&disk.reopen()).0, A), entries(0..=7, 700_000));
}

#[test]
fn a_missing_segment_is_detected() {
    let disk = SimDisk::new();
    append_one_by_one(&disk, 0..=39);
    let segments: Vec<_> = disk
        .names()
        .into_iter()
        .filter(|name| name.starts_with("wal-"))
        .collect();
    assert!(segments.len() >= 3);
    let remove = |name: &str| Disk::remove(&disk.reopen(), name).unwrap();
    remove(&segments[1]);
    assert!(matches!(damage(&disk).why, Flaw::Gap { .. }));
    remove(&segments[0]);
    assert!(matches!(damage(&disk).why, Flaw::Missing { first: 0, .. }));
}

#[test]
fn a_lost_log_is_not_replaced_by_a_new_one() {
    let disk = SimDisk::new();
    drop(open(&disk));
    Disk::remove(&disk, &newest(&disk)).unwrap();
    let Err(error) = try_open(&disk) else {
        panic!("a new log was created");
    };
    assert!(matches!(error, WalError::Lost) && error.is_damage(), "{error}");
}

#[test]
fn a_crash_during_the_creation_of_a_log_can_be_recovered() {
    for changes in 0..20 {
        for seed in 0..8 {
            let disk = SimDisk::new();
            disk.die_after(changes);
            let began = try_open(&disk).is_ok();
            disk.crash(&mut SmallRng::seed_from_u64(seed));
            let (wal, _writer) = open(&disk.reopen());
            assert_eq!(wal.state(A).last, None);
            assert!(!began || disk.names().iter().any(|name| name == "log-begun"));
        }
    }
}

#[test]
fn a_crash_during_the_creation_of_a_file_leaves_no_incomplete_segment() {
    // Each file is written in two pieces.
    let options = tenure_log_storage::WalOptions {
        segment_bytes: 2 << 20,
        ..OPTIONS
    };
    let begin = |disk: SimDisk| Wal::open(Arc::new(disk), GROUPS, options);
    for changes in (0..).step_by(3) {
        let disk = SimDisk::new();
        disk.die_after(changes);
        let has_begun = begin(disk.clone()).is_ok();
        disk.crash(&mut SmallRng::seed_from_u64(changes));
        let names = disk.names();
        for name in names.iter().filter(|name| name.ends_with(".seg")) {
            let bytes = disk.content(name).unwrap().len();
            assert_eq!(bytes, 2 << 20, "{name} after {changes} changes");
        }
        assert!(begin(disk.reopen()).is_ok(), "after {changes} changes");
        if has_begun {
            return;
        }
    }
}

#[test]
fn the_old_bytes_of_a_recycled_segment_never_validate() {
    let mut stale_most = 0;
    for count in 1..=60 {
        let disk = SimDisk::new();
        let (wal, mut writer) = open(&disk);
        // Each batch takes one block, so old and new batches begin at the same offsets of their files.
        for index in 0..count {
            wal.append(A, vec![entry(index, 100)], Done::Nothing);
            wal.purge(A, index.saturating_sub(1), Bytes::new(), Done::Nothing);
            drain(&mut writer);
        }
        let expected = all(&wal, A);
        disk.freeze();
        let content = disk.content(&newest(&disk)).unwrap();
        let sequence = |block: &[u8]| u64::from_le_bytes(block[8..16].try_into().unwrap());
        let batches = content.chunks(4096).filter(|block| block.starts_with(b"TNBT"));
        let mut sequences: Vec<_> = batches.map(sequence).collect();
        let own = sequences.first().copied();
        sequences.retain(|sequence| Some(*sequence) != own);
        stale_most = stale_most.max(sequences.len());
        assert_eq!(all(&open(&disk.reopen()).0, A), expected, "{count} batches");
    }
    assert!(stale_most >= 8, "old batches lay behind the new ones");
}

#[test]
fn a_crash_between_any_two_steps_of_recovery_loses_nothing() {
    for changes in 0..40 {
        for seed in 0..8 {
            let mut rng = SmallRng::seed_from_u64(seed);
            let disk = SimDisk::new();
            append_one_by_one(&disk, 0..=14);
            // The last batches may exist only in the page cache: the process is killed, the next one recovers, and then the power fails.
            let dying = disk.reopen();
            disk.die_after(changes);
            let finished = try_open(&dying).is_ok();
            disk.crash(&mut rng);
            let (wal, _writer) = open(&disk.reopen());
            assert_eq!(all(&wal, A), entries(0..=14, 100), "{changes} changes, seed {seed}");
            if finished {
                let segments = disk.names().iter().filter(|name| name.starts_with("wal-")).count();
                assert_eq!(segments, 2, "{:?}", disk.names());
                assert!(changes > 5);
                if seed == 7 {
                    return;
                }
            }
        }
    }
    panic!("recovery never finished");
}

#[test]
fn a_read_that_fails_ends_recovery_and_is_neither_damage_nor_the_end_of_the_log() {
    for reads in 0.. {
        let disk = SimDisk::new();
        append_one_by_one(&disk, 0..=14);
        disk.fail_read_after(reads);
        let opened = try_open(&disk.reopen());
        if disk.counts().failures == 0 {
            assert!(opened.is_ok() && reads > 3);
            return;
        }
        let Err(error) = opened else {
            panic!("read {reads} failed, but no error was returned");
        };
        assert!(!error.is_damage(), "{error} at read {reads}");
        assert_eq!(all(&restart(&disk).0, A), entries(0..=14, 100), "read {reads}");
    }
}

#[test]
fn a_failed_change_during_recovery_loses_nothing_with_or_without_a_power_loss() {
    for changes in 0.. {
        for power_fails in [false, true] {
            let disk = SimDisk::new();
            append_one_by_one(&disk, 0..=14);
            disk.fail_change_after(changes);
            let finished = try_open(&disk.reopen()).is_ok();
            if disk.counts().failures == 0 {
                assert!(finished && changes > 5);
                return;
            }
            assert!(!finished, "change {changes} failed, but no error was returned");
            if power_fails {
                disk.crash(&mut SmallRng::seed_from_u64(changes));
            } else {
                disk.freeze();
            }
            assert_eq!(
                all(&open(&disk.reopen()).0, A),
                entries(0..=14, 100),
                "change {changes}, power fails: {power_fails}"
            );
        }
    }
}

#[test]
fn data_that_was_only_in_the_page_cache_is_durable_after_recovery() {
    let mut rng = SmallRng::seed_from_u64(1);
    let disk = with_a_failed_sync();
    // The next process reads the batch from the page cache, although its sync failed and it will never be written to the medium.
    let found = all(&open(&disk.reopen()).0, A);
    assert_eq!(found, entries(0..=5, 100));
    for _ in 0..10 {
        disk.crash(&mut rng);
        assert_eq!(all(&open(&disk.reopen()).0, A), found);
    }
}

#[test]
fn a_batch_whose_sync_failed_is_not_reported_as_damage_when_the_page_cache_drops_it() {
    for at in 0.. {
        let disk = with_a_failed_sync();
        // The page cache drops the batch between two reads of the next process.
        let next = disk.reopen();
        let (reads, cache) = (Arc::new(AtomicUsize::new(0)), next.clone());
        let count = Arc::clone(&reads);
        let hooked = Hooked::new(next, move |call| {
            if matches!(call, Call::Read) && count.fetch_add(1, Ordering::SeqCst) == at {
                cache.drop_caches();
            }
        });
        match Wal::open(Arc::new(hooked), GROUPS, OPTIONS) {
            Ok((wal, _writer)) => assert!([Some(4), Some(5)].contains(&wal.state(A).last)),
            Err(error) => assert!(!error.is_damage(), "{error} before read {at}"),
        }
        if reads.load(Ordering::SeqCst) <= at {
            return;
        }
        assert_eq!(all(&restart(&disk).0, A)[..5], entries(0..=4, 100));
    }
}

#[test]
fn damage_below_the_durable_mark_is_refused_whichever_read_finds_it() {
    for at in 0.. {
        let disk = SimDisk::new();
        append_one_by_one(&disk, 0..=4);
        let (reads, name) = (Arc::new(AtomicUsize::new(0)), newest(&disk));
        let (count, next) = (Arc::clone(&reads), disk.reopen());
        let hooked = Hooked::new(next.clone(), move |call| {
            if matches!(call, Call::Read) && count.fetch_add(1, Ordering::SeqCst) == at {
                next.flip_bit(&name, 2 * BLOCK + 100);
            }
        });
        let outcome = Wal::open(Arc::new(hooked), GROUPS, OPTIONS);
        if reads.load(Ordering::SeqCst) <= at {
            assert!(outcome.is_ok() && at > 2, "only {at} reads");
            return;
        }
        assert!(outcome.is_err_and(|error| error.is_damage()), "before read {at}");
    }
}

#[test]
fn leftovers_of_an_interrupted_copy_are_not_found_behind_a_shorter_copy() {
    let mut shorter = 0;
    for changes in 0..12 {
        for seed in 0..20 {
            let disk = with_a_failed_sync();
            // This recovery reads the last batch and copies it; the next one doesn't find it.
            let dying = disk.reopen();
            disk.die_after(changes);
            let _ = try_open(&dying);
            disk.crash(&mut SmallRng::seed_from_u64(seed));
            let found = all(&open(&disk.reopen()).0, A);
            shorter += usize::from(found.len() == 5);
            assert_eq!(all(&restart(&disk).0, A), found, "{changes} changes, seed {seed}");
        }
    }
    assert!(shorter > 0);
}

#[test]
fn a_crash_between_any_two_steps_of_recovery_on_a_full_disk_leaves_a_log_that_opens() {
    for changes in 0..200 {
        for seed in 0..4 {
            let disk = SimDisk::new();
            append_one_by_one(&disk, 0..=14);
            // The existing segments and the reserve fill the disk.
            let files = disk.names().iter().filter(|name| name.ends_with(".seg")).count();
            disk.capacity_bytes(Some(files as u64 * (64 << 10)));
            let dying = disk.reopen();
            disk.die_after(changes);
            let finished = try_open(&dying).is_ok();
            if seed == 0 {
                disk.freeze();
            } else {
                disk.crash(&mut SmallRng::seed_from_u64(seed));
            }
            let (wal, _writer) = open(&disk.reopen());
            assert_eq!(all(&wal, A), entries(0..=14, 100), "{changes} changes, seed {seed}");
            if finished && seed == 3 {
                return;
            }
        }
    }
    panic!("recovery never finished");
}

#[test]
fn a_log_with_another_number_of_groups_is_refused() {
    let disk = SimDisk::new();
    drop(open(&disk));
    let disk = disk.reopen();
    let outcome = Wal::open(std::sync::Arc::new(disk), GROUPS + 1, OPTIONS);
    assert!(matches!(outcome, Err(WalError::Groups { stored: GROUPS, .. })));
}

#[test]
fn leftovers_are_removed_and_foreign_files_are_not() {
    let disk = SimDisk::new();
    drop(open(&disk));
    for name in [
        "spare-0000000000000008.tmp",
        "spare-0000000000000009.tmp",
        "notes.txt",
        "identity.tmp",
    ] {
        Disk::create(&disk, name).unwrap();
    }
    drop(open(&disk));
    let mut names = disk.names();
    names.retain(|name| !name.ends_with(".seg"));
    assert_eq!(names, ["identity.tmp", "log-begun", "notes.txt"]);
}

#[test]
fn segments_of_another_size_are_read_and_spares_of_another_size_replaced() {
    let disk = SimDisk::new();
    append_one_by_one(&disk, 0..=39);
    let options = tenure_log_storage::WalOptions {
        segment_bytes: 128 << 10,
        ..OPTIONS
    };
    let (wal, mut writer) = Wal::open(std::sync::Arc::new(disk.reopen()), GROUPS, options).unwrap();
    assert_eq!(all(&wal, A), entries(0..=39, 100));
    wal.append(A, entries(40..=99, 2000), Done::Nothing);
    drain(&mut writer);
    let (wal, _writer) = restart(&disk);
    assert_eq!(wal.state(A).last, Some(99));
}

//! Tests of the background thread, with a pause factor so high that it would pause for days after each piece.

use std::sync::atomic::AtomicU64;
use std::sync::mpsc;
use std::thread;

use super::*;
use crate::Sequence;
use crate::fault::SimDisk;
use crate::salt::Salt;

const SEGMENT_BYTES: u64 = 16 * PIECE_BYTES;
/// Timeout that turns a hang into a failure.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the thread. The receiver reports its end. On return the first piece of a file is written, and the thread pauses.
fn spawn(disk: &SimDisk) -> (Arc<Spares>, mpsc::Receiver<()>) {
    let on_disk = Arc::new(disk.clone());
    let spares = Arc::new(Spares::new(on_disk, SEGMENT_BYTES, SPARES_MIN, Vec::new(), 0));
    spares.use_thread(u32::MAX);
    let (ended, has_ended) = mpsc::channel();
    let of_thread = Arc::clone(&spares);
    thread::spawn(move || {
        of_thread.run();
        let _ = ended.send(());
    });
    while disk.counts().syncs == 0 {
        thread::yield_now();
    }
    (spares, has_ended)
}

#[test]
fn the_thread_pauses_after_each_piece_so_that_the_journal_can_use_the_disk() {
    let disk = SimDisk::new();
    let (spares, has_ended) = spawn(&disk);
    // This takes much longer than writing the rest of the file.
    let (journal, batch) = (disk.create("journal").unwrap(), vec![1; in_memory(PIECE_BYTES)]);
    for _ in 0..100 {
        journal.write_at(0, &batch).unwrap();
        journal.sync().unwrap();
    }
    let unfinished = disk.content("spare-0000000000000000.tmp").unwrap();
    assert_eq!(unfinished.len() as u64, PIECE_BYTES);
    assert_eq!(
        spares.usage(),
        (0, SEGMENT_BYTES, 0),
        "the rest of the file counts as allocated"
    );
    spares.end();
    assert_eq!(
        has_ended.recv_timeout(TIMEOUT),
        Ok(()),
        "the end of the log interrupts the pause"
    );
    assert_eq!(disk.names(), ["journal"], "the unfinished file is removed");
}

#[test]
fn a_released_segment_is_recycled_while_a_file_is_being_created() {
    let disk = SimDisk::new();
    let (spares, has_ended) = spawn(&disk);
    for sequence in [1, 2, 3].map(|number| Sequence::new(number).unwrap()) {
        spares.retire(Arc::new(SegmentFile {
            sequence,
            salt: Salt::first(0),
            file: disk.create(&sequence.file_name()).unwrap(),
            bytes: SEGMENT_BYTES,
            header_bytes: 0,
            synced_to: AtomicU64::default(),
        }));
    }
    let begun = Instant::now();
    // Two are kept besides the file in progress, which makes three.
    while spares.usage() != (2, 3 * SEGMENT_BYTES, SEGMENT_BYTES) {
        assert!(begun.elapsed() < TIMEOUT, "{:?}", disk.names());
        thread::yield_now();
    }
    spares.end();
    assert_eq!(has_ended.recv_timeout(TIMEOUT), Ok(()));
}

#[test]
fn a_file_that_is_needed_now_is_created_without_pauses() {
    let disk = SimDisk::new();
    let (spares, has_ended) = spawn(&disk);
    let (obtained, given) = mpsc::channel();
    let waiting = Arc::clone(&spares);
    thread::spawn(move || {
        let _ = obtained.send(waiting.obtain());
    });
    let given = given.recv_timeout(TIMEOUT);
    assert!(matches!(given, Ok(Ok(Obtained::Spare(spare))) if spare.bytes == SEGMENT_BYTES));
    // The next one is not urgent.
    assert_eq!(spares.usage().0, RESERVED);
    spares.end();
    assert_eq!(has_ended.recv_timeout(TIMEOUT), Ok(()));
}

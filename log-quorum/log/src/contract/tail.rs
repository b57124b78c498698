//! Rules of `tail`: following, resuming, and ending.

use futures::StreamExt;
use futures::future::join;

use super::writer::*;
use super::{World, skipped};
use crate::{TAIL_BATCH_PAYLOAD_BYTES_MAX, TAIL_BATCH_RECORDS_MAX, TailError};

/// A reader gets new records as they arrive, and waits while there are none.
pub async fn tail_follows_new_records_and_waits_when_caught_up(world: &impl World) {
    let (stream, mut writer) = owned_stream(world).await;
    let mut reader = Reader::at(world, stream, 1);
    for round in 1..=3 {
        assert!(reader.waits(), "caught up in round {round}");
        writer.write_through(world, 1).await;
        let batch = reader.batch().await;
        assert_eq!(
            (batch.first, batch.tail, batch.records),
            (at(round), at(round), writer.closed[writer.closed.len() - 1..].to_vec())
        );
    }
}

/// A sleeping reader is woken by a new record. Otherwise this test would hang.
pub async fn sleeping_reader_is_woken(world: &impl World) {
    let (stream, mut writer) = owned_stream(world).await;
    let mut reader = Reader::at(world, stream, 1);
    let (batch, ()) = join(reader.batch(), writer.write_through(world, 1)).await;
    assert_eq!(batch.records, writer.closed);
}

/// A reader can start at any position, including one after the tail. Every batch is limited in size.
pub async fn tail_resumes_from_any_position(world: &impl World) {
    let (stream, mut writer) = owned_stream(world).await;
    let count = TAIL_BATCH_RECORDS_MAX + 10;
    let mut ahead = Reader::at(world, stream, count as u64);
    assert!(ahead.waits(), "there are no records yet");
    writer.write_through(world, count).await;
    for from in [1, 2, count / 2, count] {
        assert_eq!(
            read(world, stream, from as u64, count + 1 - from).await,
            writer.closed[from - 1..],
            "from {from}"
        );
    }
    let batch = ahead.batch().await;
    assert_eq!((batch.first, batch.records.len()), (at(count as u64), 1));
}

/// Batches are also limited in bytes, except for a single record that is larger.
pub async fn batches_are_bounded_in_bytes(world: &impl World) {
    let (stream, mut writer) = owned_stream(world).await;
    let half = "x".repeat(TAIL_BATCH_PAYLOAD_BYTES_MAX / 2);
    let huge = "x".repeat(TAIL_BATCH_PAYLOAD_BYTES_MAX + 1);
    for payload in [&half, &half, &half, &huge] {
        writer.write(payload);
    }
    writer.append(world, &writer.appending(1, 4)).await.unwrap();
    // `read` checks the size of every batch.
    assert_eq!(read(world, stream, 1, 4).await, writer.closed);
}

/// An interrupted reader resumes after its last record, and gets every record exactly once.
pub async fn interrupted_tail_can_be_resumed(world: &impl World) {
    let (stream, mut writer) = owned_stream(world).await;
    writer.write_through(world, 2).await;
    // Waits for the first batch: a reader that has not connected to a node yet wouldn't be interrupted.
    let mut tailing = world.log().tail(stream, at(1));
    let mut seen = tailing.next().await.unwrap().unwrap().records;
    if !world.interrupt_tails().await {
        return skipped("interrupted_tail_can_be_resumed", "interrupt readers");
    }
    writer.write_through(world, 2).await;
    let interrupted = loop {
        match tailing.next().await.unwrap() {
            Ok(batch) => seen.extend(batch.records), // It may have been in flight.
            Err(error) => break error,
        }
    };
    assert!(matches!(interrupted, TailError::Interrupted(_)));
    assert!(tailing.next().await.is_none(), "a tail ends after its first error");
    let left = 4 - seen.len();
    if left > 0 {
        seen.extend(read(world, stream, seen.len() as u64 + 1, left).await);
    }
    assert_eq!(seen, writer.closed);
}

/// Reading a stream that doesn't exist ends with an error.
pub async fn tail_of_a_missing_stream_ends(world: &impl World) {
    let mut tailing = world.log().tail(world.fresh_stream_id(), at(1));
    assert_eq!(tailing.next().await, Some(Err(TailError::NoStream)));
    assert!(tailing.next().await.is_none());
}

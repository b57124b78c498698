//! Values far larger than a record of the log, with real processes. They are read back unchanged from every node and
//! after `kill -9`. If the primary is killed during the write, the value is either complete or absent. A value for
//! which the log has no space is refused at once.

use std::time::Duration;

use futures::StreamExt;
use redis::aio::MultiplexedConnection;
use redis::{RedisResult, cmd};
use tenure_log::Log;
use tenure_types::{Epoch, Lsn, NodeId};

use crate::support::shard::Shards;
use crate::support::wait::{TIMEOUT, until, until_true};

/// Limit of a request. The largest possible one would only make the tests slower.
const REQUEST_BYTES_MAX: u64 = 64 << 20;

/// Size of the largest value that fits into a request together with its key.
const VALUE_BYTES: u64 = REQUEST_BYTES_MAX - (1 << 10);

/// Number of slices in the log when the primary is killed: some of the value, but by far not all.
const SLICES: u64 = 10;

/// Maximum number of attempts. The value may be complete before the kill, or absent because the primary loses its lease.
const TRIES: usize = 20;

/// Size of a log with space for all values of a test, because no snapshot frees any.
const LOG_BYTES: u64 = 8 << 30;

/// Size of a log that has no space for such a value even if it is empty.
const SMALL_LOG_BYTES: u64 = 64 << 20;

/// Returns a value without repetitions.
fn value(seed: u64) -> Vec<u8> {
    let mut value = vec![0; usize::try_from(VALUE_BYTES).unwrap()];
    for (word, number) in value.as_chunks_mut::<8>().0.iter_mut().zip(seed..) {
        word.copy_from_slice(&number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes());
    }
    value
}

/// Starts a shard with a replica that accepts such values, on a log of the given size.
async fn start(log_bytes: u64) -> Shards {
    let shards = Shards::start_adjusted(1, 2, 1, |options| {
        options.log.cap_bytes = log_bytes;
        options.cluster.spec.request_bytes_max = REQUEST_BYTES_MAX;
    })
    .await;
    shards.until_a_write_is_acknowledged().await;
    shards
}

/// Connects to a node, with a timeout that is long enough for such a value.
async fn connect(shards: &Shards, node: NodeId) -> RedisResult<MultiplexedConnection> {
    let mut connection = shards.connection_at(shards.address_of(node)).await?;
    connection.set_response_timeout(TIMEOUT);
    Ok(connection)
}

/// Waits until a node, which may be a replica, has the wanted value at the key.
async fn wait_for_value(shards: &Shards, node: NodeId, wanted: impl Fn(&[u8]) -> bool) {
    until_true("the node has it", async || {
        let Ok(mut connection) = connect(shards, node).await else {
            return false;
        };
        let readonly: RedisResult<()> = cmd("READONLY").query_async(&mut connection).await;
        let read: RedisResult<Option<Vec<u8>>> = cmd("GET").arg("k").query_async(&mut connection).await;
        readonly.is_ok() && read.is_ok_and(|read| read.is_some_and(|read| wanted(&read)))
    })
    .await;
}

/// Returns the value at the key, as the owner reads it.
async fn read(shards: &Shards) -> Vec<u8> {
    until("an owner answers", async || {
        let (_, primary) = shards.owner().await;
        let mut connection = connect(shards, primary).await.ok()?;
        cmd("GET").arg("k").query_async(&mut connection).await.ok()
    })
    .await
}

/// Writes a value until it is acknowledged. Returns the epoch and the primary. On a busy machine, a primary may lose
/// its lease during a write; then the next one is tried.
async fn write(shards: &Shards, value: &[u8]) -> (Epoch, NodeId) {
    let set = cmd("SET").arg("k").arg(value).to_owned();
    until("a primary takes it", async || {
        let (epoch, primary) = shards.owner().await;
        let mut connection = connect(shards, primary).await.ok()?;
        set.query_async::<()>(&mut connection).await.ok()?;
        Some((epoch, primary))
    })
    .await
}

/// Returns the number of the shard's records in the log.
async fn records(shards: &Shards, log: &dyn Log) -> u64 {
    until("the log answers", async || {
        let answer = log.describe(vec![shards.stream()]).next().await?;
        Some(Lsn::count(answer.outcome.ok()??.description.tail))
    })
    .await
}

#[tokio::test]
async fn the_largest_value_is_on_every_node_and_survives_its_primary() {
    let mut shards = start(LOG_BYTES).await;
    let value = value(0);
    let (epoch, primary) = write(&shards, &value).await;
    for (node, _) in shards.addresses() {
        wait_for_value(&shards, node, |read| read == value).await;
    }
    shards.data.kill(primary).await.unwrap();
    let successor = shards.owner_after(epoch).await;
    wait_for_value(&shards, successor, |read| read == value).await;
    shards.data.restart(primary).await.unwrap();
    wait_for_value(&shards, primary, |read| read == value).await;
}

#[tokio::test]
async fn a_value_without_space_in_the_log_is_refused_before_any_part_is_written() {
    let shards = start(SMALL_LOG_BYTES).await;
    let log = shards.log_client();
    write(&shards, b"small").await;
    let before = records(&shards, &log).await;
    let set = cmd("SET").arg("k").arg(value(0)).to_owned();
    // On a busy machine, a primary may lose its lease during the write.
    until_true("it is refused", async || {
        let (_, primary) = shards.owner().await;
        let Ok(mut connection) = connect(&shards, primary).await else {
            return false;
        };
        let refusal = set.query_async::<()>(&mut connection).await.unwrap_err();
        refusal.code() == Some("TRYAGAIN")
    })
    .await;
    assert!(records(&shards, &log).await < before + SLICES);
    assert_eq!(read(&shards).await, b"small");
    write(&shards, b"another").await;
}

#[tokio::test]
async fn a_value_is_complete_or_absent_if_its_primary_is_killed_during_the_write() {
    let mut shards = start(LOG_BYTES).await;
    let log = shards.log_client();
    for attempt in 0..TRIES {
        let small = format!("before {attempt}").into_bytes();
        let (epoch, primary) = write(&shards, &small).await;
        let before = records(&shards, &log).await;
        let Ok(mut connection) = connect(&shards, primary).await else {
            continue;
        };
        let large = value(attempt as u64);
        let set = cmd("SET").arg("k").arg(&large).to_owned();
        // A primary that loses its lease during the write refuses it.
        let writing = set.query_async::<()>(&mut connection);
        let has_a_part = async {
            while records(&shards, &log).await < before + SLICES {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            _ = writing => continue,
            () = has_a_part => {}
        }
        shards.data.kill(primary).await.unwrap();
        let successor = shards.owner_after(epoch).await;
        wait_for_value(&shards, successor, |read| read == small || read == large).await;
        let remaining = read(&shards).await;
        assert!(remaining == small || remaining == large, "a part of it is there");
        shards.data.restart(primary).await.unwrap();
        wait_for_value(&shards, primary, |read| read == remaining).await;
        if remaining == small {
            return;
        }
    }
    panic!("no primary was killed while it wrote, {TRIES} times");
}

//! Streams with real processes: blocked readers on a replica, and a consumer group after `kill -9` of its primary.

use redis::aio::MultiplexedConnection;
use redis::{RedisResult, Value, cmd};
use tenure_types::NodeId;

use crate::support::shard::Shards;
use crate::support::wait::{TIMEOUT, until, until_true};

async fn connect(shards: &Shards, node: NodeId) -> MultiplexedConnection {
    let mut connection = shards.connection_at(shards.address_of(node)).await.unwrap();
    connection.set_response_timeout(TIMEOUT);
    connection
}

/// Returns the reply to a line of words, as text.
async fn ask(connection: &mut MultiplexedConnection, line: &str) -> RedisResult<String> {
    let words: Vec<_> = line.split(' ').collect();
    let reply: Value = cmd(words[0]).arg(&words[1..]).query_async(connection).await?;
    Ok(format!("{reply:?}"))
}

#[tokio::test]
async fn a_replica_serves_blocked_readers_and_continues_a_group_after_the_primary_is_killed() {
    let shards = Shards::start_with(1, 2, 1).await;
    shards.until_a_write_is_acknowledged().await;
    let (epoch, primary) = shards.owner().await;
    let (replica, _) = shards
        .addresses()
        .into_iter()
        .find(|(node, _)| *node != primary)
        .unwrap();
    let mut at_primary = connect(&shards, primary).await;
    ask(&mut at_primary, "SET k v").await.unwrap();
    shards.wait_until_replica(replica).await;
    let (mut reader, mut at_replica) = (connect(&shards, replica).await, connect(&shards, replica).await);

    ask(&mut reader, "READONLY").await.unwrap();
    let read = tokio::spawn(async move { ask(&mut reader, "XREAD BLOCK 0 STREAMS s $").await });
    until_true("the reader is blocked", async || {
        let clients = ask(&mut at_replica, "INFO clients").await.unwrap();
        clients.contains("blocked_clients:1")
    })
    .await;
    ask(&mut at_primary, "XADD s 1 job first").await.unwrap();
    assert!(read.await.unwrap().unwrap().contains("first"));

    for line in [
        "XADD s 2 job second",
        "XADD s 3 job third",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g c COUNT 2 STREAMS s >",
        "XACK s g 1",
    ] {
        ask(&mut at_primary, line).await.unwrap();
    }
    let before = ask(&mut at_primary, "XINFO STREAM s FULL").await.unwrap();
    shards.data.kill(primary).await.unwrap();
    assert_eq!(shards.owner_after(epoch).await, replica);
    let after = until("the new owner answers", async || {
        ask(&mut connect(&shards, replica).await, "XINFO STREAM s FULL")
            .await
            .ok()
    });
    assert_eq!(after.await, before);
    let next = ask(&mut connect(&shards, replica).await, "XREADGROUP GROUP g d STREAMS s >").await;
    assert!(next.is_ok_and(|next| next.contains("third") && !next.contains("second")));
}

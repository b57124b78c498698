//! Reads from replicas after writes at the URL, with TLS and three data nodes.

use redis::aio::MultiplexedConnection;
use redis::{AsyncCommands, cmd};

use crate::support::control_plane::cluster::{Cluster, read_only};
use crate::support::control_plane::{Plane, Shape};
use crate::support::wait::{TIMEOUT, until, until_true};

/// Shows a frozen replica, `kill -9` of a replica, and a planned failover.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn wait_counts_only_replicas_from_which_the_write_can_be_read() {
    let mut plane = Plane::start("wait", Shape::default()).await;
    let shop = plane.create_standalone("shop", 2);
    read_after_wait(&shop).await;

    // Not by the URL, which may lead through the node that fails.
    let (primary, replica) = plane.primary("shop").await;
    let mut client = shop.connection_to(replica.address.parse().unwrap()).await.unwrap();
    let other = plane.data.nodes().into_iter().find(|node| *node != primary).unwrap();
    plane.data.pause(other).unwrap();
    let () = client.set("n", 0).await.unwrap();
    assert_eq!(wait(&mut client, 1, 0).await, 1);
    assert_eq!(wait(&mut client, 2, 100).await, 1);
    plane.data.resume(other).unwrap();
    assert_eq!(wait(&mut client, 2, 0).await, 2);

    plane.data.kill(other).await.unwrap();
    until_true("a dead replica doesn't count", async || {
        wait(&mut client.clone(), 0, 0).await == 1
    })
    .await;
    plane.data.restart(other).await.unwrap();
    assert_eq!(wait(&mut client, 2, 0).await, 2);

    plane.shell.succeeds(&["cluster", "failover", "shop", "--wait"]);
    read_after_wait(&shop).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_replica_that_is_moved_away_has_each_awaited_write_until_it_closes() {
    let plane = Plane::start("wait-drain", Shape::default()).await;
    let shop = plane.create_standalone("shop", 1);
    let (primary, replicas) = (plane.primary("shop").await.1, plane.shard("shop").replicas);
    let old = replicas.iter().find(|replica| replica.node != primary.node).unwrap();
    let mut client = shop.connection_to(primary.address.parse().unwrap()).await.unwrap();
    let mut reader = read_only(&shop, old.address.parse().unwrap()).await;
    assert_eq!(wait(&mut client, 1, 0).await, 1);
    plane.shell.succeeds(&["node", "drain", &old.node]);
    let reading = async {
        loop {
            let written: u64 = client.incr("n", 1).await.unwrap();
            assert!(wait(&mut client, 1, 0).await >= 1);
            match reader.get::<_, Option<u64>>("n").await {
                Ok(read) => assert_eq!(read, Some(written)),
                Err(error) => return assert!(error.is_io_error(), "{error}"),
            }
        }
    };
    tokio::time::timeout(TIMEOUT, reading).await.unwrap();
}

async fn read_after_wait(cluster: &Cluster) {
    let mut client = until("the URL answers", async || {
        cluster.connection_to(cluster.url_address()).await.ok()
    })
    .await;
    let mut readers = Vec::new();
    for address in &cluster.addresses {
        readers.push(read_only(cluster, *address).await);
    }
    assert_eq!(readers.len(), 3);
    for _ in 0..100 {
        let written: u64 = client.incr("n", 1).await.unwrap();
        assert_eq!(wait(&mut client, 2, 0).await, 2);
        for reader in &mut readers {
            assert_eq!(reader.get::<_, u64>("n").await.unwrap(), written);
        }
    }
}

async fn wait(client: &mut MultiplexedConnection, replicas: u8, millis: u32) -> u8 {
    cmd("WAIT").arg(replicas).arg(millis).query_async(client).await.unwrap()
}

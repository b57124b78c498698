//! Reads from replicas after writes at the URL, with TLS and three data nodes.

use std::net::SocketAddr;

use redis::aio::MultiplexedConnection;
use redis::{AsyncCommands, cmd};
use tenure_admin::{Replica, ReplicaRole};

use crate::support::control_plane::cluster::{Cluster, address_of, is_closed, read_only};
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

    plane.tenure("cluster failover shop --wait");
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

/// Shows a planned failover, and `kill -9` of the only replica.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_reader_url_leads_to_the_primary_only_while_there_is_no_replica() {
    let mut plane = Plane::start("reader", Shape::default()).await;
    let shop = plane.create_standalone("shop", 1);
    plane.tenure("cluster update shop --reader on --wait");
    let url = reader_address(&plane);
    let mut writer = shop.connection_to(shop.url_address()).await.unwrap();
    let mut reader = reader_at(&shop, url, "slave").await;
    // At a replica, WATCH is about its keys, too.
    for (write, is_aborted) in [
        (&["SET", "other", "v"][..], false),
        (&["SET", "k", "v"], true),
        (&["FLUSHALL"], true),
    ] {
        cmd("WATCH").arg("k").exec_async(&mut reader).await.unwrap();
        redis::Cmd::new().arg(write).exec_async(&mut writer).await.unwrap();
        assert_eq!(wait(&mut writer, 1, 0).await, 1);
        let read: Option<(bool,)> = redis::pipe()
            .atomic()
            .exists("k")
            .query_async(&mut reader)
            .await
            .unwrap();
        assert_eq!(read.is_none(), is_aborted, "{write:?}");
    }

    let (old_primary, _) = plane.primary("shop").await;
    plane.tenure("cluster failover shop --wait");
    until_closed(reader).await;
    let reader = reader_at(&shop, url, "slave").await;
    plane.data.kill(old_primary).await.unwrap();
    until_closed(reader).await;
    let reader = reader_at(&shop, url, "master").await;
    plane.data.restart(old_primary).await.unwrap();
    until_closed(reader).await;

    let reader = reader_at(&shop, url, "slave").await;
    assert_eq!(reader_address(&plane), url);
    plane.tenure("cluster update shop --reader off --wait");
    until_closed(reader).await;
    until_true("the port is closed", async || is_closed(url).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_reader_wakes_its_cluster_and_keeps_its_connection() {
    let shape = Shape::default().with_snapshots_after(1 << 20);
    let plane = Plane::start("reader-sleep", shape).await;
    let shop = plane.shell.create("shop", &["--mode", "standalone", "--reader", "on"]);
    let mut writer = shop.connection_to(shop.url_address()).await.unwrap();
    let () = writer.set("k", "v").await.unwrap();
    let mut reader = reader_at(&shop, reader_address(&plane), "slave").await;
    plane.tenure("cluster update shop --sleep-after 2s --wait");
    let is_asleep = |replica: &Replica| replica.role == ReplicaRole::Asleep;
    plane.until_all_replicas("shop", "the cluster sleeps", is_asleep).await;
    assert_eq!(reader.get::<_, String>("k").await.unwrap(), "v");
}

fn reader_address(plane: &Plane) -> SocketAddr {
    let url = plane.tenure("cluster url shop --reader");
    address_of(url.trim_end())
}

/// Returns a connection at the reader URL to a node with this role. Checks that it can't write.
async fn reader_at(cluster: &Cluster, url: SocketAddr, role: &str) -> MultiplexedConnection {
    let mut reader = until(&format!("the reader URL leads to a {role}"), async || {
        let mut reader = cluster.connection_to(url).await.ok()?;
        let info: String = cmd("INFO").arg("replication").query_async(&mut reader).await.ok()?;
        info.contains(&format!("role:{role}")).then_some(reader)
    })
    .await;
    assert_eq!(reader.del::<_, ()>("k").await.unwrap_err().code(), Some("READONLY"));
    reader
}

/// Reads until the connection ends, which is the only error that a reader may see.
async fn until_closed(mut reader: MultiplexedConnection) {
    let error = until("the reader is closed", async || {
        reader.exists::<_, bool>("k").await.err()
    })
    .await;
    assert!(error.is_io_error(), "{error}");
}

async fn read_after_wait(cluster: &Cluster) {
    let mut client = cluster.at_url().await;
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

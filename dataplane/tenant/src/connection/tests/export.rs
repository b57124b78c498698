//! SYNC, as `redis-cli --rdb` uses it.

use std::time::Duration;

use tenure_engine::{Image, MetadataChange, rdb};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};

use crate::replica::EXPORT_TIMEOUT;
use crate::testing::{Peer, Served, cluster, request, serve, serve_peer, two_shards, until};
use crate::worker::sweep_replica;

const OPTIONS: &str = "REPLCONF capa eof rdb-only 1";

/// Reads up to the end of the connection. Returns the data of the file, or `None` if it has no end mark.
async fn receive<S: AsyncRead + AsyncWrite + Unpin>(served: &Served, peer: &mut Peer<S>) -> Option<Image> {
    peer.expect("$EOF:").await;
    let mark = peer.skip_until("\r\n").await;
    assert_eq!(mark.trim_end().len(), 40);
    let rest = peer.rest().await;
    let mut image = Image::new(*served.replica.begin_turn().image().options());
    rdb::read(rest.strip_suffix(mark.trim_end().as_bytes())?, &mut image, |_, _| true).unwrap();
    Some(image)
}

/// Writes 2 MB of keys, and begins an export to a client that doesn't read yet.
async fn begin_slow_export(served: &Served) -> Peer<DuplexStream> {
    let mut writer = served.connect().await;
    for key in 0..20 {
        writer.ask(&format!("SETRANGE {key} 99999 v"), ":100000\r\n").await;
    }
    let (socket, connection) = served.connect_in_memory();
    tokio::task::spawn_local(connection);
    let mut peer = Peer(socket);
    peer.ask(OPTIONS, "+OK\r\n").await;
    peer.request("SYNC").await;
    until(|| served.replica.exports.status().0).await;
    peer
}

#[tokio::test(flavor = "local")]
async fn the_client_gets_the_data_as_it_was_and_others_are_served_meanwhile() {
    let (served, mut other) = serve_peer(cluster()).await;
    let mut peer = begin_slow_export(&served).await;
    let digest = served.replica.begin_turn().image().digest();
    peer.request("SET after sync").await;
    other.ask("DEL 0 1 2 3 4 5 6 7 8 9", ":10\r\n").await;
    let busy = "-ERR The shard is being exported to the client with ID 77. Try again when that has ended\r\n";
    other.ask("SYNC", busy).await;
    assert_eq!(receive(&served, &mut peer).await.unwrap().digest(), digest);
    assert_eq!(served.replica.exports.status(), (false, None));

    other.request("SYNC").await;
    assert_eq!(receive(&served, &mut other).await.unwrap().keyspace().len(), 10);
}

#[tokio::test(flavor = "local")]
async fn nothing_of_the_file_is_sent_before_its_data_is_committed() {
    let (served, mut writer) = serve_peer(cluster()).await;
    writer.ask("PING", "+PONG\r\n").await;
    served.hold();
    writer.request("SET a b").await;
    until(|| served.newest_client().held_since.get().is_some()).await;
    let mut peer = served.connect().await;
    peer.ask(OPTIONS, "+OK\r\n").await;
    peer.request("SYNC").await;
    until(|| served.replica.exports.status().0 && served.newest_client().held_since.get().is_some()).await;
    assert_eq!(
        served.replica.counters.output_bytes.get(),
        "+PONG\r\n+OK\r\n".len() as u64
    );
    served.release();
    assert_eq!(receive(&served, &mut peer).await.unwrap().keyspace().len(), 1);
}

#[tokio::test(flavor = "local")]
async fn a_failed_export_has_no_end_mark_and_info_tells_why() {
    let (served, mut other) = serve_peer(cluster()).await;
    let mut peer = begin_slow_export(&served).await;
    other.ask("FLUSHALL", "+OK\r\n").await;
    assert!(receive(&served, &mut peer).await.is_none());
    other.request("INFO persistence").await;
    let status = "rdb_export_in_progress:0\r\nrdb_last_export_error:a database was flushed or swapped\r\n";
    other.skip_until(status).await;
    assert_eq!(served.replica.tallies.failed_exports.get(), 1);
}

#[tokio::test(flavor = "local")]
async fn an_export_reserves_its_memory_and_ends_if_the_client_stops_reading() {
    let served = serve(cluster()).await;
    let mut peer = begin_slow_export(&served).await;
    let sweep_after = |time| {
        served.clock.advance(time);
        sweep_replica(&served.replica, Duration::MAX)
    };
    assert!(sweep_after(EXPORT_TIMEOUT));
    assert!(served.replica.frontend.clients.memory_bytes() > 127 << 20);
    sweep_after(Duration::from_millis(1));
    assert!(receive(&served, &mut peer).await.is_none());
    let failure = "the server closed it: the client stopped reading".to_owned();
    assert_eq!(served.replica.exports.status(), (false, Some(failure)));
    assert_eq!(served.replica.begin_turn().image().export_bytes(), 0);
    until(|| served.replica.frontend.clients.memory_bytes() < 1 << 20).await;
}

#[tokio::test(flavor = "local")]
async fn a_client_can_ask_for_the_libraries_alone() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let (name, code) = (b"l", b"#!lua name=l\n");
    served
        .replica
        .begin_turn()
        .image()
        .write_metadata(MetadataChange::SetLibrary { name, code })
        .unwrap();
    peer.ask("HSETEX h EX 100 FIELDS 1 f v", ":1\r\n").await;
    peer.ask(&format!("{OPTIONS} rdb-filter-only functions"), "+OK\r\n")
        .await;
    peer.request("SYNC").await;
    let image = receive(&served, &mut peer).await.unwrap();
    assert_eq!((image.metadata().libraries.len(), image.keyspace().len()), (1, 0));
}

#[tokio::test(flavor = "local")]
async fn sync_is_refused_where_the_client_would_not_get_what_it_expects() {
    let (served, mut peer) = serve_peer(two_shards()).await;
    peer.send(
        [
            request("REPLCONF listening-port 1"),
            request("REPLCONF capa eof"),
            request("SYNC"),
        ]
        .concat(),
    )
    .await;
    peer.expect("-ERR REPLCONF with this option is not for tenants").await;
    peer.skip_until("\r\n+OK\r\n-ERR SYNC by a replica is not for tenants")
        .await;
    peer.skip_until("\r\n").await;

    peer.ask("RESET", "+RESET\r\n").await;
    served.newest_client().forward_for_tests();
    peer.ask("SYNC", "-ERR the file would have only one of this cluster's 2 shards")
        .await;

    peer.send([request("HELLO 3"), request("SUBSCRIBE c"), request("SYNC")].concat())
        .await;
    peer.skip_until("-ERR SYNC is not allowed with subscriptions or after MONITOR\r\n")
        .await;
}

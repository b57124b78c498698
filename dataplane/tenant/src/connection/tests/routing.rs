//! Redirections to other shards and nodes.

use tenure_engine::command::{Flags, Group};
use tenure_types::{ClusterMode, NodeId};
use tokio::net::TcpStream;

use crate::layout::ClusterLayout;
use crate::testing::{ELSEWHERE, LEASE, Peer, Served, cluster, serve_peer, two_shards, until};

const CROSS_SLOT: &str = "-CROSSSLOT Keys in request don't hash to the same slot\r\n";

/// Slots according to redis 7.0.15: b 3300, c 7365, foo 12182.
#[tokio::test(flavor = "local")]
async fn requests_for_keys_of_another_shard_are_redirected() {
    let (_served, mut peer) = serve_peer(two_shards()).await;
    let moved = format!("-MOVED 12182 {ELSEWHERE}\r\n");
    peer.ask("SET b 1", "+OK\r\n").await;
    peer.ask("GET foo", &moved).await;
    peer.ask("WATCH foo", &moved).await;
    peer.ask("MGET {b}1 {b}2", "*2\r\n$-1\r\n$-1\r\n").await;
    peer.ask("MGET {foo}1 {foo}2", &moved).await;
    peer.ask("MGET b c", CROSS_SLOT).await;
    peer.ask("MGET foo b", CROSS_SLOT).await;
    peer.ask("DBSIZE", ":1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn all_keys_of_a_transaction_must_be_in_one_slot() {
    let (_served, mut peer) = serve_peer(two_shards()).await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("SET b 1", "+QUEUED\r\n").await;
    peer.ask("SET c 1", "+QUEUED\r\n").await;
    peer.ask("EXEC", CROSS_SLOT).await;
    peer.ask("EXEC", "-ERR EXEC without MULTI\r\n").await;
    peer.ask("GET b", "$-1\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("SET foo 1", &format!("-MOVED 12182 {ELSEWHERE}\r\n")).await;
    peer.ask(
        "EXEC",
        "-EXECABORT Transaction discarded because of previous errors.\r\n",
    )
    .await;
}

#[tokio::test(flavor = "local")]
async fn in_a_standalone_cluster_any_keys_may_meet() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let crossed_at = || served.replica.report().slots_crossed_at;
    peer.ask("MSET {b}1 1 {b}2 2", "+OK\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("SET b 1", "+QUEUED\r\n").await;
    peer.ask("GET b", "+QUEUED\r\n").await;
    peer.ask("EXEC", "*2\r\n+OK\r\n$1\r\n1\r\n").await;
    assert_eq!(crossed_at(), None, "several shards would do, too");
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("SET c 2", "+QUEUED\r\n").await;
    peer.ask("GET foo", "+QUEUED\r\n").await;
    peer.ask("EXEC", "*2\r\n+OK\r\n$-1\r\n").await;
    assert!(crossed_at().is_some());
    peer.ask("MGET b c foo", "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$-1\r\n").await;
    peer.ask("RENAME b foo", "+OK\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn in_cluster_mode_even_one_shard_keeps_slots_apart_and_cannot_swap_databases() {
    let mut cluster = cluster();
    cluster.spec.mode = Some(ClusterMode::Cluster);
    let (_served, mut peer) = serve_peer(cluster).await;
    peer.ask("MGET b c", CROSS_SLOT).await;
    peer.ask("CLUSTER KEYSLOT b", ":3300\r\n").await;
    peer.ask("SELECT 5", "+OK\r\n").await;
    peer.ask("SET b 1", "+OK\r\n").await;
    peer.ask("MOVE b 6", ":1\r\n").await;
    let refused = "-ERR SWAPDB is not allowed in cluster mode\r\n";
    peer.ask("SWAPDB 5 6", refused).await;
    peer.ask("EVAL return(redis.pcall('swapdb',5,6)) 0", refused).await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("SWAPDB 5 6", "+QUEUED\r\n").await;
    peer.ask("EXEC", &format!("*1\r\n{refused}")).await;
}

#[tokio::test(flavor = "local")]
async fn a_standalone_cluster_has_no_cluster_commands_except_readonly_and_readwrite() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    let disabled = "-ERR This instance has cluster support disabled\r\n";
    let specs = crate::commands::ALL
        .iter()
        .flat_map(|command| match command.subcommands {
            [] => std::slice::from_ref(command),
            subcommands => subcommands,
        });
    let specs = specs.map(|command| &command.spec);
    for spec in specs.filter(|spec| spec.group == Group::Cluster) {
        let mut words: Vec<_> = spec.name.split('|').collect();
        while !spec.arity.allows(words.len()) {
            words.push("0");
        }
        let is_allowed = matches!(spec.name, "readonly" | "readwrite");
        assert_eq!(spec.flags.has(Flags::BOTH_MODES), is_allowed);
        peer.ask(&words.join(" "), if is_allowed { "+OK\r\n" } else { disabled })
            .await;
    }
    peer.ask("CLUSTER SLOTS", disabled).await;
    peer.ask("CLUSTER MEET a 1", disabled).await;
    peer.ask("EVAL return(redis.pcall('cluster','slots')) 0", disabled)
        .await;
}

/// Returns a cluster in which another node is the primary of the first shard.
async fn serve_replica(mut cluster: ClusterLayout) -> (Served, Peer<TcpStream>) {
    let shard = &mut cluster.shards[0];
    let mut primary = shard.replicas[0].clone();
    primary.node = NodeId::new(9);
    shard.replicas.push(primary);
    shard.primary = NodeId::new(9);
    let (served, peer) = serve_peer(cluster).await;
    // Requests wait for an owner at first.
    served.clock.advance(LEASE * 2);
    (served, peer)
}

#[tokio::test(flavor = "local")]
async fn a_replica_answers_only_connections_in_readonly_mode() {
    let (_served, mut peer) = serve_replica(two_shards()).await;
    let moved = format!("-MOVED 3300 {ELSEWHERE}\r\n");
    peer.ask("GET b", &moved).await;
    peer.ask("SET b 1", &moved).await;
    peer.ask("READONLY", "+OK\r\n").await;
    peer.ask("GET b", "$-1\r\n").await;
    peer.ask("SET b 1", &moved).await;
    peer.ask("GET foo", &format!("-MOVED 12182 {ELSEWHERE}\r\n")).await;
}

#[tokio::test(flavor = "local")]
async fn in_both_modes_a_replica_runs_a_script_that_reads_and_redirects_one_that_writes() {
    for (cluster, redirection) in [(cluster(), "REDIRECT"), (two_shards(), "MOVED 3300")] {
        let (_served, mut peer) = serve_replica(cluster).await;
        peer.ask("CLIENT CAPA redirect", "+OK\r\n").await;
        let (moved, reads) = (
            format!("-{redirection} {ELSEWHERE}\r\n"),
            "EVAL return(redis.call('get','b')) 1 b",
        );
        peer.ask(reads, &moved).await;
        peer.ask("READONLY", "+OK\r\n").await;
        peer.ask(reads, "$-1\r\n").await;
        peer.ask("SET b 1", &moved).await;
        peer.ask("EVAL redis.pcall('set','b',1) 1 b", &moved).await;
        peer.ask("EVAL #!lua\nreturn(1) 1 b", &moved).await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_standalone_replica_sends_redirect_to_clients_that_ask_for_it() {
    let (_served, mut peer) = serve_replica(cluster()).await;
    peer.ask("CLIENT CAPA redirect", "+OK\r\n").await;
    peer.ask("MSET b 1 c 1", &format!("-REDIRECT {ELSEWHERE}\r\n")).await;
}

#[tokio::test(flavor = "local")]
async fn a_replica_refuses_writes_without_keys() {
    let (served, mut peer) = serve_replica(two_shards()).await;
    let readonly = "-READONLY You can't write against a read only replica.\r\n";
    peer.ask("FLUSHALL", readonly).await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("FLUSHALL", readonly).await;
    peer.ask(
        "EXEC",
        "-EXECABORT Transaction discarded because of previous errors.\r\n",
    )
    .await;
    until(|| served.replica.frontend.clients.len() == 1).await;
}

#[tokio::test(flavor = "local")]
async fn keys_that_options_name_must_be_in_the_slot_too() {
    let (_served, mut peer) = serve_peer(two_shards()).await;
    for line in [
        "SORT b STORE foo",
        "SORT b STORE {b}1 STORE foo",
        "SORT b BY weight*",
        "SORT_RO b GET *{b}",
        "SORT_RO b GET {c}*",
        "GEORADIUS b 0 0 1 m STORE {b}1 STORE foo",
        "GEORADIUSBYMEMBER b a 1 m STOREDIST STORE STORE foo",
    ] {
        peer.ask(line, CROSS_SLOT).await;
    }
    peer.ask("SORT b BY {b}* GET # GET store STORE {b}1", ":0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_cluster_scan_returns_the_keys_of_a_shard_and_leads_to_the_next_one() {
    let (_served, mut peer) = serve_peer(two_shards()).await;
    let page = |cursor: &str, keys: &str| format!("*2\r\n${}\r\n{cursor}\r\n{keys}", cursor.len());
    peer.ask("SET b 1", "+OK\r\n").await;
    peer.ask("SET c 1", "+OK\r\n").await;
    // The tags are of the slots 0, 8192 and 3300.
    let both = "*2\r\n$1\r\nb\r\n$1\r\nc\r\n";
    peer.ask("CLUSTERSCAN 0-{3560}-0 COUNT 9", &page("0-{8209}-0", both))
        .await;
    peer.ask("CLUSTERSCAN 0-{8209}-0", &format!("-MOVED 8192 {ELSEWHERE}\r\n"))
        .await;
    peer.ask("CLUSTERSCAN 0-{b}-0 SLOT 3300", &page("0", "*1\r\n$1\r\nb\r\n"))
        .await;
    peer.ask(
        "CLUSTERSCAN 0-{b}-0 SLOT 1",
        "-ERR Cursor slot mismatch with SLOT argument\r\n",
    )
    .await;
    peer.ask("CLUSTERSCAN b", "-ERR Invalid cursor\r\n").await;
}

//! Identities of real processes: joining, renewal, other authorities and other addresses. Nodes are ended by `kill -9`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use redis::cmd;
use tenure_admin::{List, NewJoinToken, NodeCertificate};
use tenure_devcluster::{Authority, State, credentials_file};
use tenure_identity::{Credentials, Grant, Validity};
use tenure_program::atomic_file::{PRIVATE, replace};
use tenure_types::{NodeId, WallTime};

use crate::support::control_plane::cluster::write_keys;
use crate::support::control_plane::load::Load;
use crate::support::control_plane::{Plane, Shape};
use crate::support::wait::until_true;

pub(crate) const DAY: Duration = Duration::from_secs(24 * 3600);

/// Gives the node in this folder a certificate for its key, which was issued at a time in the past.
pub(crate) fn reissue(authority: &Authority, folder: &Path, ago: Duration, lifetime: Duration) {
    let file = credentials_file(folder);
    let held = Credentials::from_pem(&fs::read_to_string(&file).unwrap()).unwrap();
    let now = Authority::validity().unwrap().now.as_unix_millis() - u64::try_from(ago.as_millis()).unwrap();
    let validity = Validity {
        now: WallTime::from_unix_millis(now),
        lifetime,
    };
    let name = held.grant().certificate.name.unwrap();
    let certificate = authority.0.issue(name, &held.key().public(), validity).unwrap();
    held.replace(Grant {
        certificate,
        ..Grant::clone(&held.grant())
    })
    .unwrap();
    replace(&file, &held.to_pem(), PRIVATE).unwrap();
}

/// Waits until each of the five nodes has renewed its certificate this often.
async fn wait_for_renewals(plane: &Plane, renewals: usize) {
    let mut seen = BTreeMap::<String, BTreeSet<String>>::new();
    for more_than in 0..=renewals {
        until_true("all nodes have renewed their certificates", async || {
            let list: List<NodeCertificate> = plane.shell.json(&["certificate", "list"]);
            for row in list.items {
                seen.entry(row.node).or_default().insert(row.expires_at);
            }
            seen.len() == 5 && seen.values().all(|ends| ends.len() > more_than)
        })
        .await;
    }
}

async fn renew_and_rotate_under_load(name: &'static str, certificate_seconds: u64, renewals: usize) {
    let shape = Shape {
        certificate_seconds: Some(certificate_seconds),
        snapshot_after_bytes: Some(1 << 20),
        ..Shape::default()
    };
    let mut plane = Plane::start(name, shape).await;
    let old = plane.tenure("ca show clients");
    plane.tenure("ca prepare clients");
    plane.tenure("ca prepare api");
    let mut shop = plane.create("shop", 1);
    let mut open = shop.connection_to(shop.addresses[0]).await.unwrap();
    let load = Load::start(&shop).await;
    load.reset_statistics();
    wait_for_renewals(&plane, renewals).await;
    for authority in ["nodes", "clients", "api"] {
        plane.shell.succeeds(&["ca", "rotate", authority, "--wait"]);
        load.wait_for_writes(20).await;
    }
    assert_eq!(load.refusals(), BTreeMap::new());
    cmd("PING").query_async::<()>(&mut open).await.unwrap();

    // Each new connection needs the new authority.
    let (primary, _) = plane.primary("shop").await;
    plane.data.kill(primary).await.unwrap();
    plane.data.restart(primary).await.unwrap();
    load.wait_for_writes(20).await;
    load.check(name).await;
    shop.ca_pem = plane.tenure("ca show clients");
    write_keys(&shop.client().await, 0..1).await;
    shop.ca_pem = old;
    let refused = shop.connection_to(shop.addresses[0]).await.unwrap_err().to_string();
    assert!(refused.contains("UnknownIssuer"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_authorities_are_replaced_without_an_error_at_a_client() {
    renew_and_rotate_under_load("rotation", 90 * DAY.as_secs(), 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes more than a minute; `cargo xtask soak` runs it"]
async fn certificates_of_a_minute_renew_under_load_without_an_error_at_a_client() {
    // The first renewal may replace a certificate from before the start, and the last one is after the end of the first.
    renew_and_rotate_under_load("renewal", 60, 5).await;
}

/// Starts a node with a token. Returns why it has ended, if it has.
pub(crate) async fn join(plane: &mut Plane, node: NodeId, token: &str) -> Result<(), String> {
    fs::write(plane.data.folder(node).unwrap().join("join.token"), token).unwrap();
    let started = plane.data.restart(node).await;
    started.map_err(|error| Vec::from_iter(error.to_string().split_whitespace()).join(" "))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_joins_only_with_a_valid_token_and_ends_when_it_is_revoked() {
    let (first, second) = (NodeId::new(1), NodeId::new(2));
    let mut plane = Plane::without_data_nodes("join", Shape::default().with_data_nodes(2)).await;
    let create = |flags: &[&str]| {
        plane
            .shell
            .json::<NewJoinToken>(&[&["join-token", "create"], flags].concat())
    };
    let [expired, revoked, for_log, valid] = [&["--expires-in", "1s"][..], &[], &["--role", "log"], &[]].map(create);
    plane.shell.succeeds(&["join-token", "revoke", &revoked.join_token.id]);
    let [expired, revoked, for_log, valid] = [expired, revoked, for_log, valid].map(|made| made.token.unwrap());
    plane.data.restart(first).await.unwrap();
    until_true("the first node has a session", async || plane.is_connected(first)).await;

    // Its credentials are in its data_dir from now on. It asks for the number of the first node.
    plane.edit_config(second, |config| {
        config["identity"] = toml::toml!(token_file = "join.token").into();
        config["node"] = 1.into();
    });
    let other = format!("tnj_{}_{}", "0".repeat(64), valid.rsplit('_').next().unwrap());
    for (token, reason) in [
        (&other, "the join token is for another platform"),
        (&revoked, "the join token was revoked at"),
        (&for_log, "the join token does not allow the role data"),
        (&valid, "data-1 exists already"),
    ] {
        let refused = join(&mut plane, second, token).await.unwrap_err();
        assert!(refused.contains(reason), "{refused}");
    }
    until_true("the token has expired", async || {
        join(&mut plane, second, &expired)
            .await
            .unwrap_err()
            .contains("the join token expired at")
    })
    .await;

    plane.edit_config(second, |config| drop(config.remove("node")));
    join(&mut plane, second, &valid).await.unwrap();
    until_true("the second node has a session", async || plane.is_connected(second)).await;
    write_keys(&plane.create("shop", 1).client().await, 0..1).await;
    plane.data.kill(second).await.unwrap();
    join(&mut plane, second, "not needed again").await.unwrap();

    plane.tenure("certificate revoke data-2 --yes");
    until_true("the node has ended", async || {
        matches!(plane.data.process(second).unwrap().state(), State::Ended(_))
    })
    .await;
    let output = fs::read_to_string(plane.data.folder(second).unwrap().join("output.log")).unwrap();
    assert!(
        output.contains("data-2 was removed, or its certificate was revoked"),
        "{output}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn nodes_come_back_with_other_addresses_and_expired_certificates() {
    let mut plane = Plane::start("addresses", Shape::default()).await;
    let shop = plane.create_standalone("shop", 1);
    assert_eq!(
        shop.redis_cli("127.0.0.1", &["SET", "a", "1"], &plane.snapshots()),
        "OK"
    );

    // As pods do. One is known by a name.
    let hosts = [
        ("127.0.0.2", "127.0.0.2"),
        ("localhost", "127.0.0.1"),
        ("127.0.0.3", "127.0.0.3"),
    ];
    for (node, (host, listen)) in plane.data.nodes().into_iter().zip(hosts) {
        plane.data.kill(node).await.unwrap();
        reissue(
            plane.log.authority(),
            plane.data.folder(node).unwrap(),
            100 * DAY,
            90 * DAY,
        );
        plane.edit_config(node, |config| {
            let control = config["control"].as_table_mut().unwrap();
            control.extend([("host".to_owned(), host.into()), ("listen".to_owned(), listen.into())]);
        });
    }
    plane.start_nodes().await;
    for (_, listen) in hosts {
        let get = async || shop.redis_cli(listen, &["GET", "a"], &plane.snapshots()) == "1";
        until_true("each node serves the URL", get).await;
    }
    // Unlike redis-cli, this client compares the certificate with the host.
    let replicas = plane.shard("shop").replicas;
    let address: SocketAddr = replicas
        .iter()
        .find_map(|replica| replica.address.parse().ok())
        .unwrap();
    assert_ne!(address.ip(), Ipv4Addr::LOCALHOST);
    until_true("the certificate has the new address", async || {
        shop.connection_to(address).await.is_ok()
    })
    .await;
}

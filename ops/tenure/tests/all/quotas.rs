//! Quotas on a platform of real processes, at the URL, with a neighbour on the same nodes. The tests of the REST API have those of clusters,
//! replicas, memory and plugins.

use futures::future::join_all;
use rand::RngExt;
use redis::aio::MultiplexedConnection;
use redis::{AsyncTypedCommands, RedisResult};
use tenure_admin::{ConditionType, FreedPorts, Tenant};
use tenure_types::Quota;

use crate::support::control_plane::cluster::{Cluster, is_closed, read_only};
use crate::support::control_plane::{Plane, Shape, TENANT};
use crate::support::wait::{until, until_true};

/// Starts a platform. Returns a cluster of its tenant, and one of a neighbour. Both are on all nodes.
async fn start(name: &'static str, shape: Shape, quota: [&str; 2]) -> (Plane, Cluster, Cluster) {
    let plane = Plane::start(name, shape).await;
    set(&plane, quota);
    plane.tenure("tenant create other");
    let flags = ["--mode", "standalone", "--replicas", "2"];
    let (shop, neighbour) = (
        plane.shell.create("shop", &flags),
        plane.shell.for_tenant("other").create("shop", &flags),
    );
    (plane, shop, neighbour)
}

fn set(plane: &Plane, [flag, value]: [&str; 2]) {
    plane.shell.succeeds(&["tenant", "update", TENANT, flag, value]);
}

fn used(plane: &Plane, quota: Quota) -> u64 {
    let tenant: Tenant = plane.shell.json(&["tenant", "show", TENANT]);
    let mut quotas = tenant.quotas.into_iter();
    quotas.find(|shown| shown.name == quota.name()).unwrap().used
}

async fn connect(cluster: &Cluster) -> RedisResult<MultiplexedConnection> {
    cluster.connection_to(cluster.url_address()).await
}

async fn connect_all(cluster: &Cluster, count: usize) -> Vec<MultiplexedConnection> {
    let connections = join_all((0..count).map(|_| connect(cluster))).await;
    connections.into_iter().map(Result::unwrap).collect()
}

/// Sends one write on each connection at once. Returns the errors.
async fn write_all(connections: &mut [MultiplexedConnection], value: &[u8]) -> Vec<String> {
    let replies = join_all(connections.iter_mut().map(|connection| connection.set("a", value))).await;
    replies
        .into_iter()
        .filter_map(|reply| Some(reply.err()?.to_string()))
        .collect()
}

/// The failover follows `kill -9` of the primary, and the control plane is killed in the same way.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn connections_count_on_all_nodes_together_and_come_back_after_a_failover() {
    let (plane, shop, neighbour) = start("quota_connections", Shape::default(), ["--connections-max", "5"]).await;
    let (primary, replica) = plane.primary("shop").await;
    let is_replica = |address: &&std::net::SocketAddr| address.to_string() != replica.address;
    let replica = *shop.addresses.iter().find(is_replica).unwrap();
    let held = connect_all(&shop, 5).await;
    let reached = "the tenant has 5 connections, and its quota connections_max is 5";
    let is_refused = async |address| {
        // The library drops the text of an error at its own login.
        let mut stranger = shop.connection_as("", "", address).await.unwrap();
        let login = redis::cmd("AUTH").arg(&shop.password).exec_async(&mut stranger).await;
        login.is_err_and(|error| error.to_string().contains(reached))
    };
    assert!(is_refused(shop.url_address()).await);
    until_true("a replica counts the clients of the primary", async || {
        is_refused(replica).await
    })
    .await;
    until_true("the API shows the use", async || used(&plane, Quota::Connections) == 5).await;
    connect_all(&neighbour, 20).await;

    plane.data.kill(primary).await.unwrap();
    drop(held);
    let mut held = Vec::new();
    for _ in 0..5 {
        let attempt = async || match connect(&shop).await {
            Err(error) if error.is_io_error() => None,
            outcome => Some(outcome.unwrap()),
        };
        held.push(until("a node accepts the client", attempt).await);
    }
    plane.kill_control().await;
    assert_eq!(write_all(&mut held, b"1").await, [""; 0]);
    // The use in the error may include other nodes until this one has noticed the end of its session.
    until_true("the node enforces the quota alone", async || {
        is_refused(shop.url_address()).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn above_a_rate_clients_are_slowed_down_and_then_refused_and_a_neighbour_is_neither() {
    let (plane, shop, neighbour) = start(
        "quota_rates",
        Shape::default(),
        ["--requests-per-second-max", "unlimited"],
    )
    .await;
    let (mut clients, mut others) = (connect_all(&shop, 40).await, connect_all(&neighbour, 40).await);
    let mut readers = Vec::new();
    for address in &shop.addresses {
        readers.push(read_only(&shop, *address).await);
    }
    let large = vec![b'x'; 16 << 10];
    let cases = [
        (
            "--requests-per-second-max",
            "9",
            &b"1"[..],
            "and its quota requests_per_second_max is 9:",
        ),
        (
            "--log-per-second-max",
            "100KiB",
            &large,
            "and its quota log_bytes_per_second_max is 100 KiB:",
        ),
    ];
    for (flag, max, value, reached) in cases {
        set(&plane, [flag, max]);
        let errors = until("too many clients are refused", async || {
            let (errors, of_neighbour) = tokio::join!(write_all(&mut clients, value), write_all(&mut others, value));
            assert_eq!(of_neighbour, [""; 0]);
            Some(errors).filter(|errors| !errors.is_empty())
        });
        for error in errors.await {
            assert!(error.contains("THROTTLED") && error.contains(reached), "{error}");
        }
        until_true("the debt is paid", async || {
            write_all(&mut clients[..1], value).await.is_empty()
        })
        .await;
        for _ in 0..12 {
            assert_eq!(
                write_all(&mut clients[..1], value).await,
                [""; 0],
                "one client only waits"
            );
        }
        set(&plane, [flag, "unlimited"]);
    }

    // Three nodes could serve three times the quota.
    set(&plane, ["--requests-per-second-max", "90"]);
    let read =
        |mut reader: MultiplexedConnection| tokio::spawn(async move { while reader.exists("a").await.is_ok() {} });
    let reading = Vec::from_iter(readers.into_iter().map(read));
    let mut in_a_row = 0;
    until_true("the nodes share the quota", async || {
        let is_shared = (45..=135).contains(&used(&plane, Quota::Requests));
        in_a_row = if is_shared { in_a_row + 1 } else { 0 };
        in_a_row == 25
    })
    .await;
    assert!(reading.iter().all(|reader| !reader.is_finished()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_quota_of_stored_bytes_shortens_restore_windows_and_then_refuses_clusters_but_never_a_write() {
    let shape = Shape::default().with_snapshots_after(64 << 20);
    let (plane, shop, neighbour) = start("quota_stored", shape, ["--stored-max", "1MiB"]).await;
    let shells = [plane.shell.clone(), plane.shell.for_tenant("other")];
    let mut clients = [connect(&shop).await.unwrap(), connect(&neighbour).await.unwrap()];
    let mut save = async |bytes| {
        let value = Vec::from_iter((0..bytes).map(|_| rand::rng().random::<u8>()));
        for _ in 0..3 {
            assert_eq!(write_all(&mut clients, &value).await, [""; 0]);
        }
        for shell in &shells {
            shell.succeeds(&["snapshot", "create", "shop", "--wait"]);
        }
    };
    let window = |shell: usize| shells[shell].condition("shop", ConditionType::RestoreWindowKept);
    for _ in 0..4 {
        save(128 << 10).await;
    }
    until_true("the oldest files are removed", async || {
        window(0).message.ends_with("its quota stored_bytes_max is 1 MiB")
            && used(&plane, Quota::StoredBytes) <= 1 << 20
    })
    .await;
    assert_ne!(window(1).reason, "ArchiveFull");
    let lowered = plane.shell.run(&["tenant", "update", TENANT, "--stored-max", "64KiB"]);
    assert!(lowered.err.contains("would remove backups"), "{lowered:?}");
    assert!(lowered.err.contains("hint: shorten restore windows"), "{lowered:?}");

    save(1 << 20).await;
    let refused = plane.shell.run(&["cluster", "create", "more"]);
    assert!(
        refused
            .err
            .contains("in the object store, and its quota stored_bytes_max is 1 MiB"),
        "{refused:?}"
    );
    shells[1].succeeds(&["cluster", "create", "more", "--dry-run"]);
    save(1).await;
}

/// The control plane is ended by `kill -9` in between.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn old_ports_stay_closed_and_count_for_their_tenant_until_it_takes_them_or_an_operator_frees_them() {
    let (mut plane, shop, _) = start("quota_ports", Shape::default(), ["--ports-max", "4"]).await;
    let (other, flags) = (
        plane.shell.for_tenant("other"),
        ["--mode", "cluster", "--replicas", "2"],
    );
    let delete = |plane: &Plane, name| plane.shell.succeeds(&["cluster", "delete", name, "--yes", "--wait"]);
    delete(&plane, "shop");
    plane.crash_control().await;
    until_true("all nodes are back", async || {
        plane.data.nodes().into_iter().all(|node| plane.is_connected(node))
    })
    .await;
    other.create("next", &flags);
    assert!(shop.is_closed().await && is_closed(shop.url_address()).await);
    assert_eq!(used(&plane, Quota::Ports), 4);
    assert_eq!(plane.tenure("port list").matches("shop").count(), 4);

    let heir = plane.shell.create("heir", &flags);
    assert_eq!(heir.url_address(), shop.url_address());
    assert!(connect(&heir).await.is_ok() && connect(&shop).await.is_err());
    delete(&plane, "heir");
    let freed: FreedPorts = plane.shell.json(&["port", "free", "--tenant", TENANT, "--yes"]);
    assert_eq!((freed.ports.len(), used(&plane, Quota::Ports)), (4, 0));
    let last = other.create("last", &flags);
    assert!(last.addresses.iter().all(|address| shop.addresses.contains(address)));
}

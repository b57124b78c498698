//! Memory limits that change: by themselves, and while a tenant writes. With real processes, at the URL and with TLS.

use redis::aio::MultiplexedConnection;
use redis::{AsyncCommands, ErrorKind, InfoDict, RedisResult, cmd, pipe};
use tenure_admin::{ClusterChange, Operation};
use tokio::task::block_in_place;

use crate::support::control_plane::{Plane, Shape};
use crate::support::wait::until_true;

#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_load_of_many_times_the_memory_is_never_refused_and_the_memory_shrinks_again() {
    let mut plane = Plane::without_data_nodes("memory", Shape::default()).await;
    let limits = toml::toml!(shrink_after_seconds = 1);
    plane.configure_control("limits", limits).await;
    plane.start_nodes().await;
    let flags = ["--mode", "standalone", "--memory", "2mb", "--memory-max", "1gb"];
    let cluster = plane.shell.create("shop", &flags);
    let mut client = cluster.at_url().await;
    // The first batch is a transaction of five times the memory.
    for keys in [0..1000, 1000..4000] {
        let mut writes = pipe();
        if keys.start == 0 {
            writes.atomic();
        }
        keys.for_each(|key| _ = writes.set(key, "v".repeat(10_000)).ignore());
        writes.query_async::<()>(&mut client).await.unwrap();
    }
    assert_eq!(cmd("DBSIZE").query_async::<u64>(&mut client).await.unwrap(), 4000);
    let shown = plane.shell.run(&["cluster", "show", "shop"]).out;
    assert!(shown.contains("64MiB per shard (2MiB to 1GiB)"), "{shown}");

    let () = client.del(Vec::from_iter(1..4000)).await.unwrap();
    until_true("the nodes have the lower bound", async || {
        let info: String = cmd("INFO").query_async(&mut client).await.unwrap();
        info.contains("maxmemory:2097152")
    })
    .await;
    assert_eq!(client.strlen::<_, u64>(0).await.unwrap(), 10_000);
    let events = plane.events();
    let count = |kind| events.iter().filter(|event| event.kind == kind).count();
    assert_eq!(["memory-growing", "memory-shrinking"].map(count), [5, 5], "{events:#?}");
}

/// Script that holds the thread of its shard for this many seconds, if it runs in a transaction.
const BUSY: &str = "local began = os.clock() while os.clock() - began < tonumber(ARGV[1]) do end";

/// Returns the memory of a shard's keys and its limit, in MiB.
async fn used_and_limit(client: &mut MultiplexedConnection) -> [u64; 2] {
    let info: InfoDict = cmd("INFO").query_async(client).await.unwrap();
    ["used_memory", "maxmemory"].map(|name| info.get::<u64>(name).unwrap() >> 20)
}

/// Writes 60 MB in one transaction, which begins after `seconds`. Returns whether they were written.
async fn fill_late(mut client: MultiplexedConnection, seconds: f32) -> bool {
    let mut writes = pipe();
    writes.atomic().cmd("EVAL").arg(BUSY).arg(0).arg(seconds);
    (0..3).for_each(|key| _ = writes.setrange(format!("{{a}}{key}"), 20_000_000, "x"));
    !is_refused(writes.exec_async(&mut client).await)
}

/// Whether writes have failed, which only a lack of memory may cause.
fn is_refused(written: RedisResult<()>) -> bool {
    written.is_err_and(|error| {
        // The library can't read the `EXECABORT` of a transaction that was taken back.
        let is_aborted = error.kind() == ErrorKind::UnexpectedReturnType;
        assert!(is_aborted || error.to_string().contains("maxmemory"), "{error}");
        true
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_races_with_a_lower_limit_gets_no_memory_that_is_not_reserved() {
    let plane = Plane::start("lowering", Shape::default()).await;
    let flags = ["--mode", "standalone", "--memory", "128mb", "--replicas", "0"];
    let cluster = plane.shell.create("shop", &flags);
    let mut client = cluster.at_url().await;
    let filling = tokio::spawn(fill_late(client.clone(), 1.0));
    let lowered = block_in_place(|| {
        plane
            .shell
            .run(&["cluster", "update", "shop", "--memory", "1mb", "--wait"])
    });
    // Only one of the two can succeed, on any machine.
    if filling.await.unwrap() {
        lowered.assert_error(1, "which is more than 1 MiB");
        assert_eq!(plane.show("shop").cluster.spec.memory_bytes, 128 << 20);
        assert_eq!(used_and_limit(&mut client).await[1], 128);
        let () = client.flushall().await.unwrap();
        let is_lowered = async || {
            plane
                .shell
                .run(&["cluster", "update", "shop", "--memory", "1mb", "--wait"])
                .code
                == Some(0)
        };
        until_true("the limit is lowered", is_lowered).await;
    }
    assert!(!fill_late(client.clone(), 0.0).await);
    assert_eq!(used_and_limit(&mut client).await, [0, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_at_the_switch_of_a_resharding_take_no_shard_above_its_ceiling() {
    let shape = Shape {
        rescue_after_seconds: Some(300),
        ..Shape::default()
    };
    let mut plane = Plane::start("portions", shape.with_snapshots_after(64 << 20)).await;
    let flags = ["--mode", "cluster", "--memory", "128mb", "--replicas", "0"];
    let cluster = plane.shell.create("shop", &flags);
    let (primary, replica) = plane.primary("shop").await;
    let mut client = cluster.connection_to(replica.address.parse().unwrap()).await.unwrap();
    // The order to seal waits for this node, so the last moment before it lasts as long as the test needs.
    let absent = plane.data.nodes().into_iter().rfind(|node| *node != primary).unwrap();
    plane.data.kill(absent).await.unwrap();
    until_true("the node is missed", async || !plane.is_connected(absent)).await;
    let change: ClusterChange = (plane.shell).json(&["cluster", "update", "shop", "--shards", "2", "--memory", "1mb"]);
    // New shards get a transaction as a whole, so they never see this value.
    let mut probe = pipe();
    probe.atomic().setrange("{a}", 3_000_000, "x").del("{a}");
    until_true("the old shard has the limits", async || {
        is_refused(probe.exec_async(&mut client).await)
    })
    .await;

    assert!(!fill_late(client.clone(), 0.0).await);
    let () = client.set("{a}", "fits").await.unwrap();
    let () = client.setrange("{b}", 600_000, "x").await.unwrap();
    let mut writes = pipe();
    writes
        .atomic()
        .cmd("FUNCTION")
        .arg("LOAD")
        .arg(library(900_000))
        .setrange("{b}", 1_500_000, "x");
    assert!(
        is_refused(writes.exec_async(&mut client).await),
        "every new shard gets the library"
    );

    plane.data.launch(absent).unwrap();
    plane.data.wait_ready(absent).await.unwrap();
    let _: Operation = plane.shell.json(&["operation", "wait", &change.operation.unwrap().id]);
    assert_eq!(cluster.client().await.get::<_, String>("{a}").await.unwrap(), "fits");
    for shard in plane.show("shop").shards {
        assert!(shard.replicas[0].memory_bytes < 2 << 20, "{shard:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cache_whose_libraries_do_not_fit_keeps_its_limit_and_its_keys() {
    let plane = Plane::start("libraries", Shape::default()).await;
    let flags = ["--mode", "standalone", "--memory", "64mb", "--eviction", "allkeys-lru"];
    let mut client = plane.shell.create("shop", &flags).at_url().await;
    let () = cmd("FUNCTION")
        .arg("LOAD")
        .arg(library(2_000_000))
        .query_async(&mut client)
        .await
        .unwrap();
    let () = client.set("key", "stays").await.unwrap();
    let lowered = plane
        .shell
        .run(&["cluster", "update", "shop", "--memory", "1mb", "--wait"]);
    lowered.assert_error(1, "no policy evicts them");
    assert_eq!(client.get::<_, String>("key").await.unwrap(), "stays");
}

fn library(bytes: usize) -> String {
    let comment = "x".repeat(bytes);
    format!("#!lua name=large\nredis.register_function('f', function() end) --{comment}")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_that_never_ends_does_not_hold_up_a_resharding() {
    let plane = Plane::start("endless", Shape::default().with_snapshots_after(64 << 20)).await;
    let cluster = plane.shell.create("shop", &["--mode", "cluster", "--replicas", "0"]);
    let (mut client, mut other) = (cluster.at_url().await, cluster.at_url().await);
    let mut script = cmd("EVAL");
    script
        .arg("redis.call('SET', KEYS[1], 'undone') while true do end")
        .arg(1)
        .arg("{b}");
    let running = tokio::spawn(async move { script.exec_async(&mut client).await });
    until_true("the script runs", async || {
        other.exists::<_, bool>("{b}").await.is_err()
    })
    .await;
    block_in_place(|| plane.tenure("cluster update shop --shards 2 --wait"));
    assert!(running.await.unwrap().is_err());
    assert_eq!(cluster.client().await.get::<_, Option<String>>("{b}").await, Ok(None));
}

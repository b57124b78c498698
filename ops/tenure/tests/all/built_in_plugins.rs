//! The plugins that come with Tenure, as the modules in the tree run them.

use std::time::Duration;

use redis::cmd;
use tenure_admin::{List, Plugin};
use tenure_sdk::Value;
use tenure_sdk::testing::Shard;

use crate::stable_url::Libraries;
use crate::support::control_plane::cluster::Cluster;
use crate::support::control_plane::{Plane, Shape};
use crate::support::wait::{until, until_true};

fn shard(plugin: &str) -> Shard {
    let module = format!(
        "{}/../../plugins/builtin/generated/{plugin}.wat",
        env!("CARGO_MANIFEST_DIR")
    );
    Shard::start(env!("CARGO_BIN_EXE_tenure"), module, 64 << 20)
}

fn is_error(reply: &Value, start: &str) -> bool {
    matches!(reply, Value::Error(message) if message.starts_with(start))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn redis_py_uses_bloom_filters_that_keep_their_error_rate() {
    let Some(libraries) = Libraries::find() else { return };
    let plane = Plane::start("bloom", Shape::default()).await;
    let built_in = plane
        .shell
        .json::<List<Plugin>>(&["plugin", "list", "--built-in"])
        .items;
    let names = Vec::from_iter(built_in.iter().map(|plugin| plugin.name.as_str()));
    assert_eq!(names, ["bloom", "lock", "throttle"]);
    let shop = plane.create_standalone("shop", 0);
    plane.tenure("plugin attach shop bloom --wait");
    let python = libraries.0.join("venv/bin/python");
    let mut script = libraries.command(&python, "bloom.py", &shop.stable_url, plane.control.authority());
    assert!(script.status().await.unwrap().success());

    let mut resp2 = shop.connection_to(shop.url_address()).await.unwrap();
    let one_field = cmd("BF.INFO").arg(&["a", "capacity"]).query_async(&mut resp2).await;
    assert_eq!(one_field, Ok(vec![1000]));
}

#[test]
fn no_request_makes_a_bloom_filter_fail() {
    let shard = shard("bloom");
    for (at, options) in [
        "1e-300 1073741824 EXPANSION 32768",
        "0.999999 1 EXPANSION 32768",
        "1e-9 1 EXPANSION 1",
    ]
    .iter()
    .enumerate()
    {
        assert_eq!(shard.run(&format!("BF.RESERVE {at} {options}")), "OK");
        for item in 0..60 {
            assert!(matches!(shard.call(("BF.ADD", at, item)), Value::Boolean(_)));
            assert_eq!(shard.call(("BF.EXISTS", at, item)), true);
        }
    }
    let layers = (Value::Status("Number of filters".to_owned()), Value::Integer(32 + 4));
    assert_eq!(shard.run("BF.INFO 2 FILTERS"), Value::Map(vec![layers]));
    for items in [vec![vec![b'x']; 30_000], vec![vec![b'x'; 5 << 20]]] {
        assert!(is_error(
            &shard.call(("BF.MADD", "k", items)),
            "ERR a command of a plugin can have at most"
        ));
    }
    assert_eq!(shard.log(), [""; 0]);
}

/// Stored filters would lose their items if the hash or the layout changed.
#[test]
fn an_item_always_sets_the_same_bits() {
    let shard = shard("bloom");
    shard.run("BF.INSERT k CAPACITY 100000 ITEMS ann");
    let fields: std::collections::BTreeMap<String, Vec<u8>> = shard.run("HGETALL k").to().unwrap();
    let (number, block) = fields.first_key_value().unwrap();
    let bits = Vec::from_iter((0..1024).filter(|bit| block[bit / 8] & (1 << (bit % 8)) != 0));
    assert_eq!(
        (number.as_str(), &bits[..]),
        ("251648", &[253, 260, 300, 449, 542, 616, 794, 837][..])
    );
}

#[test]
fn throttle_replies_as_redis_cell() {
    let shard = shard("throttle");
    assert_eq!(shard.run("CL.THROTTLE user123 15 30 60 1"), [0, 16, 15, -1, 2]);
    // Milliseconds that pass, the quantity, and the reply, for a burst of 5 and one action a second.
    for (millis, quantity, reply) in [
        (0, 6, [1, 5, 5, -1, 0]),
        (0, 1, [0, 5, 4, -1, 1]),
        (0, 4, [0, 5, 0, -1, 5]),
        (0, 1, [1, 5, 0, 1, 5]),
        (999, 1, [1, 5, 0, 1, 5]),
        (1, 1, [0, 5, 0, -1, 5]),
        (2500, 0, [0, 5, 2, -1, 3]),
        (0, 5, [1, 5, 2, 3, 3]),
        (0, -1, [0, 5, 3, -1, 2]),
        (1500, 0, [0, 5, 5, -1, 0]),
    ] {
        shard.advance(Duration::from_millis(millis));
        assert_eq!(shard.call(("CL.THROTTLE", "k", 4, 1, 1, quantity)), reply);
    }
    assert_eq!(shard.run("EXISTS k"), 0);

    let edges = [i64::MIN, -1, 0, 1, i64::MAX];
    for case in 0..edges.len().pow(4) {
        let numbers = [0, 1, 2, 3].map(|digit| edges[case / edges.len().pow(digit) % edges.len()]);
        let reply = shard.call(("CL.THROTTLE", "edge", numbers));
        assert!(
            matches!(reply, Value::Array(_)) || is_error(&reply, "ERR "),
            "{numbers:?}"
        );
    }
    assert_eq!(shard.log(), [""; 0]);
}

#[test]
fn only_the_holder_of_a_lock_can_renew_or_release_it() {
    let shard = shard("lock");
    let first: i64 = shard.run("LOCK.ACQUIRE k 1000 HOLDER ann").to().unwrap();
    assert_eq!(shard.run("LOCK.ACQUIRE k 1000 HOLDER bob"), Value::Null);
    assert_eq!(shard.run("LOCK.ACQUIRE k 2000 HOLDER ann"), first);
    assert_eq!(
        shard.run("LOCK.INFO k").to::<(_, _, _)>().unwrap(),
        (first, "ann".to_owned(), 2000)
    );
    assert_eq!(shard.call(("LOCK.RENEW", "k", first, 5000)), true);
    shard.advance(Duration::from_secs(4));
    assert_eq!(shard.run("LOCK.ACQUIRE k 1000"), Value::Null);
    shard.advance(Duration::from_secs(2));

    let second: i64 = shard.run("LOCK.ACQUIRE k 1000").to().unwrap();
    assert!(first < second && second < 1 << 53);
    assert_eq!(
        shard.run("LOCK.ACQUIRE k 1000"),
        Value::Null,
        "holders without a name differ"
    );
    assert_eq!(shard.call(("LOCK.RENEW", "k", first, 5000)), false);
    assert_eq!(shard.call(("LOCK.RELEASE", "k", first)), false);
    assert_eq!(shard.call(("LOCK.RELEASE", "k", second)), true);
    assert_eq!(shard.run("LOCK.INFO k"), Value::Null);

    shard.run("SET k '221 Baker Street'");
    assert!(is_error(&shard.run("LOCK.ACQUIRE k 1000"), "WRONGTYPE"));
    assert!(is_error(
        &shard.call(("LOCK.ACQUIRE", "other", 1000, "HOLDER")),
        "ERR syntax"
    ));
    assert!(is_error(
        &shard.call(("LOCK.ACQUIRE", "other", u64::MAX)),
        "ERR invalid expire"
    ));
}

/// Sends a command to the URL of a cluster, on a new connection.
async fn ask<T: redis::FromRedisValue>(cluster: &Cluster, line: &str) -> Option<T> {
    let mut connection = cluster.connection_to(cluster.url_address()).await.ok()?;
    let (name, arguments) = line.split_once(' ')?;
    let arguments = Vec::from_iter(arguments.split(' '));
    cmd(name).arg(arguments).query_async(&mut connection).await.ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn tokens_grow_through_kills_of_primaries_eviction_flushall_and_a_fork() {
    let shape = Shape::default().with_snapshots_after(1 << 20);
    let mut plane = Plane::start("lock", shape).await;
    let flags = ["--replicas", "1", "--memory", "1MiB", "--eviction", "allkeys-lru"];
    let shop = plane
        .shell
        .create("shop", &[&["--mode", "standalone"], &flags[..]].concat());
    plane.tenure("plugin attach shop lock --wait");
    let mut tokens = Vec::<u64>::new();
    let mut acquire = async |cluster: &Cluster, millis: u32| {
        let line = format!("LOCK.ACQUIRE job {millis} HOLDER {}", tokens.len());
        tokens.push(until("the lock is free", async || ask(cluster, &line).await).await);
    };
    for _ in 0..2 {
        acquire(&shop, 1).await;
        acquire(&shop, 3_600_000).await;
        let mut filled = 0;
        until_true("the lock is evicted", async || {
            filled += 1;
            ask::<u64>(&shop, &format!("SETRANGE large:{filled} 300000 x")).await;
            ask(&shop, "EXISTS job").await == Some(0)
        })
        .await;
        acquire(&shop, 3_600_000).await;
        assert_eq!(ask(&shop, "FLUSHALL SYNC").await, Some(()));
        let (primary, _) = plane.primary("shop").await;
        plane.data.kill(primary).await.unwrap();
        acquire(&shop, 1).await;
        plane.primary_after("shop", primary).await;
        plane.data.restart(primary).await.unwrap();
    }
    let copy = plane.shell.restore("copy", &["--from", "shop"]);
    acquire(&copy, 1).await;
    assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
}

//! Snapshots with real processes: redis-server loads their files, the log is trimmed, and clusters are restored to a
//! point in time. Writes continue without the object store while the log has space. The log loses records that some
//! snapshots contain.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::SystemTime;

use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::cluster_async::ClusterConnection;
use redis::{AsyncCommands, Value, cmd, pipe};
use rustix::process::{Pid, Signal, kill_process};
use tenure_admin::{ConditionType, List, Snapshot};
use tenure_devcluster::Profile;
use tenure_proxies::{Direction, Flow, Seen};
use tenure_types::{Lsn, StreamId};

use crate::support::control_plane::cluster::{check_keys, lacks_keys, read_only, write_keys};
use crate::support::control_plane::load::Load;
use crate::support::control_plane::{Plane, Shape, TENANT};
use crate::support::platform::children;
use crate::support::redis_server::{Data, RedisServer, data_of, redis_8, valkey_9};
use crate::support::s3_server::S3Server;
use crate::support::wait::{until, until_true};
use crate::support::write_history::{History, IN_FLIGHT, text_of};

const KEYS: usize = 3000;

/// Returns a platform that makes snapshots often, so that the log is trimmed early.
fn shape() -> Shape {
    Shape::default().with_snapshots_after(64 << 10)
}

/// Writes strings, numbers, hashes, sorted sets, lists and sets, some of them with an expiry.
async fn fill(client: &ClusterConnection, keys: std::ops::Range<usize>) {
    let mut client = client.clone();
    for number in keys {
        let key = format!("key:{number}");
        let mut request = pipe();
        match number % 7 {
            0 => request.set(&key, format!("value {number}")),
            1 => request.set(&key, number),
            2 => request.hset_multiple(&key, &[("name", format!("n{number}")), ("size", "7".to_owned())]),
            3 => request.zadd_multiple(&key, &[(0.5, "half"), (1e300, "much"), (f64::INFINITY, "all")]),
            4 => request.rpush(&key, &[format!("first {number}"), "12".to_owned()]),
            5 => request.sadd(&key, &["half", "7", "all"]),
            _ => request.set(&key, "x".repeat(2000)),
        };
        if number % 8 == 0 {
            request
                .cmd("PEXPIREAT")
                .arg(&key)
                .arg(4_102_444_800_000_u64 + number as u64);
        }
        request.query_async::<()>(&mut client).await.unwrap();
    }
}

fn snapshots(plane: &Plane, cluster: &str) -> Vec<Snapshot> {
    let list: List<Snapshot> = plane.shell.json(&["snapshot", "list", cluster]);
    list.items
}

/// Returns the data that redis-server loads from the newest file of each shard.
async fn as_redis_loads_it(plane: &Plane, cluster: &str) -> Data {
    let mut newest = BTreeMap::new();
    for snapshot in snapshots(plane, cluster) {
        // The newest comes first.
        newest.entry(snapshot.shard.clone()).or_insert(snapshot);
    }
    let mut all = Data::new();
    for snapshot in newest.into_values() {
        let file = plane.snapshots().join(&snapshot.file);
        let checked = Command::new("redis-check-rdb").arg(&file).output().unwrap();
        assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stdout));
        let server = RedisServer::with(&file).await;
        let loaded = server.data().await;
        assert_eq!(loaded.len() as u64, snapshot.keys, "{snapshot:?}");
        all.extend(loaded);
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn redis_loads_snapshots_and_the_log_is_trimmed_below_the_second_newest() {
    let mut plane = Plane::start("snapshots", shape()).await;
    let shop = plane.shell.create("shop", &["--shards", "2", "--replicas", "1"]);
    let client = shop.client().await;
    fill(&client, 0..KEYS / 2).await;
    plane.tenure("snapshot create shop --wait");
    fill(&client, KEYS / 2..KEYS).await;
    plane.tenure("snapshot create shop --wait");
    let here = data_of(&client, (0..KEYS).map(|number| format!("key:{number}"))).await;
    assert_eq!(here.len(), KEYS);
    let there = as_redis_loads_it(&plane, "shop").await;
    assert!(here == there, "redis-server loads other data than was written");

    for shard in plane.show("shop").shards {
        until_true("the log is trimmed", async || {
            let status = plane.stream(&shard.stream).await.unwrap();
            status.description.trim >= Lsn::new(1)
        })
        .await;
    }
    // After a restart, the nodes have only the data from the log and the object store.
    plane.crash_data().await;
    let again = data_of(&shop.client().await, (0..KEYS).map(|number| format!("key:{number}"))).await;
    assert!(here == again, "other data came back");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_restored_cluster_has_all_writes_acknowledged_before_and_none_sent_after() {
    let plane = Plane::start("moment", shape()).await;
    let shop = plane.shell.create("shop", &["--shards", "2", "--replicas", "1"]);
    let history = History::write(&shop.client().await, 4000).await;
    let moment = history.middle();
    let flags = ["--from", "shop", "--at", &text_of(moment), "--replicas", "0"];
    let then = plane.shell.restore("then", &flags);
    history.check(&then.client().await, moment).await;
    let (before, after) = history.around(moment);
    assert!(before > 100 && after > 100, "{before} writes before, {after} after");
    // The old cluster is not affected, and neither sees writes of the other.
    history.check(&shop.client().await, SystemTime::now()).await;

    // Restores the state after the first record of each shard, which has the requests that the clients sent at once.
    let positions: Vec<String> = plane
        .show("shop")
        .shards
        .iter()
        .map(|shard| format!("{}=1", shard.name))
        .collect();
    let flags = positions.iter().flat_map(|position| ["--lsn", position.as_str()]);
    let flags: Vec<&str> = ["--from", "shop", "--replicas", "0"].into_iter().chain(flags).collect();
    let first = plane.shell.restore("first", &flags);
    history.has_at_most(&first.client().await, 2 * IN_FLIGHT).await;

    let fork = plane.shell.fork("shop", "twin");
    history.check(&fork.client().await, SystemTime::now()).await;
    let mut client = fork.client().await;
    let () = client.set("only:here", 1).await.unwrap();
    let mut client = shop.client().await;
    let found: Option<u64> = cmd("GET").arg("only:here").query_async(&mut client).await.unwrap();
    assert_eq!(found, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_deleted_cluster_is_restored_with_its_url_and_every_acknowledged_write() {
    let plane = Plane::start("undeleted", shape()).await;
    let run = |line: &str| plane.shell.run(&Vec::from_iter(line.split(' ')));
    // One batch is in one slot, so the other shard stays empty.
    let shop = plane.shell.create(
        "shop",
        &["--shards", "2", "--restore-window", "0s", "--deletion-protection", "on"],
    );
    let url = run("cluster url shop").out;
    write_keys(&shop.client().await, 0..1).await;
    assert!(
        run("cluster delete shop --yes")
            .err
            .contains("--deletion-protection off")
    );
    assert_eq!(
        run("cluster update shop --deletion-protection off --restore-window 1h --wait").code,
        Some(0)
    );
    for round in 1..=2 {
        assert!(
            run("cluster delete shop --yes --wait")
                .err
                .contains("to undo: tenure cluster restore shop --from shop")
        );
        assert_eq!(run("cluster list --deleted").out.lines().count(), 1 + round);
        let client = plane.shell.restore("shop", &["--from", "shop"]).client().await;
        assert_eq!(run("cluster url shop").out, url);
        check_keys(&client, 0..round * 10 - 9).await;
        write_keys(&client, 1..11).await;
    }
    // The name now stands for the second cluster, not for the last.
    let listed = run("cluster list --deleted").out;
    let second = listed.lines().last().and_then(|row| row.split_whitespace().nth(1));
    run("cluster delete shop --yes --wait --no-final-snapshot");
    let said = run("cluster restore shop --from shop --dry-run").err;
    assert!(said.contains(&format!("source: cluster {}", second.unwrap())), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_full_archive_shortens_the_restore_window_and_says_so() {
    let plane = Plane::start("archive", shape()).await;
    let shop = plane
        .shell
        .create("shop", &["--replicas", "0", "--archive-max", "1MiB"]);
    let (mut client, began) = (shop.client().await, SystemTime::now());
    let window = || plane.shell.condition("shop", ConditionType::RestoreWindowKept);
    assert_eq!(window().reason, "ArchiveFits");
    // Random enough not to be compressed.
    let value = |round: u64| -> Vec<u8> {
        let word = |at: u64| (at + round).wrapping_pow(7).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (0..50_000).flat_map(|at| word(at).to_le_bytes()).collect()
    };
    for round in 0..5 {
        let () = client.set("key", value(round)).await.unwrap();
        plane.tenure("snapshot create shop --wait");
    }
    until_true("an event says so", async || {
        plane
            .events()
            .iter()
            .any(|event| event.kind == "restore-window-shortened")
    })
    .await;
    let window = window();
    assert!(
        window.reason == "ArchiveFull" && window.message.contains("limited to 1 MiB"),
        "{window:?}"
    );

    let ran = plane
        .shell
        .run(&["cluster", "restore", "--from", "shop", "--at", &text_of(began)]);
    assert!(ran.err.contains("can be restored to any time from"), "{ran:?}");
    let mut fork = plane.shell.fork("shop", "twin").client().await;
    let found: Vec<u8> = cmd("GET").arg("key").query_async(&mut fork).await.unwrap();
    assert!(found == value(4));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn another_snapshotter_continues_after_a_kill_and_a_node_starts_from_s3() {
    const LARGE_BYTES: usize = 2 << 20;
    let Some(server) = S3Server::start() else {
        return;
    };
    server.make_bucket("snapshots");
    let shape = shape().with_data_nodes(1);
    let mut plane = Plane::without_data_nodes("s3", shape).await;
    let store = plane.store_snapshots_in("snapshots", server.address).await;
    plane.start_nodes().await;
    let shop = plane.create("shop", 0);
    let mut client = shop.client().await;
    write_keys(&client, 0..10).await;
    plane.tenure("snapshot create shop --wait");

    // The value is archived first, and then written to a snapshot. The store has a part of the snapshot when the snapshotter dies.
    let large = "x".repeat(LARGE_BYTES);
    let () = client.set("large", &large).await.unwrap();
    write_keys(&client, 10..20).await;
    plane.kill_snapshotter_at(LARGE_BYTES as u64 * 3 / 2, &store).await;
    plane.tenure("snapshot create shop --wait");
    let stream = plane.shard("shop").stream;
    until_true("the log is trimmed", async || {
        plane.stream(&stream).await.unwrap().description.trim >= Lsn::new(1)
    })
    .await;

    let (owner, _) = plane.primary("shop").await;
    plane.data.kill(owner).await.unwrap();
    plane.data.restart(owner).await.unwrap();
    let mut client = shop.client().await;
    check_keys(&client, 0..20).await;
    let found: String = cmd("GET").arg("large").query_async(&mut client).await.unwrap();
    assert!(found == large, "it has {} bytes", found.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_killed_parser_fails_only_its_job_and_the_next_attempt_makes_the_snapshot() {
    let plane = Plane::start("parser", shape().with_data_nodes(1).with_long_leases()).await;
    let mut client = plane.create("shop", 0).client().await;
    let () = client.set("first", 1).await.unwrap();
    plane.tenure("snapshot create shop --wait");
    let fleet = plane.snapshot.as_ref().unwrap();
    let snapshotter = fleet.process(fleet.id()).unwrap();
    until_true("no parser is left", async || {
        children(snapshotter.id(), "tenure-parser").is_empty()
    })
    .await;

    // Opening a named pipe blocks, so the next job waits with its parser for the file that it begins with.
    let pipe = plane.snapshots().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let files = snapshots(&plane, "shop").into_iter().enumerate();
    let files = files.map(|(number, one)| [one.file, format!("aside-{number}")]);
    let files = Vec::from_iter(files.map(|names| names.map(|name| plane.snapshots().join(name))));
    for [file, aside] in &files {
        fs::rename(file, aside).unwrap();
        fs::hard_link(&pipe, file).unwrap();
    }
    let () = client.set("second", 2).await.unwrap();
    plane.tenure("snapshot create shop");
    let parser = until("a parser is confined", async || {
        let parser = children(snapshotter.id(), "tenure-parser").pop()?;
        let limits = fs::read_to_string(format!("/proc/{parser}/limits")).ok()?;
        let limit = |name| {
            limits
                .lines()
                .find_map(|line| line.strip_prefix(name)?.split_whitespace().next())
        };
        (limit("Max open files")? == "0" && limit("Max address space")? != "unlimited").then_some(parser)
    })
    .await;
    assert_eq!(
        fs::read(format!("/proc/{parser}/environ")).unwrap(),
        b"_RJEM_MALLOC_CONF=dirty_decay_ms:1000,max_background_threads:1\0"
    );
    kill_process(Pid::from_raw(parser.try_into().unwrap()).unwrap(), Signal::KILL).unwrap();
    for [file, aside] in &files {
        fs::rename(aside, file).unwrap();
    }
    let _unblocks = fs::File::options().read(true).write(true).open(&pipe).unwrap();

    until_true("the next attempt has made the snapshot", async || {
        snapshots(&plane, "shop").first().is_some_and(|newest| newest.keys == 2)
    })
    .await;
    let output = fs::read_to_string(snapshotter.output()).unwrap();
    assert!(
        output.contains("the process that parses the data has ended"),
        "{output}"
    );
    until_true("no parser is left", async || {
        children(snapshotter.id(), "tenure-parser").is_empty()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn writes_continue_without_the_object_store_and_snapshots_afterwards() {
    let Some(server) = S3Server::start() else {
        return;
    };
    server.make_bucket("snapshots");
    let shape = shape().with_data_nodes(1).with_long_leases();
    let mut plane = Plane::without_data_nodes("cut", shape).await;
    let store = plane.store_snapshots_in("snapshots", server.address).await;
    plane.start_nodes().await;
    let shop = plane.create("shop", 0);
    plane.tenure("snapshot create shop --wait");

    let load = Load::start(&shop).await;
    load.reset_statistics();
    store.set_both(Flow::Hold);
    let has_tried = |seen: &Seen| seen.held_bytes(Direction::ToServer) > 0;
    until_true("the snapshotter waits for the store", async || {
        store.until(has_tried).await.is_ok()
    })
    .await;
    load.wait_for_writes(300).await;
    assert_eq!(load.refusals(), BTreeMap::new());
    store.heal();
    plane.tenure("snapshot create shop --wait");

    let (owner, _) = plane.primary("shop").await;
    plane.data.kill(owner).await.unwrap();
    plane.data.restart(owner).await.unwrap();
    load.wait_for_writes(300).await;
    load.check("cut").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_cluster_can_be_created_from_a_file_of_redis() {
    let plane = Plane::start("import", shape()).await;
    let server = RedisServer::empty().await;
    server.fill(KEYS).await;
    let file = server.save().await;
    let imports = plane.snapshots().join("imports").join(TENANT);
    fs::create_dir_all(&imports).unwrap();
    fs::copy(file, imports.join("dump.rdb")).unwrap();
    let flags = ["--rdb-file", "dump.rdb", "--shards", "2", "--replicas", "0"];
    let shop = plane.shell.restore("shop", &flags);
    let expected = server.data().await;
    let found = data_of(&shop.client().await, expected.keys().cloned()).await;
    assert!(found == expected, "other data was imported");
}

/// Returns the replies that show the stream and the expiring fields of the next test.
async fn stream_and_fields(client: &mut impl ConnectionLike) -> Vec<Value> {
    let mut request = pipe();
    request.cmd("XRANGE").arg(&["stream", "-", "+"]);
    request.cmd("XPENDING").arg(&["stream", "group"]);
    request
        .cmd("HPEXPIRETIME")
        .arg(&["{stream}:fields", "FIELDS", "3", "a", "b", "c"]);
    request.query_async(client).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn data_comes_from_redis_8_and_leaves_for_valkey_9_and_redis_8() {
    let Some((redis, valkey)) = redis_8().zip(valkey_9()) else {
        return;
    };
    let original = RedisServer::start(&redis, None).await;
    original.fill(KEYS).await;
    let expected = original.data().await;
    let mut connection = original.connection().await;
    // Servers disagree on the size of the length that follows a string of this size.
    let long = format!("XADD stream 2-1 long {}", "x".repeat(16_378));
    for line in [
        "XADD stream 1-1 field value",
        &long,
        "XGROUP CREATE stream group 0",
        "XREADGROUP GROUP group consumer STREAMS stream >",
        "HSET {stream}:fields a 1 b 2 c 3",
        "HPEXPIREAT {stream}:fields 4102444800000 FIELDS 1 a",
        "HPEXPIREAT {stream}:fields 4102444800123 FIELDS 1 c",
    ] {
        let words: Vec<_> = line.split(' ').collect();
        cmd(words[0])
            .arg(&words[1..])
            .exec_async(&mut connection)
            .await
            .unwrap();
    }
    let replies = stream_and_fields(&mut connection).await;

    let plane = Plane::start("export", shape()).await;
    let imports = plane.snapshots().join("imports").join(TENANT);
    fs::create_dir_all(&imports).unwrap();
    fs::copy(original.save().await, imports.join("dump.rdb")).unwrap();
    let refused = plane.shell.run(&["tenant", "delete", TENANT, "--yes"]);
    assert!(refused.err.contains("has files in imports/demo/"), "{refused:?}");
    let shop = plane
        .shell
        .restore("shop", &["--rdb-file", "dump.rdb", "--replicas", "0"]);
    assert!(stream_and_fields(&mut shop.client().await).await == replies);

    let folder = tempfile::tempdir().unwrap();
    let exported = folder.path().join("exported.rdb");
    shop.export(&exported);
    for (program, name) in [(valkey, "valkey"), (redis, "redis")] {
        let file = folder.path().join(name);
        let [from, to] = [&exported, &file].map(|path| path.to_str().unwrap());
        let convert = ["snapshot", "convert", from, to, "--for", name];
        plane.shell.succeeds(&convert);
        assert_eq!(plane.shell.run(&convert).code, Some(1), "the file exists");
        let server = RedisServer::start(&program, Some(&file)).await;
        let mut connection = server.connection().await;
        assert!(stream_and_fields(&mut connection).await == replies, "{program:?}");
        assert!(
            data_of(&connection, expected.keys().cloned()).await == expected,
            "{program:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn without_the_object_store_no_write_fails_until_the_log_is_full() {
    let shape = Shape {
        data_nodes: 1,
        log_cap_bytes: 32 << 20,
        // So that no lease expires because this machine is busy.
        profile: Profile::Conservative,
        ..shape()
    };
    let plane = Plane::start("storeless", shape).await;
    let shop = plane.create("shop", 0);
    plane.tenure("snapshot create shop --wait");
    let load = Load::start(&shop).await;
    load.reset_statistics();
    // A file in place of the folder makes every access fail.
    let (folder, away) = (plane.snapshots(), plane.snapshots().with_extension("away"));
    fs::rename(&folder, &away).unwrap();
    fs::write(&folder, "").unwrap();
    load.wait_for_writes(300).await;
    assert_eq!(load.refusals(), BTreeMap::new(), "the log has space");

    let mut client = shop.connection_to(shop.addresses[0]).await.unwrap();
    let written = fill_the_log(&mut client, &load).await;
    let stream = plane.shard("shop").stream;
    let retained_bytes = async || plane.stream(&stream).await.unwrap().retained_bytes;
    let full = retained_bytes().await;
    fs::remove_file(&folder).unwrap();
    fs::rename(&away, &folder).unwrap();
    until_true("the log is trimmed", async || retained_bytes().await < full / 2).await;
    load.wait_for_writes(300).await;
    let found: usize = cmd("EXISTS").arg(&written).query_async(&mut client).await.unwrap();
    assert_eq!(found, written.len());
    load.check("storeless").await;
}

/// Writes large values beside a load until writes of the load are refused, too. Returns the keys that were acknowledged.
async fn fill_the_log(client: &mut MultiplexedConnection, load: &Load) -> Vec<String> {
    let (mut keys, value) = (Vec::new(), "x".repeat(32 << 10));
    until_true("the log is full", async || {
        let refusal = loop {
            let key = format!("{{large}} {}", keys.len());
            match cmd("SET").arg(&key).arg(&value).query_async::<()>(client).await {
                Ok(()) => keys.push(key),
                Err(refusal) => break refusal,
            }
        };
        assert_eq!(refusal.code(), Some("TRYAGAIN"), "{refusal}");
        // There may still be space for smaller writes.
        load.refusals().contains_key("TRYAGAIN")
    })
    .await;
    keys
}

/// One log node is paused while the others acknowledge writes, which are also in a snapshot. Then those writes are lost for good.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_cluster_continues_without_the_writes_that_the_last_log_node_lacks() {
    let shape = shape().with_log_nodes(3);
    let mut plane = Plane::start("survivor", shape).await;
    let shop = plane.create("shop", 1);
    let client = shop.client().await;
    for batches in [0..10, 10..20] {
        write_keys(&client, batches).await;
        plane.tenure("snapshot create shop --wait");
    }
    let survivor = plane.log_follower().await;
    let stream = plane.shard("shop").stream;
    let remaining = plane.has_all(survivor, &stream).await;
    plane.log.pause(survivor).unwrap();
    write_keys(&client, 20..30).await;
    plane.tenure("snapshot create shop --wait");
    plane.log.kill_all().await.unwrap();

    let config = plane.log.config_file(survivor).unwrap();
    let output = plane.tenure(&format!("log recover --unsafe --yes --config {}", config.display()));
    let shard = output
        .lines()
        .find(|line| line.contains(&stream))
        .expect("it is listed");
    let [_tenant, _stream, records, written_at] = shard.split_whitespace().collect::<Vec<_>>()[..] else {
        unreachable!("{output}");
    };
    assert_eq!(records, remaining.to_string());
    assert!(written_at.starts_with("20") && written_at.ends_with('Z'), "{output}");
    plane.log.restart(survivor).await.unwrap();

    until_true("a node owns the shard", async || {
        plane.shard("shop").epoch > 1_000_000_000
    })
    .await;
    plane.primary("shop").await;
    let client = shop.client().await;
    assert!(lacks_keys(&client, 20..30).await, "the log does not have them");
    check_keys(&client, 0..20).await;
    write_keys(&client, 30..40).await;
    for address in &shop.addresses {
        let replica = read_only(&shop, *address).await;
        until_true("no replica shows what is lost", async || {
            lacks_keys(&replica, 20..30).await
        })
        .await;
        check_keys(&replica, 0..20).await;
    }

    // The snapshot with lost writes does not prevent new ones.
    plane.tenure("snapshot create shop --wait");
    let bits = stream.parse::<StreamId>().unwrap().to_bits();
    let folder = plane.snapshots().join(format!("v1/streams/{bits:016x}/snapshots"));
    let mut files = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
    assert!(files.any(|file| file.extension().is_some_and(|end| end == "lost")));
    plane.crash_data().await;
    let client = shop.client().await;
    check_keys(&client, (0..20).chain(30..40)).await;
    assert!(lacks_keys(&client, 20..30).await);
}

//! Behaviour of real processes when one of them is cut off, paused or lost, unless it is tested in another file.
//! `ops/docs/design/failures.md` lists the tests of all failures.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

use futures::StreamExt;
use redis::aio::MultiplexedConnection;
use redis::{Cmd, RedisResult, Value, cmd};
use tenure_devcluster::{ControlNode, ControlNodeOptions, Profile};
use tenure_log::Log;
use tenure_log_storage::Sequence;
use tenure_types::{NodeId, StreamId};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::support::control_plane::cluster::Cluster;
use crate::support::control_plane::command_line::CommandLine;
use crate::support::control_plane::{Plane, Shape};
use crate::support::shard::Shards;
use crate::support::slow_syncs::SlowSyncs;
use crate::support::wait::{TIMEOUT, until_true};

/// Maximum number of attempts of a fault whose effect depends on the speed of the machine.
const TRIES: usize = 10;

#[tokio::test]
async fn without_the_log_a_primary_refuses_everything_and_a_replica_does_once_it_is_stale() {
    let [primary, replica] = [1, 2].map(NodeId::new);
    let shards = Shards::start_adjusted(1, 2, 1, |options| options.data_links = true).await;
    let links = &shards.data_links;
    let before = shards.owner().await;
    let (mut at_primary, mut at_replica) = (
        connect_with_long_timeout(&shards, 0).await,
        connect_with_long_timeout(&shards, 1).await,
    );
    cmd("READONLY").query_async::<()>(&mut at_primary).await.unwrap();
    set("v").query_async::<()>(&mut at_primary).await.unwrap();
    shards.wait_until_replica(replica).await;

    // Both nodes, because otherwise the replica would take over the shard.
    for node in [primary, replica] {
        links.isolate(node).unwrap();
    }
    shards.wait_until_lapsed().await;
    for request in [get(), set("w")] {
        assert_eq!(refusal(&mut at_primary, &request).await, "CLUSTERDOWN");
    }
    cmd("READONLY").query_async::<()>(&mut at_replica).await.unwrap();
    until_true("the replica is stale", async || {
        !shards.reads(&mut at_replica, "v").await
    })
    .await;
    assert_eq!(refusal(&mut at_replica, &get()).await, "MASTERDOWN");

    // The log must hear from the owner before the replica asks for the time since its last contact.
    links.heal(primary).unwrap();
    until_true("the primary resumes", async || shards.reads(&mut at_primary, "v").await).await;
    set("w").query_async::<()>(&mut at_primary).await.unwrap();
    links.heal(replica).unwrap();
    until_true("the replica resumes", async || {
        shards.read_at(replica, "k").await.as_deref() == Some("w")
    })
    .await;
    assert_eq!(shards.owner().await, before);
}

#[tokio::test]
async fn a_reply_that_waits_for_a_majority_of_the_log_is_sent_when_there_is_one() {
    let patience = u64::try_from(TIMEOUT.as_millis()).unwrap();
    let mut shards =
        Shards::start_adjusted(1, 1, 0, |options| options.data.reply_deadline_millis = Some(patience)).await;
    for _ in 0..TRIES {
        let (client, mut other) = (
            connect_with_long_timeout(&shards, 0).await,
            connect_with_long_timeout(&shards, 0).await,
        );
        let majority = [1, 2].map(NodeId::new);
        for node in majority {
            shards.log.kill(node).await.unwrap();
        }
        let reply = ask(client, set("held"));
        shards.wait_until_lapsed().await;
        for node in majority {
            shards.log.restart(node).await.unwrap();
        }
        match reply.await.unwrap() {
            Ok(_) => {
                until_true("the shard resumes", async || shards.reads(&mut other, "held").await).await;
                assert_eq!(shards.epochs_taken(NodeId::new(1)), 1);
                return;
            }
            // On a busy machine the lease had expired before the request.
            Err(refusal) => assert_eq!(refusal.code(), Some("CLUSTERDOWN"), "{refusal}"),
        }
        until_true("the shard resumes", async || {
            set("v").query_async::<()>(&mut other).await.is_ok()
        })
        .await;
    }
    panic!("nothing was executed before the lease was over, {TRIES} times");
}

#[tokio::test]
async fn a_primary_that_was_paused_past_its_lease_executes_nothing_before_its_renewal() {
    let node = NodeId::new(1);
    let shards = Shards::start_adjusted(1, 1, 0, |options| options.data_links = true).await;
    let links = &shards.data_links;
    let (before, log) = (shards.owner().await, shards.log_client());
    let mut client = connect_with_long_timeout(&shards, 0).await;
    set("v").query_async::<()>(&mut client).await.unwrap();

    // When it resumes, it has a request to read, but cannot renew its lease.
    links.isolate(node).unwrap();
    shards.data.pause(node).unwrap();
    let reply = ask(client.clone(), get());
    until_true("its lease has expired", async || is_silent(&log, shards.stream()).await).await;
    shards.data.resume(node).unwrap();
    let refusal = reply.await.unwrap().unwrap_err();
    assert_eq!(refusal.code(), Some("CLUSTERDOWN"), "{refusal}");

    links.heal(node).unwrap();
    until_true("it resumes", async || shards.reads(&mut client, "v").await).await;
    assert_eq!(shards.owner().await, before);
}

#[tokio::test]
async fn a_fenced_primary_drops_writes_that_the_log_never_had() {
    let shards = Shards::start_adjusted(1, 2, 1, |options| options.data_links = true).await;
    for _ in 0..TRIES {
        shards.until_a_write_is_acknowledged().await;
        if drops_a_lost_write(&shards).await {
            return;
        }
    }
    panic!("nothing was executed before the lease was over, {TRIES} times");
}

/// Makes the owner execute a write that the log does not receive before another node owns the shard. Returns whether it was executed.
async fn drops_a_lost_write(shards: &Shards) -> bool {
    let (epoch, old) = shards.owner().await;
    let replica = shards.addresses().iter().position(|(node, _)| *node == old).unwrap();
    let mut client = connect_with_long_timeout(shards, replica).await;
    set("kept").query_async::<()>(&mut client).await.unwrap();
    let incarnation = shards.incarnation_of(old);

    let links = &shards.data_links;
    links.hold_sent(old).unwrap();
    let reply = ask(client, set("lost"));
    assert_ne!(shards.owner_after(epoch).await, old);
    links.heal(old).unwrap();
    let error = reply.await.unwrap().expect_err("the log never had it");
    shards.wait_until_replica(old).await;
    assert_eq!(shards.read_at(old, "k").await.as_deref(), Some("kept"));
    if !error.is_io_error() {
        // On a busy machine the lease had expired before the request.
        return false;
    }
    assert_ne!(
        shards.incarnation_of(old),
        incarnation,
        "it still has data that the log never had"
    );
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_log_node_reports_a_damaged_journal_and_does_not_start_with_it() {
    let shape = Shape::default().with_log_nodes(3).with_data_nodes(1).with_long_leases();
    let mut plane = Plane::start("damaged", shape).await;
    let shop = plane.create("shop", 0);
    let (_, primary) = plane.primary("shop").await;
    let mut client = shop.connection_to(primary.address.parse().unwrap()).await.unwrap();
    let follower = plane.log_follower().await;
    let folder = plane.log.data_dir(follower).unwrap();

    let is_over = Cell::new(false);
    let counting = async {
        let mut counted = 0;
        while !is_over.get() {
            let count: u64 = cmd("INCR").arg("n").query_async(&mut client).await.unwrap();
            counted += 1;
            assert_eq!(count, counted);
        }
        println!("{counted} writes were acknowledged meanwhile");
    };
    let losing = async {
        flip_a_bit(&folder);
        // The node keeps running, and finds the damage only when it verifies its disk.
        let shell = plane.shell.clone();
        let verifying = spawn_blocking(move || shell.run(&["log", "verify", "--wait"]));
        let verified = verifying.await.unwrap();
        assert_eq!(verified.code, Some(1), "{verified:?}");
        let named = format!("{}: segment ", plane.log.name(follower));
        assert!(verified.err.contains(&named), "{verified:?}");
        plane.log.stop(follower).await.unwrap();
        plane.log.launch(follower).unwrap();
        let process = plane.log.process(follower).unwrap();
        let ended = process.wait_ended(TIMEOUT).await.unwrap();
        is_over.set(true);
        (ended, fs::read_to_string(process.output()).unwrap())
    };
    let ((), (ended, message)) = tokio::join!(counting, losing);
    assert!(!ended.success(), "{message}");

    let verified = plane
        .shell
        .run(&["log", "verify", "--data-dir", folder.to_str().unwrap()]);
    assert_eq!(verified.code, Some(1), "{verified:?}");
    let mut damage = verified.out.lines().filter_map(|line| line.strip_prefix("damaged: "));
    let damage = damage.next().unwrap();
    assert!(
        message.contains("the journal cannot be recovered") && message.contains(damage),
        "{damage} is not in {message}"
    );
}

#[tokio::test]
async fn one_slow_disk_of_the_log_delays_no_write_and_three_cost_no_lease() {
    // All writes together take longer than a lease.
    const SLOW: Duration = Duration::from_millis(150);
    const WRITES: usize = 21;
    let syncs = SlowSyncs::compile();
    let shards = Shards::start_adjusted(1, 1, 0, |options| {
        // For slow disks, and so that no lease expires because this machine is busy.
        (options.log.profile, options.data.profile) = (Profile::Conservative, Profile::Conservative);
        // Segments that are created before the disks are slow.
        options.log.segment_bytes = Some(1 << 20);
        options.log.environment = syncs.environment();
    })
    .await;
    let before = shards.owner().await;
    let (mut writer, mut reader) = (
        connect_with_long_timeout(&shards, 0).await,
        connect_with_long_timeout(&shards, 0).await,
    );
    let nodes = shards.log.nodes().into_iter();
    let processes: Vec<u32> = nodes.map(|node| shards.log.process(node).unwrap().id()).collect();

    // One disk at a time, including that of the leader. A write that waited for it would get no reply in time.
    for process in &processes {
        syncs.slow_down(*process, 2 * TIMEOUT);
        count_up(&mut writer, 3).await;
        syncs.end_delay(*process);
    }

    for process in &processes {
        syncs.slow_down(*process, SLOW);
    }
    let is_over = Cell::new(false);
    let writing = async {
        count_up(&mut writer, WRITES).await;
        is_over.set(true);
    };
    // Without a lease, the reads would be refused.
    let reading = until_true("the writes have ended", async || {
        get().query_async::<Value>(&mut reader).await.unwrap();
        is_over.get()
    });
    tokio::join!(writing, reading);
    let slow: usize = processes.iter().map(|process| syncs.counted(*process)).sum();
    assert!(
        slow >= 2 * WRITES,
        "{WRITES} writes are on two disks each after {slow} syncs"
    );
    assert_eq!(shards.owner().await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn two_control_planes_can_share_a_database() {
    let shape = Shape::default().with_long_leases();
    let plane = Plane::start("two_control_planes", shape).await;
    let folder = plane.control.folder(plane.control.id()).unwrap().parent().unwrap();
    let options = ControlNodeOptions::new(env!("CARGO_BIN_EXE_tenure"), folder);
    let mut second = ControlNode::prepare(options, &plane.log).await.unwrap();
    let id = second.id();
    second.restart(id).await.unwrap();
    let url = format!("https://{}", second.api());
    let shell = CommandLine::new(url, second.token().unwrap(), second.authority(), folder);
    let shells = [plane.shell.clone(), shell];

    // Both at the same time. They need threads, because a command blocks.
    let names = [["one", "two"], ["three", "four"]];
    let made: Vec<Cluster> = thread::scope(|scope| {
        let making = shells
            .iter()
            .zip(names)
            .map(|(shell, names)| scope.spawn(move || names.map(|name| shell.create(name, &["--replicas", "1"]))));
        let making: Vec<_> = making.collect();
        making.into_iter().flat_map(|made| made.join().unwrap()).collect()
    });
    let addresses: BTreeSet<_> = made.iter().flat_map(|cluster| &cluster.addresses).collect();
    let streams: BTreeSet<_> = names.iter().flatten().map(|name| plane.shard(name).stream).collect();
    assert_eq!((addresses.len(), streams.len()), (8, 4));

    // Each command line requests the failover of a cluster that the other one created, and both control planes work on it.
    for (shell, name) in shells.iter().zip(["three", "one"]) {
        let stream = plane.shard(name).stream;
        let epoch = async || {
            let status = plane.stream(&stream).await.unwrap();
            status.description.ownership.unwrap().epoch
        };
        let before = epoch().await;
        shell.succeeds(&["cluster", "failover", name, "--shard", "0001", "--wait"]);
        assert_eq!(Some(epoch().await), before.next(), "{name}");
    }
}

fn get() -> Cmd {
    cmd("GET").arg("k").take()
}

fn set(value: &str) -> Cmd {
    cmd("SET").arg("k").arg(value).take()
}

/// Increments a counter, one request after the other.
async fn count_up(client: &mut MultiplexedConnection, writes: usize) {
    for _ in 0..writes {
        cmd("INCR").arg("n").query_async::<u64>(client).await.unwrap();
    }
}

/// Connects to a replica of the shard, with a long timeout for replies.
async fn connect_with_long_timeout(shards: &Shards, replica: usize) -> MultiplexedConnection {
    let mut connection = shards.connection_to(replica).await;
    connection.set_response_timeout(TIMEOUT);
    connection
}

/// Sends a request at once, and returns a task that waits for the reply.
fn ask(mut connection: MultiplexedConnection, request: Cmd) -> JoinHandle<RedisResult<Value>> {
    tokio::spawn(async move { request.query_async(&mut connection).await })
}

/// Returns the error code of a request that is refused.
async fn refusal(connection: &mut MultiplexedConnection, request: &Cmd) -> String {
    let error = request.query_async::<Value>(connection).await.unwrap_err();
    error.code().unwrap_or_else(|| panic!("{error}")).to_owned()
}

/// Whether the log has not heard from an owner for longer than its lease.
async fn is_silent(log: &dyn Log, stream: StreamId) -> bool {
    let answer = log.describe(vec![stream]).next().await.unwrap();
    let Ok(Some(status)) = answer.outcome else {
        return false;
    };
    let owned = status.description.ownership;
    owned.is_some_and(|owned| status.last_request_age > owned.lease.as_duration())
}

/// Flips a bit in the oldest segment of a journal, in its first batch, after a header of one block.
fn flip_a_bit(folder: &Path) {
    const OFFSET: u64 = 4096 + 100;
    let names = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name());
    let segments = names.filter_map(|name| Sequence::from_file_name(name.to_str()?));
    let segment = folder.join(segments.min().unwrap().file_name());
    let file = File::options().read(true).write(true).open(segment).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, OFFSET).unwrap();
    file.write_all_at(&[byte[0] ^ 1], OFFSET).unwrap();
}

//! Resharding of a cluster that serves, with real processes, TLS and the cluster clients of redis-py and ioredis at their defaults.
//! Processes end by `kill -9`. Neither frozen processes nor lost networks are shown here.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::select_all;
use redis::{AsyncCommands, cmd};
use tenure_admin::{ClusterChange, Operation};
use tenure_devcluster::Fleet;
use tenure_histories::{History, Instant, Judge, Key, Operation as Call, Register, RegisterAnswer, RegisterInput};
use tenure_types::NodeId;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

use crate::stable_url::Libraries;
use crate::support::control_plane::cluster::{BATCH, Cluster, check_keys, lacks_keys, read_only, write_keys};
use crate::support::control_plane::{Plane, Shape};
use crate::support::wait::{TIMEOUT, until, until_true};

/// Number of batches of keys that a cluster has from the start.
const BATCHES: usize = 100;

/// Number of registers. Each has one writer, because the libraries repeat a write whose reply was lost. All clients read all of them.
const REGISTERS: u32 = 32;

/// Calls of the clients so far.
#[derive(Default)]
struct Calls {
    history: History<Register>,
    /// Number of acknowledged writes of each register.
    written: BTreeMap<u32, u64>,
    errors: BTreeMap<String, u64>,
    /// Longest call of redis-py and of ioredis since the last report.
    longest: [Duration; 2],
}

/// Clients of both libraries that write and read registers.
struct Load {
    calls: Arc<Mutex<Calls>>,
    clients: Vec<(Child, tokio::task::JoinHandle<()>)>,
}

impl Calls {
    fn add(&mut self, line: &str) {
        let words: Vec<&str> = line.splitn(8, ' ').collect();
        let number = |at: usize| words[at].parse::<u32>().unwrap();
        let [called, returned] = [3, 4].map(|at| words[at].parse::<i64>().unwrap());
        let (client, key, value, is_ok) = (number(0), number(2), number(6).into(), words[5] == "ok");
        let longest = &mut self.longest[usize::from(client >= 4)];
        *longest = Duration::from_nanos(returned.abs_diff(called)).max(*longest);
        if !is_ok {
            *self.errors.entry(words[7].to_owned()).or_default() += 1;
        }
        let (input, answer) = match words[1] {
            "write" => (RegisterInput::Write(value), RegisterAnswer::Written),
            _ if is_ok => (
                RegisterInput::Read,
                RegisterAnswer::Value(Some(value).filter(|value| *value > 0)),
            ),
            _ => return,
        };
        *self.written.entry(key).or_default() += u64::from(is_ok && words[1] == "write");
        let call = Call {
            client,
            called: Instant::from_nanos(called),
            returned: if is_ok {
                Instant::from_nanos(returned)
            } else {
                Instant::OPEN
            },
            input,
            answer: is_ok.then_some(answer),
        };
        self.history.push(Key::new::<Register>(key), call);
    }
}

impl Load {
    async fn start(libraries: &Libraries, plane: &Plane, cluster: &Cluster) -> Self {
        let calls = Arc::<Mutex<Calls>>::default();
        let start = |(program, script): (&Path, &str)| {
            let mut command = libraries.command(program, script, &cluster.stable_url, plane.control.authority());
            let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
            let (mut lines, calls) = (
                BufReader::new(process.stdout.take().unwrap()).lines(),
                Arc::clone(&calls),
            );
            let reading = tokio::spawn(async move {
                while let Ok(Some(line)) = lines.next_line().await {
                    calls.lock().unwrap().add(&line);
                }
            });
            (process, reading)
        };
        let python = libraries.0.join("venv/bin/python");
        let clients = [(python.as_path(), "registers.py"), (Path::new("node"), "registers.js")]
            .map(start)
            .into();
        let load = Self { calls, clients };
        load.goes_on("the start").await;
        load
    }

    /// Waits until every register was written a few more times, and prints the longest call since the last time.
    async fn goes_on(&self, after: &str) {
        let before = self.calls.lock().unwrap().written.clone();
        until_true(&format!("all registers are written after {after}"), async || {
            let written = &self.calls.lock().unwrap().written;
            (0..REGISTERS).all(|key| written.get(&key).copied() > Some(before.get(&key).unwrap_or(&0) + 5))
        })
        .await;
        let [python, node] = std::mem::take(&mut self.calls.lock().unwrap().longest);
        println!("{after}: the longest call of redis-py took {python:.0?}, that of ioredis {node:.0?}");
    }

    /// Stops the clients, and checks their history. Returns their errors.
    async fn check(self, name: &str) -> BTreeMap<String, u64> {
        for (mut process, reading) in self.clients {
            process.kill().await.unwrap();
            reading.await.unwrap();
        }
        let Calls { history, errors, .. } = std::mem::take(&mut *self.calls.lock().unwrap());
        // A write that was in flight at the end may have been read, but is not in the history.
        let last_of = |calls: &[Call<Register>]| {
            let writes = calls.iter().filter(|call| call.answer == Some(RegisterAnswer::Written));
            writes.map(|call| call.returned).max()
        };
        let mut complete = History::<Register>::default();
        for (key, calls) in history.keys() {
            let last = last_of(calls);
            let known = calls
                .iter()
                .filter(|call| call.input != RegisterInput::Read || Some(call.returned) < last);
            known.for_each(|call| complete.push(key, call.clone()));
        }
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("control").join(name);
        let checked = Judge {
            within: TIMEOUT,
            folder,
            seed: 0,
        }
        .check(&complete);
        println!("errors: {errors:?}");
        println!("{:?}", checked.unwrap_or_else(|objections| panic!("{objections}")));
        errors
    }
}

/// Starts a platform with the cluster `shop`, which has one shard with a replica, and keys.
async fn shop(name: &'static str, log_nodes: u64) -> (Plane, Cluster) {
    let shape = Shape {
        log_nodes,
        log_groups: 2,
        ports_per_node: 10,
        snapshot_after_bytes: Some(256 << 10),
        ..Shape::default()
    };
    let plane = Plane::start(name, shape).await;
    let cluster = plane.shell.create("shop", &["--replicas", "1", "--memory", "32mb"]);
    write_keys(&cluster.client().await, 0..BATCHES).await;
    (plane, cluster)
}

pub(crate) fn reshard(plane: &Plane, shards: usize) {
    let arguments = ["cluster", "update", "shop", "--shards", &shards.to_string(), "--wait"];
    assert_eq!(plane.shell.json::<ClusterChange>(&arguments).shards.len(), shards);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_shard_becomes_four_and_then_two_without_an_error_or_a_stale_read() {
    let Some(libraries) = Libraries::find() else { return };
    let (plane, cluster) = shop("reshard", 3).await;
    let python = libraries.0.join("venv/bin/python");
    let mut idle = libraries.command(&python, "idle.py", &cluster.stable_url, plane.control.authority());
    let mut idle = idle.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut answers = BufReader::new(idle.stdout.take().unwrap()).lines();
    let load = Load::start(&libraries, &plane, &cluster).await;
    let keys = BATCHES * BATCH + REGISTERS as usize + 1;
    let mut use_idle = async |count: u32| {
        idle.stdin.as_mut().unwrap().write_all(b"\n").await.unwrap();
        assert_eq!(
            answers.next_line().await.unwrap(),
            Some(format!("{count} {keys} {keys}"))
        );
    };
    use_idle(1).await;
    for shards in [4, 2] {
        reshard(&plane, shards);
        load.goes_on(&format!("to {shards} shards")).await;
    }
    assert_eq!(load.check("reshard").await, BTreeMap::new());
    use_idle(2).await;

    // Nothing is left but the snapshots and streams of the new shards.
    let mut plane = plane;
    plane.data.kill_all().await.unwrap();
    plane.start_data().await;
    check_keys(&by_url(&cluster).await, 0..BATCHES).await;
}

/// Returns a client that knows only the URL.
async fn by_url(cluster: &Cluster) -> redis::cluster_async::ClusterConnection {
    let addresses = vec![cluster.url_address()];
    Cluster {
        addresses,
        ..cluster.clone()
    }
    .client()
    .await
}

/// Kind of process.
#[derive(Debug, Clone, Copy)]
enum Victim {
    Data,
    Log,
    Control,
    Snapshotter,
}

/// Reshards four times, and kills a process while the old shards are saved, the new ones load, the old ones are sealed, and the new ones
/// are saved.
async fn survives_kills(name: &'static str, victim: Victim) {
    let Some(libraries) = Libraries::find() else { return };
    let (mut plane, cluster) = shop(name, if let Victim::Log = victim { 3 } else { 1 }).await;
    let load = Load::start(&libraries, &plane, &cluster).await;
    let first_primary = plane.primary("shop").await.0;
    let steps = [
        (2, None),
        (4, Some("hosting a shard")),
        (2, Some("sealing the shard")),
        (3, Some("inherited the data")),
    ];
    for (shards, line) in steps {
        let moment = line.unwrap_or("the request");
        let leader = log_leader(&plane).await;
        let nodes = plane.data.nodes().into_iter();
        let logging = line.map(|line| select_all(nodes.map(|node| Box::pin(logs(&plane.data, node, line)))));
        let change: ClusterChange = plane
            .shell
            .json(&["cluster", "update", "shop", "--shards", &shards.to_string()]);
        let node = match logging {
            Some(logging) => tokio::time::timeout(TIMEOUT, logging).await.expect(moment).0,
            // The first step begins with the request.
            None => first_primary,
        };
        let (fleet, node): (&mut Fleet, _) = match victim {
            Victim::Data => (&mut plane.data, node),
            Victim::Log => (&mut plane.log, leader),
            Victim::Control => (&mut plane.control, NodeId::new(1)),
            Victim::Snapshotter => (plane.snapshot.as_mut().unwrap(), NodeId::new(1)),
        };
        fleet.kill(node).await.unwrap();
        // From the seal on, the switch needs nobody but the log and one replica of each shard.
        load.goes_on(&format!("kill -9 of {victim:?} at {moment:?}")).await;
        fleet.restart(node).await.unwrap();
        let _: Operation = plane.shell.json(&["operation", "wait", &change.operation.unwrap().id]);
        assert_eq!(plane.show("shop").shards.len(), shards);
        load.goes_on("the end of the operation").await;
    }
    load.check(name).await;
    check_keys(&by_url(&cluster).await, 0..BATCHES).await;
}

/// Resolves when a node logs a text after this call. Doesn't poll, because the switch takes only milliseconds: `tail` uses inotify.
fn logs(fleet: &Fleet, node: NodeId, text: &'static str) -> impl Future<Output = NodeId> + use<> {
    let file = fleet.folder(node).unwrap().join("output.log");
    let from = format!("+{}", fs::metadata(&file).unwrap().len() + 1);
    let mut tail = Command::new("tail");
    tail.args(["-f", "-c", &from]).arg(file);
    let mut tail = tail.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(tail.stdout.take().unwrap()).lines();
    async move {
        while !lines.next_line().await.unwrap().unwrap().contains(text) {}
        drop(tail);
        node
    }
}

/// Returns the log node that leads the group of the cluster's first shard.
pub(crate) async fn log_leader(plane: &Plane) -> NodeId {
    let group = plane.show("shop").shards[0]
        .stream
        .parse::<tenure_types::StreamId>()
        .unwrap()
        .group();
    until("the log group has a leader", async || {
        let status = tenure_log::Log::status(&plane.log_client()).await.ok()?;
        status.groups.iter().find(|status| status.group == group)?.leader
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resharding_survives_the_kill_of_a_data_node_at_each_step() {
    survives_kills("reshard-data", Victim::Data).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resharding_survives_the_kill_of_the_leader_of_the_log_at_each_step() {
    survives_kills("reshard-log", Victim::Log).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resharding_survives_the_kill_of_the_control_plane_at_each_step() {
    survives_kills("reshard-control", Victim::Control).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resharding_survives_the_kill_of_the_snapshotter_at_each_step() {
    survives_kills("reshard-snapshotter", Victim::Snapshotter).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_primaries_of_an_old_map_answer_after_a_merge_a_drain_and_a_restart() {
    let (mut plane, cluster) = shop("reshard-addresses", 1).await;
    reshard(&plane, 3);
    let mut known = Vec::new();
    for shard in plane.show("shop").shards {
        let primary = shard
            .replicas
            .iter()
            .find(|replica| Some(&replica.node) == shard.owner.as_ref())
            .unwrap();
        let address = primary.address.parse().unwrap();
        known.push((
            primary.node.clone(),
            address,
            cluster.connection_to(address).await.unwrap(),
        ));
    }
    reshard(&plane, 2);
    let mut keys = 0;
    for (.., connection) in &mut known {
        keys += cmd("DBSIZE").query_async::<usize>(connection).await.unwrap();
    }
    assert_eq!(keys, BATCHES * BATCH);

    plane.shell.succeeds(&["node", "drain", &known[0].0, "--wait"]);
    let load = cmd("SCRIPT").arg("LOAD").arg("return 1").clone();
    for (.., connection) in &mut known {
        load.query_async::<String>(connection).await.unwrap();
    }
    plane.data.kill_all().await.unwrap();
    plane.start_data().await;
    for (at, expected) in [(0, Err("MOVED".to_owned())), (2, Ok(0))] {
        let mut old = until("an old address answers", async || {
            cluster.connection_to(known[at].1).await.ok()
        })
        .await;
        let keys = cmd("DBSIZE").query_async::<usize>(&mut old).await;
        assert_eq!(keys.map_err(|error| error.code().unwrap().to_owned()), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restores_forks_locks_and_waiting_clients_work_across_a_resharding() {
    let (plane, cluster) = shop("reshard-across", 1).await;
    plane.shell.succeeds(&["plugin", "attach", "shop", "lock", "--wait"]);
    let mut client = cluster.client().await;
    let acquire = async |client: &mut redis::cluster_async::ClusterConnection| -> u64 {
        let _: () = client.del("lock").await.unwrap();
        cmd("LOCK.ACQUIRE")
            .arg("lock")
            .arg(60_000)
            .query_async(client)
            .await
            .unwrap()
    };
    let token = acquire(&mut client).await;
    let address: std::net::SocketAddr = plane.primary("shop").await.1.address.parse().unwrap();
    let mut waiting = cluster.connection_to(address).await.unwrap();
    waiting.set_response_timeout(TIMEOUT);
    let blocked = tokio::spawn(async move { cmd("BLPOP").arg("jobs").arg(0).query_async::<()>(&mut waiting).await });
    let mut old = read_only(&cluster, address).await;
    until_true("a client is blocked", async || {
        let info: String = cmd("INFO").arg("clients").query_async(&mut old).await.unwrap();
        info.contains("blocked_clients:1")
    })
    .await;
    let before = crate::support::write_history::text_of(std::time::SystemTime::now());

    reshard(&plane, 3);
    assert_eq!(blocked.await.unwrap().unwrap_err().code(), Some("MOVED"));
    let first = plane.show("shop").shards.remove(0);
    assert!(first.replicas.iter().any(|new| new.address == address.to_string()));
    let nodes: String = cmd("CLUSTER").arg("NODES").query_async(&mut old).await.unwrap();
    assert_eq!(
        (nodes.lines().count(), nodes.matches("myself").count()),
        (6, 1),
        "{nodes}"
    );
    assert!(acquire(&mut client).await > token);
    write_keys(&client, BATCHES..2 * BATCHES).await;

    let small = ["--replicas", "0", "--no-plugins"];
    let then = plane
        .shell
        .restore("then", &[&["--from", "shop", "--at", &before], &small[..]].concat());
    assert_eq!(plane.show("then").shards.len(), 3);
    check_keys(&then.client().await, 0..BATCHES).await;
    assert!(lacks_keys(&then.client().await, BATCHES..2 * BATCHES).await);
    let twin = plane
        .shell
        .make(&[&["cluster", "fork", "shop", "twin", "--shards", "2"], &small[..]].concat());
    assert_eq!(plane.show("twin").shards.len(), 2);
    check_keys(&twin.client().await, 0..2 * BATCHES).await;
}

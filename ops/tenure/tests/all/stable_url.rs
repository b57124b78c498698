//! One URL for ever: redis-py, ioredis and node-redis use a cluster with their default settings and without any knowledge of clusters.
//! They go on after a planned failover, after `kill -9` of the primary's node, and when the replica that replaced that node is the primary.
//! Planned changes, changes of the cluster, moves of its replicas and large requests give them no error, except that node-redis reports
//! closed connections, and its client repeats the commands that have failed.
//! Their caches follow the data through all of that.
//! `tests/clients/install.sh` installs the libraries. If they are missing, a message says so; with `CI=true`, the test fails.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex};

use redis::aio::MultiplexedConnection;
use redis::{InfoDict, cmd, pipe};
use tenure_admin::{Replica, ReplicaRole};
use tenure_types::NodeId;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

use crate::certificates::join;
use crate::support::control_plane::cluster::Cluster;
use crate::support::control_plane::load::Load;
use crate::support::control_plane::{Plane, Shape, node_of};
use crate::support::skip;
use crate::support::wait::{until, until_true};

/// Number of increments, jobs and messages by which a client shows that it goes on.
const PROGRESS: usize = 20;

/// Number of workers among which each of three nodes forwards some, except once in 200,000 runs.
const WORKERS: usize = 30;

/// Number of counters that `cache.py` and `cache.js` read.
const COUNTERS: usize = 10;

/// Errors that no such client may see: those of Redis Cluster and of replicas, and the report of a lost write.
const WRONG_ERRORS: [&str; 5] = ["MOVED", "CLUSTERDOWN", "READONLY", "LOADING", "LOST"];

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn clients_without_cluster_support_go_on_after_every_change_of_the_primary() {
    let Some(libraries) = Libraries::find() else { return };
    let shape = Shape {
        replace_after_seconds: Some(1),
        ..Shape::default()
    };
    let mut plane = Plane::start("stable_url", shape).await;
    let url = plane.create_standalone("shop", 1).stable_url;
    let (clients, _) = libraries.start_all(&url, &plane).await;

    let (second, _) = plane.fail_over("shop").await;
    go_on(&clients, "a planned failover").await;

    plane.data.kill(second).await.unwrap();
    let (third, _) = plane.primary_after("shop", second).await;
    go_on(&clients, "the node of the primary was killed").await;

    let follows = |replica: &Replica| replica.role == ReplicaRole::Replica;
    plane
        .until_replica("shop", "the lost replica is replaced", follows)
        .await;
    plane.data.kill(third).await.unwrap();
    plane.primary_after("shop", third).await;
    go_on(&clients, "the node of the next primary was killed").await;

    plane.data.restart(second).await.unwrap();
    plane.data.restart(third).await.unwrap();
    go_on(&clients, "the nodes came back").await;
    for client in &clients {
        let errors = client.errors();
        println!("{} reported {} errors: {errors:?}", client.script, errors.len());
        let wrong = errors
            .iter()
            .find(|error| WRONG_ERRORS.iter().any(|code| error.contains(code)));
        assert_eq!(wrong, None, "{}", client.script);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn planned_changes_give_no_error_repeat_no_command_and_lose_no_job() {
    change_as_planned(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "takes minutes; `cargo xtask soak` runs it"]
async fn planned_changes_stay_invisible_twenty_times() {
    change_as_planned(20).await;
}

/// Fails over, and stops a node that only forwards, this many times. Then stops the node of the primary.
async fn change_as_planned(rounds: usize) {
    let Some(libraries) = Libraries::find() else { return };
    let mut plane = Plane::start("planned_changes", Shape::default()).await;
    let url = plane.create_standalone("shop", 1).stable_url;
    let (clients, all) = libraries.start_all(&url, &plane).await;
    let hosts: Vec<_> = plane
        .shard("shop")
        .replicas
        .iter()
        .map(|replica| node_of(&replica.node))
        .collect();
    let forwarder = plane
        .data
        .nodes()
        .into_iter()
        .find(|node| !hosts.contains(node))
        .unwrap();
    for _ in 0..rounds {
        plane.fail_over("shop").await;
        go_on(&clients, "a planned failover").await;
        stop_and_restart(&mut plane, forwarder, &clients).await;
    }
    let (primary, _) = plane.primary("shop").await;
    stop_and_restart(&mut plane, primary, &clients).await;

    let errors = || clients.iter().flat_map(Client::errors).collect::<Vec<_>>();
    assert_eq!(errors(), Vec::<String>::new());
    // An increment that counted twice leaves a gap, and so does a job that was popped for nobody.
    until_all_jobs_are_back(&all).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn changes_of_a_cluster_give_no_error_and_lose_no_write() {
    let Some(libraries) = Libraries::find() else { return };
    let plane = Plane::start("changed_cluster", Shape::default()).await;
    let mut shop = plane.create_standalone("shop", 1);
    let address = shop.url_address();
    shop.addresses = vec![address];
    let ((clients, _), load) = (
        libraries.start_all(&shop.stable_url, &plane).await,
        Load::start(&shop).await,
    );
    let mut open = shop.connection_to(address).await.unwrap();
    let run = async |line: &str| {
        let output = plane.tenure(line);
        go_on(&clients, line).await;
        output
    };
    let (primary, _) = plane.primary("shop").await;
    for (flags, shown, replicas) in [
        ("--memory 512mb --request-max 64mb", "maxmemory:536870912", 2),
        (
            "--replicas 2 --eviction-policy allkeys-lru",
            "maxmemory_policy:allkeys-lru",
            3,
        ),
        ("--mode cluster --restore-window 0s", "redis_mode:cluster", 3),
        ("--replicas 0 --mode standalone", "redis_mode:standalone", 1),
        ("--replicas 1 --restore-window 7d", "role:master", 2),
    ] {
        run(&format!("cluster update shop {flags} --wait")).await;
        let info: String = cmd("INFO").query_async(&mut open).await.unwrap();
        assert!(info.contains(shown), "{flags}: {info}");
        assert_eq!(plane.show("shop").cluster.endpoints.len(), replicas, "{flags}");
    }
    let rotated: serde_json::Value =
        serde_json::from_str(&run("cluster password shop --rotate --output json").await).unwrap();
    let rotated = Cluster::new(&plane.show("shop"), rotated["password"].as_str().unwrap().to_owned());
    rotated.connection_to(address).await.unwrap();
    println!("longest pause: {:?}", load.longest_pause());
    assert_eq!(
        (load.refusals(), plane.primary("shop").await.0),
        (Default::default(), primary)
    );
    load.check("changed_cluster").await;
    run("cluster password shop --finish").await;
    assert!(shop.connection_to(address).await.is_err());
    rotated.connection_to(address).await.unwrap();

    let mut fill = pipe();
    (0..20_000).for_each(|number| _ = fill.set(format!("cold:{number}"), "x".repeat(1000)).ignore());
    fill.query_async::<()>(&mut open).await.unwrap();
    until_true("the memory is reported", async || {
        plane.primary("shop").await.1.memory_bytes > 16 << 20
    })
    .await;
    assert!(
        run("cluster update shop --memory 4mb --wait")
            .await
            .contains("shard 0001 evicts about")
    );
    assert!(cmd("DBSIZE").query_async::<u64>(&mut open).await.unwrap() < 5000);
    assert_eq!(clients.iter().flat_map(Client::errors).next(), None);
}

/// The dead node is killed with SIGKILL while it is drained and hosts a replica, so no client depends on it.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn nodes_are_drained_rebalanced_and_removed_without_an_error_or_a_lost_write() {
    let Some(libraries) = Libraries::find() else { return };
    let mut plane = Plane::start("moves", Shape::default()).await;
    let mut shop = plane.create_standalone("shop", 1);
    shop.addresses = vec![shop.url_address()];
    let ((clients, all), load) = (
        libraries.start_all(&shop.stable_url, &plane).await,
        Load::start(&shop).await,
    );
    let run = async |plane: &Plane, line: &str| {
        load.reset_statistics();
        plane.tenure(line);
        go_on(&clients, line).await;
        println!(
            "{line}: longest pause {:?}, refusals {:?}",
            load.longest_pause(),
            load.refusals()
        );
        assert_eq!(clients.iter().flat_map(Client::errors).next(), None, "{line}");
    };
    let show = |plane: &Plane, name: &str| plane.shell.json::<tenure_admin::Node>(&["node", "show", name]);
    for node in plane.data.nodes() {
        let name = format!("data-{}", node.get());
        run(&plane, &format!("node drain {name} --wait")).await;
        let drained = show(&plane, &name);
        assert!(drained.forwarded_clients == 0 && plane.shard("shop").owner != Some(name.clone()));
        assert_eq!(plane.show("shop").cluster.endpoints.len(), 2);
        run(&plane, &format!("node undrain {name}")).await;
    }

    // Another cluster takes half of the primary's node.
    let primary = plane.shard("shop").owner.unwrap();
    let quarter = show(&plane, &primary).memory_bytes >> 22;
    let others = || {
        plane
            .nodes()
            .into_iter()
            .map(|node| node.name)
            .filter(|name| *name != primary)
    };
    run(&plane, "tenant update demo --memory-max 16tb").await;
    for other in others() {
        run(
            &plane,
            &format!("node drain {other} --keep-replicas --keep-clients --wait"),
        )
        .await;
    }
    run(
        &plane,
        &format!("cluster create large --replicas 0 --wait --memory {}mb", quarter * 2),
    )
    .await;
    for other in others() {
        run(&plane, &format!("node undrain {other}")).await;
    }
    run(
        &plane,
        &format!("cluster update shop --wait --memory {}mb", quarter * 3),
    )
    .await;
    let next = plane.shard("shop").owner.unwrap();
    assert_ne!(next, primary);
    run(&plane, "cluster delete large --yes --wait").await;
    run(&plane, "cluster update shop --memory 256mb --wait").await;

    run(&plane, &format!("node drain {next} --keep-replicas --wait")).await;
    plane.data.kill(node_of(&next)).await.unwrap();
    run(&plane, &format!("node remove {next} --yes --wait")).await;
    assert_eq!(plane.shell.run(&["node", "show", &next]).code, Some(3));
    run(&plane, "cluster create many --shards 4 --wait").await;
    plane.edit_config(node_of(&next), |config| {
        config["identity"] = toml::toml!(token_file = "join.token").into()
    });
    let token = plane.tenure("join-token create");
    join(&mut plane, node_of(&next), &token).await.unwrap();
    until_true("it has joined again", async || plane.is_connected(node_of(&next))).await;
    run(&plane, "node rebalance --wait").await;
    assert!(!show(&plane, &next).replicas.is_empty());

    until_all_jobs_are_back(&all).await;
    load.check("moves").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_caches_of_clients_end_equal_to_the_server_after_failovers() {
    cache_during_failovers(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "takes minutes; `cargo xtask soak` runs it"]
async fn the_caches_of_clients_follow_twenty_failovers() {
    cache_during_failovers(20).await;
}

/// Fails over this many times as planned, and once by `kill -9`, while half of the cached counters change all the time. The others change
/// only after each failover.
async fn cache_during_failovers(rounds: usize) {
    let Some(libraries) = Libraries::find() else { return };
    let plane = Plane::start("caches", Shape::default()).await;
    let cluster = plane.create_standalone("shop", 1);
    let increment = async |connection: &mut MultiplexedConnection, counters: usize| {
        let mut all = pipe();
        (0..counters).for_each(|index| _ = all.incr(format!("counter:{index}"), 1));
        all.query_async::<Vec<u64>>(connection).await.ok()
    };
    let increment_all = async || {
        until("a write", async || {
            increment(&mut cluster.at_url().await, COUNTERS).await
        })
        .await
    };
    increment_all().await;
    let (python, ca) = (libraries.0.join("venv/bin/python"), plane.control.authority());
    let clients = [(python.as_path(), "cache.py"), (Path::new("node"), "cache.js")]
        .map(|(program, script)| libraries.start(program, script, &cluster.stable_url, ca, &Arc::default()));
    for round in 0..=rounds {
        let sum = increment_all().await.iter().sum();
        follow(&clients, sum, cluster.at_url().await).await;
        assert_eq!(clients.iter().flat_map(Client::errors).next(), None);
        let write = async {
            loop {
                let mut connection = cluster.at_url().await;
                while increment(&mut connection, COUNTERS / 2).await.is_some() {}
            }
        };
        let fail_over = async {
            let (before, _) = plane.primary("shop").await;
            if round < rounds {
                plane.tenure("cluster failover shop --shard 0001");
            } else {
                plane.data.kill(before).await.unwrap();
            }
            plane.primary_after("shop", before).await;
        };
        tokio::select! {
            () = write => {}
            () = fail_over => {}
        }
    }
    follow(&clients, increment_all().await.iter().sum(), cluster.at_url().await).await;
}

/// Waits until the clients have at least this sum of the counters, and get it from their caches.
async fn follow(clients: &[Client], sum: u64, connection: MultiplexedConnection) {
    let reads = async || {
        let info: InfoDict = cmd("INFO").query_async(&mut connection.clone()).await.unwrap();
        info.get::<u64>("keyspace_hits").unwrap()
    };
    for client in clients {
        let what = format!("{} has the sum {sum}", client.script);
        until_true(&what, async || client.seen.lock().unwrap().sums.last() >= Some(&sum)).await;
    }
    until_true("the clients read only from their caches", async || {
        let before = reads().await;
        for client in clients {
            let sums = || client.seen.lock().unwrap().sums.len();
            let enough = sums() + PROGRESS;
            until_true("a client goes on", async || sums() >= enough).await;
        }
        reads().await == before
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn large_transactions_pipelines_and_scripts_run_and_reach_the_replica() {
    // Scripts and transactions have limits of time. A debug build on a busy machine must stay far below them.
    send_large_requests(4_000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs an optimized build; `cargo xtask soak` runs it"]
async fn a_million_commands_in_one_transaction_cost_no_lease() {
    send_large_requests(1_000_000).await;
}

/// Runs `large.py` with transactions of this many commands.
async fn send_large_requests(count: usize) {
    let Some(libraries) = Libraries::find() else { return };
    let shape = Shape {
        // The default of log nodes.
        log_cap_bytes: 8 << 30,
        ..Shape::default()
    };
    let plane = Plane::start("large_requests", shape).await;
    let cluster = plane.create_standalone("shop", 1);
    let (primary, _) = plane.primary("shop").await;
    let epoch = plane.shard("shop").epoch;
    let python = libraries.0.join("venv/bin/python");
    let mut script = libraries.command(&python, "large.py", &cluster.stable_url, plane.control.authority());
    assert!(script.arg(count.to_string()).status().await.unwrap().success());
    assert_eq!(plane.shard("shop").epoch, epoch);

    plane.tenure("cluster failover shop --shard 0001");
    let (_, next) = plane.primary_after("shop", primary).await;
    let mut direct = cluster.connection_to(next.address.parse().unwrap()).await.unwrap();
    assert_eq!(cmd("DBSIZE").query_async(&mut direct).await, Ok(count));
}

/// SIGSTOP: the kernel of the node still answers.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_primary_drops_the_clients_behind_a_frozen_node() {
    let plane = Plane::start("frozen_forwarder", Shape::default()).await;
    let cluster = plane.create_standalone("shop", 0);
    let (primary, replica) = plane.primary("shop").await;
    let direct = cluster.connection_to(replica.address.parse().unwrap()).await.unwrap();
    let blocked = async || {
        let info: InfoDict = cmd("INFO").query_async(&mut direct.clone()).await.unwrap();
        info.get::<usize>("blocked_clients").unwrap()
    };
    // The nodes share the port, and the kernel chooses one for each client.
    let mut workers = JoinSet::new();
    for _ in 0..WORKERS {
        let mut worker = cluster.at_url().await;
        workers.spawn(async move { cmd("BRPOP").arg(&["jobs", "0"]).exec_async(&mut worker).await });
    }
    until_true("all workers wait", async || blocked().await == WORKERS).await;
    let other = plane.data.nodes().into_iter().find(|node| *node != primary);
    plane.data.pause(other.unwrap()).unwrap();
    until_true("workers are dropped", async || blocked().await < WORKERS).await;

    let mut push = pipe();
    push.rpush("jobs", vec!["job"; WORKERS]).ignore().llen("jobs");
    let (left,): (usize,) = push.query_async(&mut direct.clone()).await.unwrap();
    for _ in left..WORKERS {
        workers
            .join_next()
            .await
            .unwrap()
            .unwrap()
            .expect("each job that was popped reaches a worker");
    }
}

/// Waits until every value of the counter so far has come back as a job.
async fn until_all_jobs_are_back(all: &Mutex<All>) {
    let last = *all.lock().unwrap().values.last().unwrap();
    until_true("every value has come back as a job", async || {
        (1..=last).all(|value| all.lock().unwrap().jobs.contains(&value))
    })
    .await;
    println!("{last} increments and jobs");
}

async fn stop_and_restart(plane: &mut Plane, node: NodeId, clients: &[Client]) {
    assert!(plane.data.stop(node).await.unwrap().success());
    go_on(clients, "a node was stopped").await;
    plane.data.restart(node).await.unwrap();
}

async fn go_on(clients: &[Client], after: &str) {
    let enough: Vec<_> = clients
        .iter()
        .map(|client| client.progress().map(|count| count + PROGRESS))
        .collect();
    for (client, enough) in clients.iter().zip(enough) {
        let what = format!("{} goes on after: {after}", client.script);
        until_true(&what, async || {
            client
                .progress()
                .iter()
                .zip(enough)
                .all(|(count, enough)| *count >= enough)
        })
        .await;
    }
}

/// Client that increments a counter without end, and sends each value to itself as a job and as a message.
struct Client {
    script: &'static str,
    seen: Arc<Mutex<Seen>>,
    /// Killed when it is dropped.
    _process: Child,
}

/// Output of a client.
#[derive(Default)]
struct Seen {
    /// Numbers of acknowledged increments, of jobs and of messages.
    counts: [usize; 3],
    /// Sums of the counters in its cache.
    sums: Vec<u64>,
    errors: Vec<String>,
}

impl Client {
    fn progress(&self) -> [usize; 3] {
        self.seen.lock().unwrap().counts
    }

    fn errors(&self) -> Vec<String> {
        let errors = &self.seen.lock().unwrap().errors;
        errors.iter().map(|error| format!("{}: {error}", self.script)).collect()
    }
}

/// Output of all clients.
#[derive(Default)]
struct All {
    /// Values of the counter. None may occur twice: an acknowledged increment would be lost.
    values: BTreeSet<u64>,
    jobs: BTreeSet<u64>,
}

impl Seen {
    fn add(&mut self, line: String, all: &mut All) {
        match line.split_once(' ').map(|(kind, value)| (kind, value.parse())) {
            Some(("value", Ok(value))) if all.values.insert(value) => self.counts[0] += 1,
            Some(("value", Ok(value))) => self.errors.push(format!("LOST: {value} was acknowledged before")),
            Some(("job", Ok(job))) if all.jobs.insert(job) => self.counts[1] += 1,
            Some(("message", _)) => self.counts[2] += 1,
            Some(("sum", Ok(sum))) => self.sums.push(sum),
            _ => self.errors.push(line),
        }
    }
}

/// Folder with the client libraries.
pub(crate) struct Libraries(pub(crate) PathBuf);

impl Libraries {
    /// Returns the folder, or `None` if the libraries are not installed.
    pub(crate) fn find() -> Option<Self> {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("clients");
        if folder.join("installed").exists() {
            return Some(Self(folder));
        }
        skip("run ops/tenure/tests/clients/install.sh to install the client libraries")
    }

    /// Starts a client of each library, and waits until they work.
    async fn start_all(&self, url: &str, plane: &Plane) -> ([Client; 3], Arc<Mutex<All>>) {
        let (python, node, all) = (self.0.join("venv/bin/python"), Path::new("node"), Arc::default());
        let clients = [
            (python.as_path(), "redis_py.py"),
            (node, "ioredis.js"),
            (node, "node-redis.js"),
        ]
        .map(|(program, script)| self.start(program, script, url, plane.control.authority(), &all));
        go_on(&clients, "it was started").await;
        (clients, all)
    }

    /// Returns the command that runs a script of the folder `clients`.
    pub(crate) fn command(&self, program: &Path, script: &str, url: &str, ca: &Path) -> Command {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients");
        let mut command = Command::new(program);
        command
            .args([folder.join(script).as_path(), Path::new(url), ca])
            .env("NODE_PATH", self.0.join("node_modules"))
            .kill_on_drop(true);
        command
    }

    fn start(&self, program: &Path, script: &'static str, url: &str, ca: &Path, all: &Arc<Mutex<All>>) -> Client {
        let mut command = self.command(program, script, url, ca);
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let (seen, all) = (Arc::<Mutex<Seen>>::default(), Arc::clone(all));
        let client = Client {
            script,
            seen: Arc::clone(&seen),
            _process: process,
        };
        tokio::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                seen.lock().unwrap().add(line, &mut all.lock().unwrap());
            }
        });
        client
    }
}

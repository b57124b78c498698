//! A tenant's process that was taken over, and takes all that the kernel gives it. Only debug builds can be made to.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use redis::AsyncCommands;
use redis::cluster_async::ClusterConnection;
use tempfile::TempDir;
use tenure_admin::Event;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::{UnixListener, UnixStream};

use crate::support::control_plane::cluster::Cluster;
use crate::support::control_plane::{Plane, Shape};
use crate::support::platform::{children, is_alive, kill};
use crate::support::wait::{TIMEOUT, until, until_true};

/// Memory of each cluster, and the allowance.
const MEMORY_MIB: u64 = 256;
const ALLOWANCE_MIB: u64 = 64;

/// Node with a hostile tenant and a neighbour.
struct Attack {
    plane: Plane,
    cluster: Cluster,
    neighbour: ClusterConnection,
    writes: u64,
    /// Socket to which each process of a tenant connects.
    processes: UnixListener,
    folder: TempDir,
}

/// Process of a tenant.
struct Hostile {
    id: u32,
    answers: Lines<BufReader<UnixStream>>,
}

/// Cgroups for a node, below those of this process: where this process was, and the new one. Removed when this is dropped.
struct Given(Vec<(PathBuf, PathBuf)>);

impl Attack {
    async fn begin(name: &'static str, given: Option<&Given>) -> (Self, Hostile) {
        let shape = (Shape::default().with_data_nodes(1).with_long_leases()).with_snapshots_after(1 << 30);
        let (mut plane, folder) = (Plane::without_data_nodes(name, shape).await, TempDir::new().unwrap());
        let path = folder.path().join("socket");
        let (processes, socket) = (UnixListener::bind(&path).unwrap(), path.to_str().unwrap());
        let (cgroup, allowance_bytes) = (given.is_some(), (ALLOWANCE_MIB << 20).cast_signed());
        plane.edit_config(plane.data.nodes()[0], |config| {
            config.extend(toml::toml! {
                cgroup = cgroup
                mischief = { socket = socket, allowance_bytes = allowance_bytes }
            });
        });
        let snapshotter = plane.snapshot.as_mut().unwrap();
        snapshotter.launch_all().unwrap();
        given.inspect(|given| given.enter());
        plane.start_data().await;
        given.inspect(|given| given.leave());
        let flags = ["--replicas", "0", "--memory", "256MiB"];
        let (cluster, hostile) = (plane.shell.create("shop", &flags), Hostile::next(&processes).await);
        let () = cluster.client().await.set("k", 7).await.unwrap();
        plane.tenure("tenant create other");
        let other = (plane.shell).create("shop", &[&flags[..], &["--tenant", "other"]].concat());
        Hostile::next(&processes).await;
        let attack = Self {
            neighbour: other.client().await,
            writes: 0,
            plane,
            cluster,
            processes,
            folder,
        };
        (attack, hostile)
    }

    fn node(&self) -> &tenure_devcluster::Process {
        self.plane.data.process(self.plane.data.nodes()[0]).unwrap()
    }

    async fn neighbour_writes(&mut self) {
        self.writes += 1;
        assert_eq!(self.neighbour.incr::<_, _, u64>("n", 1).await.unwrap(), self.writes);
    }

    /// Waits until a process has ended for a reason, and its tenant has its data again. Returns the next process.
    async fn until_replaced(&mut self, hostile: Hostile, reason: &str) -> Hostile {
        until_true(reason, async || {
            self.neighbour_writes().await;
            !is_alive(hostile.id) && fs::read_to_string(self.node().output()).unwrap().contains(reason)
        })
        .await;
        let is_told = |event: &Event| event.kind == "tenant-restarted" && event.message.contains(reason);
        until_true("an event says why", async || self.plane.events().iter().any(is_told)).await;
        let read = async || self.cluster.client().await.get::<_, u64>("k").await.ok();
        assert_eq!(until("the cluster serves", read).await, 7);
        self.neighbour_writes().await;
        Hostile::next(&self.processes).await
    }

    async fn until_status_says(&self, text: &str) {
        let says = async || self.plane.shell.run(&["status"]).out.contains(text);
        until_true(text, says).await;
    }
}

impl Hostile {
    async fn next(processes: &UnixListener) -> Self {
        let (socket, _) = tokio::time::timeout(TIMEOUT, processes.accept())
            .await
            .unwrap()
            .unwrap();
        let mut answers = BufReader::new(socket).lines();
        let id = answers.next_line().await.unwrap().unwrap().parse().unwrap();
        Self { id, answers }
    }

    /// Returns the result of an attempt. `None` if the process has ended.
    async fn attempt(&mut self, word: &str) -> Option<String> {
        self.begin(word).await;
        let answer = tokio::time::timeout(TIMEOUT, self.answers.next_line()).await;
        answer.unwrap().unwrap_or(None)
    }

    async fn begin(&mut self, word: &str) {
        let line = format!("{word}\n");
        self.answers.get_mut().write_all(line.as_bytes()).await.unwrap();
    }
}

fn about(process: u32, file: &str) -> String {
    fs::read_to_string(format!("/proc/{process}/{file}")).unwrap()
}

impl Given {
    /// Returns `None` if this process may not make cgroups with the controllers.
    fn make() -> Option<Self> {
        let (mut given, memberships) = (Self(Vec::new()), about(std::process::id(), "cgroup"));
        let is_first_version = memberships.contains(":memory:");
        for line in memberships.lines() {
            let (names, path) = line.split_once(':')?.1.split_once(':')?;
            let is_needed = |name| ["memory", "cpu", "pids"].contains(&name) || !is_first_version && name.is_empty();
            if names.split(',').any(is_needed) {
                let own = Path::new("/sys/fs/cgroup").join(names).join(&path[1..]);
                let new = own.join(format!("tenure-test-{}", std::process::id()));
                fs::create_dir(&new).ok()?;
                given.0.push((own, new.clone()));
                fs::create_dir(new.join("node")).ok()?;
            }
        }
        let has = |file| given.0.iter().any(|(_, new)| new.join(file).exists());
        (has("pids.max") && (has("cpu.shares") || has("cpu.weight"))).then_some(given)
    }

    /// Moves this process there, so that the node starts in it.
    fn enter(&self) {
        (self.0.iter()).for_each(|(_, new)| fs::write(new.join("node/cgroup.procs"), "0").unwrap());
    }

    fn leave(&self) {
        (self.0.iter()).for_each(|(own, _)| fs::write(own.join("cgroup.procs"), "0").unwrap());
    }

    /// Returns all cgroups in it, children first.
    fn all(&self) -> Vec<PathBuf> {
        let mut all = Vec::from_iter(self.0.iter().map(|(_, new)| new.clone()));
        let mut next = 0;
        while let Some(parent) = all.get(next) {
            let entries = fs::read_dir(parent).into_iter().flatten().flatten();
            all.extend(entries.map(|entry| entry.path()).filter(|path| path.is_dir()));
            next += 1;
        }
        all.reverse();
        all
    }
}

impl Drop for Given {
    fn drop(&mut self) {
        self.all().iter().for_each(|cgroup| drop(fs::remove_dir(cgroup)));
    }
}

#[tokio::test]
async fn without_a_cgroup_the_node_ends_a_tenant_that_takes_memory_or_threads_without_end() {
    let (mut attack, mut hostile) = Attack::begin("watched", None).await;
    attack
        .until_status_says("bounded by resource limits and the node's watch on data-1")
        .await;
    let mapped_bytes = (2 * (2 * MEMORY_MIB + ALLOWANCE_MIB) + 1024) << 20;
    until_true("the kernel has its limits", async || {
        let limits = about(hostile.id, "limits");
        limits.split_whitespace().any(|word| word == mapped_bytes.to_string())
    })
    .await;
    let score: u32 = about(hostile.id, "oom_score_adj").trim().parse().unwrap();
    assert!((100..1000).contains(&score), "{score}");

    hostile.begin("allocate").await;
    // On a busy machine the resource limit comes before the watch.
    let mut hostile = attack.until_replaced(hostile, "has failed").await;
    hostile.begin("threads").await;
    attack.until_replaced(hostile, "threads, and needs only a few").await;
}

#[tokio::test]
async fn in_a_cgroup_the_kernel_bounds_the_memory_and_the_threads_of_a_tenant() {
    let Some(given) = Given::make() else {
        // Not by `skip`: few machines of CI allow it.
        return drop(writeln!(io::stderr(), "not run: this process may not make cgroups"));
    };
    let (mut attack, mut hostile) = Attack::begin("cgroups", Some(&given)).await;
    attack.until_status_says("bounded by cgroups v").await;
    let mut client = attack.cluster.client().await;
    let () = (redis::cmd("EVAL").arg("return 1").arg(0).query_async(&mut client).await).unwrap();
    let [compiler] = children(attack.node().id(), "tenure-compiler").try_into().unwrap();
    let (memberships, name) = (about(hostile.id, "cgroup"), format!("-{}", hostile.id));
    assert_eq!(
        memberships.lines().filter(|line| line.ends_with(&name)).count(),
        given.0.len()
    );
    assert_eq!(about(compiler, "cgroup"), memberships);

    hostile.begin("allocate").await;
    let reason = format!(
        "ran out of memory, of which it may have {} MiB",
        2 * MEMORY_MIB + ALLOWANCE_MIB
    );
    let mut hostile = attack.until_replaced(hostile, &reason).await;
    let is_left =
        |cgroup: &PathBuf| cgroup.to_str().unwrap().ends_with(&name) && cgroup.parent().unwrap().ends_with("tenants");
    until_true("its cgroup is gone", async || !given.all().iter().any(is_left)).await;

    let answer = hostile.attempt("threads").await.unwrap();
    assert!(answer.contains("WouldBlock"), "{answer}");
    attack.neighbour_writes().await;
    let node = attack.plane.data.nodes()[0];
    attack.plane.data.stop(node).await.unwrap();
}

#[tokio::test]
async fn a_shard_whose_data_does_not_fit_says_how_much_it_needs_and_ends_no_process() {
    let (mut attack, hostile) = Attack::begin("unfit", None).await;
    let mut clusters = Vec::new();
    // The first can borrow what it needs. The data of the last is only in the log.
    for (name, keys) in [("small", 8), ("stored", 40), ("logged", 40)] {
        let cluster = (attack.plane.shell).create(name, &["--replicas", "0", "--memory", "256MiB"]);
        let mut client = cluster.client().await;
        for key in 0..keys {
            let () = client.setrange(key, 1_000_000, "x").await.unwrap();
        }
        if name != "logged" {
            attack.plane.tenure(&format!("snapshot create {name} --wait"));
        }
        if name == "stored" {
            attack.plane.snapshot.as_ref().unwrap().kill_all().await.unwrap();
        }
        clusters.push((name, cluster));
    }
    for (name, cluster) in &clusters {
        let mut client = cluster.client().await;
        let () = client.flushall().await.unwrap();
        let () = client.set("k", 7).await.unwrap();
        let lower = ["cluster", "update", name, "--memory", "1MiB", "--wait"];
        until_true("the limit is lowered", async || {
            attack.plane.shell.run(&lower).code == Some(0)
        })
        .await;
    }
    kill(hostile.id);
    let next = attack.until_replaced(hostile, "signal: 9").await;

    let serves = async |cluster: &Cluster| {
        let read = async || cluster.client().await.get::<_, u64>("k").await.ok();
        assert_eq!(until("the cluster serves", read).await, 7);
    };
    serves(&clusters.remove(0).1).await;
    for (name, cluster) in clusters {
        let available = async || Some(attack.plane.show(name).cluster.conditions.remove(0));
        let found = async || available().await.filter(|found| found.reason == "DataTooLarge");
        let message = until("the condition says it", found).await.message;
        let needed = message.split("needs at least ").nth(1).unwrap().split(" MiB").next();
        let needed_mib: u64 = needed.unwrap().parse().unwrap();
        // The log doesn't say how large the data will get.
        assert!(needed_mib >= if name == "stored" { 39 } else { 2 }, "{message}");
        (attack.plane).tenure(&format!("cluster update {name} --memory 64MiB --wait"));
        serves(&cluster).await;
    }
    assert!(is_alive(next.id));
}

#[tokio::test]
async fn a_process_that_was_taken_over_reaches_no_file_socket_or_process_and_cannot_fill_the_log() {
    let (mut attack, mut hostile) = Attack::begin("sandbox", None).await;
    if !about(hostile.id, "status").contains("Seccomp_filters") {
        return drop(writeln!(io::stderr(), "not run: this kernel has no seccomp"));
    }
    let (node, url) = (attack.node().id(), attack.cluster.url_address());
    let (folder, file) = (
        attack.folder.path().display(),
        attack.node().output().display().to_string(),
    );
    let [neighbour] = Vec::from_iter(
        children(node, "tenure-tenant")
            .into_iter()
            .filter(|id| *id != hostile.id),
    )[..] else {
        panic!("each tenant has a process");
    };
    let attempts = format!(
        "read {file},read /proc/{node}/environ,write /proc/self/oom_score_adj,write {folder}/new,list /proc,look {file},fork /bin/true,\
        connect {url},connect-unix {folder}/socket,listen 127.0.0.1:0,udp 127.0.0.1:0,pair,copy,share,linger,survive,\
        signal {node},signal {neighbour},see {node},limit {node},limit {}",
        hostile.id
    );
    for attempt in attempts.split(',') {
        let answer = hostile.attempt(attempt).await.unwrap();
        assert!(answer.contains("Unsupported"), "{attempt}: {answer}");
    }
    attack.neighbour_writes().await;

    let mut client = attack.cluster.client().await;
    let () = (redis::cmd("EVAL").arg("return 1").arg(0).query_async(&mut client).await).unwrap();
    let filters = |status: &str| {
        status
            .lines()
            .find(|line| line.starts_with("Seccomp_filters"))
            .map(str::to_owned)
    };
    let [compiler] = children(node, "tenure-compiler").try_into().unwrap();
    for child in [hostile.id, compiler] {
        for thread in fs::read_dir(format!("/proc/{child}/task")).unwrap().flatten() {
            let status = fs::read_to_string(thread.path().join("status"));
            assert!(!status.is_ok_and(|status| filters(&status) == filters(&about(node, "status"))));
        }
    }

    hostile.attempt("spin").await;
    attack.neighbour_writes().await;
    hostile.begin("crash").await;
    let mut hostile = attack.until_replaced(hostile, "has crashed").await;

    hostile.attempt("log ERROR forged").await;
    hostile.begin(&format!("shout {}", "a".repeat(1000))).await;
    let output = || fs::read_to_string(&file).unwrap();
    until_true("its lines are dropped", async || output().contains("logs too much")).await;
    assert!(output().contains("ERROR forged process=tenant-") && output().len() < 2 << 20);
    attack.neighbour_writes().await;
}

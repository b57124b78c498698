//! Eviction in a cluster, compared with the predictions of `tenure plugin simulate` and `tenure cluster advise`.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use redis::aio::ConnectionLike;
use redis::{cmd, pipe};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tenure_admin::ReplicaRole;
use tenure_simulator::{Format, Trace, simulate};
use tenure_types::EvictionPolicy;

use crate::support::control_plane::cluster::Cluster;
use crate::support::control_plane::{Plane, Shape, address_with_role};
use crate::support::shard::Shards;
use crate::support::wait::{TIMEOUT, until, until_true};

/// Trace of requests to a web cache.
const TRACE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../plugins/simulator/tests/traces/cache2k_web12.trace.zst"
);
/// Memory of the cluster: a tenth of the size of all objects in the trace.
const MEMORY_BYTES: u64 = 1_400 << 10;
/// Number of requests in a pipeline.
const PIPELINED: usize = 256;
/// Largest difference between the cluster and the simulator, in thousandths of all requests.
const DIFFERENCE_MAX: u64 = 5;

#[tokio::test]
#[ignore = "takes a minute; `cargo xtask soak` runs it"]
async fn a_cluster_misses_as_many_requests_as_in_the_simulation() {
    let trace = Trace::read(Path::new(TRACE), Some(Format::Keys32)).unwrap().stored();
    let report = simulate(&trace, &[MEMORY_BYTES], None, |_, _| ());
    for policy in [EvictionPolicy::AllKeysLru, EvictionPolicy::AllKeysS3Fifo] {
        let row = report.rows.iter().find(|row| row.policy == policy.name());
        let simulated = row.unwrap().misses[0];
        let missed = replay(policy, &trace).await;
        let requests = trace.requests.len() as u64;
        let difference = missed.abs_diff(simulated) * 1_000 / requests;
        assert!(
            difference <= DIFFERENCE_MAX,
            "{policy}: {missed} instead of {simulated} of {requests}"
        );
    }
}

/// Replays a trace through a client, which stores what it misses. Returns the number of misses.
async fn replay(policy: EvictionPolicy, trace: &Trace) -> u64 {
    let shards = Shards::start_adjusted(1, 1, 0, |options| {
        options.cluster.spec.memory_bytes = MEMORY_BYTES;
        options.cluster.spec.eviction_policy = policy;
    })
    .await;
    shards.until_a_write_is_acknowledged().await;
    let mut connection = shards.connection_to(0).await;
    connection.set_response_timeout(TIMEOUT);
    let mut missed = 0;
    for requests in trace.requests.chunks(PIPELINED) {
        let mut pipeline = pipe();
        for request in requests {
            // Key and value together have the size of the object.
            let (key, value) = (format!("{:08}", request.object), vec![b'v'; 1_016]);
            pipeline.cmd("SET").arg(key).arg(value).arg("NX").arg("GET");
        }
        let found: Vec<Option<Vec<u8>>> = pipeline.query_async(&mut connection).await.unwrap();
        missed += found.iter().filter(|found| found.is_none()).count() as u64;
    }
    missed
}

/// The example plugin is compiled from C, and misses the same requests as the built-in policy.
#[test]
fn a_plugin_is_simulated_together_with_the_built_in_policies() {
    let folder = tempfile::tempdir().unwrap();
    let (module, svg) = (folder.path().join("sieve.wasm"), folder.path().join("misses.svg"));
    let policies = tenure_plugin_examples::eviction_policies();
    let (_, sieve) = policies.iter().find(|(name, _)| *name == "sieve").unwrap();
    std::fs::write(&module, sieve).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_tenure"))
        .args(["plugin", "simulate"])
        .arg(&module)
        .args([
            "--format",
            "keys32",
            "--traced-sizes",
            "--memory",
            "1MiB",
            "--output",
            "json",
            "--trace",
        ])
        .arg(TRACE)
        .arg("--svg")
        .arg(&svg)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let misses = |policy: &str| {
        let rows = report["policies"].as_array().unwrap();
        let row = rows.iter().find(|row| row["policy"] == policy).unwrap();
        row["misses"][0].as_u64().unwrap()
    };
    assert_eq!(misses("sieve"), misses("allkeys-sieve"));
    assert!(misses("optimum") < misses("allkeys-gdsf"));
    assert!(std::fs::read_to_string(svg).unwrap().contains("allkeys-s3fifo"));
}

/// `tenure cluster advise` that is sampling.
struct Advise(Child);

impl Advise {
    fn begin(plane: &Plane, name: &str, cluster: &Cluster, flags: &[&str]) -> Self {
        let mut command = plane
            .shell
            .command(&[&["cluster", "advise", name, "-o", "json"], flags].concat());
        command.env("TENURE_PASSWORD", &cluster.password);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(child.stderr.as_mut().unwrap())
            .read_line(&mut line)
            .unwrap();
        assert!(line.starts_with(&format!("sampling {name} for 10m")), "{line}");
        Self(child)
    }

    /// Presses Ctrl-C, and returns the result.
    fn end(self) -> Value {
        kill_process(Pid::from_child(&self.0), Signal::INT).unwrap();
        let output = self.0.wait_with_output().unwrap();
        assert!(output.status.success(), "{output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }
}

/// Reads keys, and writes back those that are missing.
async fn read_through(connection: &mut impl ConnectionLike, keys: &[String]) {
    for keys in keys.chunks(PIPELINED) {
        let (mut reads, mut writes) = (pipe(), pipe());
        keys.iter().fold(&mut reads, |reads, key| reads.get(key));
        let found: Vec<Option<Vec<u8>>> = reads.query_async(connection).await.unwrap();
        for (key, _) in keys.iter().zip(found).filter(|(_, found)| found.is_none()) {
            writes.set(key, vec![b'v'; 1_024 - key.len()]);
        }
        writes.ping().exec_async(connection).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn advice_for_a_replayed_trace_is_within_two_points_of_the_full_simulation() {
    let plane = Plane::start("advise", Shape::default()).await;
    let folder = tempfile::tempdir().unwrap();
    let module = folder.path().join("sieve.wasm");
    let policies = tenure_plugin_examples::eviction_policies();
    std::fs::write(&module, &policies.iter().find(|(name, _)| *name == "sieve").unwrap().1).unwrap();
    plane.shell.succeeds(&["plugin", "push", module.to_str().unwrap()]);
    let shop = plane
        .shell
        .create("shop", &["--memory", "2MiB", "--eviction", "allkeys-lru"]);
    let mut connection = shop.connection_to(shop.url_address()).await.unwrap();
    connection.set_response_timeout(TIMEOUT);

    let mut trace = Trace::read(Path::new(TRACE), Some(Format::Keys32)).unwrap().stored();
    trace.requests.truncate(30_000);
    let advise = Advise::begin(&plane, "shop", &shop, &["--memory", "1MiB", "--memory", "4MiB"]);
    let keys = Vec::from_iter(trace.requests.iter().map(|request| request.object.to_string()));
    read_through(&mut connection, &keys).await;
    let advice = advise.end();

    assert_eq!(advice["reads"], keys.len());
    trace.micros_per_request = advice["seconds"].as_u64().unwrap().max(1) * 1_000_000 / keys.len() as u64;
    let full = simulate(&trace, &[1 << 20, 2 << 20, 4 << 20], None, |_, _| ());
    let rows = advice["policies"].as_array().unwrap();
    assert_eq!(rows.len(), 7, "{advice}");
    for row in rows {
        let name = row["policy"]
            .as_str()
            .unwrap()
            .replace("plugin:sieve@1.0.0", "allkeys-sieve");
        let expected = full.rows.iter().find(|row| row.policy == name).unwrap();
        for (misses, expected) in row["misses"].as_array().unwrap().iter().zip(&expected.misses) {
            let difference = misses.as_u64().unwrap().abs_diff(*expected);
            assert!(difference * 100 < 2 * full.requests, "{row} instead of {expected}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn all_shards_are_sampled_and_a_sample_continues_after_a_failover() {
    let plane = Plane::start("advise-shards", Shape::default()).await;
    let shop = plane.shell.create("shop", &["--shards", "2", "--replicas", "1"]);
    let advise = Advise::begin(&plane, "shop", &shop, &[]);
    let mut second = plane.shell.command(&["cluster", "advise", "shop"]);
    let second = second.env("TENURE_PASSWORD", &shop.password).output().unwrap();
    assert!(
        String::from_utf8_lossy(&second.stderr).contains("hint: wait for the other tenure cluster advise"),
        "{second:?}"
    );

    plane.tenure("cluster failover shop --shard 0001 --wait");
    let address = address_with_role(&plane.show("shop").shards[0], ReplicaRole::Primary);
    let primary = until("the new primary accepts clients", async || {
        shop.connection_to(address).await.ok()
    })
    .await;
    until_true("the new primary is sampled", async || {
        let clients = cmd("CLIENT")
            .arg("LIST")
            .query_async::<String>(&mut primary.clone())
            .await;
        clients.is_ok_and(|clients| clients.contains("cmd=memory|sample"))
    })
    .await;
    let mut client = shop.client().await;
    for key in 0..100 {
        cmd("GET").arg(key).exec_async(&mut client).await.unwrap();
    }
    let advice = advise.end();
    assert_eq!([&advice["reads"], &advice["sampled_keys"]], [100, 100], "{advice}");
}

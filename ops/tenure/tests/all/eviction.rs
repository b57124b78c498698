//! Eviction in a cluster, compared with the prediction of `tenure plugin simulate`.

use std::path::Path;
use std::process::Command;

use redis::pipe;
use serde_json::Value;
use tenure_engine::eviction::Method;
use tenure_simulator::{Cache, Format, Trace};
use tenure_types::EvictionPolicy;

use crate::support::shard::Shards;
use crate::support::wait::TIMEOUT;

/// Memory of the cluster: a tenth of the size of all objects in the trace.
const MEMORY_BYTES: u64 = 1_400 << 10;
/// Number of requests in a pipeline.
const PIPELINED: usize = 256;
/// Largest difference between the cluster and the simulator, in thousandths of all requests.
const DIFFERENCE_MAX: u64 = 5;

#[tokio::test]
#[ignore = "takes a minute; `cargo xtask soak` runs it"]
async fn a_cluster_misses_as_many_requests_as_in_the_simulation() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../simulator/tests/traces/cache2k_web12.trace.zst");
    let trace = Trace::read(&path, Some(Format::Keys32)).unwrap().stored();
    for policy in [EvictionPolicy::AllKeysLru, EvictionPolicy::AllKeysS3Fifo] {
        let mut cache = Cache::new(Method::of(policy), MEMORY_BYTES, &trace);
        let simulated: u64 = trace
            .requests
            .iter()
            .map(|request| u64::from(!cache.request(*request)))
            .sum();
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
        options.clusters[0].spec.memory_bytes = MEMORY_BYTES;
        options.clusters[0].spec.eviction_policy = policy;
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
    let trace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../simulator/tests/traces/cache2k_web12.trace.zst");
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
        .arg(&trace)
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

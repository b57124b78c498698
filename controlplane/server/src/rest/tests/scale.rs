//! Cost of reads and of passes with many clusters. Times are printed, never asserted: the tests of `Table` and of the store hold the rules.

use std::time::{Duration, Instant};

use tenure_control_model::{Change, ClusterId, Expect, ShardId, Write};
use tenure_control_store::Store;
use tenure_types::{NodeId, StreamId};
use tokio::sync::watch;

use super::platform::TestPlatform;
use crate::reconcile::Reconcilers;

/// Healthy platform, and reconcilers that have nothing left to do.
struct Settled(TestPlatform, Reconcilers);

impl Settled {
    async fn with_clusters(count: u16) -> Self {
        let platform = TestPlatform::with_shop().await;
        let reconcilers = Reconcilers::new(platform.shared.clone(), watch::channel(None).0, watch::channel(None).0);
        let mut settled = Self(platform, reconcilers);
        settled.settle().await;
        let world = settled.0.world().await;
        let mut writes = Vec::new();
        for number in 1..count {
            let (mut cluster, mut shard) = (world.clusters[0].clone(), world.shards[0].clone());
            (cluster.id, cluster.port) = (ClusterId::new(number.into()), Some(30_000 + number));
            cluster.name = format!("copy-{number}").parse().unwrap();
            (shard.id, shard.cluster) = (ShardId::new(number.into()), cluster.id);
            shard.stream = StreamId::new(shard.stream.group(), 100 + u32::from(number));
            writes.extend([
                Write::PutCluster(cluster, Expect::Absent),
                Write::PutShard(shard.clone(), Expect::Absent),
            ]);
            for mut replica in world.replicas.clone() {
                replica.shard = shard.id;
                replica.port = 10_000 + number;
                writes.push(Write::PutReplica(replica, Expect::Absent));
            }
        }
        settled.0.store.apply(Change { writes }).await.unwrap();
        settled.settle().await;
        settled
    }

    async fn settle(&mut self) {
        self.0.report_all(NodeId::new(1)).await;
        for _ in 0..3 {
            self.1.pass().await.unwrap();
        }
    }

    async fn time(&mut self, what: &str) -> Duration {
        if what.ends_with("after reports") {
            self.0.report_all(NodeId::new(1)).await;
        }
        let started = Instant::now();
        if what.starts_with("GET") {
            let reply = self.0.get("/v1/tenants/demo/clusters/shop").await;
            assert_eq!(reply.body["conditions"][0]["reason"], "AllShardsAnswer");
        } else {
            self.1.pass().await.unwrap();
        }
        started.elapsed()
    }
}

#[tokio::test]
async fn responses_for_the_console_do_not_grow_with_the_number_of_clusters() {
    let platforms = [Settled::with_clusters(25).await, Settled::with_clusters(250).await];
    for path in [
        "/v1/status",
        "/v1/admin/nodes?replicas_max=16",
        "/v1/admin/log-groups",
        "/v1/tenants",
        "/v1/tenants/demo/clusters?page_size=20",
        "/v1/tenants/demo/clusters?search=shop",
        "/v1/tenants/demo/cluster-metrics?page_size=20",
    ] {
        let (few, many) = (platforms[0].0.get(path).await, platforms[1].0.get(path).await);
        assert!(
            many.status == 200 && many.text.len() < few.text.len() * 3 / 2,
            "{path}: {}",
            many.text
        );
    }
}

#[tokio::test]
#[ignore = "a measurement: cargo test --profile packaged -p tenure-control-server scale -- --ignored --nocapture"]
async fn cost_with_one_and_with_ten_thousand_clusters() {
    let mut platforms = [Settled::with_clusters(1).await, Settled::with_clusters(10_000).await];
    for (what, rounds) in [
        ("GET", 1001),
        ("GET after reports", 51),
        ("pass", 51),
        ("pass after reports", 51),
    ] {
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..rounds {
            for (platform, times) in platforms.iter_mut().zip(&mut times) {
                times.push(platform.time(what).await);
            }
        }
        let [one, many] = times.map(|mut times| *times.select_nth_unstable(rounds / 2).1);
        let ratio = many.as_secs_f64() / one.as_secs_f64();
        eprintln!("{what}: median {one:.2?} with 1 cluster, {many:.2?} with 10000: {ratio:.2} times");
    }
}

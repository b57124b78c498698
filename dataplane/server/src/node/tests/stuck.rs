//! A tenant whose thread doesn't answer. A compiler that ignores its deadline stands for work that no limit stops.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use tenure_scripts::{CompileError, CompileInProcess, Compiler};
use tenure_tenant::testing::{STUCK_AFTER, eval};

use super::sleep::sleepy;
use super::*;

/// Compiler that uses the processor until it is released.
#[derive(Debug, Default)]
struct Spinning {
    is_released: AtomicBool,
    was_called: watch::Sender<bool>,
}

impl Compiler for Spinning {
    fn compile(&self, code: &[u8], deadline: Instant) -> Result<Vec<u8>, CompileError> {
        loop {
            self.was_called.send_replace(true);
            if self.is_released.load(Ordering::Relaxed) {
                return CompileInProcess.compile(code, deadline);
            }
        }
    }
}

impl Spinning {
    async fn until_called(&self) {
        let mut was_called = self.was_called.subscribe();
        let waiting = was_called.wait_for(|was_called| *was_called);
        tokio::time::timeout(SOON, waiting).await.unwrap().unwrap();
    }
}

/// Starts a node with a cluster that has the key `k`, and whose thread is busy.
async fn busy(world: &World, red: &ClusterLayout, end_after: Duration) -> (DataNode, Arc<Spinning>) {
    let (log, compiler) = (world.log.clone(), Arc::<Spinning>::default());
    let options = DataNodeOptions {
        end_after,
        memory_bytes: red.spec.reserved_bytes(),
        ..DataNodeOptions::new(NODE, 1)
    };
    let node = world
        .start_from(options, log, compiler.clone(), vec![red.clone()])
        .await;
    ready(&node).await;
    let mut peer = connect(address(red)).await;
    peer.ask("SET k v", "+OK\r\n").await;
    peer.send(eval("return 1")).await;
    compiler.until_called().await;
    (node, compiler)
}

/// Advances the clock until the reports meet a condition.
async fn after_some_time(world: &World, node: &DataNode, is_so: impl Fn(&[ReplicaReport]) -> bool) {
    let waiting = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        while !is_so(&node.report()) {
            world.clock.advance(STUCK_AFTER / 100);
            ticks.tick().await;
        }
    };
    tokio::time::timeout(SOON, waiting).await.unwrap();
}

fn has_trouble(reports: &[ReplicaReport]) -> bool {
    let has_trouble = |report: &ReplicaReport| report.standing == Standing::Lapsed && report.trouble.is_some();
    reports.iter().any(has_trouble)
}

#[tokio::test]
async fn a_replica_that_is_slow_to_be_removed_keeps_no_other_tenant_from_waking_into_its_reservation() {
    let (world, blue) = (World::new(), sleepy(of_tenant("blue", 2)));
    let (node, compiler) = busy(&world, &named("red", 1), Duration::MAX).await;
    assert_eq!(apply(&node, vec![blue.clone()]).await, []);
    connect(address(&blue)).await.ask("SET k v", "+OK\r\n").await;
    assert_eq!(node.report().len(), 2, "the removed one is still there");
    assert!(node.tenants.services.room.uncovered().is_empty());
    compiler.is_released.store(true, Ordering::Relaxed);
    node.stop().await;
}

#[tokio::test]
async fn a_shard_without_a_replica_serves_while_its_node_waits_for_the_stop_of_others() {
    let (world, red, blue) = (World::new(), shared(), of_tenant("blue", 2));
    let compiler = Arc::<Spinning>::default();
    let (options, clusters) = (DataNodeOptions::new(NODE, 1), vec![red.clone(), blue.clone()]);
    let node = (world.start_from(options, world.log.clone(), compiler.clone(), clusters)).await;
    ready(&node).await;
    let mut peer = connect(address(&red)).await;
    peer.send(eval("return 1")).await;
    compiler.until_called().await;
    let meanwhile = async |node: &DataNode| {
        assert_eq!(apply(node, vec![red.clone(), blue.clone()]).await, []);
        assert!(
            TcpStream::connect(address(&red)).await.is_err(),
            "it is not hosted again"
        );
        connect(address(&blue)).await.ask("SET k v", "+OK\r\n").await;
        compiler.is_released.store(true, Ordering::Relaxed);
        std::future::pending().await
    };
    node.stop_beside(meanwhile).await;
    assert!(compiler.is_released.load(Ordering::Relaxed));
    assert!(world.ownership(&blue).await.released);
}

#[tokio::test]
async fn a_stuck_tenant_does_not_keep_the_stopped_shards_of_others_down() {
    let (world, red) = (World::new(), named("red", 1));
    let (node, compiler) = busy(&world, &red, Duration::MAX).await;
    assert_eq!(apply(&node, vec![red, of_tenant("blue", 2)]).await, []);
    tokio::time::pause();
    let stopped = tokio::time::timeout(crate::node::STOP_TIMEOUT / 2, node.stop()).await;
    compiler.is_released.store(true, Ordering::Relaxed);
    stopped.unwrap();
}

#[tokio::test]
async fn a_cluster_on_a_stuck_thread_can_be_deleted_and_its_port_be_given_to_another_tenant() {
    let (world, red) = (World::new(), named("red", 1));
    let (node, compiler) = busy(&world, &red, Duration::MAX).await;
    after_some_time(&world, &node, has_trouble).await;
    let registry = Registry::new();
    node.register_metrics(&registry).unwrap().measure().await;
    let metrics = prometheus::TextEncoder::new().encode_to_string(&registry.gather());
    assert!(metrics.unwrap().contains("tenure_workers_stuck{tenant=\"demo\"} 1"));

    assert_eq!(apply(&node, Vec::new()).await, []);
    assert_eq!(node.report().len(), 1, "it still holds its memory");
    let mut blue = named("blue", 2);
    (blue.tenant, blue.shards[0].replicas[0].address) = (TenantId::new(2), address(&red).into());
    let clusters = vec![named("red-again", 3), blue.clone()];
    let refused = apply(&node, clusters.clone()).await;
    assert!(
        matches!(&refused[..], [one] if one.reason.contains("doesn't answer")),
        "{refused:?}"
    );
    ready(&node).await;
    connect(address(&blue)).await.ask("SETNX k v", ":1\r\n").await;

    compiler.is_released.store(true, Ordering::Relaxed);
    while !apply(&node, clusters.clone()).await.is_empty() {
        tokio::task::yield_now().await;
    }
    ready(&node).await;
    connect(address(&blue)).await.ask("SETNX k v", ":0\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn the_gateway_can_end_a_connection_that_it_has_handed_to_a_stuck_thread() {
    let (world, red, compiler) = (World::new(), named("red", 1), Arc::<Spinning>::default());
    let (options, (address, gateway)) = (DataNodeOptions::new(NODE, 1), gateway::stable(&[&red]));
    let node = world
        .start_from(options, world.log.clone(), compiler.clone(), vec![red.clone()])
        .await;
    ready(&node).await;
    gateway::apply_all(&node, vec![red.clone()], &gateway).await;
    let mut peer = connect(address).await;
    peer.send(eval("return 1")).await;
    compiler.until_called().await;
    assert_eq!(apply(&node, vec![red]).await, []);
    peer.expect_end().await;
    compiler.is_released.store(true, Ordering::Relaxed);
    node.stop().await;
}

#[tokio::test]
async fn a_tenant_gets_no_further_thread_by_deleting_its_cluster_and_creating_another() {
    let (world, red, again) = (World::new(), named("red", 1), named("again", 2));
    let (node, compiler) = busy(&world, &red, Duration::MAX).await;
    assert_eq!(apply(&node, Vec::new()).await, []);
    assert_eq!(apply(&node, vec![again.clone()]).await, []);
    let workers = node.tenants.measure().await;
    assert!(
        matches!(&workers[..], [busy] if matches!(busy.workers[..], [None])),
        "{workers:?}"
    );
    compiler.is_released.store(true, Ordering::Relaxed);
    ready(&node).await;
    connect(address(&again)).await.ask("SET k v", "+OK\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn a_tenant_that_stays_stuck_is_started_again() {
    let (world, red) = (World::new(), named("red", 1));
    let (node, compiler) = busy(&world, &red, Duration::from_millis(1)).await;
    let incarnation = node.report()[0].incarnation;
    let serves = |report: &ReplicaReport| report.standing == Standing::Primary && report.incarnation != incarnation;
    after_some_time(&world, &node, |reports| reports.iter().any(serves)).await;
    connect(address(&red)).await.ask("GET k", "$1\r\nv\r\n").await;
    assert_eq!(node.tenants.restarts()[0].counts, [0, 1, 0]);
    compiler.is_released.store(true, Ordering::Relaxed);
    node.stop().await;
}

#[tokio::test]
async fn a_tenant_that_does_not_let_go_of_a_deleted_cluster_is_ended() {
    let (world, red) = (World::new(), named("red", 1));
    let (node, compiler) = busy(&world, &red, Duration::from_millis(1)).await;
    // The clock stands still, so the thread doesn't count as stuck.
    assert_eq!(apply(&node, Vec::new()).await, []);
    // A replica ends after its process.
    reported(&node, <[_]>::is_empty).await;
    assert!(node.tenants.links().is_empty());
    assert_eq!(node.tenants.restarts()[0].counts, [0, 1, 0]);
    compiler.is_released.store(true, Ordering::Relaxed);
    node.stop().await;
}

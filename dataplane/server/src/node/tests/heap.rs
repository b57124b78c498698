//! A tenant that holds far more memory than its keys count for.

use tenure_tenant::testing::eval;
use tokio::io::AsyncReadExt;

use super::*;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Returns a cluster of its own tenant, with this much memory.
fn of_tenant(name: &str, number: u32, memory_bytes: u64) -> ClusterLayout {
    let mut cluster = named(name, number);
    (cluster.tenant, cluster.tenant_name) = (TenantId::new(number.into()), name.to_owned());
    cluster.spec.memory_bytes = memory_bytes;
    cluster
}

async fn start(world: &World, clusters: Vec<ClusterLayout>, tenants_memory_bytes_max: usize) -> DataNode {
    let options = DataNodeOptions {
        tenants_memory_bytes_max,
        ..DataNodeOptions::new(NODE, 1)
    };
    world.start_with_options(options, clusters).await
}

/// Fills a shard of 8 MiB with one size of values after the other, and keeps one value in each slab of the allocator.
async fn fragment(peer: &mut Peer<TcpStream>) {
    for (size, slab_values) in [(1280, 16), (1536, 8), (1792, 16), (2560, 8), (3584, 8), (3072, 4)] {
        let count = (4 << 20) / size;
        let script = format!(
            "for i = 1, {count} do redis.call('setrange', '{size}-' .. i, {size} - 1, 'x') end
             for i = 1, {count} do if i % {slab_values} > 0 then redis.call('del', '{size}-' .. i) end end"
        );
        peer.send(eval(&script)).await;
        peer.expect("$-1\r\n").await;
    }
}

/// Waits until the memory and the reloads of each tenant meet a condition.
async fn measured(node: &DataNode, is_so: impl Fn(&[(usize, u64)]) -> bool) {
    let mut now = Vec::new();
    let waiting = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        while now.is_empty() || !is_so(&now) {
            ticks.tick().await;
            let workers = node.tenants.measure().await;
            now = Vec::from_iter(workers.iter().map(|worker| (worker.memory_bytes, worker.reloads)));
        }
    };
    assert!(tokio::time::timeout(SOON, waiting).await.is_ok(), "{now:?}");
}

#[tokio::test]
async fn a_node_that_lacks_memory_reloads_only_the_tenant_that_is_furthest_beyond_its_reservation() {
    let (red, blue) = (of_tenant("red", 1, 8 << 20), of_tenant("blue", 2, 1 << 30));
    let world = World::new();
    let node = start(&world, vec![red.clone(), blue.clone()], 64 << 20).await;
    ready(&node).await;
    let (mut wasteful, mut large) = (connect(address(&red)).await, connect(address(&blue)).await);
    fragment(&mut wasteful).await;
    measured(&node, |heaps| heaps[0].0 > 18 << 20).await;
    wasteful.ask("SET last v", "+OK\r\n").await;
    measured(&node, |heaps| heaps[0].1 == 0).await;

    for key in ["a", "b"] {
        large.ask(&format!("SETRANGE {key} 29999999 x"), ":30000000\r\n").await;
    }
    measured(&node, |heaps| (heaps[0].1, heaps[1].1) == (1, 0)).await;
    let closed = tokio::time::timeout(SOON, wasteful.0.read(&mut [0])).await;
    assert_eq!(closed.unwrap().unwrap(), 0);
    large.ask("DEL a b", ":2\r\n").await;
    let is_back = |report: &ReplicaReport| report.epoch == Epoch::new(2) && report.standing == Standing::Primary;
    reported(&node, |reports| reports.iter().any(is_back)).await;
    connect(address(&red)).await.ask("GET last", "$1\r\nv\r\n").await;
    node.stop().await;
}

//! Isolation of tenants on the same node, even if one of them misbehaves. For longer attacks with measurements see ops/docs/design/isolation.md.

use tenure_tenant::testing::eval;
use tenure_tenant::testing::plugins::FakePlugin;
use tokio::io::AsyncWriteExt;

use super::*;

/// Returns clusters of two different tenants.
fn neighbours() -> [ClusterLayout; 2] {
    let (red, blue) = (named("red", 1), named("blue", 2));
    let tenant = TenantId::new(2);
    [red, ClusterLayout { tenant, ..blue }]
}

async fn start(world: &World, clusters: &[ClusterLayout; 2], limits: impl Fn(&mut DataNodeOptions)) -> DataNode {
    let mut options = DataNodeOptions::new(NODE, 1);
    limits(&mut options);
    let node = world.start_with_options(options, clusters.to_vec()).await;
    ready(&node).await;
    node
}

#[tokio::test]
async fn a_tenant_can_write_while_another_one_runs_a_transaction() {
    let (world, clusters) = (World::new(), neighbours());
    let node = start(&world, &clusters, |_| {}).await;
    let mut red = connect(address(&clusters[0])).await;
    let mut blue = connect(address(&clusters[1])).await;
    for _ in 0..20 {
        red.request(&format!("RPUSH l{}", " x".repeat(1000))).await;
        red.skip_until("\r\n").await;
    }
    // A busy machine needs a longer transaction. If that stopped the neighbour, no length would help.
    let (mut written, mut lengths) = (0, [100, 400, 1600].into_iter());
    while let Some(length) = lengths.next().filter(|_| written < 10) {
        red.ask("MULTI", "+OK\r\n").await;
        for _ in 0..length {
            red.ask("LPOS l none", "+QUEUED\r\n").await;
        }
        red.ask("PING", "+QUEUED\r\n").await;
        red.request("EXEC").await;
        written = 0;
        while red.0.try_read(&mut [0]).is_err() {
            blue.ask("SET k v", "+OK\r\n").await;
            written += 1;
        }
        red.skip_until("+PONG\r\n").await;
    }
    assert!(written >= 10, "{written}");
    node.stop().await;
}

#[tokio::test]
async fn a_tenant_can_write_while_another_one_runs_an_endless_script() {
    let (world, clusters) = (World::new(), neighbours());
    let node = start(&world, &clusters, |_| {}).await;
    let mut red = connect(address(&clusters[0])).await;
    let mut blue = connect(address(&clusters[1])).await;
    let endless = eval("redis.call('incr', 'n') while true do end");
    red.send([request("PING"), endless].concat()).await;
    red.expect("+PONG\r\n").await;
    for _ in 0..100 {
        blue.send(eval("return redis.call('set', 'k', 'v')")).await;
        blue.expect("+OK\r\n").await;
    }
    connect(address(&clusters[0])).await.ask("SCRIPT KILL", "+OK\r\n").await;
    red.skip_until("Nothing was changed.\r\n").await;
    red.ask("EXISTS n", ":0\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn scripts_of_one_tenant_use_no_more_than_its_share_of_the_memory() {
    let (world, clusters) = (World::new(), neighbours());
    let node = start(&world, &clusters, |options| options.clients_memory_bytes_max = 16 << 20).await;
    let mut red = connect(address(&clusters[0])).await;
    let fill = "local t = {} for i = 1, 20 do t[i] = ('x'):rep(2^20) .. i end";
    red.send(eval(fill)).await;
    red.expect("-ERR the script needs more than").await;
    // Removed values wait for the end of the script.
    let mut red = connect(address(&clusters[0])).await;
    let undo = "for i = 1, 20 do redis.call('setrange', i, 2^20, 'x') redis.call('flushdb') end while true do end";
    red.send(eval(undo)).await;
    red.expect("-ERR the node has too little memory").await;
    // The same without a pause.
    let mut red = connect(address(&clusters[0])).await;
    red.send([request("MULTI"), eval(undo), request("EXEC")].concat()).await;
    red.skip_until("because of: ").await;
    red.expect("the node has too little memory").await;
    let mut blue = connect(address(&clusters[1])).await;
    blue.send(eval("return #('x'):rep(2^23)")).await;
    blue.expect(":8388608\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn scripts_that_run_at_once_share_the_memory_of_their_tenant() {
    let (world, clusters) = (World::new(), [named("red", 1), named("pink", 2)]);
    let node = start(&world, &clusters, |options| options.clients_memory_bytes_max = 16 << 20).await;
    let mut peers = Vec::new();
    for cluster in &clusters {
        let mut peer = connect(address(cluster)).await;
        let late = "for _ = 1, 1e6 do end local s = ('x'):rep(2^23) while true do end";
        peer.send(eval(late)).await;
        peers.push(peer);
    }
    let refused = peers
        .iter_mut()
        .map(|peer| Box::pin(peer.expect("-ERR the script needs more than")));
    futures::future::select_all(refused).await;
    node.stop().await;
}

#[tokio::test]
async fn exec_does_not_wait_for_more_memory_than_the_node_has() {
    let (world, clusters) = (World::new(), neighbours());
    let node = start(&world, &clusters, |options| options.clients_memory_bytes_max = 16 << 20).await;
    let mut red = connect(address(&clusters[0])).await;
    red.ask("SETRANGE large 999999 x", ":1000000\r\n").await;
    red.ask("MULTI", "+OK\r\n").await;
    // The estimate of the reply counts the whole value each time.
    for _ in 0..50 {
        red.ask("SETBIT large 0 0", "+QUEUED\r\n").await;
    }
    red.ask("EXEC", &format!("*50\r\n{}", ":0\r\n".repeat(50))).await;
    node.stop().await;
}

#[tokio::test]
async fn blocked_clients_of_one_tenant_take_no_connections_or_elements_from_another() {
    let (world, clusters) = (World::new(), neighbours());
    let node = start(&world, &clusters, |options| options.connections_max = 100).await;
    let mut blocked = Vec::new();
    for _ in 0..200 {
        let mut red = connect(address(&clusters[0])).await;
        // Connections beyond the tenant's share are closed.
        drop(red.0.write_all(&request("BLPOP jobs 0")).await);
        blocked.push(red);
    }
    let mut worker = connect(address(&clusters[1])).await;
    let mut producer = connect(address(&clusters[1])).await;
    worker.request("BLPOP jobs 0").await;
    producer.ask("LPUSH jobs x", ":1\r\n").await;
    worker.expect("*2\r\n$4\r\njobs\r\n$1\r\nx\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn slow_subscribers_of_one_tenant_take_no_memory_or_messages_from_another() {
    let (world, clusters) = (World::new(), neighbours());
    let node = start(&world, &clusters, |options| options.clients_memory_bytes_max = 16 << 20).await;
    let mut slow = Vec::new();
    for _ in 0..10 {
        let mut red = connect(address(&clusters[0])).await;
        red.subscribe("subscribe", "news").await;
        slow.push(red);
    }
    let mut red = connect(address(&clusters[0])).await;
    let mut subscriber = connect(address(&clusters[1])).await;
    let mut blue = connect(address(&clusters[1])).await;
    subscriber.subscribe("subscribe", "news").await;
    let (reds, blues) = ("r".repeat(200 << 10), "b".repeat(200 << 10));
    loop {
        red.request(&format!("PUBLISH news {reds}")).await;
        if red.skip_until("\r\n").await == ":0\r\n" {
            break;
        }
        blue.ask(&format!("PUBLISH news {blues}"), ":1\r\n").await;
        subscriber.expect(request(&format!("message news {blues}"))).await;
    }
    node.stop().await;
}

#[tokio::test]
async fn connections_without_a_login_take_none_from_other_tenants() {
    let (world, mut clusters) = (World::new(), neighbours());
    clusters[0].users = crate::Users::of_default(Some([7; 32]));
    let node = start(&world, &clusters, |options| options.connections_max = 100).await;
    let mut idle = Vec::new();
    for _ in 0..300 {
        idle.push(connect(address(&clusters[0])).await);
    }
    connect(address(&clusters[1])).await.ask("SET k v", "+OK\r\n").await;
    connect(address(&clusters[0]))
        .await
        .ask("PING", "-NOAUTH Authentication required.\r\n")
        .await;
    node.stop().await;
}

#[tokio::test]
async fn unread_replies_of_one_tenant_take_no_memory_from_another() {
    let (world, clusters) = (World::new(), neighbours());
    let node = start(&world, &clusters, |options| options.clients_memory_bytes_max = 16 << 20).await;
    let mut red = connect(address(&clusters[0])).await;
    let value = "x".repeat(1 << 20);
    red.ask(&format!("SET big {value}"), "+OK\r\n").await;
    let mut unread = Vec::new();
    for _ in 0..40 {
        let mut peer = connect(address(&clusters[0])).await;
        (0..8).for_each(|_| drop(peer.0.try_write(&request("GET big"))));
        peer.request("GET big").await;
        unread.push(peer);
    }
    let mut blue = connect(address(&clusters[1])).await;
    blue.ask(&format!("SET big {value}"), "+OK\r\n").await;
    blue.ask("GET big", &format!("${}\r\n{value}\r\n", 1 << 20)).await;
    node.stop().await;
}

#[tokio::test]
async fn a_tenant_can_write_while_the_eviction_policy_of_another_one_hangs() {
    const WRITES: usize = 400;
    let (world, mut clusters) = (World::new(), neighbours());
    let policy = FakePlugin::evictor("slow");
    clusters[0].plugins = vec![policy.layout()];
    clusters[0].spec.memory_bytes = 64 << 10;
    let (judges, release) = policy.hold();
    let node = start(&world, &clusters, |_| {}).await;
    let mut red = connect(address(&clusters[0])).await;
    let mut blue = connect(address(&clusters[1])).await;
    for number in 1..WRITES {
        red.request(&format!("SET {number} {}", "x".repeat(300))).await;
    }
    while judges.try_recv().is_err() {
        blue.ask("SET k v", "+OK\r\n").await;
    }
    for _ in 0..100 {
        blue.ask("SET k v", "+OK\r\n").await;
    }
    drop(release);
    red.ask("SET last v", &"+OK\r\n".repeat(WRITES)).await;
    node.stop().await;
}

//! Addresses that outlast their replicas: successions in a resharding, and retired replicas.

use tenure_types::ClusterMode;

use super::gateway::{apply_all, stable};
use super::*;
use crate::layout::{GatewayLayout, Resharding, ShardLayout};

/// Keys of the first, second and last quarter of the slots.
const FIRST: (&str, u16) = ("b", 3300);
const SECOND: (&str, u16) = ("c", 7365);
const LAST: (&str, u16) = ("a", 15_495);

/// SHA-1 of the script `return(1)`.
const SHA: &str = "930269f31393d0be681588b6ab08dccee7d6bb67";

/// Node and address of a replica.
type Place = (NodeId, SocketAddr);

fn places<const N: usize>(nodes: [NodeId; N]) -> [Place; N] {
    nodes.map(|node| (node, free_address()))
}

fn replica((node, address): Place) -> ReplicaLayout {
    ReplicaLayout {
        node,
        address: address.into(),
        shares_port: false,
    }
}

/// Returns shards of equal size with one replica each, from stream `first` on. The cluster begins at 50.
fn shards(first: u32, places: &[Place]) -> Vec<ShardLayout> {
    let size = 16_384 / u16::try_from(places.len()).unwrap();
    let shard = |(at, place): (u16, &Place)| ShardLayout {
        name: format!("{:04}", first + u32::from(at)),
        stream: StreamId::new(GroupId::new(1), first + u32::from(at)),
        slots: vec![SlotRange {
            first: size * at,
            last: size * (at + 1) - 1,
        }],
        primary: place.0,
        replicas: vec![replica(*place)],
        give_up: None,
        begins_with_snapshot: first != 50,
    };
    (0..).zip(places).map(shard).collect()
}

/// Two nodes with one cluster.
struct Nodes {
    world: World,
    nodes: [DataNode; 2],
    layout: ClusterLayout,
    /// URL of the cluster, which only the second node opens.
    url: (SocketAddr, GatewayLayout),
}

impl Nodes {
    async fn start(shards: Vec<ShardLayout>) -> Self {
        let (world, mut layout) = (World::new(), ClusterLayout { shards, ..cluster() });
        layout.spec.mode = Some(ClusterMode::Cluster);
        let nodes = world.start_all([NODE, OTHER], std::slice::from_ref(&layout)).await;
        join_all(nodes.iter().map(ready)).await;
        let url = stable(&[&layout]);
        Self {
            world,
            nodes,
            layout,
            url,
        }
    }

    /// Gives one node the layout, and waits until its workers have it.
    async fn apply_on(&self, at: usize) {
        let mut gateway = GatewayLayout {
            is_closed: at == 0,
            ..self.url.1.clone()
        };
        gateway.routes[0].stream = self.layout.shards[0].stream;
        gateway.routes[0].any_replica = self.layout.resharding.is_some();
        apply_all(&self.nodes[at], vec![self.layout.clone()], &gateway).await;
        // Workers take their orders in sequence.
        let is_silent = |tenant: &crate::tenants::MeasuredTenant| tenant.workers.iter().any(Option::is_none);
        while self.nodes[at].tenants.measure().await.iter().any(is_silent) {}
    }

    async fn apply(&self) {
        join_all([0, 1].map(|at| self.apply_on(at))).await;
    }

    /// Starts children, and waits until they follow their parents.
    async fn load(&mut self, children: Vec<ShardLayout>) {
        self.layout.resharding = Some(Resharding {
            children,
            spec: self.layout.spec,
            is_sealing: false,
            portion_bytes_max: [].into(),
        });
        self.apply().await;
        join_all(self.nodes.iter().map(ready)).await;
    }

    async fn until(&self, shards: &[ShardLayout], standing: Standing) {
        let has = |shard: &ShardLayout| {
            let mut reports = self.nodes.iter().flat_map(DataNode::report);
            reports.any(|report| (report.stream, report.standing) == (shard.stream, standing))
        };
        tenure_tenant::testing::until(|| shards.iter().all(has)).await;
    }

    async fn switch(&mut self) {
        self.layout.resharding.as_mut().unwrap().is_sealing = true;
        self.apply().await;
        self.until(&self.layout.shards, Standing::Sealed).await;
        self.until(&self.layout.resharded().unwrap().shards, Standing::Primary)
            .await;
    }

    /// Ends the resharding. Old replicas stay unless a child has their address.
    async fn retire(&mut self) {
        self.layout = self.layout.resharded().unwrap();
        let ClusterLayout { shards, retired, .. } = &mut self.layout;
        retired.retain(|old| shards.iter().all(|new| new.replicas != old.replicas));
        self.apply().await;
        let replicas = self.layout.all_shards().count();
        tenure_tenant::testing::until(|| self.nodes.iter().flat_map(DataNode::report).count() == replicas).await;
    }
}

fn moved(slot: u16, (_, address): Place) -> String {
    format!("-MOVED {slot} {address}\r\n")
}

async fn slots_for(library: &str, address: SocketAddr) -> String {
    let mut client = connect(address).await;
    client
        .ask(&format!("CLIENT SETINFO LIB-NAME {library}"), "+OK\r\n")
        .await;
    client.send("CLUSTER SLOTS\r\nPING\r\n").await;
    client.skip_until("+PONG").await
}

#[tokio::test]
async fn a_child_takes_over_the_connections_of_its_address_with_all_their_state() {
    let [old, new] = places([NODE, OTHER]);
    let mut nodes = Nodes::start(shards(50, &[old])).await;
    let (mut client, mut watcher, mut cache) = tokio::join!(connect(old.1), connect(old.1), connect(old.1));
    let (mut subscriber, mut staying, mut leaving) = tokio::join!(connect(old.1), connect(old.1), connect(old.1));
    client.ask("SELECT 3", "+OK\r\n").await;
    client.ask("SCAN 0", "*2\r\n$1\r\n0\r\n*0\r\n").await;
    client.ask("INCR b", ":1\r\n").await;
    client.ask("EVAL return(1) 1 b", ":1\r\n").await;
    watcher.ask("WATCH b", "+OK\r\n").await;
    client.ask("CONFIG SET notify-keyspace-events K$", "+OK\r\n").await;
    subscriber.subscribe("subscribe", "news").await;
    subscriber.request("SUBSCRIBE __keyspace@3__:b").await;
    subscriber.skip_until(":2\r\n").await;
    staying.subscribe("ssubscribe", FIRST.0).await;
    let mut deaf = connect(old.1).await;
    deaf.ask("CLIENT SETINFO LIB-NAME go-redis(,go1.25)", "+OK\r\n").await;
    for peer in [&mut leaving, &mut deaf] {
        peer.subscribe("ssubscribe", LAST.0).await;
    }
    cache.send("HELLO 3\r\nCLIENT TRACKING ON BCAST PREFIX {b}\r\n").await;
    cache.skip_until("+OK\r\n").await;

    // With lower streams than the parent, as in another log group.
    nodes.load(shards(10, &[old, new])).await;
    client.ask("INCR a", ":1\r\n").await;
    nodes.switch().await;
    nodes.retire().await;

    client.ask("INCR b", ":2\r\n").await;
    subscriber.expect(request("message __keyspace@3__:b incrby")).await;
    client.ask("INCR a", &moved(LAST.1, new)).await;
    client.ask(&format!("EVALSHA {SHA} 1 b"), ":1\r\n").await;
    client.ask("SCAN 5", "-ERR The shards have changed").await;
    client.skip_until("\r\n").await;
    client.ask("SCAN 0", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nb\r\n").await;
    client.ask("BLPOP {b}jobs 0.01", "*-1\r\n").await;
    watcher.send("MULTI\r\nINCR b\r\nEXEC\r\n").await;
    watcher.expect("+OK\r\n+QUEUED\r\n*-1\r\n").await;
    client.ask("INCR {b}cached", ":1\r\n").await;
    cache.skip_until("{b}cached").await;
    client.ask("SPUBLISH b here", ":1\r\n").await;
    staying.skip_until("here").await;
    leaving.expect("*3\r\n$12\r\nsunsubscribe\r\n$1\r\na\r\n:0\r\n").await;
    leaving.ask("GET a", &moved(LAST.1, new)).await;
    deaf.expect_end().await;
    connect(old.1).await.ask("PUBLISH news again", ":1\r\n").await;
    subscriber.skip_until("again").await;
}

#[tokio::test]
async fn a_parent_does_not_send_the_clients_of_its_successor_back_in_a_switch() {
    let all = places([NODE, OTHER, NODE, OTHER]);
    let mut nodes = Nodes::start(shards(50, &all[..2])).await;
    let (mut first, mut second) = (connect(all[0].1).await, connect(all[1].1).await);
    let mut subscriber = connect(all[1].1).await;
    subscriber.subscribe("subscribe", "news").await;
    first.ask(&format!("INCR {}", SECOND.0), ":1\r\n").await;
    nodes.load(shards(60, &all)).await;
    second.ask("INCR c", &moved(SECOND.1, all[0])).await;

    nodes.layout.resharding.as_mut().unwrap().is_sealing = true;
    nodes.apply_on(1).await;
    second.send("PING\r\nINCR c\r\n").await;
    second.expect("+PONG\r\n").await;
    // The link between the two addresses outlasts both successions.
    let publishing = async {
        loop {
            first.ask("PING", "+PONG\r\n").await;
            first.ask("PUBLISH news x", ":0\r\n").await;
            subscriber.expect(request("message news x")).await;
            if nodes
                .nodes
                .iter()
                .flat_map(DataNode::report)
                .filter(|report| report.standing == Standing::Primary)
                .count()
                == 4
            {
                break;
            }
        }
    };
    tokio::join!(publishing, nodes.apply_on(0), second.expect(":2\r\n"));
}

#[tokio::test]
async fn after_a_merge_the_spare_addresses_answer_without_keys_and_redirect_the_rest() {
    let [kept, spare] = places([NODE, OTHER]);
    let mut nodes = Nodes::start(shards(50, &[kept, spare])).await;
    let (mut client, mut subscriber) = (connect(spare.1).await, connect(kept.1).await);
    client.ask("INCR a", ":1\r\n").await;
    subscriber.subscribe("subscribe", "news").await;
    client.send("MULTI\r\nFUNCTION DUMP\r\nINCR a\r\n").await;
    client.expect("+OK\r\n+QUEUED\r\n+QUEUED\r\n").await;
    nodes.load(shards(60, &[kept])).await;
    nodes.switch().await;
    nodes.retire().await;
    client.ask("EXEC", &moved(LAST.1, kept)).await;

    let library = "#!lua\tname=lib\nredis.register_function('f',function()return(1)end)";
    for (request, reply) in [
        ("DBSIZE", ":0\r\n"),
        ("SCAN 0", "*2\r\n$1\r\n0\r\n*0\r\n"),
        ("FLUSHALL", "+OK\r\n"),
        ("WAIT 1 0", ":0\r\n"),
        (&format!("EVALSHA {SHA} 0"), &moved(0, kept)),
        ("SCRIPT KILL", "-NOTBUSY No scripts in execution right now.\r\n"),
        ("SCRIPT LOAD return(1)", &format!("$40\r\n{SHA}\r\n")),
        (&format!("SCRIPT EXISTS {SHA}"), "*1\r\n:1\r\n"),
        (&format!("EVALSHA {SHA} 0"), ":1\r\n"),
        (&format!("FUNCTION LOAD {library}"), "$3\r\nlib\r\n"),
        ("FUNCTION DELETE other", "+OK\r\n"),
        ("PUBLISH news x", ":0\r\n"),
        ("GET a", &moved(LAST.1, kept)),
        // An empty answer would be taken for that of the cluster.
        ("FUNCTION DUMP", &moved(0, kept)),
        ("FCALL f 0", &moved(0, kept)),
        ("SYNC", &moved(0, kept)),
    ] {
        client.ask(request, reply).await;
    }
    subscriber.expect(request("message news x")).await;
    client.request("CLUSTER NODES").await;
    assert_eq!(client.skip_until("16383\n\r\n").await.matches("myself").count(), 1);
    client.ask("SSUBSCRIBE a", &moved(LAST.1, kept)).await;
    client.expect_end().await;
    let port = format!(":{}\r\n", spare.1.port());
    assert!(slots_for("jedis", kept.1).await.contains(&port) && !slots_for("other", kept.1).await.contains(&port));
}

#[tokio::test]
async fn a_spare_address_gets_a_shard_again_only_at_the_switch() {
    let [kept, spare] = places([NODE, OTHER]);
    let mut nodes = Nodes::start(shards(50, &[kept])).await;
    nodes.layout.retired = shards(40, &[spare]);
    nodes.layout.retired[0].slots.clear();
    nodes.load(shards(60, &[kept, spare])).await;
    let (mut first, mut second) = (connect(kept.1).await, connect(spare.1).await);
    second.ask("INCR a", &moved(LAST.1, kept)).await;

    // A cancellation, and another attempt.
    nodes.load(shards(70, &[kept, spare])).await;
    first.ask("INCR a", ":1\r\n").await;
    nodes.switch().await;
    nodes.retire().await;
    second.ask("INCR a", ":2\r\n").await;
}

#[tokio::test]
async fn a_replica_that_has_left_its_shard_keeps_its_subscribers_and_hides_no_keys() {
    let [primary, left] = places([NODE, OTHER]);
    let mut both = shards(50, &[primary]);
    both[0].replicas.push(replica(left));
    let mut nodes = Nodes::start(both).await;
    let (before, mut writer) = (nodes.layout.clone(), connect(primary.1).await);
    let (mut client, mut subscriber) = (connect(left.1).await, connect(left.1).await);
    let mut cache = connect(left.1).await;
    cache.ask("CLIENT TRACKING ON BCAST", "+OK\r\n").await;
    client.ask("READONLY", "+OK\r\n").await;
    subscriber.subscribe("subscribe", "news").await;
    writer.ask("INCR a", ":1\r\n").await;

    (nodes.layout.shards, nodes.layout.retired) = (shards(50, &[primary]), shards(50, &[left]));
    nodes.apply().await;
    nodes.until(&nodes.layout.retired, Standing::Loading).await;
    writer.ask("PUBLISH news x", ":0\r\n").await;
    subscriber.expect(request("message news x")).await;
    cache.expect_end().await;
    writer.ask("WAIT 0 0", ":0\r\n").await;
    client.ask("GET a", &moved(LAST.1, primary)).await;
    for request in [
        "DBSIZE",
        "SCAN 0",
        "FLUSHALL",
        "FUNCTION FLUSH",
        "CLIENT TRACKING ON BCAST",
    ] {
        client.ask(request, &moved(0, primary)).await;
    }
    client.ask("SCRIPT LOAD return(1)", &format!("$40\r\n{SHA}\r\n")).await;
    client.ask("CLIENT SETINFO LIB-NAME redis-py", "+OK\r\n").await;
    client.ask("DBSIZE", "-CLUSTERDOWN").await;

    drop((client, subscriber));
    nodes.layout = before;
    nodes.apply().await;
    writer.ask("WAIT 1 0", ":1\r\n").await;
}

#[tokio::test]
async fn a_parent_that_has_passed_its_address_on_starts_again_if_the_log_loses_its_seal() {
    let all = places([NODE, OTHER]);
    let mut nodes = Nodes::start(shards(50, &all[..1])).await;
    nodes.load(shards(60, &all)).await;
    let laggard = nodes.world.log.laggard();
    nodes.switch().await;
    nodes.world.log.lose_all_but(laggard);
    nodes.until(&nodes.layout.shards, Standing::Replica).await;
}

#[tokio::test]
async fn a_connection_to_the_url_goes_on_with_the_first_child() {
    let all = places([NODE, OTHER]);
    let mut nodes = Nodes::start(shards(50, &all[..1])).await;
    nodes.load(shards(60, &all)).await;
    let mut client = connect(nodes.url.0).await;
    client.ask("INCR b", ":1\r\n").await;
    nodes.switch().await;
    nodes.retire().await;
    // Longer than the gateway waits for the last replies of a connection that it ends.
    client.ask("BLPOP {b}jobs 1.5", "*-1\r\n").await;
    client.ask("INCR b", ":2\r\n").await;
}

#[tokio::test]
async fn a_replica_that_reads_the_seal_before_the_plan_ends_its_shard_channels() {
    let [primary, late] = places([NODE, OTHER]);
    let mut both = shards(50, &[primary]);
    both[0].replicas.push(replica(late));
    let mut nodes = Nodes::start(both).await;
    let mut subscriber = connect(late.1).await;
    subscriber.subscribe("ssubscribe", LAST.0).await;
    nodes.layout.resharding = Some(Resharding {
        children: shards(60, &[primary]),
        spec: nodes.layout.spec,
        is_sealing: true,
        portion_bytes_max: [].into(),
    });
    nodes.apply_on(0).await;
    subscriber.skip_until("sunsubscribe").await;
}

#[tokio::test]
async fn a_node_that_has_missed_a_resharding_leads_its_clients_to_the_new_shard() {
    let [primary, missed] = places([NODE, OTHER]);
    let mut both = shards(50, &[primary]);
    both[0].replicas.push(replica(missed));
    let mut nodes = Nodes::start(both).await;
    connect(primary.1).await.ask("INCR b", ":1\r\n").await;
    let (old, stream) = (nodes.layout.clone(), nodes.layout.shards[0].stream);
    nodes.load(shards(60, &[primary])).await;
    nodes.switch().await;
    nodes.layout = nodes.layout.resharded().unwrap();
    nodes.layout.retired.clear();
    nodes.apply().await;
    tenure_tenant::testing::until(|| nodes.nodes.iter().flat_map(DataNode::report).count() == 1).await;
    nodes.world.log.delete(tenure_log::Delete { stream }).await.unwrap();

    // The second node starts with what it had stored, and no control plane tells it more.
    let [_serving, stale] = nodes.nodes;
    stale.stop().await;
    let stale = nodes.world.start(OTHER, Vec::new()).await;
    apply_all(&stale, vec![old], &nodes.url.1).await;
    reported(&stale, |all| {
        all.iter()
            .any(|one| one.standing == Standing::Broken && one.has_settled)
    })
    .await;
    connect(nodes.url.0).await.ask("INCR b", ":2\r\n").await;
    let mut direct = connect(missed.1).await;
    direct.send("READONLY\r\nGET b\r\n").await;
    direct
        .expect("+OK\r\n-CLUSTERDOWN The shard was replaced or deleted")
        .await;
}

#[tokio::test]
async fn a_retired_replica_gets_the_events_of_the_shard_that_it_stands_for_without_a_new_link() {
    let [primary, left] = places([NODE, OTHER]);
    let mut nodes = Nodes::start(shards(50, &[primary])).await;
    nodes.layout.retired = shards(40, &[left]);
    let slots = std::mem::take(&mut nodes.layout.retired[0].slots);
    nodes.apply().await;
    let (mut writer, mut subscriber) = (connect(primary.1).await, connect(left.1).await);
    writer.ask("CONFIG SET notify-keyspace-events KA", "+OK\r\n").await;
    subscriber.subscribe("subscribe", "__keyspace@0__:a").await;
    nodes.layout.retired[0].slots = slots;
    nodes.apply().await;
    tokio::select! {
        _ = subscriber.skip_until("set") => {}
        () = async { loop { writer.ask("SET a 1", "+OK\r\n").await } } => {}
    }
    writer.request("INFO stats").await;
    writer.skip_until("total_connections_received:").await;
    writer.expect("2\r\n").await;
}

#[tokio::test]
async fn a_port_that_a_replica_has_got_while_it_was_running_passes_to_its_successor() {
    let [shared, own, other] = places([NODE, NODE, OTHER]);
    let mut sharing = shards(50, &[shared]);
    sharing[0].replicas[0].shares_port = true;
    let mut nodes = Nodes::start(sharing).await;
    nodes.layout.shards = shards(50, &[own]);
    nodes.apply().await;
    nodes.load(shards(60, &[own, other])).await;
    nodes.switch().await;
    // The node and the successor both accept connections now.
    for count in 1..=8 {
        connect(own.1).await.ask("INCR b", &format!(":{count}\r\n")).await;
    }
    nodes.retire().await;
    connect(own.1).await.ask("INCR b", ":9\r\n").await;
}

#[tokio::test]
async fn a_child_with_a_snapshot_does_not_wait_for_a_broken_predecessor() {
    let (world, mut layout) = (World::new(), named("restored", RESTORED));
    let parents = shards(50, &[(NODE, address(&layout))]);
    // The stream of another tenant breaks the parent.
    let foreign = tenure_log::Create::new(parents[0].stream, TenantId::new(9));
    world.log.create(foreign).await.unwrap();
    layout.shards[0].begins_with_snapshot = true;
    layout.resharding = Some(Resharding {
        children: std::mem::replace(&mut layout.shards, parents),
        spec: layout.spec,
        is_sealing: true,
        portion_bytes_max: [].into(),
    });
    let node = world.start(NODE, vec![layout.clone()]).await;
    reported(&node, |all| all.iter().any(|one| one.standing == Standing::Primary)).await;
    connect(address(&layout)).await.ask("GET origin", "$1\r\nv\r\n").await;
}

//! A node whose users change while it is away.

use futures::StreamExt;
use prost::Message;
use tenure_log::{Append, Create, Draft, Fence};
use tenure_types::{Epoch, Incarnation, LeaseLength, Lsn, Owner, TenantId};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::*;
use crate::testing::FaultyLog;

const LEASE: LeaseLength = LeaseLength::from_millis(600).unwrap();

/// Notes the users of a cluster, as the control plane does.
async fn note(world: &World, cluster: &wire::Cluster, generation: u64, users: &str) {
    let (stream, incarnation, log) = (StreamId::BULLETIN, Incarnation::new(1).unwrap(), &world.log);
    log.create(Create::new(stream, TenantId::new(0))).await.unwrap();
    let status = log.describe(vec![stream]).next().await.unwrap().outcome;
    let before = status.unwrap().unwrap().description;
    let last = before.ownership.map_or(Epoch::NONE, |current| current.epoch);
    let fence = Fence::by_control_plane(stream, last, Owner::new(NodeId::new(generation), incarnation), LEASE);
    let epoch = log.fence(fence).await.unwrap().epoch;
    let clusters = vec![wire::ClusterUsers {
        tenant: cluster.tenant,
        name: cluster.name.clone(),
        seed: cluster.seed,
        users: users.to_owned(),
        ..wire::ClusterUsers::default()
    }];
    let draft = Draft {
        epoch,
        incarnation,
        written_at: world.clock.wall(),
        engine_version: ENGINE_VERSION,
        payload: wire::Bulletin { generation, clusters }.encode_to_vec().into(),
    };
    let append = Append {
        stream,
        epoch,
        incarnation,
        under_lease: false,
        prev_lsn: before.tail,
        records: vec![draft.seal(Lsn::after(before.tail).unwrap(), before.chain)],
    };
    log.append(append).await.unwrap();
}

fn with_password(cluster: &wire::Cluster) -> wire::Cluster {
    wire::Cluster {
        users: cluster.users.replace("null", &format!("{:?}", [9; 32])),
        ..cluster.clone()
    }
}

/// Returns whether a client without a password gets to read, before it is closed or refused.
async fn reads(cluster: &wire::Cluster) -> bool {
    let mut socket = loop {
        match TcpStream::connect(address(cluster)).await {
            Ok(socket) => break BufReader::new(socket),
            Err(_) => tokio::task::yield_now().await,
        }
    };
    loop {
        let mut reply = String::new();
        let _ = socket.write_all(b"DBSIZE\r\n").await;
        let _ = socket.read_line(&mut reply).await;
        if !reply.starts_with('-') || reply.starts_with("-NOAUTH") {
            return reply.starts_with(':');
        }
    }
}

/// Shows a lost network to the log, at a node without a control plane. Reading the bulletin is slower than renewing a lease.
#[tokio::test]
async fn a_node_that_was_away_serves_nobody_who_was_deleted_meanwhile() {
    let (world, mut shop) = (World::new(), cluster("shop", 1));
    shop.shards[0].stream = StreamId::new(StreamId::BULLETIN.group(), 1).to_bits();
    let log = FaultyLog::distant(world.log.clone(), LEASE.as_duration() / 3);
    let (mut options, given) = (DataNodeOptions::new(NodeId::new(1), 1), log.clone());
    options.lease = LEASE;
    let factory: LogFactory = Arc::new(move |_, _| Ok(Arc::new(given.clone()) as Arc<dyn Log>));
    let (clock, control) = (Arc::clone(&world.clock) as Arc<dyn Clock>, world.control());
    let node = DataNode::start(options, clock, factory, None, crate::testing::compiler()).unwrap();
    control.accept(desired(3, [shop.clone()])).await.unwrap();
    let test = async {
        assert!(reads(&shop).await);
        log.cut();
        world.clock.advance(2 * LEASE.as_duration());
        note(&world, &shop, 4, "[]").await;
        log.heal();
        assert!(!reads(&shop).await);
        note(&world, &shop, 5, &shop.users).await;
        while !reads(&shop).await {}

        // The client may have come after the password was set.
        let mut peer = Peer(TcpStream::connect(address(&shop)).await.unwrap());
        peer.ask("DBSIZE", ":0\r\n").await;
        note(&world, &shop, 6, &with_password(&shop).users).await;
        peer.expect_end().await;
    };
    tokio::select! {
        never = Box::pin(control.run(&node, Vec::new())) => match never {},
        () = soon(test) => {}
    }
    node.stop().await;
}

#[tokio::test]
async fn a_new_password_ends_connections_only_if_it_arrives_after_a_time_without_a_session() {
    for is_late in [false, true] {
        let (world, shop) = (World::new(), cluster("shop", 1));
        let (node, control, ups) = (world.node(1), world.control(), mpsc::channel(1).0);
        while_applying(&control, &node, async {
            control.accept(desired(3, [shop.clone()])).await.unwrap();
            control.ready(&node).await;
            let mut peer = Peer(TcpStream::connect(address(&shop)).await.unwrap());
            peer.ask("DBSIZE", ":0\r\n").await;
            let changed = desired(4, [with_password(&shop)]);
            if is_late {
                control.receive(&node, stream::iter([down(changed)]), &ups).await;
                return peer.expect_end().await;
            }
            control.accept(changed).await.unwrap();
            while reads(&shop).await {}
            peer.ask("DBSIZE", ":0\r\n").await;
        })
        .await;
        node.stop().await;
    }
}

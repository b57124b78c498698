//! A node whose users change while it is away.

use futures::StreamExt;
use prost::Message;
use tenure_log::{Append, Create, Draft, Fence};
use tenure_tenant::testing::FaultyLog;
use tenure_types::{Epoch, Incarnation, LeaseLength, Lsn, Owner, TenantId};
use tenure_wire::USERS_LEASE;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::*;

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
        records: vec![draft.close(Lsn::after(before.tail).unwrap(), before.chain)],
    };
    log.append(append).await.unwrap();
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

/// Runs a test at a node that has a cluster, and no session. Reading the bulletin is slower than renewing the lease of a shard.
async fn at_node(test: impl AsyncFnOnce(&World, &FaultyLog, &DataNode, &Control, &wire::Cluster)) {
    let (world, shop) = (World::new(), cluster("shop", 1));
    let log = FaultyLog::distant(world.log.clone(), LEASE.as_duration() / 3);
    let mut options = DataNodeOptions::new(NodeId::new(1), 1);
    options.lease = LEASE;
    let (node, control) = (world.node_with(options, log.clone()), world.control());
    want(&control, 3, [shop.clone()]).await;
    let test = async {
        assert!(reads(&shop).await);
        test(&world, &log, &node, &control, &shop).await;
    };
    tokio::select! {
        never = control.run(&node, Vec::new()) => match never {},
        () = Box::pin(soon(test)) => {}
    }
    log.heal();
    node.stop().await;
}

/// Shows a lost network to the log, at a node without a control plane.
#[tokio::test]
async fn a_node_that_was_away_serves_nobody_who_was_deleted_meanwhile() {
    at_node(async |world, log, _, _, shop| {
        let mut publisher = connect(shop).await;
        publisher.ask("PUBLISH news 1", ":0\r\n").await;
        log.cut();
        note(world, shop, 4, "[]").await;
        world.clock.advance(USERS_LEASE);
        publisher.0.write_all(b"PUBLISH news 2\r\n").await.unwrap();
        log.heal();
        assert!(!reads(shop).await);
        publisher.expect_end().await;

        note(world, shop, 5, &shop.users).await;
        world.clock.advance(USERS_LEASE);
        while !reads(shop).await {}
    })
    .await;
}

#[tokio::test]
async fn a_node_without_the_log_serves_subscribers_only_while_the_control_plane_renews_its_lease() {
    at_node(async |world, log, node, control, shop| {
        let renew = async || {
            receive(control, node, down::Message::UsersLease(world.clock.boot().as_nanos())).await;
        };
        let subscribed = "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n";
        log.cut();
        world.clock.advance(USERS_LEASE);
        renew().await;
        let mut subscriber = connect(shop).await;
        subscriber.ask("SUBSCRIBE a", subscribed).await;

        world.clock.advance(USERS_LEASE);
        subscriber.expect("-CLUSTERDOWN This node reaches neither").await;
        renew().await;
        while node.tenants.users_lease.left(world.clock.boot()).is_zero() {
            tokio::task::yield_now().await;
        }
        connect(shop).await.ask("SUBSCRIBE a", subscribed).await;
    })
    .await;
}

/// Otherwise the changes of other tenants would wait for as long as one tenant changes its users.
#[tokio::test]
async fn each_session_that_newer_users_overtake_delivers_a_state_which_the_next_one_reports() {
    let (world, shop) = (World::new(), cluster("shop", 1));
    let (node, control) = (world.node(1), world.control());
    let name = crate::layout::ClusterName {
        tenant: TenantId::new(shop.tenant),
        name: shop.name.clone(),
    };
    want(&control, 10, [shop.clone()]).await;
    for generation in [10, 20, 30] {
        let users = wire::ClusterUsers {
            seed: shop.seed,
            users: format!("[{generation}]"),
            ..wire::ClusterUsers::default()
        };
        let newer = [(name.clone(), (generation + 15, users))].into();
        control.received.accept_users(newer).unwrap();
        let (ups, mut sent) = mpsc::channel::<Up>(1);
        let control_plane = async {
            let Some(up::Message::Hello(hello)) = sent.recv().await.unwrap().message else {
                panic!("a session begins with the introduction");
            };
            assert_eq!(hello.generation, Some(0), "the node asks for the whole state");
            assert_eq!(report(&mut sent).await.generation, generation);
            let state = down::Message::Desired(desired(generation + 10, [shop.clone()]));
            assert!(matches!(receive(&control, &node, state).await, Ended::NewerUsers));
            until(&mut sent, |report| report.generation > generation).await
        };
        tokio::select! {
            () = soon(control.send_reports(&node, &ups)) => {}
            report = control_plane => panic!("it would prove that the node has the users of this state: {report:?}"),
        }
    }
    node.stop().await;
}

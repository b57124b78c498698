//! Reactions of a node to the control plane, which the test simulates through a channel.

mod bulletin;
mod plugins;

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;

use futures::stream;
use tenure_log::{Log, ManualClock, MemoryLog, MemoryOptions};
use tenure_ownership::ENGINE_VERSION;
use tenure_tenant::testing::Peer;
use tenure_tenant::testing::plugins::{FakeCompiler, host};
use tenure_types::{Clock, GroupId, StreamId};
use tenure_wire::control_v1::{Down, Report, Up, down, up};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::desired::valid_cluster;
use super::session::{Ended, run_sessions};
use super::*;
use crate::node::{DataNodeOptions, LogFactory};

/// Timeout of each step.
const SOON: Duration = Duration::from_secs(20);

/// Node with its disk, and a log that outlives it.
struct World {
    folder: tempfile::TempDir,
    log: MemoryLog,
    clock: Arc<ManualClock>,
    /// Compiler of plugins, for all tenants.
    compiler: Arc<FakeCompiler>,
}

impl World {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::new());
        Self {
            folder: tempfile::tempdir().unwrap(),
            log: MemoryLog::new(Arc::clone(&clock) as Arc<dyn Clock>, MemoryOptions::default()),
            clock,
            compiler: Arc::default(),
        }
    }

    fn node(&self, seed: u64) -> DataNode {
        self.node_with(DataNodeOptions::new(NodeId::new(1), seed), self.log.clone())
    }

    fn node_with(&self, options: DataNodeOptions, log: impl Log + Clone + 'static) -> DataNode {
        let factory: LogFactory = Arc::new(move |_, _| Ok(Arc::new(log.clone()) as Arc<dyn Log>));
        let clock = Arc::clone(&self.clock);
        let tenants = crate::InProcess(crate::Parts {
            clock: Arc::clone(&clock) as _,
            read_snapshot: None,
            confine: None,
            compiler: Some(tenure_tenant::testing::compiler()),
            plugin_host: host(self.compiler.clone()),
        });
        DataNode::start(options, clock, factory, None, Arc::new(tenants)).unwrap()
    }

    fn control(&self) -> Control {
        control(self.folder.path())
    }
}

fn control(folder: &Path) -> Control {
    let introduction = Introduction {
        node: NodeId::new(1),
        process: NonZeroU64::new(77).unwrap(),
        version: "0.1.0".to_owned(),
        zone: "a".to_owned(),
        host: Host::Ip(Ipv4Addr::LOCALHOST.into()),
        ports: vec![7501..=7516, 7520..=7520],
        memory_bytes: 1 << 30,
        metrics: Some("0.0.0.0:7431".parse().unwrap()),
    };
    Control::new(introduction, DesiredFile::open(folder).unwrap())
}

/// Returns a cluster with one shard on this node only.
fn cluster(name: &str, stream: u32) -> wire::Cluster {
    let mut cluster = wire::Cluster {
        name: name.to_owned(),
        ..valid_cluster()
    };
    let shard = &mut cluster.shards[0];
    shard.stream = StreamId::new(GroupId::new(1), stream).to_bits();
    shard.replicas.pop();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    shard.replicas[0].address = listener.local_addr().unwrap().to_string();
    cluster
}

fn address(cluster: &wire::Cluster) -> SocketAddr {
    cluster.shards[0].replicas[0].address.parse().unwrap()
}

fn desired(generation: u64, clusters: impl Into<Vec<wire::Cluster>>) -> Desired {
    Desired {
        generation,
        clusters: clusters.into(),
        gateway: None,
        is_fixed: false,
        awaited: Vec::new(),
    }
}

/// Runs a session in which the control plane sends one message.
async fn receive(control: &Control, node: &DataNode, message: down::Message) -> Ended {
    let downs = stream::iter([Ok::<_, Infallible>(Down { message: Some(message) })]);
    control.receive(node, downs, &mpsc::channel(1).0).await
}

/// Gives the node a desired state.
async fn want(control: &Control, generation: u64, clusters: impl Into<Vec<wire::Cluster>>) {
    control.accept(desired(generation, clusters)).await.unwrap();
}

async fn soon<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(SOON, what).await.unwrap()
}

async fn connect(cluster: &wire::Cluster) -> Peer<TcpStream> {
    Peer(TcpStream::connect(address(cluster)).await.unwrap())
}

async fn set(cluster: &wire::Cluster) {
    connect(cluster).await.ask("SET k v", "+OK\r\n").await;
}

/// Runs `test` while the node applies desired states.
async fn while_applying<T>(control: &Control, node: &DataNode, test: impl Future<Output = T>) -> T {
    let test = soon(test);
    tokio::select! {
        never = control.apply_all(node) => match never {},
        done = test => done,
    }
}

/// Runs `test` while the node applies desired states and sends its reports to `ups`.
async fn while_reporting(control: &Control, node: &DataNode, ups: &mpsc::Sender<Up>, test: impl Future<Output = ()>) {
    let telling = Box::pin(async {
        tokio::select! {
            () = control.send_reports(node, ups) => panic!("the receiver must stay open"),
            () = test => {}
        }
    });
    while_applying(control, node, telling).await;
}

#[tokio::test]
async fn a_node_serves_the_desired_state_and_after_a_restart_it_needs_no_control_plane() {
    let world = World::new();
    let wanted = cluster("c", 1);
    let (node, control) = (world.node(1), world.control());
    while_applying(&control, &node, async {
        let mut ready = Box::pin(control.ready(&node));
        assert!(futures::poll!(&mut ready).is_pending(), "there is no desired state yet");
        let ended = receive(&control, &node, down::Message::Desired(desired(3, [wanted.clone()]))).await;
        assert!(matches!(ended, Ended::ByControlPlane), "{ended}");
        ready.await;
        set(&wanted).await;
    })
    .await;
    node.stop().await;

    let (node, control) = (world.node(2), world.control());
    assert_eq!(control.generation(), 3);
    while_applying(&control, &node, async {
        control.ready(&node).await;
        let mut peer = connect(&wanted).await;
        peer.ask("GET k", "$1\r\nv\r\n").await;
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn changes_count_only_in_their_order_and_outlive_a_restart() {
    let (world, [stays, goes, comes]) = (
        World::new(),
        [cluster("stays", 1), cluster("goes", 2), cluster("comes", 3)],
    );
    let change = |after| DesiredChange {
        after,
        desired: Some(desired(5, [comes.clone()])),
        removed_clusters: vec![wire::ClusterName {
            tenant: goes.tenant,
            name: goes.name.clone(),
        }],
        removed_routes: Vec::new(),
    };
    let control = world.control();
    assert_eq!(control.accept_change(change(0)).await.unwrap(), Acceptance::OutOfStep);
    want(&control, 3, [stays.clone(), goes.clone()]).await;
    for (after, outcome) in [
        (2, Acceptance::OutOfStep),
        (3, Acceptance::Newer),
        (3, Acceptance::OutOfStep),
    ] {
        assert_eq!(control.accept_change(change(after)).await.unwrap(), outcome);
    }
    drop(control);
    let whole = Desired {
        gateway: Some(wire::Gateway::default()),
        ..desired(5, [stays, comes])
    };
    assert_eq!(world.control().accept(whole).await.unwrap(), Acceptance::Same);
}

#[tokio::test]
async fn older_generations_and_different_states_with_the_same_generation_are_refused() {
    let world = World::new();
    let control = world.control();
    let newest = desired(5, [cluster("c", 1)]);
    assert_eq!(control.accept(desired(0, [])).await.unwrap(), Acceptance::Refused);
    assert_eq!(control.accept(newest.clone()).await.unwrap(), Acceptance::Newer);
    for (update, acceptance) in [
        (desired(4, []), Acceptance::Refused),
        (newest.clone(), Acceptance::Same),
        (desired(5, []), Acceptance::Refused),
        (desired(5, [cluster("c", 2)]), Acceptance::Refused),
        (desired(1, []), Acceptance::Refused),
        (desired(0, []), Acceptance::Refused),
    ] {
        assert_eq!(control.accept(update.clone()).await.unwrap(), acceptance, "{update:?}");
        assert_eq!(control.received.wanted.borrow().as_deref(), Some(&newest));
        assert_eq!(
            world.control().received.wanted.borrow().as_deref(),
            Some(&newest),
            "on the disk"
        );
    }
    assert_eq!(control.accept(desired(6, [])).await.unwrap(), Acceptance::Newer);
    assert_eq!(world.control().generation(), 6);
}

#[tokio::test]
async fn the_same_state_may_be_written_in_another_way_after_an_upgrade_of_the_control_plane() {
    let world = World::new();
    let control = world.control();
    let cluster = cluster("c", 1);
    let with_spec = |spec: &str| {
        let cluster = wire::Cluster {
            spec: spec.to_owned(),
            ..cluster.clone()
        };
        desired(5, [cluster])
    };
    let before = with_spec("{}");
    let after = with_spec(r#"{"connections_max":10000,"a_later_setting":1}"#);
    assert_eq!(control.accept(before).await.unwrap(), Acceptance::Newer);
    assert_eq!(control.accept(after.clone()).await.unwrap(), Acceptance::Newer);
    let other = with_spec(r#"{"connections_max":5}"#);
    assert_eq!(control.accept(other).await.unwrap(), Acceptance::Refused);
    assert_eq!(world.control().received.wanted.borrow().as_deref(), Some(&after));
}

#[tokio::test]
async fn after_its_upgrade_a_node_accepts_the_fields_that_the_older_version_dropped() {
    let world = World::new();
    let dropped = desired_file::encode("0.0.9", &desired(5, []));
    std::fs::write(world.folder.path().join("desired"), dropped).unwrap();
    let control = world.control();
    assert_eq!(control.accept(desired(4, [])).await.unwrap(), Acceptance::Refused);
    let whole = desired(5, [cluster("c", 1)]);
    assert_eq!(control.accept(whole.clone()).await.unwrap(), Acceptance::Newer);
    for control in [control, world.control()] {
        assert_eq!(
            control.accept(desired(5, [])).await.unwrap(),
            Acceptance::Refused,
            "only once"
        );
        assert_eq!(control.accept(whole.clone()).await.unwrap(), Acceptance::Same);
    }
}

#[tokio::test]
async fn reports_show_that_the_control_plane_sends_an_outdated_state() {
    let world = World::new();
    let (node, control) = (world.node(1), world.control());
    let (ups, mut sent) = mpsc::channel(1);
    let newest = desired(5, []);
    let test = async {
        assert!(sent.recv().await.is_some(), "the introduction");
        assert_eq!(report(&mut sent).await, first_report());
        // Neither side has a state, so nothing is outdated.
        want(&control, 0, []).await;
        assert_eq!(*control.received.refused.borrow(), None);
        control.accept(newest.clone()).await.unwrap();
        until(&mut sent, |report| report.generation == 5).await;
        let forked = desired(5, [cluster("c", 1)]);
        for (outdated, said) in [
            (desired(4, []), "generation 4, but this node has 5"),
            (forked, "a different generation 5"),
            (desired(0, []), "generation 0, but this node has 5"),
        ] {
            control.accept(outdated).await.unwrap();
            let latest = until(&mut sent, |report| !report.refusals.is_empty()).await;
            let [refusal] = &latest.refusals[..] else {
                panic!("{latest:?}");
            };
            assert_eq!((latest.generation, refusal.stream, &*refusal.cluster), (5, 0, ""));
            let reason = &refusal.reason;
            assert!(
                reason.contains(said) && reason.contains("seems to be an older copy"),
                "{reason}"
            );
            assert_eq!(
                report(&mut sent).await.refusals,
                latest.refusals,
                "each report shows it until the control plane sends the current state"
            );
            control.accept(newest.clone()).await.unwrap();
            until(&mut sent, |report| report.refusals.is_empty()).await;
        }
        want(&control, 4, []).await;
        until(&mut sent, |report| !report.refusals.is_empty()).await;
        want(&control, 6, []).await;
        until(&mut sent, |report| report.generation == 6 && report.refusals.is_empty()).await;
    };
    while_reporting(&control, &node, &ups, test).await;
    node.stop().await;
}

#[tokio::test]
async fn a_shard_without_initial_data_is_reported_with_the_reason() {
    let world = World::new();
    let (node, control) = (world.node(1), world.control());
    let (ups, mut sent) = mpsc::channel(1);
    let mut waits = cluster("c", 1);
    waits.shards[0].begins_with_snapshot = true;
    let test = async {
        assert!(sent.recv().await.is_some(), "the introduction");
        want(&control, 1, [waits.clone()]).await;
        let latest = until(&mut sent, |report| !report.refusals.is_empty()).await;
        let refusal = &latest.refusals[0];
        assert_eq!(
            (refusal.stream, &*refusal.cluster, refusal.tenant),
            (waits.shards[0].stream, "c", 1)
        );
        assert!(refusal.reason.contains("no snapshot store"), "{}", refusal.reason);
        assert_eq!(latest.replicas[0].standing(), wire::Standing::Broken);
    };
    while_reporting(&control, &node, &ups, test).await;
    node.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_pause_between_sessions_grows_while_they_end_early() {
    use tokio::time::{Instant, sleep};
    let seconds = Duration::from_secs_f64;
    // Duration of each session and the pause after it, in seconds.
    let lasts = [
        (0.0, 0.1),
        (1.0, 0.2),
        (0.0, 0.4),
        (9.0, 0.8),
        (0.0, 1.6),
        (0.0, 2.0),
        (0.0, 2.0),
        (10.0, 0.1),
        (0.0, 0.2),
        (60.0, 0.1),
        (0.0, 0.2),
    ];
    let begun = std::cell::RefCell::new(Vec::new());
    let hold = |(): ()| async {
        let number = begun.borrow().len();
        begun.borrow_mut().push(Instant::now());
        let Some((lasts, _)) = lasts.get(number) else {
            return std::future::pending().await;
        };
        sleep(seconds(*lasts)).await;
        let reason = String::new();
        match number % 3 {
            0 => Ended::ByControlPlane,
            1 => Ended::Broken { reason },
            _ => Ended::Unreachable { reason },
        }
    };
    let never = tokio::time::timeout(seconds(1000.0), run_sessions(vec![()], hold)).await;
    assert!(never.is_err());
    let begun = begun.into_inner();
    assert_eq!(begun.len(), lasts.len() + 1);
    for (number, (lasts, pause)) in lasts.into_iter().enumerate() {
        let paused = (begun[number + 1] - begun[number]).as_secs_f64() - lasts;
        // Tokio's timers have a resolution of one millisecond.
        assert!(
            (pause..pause + 0.003).contains(&(paused + 1e-6)),
            "{number}: {paused}, not {pause}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn another_control_plane_is_tried_at_once_however_many_sessions_have_failed() {
    use tokio::time::{Instant, sleep};
    let (start, begun) = (Instant::now(), std::cell::RefCell::new(Vec::new()));
    // All refuse for a minute. Then the first one holds a session for five seconds.
    let hold = |control_plane: u8| {
        let begun = &begun;
        async move {
            if start.elapsed() > Duration::from_secs(60) && control_plane == 0 && begun.borrow().is_empty() {
                sleep(Duration::from_secs(5)).await;
                begun.borrow_mut().push(Instant::now());
            } else if !begun.borrow().is_empty() {
                begun.borrow_mut().push(Instant::now());
            }
            Ended::ByControlPlane
        }
    };
    let never = tokio::time::timeout(Duration::from_secs(100), run_sessions(vec![0, 1, 2], hold)).await;
    assert!(never.is_err());
    let begun = begun.into_inner();
    let tenths = [1, 2, 3].map(|attempt| (begun[attempt] - begun[0]).as_millis() / 100);
    assert_eq!(tenths, [1, 2, 20]);
}

#[tokio::test]
async fn private_keys_are_never_part_of_debug_output() {
    let world = World::new();
    let control = world.control();
    let mut secret = cluster("c", 1);
    secret.tls = Some(wire::ServerCertificate {
        certificate_pem: "certificate".to_owned(),
        key_pem: "the key".to_owned(),
    });
    want(&control, 4, [secret]).await;
    let shown = format!("{control:?}");
    assert!(!shown.contains("the key") && shown.contains("generation: 4"), "{shown}");
}

#[tokio::test]
async fn a_state_that_cannot_be_stored_is_not_applied() {
    let world = World::new();
    let control = world.control();
    let node = world.node(1);
    let wanted = cluster("c", 1);
    // A folder cannot be replaced by a file.
    let in_the_way = world.folder.path().join("desired.new");
    std::fs::create_dir(&in_the_way).unwrap();
    while_applying(&control, &node, async {
        let ended = receive(&control, &node, down::Message::Desired(desired(1, [wanted.clone()]))).await;
        assert!(matches!(ended, Ended::NotStored(_)), "{ended}");
        assert_eq!((control.generation(), control.applied.borrow().generation), (0, 0));
        assert!(TcpStream::connect(address(&wanted)).await.is_err());
        // The control plane sends it again in the next session.
        std::fs::remove_dir(&in_the_way).unwrap();
        receive(&control, &node, down::Message::Desired(desired(1, [wanted.clone()]))).await;
        control.ready(&node).await;
        set(&wanted).await;
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn a_state_is_on_disk_before_it_is_applied() {
    let world = World::new();
    let control = world.control();
    let mut wanted = control.received.wanted.subscribe();
    let received = Arc::clone(&control.received);
    let folder = world.folder.path().to_owned();
    let looks = tokio::spawn(async move {
        for _ in 0..20 {
            wanted.changed().await.unwrap();
            let wanted = wanted.borrow_and_update().as_ref().unwrap().generation;
            let on_disk = DesiredFile::open(&folder).unwrap().generation();
            assert!(on_disk >= wanted, "{on_disk} is on the disk, {wanted} is wanted");
            // Wait until the next state was stored.
            drop(received.stored.lock().unwrap());
        }
    });
    let mut generation = 0;
    while !looks.is_finished() {
        generation += 1;
        want(&control, generation, []).await;
    }
    looks.await.unwrap();
}

#[tokio::test]
async fn a_state_that_is_being_stored_when_the_session_ends_is_not_lost() {
    let world = World::new();
    let control = world.control();
    {
        let taking = control.accept(desired(1, []));
        tokio::pin!(taking);
        assert!(futures::poll!(&mut taking).is_pending());
    }
    let mut wanted = control.received.wanted.subscribe();
    soon(wanted.wait_for(Option::is_some)).await.unwrap();
    assert_eq!(control.accept(desired(1, [])).await.unwrap(), Acceptance::Same);
}

#[tokio::test]
async fn a_node_introduces_itself_and_reports_changes_and_regular_signs_of_life() {
    let world = World::new();
    let (node, control) = (world.node(1), world.control());
    let (good, mut bad) = (cluster("good", 1), cluster("bad", 2));
    bad.shards.clear();
    let (ups, mut sent) = mpsc::channel(1);
    let test = async {
        let hello = sent.recv().await;
        let expected = wire::Hello {
            node: 1,
            process: 77,
            version: "0.1.0".to_owned(),
            zone: "a".to_owned(),
            host: "127.0.0.1".to_owned(),
            ports: [(7501, 7516), (7520, 7520)]
                .map(|(first, last)| wire::PortRange { first, last })
                .into(),
            memory_bytes: 1 << 30,
            engine_version: ENGINE_VERSION.get().into(),
            metrics: "0.0.0.0:7431".to_owned(),
            generation: Some(0),
        };
        let message = Some(up::Message::Hello(expected));
        assert_eq!(hello, Some(Up { message }));
        assert_eq!(report(&mut sent).await, first_report());
        want(&control, 9, [good.clone(), bad]).await;
        let is_primary = |report: &Report| {
            let standing = i32::from(wire::Standing::Primary);
            report.replicas.iter().any(|replica| replica.standing == standing)
        };
        let latest = until(&mut sent, is_primary).await;
        assert_eq!(latest.generation, 9);
        let [refusal] = &latest.refusals[..] else {
            panic!("{latest:?}");
        };
        assert_eq!(
            (refusal.stream, &*refusal.cluster, &*refusal.reason),
            (0, "bad", "the cluster has no shards")
        );
        let [replica] = &latest.replicas[..] else {
            panic!("{latest:?}");
        };
        assert_eq!(
            (replica.stream, replica.epoch, replica.lsn),
            (good.shards[0].stream, 1, 0)
        );
        assert_ne!(replica.incarnation, 0);
        set(&good).await;
        let latest = until(&mut sent, |report| report.replicas[0].keys == 1).await;
        assert_eq!(latest.replicas[0].lsn, 1);
        assert!(latest.replicas[0].memory_bytes > 0);
        // There are also reports without changes.
        for _ in 0..2 {
            report(&mut sent).await;
        }
        want(&control, 10, []).await;
        until(&mut sent, |report| {
            report.generation == 10 && report.replicas.is_empty()
        })
        .await;
    };
    while_reporting(&control, &node, &ups, test).await;
    drop(sent);
    soon(control.send_reports(&node, &ups)).await;
    node.stop().await;
}

async fn report(sent: &mut mpsc::Receiver<Up>) -> Report {
    match sent.recv().await.unwrap().message {
        Some(up::Message::Report(report)) => Report { sent_at: 0, ..report },
        other => panic!("{other:?}"),
    }
}

async fn until(sent: &mut mpsc::Receiver<Up>, is_so: impl Fn(&Report) -> bool) -> Report {
    loop {
        let report = report(sent).await;
        if is_so(&report) {
            return report;
        }
    }
}

#[tokio::test]
async fn an_invalid_cluster_keeps_its_configuration_and_a_port_in_use_is_retried() {
    let world = World::new();
    let (node, control) = (world.node(1), world.control());
    let (served, blocked) = (cluster("served", 1), cluster("blocked", 2));
    let taken = TcpListener::bind(address(&blocked)).unwrap();
    while_applying(&control, &node, async {
        want(&control, 1, [served.clone()]).await;
        control.ready(&node).await;
        let mut peer = connect(&served).await;
        peer.ask("SET k v", "+OK\r\n").await;
        let mut unusable = served.clone();
        unusable.spec.clear();
        want(&control, 2, [unusable, blocked.clone()]).await;
        let mut applied = control.applied.subscribe();
        let refused = |applied: &Applied| applied.generation == 2 && applied.refused.len() == 2;
        applied.wait_for(refused).await.unwrap();
        control.ready(&node).await;
        peer.ask("GET k", "$1\r\nv\r\n").await;
        drop(taken);
        applied.wait_for(|applied| applied.refused.len() == 1).await.unwrap();
        control.ready(&node).await;
        set(&blocked).await;
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn unreachable_control_planes_are_retried_in_turn() {
    let world = World::new();
    let (node, control) = (world.node(1), world.control());
    // These accept connections and close them.
    let mut listeners = Vec::new();
    let mut channels = Vec::new();
    for _ in 0..2 {
        let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        channels.push(
            Channel::from_shared(format!("http://{address}"))
                .unwrap()
                .connect_lazy(),
        );
        listeners.push(listener);
    }
    let called = async {
        for listener in listeners.iter().chain(&listeners) {
            drop(listener.accept().await.unwrap());
        }
    };
    soon(async {
        tokio::select! {
            never = control.run(&node, channels) => match never {},
            () = called => {}
        }
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn reported_engine_versions_are_valid_until_the_session_ends() {
    let world = World::new();
    let (node, control) = (world.node(1), world.control());
    let [old, new] = [1, 2].map(EngineVersion::new);
    let upgraded = wire::NodeEngine {
        node: 2,
        engine_version: 2,
        is_silent: true,
    };
    let engines = wire::Engines {
        nodes: vec![upgraded],
        none_is_ready: false,
    };
    receive(&control, &node, down::Message::Engines(engines)).await;
    let platform = node.tenants.platform();
    let known = || [2, 3].map(|other| platform.borrow().version_of(NodeId::new(other), old));
    assert_eq!(known(), [Some(new), None], "node 3 is lost");
    let are_silent = || [2, 3].map(|other| platform.borrow().is_silent(NodeId::new(other)));
    assert_eq!(are_silent(), [true, true]);
    // The next session fails.
    let nobody = Channel::from_static("http://127.0.0.1:1").connect_lazy();
    let forgotten = async {
        while known() != [Some(old), Some(old)] {
            tokio::task::yield_now().await;
        }
    };
    soon(async {
        tokio::select! {
            never = control.run(&node, vec![nobody]) => match never {},
            () = forgotten => {}
        }
    })
    .await;
    node.stop().await;
}

/// Returns the report of a node without a desired state.
fn first_report() -> Report {
    Report {
        applied_generation: Some(0),
        ..Report::default()
    }
}

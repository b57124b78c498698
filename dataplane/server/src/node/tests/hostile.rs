//! A tenant's process that was taken over. The test holds its sockets, beside a neighbour that runs as usual.

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::process::ExitStatus;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use tenure_channel::{Sender, Trust};
use tenure_log::{Append, Create, Draft, Fence, Nomination, Release, Renew};
use tenure_tenant::ClusterKey;
use tenure_tenant::messages::{
    Amounts, Handshake, LogCall, MeasuredWorker, Notice, Order, PluginId, Protobuf, Renewal, Reply, Tick, reply,
};
use tenure_tenant::testing::plugins::FakePlugin;
use tenure_types::{Incarnation, LeaseLength, Lsn, Owner};
use tenure_wire::control_v1::UserChange;
use tokio::io::AsyncWriteExt;
use tokio::sync::{mpsc, oneshot};

use super::*;
use crate::tenants::MeasuredTenant;
use crate::{Child, PrivateKey, Program, Usage};

const LEASE: LeaseLength = LeaseLength::from_millis(300).unwrap();

/// Launcher that gives the first socket to the test.
struct Impostor(Mutex<Option<oneshot::Sender<UnixStream>>>, InProcess, Arc<Nobody>);

/// Process that survives so many attempts to end it.
#[derive(Default)]
struct Nobody(AtomicU64);

/// Compiler that holds so many bytes.
struct Full(u64);

impl Child for Full {
    fn usage(&self) -> Usage {
        let (memory_bytes, threads) = (self.0, 1);
        Usage { memory_bytes, threads }
    }

    fn end(&self) -> io::Result<Option<ExitStatus>> {
        Ok(Some(ExitStatus::default()))
    }
}

impl Launcher for Impostor {
    fn launch(&self, program: Program, tenant: TenantId, socket: UnixStream) -> io::Result<Arc<dyn Child>> {
        if let Program::Compiler { memory_bytes } = program {
            (&socket).write_all(b"unread")?;
            return Ok(Arc::new(Full(memory_bytes)));
        }
        match self.0.lock().unwrap().take() {
            Some(test) => Ok(test.send(socket).map(|()| Arc::clone(&self.2)).unwrap()),
            None => self.1.launch(program, tenant, socket),
        }
    }
}

impl Child for Nobody {
    fn can_be_killed(&self) -> bool {
        true
    }

    fn end(&self) -> io::Result<Option<ExitStatus>> {
        let lives = (self.0).try_update(Ordering::SeqCst, Ordering::SeqCst, |lives| lives.checked_sub(1));
        Ok(lives.is_err().then(ExitStatus::default))
    }
}

/// Node with the hostile tenant red, and its neighbour blue, which has the key `k` and a plugin.
struct Attack {
    world: World,
    log: FaultyLog,
    node: DataNode,
    red: ClusterLayout,
    blue: ClusterLayout,
    process: Arc<Nobody>,
    notices: Sender<Notice>,
    calls: Sender<LogCall>,
    /// Keeps the channel of `calls` open.
    answers: tokio::task::AbortHandle,
    /// Sockets for the calls of further workers.
    more_logs: Vec<tenure_channel::Passed<UnixStream>>,
    orders: mpsc::UnboundedReceiver<Order>,
    kept: Vec<Order>,
}

impl Attack {
    async fn begin() -> Self {
        Self::with_workers(1).await
    }

    async fn with_workers(workers: usize) -> Self {
        let (world, mut red, mut blue) = (World::new(), of_tenant("red", 1), of_tenant("blue", 2));
        red.tls = Some(certificate().0);
        blue.plugins = vec![FakePlugin::new("t", "1.0.0").layout()];
        let ((test, socket), process) = (oneshot::channel(), Arc::<Nobody>::default());
        let launcher = Arc::new(Impostor(
            Mutex::new(Some(test)),
            world.threads(compiler()),
            Arc::clone(&process),
        ));
        let mut options = DataNodeOptions::new(NODE, 1);
        (options.lease, options.memory.allowance_bytes) = (LEASE, 1 << 30);
        options.workers = workers.try_into().unwrap();
        let log = FaultyLog::new(world.log.clone());
        let node = (world.launch(options, log.clone(), launcher, vec![red.clone(), blue.clone()])).await;
        let (notices, mut receiver) = tenure_channel::open(socket.await.unwrap(), Trust::Full);
        let Ok(Order::Start(mut start)) = receiver.next().await else {
            panic!("a process gets its start first");
        };
        let (calls, mut answers) = tenure_channel::open::<_, ()>(start.logs.remove(0).take().unwrap(), Trust::Full);
        let answers = tokio::spawn(async move { answers.next().await }).abort_handle();
        let (sender, orders) = mpsc::unbounded_channel();
        tokio::spawn(async move { while receiver.next().await.is_ok_and(|order| sender.send(order).is_ok()) {} });
        reported(&node, |all| all.iter().any(|one| one.standing == Standing::Primary)).await;
        connect(address(&blue)).await.ask("SET k v", "+OK\r\n").await;
        Self {
            world,
            log,
            node,
            red,
            blue,
            process,
            notices,
            calls,
            answers,
            more_logs: std::mem::take(&mut start.logs),
            orders,
            kept: Vec::new(),
        }
    }

    async fn ask<T>(&self, notice: impl FnOnce(Reply<T>) -> Notice) -> Option<T> {
        let (reply, answer) = reply();
        self.notices.send(notice(reply));
        tokio::time::timeout(SOON, answer).await.unwrap()
    }

    async fn call<T>(&self, call: impl FnOnce(Reply<T>) -> LogCall) -> Option<T> {
        let (reply, answer) = reply();
        self.calls.send(call(reply));
        tokio::time::timeout(SOON, answer).await.unwrap()
    }

    /// Returns the next append of the owner of a stream.
    async fn append(&self, stream: StreamId, payload: Vec<u8>) -> Append {
        let before = self.world.log.describe(vec![stream]).next().await.unwrap();
        let before = before.outcome.unwrap().unwrap().description;
        let Ownership { epoch, owner, .. } = before.ownership.unwrap();
        let draft = Draft {
            epoch,
            incarnation: owner.incarnation,
            written_at: WallTime::from_unix_millis(1),
            engine_version: ENGINE_VERSION,
            payload: payload.into(),
        };
        Append {
            stream,
            epoch,
            incarnation: owner.incarnation,
            under_lease: true,
            prev_lsn: before.tail,
            records: vec![draft.close(
                before.tail.map_or(Lsn::FIRST, |tail| tail.next().unwrap()),
                before.chain,
            )],
        }
    }

    /// Creates red's stream, and so waits until the node has taken all calls so far.
    async fn create(&self) {
        let create = Create::new(self.red.shards[0].stream, self.red.tenant);
        self.call(|reply| LogCall::Create(create, reply))
            .await
            .unwrap()
            .unwrap();
    }

    /// Has the node measure its tenants. Red answers with this.
    async fn measure(&mut self, answer: Vec<MeasuredWorker>) -> Vec<MeasuredTenant> {
        // The node doesn't ask a tenant that has been silent.
        loop {
            self.notices.send(Notice::Renew(Vec::new()));
            self.settle().await;
            let (mut measuring, mut was_asked) = (pin!(self.node.tenants.measure()), false);
            loop {
                tokio::select! {
                    measured = &mut measuring => if was_asked { return measured } else { break },
                    Some(order) = self.orders.recv() => if let Order::Measure(reply) = order {
                        was_asked = true;
                        reply.send(answer.clone());
                    } else {
                        // Dropping the order to host it would end the replica.
                        self.kept.push(order);
                    },
                }
            }
        }
    }

    /// Waits until the node has taken all notices so far.
    async fn settle(&self) {
        self.ask(|reply| Notice::TakeRoom(self.red.shards[0].stream, reply))
            .await
            .unwrap();
    }
}

fn fence(stream: StreamId, expect_epoch: Epoch, node: NodeId, expect_tail: Option<Lsn>) -> Fence {
    Fence {
        stream,
        expect_epoch,
        owner: Owner::new(node, Incarnation::new(9).unwrap()),
        lease: LEASE,
        nomination: Nomination::BySelf { expect_tail },
    }
}

#[tokio::test]
async fn a_tenant_can_neither_read_nor_change_the_stream_of_a_neighbour() {
    let attack = Attack::begin().await;
    let (stream, owned) = (attack.blue.shards[0].stream, attack.world.ownership(&attack.blue).await);
    let (epoch, incarnation, under_lease) = (owned.epoch, owned.owner.incarnation, true);
    let append = attack.append(stream, "forged".into()).await;
    let tail = append.prev_lsn;
    let (release, renew) = (
        Release {
            stream,
            epoch,
            incarnation,
        },
        Renew {
            stream,
            epoch,
            incarnation,
            under_lease,
        },
    );
    assert!(attack.call(|reply| LogCall::Append(append, reply)).await.is_none());
    assert!(attack.call(|reply| LogCall::Release(release, reply)).await.is_none());
    assert!(attack.call(|reply| LogCall::Renew(renew, reply)).await.is_none());
    assert!(attack.call(|reply| LogCall::Describe(stream, reply)).await.is_none());
    let takeover = fence(stream, epoch, NODE, tail);
    assert!(attack.call(|reply| LogCall::Fence(takeover, reply)).await.is_none());
    assert!(
        attack
            .ask(|reply| Notice::Tail(stream, Lsn::FIRST, reply))
            .await
            .is_none()
    );
    assert!(attack.ask(|reply| Notice::ReadSnapshot(stream, reply)).await.is_none());
    assert!(attack.ask(|reply| Notice::TakeRoom(stream, reply)).await.is_none());
    assert_eq!(
        attack.ask(|reply| Notice::ReadModule(PluginId(0), reply)).await,
        Some(None)
    );
    let change = Protobuf(UserChange {
        stream: stream.to_bits(),
        ..UserChange::default()
    });
    assert!(attack.ask(|reply| Notice::ChangeUsers(change, reply)).await.is_none());
    assert_eq!(attack.world.ownership(&attack.blue).await, owned);
    connect(address(&attack.blue)).await.ask("INCR n", ":1\r\n").await;
}

#[tokio::test]
async fn a_change_of_users_keeps_its_permit_after_its_client_has_left() {
    let (attack, silent) = (
        Attack::begin().await,
        std::net::TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    let control = tonic::transport::Endpoint::try_from(format!("http://{}", silent.local_addr().unwrap()));
    (attack.node.tenants.services.user_changes).connect(Some(control.unwrap().connect_lazy()));
    let change = |reply| {
        let change = UserChange {
            stream: attack.red.shards[0].stream.to_bits(),
            ..UserChange::default()
        };
        Notice::ChangeUsers(Protobuf(change), reply)
    };
    for _ in 0..4 {
        assert!(futures::poll!(pin!(attack.ask(change))).is_pending());
        attack.ask(|reply| Notice::ReadModule(PluginId(0), reply)).await;
    }
    assert!(attack.ask(change).await.is_none());
}

#[tokio::test]
async fn a_tenant_calls_the_log_only_in_its_own_name_and_that_of_its_node() {
    let attack = Attack::begin().await;
    let stream = attack.red.shards[0].stream;
    for (tenant, is_allowed) in [(attack.blue.tenant, false), (attack.red.tenant, true)] {
        let created = attack.call(|reply| LogCall::Create(Create::new(stream, tenant), reply));
        assert_eq!(created.await.is_some(), is_allowed);
    }
    let own = fence(stream, Epoch::NONE, NODE, None);
    let after_loss = Fence {
        nomination: Nomination::AfterLoss,
        ..own
    };
    for (fence, is_allowed) in [
        (fence(stream, Epoch::NONE, OTHER, None), false),
        (after_loss, false),
        (own, true),
    ] {
        let fenced = attack.call(|reply| LogCall::Fence(fence, reply));
        assert_eq!(fenced.await.is_some(), is_allowed, "{fence:?}");
    }
    assert!(
        attack
            .ask(|reply| Notice::Tail(stream, Lsn::FIRST, reply))
            .await
            .is_some()
    );
    assert!(attack.ask(|reply| Notice::ReadSnapshot(stream, reply)).await.is_some());
}

#[tokio::test]
async fn a_tenant_reports_and_is_billed_only_for_itself() {
    let attack = Attack::begin().await;
    let (own, other) = (attack.red.shards[0].stream, attack.blue.shards[0].stream);
    let broken = |stream| ReplicaReport {
        standing: Standing::Broken,
        memory_bytes: 1 << 60,
        trouble: Some(Refused::new(
            ClusterName::of(&attack.blue),
            Some(other),
            &io::Error::other("x".repeat(9000)),
        )),
        ..ReplicaReport::dormant(stream, Incarnation::new(9).unwrap(), 0)
    };
    let huge = Amounts {
        log_bytes: u64::MAX,
        ..Amounts::default()
    };
    for notice in [
        Notice::Reports {
            reports: vec![broken(own), broken(other)],
            gone: vec![other],
        },
        Notice::Dormant(broken(other)),
        Notice::Stuck([other].into()),
        Notice::Usage(vec![(other, huge)]),
        Notice::Watch(BTreeMap::from([(own, true), (other, true)])),
        Notice::PollWithin(own, Duration::MAX),
    ] {
        attack.notices.send(notice);
    }
    attack.settle().await;
    let [red, blue] = &attack.node.report()[..] else {
        panic!("each replica has a report");
    };
    assert!(red.memory_bytes < 1 << 40);
    assert_eq!((blue.standing, &blue.trouble), (Standing::Primary, &None));
    let trouble = red.trouble.as_ref().unwrap();
    assert_eq!((&*trouble.cluster.name, trouble.stream), ("red", Some(own)));
    assert!(trouble.reason.len() <= 1000);
    let usage = attack.node.tenants.collect_usage();
    assert!(usage.iter().all(|(_, amounts)| amounts.log_bytes < u64::MAX));
}

#[tokio::test]
async fn the_node_releases_only_the_own_epochs_of_a_process_only_after_their_wait_out_and_only_when_that_is_gone() {
    let cases = [
        (true, true, None),
        (true, false, None),
        (false, true, None),
        // Replicas would take the release for the start of sleep.
        (true, true, Some(3600)),
    ];
    for (is_own, has_waited, sleep_after_seconds) in cases {
        let mut attack = Attack::begin().await;
        attack.red.spec.sleep_after_seconds = sleep_after_seconds;
        let (world, red, blue) = (&attack.world, &attack.red, &attack.blue);
        if sleep_after_seconds.is_some() {
            apply(&attack.node, vec![red.clone(), blue.clone()]).await;
        }
        attack.create().await;
        let fence = fence(red.shards[0].stream, Epoch::NONE, NODE, None);
        (attack.call(|reply| LogCall::Fence(fence, reply)).await.unwrap()).unwrap();
        let claimed = if is_own { red } else { blue };
        let Ownership { epoch, owner, .. } = world.ownership(claimed).await;
        let renew = Renew {
            stream: claimed.shards[0].stream,
            epoch,
            incarnation: owner.incarnation,
            under_lease: true,
        };
        attack.notices.send(Notice::Renew(vec![Renewal {
            renew,
            lease_end: None,
            has_waited,
        }]));
        attack.settle().await;
        let lives = &attack.process.0;
        lives.store(u64::MAX, Ordering::SeqCst);
        // The node ends a process that closes a channel.
        attack.answers.abort();
        until(async || lives.load(Ordering::SeqCst) < u64::MAX - 5).await;
        assert!(!world.ownership(claimed).await.released);

        // The clock stands still, so only a release lets the next process serve.
        lives.store(0, Ordering::SeqCst);
        let is_released = is_own && has_waited && sleep_after_seconds.is_none();
        let expected = if is_released {
            Standing::Primary
        } else {
            Standing::Replica
        };
        reported(&attack.node, |all| {
            all.iter()
                .any(|one| one.stream == red.shards[0].stream && one.standing == expected)
        })
        .await;
        assert_eq!(world.ownership(red).await.epoch, Epoch::new(1 + u64::from(is_released)));
        assert!(!world.ownership(red).await.released && !world.ownership(blue).await.released);
    }
}

#[tokio::test]
async fn a_tenant_gets_no_key_and_one_signature_for_each_client() {
    let mut attack = Attack::begin().await;
    let mut next = async || attack.orders.recv().await.unwrap();
    let hosted = loop {
        if let Order::Host(hosted) = next().await {
            break hosted;
        }
    };
    let shown = hosted.cluster.layout.tls.as_ref().unwrap();
    let PrivateKey::AtNode { schemes, .. } = &shown.key else {
        panic!("it has the key");
    };
    let (own, other) = (ClusterKey::id_of(shown), ClusterKey::id_of(&certificate().0));
    for (has_client, key, is_signed) in [
        (false, own, false),
        (true, other, false),
        (true, own, true),
        (false, own, false),
    ] {
        if has_client {
            let mut client = TcpStream::connect(address(&attack.red)).await.unwrap();
            client.write_all(b"PING\r\n").await.unwrap();
            while !matches!(attack.orders.recv().await, Some(Order::Offer(..))) {}
        }
        let (scheme, message) = (schemes[0], vec![0; 100]);
        let signature = attack.ask(|reply| Notice::Sign(Handshake { key, scheme, message }, reply));
        assert_eq!(signature.await.is_some(), is_signed);
    }
}

#[tokio::test]
async fn a_tenant_is_connected_only_with_the_replicas_of_its_own_streams() {
    let attack = Attack::begin().await;
    let [red, blue] = [&attack.red, &attack.blue].map(|cluster| &cluster.shards[0]);
    for (named, at, is_connected) in [
        (red, red, true),
        (red, blue, false),
        (blue, blue, false),
        (blue, red, false),
    ] {
        let socket = attack.ask(|reply| Notice::Connect(named.stream, at.replicas[0].address.clone(), reply));
        assert_eq!(socket.await.is_some_and(|socket| socket.is_ok()), is_connected);
    }
}

#[tokio::test]
async fn the_node_renews_the_own_leases_of_a_tenant_only_while_it_answers() {
    let mut attack = Attack::begin().await;
    let (own, other) = (attack.red.shards[0].stream, attack.blue.shards[0].stream);
    let renew = |stream| {
        let renew = Renew {
            stream,
            epoch: Epoch::new(1),
            incarnation: Incarnation::new(9).unwrap(),
            under_lease: true,
        };
        Notice::Renew(vec![Renewal {
            renew,
            lease_end: None,
            has_waited: true,
        }])
    };
    // Dropping the order to host it would end the replica.
    let mut others = Vec::new();
    // Two ticks, and one that the notice may arrive in.
    for (stream, expected) in [(other, 0..=0), (own, 1..=3)] {
        attack.notices.send(renew(stream));
        attack.settle().await;
        let (mut answers, mut ticks) = (Vec::new(), attack.orders.len() + 10);
        while ticks > 0 {
            let mut order = attack.orders.recv().await.unwrap();
            if let Order::Tick(Tick { renewed, .. }) = &mut order {
                ticks -= 1;
                answers.append(renewed);
            }
            others.push(order);
        }
        assert!(expected.contains(&answers.len()), "{answers:?}");
        assert!(answers.iter().all(|(_, answer)| !answer.renew.under_lease));
    }
}

#[tokio::test]
async fn the_queries_of_a_tenant_leave_room_for_the_renewals_of_the_node() {
    let attack = Attack::begin().await;
    let (stream, before) = (attack.red.shards[0].stream, attack.log.describe_calls());
    attack.log.mute(stream.group());
    let ask = |_| {
        let (reply, answer) = reply();
        attack.calls.send(LogCall::Describe(stream, reply));
        answer
    };
    let _answers = Vec::from_iter((0..200).map(ask));
    attack.create().await;
    assert!((8..32).contains(&(attack.log.describe_calls() - before)));
}

#[tokio::test]
async fn records_that_a_tenant_leaves_unread_count_as_its_memory() {
    let mut attack = Attack::begin().await;
    let stream = attack.red.shards[0].stream;
    attack.create().await;
    let own = fence(stream, Epoch::NONE, NODE, None);
    attack.call(|reply| LogCall::Fence(own, reply)).await.unwrap().unwrap();
    for _ in 0..4 {
        let append = attack.append(stream, vec![0; 256 << 10]).await;
        (attack.call(|reply| LogCall::Append(append, reply)).await.unwrap()).unwrap();
    }
    let mut socket = attack.ask(|reply| Notice::Tail(stream, Lsn::FIRST, reply)).await;
    for is_unread in [true, false] {
        let counted = async { while (attack.measure(Vec::new()).await[0].memory_bytes > 1 << 19) != is_unread {} };
        tokio::time::timeout(SOON, counted).await.unwrap();
        drop(socket.take());
    }
}

#[tokio::test]
async fn a_stream_has_a_limited_number_of_readers() {
    let attack = Attack::begin().await;
    attack.create().await;
    let open = || attack.ask(|reply| Notice::Tail(attack.red.shards[0].stream, Lsn::FIRST, reply));
    let mut readers = Vec::from_iter(join_all([(); 100].map(|()| open())).await.into_iter().flatten());
    assert_eq!(readers.len(), 17);
    readers.pop();
    until(async || open().await.is_some()).await;
}

#[tokio::test]
async fn a_replica_that_holds_its_memory_can_neither_count_as_asleep_nor_hide() {
    let attack = Attack::begin().await;
    let stream = attack.red.shards[0].stream;
    let reports = vec![ReplicaReport::dormant(stream, Incarnation::new(9).unwrap(), 0)];
    let gone = vec![stream];
    attack.notices.send(Notice::Reports {
        reports,
        gone: Vec::new(),
    });
    attack.notices.send(Notice::Reports {
        reports: Vec::new(),
        gone,
    });
    attack.settle().await;
    for reports in [attack.node.report(), attack.node.take_news().0] {
        assert!(reports.iter().any(|report| report.stream == stream && report.is_waking));
    }
}

#[tokio::test]
async fn a_dormant_report_claims_no_memory_and_makes_no_room_for_other_claims() {
    let mut attack = Attack::begin().await;
    let other = named("also-red", 3);
    let streams = [&attack.red, &other].map(|cluster| cluster.shards[0].stream);
    let claim = |stream, memory_bytes| ReplicaReport {
        memory_bytes,
        ..ReplicaReport::dormant(stream, Incarnation::new(9).unwrap(), 0)
    };
    let running = |stream| Notice::Reports {
        reports: vec![claim(stream, 1 << 60)],
        gone: Vec::new(),
    };
    apply(&attack.node, vec![attack.red.clone(), attack.blue.clone(), other]).await;
    let mut claimed_after = async |notices: Vec<Notice>| {
        notices.into_iter().for_each(|notice| attack.notices.send(notice));
        attack.measure(Vec::new()).await;
        let reports = attack.node.report();
        streams.map(|stream| {
            reports
                .iter()
                .any(|one| one.stream == stream && one.memory_bytes > 1 << 29)
        })
    };
    let dormant = |memory_bytes| Notice::Dormant(claim(streams[0], memory_bytes));
    assert_eq!(claimed_after(vec![dormant(1 << 60)]).await, [false, false]);
    let notices = vec![running(streams[0]), dormant(0), running(streams[1])];
    assert_eq!(claimed_after(notices).await, [true, false]);
}

#[tokio::test]
async fn a_replica_that_holds_no_memory_never_counts_as_serving() {
    let mut attack = Attack::begin().await;
    let stream = attack.red.shards[0].stream;
    attack.red.spec.sleep_after_seconds = Some(3600);
    apply(&attack.node, vec![attack.red.clone(), attack.blue.clone()]).await;
    attack.notices.send(Notice::FreeRoom(stream));
    for standing in [Standing::Primary, Standing::Replica] {
        let reports = vec![ReplicaReport {
            standing,
            ..ReplicaReport::dormant(stream, Incarnation::new(9).unwrap(), 0)
        }];
        let gone = Vec::new();
        attack.notices.send(Notice::Renew(Vec::new()));
        attack.notices.send(Notice::Reports { reports, gone });
        attack.ask(|reply| Notice::ReadModule(PluginId(0), reply)).await;
        assert_eq!(attack.node.report()[0].standing, Standing::Asleep);
    }
}

#[tokio::test]
async fn the_node_keeps_no_memory_for_what_it_has_cut_from_a_report() {
    let mut attack = Attack::begin().await;
    let neighbour = attack.measure(Vec::new()).await.remove(1).workers.remove(0).unwrap();
    let mut forged = (*neighbour[0]).clone();
    let (bytes, bytes_max) = (0, None);
    forged.report.stream = attack.red.shards[0].stream;
    forged.report.portions = vec![tenure_types::Portion { bytes, bytes_max }; 1000];
    let worker = MeasuredWorker {
        replicas: Some(vec![forged]),
        is_stuck: false,
    };
    let kept = attack.measure(vec![worker]).await.remove(0).workers.remove(0).unwrap();
    assert_eq!(kept[0].report.portions.capacity(), 0);
}

#[tokio::test]
async fn a_reader_counts_until_its_socket_is_empty() {
    let attack = Attack::begin().await;
    let stream = attack.red.shards[0].stream;
    attack.create().await;
    let own = fence(stream, Epoch::NONE, NODE, None);
    attack.call(|reply| LogCall::Fence(own, reply)).await.unwrap().unwrap();
    for _ in 0..4 {
        let append = attack.append(stream, vec![0; 256 << 10]).await;
        (attack.call(|reply| LogCall::Append(append, reply)).await.unwrap()).unwrap();
    }
    let open = || attack.ask(|reply| Notice::Tail(stream, Lsn::FIRST, reply));
    let mut kept = Vec::new();
    while let Some(socket) = open().await {
        let socket = socket.take().unwrap();
        until(async || rustix::io::ioctl_fionread(&socket).unwrap() > 1 << 14).await;
        socket.shutdown(std::net::Shutdown::Write).unwrap();
        kept.push(socket);
        assert!(kept.len() <= 17);
    }
    kept.pop();
    until(async || open().await.is_some()).await;
}

#[tokio::test]
async fn a_socket_that_a_tenant_keeps_is_watched_until_it_takes_no_more_data() {
    let mut attack = Attack::begin().await;
    let sockets = Arc::clone(&attack.node.tenants.services.sockets);
    let heartbeats = tenure_tenant::testing::header(attack.red.shards[0].stream, None);
    for (first, is_over_limit) in [(&b"PING\r\n"[..], false), (&heartbeats[..], false), (b"PING\r\n", true)] {
        let take = || sockets.files.take(attack.red.tenant, 1).filter(|_| is_over_limit);
        let _all = Vec::from_iter(std::iter::from_fn(take));
        let mut client = TcpStream::connect(address(&attack.red)).await.unwrap();
        client.write_all(first).await.unwrap();
        let (way, handed) = reply();
        loop {
            let order = attack.orders.recv().await.unwrap();
            if let Order::Offer(_, accepted) = order {
                break accepted.send(way);
            }
            attack.kept.push(order);
        }
        let socket = handed.await.unwrap().socket.take().unwrap();
        until(async || {
            (&socket)
                .write(b"x")
                .is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
        })
        .await;
        until(async || {
            client
                .try_write(b"x")
                .is_err_and(|error| error.kind() != io::ErrorKind::WouldBlock)
        })
        .await;
    }
}

#[tokio::test]
async fn a_compiler_counts_for_its_tenant_and_leaves_nothing_behind() {
    let mut attack = Attack::begin().await;
    let started = attack.ask(|reply| Notice::StartCompiler(0, reply)).await;
    let started = started.unwrap().unwrap();
    assert_eq!(attack.measure(Vec::new()).await[0].memory_bytes, started.memory_bytes);
    let (status, ended) = reply();
    started.end.send(status);
    ended.await.unwrap();
    assert_eq!(started.socket.take().unwrap().read(&mut [0]).unwrap(), 0);
    assert_eq!(attack.measure(Vec::new()).await[0].memory_bytes, 0);
}

#[tokio::test]
async fn a_tenant_has_a_limited_number_of_series_of_metrics() {
    let mut attack = Attack::begin().await;
    let neighbour = attack.measure(Vec::new()).await.remove(1).workers.remove(0).unwrap();
    let mut forged = (*neighbour[0]).clone();
    forged.report.stream = attack.red.shards[0].stream;
    forged.errors.extend((0..1000).map(|code| (code.to_string(), 1)));
    let worker = MeasuredWorker {
        replicas: Some(vec![forged; 3]),
        is_stuck: false,
    };
    let red = attack.measure(vec![worker; 3]).await.remove(0);
    let errors = red.workers.iter().flatten().flatten().map(|shard| shard.errors.len());
    assert_eq!((red.workers.len(), errors.collect()), (1, vec![128]));
}

#[tokio::test]
async fn a_tenant_that_takes_no_change_is_reported_and_delays_no_other_for_long() {
    let mut attack = Attack::begin().await;
    attack.red.spec.connections_max += 1;
    attack.blue.spec.connections_max = 77;
    let refused = apply(&attack.node, vec![attack.red.clone(), attack.blue.clone()]).await;
    assert_refused(&refused, "red", None, "busy");
    let mut neighbour = connect(address(&attack.blue)).await;
    neighbour.request("CONFIG GET maxclients").await;
    neighbour.skip_until("77\r\n").await;
}

#[tokio::test]
async fn a_tenant_that_sends_nonsense_is_started_again() {
    let attack = Attack::begin().await;
    let too_long = Notice::PluginLog(
        PluginId(0),
        crate::LogLine {
            at: WallTime::from_unix_millis(1),
            level: None,
            text: "x".repeat(17 << 20),
        },
    );
    attack.notices.send(too_long);
    reported(&attack.node, |all| {
        all.iter().filter(|one| one.standing == Standing::Primary).count() == 2
    })
    .await;
    assert_eq!(attack.node.tenants.restarts()[0].counts, [1, 0, 0]);
}

#[tokio::test]
async fn a_tenant_can_append_no_more_at_once_than_a_pipeline_does() {
    let attack = Attack::begin().await;
    let stream = attack.red.shards[0].stream;
    attack.create().await;
    let own = fence(stream, Epoch::NONE, NODE, None);
    attack.call(|reply| LogCall::Fence(own, reply)).await.unwrap().unwrap();
    let (bytes, records) = (tenure_ownership::APPEND_BYTES_MAX, tenure_log::APPEND_RECORDS_MAX);
    for (records, each_bytes, is_taken) in [
        (1, bytes + 9, true),
        (records, bytes / records, true),
        (1, 2 * bytes, false),
    ] {
        let mut append = attack.append(stream, vec![0; each_bytes]).await;
        append.records = vec![append.records[0].clone(); records];
        let answer = attack.call(|reply| LogCall::Append(append, reply)).await;
        assert_eq!(answer.is_some(), is_taken, "{records} records of {each_bytes} bytes");
    }
}

#[tokio::test]
async fn all_workers_of_a_tenant_share_one_limit_of_calls_to_the_log() {
    let mut attack = Attack::with_workers(2).await;
    let stream = attack.red.shards[0].stream;
    attack.log.mute(stream.group());
    let ask = |_| {
        let (reply, answer) = reply();
        attack.calls.send(LogCall::Describe(stream, reply));
        answer
    };
    let _answers = Vec::from_iter((0..512).map(ask));
    let (second, mut answers) = tenure_channel::open::<_, ()>(attack.more_logs.remove(0).take().unwrap(), Trust::Full);
    tokio::spawn(async move { answers.next().await });
    for calls in [&attack.calls, &second] {
        let (reply, answer) = reply();
        calls.send(LogCall::Create(Create::new(stream, attack.red.tenant), reply));
        assert_eq!(answer.await, Some(Err(tenure_log::Unknown::Busy.into())));
    }
}

#[tokio::test]
async fn a_tenant_fences_only_with_the_lease_of_its_node() {
    let attack = Attack::begin().await;
    attack.create().await;
    for lease in [LeaseLength::from_millis(1).unwrap(), LEASE] {
        let own = fence(attack.red.shards[0].stream, Epoch::NONE, NODE, None);
        let fenced = attack.call(|reply| LogCall::Fence(Fence { lease, ..own }, reply));
        assert_eq!(fenced.await.is_some(), lease == LEASE);
    }
}

//! Tests of the client with simulated nodes on top of an in-memory log, over real local connections: the whole contract
//! of the log, and the behavior when nodes refuse calls, fall silent or fail.

pub(super) mod fake;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use tenure_log::contract::World;
use tenure_log::{CallError, Log, ManualClock, MemoryLog, MemoryOptions, Renewed, StreamStatus, TailError, Unknown};
use tenure_log_protocol::{Append, AppendVerdict, Chain, Create, Draft, EngineVersion, Fence, Granted, NotHeld, Renew};
use tenure_types::{
    BootTime, Clock, Epoch, GroupId, Incarnation, LeaseLength, Lsn, NodeId, Owner, StreamId, TenantId, WallTime,
};

use self::fake::{Behavior, Cluster, Nowhere};
use crate::transport::Transport;

use super::{ClientError, ClientOptions, NodeAddress, QuorumLog};

// One test for each rule that all implementations of `Log` have to obey.
tenure_log::log_contract!(block_on, ClientWorld::new().await);

fn block_on<F: Future>(future: F) -> F::Output {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let output = runtime.block_on(future);
    runtime.shutdown_background();
    output
}

/// Timeout of calls. Shorter than the default, because a test with a lost answer waits for it.
const CALL_DEADLINE: Duration = Duration::from_secs(1);

/// Client of three nodes. The second one is the leader.
struct ClientWorld {
    clock: Arc<ManualClock>,
    memory: MemoryLog,
    cluster: Cluster,
    log: QuorumLog,
    streams: AtomicU32,
}

impl ClientWorld {
    async fn new() -> Self {
        Self::with(with_deadline(CALL_DEADLINE)).await
    }

    async fn with(options: ClientOptions) -> Self {
        Self::over(fake::transport(), options).await
    }

    async fn over(transport: Transport, options: ClientOptions) -> Self {
        let clock = Arc::new(ManualClock::new());
        let memory = MemoryLog::new(Arc::clone(&clock) as Arc<dyn Clock>, MemoryOptions::default());
        let cluster = Cluster::start(&memory, 3).await;
        cluster.lead(1);
        let runtime = tokio::runtime::Handle::current();
        let log = QuorumLog::new(transport, cluster.addresses(), options, &runtime).unwrap();
        Self {
            clock,
            memory,
            cluster,
            log,
            streams: AtomicU32::new(1),
        }
    }

    fn create(&self, stream: StreamId) -> tenure_log::Reply<(), tenure_log_protocol::CreateRefused> {
        self.log.create(Create::new(stream, TenantId::new(1)))
    }

    /// Renews one lease.
    async fn renew(&self, stream: StreamId) -> Result<Renewed, CallError<NotHeld>> {
        self.log.renew(vec![renewal(stream)]).next().await.unwrap().outcome
    }

    /// Describes a stream that does not exist.
    async fn describe(&self) -> Result<Option<StreamStatus>, Unknown> {
        let described = self.log.describe(vec![self.fresh_stream_id()]);
        described.collect::<Vec<_>>().await[0].outcome
    }

    /// Creates a stream with an owner. Returns it with the result of the fence.
    async fn owned_stream(&self) -> (StreamId, Granted) {
        let stream = self.fresh_stream_id();
        self.create(stream).await.unwrap();
        let fence = Fence::by_control_plane(stream, Epoch::NONE, owner(), LeaseLength::from_millis(1000).unwrap());
        (stream, self.log.fence(fence).await.unwrap())
    }
}

fn with_deadline(call_deadline: Duration) -> ClientOptions {
    ClientOptions {
        call_deadline,
        ..ClientOptions::default()
    }
}

fn owner() -> Owner {
    Owner::new(NodeId::new(77), Incarnation::new(7).unwrap())
}

fn renewal(stream: StreamId) -> Renew {
    Renew {
        stream,
        epoch: Epoch::new(1),
        incarnation: owner().incarnation,
        under_lease: true,
    }
}

/// Appends of one record each, from the stream's first record on.
fn appends(stream: StreamId, count: u64) -> Vec<Append> {
    let mut chain = Chain::start_of(stream);
    let append = |number| {
        let draft = Draft {
            epoch: Epoch::new(1),
            incarnation: owner().incarnation,
            written_at: WallTime::from_unix_millis(1),
            engine_version: EngineVersion::new(1),
            payload: bytes::Bytes::from_static(b"x"),
        };
        let record = draft.close(Lsn::new(number).unwrap(), chain);
        chain = record.chain;
        Append {
            stream,
            epoch: Epoch::new(1),
            incarnation: owner().incarnation,
            under_lease: true,
            prev_lsn: Lsn::new(number - 1),
            records: vec![record],
        }
    };
    (1..=count).map(append).collect()
}

fn ok(lsn: u64) -> AppendVerdict {
    AppendVerdict::Ok {
        lsn: Lsn::new(lsn).unwrap(),
    }
}

impl World for ClientWorld {
    fn log(&self) -> Arc<dyn Log> {
        Arc::new(self.log.clone())
    }

    fn fresh_stream_id(&self) -> StreamId {
        StreamId::new(GroupId::new(0), self.streams.fetch_add(1, Ordering::Relaxed))
    }

    fn lease_max(&self) -> LeaseLength {
        MemoryOptions::default().lease_max
    }

    fn now(&self) -> BootTime {
        self.clock.boot()
    }

    async fn advance(&self, by: Duration) {
        self.clock.advance(by);
        tokio::task::yield_now().await;
    }

    /// Loses the answer to the next call. The client repeats most calls by itself, so the answers to the repeats are
    /// lost too, until the client gives up.
    async fn lose_next_answer(&self) -> bool {
        // The last repeat is sent just before the deadline and arrives after it.
        self.cluster.lose_answers_to_next(CALL_DEADLINE + CALL_DEADLINE / 10);
        true
    }

    async fn discard_next_call(&self) -> bool {
        self.memory.discard_next_call();
        true
    }

    async fn change_leader(&self) -> bool {
        self.cluster.lead(2);
        self.memory.change_leader();
        true
    }

    async fn interrupt_tails(&self) -> bool {
        // The reader connects in the background. The node can only interrupt readers that have connected.
        tokio::time::sleep(Duration::from_millis(50)).await;
        self.memory.interrupt_tails();
        true
    }

    async fn stop_granting_credit(&self) -> bool {
        self.memory.grant_credit(0);
        true
    }
}

#[tokio::test]
async fn appends_of_a_stream_keep_their_order_with_many_in_flight() {
    let world = ClientWorld::new().await;
    let (stream, _) = world.owned_stream().await;
    let under_way: Vec<_> = appends(stream, 1000)
        .into_iter()
        .map(|append| world.log.append(append))
        .collect();
    for (number, reply) in (1..).zip(under_way) {
        assert_eq!(reply.await.unwrap().verdict, ok(number));
    }
}

#[tokio::test]
async fn an_append_to_a_node_that_does_not_lead_is_unknown_and_the_next_reaches_the_leader() {
    let world = ClientWorld::new().await;
    let (stream, _) = world.owned_stream().await;
    world.cluster.lead(2);
    let [first, ..] = &appends(stream, 1)[..] else {
        panic!("no append")
    };
    let hint = Some(world.cluster.id(2));
    let refused = world.log.append(first.clone()).await;
    assert_eq!(refused, Err(CallError::Unknown(Unknown::NoLeader { hint })));
    assert_eq!(world.log.append(first.clone()).await.unwrap().verdict, ok(1));
}

#[tokio::test]
async fn repeatable_calls_find_the_leader() {
    let world = ClientWorld::new().await;
    for leader in [1, 2, 0] {
        world.cluster.lead(leader);
        world.create(world.fresh_stream_id()).await.unwrap();
    }
    world.cluster.remove_leader();
    let created = world.create(world.fresh_stream_id());
    tokio::time::sleep(Duration::from_millis(100)).await;
    world.cluster.lead(1);
    created.await.unwrap();
}

#[tokio::test]
async fn renewals_and_descriptions_find_the_leader() {
    let world = ClientWorld::new().await;
    let (stream, _) = world.owned_stream().await;
    for leader in [2, 0] {
        world.cluster.lead(leader);
        let described: Vec<_> = world.log.describe(vec![stream, stream]).collect().await;
        assert!(
            described.iter().all(|answer| matches!(answer.outcome, Ok(Some(_)))),
            "{described:?}"
        );
        assert_eq!(described.len(), 2);
    }
}

#[tokio::test]
async fn without_a_leader_calls_end_in_time_with_the_last_reason() {
    let within = Duration::from_millis(200);
    let world = ClientWorld::with(ClientOptions {
        call_deadline: within,
        renew_deadline: within,
        ..ClientOptions::default()
    })
    .await;
    world.cluster.remove_leader();
    let no_leader = Unknown::NoLeader { hint: None };
    let created = world.create(world.fresh_stream_id()).await;
    assert_eq!(created, Err(CallError::Unknown(no_leader)));
    let described: Vec<_> = world.log.describe(vec![world.fresh_stream_id()]).collect().await;
    assert_eq!(described[0].outcome, Err(no_leader));
}

#[tokio::test]
async fn calls_wait_while_no_node_is_reachable_and_end_in_time() {
    let nowhere = Nowhere::new(3);
    let after = Duration::from_millis(200);
    let options = with_deadline(after);
    let runtime = tokio::runtime::Handle::current();
    let log = QuorumLog::new(fake::transport(), nowhere.addresses(), options, &runtime).unwrap();
    let stream = StreamId::new(GroupId::new(0), 1);
    let append = log.append(appends(stream, 1).remove(0));
    let delete = log.delete(tenure_log_protocol::Delete { stream });
    let timed_out = Unknown::TimedOut { after };
    assert_eq!(append.await, Err(CallError::Unknown(timed_out)));
    assert_eq!(delete.await, Err(timed_out));
    assert_eq!(log.status().await, Err(Unknown::Disconnected));
    let mut tail = log.tail(stream, Lsn::FIRST);
    assert_eq!(
        tail.next().await,
        Some(Err(TailError::Interrupted(Unknown::Disconnected)))
    );
    assert_eq!(tail.next().await, None);
}

#[tokio::test]
async fn a_reader_misses_nothing_when_it_switches_connections_to_catch_up() {
    let dialled = Arc::new(AtomicUsize::default());
    let options = ClientOptions {
        // Looking for other nodes would open another connection.
        learns_nodes: false,
        ..patient()
    };
    let world = ClientWorld::over(fake::counted_transport(&dialled), options).await;
    let (stream, _) = world.owned_stream().await;
    let mut appends = appends(stream, 2001);
    let newest = appends.pop().unwrap();
    futures::future::join_all(appends.into_iter().map(|append| world.log.append(append))).await;
    let before = dialled.load(Ordering::Relaxed);
    let mut tail = world.log.tail(stream, Lsn::FIRST);
    let mut read = Vec::new();
    while read.len() < 2000 {
        let batch = tail.next().await.unwrap().unwrap();
        read.extend(batch.numbered().map(|(lsn, _)| lsn.get()));
    }
    world.log.append(newest).await.unwrap();
    let batch = tail.next().await.unwrap().unwrap();
    read.extend(batch.numbered().map(|(lsn, _)| lsn.get()));
    assert!(read.into_iter().eq(1..=2001));
    let dialled = dialled.load(Ordering::Relaxed) - before;
    assert_eq!(dialled, 2, "one to follow, and one to catch up");
}

#[tokio::test]
async fn when_a_connection_breaks_appends_in_flight_are_unknown_and_other_calls_are_repeated() {
    let world = ClientWorld::new().await;
    let (stream, _) = world.owned_stream().await;
    world.cluster.behavior(Behavior::Swallows);
    // Calls are sent in order, so once the append has arrived, both are in flight.
    let create = world.create(world.fresh_stream_id());
    let append = world.log.append(appends(stream, 1).remove(0));
    world.cluster.wait_for_owner().await;
    world.cluster.behavior(Behavior::Answers);
    world.cluster.cut();
    assert_eq!(append.await, Err(CallError::Unknown(Unknown::Disconnected)));
    create.await.unwrap();
}

#[tokio::test]
async fn a_node_that_answers_nothing_is_abandoned() {
    let world = ClientWorld::with(with_deadline(Duration::from_millis(300))).await;
    let (stream, _) = world.owned_stream().await;
    world.cluster.behavior(Behavior::Swallows);
    let append = world.log.append(appends(stream, 1).remove(0)).await;
    assert!(matches!(append, Err(CallError::Unknown(_))), "{append:?}");
    world.cluster.behavior(Behavior::Answers);
    // The old gRPC stream never answers again, so the next call needs a new one.
    tokio::time::sleep(Duration::from_millis(50)).await;
    world.create(world.fresh_stream_id()).await.unwrap();
}

/// Options with a timeout that only a failing test reaches.
fn patient() -> ClientOptions {
    with_deadline(Duration::from_secs(20))
}

#[tokio::test]
async fn an_isolated_leader_is_abandoned_once_another_one_is_known() {
    let world = ClientWorld::with(patient()).await;
    let (stream, _) = world.owned_stream().await;
    world.cluster.isolate(1, 2);
    let first = appends(stream, 1).remove(0);
    let append = world.log.append(first.clone());
    let create = world.create(world.fresh_stream_id());
    world.cluster.wait_for_owner().await;
    world.renew(stream).await.unwrap();
    let hint = Some(world.cluster.id(2));
    assert_eq!(append.await, Err(CallError::Unknown(Unknown::NoLeader { hint })));
    create.await.unwrap();
    assert_eq!(world.log.append(first).await.unwrap().verdict, ok(1));
}

#[tokio::test]
async fn a_working_leader_is_not_abandoned_for_one_that_is_only_reported() {
    let world = ClientWorld::with(patient()).await;
    let (stream, _) = world.owned_stream().await;
    let hint = Some(world.cluster.id(2));
    let timed_out = Unknown::TimedOut { after: CALL_DEADLINE };
    for unknown in [Unknown::NoLeader { hint }, timed_out, Unknown::Busy] {
        world.cluster.answer_unknown(&[unknown]);
        world.renew(stream).await.unwrap();
    }
    assert_eq!(
        world.log.append(appends(stream, 1).remove(0)).await.unwrap().verdict,
        ok(1)
    );
    // One gRPC stream to the first node, which was tried before the leader was known, and one to the leader.
    assert_eq!(world.cluster.opened(), 2);
}

#[tokio::test]
async fn a_node_with_an_overdue_answer_is_abandoned_even_if_it_answers_other_calls() {
    let world = ClientWorld::with(with_deadline(Duration::from_millis(300))).await;
    let (stream, _) = world.owned_stream().await;
    let opened = world.cluster.opened();
    world.cluster.behavior(Behavior::SwallowsAppends);
    let append = world.log.append(appends(stream, 1).remove(0));
    let left = async {
        while world.cluster.opened() == opened {
            world.create(world.fresh_stream_id()).await.unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), left).await.unwrap();
    assert!(matches!(append.await, Err(CallError::Unknown(_))));
}

#[tokio::test]
async fn a_leader_that_could_not_judge_is_asked_again() {
    let world = ClientWorld::new().await;
    let (stream, _) = world.owned_stream().await;
    let unknowns = [Unknown::Busy, Unknown::Discarded];
    world.cluster.answer_unknown(&unknowns);
    assert_eq!(world.describe().await, Ok(None));
    assert_eq!(world.cluster.take_queried(), [1, 1, 1]);
    world.cluster.answer_unknown(&unknowns);
    world.renew(stream).await.unwrap();
    assert_eq!(world.cluster.take_queried(), [1, 1, 1]);
}

#[tokio::test]
async fn after_a_timeout_another_node_is_asked_and_then_preferred() {
    let world = ClientWorld::new().await;
    let (stream, _) = world.owned_stream().await;
    world.cluster.isolate(1, 2);
    world.renew(stream).await.unwrap();
    assert_eq!(world.cluster.take_queried(), [1, 2]);
    assert_eq!(world.describe().await, Ok(None));
    assert_eq!(world.cluster.take_queried(), [2]);
}

#[tokio::test]
async fn an_unjudged_query_ends_at_its_deadline_with_the_reason() {
    let world = ClientWorld::with(with_deadline(Duration::from_millis(200))).await;
    world.cluster.answer_unknown(&[Unknown::Busy; 100]);
    assert_eq!(world.describe().await, Err(Unknown::Busy));
    assert!(world.cluster.take_queried().len() > 1);
}

#[tokio::test]
async fn requests_that_waited_for_their_task_do_not_claim_a_lease() {
    let world = ClientWorld::new().await;
    let (stream, _) = world.owned_stream().await;
    let append = world.log.append(appends(stream, 1).remove(0));
    let renewed = world.log.renew(vec![renewal(stream)]);
    // Blocks the runtime, so that no task runs meanwhile.
    std::thread::sleep(ClientOptions::default().lease_claim_max * 2);
    append.await.unwrap();
    assert!(renewed.collect::<Vec<_>>().await[0].outcome.is_ok());
    assert_eq!(world.cluster.claims(), [false, false]);
}

#[tokio::test]
async fn a_renewal_that_waited_for_its_connection_does_not_claim_a_lease() {
    let takes = Duration::from_millis(300);
    let world = ClientWorld::over(fake::slow_transport(takes), patient()).await;
    let (stream, _) = world.owned_stream().await;
    world.renew(stream).await.unwrap();
    assert_eq!(world.cluster.claims(), [false]);
}

#[tokio::test]
async fn a_handshake_that_takes_longer_than_every_timeout_is_finished_for_a_later_call() {
    let options = with_deadline(CALL_DEADLINE / 4);
    let world = ClientWorld::over(fake::slow_transport(Duration::from_millis(1200)), options).await;
    let is_interrupted = async || {
        let read = world.log.tail(world.fresh_stream_id(), Lsn::FIRST).next().await;
        matches!(read, Some(Err(tenure_log::TailError::Interrupted(_))))
    };
    let all_kinds = futures::future::join4(
        async { while world.describe().await.is_err() {} },
        async { while world.log.status().await.is_err() {} },
        async { while world.create(world.fresh_stream_id()).await.is_err() {} },
        async { while is_interrupted().await {} },
    );
    tokio::time::timeout(patient().call_deadline, all_kinds).await.unwrap();
}

#[tokio::test]
async fn submitted_calls_are_answered_after_the_last_handle_is_dropped() {
    let world = ClientWorld::new().await;
    let (stream, _) = world.owned_stream().await;
    let ClientWorld { log, cluster, .. } = world;
    let append = log.append(appends(stream, 1).remove(0));
    drop(log);
    assert_eq!(append.await.unwrap().verdict, ok(1));
    cluster.idle().await;
}

#[tokio::test]
async fn status_comes_from_any_node_that_responds() {
    let world = ClientWorld::new().await;
    assert_eq!(world.log.status().await.unwrap().groups.len(), 1);
}

#[tokio::test]
async fn a_hanging_node_is_asked_for_the_status_only_once() {
    let hanging = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    hanging.set_nonblocking(true).unwrap();
    let world = ClientWorld::new().await;
    let mut nodes = world.cluster.addresses();
    let (id, address) = (NodeId::new(99), hanging.local_addr().unwrap().to_string());
    nodes.insert(0, NodeAddress { id, address });
    let options = with_deadline(CALL_DEADLINE);
    let log = QuorumLog::new(fake::transport(), nodes, options, &tokio::runtime::Handle::current()).unwrap();
    for connections in [1, 0, 0] {
        log.status().await.unwrap();
        assert_eq!(std::iter::from_fn(|| hanging.accept().ok()).count(), connections);
    }
}

/// Simulates replaced voters: only one node of the configuration is still a member.
#[tokio::test]
async fn a_leader_that_is_not_in_the_configuration_is_found() {
    let world = ClientWorld::new().await;
    world.cluster.report_all_members();
    let known = vec![world.cluster.addresses()[0].clone()];
    let log = QuorumLog::new(fake::transport(), known, patient(), &tokio::runtime::Handle::current()).unwrap();
    let stream = world.fresh_stream_id();
    let create = Create::new(stream, TenantId::new(1));
    log.create(create).await.unwrap();
    let described = log.describe(vec![stream]).collect::<Vec<_>>().await;
    assert!(matches!(described[0].outcome, Ok(Some(_))));
}

#[tokio::test]
async fn an_invalid_list_of_nodes_is_refused() {
    let runtime = tokio::runtime::Handle::current();
    let refused = |nodes: &[(u64, &str)]| {
        let address = |(id, address): &(u64, &str)| NodeAddress {
            id: NodeId::new(*id),
            address: (*address).to_owned(),
        };
        let nodes = nodes.iter().map(address).collect();
        QuorumLog::new(fake::transport(), nodes, ClientOptions::default(), &runtime).err()
    };
    assert!(matches!(refused(&[]), Some(ClientError::NoNodes)));
    let twice = refused(&[(1, "localhost:1"), (1, "localhost:2")]);
    assert!(matches!(twice, Some(ClientError::NamedTwice { .. })), "{twice:?}");
    let nowhere = refused(&[(1, "not an address")]);
    assert!(matches!(nowhere, Some(ClientError::Transport { .. })), "{nowhere:?}");
}

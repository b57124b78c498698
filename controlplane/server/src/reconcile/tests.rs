//! Tests of the reconcilers that use the log, with SQLite on a file and a log in memory.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use tenure_control_model::{
    Beginning, Change, Expect, FailoverAttempt, FailoverOutcome, Node, NodePolicy, Operation, OperationState, Origin,
    Snapshotter, Standing, World, Write,
};
use tenure_control_store::{SqliteStore, Store, StoreError};
use tenure_log::{
    Append, Appended, Create, CreateRefused, Delete, DescribeAnswer, DiskReport, Fence, FenceRefused, Granted, Log,
    LogStatus, ManualClock, MemoryLog, MemoryOptions, NotHeld, Release, Released, Renew, RenewAnswer, Reply, Tailing,
    Trim, TrimRefused, Trimmed, Unknown, Unsettled,
};
use tenure_types::{Clock, Lsn, StreamId, WallTime};
use tokio::sync::watch;

use super::Reconcilers;
use crate::observe::observe_once;
use crate::observed::Observed;
use crate::operations::create_snapshots::CreateSnapshots;
use crate::operations::delete_cluster::DeleteCluster;
use crate::operations::drain_node::DrainNode;
use crate::operations::verify_log::VerifyLog;
use crate::options::Options;
use crate::shared::Shared;
use crate::testing::store::FaultyStore;
use crate::testing::{
    ALL_ROWS, L, create_stream, operation, owner, report, rows, saved, seen, shared, snapshotter, stream, world,
};
use crate::workflow::Workflow;

/// Log that records the stored failover attempts at each fence, and can damage what is read.
struct RecordingLog {
    log: MemoryLog,
    store: Arc<SqliteStore>,
    /// Failover attempts in the database when a fence arrived.
    at_fences: Arc<Mutex<Vec<FailoverAttempt>>>,
    damages: bool,
}

impl Log for RecordingLog {
    fn append(&self, append: Append) -> Reply<Appended, Unsettled> {
        self.log.append(append)
    }

    fn fence(&self, fence: Fence) -> Reply<Granted, FenceRefused> {
        let (store, seen) = (Arc::clone(&self.store), Arc::clone(&self.at_fences));
        let answer = self.log.fence(fence);
        Box::pin(async move {
            let attempts = store.failovers(&ALL_ROWS).await.unwrap();
            seen.lock().unwrap().extend(attempts);
            answer.await
        })
    }

    fn renew(&self, renews: Vec<Renew>) -> BoxStream<'static, RenewAnswer> {
        self.log.renew(renews)
    }

    fn release(&self, release: Release) -> Reply<Released, NotHeld> {
        self.log.release(release)
    }

    fn trim(&self, trim: Trim) -> Reply<Trimmed, TrimRefused> {
        self.log.trim(trim)
    }

    fn create(&self, create: Create) -> Reply<(), CreateRefused> {
        self.log.create(create)
    }

    fn delete(&self, delete: Delete) -> BoxFuture<'static, Result<(), Unknown>> {
        self.log.delete(delete)
    }

    fn describe(&self, streams: Vec<StreamId>) -> BoxStream<'static, DescribeAnswer> {
        self.log.describe(streams)
    }

    fn status(&self) -> BoxFuture<'static, Result<LogStatus, Unknown>> {
        self.log.status()
    }

    fn verify(&self) -> BoxStream<'static, DiskReport> {
        let damages = self.damages;
        let reports = self.log.verify().map(move |mut report| {
            if damages {
                report.damage = vec!["segment 1 at byte 4096: it is damaged".to_owned()];
                report.damaged = 2;
            }
            report
        });
        reports.boxed()
    }

    fn tail(&self, stream: StreamId, from: Lsn) -> Tailing {
        let damages = self.damages;
        let damaged = self.log.tail(stream, from).map(move |batch| {
            batch.map(|mut batch| {
                if damages && let Some(record) = batch.records.last_mut() {
                    record.payload = Bytes::from_static(b"damaged");
                }
                batch
            })
        });
        damaged.boxed()
    }
}

/// The fixtures in a database, with shards owned in a log. Each stream has two records.
struct Platform {
    store: Arc<SqliteStore>,
    /// Store that the reconcilers use, which can fail.
    faulty_store: Arc<FaultyStore>,
    clock: Arc<ManualClock>,
    at_fences: Arc<Mutex<Vec<FailoverAttempt>>>,
    shared: Shared,
    observed_sender: watch::Sender<Arc<Observed>>,
    reconcilers: Reconcilers,
    _folder: tempfile::TempDir,
}

impl Platform {
    async fn new(damages: bool) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let store = Arc::new(SqliteStore::open(&folder.path().join("a.sqlite")).await.unwrap());
        let clock = Arc::new(ManualClock::new());
        let at_fences = Arc::default();
        let log = Arc::new(RecordingLog {
            log: MemoryLog::new(clock.clone(), MemoryOptions::default()),
            store: Arc::clone(&store),
            at_fences: Arc::clone(&at_fences),
            damages,
        });
        write(&store, &world(), clock.wall()).await;
        for (shard, node) in [(1, 1), (2, 2)] {
            create_stream(&*log, stream(shard), owner(node, shard)).await;
        }
        let (observed_sender, observed) = watch::channel(Arc::new(Observed::default()));
        let faulty_store = Arc::new(FaultyStore::new(store.clone()));
        let shared = Shared {
            observed,
            ..shared(faulty_store.clone(), log, clock.clone())
        };
        let (world_sender, _) = watch::channel(None);
        let (engines, _) = watch::channel(None);
        Self {
            store,
            faulty_store,
            clock,
            at_fences,
            reconcilers: Reconcilers::new(shared.clone(), world_sender, engines),
            shared,
            observed_sender,
            _folder: folder,
        }
    }

    /// Reads the state of the log, and runs a pass.
    async fn pass(&mut self) {
        self.try_pass().await.unwrap();
    }

    async fn try_pass(&mut self) -> Result<(), StoreError> {
        let all = [1, 2].map(stream).to_vec();
        let streams = observe_once(&self.shared, &all).await;
        self.observed_sender.send_replace(Arc::new(Observed {
            streams,
            ..Observed::default()
        }));
        self.reconcilers.pass().await
    }

    /// Runs a pass in which the first change with such a row fails.
    async fn pass_failing_at(&mut self, row: fn(&Write) -> bool) {
        self.faulty_store.fail_if(move |change| change.writes.iter().any(row));
        self.try_pass().await.unwrap_err();
        self.faulty_store.stop_intercepting();
    }

    /// Returns the messages of all events of this kind.
    async fn event_messages(&self, kind: &str) -> Vec<String> {
        let events = self.store.events(None, None, &ALL_ROWS).await.unwrap();
        let of_kind = events.into_iter().filter(|event| event.kind == kind);
        of_kind.map(|event| event.message).collect()
    }

    /// Replaces the reconcilers, as a restart does.
    fn restart(&mut self) {
        let (world_sender, _) = watch::channel(None);
        let (engines, _) = watch::channel(None);
        self.reconcilers = Reconcilers::new(self.shared.clone(), world_sender, engines);
    }

    /// Reports nodes 2 and 3 as followers. Node 1 does not report.
    async fn report_survivors(&self) {
        let now = self.clock.wall();
        let at = |report| tenure_control_model::NodeReport { at: now, ..report };
        let mut follows = seen(2, 1, Standing::Replica);
        follows.lsn = Lsn::new(2);
        let reports = [
            report(2, vec![follows, seen(2, 2, Standing::Primary)]),
            report(3, Vec::new()),
        ];
        let writes = |report: tenure_control_model::NodeReport| {
            [Write::RenewNode(report.node, now), Write::PutReport(at(report))]
        };
        let writes = reports.into_iter().flat_map(writes).collect();
        self.store.apply(Change { writes }).await.unwrap();
    }
}

/// Writes the fixtures to the database. All nodes have reported just now.
async fn write(store: &SqliteStore, world: &World, now: WallTime) {
    let mut world = world.clone();
    for node in world.nodes.iter_mut() {
        node.seen_at = now;
    }
    store.apply(rows(&world)).await.unwrap();
}

#[tokio::test]
async fn an_attempt_is_in_sql_before_its_fence_and_its_outcome_afterwards() {
    let mut platform = Platform::new(false).await;
    platform.pass().await;
    assert!(
        platform.store.failovers(&ALL_ROWS).await.unwrap().is_empty(),
        "the owners are not silent"
    );
    platform.at_fences.lock().unwrap().clear();
    platform.clock.advance(L.as_duration() * 2);
    platform.report_survivors().await;
    platform.pass().await;
    let at_fence = platform.at_fences.lock().unwrap().clone();
    assert_eq!(at_fence[0].outcome, FailoverOutcome::Unknown);
    let attempts = platform.store.failovers(&ALL_ROWS).await.unwrap();
    let won: Vec<_> = attempts
        .iter()
        .filter(|attempt| matches!(attempt.outcome, FailoverOutcome::Won(_)))
        .collect();
    assert_eq!((won.len(), won[0].to), (1, owner(2, 1)), "{attempts:?}");
    assert_eq!(won[0].id, at_fence[0].id);
    let events = platform.store.events(None, None, &ALL_ROWS).await.unwrap();
    assert!(events.iter().any(|event| event.kind == "failover"), "{events:?}");
    // The next pass sees the new owner, which is not silent.
    platform.pass().await;
    assert_eq!(platform.store.failovers(&ALL_ROWS).await.unwrap().len(), attempts.len());
}

#[tokio::test]
async fn nodes_are_sent_the_engines_of_upgraded_nodes() {
    let mut platform = Platform::new(false).await;
    let node = platform.store.world().await.unwrap().nodes[1].clone();
    let expect = Expect::Revision(node.revision);
    let upgraded = Node {
        engine_version: 2,
        ..node
    };
    let change = Change::default().with(Write::PutNode(upgraded, expect));
    platform.store.apply(change).await.unwrap();
    platform.pass().await;
    let sent = platform.reconcilers.engines.borrow().clone().unwrap();
    let engines: Vec<u32> = sent.nodes.iter().map(|node| node.engine_version).collect();
    assert_eq!(engines, [1, 2, 1]);
}

#[tokio::test]
async fn the_outcome_of_a_failover_survives_a_write_that_fails() {
    let mut platform = Platform::new(false).await;
    platform.pass().await;
    platform.clock.advance(L.as_duration() * 2);
    platform.report_survivors().await;
    let is_outcome =
        |write: &Write| matches!(write, Write::PutFailover(attempt) if attempt.outcome != FailoverOutcome::Unknown);
    platform.pass_failing_at(is_outcome).await;
    assert!(platform.event_messages("failover").await.is_empty());
    platform.pass().await;
    assert_eq!(platform.event_messages("failover").await.len(), 1);
    let attempts = platform.store.failovers(&ALL_ROWS).await.unwrap();
    assert!(
        attempts
            .iter()
            .all(|attempt| matches!(attempt.outcome, FailoverOutcome::Won(_))),
        "{attempts:?}"
    );
    platform.pass().await;
    assert_eq!(platform.event_messages("failover").await.len(), 1, "there is one event");
}

#[tokio::test]
async fn an_event_survives_a_write_that_fails() {
    let mut platform = Platform::new(false).await;
    platform.pass().await;
    platform.clock.advance(Options::default().node_lease * 2);
    let is_lost_event = |write: &Write| matches!(write, Write::AddEvent(event) if event.kind == "node-lost");
    platform.pass_failing_at(is_lost_event).await;
    assert!(platform.event_messages("node-lost").await.is_empty());
    for _ in 0..2 {
        platform.pass().await;
        let mut event_messages = platform.event_messages("node-lost").await;
        event_messages.sort();
        assert_eq!(
            event_messages,
            [1, 2, 3].map(|node| format!("data-{node} is not responding"))
        );
    }
}

#[tokio::test]
async fn many_changes_take_few_transactions_and_a_conflict_loses_only_its_own() {
    let mut platform = Platform::new(false).await;
    platform.pass().await;
    let view = platform.shared.view(std::time::Duration::ZERO).await.unwrap();
    let event = |_| Change::from(Write::AddEvent(view.event("counted", None, String::new())));
    let mut changes = Vec::from_iter((0..100).map(event));
    (changes[40].writes).push(Write::PutTenant(view.tenants[0].clone(), Expect::Absent));
    let transactions = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&transactions);
    (platform.faulty_store).fail_if(move |_| counted.fetch_add(1, Ordering::Relaxed) == usize::MAX);
    let Reconcilers { leading, lease, .. } = &mut platform.reconcilers;
    let leading = leading.as_mut().unwrap();
    leading.write_all(&platform.shared, changes, lease).await.unwrap();
    assert_eq!(platform.event_messages("counted").await.len(), 99);
    assert!(transactions.load(Ordering::Relaxed) <= 15);
}

#[tokio::test]
async fn requests_that_keep_changing_the_generation_delay_a_placement_by_one_pass() {
    let mut platform = Platform::new(false).await;
    platform.report_survivors().await;
    platform.pass().await;
    let drain = serde_json::json!({
        "node": 2, "policy_before": NodePolicy::Active, "generation": 0, "keeps_replicas": false, "parallel": 1, "shards": 2,
    });
    started(&platform, &serde_json::from_value::<DrainNode>(drain).unwrap()).await;
    for is_moving in [false, true] {
        let view = platform.shared.view(std::time::Duration::MAX).await.unwrap();
        let request = Write::cluster(view.clusters[0].clone());
        platform.store.apply(request.into()).await.unwrap();
        let Reconcilers { leading, lease, .. } = &mut platform.reconcilers;
        let pass = leading
            .as_mut()
            .unwrap()
            .plan(&platform.shared, &view, Vec::new(), lease);
        pass.await.unwrap();
        let replicas = platform.store.world().await.unwrap().replicas;
        assert_eq!(replicas.iter().any(|replica| replica.replaces.is_some()), is_moving);
    }
}

#[tokio::test]
async fn a_shard_with_an_unsettled_attempt_gets_no_second_one() {
    let mut platform = Platform::new(false).await;
    platform.pass().await;
    // Attempt of a process that died before it got the answer.
    let attempt = FailoverAttempt {
        id: tenure_control_model::FailoverId::new(1),
        shard: tenure_control_model::ShardId::new(1),
        expect: tenure_types::Epoch::new(1),
        to: owner(2, 1),
        reason: tenure_control_model::FailoverReason::OwnerSilent,
        outcome: FailoverOutcome::Unknown,
        begun_at: platform.clock.wall(),
        ended_at: None,
    };
    let attempt_written = Change::default().with(Write::PutFailover(attempt));
    platform.store.apply(attempt_written).await.unwrap();
    platform.restart();
    platform.clock.advance(L.as_duration() * 2);
    platform.report_survivors().await;
    platform.pass().await;
    let attempts = platform.store.failovers(&ALL_ROWS).await.unwrap();
    let of_shard = attempts.iter().filter(|attempt| attempt.shard.get() == 1);
    assert_eq!(of_shard.count(), 1, "{attempts:?}");
}

#[tokio::test]
async fn an_older_copy_of_the_database_creates_generations_only_in_a_new_timeline() {
    let mut platform = Platform::new(false).await;
    let mut shard = platform.store.world().await.unwrap().shards[0].clone();
    shard.owned = None;
    let expect = Expect::Revision(shard.revision);
    // The owner in the log would be written to the database.
    let unknown = Change::default().with(Write::PutShard(shard, expect));
    let before = platform.store.apply(unknown).await.unwrap();
    platform.report_survivors().await;
    for _ in 0..4 {
        platform.pass().await;
        platform.clock.advance(std::time::Duration::from_secs(2));
    }
    let generation = async |platform: &Platform| platform.store.world().await.unwrap().generation;
    assert!(before < 7, "nodes have 7, and it is {before}");
    assert_eq!(generation(&platform).await, before);
    let timeline = tenure_types::Timeline::new(1);
    platform
        .store
        .apply(Write::BeginTimeline(timeline).into())
        .await
        .unwrap();
    platform.pass().await;
    assert_eq!(generation(&platform).await, timeline.first_generation() + 1);
}

/// Starts an operation. All nodes report that they host nothing.
async fn started(platform: &Platform, workflow: &impl Workflow) -> Operation {
    let (operation, at) = (operation(workflow), platform.clock.wall());
    let reported = |node| tenure_control_model::NodeReport {
        at,
        generation: 0,
        ..report(node, Vec::new())
    };
    let mut writes = Vec::from([1, 2, 3].map(reported).map(Write::PutReport));
    writes.push(Write::PutOperation(operation.clone(), Expect::Absent));
    platform.store.apply(Change { writes }).await.unwrap();
    operation
}

async fn verified(platform: &mut Platform) -> Operation {
    let operation = started(platform, &VerifyLog {}).await;
    loop {
        platform.pass().await;
        let operation = platform.store.operation(operation.id).await.unwrap().unwrap();
        if operation.state.is_over() {
            return operation;
        }
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn verification_of_undamaged_streams_counts_their_records() {
    let operation = verified(&mut Platform::new(false).await).await;
    assert_eq!(operation.state, OperationState::Succeeded);
    assert_eq!(
        operation.steps[0].detail,
        "3 log nodes and 2 streams with 4 records are undamaged"
    );
}

#[tokio::test]
async fn verification_lists_the_damage_of_each_disk_and_stream() {
    let operation = verified(&mut Platform::new(true).await).await;
    let error = operation.error.unwrap();
    assert_eq!(
        (operation.state, error.code.as_str()),
        (OperationState::Failed, "damaged")
    );
    let findings = [
        "log-1: segment 1 at byte 4096: it is damaged",
        "log-1: 1 more",
        "log-2: segment 1 at byte 4096: it is damaged",
        "log-2: 1 more",
        "log-3: segment 1 at byte 4096: it is damaged",
        "log-3: 1 more",
        "stream-0-1 of demo/shop/0001: the record at 2 does not match those before it",
        "stream-0-2 of demo/shop/0002: the record at 2 does not match those before it",
    ];
    assert_eq!(error.detail.split("; ").collect::<Vec<_>>(), findings);
}

/// Nodes are sent only what is in SQL. Each failed write is made in the next pass.
#[tokio::test]
async fn a_restore_survives_every_write_that_fails() {
    let mut platform = Platform::new(false).await;
    let mut shard = platform.store.world().await.unwrap().shards.remove(0);
    let origin = Origin::RdbFile("imports/a.rdb".to_owned());
    shard.beginning = Beginning::Restoring(origin);
    let mut cluster = platform.store.world().await.unwrap().clusters.remove(0);
    cluster.state = tenure_control_model::ClusterState::Creating;
    let expect = Expect::Revision(shard.revision);
    let begun_from = platform.clock.wall();
    let mut requested = operation(&CreateSnapshots { begun_from });
    requested.created_at = begun_from;
    let change = Change::default()
        .with(Write::cluster(cluster))
        .with(Write::PutShard(shard, expect))
        .with(Write::PutOperation(requested.clone(), Expect::Absent));
    platform.store.apply(change).await.unwrap();
    platform.pass().await;
    let generation = platform.store.world().await.unwrap().generation;

    let mut reported = Change::default().with(Write::PutSnapshotter(Snapshotter {
        seen_at: platform.clock.wall(),
        ..snapshotter(1)
    }));
    for mut saved in [saved(1, 0), saved(2, 2)] {
        saved.newest.as_mut().unwrap().begun_at = platform.clock.wall();
        reported = reported.with(Write::PutSaved(saved, Vec::new()));
    }
    // The desired state does not change before every node has reported.
    for node in 1..=3 {
        reported = reported.with(Write::PutReport(tenure_control_model::NodeReport {
            at: platform.clock.wall(),
            generation: 0,
            ..report(node, Vec::new())
        }));
    }
    platform.store.apply(reported).await.unwrap();
    platform
        .pass_failing_at(|write| matches!(write, Write::PutShard(..)))
        .await;
    platform
        .pass_failing_at(|write| matches!(write, Write::PutOperation(..)))
        .await;
    platform.pass().await;
    let world = platform.store.world().await.unwrap();
    assert_eq!(world.shards[0].beginning, Beginning::Restored);
    assert!(world.generation > generation, "nodes are sent a new state");
    let done = platform.store.operation(requested.id).await.unwrap().unwrap();
    assert_eq!(done.state, OperationState::Succeeded);
}

/// Starts the deletion of `shop`, whose nodes have removed it.
async fn deleting(platform: &Platform) -> Operation {
    let mut cluster = platform.store.world().await.unwrap().clusters.remove(0);
    cluster.state = tenure_control_model::ClusterState::Deleting;
    let mut writes = vec![Write::cluster(cluster)];
    for mut replica in platform.store.world().await.unwrap().replicas {
        (replica.state, replica.since) = (
            tenure_control_model::ReplicaState::Leaving,
            WallTime::from_unix_millis(0),
        );
        writes.push(Write::replica(replica));
    }
    platform.store.apply(Change { writes }).await.unwrap();
    started(platform, &DeleteCluster::default()).await
}

async fn owned_streams(platform: &Platform) -> usize {
    let streams = observe_once(&platform.shared, &[1, 2].map(stream)).await;
    streams.values().filter(|seen| seen.owned.is_some()).count()
}

#[tokio::test]
async fn a_deletion_ends_after_a_restart_at_any_pass() {
    for restart_at in 0..3 {
        let mut platform = Platform::new(false).await;
        let operation = deleting(&platform).await;
        let mut passes = 0;
        while !platform.store.world().await.unwrap().operations.is_empty() {
            if passes == restart_at {
                platform.restart();
            }
            platform.pass().await;
            passes += 1;
        }
        let ended = platform.store.operation(operation.id).await.unwrap().unwrap();
        assert_eq!(ended.state, OperationState::Succeeded);
        assert_eq!(platform.store.world().await.unwrap().clusters, []);
        assert_eq!(owned_streams(&platform).await, 0);
        assert_eq!(platform.event_messages("cluster-deleted").await.len(), 1);
    }
}

#[tokio::test]
async fn an_older_copy_of_the_database_deletes_no_streams() {
    let mut platform = Platform::new(false).await;
    deleting(&platform).await;
    let ahead = tenure_control_model::NodeReport {
        at: platform.clock.wall(),
        generation: 99,
        ..report(3, Vec::new())
    };
    platform.store.apply(Write::PutReport(ahead).into()).await.unwrap();
    for _ in 0..5 {
        platform.pass().await;
    }
    assert_eq!(owned_streams(&platform).await, 2);
}

//! Removal of a replica from a worker. The clock of the node stands still. In tests without sockets the time of tokio is paused.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::cell::Cell;
use std::net::Ipv4Addr;
use std::sync::atomic::AtomicU64;

use tenure_log::{Log, ManualClock, MemoryLog, MemoryOptions};
use tenure_ownership::{ENGINE_VERSION, Standing};
use tenure_types::{LeaseLength, NodeId};
use tokio::net::TcpStream;
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{mpsc, oneshot};

use super::*;
use crate::access::UserChanges;
use crate::budget::Pools;
use crate::client::ClientIds;
use crate::clocks::Clocks;
use crate::engines::Engines;
use crate::forwarded::Forwarders;
use crate::testing::faulty_log::FaultyLog;
use crate::testing::{Peer, cluster, observe_for_tests};
use crate::worker::Reports;

const TENANT: TenantId = TenantId::new(1);
const MOMENT: Duration = Duration::from_millis(1);
/// Timeout of each step.
const LONG: Duration = Duration::from_secs(60);

fn replica(clock: Arc<ManualClock>, log: Arc<dyn Log>) -> Rc<Replica> {
    Replica::new(ReplicaParts::for_tests(NodeId::new(1), cluster(), clock, log))
}

/// Replica that owns its shard, run like on a worker.
struct World {
    log: FaultyLog,
    replica: Rc<Replica>,
    replicas: Rc<Replicas>,
    stop: watch::Sender<bool>,
    life: JoinHandle<StreamId>,
}

impl World {
    /// Creates an owner. `connections` takes the place of its listener.
    async fn owning(connections: impl Future<Output = ()> + 'static) -> Self {
        let clock = Arc::new(ManualClock::new());
        let log = FaultyLog::new(MemoryLog::new(Arc::clone(&clock) as _, MemoryOptions::default()));
        let replica = replica(clock, Arc::new(log.clone()));
        let replicas = Rc::<Replicas>::default();
        replicas.add(&replica);
        let (stop, stopped) = watch::channel(false);
        let is_closed = Rc::new(Cell::new(false));
        let open = Dropped(Rc::clone(&is_closed));
        let listening = tokio::task::spawn_local(async move {
            let _open = open;
            connections.await;
        });
        let address = Rc::<super::AddressTasks>::default();
        address.listening.set(Some(listening));
        let life = run_to_end(Rc::clone(&replica), Rc::clone(&replicas), address, stopped);
        let life = tokio::task::spawn_local(async move {
            let stream = life.await;
            assert!(
                is_closed.get(),
                "the connections are closed before the removal is complete"
            );
            stream
        });
        tokio::task::spawn_local(observe_for_tests(Arc::new(log.clone()), Rc::clone(&replicas), MOMENT));
        let serves = async {
            while replica.standing() != Standing::Primary {
                sleep(MOMENT).await;
            }
        };
        timeout(LONG, serves).await.unwrap();
        Self {
            log,
            replica,
            replicas,
            stop,
            life,
        }
    }

    /// Stops the replica, and waits until its removal is complete.
    async fn leave(self) {
        self.stop.send_replace(true);
        let stream = timeout(LONG, self.life)
            .await
            .expect("the removal takes a limited time")
            .unwrap();
        assert_eq!(stream, self.replica.stream());
        assert!(self.replicas.list().is_empty());
    }
}

/// Flag that is set on drop.
struct Dropped(Rc<Cell<bool>>);

impl Drop for Dropped {
    fn drop(&mut self) {
        self.0.set(true);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_release_is_not_answered_is_removed_within_a_limited_time() {
    let test = async {
        let world = World::owning(async {}).await;
        // The release never gets an answer.
        world.log.close();
        world.leave().await;
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn the_removal_of_a_replica_waits_for_last_replies_but_not_forever() {
    let test = async {
        let taken = Rc::new(Cell::new(false));
        let takes = Rc::clone(&taken);
        let (may_begin, begins) = oneshot::channel();
        let world = World::owning(async move {
            let _ = begins.await;
            sleep(LAST_REPLIES_TIMEOUT / 2).await;
            takes.set(true);
        });
        let world = world.await;
        let _ = may_begin.send(());
        world.leave().await;
        assert!(taken.get(), "the last replies were sent");

        let world = World::owning(std::future::pending());
        world.await.leave().await;
    };
    LocalSet::new().run_until(test).await;
}

#[test]
fn removing_a_replica_keeps_another_one_of_the_same_stream() {
    let clock = Arc::new(ManualClock::new());
    let log = Arc::new(MemoryLog::new(Arc::clone(&clock) as _, MemoryOptions::default()));
    let (old, new) = (replica(Arc::clone(&clock), Arc::clone(&log) as _), replica(clock, log));
    let replicas = Replicas::of(vec![Rc::clone(&old), Rc::clone(&new)]);
    replicas.remove(&old);
    let [left] = &replicas.list()[..] else {
        panic!("one replica must be left");
    };
    assert!(Rc::ptr_eq(left, &new));
}

fn shared() -> Arc<Shared> {
    let clock = Arc::new(ManualClock::new());
    let log = Arc::new(MemoryLog::new(Arc::clone(&clock) as _, MemoryOptions::default()));
    Arc::new(Shared {
        compiler: crate::testing::compiler(),
        node: NodeId::new(1),
        lease: LeaseLength::from_millis(3000).unwrap(),
        snapshots: None,
        durable_copies: Arc::new(2.into()),
        zone: Arc::default(),
        reply_deadline: LONG,
        engine_version: ENGINE_VERSION,
        engines: Engines::default(),
        user_changes: UserChanges::default(),
        users_lease: Arc::default(),
        forwarders: Forwarders::default(),
        meters: crate::meter::Meters::new(Clocks::new(Arc::clone(&clock) as _)),
        clock: Clocks::new(clock),
        leases: Arc::default(),
        watchers: Arc::default(),
        log,
        client_ids: Arc::new(ClientIds::new()),
        next_seed: AtomicU64::new(1),
        pools: Pools::for_tests(),
        reports: Reports::default(),
        room: Arc::new(crate::room::Room::new(u64::MAX)),
    })
}

fn hosted() -> NewReplica {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    listener.set_nonblocking(true).unwrap();
    let layout = Arc::new(cluster());
    NewReplica {
        listener: Some(Arc::new(listener)),
        shard: layout.shards[0].clone(),
        cluster: layout,
        tls: None,
        plugins: Vec::new(),
        entrance: None,
        is_resting: false,
        unused: None,
    }
}

/// The log would grant the epoch again to the same incarnation, and records of the old image that are still in flight would count.
#[tokio::test(flavor = "local")]
async fn a_replica_that_is_restarted_after_a_panic_has_another_incarnation() {
    let shared = shared();
    let mut before = Hosting::new(Arc::clone(&shared), TENANT, Arc::default());
    before.host(hosted());
    before.reporter.publish();
    let incarnation = shared.reports.list(&BTreeMap::new())[0].incarnation;
    let again = before.into_replicas();
    let mut after = Hosting::new(Arc::clone(&shared), TENANT, Arc::default());
    again.into_iter().for_each(|hosted| after.host(hosted));
    after.reporter.publish();
    assert_ne!(shared.reports.list(&BTreeMap::new())[0].incarnation, incarnation);
    drop(after);
    assert!(
        shared.reports.list(&BTreeMap::new()).is_empty(),
        "there are no reports while the worker is down"
    );
}

#[tokio::test(flavor = "local")]
async fn a_replica_that_waits_for_a_file_descriptor_gets_updates_and_survives_a_panic() {
    let shared = shared();
    let mut hosting = Hosting::new(shared, TENANT, Arc::default());
    hosting.waiting.push(hosted());
    let mut layout = cluster();
    layout.spec.connections_max += 1;
    let layout = Arc::new(layout);
    hosting.execute(Order::Cluster(Arc::clone(&layout), None, Vec::new()));
    let again = hosting.into_replicas();
    assert_eq!(again.len(), 1);
    assert_eq!(again[0].cluster, layout);
}

#[tokio::test(flavor = "local")]
async fn the_removal_of_a_replica_is_reported_when_it_is_complete() {
    let shared = shared();
    let mut hosting = Hosting::new(Arc::clone(&shared), TENANT, Arc::default());
    let hosted = hosted();
    let (address, stream) = (
        hosted.listener.as_ref().unwrap().local_addr().unwrap(),
        hosted.shard.stream,
    );
    hosting.host(hosted);
    tokio::task::spawn_local(observe_for_tests(
        Arc::clone(&shared.log),
        Rc::clone(hosting.replicas()),
        MOMENT,
    ));
    let replica = hosting.replicas().list().remove(0);
    while replica.standing() != Standing::Primary {
        sleep(MOMENT).await;
    }
    let mut peer = Peer(TcpStream::connect(address).await.unwrap());
    peer.ask("SET k v", "+OK\r\n").await;
    assert_eq!(replica.report().keys, 1);
    let ((_done, mut removed), (_orders, _)) = (oneshot::channel(), mpsc::channel(1));
    hosting.remove(stream, Removing { _done, _orders });
    assert_eq!(removed.try_recv(), Err(TryRecvError::Empty));
    hosting.next_ended().await.unwrap();
    assert_eq!(removed.try_recv(), Err(TryRecvError::Closed));
    assert_eq!(replica.report().keys, 0, "its data is freed in the background");
    assert!(shared.reports.list(&BTreeMap::new()).is_empty() && hosting.clusters.is_empty());
    peer.expect_end().await;
}

#[test]
fn large_values_are_freed_on_one_other_thread() {
    struct Large(std::sync::mpsc::Sender<std::thread::ThreadId>);
    impl Drop for Large {
        fn drop(&mut self) {
            let _ = self.0.send(std::thread::current().id());
        }
    }
    let (says, dropped) = std::sync::mpsc::channel();
    (0..10).for_each(|_| drop_in_background(Large(says.clone())));
    let threads: Vec<_> = dropped.iter().take(10).collect();
    assert_eq!(threads, [threads[0]; 10]);
    assert_ne!(threads[0], std::thread::current().id());
}

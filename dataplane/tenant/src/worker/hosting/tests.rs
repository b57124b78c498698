//! Removal of a replica from a worker. The clock of the node stands still. In tests without sockets the time of tokio is paused.

use tenure_log::{Log, ManualClock, MemoryLog, MemoryOptions};
use tenure_ownership::Standing;
use tenure_types::{NodeId, TenantId};
use tokio::net::TcpStream;
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

use tokio::sync::{mpsc, oneshot};

use super::*;
use crate::messages::{Answer, ReplicaReport, Unused, reply};
use crate::node::Node;
use crate::testing::{FaultyLog, Peer, cluster, observe_for_tests, open_port, process};
use crate::worker::Worker;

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

/// Newest reports that a node has got.
type Reports = Arc<std::sync::Mutex<Vec<ReplicaReport>>>;

fn shared() -> (Arc<Shared>, Reports) {
    let reported = Reports::default();
    let newest = Arc::clone(&reported);
    let notices = move |notice| {
        if let Notice::Reports { reports, .. } = notice {
            *newest.lock().unwrap() = reports;
        } else if let Notice::TakeRoom(_, reply) = notice {
            reply.send(true);
        }
    };
    (Shared::new(TENANT, process(), Node::new(Arc::new(notices))), reported)
}

fn hosting(shared: &Arc<Shared>) -> Hosting {
    Hosting::new(
        Arc::clone(shared),
        Arc::default(),
        Arc::clone(&shared.process.workers[0].log.log),
    )
}

fn config(layout: ClusterLayout) -> Arc<ClusterConfig> {
    let (layout, tls, plugins) = (Arc::new(layout), None, Vec::new());
    Arc::new(ClusterConfig { layout, tls, plugins })
}

/// Returns a replica, and its end.
fn hosted(hosting: &Hosting) -> (ToHost, Answer<Unused>) {
    let (orders, pulse, (ended, has_ended)) = (mpsc::unbounded_channel().0, Arc::clone(&hosting.pulse), reply());
    let replica = ToHost {
        config: config(cluster()),
        shard: cluster().shards.remove(0),
        entrance: None,
        is_resting: false,
        hosted: Hosted::new(Arc::new(Worker { orders, pulse }), ended),
    };
    (replica, has_ended)
}

/// The log would grant the epoch again to the same incarnation, and records of the old image that are still in flight would count.
#[tokio::test(flavor = "local")]
async fn a_replica_that_is_restarted_after_a_panic_has_another_incarnation() {
    let (shared, reports) = shared();
    let mut before = hosting(&shared);
    before.host(hosted(&before).0);
    before.reporter.publish();
    let incarnation = reports.lock().unwrap()[0].incarnation;
    let again = before.into_replicas();
    let mut after = hosting(&shared);
    again.into_iter().for_each(|hosted| after.host(hosted));
    after.reporter.publish();
    assert_ne!(reports.lock().unwrap()[0].incarnation, incarnation);
    drop(after);
    assert!(
        reports.lock().unwrap().is_empty(),
        "there are no reports while the worker is down"
    );
}

#[tokio::test(flavor = "local")]
async fn a_replica_that_waits_for_its_start_gets_updates_and_survives_a_panic() {
    let mut hosting = hosting(&shared().0);
    hosting.waiting.push(hosted(&hosting).0);
    let mut layout = cluster();
    layout.spec.connections_max += 1;
    hosting.execute(WorkerOrder::Configure(config(layout.clone())));
    let again = hosting.into_replicas();
    assert_eq!(again.len(), 1);
    assert_eq!(*again[0].config.layout, layout);
}

#[tokio::test(flavor = "local")]
async fn the_removal_of_a_replica_is_reported_when_it_is_complete() {
    struct Slow(std::sync::mpsc::Receiver<()>);
    impl Drop for Slow {
        fn drop(&mut self) {
            let _ = self.0.recv();
        }
    }
    let (shared, reports) = shared();
    let mut hosting = hosting(&shared);
    let (hosted, mut removed) = hosted(&hosting);
    let stream = hosted.shard.stream;
    let address = open_port(shared.entrances.clone(), stream, Arc::clone(&shared.node));
    hosting.host(hosted);
    tokio::task::spawn_local(observe_for_tests(
        Arc::clone(&shared.process.workers[0].log.log),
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
    hosting.remove(stream);
    assert_eq!((&mut removed).now_or_never(), None);
    let (free, freeing) = std::sync::mpsc::channel::<()>();
    drop_in_background(Slow(freeing));
    hosting.next_ended().await.unwrap();
    assert_eq!((&mut removed).now_or_never(), None, "its memory is not free yet");
    drop(free);
    assert_eq!(removed.await, None);
    assert_eq!(replica.report().keys, 0, "its data is freed in the background");
    assert!(reports.lock().unwrap().is_empty() && hosting.clusters.is_empty());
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

//! Random commands of the whole table, from several clients: a primary, its replica, and a node that loads a snapshot and the log after
//! it must have the same data. Keys expire and are evicted, clients block and are served by others, and scripts fail after writes.
//! In some sequences clients are paused, monitored and tracked. An export that begins in between must have the data of that moment.
//! A sample of the accesses must tell which keys exist.
//! The log is in memory and the test moves the clocks. Connections, replicas and RDB files are real. Not covered: failovers, plugins.
//!
//! `TENURE_SEED=7 cargo test -p tenure-tenant --lib replay::` repeats a sequence. See [`seeds`] for longer runs.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tenure_compat::{Generator, Script, seeds};
use tenure_engine::rdb::{self, Content, ExportError};
use tenure_engine::slices::SLICE_BYTES_MAX;
use tenure_engine::{AccessKind, DatabaseNumber, Image, Random, SampleRate};
use tenure_ownership::Standing;
use tenure_types::{ClusterSpec, EvictionPolicy};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

use super::store::Store;
use super::world::{Setup, World, run};
use crate::client::Client;
use crate::connection::Connection;
use crate::testing::{ELSEWHERE, request};

/// Default number of sequences. They take about ten seconds.
const SEQUENCES: u64 = 100;
/// Number of clients of the primary.
const CLIENTS: u64 = 3;
/// Requests after which every command is logged, tracked and monitored.
const OBSERVE: [&str; 3] = [
    "CONFIG SET commandlog-request-larger-than 0",
    "HOTKEYS START METRICS 2 CPU NET",
    "MONITOR",
];
/// Size of the socket buffers: more than all requests or replies of a sequence.
const SOCKET_BYTES: usize = 1 << 30;

#[test]
fn a_primary_a_replica_and_a_node_that_loads_a_snapshot_have_the_same_data() {
    let generator = generator();
    let mut totals = Totals::default();
    for seed in seeds(SEQUENCES).unwrap() {
        let mut sent = Sent {
            seed,
            script: String::new(),
        };
        run(replay(generator.sequence(seed), &mut sent, &mut totals));
    }
    println!("{totals:?}");
    if totals.sequences >= SEQUENCES {
        let counts = [
            totals.expired,
            totals.expired_fields,
            totals.evicted,
            totals.unblocked,
            totals.snapshots,
            totals.exports,
        ];
        assert!(
            counts.iter().all(|count| *count >= SEQUENCES / 10),
            "too little was tried: {totals:?}"
        );
    }
}

/// Returns a generator for the command table of the server.
pub(super) fn generator() -> Generator {
    let mut table = Vec::new();
    run(async {
        let primary = World::serving().await;
        let mut client = connect(&primary, 1);
        client
            .write_all(&[request("COMMAND"), request("QUIT")].concat())
            .await
            .unwrap();
        client.read_to_end(&mut table).await.unwrap();
    });
    Generator::for_replay(&table).unwrap()
}

/// Number of events in all sequences.
#[derive(Debug, Default)]
struct Totals {
    sequences: u64,
    expired: u64,
    expired_fields: u64,
    evicted: u64,
    /// Blocked requests that ended right after a request of another client.
    unblocked: u64,
    /// Snapshots that were loaded.
    snapshots: u64,
    /// Exports that were completed and compared.
    exports: u64,
}

/// Export of the primary, which is read as slowly as commands run.
struct Export {
    /// Digest of the data at its start.
    digest: u64,
    file: Vec<u8>,
}

impl Export {
    /// Returns `None` while a script is paused.
    fn begin(primary: &World) -> Option<Self> {
        let mut state = primary.replica.state.borrow_mut();
        state.script.is_none().then(|| {
            state.image.begin_export(Content::All, &[], usize::MAX);
            let digest = state.image.digest();
            Self {
                digest,
                file: Vec::new(),
            }
        })
    }

    /// Takes a part. Returns `None` after the last one, and when the export has failed.
    fn advance(mut self, primary: &World, totals: &mut Totals) -> Option<Self> {
        let image = &mut primary.replica.state.borrow_mut().image;
        match image.export_part() {
            Ok(Some(part)) => {
                self.file.extend(part);
                return Some(self);
            }
            Ok(None) => {
                let mut loaded = Image::new(*image.options());
                rdb::read(&self.file[..], &mut loaded, |_, _| true).unwrap();
                assert_eq!(loaded.digest(), self.digest, "the export has other data");
                totals.exports += 1;
            }
            Err(error) => assert_eq!(error, ExportError::DatabaseChanged),
        }
        None
    }
}

/// Commands that were sent so far. Printed when the test fails, also by a panic of the server.
pub(super) struct Sent {
    pub(super) seed: u64,
    pub(super) script: String,
}

impl Drop for Sent {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}TENURE_SEED={}", self.script, self.seed);
        }
    }
}

async fn replay(actions: Vec<String>, sent: &mut Sent, totals: &mut Totals) {
    let mut random = Random::new(sent.seed);
    let store = Store::default();
    let setup = Setup {
        snapshots: Some(store.clone()),
        slice_bytes_max: [SLICE_BYTES_MAX, 500][random.below(2)],
        spec: ClusterSpec {
            memory_bytes: [2 << 10, 8 << 10, 1 << 20][random.below(3)],
            eviction_policy: EvictionPolicy::ALL[random.below(EvictionPolicy::ALL.len())],
            ..ClusterSpec::default()
        },
        ..Setup::default()
    };
    let primary = World::serving_with(setup.clone()).await;
    let replica = primary.follower().await;
    let mut clients: Vec<_> = (1..=CLIENTS).map(|id| connect(&primary, id)).collect();
    let is_observed = random.below(4) == 0;
    let mut observer = connect(&primary, CLIENTS + 1);
    if is_observed {
        observer.write_all(&OBSERVE.map(request).concat()).await.unwrap();
    }
    let snapshot_at = random.below(actions.len());
    primary.replica.begin_turn().image().take_sample(SampleRate::ALL, false);
    let mut export = None;
    for (index, action) in actions.iter().enumerate() {
        export = export.or_else(|| Export::begin(&primary));
        export = export.and_then(|export| export.advance(&primary, totals));
        if is_observed && random.below(20) == 0 {
            let pause = ["CLIENT PAUSE 20 WRITE", "CLIENT PAUSE 5 ALL", "CLIENT UNPAUSE"][random.below(3)];
            sent.script += &format!("#client {CLIENTS}\n{pause}\n");
            observer.write_all(&request(pause)).await.unwrap();
        }
        let client = random.below(clients.len());
        sent.script += &format!("#client {client}\n{action}");
        let requests = Script::parse("random", action).unwrap().requests();
        clients[client].write_all(&requests).await.unwrap();
        // Actions without a pause between them can share a turn and a record.
        if random.below(2) == 0 {
            let blocked = primary.replica.frontend.blocked.len();
            pass(&primary, 0).await;
            totals.unblocked += blocked.saturating_sub(primary.replica.frontend.blocked.len()) as u64;
            // Compare at once: a later write could hide a difference.
            assert_same_data(&primary, &replica).await;
            pass(&primary, [0, 0, 1, 10, 100][random.below(5)]).await;
        }
        if index == snapshot_at {
            store.snapshot(&primary.log);
        }
    }
    // Let the clients finish what they have sent after a blocking command.
    while primary.replica.frontend.blocked_clients() > 0 {
        pass(&primary, 100).await;
    }
    assert_same_data(&primary, &replica).await;
    let loaded = primary.third_node_with(setup);
    loaded.until_standing(Standing::Replica).await;
    assert_same_data(&primary, &loaded).await;
    if !sent.script.to_uppercase().contains("SWAPDB") {
        assert_sample_has_all_writes(primary.replica.begin_turn().image());
    }

    assert_eq!(
        primary.replica.frontend.clients.list().len(),
        clients.len() + 1,
        "a connection has ended"
    );
    let stats = primary.replica.state.borrow().image.stats();
    totals.sequences += 1;
    totals.expired += stats.expired;
    totals.expired_fields += stats.expired_fields;
    totals.evicted += stats.evicted;
    totals.snapshots += store.given() as u64;
}

/// Compares the keys that the sample has seen written and not removed with those that a new sample finds.
fn assert_sample_has_all_writes(image: &mut Image) {
    let mut written = BTreeMap::new();
    for access in image.take_sample(SampleRate::ALL, false).accesses {
        match access.kind {
            AccessKind::Write => drop(written.insert(access.key, access)),
            AccessKind::Remove => drop(written.remove(&access.key)),
            AccessKind::Flush => written.retain(|_, write| write.database() != access.database()),
            AccessKind::Hit | AccessKind::Miss | AccessKind::Stored | AccessKind::Refused => {}
        }
    }
    image.end_sample();
    let batches = DatabaseNumber::all().map(|_| image.take_sample(SampleRate::ALL, true));
    for stored in batches.flat_map(|batch| batch.accesses) {
        let write = written.remove(&stored.key).expect("a key was written unnoticed");
        assert_eq!(write.expires_at, stored.expires_at);
    }
    written.retain(|_, write| write.expires_at.is_none());
    let stats = image.stats();
    assert!(
        written.len() as u64 <= stats.evicted + stats.expired_fields,
        "removed unnoticed: {written:?}"
    );
}

/// Advances the clock of the nodes and the paused clock of tokio, and lets all tasks run until they wait.
pub(super) async fn pass(primary: &World, millis: u64) {
    let time = Duration::from_millis(millis);
    primary.clock.advance(time);
    primary.renew().await;
    tokio::time::sleep(time.max(Duration::from_millis(1))).await;
}

/// Waits until a node has applied everything that the primary has written, and compares their data.
pub(super) async fn assert_same_data(primary: &World, other: &World) {
    let has_all = || {
        let (ours, theirs) = (primary.replica.state.borrow(), other.replica.state.borrow());
        let is_drained = ours.image.effects_bytes() == 0 && ours.pipeline.as_deref().unwrap().is_drained();
        is_drained && ours.committed_position() == theirs.committed_position()
    };
    other.until(has_all).await;
    let digest = |world: &World| world.replica.state.borrow().image.digest();
    assert_eq!(digest(primary), digest(other), "{:?} has other data", other.replica);
}

/// Opens a connection in memory.
pub(super) fn connect(world: &World, id: u64) -> DuplexStream {
    let (address, replica) = (ELSEWHERE.parse().unwrap(), Rc::clone(&world.replica));
    let client = Client::new(id, address, address, replica.clock().boot());
    let (theirs, ours) = duplex(SOCKET_BYTES);
    let table = Rc::new(crate::commands::table());
    tokio::task::spawn_local(Connection::new(
        ours,
        tenure_lobby::Seat::default(),
        client,
        replica,
        table,
        Rc::default(),
    ));
    theirs
}

//! Test environment: a log in memory, a writer that records the data after each write, an object store with faults, and a snapshotter.

use std::num::NonZeroU64;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutPayload};
use tenure_engine::slices::Slicing;
use tenure_engine::{DatabaseNumber, Effect, Image, ImageOptions, MetadataChange};
use tenure_log::{
    Append, Create, Draft, EngineVersion, Fence, Log, ManualClock, MemoryLog, MemoryOptions, StreamStatus,
};
use tenure_types::{Clock, Epoch, Incarnation, LeaseLength, Lsn, NodeId, Owner, StreamId, TenantId, WallTime};
use tenure_wire::control_v1 as wire;

use super::faults::{Faulty, splitmix};
use crate::objects::RetryPolicy;
use crate::position::LogPosition;
use crate::{LoadError, Loaded, Snapshotter, SnapshotterOptions, StartParser, Store};

pub(super) const RETRY_POLICY: RetryPolicy = RetryPolicy {
    request: Duration::from_secs(20),
    attempts: 3,
    pause: Duration::from_millis(1),
    parser: None,
};

/// Short timeouts for stores that hang, in real time.
const SHORT_RETRY_POLICY: RetryPolicy = RetryPolicy {
    request: Duration::from_millis(100),
    ..RETRY_POLICY
};

pub(super) const OPTIONS: ImageOptions = ImageOptions::unlimited(99, 0);

impl Store {
    /// Loads the newest intact snapshot without reporting progress.
    pub(super) async fn newest(&self, stream: StreamId, options: ImageOptions) -> Result<Option<Loaded>, LoadError> {
        self.load_newest(stream, &tenure_engine::rdb::Subset::all(), options, Arc::new(|_, _| {}))
            .await
    }
}

pub(super) struct World {
    pub(super) clock: Arc<ManualClock>,
    pub(super) log: MemoryLog,
    pub(super) faulty: Faulty,
    /// Handle to the same store without injected faults.
    pub(super) clean: Store,
    pub(super) snapshotter: Snapshotter,
    orders: Mutex<Vec<wire::StreamOrder>>,
    retry_policy: RetryPolicy,
    processes: u64,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        Self::over(Arc::new(InMemory::new()), seed)
    }

    /// Creates a world with the stream of this order and its owner.
    pub(super) async fn ordering(order: wire::StreamOrder) -> (Self, Writer) {
        let world = Self::new(1);
        let stream = StreamId::from_bits(order.stream);
        let writer = Writer::of(&world, stream, order.restore_window_seconds > 0).await;
        world.order(&[order]);
        (world, writer)
    }

    pub(super) fn over(objects: Arc<dyn ObjectStore>, seed: u64) -> Self {
        let clock = Arc::new(ManualClock::new());
        let log = MemoryLog::new(Arc::clone(&clock) as Arc<dyn Clock>, MemoryOptions::default());
        let faulty = Faulty::over(Arc::clone(&objects), seed);
        let clean = Store::new(objects, RETRY_POLICY);
        let snapshotter = snapshotter(&clock, &log, &faulty, RETRY_POLICY, 1);
        Self {
            clock,
            log,
            faulty,
            clean,
            snapshotter,
            orders: Mutex::default(),
            retry_policy: RETRY_POLICY,
            processes: 1,
        }
    }

    /// Creates a world whose snapshotter has short timeouts for the store.
    pub(super) fn impatient(seed: u64) -> Self {
        let mut world = Self::new(seed);
        world.retry_policy = SHORT_RETRY_POLICY;
        world.restart(&[]);
        world
    }

    /// Restarts the snapshotter with other options.
    pub(super) fn with_options(mut self, change: impl FnOnce(&mut SnapshotterOptions)) -> Self {
        let mut options = self.snapshotter.options.clone();
        change(&mut options);
        let store = Store::new(Arc::new(self.faulty.clone()), self.retry_policy);
        let clock = Arc::clone(&self.clock) as Arc<dyn Clock>;
        self.snapshotter = Snapshotter::new(options, Arc::new(self.log.clone()), store, clock, Arc::new(on_thread));
        self
    }

    /// Restarts the snapshotter with other parsers, which have this timeout.
    pub(super) fn with_parsers(mut self, start: StartParser, parser: Option<Duration>) -> Self {
        let store = Store::new(Arc::new(self.faulty.clone()), RetryPolicy { parser, ..RETRY_POLICY });
        let (options, clock) = (self.snapshotter.options.clone(), Arc::clone(&self.clock));
        self.snapshotter = Snapshotter::new(options, Arc::new(self.log.clone()), store, clock, start);
        self
    }

    /// Returns another snapshotter on the same store, which no control plane answers.
    pub(super) async fn another(&self, node: u64, platform: &str) -> Snapshotter {
        let mut another = snapshotter(&self.clock, &self.log, &self.faulty, self.retry_policy, 100 + node);
        (another.options.node, another.options.platform) = (NodeId::new(node), platform.to_owned());
        another.check_name().await;
        another
    }

    /// Starts a new process of the snapshotter with these orders.
    pub(super) fn restart(&mut self, orders: &[wire::StreamOrder]) {
        self.processes += 1;
        self.snapshotter = snapshotter(&self.clock, &self.log, &self.faulty, self.retry_policy, self.processes);
        self.order(orders);
    }

    pub(super) fn order(&self, orders: &[wire::StreamOrder]) {
        *self.orders.lock().unwrap() = orders.to_vec();
        self.answer(self.snapshotter.report());
    }

    fn answer(&self, report: wire::SnapshotterReport) {
        let orders = wire::SnapshotterOrders {
            works: true,
            streams: self.orders.lock().unwrap().clone(),
            // Present only until the store has a name.
            platform: report.store.is_empty().then(|| "ours".to_owned()),
            control_process: 1,
            ..wire::SnapshotterOrders::default()
        };
        self.snapshotter.handle_answer(report, orders);
    }

    /// Lets the snapshotter work until nothing is due.
    pub(super) async fn settle(&self) {
        self.accept_store().await;
        while self.snapshotter.pass().await {}
    }

    /// Gives the snapshotter these orders, and lets it work until nothing is due.
    pub(super) async fn carry_out(&self, orders: &[wire::StreamOrder]) {
        self.order(orders);
        self.settle().await;
    }

    /// Runs this many rounds. Before each, the writer writes enough for a snapshot to be due.
    pub(super) async fn run_rounds(&self, writer: &mut Writer, rounds: usize) {
        for _ in 0..rounds {
            writer.write_some(40).await;
            self.settle().await;
        }
    }

    /// Stores an object, without injected faults.
    pub(super) async fn put(&self, path: impl Into<Path>, bytes: impl Into<PutPayload>) {
        self.faulty.inner.put(&path.into(), bytes.into()).await.unwrap();
    }

    /// Lets the control plane accept the store, without receiving any other report.
    pub(super) async fn accept_store(&self) {
        let answer = || {
            self.answer(wire::SnapshotterReport {
                streams: Vec::new(),
                ..self.snapshotter.report()
            });
        };
        answer();
        self.snapshotter.check_name().await;
        answer();
    }

    /// Returns the report about a stream, which must not have been answered yet.
    pub(super) fn reported(&self, stream: StreamId) -> wire::StreamSnapshots {
        let report = self.snapshotter.report();
        let reported = report
            .streams
            .into_iter()
            .find(|reported| reported.stream == stream.to_bits());
        reported.expect("the report contains the stream")
    }

    pub(super) async fn status(&self, stream: StreamId) -> StreamStatus {
        let answer = self.log.describe(vec![stream]).next().await.unwrap();
        answer.outcome.unwrap().expect("the stream exists")
    }

    /// Returns the digest of the data that a data node would load.
    pub(super) async fn restored(&self, stream: StreamId) -> u64 {
        self.read(stream).await.0.digest()
    }

    /// Loads a stream like a data node: the newest snapshot, then the log.
    async fn read(&self, stream: StreamId) -> (Image, LogPosition) {
        let loaded = self.clean.newest(stream, OPTIONS).await.unwrap();
        let (mut image, mut position) = match loaded {
            Some(loaded) => {
                let position = LogPosition {
                    tail: loaded.manifest.lsn,
                    chain: loaded.manifest.chain,
                };
                (loaded.image, position)
            }
            None => (Image::new(OPTIONS), LogPosition::start_of(stream)),
        };
        let tail = self.status(stream).await.description.tail;
        let mut tailing = self.log.tail(stream, Lsn::after(position.tail).unwrap());
        while position.tail < tail {
            let batch = tailing
                .next()
                .await
                .unwrap()
                .expect("the log continues after the snapshot");
            for (lsn, record) in batch.numbered() {
                position = position.after(lsn, record).expect("the records fit the snapshot");
                image
                    .replay_record(record.epoch, record.written_at, &record.payload)
                    .unwrap();
            }
        }
        (image, position)
    }
}

/// Starts a parser on a thread, which ends when its socket is closed.
pub(super) fn on_thread(socket: UnixStream, _: crate::ParserMemory) -> std::io::Result<Box<dyn Send>> {
    Ok(Box::new(std::thread::spawn(|| crate::serve_job(socket, 7))))
}

fn snapshotter(
    clock: &Arc<ManualClock>,
    log: &MemoryLog,
    objects: &Faulty,
    retry_policy: RetryPolicy,
    process: u64,
) -> Snapshotter {
    let options = SnapshotterOptions {
        // 30 records of `write_some`, each charged with about 180 bytes, exceed this limit, and 40 do not reach twice the limit.
        replay_bytes_min: 4500,
        ..SnapshotterOptions::new(NodeId::new(1), NonZeroU64::new(splitmix(process)).unwrap())
    };
    let store = Store::new(Arc::new(objects.clone()), retry_policy);
    Snapshotter::new(
        options,
        Arc::new(log.clone()),
        store,
        Arc::clone(clock) as Arc<dyn Clock>,
        Arc::new(on_thread),
    )
}

pub(super) fn order_of(stream: StreamId) -> wire::StreamOrder {
    wire::StreamOrder {
        stream: stream.to_bits(),
        tenant: 1,
        cluster: "orders".to_owned(),
        shard: "0001".to_owned(),
        slots: vec![wire::SlotRange { first: 0, last: 16383 }],
        ..wire::StreamOrder::default()
    }
}

/// Owner of a stream. Records the data after each write.
pub(super) struct Writer {
    clock: Arc<ManualClock>,
    log: MemoryLog,
    stream: StreamId,
    incarnation: Incarnation,
    epoch: Epoch,
    position: LogPosition,
    image: Image,
    pub(super) engine_version: EngineVersion,
    /// Time of each record, with the digest of the data after it.
    pub(super) moments: Vec<(WallTime, u64)>,
}

impl Writer {
    /// Creates a stream and becomes its owner.
    pub(super) async fn of(world: &World, stream: StreamId, restore_window: bool) -> Self {
        let create = Create {
            stream,
            tenant: TenantId::new(1),
            restore_window,
        };
        world.log.create(create).await.unwrap();
        let incarnation = Incarnation::new(7).unwrap();
        let fence = Fence::by_control_plane(
            stream,
            Epoch::NONE,
            Owner::new(NodeId::new(1), incarnation),
            LeaseLength::from_millis(1000).unwrap(),
        );
        let granted = world.log.fence(fence).await.unwrap();
        Self {
            clock: Arc::clone(&world.clock),
            log: world.log.clone(),
            stream,
            incarnation,
            epoch: granted.epoch,
            position: LogPosition::start_of(stream),
            image: Image::new(OPTIONS),
            engine_version: EngineVersion::new(1),
            moments: Vec::new(),
        }
    }

    pub(super) fn begin_with(&mut self, image: Image) {
        self.image = image;
    }

    pub(super) fn digest(&self) -> u64 {
        self.image.digest()
    }

    /// Writes one record, a second after the previous one.
    pub(super) async fn write(&mut self, effects: &[Effect<'_>]) {
        self.clock.advance(Duration::from_secs(1));
        for effect in effects {
            self.image.write(effect.clone()).unwrap();
        }
        let payload = self.image.take_effects().into();
        self.append(payload).await;
    }

    /// Writes a turn with this many slices, a second after the previous one. Only the first `sent` slices reach the log.
    pub(super) async fn write_slices(&mut self, slices: usize, sent: usize) {
        const SLICE_BYTES: usize = 100;
        self.clock.advance(Duration::from_secs(1));
        // Leaves space for the key in the last slice.
        let value = vec![b'v'; slices * SLICE_BYTES - SLICE_BYTES / 2];
        let set = Effect::set(b"sliced", &value);
        let mut encoded = Vec::new();
        set.encode(&mut encoded);
        let mut slicing = Slicing::of(encoded, SLICE_BYTES);
        for _ in 0..sent {
            let payload = slicing.next_payload().expect("there are as many slices");
            if slicing.bytes_left() == 0 {
                self.image.write(set.clone()).unwrap();
                drop(self.image.take_effects());
            }
            self.append(payload).await;
        }
    }

    /// Continues in a new epoch.
    pub(super) async fn fence(&mut self) {
        let fence = Fence::by_control_plane(
            self.stream,
            self.epoch,
            Owner::new(NodeId::new(1), self.incarnation),
            LeaseLength::from_millis(1000).unwrap(),
        );
        self.epoch = self.log.fence(fence).await.unwrap().epoch;
    }

    pub(super) async fn release(&self) {
        let (stream, epoch, incarnation) = (self.stream, self.epoch, self.incarnation);
        self.log
            .release(tenure_log::Release {
                stream,
                epoch,
                incarnation,
            })
            .await
            .unwrap();
    }

    /// Continues after the log has lost records, with the remaining ones, as the next owner does.
    pub(super) async fn continue_with_remaining_records(&mut self, world: &World) {
        (self.image, self.position) = world.read(self.stream).await;
        let left = world.status(self.stream).await.description;
        self.epoch = left.ownership.unwrap().epoch;
        self.fence().await;
    }

    async fn append(&mut self, payload: Bytes) {
        let written_at = self.clock.wall();
        let draft = Draft {
            epoch: self.epoch,
            incarnation: self.incarnation,
            written_at,
            engine_version: self.engine_version,
            payload,
        };
        let prev_lsn = self.position.tail;
        let lsn = Lsn::after(prev_lsn).unwrap();
        let record = draft.close(lsn, self.position.chain);
        self.position = self.position.after(lsn, &record).unwrap();
        let append = Append {
            stream: self.stream,
            epoch: self.epoch,
            incarnation: self.incarnation,
            under_lease: true,
            prev_lsn,
            records: vec![record],
        };
        self.log.append(append).await.unwrap();
        self.moments.push((written_at, self.digest()));
    }

    /// Writes this many records of 1 MiB each, which cannot be compressed.
    pub(super) async fn write_large(&mut self, records: u64) {
        for _ in 0..records {
            let lsn = Lsn::count(self.position.tail);
            let key = format!("large:{lsn}");
            let value: Vec<u8> = (0..1 << 17)
                .flat_map(|at| splitmix(lsn << 32 | at).to_le_bytes())
                .collect();
            let set = Effect::set(key.as_bytes(), &value);
            self.write(&[set]).await;
        }
    }

    /// Writes this many records of about 100 bytes each, always with new keys.
    pub(super) async fn write_new(&mut self, records: u64) {
        for _ in 0..records {
            let lsn = Lsn::count(self.position.tail);
            let (key, value) = (format!("new:{lsn}"), format!("{:0100}", splitmix(lsn)));
            let set = Effect::set(key.as_bytes(), value.as_bytes());
            self.write(&[set]).await;
        }
    }

    /// Writes this many records of about 100 bytes each, with recurring keys in several databases, and a library of functions.
    pub(super) async fn write_some(&mut self, records: u64) {
        for _ in 0..records {
            let number = splitmix(Lsn::count(self.position.tail));
            let (key, value) = (format!("key:{}", number % 50), format!("{number:0100}"));
            let set = Effect::set(key.as_bytes(), value.as_bytes());
            self.image
                .select(DatabaseNumber::new(number % 50 % 3).unwrap_or_default());
            let code = format!("#!lua name=l\n{}", number % 1000);
            let (name, code) = (b"l", code.as_bytes());
            self.write(&[set, Effect::Metadata(MetadataChange::SetLibrary { name, code })])
                .await;
            self.image.select(DatabaseNumber::FIRST);
        }
    }
}

//! Helpers for the rules: an owner that fences and appends, and functions that retry until the outcome is known.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use tenure_types::{Epoch, Incarnation, LeaseLength, Lsn, NodeId, Owner, StreamId, TenantId, WallTime};

use super::World;
use crate::{
    Append, AppendVerdict, CallError, Chain, Create, Draft, EngineVersion, Fence, Granted, Log, Record, Release, Renew,
    Renewed, Reply, StreamPoint, StreamStatus, TAIL_BATCH_PAYLOAD_BYTES_MAX, TAIL_BATCH_RECORDS_MAX, TailBatch,
    Tailing, Trim, Unknown, Unsettled,
};

/// Maximum number of attempts for a call with an unknown outcome. Together with `PAUSE` this allows 60 s.
const ATTEMPTS_MAX: usize = 600;
const PAUSE: Duration = Duration::from_millis(100);

/// Repeats a call until its outcome is known.
pub(super) async fn settled<T, R>(world: &impl World, mut call: impl FnMut() -> Reply<T, R>) -> Result<T, R> {
    for _ in 0..ATTEMPTS_MAX {
        match call().await {
            Ok(answer) => return Ok(answer),
            Err(CallError::Refused(refused)) => return Err(refused),
            Err(CallError::Unknown(_)) => world.advance(PAUSE).await,
        }
    }
    panic!("the outcome is still unknown after {ATTEMPTS_MAX} attempts")
}

/// Creates a new stream.
pub(super) async fn new_stream(world: &impl World) -> StreamId {
    let stream = world.fresh_stream_id();
    create(world, create_of(stream)).await;
    stream
}

/// Creates a stream, and fences it for owner 1.
pub(super) async fn owned_stream(world: &impl World) -> (StreamId, Writer) {
    let stream = new_stream(world).await;
    (stream, Writer::fencing(world, stream, 1).await)
}

pub(super) fn create_of(stream: StreamId) -> Create {
    Create::new(stream, TenantId::new(1))
}

pub(super) async fn create(world: &impl World, create: Create) {
    settled(world, || world.log().create(create)).await.unwrap();
}

pub(super) fn owner(number: u64) -> Owner {
    Owner::new(NodeId::new(number), Incarnation::new(number).unwrap())
}

pub(super) fn at(number: u64) -> Lsn {
    Lsn::new(number).unwrap()
}

/// Lease that any quorum allows: the maximum divided by `divisor`.
pub(super) fn part_of_lease_max(world: &impl World, divisor: u32) -> LeaseLength {
    LeaseLength::from_millis(world.lease_max().as_millis() / divisor).unwrap()
}

/// Creates a fence by the control plane.
pub(super) fn fence_of(world: &impl World, stream: StreamId, expect_epoch: Epoch, owner: Owner) -> Fence {
    let lease = part_of_lease_max(world, 2);
    Fence::by_control_plane(stream, expect_epoch, owner, lease)
}

pub(super) async fn fence(world: &impl World, fence: Fence) -> Granted {
    settled(world, || world.log().fence(fence)).await.unwrap()
}

/// Returns the status of an existing stream.
pub(super) async fn describe(world: &impl World, stream: StreamId) -> StreamStatus {
    let log = world.log();
    let described = settled::<_, Unknown>(world, || {
        let mut answers = log.describe(vec![stream]);
        Box::pin(async move {
            let answer = answers.next().await.expect("one answer per stream");
            answer.outcome.map_err(CallError::Unknown)
        })
    });
    described.await.unwrap().expect("the stream exists")
}

/// Repeats `attempt` until it returns a value. Fails after the maximum number of attempts.
pub(super) async fn eventually<T>(world: &impl World, what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    for _ in 0..ATTEMPTS_MAX {
        match attempt().await {
            Some(found) => return found,
            None => world.advance(PAUSE).await,
        }
    }
    panic!("{what}: not reached after {ATTEMPTS_MAX} attempts")
}

/// Reader that resumes after its last record if it is interrupted, or if a lagging node doesn't know the stream yet.
/// Every caller has to do this.
pub(super) struct Reader {
    log: Arc<dyn Log>,
    stream: StreamId,
    next: Lsn,
    tailing: Tailing,
}

impl Reader {
    pub(super) fn at(world: &impl World, stream: StreamId, from: u64) -> Self {
        let (log, next) = (world.log(), at(from));
        let tailing = log.tail(stream, next);
        Self {
            log,
            stream,
            next,
            tailing,
        }
    }

    /// Returns the next batch, which must follow the previous one.
    pub(super) async fn batch(&mut self) -> TailBatch {
        for _ in 0..ATTEMPTS_MAX {
            match self.tailing.next().await.expect("a tail ends only after an error") {
                Ok(batch) => return self.checked(batch),
                Err(error) if error.is_retryable() => self.tailing = self.log.tail(self.stream, self.next),
                Err(error) => panic!("reading from {}: {error}", self.next),
            }
        }
        panic!("nothing to read in {ATTEMPTS_MAX} attempts")
    }

    /// Whether there is currently nothing to read.
    pub(super) fn waits(&mut self) -> bool {
        match self.tailing.next().now_or_never() {
            None => true,
            Some(Some(Err(error))) if error.is_retryable() => {
                self.tailing = self.log.tail(self.stream, self.next);
                true
            }
            Some(_) => false,
        }
    }

    fn checked(&mut self, batch: TailBatch) -> TailBatch {
        assert_eq!(batch.first, self.next, "there is no gap between batches");
        assert!(
            batch.records.len() <= TAIL_BATCH_RECORDS_MAX,
            "batches are limited in records"
        );
        let bytes: usize = batch.records.iter().map(|record| record.payload.len()).sum();
        assert!(
            batch.records.len() == 1 || bytes <= TAIL_BATCH_PAYLOAD_BYTES_MAX,
            "batches are limited in bytes"
        );
        let (last, _) = batch.numbered().last().expect("a batch is never empty");
        assert!(batch.tail >= last, "the tail is not before the last record");
        self.next = last.next().expect("no stream gets that long");
        batch
    }
}

/// Reads `count` records from position `from` on.
pub(super) async fn read(world: &impl World, stream: StreamId, from: u64, count: usize) -> Vec<Record> {
    let mut reader = Reader::at(world, stream, from);
    let mut records = Vec::new();
    while records.len() < count {
        records.extend(reader.batch().await.records);
    }
    records
}

/// Owner of one epoch, with all records that it closed in it.
pub(super) struct Writer {
    log: Arc<dyn Log>,
    pub(super) stream: StreamId,
    pub(super) owner: Owner,
    pub(super) granted: Granted,
    pub(super) closed: Vec<Record>,
}

impl Writer {
    /// Makes writer `number` the owner, whatever the current epoch is, and starts at the tail.
    pub(super) async fn fencing(world: &impl World, stream: StreamId, number: u64) -> Self {
        let current = describe(world, stream).await.description.ownership;
        let expect_epoch = current.map_or(Epoch::NONE, |current| current.epoch);
        let granted = fence(world, fence_of(world, stream, expect_epoch, owner(number))).await;
        Self::granted(world, stream, owner(number), granted)
    }

    pub(super) fn granted(world: &impl World, stream: StreamId, owner: Owner, granted: Granted) -> Self {
        Self {
            log: world.log(),
            stream,
            owner,
            granted,
            closed: Vec::new(),
        }
    }

    /// Returns another incarnation of the same owner, as if its process had been started a second time.
    pub(super) fn reloaded(&self, incarnation: u64) -> Self {
        let owner = Owner {
            incarnation: Incarnation::new(incarnation).unwrap(),
            ..self.owner
        };
        let granted = Granted {
            tail: self.tail(),
            chain: self.chain(),
            ..self.granted
        };
        Self {
            log: Arc::clone(&self.log),
            stream: self.stream,
            owner,
            granted,
            closed: Vec::new(),
        }
    }

    /// Returns the same owner with another epoch.
    pub(super) fn in_epoch(&self, epoch: Epoch) -> Self {
        let granted = Granted { epoch, ..self.granted };
        Self {
            log: Arc::clone(&self.log),
            stream: self.stream,
            owner: self.owner,
            granted,
            closed: Vec::new(),
        }
    }

    /// Submits an append without waiting for the answer.
    pub(super) fn submit_without_waiting(&mut self, payload: &str) {
        let append = self.write(payload);
        drop(self.log.append(append));
    }

    /// Position of the last closed record.
    pub(super) fn tail(&self) -> Option<Lsn> {
        Lsn::new(Lsn::count(self.granted.tail) + self.closed.len() as u64)
    }

    fn chain(&self) -> Chain {
        self.closed.last().map_or(self.granted.chain, |record| record.chain)
    }

    /// Closes a record and returns an append with it.
    pub(super) fn write(&mut self, payload: &str) -> Append {
        let lsn = Lsn::after(self.tail()).unwrap();
        let draft = Draft {
            epoch: self.granted.epoch,
            incarnation: self.owner.incarnation,
            written_at: WallTime::from_unix_millis(1_700_000_000_000),
            engine_version: EngineVersion::new(1),
            payload: Bytes::copy_from_slice(payload.as_bytes()),
        };
        let record = draft.close(lsn, self.chain());
        self.closed.push(record);
        self.appending(lsn.get(), lsn.get())
    }

    /// Creates an append of the records from `first` to `last`.
    pub(super) fn appending(&self, first: u64, last: u64) -> Append {
        let base = Lsn::count(self.granted.tail);
        let index = |lsn: u64| usize::try_from(lsn - base).unwrap();
        Append {
            stream: self.stream,
            epoch: self.granted.epoch,
            incarnation: self.owner.incarnation,
            under_lease: true,
            prev_lsn: Lsn::new(first - 1),
            records: self.closed[index(first) - 1..index(last)].to_vec(),
        }
    }

    /// Sends an append until its outcome is known.
    pub(super) async fn append(&self, world: &impl World, append: &Append) -> Result<AppendVerdict, Unsettled> {
        settled(world, || self.log.append(append.clone()))
            .await
            .map(|appended| appended.verdict)
    }

    /// Closes and appends `records` records, one at a time.
    pub(super) async fn write_through(&mut self, world: &impl World, records: usize) {
        for _ in 0..records {
            let append = self.write("x");
            let lsn = self.tail().unwrap();
            assert_eq!(self.append(world, &append).await, Ok(AppendVerdict::Ok { lsn }));
        }
    }

    pub(super) fn renewing(&self) -> Renew {
        Renew {
            stream: self.stream,
            epoch: self.granted.epoch,
            incarnation: self.owner.incarnation,
            under_lease: true,
        }
    }

    pub(super) fn releasing(&self) -> Release {
        Release {
            stream: self.stream,
            epoch: self.granted.epoch,
            incarnation: self.owner.incarnation,
        }
    }

    /// Renews this stream alone, until the outcome is known.
    pub(super) async fn renew(&self, world: &impl World) -> Result<Renewed, crate::NotHeld> {
        settled(world, || {
            let mut answers = self.log.renew(vec![self.renewing()]);
            Box::pin(async move { answers.next().await.expect("one answer per stream").outcome })
        })
        .await
    }

    /// Renews until the leader knows the remaining time of old leases.
    pub(super) async fn clear_in(&self, world: &impl World) -> Duration {
        eventually(world, "a clear_in", async || self.renew(world).await.unwrap().clear_in).await
    }

    /// Position `lsn` with its chain.
    pub(super) fn point(&self, lsn: u64) -> StreamPoint {
        let index = usize::try_from(lsn - Lsn::count(self.granted.tail)).unwrap();
        StreamPoint {
            lsn: at(lsn),
            chain: self.closed[index - 1].chain,
        }
    }

    pub(super) fn trimming(&self, upto: u64, second_newest: u64, newest: u64) -> Trim {
        let (second_newest, newest) = (self.point(second_newest), self.point(newest));
        Trim {
            stream: self.stream,
            upto: at(upto),
            newest,
            second_newest,
            archived: None,
        }
    }
}

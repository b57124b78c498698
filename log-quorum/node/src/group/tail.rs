//! Reader of a stream's committed records. Works on any node, up to the last applied record.
//! Returns every record once, in order and without gaps, and reads no further than requested. Trimmed records cause an
//! error and are never skipped. A waiting reader costs one notification per change and does not slow down writers. Old
//! records that are no longer in memory are read on other threads, for a few readers at a time, without holding a
//! lock. Tenants take turns at that, each for a limited number of bytes. A reader has at most one batch and one entry in memory. Its first batch is
//! small, and each may be twice as large as the previous one, so a client that reconnects again and again without
//! reading costs the committing thread almost nothing.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex as StdMutex, PoisonError, Weak};

use bytes::Bytes;
use openraft::EntryPayload;
use prost::Message;
use tenure_log::{TAIL_BATCH_PAYLOAD_BYTES_MAX, TAIL_BATCH_RECORDS_MAX, TailBatch, TailError, Unknown};
use tenure_log_protocol::{Chain, Record};
use tenure_log_storage::{BlockFileError, ReadError};
use tenure_types::{Lsn, StreamId, TenantId};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

use super::index::StoredRun;
use super::records;
use super::state::{Readers, SharedState};
use crate::raft::group_snapshot::{GroupSnapshot, SnapshotError};
use crate::raft::log_store::LogStore;

/// Maximum payload of a reader's first batch, which is built before it is known whether the client reads it.
const FIRST_BATCH_PAYLOAD_BYTES: usize = TAIL_BATCH_PAYLOAD_BYTES_MAX / 16;

/// Bytes of entries and blocks after which a reader of old records waits for another turn. A small record may be in a
/// large entry, so the payload of a batch doesn't limit them.
const TURN_BYTES: usize = 1 << 20;

/// Reader of one stream.
pub(crate) struct Reader {
    store: LogStore,
    state: SharedState,
    /// Permits to read old records, shared by all readers of the group.
    old_reads: Arc<OldReads>,
    stream: StreamId,
    next: Lsn,
    /// Maximum payload of the next batch. A single record may exceed it.
    payload_bytes_max: usize,
    counted: Arc<Readers>,
}

/// Permits to read old records. Only one reader of each tenant is in their queue, and its others wait behind that one.
pub(crate) struct OldReads {
    permits: Arc<Semaphore>,
    /// Queues of the tenants that wait.
    queues: StdMutex<BTreeMap<Option<TenantId>, Weak<Mutex<()>>>>,
}

/// Result of looking up a position.
enum Lookup {
    Batch(BatchSource),
    /// There is no record at the position yet.
    Nothing,
}

/// Locations of the records of one batch.
struct BatchSource {
    store: LogStore,
    stream: StreamId,
    /// Tenant in whose turns old records are read. `None` for the node itself.
    tenant: Option<TenantId>,
    next: Lsn,
    payload_bytes_max: usize,
    runs: Vec<StoredRun>,
    /// Snapshot with the blocks of the runs, kept alive if it is replaced meanwhile.
    snapshot: Option<Arc<GroupSnapshot>>,
    tail: Lsn,
}

impl Reader {
    /// Creates a reader of `stream`, starting at `from`.
    pub(crate) fn new(
        store: LogStore,
        state: SharedState,
        old_reads: Arc<OldReads>,
        stream: StreamId,
        from: Lsn,
    ) -> Self {
        let counted = state.lock().reader();
        Self {
            store,
            state,
            old_reads,
            stream,
            next: from,
            payload_bytes_max: FIRST_BATCH_PAYLOAD_BYTES,
            counted,
        }
    }

    /// Waits for a record at the current position, and returns a batch from there.
    pub(crate) async fn next_batch(&mut self) -> Result<TailBatch, TailError> {
        loop {
            let changes = self.state.lock().changes_of(self.stream).ok_or(TailError::NoStream)?;
            let changed = changes.notified();
            tokio::pin!(changed);
            // Registered before the lookup, so that no change between the lookup and the wait is missed.
            changed.as_mut().enable();
            match self.find(TAIL_BATCH_RECORDS_MAX)? {
                Lookup::Batch(source) => return self.read(source).await,
                Lookup::Nothing => changed.await,
            }
        }
    }

    /// Returns the stream's checksum at the position, or `None` if there is no record, or no longer.
    pub(crate) async fn chain(mut self) -> Result<Option<Chain>, Unknown> {
        let Ok(Lookup::Batch(source)) = self.find(1) else {
            return Ok(None);
        };
        // Not behind the readers of the tenant, because the trims of all tenants wait for this.
        match self.read(BatchSource { tenant: None, ..source }).await {
            Ok(batch) => Ok(batch.records.first().map(|record| record.chain)),
            Err(TailError::Interrupted(unknown)) => Err(unknown),
            Err(TailError::Trimmed { .. } | TailError::NoStream) => Ok(None),
        }
    }

    fn find(&self, runs_max: usize) -> Result<Lookup, TailError> {
        let state = self.state.lock();
        let stream = state.table.stream(self.stream).ok_or(TailError::NoStream)?;
        if let Some(trim) = stream.trim_point().filter(|trim| *trim >= self.next) {
            return Err(TailError::Trimmed { trim });
        }
        match stream.tail().filter(|tail| *tail >= self.next) {
            None => Ok(Lookup::Nothing),
            Some(tail) => Ok(Lookup::Batch(BatchSource {
                store: self.store.clone(),
                stream: self.stream,
                tenant: Some(stream.tenant()),
                next: self.next,
                payload_bytes_max: self.payload_bytes_max,
                runs: state.runs_from(self.stream, self.next, runs_max),
                snapshot: state.snapshot.clone(),
                tail,
            })),
        }
    }

    async fn read(&mut self, source: BatchSource) -> Result<TailBatch, TailError> {
        let tail = source.tail;
        let mut read = source.in_memory();
        if read.records.is_empty() {
            read = self.read_old(source).await?;
        }
        // Empty only if the stream or its entries were removed meanwhile.
        if read.records.is_empty() {
            return Err(TailError::Interrupted(Unknown::Discarded));
        }
        self.counted.note(read.payload_bytes);
        self.payload_bytes_max = (2 * self.payload_bytes_max).min(TAIL_BATCH_PAYLOAD_BYTES_MAX);
        let first = std::mem::replace(&mut self.next, read.next);
        Ok(TailBatch {
            first,
            records: read.records,
            tail,
        })
    }

    /// Reads old records from the disk, in as many turns as the batch takes. Ending the batch after one turn would cost
    /// a quiet stream among busy ones a round trip for every few records.
    async fn read_old(&self, mut source: BatchSource) -> Result<Collected, TailError> {
        let mut collected = Collected::from(source.next, source.payload_bytes_max);
        while !source.runs.is_empty() {
            let permit = self.old_reads.acquire(source.tenant).await;
            let reading = move || {
                // Held until the read ends, even if the reader is dropped meanwhile.
                let _permit = permit;
                source.on_disk(&mut collected).map(|()| (source, collected))
            };
            let read = self.store.cold_reads().run(reading).await;
            (source, collected) = read.flatten().map_err(|error| {
                if is_damage(&error) {
                    self.counted.note_damage();
                }
                let error: &dyn std::error::Error = &error;
                tracing::error!(stream = %self.stream, next = %self.next, error, "old records could not be read");
                TailError::Interrupted(Unknown::Discarded)
            })?;
        }
        Ok(collected)
    }
}

impl OldReads {
    /// Creates this number of permits.
    pub(crate) fn new(permits: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(permits)),
            queues: StdMutex::default(),
        }
    }

    /// Waits for a permit. There always is one, because the semaphore is never closed.
    async fn acquire(&self, tenant: Option<TenantId>) -> Option<OwnedSemaphorePermit> {
        let queue = self.queue_of(tenant);
        let _first = queue.lock().await;
        Arc::clone(&self.permits).acquire_owned().await.ok()
    }

    fn queue_of(&self, tenant: Option<TenantId>) -> Arc<Mutex<()>> {
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = queues.get(&tenant).and_then(Weak::upgrade).unwrap_or_default();
        queues.insert(tenant, Arc::downgrade(&queue));
        queue
    }
}

impl BatchSource {
    /// Returns the records up to the first one that is not in memory.
    fn in_memory(&self) -> Collected {
        let mut collected = Collected::from(self.next, self.payload_bytes_max);
        let mut entry = None;
        for stored in &self.runs {
            let StoredRun::Entry(run) = stored else { break };
            let is_open = entry.as_ref().is_some_and(|(index, _)| *index == run.entry);
            if !is_open {
                entry = self.store.cached(run.entry).map(|entry| (run.entry, entry));
            }
            let Some((_, entry)) = &entry else { break };
            if !collected.add_run(stored, records::in_entry(entry, run)) {
                break;
            }
        }
        collected
    }

    /// Adds records from memory or disk for one turn, and keeps only the runs that are left for the next. May block.
    /// Copies the payloads, so that a small record does not keep its whole entry in memory.
    fn on_disk(&mut self, collected: &mut Collected) -> io::Result<()> {
        let (mut entry, mut read_bytes) = (None, 0);
        let mut runs = std::mem::take(&mut self.runs).into_iter();
        while let Some(stored) = &runs.next() {
            let mut records = match stored {
                StoredRun::Block(run) => {
                    let Some(snapshot) = &self.snapshot else { break };
                    let block = snapshot.records(run.block)?;
                    read_bytes += block.encoded_len();
                    records::in_block(&block, self.stream, run)
                }
                StoredRun::Entry(run) => {
                    let is_open = entry.as_ref().is_some_and(|(index, _)| *index == run.entry);
                    if !is_open {
                        let read = self.store.read_now(run.entry..run.entry + 1, 0)?.pop();
                        if let Some(EntryPayload::Normal(batch)) = read.as_ref().map(|entry| &entry.payload) {
                            read_bytes += batch.0.len();
                        }
                        entry = read.map(|entry| (run.entry, entry));
                    }
                    let Some((_, entry)) = &entry else { break };
                    records::in_entry(entry, run)
                }
            };
            for record in &mut records {
                record.payload = Bytes::copy_from_slice(&record.payload);
            }
            if !collected.add_run(stored, records) {
                break;
            }
            if read_bytes >= TURN_BYTES {
                self.runs = runs.collect();
                break;
            }
        }
        Ok(())
    }
}

/// Consecutive records.
struct Collected {
    records: Vec<Record>,
    payload_bytes: usize,
    payload_bytes_max: usize,
    /// Position after the last record.
    next: Lsn,
}

impl Collected {
    fn from(next: Lsn, payload_bytes_max: usize) -> Self {
        Self {
            records: Vec::new(),
            payload_bytes: 0,
            payload_bytes_max,
            next,
        }
    }

    /// Adds the next records of a run. Returns `false` if a record is missing or does not fit, which ends the batch.
    fn add_run(&mut self, stored: &StoredRun, records: Vec<Record>) -> bool {
        for (lsn, record) in Lsn::all_after(Lsn::new(stored.first().get() - 1)).zip(records) {
            if lsn < self.next {
                continue;
            }
            if lsn > self.next || !self.takes(&record) {
                return false;
            }
            self.next = lsn.next().unwrap_or(lsn);
            self.payload_bytes += record.payload.len();
            self.records.push(record);
        }
        true
    }

    /// Whether a record fits. The first one always does.
    fn takes(&self, record: &Record) -> bool {
        let fits = self.payload_bytes + record.payload.len() <= self.payload_bytes_max;
        self.records.is_empty() || (fits && self.records.len() < TAIL_BATCH_RECORDS_MAX)
    }
}

/// Whether the error means damaged data, and not a failed read.
fn is_damage(error: &io::Error) -> bool {
    let Some(error) = error.get_ref() else { return false };
    let in_journal = error.downcast_ref::<ReadError>();
    let in_snapshot = error.downcast_ref::<SnapshotError>();
    matches!(in_journal, Some(ReadError::Damaged { .. }))
        || matches!(in_snapshot, Some(SnapshotError::File(BlockFileError::Damaged { .. })))
}

#[cfg(test)]
mod tests;

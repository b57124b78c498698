//! Job: one task on one stream, with the memory that is reserved for it.
//! Guarantees that a job ends: at its deadline, when its order is withdrawn, or when it is an import and the writes of another tenant
//! wait for its memory. It reserves more than half of the memory only for data that it is known to have, so no limit that a tenant chooses
//! makes another wait. Only parsers know the size of data, and they may lie. So a job that holds more than the limits in the orders vouch for
//! gives way to any waiting tenant, after the time that so much data would take. So does every import, fork and restore. Leaves to the `scheduler` when it begins.

use std::future::pending;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tenure_types::{BootTime, Clock, StreamId};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::failure::{Failure, Retry};
use crate::orders::{Order, Orders, Origin};
use crate::parser::Parser;
use crate::scheduler::{Scheduler, Task};
use crate::store::StreamContents;

/// Time in which a job that was stopped can remove its unfinished uploads.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Memory that a byte of records is expected to take when it is applied. A job that needs more begins again.
const MEMORY_PER_RECORD_BYTE: u64 = 4;

/// Memory that a job reserves besides that for the data which is known, in bytes.
const UNKNOWN_BYTES: u64 = 32 << 20;

/// Time that a snapshot of small keys takes for each MiB of their memory.
const SNAPSHOT_TIME_PER_MIB: Duration = Duration::from_millis(10);

/// Time of a job whose replay is cut, as a multiple of the time for its snapshot.
const SNAPSHOT_TIMES_PER_JOB: u32 = 3;

/// Minimum time for which a job keeps memory that nothing vouches for.
const UNVOUCHED_TURN_MIN: Duration = Duration::from_secs(60);

/// Number of such turns that a job gets after a failure. With a slow store, an honest one would otherwise never end.
const RETRY_TURNS: u32 = 3;

/// Running job. Its memory is free when it is dropped, also if its work was abandoned.
pub(crate) struct Job<'a> {
    pub(crate) order: &'a Order,
    pub(crate) task: Task,
    pub(crate) began: BootTime,
    pub(crate) reserved_bytes: u64,
    /// See [`vouched_bytes`].
    pub(crate) vouched_bytes: u64,
    /// Whether the last job of the stream has failed.
    pub(crate) is_retry: bool,
    /// Notified while any tenant waits for the part of the memory that the job has.
    pub(crate) waiting: &'a Notify,
    pub(crate) scheduler: &'a Mutex<Scheduler>,
    pub(crate) clock: &'a dyn Clock,
}

/// Result of a job.
pub(crate) enum Ended {
    Done,
    Failed(Failure),
    /// The order is gone, or has become one to remove the stream.
    Withdrawn,
}

impl Job<'_> {
    /// Runs `work`, and stops it when the job has to end. `starving` is notified while a tenant whose log is full waits for memory.
    pub(crate) async fn run(
        &self,
        parser: &mut Parser,
        mut orders: watch::Receiver<Arc<Orders>>,
        starving: &Notify,
        work: impl AsyncFnOnce(&mut Parser) -> Result<(), Failure>,
    ) -> Ended {
        let (order, time_max, stop) = (self.order, parser.job_time_max(), parser.stopper());
        let is_withdrawn =
            |orders: &Arc<Orders>| (orders.streams.get(&order.stream)).is_none_or(|now| now.remove != order.remove);
        let overdue = async {
            let Some(time) = time_max else { return pending().await };
            sleep(time).await;
            format!(
                "the job was stopped after {time:?}: is the object store slow, or the file too large for the shard?"
            )
        };
        let displaced = async {
            tokio::select! {
                () = notified_after(self.turn(), starving) => {}
                () = notified_after(self.unvouched_turn(), self.waiting) => {}
            }
        };
        let failed = |reason| {
            let retry = Retry::Later;
            Ended::Failed(Failure { reason, retry })
        };
        let mut work = pin!(work(parser));
        let ended = tokio::select! {
            biased;
            done = &mut work => return done.map_or_else(Ended::Failed, |()| Ended::Done),
            _ = orders.wait_for(is_withdrawn) => Ended::Withdrawn,
            reason = overdue => failed(reason),
            () = displaced => failed(
                "the job was stopped, because a running cluster needed the memory of the snapshotter: if this recurs, raise its memory_bytes".to_owned(),
            ),
        };
        stop();
        match timeout(STOP_TIMEOUT, work).await {
            Ok(Ok(())) => Ended::Done,
            Ok(Err(_)) | Err(_) => ended,
        }
    }

    /// Returns the time after which the job gives way to a tenant whose log is full. `None`: never. Only an import does: no client depends on
    /// its shard yet, it has no checkpoints, and its file can take any time. Later attempts get some, or a tenant that stays short of space could
    /// keep them from ever ending. But only as much as a snapshot in the same memory takes, so a slow file gains its tenant nothing.
    fn turn(&self) -> Option<Duration> {
        let scheduler = self.scheduler.lock().unwrap_or_else(PoisonError::into_inner);
        let turn = if self.task == Task::Begin {
            Duration::ZERO
        } else {
            self.snapshot_time()
        };
        let is_import = matches!(self.origin(), Some(Origin::RdbFile(_)));
        (is_import && !scheduler.uses_spare(self.order.tenant)).then_some(turn)
    }

    /// Returns the time after which the job gives way to any tenant that waits for memory. `None`: never. To refuse the memory would be
    /// wrong: a shard whose limit was lowered has to replay the records from before, and a deleted source has no order.
    fn unvouched_turn(&self) -> Option<Duration> {
        let turn = UNVOUCHED_TURN_MIN.max(self.snapshot_time() * SNAPSHOT_TIMES_PER_JOB);
        let turn = if self.is_retry { turn * RETRY_TURNS } else { turn };
        // Nothing vouches for the time of a copy: a file or an archive with few keys can take any.
        let is_copy = matches!(self.origin(), Some(Origin::RdbFile(_) | Origin::Moments(_)));
        (self.reserved_bytes > self.vouched_bytes || is_copy).then_some(turn)
    }

    /// Returns the origin from which the job creates the initial snapshot. `None` for other tasks.
    fn origin(&self) -> Option<&Origin> {
        (self.order.origin.as_ref()).filter(|_| matches!(self.task, Task::Begin | Task::RetryBegin))
    }

    /// Returns the time for a snapshot of data that fills the reservation.
    fn snapshot_time(&self) -> Duration {
        SNAPSHOT_TIME_PER_MIB * u32::try_from(self.reserved_bytes >> 20).unwrap_or(u32::MAX)
    }
}

impl Drop for Job<'_> {
    fn drop(&mut self) {
        let took = self.clock.boot().elapsed_since(self.began);
        (self.scheduler.lock().unwrap_or_else(PoisonError::into_inner)).end(self.order.tenant, took);
    }
}

/// Waits for the first notification after this time. `None`: forever.
async fn notified_after(time: Option<Duration>, notify: &Notify) {
    let Some(time) = time else { return pending().await };
    if !time.is_zero() {
        sleep(time).await;
    }
    notify.notified().await;
}

/// Returns the memory that the limits of a shard and of its largest source account for. No parser has a say in it.
pub(crate) fn vouched_bytes(order: &Order, orders: &Orders) -> u64 {
    let sources = order.sources().filter_map(|source| orders.streams.get(&source));
    let sources = sources.filter(|source| !source.remove);
    let source_bytes = sources.map(|source| source.data_bytes_max()).max();
    order.data_bytes_max().saturating_add(source_bytes.unwrap_or(0))
}

/// Returns the memory that a task is expected to need. `appended_bytes` is the size of all records of its stream so far, and
/// `all_bytes` the memory of the snapshotter.
pub(crate) fn expected_bytes<'c>(
    order: &Order,
    task: Task,
    (appended_bytes, all_bytes): (u64, u64),
    contents: impl Fn(StreamId) -> Option<&'c StreamContents>,
) -> u64 {
    let manifests = |stream| {
        contents(stream)
            .into_iter()
            .flat_map(|all| &all.snapshots)
            .map(|one| &one.manifest)
    };
    // The work begins with a snapshot, which may be from before the memory limit was lowered.
    let loaded = order.sources().chain([order.stream]).flat_map(manifests);
    let loaded_bytes = loaded.map(|manifest| manifest.memory_bytes).max().unwrap_or(0);
    let (known_bytes, expected_bytes) = match task {
        Task::Remove | Task::SetLostAside | Task::List => (0, 0),
        Task::Begin | Task::RetryBegin => {
            // Keys of earlier sources are in memory while the next one is loaded.
            let joined_bytes = order.sources().nth(1).and(order.memory_bytes_max).unwrap_or(0);
            let newest = order.sources().filter_map(|source| manifests(source).next_back());
            let saved_bytes = newest.map(|newest| newest.memory_bytes).fold(0, u64::saturating_add);
            (
                loaded_bytes.saturating_add(joined_bytes.min(saved_bytes)),
                loaded_bytes.saturating_add(joined_bytes).max(order.data_bytes_max()),
            )
        }
        Task::Snapshot(_) | Task::CleanUp => {
            let covered_bytes = manifests(order.stream)
                .next_back()
                .map_or(0, |newest| newest.appended_bytes);
            let added_bytes = appended_bytes
                .saturating_sub(covered_bytes)
                .saturating_mul(MEMORY_PER_RECORD_BYTE);
            let expected = loaded_bytes.saturating_add(added_bytes).saturating_add(UNKNOWN_BYTES);
            (loaded_bytes, expected.min(order.data_bytes_max()).max(loaded_bytes))
        }
    };
    granted_bytes(known_bytes, expected_bytes, all_bytes)
}

/// Returns the memory for the next attempt of a job that has outgrown its reservation. It passes `vouched_bytes` only from there.
pub(crate) fn grown_bytes(reserved_bytes: u64, vouched_bytes: u64, all_bytes: u64) -> u64 {
    let mut expected_bytes = reserved_bytes.max(UNKNOWN_BYTES).saturating_mul(4);
    if reserved_bytes < vouched_bytes {
        expected_bytes = expected_bytes.min(vouched_bytes);
    }
    granted_bytes(reserved_bytes, expected_bytes, all_bytes)
}

/// Returns the expected memory, but at most half of all until the data is known to need that much.
fn granted_bytes(known_bytes: u64, expected_bytes: u64, all_bytes: u64) -> u64 {
    match known_bytes < all_bytes / 2 {
        true => expected_bytes.min(all_bytes / 2),
        false => expected_bytes,
    }
}

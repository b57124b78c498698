//! Connection of one process to a shared log in memory, with faults and delays that a test chooses.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, pending, ready};
use futures::stream::{self, BoxStream, StreamExt};
use tenure_log::{
    Append, Appended, CallError, Chain, Create, CreateRefused, Delete, DescribeAnswer, DiskReport, Fence, FenceRefused,
    Granted, Log, LogStatus, MemoryLog, NotHeld, Release, Released, Renew, RenewAnswer, Reply, StreamStatus, TailBatch,
    TailError, Tailing, Trim, TrimRefused, Trimmed, Unknown, Unsettled,
};
use tenure_types::{GroupId, Lsn, StreamId};
use tokio::sync::{oneshot, watch};

/// Faults for readers.
#[derive(Default)]
struct Reading {
    is_refused: bool,
    twist: Option<Twist>,
    /// Log that readers read from instead.
    elsewhere: Option<MemoryLog>,
    /// Start positions of all readers.
    begun: Vec<Lsn>,
}

/// Corruption of a batch by a faulty log node.
#[derive(Debug, Clone, Copy)]
pub enum Twist {
    /// Records have later positions.
    Skips,
    /// Records have other content.
    Forges,
}

impl Twist {
    fn of(self, mut batch: TailBatch) -> TailBatch {
        match self {
            Self::Skips => batch.first = batch.first.next().unwrap(),
            Self::Forges => batch.records[0].payload = Bytes::new(),
        }
        batch
    }
}

/// In-memory log. While disconnected, no call reaches it, and all outcomes are unknown.
#[derive(Clone)]
pub struct FaultyLog {
    inner: MemoryLog,
    is_cut: watch::Sender<bool>,
    /// Number of times that its readers were stalled.
    stalled: watch::Sender<u64>,
    /// Number of status queries.
    asked: Arc<AtomicU64>,
    reading: Arc<Mutex<Reading>>,
    reports_other_history: Arc<AtomicBool>,
    /// Status that is reported for each stream instead of the current one.
    past: Arc<Mutex<Option<StreamStatus>>>,
    loses_fence: Arc<AtomicBool>,
    loses_release: Arc<AtomicBool>,
    /// Number of appends.
    appends: Arc<AtomicU64>,
    /// Gate that delays the next append in the log.
    append_gate: Arc<Mutex<Option<oneshot::Receiver<()>>>>,
    /// Whether the log answers further appends with `Busy`.
    is_full: Arc<AtomicBool>,
    /// Gate that delays the next fence before it is sent.
    fence_gate: Arc<Mutex<Option<oneshot::Receiver<()>>>>,
    /// Log group whose status queries get no answer.
    mute: Arc<Mutex<Option<GroupId>>>,
    loses_appends: Arc<AtomicBool>,
    /// Whether appends and releases are answered.
    is_answering: watch::Sender<bool>,
    never: watch::Sender<bool>,
    /// Time that each status and each batch of records takes.
    read_time: Option<Duration>,
}

impl FaultyLog {
    pub fn new(inner: MemoryLog) -> Self {
        Self {
            inner,
            is_cut: watch::Sender::new(false),
            stalled: watch::Sender::new(0),
            asked: Arc::default(),
            reading: Arc::default(),
            reports_other_history: Arc::default(),
            past: Arc::default(),
            loses_fence: Arc::default(),
            loses_release: Arc::default(),
            appends: Arc::default(),
            append_gate: Arc::default(),
            is_full: Arc::default(),
            fence_gate: Arc::default(),
            mute: Arc::default(),
            read_time: None,
            loses_appends: Arc::default(),
            is_answering: watch::Sender::new(true),
            never: watch::Sender::new(false),
        }
    }

    /// Applies further appends and releases at once, but answers them only after [`open`](Self::open).
    pub fn close(&self) {
        self.is_answering.send_replace(false);
    }

    pub fn open(&self) {
        self.is_answering.send_replace(true);
    }

    /// Loses all further appends without an answer.
    pub fn lose_appends(&self) {
        self.loses_appends.store(true, Ordering::Relaxed);
    }

    pub fn leave_room(&self, bytes: u64) {
        self.inner.leave_room(bytes);
    }

    /// Returns a stop signal that is never set while this log exists.
    pub fn never(&self) -> watch::Receiver<bool> {
        self.never.subscribe()
    }

    pub fn cut(&self) {
        self.is_cut.send_replace(true);
    }

    pub fn heal(&self) {
        self.is_cut.send_replace(false);
    }

    /// Stops all current readers without ending them, like a log node that is cut off from the others. New readers get all records.
    pub fn stall_readers(&self) {
        self.stalled.send_modify(|stalled| *stalled += 1);
    }

    /// Sets whether new readers get an error.
    pub fn refuse_readers(&self, is_refused: bool) {
        self.reading.lock().unwrap().is_refused = is_refused;
    }

    /// Corrupts all further batches.
    pub fn twist(&self, twist: Twist) {
        self.reading.lock().unwrap().twist = Some(twist);
    }

    /// Makes new readers read from this log.
    pub fn read_from(&self, log: &MemoryLog) {
        self.reading.lock().unwrap().elsewhere = Some(log.clone());
    }

    /// Returns the start positions of all readers.
    pub fn read_positions(&self) -> Vec<Lsn> {
        self.reading.lock().unwrap().begun.clone()
    }

    /// Reports wrong chain checksums from now on.
    pub fn report_other_history(&self) {
        self.reports_other_history.store(true, Ordering::Relaxed);
    }

    /// Reports this status for all streams. `None`: the current one.
    pub fn report_past_status(&self, past: Option<StreamStatus>) {
        *self.past.lock().unwrap() = past;
    }

    /// Returns the number of status queries.
    pub fn describe_calls(&self) -> u64 {
        self.asked.load(Ordering::Relaxed)
    }

    /// Returns a log whose statuses and batches of records each take this time.
    pub fn distant(inner: MemoryLog, read_time: Duration) -> Self {
        let read_time = Some(read_time);
        Self {
            read_time,
            ..Self::new(inner)
        }
    }

    fn delayed<T: Send + 'static>(&self, items: BoxStream<'static, T>) -> BoxStream<'static, T> {
        let Some(time) = self.read_time else { return items };
        items.then(move |item| tokio::time::sleep(time).map(|()| item)).boxed()
    }

    /// Loses the answer to the next fence. The fence takes effect.
    pub fn lose_answer_of_next_fence(&self) {
        self.loses_fence.store(true, Ordering::Relaxed);
    }

    /// Loses the next release. It has no effect.
    pub fn lose_next_release(&self) {
        self.loses_release.store(true, Ordering::Relaxed);
    }

    /// Delays the next fence until the returned sender is used.
    pub fn hold_next_fence(&self) -> oneshot::Sender<()> {
        let (go, gate) = oneshot::channel();
        self.fence_gate.lock().unwrap().replace(gate);
        go
    }

    /// Delays the next append in the log until the returned sender is used. Meanwhile the log is busy.
    pub fn fill_with_next_append(&self) -> oneshot::Sender<()> {
        let (go, gate) = oneshot::channel();
        self.append_gate.lock().unwrap().replace(gate);
        go
    }

    /// Returns the number of appends.
    pub fn appends(&self) -> u64 {
        self.appends.load(Ordering::Relaxed)
    }

    /// Stops answering status queries for this group.
    pub fn mute(&self, group: GroupId) {
        self.mute.lock().unwrap().replace(group);
    }

    fn is_cut(&self) -> bool {
        *self.is_cut.borrow()
    }

    fn once_open<T: Send + 'static>(&self, answer: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
        let mut is_answering = self.is_answering.subscribe();
        async move {
            let _ = is_answering.wait_for(|is_answering| *is_answering).await;
            answer.await
        }
        .boxed()
    }

    fn call<T: Send + 'static, R: Send + 'static>(&self, call: impl FnOnce(&MemoryLog) -> Reply<T, R>) -> Reply<T, R> {
        if self.is_cut() {
            return ready(Err(CallError::Unknown(Unknown::Disconnected))).boxed();
        }
        call(&self.inner)
    }
}

impl Log for FaultyLog {
    fn append(&self, append: Append) -> Reply<Appended, Unsettled> {
        self.appends.fetch_add(1, Ordering::Relaxed);
        if self.loses_appends.load(Ordering::Relaxed) {
            return pending().boxed();
        }
        if let Some(gate) = self.append_gate.lock().unwrap().take() {
            self.is_full.store(true, Ordering::Relaxed);
            let (inner, is_full) = (self.inner.clone(), Arc::clone(&self.is_full));
            return async move {
                let _ = gate.await;
                is_full.store(false, Ordering::Relaxed);
                inner.append(append).await
            }
            .boxed();
        }
        if self.is_full.load(Ordering::Relaxed) && !self.is_cut() {
            return ready(Err(CallError::Unknown(Unknown::Busy))).boxed();
        }
        self.once_open(self.call(|log| log.append(append)))
    }

    fn fence(&self, fence: Fence) -> Reply<Granted, FenceRefused> {
        if let Some(gate) = self.fence_gate.lock().unwrap().take() {
            let inner = self.inner.clone();
            return async move {
                let _ = gate.await;
                inner.fence(fence).await
            }
            .boxed();
        }
        let answer = self.call(|log| log.fence(fence));
        if self.loses_fence.swap(false, Ordering::Relaxed) {
            return ready(Err(CallError::Unknown(Unknown::Disconnected))).boxed();
        }
        answer
    }

    fn renew(&self, renews: Vec<Renew>) -> BoxStream<'static, RenewAnswer> {
        if self.is_cut() {
            let unknown = |renew| RenewAnswer {
                renew,
                outcome: Err(CallError::Unknown(Unknown::Disconnected)),
            };
            return stream::iter(renews.into_iter().map(unknown)).boxed();
        }
        self.inner.renew(renews)
    }

    fn release(&self, release: Release) -> Reply<Released, NotHeld> {
        if self.loses_release.swap(false, Ordering::Relaxed) {
            return ready(Err(CallError::Unknown(Unknown::Disconnected))).boxed();
        }
        self.once_open(self.call(|log| log.release(release)))
    }

    fn trim(&self, trim: Trim) -> Reply<Trimmed, TrimRefused> {
        self.call(|log| log.trim(trim))
    }

    fn create(&self, create: Create) -> Reply<(), CreateRefused> {
        self.call(|log| log.create(create))
    }

    fn delete(&self, delete: Delete) -> BoxFuture<'static, Result<(), Unknown>> {
        self.inner.delete(delete)
    }

    fn describe(&self, streams: Vec<StreamId>) -> BoxStream<'static, DescribeAnswer> {
        self.asked.fetch_add(1, Ordering::Relaxed);
        let mute = *self.mute.lock().unwrap();
        if streams.iter().any(|stream| Some(stream.group()) == mute) {
            return stream::pending().boxed();
        }
        if self.is_cut() {
            let unknown = |stream| DescribeAnswer {
                stream,
                outcome: Err(Unknown::Disconnected),
            };
            return stream::iter(streams.into_iter().map(unknown)).boxed();
        }
        if let Some(past) = *self.past.lock().unwrap() {
            let of_past = move |stream| DescribeAnswer {
                stream,
                outcome: Ok(Some(past)),
            };
            return stream::iter(streams.into_iter().map(of_past)).boxed();
        }
        if self.reports_other_history.load(Ordering::Relaxed) {
            let other = |mut answer: DescribeAnswer| {
                if let Ok(Some(status)) = &mut answer.outcome {
                    status.description.chain = Chain::start_of(answer.stream);
                }
                answer
            };
            return self.inner.describe(streams).map(other).boxed();
        }
        self.delayed(self.inner.describe(streams))
    }

    fn status(&self) -> BoxFuture<'static, Result<LogStatus, Unknown>> {
        self.inner.status()
    }

    fn verify(&self) -> BoxStream<'static, DiskReport> {
        self.inner.verify()
    }

    fn tail(&self, stream: StreamId, from: Lsn) -> Tailing {
        let mut reading = self.reading.lock().unwrap();
        reading.begun.push(from);
        if reading.is_refused {
            return stream::iter([Err(TailError::Interrupted(Unknown::Disconnected))]).boxed();
        }
        let log = reading.elsewhere.clone().unwrap_or_else(|| self.inner.clone());
        drop(reading);
        let reading = Arc::clone(&self.reading);
        let mut is_cut = self.is_cut.subscribe();
        let cut = async move {
            let _ = is_cut.wait_for(|is_cut| *is_cut).await;
        };
        let stalled = self.stalled.subscribe();
        let begun = *stalled.borrow();
        let observers = log.tail(stream, from).then(move |batch| {
            let is_silenced = *stalled.borrow() > begun;
            let twist = reading.lock().unwrap().twist;
            async move {
                if is_silenced {
                    return pending().await;
                }
                match twist {
                    Some(twist) => batch.map(|batch| twist.of(batch)),
                    None => batch,
                }
            }
        });
        self.delayed(observers.take_until(cut).boxed())
    }
}

//! Implementation of [`Log`] in memory, for tests of everything above the log.
//! Uses the real state machine and the real clearance, passes the contract suite, and can inject faults. It is NOT
//! durable: there is one copy in one process, which is lost with the last handle.
//! Reads no system clock and starts no thread: a call is complete when its method returns.

mod faults;
mod state;
mod tailer;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::{self, BoxFuture, FutureExt};
use futures::stream::{self, BoxStream, StreamExt};
use tenure_log_protocol::{
    Append, Create, CreateRefused, Delete, Fence, FenceRefused, Granted, NotHeld, Release, Released, Renew, Trim,
    TrimRefused, Trimmed, Unsettled,
};
use tenure_types::{BootTime, Clock, LeaseLength, Lsn, StreamId};

use self::faults::{Effect, Fault};
pub use self::state::Laggard;
use self::state::{State, VOTERS};
use self::tailer::Tailer;
use crate::{Appended, CallError, DescribeAnswer, DiskReport, Log, LogStatus, RenewAnswer, Reply, Tailing, Unknown};

/// Configuration of a [`MemoryLog`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryOptions {
    /// Maximum lease that a fence may request. Default 10 s. Since 0.1.
    pub lease_max: LeaseLength,
    /// Credit granted beyond the last record of a stream, in bytes. Default 64 MiB. Since 0.1.
    pub credit_bytes: u64,
}

impl Default for MemoryOptions {
    fn default() -> Self {
        const LEASE_MAX: LeaseLength = LeaseLength::from_millis(10_000).unwrap();
        Self {
            lease_max: LEASE_MAX,
            credit_bytes: 64 << 20,
        }
    }
}

/// Log group in memory. Clones are handles to the same log.
#[derive(Clone)]
pub struct MemoryLog {
    shared: Arc<Mutex<State>>,
    clock: Arc<dyn Clock>,
}

impl MemoryLog {
    /// Creates a log without streams, with a new leader.
    pub fn new(clock: Arc<dyn Clock>, options: MemoryOptions) -> Self {
        let state = State::new(options, clock.boot());
        Self {
            shared: Arc::new(Mutex::new(state)),
            clock,
        }
    }

    /// Loses the answer to the next call: it takes effect, but its caller gets [`Unknown::Disconnected`].
    pub fn lose_next_answer(&self) {
        self.lock().faults.next = Some(Fault::LoseAnswer);
    }

    /// Discards the next call: it has no effect, and its caller gets [`Unknown::Discarded`].
    pub fn discard_next_call(&self) {
        self.lock().faults.next = Some(Fault::Discard);
    }

    /// Makes all calls fail with [`Unknown::NoLeader`], and without effect, until this much time has passed. Open tails continue.
    pub fn refuse_for(&self, time: Duration) {
        let until = self.clock.boot().saturating_add(time);
        self.lock().faults.no_leader_until = Some(until);
    }

    /// Moves the leadership to another node. In-memory data of the leader is lost, logged data isn't.
    pub fn change_leader(&self) {
        self.lock().change_leader(self.clock.boot());
    }

    /// Returns the state of a node that receives no further calls.
    pub fn laggard(&self) -> Laggard {
        self.lock().laggard()
    }

    /// Simulates the permanent loss of all other nodes: the log continues from the state of this one, as after `tenure
    /// log recover`. Interrupts all current readers.
    pub fn lose_all_but(&self, laggard: Laggard) {
        let mut state = self.lock();
        state.continue_from(laggard, self.clock.boot());
        wake_after(state);
    }

    /// Interrupts all current readers with [`TailError::Interrupted`](crate::TailError::Interrupted).
    pub fn interrupt_tails(&self) {
        let mut state = self.lock();
        state.readers.interrupt();
        wake_after(state);
    }

    /// Sets the credit granted beyond the last record of a stream, in bytes. Credit granted earlier remains valid.
    pub fn grant_credit(&self, bytes: u64) {
        self.lock().credit_bytes = bytes;
    }

    /// Sets the maximum size that a single write may have according to renewals, in bytes. Unlimited by default.
    pub fn leave_room(&self, bytes: u64) {
        self.lock().write_bytes_max = bytes;
    }

    /// Sets whether renewals report full disks.
    pub fn fill_disks(&self, are_full: bool) {
        self.lock().are_disks_full = are_full;
    }

    /// Executes a call, unless a fault is due.
    fn call<T>(&self, apply: impl FnOnce(&mut State, BootTime) -> T) -> Result<T, Unknown> {
        let mut state = self.lock();
        // Read under the lock, so that calls are processed in the order of their times.
        let now = self.clock.boot();
        let effect = state.faults.next_effect(now);
        match effect {
            Effect::Fails(unknown) => return Err(unknown),
            Effect::Answered | Effect::AnswerLost => {}
        }
        let answer = apply(&mut state, now);
        wake_after(state);
        match effect {
            Effect::Answered => Ok(answer),
            Effect::AnswerLost => Err(Unknown::Disconnected),
            Effect::Fails(unknown) => Err(unknown),
        }
    }

    /// Variant of [`call`](Self::call) for calls that can be refused. The call is complete when the future is returned.
    fn reply<T, R>(&self, apply: impl FnOnce(&mut State, BootTime) -> Result<T, R>) -> Reply<T, R>
    where
        T: Send + 'static,
        R: Send + 'static,
    {
        let answer = match self.call(apply) {
            Ok(applied) => applied.map_err(CallError::Refused),
            Err(unknown) => Err(CallError::Unknown(unknown)),
        };
        future::ready(answer).boxed()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.shared)
    }
}

impl Log for MemoryLog {
    fn append(&self, append: Append) -> Reply<Appended, Unsettled> {
        self.reply(|state, now| state.append(append, now))
    }

    fn fence(&self, fence: Fence) -> Reply<Granted, FenceRefused> {
        self.reply(|state, now| state.fence(&fence, now))
    }

    fn renew(&self, renews: Vec<Renew>) -> BoxStream<'static, RenewAnswer> {
        let renew_all = |state: &mut State, now| -> Vec<RenewAnswer> {
            renews.iter().map(|renew| state.renew(renew, now)).collect()
        };
        let answers = self.call(renew_all).unwrap_or_else(|unknown| {
            let outcome = Err(CallError::Unknown(unknown));
            renews
                .iter()
                .map(|renew| RenewAnswer { renew: *renew, outcome })
                .collect()
        });
        stream::iter(answers).boxed()
    }

    fn release(&self, release: Release) -> Reply<Released, NotHeld> {
        self.reply(|state, now| state.release(&release, now))
    }

    fn trim(&self, trim: Trim) -> Reply<Trimmed, TrimRefused> {
        self.reply(|state, _| state.trim(&trim))
    }

    fn create(&self, create: Create) -> Reply<(), CreateRefused> {
        self.reply(|state, _| state.create(&create))
    }

    fn delete(&self, delete: Delete) -> BoxFuture<'static, Result<(), Unknown>> {
        future::ready(self.call(|state, _| state.delete(&delete))).boxed()
    }

    fn describe(&self, streams: Vec<StreamId>) -> BoxStream<'static, DescribeAnswer> {
        let answer = |stream: &StreamId, outcome| DescribeAnswer {
            stream: *stream,
            outcome,
        };
        let describe_all = |state: &mut State, now| -> Vec<_> {
            let describe = |stream: &StreamId| answer(stream, Ok(state.describe(*stream, now)));
            streams.iter().map(describe).collect()
        };
        let answers = self.call(describe_all).unwrap_or_else(|unknown| {
            let unanswered = |stream: &StreamId| answer(stream, Err(unknown));
            streams.iter().map(unanswered).collect()
        });
        stream::iter(answers).boxed()
    }

    fn status(&self) -> BoxFuture<'static, Result<LogStatus, Unknown>> {
        future::ready(self.call(|state, _| state.status())).boxed()
    }

    /// Reports no damage, because there is no disk.
    fn verify(&self) -> BoxStream<'static, DiskReport> {
        let last = |node| DiskReport {
            end: Some(Ok(())),
            ..DiskReport::new(node)
        };
        stream::iter(VOTERS.map(last)).boxed()
    }

    fn tail(&self, stream: StreamId, from: Lsn) -> Tailing {
        Tailer::new(Arc::clone(&self.shared), stream, from).boxed()
    }
}

/// Takes the lock even if it is poisoned by a panic in another test: the state machine never panics, so the state is consistent.
fn lock(shared: &Mutex<State>) -> MutexGuard<'_, State> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Releases the lock, then wakes the readers: one that is polled immediately takes the lock.
fn wake_after(mut state: MutexGuard<'_, State>) {
    let wakers = state.readers.take_woken();
    drop(state);
    for waker in wakers {
        waker.wake();
    }
}

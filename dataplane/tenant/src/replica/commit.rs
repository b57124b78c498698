//! Commits turns: closes records with their effects, sends these to the log, and processes the verdicts.
//! Guarantees that effects are sent in the order of their turns, as soon as there is capacity in flight and no more turns are
//! expected (see `group_commit` in `dataplane/ownership`). After a result that isn't final, all records without a verdict are resent in order after a pause.
//! If the log is busy, they are resent only after all earlier appends were answered. Ends with the epoch. An epoch also ends when
//! the log holds a part of a turn and has no space for the rest for too long.

use std::pin::pin;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use tenure_log::{Appended, CallError, EngineVersion, Fenced, Unknown, Unsettled};
use tenure_ownership::{Attempt, Pipeline, Step, TURN_BYTES_MAX};
use tokio::time::Instant;
use tracing::debug;

use super::halted::{Broken, Halted};
use super::state::wake_longest_waiting_first;
use super::{Replica, State};
use crate::clocks::Clocks;

/// Maximum number of appends in flight per shard. Turns that are executed meanwhile share the next record. With fewer appends the
/// log would be idle, with more the records would be smaller.
const APPENDS_MAX: usize = 4;

/// Pause before all records without a verdict are resent. Doubles after each attempt without success.
const RESEND_AFTER_MIN: Duration = Duration::from_millis(5);
const RESEND_AFTER_MAX: Duration = Duration::from_millis(200);

/// Unit in which uncommitted effects are counted, in bytes, so that small writes never touch the counters that all threads share.
const CHARGED_BYTES: usize = 256 << 10;

/// Returns the uncommitted effects of a replica to the tenant's budget when it is dropped.
struct Charged<'r>(&'r Replica);

impl Drop for Charged<'_> {
    fn drop(&mut self) {
        self.0.uncommitted_bytes.set(0);
    }
}

type Answers = FuturesUnordered<BoxFuture<'static, (Attempt, Result<Appended, CallError<Unsettled>>)>>;

/// Reason for the end of an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EpochEnd {
    /// The epoch was fenced by another owner.
    Fenced(Fenced),
    /// The image can't be loaded up to the fence.
    Halted(Halted),
    /// The log has had no space for the rest of a turn for too long.
    Starved,
    /// A transaction was stopped half-way. The image is discarded, and the replica is loading already.
    Spoiled,
    /// The replica can't continue.
    Broken(Broken),
}

/// Sends records and processes verdicts until the epoch ends. Can be cancelled at any point: the next call resends all records
/// without a verdict.
pub(super) async fn commit(replica: &Replica) -> EpochEnd {
    replica.state.borrow_mut().begin_attempt();
    let mut answers = Answers::new();
    let mut pause = RESEND_AFTER_MIN;
    let mut resend_at: Option<Instant> = None;
    // Whether to wait for all answers before a resend. A busy log still has the earlier appends in its queue, and a resend would
    // increase its load. Every append gets an answer, because the client of the log has a deadline.
    let mut answers_first = false;
    let mut end = pin!(epoch_ended(replica));
    let _charged = Charged(replica);
    loop {
        replica.uncommitted_bytes.set(replica.state.borrow().charged_bytes());
        let awaits_more = answers.len() < APPENDS_MAX && replica.state.borrow_mut().awaits_more_turns(replica.clock());
        if resend_at.is_none()
            && let Err(broken) = send(replica, &mut answers, awaits_more)
        {
            return EpochEnd::Broken(broken);
        }
        let step = tokio::select! {
            Some((attempt, answer)) = answers.next(), if !answers.is_empty() => {
                if answer.is_ok() {
                    pause = RESEND_AFTER_MIN;
                } else {
                    debug!(?replica, ?attempt, ?answer, "append without a verdict");
                }
                let is_busy = matches!(answer, Err(CallError::Unknown(Unknown::Busy)));
                let step = on_answer(replica, attempt, answer);
                if step == Step::Resend {
                    answers_first = is_busy;
                }
                step
            }
            () = replica.signals.new_effects.notified() => Step::Continue,
            // Resumes after the runtime has polled the sockets.
            () = tokio::task::yield_now(), if awaits_more && resend_at.is_none() => Step::Continue,
            () = tokio::time::sleep_until(resend_at.unwrap_or_else(Instant::now)),
                if resend_at.is_some() && (!answers_first || answers.is_empty()) =>
            {
                resend_at = None;
                Step::Continue
            }
            // Set by a renewal.
            end = &mut end => return end,
        };
        match step {
            Step::Continue => {}
            Step::Resend => {
                replica.tallies.resends.update(|count| count + 1);
                resend_at = Some(Instant::now() + pause);
                pause = (pause * 2).min(RESEND_AFTER_MAX);
            }
            Step::Fenced(fenced) => return EpochEnd::Fenced(fenced),
            Step::Starved => return EpochEnd::Starved,
            Step::Broken(refused) => return EpochEnd::Broken(Broken::Refused(refused)),
        }
    }
}

/// Sends closed records, the closed turn, and the open turn unless it `awaits_more`.
fn send(replica: &Replica, answers: &mut Answers, awaits_more: bool) -> Result<(), Broken> {
    while answers.len() < APPENDS_MAX {
        let (engine_version, clock) = (replica.config.engine_version, replica.clock());
        replica
            .state
            .borrow_mut()
            .close_record(awaits_more, engine_version, clock)?;
        // Read the clock before the append is sent: the lease counts from here.
        let now = clock.boot();
        let next = replica
            .state
            .borrow_mut()
            .pipeline
            .as_deref_mut()
            .and_then(|pipeline| pipeline.next_append(now));
        let Some(sending) = next else {
            return Ok(());
        };
        let attempt = sending.attempt;
        let answer = replica
            .services
            .log
            .append_for(replica.cluster().tenant, sending.append);
        answers.push(answer.map(move |answer| (attempt, answer)).boxed());
    }
    Ok(())
}

fn on_answer(replica: &Replica, attempt: Attempt, answer: Result<Appended, CallError<Unsettled>>) -> Step {
    let step = {
        let mut state = replica.state.borrow_mut();
        let state = &mut *state;
        let Some(pipeline) = state.pipeline.as_deref_mut() else {
            return Step::Continue;
        };
        let step = pipeline.on_answer(attempt, answer);
        let now = replica.clock().boot();
        for sent in pipeline.take_released() {
            let took = now.elapsed_since(sent);
            replica.tallies.committed(took);
            let mut spikes = replica.statistics.spikes.borrow_mut();
            spikes.note("log-commit", took, || replica.clock().wall());
        }
        pipeline.note_answered_turns(now);
        if pipeline.ends_with_large_turn(state.image.settled_bytes()) {
            // The log can trim a large turn only after another record follows it. Such turns could fill the quota of a tenant and
            // block all of its writes. So this record needs no credit.
            state.image.tick();
        }
        state.wake_released();
        step
    };
    replica.signals.notify_change();
    step
}

/// Resolves when a renewal has found that the epoch has ended.
pub(super) async fn epoch_ended(replica: &Replica) -> EpochEnd {
    let mut changes = replica.signals.changes();
    loop {
        // Another answer may have granted credit since, so that more of the turn was sent.
        let end = replica.signals.epoch_end.take();
        if let Some(end) = end.filter(|end| *end != EpochEnd::Starved || replica.is_starved()) {
            return end;
        }
        if changes.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

impl State {
    /// Size of the effects without a verdict that count for the tenant, in bytes. Those of a paused script count as memory of its connection.
    pub(super) fn charged_bytes(&self) -> usize {
        let bytes = |pipeline: &Pipeline| pipeline.unacknowledged_bytes() + self.image.settled_bytes();
        let bytes = self.pipeline.as_deref().map_or(0, bytes);
        bytes - bytes % CHARGED_BYTES
    }

    /// Marks all records without a verdict as unsent.
    fn begin_attempt(&mut self) {
        if let Some(pipeline) = self.pipeline.as_deref_mut() {
            pipeline.begin_attempt();
        }
    }

    /// Whether the open turn should wait for more turns.
    fn awaits_more_turns(&mut self, clock: &Clocks) -> bool {
        let open_bytes = self.image.settled_bytes();
        let pipeline = self.pipeline.as_deref_mut().filter(|_| open_bytes > 0);
        pipeline.is_some_and(|pipeline| pipeline.awaits_more_turns(open_bytes, clock.boot()))
    }

    /// Closes the next record if there is capacity: a slice of the closed turn, or the effects of the open turn unless it `awaits_more`.
    fn close_record(&mut self, awaits_more: bool, engine_version: EngineVersion, clock: &Clocks) -> Result<(), Broken> {
        let Some(pipeline) = self.pipeline.as_deref_mut() else {
            return Ok(());
        };
        if !awaits_more && self.image.settled_bytes() > 0 && pipeline.may_close_turn() {
            let written_at = self.written_at.max(self.image.now());
            self.written_by = self.written_by.max(engine_version);
            self.written_at = written_at;
            let (ticket, effects) = (pipeline.open_ticket(), self.image.take_effects());
            let was_full = effects.len() >= TURN_BYTES_MAX;
            pipeline.close_turn(effects, written_at);
            if was_full && let Some(waiting) = self.waiting.get_mut(&ticket) {
                // Clients that found the turn full can continue now. They stay in the list, because some of them also wait for the verdict.
                wake_longest_waiting_first(waiting);
            }
        }
        let closed = pipeline.close_record().ok_or(Broken::NoPositionsLeft);
        pipeline.note_awaited(clock.boot());
        closed
    }
}

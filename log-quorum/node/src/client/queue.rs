//! Queue between the callers and the task that sends the calls of one group, in the order of submission.
//! Submitting never waits. Calls beyond the limit are answered with `Busy`, and calls that will not be sent any more
//! with `Disconnected`, before the method returns.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prost::Message;
use tenure_log::Unknown;
use tenure_types::TenantId;
use tenure_wire::log_v1 as wire;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::call_limit::{CallLimit, CallPermit};
use super::options::ClientOptions;
use super::reply_sender::ReplySender;

/// Maximum size of one group's pending appends, and of its other pending calls: twice what a log node accepts from one
/// caller.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// Submitted call with its caller and its permit.
pub(super) struct Submitted {
    pub(super) call: wire::Call,
    pub(super) reply_to: ReplySender,
    pub(super) permit: CallPermit,
    pub(super) at: Instant,
}

/// Queue of one group's calls.
pub(super) struct Queue {
    state: Mutex<State>,
    /// Notified when the queue is no longer empty, and when it is closed.
    changed: Notify,
    appends: Arc<CallLimit>,
    /// Separate limit, so that a group full of appends can still be fenced.
    others: Arc<CallLimit>,
}

struct State {
    calls: Vec<Submitted>,
    phase: Phase,
}

/// State of the two ends of the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Calls are submitted and taken.
    Open,
    /// No more calls are submitted, but the remaining ones are still taken.
    Closed,
    /// Calls are no longer taken.
    Ended,
}

impl Queue {
    pub(super) fn new(options: &ClientOptions) -> Self {
        let limit = || CallLimit::new(options.queued_calls_max, QUEUED_BYTES_MAX);
        Self {
            state: Mutex::new(State {
                calls: Vec::new(),
                phase: Phase::Open,
            }),
            changed: Notify::new(),
            appends: limit(),
            others: limit(),
        }
    }

    /// Appends a call to the queue.
    pub(super) fn submit(&self, tenant: Option<TenantId>, call: wire::Call, reply_to: ReplySender) {
        let limit = if reply_to.may_repeat() {
            &self.others
        } else {
            &self.appends
        };
        let Some(permit) = limit.take_for(tenant, call.encoded_len()) else {
            reply_to.unknown(Unknown::Busy);
            return;
        };
        let mut state = self.lock();
        match state.phase {
            Phase::Open => {
                // Read under the lock, so that the times have the same order as the calls.
                let at = Instant::now();
                state.calls.push(Submitted {
                    call,
                    reply_to,
                    permit,
                    at,
                });
                let was_empty = state.calls.len() == 1;
                drop(state);
                if was_empty {
                    self.changed.notify_one();
                }
            }
            Phase::Closed | Phase::Ended => {
                drop(state);
                reply_to.unknown(Unknown::Disconnected);
            }
        }
    }

    /// Returns all submitted calls, and whether more may follow.
    pub(super) fn take(&self) -> (Vec<Submitted>, bool) {
        let mut state = self.lock();
        (std::mem::take(&mut state.calls), state.phase == Phase::Open)
    }

    /// Waits until there may be calls to take. Only for a single task.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Closes the queue after the last handle was dropped.
    pub(super) fn close(&self) {
        let mut state = self.lock();
        if state.phase == Phase::Open {
            state.phase = Phase::Closed;
        }
        drop(state);
        self.changed.notify_one();
    }

    /// Ends the queue when its task has ended, and answers the remaining calls.
    pub(super) fn end(&self) {
        let mut state = self.lock();
        state.phase = Phase::Ended;
        let left = std::mem::take(&mut state.calls);
        drop(state);
        for submitted in left {
            submitted.reply_to.unknown(Unknown::Disconnected);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::samples::{append, create, pending_append, pending_create};
    use futures::FutureExt;

    fn queue(calls_max: usize) -> Queue {
        Queue::new(&ClientOptions {
            queued_calls_max: calls_max,
            ..ClientOptions::default()
        })
    }

    #[test]
    fn calls_are_taken_in_the_order_of_submission() {
        let queue = queue(8);
        let mut replies = Vec::new();
        for number in 1..=3 {
            let (reply_to, reply) = pending_append();
            queue.submit(None, append(number), reply_to);
            replies.push(reply);
        }
        let (taken, more) = queue.take();
        let calls: Vec<_> = taken.into_iter().map(|submitted| submitted.call).collect();
        assert_eq!((calls, more), (vec![append(1), append(2), append(3)], true));
        assert!(queue.take().0.is_empty());
    }

    #[test]
    fn a_full_queue_answers_busy_and_other_calls_have_a_separate_limit() {
        let queue = queue(1);
        let (first, _reply) = pending_append();
        queue.submit(None, append(1), first);
        let (second, reply) = pending_append();
        queue.submit(None, append(2), second);
        assert_eq!(reply.now_or_never().unwrap().unwrap_err(), Unknown::Busy.into());
        let (other, reply) = pending_create();
        queue.submit(None, create(), other);
        assert!(reply.now_or_never().is_none(), "it is queued");
        let (taken, _) = queue.take();
        assert_eq!(taken.len(), 2);
        drop(taken);
        let (third, reply) = pending_append();
        queue.submit(None, append(3), third);
        assert!(reply.now_or_never().is_none(), "there is capacity again");
    }

    #[test]
    fn calls_of_an_ended_queue_are_answered() {
        let queue = queue(8);
        let (before, reply_before) = pending_append();
        queue.submit(None, append(1), before);
        queue.end();
        let (after, reply_after) = pending_append();
        queue.submit(None, append(2), after);
        for reply in [reply_before, reply_after] {
            assert_eq!(reply.now_or_never().unwrap().unwrap_err(), Unknown::Disconnected.into());
        }
    }

    #[test]
    fn a_closed_queue_returns_its_remaining_calls() {
        let queue = queue(8);
        let (reply_to, reply) = pending_append();
        queue.submit(None, append(1), reply_to);
        queue.close();
        let (taken, more) = queue.take();
        assert_eq!((taken.len(), more), (1, false));
        assert!(reply.now_or_never().is_none());
    }
}

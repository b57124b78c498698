//! Pending calls of one group: waiting, in flight, or paused before a retry.
//! Appends of one stream are sent once, in order, and never repeated. Streams share the connection fairly: small
//! appends never wait behind the large values of another tenant. Every other call is sent first, and repeated until it
//! is judged or its deadline passes. Each call gets one answer, and later ones are ignored. Handles no connection, and
//! gets the time as an argument.
//!
//! All calls have the same timeout, so the oldest one always expires first. It begins anew while large appends are on their way to a
//! node that still leads: over a slow link their copies would take as long, and wait behind them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tenure_log::Unknown;
use tenure_types::{NodeId, TenantId};
use tenure_wire::log_v1 as wire;
use tokio::time::Instant;

use super::call_limit::{CallLimit, CallPermit};
use super::later;
use super::options::ClientOptions;
use super::queue::Submitted;
use super::reply_sender::{BadAnswer, ReplySender};
use crate::convert;
use crate::fair_scheduler::{CallQueue, FairScheduler, Fifo};

/// Number of lower bits for the call's id in its number on the wire. The upper bits count its sends, so that an answer
/// to an earlier send is not taken for one to the current send.
const ID_BITS: u32 = 48;

/// Pause before a call is sent again to a node that could not judge it.
const PAUSE: Duration = Duration::from_millis(20);

/// Maximum size of the appends in flight: half of what a log node buffers for one caller before it stops reading. The
/// others wait here, where a small append can still overtake them.
const IN_FLIGHT_BYTES_MAX: usize = 16 << 20;

/// Maximum age of a call whose timeout has begun anew, in timeouts.
const TIMEOUTS_MAX: u32 = 12;

/// Id of a call, in the order of submission. 2^48 calls last for centuries.
type CallId = u64;

/// Appends by tenant, then by stream.
type Appends = FairScheduler<Option<TenantId>, FairScheduler<u64, Fifo<CallId>>>;

/// Pending calls of a group.
pub(super) struct Calls {
    call_deadline: Duration,
    /// Time at which all timeouts have begun anew.
    extended_at: Option<Instant>,
    lease_claim_max: Duration,
    next_id: CallId,
    open: BTreeMap<CallId, OpenCall>,
    /// Appends to send. May contain ids of completed calls.
    appends: Appends,
    /// Other calls to send. May contain ids of completed calls.
    others: VecDeque<CallId>,
    /// Limit for appends in flight.
    in_flight: Arc<CallLimit>,
    /// Calls to send again after a pause. All pauses are equally long, so the first one ends first.
    paused: VecDeque<(Instant, CallId)>,
}

struct OpenCall {
    reply_to: ReplySender,
    permit: CallPermit,
    submitted_at: Instant,
    sending: u16,
    stage: Stage,
    /// Reason for which the last send had no result.
    last_unknown: Option<Unknown>,
}

enum Stage {
    /// Not sent, or to be sent again. Ends when the call is sent.
    Waiting(wire::Call),
    /// In flight on the current stream. Ends with the answer, or with the stream.
    Sent {
        /// Copy of the call to send again; `None` for an append.
        again: Option<wire::Call>,
        /// Permit of an append in flight.
        _in_flight: Option<CallPermit>,
    },
}

/// Information about a node from one of its answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeRole {
    /// The node gave a verdict, so it is the leader.
    Leader,
    /// The node is not the leader.
    NotLeader {
        /// Leader according to the node.
        hint: Option<NodeId>,
    },
    /// No information: the node could not judge the call, or the call had already ended.
    Unknown,
}

impl Calls {
    pub(super) fn new(options: &ClientOptions) -> Self {
        Self {
            call_deadline: options.call_deadline,
            extended_at: None,
            lease_claim_max: options.lease_claim_max,
            next_id: 0,
            open: BTreeMap::new(),
            appends: FairScheduler::default(),
            others: VecDeque::new(),
            in_flight: CallLimit::new(options.queued_calls_max / 2, IN_FLIGHT_BYTES_MAX),
            paused: VecDeque::new(),
        }
    }

    /// Adds submitted calls, in order.
    pub(super) fn add(&mut self, submitted: Vec<Submitted>) {
        for Submitted {
            call,
            reply_to,
            permit,
            at,
        } in submitted
        {
            let id = self.next_id;
            self.next_id += 1;
            match &call.call {
                Some(wire::call::Call::Append(append)) => queue_append(&mut self.appends, append, &permit, id),
                _ => self.others.push_back(id),
            }
            let open = OpenCall {
                reply_to,
                permit,
                submitted_at: at,
                sending: 0,
                stage: Stage::Waiting(call),
                last_unknown: None,
            };
            self.open.insert(id, open);
        }
    }

    /// Whether there are no pending calls.
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Whether a call can be sent.
    pub(super) fn wants_to_send(&self) -> bool {
        let next = self.appends.next_bytes();
        !self.others.is_empty() || next.is_some_and(|bytes| self.in_flight.has_capacity(bytes))
    }

    /// Lets all timeouts begin anew if large appends are in flight. `led_at`: the last time at which their node was the leader.
    pub(super) fn extend(&mut self, led_at: impl FnOnce() -> Option<Instant>) {
        if self.in_flight.has_bulk() {
            self.extended_at = self.extended_at.max(led_at());
        }
    }

    /// Returns the end of a timeout that began at this time.
    pub(super) fn deadline(&self, began: Instant) -> Instant {
        let extended = later(self.extended_at.map_or(began, |at| at.max(began)), self.call_deadline);
        extended.min(later(began, self.call_deadline.saturating_mul(TIMEOUTS_MAX)))
    }

    /// Returns the time of the next call of [`expire`](Self::expire).
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let over = self.open.values().next().map(|call| self.deadline(call.submitted_at));
        let due = self.paused.front().map(|(due, _)| *due);
        over.into_iter().chain(due).min()
    }

    /// Answers expired calls, and ends the pauses that are over.
    pub(super) fn expire(&mut self, now: Instant) {
        while self
            .open
            .values()
            .next()
            .is_some_and(|oldest| self.deadline(oldest.submitted_at) <= now)
            && let Some((_, call)) = self.open.pop_first()
        {
            let timed_out = Unknown::TimedOut {
                after: self.call_deadline,
            };
            call.reply_to.unknown(call.last_unknown.unwrap_or(timed_out));
        }
        while let Some((_, id)) = self.paused.pop_front_if(|(due, _)| *due <= now) {
            self.others.push_back(id);
        }
        self.remove_completed();
    }

    /// Removes completed calls from the queues once they are the majority. Needed while no node accepts calls and the
    /// queues are not drained.
    fn remove_completed(&mut self) {
        if self.appends.load().calls + self.others.len() <= 2 * self.open.len() {
            return;
        }
        self.others.retain(|id| self.open.contains_key(id));
        self.appends = FairScheduler::default();
        for (id, call) in &self.open {
            if let Stage::Waiting(message) = &call.stage
                && let Some(wire::call::Call::Append(append)) = &message.call
            {
                queue_append(&mut self.appends, append, &call.permit, *id);
            }
        }
    }

    /// Returns the next calls to send, up to `bytes_max` in total or a single larger one. They count as in flight.
    pub(super) fn next_message(&mut self, bytes_max: usize, now: Instant) -> Vec<wire::Submission> {
        let (mut message, mut bytes) = (Vec::new(), 0_usize);
        while let Some((id, in_flight)) = self.next(bytes_max.saturating_sub(bytes), message.is_empty()) {
            if let Some(call) = self.open.get_mut(&id) {
                bytes = bytes.saturating_add(call.permit.bytes());
                let claims_lease = now.saturating_duration_since(call.submitted_at) <= self.lease_claim_max;
                message.extend(call.send(id, claims_lease, in_flight));
            }
        }
        message
    }

    /// Removes and returns the next call of at most `bytes_max`, or of any size if it is the `first` of its message. An
    /// append comes with its permit.
    fn next(&mut self, bytes_max: usize, first: bool) -> Option<(CallId, Option<CallPermit>)> {
        let fits = |bytes: usize| first || bytes <= bytes_max;
        if let Some(id) = self.others.front().copied() {
            let bytes = self.open.get(&id).map_or(0, |call| call.permit.bytes());
            return fits(bytes).then(|| self.others.pop_front().map(|id| (id, None)))?;
        }
        let bytes = self.appends.next_bytes().filter(|bytes| fits(*bytes))?;
        let in_flight = self.in_flight.take(bytes)?;
        Some((self.appends.take()?, Some(in_flight)))
    }

    /// Answers a caller, or schedules its call to be sent again.
    pub(super) fn answered(&mut self, answered: &wire::Answered, now: Instant) -> Result<NodeRole, BadAnswer> {
        let (id, sending) = numbered(answered.number);
        let is_this = |call: &OpenCall| call.sending == sending && matches!(call.stage, Stage::Sent { .. });
        if !self.open.get(&id).is_some_and(is_this) {
            return Ok(NodeRole::Unknown);
        }
        let answer = answered.answer.as_ref();
        let answer = answer.ok_or(convert::BadMessage::Missing {
            field: "answered.answer",
        })?;
        let unknown = match answer {
            wire::answered::Answer::Unknown(unknown) => convert::unknown_from_wire(unknown),
            wire::answered::Answer::Append(_)
            | wire::answered::Answer::Fence(_)
            | wire::answered::Answer::Release(_)
            | wire::answered::Answer::Trim(_)
            | wire::answered::Answer::Create(_)
            | wire::answered::Answer::Delete(_) => {
                if let Some(call) = self.open.remove(&id) {
                    call.reply_to.answer(answer)?;
                }
                return Ok(NodeRole::Leader);
            }
        };
        let again = self.unsettled(id, unknown);
        Ok(match unknown {
            // It goes to another node, so it needs no pause.
            Unknown::NoLeader { hint } => {
                self.others.extend(again.then_some(id));
                NodeRole::NotLeader { hint }
            }
            Unknown::Busy | Unknown::TimedOut { .. } | Unknown::Disconnected | Unknown::Discarded | Unknown::Denied => {
                self.paused.extend(again.then_some((later(now, PAUSE), id)));
                NodeRole::Unknown
            }
        })
    }

    /// Handles the loss of the stream with all calls in flight: answers the appends as unknown, and sends the other
    /// calls again before all others.
    pub(super) fn stream_lost(&mut self, why: Unknown) {
        let is_sent = |(_, call): &(&CallId, &OpenCall)| matches!(call.stage, Stage::Sent { .. });
        let sent: Vec<_> = self.open.iter().filter(is_sent).map(|(id, _)| *id).collect();
        let again: Vec<_> = sent.into_iter().filter(|id| self.unsettled(*id, why)).collect();
        for id in again.into_iter().rev() {
            self.others.push_front(id);
        }
    }

    /// Handles a send without a result. Returns whether the call must be sent again; otherwise its caller was answered.
    fn unsettled(&mut self, id: CallId, why: Unknown) -> bool {
        let Some(mut call) = self.open.remove(&id) else {
            return false;
        };
        // Rights change rarely, so the caller decides when to repeat a call that was denied.
        let (Stage::Sent { again: Some(again), .. }, false) = (call.stage, why == Unknown::Denied) else {
            call.reply_to.unknown(why);
            return false;
        };
        call.stage = Stage::Waiting(again);
        call.last_unknown = Some(why);
        self.open.insert(id, call);
        true
    }
}

fn queue_append(appends: &mut Appends, append: &wire::Append, permit: &CallPermit, id: CallId) {
    appends.add(permit.tenant(), |streams| {
        streams.add(append.stream, |calls| {
            calls.push(permit.bytes(), true, id);
            true
        })
    });
}

impl OpenCall {
    /// Marks the call as sent.
    fn send(&mut self, id: CallId, claims_lease: bool, in_flight: Option<CallPermit>) -> Option<wire::Submission> {
        let sent = Stage::Sent {
            again: None,
            _in_flight: in_flight,
        };
        let Stage::Waiting(mut message) = std::mem::replace(&mut self.stage, sent) else {
            return None;
        };
        if self.reply_to.may_repeat() {
            self.stage = Stage::Sent {
                again: Some(message.clone()),
                _in_flight: None,
            };
        }
        if let Some(wire::call::Call::Append(append)) = &mut message.call {
            append.under_lease &= claims_lease;
        }
        self.sending = self.sending.wrapping_add(1);
        Some(wire::Submission {
            number: number(id, self.sending),
            call: Some(message),
        })
    }
}

fn number(id: CallId, sending: u16) -> u64 {
    id | (u64::from(sending) << ID_BITS)
}

fn numbered(number: u64) -> (CallId, u16) {
    let [high, low, ..] = number.to_be_bytes();
    (number & ((1 << ID_BITS) - 1), u16::from_be_bytes([high, low]))
}

#[cfg(test)]
mod tests;

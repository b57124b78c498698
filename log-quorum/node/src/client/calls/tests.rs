//! Tests of the pending calls.

use super::*;
use crate::client::samples::{append, create, pending_append, pending_create};
use futures::FutureExt;
use tenure_log::{Appended, CallError, Reply};
use tenure_log_protocol::{AppendVerdict, CreateRefused, Unsettled};
use tenure_types::Lsn;

const DEADLINE: Duration = Duration::from_secs(5);
const LOST: Unknown = Unknown::Disconnected;

fn calls() -> Calls {
    Calls::new(&ClientOptions::default())
}

fn permit(bytes: usize) -> CallPermit {
    CallLimit::new(100, usize::MAX).take(bytes).unwrap()
}

fn add(calls: &mut Calls, call: wire::Call, reply_to: ReplySender, permit: CallPermit, at: Instant) {
    calls.add(vec![Submitted {
        call,
        reply_to,
        permit,
        at,
    }]);
}

fn add_append(calls: &mut Calls, prev_lsn: u64, now: Instant) -> Reply<Appended, Unsettled> {
    let (reply_to, reply) = pending_append();
    add(calls, append(prev_lsn), reply_to, permit(10), now);
    reply
}

fn add_create(calls: &mut Calls, now: Instant) -> Reply<(), CreateRefused> {
    let (reply_to, reply) = pending_create();
    add(calls, create(), reply_to, permit(10), now);
    reply
}

fn send(calls: &mut Calls, now: Instant) -> Vec<wire::Submission> {
    calls.next_message(1000, now)
}

fn sent_calls(message: &[wire::Submission]) -> Vec<wire::Call> {
    message
        .iter()
        .map(|submission| submission.call.clone().unwrap())
        .collect()
}

fn answered(submission: &wire::Submission, answer: wire::answered::Answer) -> wire::Answered {
    wire::Answered {
        number: submission.number,
        answer: Some(answer),
    }
}

fn ok(lsn: u64) -> wire::answered::Answer {
    let verdict = AppendVerdict::Ok {
        lsn: Lsn::new(lsn).unwrap(),
    };
    convert::answer_to_wire(
        &tenure_log_protocol::Answer::Append(Ok(verdict)),
        tenure_log::Credit::NONE,
    )
}

fn created() -> wire::answered::Answer {
    convert::answer_to_wire(&tenure_log_protocol::Answer::Create(Ok(())), tenure_log::Credit::NONE)
}

fn unknown(unknown: Unknown) -> wire::answered::Answer {
    wire::answered::Answer::Unknown(convert::unknown_to_wire(unknown))
}

fn outcome<T, R>(reply: &mut Reply<T, R>) -> Option<Result<T, CallError<R>>> {
    reply.now_or_never()
}

#[test]
fn calls_are_sent_in_order_as_many_as_fit() {
    let (mut calls, now) = (calls(), Instant::now());
    let _replies: Vec<_> = (1..=4).map(|lsn| add_append(&mut calls, lsn, now)).collect();
    let first = calls.next_message(30, now);
    assert_eq!(sent_calls(&first), [append(1), append(2), append(3)]);
    assert!(calls.wants_to_send());
    assert_eq!(
        sent_calls(&calls.next_message(1, now)),
        [append(4)],
        "a larger call is sent alone"
    );
    assert!(!calls.wants_to_send());
}

#[test]
fn small_appends_of_one_stream_overtake_the_large_values_of_another() {
    let (mut calls, now) = (calls(), Instant::now());
    let large = |calls: &mut Calls| {
        let (reply_to, reply) = pending_append();
        add(calls, append(1), reply_to, permit(1 << 20), now);
        reply
    };
    let _replies: Vec<_> = (0..40).map(|_| large(&mut calls)).collect();
    let under_way = std::iter::from_fn(|| Some(calls.next_message(1, now)).filter(|message| !message.is_empty()));
    let under_way: Vec<_> = under_way.collect();
    assert_eq!(under_way.len(), IN_FLIGHT_BYTES_MAX >> 20);
    assert!(!calls.wants_to_send(), "the limit for calls in flight is reached");
    let mut small = append(9);
    if let Some(wire::call::Call::Append(append)) = &mut small.call {
        append.stream += 1;
    }
    let (reply_to, _small_reply) = pending_append();
    add(&mut calls, small.clone(), reply_to, permit(10), now);
    assert!(calls.wants_to_send());
    assert_eq!(sent_calls(&calls.next_message(1, now)), [small]);
}

#[test]
fn a_tenant_with_many_streams_sends_no_more_than_one_with_a_single_stream() {
    let (mut calls, now, limit) = (calls(), Instant::now(), CallLimit::new(1000, usize::MAX));
    for (tenant, stream) in (1..=20).map(|stream| (1, stream)).chain([(2, 0); 20]) {
        let mut call = append(1);
        if let Some(wire::call::Call::Append(append)) = &mut call.call {
            append.stream = stream;
        }
        let permit = limit.take_for(Some(TenantId::new(tenant)), 100).unwrap();
        add(&mut calls, call, pending_append().0, permit, now);
    }
    let sent = sent_calls(&calls.next_message(2000, now));
    let is_of_second =
        |call: &&wire::Call| matches!(&call.call, Some(wire::call::Call::Append(one)) if one.stream == 0);
    assert_eq!((sent.len(), sent.iter().filter(is_of_second).count()), (20, 10));
}

#[test]
fn expired_calls_are_removed_while_no_node_accepts_them() {
    let (mut calls, start) = (calls(), Instant::now());
    let mut replies = Vec::new();
    for second in 0..100 {
        let now = start + Duration::from_secs(second);
        replies.push(add_append(&mut calls, second, now));
        calls.expire(now);
    }
    assert_eq!(calls.open.len(), 5);
    assert!(calls.appends.load().calls <= 10, "{:?}", calls.appends.load());
    let sent = sent_calls(&send(&mut calls, start + Duration::from_secs(99)));
    assert_eq!(sent.len(), 5);
}

#[test]
fn answers_may_arrive_in_any_order_and_are_delivered_once() {
    let (mut calls, now) = (calls(), Instant::now());
    let (mut first, mut second) = (add_append(&mut calls, 1, now), add_append(&mut calls, 2, now));
    let message = send(&mut calls, now);
    assert_eq!(
        calls.answered(&answered(&message[1], ok(3)), now).unwrap(),
        NodeRole::Leader
    );
    assert!(outcome(&mut first).is_none());
    let verdict = AppendVerdict::Ok {
        lsn: Lsn::new(3).unwrap(),
    };
    assert_eq!(outcome(&mut second).unwrap().unwrap().verdict, verdict);
    assert_eq!(
        calls.answered(&answered(&message[1], ok(9)), now).unwrap(),
        NodeRole::Unknown,
        "duplicate"
    );
    assert!(!calls.is_empty());
}

#[test]
fn an_append_whose_stream_is_lost_is_never_sent_again() {
    let (mut calls, now) = (calls(), Instant::now());
    let (mut sent, mut waiting) = (add_append(&mut calls, 1, now), add_append(&mut calls, 2, now));
    let message = calls.next_message(1, now);
    assert_eq!(sent_calls(&message), [append(1)]);
    calls.stream_lost(LOST);
    assert_eq!(outcome(&mut sent), Some(Err(LOST.into())));
    assert!(outcome(&mut waiting).is_none(), "it was not in flight");
    assert_eq!(sent_calls(&send(&mut calls, now)), [append(2)]);
}

#[test]
fn other_calls_are_repeated_first_with_a_new_number() {
    let (mut calls, now) = (calls(), Instant::now());
    let mut reply = add_create(&mut calls, now);
    let first = send(&mut calls, now);
    let _waits = add_append(&mut calls, 1, now);
    calls.stream_lost(LOST);
    let second = send(&mut calls, now);
    assert_eq!(sent_calls(&second), [create(), append(1)]);
    assert_ne!(first[0].number, second[0].number);
    assert_eq!(
        calls.answered(&answered(&first[0], created()), now).unwrap(),
        NodeRole::Unknown,
        "late"
    );
    assert_eq!(
        calls.answered(&answered(&second[0], created()), now).unwrap(),
        NodeRole::Leader
    );
    assert_eq!(outcome(&mut reply), Some(Ok(())));
}

#[test]
fn a_call_that_a_node_could_not_judge_is_sent_again_after_a_pause() {
    let (mut calls, now) = (calls(), Instant::now());
    let mut reply = add_create(&mut calls, now);
    for why in [Unknown::Busy, Unknown::Discarded] {
        let message = send(&mut calls, now);
        assert_eq!(
            calls.answered(&answered(&message[0], unknown(why)), now).unwrap(),
            NodeRole::Unknown
        );
        assert!(!calls.wants_to_send());
        assert_eq!(calls.next_deadline(), Some(now + PAUSE));
        calls.expire(now + PAUSE);
        assert!(calls.wants_to_send());
    }
    assert!(outcome(&mut reply).is_none());
    calls.expire(now + DEADLINE);
    assert_eq!(
        outcome(&mut reply),
        Some(Err(Unknown::Discarded.into())),
        "the last reason that was received"
    );
}

#[test]
fn a_call_to_a_node_that_is_not_the_leader_is_sent_again_at_once() {
    let (mut calls, now) = (calls(), Instant::now());
    let mut reply = add_create(&mut calls, now);
    let message = send(&mut calls, now);
    let refused = Unknown::NoLeader { hint: None };
    let role = calls.answered(&answered(&message[0], unknown(refused)), now).unwrap();
    assert_eq!(role, NodeRole::NotLeader { hint: None });
    assert!(calls.wants_to_send());
    calls.expire(now + DEADLINE);
    assert_eq!(outcome(&mut reply), Some(Err(refused.into())));
    assert!(!calls.wants_to_send());
}

#[test]
fn an_append_without_a_verdict_is_answered_at_once() {
    let (mut calls, now) = (calls(), Instant::now());
    let mut reply = add_append(&mut calls, 1, now);
    let message = send(&mut calls, now);
    let hint = Some(NodeId::new(2));
    let refused = Unknown::NoLeader { hint };
    let role = calls.answered(&answered(&message[0], unknown(refused)), now).unwrap();
    assert_eq!(role, NodeRole::NotLeader { hint });
    assert_eq!(outcome(&mut reply), Some(Err(refused.into())));
    assert!(calls.is_empty() && !calls.wants_to_send());
}

#[test]
fn the_oldest_call_expires_first_whether_sent_or_not() {
    let (mut calls, start) = (calls(), Instant::now());
    let second = start + Duration::from_secs(1);
    let mut sent = add_append(&mut calls, 1, start);
    let message = send(&mut calls, start);
    let mut waiting = add_append(&mut calls, 2, second);
    assert_eq!(calls.next_deadline(), Some(start + DEADLINE));
    calls.expire(start + DEADLINE - Duration::from_nanos(1));
    assert!(outcome(&mut sent).is_none());
    calls.expire(start + DEADLINE);
    let timed_out = Unknown::TimedOut { after: DEADLINE };
    assert_eq!(outcome(&mut sent), Some(Err(timed_out.into())));
    assert_eq!(
        calls.answered(&answered(&message[0], ok(2)), second).unwrap(),
        NodeRole::Unknown,
        "late"
    );
    assert_eq!(calls.next_deadline(), Some(second + DEADLINE));
    calls.expire(second + DEADLINE);
    assert_eq!(outcome(&mut waiting), Some(Err(timed_out.into())));
    assert!(calls.is_empty() && !calls.wants_to_send());
    assert_eq!(calls.next_deadline(), None);
}

#[test]
fn an_append_that_waited_long_does_not_claim_a_lease() {
    let (mut calls, start) = (calls(), Instant::now());
    for (waited, claims) in [(200, true), (201, false)] {
        let _reply = add_append(&mut calls, 1, start);
        let message = send(&mut calls, start + Duration::from_millis(waited));
        let Some(wire::call::Call::Append(append)) = sent_calls(&message)[0].call.clone() else {
            panic!("not an append");
        };
        assert_eq!(append.under_lease, claims, "after {waited} ms");
    }
}

#[test]
fn an_unreadable_answer_is_an_error_and_not_a_verdict() {
    let (mut calls, now) = (calls(), Instant::now());
    let (mut odd, mut empty) = (add_append(&mut calls, 1, now), add_append(&mut calls, 2, now));
    let message = send(&mut calls, now);
    assert!(calls.answered(&answered(&message[0], created()), now).is_err());
    assert_eq!(outcome(&mut odd), Some(Err(LOST.into())));
    let nothing = wire::Answered {
        number: message[1].number,
        answer: None,
    };
    assert!(calls.answered(&nothing, now).is_err());
    calls.stream_lost(LOST);
    assert_eq!(outcome(&mut empty), Some(Err(LOST.into())));
}

#[test]
fn a_number_contains_the_call_and_its_send_count() {
    for (id, sending) in [(0, 0), (1, 1), ((1 << ID_BITS) - 1, u16::MAX), (77, 0x0102)] {
        assert_eq!(numbered(number(id, sending)), (id, sending));
    }
}

#[test]
fn only_large_appends_to_a_node_that_still_leads_get_more_time() {
    for (bytes, leads_for, expires_after) in [(10, 99, 5), (1 << 18, 0, 5), (1 << 18, 20, 25), (1 << 18, 99, 60)] {
        let (mut calls, at, (reply_to, _reply)) = (calls(), Instant::now(), pending_append());
        add(&mut calls, append(0), reply_to, permit(bytes), at);
        send(&mut calls, at);
        let expired = (0..99).find(|second| {
            calls.extend(|| Some(at + Duration::from_secs(leads_for.min(*second))));
            calls.expire(at + Duration::from_secs(*second));
            calls.is_empty()
        });
        assert_eq!(expired, Some(expires_after), "{bytes} bytes");
    }
}

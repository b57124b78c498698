//! SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE, and the commands that end their subscriptions.
//! They have no reply. Each name is confirmed by a message, which CLIENT REPLY doesn't turn off.

use std::rc::Rc;

use tenure_engine::command::{Flags, Spec, specs};
use tenure_engine::glob::Pattern;

use crate::client::Push;
use crate::pubsub::{SUBSCRIPTION_BYTES, Subscriber, Topic};
use crate::session::{Next, SessionCall, SessionCommand, SessionError, SessionRun, Wait};

pub(super) const SUBSCRIBE: SessionCommand = command(specs::SUBSCRIBE, "Subscribes to channels.", |call| {
    subscribe(call, "subscribe", Topic::Channel)
});

pub(super) const PSUBSCRIBE: SessionCommand =
    command(specs::PSUBSCRIBE, "Subscribes to patterns of channels.", |call| {
        for pattern in call.args.from(1).iter() {
            Pattern::new(pattern)?;
        }
        subscribe(call, "psubscribe", Topic::Pattern)
    });

pub(super) const SSUBSCRIBE: SessionCommand = command(specs::SSUBSCRIBE, "Subscribes to shard channels.", |call| {
    subscribe(call, "ssubscribe", Topic::ShardChannel)
});

pub(super) const UNSUBSCRIBE: SessionCommand =
    command(specs::UNSUBSCRIBE, "Unsubscribes from channels, or from all.", |call| {
        unsubscribe(call, "unsubscribe", Topic::Channel)
    });

pub(super) const PUNSUBSCRIBE: SessionCommand = command(
    specs::PUNSUBSCRIBE,
    "Unsubscribes from patterns, or from all.",
    |call| unsubscribe(call, "punsubscribe", Topic::Pattern),
);

pub(super) const SUNSUBSCRIBE: SessionCommand = command(
    specs::SUNSUBSCRIBE,
    "Unsubscribes from shard channels, or from all.",
    |call| unsubscribe(call, "sunsubscribe", Topic::ShardChannel),
);

const fn command(spec: Spec, summary: &'static str, run: SessionRun) -> SessionCommand {
    let spec = spec.with(Flags::ALLOW_SUBSCRIBED);
    SessionCommand::new(
        spec.doc(summary, "O(N*log(M)) for N names, and M names of all clients"),
        run,
    )
}

fn subscribe(call: &mut SessionCall<'_, '_>, word: &str, topic: Topic) -> Result<Next, SessionError> {
    // With the confirmations. A short request could otherwise take 50 times its size.
    let bytes = 2 * (call.args.bytes() + call.args.len() * SUBSCRIPTION_BYTES);
    if bytes > call.replica.output_bytes_max(call.client) {
        return Err(SessionError::TooManySubscriptions);
    }
    // Keys expire only while the cluster is awake, and the subscriber may be waiting for that.
    call.replica.note_use();
    // A transaction can't wait.
    if !call.replica.frontend.links.request(call.client) && !call.session.runs_queue() {
        return Ok(Next::Wait(Wait::WakeUp));
    }
    for (index, name) in call.args.from(1).iter().enumerate() {
        let new = || Box::new(Subscriber::new(&call.replica.frontend.channels, call.client));
        call.session.subscriber.get_or_insert_with(new).add(topic, name);
        confirm(call, word, topic, Some(name), index);
    }
    Ok(Next::Continue)
}

fn unsubscribe(call: &mut SessionCall<'_, '_>, word: &str, topic: Topic) -> Result<Next, SessionError> {
    let names: Vec<Rc<[u8]>> = match &call.session.subscriber {
        Some(subscriber) if call.args.len() == 1 => subscriber.names(topic),
        Some(_) | None => call.args.from(1).iter().map(Rc::from).collect(),
    };
    if names.is_empty() {
        confirm(call, word, topic, None, 0);
    }
    for (index, name) in names.iter().enumerate() {
        if let Some(subscriber) = &mut call.session.subscriber {
            subscriber.remove(topic, name);
        }
        confirm(call, word, topic, Some(name), index);
    }
    call.session.subscriber.take_if(|subscriber| subscriber.is_empty());
    Ok(Next::Continue)
}

/// Confirms the name with this index in its command.
fn confirm(call: &mut SessionCall<'_, '_>, word: &str, topic: Topic, name: Option<&[u8]>, index: usize) {
    let len = |topic| call.session.subscriptions(topic);
    let count = match topic {
        Topic::Channel | Topic::Pattern => len(Topic::Channel) + len(Topic::Pattern),
        Topic::ShardChannel | Topic::Relay => len(topic),
    };
    let count = i64::try_from(count).unwrap_or(i64::MAX);
    if index == 0 && call.session.runs_queue() {
        // EXEC has announced one reply for each command.
        call.reply.push(3);
        call.reply.bulk(word.as_bytes());
        call.reply.bulk_or_null(name);
        return call.reply.integer(count);
    }
    let push = Push::confirmation(word, name, count, call.session.protocol);
    call.replica.frontend.push([call.client].into_iter(), &push);
}

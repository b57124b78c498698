//! PUBSUB: shows the subscriptions on this replica, and opens the link of another one.

use subtle::ConstantTimeEq;
use tenure_engine::command::{Arity, Flags, Spec, specs};
use tenure_engine::glob::Pattern;
use tenure_engine::{CommandError, MessageKind};

use super::argument::{integer, to_text};
use super::container::help;
use crate::client::Push;
use crate::frontend::{Awaited, Offset};
use crate::pubsub::{Subscriber, Topic, kind_name};
use crate::relay::{ACK_INTERVAL, APPLIED, CONFIRMATION, IN_USE, PROBE, SAME_SHARD};
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const PUBSUB: SessionCommand = SessionCommand::container(
    specs::PUBSUB.doc("Commands about subscriptions.", "O(1)"),
    &[
        CHANNELS,
        NUMPAT,
        NUMSUB,
        SHARDCHANNELS,
        SHARDNUMSUB,
        help(specs::PUBSUB_HELP),
    ],
);

const CHANNELS: SessionCommand = SessionCommand::new(
    specs::PUBSUB_CHANNELS.doc(
        "Lists the channels with subscribers on this node.",
        "O(N) for N channels",
    ),
    |call| channels(call, Topic::Channel),
);

const SHARDCHANNELS: SessionCommand = SessionCommand::new(
    specs::PUBSUB_SHARDCHANNELS.doc(
        "Lists the shard channels with subscribers on this node.",
        "O(N) for N shard channels",
    ),
    |call| channels(call, Topic::ShardChannel),
);

fn channels(call: &mut SessionCall<'_, '_>, topic: Topic) -> Result<Next, SessionError> {
    if call.args.len() > 3 {
        let (command, subcommand) = ("PUBSUB", to_text(&call.args[1]));
        return Err(SessionError::SubcommandArguments { command, subcommand });
    }
    let pattern = Pattern::new(call.args.get(2).unwrap_or(b"*"))?;
    let names = call
        .replica
        .frontend
        .channels
        .names(topic, |name| pattern.matches(name));
    pattern.check()?;
    call.reply.array(names.len());
    names.iter().for_each(|name| call.reply.bulk(name));
    Ok(Next::Continue)
}

const NUMSUB: SessionCommand = SessionCommand::new(
    specs::PUBSUB_NUMSUB.doc(
        "Counts the subscribers of channels on this node.",
        "O(N) for N channels",
    ),
    |call| subscribers(call, Topic::Channel),
);

const SHARDNUMSUB: SessionCommand = SessionCommand::new(
    specs::PUBSUB_SHARDNUMSUB.doc(
        "Counts the subscribers of shard channels on this node.",
        "O(N) for N shard channels",
    ),
    |call| subscribers(call, Topic::ShardChannel),
);

fn subscribers(call: &mut SessionCall<'_, '_>, topic: Topic) -> Result<Next, SessionError> {
    let names = call.args.from(2);
    call.reply.array(2 * names.len());
    for name in names.iter() {
        call.reply.bulk(name);
        let count = call.replica.frontend.channels.receivers(topic, name);
        call.reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
    }
    Ok(Next::Continue)
}

const NUMPAT: SessionCommand = SessionCommand::new(
    specs::PUBSUB_NUMPAT.doc("Counts the patterns with subscribers on this node.", "O(1)"),
    |call| {
        let count = call.replica.frontend.channels.len(Topic::Pattern);
        call.reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
        Ok(Next::Continue)
    },
);

const RELAY_SPEC: Spec = Spec {
    name: "pubsub|relay",
    arity: Arity::AtLeast(4),
    ..specs::PUBSUB_NUMPAT
        .with(
            Flags::NO_AUTH
                .and(Flags::ALLOW_SUBSCRIBED)
                .and(Flags::NO_MULTI)
                .and(Flags::ADMIN),
        )
        .doc("Serves the link of another replica.", "O(1)")
};

/// Request of another replica, see [`crate::relay`]. COMMAND doesn't list it. The connection gets no user.
pub(super) const RELAY: SessionCommand = SessionCommand::new(RELAY_SPEC, |call| {
    let (cluster, own) = (call.replica.topology().layout(), call.replica.stream());
    // The other node can't know whether a successor has taken the address. An offset is valid for only one stream.
    let partner = cluster.partner_of(own, call.replica.config.node);
    let streams = partner.filter(|_| &call.args[3] != APPLIED).into_iter().chain([own]);
    // An open link asks for other messages with the secret of its start.
    let is_open = call.session.subscriptions(Topic::Relay) > 0 && &call.args[3] != APPLIED;
    let is_given = |secret: [u8; 32]| call.args[2].ct_eq(&secret).into();
    if !is_open && !streams.filter_map(|stream| cluster.relay_secret(stream)).any(is_given) {
        return Err(SessionError::WrongRelaySecret);
    }
    if &call.args[3] == IN_USE {
        call.replica.note_remote_activity();
    }
    if [IN_USE, PROBE].contains(&&call.args[3]) {
        call.reply.array(1);
        call.reply.bulk(CONFIRMATION);
        return Ok(Next::Close);
    }
    call.client.info.borrow_mut().is_link = true;
    if &call.args[3] == APPLIED {
        return applied(call);
    }
    let kinds: &[_] = match &call.args[3] == SAME_SHARD {
        true => &[MessageKind::Plain, MessageKind::Sharded, MessageKind::Event],
        false => &[MessageKind::Plain],
    };
    let link = Box::new(Subscriber::new(&call.replica.frontend.channels, call.client));
    let link = call.session.subscriber.insert(link);
    kinds.iter().for_each(|kind| link.add(Topic::Relay, kind_name(*kind)));
    let confirmation = Push::of_words([CONFIRMATION].into_iter(), None);
    call.replica.frontend.push([call.client].into_iter(), &confirmation);
    Ok(Next::Continue)
});

/// Tells the primary whether this replica has applied the log up to an offset.
fn applied(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    // Without a password it is the user `default`, and would wait for the tenant's quota.
    call.client.set_user(None);
    let number = |at| integer(call.args.get(at).ok_or(CommandError::Syntax)?).map(i64::cast_unsigned);
    let (losses, records) = (number(4)?, number(5)?);
    let offset = Offset { losses, records };
    let follows = call.turn.following().is_some();
    if follows && call.turn.offset() < offset {
        return Ok(call.block(&RELAY_SPEC, Awaited::Offset(offset), Some(ACK_INTERVAL)));
    }
    if !follows {
        call.replica.frontend.acks.promised.update(|before| before.max(offset));
    }
    call.reply.integer(if follows { 1 } else { -1 });
    Ok(Next::Continue)
}

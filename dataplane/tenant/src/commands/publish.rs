//! PUBLISH and SPUBLISH. Any replica accepts them, because messages aren't in the log.
//! Leaves to the turn: to deliver the message at the end of the request.

use tenure_engine::command::{Flags, specs};
use tenure_engine::{Message, MessageKind};

use crate::pubsub::Deadline;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const PUBLISH: SessionCommand = SessionCommand::new(
    specs::PUBLISH.with(Flags::PUBLISHES).doc(
        "Sends a message to the subscribers of a channel. Returns how many of them are on this node.",
        "O(N+M) for N subscribers of the channel and M patterns",
    ),
    |call| publish(call, MessageKind::Plain),
);

pub(super) const SPUBLISH: SessionCommand = SessionCommand::new(
    specs::SPUBLISH.with(Flags::PUBLISHES).doc(
        "Sends a message to the subscribers of a shard channel. Returns how many of them are on this node.",
        "O(N) for N subscribers",
    ),
    |call| publish(call, MessageKind::Sharded),
);

fn publish(call: &mut SessionCall<'_, '_>, kind: MessageKind) -> Result<Next, SessionError> {
    let (channel, payload) = (&call.args[1], &call.args[2]);
    let message = Message { kind, channel, payload };
    let mut deadline = Deadline::new(call.replica.clock());
    let receivers = call.replica.frontend.channels.count(message, &mut deadline)?;
    call.turn.publish(message)?;
    call.reply.integer(i64::try_from(receivers).unwrap_or(i64::MAX));
    Ok(Next::Continue)
}

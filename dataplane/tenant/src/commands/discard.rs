//! DISCARD: drops the queued commands.

use tenure_engine::command::{Flags, specs};

use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const COMMAND: SessionCommand = SessionCommand::new(
    specs::DISCARD.with(Flags::NOT_QUEUED).doc(
        "Discards the queued commands of a transaction, and unwatches all keys.",
        "O(N) for N queued commands",
    ),
    discard,
);

fn discard(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    if call.session.transaction.take().is_none() {
        return Err(SessionError::DiscardWithoutMulti);
    }
    call.session.watch = None;
    call.reply.ok();
    Ok(Next::Continue)
}

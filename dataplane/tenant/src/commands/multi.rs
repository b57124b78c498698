//! MULTI: starts a transaction.

use tenure_engine::command::{Flags, specs};

use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const COMMAND: SessionCommand = SessionCommand::new(
    specs::MULTI.with(Flags::NOT_QUEUED).doc(
        "Starts a transaction. The following commands are queued until EXEC.",
        "O(1)",
    ),
    multi,
);

fn multi(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    if call.session.transaction.is_some() {
        return Err(SessionError::NestedMulti);
    }
    call.session.transaction = Some(Box::default());
    call.reply.ok();
    Ok(Next::Continue)
}

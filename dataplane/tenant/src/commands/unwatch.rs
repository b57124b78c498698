//! UNWATCH: stops watching all keys.

use tenure_engine::command::specs;

use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const COMMAND: SessionCommand =
    SessionCommand::new(specs::UNWATCH.doc("Unwatches all keys.", "O(1)"), unwatch);

fn unwatch(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    call.session.watch = None;
    call.reply.ok();
    Ok(Next::Continue)
}

//! QUIT.

use tenure_engine::command::{Flags, specs};

use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const QUIT: SessionCommand = SessionCommand::new(
    specs::QUIT
        .with(Flags::NOT_QUEUED.and(Flags::ALLOW_SUBSCRIBED))
        .doc("Closes the connection after the last reply.", "O(1)"),
    quit,
);

fn quit(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    call.reply.ok();
    Ok(Next::Close)
}

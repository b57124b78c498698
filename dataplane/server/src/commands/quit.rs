//! QUIT.

use tenure_engine::command::{Flags, specs};

use crate::session::{SessionCall, SessionCommand, SessionError, Then};

pub(super) const QUIT: SessionCommand = SessionCommand::new(
    specs::QUIT
        .with(Flags::NOT_QUEUED.and(Flags::ALLOW_SUBSCRIBED))
        .doc("Closes the connection after the last reply.", "O(1)"),
    quit,
);

fn quit(call: &mut SessionCall<'_, '_>) -> Result<Then, SessionError> {
    call.reply.ok();
    Ok(Then::Close)
}

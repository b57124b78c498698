//! ASKING. Clients send it before they follow an ASK redirection. This server sends none: slots move at once, with a
//! new layout.

use tenure_engine::command::specs;

use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const ASKING: SessionCommand = SessionCommand::new(
    specs::ASKING.doc("Follows an ASK redirection. This server never sends any.", "O(1)"),
    asking,
);

fn asking(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    call.reply.ok();
    Ok(Next::Continue)
}

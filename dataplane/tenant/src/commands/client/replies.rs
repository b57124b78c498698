//! CLIENT REPLY.

use tenure_engine::CommandError;
use tenure_engine::command::{Flags, specs};

use crate::commands::argument::is;
use crate::session::{Next, Replies, SessionCall, SessionCommand, SessionError};

pub(super) const REPLY: SessionCommand = SessionCommand::new(
    // As in Valkey. In a transaction of Redis, it leaves the reply of EXEC with too few elements.
    specs::CLIENT_REPLY
        .with(Flags::NO_MULTI)
        .doc("Turns replies to the connection on or off.", "O(1)"),
    reply,
);

fn reply(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let mode = &call.args[2];
    if is(mode, "on") {
        call.session.replies = Replies::On;
        call.reply.ok();
    } else if is(mode, "off") {
        call.session.replies = Replies::Off;
    } else if is(mode, "skip") {
        if call.session.replies != Replies::Off {
            call.session.replies = Replies::SkipNext;
        }
    } else {
        return Err(CommandError::Syntax.into());
    }
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::harness::Server;

    #[test]
    fn only_client_reply_on_has_a_reply() {
        let mut server = Server::new();
        for (line, reply, replies) in [
            ("CLIENT REPLY skip", "", Replies::SkipNext),
            ("CLIENT REPLY OFF", "", Replies::Off),
            ("CLIENT REPLY SKIP", "", Replies::Off),
            ("CLIENT REPLY ON", "OK", Replies::On),
            ("CLIENT REPLY foo", "(error) ERR syntax error", Replies::On),
        ] {
            assert_eq!(server.run(line), reply, "{line}");
            assert_eq!(server.session.replies, replies, "{line}");
        }
    }
}

//! CLIENT KILL: closes connections, selected by address or by filters that must all match.

use std::rc::Rc;

use tenure_engine::command::specs;

use super::filter::select;
use crate::client::{Client, End};
use crate::commands::argument::to_text;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const KILL: SessionCommand = SessionCommand::new(
    specs::CLIENT_KILL.doc("Closes connections.", "O(N) for N connections"),
    kill,
);

fn kill(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    if call.args.len() == 3 {
        let address = to_text(&call.args[2]);
        let victim = call.replica.frontend.clients.list();
        let victim = victim.iter().find(|client| client.address.to_string() == address);
        let next = end(call, victim.ok_or(SessionError::NoSuchClient)?);
        call.reply.ok();
        return Ok(next);
    }
    let victims = select(call, true)?;
    let mut next = Next::Continue;
    for victim in &victims {
        if end(call, victim) == Next::Close {
            next = Next::Close;
        }
    }
    call.reply.integer(i64::try_from(victims.len()).unwrap_or(i64::MAX));
    Ok(next)
}

/// Closes a connection. The caller's own connection is closed after the reply is sent.
fn end(call: &SessionCall<'_, '_>, victim: &Rc<Client>) -> Next {
    if Rc::ptr_eq(victim, call.client) {
        return Next::Close;
    }
    victim.end(End::Killed);
    Next::Continue
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::harness::Server;

    #[test]
    fn only_the_selected_connections_are_closed() {
        let mut server = Server::new();
        let (eight, nine) = (
            server.connect(8, "127.0.0.1:50008"),
            server.connect(9, "127.0.0.1:50009"),
        );
        eight.set_user(server.replica.cluster().users.get(b"alice").cloned());
        server.check(&[
            ("CLIENT KILL foo", "(error) ERR No such client"),
            ("CLIENT KILL ID 8 USER default", "(integer) 0"),
            ("CLIENT KILL ID 8 ADDR 127.0.0.1:50009", "(integer) 0"),
            ("CLIENT KILL USER alice LADDR 127.0.0.1:7001 TYPE normal", "(integer) 1"),
        ]);
        assert_eq!((eight.must_end(), nine.must_end()), (Some(End::Killed), None));
        server.check(&[("CLIENT KILL 127.0.0.1:50009", "OK")]);
        assert_eq!(nine.must_end(), Some(End::Killed));
    }

    #[test]
    fn the_callers_connection_is_skipped_unless_requested() {
        let mut server = Server::new();
        server.check(&[("CLIENT KILL ID 7", "(integer) 0")]);
        assert_eq!(server.next, Next::Continue);
        server.check(&[("CLIENT KILL ID 7 SKIPME no", "(integer) 1")]);
        assert_eq!(server.next, Next::Close);
        server.check(&[("CLIENT KILL 127.0.0.1:50007", "OK")]);
        assert_eq!(server.next, Next::Close);
    }
}

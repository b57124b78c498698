//! RESET: returns the connection to its initial state.

use tenure_engine::command::{Flags, specs};

use crate::session::{Next, Session, SessionCall, SessionCommand, SessionError};

pub(super) const RESET: SessionCommand = SessionCommand::new(
    specs::RESET
        .with(Flags::NOT_QUEUED.and(Flags::ALLOW_SUBSCRIBED))
        .doc("Resets the state of the connection.", "O(1)"),
    reset,
);

fn reset(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    *call.session = Session::new();
    let user = call
        .replica
        .cluster()
        .users
        .initial(call.client.has_certificate.get(), call.replica.clock().wall());
    call.client.set_user(user);
    // The name and version of the client library stay.
    let mut info = call.client.info.borrow_mut();
    (info.name, info.notifications, info.no_evict, info.no_touch) = Default::default();
    call.turn.no_touch = false;
    drop(info);
    call.replica.frontend.clients.remove_monitor(call.client);
    call.replica.frontend.tracking.disable(call.client);
    call.reply.simple(b"RESET");
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn reset_clears_the_user_the_protocol_and_the_name() {
        let mut server = Server::new();
        server.check(&[("HELLO 3 AUTH alice secret SETNAME me", "*"), ("RESET", "RESET")]);
        assert_eq!(server.client.user().unwrap().name, "default");
        assert!(server.client.info.borrow().name.is_empty());
        assert_eq!(server.session.protocol, tenure_engine::Protocol::Resp2);
    }

    #[test]
    fn reset_logs_out_if_a_password_is_required() {
        let mut server = Server::with_passwords();
        server.check(&[("AUTH alice secret", "OK"), ("RESET", "RESET")]);
        assert_eq!(server.client.user(), None);
    }
}

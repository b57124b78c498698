//! READONLY and READWRITE: whether a connection reads from a replica, which may be behind its primary.

use tenure_engine::command::{Flags, specs};

use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const READONLY: SessionCommand = SessionCommand::new(
    specs::READONLY
        .with(Flags::BOTH_MODES)
        .doc("Allows reads from a replica, which may lag behind its primary.", "O(1)"),
    readonly,
);

pub(super) const READWRITE: SessionCommand = SessionCommand::new(
    specs::READWRITE
        .with(Flags::BOTH_MODES)
        .doc("Ends READONLY mode.", "O(1)"),
    readwrite,
);

fn readonly(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    call.session.readonly = true;
    call.reply.ok();
    Ok(Next::Continue)
}

fn readwrite(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    call.session.readonly = false;
    call.reply.ok();
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn readonly_lasts_until_readwrite_or_reset() {
        let mut server = Server::new();
        for (line, readonly) in [
            ("READONLY", true),
            ("READWRITE", false),
            ("READONLY", true),
            ("RESET", false),
        ] {
            server.run(line);
            assert_eq!(server.session.readonly, readonly, "{line}");
            assert_eq!(server.client.info.borrow().readonly, readonly, "{line}");
        }
        server.check(&[("READONLY", "OK"), ("READWRITE", "OK"), ("ASKING", "OK")]);
    }
}

//! CLIENT CAPA, and NO-EVICT and NO-TOUCH, which are accepted but have no effect.
//!
//! NO-EVICT can't protect a connection: if all connections of a shard together use too much memory, the largest one is
//! closed. Otherwise one tenant could exhaust the node's memory. NO-TOUCH would not change any reply, so accesses
//! always count for eviction.

use tenure_engine::command::{newer, specs};

use crate::commands::argument::{is, one_of};
use crate::session::{SessionCall, SessionCommand, SessionError, Then};

pub(super) const CAPA: SessionCommand = SessionCommand::new(
    newer::CLIENT_CAPA.doc(
        "Announces capabilities of the client. With REDIRECT, a replica of a standalone cluster sends that instead of MOVED.",
        "O(1)",
    ),
    |call| {
        call.client.info.borrow_mut().follows_redirects |= call.args.from(2).iter().any(|word| is(word, "redirect"));
        call.reply.ok();
        Ok(Then::GoOn)
    },
);

pub(super) const NO_EVICT: SessionCommand = SessionCommand::new(
    specs::CLIENT_NO_EVICT.doc(
        "Accepted without effect: no connection is closed to free memory for keys.",
        "O(1)",
    ),
    accept,
);

pub(super) const NO_TOUCH: SessionCommand = SessionCommand::new(
    newer::CLIENT_NO_TOUCH.doc("Accepted without effect: accesses always count for eviction.", "O(1)"),
    accept,
);

fn accept(call: &mut SessionCall<'_, '_>) -> Result<Then, SessionError> {
    one_of(&call.args[2], "on", "off")?;
    call.reply.ok();
    Ok(Then::GoOn)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn hints_are_on_or_off() {
        Server::new().check(&[
            ("CLIENT NO-EVICT on", "OK"),
            ("CLIENT NO-EVICT foo", "(error) ERR syntax error"),
            ("CLIENT NO-TOUCH OFF", "OK"),
        ]);
    }
}

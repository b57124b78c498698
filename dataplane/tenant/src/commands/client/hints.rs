//! CLIENT CAPA, NO-EVICT and NO-TOUCH.
//!
//! NO-EVICT can't protect a connection: if all connections of a shard together use too much memory, the largest one is
//! closed. Otherwise one tenant could exhaust the node's memory.

use tenure_engine::command::{newer, specs};

use crate::commands::argument::{is, one_of};
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const CAPA: SessionCommand = SessionCommand::new(
    newer::CLIENT_CAPA.doc(
        "Announces capabilities of the client. With REDIRECT, a replica of a standalone cluster sends that instead of MOVED.",
        "O(1)",
    ),
    |call| {
        call.client.info.borrow_mut().follows_redirects |= call.args.from(2).iter().any(|word| is(word, "redirect"));
        call.reply.ok();
        Ok(Next::Continue)
    },
);

pub(super) const NO_EVICT: SessionCommand = SessionCommand::new(
    specs::CLIENT_NO_EVICT.doc(
        "Sets the flag e. It has no effect: no connection is closed to free memory for keys.",
        "O(1)",
    ),
    |call| {
        call.client.info.borrow_mut().no_evict = answer_switch(call)?;
        Ok(Next::Continue)
    },
);

pub(super) const NO_TOUCH: SessionCommand = SessionCommand::new(
    specs::CLIENT_NO_TOUCH.doc(
        "Sets whether commands other than TOUCH leave the idle time and frequency of keys unchanged.",
        "O(1)",
    ),
    |call| {
        call.turn.no_touch = answer_switch(call)?;
        call.client.info.borrow_mut().no_touch = call.turn.no_touch;
        Ok(Next::Continue)
    },
);

/// Answers a subcommand that takes ON or OFF. Returns true for ON.
fn answer_switch(call: &mut SessionCall<'_, '_>) -> Result<bool, SessionError> {
    let is_on = one_of(&call.args[2], "on", "off")?;
    call.reply.ok();
    Ok(is_on)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn hints_are_shown_as_flags_until_they_are_turned_off_or_reset() {
        let mut server = Server::new();
        for (line, reply, flags) in [
            ("CLIENT NO-TOUCH ON", "OK", "T"),
            ("CLIENT NO-EVICT on", "OK", "eT"),
            ("CLIENT NO-EVICT foo", "(error) ERR syntax error", "eT"),
            ("CLIENT NO-TOUCH OFF", "OK", "e"),
            ("CLIENT NO-TOUCH ON", "OK", "eT"),
            ("RESET", "RESET", "N"),
        ] {
            server.check(&[(line, reply)]);
            let info = server.run("CLIENT INFO");
            assert!(info.contains(&format!(" flags={flags} ")), "{line}: {info}");
        }
    }
}

//! CLIENT UNBLOCK: ends the wait of a client that is blocked on keys or in WAIT.

use tenure_engine::command::specs;

use crate::commands::argument::{integer, is, to_text};
use crate::frontend::Outcome;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const UNBLOCK: SessionCommand = SessionCommand::new(
    specs::CLIENT_UNBLOCK.doc(
        "Unblocks another connection, as if its wait had timed out or failed.",
        "O(N) for N blocked clients",
    ),
    unblock,
);

fn unblock(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let outcome = match call.args.get(3) {
        _ if call.args.len() > 4 => {
            let (command, subcommand) = ("CLIENT", to_text(&call.args[1]));
            return Err(SessionError::SubcommandArguments { command, subcommand });
        }
        None => Outcome::TimedOut,
        Some(reason) if is(reason, "timeout") => Outcome::TimedOut,
        Some(reason) if is(reason, "error") => Outcome::Failed("UNBLOCKED client unblocked via CLIENT UNBLOCK".into()),
        Some(_) => return Err(SessionError::UnblockReason),
    };
    let id = u64::try_from(integer(&call.args[2])?).unwrap_or(0);
    let was_blocked = call.replica.frontend.blocked.finish_client(id, outcome);
    call.reply.integer(i64::from(was_blocked));
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn no_client_is_unblocked() {
        Server::new().check(&[
            ("CLIENT UNBLOCK 1", "(integer) 0"),
            ("CLIENT UNBLOCK 1 TIMEOUT", "(integer) 0"),
            (
                "CLIENT UNBLOCK 1 foo",
                "(error) ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR",
            ),
            (
                "CLIENT UNBLOCK 1 ERROR b",
                "(error) ERR unknown subcommand or wrong number of arguments for 'UNBLOCK'. Try CLIENT HELP.",
            ),
            (
                "CLIENT UNBLOCK a",
                "(error) ERR value is not an integer or out of range",
            ),
        ]);
    }
}

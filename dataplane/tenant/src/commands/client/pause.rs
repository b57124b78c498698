//! CLIENT PAUSE and UNPAUSE: make the requests of this replica's clients wait.

use tenure_engine::CommandError;
use tenure_engine::command::{Flags, specs};
use tenure_ownership::Standing;

use crate::commands::argument::{is, timeout, to_text};
use crate::frontend::Paused;
use crate::replica::Refusal;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const PAUSE: SessionCommand = SessionCommand::new(
    specs::CLIENT_PAUSE.doc(
        "Makes all requests to this node wait for some milliseconds, or with WRITE those that write.",
        "O(1)",
    ),
    pause,
);

pub(super) const UNPAUSE: SessionCommand = SessionCommand::new(
    // In Redis it waits during a pause of all requests. A tenant couldn't end a long one then, because it can't restart the server.
    specs::CLIENT_UNPAUSE
        .with(Flags::ALLOW_PAUSED)
        .doc("Ends a pause.", "O(N) for N waiting clients"),
    |call| {
        call.replica.frontend.unpause();
        call.reply.ok();
        Ok(Next::Continue)
    },
);

fn pause(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let paused = match call.args.get(3) {
        _ if call.args.len() > 4 => {
            let (command, subcommand) = ("CLIENT", to_text(&call.args[1]));
            return Err(SessionError::SubcommandArguments { command, subcommand });
        }
        Some(mode) if is(mode, "write") => Paused::Writes,
        Some(mode) if !is(mode, "all") => {
            return Err(CommandError::invalid("CLIENT PAUSE mode must be WRITE or ALL").into());
        }
        Some(_) | None => Paused::All,
    };
    let duration = timeout(&call.args[2])?.unwrap_or_default();
    // No task would end the pause of a shard that has stopped.
    if call.turn.standing() == Standing::Broken {
        return Err(Refusal::from(call.turn.status().not_served()).into());
    }
    call.replica.frontend.pause(paused, duration);
    // Once the client has the reply, all earlier writes are committed.
    call.turn.look_at_all();
    call.reply.ok();
    Ok(Next::Continue)
}

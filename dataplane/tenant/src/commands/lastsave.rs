//! LASTSAVE. Every acknowledged write is durable, so the last save is now.

use tenure_engine::command::specs;

use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const LASTSAVE: SessionCommand = SessionCommand::new(
    specs::LASTSAVE.doc(
        "Returns the time of the last save. Acknowledged writes are always saved, so this is now.",
        "O(1)",
    ),
    lastsave,
);

fn lastsave(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let seconds = call.replica.clock().wall().as_unix_millis() / 1000;
    call.reply.integer(i64::try_from(seconds).unwrap_or(i64::MAX));
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn the_last_save_is_now() {
        Server::new().check(&[("LASTSAVE", "(integer) 1700000000")]);
    }
}

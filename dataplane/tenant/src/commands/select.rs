//! SELECT: chooses the database of the commands that follow.

use tenure_engine::DatabaseNumber;
use tenure_engine::command::specs;

use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const SELECT: SessionCommand =
    SessionCommand::new(specs::SELECT.doc("Selects a database, from 0 to 15.", "O(1)"), select);

fn select(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    call.session.database = DatabaseNumber::parse(&call.args[1])?;
    call.reply.ok();
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn each_database_has_keys_of_its_own_until_reset() {
        Server::new().check(&[
            ("SET k 0", "OK"),
            ("SELECT 15", "OK"),
            ("GET k", "(nil)"),
            ("SET k 15", "OK"),
            ("SELECT 16", "(error) ERR DB index is out of range"),
            ("GET k", "\"15\""),
            ("CLUSTER COUNTKEYSINSLOT 7629", "(integer) 1"),
            (
                "INFO keyspace",
                "# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0\r\ndb15:keys=1,expires=0,avg_ttl=0\r\n",
            ),
            ("RESET", "RESET"),
            ("GET k", "\"0\""),
        ]);
    }
}

//! CLIENT: shows and changes the connections to this replica.

mod filter;
mod hints;
mod kill;
pub(super) mod list;
mod maintenance;
pub(super) mod name;
mod pause;
mod replies;
mod tracking;
mod unblock;

use tenure_engine::command::specs;

use super::container::help;
use crate::session::{Next, SessionCommand};

pub(super) const CLIENT: SessionCommand = SessionCommand::container(
    specs::CLIENT.doc("Commands about connections.", "O(1)"),
    &[
        tracking::CACHING,
        hints::CAPA,
        name::GETNAME,
        tracking::GETREDIR,
        ID,
        list::INFO,
        kill::KILL,
        list::LIST,
        maintenance::MAINT_NOTIFICATIONS,
        hints::NO_EVICT,
        hints::NO_TOUCH,
        pause::PAUSE,
        replies::REPLY,
        name::SETINFO,
        name::SETNAME,
        tracking::TRACKING,
        tracking::TRACKINGINFO,
        unblock::UNBLOCK,
        pause::UNPAUSE,
        help(specs::CLIENT_HELP),
    ],
);

const ID: SessionCommand = SessionCommand::new(
    specs::CLIENT_ID.doc("Returns the ID of the connection.", "O(1)"),
    |call| {
        call.reply.integer(i64::try_from(call.client.id).unwrap_or(i64::MAX));
        Ok(Next::Continue)
    },
);

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn client_id_returns_the_id_of_the_connection() {
        Server::new().check(&[
            ("CLIENT ID", "(integer) 7"),
            ("CLIENT NOPE", "(error) ERR unknown subcommand 'NOPE'. Try CLIENT HELP."),
            ("CLIENT", "(error) ERR wrong number of arguments for 'client' command"),
        ]);
    }
}

//! CLIENT: shows and changes the connections to this replica.

mod hints;
mod kill;
mod list;
pub(super) mod name;
mod replies;
mod tracking;
mod unblock;

use tenure_engine::command::specs;

use super::argument::{is, to_text};
use super::container::help;
use crate::client::Client;
use crate::session::{SessionCommand, SessionError, Then};

pub(super) const CLIENT: SessionCommand = SessionCommand::container(
    specs::CLIENT.doc("Commands about connections.", "O(1)"),
    &[
        tracking::CACHING,
        name::GETNAME,
        tracking::GETREDIR,
        ID,
        list::INFO,
        kill::KILL,
        list::LIST,
        hints::NO_EVICT,
        hints::NO_TOUCH,
        replies::REPLY,
        name::SETINFO,
        name::SETNAME,
        tracking::TRACKING,
        tracking::TRACKINGINFO,
        unblock::UNBLOCK,
        help(specs::CLIENT_HELP),
    ],
);

const ID: SessionCommand = SessionCommand::new(
    specs::CLIENT_ID.doc("Returns the ID of the connection.", "O(1)"),
    |call| {
        call.reply.integer(i64::try_from(call.client.id).unwrap_or(i64::MAX));
        Ok(Then::GoOn)
    },
);

/// Type of a connection, for CLIENT LIST and CLIENT KILL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Type {
    /// Connection of no other type.
    Normal,
    /// Client with a subscription.
    PubSub,
    /// Link of another replica.
    Replica,
    /// No connection has this type, because replicas read the log.
    Master,
}

impl Type {
    fn of(client: &Client) -> Self {
        match &*client.info.borrow() {
            info if info.is_link => Self::Replica,
            info if info.subscriptions != [0; 3] => Self::PubSub,
            _ => Self::Normal,
        }
    }
}

fn parse_type(name: &[u8]) -> Result<Type, SessionError> {
    let types = [
        ("normal", Type::Normal),
        ("pubsub", Type::PubSub),
        ("replica", Type::Replica),
        ("slave", Type::Replica),
        ("master", Type::Master),
    ];
    let found = types.into_iter().find(|(known, _)| is(name, known));
    let (_, found) = found.ok_or_else(|| SessionError::UnknownClientType { name: to_text(name) })?;
    Ok(found)
}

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

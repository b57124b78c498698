//! Commands that a session executes: their type, and what they get and return. Leaves to [`crate::commands`] what each of them does.

use std::rc::Rc;
use std::time::Duration;

use tenure_engine::command::Spec;
use tenure_engine::{Args, Reply};
use tenure_ownership::Ticket;

use super::{Found, Registered, Session, SessionError, Table};
use crate::client::Client;
use crate::frontend::Awaited;
use crate::plugin::FoundPlugin;
use crate::replica::{Replica, Turn};

/// Command that the session executes, and not the engine.
#[derive(Debug)]
pub(crate) struct SessionCommand {
    pub(crate) spec: Spec,
    pub(crate) run: SessionRun,
    /// Subcommands, such as `config|get`. If there are any, `run` is for the first word alone.
    pub(crate) subcommands: &'static [SessionCommand],
}

/// Function that executes a command. If it fails, its partial reply is dropped and the client receives the error.
pub(crate) type SessionRun = fn(&mut SessionCall<'_, '_>) -> Result<Next, SessionError>;

/// Arguments and context of one call of a session command.
pub(crate) struct SessionCall<'a, 'r> {
    pub(crate) args: Args<'a>,
    pub(crate) session: &'a mut Session,
    pub(crate) turn: &'a mut Turn<'r>,
    pub(crate) replica: &'r Rc<Replica>,
    pub(crate) client: &'a Rc<Client>,
    pub(crate) table: &'a Table,
    pub(crate) reply: &'a mut dyn Reply,
}

impl SessionCall<'_, '_> {
    /// Blocks the client on replication. Not for transactions and scripts, which can't wait.
    pub(crate) fn block(&mut self, spec: &'static Spec, awaited: Awaited, timeout: Option<Duration>) -> Next {
        let blocked = &self.replica.frontend.blocked;
        self.session.blocked = Some(blocked.add_keyless(self.client, spec, awaited, timeout));
        Next::Block
    }

    /// Returns all commands by name, then those of plugins. With `with_subcommands`, each is followed by its subcommands.
    pub(crate) fn all(&self, with_subcommands: bool) -> Vec<Registered> {
        let mut all = match with_subcommands {
            true => self.table.with_subcommands(),
            false => self.table.all(),
        };
        all.extend(self.replica.plugins().commands().into_iter().map(Registered::Plugin));
        all
    }

    /// Finds the command that the first two words of a request name, among those of plugins too.
    pub(crate) fn find(&self, first: &[u8], second: Option<&[u8]>) -> Found {
        match self.table.find(first, second) {
            Found::Unknown => match self.replica.plugins().find(first) {
                Some(FoundPlugin::Command(command)) => Found::Command(Registered::Plugin(command)),
                Some(FoundPlugin::NotReady { .. }) | None => Found::Unknown,
            },
            found @ (Found::Command(_) | Found::UnknownSubcommand(_)) => found,
        }
    }
}

/// Next step of the connection after a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    /// Run the next request.
    Continue,
    /// Close the connection after the reply is sent.
    Close,
    /// Run no further request until a wait has ended: the request is [`Session::blocked`]. Its reply so far is dropped.
    Block,
    /// Keep the request in the input, as if it hadn't arrived yet, and retry it after a wait.
    Wait(Wait),
    /// Run the queued commands of the transaction. Their replies follow the header that EXEC wrote.
    RunQueue,
    /// Run the script that the session has begun.
    RunScript,
    /// Run no further request until the script has ended: it is paused. There is no reply yet.
    Pause,
}

impl Next {
    /// Whether the request stays in the input, as if it hadn't arrived yet.
    pub(crate) fn retries(self) -> bool {
        matches!(self, Self::Wait(_))
    }
}

/// Reason why a request can't run yet. It has changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The log is behind. Ends when this ticket is released.
    Log { behind: Ticket },
    /// A write has no room. Ends when the log has caught up with the tenant's shards on this node, or the memory limit has grown.
    Room,
    /// The shard changes its owner, or wakes.
    Owner,
    /// CLIENT PAUSE holds the request.
    Unpause,
    /// Unread replies to other clients leave too little memory for the reply, which has at least this many bytes.
    Memory { bytes: usize },
    /// Something else has arranged to wake the client, such as a quota, another client's script, a probe, or the successor at its address.
    WakeUp,
}

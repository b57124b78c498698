//! Checks of a request: whether its command exists, and whether this client may run it here.
//! Guarantees the order of Redis, so a request with two errors gets the same reply. Never makes a request wait, and changes no data.

use tenure_engine::Args;
use tenure_engine::command::Flags;
use tracing::debug;

use super::Dispatch;
use crate::command_name::CommandName;
use crate::plugin::{FoundPlugin, PluginError};
use crate::replica::Refusal;
use crate::session::{Found, KeySlots, Registered, Rejection, Transaction};

impl Dispatch<'_, '_> {
    /// Finds the command of a request, among those of plugins too. `None`: the client speaks HTTP, and must be closed without a reply.
    #[inline]
    pub(super) fn find(&self, name: &[u8], args: Args<'_>) -> Result<Option<Registered>, Rejection> {
        let found = self.table.find(name, args.get(1));
        if !matches!(found, Found::Command(_)) {
            self.client.info.borrow_mut().command = CommandName::default();
        }
        match found {
            Found::Command(command) => Ok(Some(command)),
            Found::UnknownSubcommand(command) => Err(Rejection::unknown_subcommand(command.name(), args)),
            Found::Unknown if is_http(name) => {
                debug!(client = self.client.id, "closing a client that speaks HTTP");
                Ok(None)
            }
            Found::Unknown => match self.replica.plugins().find(name) {
                Some(FoundPlugin::Command(command)) => Ok(Some(Registered::Plugin(command))),
                Some(FoundPlugin::NotReady { name }) => Err(Refusal::from(PluginError::NotReady { name }).into()),
                None => Err(Rejection::unknown_command(args)),
            },
        }
    }

    /// Checks whether a command may run or be queued. Returns the slots of its keys.
    pub(in crate::session) fn admit(&self, command: &Registered, args: Args<'_>) -> Result<KeySlots, Rejection> {
        let spec = command.spec();
        // 1. The number of arguments fits.
        if !spec.arity.allows(args.len()) {
            return Err(Rejection::WrongArity {
                command: command.name(),
            });
        }
        // 2. The client has logged in.
        if self.session.user.is_none() && !spec.flags.has(Flags::NO_AUTH) {
            return Err(Rejection::NotAuthenticated);
        }
        // 3. A connection that is reserved for messages allows the command.
        let is_for_subscribers = spec.flags.has(Flags::ALLOW_SUBSCRIBED);
        if self.session.is_listening() && !is_for_subscribers {
            let command = command.name();
            return Err(Rejection::Subscribed { command });
        }
        // 4. The open transaction allows the command.
        let transaction = self.session.transaction.as_deref();
        if transaction.is_some() && spec.flags.has(Flags::NO_MULTI) {
            return Err(Rejection::NotInTransaction {
                command: command.name(),
            });
        }
        // 5. The keys may meet, and this replica serves their slots. For EXEC: those of all queued commands.
        let mut slots = KeySlots::of(&spec, args);
        self.check_route(slots, &spec, self.session.readonly)?;
        if let Some(transaction) = transaction.filter(|_| spec.flags.has(Flags::RUNS_QUEUE)) {
            slots = self.admit_exec(transaction)?;
        }
        if matches!(slots, KeySlots::Several(_))
            || spec.flags.has(Flags::STANDALONE) && self.routes.cluster().is_standalone()
        {
            self.replica.note_crossed_slots();
        }
        // 6. The state of the replica allows the command.
        match command {
            // Outside of a transaction, the turn checks this when it runs the command.
            Registered::Engine(_) | Registered::Plugin(_) if transaction.is_some() => self.turn.can_run(spec.flags)?,
            Registered::Engine(_) | Registered::Plugin(_) => {}
            // Subscriptions work without the data, so PING must not make a subscriber reconnect.
            Registered::Session(_) if is_for_subscribers && self.session.subscriber.is_some() => {}
            Registered::Session(command) => self.turn.can_answer(command.spec.flags)?,
        }
        Ok(slots)
    }

    /// Checks that the keys of all queued commands may meet, and that this shard still has their slots. Returns these.
    fn admit_exec(&self, transaction: &Transaction) -> Result<KeySlots, Rejection> {
        let queue = transaction.queue();
        let all = queue
            .iter()
            .map(|queued| queued.slots)
            .fold(KeySlots::None, KeySlots::and);
        self.routes.check_together(all)?;
        for queued in queue {
            self.check_route(queued.slots, &queued.command.spec(), self.session.readonly)?;
        }
        Ok(all)
    }
}

/// Whether a word begins an HTTP request or one of its header lines. Like Redis, the server closes such connections: a
/// web page must not be able to send commands through a browser.
fn is_http(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

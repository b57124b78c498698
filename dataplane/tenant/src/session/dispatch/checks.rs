//! Checks of a request: whether its command exists, and whether this client may run it here.
//! Guarantees the order of Redis, so a request with two errors gets the same reply. Never makes a request wait, and changes no data.

use std::num::NonZeroU8;

use tenure_engine::command::{BorrowedSpec, Flags, specs};
use tenure_engine::{Args, DatabaseNumber};
use tenure_ownership::life::Admit;
use tracing::debug;

use super::Dispatch;
use crate::access::{Context, Denial, Lack, check};
use crate::client::Client;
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

    /// Checks whether a command of a script may run. Returns the slots of its keys.
    pub(in crate::session) fn check_call(&self, command: &Registered, args: Args<'_>) -> Result<KeySlots, Rejection> {
        let slots = KeySlots::of(&command.spec(), args);
        let admit = self.turn.status().admit(&self.describe(command, slots));
        self.check(command, args, Context::Script, (slots, admit))
    }

    /// Checks whether a command may run or be queued, given the slots of its keys and the decision of the replica. Returns the slots of all
    /// keys that it reaches.
    pub(super) fn check(
        &self,
        command: &Registered,
        args: Args<'_>,
        context: Context,
        (mut slots, admit): (KeySlots, Admit),
    ) -> Result<KeySlots, Rejection> {
        let spec = command.spec();
        // 1. The number of arguments fits.
        if !spec.arity.allows(args.len()) {
            return Err(Rejection::WrongArity {
                command: command.name(),
            });
        }
        // 2. The client has logged in.
        if !self.client.has_user() && !spec.flags.has(Flags::NO_AUTH) {
            return Err(Rejection::NotAuthenticated);
        }
        self.session.check_login(args)?;
        // 3. The open transaction allows the command.
        let transaction = self.session.transaction.as_deref();
        if transaction.is_some() && spec.flags.has(Flags::NO_MULTI) {
            return Err(Rejection::NotInTransaction {
                command: command.name(),
            });
        }
        // 4. The user may run the command. That of a transaction is checked again when it runs, with the options of SORT.
        let database = transaction
            .and_then(Transaction::database)
            .unwrap_or(self.session.database);
        let context = transaction.map_or(context, |_| Context::Transaction);
        match self.authorize(self.client, &spec, args, database, context) {
            Err(Rejection::Denied(denial)) if transaction.is_some() && matches!(denial.lack, Lack::AllKeys(_)) => {}
            permitted => permitted?,
        }
        // 5. A connection that is reserved for messages allows the command.
        if self.session.is_listening() && !spec.flags.has(Flags::ALLOW_SUBSCRIBED) {
            let command = command.name();
            return Err(Rejection::Subscribed { command });
        }
        // 6. The keys may meet, and this replica serves their slots. For EXEC: those of all queued commands.
        self.check_route(slots, admit)?;
        if let Some(transaction) = transaction.filter(|_| spec.flags.has(Flags::RUNS_QUEUE)) {
            slots = self.admit_exec(transaction)?;
        }
        if matches!(slots, KeySlots::Several(_))
            || spec.flags.has(Flags::STANDALONE) && self.routes.cluster().is_standalone()
        {
            self.replica.note_crossed_slots();
        }
        // 7. The state of the replica allows the command.
        if let Admit::Refuse(reason) = admit {
            return Err(Refusal::from(reason).into());
        }
        Ok(slots)
    }

    /// Refuses to go on with a scan whose shard the address has lost meanwhile. It would miss keys without a sign.
    pub(super) fn check_cursor(&mut self, spec: &BorrowedSpec<'_>, args: Args<'_>) -> Result<(), Rejection> {
        let seals = NonZeroU8::MIN.saturating_add(self.replica.frontend.seals.get());
        let is_broken =
            spec.name == specs::SCAN.name && self.session.scanned_at.replace(seals).is_some_and(|at| at != seals);
        match is_broken && args.get(1) != Some(b"0") {
            true => Err(Rejection::ScanEnded),
            false => Ok(()),
        }
    }

    /// Checks whether the user of a client may run a request in a database, and records a denial.
    #[inline]
    pub(super) fn authorize(
        &self,
        client: &Client,
        spec: &BorrowedSpec<'_>,
        args: Args<'_>,
        database: DatabaseNumber,
        context: Context,
    ) -> Result<(), Rejection> {
        if client.is_unrestricted() || spec.flags.has(Flags::NO_AUTH) {
            return Ok(());
        }
        let user = client.user().ok_or(Rejection::NotAuthenticated)?;
        check(&user, spec, args, database).map_err(|denied| {
            let denial = Denial::new(denied, &user, spec, args);
            self.replica.note_denial(client, context, &denial);
            Rejection::Denied(denial)
        })
    }

    /// Checks a command of a transaction before it runs. The user may have changed since it was queued.
    pub(super) fn authorize_queued(&self, command: &Registered, args: Args<'_>) -> Result<(), Rejection> {
        self.session.check_login(args)?;
        let reason = match self.authorize(
            self.client,
            &command.spec(),
            args,
            self.session.database,
            Context::Transaction,
        ) {
            Err(Rejection::Denied(denial)) => match denial.lack {
                Lack::Database => "no permission",
                Lack::Command => "no permission to execute the command or subcommand",
                Lack::Key => "no permission to touch the specified keys",
                Lack::Channel => "no permission to access one of the channels used as arguments",
                Lack::AllKeys(_) => return Err(Rejection::Denied(denial)),
            },
            other => return other,
        };
        Err(Rejection::DeniedSinceQueued { reason })
    }

    /// Checks that the keys of all queued commands may meet, and that this shard still has their slots. Returns these.
    fn admit_exec(&self, transaction: &Transaction) -> Result<KeySlots, Rejection> {
        let queue = transaction.queue();
        let all = queue
            .iter()
            .map(|queued| queued.slots)
            .fold(KeySlots::None, KeySlots::and);
        self.routes.check_together(all)?;
        // A sealed replica can only guess the redirect for a command without keys. That would hide the redirect of a later command.
        let is_sealed = self.replica.is_sealed();
        for queued in queue
            .iter()
            .filter(|queued| !is_sealed || queued.slots != KeySlots::None)
        {
            let request = self.describe(&queued.command, queued.slots);
            self.check_route(queued.slots, self.turn.status().admit(&request))?;
        }
        Ok(all)
    }
}

/// Whether a word begins an HTTP request or one of its header lines. Like Redis, the server closes such connections: a
/// web page must not be able to send commands through a browser.
fn is_http(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

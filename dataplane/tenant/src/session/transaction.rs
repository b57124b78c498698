//! Commands queued between MULTI and EXEC.
//! The memory of the queue is limited. An aborted transaction has none.

use std::ops::Range;

use tenure_engine::{Args, DatabaseNumber, Entry, Keyspace, OwnedArgs};

use super::{KeySlots, Registered, Rejection};
use crate::plugin::{FoundPlugin, Plugins};

/// Memory of a queued argument besides its bytes.
const ARG_BYTES: usize = size_of::<Range<usize>>();

/// Size of a reply without a value: a status, a number, or a usual error.
const STATUS_BYTES: usize = 96;

/// Transaction: the commands queued since MULTI.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    queue: Vec<Queued>,
    /// Arguments of all commands. Buffers for each would take more memory than a small command has.
    args: OwnedArgs,
    bytes: usize,
    aborted: bool,
    /// Database that the last queued SELECT selects.
    database: Option<DatabaseNumber>,
}

/// Queued command. It was allowed to run when it was queued.
#[derive(Debug)]
pub(crate) struct Queued {
    pub(crate) command: Registered,
    /// Indexes of its arguments among those of the transaction.
    args: Range<usize>,
    /// Slots of its keys.
    pub(crate) slots: KeySlots,
}

impl Transaction {
    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Memory of the queued commands, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Queued commands, in the order of their arrival.
    pub(crate) fn queue(&self) -> &[Queued] {
        &self.queue
    }

    /// Returns the database in which the next queued command will run, if a queued one selects it.
    pub(super) fn database(&self) -> Option<DatabaseNumber> {
        self.database
    }

    /// Returns the arguments of a queued command.
    pub(crate) fn args(&self, queued: &Queued) -> Args<'_> {
        self.args.as_args().up_to(queued.args.end).from(queued.args.start)
    }

    /// Whether any of the commands may write.
    pub(crate) fn may_write(&self) -> bool {
        let mut queue = self.queue.iter();
        queue.any(|queued| queued.command.spec().flags.may_write())
    }

    /// Estimates the maximum size of the replies, in bytes: the size of each key's value, counted once for each
    /// time that the key is named. A queued SELECT may select any database, so the largest value of a key counts.
    /// Ignores values that the transaction itself stores: if the reply has no space for one, only the command that
    /// returns it fails.
    pub(crate) fn estimated_reply_bytes(&self, keyspace: &Keyspace) -> usize {
        let value_bytes = |queued: &Queued| {
            let args = self.args(queued);
            let positions = queued.command.spec().key_positions(args).unwrap_or_default();
            let largest = |key: &[u8]| {
                let entries = keyspace.databases().filter_map(|database| database.get(key));
                entries.map(Entry::memory_bytes).max()
            };
            positions.iter().filter_map(|at| largest(&args[*at])).sum::<usize>()
        };
        self.queue.iter().map(|queued| STATUS_BYTES + value_bytes(queued)).sum()
    }

    /// Whether a command was rejected, so that EXEC fails.
    pub(crate) fn is_aborted(&self) -> bool {
        self.aborted
    }

    /// Drops the queued commands and makes EXEC fail.
    pub(crate) fn abort(&mut self) {
        *self = Self {
            aborted: true,
            database: self.database,
            ..Self::default()
        };
    }

    /// Replaces queued commands of plugins that were updated since. The current command of the same name takes over if
    /// it accepts the same arguments and has its keys in the same slots. Otherwise the old command stays. It can't run
    /// any more, so EXEC fails: a partial execution is never what the client wants.
    pub(super) fn update_plugins(&mut self, plugins: &Plugins) {
        for Queued { command, args, slots } in &mut self.queue {
            let args = self.args.as_args().up_to(args.end).from(args.start);
            let Registered::Plugin(queued) = &*command else {
                continue;
            };
            if queued.plugin().is_ok() {
                continue;
            }
            let Some(FoundPlugin::Command(newer)) = plugins.find(queued.name().as_bytes()) else {
                continue;
            };
            let spec = newer.spec();
            if spec.arity.allows(args.len()) && KeySlots::of(&spec, args) == *slots {
                *command = Registered::Plugin(newer);
            }
        }
    }

    /// Queues a command. Fails if the transaction becomes too large.
    pub(crate) fn push(
        &mut self,
        command: Registered,
        args: Args<'_>,
        slots: KeySlots,
        bytes_max: usize,
    ) -> Result<(), Rejection> {
        self.database = command.spec().selects(args).or(self.database);
        if self.aborted {
            return Ok(());
        }
        let overhead = args.len().saturating_mul(ARG_BYTES).saturating_add(size_of::<Queued>());
        let bytes = args.bytes().saturating_add(overhead);
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > bytes_max {
            return Err(Rejection::TransactionTooLarge { bytes_max });
        }
        let start = self.args.as_args().len();
        args.iter().for_each(|arg| self.args.push(arg));
        let args = start..start + args.len();
        self.queue.push(Queued { command, args, slots });
        Ok(())
    }
}

//! EXEC: runs all queued commands, or none.
//!
//! They run in one turn, so their effects are in the log together. The reply also depends on the watched keys, even if
//! these have changed. Leaves to `dispatch`: the slots of the keys, and running the queue after the header of the
//! reply.

use tenure_engine::command::{Flags, specs};

use crate::replica::{MemoryNeed, Refusal, Turn};
use crate::session::{Next, Registered, SessionCall, SessionCommand, SessionError, Transaction};

/// Maximum number of commands with [`Flags::WRITES_DIGITS`] in a transaction without an undo log.
const LONG_NUMBERS_MAX: usize = 200;

/// Memory that a queued byte takes once it is stored, at most: each short argument may become a key or a member.
const STORED_PER_BYTE_MAX: usize = 32;

/// Memory that tables may take besides, in bytes.
const STRUCTURES_BYTES: usize = 512 << 10;

/// Memory of the queue above which a transaction has an undo log, in bytes. It may take so long that it is stopped, and without an undo
/// log that would cost the owner its shard.
const LARGE_BYTES: usize = 4 << 20;

pub(super) const COMMAND: SessionCommand = SessionCommand::new(
    specs::EXEC
        .with(Flags::NOT_QUEUED.and(Flags::RUNS_QUEUE).and(Flags::NEEDS_OWNER))
        .doc(
            "Runs the queued commands of a transaction.",
            "Depends on the queued commands.",
        ),
    exec,
);

fn exec(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let Some(transaction) = call.session.transaction.as_deref() else {
        return Err(SessionError::ExecWithoutMulti);
    };
    // The watch stays active until `begin_transaction` has freed memory.
    let watch = call.session.watch.take();
    if transaction.is_aborted() {
        call.session.transaction = None;
        return Err(SessionError::TransactionAborted);
    }
    // A reply says that nobody has changed the watched keys. That needs the lease, even if nothing was queued.
    let can_run = can_run_all(transaction, watch.is_some(), call.turn);
    let (need, writes) = (memory_need(transaction), transaction.may_write());
    let queued_bytes = transaction.memory_bytes();
    if let Err(because) = can_run.and_then(|()| call.turn.begin_transaction(need, writes, queued_bytes)) {
        call.session.transaction = None;
        return Err(SessionError::TransactionRefused { because });
    }
    // Checked only now, because `begin_transaction` may have evicted watched keys.
    if let Some(watch) = watch
        && call.turn.is_changed(&watch)
    {
        call.turn.end_transaction();
        call.session.transaction = None;
        call.reply.null_array();
        return Ok(Next::Continue);
    }
    let may_reach_ceiling = need != MemoryNeed::None
        && queued_bytes.saturating_mul(STORED_PER_BYTE_MAX) + STRUCTURES_BYTES > call.turn.image().room_bytes();
    let is_large = writes && queued_bytes > LARGE_BYTES;
    if is_large || may_reach_ceiling || may_fill_turn(transaction) {
        call.turn.begin_undoable();
    }
    call.reply.array(transaction.len());
    Ok(Next::RunQueue)
}

/// Whether a command can exceed the size limit of a turn after others have run. That limit grows with the queue, so
/// only commands that write more than they were sent can do that: those that amplify, those on all keys, which
/// delete expired ones, and very many that write all digits of a number. All other transactions need no undo log.
fn may_fill_turn(transaction: &Transaction) -> bool {
    let count = |flags| {
        let queue = transaction.queue().iter();
        queue.filter(|queued| queued.command.spec().flags.has(flags)).count()
    };
    count(Flags::AMPLIFIES) + count(Flags::ALL_KEYS) + count(Flags::RUNS_SCRIPT) > 0
        || count(Flags::WRITES_DIGITS) > LONG_NUMBERS_MAX
}

/// Checks all queued commands before the first one runs. Otherwise a shard that has lost its lease since they were
/// queued, or whose log has too little space for them, would run only some of them.
fn can_run_all(transaction: &Transaction, is_watching: bool, turn: &Turn<'_>) -> Result<(), Refusal> {
    if is_watching {
        turn.can_answer(Flags::NONE)?;
    }
    for queued in transaction.queue() {
        match &queued.command {
            Registered::Engine(command) => turn.can_run(command.spec.flags)?,
            Registered::Plugin(command) => turn.can_run_plugin(command)?,
            Registered::Session(command) => turn.can_answer(command.spec.flags)?,
        }
    }
    if transaction.may_write() {
        turn.check_log_space(transaction.memory_bytes())?;
    }
    Ok(())
}

fn memory_need(transaction: &Transaction) -> MemoryNeed {
    let needs = transaction
        .queue()
        .iter()
        .map(|queued| match queued.command.spec().flags {
            flags if flags.has(Flags::DENYOOM) => MemoryNeed::Certain,
            flags if flags.has(Flags::RUNS_SCRIPT) => MemoryNeed::Possible,
            _ => MemoryNeed::None,
        });
    needs.max().unwrap_or(MemoryNeed::None)
}

#[cfg(test)]
mod tests {
    use tenure_engine::OwnedArgs;

    use super::*;
    use crate::session::{Found, KeySlots};

    /// Returns a transaction in which the same command is queued several times.
    fn queued(line: &str, times: usize) -> Transaction {
        let (table, mut transaction) = (crate::commands::table(), Transaction::default());
        let args: OwnedArgs = line.split(' ').collect();
        let args = args.as_args();
        for _ in 0..times {
            let Found::Command(command) = table.find(&args[0], args.get(1)) else {
                panic!("{line} is no command");
            };
            transaction.push(command, args, KeySlots::None, usize::MAX).unwrap();
        }
        transaction
    }

    #[test]
    fn only_transactions_that_can_write_far_more_than_was_sent_are_undoable() {
        for (line, times, expected) in [
            ("SET k v", 1_000, false),
            ("INCRBYFLOAT k 0.5", 100, false),
            ("INCRBYFLOAT k 1e4900", 1_000, true),
            ("HINCRBYFLOAT h f 1e4900", 1_000, true),
            ("RESTORE k 0 payload", 1, true),
            ("KEYS *", 1, true),
        ] {
            assert_eq!(may_fill_turn(&queued(line, times)), expected, "{times} times {line}");
        }
    }
}

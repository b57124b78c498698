//! Waits of a request that can't run now: for the log, for an owner, for a script, for memory, and for the end of a pause.
//! Guarantees that a request which waits has changed nothing, so it can run again. Leaves to the connection how it is woken.

use tenure_engine::Args;
use tenure_engine::command::Flags;
use tenure_ownership::life::Admit;

use super::Dispatch;
use crate::frontend::Paused;
use crate::replica::Refusal;
use crate::session::{Next, Registered, Rejection, Transaction, Wait};

impl Dispatch<'_, '_> {
    /// Returns the wait of a request if the log is behind, or if a write has no room. `command`: `None` if it is unknown.
    #[inline]
    pub(super) fn await_log(&mut self, command: Option<&Registered>, args: Args<'_>) -> Option<Wait> {
        let (behind, is_backlogged) = (self.turn.backlog(true), self.replica.is_tenant_backlogged());
        if behind.is_none() && !is_backlogged && !self.replica.can_grow() && !self.replica.has_portion_limits() {
            return None;
        }
        let queued = self.session.transaction.as_deref();
        let writes = command.is_some_and(|command| match command.spec().flags {
            flags if flags.has(Flags::RUNS_QUEUE) => queued.is_some_and(Transaction::may_write),
            flags => flags.may_write(),
        });
        // Reads wait for less than writes.
        if let Some(behind) = if writes { behind } else { self.turn.backlog(false) } {
            return Some(Wait::Log { behind });
        }
        let write_bytes = args.bytes() + queued.map_or(0, Transaction::memory_bytes);
        let (replica, turn) = (self.replica, &mut *self.turn);
        let waits = writes
            && (replica.awaits_growth(turn, write_bytes) || replica.awaits_switch(turn, write_bytes) || is_backlogged);
        waits.then_some(Wait::Room)
    }

    /// Returns the next step if the shard can't take a request now, or `None` if it can. Fails if a script has run for too long.
    #[inline]
    pub(super) fn await_shard(&mut self, command: &Registered, admit: Admit) -> Result<Option<Next>, Refusal> {
        let is_allowed_busy = command.spec().flags.has(Flags::ALLOW_BUSY) && command.spec().keys.is_empty();
        Ok(match admit {
            Admit::AwaitOwner => Some(Next::Wait(Wait::Owner)),
            Admit::AwaitProbe => {
                self.replica.request_probe();
                Some(Next::Wait(Wait::WakeUp))
            }
            _ if self.client.has_user() && !is_allowed_busy && self.turn.awaits_script()? => {
                self.turn.wake_after_script(self.client);
                Some(Next::Wait(Wait::WakeUp))
            }
            Admit::Close => Some(Next::Close),
            Admit::Run | Admit::Skip | Admit::Redirect | Admit::Refuse(_) => self.exec_awaits_memory(command),
        })
    }

    /// Whether a command waits for the end of a pause. A script waits when it begins, if it may write.
    #[inline]
    pub(super) fn awaits_unpause(&self, command: &Registered) -> bool {
        let Some(paused) = self.replica.frontend.paused() else {
            return false;
        };
        // SCRIPT LOAD changes no key, and a client that only reads may need it.
        let writes =
            |flags: Flags| (flags.may_write() && !flags.has(Flags::MAY_REPLICATE)) || flags.has(Flags::PUBLISHES);
        let flags = command.spec().flags;
        match (paused, &self.session.transaction) {
            (Paused::All, _) => !flags.has(Flags::NO_AUTH) && !flags.has(Flags::ALLOW_PAUSED),
            (Paused::Writes, Some(transaction)) if flags.has(Flags::RUNS_QUEUE) => transaction
                .queue()
                .iter()
                .any(|queued| writes(queued.command.spec().flags)),
            (Paused::Writes, _) => writes(flags) && !flags.has(Flags::RUNS_SCRIPT),
        }
    }

    /// Returns the wait before a rejected request is retried, or `None` if it fails. A request whose reply was too long has
    /// changed nothing. It is retried if unread replies to other clients use the memory that it needs.
    pub(super) fn retry(&self, rejection: &Rejection) -> Option<Next> {
        // The size of the reply is unknown. It exceeds the limit, so twice as much is assumed.
        self.await_memory(rejection.exceeded_reply_bytes()?.saturating_mul(2))
    }

    /// Returns a wait until the reply may have this many bytes, or nearly the maximum if that is less. `None` if it may
    /// already, or if the request has waited too long.
    fn await_memory(&self, bytes: usize) -> Option<Next> {
        let bytes = bytes.min(self.replica.frontend.clients.awaited_bytes_max(self.all_bytes_max()));
        let available = self.output_bytes_max();
        (self.may_await_memory && available < bytes).then_some(Next::Wait(Wait::Memory { bytes }))
    }

    /// Makes EXEC wait for memory before it runs, because it can't be retried afterwards.
    fn exec_awaits_memory(&mut self, command: &Registered) -> Option<Next> {
        // Usually there is enough memory for any reply.
        if !command.spec().flags.has(Flags::RUNS_QUEUE) || self.await_memory(usize::MAX).is_none() {
            return None;
        }
        let transaction = self.session.transaction.as_deref()?;
        let bytes = transaction.estimated_reply_bytes(self.turn.image().keyspace());
        self.await_memory(self.output.len() + bytes)
    }
}

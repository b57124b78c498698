//! WAIT and WAITAOF.
//! Guarantees that all earlier writes of the connection are applied by the reported number of replicas, or are on that number of disks.
//!
//! Every acknowledged write is on `durable_copies` disks, so WAITAOF only waits for the acknowledgement: its
//! reply depends on all keys, and is held until everything that was executed before is committed. One copy counts as
//! the disk of the primary, the others as replicas. There are never more copies, whatever number is requested, so its
//! timeout has no effect.

use tenure_engine::CommandError;
use tenure_engine::command::{Flags, specs};

use super::argument::{integer, timeout};
use crate::frontend::Awaited;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const WAIT: SessionCommand = SessionCommand::new(
    specs::WAIT.with(Flags::NEEDS_OWNER).doc(
        "Waits until the writes of this connection are on a number of replicas. Returns the number.",
        "O(1)",
    ),
    wait,
);

pub(super) const WAITAOF: SessionCommand = SessionCommand::new(
    specs::WAITAOF.with(Flags::NEEDS_OWNER).doc(
        "Waits until the writes of this connection are on a number of disks. Returns the numbers.",
        "O(1)",
    ),
    waitaof,
);

fn wait(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    check_primary(call, "WAIT")?;
    let needed = integer(&call.args[1])?;
    let timeout = timeout(&call.args[2])?;
    if call.turn.status().is_spare() {
        call.reply.integer(0);
        return Ok(Next::Continue);
    }
    let (frontend, ticket) = (&call.replica.frontend, call.turn.covering(call.client.written.get()));
    frontend.acks.request(ticket);
    if frontend.enough_acks(ticket, needed).is_none() && !call.turn.is_atomic() {
        if frontend.may_await_replicas(call.client) {
            return Ok(call.block(&specs::WAIT, Awaited::Replicas { ticket, needed }, timeout));
        }
        // Without a timeout, a program has no reason to look at the number.
        timeout.ok_or(SessionError::WaitEnded)?;
    }
    call.reply.integer(frontend.count_acks(ticket));
    Ok(Next::Continue)
}

fn waitaof(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    if !(0..=1).contains(&integer(&call.args[1])?) {
        return Err(SessionError::LocalCopies);
    }
    if integer(&call.args[2])? < 0 {
        return Err(CommandError::NotPositive.into());
    }
    timeout(&call.args[3])?;
    check_primary(call, "WAITAOF")?;
    call.turn.look_at_all();
    call.reply.array(2);
    call.reply.integer(1);
    call.reply.integer(replica_copies(call));
    Ok(Next::Continue)
}

fn check_primary(call: &SessionCall<'_, '_>, command: &'static str) -> Result<(), SessionError> {
    match call.turn.acts_as_replica() && !call.turn.status().is_spare() {
        true => Err(SessionError::WaitOnReplica { command }),
        false => Ok(()),
    }
}

fn replica_copies(call: &SessionCall<'_, '_>) -> i64 {
    let copies = call.replica.services.node.platform().durable_copies.saturating_sub(1);
    i64::try_from(copies).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn waitaof_returns_the_number_of_copies_that_every_write_has() {
        Server::new().check(&[
            ("WAITAOF 1 5 100", "[(integer) 1 (integer) 1]"),
            ("WAIT a 0", "(error) ERR value is not an integer or out of range"),
            ("WAIT 0 a", "(error) ERR timeout is not an integer or out of range"),
            ("WAITAOF 0 -1 0", "(error) ERR value is out of range, must be positive"),
            ("WAIT 0 9223372036854775807", "(error) ERR timeout is out of range"),
            ("WAIT 0 -1", "(error) ERR timeout is negative"),
            (
                "WAITAOF 2 0 0",
                "(error) ERR value is out of range, must be between 0 and 1",
            ),
        ]);
    }

    #[test]
    fn waitaof_depends_on_all_earlier_writes() {
        let mut server = Server::new();
        server.run("WAITAOF 0 0 0");
        assert!(server.looked_at_all);
    }
}

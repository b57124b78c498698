//! WAIT and WAITAOF.
//! Guarantees that all earlier writes of the connection are on the reported number of disks.
//!
//! Every acknowledged write is on `durable_copies` disks, so these commands only wait for the acknowledgement: their
//! reply depends on all keys, and is held until everything that was executed before is committed. One copy counts as
//! the disk of the primary, the others as replicas. There are never more copies, whatever number is requested, so the
//! timeout has no effect.

use std::sync::atomic::Ordering;

use tenure_engine::command::{Flags, specs};

use super::argument::{integer, timeout};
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
    integer(&call.args[1])?;
    timeout(&call.args[2])?;
    call.turn.look_at_all();
    call.reply.integer(replica_copies(call));
    Ok(Next::Continue)
}

fn waitaof(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    if !(0..=1).contains(&integer(&call.args[1])?) {
        return Err(SessionError::LocalCopies);
    }
    integer(&call.args[2])?;
    timeout(&call.args[3])?;
    call.turn.look_at_all();
    call.reply.array(2);
    call.reply.integer(1);
    call.reply.integer(replica_copies(call));
    Ok(Next::Continue)
}

fn replica_copies(call: &SessionCall<'_, '_>) -> i64 {
    let copies = call
        .replica
        .config
        .durable_copies
        .load(Ordering::Relaxed)
        .saturating_sub(1);
    i64::try_from(copies).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn wait_returns_the_number_of_copies_that_every_write_has() {
        Server::new().check(&[
            ("WAIT 0 0", "(integer) 1"),
            ("WAIT 5 100", "(integer) 1"),
            ("WAITAOF 1 5 100", "[(integer) 1 (integer) 1]"),
            ("WAIT a 0", "(error) ERR value is not an integer or out of range"),
            ("WAIT 0 a", "(error) ERR timeout is not an integer or out of range"),
            ("WAIT 0 -1", "(error) ERR timeout is negative"),
            (
                "WAITAOF 2 0 0",
                "(error) ERR value is out of range, must be between 0 and 1",
            ),
        ]);
    }

    #[test]
    fn the_reply_depends_on_all_earlier_writes() {
        let mut server = Server::new();
        for line in ["WAIT 0 0", "WAITAOF 0 0 0"] {
            server.run(line);
            assert!(server.looked_at_all, "{line}");
        }
    }
}

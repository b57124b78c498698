//! MONITOR: sends the client a line for each command that this replica runs. RESET ends that.

use tenure_engine::CommandError;
use tenure_engine::command::specs;

use crate::client::MONITORS_MAX;
use crate::session::{Next, SessionCommand};

pub(super) const MONITOR: SessionCommand = SessionCommand::new(
    specs::MONITOR.doc("Streams the commands that this node runs for the shard.", "O(1)"),
    |call| {
        if call.session.runs_queue() {
            return Err(CommandError::invalid("MONITOR isn't allowed for DENY BLOCKING client").into());
        }
        if !call.replica.frontend.clients.add_monitor(call.client) {
            let advice = "Close one, or all by CLIENT KILL FLAGS O";
            return Err(
                CommandError::invalid(format!("at most {MONITORS_MAX} clients can run MONITOR. {advice}")).into(),
            );
        }
        call.reply.ok();
        Ok(Next::Continue)
    },
);

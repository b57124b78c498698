//! SCRIPT: the cached scripts of this shard, and the end of a long one.

use tenure_engine::command::{newer, specs};

use super::argument::to_text;
use super::container::help;
use super::eval::interpreter;
use crate::scripts::Retention;
use crate::session::{SessionCall, SessionCommand, SessionError, Then};

pub(super) const SCRIPT: SessionCommand = SessionCommand::container(
    specs::SCRIPT.doc("Commands about scripts.", "O(1)"),
    &[EXISTS, FLUSH, KILL, LOAD, SHOW, help(specs::SCRIPT_HELP)],
);

const EXISTS: SessionCommand = SessionCommand::new(
    specs::SCRIPT_EXISTS.doc(
        "Returns which scripts are cached, by their SHA-1.",
        "O(N) for N scripts",
    ),
    |call| {
        let hashes = call.args.from(2);
        call.reply.array(hashes.len());
        for hash in hashes.iter() {
            call.reply.integer(call.replica.scripts.find(hash).is_some().into());
        }
        Ok(Then::GoOn)
    },
);

const FLUSH: SessionCommand = SessionCommand::new(
    specs::SCRIPT_FLUSH.doc("Forgets all cached scripts.", "O(N) for N scripts"),
    flush,
);

fn flush(call: &mut SessionCall<'_, '_>) -> Result<Then, SessionError> {
    check_flush_mode(call, "SCRIPT")?;
    call.replica.scripts.flush();
    call.reply.ok();
    Ok(Then::GoOn)
}

/// Checks the argument ASYNC or SYNC, which makes no difference here.
pub(super) fn check_flush_mode(call: &SessionCall<'_, '_>, command: &'static str) -> Result<(), SessionError> {
    let subcommand = "flush".to_owned();
    match (call.args.get(2).map(to_text), call.args.len()) {
        (_, 4..) => Err(SessionError::SubcommandArguments { command, subcommand }),
        (Some(mode), _) if !["ASYNC", "SYNC"].iter().any(|known| mode.eq_ignore_ascii_case(known)) => {
            Err(SessionError::FlushMode { command })
        }
        _ => Ok(()),
    }
}

const KILL: SessionCommand = SessionCommand::new(
    specs::SCRIPT_KILL.doc(
        "Stops the script that is running, and takes back its changes.",
        "O(N) for N changes",
    ),
    |call| {
        call.turn.kill_script(false)?;
        call.reply.ok();
        Ok(Then::GoOn)
    },
);

const LOAD: SessionCommand = SessionCommand::new(
    specs::SCRIPT_LOAD.doc(
        "Caches a script until SCRIPT FLUSH, and returns its SHA-1.",
        "O(N) for a script of N bytes",
    ),
    |call| {
        let interpreter = interpreter(call)?;
        let script = call
            .replica
            .scripts
            .load(&interpreter, &call.args[2], Retention::Long)?;
        call.reply.bulk(script.name.as_bytes());
        Ok(Then::GoOn)
    },
);

const SHOW: SessionCommand = SessionCommand::new(
    newer::SCRIPT_SHOW.doc("Returns a cached script, by its SHA-1.", "O(N) for a script of N bytes"),
    |call| {
        let script = call.replica.scripts.find(&call.args[2]).ok_or(SessionError::NoScript)?;
        call.reply.bulk_or_null(script.text().as_deref());
        Ok(Then::GoOn)
    },
);

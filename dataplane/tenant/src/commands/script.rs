//! SCRIPT: the stored scripts of this shard, and the end of a long one.
//! Cluster clients send LOAD and FLUSH to all nodes. On a replica they change only the local scripts.

use tenure_engine::MetadataChange;
use tenure_engine::command::{Flags, newer, specs};
use tenure_scripts::Interpreter;

use super::argument::to_text;
use super::container::help;
use super::eval::interpreter;
use crate::scripts::{Kind, LoadError};
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

/// Stored scripts may take the memory of the shard divided by this.
const MEMORY_SHARE: u64 = 8;

/// Flags of the subcommands that change the stored scripts.
const STORES: Flags = Flags::MAY_REPLICATE.and(Flags::NEEDS_OWNER);

pub(super) const SCRIPT: SessionCommand = SessionCommand::container(
    specs::SCRIPT.doc("Commands about scripts.", "O(1)"),
    &[EXISTS, FLUSH, KILL, LOAD, SHOW, help(specs::SCRIPT_HELP)],
);

const EXISTS: SessionCommand = SessionCommand::new(
    specs::SCRIPT_EXISTS.with(Flags::NEEDS_OWNER).doc(
        "Returns which scripts are cached, by their SHA-1.",
        "O(N) for N scripts",
    ),
    |call| {
        let hashes = call.args.from(2);
        call.turn.look_at_metadata();
        let stored = &call.turn.image().metadata().scripts;
        call.reply.array(hashes.len());
        for hash in hashes.iter() {
            call.reply.integer(call.replica.scripts.has(stored, hash).into());
        }
        Ok(Next::Continue)
    },
);

const FLUSH: SessionCommand = SessionCommand::new(
    specs::SCRIPT_FLUSH
        .with(STORES)
        .doc("Forgets all scripts.", "O(N) for N scripts"),
    flush,
);

fn flush(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    check_flush_mode(call, "SCRIPT")?;
    if !call.turn.acts_as_replica() {
        call.turn
            .change_metadata(0, |image| image.write_metadata(MetadataChange::ClearScripts).map(drop))?;
    }
    call.replica.scripts.flush();
    call.reply.ok();
    Ok(Next::Continue)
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
        Ok(Next::Continue)
    },
);

const LOAD: SessionCommand = SessionCommand::new(
    specs::SCRIPT_LOAD.with(STORES).doc(
        "Stores a script until SCRIPT FLUSH, and returns its SHA-1.",
        "O(N) for a script of N bytes",
    ),
    load,
);

fn load(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let (interpreter, scripts, code) = (interpreter(call)?, &call.replica.scripts, &call.args[2]);
    let sha = Interpreter::name(code);
    call.turn.look_at_metadata();
    let is_replica = call.turn.acts_as_replica();
    let (name, stored) = (sha.as_bytes(), &call.turn.image().metadata().scripts);
    let kind = if is_replica { Kind::Local } else { Kind::Stored };
    scripts.compile(&interpreter, stored, (&sha, code), kind)?;
    if stored.get(name).is_none() && !is_replica {
        let bytes_max = call.replica.cluster().spec.memory_bytes / MEMORY_SHARE;
        call.turn.change_metadata(code.len(), |image| {
            let stored = image.write_metadata(MetadataChange::StoreScript { name, code, bytes_max })?;
            scripts.note_evicted(stored.removed);
            Ok(())
        })?;
    }
    call.reply.bulk(name);
    Ok(Next::Continue)
}

const SHOW: SessionCommand = SessionCommand::new(
    newer::SCRIPT_SHOW
        .with(Flags::NEEDS_OWNER)
        .doc("Returns a cached script, by its SHA-1.", "O(N) for a script of N bytes"),
    |call| {
        call.turn.look_at_metadata();
        let stored = &call.turn.image().metadata().scripts;
        let text = call.replica.scripts.text(stored, &call.args[2]);
        call.reply.bulk(&text.ok_or(LoadError::NoScript)?);
        Ok(Next::Continue)
    },
);

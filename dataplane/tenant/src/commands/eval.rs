//! EVAL, EVALSHA and their read-only forms: run a script.
//! Leaves to `session` the commands that the script calls, and its pauses.

use std::rc::Rc;

use tenure_engine::Args;
use tenure_engine::command::{Flags, specs};
use tenure_ownership::Standing;
use tenure_scripts::{Interpreter, Script};

use super::argument::integer;
use crate::layout::limit;
use crate::scripts::Kind;
use crate::session::{Next, RunningScript, SessionCall, SessionCommand, SessionError, Wait};

pub(super) const EVAL: SessionCommand = SessionCommand::new(
    specs::EVAL
        .with(Flags::RUNS_SCRIPT)
        .doc("Runs a script.", "Depends on the script."),
    |call| eval(call, by_text, true),
);

pub(super) const EVAL_RO: SessionCommand = SessionCommand::new(
    specs::EVAL_RO.doc("Runs a script that doesn't write.", "Depends on the script."),
    |call| eval(call, by_text, false),
);

pub(super) const EVALSHA: SessionCommand = SessionCommand::new(
    specs::EVALSHA
        .with(Flags::RUNS_SCRIPT)
        .doc("Runs a cached script, by its SHA-1.", "Depends on the script."),
    |call| eval(call, by_hash, true),
);

pub(super) const EVALSHA_RO: SessionCommand = SessionCommand::new(
    specs::EVALSHA_RO.doc(
        "Runs a cached script that doesn't write, by its SHA-1.",
        "Depends on the script.",
    ),
    |call| eval(call, by_hash, false),
);

type Find = fn(&mut SessionCall<'_, '_>, &Interpreter) -> Result<Script, SessionError>;

fn by_text(call: &mut SessionCall<'_, '_>, interpreter: &Interpreter) -> Result<Script, SessionError> {
    let (text, stored) = (&call.args[1], &call.turn.image().metadata().scripts);
    let script = (&*Interpreter::name(text), text);
    Ok(call.replica.scripts.compile(interpreter, stored, script, Kind::Local)?)
}

fn by_hash(call: &mut SessionCall<'_, '_>, interpreter: &Interpreter) -> Result<Script, SessionError> {
    let stored = &call.turn.image().metadata().scripts;
    let found = call.replica.scripts.find(interpreter, stored, &call.args[1]);
    if found.is_err() && call.turn.standing() == Standing::Sealed {
        // The stored scripts have gone with the data.
        call.turn.can_answer(Flags::NONE)?;
    }
    Ok(found?)
}

fn eval(call: &mut SessionCall<'_, '_>, find: Find, may_write: bool) -> Result<Next, SessionError> {
    let (keys, args) = keys_and_args(call.args)?;
    let interpreter = interpreter(call)?;
    let script = find(call, &interpreter)?;
    begin(call, interpreter, &script, (keys, args), may_write)
}

/// Returns the interpreter of the shard, without which no command compiles or runs Lua. Fails if scripts are turned off.
pub(super) fn interpreter(call: &SessionCall<'_, '_>) -> Result<Rc<Interpreter>, SessionError> {
    let cluster = call.replica.cluster();
    if !cluster.tenant_spec.scripts {
        return Err(SessionError::ScriptsOff);
    }
    let bytes_max = limit(cluster.spec.transaction_bytes_max());
    Ok(call.replica.scripts.interpreter(bytes_max)?)
}

/// Splits what follows the number of keys.
pub(super) fn keys_and_args(args: Args<'_>) -> Result<(Args<'_>, Args<'_>), SessionError> {
    let count = integer(&args[2])?;
    let rest = args.from(3);
    match usize::try_from(count) {
        Err(_) => Err(SessionError::NegativeKeys),
        Ok(count) if count > rest.len() => Err(SessionError::TooManyKeys),
        Ok(count) => Ok((rest.up_to(count), rest.from(count))),
    }
}

/// Begins a script or function with these keys and arguments.
pub(super) fn begin(
    call: &mut SessionCall<'_, '_>,
    interpreter: Rc<Interpreter>,
    script: &Script,
    (keys, args): (Args<'_>, Args<'_>),
    may_write: bool,
) -> Result<Next, SessionError> {
    let flags = script.flags;
    let writes = may_write && !flags.no_writes;
    // Only now it is known whether the script writes. EXEC has waited before its first command.
    if writes && call.replica.frontend.paused().is_some() && !call.session.runs_queue() {
        return Ok(Next::Wait(Wait::Unpause));
    }
    if flags.is_strict {
        if !may_write && !flags.no_writes {
            return Err(SessionError::ScriptWrites);
        }
        if flags.no_cluster && !call.replica.cluster().is_standalone() {
            return Err(SessionError::ScriptNotOnCluster);
        }
        if !flags.allow_stale {
            call.turn.can_answer(Flags::NONE)?;
        }
    }
    let running = RunningScript::begin(interpreter, script, (keys, args), writes, call.session.database)?;
    call.session.script = Some(Box::new(running));
    Ok(Next::RunScript)
}

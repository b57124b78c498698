//! FCALL and FCALL_RO: call a function of a library.

use tenure_engine::command::{Flags, specs};

use super::argument::integer;
use super::eval::{begin, interpreter, keys_and_args};
use super::function::current;
use crate::session::{SessionCall, SessionCommand, SessionError, Then};

pub(super) const FCALL: SessionCommand = SessionCommand::new(
    specs::FCALL
        .with(Flags::RUNS_SCRIPT)
        .doc("Calls a function.", "Depends on the function."),
    |call| fcall(call, true),
);

pub(super) const FCALL_RO: SessionCommand = SessionCommand::new(
    specs::FCALL_RO.doc("Calls a function that doesn't write.", "Depends on the function."),
    |call| fcall(call, false),
);

fn fcall(call: &mut SessionCall<'_, '_>, may_write: bool) -> Result<Then, SessionError> {
    let functions = current(call)?;
    let function = functions.get(&call.args[1]).ok_or(SessionError::FunctionNotFound)?;
    integer(&call.args[2]).map_err(|_| SessionError::BadNumberOfKeys)?;
    let keys_and_args = keys_and_args(call.args)?;
    let then = begin(call, interpreter(call)?, &function.script, keys_and_args, may_write)?;
    if let Some(script) = &mut call.session.script {
        script.function = Some(function.name);
    }
    Ok(then)
}

//! FCALL and FCALL_RO: call a function of a library.

use tenure_engine::command::{Flags, specs};

use super::argument::integer;
use super::eval::{begin, interpreter, keys_and_args};
use super::function::current;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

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

fn fcall(call: &mut SessionCall<'_, '_>, may_write: bool) -> Result<Next, SessionError> {
    // Data that may be old can't show that there is no such function.
    let may_answer = call.turn.can_answer(Flags::NONE);
    let functions = current(call)?;
    let Some(function) = functions.get(&call.args[1]) else {
        return Err(may_answer.map_or_else(SessionError::from, |()| SessionError::FunctionNotFound));
    };
    integer(&call.args[2]).map_err(|_| SessionError::BadNumberOfKeys)?;
    begin(call, interpreter(call)?, function, keys_and_args(call.args)?, may_write)
}

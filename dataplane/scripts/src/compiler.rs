//! Compilation of code that nobody trusts.
//! Guarantees that an interpreter gets all code of scripts from its [`Compiler`], and that only Lua 5.1 is compiled.
//! Luau's compiler has no limits on its stack, its memory and its time, so a node runs it in the processes of a [`CompilerPool`].

mod frame;
mod pool;

use std::fmt;
use std::time::Instant;

use mlua::Error;

pub use self::frame::serve_compilations;
pub use self::pool::{CompilerPool, CompilerProcess, CompilerProcesses, LARGE_BYTES, USUAL_BYTES};
use crate::syntax;

/// Maximum length of code, in bytes. Dense code of this length exceeds the compiler's memory: that takes up to 300 times as much.
pub const CODE_BYTES_MAX: usize = 8 << 20;

/// Luau's level of optimization. Higher ones change results, and scripts that call commands gain nothing from them:
/// see `ops/docs/design/decisions/2026-12-26-script-compiler.md`.
const OPTIMIZATION_LEVEL: u8 = 0;

/// Compiler of scripts and libraries. Interpreters don't verify its bytecode.
pub trait Compiler: Send + Sync + fmt::Debug {
    /// Returns the bytecode for code of at most [`CODE_BYTES_MAX`]. Blocks the thread, until the deadline at most.
    fn compile(&self, code: &[u8], deadline: Instant) -> Result<Vec<u8>, CompileError>;

    /// Frees what has not been used for a while. Should be called every few seconds, or more often.
    fn tidy(&self) {}
}

/// Error of a [`Compiler`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CompileError {
    /// The code is invalid.
    Invalid {
        /// Line and description of the error, such as `3: unexpected symbol near '@'`.
        message: String,
    },
    /// The code exceeds a limit of the compiler on stack or memory, or has crashed it.
    TooComplex,
    /// The deadline has passed.
    Timeout,
    /// The compiler can't run now, whatever the code is.
    Unavailable,
}

/// Compiler without limits, which ignores its deadline. Hostile code can end the calling process, so this is for a process that does
/// nothing else, and for tests.
#[derive(Debug, Clone, Copy)]
pub struct CompileInProcess;

impl Compiler for CompileInProcess {
    fn compile(&self, code: &[u8], _: Instant) -> Result<Vec<u8>, CompileError> {
        let invalid = |message| CompileError::Invalid { message };
        let code = syntax::translate(code).map_err(|error| invalid(error.to_string()))?;
        let luau = mlua::chunk::Compiler::new().set_optimization_level(OPTIMIZATION_LEVEL);
        luau.compile(code).map_err(|error| {
            let Error::SyntaxError { message, .. } = error else {
                return invalid(format!(" {error}"));
            };
            invalid(message)
        })
    }
}

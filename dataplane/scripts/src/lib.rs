//! Lua for scripts and functions, as Redis has it.
//!
//! Scripts see the global variables and libraries of Redis, and reach data only through their [`Host`]. Their memory and
//! recursion are limited, and they can be interrupted at each call and in each loop. A single operation, such as joining
//! strings, runs to its end. A long script pauses, so that its thread can do other work. Dropping a paused script stops it.
//!
//! Leaves to the host: which commands a script may run, and what becomes of its changes if it fails. Leaves to its
//! [`Compiler`] the process in which code is compiled.
//!
//! ```text
//!   code ──▶ compile ──▶ Script ──▶ begin ──▶ Execution ──▶ resume ──▶ Paused │ Ended(Answer) ──▶ Reply
//!   library ──▶ load_library ──▶ Scripts ────┘               └── redis.call ──▶ Host
//! ```

mod answer;
mod compiler;
mod error;
mod header;
mod host;
mod interpreter;
mod libraries;
mod limits;
mod reply;
mod syntax;
#[cfg(test)]
mod tests;

pub use answer::Answer;
pub use compiler::{
    CODE_BYTES_MAX, CompileError, CompileInProcess, Compiler, CompilerPool, CompilerProcess, CompilerProcesses,
    LARGE_BYTES, USUAL_BYTES, serve_compilations,
};
pub use error::{ScriptError, Stopped};
pub use header::{Flags, HeaderError};
pub use host::Host;
pub use interpreter::{Execution, Interpreter, Options, Progress, Script};
pub use limits::{SharedMemory, Slice, UNPAUSED_MAX};

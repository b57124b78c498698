//! Lua for scripts and functions, as Redis has it.
//!
//! Scripts see the global variables and libraries of Redis, and reach data only through their [`Host`]. They can't harm
//! the process: memory and recursion are limited, and any code can be interrupted. A script that takes long pauses, so
//! that its thread can do other work; dropping a paused script stops it.
//!
//! Leaves to the host: which commands a script may run, and what becomes of its changes if it fails.
//!
//! ```text
//!   code ──▶ compile ──▶ Script ──▶ begin ──▶ Execution ──▶ resume ──▶ Paused │ Ended(Answer) ──▶ Reply
//!   library ──▶ load_library ──▶ Functions ──┘               └── redis.call ──▶ Host
//! ```

mod answer;
mod header;
mod interpreter;
mod libraries;
mod reply;
#[cfg(test)]
mod tests;

pub use answer::Answer;
pub use header::{Flags, HeaderError};
pub use interpreter::{Execution, Host, Interpreter, LibraryFunction, Options, Progress, Script, ScriptError, Stopped};

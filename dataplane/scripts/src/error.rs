//! Errors of scripts. Their texts are those of error replies.

use crate::compiler::CODE_BYTES_MAX;
use crate::header::HeaderError;
use crate::limits::UNPAUSED_MAX;

/// Error of a script.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ScriptError {
    /// The script has raised an error.
    #[error("{}", String::from_utf8_lossy(text))]
    Raised {
        /// Text of the error reply.
        text: Vec<u8>,
    },
    /// The script has exceeded a limit.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// The script can't be compiled.
    #[error("ERR Error compiling {what}: {message}")]
    Compile {
        /// Kind of the script.
        what: &'static str,
        /// Message of the compiler.
        message: String,
    },
    /// The script is too long to be compiled.
    #[error("ERR the code has {bytes} bytes, and the limit is {CODE_BYTES_MAX}. Pass data as arguments")]
    TooLong {
        /// Length of the code.
        bytes: usize,
    },
    /// The first line of the script is invalid.
    #[error("ERR {0}")]
    Header(#[from] HeaderError),
}

/// Reason why a script was stopped: it has exceeded a limit, or lacks a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Stopped {
    /// The script needs more memory than the interpreter may have.
    #[error("ERR the script needs more than {bytes_max} bytes of memory")]
    Memory {
        /// The limit in bytes.
        bytes_max: usize,
    },
    /// The arguments of a command are longer than a request may be.
    #[error("ERR the script calls a command with more than {bytes_max} bytes of arguments")]
    Arguments {
        /// The limit in bytes.
        bytes_max: usize,
    },
    /// The script has run for too long without a pause.
    #[error(
        "ERR the script ran for {} s where it can't pause: in a transaction, on a replica, or in a coroutine, callback or built-in function",
        UNPAUSED_MAX.as_secs()
    )]
    Stuck,
    /// The code of a library has run for too long.
    #[error("ERR FUNCTION LOAD timeout")]
    LoadTimeout,
    /// The compiler has not answered in time.
    #[error("ERR the code could not be compiled within {} s", UNPAUSED_MAX.as_secs())]
    CompileTimeout,
    /// The compiler can't run now.
    #[error("TRYAGAIN the compiler of scripts is not available on this node")]
    NoCompiler,
}

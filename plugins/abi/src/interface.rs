//! Traits between the data plane and the runtime of plugins. The data plane uses them without depending on WebAssembly.
//! A call takes ownership of its [`Host`] and always returns it, also after a failure. A fault of the plugin is
//! distinct from a refusal, which is a regular reply.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use tenure_types::EvictionRound;

use crate::{Manifest, ManifestError, ShapeError};

/// Compiler of the modules that tenants pushed.
pub trait Compiler: Send + Sync + fmt::Debug {
    /// Validates and compiles a module. Takes long, so it must not run on a thread that serves clients.
    fn compile(&self, wasm: &[u8]) -> Result<Arc<dyn Module>, Unfit>;
}

/// A compiled plugin, shared by all threads that run it.
pub trait Module: Send + Sync + fmt::Debug {
    /// Manifest of the plugin.
    fn manifest(&self) -> &Manifest;
    /// Memory that the compiled code and its data take, without instances.
    fn memory_bytes(&self) -> usize;
    /// Creates an instance with its own memory, which takes microseconds. Counts towards the limit of instances of
    /// its compiler, which serves one tenant.
    fn instantiate(&self) -> Result<Box<dyn Instance>, Fault>;
}

/// An instance of a plugin, used by one thread. Its memory persists between calls.
pub trait Instance {
    /// Runs a command, given by its index in the manifest. After a [`Failure::Fault`] the instance must be dropped,
    /// because its memory may be inconsistent.
    fn call(&mut self, command: usize, host: Box<dyn Host>) -> (Box<dyn Host>, Result<(), Failure>);
    /// Lets an eviction policy judge the keys of a round. After a fault the instance must be dropped.
    fn evict(&mut self, round: &mut EvictionRound) -> Result<(), Fault>;
    /// Removes and returns the lines that the last call has printed, also if it failed.
    fn take_log(&mut self) -> Vec<(LogLevel, String)>;
    /// Current size of the instance's memory, in bytes.
    fn memory_bytes(&self) -> usize;
}

/// Functions that a guest can call while it runs a command.
pub trait Host: 'static {
    /// Number of arguments, including the command's name.
    fn arguments(&self) -> usize;
    /// Returns an argument. The command's name has index 0.
    fn argument(&self, index: usize) -> Option<&[u8]>;
    /// Runs a native command on keys that the call declared. Appends its reply, or its error, to `reply` as RESP3.
    fn call(&mut self, args: &[&[u8]], reply: &mut Vec<u8>) -> Called;
    /// Reads the string at a key that the call declared. Appends the string, or an error message, to `value`.
    fn get(&mut self, key: &[u8], value: &mut Vec<u8>) -> Fetched;
    /// Sets the string at a key that the call declared. `expires_at` is in milliseconds since 1970. Appends an error
    /// message to `error` if it fails.
    fn set(&mut self, key: &[u8], value: &[u8], expires_at: Option<u64>, error: &mut Vec<u8>) -> Called;
    /// Appends a piece to the reply of the command. The caller checks the structure with a [`crate::ReplyShape`].
    fn reply(&mut self, piece: Piece<'_>);
    /// Time in milliseconds since 1970. Constant during a call.
    fn now_millis(&self) -> u64;
    /// Returns the next random number. Each call has its own seed.
    fn random(&mut self) -> u64;
    /// Returns a number that is larger than that of every earlier call on the shard, and below 2^53. Constant during a call. `None` if the
    /// command can't write.
    fn fencing_token(&mut self) -> Option<u64>;
    /// Whether the receiver of the reply speaks RESP3, and not RESP2.
    fn is_resp3(&self) -> bool;
    /// Converts the host back to its concrete type.
    fn into_any(self: Box<Self>) -> Box<dyn Any>;
}

/// Outcome of a native command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Called {
    /// The command succeeded.
    Done,
    /// The command returned an error and changed nothing.
    Error,
}

/// Outcome of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fetched {
    /// The key holds a string.
    Found,
    /// The key does not exist.
    Missing,
    /// The key cannot be read. An error message describes the reason.
    Error,
}

/// A piece of a reply. The header of an array, map or set must be followed by the stated number of complete replies.
#[derive(Debug, Clone, Copy, PartialEq)]
#[allow(missing_docs, reason = "they are the types of RESP3")]
pub enum Piece<'a> {
    Simple(&'a str),
    /// An error within a reply. A command that fails as a whole returns a nonzero value instead.
    Error(&'a str),
    Integer(i64),
    Bulk(&'a [u8]),
    Null,
    Array(usize),
    Map(usize),
    Set(usize),
    Double(f64),
    Boolean(bool),
    Verbatim {
        format: &'a str,
        text: &'a str,
    },
}

/// Severity of a line in a plugin's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[allow(missing_docs, reason = "they are what logs have everywhere")]
pub enum LogLevel {
    Debug,
    Info,
    Warn,
    Error,
}

/// Reason why a call has no reply. The caller must undo the writes of the call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The plugin refused the command. The client reads the message.
    #[error("{message}")]
    Refused {
        /// Error code and message, without line breaks.
        message: String,
    },
    /// The plugin failed.
    #[error(transparent)]
    Fault(#[from] Fault),
}

/// Failure of a plugin. Its instance cannot be used any more.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A call exceeded its time limit.
    #[error("ran for longer than its {limit_millis} ms")]
    TimeOut {
        /// Limit in milliseconds of processor time.
        limit_millis: u32,
    },
    /// The guest trapped, for example by reading outside of its memory.
    #[error("trapped: {trap}")]
    Trap {
        /// Description by the runtime.
        trap: String,
    },
    /// The guest has ended the call, because it found a bug in itself.
    #[error("panicked: {text}")]
    Panic {
        /// Description by the guest: one line of limited length.
        text: String,
    },
    /// Stack overflow.
    #[error("used up its stack")]
    StackOverflow,
    /// The guest needs more memory than its limit.
    #[error("needs more than its {limit_bytes} bytes of memory")]
    Memory {
        /// Limit in bytes.
        limit_bytes: u64,
    },
    /// The guest passed invalid arguments to a function of its host, such as an address outside of its memory.
    #[error("called {function} with invalid arguments")]
    Misuse {
        /// Name of the function.
        function: &'static str,
    },
    /// An eviction policy returned an invalid result.
    #[error("returned {what}")]
    Nonsense {
        /// Description of the result.
        what: &'static str,
    },
    /// The pieces of the reply don't form exactly one reply.
    #[error("its reply is invalid: {0}")]
    Reply(#[from] ShapeError),
    /// A call exceeded a limit of its interaction with the host.
    #[error("exceeded the limit of {max} {what} in one call")]
    TooMuch {
        /// Limited quantity.
        what: &'static str,
        /// Limit.
        max: usize,
    },
    /// The node runs its maximum number of instances.
    #[error("this node has reached its limit of plugin instances")]
    NoRoom,
    /// The tenant runs its maximum number of instances.
    #[error("the tenant has reached its limit of {instances_max} plugin instances on this node")]
    NoShare {
        /// Limit of the tenant.
        instances_max: u32,
    },
}

impl Fault {
    /// Whether a limit of instances caused the fault, and not the plugin.
    pub fn is_want_of_room(&self) -> bool {
        match self {
            Self::NoRoom | Self::NoShare { .. } => true,
            Self::TimeOut { .. }
            | Self::Trap { .. }
            | Self::Panic { .. }
            | Self::StackOverflow
            | Self::Memory { .. }
            | Self::Misuse { .. }
            | Self::Nonsense { .. }
            | Self::Reply(_)
            | Self::TooMuch { .. } => false,
        }
    }

    /// Value of the `reason` label in metrics.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::TimeOut { .. } => "timeout",
            Self::Trap { .. } | Self::Panic { .. } => "trap",
            Self::StackOverflow => "stack",
            Self::Memory { .. } => "memory",
            Self::Misuse { .. } => "misuse",
            Self::Nonsense { .. } => "nonsense",
            Self::Reply(_) => "reply",
            Self::TooMuch { .. } => "too-much",
            Self::NoRoom => "no-room",
            Self::NoShare { .. } => "no-share",
        }
    }
}

/// Reason why a module is refused, written for its author.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    /// The manifest is invalid.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// The module has no manifest.
    #[error("the module has no custom section {}", crate::MANIFEST_SECTION)]
    NoManifest,
    /// The module is too large.
    #[error("the module has {bytes} bytes; the limit is {max}")]
    TooLarge {
        /// Size of the module.
        bytes: usize,
        /// Limit in bytes.
        max: usize,
    },
    /// The module is not valid WebAssembly, or uses features that are not supported.
    #[error("the module is invalid or uses unsupported features: {reason}")]
    Invalid {
        /// Description by the runtime.
        reason: String,
    },
    /// The module imports something that does not exist.
    #[error("the module imports {module}.{name}, which is not offered: {offered}")]
    UnknownImport {
        /// Module of the import.
        module: String,
        /// Name of the import.
        name: String,
        /// Description of the available imports.
        offered: String,
    },
    /// An export is missing or has the wrong type.
    #[error("the module must export {name} as {expected}")]
    Export {
        /// Name of the export.
        name: String,
        /// Expected type.
        expected: String,
    },
    /// The module exceeds a limit.
    #[error("the module has {wants} {what}; the limit is {max}")]
    OverLimit {
        /// Limited quantity.
        what: String,
        /// Quantity that the module has.
        wants: u64,
        /// Limit.
        max: u64,
    },
    /// An instance of the module fails to start.
    #[error("the module does not start: {fault}")]
    DoesNotStart {
        /// Fault during the start.
        fault: Fault,
    },
}

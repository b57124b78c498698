//! State of one guest: its host, the reply in progress and the resources used by the current call.
//! All resources of a call are limited, and no data of a call remains after it.

use std::any::Any;
use std::sync::Arc;

use tenure_plugin_abi::{Called, Failure, Fault, Fetched, Host, LogLevel, Manifest, Piece, ReplyShape};
use wasmtime::Memory;

use crate::clock::Clock;
use crate::memory_limit::MemoryLimit;
use crate::refusal;

/// Maximum number of host calls per command.
pub const HOST_CALLS_MAX: usize = 100_000;

/// Maximum number of bytes exchanged between a guest and its host per command: arguments and replies of native
/// commands, values, and the reply.
pub const CALL_BYTES_MAX: usize = 8 << 20;

/// Maximum number of log lines per command. Further lines are dropped without an error.
pub const LOG_LINES_MAX: usize = 16;

/// Maximum length of a log line in bytes. The rest is cut off.
pub const LOG_LINE_BYTES_MAX: usize = 256;

/// Bytes charged for a piece of a reply, besides its content.
const PIECE_BYTES: usize = 16;

/// Work charged for a host call, as a number of copied bytes.
const HOST_CALL_BYTES: usize = 1 << 10;

/// Maximum capacity of a buffer that is kept after a call.
const RETAINED_BYTES_MAX: usize = 64 << 10;

pub(crate) struct Guest {
    pub(crate) name: Arc<str>,
    /// Memory of the guest. `None` until it is instantiated.
    pub(crate) memory: Option<Memory>,
    pub(crate) host: Box<dyn Host>,
    /// Result of the last `call`, `get` or `set`.
    pub(crate) result: Vec<u8>,
    pub(crate) memory_limit: MemoryLimit,
    pub(crate) clock: Clock,
    shape: ReplyShape,
    refusal: Option<String>,
    /// Lines that the current call has printed.
    pub(crate) lines: Vec<(LogLevel, String)>,
    usage: Usage,
}

#[derive(Default)]
struct Usage {
    host_calls: usize,
    bytes: usize,
}

impl Guest {
    /// Creates the state for the start of an instance, which has no host yet.
    pub(crate) fn new(name: Arc<str>, manifest: &Manifest, start_millis: u32) -> Self {
        Self {
            name,
            memory: None,
            host: Box::new(NoHost),
            result: Vec::new(),
            memory_limit: MemoryLimit::new(manifest.limits.memory_bytes),
            clock: Clock::new(start_millis),
            shape: ReplyShape::default(),
            refusal: None,
            lines: Vec::new(),
            usage: Usage::default(),
        }
    }

    pub(crate) fn begin(&mut self, host: Box<dyn Host>, limit_millis: u32) {
        self.host = host;
        self.begin_round(limit_millis);
    }

    /// Prepares for a round of an eviction policy, which has no host.
    pub(crate) fn begin_round(&mut self, limit_millis: u32) {
        self.memory_limit.restart();
        self.clock.restart(limit_millis);
        self.shape.clear();
        self.refusal = None;
        self.lines.clear();
        self.usage = Usage::default();
        self.result.clear();
    }

    /// Ends the call and returns its host.
    pub(crate) fn end(&mut self) -> Box<dyn Host> {
        self.result.clear();
        self.result.shrink_to(RETAINED_BYTES_MAX);
        std::mem::replace(&mut self.host, Box::new(NoHost))
    }

    /// Outcome of a call, from the value that the guest returned. Any value but 0 is a refusal.
    pub(crate) fn outcome(&mut self, returned: i32) -> Result<(), Failure> {
        if returned == 0 {
            return Ok(self.shape.finish().map_err(Fault::from)?);
        }
        let refusal = self.refusal.take();
        let message = refusal.unwrap_or_else(|| format!("ERR plugin {} refused the command", self.name));
        Err(Failure::Refused { message })
    }

    pub(crate) fn refuse(&mut self, text: &[u8]) {
        self.refusal = refusal::message(text);
    }

    /// Appends a piece to the reply.
    pub(crate) fn reply(&mut self, piece: Piece<'_>) -> Result<(), Fault> {
        let bytes = match piece {
            Piece::Simple(text) | Piece::Error(text) => text.len(),
            Piece::Bulk(bytes) => bytes.len(),
            Piece::Verbatim { format, text } => format.len() + text.len(),
            Piece::Integer(_)
            | Piece::Null
            | Piece::Array(_)
            | Piece::Map(_)
            | Piece::Set(_)
            | Piece::Double(_)
            | Piece::Boolean(_) => 0,
        };
        self.count_bytes(bytes.saturating_add(PIECE_BYTES))?;
        self.shape.add(&piece)?;
        self.host.reply(piece);
        Ok(())
    }

    /// Writes a line to the log, unless the call has written the maximum number of lines.
    pub(crate) fn log(&mut self, level: LogLevel, text: &[u8]) {
        if self.lines.len() < LOG_LINES_MAX {
            self.lines.push((level, refusal::line(text, LOG_LINE_BYTES_MAX)));
        }
    }

    pub(crate) fn count_host_call(&mut self) -> Result<(), Fault> {
        if self.usage.host_calls == HOST_CALLS_MAX {
            return Err(Fault::TooMuch {
                what: "host calls",
                max: HOST_CALLS_MAX,
            });
        }
        self.usage.host_calls += 1;
        self.clock.add_work(HOST_CALL_BYTES)
    }

    pub(crate) fn count_bytes(&mut self, bytes: usize) -> Result<(), Fault> {
        self.usage.bytes = self.usage.bytes.saturating_add(bytes);
        if self.usage.bytes > CALL_BYTES_MAX {
            return Err(Fault::TooMuch {
                what: "bytes exchanged with its host",
                max: CALL_BYTES_MAX,
            });
        }
        self.clock.add_work(bytes)
    }
}

/// Host of a guest while no command runs, for example during its start. Has no data, no time and no randomness.
struct NoHost;

impl Host for NoHost {
    fn arguments(&self) -> usize {
        0
    }

    fn argument(&self, _index: usize) -> Option<&[u8]> {
        None
    }

    fn call(&mut self, _args: &[&[u8]], reply: &mut Vec<u8>) -> Called {
        reply.extend_from_slice(b"-ERR there is no data outside of a command\r\n");
        Called::Error
    }

    fn get(&mut self, _key: &[u8], value: &mut Vec<u8>) -> Fetched {
        value.extend_from_slice(b"ERR there is no data outside of a command");
        Fetched::Error
    }

    fn set(&mut self, _key: &[u8], _value: &[u8], _expires_at: Option<u64>, error: &mut Vec<u8>) -> Called {
        error.extend_from_slice(b"ERR there is no data outside of a command");
        Called::Error
    }

    fn reply(&mut self, _piece: Piece<'_>) {}

    fn now_millis(&self) -> u64 {
        0
    }

    /// Constant, so that all instances start in the same state.
    fn random(&mut self) -> u64 {
        0x9e37_79b9_7f4a_7c15
    }

    fn fencing_token(&mut self) -> Option<u64> {
        None
    }

    fn is_resp3(&self) -> bool {
        false
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

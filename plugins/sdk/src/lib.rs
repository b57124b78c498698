//! Commands and eviction policies for Tenure, in Rust.
//!
//! ```ignore
//! /// Adds points to a player, and returns the new rank.
//! #[command(name = "BOARD.ADD", write)]
//! fn add(board: Key, player: &str, points: f64) -> Result<Option<u64>> {
//!     call::<f64>(("ZINCRBY", &board, points, player))?;
//!     call(("ZREVRANK", &board, player))
//! }
//! ```
//!
//! A command is atomic. If it returns an error or panics, its client gets an error, and all its writes are undone.
//!
//! - [`macro@command`] describes parameters and flags, and [`Reply`] what a command can return.
//! - [`call()`] runs a command of Redis.
//! - [`evict`] has the traits of eviction policies.
//! - [`testing::Shard`] runs the plugin in a test.

mod arguments;
mod call;
pub mod evict;
mod host;
mod key;
mod reply;
#[cfg(not(target_arch = "wasm32"))]
pub mod testing;
mod value;

pub use arguments::FromArg;
pub use call::{ToArgs, call};
pub use key::Key;
pub use reply::Reply;
pub use tenure_plugin_macros::{command, policy, start};
pub use value::{FromValue, Value};

/// Error of a command: any error type, or a text. The client reads its message, after `ERR` unless it starts with a code in upper case.
pub type Error = Box<dyn std::error::Error>;

/// Result of a command.
pub type Result<T = (), E = Error> = std::result::Result<T, E>;

/// Returns the time in milliseconds since 1970. Constant during a call. `SystemTime::now` panics in a plugin.
pub fn now_millis() -> u64 {
    host::now_millis()
}

/// Returns a random number. Not for secrets.
pub fn random() -> u64 {
    host::random()
}

/// Returns a number that is larger than that of every earlier call on this shard, also after a failover or `FLUSHALL`. Constant during a call,
/// and below 2^53. Fails in a command without `write`.
pub fn fencing_token() -> Result<u64> {
    match host::fencing_token() {
        0 => Err("ERR a read-only command has no fencing token".into()),
        token => Ok(token),
    }
}

/// Returns the version of RESP that the client speaks: 2 or 3. Replies are converted by themselves, so this is needed only for a reply that
/// has another shape in each.
pub fn protocol() -> u8 {
    host::protocol()
}

/// Writes a line to the log of the plugin, with the level `info`. The macro of `std` prints nothing in a plugin.
#[macro_export]
macro_rules! println {
    () => { $crate::println!("") };
    ($($format:tt)+) => { $crate::generated::log($crate::generated::Level::Info, &::std::format!($($format)+)) };
}

/// Writes a line to the log of the plugin, with the level `warn`.
#[macro_export]
macro_rules! eprintln {
    () => { $crate::eprintln!("") };
    ($($format:tt)+) => { $crate::generated::log($crate::generated::Level::Warn, &::std::format!($($format)+)) };
}

/// Writes an expression and its value to the log of the plugin, with the level `debug`. Returns the value.
#[macro_export]
macro_rules! dbg {
    ($value:expr $(,)?) => {
        match $value {
            value => {
                let text = ::std::format!("{}:{}: {} = {:?}", ::std::file!(), ::std::line!(), ::std::stringify!($value), &value);
                $crate::generated::log($crate::generated::Level::Debug, &text);
                value
            }
        }
    };
    ($($value:expr),* $(,)?) => { ($($crate::dbg!($value),)*) };
}

/// Items that the code of the macros uses.
#[doc(hidden)]
pub mod generated {
    pub use crate::arguments::{Arguments, SYNTAX_ERROR, run_command};
    pub use crate::evict::round::{Rounds, address};
    pub use crate::host::{Level, log, report_panics};
}

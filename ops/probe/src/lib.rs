//! Observes a server during faults as a client does: a [`Connection`] that hides no error, a [`Ledger`] of writes that is checked against the
//! data, and the [`Pause`] between acknowledged writes.
//! Tests, `tenure-evidence` and `tenure demo` use it. Part of the binary, so it uses no client library.

mod connection;
mod ledger;
mod moment;
mod pause;

pub use connection::{Connection, Dial, RESPONSE_TIMEOUT};
pub use ledger::{APPENDS_PER_KEY, Fault, Finding, Ledger, Mode, Write, Writer};
pub use moment::Moment;
pub use pause::Pause;

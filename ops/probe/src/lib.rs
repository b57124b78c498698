//! Observes a server during faults as a client does: a [`Connection`] that hides no error, and the [`Pause`] between acknowledged writes.
//! `tenure-evidence` and `tenure demo` measure with it. Part of the binary, so it uses no client library.

mod connection;
mod moment;
mod pause;

pub use connection::{Connection, Dial, RESPONSE_TIMEOUT};
pub use moment::Moment;
pub use pause::Pause;

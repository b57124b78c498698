//! Histories of client operations, and the check that they are linearizable: that a single copy of the data could have
//! given the same answers.
//! An operation with an unknown outcome is always part of the history; a refused operation never is. A timeout of the
//! check is an error, like a wrong history. The test provides the clients and injects the faults. This package does not
//! use the network.
//!
//! ```text
//!   clients ── call, outcome ──▶ Recorder ──▶ History, key by key ──▶ Judge ──▶ Objections, each with a page
//!                                                                       └── porcupine-rs, and a Model
//! ```
//!
//! The search takes exponential time in the number of overlapping and unknown operations. So a [`Recorder`] assigns the
//! keys, and moves on to a new key after a number of operations and after each unknown outcome.

mod counter;
mod history;
mod judge;
mod list;
mod model;
mod pair;
mod recorder;
mod register;

pub use counter::{Counter, CounterInput};
pub use history::{History, Instant, Key, Operation, Outcome};
pub use judge::{Checked, Judge, Objection, Objections};
pub use list::{List, ListAnswer, ListInput, NotOnce};
pub use model::Model;
pub use pair::{Pair, PairAnswer, PairInput};
pub use recorder::{Call, Recorder};
pub use register::{Register, RegisterAnswer, RegisterInput};

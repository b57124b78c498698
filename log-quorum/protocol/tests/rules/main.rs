//! Rules of the stream state machine, through the public API only. Each test is named after the rule that it checks.
//! `random.rs` checks all rules together against a simple reference.

// With `cfg(test)` clippy treats the helpers in these modules as tests, which may unwrap.
#![cfg(test)]

mod append;
mod clearance;
mod fence;
mod lifecycle;
mod random;
mod reference;
mod release;
mod snapshot;
mod trim;
mod writer;

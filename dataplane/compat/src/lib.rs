//! Conformance tests: runs a script on two servers and reports where their replies differ. For tests only.
//! Replies are compared byte for byte unless the script says otherwise, in RESP2 and again in RESP3.
//! The caller chooses the servers and makes sure that no other client writes to them meanwhile.
//!
//! ```text
//!   scripts/*.txt ──▶ Script ──▶ compare(script, ours, reference) ──▶ Report: script, line, both replies
//!                                           │              │
//!                                       any server     Reference: a redis-server of our own
//! ```
//!
//! [`Generator`] writes random scripts. [`Fuzzer`] compares them on two servers, and the replay test of `dataplane/tenant` runs them on a
//! primary.

mod access;
mod client;
mod compare;
mod frame;
mod fuzz;
mod generator;
mod reference;
mod report;
mod script;
mod seeds;
mod words;

pub use access::AccessFuzzer;
pub use client::Target;
pub use compare::compare;
pub use fuzz::Fuzzer;
pub use generator::{Generator, Purpose};
pub use reference::{Mode, Reference};
pub use report::{Difference, Protocol, Report};
pub use script::Script;
pub use seeds::seeds;

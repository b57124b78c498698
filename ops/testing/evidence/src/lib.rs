//! Library part of `tenure-evidence`, which tests use as well: [`clients`] that record their operations while faults
//! are injected into a shard.
//! The program is in `main.rs` and the files next to it.

pub mod clients;

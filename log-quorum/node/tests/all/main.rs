//! Tests of quorums of three nodes. They are one program, so that the node is linked only once.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod quorum;

mod full_disks;
mod many_writers;
mod purged_journals;
mod zones;

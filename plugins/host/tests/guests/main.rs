//! Tests of real modules, mostly written as text, against a fake of the data plane.
//! Each test is named after a rule of `ops/docs/use/plugins-interface.md`.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::wildcard_enum_match_arm,
    reason = "helpers of tests; clippy knows only their functions"
)]

mod calls;
mod evict;
mod fake_host;
mod faults;
mod random;
mod samples;
mod start;
mod unfit;
mod version_1_1;
mod wasi;

//! Tests of the journal and the files beside it, through the public API only. Each test is named after the rule that it
//! checks. They form one program, so that shared code is compiled and linked once.

// With `cfg(test)` clippy treats the helpers in these modules as tests, which may unwrap.
#![cfg(test)]

mod block_file;
mod check;
mod fault;
mod identity;
mod listener;
mod log;
mod model;
mod read_during_recycling;
mod recovery;
mod stored_bytes;
mod support;
mod thread;

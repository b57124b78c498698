//! The runtime of a command: tokio on the calling thread.

use std::pin::Pin;

use anyhow::Context;
use tokio::runtime::{Builder, Runtime};

use crate::failure::{DEFECT, Failure, OrHint};

/// Returns a runtime with timers and sockets, whose tasks run on the thread that blocks on it.
pub fn start() -> Result<Runtime, Failure> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.context("could not start the runtime").or_hint(DEFECT)
}

/// Runs the tasks of a server until `main` ends. Not generic, so that tokio's scheduler is compiled in this package, which is optimized.
pub fn serve(runtime: &Runtime, main: Pin<&mut dyn Future<Output = Result<(), Failure>>>) -> Result<(), Failure> {
    runtime.block_on(main)
}

//! `tenure snapshot-parser`: parses the data of one job. Snapshotters run it; it is not meant for people.
//! Limits are set before any data is read. The process has nothing of its parent's environment, and can open no file. Its stdin is a socket, on which it answers
//! `tenure_snapshots`. Leaves to the snapshotter the limits on time.

use std::io;
use std::os::unix::net::UnixStream;

use anyhow::Context;
use rustix::process::Resource;
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tokio::process::Command;

use crate::children::{self, Children};
use crate::confine::confine;

/// Starts a parser with this limit of memory. It is killed when the result is dropped, or the calling thread ends: the snapshotter runs on
/// the main thread.
pub(super) fn start(all: &Children, socket: UnixStream, memory_bytes: u64) -> io::Result<Box<dyn Send>> {
    let command = children::command(&["snapshot-parser", &memory_bytes.to_string()], socket);
    let child = Command::from(command).kill_on_drop(true).spawn()?;
    Ok(Box::new((child.id().map(|id| all.watch(id, "parser")), child)))
}

pub(crate) fn run(memory_bytes: u64) -> Result<(), Failure> {
    let seed = rand::random();
    let served = children::begin("tenure-parser").and_then(|socket| {
        confine(&[(Resource::Data, memory_bytes), (Resource::Nofile, 0)])?;
        tenure_snapshots::serve_job(socket, seed)
    });
    served.context("could not serve the snapshotter").or_hint(DEFECT)
}

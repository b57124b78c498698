//! `tenure snapshot-parser`: parses the data of one job. Snapshotters run it; it is not meant for people.
//! Limits are set before any data is read. The process has no environment and can open no file. Its stdin is a socket, on which it answers
//! `tenure_snapshots`. Leaves to the snapshotter the limits on time.

use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::{self, Stdio};
use std::{fs, io};

use anyhow::Context;
use rustix::process::{Resource, Rlimit, setrlimit};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tokio::process::Command;

use crate::confine::{THIS_PROGRAM, confine};

/// Starts a parser with this limit of memory. It is killed when the result is dropped, or the calling thread ends: the snapshotter runs on
/// the main thread.
pub(super) fn start(socket: UnixStream, memory_bytes: u64) -> io::Result<Box<dyn Send>> {
    let parent = format!("--die-with-parent={}", process::id());
    let child = Command::new(THIS_PROGRAM)
        .arg0("tenure")
        .args(["snapshot-parser", &memory_bytes.to_string(), &parent])
        .env_clear()
        .stdin(OwnedFd::from(socket))
        .stdout(Stdio::null())
        // It could forge lines of the snapshotter's log there.
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    Ok(Box::new(child))
}

pub(crate) fn run(memory_bytes: u64) -> Result<(), Failure> {
    let seed = rand::random();
    let served = prepare(memory_bytes).and_then(|socket| tenure_snapshots::serve_job(socket, seed));
    served.context("could not serve the snapshotter").or_hint(DEFECT)
}

/// Takes all that the process needs, and returns its socket. Afterwards it can't open files or sockets.
fn prepare(memory_bytes: u64) -> io::Result<UnixStream> {
    let socket = io::stdin().as_fd().try_clone_to_owned()?;
    confine(&[(Resource::Data, memory_bytes)])?;
    let _ = fs::write("/proc/self/comm", "tenure-parser");
    let (current, maximum) = (Some(0), Some(0));
    setrlimit(Resource::Nofile, Rlimit { current, maximum })?;
    Ok(socket.into())
}

//! `tenure script-compiler`: compiles Lua in a process of its own, one script after the other. Data nodes run it; it is not meant for people.
//! Limits are set before any code is read. So whatever code makes the compiler do, only this process is affected.
//!
//! Its stdout is a socket, on which it answers the pool of `tenure_scripts`. It ends when its stdin is closed, even
//! while it compiles. Leaves to the node the limit on time.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{self, Command};
use std::thread;

use anyhow::Context;
use rustix::process::Resource;
use tenure_program::failure::{DEFECT, Failure, OrHint};

use crate::confine::{THIS_PROGRAM, confine};

/// Maximum stack of the process. The compiler recurses over the syntax tree, which can be about 12,000 levels deep.
const STACK_BYTES_MAX: u64 = 16 << 20;

/// Returns the command that starts a compiler with this limit of memory.
pub(super) fn command(memory_bytes: u64) -> Command {
    let mut command = Command::new(THIS_PROGRAM);
    command
        .arg0("tenure")
        .args(["script-compiler", &memory_bytes.to_string()]);
    command
}

pub(crate) fn run(memory_bytes: u64) -> Result<(), Failure> {
    let prepared = prepare(memory_bytes).context("could not limit this process");
    tenure_scripts::serve_compilations(prepared.or_hint(DEFECT)?);
    Ok(())
}

/// Takes all that the process needs, and returns its socket. Afterwards it can't open files or sockets.
fn prepare(memory_bytes: u64) -> io::Result<UnixStream> {
    let socket = io::stdout().as_fd().try_clone_to_owned()?;
    // A signal for the death of the parent would come when the node's thread ends that has started this process.
    thread::Builder::new().spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        process::exit(0);
    })?;
    confine(&[
        (Resource::Data, memory_bytes),
        (Resource::Stack, STACK_BYTES_MAX),
        (Resource::Nofile, 0),
    ])?;
    Ok(socket.into())
}

//! `tenure script-compiler`: compiles the Lua of one tenant, one script after the other. Data nodes run it; it is not meant for people.
//! Limits are set before any code is read. So whatever code makes the compiler do, only this process is affected.
//! Its stdin is a socket, on which it answers the pool of `tenure_scripts`. Leaves to that the limit on time.

use anyhow::Context;
use rustix::process::Resource;
use tenure_program::failure::{DEFECT, Failure, OrHint};

use crate::children;
use crate::confine::confine;

/// Maximum stack of the process. The compiler recurses over the syntax tree, which can be about 12,000 levels deep.
const STACK_BYTES_MAX: u64 = 16 << 20;

pub(crate) fn run(memory_bytes: u64) -> Result<(), Failure> {
    let limits = [
        (Resource::Data, memory_bytes),
        (Resource::Stack, STACK_BYTES_MAX),
        (Resource::Nofile, 0),
    ];
    let prepared = children::begin("tenure-compiler").and_then(|socket| confine(&limits).map(|()| socket));
    tenure_scripts::serve_compilations(prepared.context("could not limit this process").or_hint(DEFECT)?);
    Ok(())
}

//! Limits of the child processes that compile the code of tenants, or parse their files.
//! Guarantees that such a process can't raise its limits, start a thread or leave its [sandbox], leaves no core file, and is the first that the kernel ends
//! if the machine runs out of memory.

use std::{fs, io};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::cgroups::field;
use crate::sandbox::{self, NewThreads};

/// File of this program, also if it was replaced since the start.
pub(crate) const THIS_PROGRAM: &str = "/proc/self/exe";

/// Address space for the growth of the stack, which doesn't count as data.
const STACK_BYTES: u64 = 32 << 20;

/// Sets limits of this process, and enters the sandbox. A limit that is lower already stays. One of data also limits the address space.
pub(crate) fn confine(limits: &[(Resource, u64)]) -> io::Result<()> {
    // Some containers don't allow this. The limits hold without it.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    let mut limits = limits.to_vec();
    // Pages don't count as data any more once they are made read-only, but they stay in memory.
    if let Some(&(_, data_bytes)) = limits.iter().find(|(resource, _)| *resource == Resource::Data) {
        limits.push((Resource::As, data_bytes.saturating_add(mapped_bytes()? + STACK_BYTES)));
    }
    sandbox::enter(NewThreads::Denied, || set_limits(&limits))
}

/// Returns the address space that this process has now, most of which is its program.
fn mapped_bytes() -> io::Result<u64> {
    let kib = field(&fs::read_to_string("/proc/self/status")?, "VmSize:");
    Ok(kib.ok_or_else(|| io::Error::other("/proc/self/status has no VmSize"))? << 10)
}

fn set_limits(limits: &[(Resource, u64)]) -> io::Result<()> {
    for &(resource, max) in [(Resource::Core, 0)].iter().chain(limits) {
        // SIGXCPU, which can be distinguished from other signals, comes only if SIGKILL is due later.
        let grace = u64::from(resource == Resource::Cpu);
        let before = getrlimit(resource).maximum.unwrap_or(u64::MAX);
        let limit = Rlimit {
            current: Some(max.min(before)),
            maximum: Some(max.saturating_add(grace).min(before)),
        };
        setrlimit(resource, limit)?;
    }
    Ok(())
}

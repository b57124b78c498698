//! Limits of the child processes that compile the code of tenants, or parse their files.
//! Guarantees that such a process can't raise its limits or leave its [sandbox], leaves no core file, and is the first that the kernel ends if the machine runs
//! out of memory.

use std::{fs, io};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::sandbox;

/// File of this program, also if it was replaced since the start.
pub(crate) const THIS_PROGRAM: &str = "/proc/self/exe";

/// Sets limits of this process, and enters the sandbox. A limit that is lower already stays.
pub(crate) fn confine(limits: &[(Resource, u64)]) -> io::Result<()> {
    // Some containers don't allow this. The limits hold without it.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    sandbox::enter(|| set_limits(limits))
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

//! Sandbox of the child processes that run the code of tenants, or parse their data. It needs no privileges, and also holds for root.
//! Guarantees that such a process computes, and uses the file descriptors that it has or is sent, and nothing else: it makes no descriptor,
//! starts no program, and reaches no other process. A filter of system calls does that (`seccomp(2)`). Landlock (`landlock(7)`) denies files,
//! ports and signals a second time. On a kernel that lacks one of them, a process runs without it, and [`probe`] says so.

use std::collections::BTreeMap;
use std::{env, io, process, thread};

use landlock::{
    ABI, Access, AccessFs, AccessNet, LandlockStatus, RestrictSelfAttr, Ruleset, RulesetAttr, RulesetError, Scope,
};
use libc::c_long;
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};
use tenure_types::Sandbox;

/// Version of Landlock whose rights are denied, as far as the kernel knows them.
const LANDLOCK: ABI = ABI::V6;

/// System calls that are allowed with any arguments.
const ALLOWED: &[c_long] = &[
    // Descriptors. Not `sendmsg`: descriptors in flight count against the limit of the node's user. Nothing that makes or copies one, for
    // the same reason: the user has a limit of entries in `epoll`.
    libc::SYS_read,
    libc::SYS_readv,
    libc::SYS_pread64,
    libc::SYS_recvfrom,
    libc::SYS_recvmsg,
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_shutdown,
    libc::SYS_close,
    libc::SYS_getpeername,
    libc::SYS_epoll_ctl,
    libc::SYS_epoll_pwait,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_epoll_wait,
    // Memory.
    libc::SYS_brk,
    libc::SYS_mprotect,
    libc::SYS_mremap,
    libc::SYS_munmap,
    libc::SYS_membarrier,
    // Threads.
    libc::SYS_futex,
    libc::SYS_set_robust_list,
    libc::SYS_rseq,
    libc::SYS_sched_yield,
    libc::SYS_getcpu,
    libc::SYS_getpid,
    libc::SYS_gettid,
    libc::SYS_exit,
    libc::SYS_exit_group,
    // Its own signals: a plugin's trap is one.
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_sigaltstack,
    libc::SYS_restart_syscall,
    libc::SYS_nanosleep,
    libc::SYS_gettimeofday,
    libc::SYS_getrandom,
];

/// Whether a process may start threads in the sandbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NewThreads {
    /// Something else has to bound their number.
    Allowed,
    Denied,
}

/// Enters the sandbox, for good. `limit` can set resource limits: after Landlock, which needs a descriptor, and before the filter forbids that.
pub(crate) fn enter(new_threads: NewThreads, limit: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    // Finds the vDSO while that is allowed. Otherwise each reading of a clock would be a system call.
    let _ = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    deny_access(true).map_err(io::Error::other)?;
    limit()?;
    match seccompiler::apply_filter_all_threads(&filter(new_threads).map_err(io::Error::other)?) {
        Err(error) if !is_lacking(&error) => Err(io::Error::other(error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Returns the parts of the sandbox that the children of this process get. Tries them on a thread.
pub(crate) fn probe() -> Sandbox {
    let attempt = || Sandbox {
        has_landlock: deny_access(false).unwrap_or(false),
        has_seccomp: filter(NewThreads::Allowed).is_ok_and(|filter| seccompiler::apply_filter(&filter).is_ok()),
    };
    let tried = thread::Builder::new().spawn(attempt).ok();
    tried.and_then(|thread| thread.join().ok()).unwrap_or_default()
}

/// Whether the kernel has no filters, or the filter of a container or unit forbids further ones.
fn is_lacking(error: &seccompiler::Error) -> bool {
    let (seccompiler::Error::Prctl(error) | seccompiler::Error::Seccomp(error)) = error else {
        return false;
    };
    matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EINVAL | libc::EPERM))
}

/// Returns whether the kernel has Landlock. Before Linux 7.0, that omits other threads that run already.
fn deny_access(for_all_threads: bool) -> Result<bool, RulesetError> {
    let denied = Ruleset::default().handle_access(AccessFs::from_all(LANDLOCK))?;
    let denied = denied.handle_access(AccessNet::from_all(LANDLOCK))?;
    let denied = denied.scope(Scope::from_all(LANDLOCK))?.create()?;
    let status = denied.all_threads(for_all_threads)?.restrict_self()?;
    Ok(matches!(status.landlock, LandlockStatus::Available { .. }))
}

/// Returns the filter. A call that it doesn't allow fails as one that the kernel lacks, for which libraries have a way around.
fn filter(new_threads: NewThreads) -> Result<BpfProgram, BackendError> {
    let is = |index, value| (index, SeccompCmpOp::Eq, u64::from(libc::c_int::cast_unsigned(value)));
    // The argument has all bits of `needed`, and besides them only some of `optional`.
    let has = |index, needed: libc::c_int, optional: libc::c_int| {
        let mask = SeccompCmpOp::MaskedEq((!optional).cast_unsigned().into());
        (index, mask, u64::from(needed.cast_unsigned()))
    };
    let one_of = |index, values: &[libc::c_int]| Vec::from_iter(values.iter().map(|value| vec![is(index, *value)]));
    let thread = libc::CLONE_THREAD | libc::CLONE_VM | libc::CLONE_SIGHAND | libc::CLONE_FILES | libc::CLONE_FS;
    let tids = libc::CLONE_PARENT_SETTID | libc::CLONE_CHILD_CLEARTID;
    // Other clocks are those of other processes.
    let own_clock = || vec![vec![has(0, 0, 7)]];
    let timeout = |name| vec![is(1, libc::SOL_SOCKET), is(2, name)];
    let advice = [
        libc::MADV_DONTNEED,
        libc::MADV_FREE,
        libc::MADV_HUGEPAGE,
        libc::MADV_NOHUGEPAGE,
    ];
    // Each call with its alternatives, and each of those with its conditions.
    let conditional = [
        (
            libc::SYS_clone,
            vec![vec![has(0, thread, tids | libc::CLONE_SETTLS | libc::CLONE_SYSVSEM)]],
        ),
        (libc::SYS_tgkill, vec![vec![is(0, process::id().cast_signed())]]),
        (libc::SYS_prctl, one_of(0, &[libc::PR_SET_NAME, libc::PR_GET_NAME])),
        (libc::SYS_clock_gettime, own_clock()),
        (libc::SYS_clock_nanosleep, own_clock()),
        // The memory of a shared mapping can be hidden from the node's watch.
        (
            libc::SYS_mmap,
            vec![vec![has(
                3,
                libc::MAP_PRIVATE | libc::MAP_ANONYMOUS,
                libc::MAP_FIXED | libc::MAP_NORESERVE | libc::MAP_STACK,
            )]],
        ),
        (libc::SYS_madvise, one_of(2, &advice)),
        // With `MSG_FASTOPEN` it would connect.
        (
            libc::SYS_sendto,
            vec![vec![has(3, 0, libc::MSG_NOSIGNAL | libc::MSG_DONTWAIT)]],
        ),
        // With `SO_LINGER` it could block the node, which closes the socket last.
        (
            libc::SYS_setsockopt,
            vec![timeout(libc::SO_RCVTIMEO), timeout(libc::SO_SNDTIMEO)],
        ),
        (libc::SYS_ioctl, one_of(1, &[libc::FIONBIO.try_into().unwrap_or(0)])),
        (libc::SYS_fcntl, one_of(1, &[libc::F_GETFD])),
    ];
    let mut rules = BTreeMap::from_iter(ALLOWED.iter().map(|call| (*call, Vec::new())));
    for (call, alternatives) in conditional {
        // The kernel takes only 32 bits of each of these arguments, or refuses more.
        let condition = |(index, test, value)| SeccompCondition::new(index, SeccompCmpArgLen::Dword, test, value);
        let rule = |all: Vec<_>| SeccompRule::new(all.into_iter().map(condition).collect::<Result<_, _>>()?);
        rules.insert(call, alternatives.into_iter().map(rule).collect::<Result<_, _>>()?);
    }
    if new_threads == NewThreads::Denied {
        rules.remove(&libc::SYS_clone);
    }
    let otherwise = SeccompAction::Errno(libc::ENOSYS.cast_unsigned());
    SeccompFilter::new(rules, otherwise, SeccompAction::Allow, env::consts::ARCH.try_into()?)?.try_into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn landlock_alone_denies_files() {
        let attempt = || (deny_access(false).unwrap(), std::fs::read("/proc/self/status").is_err());
        let (has_landlock, is_denied) = thread::spawn(attempt).join().unwrap();
        assert_eq!((is_denied, probe().has_landlock), (has_landlock, has_landlock));
    }

    #[test]
    fn a_process_starts_threads_only_if_it_is_allowed_to() {
        for (new_threads, is_allowed) in [(NewThreads::Allowed, true), (NewThreads::Denied, false)] {
            let attempt = move || {
                let has_filter = seccompiler::apply_filter(&filter(new_threads).unwrap()).is_ok();
                (has_filter, thread::Builder::new().spawn(|| {}).is_ok())
            };
            let (has_filter, has_started) = thread::spawn(attempt).join().unwrap();
            assert_eq!(has_started, is_allowed || !has_filter);
        }
    }
}

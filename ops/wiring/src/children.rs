//! Child processes of a server: this program again, with a socket as its stdin and nothing else of its parent.
//! Guarantees that a child ends with its parent, and only by the parent's hand: a signal to the whole group or unit must not end it before
//! its work is handed over. Its processor time and memory are in the parent's metrics.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd, RawFd};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{self, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use tenure_server::Usage;

use crate::cgroups::field;
use crate::confine::THIS_PROGRAM;

/// Variable for the options of jemalloc, and those of a tenant's process. By default jemalloc keeps freed pages for 10 s, and they count as held.
pub(crate) const ALLOCATOR_OPTIONS: (&str, &str) = ("_RJEM_MALLOC_CONF", "dirty_decay_ms:1000");

/// The same for a child that can't start threads. Otherwise jemalloc could want one for a further arena, and would retry without a pause.
pub(crate) const CONFINED_ALLOCATOR_OPTIONS: (&str, &str) =
    (ALLOCATOR_OPTIONS.0, "dirty_decay_ms:1000,max_background_threads:1");

/// Children of this process that run. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Children(Arc<Mutex<Vec<Weak<Watched>>>>);

/// Child that is counted until this is dropped.
#[derive(Debug)]
pub(crate) struct Watched {
    pub(crate) id: u32,
    /// Value of the label `thread` for its processor time.
    pub(crate) label: &'static str,
    /// Its file `status`, which stays open because it is read often.
    status: Option<File>,
}

impl Children {
    /// Counts a child from now on.
    pub(crate) fn watch(&self, id: u32, label: &'static str) -> Arc<Watched> {
        let status = File::open(format!("/proc/{id}/status")).ok();
        let (watched, mut all) = (
            Arc::new(Watched { id, label, status }),
            self.0.lock().unwrap_or_else(PoisonError::into_inner),
        );
        all.retain(|child| child.strong_count() > 0);
        all.push(Arc::downgrade(&watched));
        watched
    }

    pub(crate) fn list(&self) -> Vec<Arc<Watched>> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter_map(Weak::upgrade).collect()
    }
}

impl Watched {
    /// Returns its use of the machine. 0 where that is unknown.
    pub(crate) fn usage(&self) -> Usage {
        let mut text = [0; 16 << 10];
        let length = self.status.as_ref().and_then(|file| file.read_at(&mut text, 0).ok());
        let status = String::from_utf8_lossy(&text[..length.unwrap_or(0)]);
        usage(&status).unwrap_or_default()
    }

    /// Whether its first thread has ended. The kernel then shows none of its memory, even if other threads go on.
    pub(crate) fn is_zombie(&self) -> bool {
        fs::read_to_string(format!("/proc/{}/status", self.id)).is_ok_and(|status| status.contains("\nState:\tZ"))
    }
}

/// Reads a text as in `proc_pid_status(5)`. Memory includes shared mappings, page tables and swap, but no pages of files, such as this program.
fn usage(status: &str) -> Option<Usage> {
    let kinds = ["RssAnon:", "RssShmem:", "VmPTE:", "VmSwap:"];
    Some(Usage {
        memory_bytes: kinds.iter().filter_map(|kind| field(status, kind)).sum::<u64>() << 10,
        threads: field(status, "Threads:")?.try_into().ok()?,
    })
}

/// Returns the command that runs a subcommand of [`Child`](crate::Child) on a socket. The child dies when the thread ends that starts it.
pub(crate) fn command(arguments: &[&str], socket: UnixStream) -> Command {
    // With a working directory or a hook, `spawn` could copy the page tables of the parent.
    let mut command = Command::new(THIS_PROGRAM);
    command.arg0("tenure").args(arguments);
    command.arg(format!("--die-with-parent={}", process::id())).env_clear();
    command.envs([CONFINED_ALLOCATOR_OPTIONS]);
    // A child could fill the parent's log, or forge its lines.
    (command.stdin(OwnedFd::from(socket)).stdout(Stdio::null())).stderr(Stdio::null());
    command
}

/// Closes all but the standard descriptors of this process, which has opened none yet. A server passes on those that it was started with.
pub(crate) fn close_inherited() {
    let open = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let numbers = Vec::from_iter(open.filter_map(|file| file.file_name().to_str()?.parse::<RawFd>().ok()));
    for number in numbers.into_iter().filter(|number| *number > 2) {
        // One of them was that of the folder, and is closed already.
        let _ = nix::unistd::close(number);
    }
}

/// Returns the socket of this process, which is a child. `name` is the one for `top`, which would show `exe`.
pub(crate) fn begin(name: &str) -> io::Result<UnixStream> {
    // Some containers don't allow this.
    let _ = fs::write("/proc/self/comm", name);
    for signal in [SIGHUP, SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::default())?;
    }
    Ok(io::stdin().as_fd().try_clone_to_owned()?.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_memory_counts_that_the_kernel_cannot_drop() {
        let status = "Name:\tThreads: 1\nRssAnon:\t   1 kB\nRssFile:\t   2 kB\nRssShmem:\t   4 kB\nVmPTE:\t 8 kB\nVmSwap:\t16 kB\nThreads:\t7\n";
        let (memory_bytes, threads) = (29 << 10, 7);
        assert_eq!(usage(status), Some(Usage { memory_bytes, threads }));
    }
}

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

use crate::confine::THIS_PROGRAM;

/// Children of this process that run. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Children(Arc<Mutex<Vec<Weak<Watched>>>>);

/// Child that is counted until this is dropped.
#[derive(Debug)]
pub(crate) struct Watched {
    pub(crate) id: u32,
    /// Value of the label `thread` for its processor time.
    pub(crate) label: &'static str,
    /// Its file `statm`, which stays open because it is read often.
    sizes: Option<File>,
}

impl Children {
    /// Counts a child from now on.
    pub(crate) fn watch(&self, id: u32, label: &'static str) -> Arc<Watched> {
        let sizes = File::open(format!("/proc/{id}/statm")).ok();
        let (watched, mut all) = (
            Arc::new(Watched { id, label, sizes }),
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
    /// Returns its resident memory without the pages of files, such as this program, in bytes. 0 if that is unknown.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let read = || {
            let mut text = [0; 128];
            let length = self.sizes.as_ref()?.read_at(&mut text, 0).ok()?;
            // proc_pid_statm(5): size, resident and shared pages.
            let mut pages = str::from_utf8(&text[..length])
                .ok()?
                .split(' ')
                .skip(1)
                .map(str::parse::<u64>);
            pages.next()?.ok()?.checked_sub(pages.next()?.ok()?)
        };
        read().unwrap_or(0) * rustix::param::page_size() as u64
    }
}

/// Returns the command that runs a subcommand of [`Child`](crate::Child) on a socket. The child dies when the thread ends that starts it.
pub(crate) fn command(arguments: &[&str], socket: UnixStream) -> Command {
    // With a working directory or a hook, `spawn` could copy the page tables of the parent.
    let mut command = Command::new(THIS_PROGRAM);
    command.arg0("tenure").args(arguments);
    command.arg(format!("--die-with-parent={}", process::id())).env_clear();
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

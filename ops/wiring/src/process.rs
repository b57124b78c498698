//! This process, as systemd and the control plane see it.
//! A report never blocks the calling thread, and takes a bounded time, also if the disk hangs.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{env, fs};

use rustix::process::{Signal, getpid, kill_process};
use sd_notify::NotifyState;
use tenure_program::failure::Failure;
use tenure_program::machine_clock::MachineClock;
use tenure_program::ready_line;
use tenure_program::version::VERSION;
use tenure_types::{Clock, ProcessReport, Protection, StoreSeen};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::warn;

use super::confine::THIS_PROGRAM;

/// Variable with the address of the machine. The units of `tenure init` and `tenure join` set it, and start the process again when it ends.
pub const MACHINE_VARIABLE: &str = "TENURE_MACHINE";

/// Timeout for looking at the disk and at the installed program.
const LOOK_TIMEOUT: Duration = Duration::from_secs(3);

/// This process. Clones share their state.
#[derive(Clone)]
pub(super) struct Process {
    report: watch::Sender<ProcessReport>,
    /// Locked during a look, so that a hanging disk holds only one thread.
    files: Arc<Mutex<Files>>,
}

struct Files {
    data_dir: PathBuf,
    /// Reads the configuration again.
    check_config: Box<dyn Fn() -> Result<(), Failure> + Send>,
    /// Path from which the program was started.
    program: Option<PathBuf>,
    /// Stamp of the file that was there last, and its version.
    installed: Option<(Stamp, String)>,
}

/// Inode of a file and the time of its last change. File systems use an inode again.
type Stamp = (u64, i64, i64);

impl Process {
    /// Describes a process that has just started. `read` is the function that has read its configuration.
    pub(super) fn new<C: 'static>(data_dir: &Path, config: &Path, read: fn(&Path) -> Result<C, Failure>) -> Self {
        let config = config.to_owned();
        let report = ProcessReport {
            started_at: MachineClock.wall(),
            clock: MachineClock.wall(),
            version: VERSION.to_owned(),
            installed_version: None,
            config_error: None,
            hostname: hostname(),
            machine: env::var(MACHINE_VARIABLE).ok(),
            is_ready: false,
            disk_bytes: 0,
            disk_free_bytes: 0,
            store: None,
            protection: None,
            sandbox: None,
        };
        let files = Files {
            data_dir: data_dir.to_owned(),
            check_config: Box::new(move || read(&config).map(drop)),
            program: env::current_exe().ok().filter(|_| report.machine.is_some()),
            installed: fs::metadata(THIS_PROGRAM)
                .ok()
                .map(|file| (stamp(&file), VERSION.to_owned())),
        };
        Self {
            report: watch::Sender::new(report),
            files: Arc::new(Mutex::new(files)),
        }
    }

    /// Adds the sandbox that its children get.
    pub(super) fn with_children(self) -> Self {
        (self.report).send_modify(|report| report.sandbox = Some(crate::sandbox::probe()));
        self
    }

    /// Tells the parent process, systemd and the control plane that the process serves.
    pub(super) fn ready(&self) {
        self.report.send_modify(|report| report.is_ready = true);
        ready_line::print();
        if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
            warn!(%error, "could not notify systemd");
        }
    }

    /// Sets the protection of its tenants.
    pub(super) fn set_protection(&self, protection: Protection) {
        self.report.send_modify(|report| report.protection = Some(protection));
    }

    /// Sets what the process finds in the object store.
    pub(super) fn set_store(&self, store: Option<StoreSeen>) {
        self.report
            .send_if_modified(|report| std::mem::replace(&mut report.store, store.clone()) != store);
    }

    /// Returns a future that resolves when there is news for the control plane.
    pub(super) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut report = self.report.subscribe();
        async move { drop(report.changed().await) }
    }

    /// Returns the current report, or `None` if the disk does not answer.
    pub(super) async fn report(&self) -> Option<ProcessReport> {
        let (files, known) = (Arc::clone(&self.files), self.report.borrow().clone());
        let looking = spawn_blocking(move || {
            let mut files = files.try_lock().ok()?;
            let disk = rustix::fs::statvfs(&files.data_dir).ok()?;
            Some(ProcessReport {
                installed_version: files.installed_version(),
                config_error: known
                    .machine
                    .as_ref()
                    .and_then(|_| Some((files.check_config)().err()?.message())),
                disk_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
                disk_free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
                clock: MachineClock.wall(),
                ..known
            })
        });
        timeout(LOOK_TIMEOUT, looking).await.ok()?.ok()?
    }

    /// Stops the process as SIGTERM does.
    pub(super) fn stop(&self) {
        if let Err(error) = kill_process(getpid(), Signal::TERM) {
            warn!(%error, "could not stop this process");
        }
    }
}

impl Files {
    /// Asks the program that would run after a restart. The answer holds until the file changes.
    fn installed_version(&mut self) -> Option<String> {
        let program = self.program.as_ref()?;
        let stamp = stamp(&fs::metadata(program).ok()?);
        if self.installed.as_ref().is_none_or(|(known, _)| *known != stamp) {
            let output = Command::new(program)
                .arg("--version")
                .stderr(Stdio::null())
                .output()
                .ok()?;
            let line = String::from_utf8(output.stdout).ok()?;
            self.installed = Some((stamp, line.trim().strip_prefix("tenure ")?.to_owned()));
        }
        self.installed.as_ref().map(|(_, version)| version.clone())
    }
}

fn stamp(file: &fs::Metadata) -> Stamp {
    (file.ino(), file.ctime(), file.ctime_nsec())
}

/// Returns the name of this machine.
pub fn hostname() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_installed_version_is_that_of_the_file_that_is_there_now() {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("tenure");
        let mut files = Files {
            data_dir: PathBuf::new(),
            check_config: Box::new(|| Ok(())),
            program: Some(program.clone()),
            installed: None,
        };
        assert_eq!(files.installed_version(), None);
        for (script, version) in [
            ("echo tenure 1", Some("1")),
            ("echo tenure 2", Some("2")),
            ("exit 1", None),
        ] {
            // By another process: a file that this one has open for writing may be inherited by a child of another test, and be busy.
            let install = format!("printf '#!/bin/sh\n{script}' > new && chmod +x new && mv new tenure");
            assert!(
                Command::new("sh")
                    .args(["-c", &install])
                    .current_dir(&folder)
                    .status()
                    .unwrap()
                    .success()
            );
            assert_eq!(files.installed_version().as_deref(), version);
        }
    }
}

//! File system that is mounted for this process only, without a path among the folders of this machine.
//! Nothing of it is left after the test, however that ends. If this process may not mount a file system, a message says
//! so; with `CI=true`, the test fails.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{self, Command};

use super::skip;

/// Mounted file system.
pub(crate) struct Mounted {
    /// Root folder. The file system is mounted nowhere else, and exists as long as a process has it open.
    root: File,
}

impl Mounted {
    /// Runs a command that mounts a file system at the folder in its last argument. Returns `None` if this process may not do that.
    pub(crate) fn by(mount: &mut Command) -> Option<Self> {
        let folder = tempfile::tempdir().unwrap();
        let ran = mount.arg(folder.path()).output().unwrap();
        if ran.status.success() {
            let root = File::open(folder.path()).unwrap();
            let unmounted = Command::new("umount").arg("-l").arg(folder.path()).status().unwrap();
            assert!(unmounted.success(), "{} stays mounted", folder.path().display());
            return Some(Self { root });
        }
        let why = String::from_utf8_lossy(&ran.stderr);
        skip(&format!("no file system can be mounted: {why}"))
    }

    /// Makes the file system available at `path`, which must not exist yet.
    pub(crate) fn link_at(&self, path: &Path) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        symlink(self.path(), path).unwrap();
    }

    /// Returns a path that other processes can use, too.
    pub(crate) fn path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}/fd/{}", process::id(), self.root.as_raw_fd()))
    }
}

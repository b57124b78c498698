//! Control groups of Linux, in both versions, at their usual place: those that this process is in, and those that it makes for tenants.
//! Guarantees that it writes only below its own cgroup, and only if asked to. Source: `Documentation/admin-guide/cgroup-v2.rst` of Linux.
//!
//! ```text
//!   given cgroup ─┬─ node                 this process; in version 1 it stays where it is
//!                 └─ tenants ─┬─ 7-4211   the process 4211 of tenant 7, and its compilers
//!                             └─ …
//! ```

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

const CONTROLLERS: [&str; 3] = ["memory", "cpu", "pids"];

/// Version of cgroups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    V1 = 1,
    V2 = 2,
}

/// Cgroup of this process in one hierarchy.
#[derive(Debug)]
pub(crate) struct Membership {
    pub(crate) version: Version,
    root: PathBuf,
    path: PathBuf,
}

/// Cgroup that this process has made. Removed when this is dropped, if it is empty.
#[derive(Debug)]
pub(crate) struct Cgroup {
    pub(crate) version: Version,
    /// Its folder in each hierarchy, in the order of [`CONTROLLERS`]. Version 2 has only one.
    folders: Vec<PathBuf>,
}

impl Membership {
    /// Returns the cgroup of this process that has a controller.
    pub(crate) fn own(controller: &str) -> Option<Self> {
        let memberships = fs::read_to_string("/proc/self/cgroup").ok()?;
        Self::find(&memberships, Path::new("/sys/fs/cgroup"), controller)
    }

    /// Like [`Self::own`], from the text of `/proc/self/cgroup`.
    pub(crate) fn find(memberships: &str, mount: &Path, controller: &str) -> Option<Self> {
        let mut lines = (memberships.lines()).filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let first = (lines.clone()).find(|(names, _)| names.split(',').any(|name| name == controller));
        let (version, root, path) = match first {
            Some((_, path)) => (Version::V1, mount.join(controller), path),
            None => (Version::V2, mount.into(), lines.find(|(names, _)| names.is_empty())?.1),
        };
        let path = path.trim_start_matches('/').into();
        Some(Self { version, root, path })
    }

    /// Returns its folder, and those of its ancestors. A container may see its own cgroup as the root, whatever path it has.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = PathBuf> {
        self.path.ancestors().map(|path| self.root.join(path))
    }
}

impl Cgroup {
    /// Takes over the cgroup of this process, which must have no other one. Returns the parent of all tenants.
    pub(crate) fn for_tenants() -> io::Result<Self> {
        let own = CONTROLLERS.map(Membership::own).into_iter().collect::<Option<Vec<_>>>();
        let own = own.filter(|own| own.iter().all(|one| one.version == own[0].version));
        let own =
            own.ok_or_else(|| io::Error::other("no version of cgroups has the controllers memory, cpu and pids"))?;
        let (version, mut given) = (
            own[0].version,
            Vec::from_iter(own.iter().map(|one| one.root.join(&one.path))),
        );
        let enable = |folder: &Path| write(folder, "cgroup.subtree_control", "+memory +cpu +pids");
        if version == Version::V2 {
            given.truncate(1);
            if given[0].ends_with("node") {
                given[0].pop();
            }
            // A cgroup with controllers for its children can have no process.
            write(&make(given[0].join("node"))?, "cgroup.procs", 0)?;
            enable(&given[0])?;
        }
        let tenants = Self::within(version, &given, "tenants")?;
        if version == Version::V2 {
            enable(&tenants.folders[0])?;
        }
        // Removes the cgroups that a killed node has left. The call fails for the other entries, which are files.
        let left = tenants.folders.iter().flat_map(fs::read_dir).flatten().flatten();
        left.for_each(|entry| drop(fs::remove_dir(entry.path())));
        Ok(tenants)
    }

    /// Makes a child. All children get the same share of the processor.
    pub(crate) fn child(&self, name: &str) -> io::Result<Self> {
        Self::within(self.version, &self.folders, name)
    }

    fn within(version: Version, parents: &[PathBuf], name: &str) -> io::Result<Self> {
        let folders = Vec::new();
        let mut made = Self { version, folders };
        for parent in parents {
            made.folders.push(make(parent.join(name))?);
        }
        // In swap, a tenant would hold more than it may, and stall. The file is missing in a kernel without swap.
        let _ = write(&made.folders[0], made.either("memory.swappiness", "memory.swap.max"), 0);
        Ok(made)
    }

    /// Moves a process into it. Blocks for some milliseconds.
    pub(crate) fn add(&self, process: u32) -> io::Result<()> {
        (self.folders.iter()).try_for_each(|folder| write(folder, "cgroup.procs", process))
    }

    /// Sets the limit of its memory. Beyond that, the kernel kills one of its processes.
    pub(crate) fn limit_memory(&self, bytes: u64) -> io::Result<()> {
        write(
            &self.folders[0],
            self.either("memory.limit_in_bytes", "memory.max"),
            bytes,
        )
    }

    /// Sets the limit of its threads and processes together.
    pub(crate) fn limit_threads(&self, count: usize) -> io::Result<()> {
        write(self.folders.last().unwrap_or(&self.folders[0]), "pids.max", count)
    }

    /// Returns the memory that the kernel charges to it, in bytes: also its own, and pages that no process has mapped.
    pub(crate) fn memory_bytes(&self) -> Option<u64> {
        number(self.folders[0].join(self.either("memory.usage_in_bytes", "memory.current")))
    }

    /// Whether the kernel has killed one of its processes for lack of memory.
    pub(crate) fn has_run_out(&self) -> bool {
        let events = fs::read_to_string(self.folders[0].join(self.either("memory.oom_control", "memory.events")));
        events.is_ok_and(|events| field(&events, "oom_kill") > Some(0))
    }

    fn either(&self, first: &'static str, second: &'static str) -> &'static str {
        if self.version == Version::V1 { first } else { second }
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        self.folders.iter().for_each(|folder| drop(fs::remove_dir(folder)));
    }
}

/// Returns the number behind a name, from a file of the kernel that has one of each on a line.
pub(crate) fn field(text: &str, name: &str) -> Option<u64> {
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix([' ', '\t']))?;
    value.split_whitespace().next()?.parse().ok()
}

/// Returns the number that is all of a file.
pub(crate) fn number(file: PathBuf) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

fn make(folder: PathBuf) -> io::Result<PathBuf> {
    match fs::create_dir(&folder) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(failed("create", &folder, &error)),
        _ => Ok(folder),
    }
}

/// Writes to a file of the kernel, and never creates one.
fn write(folder: &Path, file: &str, value: impl ToString) -> io::Result<()> {
    let path = folder.join(file);
    let opened = fs::File::options().write(true).open(&path);
    let written = opened.and_then(|mut file| file.write_all(value.to_string().as_bytes()));
    written.map_err(|error| failed("write to", &path, &error))
}

fn failed(action: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("could not {action} {}: {error}", path.display()))
}

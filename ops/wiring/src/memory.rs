//! Memory that this process may use: that of the machine, or less if a cgroup limits it, as in a container or a unit of systemd.
//! Limits of processors need no code: `available_parallelism` respects them.

use std::fs;
use std::path::PathBuf;

use crate::cgroups::{Membership, Version, field, number};

/// Lowest limit of this process' cgroup and its ancestors.
#[derive(Debug)]
pub(crate) struct Limit {
    pub(crate) bytes: u64,
    version: Version,
    folder: PathBuf,
}

/// Returns the memory that this process may use, in bytes.
pub(crate) fn usable_bytes() -> u64 {
    Limit::own().map_or_else(machine_bytes, |limit| limit.bytes.min(machine_bytes()))
}

/// Returns the memory that can still be taken, from the machine and below this limit, in bytes. Pages of files count as free.
pub(crate) fn available_bytes(limit: Option<&Limit>) -> u64 {
    let of_machine = || Some(field(&fs::read_to_string("/proc/meminfo").ok()?, "MemAvailable:")? << 10);
    let known = [of_machine(), limit.and_then(Limit::available_bytes)];
    known.into_iter().flatten().min().unwrap_or(u64::MAX)
}

/// Returns the available memory below which a process that may use this much counts as short of it, in bytes.
pub(crate) fn spare_bytes(usable_bytes: u64) -> u64 {
    (usable_bytes / 16).min(1 << 30)
}

/// Returns the memory of the machine, in bytes.
pub(crate) fn machine_bytes() -> u64 {
    let machine = rustix::system::sysinfo();
    machine.totalram.saturating_mul(u64::from(machine.mem_unit))
}

impl Limit {
    /// Returns the limit, if there is one.
    pub(crate) fn own() -> Option<Self> {
        // Version 1 has a huge number for none.
        Self::of(&Membership::own("memory")?).filter(|limit| limit.bytes < 1 << 62)
    }

    fn of(membership: &Membership) -> Option<Self> {
        let (version, mut limits) = (membership.version, Vec::new());
        let files = match version {
            Version::V1 => &["memory.limit_in_bytes"][..],
            Version::V2 => &["memory.max", "memory.high"],
        };
        for folder in membership.ancestors() {
            // `max` is no number.
            let bytes = files.iter().filter_map(|file| number(folder.join(file))).min();
            limits.extend(bytes.map(|bytes| Self { bytes, version, folder }));
        }
        limits.into_iter().min_by_key(|limit| limit.bytes)
    }

    fn available_bytes(&self) -> Option<u64> {
        let (used, files) = match self.version {
            Version::V1 => ("memory.usage_in_bytes", ["total_active_file", "total_inactive_file"]),
            Version::V2 => ("memory.current", ["active_file", "inactive_file"]),
        };
        let kinds = fs::read_to_string(self.folder.join("memory.stat")).ok()?;
        let of_files: u64 = files.iter().filter_map(|name| field(&kinds, name)).sum();
        Some((self.bytes + of_files).saturating_sub(number(self.folder.join(used))?))
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn mount(files: &[(&str, &str)]) -> TempDir {
        let mount = tempfile::tempdir().unwrap();
        for (file, content) in files {
            let path = mount.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{content}\n")).unwrap();
        }
        mount
    }

    fn limit(memberships: &str, mount: &TempDir) -> Option<Limit> {
        Limit::of(&Membership::find(memberships, mount.path(), "memory").unwrap())
    }

    #[test]
    fn the_lowest_limit_on_the_way_to_the_root_counts() {
        let mount = mount(&[
            ("pods/memory.max", "3000"),
            ("pods/a/memory.max", "max"),
            ("pods/b/memory.max", "2000"),
            ("pods/c/memory.high", "1000"),
            ("free/memory.max", "max"),
            ("memory/memory.limit_in_bytes", "9000"),
            ("memory/a/memory.limit_in_bytes", "4000"),
        ]);
        for (memberships, expected) in [
            ("0::/pods/a", Some(3000)),
            ("0::/pods/b", Some(2000)),
            ("0::/pods/c", Some(1000)),
            ("0::/free", None),
            ("5:cpu,cpuacct:/b\n4:memory:/a\n0::/", Some(4000)),
            ("4:memory:/docker/not-visible", Some(9000)),
        ] {
            let found = limit(memberships, &mount).map(|limit| limit.bytes);
            assert_eq!(found, expected, "{memberships}");
        }
    }

    #[test]
    fn pages_of_files_count_as_available() {
        let mount = mount(&[
            ("pod/memory.max", "1000"),
            ("pod/memory.current", "900"),
            (
                "pod/memory.stat",
                "anon 600\nshmem 50\ninactive_file 200\nactive_file 30",
            ),
            ("memory/memory.limit_in_bytes", "1000"),
            ("memory/memory.usage_in_bytes", "900"),
            (
                "memory/memory.stat",
                "active_file 1\ntotal_inactive_file 200\ntotal_active_file 30",
            ),
        ]);
        for memberships in ["0::/pod/node", "4:memory:/"] {
            assert_eq!(
                available_bytes(limit(memberships, &mount).as_ref()),
                330,
                "{memberships}"
            );
        }
    }
}

//! Memory that this process may use: that of the machine, or less if a cgroup limits it, as in a container or a unit of systemd.
//! Supports both versions of cgroups at their usual place. Limits of processors need no code: `available_parallelism` respects them.

use std::fs;
use std::path::Path;

/// Returns the memory that this process may use, in bytes.
pub(super) fn usable_bytes() -> u64 {
    let machine = rustix::system::sysinfo();
    let machine = machine.totalram.saturating_mul(u64::from(machine.mem_unit));
    limit_bytes().map_or(machine, |limit| limit.min(machine))
}

/// Returns the limit of this process' cgroups, in bytes.
pub(super) fn limit_bytes() -> Option<u64> {
    lowest_limit(
        &fs::read_to_string("/proc/self/cgroup").ok()?,
        Path::new("/sys/fs/cgroup"),
    )
}

/// Returns the lowest limit of the cgroups in `memberships` and their ancestors. A container may see its own cgroup as the root, whatever
/// path it has.
fn lowest_limit(memberships: &str, mount: &Path) -> Option<u64> {
    let limits = memberships.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (root, files) = match controllers {
            "" => (mount.to_owned(), &["memory.max", "memory.high"][..]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (mount.join("memory"), &["memory.limit_in_bytes"][..])
            }
            _ => return None,
        };
        let groups = Path::new(path.trim_start_matches('/')).ancestors();
        let files = groups.flat_map(|group| std::iter::repeat(root.join(group)).zip(files));
        let files = files.map(|(group, file)| group.join(file));
        // `max` is no number.
        files
            .filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok())
            .min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_on_the_way_to_the_root_counts() {
        let mount = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("pods/memory.max", "3000"),
            ("pods/a/memory.max", "max"),
            ("pods/b/memory.max", "2000"),
            ("pods/c/memory.high", "1000"),
            ("free/memory.max", "max"),
            ("memory/memory.limit_in_bytes", "9000"),
            ("memory/a/memory.limit_in_bytes", "4000"),
        ] {
            let path = mount.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{limit}\n")).unwrap();
        }
        for (memberships, expected) in [
            ("0::/pods/a", Some(3000)),
            ("0::/pods/b", Some(2000)),
            ("0::/pods/c", Some(1000)),
            ("0::/free", None),
            ("5:cpu,cpuacct:/b\n4:memory:/a\n0::/", Some(4000)),
            ("4:memory:/docker/not-visible", Some(9000)),
        ] {
            assert_eq!(lowest_limit(memberships, mount.path()), expected, "{memberships}");
        }
    }
}

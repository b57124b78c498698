//! Hardware and system of this machine, for the head of the report: latencies depend on them.

use std::fmt;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::spread::Spread;

/// Number and size of the writes that measure the disk's latency. The size is that of the smallest batch of a journal.
const SYNCS: usize = 100;
const SYNC_BYTES: usize = 4096;

/// Hardware and system of this machine.
#[derive(Debug)]
pub(crate) struct Machine {
    cpus: usize,
    cpu_model: String,
    kernel: String,
    memory_bytes: u64,
    /// Scheduling policy of this process. Child processes inherit it, but threads may choose another one.
    scheduling: String,
    disk: String,
    /// Latency of a small write with fdatasync.
    sync: Spread,
}

impl Machine {
    /// Reads the data of this machine, and measures the disk that contains `folder`.
    pub(crate) fn look(folder: &Path) -> Result<Self> {
        let cpus = read("/proc/cpuinfo")?;
        let model = cpus.lines().find_map(|line| line.strip_prefix("model name"));
        let memory = read("/proc/meminfo")?;
        let kibibytes = memory.lines().find_map(|line| line.strip_prefix("MemTotal:"));
        let kibibytes = kibibytes.and_then(|line| line.trim().trim_end_matches("kB").trim().parse::<u64>().ok());
        Ok(Self {
            cpus: cpus.lines().filter(|line| line.starts_with("processor")).count(),
            cpu_model: model
                .unwrap_or_default()
                .trim_start_matches(['\t', ' ', ':'])
                .to_owned(),
            kernel: read("/proc/sys/kernel/osrelease")?.trim().to_owned(),
            memory_bytes: kibibytes.unwrap_or_default() * 1024,
            scheduling: scheduling(&read("/proc/self/stat")?).to_owned(),
            disk: disk(&read("/proc/self/mountinfo")?, folder.metadata()?.dev()),
            sync: sync(folder)?,
        })
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} CPUs ({}), {} GiB, Linux {}. Scheduling of this program: {}. Disk of all processes: {}; a write of 4 KiB with \
             fdatasync takes {} µs (median of {SYNCS}, 90th percentile {}).",
            self.cpus,
            self.cpu_model,
            self.memory_bytes >> 30,
            self.kernel,
            self.scheduling,
            self.disk,
            self.sync.median.as_micros(),
            self.sync.p90.as_micros()
        )
    }
}

/// Returns the load average of the last minute.
pub(crate) fn load_average() -> Result<f64> {
    let text = read("/proc/loadavg")?;
    let first = text.split_whitespace().next().context("/proc/loadavg is empty")?;
    Ok(first.parse()?)
}

/// Returns the name of the scheduling policy, which is the 41st field. The name of the process is the second field and
/// may contain any characters.
fn scheduling(stat: &str) -> &str {
    let fields = stat.rsplit_once(") ").map(|(_, fields)| fields);
    match fields.and_then(|fields| fields.split(' ').nth(38)) {
        Some("0") => "SCHED_OTHER",
        Some("1") => "SCHED_FIFO",
        Some("2") => "SCHED_RR",
        Some("3") => "SCHED_BATCH",
        _ => "other",
    }
}

/// Returns the file system and device of the mount with this device number.
fn disk(mounts: &str, device: u64) -> String {
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let number = format!("{major}:{minor}");
    let mount = mounts.lines().find(|line| line.split(' ').nth(2) == Some(&number));
    let name = mount.and_then(|line| {
        let mut words = line.split_once(" - ")?.1.split(' ');
        Some(format!("{} on {}", words.next()?, words.next()?))
    });
    name.unwrap_or_else(|| format!("device {number}"))
}

fn sync(folder: &Path) -> Result<Spread> {
    let path = folder.join("sync");
    let mut file = File::create(&path)?;
    let mut latencies: Vec<Duration> = Vec::new();
    for _ in 0..SYNCS {
        let started = Instant::now();
        file.write_all(&[7; SYNC_BYTES])?;
        file.sync_data()?;
        latencies.push(started.elapsed());
    }
    fs::remove_file(&path)?;
    Spread::of(latencies).context("no writes were measured")
}

fn read(path: &str) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("could not read {path}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheduling_policy_is_found_whatever_the_name_of_the_process() {
        let fields = |policy: &str| format!("7 (a) b) S {}{policy} 0", "1 ".repeat(37));
        assert_eq!(scheduling(&fields("0")), "SCHED_OTHER");
        assert_eq!(scheduling(&fields("2")), "SCHED_RR");
        assert_eq!(scheduling(""), "other");
    }

    #[test]
    fn the_disk_is_found_by_its_device_number() {
        let mounts =
            "21 1 0:20 / /proc rw shared:1 - proc proc rw\n29 1 8:1 / / rw,relatime shared:2 - ext4 /dev/sda1 rw";
        assert_eq!(disk(mounts, rustix::fs::makedev(8, 1)), "ext4 on /dev/sda1");
        assert_eq!(disk(mounts, rustix::fs::makedev(9, 1)), "device 9:1");
    }
}

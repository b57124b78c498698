//! Resource usage of processes, from `/proc`: CPU time, memory and scheduling classes.

use std::fs;

use anyhow::{Context, Result};
use serde::Serialize;
use tenure_devcluster::children;

/// Resolution of CPU times in `/proc`. Linux uses hundredths of a second on all platforms that Tenure supports.
const TICKS_PER_SECOND: f64 = 100.0;

/// Positions of fields in `/proc/PID/stat`, counted after the process name, which may contain blanks.
const STATE: usize = 0;
const USER_TICKS: usize = 11;
const SYSTEM_TICKS: usize = 12;
const CHILDREN_USER_TICKS: usize = 13;
const CHILDREN_SYSTEM_TICKS: usize = 14;
const NICE: usize = 16;
const POLICY: usize = 38;

/// CPU seconds of a process, including its threads.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize)]
pub(crate) struct Cpu {
    user_seconds: f64,
    system_seconds: f64,
}

impl Cpu {
    pub(crate) fn of(pid: u32) -> Result<Self> {
        let stat = Stat::read(&format!("/proc/{pid}/stat"))?;
        stat.cpu(USER_TICKS, SYSTEM_TICKS)
    }

    /// CPU time of a process and of its children that run, such as the tenants of a data node.
    pub(crate) fn with_children(pid: u32) -> Result<Self> {
        let children = children(pid).into_iter().filter_map(|(child, _)| Self::of(child).ok());
        Ok(children.fold(Self::of(pid)?, |sum, child| Self {
            user_seconds: sum.user_seconds + child.user_seconds,
            system_seconds: sum.system_seconds + child.system_seconds,
        }))
    }

    /// CPU time of this process's children that have ended.
    pub(crate) fn of_ended_children() -> Result<Self> {
        let stat = Stat::read("/proc/self/stat")?;
        stat.cpu(CHILDREN_USER_TICKS, CHILDREN_SYSTEM_TICKS)
    }

    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            user_seconds: self.user_seconds - before.user_seconds,
            system_seconds: self.system_seconds - before.system_seconds,
        }
    }

    pub(crate) fn seconds(self) -> f64 {
        self.user_seconds + self.system_seconds
    }
}

/// Resident memory of a process and its children, in bytes.
pub(crate) fn resident_bytes(pid: u32) -> Result<u64> {
    let path = format!("/proc/{pid}/status");
    let text = fs::read_to_string(&path).with_context(|| format!("could not read {path}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes = line.and_then(|line| line.trim().trim_end_matches("kB").trim().parse::<u64>().ok());
    let of_children: u64 = children(pid)
        .iter()
        .filter_map(|(child, _)| resident_bytes(*child).ok())
        .sum();
    Ok(kibibytes.with_context(|| format!("{path} has no VmRSS"))? * 1024 + of_children)
}

/// Scheduling classes of a process's threads, such as `2 x SCHED_OTHER nice 0, 1 x SCHED_FIFO`.
pub(crate) fn scheduling(pid: u32) -> Result<String> {
    let folder = format!("/proc/{pid}/task");
    let mut classes = std::collections::BTreeMap::<String, u32>::new();
    for thread in fs::read_dir(&folder).with_context(|| format!("could not read {folder}"))? {
        let stat = Stat::read(&thread?.path().join("stat").display().to_string());
        // Skip threads that end while they are read.
        let Ok(stat) = stat else { continue };
        let class = match stat.number(POLICY)? {
            0 => format!("SCHED_OTHER nice {}", stat.number(NICE)?),
            1 => "SCHED_FIFO".to_owned(),
            2 => "SCHED_RR".to_owned(),
            3 => "SCHED_BATCH".to_owned(),
            5 => "SCHED_IDLE".to_owned(),
            other => format!("class {other}"),
        };
        *classes.entry(class).or_default() += 1;
    }
    let classes = classes.iter().map(|(class, threads)| format!("{threads} x {class}"));
    Ok(classes.collect::<Vec<_>>().join(", "))
}

struct Stat(Vec<String>);

impl Stat {
    fn read(path: &str) -> Result<Self> {
        let text = fs::read_to_string(path).with_context(|| format!("could not read {path}"))?;
        let (_, behind) = text
            .rsplit_once(") ")
            .with_context(|| format!("{path} has an unexpected format"))?;
        let stat = Self(behind.split_whitespace().map(str::to_owned).collect());
        stat.0.get(STATE).with_context(|| format!("{path} is empty"))?;
        Ok(stat)
    }

    fn number(&self, at: usize) -> Result<i64> {
        let text = self.0.get(at).context("a stat file has too few fields")?;
        text.parse()
            .with_context(|| format!("{text} in a stat file is not a number"))
    }

    fn cpu(&self, user: usize, system: usize) -> Result<Cpu> {
        #[allow(clippy::cast_precision_loss, reason = "ticks of a run are far below 2^52")]
        let seconds = |at| -> Result<f64> { Ok(self.number(at)? as f64 / TICKS_PER_SECOND) };
        Ok(Cpu {
            user_seconds: seconds(user)?,
            system_seconds: seconds(system)?,
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::process;

    use super::*;

    #[test]
    fn the_resource_usage_of_a_process_is_measured() {
        let before = Cpu::of(process::id()).unwrap();
        let mut numbers = 0_u64;
        while Cpu::of(process::id()).unwrap().since(before).seconds() <= 0.0 {
            numbers = std::hint::black_box(numbers.wrapping_add(1));
        }
        assert!(resident_bytes(process::id()).unwrap() > 100_000);
        assert!(scheduling(process::id()).unwrap().contains(" x "));
    }

    #[test]
    fn a_missing_process_is_an_error_with_its_id() {
        let message = Cpu::of(u32::MAX).unwrap_err().to_string();
        assert!(message.contains(&u32::MAX.to_string()), "{message}");
    }
}

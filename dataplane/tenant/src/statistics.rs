//! Statistics of a shard's commands: calls, times and errors, for INFO, COMMANDLOG, HOTKEYS, LATENCY and the metrics.
//! Guarantees that no client can make the statistics grow without bound. Recording a command that has run before allocates nothing,
//! unless it is logged or hot keys are tracked.

mod command_log;
mod excerpt;
mod hot_keys;
mod spikes;
mod stopwatch;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use foldhash::fast::FixedState;
use tenure_engine::Args;
use tenure_engine::command::{BorrowedSpec, Flags};
use tenure_types::{BootTime, WallTime};

use self::command_log::LogEntry;
pub(crate) use self::command_log::{CommandLog, LogKind};
pub(crate) use self::excerpt::Excerpt;
pub(crate) use self::hot_keys::{HotKeys, HotKeysOptions};
pub(crate) use self::spikes::{Spike, Spikes};
pub(crate) use self::stopwatch::Stopwatch;
use crate::client::Client;
use crate::messages::{CODES_MAX, COMMANDS_MAX, CommandTotals, Durations};

/// Maximum length of an error code, in bytes.
const CODE_BYTES_MAX: usize = 32;

/// Execution time of writes after which a snapshot is due, because a replay of the log would take about as long. The snapshotter sees only
/// their size, and a record of a few bytes can stand for a large union.
const REPLAY_TIME_MIN: Duration = Duration::from_secs(5);

/// Memory of keys for which a replay may take one second. Their snapshot takes a small part of that.
const BYTES_PER_REPLAY_SECOND: u64 = 16 << 20;

/// Statistics of a shard's commands, since its replica was started on this node or CONFIG RESETSTAT.
#[derive(Debug)]
pub(crate) struct Statistics {
    commands: RefCell<HashMap<Box<str>, CommandStatistics, FixedState>>,
    errors: RefCell<BTreeMap<String, u64>>,
    error_replies: Cell<u64>,
    /// Execution time of writes since `snapshot_due_at`. No client can reset these two.
    write_time: Cell<Duration>,
    snapshot_due_at: Cell<Option<WallTime>>,
    /// Command logs, by [`LogKind`].
    logs: [RefCell<CommandLog>; 3],
    pub(crate) spikes: RefCell<Spikes>,
    /// Latest tracking of hot keys. `None` before HOTKEYS START.
    pub(crate) hot_keys: RefCell<Option<Box<HotKeys>>>,
}

/// Command that has run for a client.
pub(crate) struct Execution<'a> {
    pub(crate) spec: &'a BorrowedSpec<'a>,
    pub(crate) args: Args<'a>,
    pub(crate) client: &'a Client,
    pub(crate) ended_at: BootTime,
    pub(crate) took: Duration,
    pub(crate) reply_bytes: usize,
    pub(crate) has_failed: bool,
}

/// Returns the size of a request as an array of bulk strings, in bytes.
fn request_bytes(args: Args<'_>) -> usize {
    let header_bytes = |len: usize| "$0\r\n".len() + len.checked_ilog10().unwrap_or(0) as usize;
    let encoded = args
        .iter()
        .map(|arg| header_bytes(arg.len()) + arg.len() + "\r\n".len());
    header_bytes(args.len()) + encoded.sum::<usize>()
}

/// Statistics of one command.
#[derive(Debug, Default)]
pub(crate) struct CommandStatistics {
    /// Execution times of all calls, failed ones included.
    pub(crate) calls: Durations,
    /// Calls that answered an error.
    pub(crate) failed: u64,
    /// Requests that were refused before the command ran.
    pub(crate) rejected: u64,
}

impl CommandStatistics {
    pub(crate) fn totals(&self) -> CommandTotals {
        CommandTotals {
            calls: self.calls.count(),
            time: self.calls.sum(),
            failed: self.failed,
            rejected: self.rejected,
        }
    }
}

impl Default for Statistics {
    fn default() -> Self {
        Self {
            commands: RefCell::default(),
            errors: RefCell::default(),
            error_replies: Cell::new(0),
            write_time: Cell::default(),
            snapshot_due_at: Cell::new(None),
            logs: [LogKind::Slow, LogKind::LargeRequest, LogKind::LargeReply].map(|kind| CommandLog::new(kind).into()),
            spikes: RefCell::default(),
            hot_keys: RefCell::default(),
        }
    }
}

impl Statistics {
    /// Records a command in all statistics. `wall` returns the time of day.
    pub(crate) fn record(&self, execution: &Execution<'_>, wall: impl Fn() -> WallTime) {
        let Execution { spec, client, took, .. } = *execution;
        self.count_run(spec, took, execution.has_failed);
        client.commands.update(|count| count + 1);
        let event = match spec.flags.has(Flags::FAST) {
            true => "fast-command",
            false => "command",
        };
        self.spikes.borrow_mut().note(event, took, &wall);
        if spec.flags.has(Flags::SKIP_SLOWLOG) {
            return;
        }
        self.add_to_logs(execution, wall);
        if let Some(hot_keys) = self.hot_keys.borrow_mut().as_mut()
            && hot_keys.is_active(execution.ended_at)
        {
            hot_keys.record(execution);
        }
    }

    /// Adds a command of a client or script to the logs whose threshold it reaches.
    pub(crate) fn add_to_logs(&self, execution: &Execution<'_>, wall: impl Fn() -> WallTime) {
        let Execution { spec, client, took, .. } = *execution;
        for (kind, value) in [
            (LogKind::Slow, u64::try_from(took.as_micros()).unwrap_or(u64::MAX)),
            (LogKind::LargeRequest, request_bytes(execution.args) as u64),
            (LogKind::LargeReply, execution.reply_bytes as u64),
        ] {
            let mut log = self.log(kind).borrow_mut();
            if log.wants(value) {
                log.add(LogEntry {
                    id: 0,
                    ended_at_seconds: wall().as_unix_millis() / 1000,
                    value,
                    args: Excerpt::LOGGED.of(spec, execution.args),
                    client: client.address,
                    client_name: client.info.borrow().name.to_vec(),
                });
            }
        }
    }

    pub(crate) fn log(&self, kind: LogKind) -> &RefCell<CommandLog> {
        &self.logs[kind as usize]
    }

    pub(crate) fn is_tracking_hot_keys(&self, now: BootTime) -> bool {
        self.hot_keys
            .borrow()
            .as_ref()
            .is_some_and(|hot_keys| hot_keys.is_active(now))
    }

    /// Counts a command of a client or script that ended after `took`.
    pub(crate) fn count_run(&self, spec: &BorrowedSpec<'_>, took: Duration, has_failed: bool) {
        self.count(spec.name, took, has_failed);
        if spec.flags.has(Flags::WRITE) && !has_failed {
            self.write_time.update(|time| time.saturating_add(took));
        }
    }

    /// Returns the time when writes last made a snapshot due, which may be `now`. `memory_bytes` is the memory of the shard's keys.
    pub(crate) fn snapshot_due_at(&self, memory_bytes: u64, now: WallTime) -> Option<WallTime> {
        let time_max = Duration::from_secs(memory_bytes / BYTES_PER_REPLAY_SECOND).max(REPLAY_TIME_MIN);
        if self.write_time.get() >= time_max {
            self.note_snapshot_due(now);
        }
        self.snapshot_due_at.get()
    }

    /// Makes a snapshot due.
    pub(crate) fn note_snapshot_due(&self, now: WallTime) {
        self.write_time.take();
        self.snapshot_due_at.set(Some(now));
    }

    /// Counts a call that ended after `took`, only in the statistics of its command.
    pub(crate) fn count(&self, command: &str, took: Duration, has_failed: bool) {
        self.change(command, |statistics| {
            statistics.calls.add(took, 1);
            statistics.failed += u64::from(has_failed);
        });
    }

    /// Records a request that was refused before its command ran.
    pub(crate) fn record_rejection(&self, command: &str) {
        self.change(command, |statistics| statistics.rejected += 1);
    }

    /// Records an error reply. Its code is the first word, or `ERR` if that is none.
    pub(crate) fn record_error(&self, reply: &[u8]) {
        self.error_replies.set(self.error_replies.get().saturating_add(1));
        let word = reply.split(|byte| *byte == b' ').next().unwrap_or_default();
        let is_code = |word: &&str| {
            let mut bytes = word.bytes();
            (1..=CODE_BYTES_MAX).contains(&word.len())
                && bytes.all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_')
        };
        let code = std::str::from_utf8(word).ok().filter(is_code).unwrap_or("ERR");
        let mut errors = self.errors.borrow_mut();
        if let Some(count) = errors.get_mut(code) {
            *count += 1;
        } else if errors.len() < CODES_MAX {
            errors.insert(code.to_owned(), 1);
        }
    }

    /// Reads the statistics of every command. Returns the results by name.
    pub(crate) fn commands<T>(&self, read: impl Fn(&CommandStatistics) -> T) -> BTreeMap<Box<str>, T> {
        let commands = self.commands.borrow();
        commands
            .iter()
            .map(|(name, statistics)| (name.clone(), read(statistics)))
            .collect()
    }

    /// Returns the number of error replies by code.
    pub(crate) fn errors(&self) -> BTreeMap<String, u64> {
        self.errors.borrow().clone()
    }

    /// Number of all error replies.
    pub(crate) fn error_replies(&self) -> u64 {
        self.error_replies.get()
    }

    /// Restarts all counts at zero. The command logs, hot keys and latency spikes have commands of their own for that.
    pub(crate) fn reset(&self) {
        self.commands.borrow_mut().clear();
        self.errors.borrow_mut().clear();
        self.error_replies.set(0);
    }

    fn change(&self, command: &str, change: impl FnOnce(&mut CommandStatistics)) {
        let mut commands = self.commands.borrow_mut();
        if let Some(statistics) = commands.get_mut(command) {
            change(statistics);
        } else if commands.len() < COMMANDS_MAX {
            change(commands.entry(command.into()).or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_commands_and_error_codes_is_limited() {
        let statistics = Statistics::default();
        for number in 0..2 * COMMANDS_MAX {
            statistics.count(&format!("plugin.{number}"), Duration::ZERO, false);
            statistics.record_error(format!("CODE{number} text").as_bytes());
        }
        statistics.count("plugin.0", Duration::ZERO, false);
        let commands = statistics.commands(CommandStatistics::totals);
        assert_eq!(commands.len(), COMMANDS_MAX);
        assert_eq!(commands["plugin.0"].calls, 2);
        assert_eq!(statistics.errors().len(), CODES_MAX);
        assert_eq!(statistics.error_replies(), 2 * COMMANDS_MAX as u64);
    }

    #[test]
    fn an_error_without_a_code_is_counted_as_err() {
        let statistics = Statistics::default();
        for reply in ["WRONGTYPE Operation", "no code", "A:B=1 x", "", "ERR x", "MOVED"] {
            statistics.record_error(reply.as_bytes());
        }
        let codes = [("ERR", 4), ("MOVED", 1), ("WRONGTYPE", 1)].map(|(code, count)| (code.to_owned(), count));
        assert_eq!(statistics.errors(), BTreeMap::from(codes));
    }
}

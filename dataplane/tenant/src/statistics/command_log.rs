//! Logs of slow commands, large requests and large replies, as COMMANDLOG and SLOWLOG show them.
//! Guarantees that a log is small, however large the requests were.

use std::collections::VecDeque;
use std::net::SocketAddr;

/// Maximum size of all arguments and client names in one log, in bytes.
const BYTES_MAX: usize = 256 << 10;

/// Kind of a log, and so of the value that it compares with its threshold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogKind {
    /// Execution time, in microseconds.
    Slow,
    /// Size of the request, in bytes.
    LargeRequest,
    /// Size of the reply, in bytes.
    LargeReply,
}

/// Log of the latest commands that have reached a threshold.
#[derive(Debug)]
pub(crate) struct CommandLog {
    /// Smallest value that is logged. `None`: no command is logged.
    pub(crate) threshold: Option<u64>,
    len_max: usize,
    next_id: u64,
    /// Entries, the newest first.
    entries: VecDeque<LogEntry>,
    bytes: usize,
}

/// Logged command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LogEntry {
    pub(crate) id: u64,
    pub(crate) ended_at_seconds: u64,
    /// Value in the unit of the [`LogKind`].
    pub(crate) value: u64,
    pub(crate) args: Vec<Vec<u8>>,
    pub(crate) client: SocketAddr,
    pub(crate) client_name: Vec<u8>,
}

impl CommandLog {
    /// Maximum number of entries that a tenant can choose.
    pub(crate) const LEN_MAX: usize = 1024;

    /// Creates an empty log with the defaults of Valkey.
    pub(super) fn new(kind: LogKind) -> Self {
        let threshold = match kind {
            LogKind::Slow => 10_000,
            LogKind::LargeRequest | LogKind::LargeReply => 1 << 20,
        };
        Self {
            threshold: Some(threshold),
            len_max: 128,
            next_id: 0,
            entries: VecDeque::new(),
            bytes: 0,
        }
    }

    /// Whether a command with this value is logged.
    pub(super) fn wants(&self, value: u64) -> bool {
        self.threshold.is_some_and(|threshold| value >= threshold)
    }

    /// Adds an entry and sets its ID.
    pub(super) fn add(&mut self, entry: LogEntry) {
        let id = self.next_id;
        self.next_id += 1;
        self.bytes += entry.bytes();
        self.entries.push_front(LogEntry { id, ..entry });
        self.forget_oldest();
    }

    pub(crate) fn entries(&self) -> &VecDeque<LogEntry> {
        &self.entries
    }

    pub(crate) fn clear(&mut self) {
        (self.entries, self.bytes) = (VecDeque::new(), 0);
    }

    pub(crate) fn len_max(&self) -> usize {
        self.len_max
    }

    /// Sets the maximum number of entries, up to [`Self::LEN_MAX`].
    pub(crate) fn keep(&mut self, len_max: usize) {
        self.len_max = len_max.min(Self::LEN_MAX);
        self.forget_oldest();
    }

    fn forget_oldest(&mut self) {
        while self.entries.len() > self.len_max || self.bytes > BYTES_MAX {
            let Some(oldest) = self.entries.pop_back() else {
                return;
            };
            self.bytes -= oldest.bytes();
        }
    }
}

impl LogEntry {
    fn bytes(&self) -> usize {
        self.args.iter().map(Vec::len).sum::<usize>() + self.client_name.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_bounded_by_entries_and_by_bytes() {
        let mut log = CommandLog::new(LogKind::Slow);
        log.keep(usize::MAX);
        let entry = LogEntry {
            id: 0,
            ended_at_seconds: 0,
            value: 1,
            args: vec![vec![b'x'; BYTES_MAX / 10]],
            client: "127.0.0.1:1".parse().unwrap(),
            client_name: Vec::new(),
        };
        (0..20).for_each(|_| log.add(entry.clone()));
        let ids: Vec<_> = log.entries().iter().map(|entry| entry.id).collect();
        assert_eq!(ids, (10..20).rev().collect::<Vec<_>>());
        log.keep(3);
        assert_eq!(log.entries().len(), 3);
    }
}

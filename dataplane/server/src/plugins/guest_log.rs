//! Log of a plugin on a node: what it has printed, and its faults, until they are collected for its tenant.
//! The number of waiting lines is limited, and printed lines can't displace faults. Dropped lines are counted. Collecting never waits for a
//! thread of the tenant.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use tenure_plugin_abi::LogLevel;
use tenure_tenant::messages::LogLine;
use tenure_types::WallTime;

#[derive(Debug, Default)]
pub(crate) struct GuestLog(Mutex<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    lines: VecDeque<LogLine>,
    /// Number of lines that were dropped and not reported yet, and the time of the last one.
    dropped: Option<(u64, WallTime)>,
}

impl GuestLog {
    pub(crate) fn write(&self, line: LogLine) {
        let mut waiting = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if line.fits_after(waiting.lines.len()) {
            return waiting.lines.push_back(line);
        }
        drop(waiting);
        self.count_dropped(1, line.at);
    }

    /// Counts lines that were dropped until this time.
    pub(crate) fn count_dropped(&self, lines: u64, at: WallTime) {
        let dropped = &mut self.0.lock().unwrap_or_else(PoisonError::into_inner).dropped;
        *dropped = Some((dropped.map_or(lines, |(before, _)| before.saturating_add(lines)), at));
    }

    /// Whether lines wait to be collected.
    pub(crate) fn has_lines(&self) -> bool {
        self.0
            .try_lock()
            .is_ok_and(|waiting| !waiting.lines.is_empty() || waiting.dropped.is_some())
    }

    /// Removes the oldest lines, at most `lines_max`. The last of them reports dropped lines, if there are any and `lines_max` is above 1.
    pub(crate) fn collect(&self, lines_max: usize) -> Vec<LogLine> {
        let Ok(mut waiting) = self.0.try_lock() else {
            return Vec::new();
        };
        let dropped = waiting.dropped.take_if(|_| lines_max > 1).map(|(lines, at)| LogLine {
            at,
            level: Some(LogLevel::Warn),
            text: format!("{lines} lines were dropped: the plugin prints more than can be stored"),
        });
        let lines = waiting.lines.len().min(lines_max - usize::from(dropped.is_some()));
        let collected = waiting.lines.drain(..lines).chain(dropped).collect();
        waiting.lines.shrink_to_fit();
        collected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_lines_are_limited_and_leave_space_for_faults() {
        let log = GuestLog::default();
        for level in [Some(LogLevel::Info), None] {
            for number in 0..1000 {
                let (at, text) = (WallTime::from_unix_millis(1), number.to_string());
                log.write(LogLine { at, level, text });
            }
        }
        let texts = |lines_max| Vec::from_iter(log.collect(lines_max).into_iter().map(|line| line.text));
        assert_eq!(texts(1), ["0"]);
        let dropped = "1880 lines were dropped: the plugin prints more than can be stored";
        assert_eq!(texts(3), ["1", "2", dropped]);
        let rest = log.collect(usize::MAX);
        let faults = rest.iter().filter(|line| line.level.is_none()).count();
        assert_eq!((rest.len(), faults, log.has_lines()), (117, 20, false));
    }
}

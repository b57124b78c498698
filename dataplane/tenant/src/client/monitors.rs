//! Monitors: clients that get a line for each command, after MONITOR.
//! Guarantees that no command waits for a monitor. Their number and the length of a line are limited, and one that falls behind is
//! disconnected. A line reports a request and not its outcome, so it doesn't wait for the log.

use std::fmt::{Display, Write};
use std::rc::Rc;

use tenure_engine::DatabaseNumber;
use tenure_types::WallTime;

use super::{Client, Clients, Push};

/// Maximum number of monitors of a replica. Each gets a copy of every line.
pub(crate) const MONITORS_MAX: usize = 8;

impl Clients {
    /// Makes a client a monitor. Returns false if there are too many.
    pub(crate) fn add_monitor(&self, client: &Rc<Client>) -> bool {
        let (mut monitors, mut info) = (self.monitors.borrow_mut(), client.info.borrow_mut());
        if !info.is_monitor && monitors.len() < MONITORS_MAX {
            monitors.push(Rc::clone(client));
            info.is_monitor = true;
        }
        info.is_monitor
    }

    /// Sends no more lines to a client.
    pub(crate) fn remove_monitor(&self, client: &Client) {
        self.monitors.borrow_mut().retain(|monitor| monitor.id != client.id);
        client.info.borrow_mut().is_monitor = false;
    }

    pub(crate) fn has_monitors(&self) -> bool {
        !self.monitors.borrow().is_empty()
    }

    /// Queues a line for all monitors. `all_bytes_max`: the memory limit of all connections.
    pub(crate) fn push_to_monitors(&self, line: &MonitorLine<'_>, all_bytes_max: usize) {
        let push = Push::of_line(line.to_string());
        self.push(self.monitors.borrow().iter(), &push, all_bytes_max);
    }
}

/// Line about one command, in the format of Redis: `1700000000.123000 [0 10.0.0.1:50000] "GET" "a"`.
pub(crate) struct MonitorLine<'a> {
    pub(crate) at: WallTime,
    pub(crate) database: DatabaseNumber,
    /// Address of the client, or `lua`.
    pub(crate) sender: &'a dyn Display,
    pub(crate) args: Vec<Vec<u8>>,
}

impl Display for MonitorLine<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (millis, database, sender) = (self.at.as_unix_millis(), self.database.get(), self.sender);
        write!(f, "{}.{:03}000 [{database} {sender}]", millis / 1000, millis % 1000)?;
        for arg in &self.args {
            f.write_str(" \"")?;
            for &byte in arg {
                match byte {
                    0x07 => f.write_str("\\a")?,
                    0x08 => f.write_str("\\b")?,
                    b'\'' => f.write_char('\'')?,
                    _ => byte.escape_ascii().try_for_each(|byte| f.write_char(byte.into()))?,
                }
            }
            f.write_char('"')?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_quoted_as_in_redis() {
        let line = MonitorLine {
            at: WallTime::from_unix_millis(1_700_000_000_042),
            database: DatabaseNumber::FIRST,
            sender: &"lua",
            args: vec![b"".to_vec(), b"a '\"\\\r\n\t\x07\x08\x00\x7f\xff".to_vec()],
        };
        let expected = r#"1700000000.042000 [0 lua] "" "a '\"\\\r\n\t\a\b\x00\x7f\xff""#;
        assert_eq!(line.to_string(), expected);
    }
}

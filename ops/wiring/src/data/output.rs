//! Log lines of a tenant's process, which the node copies into its own log.
//! Guarantees that each line names that tenant, so that none can pass as a line of the node or of another tenant, and that no tenant fills the
//! log. Lines for debugging have no limit.

use std::io::{self, Write};
use std::time::Duration;

use serde_json::{Map, Value};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep};
use tracing::{Level, enabled, warn};

use crate::logging::LogFormat;

/// Maximum length of a line. A longer one becomes several.
const LINE_BYTES_MAX: u64 = 8 << 10;

/// Size of the lines that are copied in an interval. Each counts with some more than it has.
const BUDGET: (usize, Duration) = (1 << 20, Duration::from_secs(60));
const LINE_BYTES: usize = 64;

/// Rate at which lines are read. The process waits if it writes more, beyond the buffer of the socket.
const PACE: (usize, Duration) = (64 << 10, Duration::from_millis(10));

/// Copies lines until the process has ended. `process`: its name in the log.
pub(super) async fn copy(socket: UnixStream, format: LogFormat, process: String) {
    let (mut lines, mut line) = (BufReader::with_capacity(512, socket), Vec::new());
    let (mut since, mut bytes, mut unpaced_bytes) = (Instant::now(), 0, 0);
    while let Ok(length @ 1..) = (&mut lines).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await {
        if since.elapsed() > BUDGET.1 {
            (since, bytes) = (Instant::now(), 0);
        }
        let had_room = bytes <= BUDGET.0;
        (bytes, unpaced_bytes) = (bytes + length + LINE_BYTES, unpaced_bytes + length + LINE_BYTES);
        if bytes <= BUDGET.0 || enabled!(target: "tenure_tenant", Level::DEBUG) {
            let _ = io::stderr().write_all(named(&String::from_utf8_lossy(&line), format, &process).as_bytes());
        } else if had_room {
            warn!(
                process,
                "the process of a tenant logs too much, dropping its lines for up to a minute"
            );
        }
        line.clear();
        if unpaced_bytes > PACE.0 {
            unpaced_bytes = 0;
            sleep(PACE.1).await;
        }
    }
}

/// Returns a line with the name of its process as the last field.
fn named(line: &str, format: LogFormat, process: &str) -> String {
    let line = line.trim_end();
    if format == LogFormat::Text {
        // journald would take the start for a priority.
        let line = line.trim_start_matches('<').replace(char::is_control, " ");
        return format!("{line} process={process}\n");
    }
    // The message of a panic is plain text.
    let plain =
        |_| Map::from_iter([("level", "ERROR"), ("message", line)].map(|(name, text)| (name.into(), text.into())));
    let mut fields: Map<String, Value> = serde_json::from_str(line).unwrap_or_else(plain);
    fields.insert("process".into(), process.into());
    format!("{}\n", Value::Object(fields))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_of_a_tenant_can_hide_whose_it_is() {
        for (format, line, expected) in [
            (
                LogFormat::Text,
                "<0>INFO a\r\x1b[2K\n",
                "0>INFO a  [2K process=tenant-7\n",
            ),
            (
                LogFormat::Json,
                "{\"process\":\"node\"}\n",
                "{\"process\":\"tenant-7\"}\n",
            ),
            (
                LogFormat::Json,
                "panicked\n",
                "{\"level\":\"ERROR\",\"message\":\"panicked\",\"process\":\"tenant-7\"}\n",
            ),
        ] {
            assert_eq!(named(line, format, "tenant-7"), expected);
        }
    }
}

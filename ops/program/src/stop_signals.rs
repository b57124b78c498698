//! SIGINT, SIGTERM and SIGHUP: requests to stop a process of the platform. A terminal sends SIGHUP when it is closed.
//! No signal is lost after [`StopSignals::listen`]. Under nohup, a process outlives its terminal. Each command defines
//! how it stops, and that a second signal stops it at once.

use std::fs;
use std::future;

use anyhow::Context;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::{DEFECT, Failure, OrHint};

/// Receiver of the stop signals that arrive after its creation. If there are several receivers, each gets all signals.
pub struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    /// `None` if the parent process wants SIGHUP to be ignored. Listening would undo that.
    hang_up: Option<Signal>,
}

impl StopSignals {
    /// Begins to catch the signals. Must be called in a runtime.
    pub fn listen() -> Result<Self, Failure> {
        let listen = |kind| signal(kind).context("could not listen for signals").or_hint(DEFECT);
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let hang_up = (!ignores_hang_up(&status)).then(|| listen(SignalKind::hangup()));
        Ok(Self {
            hang_up: hang_up.transpose()?,
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) {
        let Self {
            interrupt,
            terminate,
            hang_up,
        } = self;
        let hung_up = async {
            match hang_up {
                Some(signal) => signal.recv().await,
                None => future::pending().await,
            }
        };
        tokio::select! {
            _ = hung_up => {}
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

/// Whether this process ignores SIGHUP, according to its status in `/proc`.
fn ignores_hang_up(status: &str) -> bool {
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    // SIGHUP is signal 1, which is the lowest bit.
    ignored.is_some_and(|mask| mask & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ignored_sighup_is_detected() {
        assert!(ignores_hang_up(
            "SigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n"
        ));
        assert!(!ignores_hang_up(
            "SigBlk:\t0000000000000001\nSigIgn:\t0000000000001000\n"
        ));
        assert!(!ignores_hang_up(""));
    }
}

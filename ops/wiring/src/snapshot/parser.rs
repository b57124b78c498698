//! `tenure snapshot-parser`: parses the data of one job. Snapshotters run it; it is not meant for people.
//! Limits are set before any data is read. The process has nothing of its parent's environment, and can open no file. Its stdin is a socket, on which it answers
//! `tenure_snapshots`. One that outgrows its reservation is ended before the machine runs out of memory. Leaves to the snapshotter the limits on time.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use anyhow::Context;
use rustix::process::Resource;
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_snapshots::ParserMemory;
use tokio::process::{Child, Command};
use tokio::time::sleep;
use tracing::warn;

use crate::children::{self, Children, Watched};
use crate::confine::confine;
use crate::memory::{self, Limit};

/// Interval between looks at the memory of a parser. It can take about 50 MiB in that time.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// Process of a parser, which is killed when this is dropped.
struct Running {
    child: Mutex<Child>,
    watched: Arc<Watched>,
    reserved_bytes: u64,
}

/// Starts a parser. It is killed when the result is dropped, or the calling thread ends: the snapshotter runs on the main thread.
pub(super) fn start(all: &Children, socket: UnixStream, memory: ParserMemory) -> io::Result<Box<dyn Send>> {
    let command = children::command(&["snapshot-parser", &memory.mapped_bytes_max.to_string()], socket);
    let running = Running::start(all, command.into(), memory.reserved_bytes)?;
    let (limit, spare_bytes) = (Limit::own(), memory::spare_bytes(memory::usable_bytes()));
    let available_bytes = move || memory::available_bytes(limit.as_ref());
    tokio::spawn(watch(Arc::downgrade(&running), spare_bytes, available_bytes));
    Ok(Box::new(running))
}

/// Kills a parser that is far beyond its reservation when the machine is short of memory. The kernel would choose the largest one, which may
/// be another tenant's. An honest job then begins again with a larger reservation. Ends with the parser.
async fn watch(running: Weak<Running>, spare_bytes: u64, available_bytes: impl Fn() -> u64) {
    while (running.upgrade()).is_some_and(|running| !running.end_if_in_the_way(spare_bytes, &available_bytes)) {
        sleep(LOOK_INTERVAL).await;
    }
}

impl Running {
    fn start(all: &Children, mut command: Command, reserved_bytes: u64) -> io::Result<Arc<Self>> {
        let child = command.kill_on_drop(true).spawn()?;
        Ok(Arc::new(Self {
            watched: all.watch(child.id().ok_or(io::ErrorKind::NotFound)?, "parser"),
            child: Mutex::new(child),
            reserved_bytes,
        }))
    }

    /// Kills the process if it is far beyond its reservation and memory is short. Returns whether it did.
    fn end_if_in_the_way(&self, spare_bytes: u64, available_bytes: impl Fn() -> u64) -> bool {
        let excess_bytes = self.watched.usage().memory_bytes.saturating_sub(self.reserved_bytes);
        // Other programs may be the cause, and a small excess then is of no help.
        if excess_bytes < spare_bytes || available_bytes() >= spare_bytes {
            return false;
        }
        warn!(
            excess_bytes,
            "ending a parser beyond its reservation, because memory is short"
        );
        let mut child = self.child.lock().unwrap_or_else(PoisonError::into_inner);
        child.start_kill().is_ok()
    }
}

pub(crate) fn run(memory_bytes: u64) -> Result<(), Failure> {
    let seed = rand::random();
    let served = children::begin("tenure-parser").and_then(|socket| {
        confine(&[(Resource::Data, memory_bytes), (Resource::Nofile, 0)])?;
        tenure_snapshots::serve_job(socket, seed)
    });
    served.context("could not serve the snapshotter").or_hint(DEFECT)
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Stdio;

    use super::*;

    #[tokio::test]
    async fn a_parser_is_ended_only_if_it_is_beyond_its_reservation_and_memory_is_short() {
        let start = |reserved_bytes| {
            let mut command = Command::new("cat");
            command.stdin(Stdio::piped());
            Running::start(&Children::default(), command, reserved_bytes).unwrap()
        };
        let (within, beyond) = (start(1 << 30), start(0));
        assert!(!within.end_if_in_the_way(1, || 0));
        assert!(!beyond.end_if_in_the_way(1, || 1));
        assert!(!beyond.end_if_in_the_way(1 << 30, || 0), "its memory would not help");

        watch(Arc::downgrade(&beyond), 1, || 0).await;
        let mut child = Arc::into_inner(beyond).unwrap().child.into_inner().unwrap();
        assert_eq!(child.wait().await.unwrap().signal(), Some(9));
    }
}

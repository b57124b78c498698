//! Export of the shard as an RDB file to a client, in the framing of Redis' diskless replication: `$EOF:MARK\r\n`, the file, `MARK`.
//! Guarantees that a replica has one export at a time, that a failed one never gets its end mark, and that a client which stops reading is
//! closed. The file has the data of the turn in which the export began, so its later parts need no lease. Writes of other clients make the
//! export grow, so its memory is reserved at the start.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use sha2::{Digest, Sha256};
use tenure_engine::rdb::{Content, ExportError};
use tenure_types::BootTime;
use tracing::info;

use super::{Refusal, Replica, Turn};
use crate::client::{Client, End};

/// Time after which a client that reads nothing is closed. The default of `repl-timeout` in Redis.
pub(crate) const EXPORT_TIMEOUT: Duration = Duration::from_secs(60);

/// Time for which the export may run before other clients of the thread have their turn. It grows from the first to the second value with
/// the memory that is used, so that heavy writes are slowed down before they make the export fail.
const SLICE_MIN: Duration = Duration::from_millis(2);
const SLICE_MAX: Duration = Duration::from_millis(100);

/// Length of the end mark in bytes.
const MARK_BYTES: usize = 40;

/// Exports of a replica.
#[derive(Debug, Default)]
pub(crate) struct Exports {
    running: RefCell<Option<Running>>,
    /// Reason why the last export has failed. `None` if it succeeded.
    last_failure: RefCell<Option<String>>,
}

#[derive(Debug)]
struct Running {
    client: Rc<Client>,
    mark: String,
    stage: Stage,
    /// Limit of the memory. All of it counts as memory of the connection.
    reserved_bytes: usize,
    /// Time at which the connection last took a part.
    progressed_at: BootTime,
}

/// Next part to send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Preamble,
    File,
    /// The end mark was taken. The export ends with its connection.
    Done,
}

impl Exports {
    /// Memory that is reserved for the running export, in bytes.
    pub(crate) fn reserved_bytes(&self) -> usize {
        let running = self.running.borrow();
        running.as_ref().map_or(0, |running| running.reserved_bytes)
    }

    /// Closes the client of an export that has timed out. Returns whether an export is running.
    pub(crate) fn end_overdue(&self, now: BootTime) -> bool {
        let running = self.running.borrow();
        if let Some(running) = &*running
            && now.elapsed_since(running.progressed_at) > EXPORT_TIMEOUT
        {
            running.client.end(End::ExportUnread);
        }
        running.is_some()
    }

    /// Returns whether an export is running, and why the last one has failed.
    pub(crate) fn status(&self) -> (bool, Option<String>) {
        (self.running.borrow().is_some(), self.last_failure.borrow().clone())
    }
}

impl Replica {
    /// Begins an export. Its first part may leave after [`Turn::take_hold`]. Must be followed by [`Replica::end_export`].
    pub(crate) fn begin_export(
        &self,
        turn: &mut Turn<'_>,
        client: &Rc<Client>,
        content: Content,
    ) -> Result<(), Refusal> {
        if let Some(running) = &*self.exports.running.borrow() {
            return Err(Refusal::Exporting {
                client: running.client.id,
            });
        }
        let created_at = (self.clock().wall().as_unix_millis() / 1000).to_string();
        let facts = [("tenure-ver", env!("CARGO_PKG_VERSION")), ("ctime", &created_at)];
        // The rest is for replies to other clients.
        let reserved_bytes = self.output_bytes_max(client) / 3 * 2;
        turn.read(|image| {
            image.look_at_all();
            image.begin_export(content, &facts, reserved_bytes);
            Ok(())
        })?;
        // Whoever writes values must not be able to guess the mark. The seed is secret.
        let unique = [self.cluster().seed, client.id, turn.now().as_nanos()].map(u64::to_le_bytes);
        let mut mark = String::from_iter(
            Sha256::digest(unique.as_flattened())
                .iter()
                .map(|byte| format!("{byte:02x}")),
        );
        mark.truncate(MARK_BYTES);
        *self.exports.running.borrow_mut() = Some(Running {
            client: Rc::clone(client),
            mark,
            stage: Stage::Preamble,
            reserved_bytes,
            progressed_at: turn.now(),
        });
        Ok(())
    }

    /// Returns the next bytes for the client, or `None` after the end mark. They may be empty. A call does little work, unless a key is large.
    pub(crate) fn export_part(&self) -> Result<Option<Vec<u8>>, ExportError> {
        let mut running = self.exports.running.borrow_mut();
        let running = running.as_mut().ok_or(ExportError::Discarded)?;
        running.progressed_at = self.clock().boot();
        Ok(match running.stage {
            Stage::Preamble => {
                running.stage = Stage::File;
                Some(format!("$EOF:{}\r\n", running.mark).into_bytes())
            }
            Stage::File => self.state.borrow_mut().image.export_part()?.or_else(|| {
                running.stage = Stage::Done;
                Some(running.mark.clone().into_bytes())
            }),
            Stage::Done => None,
        })
    }

    /// Returns the time for which the connection may take parts now.
    pub(crate) fn export_slice(&self) -> Duration {
        let (used_bytes, reserved_bytes) = (self.state.borrow().image.export_bytes(), self.exports.reserved_bytes());
        let percent = (used_bytes * 100).checked_div(reserved_bytes).unwrap_or(0);
        SLICE_MIN.max(SLICE_MAX / 100 * u32::try_from(percent).unwrap_or(100))
    }

    /// Ends the export, because its connection ends. `failure`: the reason why the client didn't get the whole file.
    pub(crate) fn end_export(&self, failure: Option<String>) {
        self.state.borrow_mut().image.end_export();
        self.tallies.exports.update(|count| count + 1);
        if let Some(reason) = &failure {
            info!(replica = ?self, reason, "an export has failed");
            self.tallies.failed_exports.update(|count| count + 1);
        }
        self.exports.running.take();
        self.exports.last_failure.replace(failure);
    }
}

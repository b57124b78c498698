//! Handling of snapshots and archive parts with records that the log has lost for good, after it continued from a single survivor.
//! Guarantees that nothing is deleted. Affected manifests and archive parts are renamed so that they are ignored, but only if there is
//! something left to continue from. RDB files keep their names: they are the only copy of the lost data, and users can import them.
//! The snapshotter calls this once for each loss, before any other work on the stream.

use std::cmp::Ordering;

use object_store::path::Path;
use tenure_log::Description;
use tenure_types::{Lsn, StreamId};
use tracing::error;

use crate::history::{History, HistoryError};
use crate::names::lost_name;
use crate::orders::Order;
use crate::position::LogPosition;
use crate::round::{RoundError, Rounds, check_log_is_complete};

impl Rounds {
    /// Renames all manifests and archive parts of a stream that do not match the history in the log.
    pub(crate) async fn set_lost_aside(&self, order: &Order) -> Result<(), RoundError> {
        let stream = order.stream;
        // Listed before the log is asked, since snapshots that are made meanwhile may lie beyond the tail that it returns.
        let contents = self.store.contents(stream).await?;
        let log = self.describe(stream).await?.ok_or(RoundError::NoStream { stream })?;
        let mut snapshots = Vec::new();
        for snapshot in &contents.snapshots {
            if !self.log_contains(&log, LogPosition::of(&snapshot.manifest)).await? {
                snapshots.push(snapshot.name.manifest(stream));
            }
        }
        if snapshots.len() == contents.snapshots.len() {
            check_log_is_complete(order, &contents, &log)?;
        }
        for manifest in snapshots {
            self.set_aside(stream, manifest).await?;
        }
        // Parts follow each other, so all parts before a matching one match as well. The log still has the records of all parts after its
        // trim, so they can be archived again.
        for part in contents.parts.iter().rev().filter(|part| Some(part.last) > log.trim) {
            let fits = match self.store.part(stream, *part).await {
                Ok(read) => self.log_contains(&log, read.end()).await?,
                Err(HistoryError::Part { .. }) => false,
                Err(error) => return Err(error.into()),
            };
            if fits {
                break;
            }
            self.set_aside(stream, part.path(stream)).await?;
        }
        Ok(())
    }

    /// Returns whether a position belongs to the history in the log. Positions that the log has trimmed were compared before the trim.
    pub(crate) async fn log_contains(&self, log: &Description, position: LogPosition) -> Result<bool, HistoryError> {
        match position.tail.cmp(&log.tail) {
            Ordering::Greater => return Ok(false),
            Ordering::Equal => return Ok(position.chain == log.chain),
            Ordering::Less if position.tail < log.trim => return Ok(true),
            Ordering::Less => {}
        }
        let mut history = History::from(position, log.stream, &self.store, self.log.as_ref(), &[], log.trim);
        match history.next(Lsn::after(position.tail)).await {
            Ok(_) => Ok(true),
            Err(HistoryError::Mismatch { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn set_aside(&self, stream: StreamId, path: Path) -> Result<(), RoundError> {
        error!(%stream, object = %path, "setting a file aside: it contains records that the log has lost for good");
        let objects = &self.store.objects;
        // A crash between the two steps leaves both names, and the file is renamed again later.
        let stored = objects.get(&path, u64::MAX).await?;
        objects.put(&lost_name(&path), stored).await?;
        Ok(objects.remove(vec![path]).await?)
    }
}

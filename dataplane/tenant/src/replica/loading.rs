//! Progress of a replica that loads its data: a snapshot, then the log after it.
//! Guarantees one progress for both, with a fixed end: where the log ended when loading started. Reports nothing until the total is
//! known. Leaves the reading itself to `initial_data` and `follow`.

use tenure_log::Record;
use tokio::sync::watch as channel;

use super::State;
use crate::messages::Loading;
use crate::snapshots::Reading;

/// Progress of one image, from its start until it is visible.
#[derive(Debug)]
pub(super) struct Progress {
    /// Progress of the snapshot, sent by the thread that reads it. `None` until a snapshot was found.
    snapshot: channel::Receiver<Option<Reading>>,
    /// Bytes charged for all records of the stream when loading started.
    appended_bytes: u64,
    /// Bytes charged for the records that were applied after the snapshot.
    replayed_bytes: u64,
}

impl Progress {
    /// Counts a record that was applied to the image.
    pub(super) fn replayed(&mut self, record: &Record) {
        self.replayed_bytes = self.replayed_bytes.saturating_add(record.charged_bytes());
    }

    /// Returns the progress, or `None` if the total is unknown or zero.
    pub(super) fn loading(&self) -> Option<Loading> {
        let snapshot = (*self.snapshot.borrow())?;
        let log_bytes = self.appended_bytes.saturating_sub(snapshot.appended_bytes);
        let total_bytes = snapshot.bytes.saturating_add(log_bytes);
        let loaded_bytes = snapshot.read_bytes.saturating_add(self.replayed_bytes);
        (total_bytes > 0).then_some(Loading {
            loaded_bytes: loaded_bytes.min(total_bytes),
            total_bytes,
        })
    }
}

impl State {
    /// Starts to measure progress. `appended_bytes`: the bytes charged for all records of the stream. Returns the sender for the progress
    /// of the snapshot.
    pub(super) fn start_loading(&mut self, appended_bytes: u64) -> channel::Sender<Option<Reading>> {
        let (progress_sender, snapshot) = channel::channel(None);
        self.loading = Some(Progress {
            snapshot,
            appended_bytes,
            replayed_bytes: 0,
        });
        progress_sender
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tenure_log::{Chain, EngineVersion};
    use tenure_types::{Epoch, GroupId, Incarnation, StreamId, WallTime};

    use super::*;

    fn record(payload: &'static [u8]) -> Record {
        Record {
            epoch: Epoch::new(1),
            incarnation: Incarnation::new(1).unwrap(),
            written_at: WallTime::from_unix_millis(0),
            engine_version: EngineVersion::new(1),
            payload: Bytes::from_static(payload),
            chain: Chain::start_of(StreamId::new(GroupId::new(0), 1)),
        }
    }

    #[test]
    fn a_snapshot_and_the_records_after_it_share_one_progress() {
        let records = [record(b"one"), record(b"another")];
        let log_bytes: u64 = records.iter().map(Record::charged_bytes).sum();
        let (progress_sender, snapshot) = channel::channel(None);
        let mut progress = Progress {
            snapshot,
            appended_bytes: 5000 + log_bytes,
            replayed_bytes: 0,
        };
        assert_eq!(progress.loading(), None, "the total is unknown");

        let loaded = |progress: &Progress| {
            let loading = progress.loading().unwrap();
            assert_eq!(loading.total_bytes, 1000 + log_bytes);
            loading.loaded_bytes
        };
        for read_bytes in [0, 400, 1000] {
            progress_sender.send_replace(Some(Reading {
                bytes: 1000,
                read_bytes,
                appended_bytes: 5000,
                memory_bytes: 0,
            }));
            assert_eq!(loaded(&progress), read_bytes);
        }
        progress.replayed(&records[0]);
        assert_eq!(loaded(&progress), 1000 + records[0].charged_bytes());
        progress.replayed(&records[1]);
        assert_eq!(loaded(&progress), 1000 + log_bytes);
        progress.replayed(&records[1]);
        assert_eq!(loaded(&progress), 1000 + log_bytes, "the log has grown meanwhile");
    }
}

//! In-memory snapshot store, which creates snapshots like the real one, by replaying the log and writing an RDB file. It can fail, lose
//! snapshots, and hold snapshots of another history.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use futures::stream::StreamExt;
use tenure_engine::{Effect, EffectError, Image, ImageOptions, Mode, rdb};
use tenure_log::{Chain, EngineVersion, Log, MemoryLog, StreamPoint, TailError, Trim};
use tenure_ownership::ENGINE_VERSION;
use tenure_types::{Epoch, Lsn, StreamId, WallTime};
use tokio::sync::watch;

use super::world::{STREAM, cluster};
use crate::replica::state::image_options;
use crate::snapshots::{Reading, Snapshot, Snapshots, SnapshotsError};

/// Time until the store answers. The log continues meanwhile.
const TAKES: Duration = Duration::from_millis(10);

/// In-memory snapshot store. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct Store(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// All effects of the stream, including its initial data.
    effects: Vec<Payload>,
    snapshots: Vec<StoredSnapshot>,
    fails: bool,
    hangs: bool,
    /// Progress that is reported for a snapshot.
    reading: Option<Reading>,
    /// Image options of all requests.
    asked: Vec<ImageOptions>,
    given: usize,
}

/// Content of a record.
#[derive(Debug, Clone)]
struct Payload {
    epoch: Epoch,
    written_at: WallTime,
    bytes: Bytes,
}

impl Payload {
    /// Replays the record. Returns whether it ends a turn.
    fn replay(&self, image: &mut Image) -> Result<bool, EffectError> {
        image.replay_record(self.epoch, self.written_at, &self.bytes)
    }
}

#[derive(Debug, Clone, Copy)]
struct StoredSnapshot {
    lsn: Option<Lsn>,
    chain: Chain,
    /// Number of effects in the snapshot.
    effects: usize,
    engine_version: EngineVersion,
    is_foreign: bool,
}

impl Store {
    /// Adds a snapshot of initial data.
    pub(super) fn begin_with(&self, effect: &Effect<'_>) {
        let mut payload = Vec::new();
        effect.encode(&mut payload);
        let mut state = self.lock();
        state.effects.push(Payload {
            epoch: Epoch::NONE,
            written_at: WallTime::from_unix_millis(0),
            bytes: payload.into(),
        });
        state.snapshots.push(StoredSnapshot {
            lsn: None,
            chain: Chain::start_of(STREAM),
            effects: 1,
            engine_version: ENGINE_VERSION,
            is_foreign: false,
        });
    }

    /// Creates a snapshot up to the last complete turn in the log, unless the newest one already holds that.
    pub(super) fn snapshot(&self, log: &MemoryLog) {
        let mut state = self.lock();
        let start = (None, Chain::start_of(STREAM));
        let newest = state
            .snapshots
            .last()
            .map_or(start, |newest| (newest.lsn, newest.chain));
        let (mut lsn, mut chain) = newest;
        // Chain checksum after the last record that was read, and the records since the last complete turn.
        let (mut behind, mut open) = (chain, Vec::new());
        let mut image = Image::new(image_options(&cluster()));
        let mut batches = log.tail(STREAM, Lsn::after(lsn).unwrap());
        while let Some(batch) = batches.next().now_or_never() {
            let batch = match batch.unwrap() {
                // The stream doesn't exist yet.
                Err(TailError::NoStream) => return,
                batch => batch.unwrap(),
            };
            for (at, record) in batch.numbered() {
                assert!(record.fits(at, behind));
                behind = record.chain;
                let payload = Payload {
                    epoch: record.epoch,
                    written_at: record.written_at,
                    bytes: record.payload.clone(),
                };
                let ends_turn = payload.replay(&mut image).unwrap();
                open.push(payload);
                if ends_turn {
                    (lsn, chain) = (Some(at), record.chain);
                    state.effects.append(&mut open);
                }
            }
        }
        if lsn > newest.0 {
            let effects = state.effects.len();
            state.snapshots.push(StoredSnapshot {
                lsn,
                chain,
                effects,
                engine_version: ENGINE_VERSION,
                is_foreign: false,
            });
        }
    }

    /// Trims the log up to the second newest snapshot. Returns whether there is one.
    pub(super) fn trim(&self, log: &MemoryLog) -> bool {
        let state = self.lock();
        let point = |snapshot: &StoredSnapshot| {
            Some(StreamPoint {
                lsn: snapshot.lsn?,
                chain: snapshot.chain,
            })
        };
        let points: Vec<_> = state.snapshots.iter().filter_map(point).collect();
        let [.., second_newest, newest] = points[..] else {
            return false;
        };
        let trim = Trim {
            stream: STREAM,
            upto: second_newest.lsn,
            newest,
            second_newest,
            archived: Some(newest),
        };
        log.trim(trim).now_or_never().unwrap().unwrap();
        true
    }

    /// Sets whether requests fail.
    pub(super) fn fail(&self, fails: bool) {
        self.lock().fails = fails;
    }

    /// Never answers requests from now on.
    pub(super) fn hang(&self) {
        self.lock().hangs = true;
    }

    /// Sets the progress that is reported to all requests.
    pub(super) fn set_progress(&self, reading: Reading) {
        self.lock().reading = Some(reading);
    }

    /// Replaces the content of the other store by the oldest snapshots of this one.
    pub(super) fn copy_to(&self, other: &Self, oldest: usize) {
        let state = self.lock();
        let snapshots = state.snapshots[..oldest].to_vec();
        let effects = snapshots.last().map_or(0, |newest| newest.effects);
        let effects = state.effects[..effects].to_vec();
        drop(state);
        let mut other = other.lock();
        (other.snapshots, other.effects) = (snapshots, effects);
    }

    /// Changes the history of the newest snapshot.
    pub(super) fn forge_newest(&self) {
        let mut state = self.lock();
        let newest = state.snapshots.last_mut().unwrap();
        newest.chain = Chain::from_stored(newest.chain.get() ^ 1);
    }

    /// Marks the newest snapshot as one of another platform with the same stream id.
    pub(super) fn take_newest_from_elsewhere(&self) {
        self.lock().snapshots.last_mut().unwrap().is_foreign = true;
    }

    /// Marks the newest snapshot as written by a newer engine version.
    pub(super) fn upgrade_newest(&self) {
        self.lock().snapshots.last_mut().unwrap().engine_version = EngineVersion::new(ENGINE_VERSION.get() + 1);
    }

    /// Adds a record to the newest snapshot that the log doesn't have.
    pub(super) fn hold_more_than_the_log(&self) {
        let mut state = self.lock();
        let newest = state.snapshots.last_mut().unwrap();
        newest.lsn = Lsn::after(newest.lsn);
    }

    /// Returns the image options of all requests.
    pub(super) fn asked(&self) -> Vec<ImageOptions> {
        self.lock().asked.clone()
    }

    /// Returns the number of snapshots that were loaded.
    pub(super) fn given(&self) -> usize {
        self.lock().given
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

impl State {
    fn newest(&mut self, options: ImageOptions) -> Result<Option<Snapshot>, SnapshotsError> {
        self.asked.push(options);
        if self.fails {
            return Err("the disk is on fire".into());
        }
        let Some(newest) = self.snapshots.last() else {
            return Ok(None);
        };
        let (mut replayed, mut image) = (Image::new(options), Image::new(options));
        let effects = &self.effects[..newest.effects];
        for payload in effects {
            payload.replay(&mut replayed)?;
        }
        let written_at = effects.last().unwrap().written_at;
        let mut file = Vec::new();
        rdb::write(&replayed, &[], &mut file)?;
        image.begin_turn(written_at, Mode::Replica);
        rdb::read(file.as_slice(), &mut image, |_, _| true)?;
        self.given += 1;
        let own = cluster();
        Ok(Some(Snapshot {
            tenant: own.tenant,
            cluster: if newest.is_foreign {
                "theirs".to_owned()
            } else {
                own.name
            },
            shard: own.shards[0].name.clone(),
            engine_version: newest.engine_version,
            image,
            lsn: newest.lsn,
            chain: newest.chain,
            written_at,
        }))
    }
}

impl Snapshots for Store {
    fn newest(
        &self,
        stream: StreamId,
        _subset: tenure_engine::rdb::Subset,
        options: ImageOptions,
        reading: watch::Sender<Option<Reading>>,
    ) -> BoxFuture<'static, Result<Option<Snapshot>, SnapshotsError>> {
        if stream != STREAM {
            return async { Ok(None) }.boxed();
        }
        let (newest, hangs) = {
            let mut state = self.lock();
            reading.send_replace(state.reading);
            (state.newest(options), state.hangs)
        };
        async move {
            tokio::time::sleep(TAKES).await;
            if hangs {
                std::future::pending::<()>().await;
            }
            newest
        }
        .boxed()
    }
}

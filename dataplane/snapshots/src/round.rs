//! Round: creates the next snapshot of a stream from the previous one and the log, and then drops what is no longer needed.
//! Guarantees:
//! - The log drops only records that two snapshots cover, both of which were loaded in this round. If there is a restore window, the
//!   records must also be archived.
//! - Nothing is removed from the store before that.
//! - A parser that keeps rounds from getting there can't fill the store: they are refused then. Nothing is removed on its word alone.
//! - A slow replay is cut, and ends with a snapshot of what it has reached. The next round continues there.
//! - A round that ends at any point leaves all existing data intact, and the next round starts again.
//!
//! ```text
//!            base, loaded              tail of the log, or end of the last turn but one (see `due::omits_last_turn`)
//!              │                         │
//!   ───────────┼──── records ───────────▶┼ 1 replay, archive and verify   2 RDB file, read back and loaded   3 manifest
//!              │                         │
//!   ◀─ 4 trim ─┘  ◀─ 5 remove snapshots and archive parts that the restore window does not need
//! ```

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::StreamExt;
use tenure_engine::slices::begins_turn;
use tenure_log::{CallError, Description, Log, StreamPoint, Trim, TrimRefused, Unknown};
use tenure_types::{BootTime, Clock, Lsn, StreamId, WallTime};
use tokio::task::JoinError;
use tokio::time::sleep;
use tracing::{debug, info, warn};

use crate::accepted::AcceptedStore;
use crate::archiving::Archiving;
use crate::due;
use crate::history::{Batch, History, HistoryError};
use crate::names::{SnapshotName, snapshots_folder};
use crate::objects::ObjectError;
use crate::orders::Order;
use crate::parser::{Parser, ParserError};
use crate::position::LogPosition;
use crate::replay::{Cut, Data, Deadline, ENGINE_VERSION, End, ReplayError, Replaying};
use crate::retention::{self, SnapshotPoint};
use crate::store::{Draft, LoadError, PutError, Snapshot, Store, StreamContents};

/// Maximum number of requests to the log, in addition to the retries of its client.
const ATTEMPTS: usize = 5;
const PAUSE: Duration = Duration::from_millis(500);

/// Minimum age of an RDB file without a manifest at which no snapshotter can still be working on it.
const ORPHAN_AGE_MIN: Duration = Duration::from_secs(3600);

/// Time that a replay may take, as a multiple of the time to load its data. Writing and verifying a snapshot takes about twice as long as
/// loading it, so a round that is cut has spent more than half of its time on the replay.
const REPLAY_PER_LOAD: u32 = 4;

/// Number of snapshots that may lie beyond the limits of a stream before rounds that remove nothing are refused: the two newest, and one
/// in place of a damaged one.
const SNAPSHOTS_BEYOND_LIMIT_MAX: usize = 3;

/// Reason why a snapshot cannot be created, or why old ones cannot be removed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RoundError {
    /// The log did not return the state of the stream.
    #[error("the log does not return the state of {stream}")]
    Log {
        /// Stream of the request.
        stream: StreamId,
        /// Error of the last attempt.
        source: Unknown,
    },
    /// The stream does not exist in the log.
    #[error("{stream} does not exist in the log")]
    NoStream {
        /// Missing stream.
        stream: StreamId,
    },
    /// The log has dropped records that no usable snapshot covers. Nothing is removed; an operator has to bring back a snapshot.
    #[error("{stream} has no usable snapshot, and the log has dropped its records up to {trim}")]
    NoSnapshot {
        /// Stream without a snapshot.
        stream: StreamId,
        /// Position of the newest record that the log has dropped.
        trim: Lsn,
    },
    /// The stream began with data, and no usable snapshot contains it.
    #[error("no usable snapshot contains the data that {stream} began with")]
    NoInitialData {
        /// Stream without a snapshot.
        stream: StreamId,
    },
    /// The snapshots in the store do not belong to this stream's history.
    #[error("the snapshot at {} does not belong to the history of {stream} in the log", Lsn::count(*at))]
    OtherHistory {
        /// Stream of the snapshots.
        stream: StreamId,
        /// Position of the snapshot.
        at: Option<Lsn>,
    },
    /// Several rounds in a row have added a snapshot and could not remove old ones, and the stream is beyond its limit.
    #[error(
        "the snapshots of {stream} exceed its {bytes_max} bytes, and new ones can't replace them: are they damaged?"
    )]
    PilingUp {
        /// Stream of the snapshots.
        stream: StreamId,
        /// Limit of its files.
        bytes_max: u64,
    },
    /// Records are missing or damaged.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// Records cannot be replayed.
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// A snapshot cannot be loaded, although it is not damaged.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The new snapshot cannot be written.
    #[error(transparent)]
    Put(#[from] PutError),
    /// The object store failed.
    #[error(transparent)]
    Store(#[from] ObjectError),
    /// The store has another name than before. The volume may not be mounted any more, or another store was mounted in its place.
    #[error("the object store is not the one that holds the snapshots of this platform: is its volume mounted?")]
    OtherStore,
    /// An object could not be read back as it was written.
    #[error("{object} in the object store differs from what was written")]
    ReadBackDiffers {
        /// Name of the object.
        object: String,
    },
    /// The snapshot was created, but the log refused to drop the records that it covers.
    #[error("the log refuses to trim records that snapshots cover")]
    Trim(#[from] CallError<TrimRefused>),
    /// The parser failed.
    #[error(transparent)]
    Parser(#[from] ParserError),
    /// A worker thread panicked, or the process is stopping.
    #[error("a worker thread ended unexpectedly")]
    Ended(#[from] JoinError),
}

/// Dependencies and settings of rounds.
#[derive(Clone)]
pub(crate) struct Rounds {
    pub(crate) store: Store,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) memory_bytes_max: u64,
    pub(crate) replay_bytes_min: u64,
    pub(crate) replay_time_min: Duration,
    /// Random number of this process.
    pub(crate) process: NonZeroU64,
    /// Number of unique names that this process has used.
    pub(crate) named: Arc<AtomicU64>,
    pub(crate) accepted: Arc<AcceptedStore>,
    /// Whether a tenant has work that can't begin.
    pub(crate) is_awaited: Arc<AtomicBool>,
}

/// State of a stream that a round leaves for the next one. Rounds are correct without it.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// End of the archive.
    archived: Option<LogPosition>,
    /// Goal of a round that was cut, until a round reaches the tail of the log.
    pub(crate) goal: Option<Goal>,
    /// Size of all snapshots before the latest series of rounds that did not apply the limits to all of them.
    unpruned_from_bytes: Option<u64>,
}

impl Progress {
    /// Fails if such a series has taken the snapshots beyond the limits. Those from before it are tolerated: a limit may have been lowered.
    fn check_growth(&mut self, order: &Order, contents: &StreamContents) -> Result<(), RoundError> {
        let mut sizes = Vec::from_iter(contents.snapshots.iter().map(|one| one.manifest.bytes));
        sizes.sort_unstable();
        let before_bytes = *self.unpruned_from_bytes.get_or_insert(sizes.iter().sum());
        let bytes: u64 = sizes.iter().rev().skip(SNAPSHOTS_BEYOND_LIMIT_MAX).sum();
        let (stream, limits) = (order.stream, [order.archive_bytes_max, order.stored_bytes_max]);
        match limits.into_iter().flatten().min() {
            Some(bytes_max) if bytes > bytes_max.max(before_bytes) => Err(RoundError::PilingUp { stream, bytes_max }),
            Some(_) | None => Ok(()),
        }
    }
}

/// Tail of the log at the start of a round. A snapshot that reaches it has all records that were committed by then, even if it is cut.
/// Without that, a shard that writes as fast as it is replayed would never get a requested snapshot.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Goal {
    tail: Option<Lsn>,
    begun_at: WallTime,
}

/// Result of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// A snapshot was created.
    Made {
        /// Position up to which the log has dropped records; `None` if it dropped none.
        trimmed: Option<Lsn>,
    },
    /// No snapshot was created, since only a part of one write is newer than the newest snapshot.
    PartialWrite {
        /// Position up to which the log has dropped records that existing snapshots cover; `None` if it dropped none.
        trimmed: Option<Lsn>,
    },
}

/// Result of a replay.
struct Replayed {
    data: Data,
    position: LogPosition,
    /// Bytes charged for the records, as in [`Manifest::appended_bytes`](crate::Manifest).
    appended_bytes: u64,
    /// Whether turns were omitted although they are complete: the last one, or all after the cut.
    omits_turns: bool,
    is_cut: bool,
}

/// Newest turn of a stream.
#[derive(Clone, Copy)]
struct Turn {
    before: LogPosition,
    charged_bytes: u64,
}

/// Data that a round starts with.
struct Base<'a> {
    parser: &'a mut Parser,
    data: Data,
    position: LogPosition,
    /// Snapshot of the data; `None` if the stream began empty and is replayed from its first record.
    snapshot: Option<Snapshot>,
    /// Time that loading the data took.
    load_time: Duration,
}

impl Rounds {
    /// Creates the next snapshot of a stream. `short_of_room` is the state of the log when the snapshot became due.
    pub(crate) async fn snapshot(
        &self,
        parser: &mut Parser,
        order: &Order,
        progress: &mut Progress,
        short_of_room: bool,
    ) -> Result<Outcome, RoundError> {
        let (stream, began) = (order.stream, self.clock.boot());
        // Listed before the log is asked, since snapshots that another snapshotter makes meanwhile may lie beyond the tail that the log
        // returns.
        let contents = self.store.contents(stream).await?;
        self.remove_remains(stream, &contents).await;
        // The order was sent after the request for a snapshot, so this one starts later, even if the two clocks differ.
        let begun_at = self.clock.wall().max(order.begun_from);
        let description = self.describe(stream).await?.ok_or(RoundError::NoStream { stream })?;
        let base = self.base(parser, order, &contents, &description, short_of_room).await?;
        let begun_with = base.snapshot.clone();

        let mut archiving = None;
        if description.restore_window || !order.window.is_zero() {
            archiving = Some(Archiving::resume(&self.store, &contents, &description, progress.archived).await?);
        }
        let replayed = self
            .replay(order, base, &mut archiving, &contents, &description, short_of_room)
            .await?;
        progress.archived = match archiving {
            Some(archiving) => Some(archiving.finish().await?),
            None => None,
        };

        let (end, archived) = (replayed.position, progress.archived);
        let goal = Goal {
            tail: description.tail,
            begun_at,
        };
        let reached = progress.goal.take_if(|goal| goal.tail <= end.tail);
        progress.goal = replayed.is_cut.then(|| progress.goal.unwrap_or(goal));
        if has_only_partial_write(order, begun_with.as_ref(), end, &description) {
            let trimmed = match begun_with {
                Some(newest) => {
                    self.retry_missed_trim(parser, &newest, &contents, description.trim, archived)
                        .await?
                }
                None => None,
            };
            return Ok(Outcome::PartialWrite { trimmed });
        }
        // Only then does `retain` consider all snapshots. A parser can prevent it, for example by calling them unreadable.
        let prunes = begun_with.as_ref().is_some_and(|base| base.manifest.lsn < end.tail)
            && contents.snapshots.iter().all(|one| one.manifest.lsn <= end.tail);
        if !prunes {
            progress.check_growth(order, &contents)?;
        }
        let mut draft = replayed.draft(order, begun_with.as_ref(), &contents, begun_at);
        if let Some(reached) = reached.filter(|_| replayed.is_cut) {
            draft.begun_at = draft.begun_at.max(reached.begun_at);
        }
        let (data, unique) = (replayed.data, self.unique());
        let name = SnapshotName { lsn: end.tail, unique };
        let manifest = self.store.put(draft, data, name, unique, parser).await?;
        let made = Snapshot { name, manifest };
        self.record_created(&made, began);
        let trimmed = self
            .trim_and_remove(
                parser,
                order,
                begun_with.as_ref(),
                &made,
                &contents,
                description.trim,
                archived,
            )
            .await?;
        progress.unpruned_from_bytes.take_if(|_| prunes);
        Ok(Outcome::Made { trimmed })
    }

    /// Loads the data to start with: the newest intact snapshot, or no data if the stream began empty.
    async fn base<'a>(
        &self,
        parser: &'a mut Parser,
        order: &Order,
        contents: &StreamContents,
        description: &Description,
        short_of_room: bool,
    ) -> Result<Base<'a>, RoundError> {
        let stream = description.stream;
        // Snapshots by which the log can still be trimmed are preferred. After a round that was interrupted, the newest snapshot may cover
        // the whole log, and an earlier one may allow a trim: starting with the earlier one, this round ends with that trim. If the log is
        // already trimmed at the earlier one, nothing more can be dropped by it. While the log is short of space, a round that starts there
        // creates the missing snapshot between the two.
        let may_trim = |snapshot: &&Snapshot| {
            let lsn = snapshot.manifest.lsn;
            lsn < description.tail && (lsn > description.trim || (short_of_room && lsn == description.trim))
        };
        let (first, others): (Vec<_>, Vec<_>) = contents.snapshots.iter().rev().partition(may_trim);
        for snapshot in first.into_iter().chain(others) {
            let position = LogPosition::of(&snapshot.manifest);
            let is_other = match position.tail.cmp(&description.tail) {
                std::cmp::Ordering::Less => false,
                std::cmp::Ordering::Equal => position.chain != description.chain,
                std::cmp::Ordering::Greater => true,
            };
            if is_other {
                return Err(RoundError::OtherHistory {
                    stream,
                    at: position.tail,
                });
            }
            let began = self.clock.boot();
            if let Some(data) = self.load(parser, snapshot).await? {
                return Ok(Base {
                    parser,
                    data,
                    position,
                    snapshot: Some(snapshot.clone()),
                    load_time: self.clock.boot().elapsed_since(began),
                });
            }
        }
        check_log_is_complete(order, contents, description)?;
        Ok(Base {
            parser,
            data: Data::EMPTY,
            position: LogPosition::start_of(stream),
            snapshot: None,
            load_time: Duration::ZERO,
        })
    }

    /// Replaces the current data of the parser by that of a snapshot. Returns `None` if it is damaged: then empty data stays empty.
    pub(crate) async fn load(&self, parser: &mut Parser, snapshot: &Snapshot) -> Result<Option<Data>, RoundError> {
        let manifest = &snapshot.manifest;
        let memory_bytes_max = parser.reserved_bytes;
        let found = manifest.engine_version;
        if found > ENGINE_VERSION {
            return Err(ReplayError::Newer { found }.into());
        }
        if manifest.memory_bytes > memory_bytes_max {
            return Err(ReplayError::TooLarge { memory_bytes_max }.into());
        }
        match self.store.give(parser.peer()?, manifest).await {
            Ok(()) => Ok(Some(Data {
                written_at: manifest.written_at,
                engine_version: manifest.engine_version,
            })),
            Err(error @ LoadError::Damaged { .. }) => {
                warn!(stream = %manifest.stream, error = crate::error_chain(&error), "skipping a damaged snapshot");
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Replays the records up to the tail of the log, or up to the turn before the last one, or until the time is over. Archives the
    /// records that the archive does not contain yet.
    async fn replay(
        &self,
        order: &Order,
        base: Base<'_>,
        archiving: &mut Option<Archiving<'_>>,
        contents: &StreamContents,
        description: &Description,
        short_of_room: bool,
    ) -> Result<Replayed, RoundError> {
        let stream = description.stream;
        let end = LogPosition {
            tail: description.tail,
            chain: description.chain,
        };
        let (mut newest, mut omits_last_turn, mut is_cut) = (None, false, false);
        let archived = archiving.as_ref().map(Archiving::position);
        let from = archived
            .filter(|position| position.tail < base.position.tail)
            .unwrap_or(base.position);
        let log = self.log.as_ref();
        let mut history = History::from(from, stream, &self.store, log, &contents.parts, description.trim);
        let deadline = self.deadline(base.load_time, 1);
        let mut replaying = Replaying::begin(base.parser, base.data, Some(deadline));
        let manifest = base.snapshot.as_ref().map(|snapshot| &snapshot.manifest);
        while !is_cut && let Some(mut batch) = history.next(end.tail).await? {
            if let Some(archiving) = archiving {
                archiving.add(&batch).await?;
            }
            if !batch.leads_through(base.position) {
                return Err(RoundError::OtherHistory {
                    stream,
                    at: base.position.tail,
                });
            }
            newest = batch.newest_turn(base.position.tail, newest);
            if history.position().tail == end.tail
                && let Some(Turn { before, charged_bytes }) = newest
            {
                let appended_before = description.appended_bytes.saturating_sub(charged_bytes);
                let is_requested = manifest.is_some_and(|manifest| manifest.begun_at < order.begun_from);
                let min = self.replay_bytes_min;
                if before.tail > base.position.tail
                    && due::omits_last_turn(manifest, appended_before, min, is_requested, short_of_room)
                {
                    omits_last_turn = true;
                    // The turn is applied by its last record, so nothing of it is in the data.
                    batch.records.pop();
                }
            }
            is_cut = !replaying.add(batch.records_after(base.position.tail)).await?;
        }
        let (data, is_within_turn) = match replaying.finish(is_cut).await? {
            (data, End::Cut(cut)) => return Ok(Replayed::cut(data, manifest, cut)),
            (data, End::Complete(summary)) => (data, summary.is_within_turn),
        };
        if history.position() != end {
            return Err(RoundError::OtherHistory { stream, at: end.tail });
        }
        let omitted = newest.filter(|_| omits_last_turn || is_within_turn);
        Ok(Replayed {
            data,
            position: omitted.map_or(end, |turn| turn.before),
            appended_bytes: description
                .appended_bytes
                .saturating_sub(omitted.map_or(0, |turn| turn.charged_bytes)),
            omits_turns: omits_last_turn,
            is_cut: false,
        })
    }

    /// Returns the deadline of a replay that begins now, and may take `factor` times as long as that for a snapshot.
    pub(crate) fn deadline(&self, load_time: Duration, factor: u32) -> Deadline {
        let time = self.replay_time_min.max(load_time.saturating_mul(REPLAY_PER_LOAD));
        Deadline {
            clock: Arc::clone(&self.clock),
            at: self.clock.boot().saturating_add(time.saturating_mul(factor)),
        }
    }

    fn record_created(&self, made: &Snapshot, began: BootTime) {
        let (manifest, took) = (&made.manifest, self.clock.boot().elapsed_since(began));
        let (lsn, keys, bytes) = (Lsn::count(manifest.lsn), manifest.keys, manifest.bytes);
        info!(stream = %manifest.stream, lsn, keys, bytes, ?took, "created a snapshot");
        let counts = self.store.counts();
        counts.made.inc();
        counts.made_bytes.inc_by(manifest.bytes);
        counts.made_seconds.inc_by(took.as_millis() as f64 / 1000.0);
    }

    /// Lets the log and the store drop what is not needed after the new snapshot. `base` is the snapshot that the round started with, and
    /// `trim` the position up to which the log had dropped records before. Returns the position up to which it has dropped records now, or
    /// `None` if it dropped none.
    #[expect(
        clippy::too_many_arguments,
        reason = "the last step of a round needs all that it has found"
    )]
    async fn trim_and_remove(
        &self,
        parser: &mut Parser,
        order: &Order,
        base: Option<&Snapshot>,
        made: &Snapshot,
        contents: &StreamContents,
        trim: Option<Lsn>,
        archived: Option<LogPosition>,
    ) -> Result<Option<Lsn>, RoundError> {
        self.check_store().await?;
        let stream = order.stream;
        match base {
            Some(base) if base.manifest.lsn < made.manifest.lsn => {
                self.check_stored(stream, &[base, made]).await?;
                let (position, end) = (LogPosition::of(&base.manifest), LogPosition::of(&made.manifest));
                self.trim(stream, position, end, archived).await?;
                self.retain(order, contents, [base, made]).await?;
                Ok(position.tail)
            }
            // The new snapshot has the same position as the one before. The log can drop records only if an earlier snapshot is intact;
            // otherwise, everything before this position stays.
            Some(base) => {
                let trimmed = self.retry_missed_trim(parser, made, contents, trim, archived).await?;
                let removals = Removals::beside([base, made], contents, trimmed.or(trim));
                self.remove(stream, removals).await?;
                Ok(trimmed)
            }
            None => Ok(None),
        }
    }

    /// Fails unless the object store is the one that the control plane has accepted.
    pub(crate) async fn check_store(&self) -> Result<(), RoundError> {
        let found = self.store.name().await?;
        let is_accepted = found.is_some() && found == self.accepted.accepted();
        is_accepted.then_some(()).ok_or(RoundError::OtherStore)
    }

    /// Fails unless the manifests of these snapshots are in the store. Called before the log relies on them: they may have been written to
    /// another store that was mounted for a while.
    async fn check_stored(&self, stream: StreamId, snapshots: &[&Snapshot]) -> Result<(), RoundError> {
        for Snapshot { name, manifest } in snapshots {
            let found = self.store.manifest(stream, *name).await?;
            if !found.is_some_and(|found| found.is_ok_and(|found| found == *manifest)) {
                self.store.drop_cached_manifests(stream);
                let object = name.manifest(stream).to_string();
                return Err(RoundError::ReadBackDiffers { object });
            }
        }
        Ok(())
    }

    /// Lets the log drop the records that the newest snapshot and an earlier one cover, if a previous round was interrupted before that. A
    /// write in progress may be waiting for this space. Returns the new trim position. `newest` must have been loaded in this round.
    async fn retry_missed_trim(
        &self,
        parser: &mut Parser,
        newest: &Snapshot,
        contents: &StreamContents,
        trim: Option<Lsn>,
        archived: Option<LogPosition>,
    ) -> Result<Option<Lsn>, RoundError> {
        let (stream, end) = (newest.manifest.stream, LogPosition::of(&newest.manifest));
        let was_missed = |older: &&Snapshot| older.manifest.lsn > trim && older.manifest.lsn < end.tail;
        for older in contents.snapshots.iter().rev().filter(was_missed) {
            if self.load(parser, older).await?.is_none() {
                continue;
            }
            self.check_store().await?;
            self.check_stored(stream, &[older, newest]).await?;
            self.trim(stream, LogPosition::of(&older.manifest), end, archived)
                .await?;
            return Ok(older.manifest.lsn);
        }
        Ok(None)
    }

    /// Lets the log drop the records that both snapshots cover.
    async fn trim(
        &self,
        stream: StreamId,
        base: LogPosition,
        newest: LogPosition,
        archived: Option<LogPosition>,
    ) -> Result<(), RoundError> {
        let (Some(second_newest), Some(newest)) = (point(base), point(newest)) else {
            return Ok(());
        };
        let trim = Trim {
            stream,
            upto: second_newest.lsn,
            newest,
            second_newest,
            archived: archived.and_then(point),
        };
        let mut answer = self.log.trim(trim).await;
        for _ in 1..ATTEMPTS {
            let Err(CallError::Unknown(_)) = answer else { break };
            sleep(PAUSE).await;
            answer = self.log.trim(trim).await;
        }
        match answer {
            // Another snapshotter was faster.
            Ok(_) | Err(CallError::Refused(TrimRefused::Backwards { .. })) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes files that are not needed any more. `newest` are the two newest snapshots of different positions, both of which are known to
    /// be intact.
    async fn retain(&self, order: &Order, contents: &StreamContents, newest: [&Snapshot; 2]) -> Result<(), RoundError> {
        let [base, made] = newest;
        // Snapshots of later records were made by another snapshotter meanwhile, and are not considered.
        let mut contents = contents.clone();
        contents
            .snapshots
            .retain(|snapshot| snapshot.manifest.lsn <= made.manifest.lsn);
        if order.stored_bytes_max.is_some() {
            // The records that this round has archived count, too.
            contents.part_bytes = self.store.contents(order.stream).await?.part_bytes;
        }
        // Snapshots between the two are damaged. They are removed, since the newest one contains more.
        let older = contents
            .snapshots
            .iter()
            .take_while(|snapshot| snapshot.name != base.name);
        let good: Vec<&Snapshot> = older.chain([base, made]).collect();
        let removals = Removals::of(order, &contents, &good, self.clock.wall());
        self.remove(order.stream, removals).await
    }

    /// Removes files that have left the restore window. The two newest snapshots are loaded first. If one of them is damaged, nothing is
    /// removed, and false is returned: another snapshot is needed.
    pub(crate) async fn clean_up(&self, parser: &mut Parser, order: &Order) -> Result<bool, RoundError> {
        // Clears the cache, since the manifests may have been damaged meanwhile.
        self.store.drop_cached_manifests(order.stream);
        let contents = self.store.contents(order.stream).await?;
        self.remove_remains(order.stream, &contents).await;
        let good: Vec<&Snapshot> = contents.snapshots.iter().collect();
        let removals = Removals::of(order, &contents, &good, self.clock.wall());
        if removals.is_empty() {
            return Ok(true);
        }
        let stays = |snapshot: &&Snapshot| !removals.snapshots.contains(&snapshot.name);
        let mut are_intact = Vec::new();
        for snapshot in contents.snapshots.iter().rev().filter(stays).take(2) {
            are_intact.push(self.load(parser, snapshot).await?.is_some());
        }
        match are_intact[..] {
            [false, ..] => Ok(false),
            // Nothing was written since the newest snapshot, so another one would be a copy of it. One copy is enough.
            [true, false] => {
                let lsn = |snapshot: &Snapshot| snapshot.manifest.lsn;
                let newest = contents.snapshots.last().map(lsn);
                let copies = contents.snapshots.iter().filter(|one| Some(lsn(one)) == newest);
                Ok(copies.count() > 1)
            }
            _ => self.remove(order.stream, removals).await.map(|()| true),
        }
    }

    /// Removes the remains of failed attempts. An error is only logged, since the next operation will report it.
    pub(crate) async fn remove_remains(&self, stream: StreamId, contents: &StreamContents) {
        let (objects, folder) = (&self.store.objects, snapshots_folder(stream));
        let removal = async {
            objects.remove_leftovers(&folder, ORPHAN_AGE_MIN).await?;
            objects.remove(old_orphans(contents).collect()).await
        };
        if let Err(error) = removal.await {
            debug!(%stream, %error, "remains of failed snapshots could not be removed");
        }
    }

    async fn remove(&self, stream: StreamId, removals: Removals) -> Result<(), RoundError> {
        // Loading snapshots may have taken minutes since the last check.
        self.check_store().await?;
        let manifests = removals.snapshots.iter().map(|name| name.manifest(stream)).collect();
        // 1. Remove the manifests. 2. Remove their files, and archive parts. A crash between the steps leaves files without manifests,
        //    which are removed later.
        self.store.objects.remove(manifests).await?;
        Ok(self.store.objects.remove(removals.others).await?)
    }

    /// Returns the state of a stream in the log, or `None` if it does not exist.
    pub(crate) async fn describe(&self, stream: StreamId) -> Result<Option<Description>, RoundError> {
        let mut source = Unknown::Disconnected;
        for _ in 0..ATTEMPTS {
            match self
                .log
                .describe(vec![stream])
                .next()
                .await
                .map(|answer| answer.outcome)
            {
                Some(Ok(status)) => return Ok(status.map(|status| status.description)),
                Some(Err(unknown)) => source = unknown,
                None => {}
            }
            sleep(PAUSE).await;
        }
        Err(RoundError::Log { stream, source })
    }

    /// Returns a number that distinguishes a new object from all others in the store.
    pub(crate) fn unique(&self) -> u64 {
        let step = self.named.fetch_add(1, Relaxed).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.process.get().wrapping_add(step).max(1)
    }
}

impl Replayed {
    /// Creates the result of a replay that was cut. `base` is the snapshot that it started with.
    fn cut(data: Data, base: Option<&crate::Manifest>, cut: Cut) -> Self {
        let (lsn, appended_bytes) = base.map_or((None, 0), |base| (base.lsn, base.appended_bytes));
        Self {
            data,
            position: LogPosition {
                tail: Lsn::new(Lsn::count(lsn) + cut.records),
                chain: cut.chain,
            },
            appended_bytes: appended_bytes + cut.charged_bytes,
            omits_turns: true,
            is_cut: true,
        }
    }

    /// Returns the metadata of the new snapshot. `base` is the snapshot that the round started with, and `begun_at` the start time of the
    /// round.
    fn draft(&self, order: &Order, base: Option<&Snapshot>, contents: &StreamContents, begun_at: WallTime) -> Draft {
        let begun_at = if self.omits_turns {
            let base_begun_at = base.map_or(WallTime::from_unix_millis(0), |base| base.manifest.begun_at);
            start_without_turns(&self.data, base_begun_at, begun_at, order.begun_from)
        } else {
            begun_at
        };
        Draft {
            stream: order.stream,
            tenant: order.tenant,
            cluster: order.cluster.clone(),
            shard: order.shard.clone(),
            slots: order.slots.clone(),
            position: self.position,
            begun_at,
            appended_bytes: self.appended_bytes,
            begins_with_data: order.begins_with_data || contents.began_with_data(),
        }
    }
}

/// Files of a stream that are to be removed.
struct Removals {
    /// Snapshots, identified by their manifests.
    snapshots: Vec<SnapshotName>,
    others: Vec<object_store::path::Path>,
}

impl Removals {
    /// Selects the files beside two intact snapshots of one position: other copies of the same position, and snapshots between `trim` and
    /// this position, which the round has found damaged. The initial snapshot is kept, since its name prevents a slow snapshotter from
    /// creating it again.
    fn beside(good: [&Snapshot; 2], contents: &StreamContents, trim: Option<Lsn>) -> Self {
        let at = good[1].manifest.lsn;
        let goes = |one: &&Snapshot| {
            let is_spared = one.name == SnapshotName::ORIGIN || good.iter().any(|good| good.name == one.name);
            let lsn = one.manifest.lsn;
            !is_spared && (lsn == at || (lsn > trim && lsn < at))
        };
        let removals = contents.snapshots.iter().filter(goes);
        let removals = removals.map(|one| (one.name, object_store::path::Path::from(one.manifest.file.as_str())));
        let (snapshots, others) = removals.unzip();
        Self { snapshots, others }
    }

    /// Selects the files that the restore window does not need, or that exceed the limit of the archive. `good` are the snapshots to
    /// consider, from oldest to newest.
    fn of(order: &Order, contents: &StreamContents, good: &[&Snapshot], now: WallTime) -> Self {
        let points = good.iter().map(|snapshot| SnapshotPoint {
            lsn: snapshot.manifest.lsn,
            written_at: snapshot.manifest.written_at,
        });
        let points: Vec<SnapshotPoint> = points.collect();
        let window_millis = u64::try_from(order.window.as_millis()).unwrap_or(u64::MAX);
        let retained = retention::retained(&points, now, window_millis);
        let mut retained: Vec<&Snapshot> = good
            .iter()
            .zip(retained)
            .filter(|(_, retained)| *retained)
            .map(|(one, _)| *one)
            .collect();
        // Moments of the window before the first snapshot are restored from records alone.
        let window_from = retention::window_from(&points, now, window_millis);
        let began_empty = !order.begins_with_data && !contents.began_with_data();
        let first = retained.first().map(|first| &first.manifest);
        let parts_from = first.filter(|first| !began_empty || first.written_at <= window_from);
        let parts_from = parts_from.and_then(|first| first.lsn);

        let sizes: Vec<_> = retained
            .iter()
            .map(|one| (one.manifest.lsn, one.manifest.bytes))
            .collect();
        let parts = contents.part_bytes.iter().map(|(part, bytes)| (part.last, *bytes));
        let parts: Vec<_> = parts.filter(|(last, _)| Some(*last) > parts_from).collect();
        let [archive_bytes_max, stored_bytes_max] =
            [order.archive_bytes_max, order.stored_bytes_max].map(|bytes| bytes.unwrap_or(u64::MAX));
        let left_bytes = stored_bytes_max.saturating_sub(retention::recent_bytes(&sizes, &parts));
        let bytes_max = archive_bytes_max.min(left_bytes);
        let count_max = order.archived_snapshots_max.unwrap_or(usize::MAX);
        let fits_from = retention::fits_from(&sizes, &parts, bytes_max, count_max);
        retained.retain(|snapshot| snapshot.manifest.lsn >= fits_from);
        let parts_from = parts_from.max(fits_from);
        let oldest = retained.first().and_then(|oldest| oldest.manifest.lsn);

        let kept: BTreeSet<SnapshotName> = retained.iter().map(|snapshot| snapshot.name).collect();
        let readable = contents.snapshots.iter().map(|snapshot| snapshot.name);
        let readable = readable.filter(|name| !kept.contains(name));
        // Manifests that this version cannot read may be readable for a later one. They are kept unless the snapshots that are kept contain
        // everything that they could.
        let unreadable = contents.unreadable.iter().copied().filter(|name| name.lsn < oldest);
        let snapshots: Vec<_> = readable.chain(unreadable).collect();

        let files = contents
            .snapshots
            .iter()
            .filter(|snapshot| !kept.contains(&snapshot.name));
        let files = files.map(|snapshot| object_store::path::Path::from(snapshot.manifest.file.as_str()));
        let parts = retention::obsolete_parts(&contents.parts, parts_from).map(|part| part.path(order.stream));
        let others = files.chain(parts).chain(old_orphans(contents)).collect();
        Self { snapshots, others }
    }

    fn is_empty(&self) -> bool {
        self.snapshots.is_empty() && self.others.is_empty()
    }
}

/// Fails unless the log has all records of the stream, and these reproduce its data. Only then can the stream do without a snapshot.
pub(crate) fn check_log_is_complete(
    order: &Order,
    contents: &StreamContents,
    description: &Description,
) -> Result<(), RoundError> {
    let stream = description.stream;
    if let Some(trim) = description.trim {
        return Err(RoundError::NoSnapshot { stream, trim });
    }
    if order.begins_with_data || contents.began_with_data() {
        return Err(RoundError::NoInitialData { stream });
    }
    Ok(())
}

/// Returns whether only a part of one write is newer than `base`, and no newer snapshot was ordered. A snapshot up to `end` would then be a
/// copy of `base`.
fn has_only_partial_write(order: &Order, base: Option<&Snapshot>, end: LogPosition, description: &Description) -> bool {
    let is_requested = base.is_none_or(|base| base.manifest.begun_at < order.begun_from);
    let has_new_records = base.is_none_or(|base| base.manifest.lsn < end.tail);
    !has_new_records && !is_requested && end.tail < description.tail
}

/// Returns the start time of a snapshot that omits turns: the time of its newest record, since it contains everything that the log
/// had then. It is always earlier than an ordered start time, since an ordered snapshot contains everything.
fn start_without_turns(data: &Data, base_begun_at: WallTime, begun_at: WallTime, begun_from: WallTime) -> WallTime {
    let is_requested = base_begun_at < begun_from;
    let too_late = if is_requested { begun_from } else { begun_at };
    let before = WallTime::from_unix_millis(too_late.as_unix_millis().saturating_sub(1));
    data.written_at.max(base_begun_at).min(before)
}

/// Returns RDB files without a manifest that no snapshotter can still be working on.
fn old_orphans(contents: &StreamContents) -> impl Iterator<Item = object_store::path::Path> {
    let age_millis = u64::try_from(ORPHAN_AGE_MIN.as_millis()).unwrap_or(u64::MAX);
    let before = contents.changed_at_millis.saturating_sub(age_millis);
    let orphans = contents.orphans.iter();
    let old = orphans.filter(move |orphan| orphan.changed_at_millis < before);
    old.map(|orphan| orphan.path.clone())
}

fn point(position: LogPosition) -> Option<StreamPoint> {
    let chain = position.chain;
    position.tail.map(|lsn| StreamPoint { lsn, chain })
}

impl Batch {
    /// Returns the newest turn after `after_lsn`, which must not lie within a turn. `newest` is the result for the records before this
    /// batch.
    fn newest_turn(&self, after_lsn: Option<Lsn>, mut newest: Option<Turn>) -> Option<Turn> {
        let mut before = self.before;
        for (lsn, record) in Lsn::all_after(self.before.tail).zip(&self.records) {
            if Some(lsn) > after_lsn && begins_turn(&record.payload) {
                let charged_bytes = 0;
                newest = Some(Turn { before, charged_bytes });
            }
            if let Some(turn) = &mut newest {
                turn.charged_bytes += record.charged_bytes();
            }
            before = LogPosition {
                tail: Some(lsn),
                chain: record.chain,
            };
        }
        newest
    }

    /// Returns whether the history of this batch matches `position`. Always true if the batch does not contain that position.
    fn leads_through(&self, position: LogPosition) -> bool {
        let numbered = Lsn::all_after(self.before.tail).zip(&self.records);
        let record_there = numbered.into_iter().find(|(lsn, _)| Some(*lsn) == position.tail);
        record_there.is_none_or(|(_, record)| record.chain == position.chain)
    }

    /// Returns the records after `after_lsn`.
    fn records_after(self, after_lsn: Option<Lsn>) -> Vec<tenure_log::Record> {
        let numbered = Lsn::all_after(self.before.tail).zip(self.records);
        let records = numbered.filter(|(lsn, _)| Some(*lsn) > after_lsn);
        records.map(|(_, record)| record).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::Listed;

    #[test]
    fn the_age_of_a_file_is_measured_by_the_clock_of_the_store() {
        let hour = 3_600_000;
        let orphan = |name: &str, changed_at_millis| Listed {
            path: name.into(),
            changed_at_millis,
        };
        let contents = StreamContents {
            orphans: vec![orphan("old", 5), orphan("new", 7)],
            changed_at_millis: hour + 6,
            ..StreamContents::default()
        };
        let old: Vec<_> = old_orphans(&contents).collect();
        assert_eq!(old, ["old".into()]);
    }
}

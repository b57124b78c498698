//! Initial data of a stream: other streams at some moment or at their seals, or an RDB file.
//! Guarantees that the initial data is created completely or not at all. For a moment, it contains
//! exactly the records that were written up to then; for "now", every acknowledged record. Errors say what is missing.

use std::time::Duration;

use tenure_engine::rdb::{self, Limits, RdbError};
use tenure_engine::{Image, ImageOptions, Mode, Slots};
use tenure_log::{Description, EngineVersion};
use tenure_types::{Lsn, StreamId, TenantId, WallTime};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;
use tracing::info;

use crate::archive::covered_to;
use crate::compression::decompressed;
use crate::history::{Batch, History, HistoryError};
use crate::names::{SnapshotName, import};
use crate::objects::ObjectError;
use crate::orders::{Moment, Order, Origin};
use crate::pipe::{self, PieceReader};
use crate::position::LogPosition;
use crate::replay::{Data, End, ReplayError, Replaying};
use crate::round::{RoundError, Rounds};
use crate::store::{Draft, PutError, Snapshot, StreamContents};

/// Pause before an unreadable file is checked again. A file that is still being copied has changed by then.
const GROWTH_CHECK_PAUSE: Duration = Duration::from_secs(5);

/// Factor by which a compressed file may grow, in addition to the memory of the snapshotter. Other shards wait while the file is read.
/// No uncompressed file reaches it: its strings unpack to at most 88 times their size.
const COMPRESSION_RATIO_MAX: u64 = 100;

/// Factor by which a restore may replay for longer than a snapshot does. Data nodes make a snapshot due long before.
const RESTORE_REPLAY_FACTOR: u32 = 6;

/// Memory that the parser of an import may use beyond the reservation of its shard, in bytes.
const PARSER_BYTES: u64 = 16 << 20;

/// Reason why the initial data cannot be created.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OriginError {
    /// The moment is before the restorable range.
    #[error("{} cannot be restored to {}: {}", .moment.stream, describe_target(.moment), describe_earliest(*.from))]
    TooEarly {
        /// Requested moment.
        moment: Moment,
        /// Earliest moment that can be restored; `None` if there is none.
        from: Option<WallTime>,
    },
    /// The stream was deleted, and its latest records were not archived.
    #[error(
        "{} cannot be restored to {}: it was deleted from the log, and its archive ends at {}",
        .moment.stream, describe_target(.moment), format_time(*.to)
    )]
    TooLate {
        /// Requested moment.
        moment: Moment,
        /// Latest moment that can be restored.
        to: WallTime,
    },
    /// Replaying the records after the newest snapshot would hold up other tenants.
    #[error("{stream} has too many slow writes since its newest snapshot: waiting for the next one")]
    Behind {
        /// Requested stream.
        stream: StreamId,
    },
    /// A parent in a resharding has no seal, although its child has an owner. This happens only if the log has lost a majority.
    #[error("{stream} is not sealed: waiting for its owner to seal it again")]
    NotSealed {
        /// Stream of the parent.
        stream: StreamId,
    },
    /// The log has fewer records than at the time of the request. This happens only if it has lost a majority.
    #[error(
        "the log has only {} of the {upto} records that {stream} had at the time of the request, the others are lost for good: \
         delete the cluster and create it again",
        Lsn::count(*.tail)
    )]
    Lost {
        /// Requested stream.
        stream: StreamId,
        /// Tail of the stream at the time of the request.
        upto: Lsn,
        /// Current tail of the stream.
        tail: Option<Lsn>,
    },
    /// The store contains snapshots of another platform's stream with the same number.
    #[error(
        "the object store already has snapshots of {stream}, from shard {shard} of the cluster {cluster:?} of {tenant}: \
         they belong to another platform"
    )]
    Foreign {
        /// Requested stream.
        stream: StreamId,
        /// Tenant of the existing snapshots.
        tenant: TenantId,
        /// Cluster of the existing snapshots.
        cluster: String,
        /// Shard of the existing snapshots.
        shard: String,
    },
    /// The path of the file is not below the folder for imports.
    #[error("{file:?} is not a path below imports/")]
    NoImport {
        /// Requested path.
        file: String,
    },
    /// The file does not exist, or the object store failed.
    #[error("the RDB file cannot be read")]
    Store(#[from] ObjectError),
    /// The file is damaged, or contains unsupported data.
    #[error("{file} cannot be imported")]
    Rdb {
        /// Name of the file.
        file: String,
        /// Error of the RDB parser.
        source: RdbError,
    },
    /// The path is a symbolic link, a named pipe or a folder, or leads through a symbolic link.
    #[error("{file} is not a regular file, or its path has a symbolic link: copy the file itself there")]
    NoFile {
        /// Name of the file.
        file: String,
    },
    /// The file is still being written.
    #[error("{file} is still being written")]
    Growing {
        /// Name of the file.
        file: String,
    },
    /// The keys need more memory than the cluster has.
    #[error(
        "{file} cannot be imported: the data of shard {shard} needs more than its {memory_bytes_max} bytes: \
         create the cluster with more memory or shards"
    )]
    ShardFull {
        /// Name of the file.
        file: String,
        /// Name of the shard.
        shard: String,
        /// Memory limit of the shard's keys.
        memory_bytes_max: u64,
    },
    /// The other cluster had a higher memory limit at that moment, or its keys are unevenly distributed over the new shards.
    #[error("the data of that moment takes at least {} in this shard: create the new cluster with as much memory", tenure_types::size(*bytes))]
    Larger {
        /// Memory of the keys.
        bytes: u64,
    },
    /// The keys need more memory than the snapshotter may use.
    #[error(
        "{file} cannot be imported: the data of shard {shard} needs more than the {memory_bytes_max} bytes that the snapshotter may use: \
         raise its memory_bytes, or create the cluster with more shards"
    )]
    SnapshotterFull {
        /// Name of the file.
        file: String,
        /// Name of the shard.
        shard: String,
        /// Memory limit of the snapshotter.
        memory_bytes_max: u64,
    },
    /// The order was sent by a later version.
    #[error("this snapshotter does not support the requested initial data: upgrade it")]
    Unknown,
    /// The other stream cannot be read.
    #[error(transparent)]
    Source(#[from] RoundError),
    /// The snapshot cannot be written.
    #[error(transparent)]
    Put(#[from] PutError),
    /// A worker thread panicked, or the process is stopping.
    #[error("a worker thread ended unexpectedly")]
    Ended(#[from] JoinError),
}

impl From<ReplayError> for OriginError {
    fn from(error: ReplayError) -> Self {
        Self::Source(error.into())
    }
}

impl StreamContents {
    /// Fails if the store contains snapshots of another shard for this stream. That happens if two platforms use the same store, since both
    /// assign the same numbers.
    pub(crate) fn check_own(&self, order: &Order) -> Result<(), OriginError> {
        let Some(foreign) = self.foreign(order) else {
            return Ok(());
        };
        Err(OriginError::Foreign {
            stream: order.stream,
            tenant: foreign.tenant,
            cluster: foreign.cluster.clone(),
            shard: foreign.shard.clone(),
        })
    }
}

impl Rounds {
    /// Creates the snapshot with the initial data, unless the stream has a snapshot already.
    pub(crate) async fn begin(&self, order: &Order, origin: &Origin) -> Result<(), OriginError> {
        let stream = order.stream;
        let contents = self.store.contents(stream).await?;
        contents.check_own(order)?;
        if !contents.snapshots.is_empty() {
            return Ok(());
        }
        self.remove_remains(stream, &contents).await;
        // The log has dropped no records of the stream yet, so nothing depends on manifests that cannot be read.
        let unreadable = contents.unreadable.iter().map(|name| name.manifest(stream));
        self.store.objects.remove(unreadable.collect()).await?;

        let mut begun_at = self.clock.wall();
        let data = match origin {
            Origin::Moments(sources) => self.joined(sources, order, false).await?,
            Origin::Parents(sources) => {
                let data = self.joined(sources, order, true).await?;
                // The child has served since the last seal, so later moments are in its own stream.
                begun_at = data.written_at;
                data
            }
            Origin::RdbFile(file) => self.import(file, order, begun_at).await?,
            Origin::Unknown => return Err(OriginError::Unknown),
        };
        let draft = Draft {
            stream,
            tenant: order.tenant,
            cluster: order.cluster.clone(),
            shard: order.shard.clone(),
            slots: order.slots.clone(),
            position: LogPosition::start_of(stream),
            begun_at,
            appended_bytes: 0,
            begins_with_data: true,
        };
        let (name, unique) = (SnapshotName::ORIGIN, self.unique());
        match self.store.put(draft, data, name, unique, self.image_options()).await {
            Ok(manifest) => {
                info!(%stream, keys = manifest.keys, bytes = manifest.bytes, "created the initial snapshot")
            }
            // Another snapshotter was faster. Its snapshot is used.
            Err(PutError::Store(ObjectError::Exists { .. })) => info!(%stream, "the initial snapshot exists already"),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Returns the data that a shard gets from other streams. Replays all slots of each, and then drops the others: unlike a data node, it
    /// must also cope with records that combine keys of several slots.
    async fn joined(&self, sources: &[(Moment, Slots)], order: &Order, are_parents: bool) -> Result<Data, OriginError> {
        let mut joined = self.empty_data();
        for (moment, slots) in sources {
            let data = self.moment(*moment).await?;
            let (is_sealed, stream) = (data.image.metadata().seal.is_some(), moment.stream);
            joined.engine_version = joined.engine_version.max(data.engine_version);
            joined.written_at = joined.written_at.max(data.written_at);
            if !are_parents {
                // The copy continues from the requested moment. With the current time of this machine, keys could expire too early.
                joined.written_at = joined.written_at.max(moment.at);
            }
            let (slots, bytes_max) = (slots.and(&Slots::of(order.slots.clone())), order.data_bytes_max());
            let joining = spawn_blocking(move || {
                let parent = joined.image.inherit(data.image, slots);
                joined.image.join(parent);
                // A child is in service already, whatever its size.
                match joined.image.memory_bytes() as u64 {
                    _ if are_parents && !is_sealed => Err(OriginError::NotSealed { stream }),
                    bytes if !are_parents && bytes > bytes_max => Err(OriginError::Larger { bytes }),
                    _ => Ok(joined),
                }
            });
            joined = joining.await??;
        }
        Ok(joined)
    }

    /// Returns the data of a stream at some moment.
    async fn moment(&self, moment: Moment) -> Result<Data, OriginError> {
        let Moment { stream, at, upto, .. } = moment;
        // The tail is read after the moment was chosen, so all records that were acknowledged before lie before the tail.
        let description = self.describe(stream).await?;
        let lost = description.zip(upto).filter(|(known, upto)| known.tail < Some(*upto));
        if let Some((Description { tail, .. }, upto)) = lost {
            return Err(OriginError::Lost { stream, upto, tail });
        }
        let contents = self.store.contents(stream).await?;
        let trim = description.and_then(|description| description.trim);
        let too_early = || OriginError::TooEarly {
            moment,
            from: contents.restorable_from(trim).map(|first| first.manifest.written_at),
        };
        if description.is_none() && contents.snapshots.is_empty() {
            return Err(too_early());
        }
        let began = self.clock.boot();
        let before = self.before(&contents, moment, description).await?;
        // Earlier replays were cut when their snapshots were made, and a deleted stream gets no further ones.
        let is_after = |newest: &Snapshot| moment.includes(newest.manifest.lsn, newest.manifest.written_at);
        let can_wait = description.is_some() && contents.snapshots.last().is_none_or(is_after);
        let deadline = self.deadline(self.clock.boot().elapsed_since(began), RESTORE_REPLAY_FACTOR);
        let (data, position) = before.ok_or_else(too_early)?;
        let end = match description {
            Some(description) => description.tail,
            None => covered_to(&contents.archived, position.tail),
        };
        let log = self.log.as_ref();
        // All records of a deleted stream are in the archive.
        let trim = trim.or(end.filter(|_| description.is_none()));
        let mut history = History::from(position, stream, &self.store, log, &contents.parts, trim);
        let mut replaying = Replaying::begin(data, self.memory_bytes_max, can_wait.then_some(deadline));
        let mut is_past = false;
        while !is_past {
            let batch = match history.next(end).await {
                Ok(Some(batch)) => batch,
                Ok(None) => break,
                Err(HistoryError::Missing { .. }) => return Err(too_early()),
                Err(error) => return Err(RoundError::from(error).into()),
            };
            let Batch { mut records, before } = batch;
            // Times never decrease within a stream, so the first later record ends the search.
            let mut positions = Lsn::all_after(before.tail).zip(&records);
            let until = positions.position(|(lsn, record)| !moment.includes(Some(lsn), record.written_at));
            is_past = until.is_some();
            records.truncate(until.unwrap_or(records.len()));
            if !replaying.add(records).await {
                break;
            }
        }
        // If the moment lies within a turn, the data is that before the turn.
        let (data, End::Complete | End::WithinTurn) = replaying.finish().await? else {
            return Err(OriginError::Behind { stream });
        };
        if description.is_none() && !is_past && data.image.metadata().seal.is_none() {
            let known = contents.snapshots.last().map(|newest| newest.manifest.begun_at);
            let to = known.map_or(data.written_at, |known| known.max(data.written_at));
            let is_short = if upto.is_some() { end < upto } else { at > to };
            if is_short {
                return Err(OriginError::TooLate { moment, to });
            }
        }
        Ok(data)
    }

    /// Returns the newest intact snapshot that contains neither later records nor records that the log has lost. Without one, a stream that
    /// began empty is replayed from its first record.
    async fn before(
        &self,
        contents: &StreamContents,
        moment: Moment,
        description: Option<Description>,
    ) -> Result<Option<(Data, LogPosition)>, OriginError> {
        let snapshots = contents.snapshots.iter().rev();
        let is_before = |snapshot: &&Snapshot| moment.includes(snapshot.manifest.lsn, snapshot.manifest.written_at);
        // Snapshots with lost records may not have been set aside yet.
        let after_loss = description.filter(|log| log.losses() > 0);
        for snapshot in snapshots.filter(is_before) {
            let position = LogPosition::of(&snapshot.manifest);
            if let Some(log) = &after_loss
                && !self.log_contains(log, position).await.map_err(RoundError::from)?
            {
                continue;
            }
            if let Some(data) = self.load(snapshot).await? {
                return Ok(Some((data, position)));
            }
        }
        let began_with_data = moment.begins_with_data || contents.began_with_data();
        Ok((!began_with_data).then(|| (self.empty_data(), LogPosition::start_of(moment.stream))))
    }

    /// Reads those keys of an RDB file that are in the slots of the shard and have not expired, and its libraries of functions, which every
    /// shard needs.
    async fn import(&self, file: &str, order: &Order, now: WallTime) -> Result<Data, OriginError> {
        let path = import(file).ok_or_else(|| OriginError::NoImport { file: file.to_owned() })?;
        if !self.store.objects.is_regular_file(&path).await? {
            return Err(OriginError::NoFile { file: file.to_owned() });
        }
        let found = self.store.objects.head(&path).await?;
        let importing = Importing {
            file: file.to_owned(),
            file_bytes: found.size,
            order: order.clone(),
            now,
            options: self.image_options(),
            memory_bytes_max: self.memory_bytes_max,
        };
        let (to, from) = pipe::to_thread();
        let reading = spawn_blocking(move || importing.read(from));
        let (given, read) = tokio::join!(self.store.objects.read(&path, 0..found.size, to), reading);
        given?;
        let read = read?;
        if let Err(OriginError::Rdb { .. }) = &read {
            sleep(GROWTH_CHECK_PAUSE).await;
            if self.store.objects.head(&path).await? != found {
                return Err(OriginError::Growing { file: file.to_owned() });
            }
        }
        Ok(Data {
            image: read?,
            written_at: now,
            engine_version: EngineVersion::new(0),
        })
    }
}

/// Import of an RDB file into a shard.
struct Importing {
    file: String,
    file_bytes: u64,
    order: Order,
    now: WallTime,
    options: ImageOptions,
    /// Memory limit of the snapshotter.
    memory_bytes_max: u64,
}

impl Importing {
    fn read(self, from: PieceReader) -> Result<Image, OriginError> {
        let (order, now) = (&self.order, self.now);
        let mut image = Image::new(self.options);
        image.begin_turn(now, Mode::Replica);
        let slots = Slots::of(order.slots.clone());
        let wanted =
            |key: &[u8], expires_at: Option<WallTime>| slots.has_key(key) && expires_at.is_none_or(|at| at > now);
        let unpacked_bytes = self.file_bytes.saturating_mul(COMPRESSION_RATIO_MAX);
        let limits = Limits {
            memory_bytes_max: usize::try_from(self.reserved_bytes()).unwrap_or(usize::MAX),
            bytes_max: unpacked_bytes.saturating_add(self.memory_bytes_max),
        };
        decompressed(from)
            .map_err(|source| RdbError::Io { at: 0, source })
            .and_then(|from| rdb::read_within(limits, from, &mut image, wanted))
            .map_err(|error| self.refused(error))?;
        // The export of a full shard must fit into one of the same size.
        if order
            .memory_bytes_max
            .is_some_and(|max| image.memory_bytes() as u64 > Image::full_bytes(max))
        {
            return Err(self.shard_full());
        }
        // An import has data only. Older engines must be able to read its snapshot.
        image.forget_settings();
        Ok(image)
    }

    /// Returns the memory that the import may use: what the scheduler has reserved for it.
    fn reserved_bytes(&self) -> u64 {
        let of_shard = self.order.data_bytes_max().saturating_add(PARSER_BYTES);
        of_shard.min(self.memory_bytes_max)
    }

    fn shard_full(&self) -> OriginError {
        OriginError::ShardFull {
            file: self.file.clone(),
            shard: self.order.shard.clone(),
            memory_bytes_max: self.order.memory_bytes_max.unwrap_or(u64::MAX),
        }
    }

    fn refused(&self, source: RdbError) -> OriginError {
        let file = self.file.clone();
        if matches!(source, RdbError::TooLarge { .. }) {
            if self.reserved_bytes() < self.memory_bytes_max {
                return self.shard_full();
            }
            return OriginError::SnapshotterFull {
                file,
                shard: self.order.shard.clone(),
                memory_bytes_max: self.memory_bytes_max,
            };
        }
        OriginError::Rdb { file, source }
    }
}

/// Describes the requested moment or position, for error messages.
fn describe_target(moment: &Moment) -> String {
    match moment.upto {
        Some(upto) if moment.at.as_unix_millis() == 0 => format!("its record {upto}"),
        Some(_) | None => format_time(moment.at),
    }
}

/// Formats a time according to RFC 3339.
fn format_time(time: WallTime) -> String {
    let nanos = i128::from(time.as_unix_millis()) * 1_000_000;
    let time = OffsetDateTime::from_unix_timestamp_nanos(nanos).ok();
    let text = time.and_then(|time| time.format(&Rfc3339).ok());
    text.unwrap_or_else(|| "an invalid time".to_owned())
}

fn describe_earliest(from: Option<WallTime>) -> String {
    match from {
        Some(from) => format!("the earliest moment that can be restored is {}", format_time(from)),
        None => "no moment can be restored".to_owned(),
    }
}

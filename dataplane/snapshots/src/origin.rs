//! Initial data of a stream: other streams at some moment or at their seals, or an RDB file.
//! Guarantees that the initial data is created completely or not at all. For a moment, it contains
//! exactly the records that were written up to then; for "now", every acknowledged record. Errors say what is missing.
//! A job that joins many streams stops between two of them if others wait. The next job continues from its checkpoint.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tenure_log::Description;
use tenure_types::{Lsn, StreamId, TenantId, WallTime};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::sleep;
use tracing::info;

use crate::archive::covered_to;
use crate::history::{Batch, History, HistoryError};
use crate::names::{SnapshotName, import};
use crate::objects::ObjectError;
use crate::orders::{Moment, Order, Origin, Source};
use crate::parser::{Answer, Import, Parser, ParserError, Reason, Request};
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

/// Joined data of the first sources of an origin, in a file without a manifest. Jobs are correct without it.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    sources: Vec<Source>,
    file: Snapshot,
}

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
        source: Reason,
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
    /// The parser failed.
    #[error(transparent)]
    Parser(#[from] ParserError),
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
    /// Creates the snapshot with the initial data, unless the stream has a snapshot already. May only advance the checkpoint instead.
    pub(crate) async fn begin(
        &self,
        parser: &mut Parser,
        order: &Order,
        origin: &Origin,
        checkpoint: &mut Option<Checkpoint>,
    ) -> Result<(), OriginError> {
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
        let (data, only) = match origin {
            Origin::Moments(sources) => self.joined(parser, sources, order, false, checkpoint.as_ref()).await?,
            Origin::Parents(sources) => {
                let (data, only) = self.joined(parser, sources, order, true, checkpoint.as_ref()).await?;
                // The child has served since the last seal, so later moments are in its own stream.
                begun_at = data.written_at;
                (data, only)
            }
            Origin::RdbFile(file) => (self.import(parser, file, order, begun_at).await?, None),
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
        let next = match only {
            Some(sources) => {
                let name = SnapshotName { unique, ..name };
                let manifest = self.store.put_file(draft, data, name, parser).await?;
                let file = Snapshot { name, manifest };
                Some(Checkpoint { sources, file })
            }
            None => {
                self.put_initial(draft, data, unique, parser).await?;
                None
            }
        };
        if let Some(old) = std::mem::replace(checkpoint, next) {
            self.store.remove_file(old.file.manifest.file.as_str().into()).await;
        }
        Ok(())
    }

    async fn put_initial(&self, draft: Draft, data: Data, unique: u64, parser: &mut Parser) -> Result<(), OriginError> {
        let stream = draft.stream;
        match self.store.put(draft, data, SnapshotName::ORIGIN, unique, parser).await {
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
    /// must also cope with records that combine keys of several slots. If it stops early, it also returns the sources that it has joined.
    async fn joined(
        &self,
        parser: &mut Parser,
        sources: &[Source],
        order: &Order,
        are_parents: bool,
        checkpoint: Option<&Checkpoint>,
    ) -> Result<(Data, Option<Vec<Source>>), OriginError> {
        let (mut joined, mut first, began) = (Data::EMPTY, 0, self.clock.boot());
        if let Some(checkpoint) = checkpoint.filter(|checkpoint| sources.starts_with(&checkpoint.sources))
            && let Some(data) = self.load(parser, &checkpoint.file).await?
        {
            parser.join([order.slots.clone(), order.slots.clone()]).await?;
            (joined, first) = (data, checkpoint.sources.len());
        }
        let deadline = self.deadline(self.clock.boot().elapsed_since(began), 1);
        for (index, (moment, slots)) in sources.iter().enumerate().skip(first) {
            if index > first && self.clock.boot() >= deadline.at && self.is_awaited.load(Relaxed) {
                return Ok((joined, Some(sources[..index].to_vec())));
            }
            let (data, is_sealed) = self.moment(parser, *moment).await?;
            joined.engine_version = joined.engine_version.max(data.engine_version);
            joined.written_at = joined.written_at.max(data.written_at);
            if !are_parents {
                // The copy continues from the requested moment. With the current time of this machine, keys could expire too early.
                joined.written_at = joined.written_at.max(moment.at);
            }
            if are_parents && !is_sealed {
                return Err(OriginError::NotSealed { stream: moment.stream });
            }
            let bytes = parser.join([slots.clone(), order.slots.clone()]).await?.memory_bytes;
            // A child is in service already, whatever its size.
            if !are_parents && bytes > order.data_bytes_max() {
                return Err(OriginError::Larger { bytes });
            }
            let memory_bytes_max = parser.reserved_bytes;
            if bytes > memory_bytes_max && memory_bytes_max < self.memory_bytes_max && index + 1 < sources.len() {
                return Err(ReplayError::TooLarge { memory_bytes_max }.into());
            }
        }
        Ok((joined, None))
    }

    /// Gives the parser the data of a stream at some moment. Returns its description, and whether it is sealed.
    async fn moment(&self, parser: &mut Parser, moment: Moment) -> Result<(Data, bool), OriginError> {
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
        let before = self.before(parser, &contents, moment, description).await?;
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
        let mut replaying = Replaying::begin(parser, data, can_wait.then_some(deadline));
        let (mut is_past, mut is_cut) = (false, false);
        while !is_past && !is_cut {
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
            is_cut = !replaying.add(records).await?;
        }
        // If the moment lies within a turn, the data is that before the turn.
        let (data, End::Complete(summary)) = replaying.finish(is_cut).await? else {
            return Err(OriginError::Behind { stream });
        };
        if description.is_none() && !is_past && !summary.is_sealed {
            let known = contents.snapshots.last().map(|newest| newest.manifest.begun_at);
            let to = known.map_or(data.written_at, |known| known.max(data.written_at));
            let is_short = if upto.is_some() { end < upto } else { at > to };
            if is_short {
                return Err(OriginError::TooLate { moment, to });
            }
        }
        Ok((data, summary.is_sealed))
    }

    /// Returns the newest intact snapshot that contains neither later records nor records that the log has lost. Without one, a stream that
    /// began empty is replayed from its first record.
    async fn before(
        &self,
        parser: &mut Parser,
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
            if let Some(data) = self.load(parser, snapshot).await? {
                return Ok(Some((data, position)));
            }
        }
        let began_with_data = moment.begins_with_data || contents.began_with_data();
        Ok((!began_with_data).then(|| (Data::EMPTY, LogPosition::start_of(moment.stream))))
    }

    /// Gives the parser those keys of an RDB file that belong to the shard.
    async fn import(&self, parser: &mut Parser, file: &str, order: &Order, now: WallTime) -> Result<Data, OriginError> {
        let path = import(file).ok_or_else(|| OriginError::NoImport { file: file.to_owned() })?;
        if !self.store.objects.is_regular_file(&path).await? {
            return Err(OriginError::NoFile { file: file.to_owned() });
        }
        let found = self.store.objects.head(&path).await?;
        let can_grow = parser.reserved_bytes < order.data_bytes_max().min(self.memory_bytes_max);
        let memory_bytes_max = (parser.reserved_bytes.min(order.data_bytes_max()))
            .saturating_add(PARSER_BYTES)
            .min(self.memory_bytes_max);
        let unpacked_bytes = found.size.saturating_mul(COMPRESSION_RATIO_MAX);
        let import = Import {
            slots: order.slots.clone(),
            now,
            unpacked_bytes_max: unpacked_bytes.saturating_add(self.memory_bytes_max),
            memory_bytes_max,
            shard_bytes_max: order.memory_bytes_max,
        };
        let peer = parser.peer()?;
        peer.send(&Request::Import(import), &[]).await?;
        let check = |read: Result<_, _>| read.map(drop).map_err(OriginError::Store);
        let (file, shard) = (file.to_owned(), order.shard.clone());
        Err(match self.store.give_file(peer, &path, found.size, check).await? {
            Answer::Done => {
                return Ok(Data {
                    written_at: now,
                    ..Data::EMPTY
                });
            }
            Answer::TooLarge if can_grow => ReplayError::TooLarge { memory_bytes_max }.into(),
            Answer::TooLarge if memory_bytes_max == self.memory_bytes_max => OriginError::SnapshotterFull {
                file,
                shard,
                memory_bytes_max,
            },
            Answer::TooLarge | Answer::ShardFull => {
                let memory_bytes_max = order.memory_bytes_max.unwrap_or(u64::MAX);
                OriginError::ShardFull {
                    file,
                    shard,
                    memory_bytes_max,
                }
            }
            Answer::Unreadable(source) => {
                sleep(GROWTH_CHECK_PAUSE).await;
                match self.store.objects.head(&path).await? == found {
                    true => OriginError::Rdb { file, source },
                    false => OriginError::Growing { file },
                }
            }
            Answer::More | Answer::Summary(_) | Answer::Piece | Answer::Written(_) => ParserError::Invalid.into(),
        })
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

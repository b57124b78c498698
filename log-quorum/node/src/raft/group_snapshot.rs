//! Group snapshots, which replace purged entries of a log group on a node. Each group has one file with the stream
//! table as of one entry, and all records that were not trimmed by then.
//! A snapshot is used only if it is complete on this disk, all checksums match, and each stream has all records from
//! its trim point to its tail. A replaced snapshot stays readable while it is referenced. `state_machine` installs
//! snapshots, and `purging` decides when to make one.

mod build;
mod contents;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use openraft::storage::SnapshotMeta;
use prost::Message;
use tenure_log_protocol::DecodeError;
use tenure_log_storage::{BlockFile, BlockFileError, BlockFileWriter, Disk, FinishedBlockFile, block_checksum};
use tenure_types::{GroupId, Lsn, StreamId, WallTime};
use tenure_wire::log_v1 as wire;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};

pub(crate) use self::build::CapturedState;
pub(crate) use self::contents::{Contents, GroupIdentity};
use self::contents::{Head, SnapshotReader};
use super::format::Formats;
use super::log_store::LogStore;
use super::stored::Unreadable;
use super::types::{LeaderId, LogId, Membership};
use crate::disk_budget::{CountedBytes, DiskBudget};
use crate::group::index::BlockRun;

/// Last entry covered by a snapshot, and the members as of that entry.
pub(crate) type Meta = SnapshotMeta<LeaderId, Membership>;

/// Error while making, reading or receiving a group snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The file could not be read or written.
    #[error(transparent)]
    File(#[from] BlockFileError),
    /// A block has unexpected content, because of a newer version or a bug.
    #[error("block {block} of the group snapshot cannot be read: {why}")]
    Block {
        /// Number of the block.
        block: u32,
        /// Problem with the block.
        why: &'static str,
    },
    /// The members could not be decoded.
    #[error(transparent)]
    Members(#[from] Unreadable),
    /// The stream table could not be decoded.
    #[error("the stream table of the group snapshot cannot be read")]
    Table(#[from] DecodeError),
    /// An untrimmed record is missing.
    #[error("the group snapshot lacks the record at {at} of {stream}")]
    Incomplete {
        /// The stream.
        stream: StreamId,
        /// Position of the missing record.
        at: Lsn,
    },
    /// The journal could not be read.
    #[error("the journal cannot be read for the group snapshot")]
    Journal(#[source] io::Error),
    /// The snapshot would exceed the disk budget.
    #[error("a group snapshot of {bytes} bytes would exceed the disk cap of the log")]
    NoSpace {
        /// Maximum size of the snapshot.
        bytes: u64,
    },
    /// A received block does not match its checksum.
    #[error("block {block} of a group snapshot was corrupted in transit")]
    Changed {
        /// Number of the block.
        block: u32,
    },
    /// The snapshot belongs to another group: the file was copied from another folder, or the sender has a bug.
    #[error("the group snapshot is of {found}, not of {expected}")]
    Foreign {
        /// Group of the snapshot.
        found: GroupIdentity,
        /// Expected group.
        expected: GroupIdentity,
    },
    /// Another snapshot is being received, or the file of an interrupted one is not removed yet.
    #[error("this node is already receiving a group snapshot")]
    Busy,
    /// Entries were purged, but the snapshot that covers them is missing. The node must not vote.
    #[error("the journal of {group} begins after entry {purged}, but {file} does not cover the entries before that")]
    Lost {
        /// The group.
        group: GroupId,
        /// Last purged entry.
        purged: u64,
        /// Name of the missing snapshot file.
        file: String,
    },
}

impl SnapshotError {
    /// Whether only disk space is missing. Then the journal stays as it is, and the snapshot can be made later.
    pub(crate) fn is_no_space(&self) -> bool {
        match self {
            Self::NoSpace { .. } => true,
            Self::File(error) => error.is_no_space(),
            Self::Block { .. }
            | Self::Members(_)
            | Self::Table(_)
            | Self::Incomplete { .. }
            | Self::Journal(_)
            | Self::Changed { .. }
            | Self::Foreign { .. }
            | Self::Busy
            | Self::Lost { .. } => false,
        }
    }
}

impl From<SnapshotError> for io::Error {
    /// The kind is `Unsupported` if the data only needs a newer version of this node.
    fn from(error: SnapshotError) -> Self {
        if let SnapshotError::Members(unreadable) = error {
            return unreadable.into();
        }
        let is_newer = matches!(error, SnapshotError::File(BlockFileError::Version { .. }));
        let kind = if is_newer {
            io::ErrorKind::Unsupported
        } else {
            io::ErrorKind::Other
        };
        io::Error::new(kind, error)
    }
}

/// Current group snapshot on this disk.
pub(crate) struct GroupSnapshot {
    head: Head,
    file: BlockFile,
    /// Whether a newer snapshot has replaced this one.
    is_replaced: watch::Sender<bool>,
    /// Number of voters to which the snapshot is being sent.
    sendings: AtomicUsize,
    _space: CountedBytes,
}

impl GroupSnapshot {
    fn new(head: Head, file: BlockFile, space: CountedBytes) -> Self {
        Self {
            head,
            file,
            is_replaced: watch::Sender::new(false),
            sendings: AtomicUsize::new(0),
            _space: space,
        }
    }

    /// Returns the last covered entry and the members as of it.
    pub(crate) fn meta(&self) -> &Meta {
        &self.head.meta
    }

    /// Returns the last covered entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.head.meta.last_log_id
    }

    /// Marks the snapshot as replaced by a newer one.
    pub(crate) fn replace(&self) {
        self.is_replaced.send_replace(true);
    }

    /// Whether a newer snapshot has replaced this one.
    pub(crate) fn is_replaced(&self) -> bool {
        *self.is_replaced.borrow()
    }

    /// Waits until a newer snapshot has replaced this one.
    pub(crate) async fn replaced(&self) {
        // Never fails: the sender lives as long as `self`.
        let _ = self.is_replaced.subscribe().wait_for(|replaced| *replaced).await;
    }

    /// Whether the snapshot is being sent to another voter.
    pub(crate) fn is_being_sent(&self) -> bool {
        self.sendings.load(Ordering::Relaxed) > 0
    }

    /// Records that sending to one more voter has begun.
    pub(super) fn begin_sending(&self) {
        self.sendings.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that sending to one voter has ended.
    pub(super) fn end_sending(&self) {
        self.sendings.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the time at which the snapshot was made, by the clock of that node.
    pub(crate) fn made_at(&self) -> WallTime {
        self.head.made_at
    }

    /// Returns the size of the file in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.file.bytes()
    }

    /// Returns the number of blocks.
    pub(crate) fn blocks(&self) -> u32 {
        self.file.blocks()
    }

    /// Returns the stored bytes of a block. May block.
    pub(crate) fn block(&self, number: u32) -> Result<Bytes, SnapshotError> {
        let missing = SnapshotError::Block {
            block: number,
            why: "it does not exist",
        };
        self.file.read(number)?.ok_or(missing)
    }

    /// Returns the file, for a check of its data.
    pub(crate) fn file(&self) -> &BlockFile {
        &self.file
    }

    /// Returns the records of a block. May block.
    pub(crate) fn records(&self, number: u32) -> Result<wire::GroupSnapshotRecords, SnapshotError> {
        let body = self.block(number)?;
        let block = wire::GroupSnapshotBlock::decode(body)
            .ok()
            .and_then(|block| block.block);
        match block {
            Some(wire::group_snapshot_block::Block::Records(records)) => Ok(records),
            Some(_) | None => Err(SnapshotError::Block {
                block: number,
                why: "it contains no records",
            }),
        }
    }
}

/// Location and settings of one group's snapshots. Clones share them.
#[derive(Clone)]
pub(crate) struct SnapshotFiles {
    /// Disk with the files.
    pub disk: Arc<dyn Disk>,
    /// Group of the snapshots.
    pub identity: GroupIdentity,
    /// Formats of the group on this node.
    pub formats: Formats,
    /// Disk budget.
    pub budget: Arc<DiskBudget>,
    /// Permit to receive a snapshot.
    pub incoming: Incoming,
}

/// Limits the received snapshots to one at a time, because they all use the same file name. The permit belongs to the
/// file, not to the receiving call: after a call is cancelled, disk operations may continue and must not touch the file
/// of the next attempt.
#[derive(Clone, Default)]
pub(crate) struct Incoming(Arc<Mutex<()>>);

/// Permit to receive a snapshot. Must be dropped after the file, that is, once the file is removed or moved into place.
type ReceivePermit = OwnedMutexGuard<()>;

/// Complete and synced snapshot that is not the current one yet. Dropping it removes the file.
pub(crate) struct BuiltSnapshot {
    /// Locations of the records in the file.
    pub runs: Vec<(StreamId, BlockRun)>,
    head: Head,
    file: FinishedBlockFile,
    space: CountedBytes,
    /// Set for a snapshot that was received from another node.
    permit: Option<ReceivePermit>,
}

impl BuiltSnapshot {
    /// Returns the last covered entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.head.meta.last_log_id
    }
}

/// Snapshot that is being received from another node, block by block.
pub(crate) struct Receiving {
    file: BlockFileWriter,
    reader: SnapshotReader,
    space: CountedBytes,
    permit: ReceivePermit,
}

/// Completely received and synced snapshot that is not installed yet. Dropping it removes the file.
pub(crate) struct Received {
    made: BuiltSnapshot,
    contents: Contents,
}

impl SnapshotFiles {
    /// Returns the files of a group of quorum 1, for which there is always space.
    #[cfg(test)]
    pub(crate) fn for_tests(disk: Arc<dyn Disk>, group: GroupId) -> Self {
        let quorum = tenure_log_storage::QuorumId::new(1);
        Self {
            disk,
            identity: GroupIdentity { quorum, group },
            formats: Formats::default(),
            budget: DiskBudget::for_snapshots(),
            incoming: Incoming::default(),
        }
    }

    /// Returns the file name of the current snapshot.
    pub(crate) fn name(&self) -> String {
        format!("group-{}.snapshot", self.identity.group.get())
    }

    fn unfinished_name(&self) -> String {
        format!("{}.new", self.name())
    }

    fn incoming_name(&self) -> String {
        format!("{}.received", self.name())
    }

    /// Reads and checks the whole current snapshot, if there is one, and removes files left by a crash. May block.
    pub(crate) fn open(&self) -> Result<Option<(GroupSnapshot, Contents)>, SnapshotError> {
        for leftover in [self.unfinished_name(), self.incoming_name()] {
            BlockFileWriter::discard(&*self.disk, &leftover)?;
        }
        let mut reader = SnapshotReader::new(self.formats.clone());
        let opened = BlockFile::open(&*self.disk, &self.name(), |number, body| reader.add(number, body))?;
        let Some(file) = opened else { return Ok(None) };
        let contents = reader.finish(self.identity)?;
        let space = self.budget.snapshots.add(file.bytes());
        Ok(Some((GroupSnapshot::new(contents.head.clone(), file, space), contents)))
    }

    /// Writes a snapshot of `captured` next to the current one. Slow: reads and copies all records in pieces.
    pub(crate) fn build(
        &self,
        captured: CapturedState,
        journal: &LogStore,
        made_at: WallTime,
    ) -> Result<BuiltSnapshot, SnapshotError> {
        let space = self.reserve_space(captured.bytes_max(), None)?;
        let _copying = self.budget.copying.add(captured.index.charged_bytes());
        let head = Head {
            meta: captured.meta.clone(),
            made_at,
            identity: self.identity,
            newest_member: captured.newest_member,
        };
        let mut file = BlockFileWriter::create(Arc::clone(&self.disk), &self.unfinished_name())?;
        let runs = captured.write(&head, journal, &mut file)?;
        self.made(head, runs, file, space, None)
    }

    /// Begins to receive a snapshot of about `bytes` from another node. Fails if another one is being received.
    pub(crate) fn receive(&self, bytes: u64) -> Result<Receiving, SnapshotError> {
        let permit = Arc::clone(&self.incoming.0).try_lock_owned();
        let permit = permit.map_err(|_| SnapshotError::Busy)?;
        let space = self.reserve_space(bytes, Some(self.identity.group))?;
        let file = BlockFileWriter::create(Arc::clone(&self.disk), &self.incoming_name())?;
        let reader = SnapshotReader::new(self.formats.clone());
        Ok(Receiving {
            file,
            reader,
            space,
            permit,
        })
    }

    /// Completes a received snapshot and syncs it to this disk.
    pub(crate) fn received(&self, receiving: Receiving) -> Result<Received, SnapshotError> {
        // Variables are dropped in reverse order of their declaration.
        let Receiving {
            permit,
            space,
            reader,
            file,
        } = receiving;
        let contents = reader.finish(self.identity)?;
        let made = self.made(contents.head.clone(), contents.runs.clone(), file, space, Some(permit))?;
        Ok(Received { made, contents })
    }

    /// Copies a snapshot as if it had been received.
    pub(crate) fn copy(&self, snapshot: &GroupSnapshot) -> Result<Received, SnapshotError> {
        let mut receiving = self.receive(snapshot.bytes())?;
        for number in 0..snapshot.blocks() {
            let body = snapshot.block(number)?;
            let checksum = block_checksum(number, &body);
            receiving.add(body, checksum)?;
        }
        self.received(receiving)
    }

    /// Makes a snapshot the current one. Entries may be purged only after this.
    pub(crate) fn place(&self, made: BuiltSnapshot) -> Result<GroupSnapshot, SnapshotError> {
        let BuiltSnapshot {
            permit,
            head,
            file,
            space,
            ..
        } = made;
        let file = file.place(&self.name())?;
        // The name of the received file is free from here on.
        drop(permit);
        Ok(GroupSnapshot::new(head, file, space))
    }

    fn made(
        &self,
        head: Head,
        runs: Vec<(StreamId, BlockRun)>,
        file: BlockFileWriter,
        space: CountedBytes,
        permit: Option<ReceivePermit>,
    ) -> Result<BuiltSnapshot, SnapshotError> {
        let file = file.finish()?;
        // The first count was an estimate.
        drop(space);
        let space = self.budget.snapshots.add(file.bytes());
        Ok(BuiltSnapshot {
            runs,
            head,
            file,
            space,
            permit,
        })
    }

    fn reserve_space(&self, bytes: u64, replaced: Option<GroupId>) -> Result<CountedBytes, SnapshotError> {
        if self.budget.fits_snapshot(bytes, replaced) {
            Ok(self.budget.snapshots.add(bytes))
        } else {
            Err(SnapshotError::NoSpace { bytes })
        }
    }
}

impl Receiving {
    /// Writes the next block. May block.
    pub(crate) fn add(&mut self, body: Bytes, checksum: u32) -> Result<(), SnapshotError> {
        let block = self.file.next_block();
        if block_checksum(block, &body) != checksum {
            return Err(SnapshotError::Changed { block });
        }
        self.file.push(&body)?;
        self.reader.add(block, body)
    }

    /// Returns the number of received blocks.
    pub(crate) fn blocks(&self) -> u32 {
        self.file.next_block()
    }
}

impl Received {
    /// Returns the last covered entry and the members as of it.
    pub(crate) fn meta(&self) -> &Meta {
        &self.made.head.meta
    }

    /// Returns the contents, and the file to put in place.
    pub(crate) fn into_parts(self) -> (Contents, BuiltSnapshot) {
        (self.contents, self.made)
    }
}

#[cfg(test)]
mod tests;

//! openraft's log storage of one group, in the node's write-ahead log.
//! Votes and entries of a group are written in order. An entry is readable as soon as `append` returns, and
//! acknowledged only after it is synced. No operation waits for disk space: openraft's core calls them, and freeing
//! space needs that core. Instead, callers that give openraft something to write first wait for
//! [`wait_for_capacity`](LogStore::wait_for_capacity). `storage` handles files and checksums.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use openraft::OptionalSend;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use tenure_log_storage::{Done, ReadError, Wal};
use tenure_types::GroupId;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use super::format::Formats;
use super::stored;
use super::types::{Entry, LogId, TypeConfig, Vote};

/// Maximum number of bytes queued in the write-ahead log before new writes must wait. A disk that cannot keep up then
/// slows its groups down instead of filling the memory.
const QUEUED_BYTES_MAX: u64 = 64 << 20;

/// Interval between checks for capacity that no flush announces, for example after a file was created or disk space was
/// freed.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Maximum number of bytes of entries read at once for replication and apply. A larger entry is read alone.
const READ_BYTES_MAX: usize = 1 << 20;

/// Execution of blocking reads from the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColdReads {
    /// On tokio's threads for blocking work, so that the group continues.
    OffThread,
    /// On the calling thread. For simulated disks, which respond at once, so that a seed replays exactly.
    Inline,
}

impl ColdReads {
    /// Runs `work`, which may block.
    pub(crate) async fn run<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        match self {
            Self::Inline => Ok(work()),
            Self::OffThread => tokio::task::spawn_blocking(work).await.map_err(io::Error::other),
        }
    }
}

/// Raft log of one group. Clones are handles to the same log.
#[derive(Clone)]
pub(crate) struct LogStore {
    wal: Wal,
    group: GroupId,
    cold_reads: ColdReads,
    /// Notified when writes of any group are synced.
    flushed: Flushed,
    formats: Formats,
}

/// Notification for synced writes, shared by all groups of a node: they share the limit for queued bytes, so each must
/// be notified of the others' syncs. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Flushed(Arc<Notify>);

impl LogStore {
    /// Returns the recovered log of `group`.
    pub(crate) fn new(wal: Wal, flushed: Flushed, group: GroupId, cold_reads: ColdReads) -> Self {
        Self {
            wal,
            group,
            cold_reads,
            flushed,
            formats: Formats::default(),
        }
    }

    /// Uses the formats of the group on this node.
    pub(crate) fn in_formats(self, formats: &Formats) -> Self {
        Self {
            formats: formats.clone(),
            ..self
        }
    }

    /// Returns the write-ahead log that all groups of the node share.
    pub(crate) fn journal(&self) -> &Wal {
        &self.wal
    }

    /// Returns the formats of the group on this node.
    pub(crate) fn formats(&self) -> &Formats {
        &self.formats
    }

    /// Returns the existing entries in `range`, in order. Stops after `bytes_max`, but returns at least one.
    pub(crate) async fn entries(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let stored = self.read(range, bytes_max).await?;
        let decode = |(_, bytes)| stored::decode_entry(bytes, &self.formats);
        let decoded = stored.into_iter().map(decode);
        Ok(decoded.collect::<Result<_, _>>()?)
    }

    async fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>> {
        if let Some(cached) = self.wal.read_cached(self.group, range.clone(), bytes_max) {
            return Ok(cached);
        }
        let (wal, group) = (self.wal.clone(), self.group);
        let read: Result<_, ReadError> = self.cold_reads.run(move || wal.read(group, range, bytes_max)).await?;
        read.map_err(io::Error::other)
    }

    /// Returns an entry if it is cached in memory.
    pub(crate) fn cached(&self, index: u64) -> Option<Entry> {
        let (_, bytes) = self.wal.read_cached(self.group, index..index + 1, 0)?.pop()?;
        // An undecodable entry causes an error when it is read from the disk.
        stored::decode_entry(bytes, &self.formats).ok()
    }

    /// Same as [`entries`](Self::entries), but may block.
    pub(crate) fn read_now(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let stored = self.wal.read(self.group, range, bytes_max).map_err(io::Error::other)?;
        let decode = |(_, bytes)| stored::decode_entry(bytes, &self.formats);
        let decoded = stored.into_iter().map(decode);
        Ok(decoded.collect::<Result<_, _>>()?)
    }

    /// Returns the setting for blocking reads.
    pub(crate) fn cold_reads(&self) -> ColdReads {
        self.cold_reads
    }

    /// Returns the first entry in the log.
    pub(crate) fn first(&self) -> Option<u64> {
        self.wal.state(self.group).first
    }

    /// Returns the last purged entry.
    pub(crate) fn purged(&self) -> Option<u64> {
        self.wal.state(self.group).purged.map(|purged| purged.index)
    }

    /// Returns the last entry before the newest segments, which together have at least `bytes`.
    pub(crate) fn last_before_newest(&self, bytes: u64) -> Option<u64> {
        self.wal.last_before_newest(self.group, bytes)
    }

    /// Continues the log after a snapshot up to `last`, if a crash interrupted this. Removes entries beyond `last` if
    /// they have a different history: they were never committed.
    pub(crate) async fn continue_after(&mut self, last: LogId) -> io::Result<()> {
        let state = self.get_log_state().await?;
        let is_covered = state.last_purged_log_id == Some(last);
        let found = self.entries(last.index..last.index + 1, 0).await?;
        let holds_it = found.first().is_some_and(|entry| entry.log_id == last);
        if !is_covered && !holds_it {
            self.truncate_after(Some(last)).await?;
            self.purge(last).await?;
        }
        Ok(())
    }

    /// Waits until the write-ahead log has capacity. Callers must wait here before they give openraft entries to write.
    pub(crate) async fn wait_for_capacity(&self) {
        loop {
            // Registered before the check, so that a sync in between is not missed.
            let flushed = self.flushed.0.notified();
            if self.has_capacity() {
                return;
            }
            let _ = timeout(CHECK_INTERVAL, flushed).await;
        }
    }

    /// Whether the write-ahead log has capacity. On a full disk the queue must fit into the existing files, because a
    /// vote is written after it. One entry is always accepted, to detect when the disk has space again.
    fn has_capacity(&self) -> bool {
        let usage = self.wal.usage();
        usage.queued_bytes == 0 || usage.queued_bytes < QUEUED_BYTES_MAX.min(usage.writable_bytes / 2)
    }

    /// Waits until all appended entries are synced.
    pub(crate) async fn flushed(&self) {
        let (synced, receiver) = oneshot::channel();
        let done = Done::Each(Box::new(move || {
            let _ = synced.send(());
        }));
        self.wal.append(self.group, Vec::new(), done);
        if receiver.await.is_err() {
            // The disk has failed, and the process is about to end.
            std::future::pending().await
        }
    }

    /// Whether the group has or had entries on this node. Read from the journal, because openraft publishes its state
    /// only after its core has started.
    pub(crate) fn has_entries(&self) -> bool {
        let state = self.wal.state(self.group);
        state.last.is_some() || state.purged.is_some()
    }

    /// Whether the group has begun on this node: it has entries or a vote.
    pub(crate) fn has_begun(&self) -> bool {
        self.has_entries() || self.wal.state(self.group).vote.is_some()
    }

    fn vote(&self) -> io::Result<Option<Vote>> {
        let stored = self.wal.state(self.group).vote;
        let decode = |vote| stored::decode_vote(vote, &self.formats);
        Ok(stored.map(decode).transpose()?)
    }

    /// Limits `range` to the indexes that are in the log.
    fn clamped(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let state = self.wal.state(self.group);
        let (first, after_last) = match (state.first, state.last) {
            (Some(first), Some(last)) => (first, last.saturating_add(1)),
            _ => (0, 0),
        };
        start.max(first)..end.min(after_last)
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let mut wanted = self.clamped(&range);
        let mut entries = Vec::new();
        while wanted.start < wanted.end {
            let read = self.entries(wanted.clone(), READ_BYTES_MAX).await?;
            let Some(last) = read.last() else { break };
            wanted.start = last.log_id.index + 1;
            entries.extend(read);
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.vote()
    }

    /// Returns the entries in pieces, because a restart may apply the whole log.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let pieces = futures::stream::try_unfold((self.clone(), self.clamped(&range)), |(store, wanted)| async move {
            if wanted.start >= wanted.end {
                return Ok::<_, io::Error>(None);
            }
            let entries = store.entries(wanted.clone(), READ_BYTES_MAX).await?;
            let read_to = entries.last().map_or(wanted.end, |last| last.log_id.index + 1);
            let piece = futures::stream::iter(entries.into_iter().map(Ok));
            Ok(Some((piece, (store, read_to..wanted.end))))
        });
        Box::pin(pieces.try_flatten())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let entries = self.entries(start..end, READ_BYTES_MAX).await?;
        // If the entries of a running request are purged, it asks again. It must not get later entries instead.
        let begins_there = entries.first().is_some_and(|entry| entry.log_id.index == start);
        Ok(if begins_there { entries } else { Vec::new() })
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.wal.state(self.group);
        let purged = state
            .purged
            .map(|purged| stored::decode_log_id(purged.mark, &self.formats))
            .transpose()?;
        let last = match state.last {
            Some(last) => self.entries(last..last + 1, READ_BYTES_MAX).await?.pop(),
            None => None,
        };
        Ok(LogState {
            last_purged_log_id: purged,
            last_log_id: last.map(|entry| entry.log_id()).or(purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let (synced, receiver) = oneshot::channel();
        let done = Done::Each(Box::new(move || {
            // Fails if the caller has given up.
            let _ = synced.send(());
        }));
        let stored = stored::encode_vote(vote, &self.formats);
        self.wal.save_vote(self.group, stored, done);
        // Dropped without a result: the disk has failed, and the process is about to end.
        receiver
            .await
            .map_err(|_| io::Error::other("the vote was not written to the disk"))
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        if let Some(committed) = committed {
            let mark = stored::encode_log_id(&committed, &self.formats);
            self.wal.save_committed(self.group, mark);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let stored = self.wal.state(self.group).committed;
        let decode = |mark| stored::decode_log_id(mark, &self.formats);
        Ok(stored.map(decode).transpose()?)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let encoded: Vec<_> = entries
            .into_iter()
            .map(|entry| (entry.log_id.index, stored::encode_entry(&entry, &self.formats)))
            .collect();
        let flushed = self.flushed.clone();
        // openraft treats a completion as a watermark, so the last one of a batch is enough.
        let done = Done::Watermark(Box::new(move || {
            callback.io_completed(Ok(()));
            flushed.0.notify_waiters();
        }));
        self.wal.append(self.group, encoded, done);
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        // Not awaited: later appends are queued after it and are acknowledged only with it.
        self.wal
            .truncate_after(self.group, last_log_id.map(|log_id| log_id.index), Done::Nothing);
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let mark = stored::encode_log_id(&log_id, &self.formats);
        self.wal.purge(self.group, log_id.index, mark, Done::Nothing);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{Batch, LeaderId};
    use futures::FutureExt;
    use openraft::EntryPayload;
    use tenure_log_storage::fault::SimDisk;
    use tenure_log_storage::{WalOptions, WalWriter, Wrote};

    fn open_wal(disk: SimDisk, groups: u32) -> (Wal, WalWriter) {
        let options = WalOptions {
            segment_bytes: 1 << 20,
            ..WalOptions::default()
        };
        Wal::open(Arc::new(disk), groups, options).unwrap()
    }

    /// Logs of two groups on one node, with a writer that the test drives.
    fn stores() -> (LogStore, LogStore, WalWriter) {
        let (wal, writer) = open_wal(SimDisk::new(), 2);
        let flushed = Flushed::default();
        let store = |group| LogStore::new(wal.clone(), flushed.clone(), GroupId::new(group), ColdReads::Inline);
        (store(0), store(1), writer)
    }

    fn entry(index: u64, bytes: usize) -> Entry {
        let leader_id = LeaderId { term: 1, node_id: 1 };
        let batch = Batch(Bytes::from(vec![0; bytes]));
        Entry::new(LogId::new(leader_id, index), EntryPayload::Normal(batch))
    }

    #[test]
    fn an_append_by_openraft_never_waits_for_the_disk() {
        let (mut store, _, _writer) = stores();
        for index in 0..2 {
            let much = usize::try_from(QUEUED_BYTES_MAX).unwrap();
            let append = store.append([entry(index, much)], IOFlushed::noop());
            append.now_or_never().expect("openraft's core continues").unwrap();
        }
    }

    #[tokio::test]
    async fn a_group_that_waits_for_capacity_is_notified_of_other_groups_syncs() {
        let (mut busy, idle, mut writer) = stores();
        idle.wait_for_capacity().now_or_never().expect("the queue is empty");
        let append = busy.append([entry(0, 1 << 20)], IOFlushed::noop());
        append.await.unwrap();
        let mut waiting = Box::pin(idle.wait_for_capacity());
        assert!(waiting.as_mut().now_or_never().is_none(), "the queue is full");
        assert!(matches!(writer.write_queued(), Ok(Wrote::Batch { .. })));
        waiting.now_or_never().expect("there is capacity again");
    }

    #[tokio::test]
    async fn a_vote_is_saved_on_a_full_disk_after_any_entries() {
        let disk = SimDisk::new();
        let (wal, mut writer) = open_wal(disk.clone(), 1);
        let mut store = LogStore::new(wal, Flushed::default(), GroupId::new(0), ColdReads::Inline);
        disk.capacity_bytes(Some(0));
        for index in 0.. {
            if store.wait_for_capacity().now_or_never().is_none() {
                break;
            }
            store.append([entry(index, 5000)], IOFlushed::noop()).await.unwrap();
            if index % 7 == 0 {
                let _ = writer.write_queued().unwrap();
            }
        }
        let vote = Vote::new(1, 1);
        let mut saving = Box::pin(store.save_vote(&vote));
        assert!(saving.as_mut().now_or_never().is_none());
        while matches!(writer.write_queued(), Ok(Wrote::Batch { .. })) {}
        saving.now_or_never().expect("the vote is synced").unwrap();
    }

    #[test]
    fn a_group_has_begun_after_its_first_vote_even_after_a_restart() {
        let disk = SimDisk::new();
        let open = || {
            let (wal, writer) = open_wal(disk.reopen(), 1);
            let store = LogStore::new(wal, Flushed::default(), GroupId::new(0), ColdReads::Inline);
            (store, writer)
        };
        let (mut store, mut writer) = open();
        assert!(!store.has_begun());
        let vote = Vote::new(1, 1);
        assert!(
            store.save_vote(&vote).now_or_never().is_none(),
            "the vote is not synced yet"
        );
        writer.write_queued().unwrap();
        drop((store, writer));
        let (mut store, mut writer) = open();
        assert!(store.has_begun() && !store.has_entries());
        let append = store.append([entry(0, 9)], IOFlushed::noop());
        append.now_or_never().unwrap().unwrap();
        writer.write_queued().unwrap();
        drop((store, writer));
        assert!(open().0.has_entries());
    }

    #[test]
    fn an_entry_is_read_as_soon_as_it_is_appended() {
        let (mut store, _, _writer) = stores();
        let append = store.append([entry(0, 9)], IOFlushed::noop());
        append.now_or_never().unwrap().unwrap();
        let read = store.try_get_log_entries(..).now_or_never().unwrap().unwrap();
        assert_eq!(read, [entry(0, 9)]);
    }
}

//! Recording of a sample of accesses.
//! Guarantees that every command on data is recorded by the keys that it looked up and changed, that the memory of a sample is bounded,
//! and that a command costs only a few comparisons more while there is no sample. If batches aren't taken in time, the rate falls, so the
//! keys that stay in the sample lose no access.

use std::time::Duration;

use tenure_types::WallTime;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Image;
use crate::collections::memory::class_bytes;
use crate::command::{BorrowedSpec, Flags, KeySpec};
use crate::eviction::Tracking;
use crate::{
    AccessKind, Args, Cause, Cursor, DatabaseNumber, Entry, KeyPosition, Observed, Observer, SampleBatch, SampleRate,
    SampledAccess,
};

/// Maximum number of accesses in a batch.
const ACCESSES_MAX: usize = 1 << 15;

/// Number of stored keys that are scanned for one batch. Takes about two milliseconds.
const SCANNED_AT_ONCE: usize = 1 << 13;

/// Memory that a small key takes besides its name and value, in bytes.
const NEW_KEY_BYTES: usize = 24;

/// Sample that is being recorded.
#[derive(Debug, Default)]
struct Recording {
    batch: SampleBatch,
    /// Keys whose values the running command has requested, and whether they existed.
    used: Vec<(KeyPosition, bool)>,
    /// Position at which the scan of the stored keys continues. `None` after its end.
    scan: Option<(DatabaseNumber, Cursor)>,
}

impl Image {
    /// Upper bound of the memory of a sample, in bytes.
    pub const SAMPLE_BYTES_MAX: usize = ACCESSES_MAX * size_of::<SampledAccess>();

    /// Returns the accesses since the last call, at this rate or a lower one. The first call begins the sample. With `scans` in that
    /// call, the first batches also contain the sampled keys that are stored.
    pub fn take_sample(&mut self, rate: SampleRate, scans: bool) -> SampleBatch {
        let mut recording: Box<Recording> = self.observers().remove().unwrap_or_else(|| {
            let scan = scans.then_some((DatabaseNumber::FIRST, Cursor::START));
            Box::new(Recording {
                scan,
                ..Recording::default()
            })
        });
        recording.batch.lower_rate(rate);
        self.scan_some(&mut recording);
        let mut batch = std::mem::take(&mut recording.batch);
        (recording.batch.rate, batch.is_scanning) = (batch.rate, recording.scan.is_some());
        self.observers().insert(recording);
        batch
    }

    /// Ends the sample, and frees its memory.
    pub fn end_sample(&mut self) {
        self.observers().remove::<Recording>();
    }

    /// Sets whether lookups count as hits and misses, for the command that runs next. As in Redis, those of GETEX and the sources of
    /// SUNIONSTORE do, and those of INCR don't.
    #[inline]
    pub fn count_hits_of(&mut self, spec: &BorrowedSpec<'_>, args: Args<'_>) {
        self.counts_hits = !spec.flags.has(Flags::WRITE)
            || match spec.keys {
                // The specs don't tell GETDEL from LPOP, GETSET from INCR, or MOVE from GETEX.
                [_] => match spec.name {
                    "set" => args.len() > 3 && is_read(spec, args),
                    "getset" | "getdel" => true,
                    "move" => false,
                    _ => !spec.flags.has(Flags::DENYOOM) && is_read(spec, args),
                },
                // Destinations are only peeked at.
                keys => keys.iter().any(|key| key.access == crate::command::Access::Read),
            };
    }

    /// Adds the command that has just run to the sample, if there is one.
    #[inline]
    pub fn sample_command(&mut self, spec: &BorrowedSpec<'_>, args: Args<'_>) {
        self.with_observer(|recording, image| image.record_command(recording, spec, args));
    }

    /// Adds a command that was refused for lack of memory to the sample, if there is one. With more memory it would have written its keys.
    pub fn sample_refused(&mut self, spec: &BorrowedSpec<'_>, args: Args<'_>) {
        self.with_observer(|recording, image| image.record_refused(recording, spec, args));
    }

    /// Notes that the running command requests the value of the key that it has just looked up.
    #[inline]
    pub(super) fn sample_use(&mut self, key: &[u8]) {
        self.with_observer(|recording: &mut Recording, image| {
            let exists = image
                .used
                .is_some_and(|position| image.keyspace.get(position, key).is_some());
            recording
                .used
                .extend(image.lookups.keys.last().map(|position| (*position, exists)));
        });
    }

    #[inline]
    pub(super) fn forget_sampled_uses(&mut self) {
        if let Some(recording) = self.observers().get_mut::<Recording>() {
            recording.used = Vec::new();
        }
    }

    #[cold]
    fn record_refused(&self, recording: &mut Recording, spec: &BorrowedSpec<'_>, args: Args<'_>) {
        let mut keys = Vec::new();
        spec.visit_keys(args, |at, key| keys.extend(args.get(at).filter(|_| key.writes())));
        let new_bytes = class_bytes(args.bytes() / keys.len().max(1)) + NEW_KEY_BYTES;
        for position in keys.into_iter().map(|key| self.keyspace.position(key)) {
            if let Some(key) = self.sampled_key(position, recording) {
                let mut access = access(AccessKind::Refused, key, self.keyspace.entry_at(position), self.now);
                access.bytes = access.bytes.max(u32::try_from(new_bytes).unwrap_or(u32::MAX));
                recording.add(access);
            }
        }
    }

    #[cold]
    fn record_command(&self, recording: &mut Recording, spec: &BorrowedSpec<'_>, args: Args<'_>) {
        let (mut used, is_read) = (std::mem::take(&mut recording.used), is_read(spec, args));
        // A key counts twice only if the request names it twice.
        if used.len() > 1 && used.len() > spec.key_positions(args).unwrap_or_default().len() {
            used.dedup_by_key(|(position, _)| *position);
        }
        for (position, existed) in used.iter().copied().filter(|_| is_read) {
            recording.batch.reads += 1;
            recording.batch.misses += u64::from(!existed);
            if let Some(key) = self.sampled_key(position, recording) {
                let kind = if existed { AccessKind::Hit } else { AccessKind::Miss };
                recording.add(access(kind, key, self.keyspace.entry_at(position), self.now));
            }
        }
        let found = used
            .iter()
            .filter_map(|(position, existed)| existed.then_some(position));
        let written = self.keyspace.written.keys.iter();
        match (spec.flags.has(Flags::WRITE), is_read) {
            (false, _) => {}
            (true, true) => self.record_write(recording, written, found),
            // A write uses the keys that it finds, such as the sources of SUNIONSTORE. A DEL counts even if its key was evicted before,
            // because a larger cache would still have had it.
            (true, false) => self.record_write(recording, written.chain(found), self.lookups.keys.iter()),
        }
    }

    /// Records those of the `changed` keys that exist now, and those of the `named` keys that don't. Evicted keys are only changed.
    fn record_write<'p>(
        &self,
        recording: &mut Recording,
        changed: impl Iterator<Item = &'p KeyPosition>,
        named: impl Iterator<Item = &'p KeyPosition>,
    ) {
        let changed = changed.map(|position| (*position, AccessKind::Write));
        let named = named.map(|position| (*position, AccessKind::Remove));
        let recorded = |(position, kind)| {
            let (key, entry) = (self.sampled_key(position, recording)?, self.keyspace.entry_at(position));
            (entry.is_some() == (kind == AccessKind::Write)).then(|| access(kind, key, entry, self.now))
        };
        let mut accesses = Vec::from_iter(changed.chain(named).filter_map(recorded));
        accesses.sort_unstable_by_key(|access| access.key);
        accesses.dedup();
        accesses.into_iter().for_each(|access| recording.add(access));
    }

    /// Returns the number of accesses in the batch that is being recorded.
    pub(super) fn sampled_count(&self) -> usize {
        let recording = self.keyspace.observers.get::<Recording>();
        recording.map_or(0, |recording| recording.batch.accesses.len())
    }

    /// Drops the changes that follow the first `count` accesses, because they were taken back. Some stay if the batch was taken or thinned meanwhile.
    pub(super) fn unsample_changes(&mut self, count: usize) {
        if let Some(recording) = self.observers().get_mut::<Recording>() {
            let accesses = &mut recording.batch.accesses;
            let mut later = accesses.split_off(count.min(accesses.len()));
            later.retain(|access| !matches!(access.kind, AccessKind::Write | AccessKind::Remove | AccessKind::Flush));
            accesses.append(&mut later);
        }
    }

    fn scan_some(&self, recording: &mut Recording) {
        // The scan can wait, so it needn't lower the rate.
        let has_space = recording.batch.accesses.len() <= ACCESSES_MAX / 2;
        let Some((number, from)) = recording.scan.filter(|_| has_space) else {
            return;
        };
        let next = self.keyspace.database(number).scan(from, SCANNED_AT_ONCE, |entry| {
            let position = self.keyspace.position(entry.key()).in_database(number);
            if let Some(key) = self.sampled_key(position, recording)
                && !self.is_expired(entry)
            {
                recording.add(access(
                    AccessKind::Stored,
                    key,
                    Some(entry),
                    self.used_at(position, entry),
                ));
            }
        });
        let mut later = self.keyspace.databases().map(|database| database.number());
        recording.scan = match next {
            Some(next) => Some((number, next)),
            None => later
                .find(|later| later.get() > number.get())
                .map(|later| (later, Cursor::START)),
        };
    }

    /// Returns the time of a key's last use, or a time that orders keys by their uses.
    fn used_at(&self, position: KeyPosition, entry: &Entry) -> WallTime {
        // Longer than the resolution of idle times.
        let by_uses = |uses: u8| Duration::from_millis(4) * u32::from(u8::MAX - uses);
        let idle = match self.tracking() {
            Tracking::Recency | Tracking::Queue => self.keyspace.idle(position, entry, self.now),
            Tracking::Frequency => by_uses(entry.access().frequency(self.now)),
            Tracking::Density { .. } => by_uses(entry.access().uses()),
        };
        let idle_millis = u64::try_from(idle.as_millis()).unwrap_or(u64::MAX);
        WallTime::from_unix_millis(self.now.as_unix_millis().saturating_sub(idle_millis))
    }

    /// Returns the number under which a key is in the sample, if it is. A position wouldn't do: it shows the slot, and keys with the
    /// same hash tag would be sampled together.
    fn sampled_key(&self, position: KeyPosition, recording: &Recording) -> Option<u64> {
        let hash = xxh3_64_with_seed(&position.get().to_le_bytes(), self.options.seed);
        let key = KeyPosition::new(hash).in_database(position.database()).get();
        recording.batch.rate.includes(key).then_some(key)
    }
}

impl Observer for Recording {
    /// Records flushes and swaps. Other changes are recorded after their command, which tells what they mean for a cache.
    fn before(
        &mut self,
        Observed {
            database,
            key,
            cause,
            now,
        }: Observed<'_>,
    ) {
        if cause == Cause::Flush || key.is_none() && cause != Cause::Undo {
            let flush = access(AccessKind::Flush, database.number().get().into(), None, now);
            if self.batch.accesses.last() != Some(&flush) {
                self.add(flush);
            }
        }
    }
}

impl Recording {
    fn add(&mut self, access: SampledAccess) {
        let batch = &mut self.batch;
        while batch.accesses.len() >= ACCESSES_MAX {
            let Some(rate) = batch.rate.halved() else { return };
            batch.lower_rate(rate);
        }
        if batch.rate.includes(access.key) {
            batch.accesses.push(access);
        }
    }
}

/// Whether a command's lookups count as reads: it only reads, or it returns a value and keeps the key, as GETEX does. A pop from an empty
/// list is no miss, and neither is the HSET that creates a hash.
fn is_read(spec: &BorrowedSpec<'_>, args: Args<'_>) -> bool {
    let returns_and_keeps = |key: KeySpec| key.reads() && !key.flags.contains(&"delete");
    !spec.flags.has(Flags::WRITE) || matches!(spec.keys, [key] if returns_and_keeps(spec.as_requested(key, args)))
}

fn access(kind: AccessKind, key: u64, entry: Option<&Entry>, at: WallTime) -> SampledAccess {
    SampledAccess {
        kind,
        key,
        bytes: u32::try_from(entry.map_or(0, Entry::memory_bytes)).unwrap_or(u32::MAX),
        at,
        expires_at: entry.and_then(Entry::expires_at),
    }
}

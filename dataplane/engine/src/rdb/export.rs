//! Export: an RDB file that is written in small steps, while the keys go on changing.
//! Guarantees that the file has exactly the data of the moment at which the export began. A scan writes the keys. A key that is about to
//! change before the scan has reached it is written at once, and the scan leaves it out. So the process doesn't fork.
//! Leaves to the caller: how much memory the export may take.

use std::collections::{BTreeSet, VecDeque};

use crc::{Digest, Table};

use super::section;
use super::write::{header, lowest_version, put_database, put_entry, put_facts, put_sizes, version_of_entry};
use crate::collections::memory::class_bytes;
use crate::dump::{CRC, Dialect, Output, Target};
use crate::{Cursor, DatabaseNumber, Entry, KeyPosition, Keyspace, Metadata, Observed, Observer};

/// Maximum size of a part of the file.
const PART_BYTES: usize = 64 << 10;

/// Memory of the keys after which a step ends.
const STEP_BYTES: usize = 2 * PART_BYTES;

/// Maximum number of keys that a step reads.
const KEYS_AT_ONCE: usize = 1024;

/// Memory of a key in [`Export::changed`] without its name, in bytes. The nodes of the tree are at least half full.
const CHANGED_KEY_BYTES: usize = 2 * size_of::<(Offset, Box<[u8]>)>();

/// Maximum memory of a key. A key is written in one step, which must stay well below the 10 s after which a shard loses its lease.
const KEY_BYTES_MAX: usize = 1 << 30;

/// Reason why an export has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ExportError {
    /// Unsent bytes and the names of changed keys have exceeded the limit.
    #[error(
        "it needed more than {bytes_max} bytes of memory: a key is too large, or keys changed faster than the client read"
    )]
    OutOfMemory {
        /// The limit.
        bytes_max: usize,
    },
    /// A key is too large to be written in one step.
    #[error("a key takes {bytes} bytes of memory, which is too much for an export")]
    KeyTooLarge {
        /// Memory of the key.
        bytes: usize,
    },
    /// A whole database was removed or moved before its keys were written.
    #[error("a database was flushed or swapped")]
    DatabaseChanged,
    /// The image was replaced, and its export with it.
    #[error("the replica has discarded its data")]
    Discarded,
}

/// Content of an export.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Content {
    /// Keys, libraries of functions and stored scripts.
    #[default]
    All,
    /// Only libraries of functions.
    Libraries,
}

/// Offset of a scan: a database, and a cursor in it.
type Offset = (DatabaseNumber, Cursor);

const START: Offset = (DatabaseNumber::FIRST, Cursor::START);

/// Export that has begun.
pub(crate) struct Export {
    /// Offset of a first scan, which finds the version for the header. `None`: the header is written.
    version_scan: Option<Offset>,
    version: u16,
    /// Offset of the scan that writes the keys. `None`: all are written.
    scan: Option<Offset>,
    /// Keys ahead of the scan that have changed. They were written before, if they existed.
    changed: BTreeSet<(Offset, Box<[u8]>)>,
    /// Database that the file has selected.
    selected: Option<DatabaseNumber>,
    buffer: Buffer,
    /// Checksum of the parts that were taken. `None` after the last one.
    checksum: Option<Digest<'static, u64, Table<16>>>,
}

impl Export {
    pub(crate) fn begin(content: Content, facts: &[(&str, &str)], metadata: &Metadata, bytes_max: usize) -> Self {
        let mut buffer = Buffer {
            bytes_max,
            ..Buffer::default()
        };
        put_facts(&mut buffer, facts);
        metadata.write(&mut buffer, content == Content::All);
        Self {
            version_scan: Some(START),
            version: lowest_version(metadata),
            scan: (content == Content::All).then_some(START),
            changed: BTreeSet::new(),
            selected: None,
            buffer,
            checksum: Some(CRC.digest()),
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.buffer.bytes
    }

    /// Returns the next part of the file, or `None` after its end. A part may be empty.
    pub(crate) fn next_part(&mut self, keyspace: &Keyspace) -> Result<Option<Vec<u8>>, ExportError> {
        let part = if let Some(from) = self.version_scan {
            self.find_version(keyspace, from)
        } else {
            if let Some(from) = self.scan.filter(|_| self.buffer.parts.is_empty()) {
                self.write_keys(keyspace, from);
            }
            self.buffer.take()
        };
        if let Some(failure) = self.buffer.failure {
            return Err(failure);
        }
        if part.is_empty() && self.scan.is_none() {
            return Ok(self.checksum.take().map(|mut checksum| {
                checksum.update(&[section::END]);
                [&[section::END][..], &checksum.finalize().to_le_bytes()].concat()
            }));
        }
        self.checksum.iter_mut().for_each(|checksum| checksum.update(&part));
        Ok(Some(part))
    }

    /// Continues the first scan. Returns the header after its last step, and nothing before.
    fn find_version(&mut self, keyspace: &Keyspace, (number, from): Offset) -> Vec<u8> {
        let raise = |entry: &Entry| self.version = self.version.max(version_of_entry(entry, Dialect::default()));
        self.version_scan = self.scan.and_then(|_| {
            let next = keyspace.database(number).scan(from, KEYS_AT_ONCE, raise);
            offset_after(number, next)
        });
        match self.version_scan {
            Some(_) => Vec::new(),
            None => header(self.version).into_bytes(),
        }
    }

    fn write_keys(&mut self, keyspace: &Keyspace, (number, from): Offset) {
        let database = keyspace.database(number);
        if from == Cursor::START && !database.is_empty() {
            self.select(number);
            put_sizes(&mut self.buffer, database);
        }
        let (mut entries, mut bytes, mut last) = (Vec::new(), 0, None);
        let mut next = database.scan(from, KEYS_AT_ONCE, |entry| entries.push(entry));
        for entry in entries {
            let offset @ (_, cursor) = offset_of(keyspace.position(entry.key()).in_database(number));
            // Keys with the same cursor belong to one step.
            if last.replace(cursor) != Some(cursor) && bytes >= STEP_BYTES {
                next = Some(cursor);
                break;
            }
            if !self.has_changed(offset, entry.key()) {
                bytes += entry.memory_bytes();
                self.write(number, entry);
            }
        }
        self.scan = offset_after(number, next);
        while let Some((offset, key)) = self.changed.first()
            && self.scan.is_none_or(|scan| *offset < scan)
        {
            self.buffer.release(changed_bytes(key));
            self.changed.pop_first();
        }
    }

    fn has_changed(&self, offset: Offset, key: &[u8]) -> bool {
        let from_here = self.changed.range((offset, Box::default())..);
        let mut here = from_here.take_while(|(other, _)| *other == offset);
        here.any(|(_, other)| **other == *key)
    }

    fn write(&mut self, database: DatabaseNumber, entry: &Entry) {
        // Writing can't be interrupted. A value has rarely less than a quarter of its memory in a file.
        let bytes = entry.memory_bytes();
        if bytes > KEY_BYTES_MAX || bytes / 4 > self.buffer.bytes_max {
            self.buffer.fail(ExportError::KeyTooLarge { bytes });
        }
        if self.buffer.failure.is_none() {
            self.select(database);
            put_entry(&mut self.buffer, entry, Target::default());
        }
    }

    fn select(&mut self, database: DatabaseNumber) {
        if self.selected.replace(database) != Some(database) {
            put_database(&mut self.buffer, database);
        }
    }
}

impl Observer for Export {
    /// Writes a key that is about to change, unless it is written already. Fails if it is a whole database with keys that aren't.
    fn before(&mut self, Observed { database, key, .. }: Observed<'_>) {
        let Some(scan) = self.scan.filter(|_| self.buffer.failure.is_none()) else {
            return;
        };
        let Some((position, key)) = key else {
            if scan.0 <= database.number() {
                self.buffer.fail(ExportError::DatabaseChanged);
            }
            return;
        };
        let offset = offset_of(position);
        if offset < scan || self.has_changed(offset, key) {
            return;
        }
        if self.buffer.reserve(changed_bytes(key)) {
            self.changed.insert((offset, key.into()));
        }
        if let Some(entry) = database.get(key) {
            self.version = self.version.max(version_of_entry(entry, Dialect::default()));
            self.write(database.number(), entry);
        }
    }
}

impl std::fmt::Debug for Export {
    /// Omits the data of the tenant.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Export")
            .field("scan", &self.scan)
            .finish_non_exhaustive()
    }
}

/// Parts of the file that were not taken yet, and the account of the export's memory.
#[derive(Default)]
struct Buffer {
    parts: VecDeque<Vec<u8>>,
    bytes: usize,
    bytes_max: usize,
    /// Reason why the export has failed. Nothing is written afterwards.
    failure: Option<ExportError>,
}

impl Output for Buffer {
    fn put(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            match self.parts.back_mut().filter(|last| last.len() < PART_BYTES) {
                Some(last) => {
                    let (now, later) = bytes.split_at(bytes.len().min(PART_BYTES - last.len()));
                    last.extend_from_slice(now);
                    bytes = later;
                }
                None => {
                    if !self.reserve(PART_BYTES) {
                        return;
                    }
                    self.parts.push_back(Vec::with_capacity(PART_BYTES));
                }
            }
        }
    }
}

impl Buffer {
    /// Removes the first part. It is empty if there is none.
    fn take(&mut self) -> Vec<u8> {
        let part = self.parts.pop_front();
        part.inspect(|_| self.release(PART_BYTES)).unwrap_or_default()
    }

    /// Counts more memory. Returns `false` if the export has failed, now or before.
    fn reserve(&mut self, bytes: usize) -> bool {
        let bytes_max = self.bytes_max;
        if self.bytes + bytes > bytes_max {
            self.fail(ExportError::OutOfMemory { bytes_max });
        }
        self.bytes += if self.failure.is_none() { bytes } else { 0 };
        self.failure.is_none()
    }

    fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
    }

    fn fail(&mut self, failure: ExportError) {
        self.failure.get_or_insert(failure);
        self.release(self.parts.len() * PART_BYTES);
        self.parts.clear();
    }
}

fn offset_of(position: KeyPosition) -> Offset {
    (position.database(), position.cursor())
}

/// Returns the offset after a step of a scan, which has returned this cursor.
fn offset_after(database: DatabaseNumber, next: Option<Cursor>) -> Option<Offset> {
    let next_database = || Some((DatabaseNumber::new(u64::from(database.get()) + 1)?, Cursor::START));
    next.map(|cursor| (database, cursor)).or_else(next_database)
}

fn changed_bytes(key: &[u8]) -> usize {
    CHANGED_KEY_BYTES + class_bytes(key.len())
}

//! Stored scripts: the texts that SCRIPT LOAD has added, by name.
//! Guarantees that their size is bounded, and that the oldest ones make room for a new one in the same way on every node.
//! Leaves to the server: to name, compile and run them.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::collections::memory::class_bytes;

/// Size that a script has besides its name and its code, in bytes: its entries in two maps, whose nodes are at least half full. Part of the
/// meaning of [`StoreScript`](crate::MetadataChange::StoreScript), so it never changes.
const ENTRY_BYTES: usize = 192;

/// Scripts of one shard.
#[derive(Debug, Clone, Default)]
pub struct StoredScripts {
    /// Scripts by their number in the order in which they were stored.
    by_number: BTreeMap<u64, StoredScript>,
    numbers: BTreeMap<Box<[u8]>, u64>,
    /// Sum of the sizes, which don't depend on the allocator.
    bytes: usize,
    memory_bytes: usize,
    digest: u64,
    clears: u64,
}

#[derive(Debug, Clone)]
struct StoredScript {
    name: Box<[u8]>,
    code: Box<[u8]>,
}

/// Change of the scripts, with everything that is needed to undo it.
#[derive(Debug, Default)]
pub(crate) struct ScriptsChange {
    added: Option<u64>,
    removed: Vec<(u64, StoredScript)>,
}

impl StoredScripts {
    /// Maximum size of all scripts, in bytes.
    pub const BYTES_MAX: usize = 16 << 20;

    /// Returns the code of a script.
    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        Some(&self.by_number.get(self.numbers.get(name)?)?.code)
    }

    /// Returns names and codes, the oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.by_number.values().map(|script| (&*script.name, &*script.code))
    }

    /// Number of scripts.
    pub fn len(&self) -> usize {
        self.by_number.len()
    }

    /// Whether there are no scripts.
    pub fn is_empty(&self) -> bool {
        self.by_number.is_empty()
    }

    /// Bytes of memory that all scripts take.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Number of times that this image was told to remove all scripts, even if that was undone. Not part of the data.
    pub fn clears(&self) -> u64 {
        self.clears
    }

    /// Digest of all names and codes.
    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    /// Adds a script as the newest, and removes the oldest others while all have more than `bytes_max`.
    pub(super) fn store(&mut self, name: &[u8], code: &[u8], bytes_max: usize) -> ScriptsChange {
        let same = self.numbers.get(name).copied();
        let mut removed = Vec::from_iter(same.and_then(|number| self.remove(number)));
        let added = self.by_number.last_key_value().map_or(0, |(last, _)| last + 1);
        let (name, code) = (name.into(), code.into());
        self.insert(added, StoredScript { name, code });
        while self.bytes > bytes_max.min(Self::BYTES_MAX)
            && let Some(oldest) = self.by_number.keys().copied().next().filter(|oldest| *oldest != added)
        {
            removed.extend(self.remove(oldest));
        }
        let added = Some(added);
        ScriptsChange { added, removed }
    }

    /// Removes all scripts.
    pub(super) fn clear(&mut self) -> ScriptsChange {
        let all = std::mem::take(self);
        self.clears = all.clears + 1;
        let removed = all.by_number.into_iter().collect();
        ScriptsChange { added: None, removed }
    }

    /// Takes back the last change.
    pub(super) fn undo(&mut self, change: ScriptsChange) {
        change.added.and_then(|number| self.remove(number));
        for (number, script) in change.removed {
            self.insert(number, script);
        }
    }

    fn insert(&mut self, number: u64, script: StoredScript) {
        self.bytes += script.bytes();
        self.memory_bytes += script.memory_bytes();
        self.digest = self.digest.wrapping_add(script.digest());
        self.numbers.insert(script.name.clone(), number);
        self.by_number.insert(number, script);
    }

    fn remove(&mut self, number: u64) -> Option<(u64, StoredScript)> {
        let script = self.by_number.remove(&number)?;
        self.numbers.remove(&script.name);
        self.bytes -= script.bytes();
        self.memory_bytes -= script.memory_bytes();
        self.digest = self.digest.wrapping_sub(script.digest());
        Some((number, script))
    }
}

impl StoredScript {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + 2 * self.name.len() + self.code.len()
    }

    fn memory_bytes(&self) -> usize {
        ENTRY_BYTES + 2 * class_bytes(self.name.len()) + class_bytes(self.code.len())
    }

    fn digest(&self) -> u64 {
        xxh3_64_with_seed(&self.code, !xxh3_64(&self.name))
    }
}

impl ScriptsChange {
    /// Number of scripts that were removed.
    pub(super) fn removed(&self) -> usize {
        self.removed.len()
    }

    /// Memory of the scripts that were removed, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.removed.iter().map(|(_, script)| script.memory_bytes()).sum()
    }
}

//! Data structure of hashes.
//! A small hash is one allocation. A large one is a table whose operations never stall, and stays one when it shrinks, as in Redis.
//! Leaves to the caller: to hide and remove expired fields.

mod builder;
mod field;
mod packed;

pub(crate) use builder::HashBuilder;
use field::Field;
use packed::Packed;

use tenure_types::WallTime;
use xxhash_rust::xxh3::xxh3_64_with_seed as hash;

use crate::collections::memory::class_bytes;
use crate::collections::split_table::SplitTable;
use crate::types::{Value, digest_of_all};
use crate::{Cursor, Random, rdb};

/// Maximum number of table leaves that a search for expired fields reads.
const LEAVES_MAX: usize = 16;

const EXPIRY_BYTES: usize = 8;

/// A hash: fields with values.
#[derive(Debug, Clone)]
pub struct Hash(Fields);

#[derive(Debug, Clone)]
enum Fields {
    Packed(Packed),
    Table(Box<SplitTable<Field>>),
}

/// Field of a hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HashField<'a> {
    /// Name of the field.
    pub name: &'a [u8],
    /// Value of the field.
    pub value: &'a [u8],
    /// Expiry of the field; `None`: it doesn't expire.
    pub expires_at: Option<WallTime>,
}

const _: () = assert!(size_of::<Hash>() == 24);

impl Default for Hash {
    fn default() -> Self {
        Self::EMPTY
    }
}

impl Value for Hash {
    const NAME: &'static str = "hash";

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn is_small(&self) -> bool {
        matches!(self.0, Fields::Packed(_))
    }

    fn encoding(&self) -> &'static str {
        match &self.0 {
            Fields::Packed(packed) if packed.earliest().is_none() => "listpack",
            // Valkey has no compact encoding for fields that expire.
            Fields::Packed(_) | Fields::Table(_) => "hashtable",
        }
    }

    fn memory_bytes(&self) -> usize {
        match &self.0 {
            Fields::Packed(packed) => packed.heap_bytes(),
            Fields::Table(table) => class_bytes(size_of::<SplitTable<Field>>()) + table.memory_bytes(),
        }
    }

    fn digest(&self) -> u64 {
        digest_of_all(self.fields().map(|field| {
            let digest = hash(field.value, hash(field.name, 1));
            field.expires_at.map_or(digest, |at| hash(&expiry_bytes(at), digest))
        }))
    }
}

impl Hash {
    /// Hash without fields.
    pub(crate) const EMPTY: Self = Self(Fields::Packed(Packed::EMPTY));

    /// Maximum number of fields in a packed hash: `hash-max-listpack-entries` of Redis.
    pub const PACKED_FIELDS_MAX: usize = 128;
    /// Maximum bytes of each field and value in a packed hash: `hash-max-listpack-value` of Redis.
    pub const PACKED_BYTES_MAX: usize = 64;
    /// Maximum bytes of the name of a field that expires. It is that of keys, because the deletion names the field in the log.
    pub const VOLATILE_NAME_BYTES_MAX: usize = rdb::Read::KEY_BYTES_MAX;

    /// Number of fields, including expired ones.
    pub fn len(&self) -> usize {
        match &self.0 {
            Fields::Packed(packed) => packed.len(),
            Fields::Table(table) => table.len(),
        }
    }

    /// Whether the hash has no fields. The value of a key is never empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a field.
    pub fn get(&self, name: &[u8]) -> Option<HashField<'_>> {
        match &self.0 {
            Fields::Packed(packed) => packed.get(name),
            Fields::Table(table) => table
                .find(Field::hash_of(name, table.seed()), |other| other.name() == name)
                .map(Field::parts),
        }
    }

    /// Iterates over all fields. The order stays the same while the hash doesn't change.
    pub fn fields(&self) -> impl Iterator<Item = HashField<'_>> {
        let (packed, table) = match &self.0 {
            Fields::Packed(packed) => (Some(packed.iter()), None),
            Fields::Table(table) => (None, Some(table.iter().map(Field::parts))),
        };
        packed.into_iter().flatten().chain(table.into_iter().flatten())
    }

    /// Passes about `count` fields to `see`. Returns the cursor of the next call, or `None` at the end. A field that exists throughout a
    /// scan is returned exactly once. A packed hash is returned as a whole.
    pub fn scan(&self, from: Cursor, count: usize, mut see: impl FnMut(HashField<'_>)) -> Option<Cursor> {
        match &self.0 {
            Fields::Packed(packed) => {
                packed.iter().for_each(see);
                None
            }
            Fields::Table(table) => table.scan(from.first_hash(), u64::MAX, count, |field| see(field.parts())),
        }
    }

    /// Returns a random field. All fields are equally likely.
    pub fn random(&self, random: &mut Random) -> Option<HashField<'_>> {
        match &self.0 {
            Fields::Packed(packed) if packed.len() == 0 => None,
            Fields::Packed(packed) => packed.iter().nth(random.below(packed.len())),
            Fields::Table(table) => table.random(random).map(Field::parts),
        }
    }

    /// Lower bound of the expiries of all fields. `None` if no field has one. Takes constant time.
    pub(crate) fn next_expiry(&self) -> Option<WallTime> {
        match &self.0 {
            Fields::Packed(packed) => packed.earliest(),
            Fields::Table(table) => table.earliest(),
        }
    }

    /// Whether a field may be expired.
    pub(crate) fn is_due(&self, now: WallTime) -> bool {
        self.next_expiry().is_some_and(|at| at <= now)
    }

    /// Passes some expired fields to `take`, which returns whether the caller will remove the field. It must do so, because
    /// [`Hash::next_expiry`] may no longer include it. Returns the number of table leaves that were read.
    pub(crate) fn take_expired(
        &mut self,
        now: WallTime,
        random: &mut Random,
        mut take: impl FnMut(HashField<'_>) -> bool,
    ) -> usize {
        let table = match &mut self.0 {
            Fields::Packed(packed) => {
                packed.iter().filter(|field| field.is_expired(now)).all(take);
                return 0;
            }
            Fields::Table(table) => table,
        };
        // From a random hash on, so that all leaves get their turn. Never around the end: no field is passed twice.
        let (start, mut wants_more) = (random.next(), true);
        let mut visit = |from| {
            let next = table.visit_due(from, now, &mut |field| {
                wants_more = wants_more && take(field.parts());
                wants_more
            });
            next.map(|next| Some(next).filter(|next| *next != 0 && wants_more))
        };
        let (mut visited, mut leaves) = (visit(start).or_else(|| visit(0)), 0);
        while let Some(next) = visited {
            leaves += 1;
            visited = next.filter(|_| leaves < LEAVES_MAX).and_then(&mut visit);
        }
        leaves
    }

    /// Creates an empty hash that is stored as a large one.
    pub(crate) fn new_large(seed: u64) -> Self {
        Self(Fields::Table(Box::new(SplitTable::new(seed))))
    }

    /// Sets a field. Returns whether it is new. `seed` is for the table, in case the hash becomes large.
    pub(crate) fn set(&mut self, field: HashField<'_>, seed: u64) -> bool {
        match &mut self.0 {
            Fields::Packed(packed) => {
                if let Some(is_new) = packed.set(field) {
                    return is_new;
                }
                let mut table = SplitTable::new(seed);
                for field in packed.iter() {
                    table.insert(Field::hash_of(field.name, seed), Field::new(field));
                }
                let is_new = set_in(&mut table, field);
                self.0 = Fields::Table(Box::new(table));
                is_new
            }
            Fields::Table(table) => set_in(table, field),
        }
    }

    /// Sets or removes the expiry of a field, if it exists.
    pub(crate) fn set_expiry(&mut self, name: &[u8], expires_at: Option<WallTime>) {
        match &mut self.0 {
            Fields::Packed(packed) => {
                if let Some(value) = &packed.get(name).map(|field| field.value.to_vec()) {
                    packed.set(HashField {
                        name,
                        value,
                        expires_at,
                    });
                }
            }
            Fields::Table(table) => {
                let (hash, is) = (Field::hash_of(name, table.seed()), |other: &Field| other.name() == name);
                table.change(hash, is, |field| field.set_expires_at(expires_at));
            }
        }
    }

    /// Removes a field. Returns whether it existed.
    pub(crate) fn remove(&mut self, field: &[u8]) -> bool {
        match &mut self.0 {
            Fields::Packed(packed) => packed.remove(field),
            Fields::Table(table) => table
                .remove(Field::hash_of(field, table.seed()), |other| other.name() == field)
                .is_some(),
        }
    }

    #[cfg(test)]
    pub(crate) fn recount(&self) -> usize {
        match &self.0 {
            Fields::Packed(packed) => packed.heap_bytes(),
            Fields::Table(table) => class_bytes(size_of::<SplitTable<Field>>()) + table.recount(),
        }
    }
}

impl HashField<'_> {
    pub(crate) fn is_expired(&self, now: WallTime) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }
}

fn expiry_bytes(at: WallTime) -> [u8; EXPIRY_BYTES] {
    at.as_unix_millis().to_le_bytes()
}

fn expiry_of(bytes: &[u8; EXPIRY_BYTES]) -> WallTime {
    WallTime::from_unix_millis(u64::from_le_bytes(*bytes))
}

fn set_in(table: &mut SplitTable<Field>, field: HashField<'_>) -> bool {
    let hash = Field::hash_of(field.name, table.seed());
    let new = Field::new(field);
    let is = |other: &Field| other.name() == field.name;
    // Not `change` alone: its closure takes the new field, which is still needed if there is no old one.
    if table.find(hash, is).is_some() {
        table.change(hash, is, |old| *old = new);
        return false;
    }
    table.insert(hash, new);
    true
}

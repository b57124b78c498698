//! Digest of a keyspace, by which two nodes compare their data.
//! Equal data has the same digest, whatever the seeds are and however the values are stored. Different data has the same digest with a
//! probability of 1 in 2^64.

use xxhash_rust::xxh3::xxh3_64_with_seed as hash;

use super::{DatabaseNumber, Entry, Keyspace};
use crate::types::digest_of_all;

impl Keyspace {
    /// Digest of all keys with their databases, values and expiries, without access data.
    pub(crate) fn digest(&self) -> u64 {
        let tables = self.tables.iter().zip(DatabaseNumber::all());
        digest_of_all(tables.flat_map(|(table, database)| table.iter().map(move |entry| of_entry(entry, database))))
    }
}

fn of_entry(entry: &Entry, database: DatabaseNumber) -> u64 {
    let expires_at = entry.expires_at().map_or(0, |at| at.as_unix_millis());
    let key = hash(entry.key(), hash(&expires_at.to_le_bytes(), database.get().into()));
    let value = entry.value();
    hash(value.type_name().as_bytes(), key ^ value.digest())
}

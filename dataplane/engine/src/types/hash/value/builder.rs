//! Builder of hashes whose fields come from another server, in any order and perhaps repeated.
//! The result is the same as that of one HSET with all the fields.

use super::packed::Packed;
use super::{Fields, Hash, HashField};
use crate::collections::repeated::{REPEATED, refuse_repeated};
use crate::types::Value;

/// Builds a hash.
#[derive(Debug)]
pub(crate) struct HashBuilder {
    seed: u64,
    /// The fields as long as they are few and short.
    gathered: Packed,
    large: Option<Hash>,
}

impl HashBuilder {
    /// Begins an empty hash. `seed` is that of the keyspace.
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            seed,
            gathered: Packed::default(),
            large: None,
        }
    }

    /// Adds a field. Some repeated fields are found only by [`HashBuilder::finish`].
    pub(crate) fn add(&mut self, field: HashField<'_>) -> Result<(), &'static str> {
        if field.expires_at.is_some() && field.name.len() > Hash::VOLATILE_NAME_BYTES_MAX {
            return Err("a field that expires has a name of more than 1 MiB");
        }
        if self.large.is_none() && self.gathered.push(field) {
            return Ok(());
        }
        let large = self.large.get_or_insert_with(|| Hash::new_large(self.seed));
        let gathered = std::mem::take(&mut self.gathered);
        let are_new = gathered.iter().chain([field]).all(|field| large.set(field, self.seed));
        if are_new { Ok(()) } else { Err(REPEATED) }
    }

    /// Bytes of memory that the hash takes, 0 as long as the fields are few and short.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.large.as_ref().map_or(0, Hash::memory_bytes)
    }

    /// Returns the hash, which is empty if nothing was added.
    pub(crate) fn finish(self) -> Result<Hash, &'static str> {
        if let Some(large) = self.large {
            return Ok(large);
        }
        refuse_repeated(self.gathered.iter().map(|field| field.name))?;
        Ok(Hash(Fields::Packed(self.gathered)))
    }
}

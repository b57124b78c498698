//! Small hash in one allocation.
//!
//! ```text
//!   hash  = number of fields less one (1 byte), fields, earliest expiry (8 bytes)       no bytes if there are no fields
//!   field = length (1 byte), name, length (1 byte), value, expiry (8 bytes)
//! ```
//!
//! The highest bit of the first byte of both says whether the expiry is there.

use std::ops::Range;

use tenure_types::WallTime;

use super::{EXPIRY_BYTES, HashField, expiry_bytes, expiry_of};
use crate::Hash;
use crate::collections::memory::{class_bytes, reserve, shrink};

const VOLATILE: u8 = 0x80;

/// Maximum size of an encoded field, in bytes.
const FIELD_BYTES_MAX: usize = 2 * (1 + Hash::PACKED_BYTES_MAX) + EXPIRY_BYTES;

/// Fields of a small hash: at most 128, and at most 64 bytes in each field and value.
#[derive(Debug, Clone, Default)]
pub(super) struct Packed {
    bytes: Vec<u8>,
}

impl Packed {
    pub(super) const EMPTY: Self = Self { bytes: Vec::new() };

    pub(super) fn len(&self) -> usize {
        self.bytes.first().map_or(0, |head| usize::from(head & !VOLATILE) + 1)
    }

    /// Earliest expiry of all fields.
    pub(super) fn earliest(&self) -> Option<WallTime> {
        let is_volatile = self.bytes.first()? & VOLATILE != 0;
        self.bytes.last_chunk().filter(|_| is_volatile).map(expiry_of)
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<HashField<'_>> {
        self.iter().find(|field| field.name == name)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = HashField<'_>> {
        let mut rest = self.bytes.get(1..self.end()).unwrap_or_default();
        std::iter::from_fn(move || read(&mut rest))
    }

    /// Sets a field. Returns whether it is new, or `None` if it doesn't fit; then nothing was changed.
    pub(super) fn set(&mut self, field: HashField<'_>) -> Option<bool> {
        match self.find(field.name) {
            Some(old) => self.replace(old, Some(field), self.len()).then_some(false),
            None => self.push(field).then_some(true),
        }
    }

    /// Adds a field that doesn't exist yet. Returns `false` if it doesn't fit; then nothing was changed.
    pub(super) fn push(&mut self, field: HashField<'_>) -> bool {
        let end = self.end().max(1);
        self.len() < Hash::PACKED_FIELDS_MAX && self.replace(end..end, Some(field), self.len() + 1)
    }

    /// Removes a field. Returns whether it existed.
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        let old = self.find(name);
        old.is_some_and(|old| self.replace(old, None, self.len() - 1))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        class_bytes(self.bytes.capacity())
    }

    /// Replaces the field at these offsets, after which the hash has `len` fields. Returns `false` if the new one doesn't fit.
    fn replace(&mut self, old: Range<usize>, new: Option<HashField<'_>>, len: usize) -> bool {
        let mut buffer = [0; FIELD_BYTES_MAX];
        let Some(encoded) = new.map_or(Some(&[][..]), |new| write(new, &mut buffer)) else {
            return false;
        };
        let Some(head) = len.checked_sub(1).and_then(|head| u8::try_from(head).ok()) else {
            self.bytes = Vec::new();
            return true;
        };
        let (end, old_earliest) = (self.end().max(1), self.earliest());
        let old_expiry = self
            .bytes
            .get(old.clone())
            .and_then(|mut old| read(&mut old)?.expires_at);
        let mut earliest = old_earliest.into_iter().chain(new.and_then(|new| new.expires_at)).min();
        let trailer_bytes = earliest.map_or(0, |_| EXPIRY_BYTES);
        reserve(&mut self.bytes, end - old.len() + encoded.len() + trailer_bytes);
        self.bytes.resize(end, 0);
        self.bytes.splice(old, encoded.iter().copied());
        self.bytes[0] = head;
        if old_expiry.is_some() && old_expiry == old_earliest {
            earliest = self.iter().filter_map(|field| field.expires_at).min();
        }
        if let Some(earliest) = earliest {
            self.bytes[0] |= VOLATILE;
            self.bytes.extend_from_slice(&expiry_bytes(earliest));
        }
        shrink(&mut self.bytes);
        true
    }

    /// Returns the offsets of a field.
    fn find(&self, name: &[u8]) -> Option<Range<usize>> {
        let end = self.end();
        let mut rest = self.bytes.get(1..end)?;
        loop {
            let start = end - rest.len();
            if read(&mut rest)?.name == name {
                return Some(start..end - rest.len());
            }
        }
    }

    /// Offset after the last field.
    fn end(&self) -> usize {
        self.bytes.len() - self.earliest().map_or(0, |_| EXPIRY_BYTES)
    }
}

/// Reads the first field, and advances past it.
#[inline]
fn read<'a>(rest: &mut &'a [u8]) -> Option<HashField<'a>> {
    let head = *rest.split_off_first()?;
    let name = rest.split_off(..usize::from(head & !VOLATILE))?;
    let value_len = *rest.split_off_first()?;
    let value = rest.split_off(..usize::from(value_len))?;
    let expires_at = match head & VOLATILE {
        0 => None,
        _ => rest.split_off(..EXPIRY_BYTES)?.first_chunk().map(expiry_of),
    };
    Some(HashField {
        name,
        value,
        expires_at,
    })
}

/// Encodes a field. Returns `None` if its name or value is too long.
fn write<'a>(field: HashField<'_>, buffer: &'a mut [u8; FIELD_BYTES_MAX]) -> Option<&'a [u8]> {
    let length = |part: &[u8]| {
        u8::try_from(part.len())
            .ok()
            .filter(|_| part.len() <= Hash::PACKED_BYTES_MAX)
    };
    let expiry = field.expires_at.map(expiry_bytes);
    let head = length(field.name)? | expiry.map_or(0, |_| VOLATILE);
    let mut end = 0;
    for part in [
        &[head],
        field.name,
        &[length(field.value)?],
        field.value,
        expiry.as_slice().as_flattened(),
    ] {
        buffer[end..end + part.len()].copy_from_slice(part);
        end += part.len();
    }
    Some(&buffer[..end])
}

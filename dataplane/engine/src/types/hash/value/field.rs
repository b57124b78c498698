//! Field of a large hash with its value, in one allocation.
//!
//! ```text
//!   twice the length of the field, plus 1 if an expiry follows (LEB128), field, value, expiry (8 bytes)
//! ```

use tenure_types::WallTime;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{EXPIRY_BYTES, HashField, expiry_bytes, expiry_of};
use crate::collections::length;
use crate::collections::memory::class_bytes;
use crate::collections::split_table::Item;

/// Size of name and value above which a field always has room for an expiry, in bytes. Otherwise setting one would copy the value.
const LARGE_BYTES: usize = 4 << 10;

/// Expiry that stands for none. It is later than any that a command or a file can have.
const NEVER: WallTime = WallTime::from_unix_millis(u64::MAX);

/// Field with its value.
#[derive(Debug, Clone)]
pub(super) struct Field(Box<[u8]>);

impl Field {
    pub(super) fn new(field: HashField<'_>) -> Self {
        let expiry = trailer(field);
        let mut head = [0; length::BYTES_MAX];
        let head = length::write(2 * field.name.len() + usize::from(expiry.is_some()), &mut head);
        Self(
            [head, field.name, field.value, expiry.as_slice().as_flattened()]
                .concat()
                .into(),
        )
    }

    pub(super) fn hash_of(name: &[u8], seed: u64) -> u64 {
        xxh3_64_with_seed(name, seed)
    }

    pub(super) fn name(&self) -> &[u8] {
        self.parts().name
    }

    pub(super) fn parts(&self) -> HashField<'_> {
        let (head, start) = length::read(self.0.iter());
        let behind = self.0.get(start..self.value_end()).unwrap_or_default();
        let (name, value) = behind.split_at_checked(head / 2).unwrap_or_default();
        let expires_at = self.expires_at();
        HashField {
            name,
            value,
            expires_at,
        }
    }

    /// Sets or removes the expiry.
    pub(super) fn set_expires_at(&mut self, expires_at: Option<WallTime>) {
        let (end, expiry) = (
            self.value_end(),
            trailer(HashField {
                expires_at,
                ..self.parts()
            }),
        );
        let expiry = expiry.as_slice().as_flattened();
        let mut bytes = std::mem::take(&mut self.0).into_vec();
        bytes.truncate(end);
        bytes.reserve_exact(expiry.len());
        bytes.extend_from_slice(expiry);
        if let Some(head) = bytes.first_mut() {
            *head = *head & !1 | u8::from(!expiry.is_empty());
        }
        self.0 = bytes.into();
    }

    fn has_trailer(&self) -> bool {
        self.0.first().is_some_and(|head| head & 1 == 1)
    }

    fn value_end(&self) -> usize {
        self.0.len() - if self.has_trailer() { EXPIRY_BYTES } else { 0 }
    }
}

impl Item for Field {
    fn hash(&self, seed: u64) -> u64 {
        Self::hash_of(self.name(), seed)
    }

    fn heap_bytes(&self) -> usize {
        class_bytes(self.0.len())
    }

    fn expires_at(&self) -> Option<WallTime> {
        let trailer = self.0.last_chunk().filter(|_| self.has_trailer());
        trailer.map(expiry_of).filter(|at| *at != NEVER)
    }
}

/// Returns the bytes after the value, if there are any.
fn trailer(field: HashField<'_>) -> Option<[u8; EXPIRY_BYTES]> {
    let is_large = field.name.len() + field.value.len() > LARGE_BYTES;
    field.expires_at.or(is_large.then_some(NEVER)).map(expiry_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_read_back_whatever_its_length_and_expiry() {
        let times = [None, Some(1), Some(1 << 62), None].map(|at| at.map(WallTime::from_unix_millis));
        for length in [0, 1, 63, 64, 8_191, 8_192] {
            let (name, value) = (&vec![b'f'; length], b"value");
            let mut changed = Field::new(HashField::default());
            for (step, expires_at) in times.into_iter().enumerate() {
                let field = HashField {
                    name,
                    value,
                    expires_at,
                };
                match step {
                    0 => changed = Field::new(field),
                    _ => changed.set_expires_at(expires_at),
                }
                assert_eq!([Field::new(field).parts(), changed.parts()], [field; 2]);
            }
        }
    }
}

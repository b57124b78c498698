//! Reader of DUMP payloads.
//! Allocates nothing for a length that the following bytes don't bear out.

use std::borrow::Cow;

use super::input::{Input, Prefix};
use super::{DumpError, STRINGS_MAX, lzf};
use crate::number::write_i64;

/// Reads a payload from its start to its end.
pub(super) struct Reader<'a> {
    rest: &'a [u8],
    /// Bytes that further compressed strings may have.
    unpacked_bytes_left: usize,
    unpacked_bytes_max: usize,
    /// Number of further strings that are accepted.
    strings_left: usize,
}

impl Input for Reader<'_> {
    type Error = DumpError;

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DumpError> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or(DumpError::BadFormat)?;
        self.rest = rest;
        Ok(*taken)
    }

    fn string(&mut self) -> Result<Cow<'_, [u8]>, DumpError> {
        match self.prefix()? {
            Prefix::Length(length) => self.take(length).map(Cow::Borrowed),
            Prefix::Integer(number) => Ok(Cow::Owned(write_i64(number.into()))),
            Prefix::Compressed => self.compressed().map(Cow::Owned),
        }
    }

    fn skip_string(&mut self) -> Result<(), DumpError> {
        self.string()?;
        self.grow(0)
    }

    fn grow(&mut self, _: usize) -> Result<(), DumpError> {
        let (left, strings_max) = (self.strings_left.checked_sub(1), STRINGS_MAX);
        self.strings_left = left.ok_or(DumpError::TooManyStrings { strings_max })?;
        Ok(())
    }

    fn damage(&self, _: &'static str) -> DumpError {
        DumpError::BadFormat
    }
}

impl<'a> Reader<'a> {
    /// Without `unpacked_bytes_max`, the payload is trusted and has no limits.
    pub(super) fn new(payload: &'a [u8], unpacked_bytes_max: Option<usize>) -> Self {
        let strings_left = unpacked_bytes_max.map_or(usize::MAX, |_| STRINGS_MAX);
        let unpacked_bytes_max = unpacked_bytes_max.unwrap_or(usize::MAX);
        Self {
            rest: payload,
            unpacked_bytes_left: unpacked_bytes_max,
            unpacked_bytes_max,
            strings_left,
        }
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }

    fn compressed(&mut self) -> Result<Vec<u8>, DumpError> {
        let (compressed_bytes, unpacked_bytes) = (self.length()?, self.length()?);
        let unpacked_bytes = usize::try_from(unpacked_bytes).map_err(|_| DumpError::BadFormat)?;
        let too_large = DumpError::TooLarge {
            bytes_max: self.unpacked_bytes_max,
        };
        let left = self.unpacked_bytes_left.checked_sub(unpacked_bytes);
        self.unpacked_bytes_left = left.ok_or(too_large)?;
        lzf::unpack(self.take(compressed_bytes)?, unpacked_bytes).ok_or(DumpError::BadFormat)
    }

    fn take(&mut self, length: u64) -> Result<&'a [u8], DumpError> {
        let length = usize::try_from(length).map_err(|_| DumpError::BadFormat)?;
        let (taken, rest) = self.rest.split_at_checked(length).ok_or(DumpError::BadFormat)?;
        self.rest = rest;
        Ok(taken)
    }
}

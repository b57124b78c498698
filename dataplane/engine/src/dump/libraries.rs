//! FUNCTION DUMP payloads: libraries as they are in an RDB file, with the footer of every payload.

use super::{DumpError, Input, Output, Reader, put_string, sealed, verified};
use crate::rdb::section;
use crate::{CommandError, Libraries};

impl Libraries {
    /// First version of files and payloads with libraries. Redis 7.0 wrote it, and every server since reads it.
    pub(crate) const FILE_VERSION: u16 = 10;

    /// Writes the libraries as sections of an RDB file.
    pub(crate) fn write(&self, out: &mut impl Output) {
        for (_, code) in self.iter() {
            out.put(&[section::LIBRARY]);
            put_string(out, code);
        }
    }

    /// Returns the payload of FUNCTION DUMP.
    pub fn dump(&self) -> Vec<u8> {
        let mut payload = Vec::new();
        self.write(&mut payload);
        sealed(payload, Self::FILE_VERSION)
    }

    /// Reads a payload of FUNCTION RESTORE. Its codes are bounded as those of a shard are.
    pub fn of_dump(payload: &[u8]) -> Result<Self, CommandError> {
        let (value, _dialect) = verified(payload)?;
        let mut reader = Reader::new(value, Some(Self::CODE_BYTES_MAX));
        let mut libraries = Self::default();
        while !reader.is_at_end() {
            if reader.byte()? != section::LIBRARY {
                return Err(DumpError::NotALibrary.into());
            }
            libraries.load(&reader.string()?)?;
        }
        Ok(libraries)
    }
}

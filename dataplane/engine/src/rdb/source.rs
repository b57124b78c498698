//! Buffered input from a file, which computes the checksum of the bytes that were read.
//! Guarantees that no memory is allocated for a length before a similar number of bytes has arrived.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::rc::Rc;

use crc::{Digest, Table};

use super::{Limits, RdbError};
use crate::collections::memory::class_bytes;
use crate::dump::{CRC, Input, Layout, Prefix, Template, unpack};

const CHUNK_BYTES: usize = 64 << 10;
/// Initial capacity of a long string.
const ROOM_BYTES_MIN: usize = 1 << 20;
/// Maximum length of a string: the default limit of Redis. No command creates a longer one.
const STRING_BYTES_MAX: u64 = 512 << 20;

pub(super) struct Source<'r> {
    from: &'r mut dyn Read,
    chunk: Box<[u8]>,
    /// Number of bytes of the chunk that were read, and number of bytes in it.
    taken: usize,
    filled: usize,
    /// Bytes of all earlier chunks.
    before: u64,
    /// Checksum of all earlier chunks.
    checksum: Digest<'static, u64, Table<16>>,
    /// Digits of the last number that was read as a string.
    digits: Vec<u8>,
    /// Templates of hashes by their numbers, and their memory.
    templates: BTreeMap<u64, Rc<Template>>,
    templates_bytes: usize,
    limits: Limits,
    /// Bytes of all strings that were decompressed.
    unpacked_bytes: u64,
    /// Memory of the image that the file is read into.
    image_bytes: usize,
    /// Memory of the image, of the templates and of the value that is being read.
    memory_bytes: usize,
}

impl Input for Source<'_> {
    type Error = RdbError;

    const REPAIRS: bool = true;

    fn array<const N: usize>(&mut self) -> Result<[u8; N], RdbError> {
        if let Some(bytes) = self.here().first_chunk() {
            let bytes = *bytes;
            self.taken += N;
            return Ok(bytes);
        }
        let mut bytes = [0; N];
        for byte in &mut bytes {
            *byte = *self.some()?.first().unwrap_or(&0);
            self.taken += 1;
        }
        Ok(bytes)
    }

    /// Reads the next string. It has an allocation of its own only if it is long, or was compressed.
    fn string(&mut self) -> Result<Cow<'_, [u8]>, RdbError> {
        match self.prefix()? {
            Prefix::Length(length) => self.take(length),
            Prefix::Integer(number) => {
                self.digits.clear();
                // Writing to memory never fails.
                drop(write!(self.digits, "{number}"));
                Ok(Cow::Borrowed(&self.digits))
            }
            Prefix::Compressed => {
                let (packed_bytes, bytes) = (self.length()?, self.length()?);
                let bytes = self.string_bytes(bytes)?;
                // The compressed and the unpacked string are in memory at the same time.
                self.check_room(self.string_bytes(packed_bytes)?.saturating_add(bytes))?;
                self.unpacked_bytes += bytes as u64;
                self.check_length()?;
                let unpacked = unpack(&self.take(packed_bytes)?, bytes);
                let unpacked = unpacked.ok_or_else(|| self.damage("a string cannot be decompressed"))?;
                Ok(Cow::Owned(unpacked))
            }
        }
    }

    fn skip_string(&mut self) -> Result<(), RdbError> {
        match self.prefix()? {
            Prefix::Length(length) => self.skip(length),
            Prefix::Integer(_) => Ok(()),
            Prefix::Compressed => {
                let (packed_bytes, _) = (self.length()?, self.length()?);
                self.skip(packed_bytes)
            }
        }
    }

    fn grow(&mut self, value_bytes: usize) -> Result<(), RdbError> {
        self.memory_bytes = (self.image_bytes + self.templates_bytes).saturating_add(value_bytes);
        self.check_room(0)
    }

    fn damage(&self, what: &'static str) -> RdbError {
        RdbError::Damaged { at: self.at(), what }
    }

    fn template(&self, number: u64) -> Option<Rc<Template>> {
        self.templates.get(&number).cloned()
    }
}

impl<'r> Source<'r> {
    pub(super) fn new(from: &'r mut dyn Read, limits: Limits) -> Self {
        Self {
            from,
            chunk: vec![0; CHUNK_BYTES].into(),
            taken: 0,
            filled: 0,
            before: 0,
            checksum: CRC.digest(),
            digits: Vec::new(),
            templates: BTreeMap::new(),
            templates_bytes: 0,
            limits,
            unpacked_bytes: 0,
            image_bytes: 0,
            memory_bytes: 0,
        }
    }

    /// Sets the memory that the image takes now. Fails if it exceeds the limit. Further strings must fit into the rest.
    pub(super) fn set_image_bytes(&mut self, image_bytes: usize) -> Result<(), RdbError> {
        self.image_bytes = image_bytes;
        self.grow(0)
    }

    /// Reads a template, to which later hashes may refer.
    pub(super) fn read_template(&mut self) -> Result<(), RdbError> {
        let (number, template) = (self.length()?, Template::read(Layout::Strings(1), self)?);
        self.templates_bytes += template.memory_bytes();
        if self.templates.insert(number, Rc::new(template)).is_some() {
            return Err(self.damage("two templates of hashes have the same number"));
        }
        self.grow(0)
    }

    fn check_room(&self, more_bytes: usize) -> Result<(), RdbError> {
        let memory_bytes_max = self.limits.memory_bytes_max;
        if self.memory_bytes.saturating_add(more_bytes) > memory_bytes_max {
            let at = self.at();
            return Err(RdbError::TooLarge { at, memory_bytes_max });
        }
        Ok(())
    }

    fn check_length(&self) -> Result<(), RdbError> {
        let bytes_max = self.limits.bytes_max;
        if self.at() + self.unpacked_bytes > bytes_max {
            return Err(RdbError::TooLong { bytes_max });
        }
        Ok(())
    }

    /// Number of bytes that were read.
    pub(super) fn at(&self) -> u64 {
        self.before + self.taken as u64
    }

    /// Checksum of all bytes that were read.
    pub(super) fn checksum(&self) -> u64 {
        let mut checksum = self.checksum.clone();
        checksum.update(&self.chunk[..self.taken]);
        checksum.finalize()
    }

    /// Whether there are no more bytes.
    pub(super) fn is_at_end(&mut self) -> Result<bool, RdbError> {
        match self.some() {
            Ok(_) => Ok(false),
            Err(RdbError::Cut { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    fn skip(&mut self, mut bytes: u64) -> Result<(), RdbError> {
        while bytes > 0 {
            let here = self.some()?.len();
            let step = usize::try_from(bytes).unwrap_or(here).min(here);
            self.taken += step;
            bytes -= step as u64;
        }
        Ok(())
    }

    fn take(&mut self, length: u64) -> Result<Cow<'_, [u8]>, RdbError> {
        let length = self.string_bytes(length)?;
        let start = self.taken;
        if length <= self.filled - start {
            self.taken += length;
            return Ok(Cow::Borrowed(&self.chunk[start..self.taken]));
        }
        let mut string = Vec::new();
        while string.len() < length {
            let here = self.some()?;
            let part = &here[..here.len().min(length - string.len())];
            if string.capacity() - string.len() < part.len() {
                // The final capacity is the same as if it had been allocated at once.
                let room = class_bytes(length).min((string.capacity() * 2).max(ROOM_BYTES_MIN));
                string.reserve_exact(room - string.len());
            }
            string.extend_from_slice(part);
            self.taken += part.len();
        }
        Ok(Cow::Owned(string))
    }

    fn string_bytes(&self, length: u64) -> Result<usize, RdbError> {
        let length = Some(length).filter(|length| *length <= STRING_BYTES_MAX);
        let length = length.and_then(|length| usize::try_from(length).ok());
        let length = length.ok_or_else(|| self.damage("a string is longer than 512 MiB"))?;
        self.check_room(length)?;
        Ok(length)
    }

    /// Returns the unread bytes of the chunk.
    fn here(&self) -> &[u8] {
        &self.chunk[self.taken..self.filled]
    }

    /// Returns the unread bytes of the chunk, at least one. Reads the next chunk if necessary.
    fn some(&mut self) -> Result<&[u8], RdbError> {
        if self.taken == self.filled {
            self.fill()?;
        }
        Ok(self.here())
    }

    fn fill(&mut self) -> Result<(), RdbError> {
        self.checksum.update(&self.chunk[..self.filled]);
        self.before += self.filled as u64;
        (self.taken, self.filled) = (0, 0);
        self.check_length()?;
        let at = self.before;
        self.filled = loop {
            match self.from.read(&mut self.chunk) {
                Ok(0) => return Err(RdbError::Cut { at }),
                Ok(filled) => break filled,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // Only decoders of compressed files report this.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                    return Err(self.damage("the compressed data is cut off"));
                }
                Err(source) => return Err(RdbError::Io { at, source }),
            }
        };
        Ok(())
    }
}

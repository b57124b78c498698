//! Write-once files of checksummed blocks, stored beside the log. A node keeps its group snapshots in them.
//! Guarantees that a file gets its final name only once it is durable, so a truncated or torn file is never opened as a
//! good one. Damaged blocks are reported and never served. A file that was replaced stays readable for those who hold
//! it open. Long files are synced in pieces, so that a sync of the log never waits for all of one.
//! Leaves to the caller: the content of the blocks, and the use of disk space.
//!
//! ```text
//!   header  "TENUREBF" │ format u32
//!   block   length u32 │ checksum u32 │ body         the checksum covers the block's number, its length and its body
//!   footer  u32::MAX │ blocks u32 │ checksum u32     the checksum covers the header and the checksums of all blocks
//! ```
//! All integers are little-endian.

mod body_length;
mod damaged_blocks;

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use crate::disk::PIECE_BYTES;
use crate::{Disk, DiskFile};

const MAGIC: [u8; 8] = *b"TENUREBF";
const FORMAT: u32 = 1;
const HEADER_BYTES: usize = 12;
const BLOCK_HEADER_BYTES: usize = 8;
const FOOTER_BYTES: usize = 12;
/// Marks the footer: it stands in the place of a block length and is larger than any.
const FOOTER_MARK: u32 = u32::MAX;
/// Maximum size of a block body, larger than the largest record. Limits the memory that a damaged length can make a reader allocate.
const BODY_BYTES_MAX: usize = 32 << 20;
/// Size of the ranges that are requested from the disk ahead of a sequential read.
const READ_AHEAD_BYTES: u64 = 32 << 20;

/// Error of writing or reading a block file.
#[derive(Debug, thiserror::Error)]
pub enum BlockFileError {
    /// The disk returned an error.
    #[error("could not {doing} {file}")]
    Io {
        /// Operation that failed.
        doing: &'static str,
        /// File name, or `the folder`.
        file: String,
        /// Error of the disk.
        source: io::Error,
    },
    /// The content differs from what was written.
    #[error("{file} is damaged at byte {offset}: {why}")]
    Damaged {
        /// File name.
        file: String,
        /// Byte offset of the damage.
        offset: u64,
        /// Kind of damage.
        why: BlockFlaw,
    },
    /// A newer release wrote the file.
    #[error("{file} has format {found}, and this release reads formats up to {known}: start a newer release")]
    Version {
        /// File name.
        file: String,
        /// Format of the file.
        found: u32,
        /// Newest format that this release reads.
        known: u32,
    },
    /// The block is longer than the format allows.
    #[error("a block of {bytes} bytes is too long for {file}")]
    TooLong {
        /// File name.
        file: String,
        /// Size of the block body in bytes.
        bytes: usize,
    },
}

impl BlockFileError {
    /// Whether the disk is full. The write can be retried once there is free space.
    pub fn is_no_space(&self) -> bool {
        let Self::Io { source, .. } = self else {
            return false;
        };
        matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }
}

/// Kind of damage at an offset of a block file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BlockFlaw {
    /// The header has no magic bytes of a block file.
    #[error("this is not a block file")]
    Foreign,
    /// The file ends before its footer.
    #[error("the file is truncated")]
    Short,
    /// Bytes follow the footer.
    #[error("there are bytes after the footer")]
    Long,
    /// The block length exceeds the maximum.
    #[error("a block length of {bytes} bytes is invalid")]
    Length {
        /// Stored length in bytes.
        bytes: u32,
    },
    /// The checksum doesn't match.
    #[error("the stored checksum is {stored:08x}, the computed one {computed:08x}")]
    Checksum {
        /// Checksum in the file.
        stored: u32,
        /// Checksum computed from the content.
        computed: u32,
    },
    /// The block length is damaged and couldn't be recovered from the checksum.
    #[error("the end of this block is unknown, so the blocks after it were not checked")]
    EndUnknown,
}

/// Writer of a new block file under a temporary name. Removes the file if dropped before it is placed.
pub struct BlockFileWriter {
    pending: PendingFile,
    checksums: u32,
    unsynced_bytes: u64,
}

/// File under a temporary name. Removed on drop unless it was placed.
struct PendingFile {
    disk: Arc<dyn Disk>,
    name: String,
    file: Arc<dyn DiskFile>,
    blocks: Vec<Location>,
    end: u64,
    placed: bool,
}

/// Complete and durable file that still has its temporary name. Removes the file if dropped before it is placed.
pub struct FinishedBlockFile(PendingFile);

/// Block file under its final name. Every block was checked once, and is checked again on each read.
pub struct BlockFile {
    name: String,
    file: Arc<dyn DiskFile>,
    blocks: Vec<Location>,
    bytes: u64,
}

/// Location of a block in the file.
#[derive(Debug, Clone, Copy)]
struct Location {
    offset: u64,
    body_bytes: u32,
}

/// Returns the stored checksum of block `number` with this body. Used when a block is sent to another node.
pub fn block_checksum(number: u32, body: &[u8]) -> u32 {
    let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
    let head = crc32c::crc32c_append(crc32c::crc32c(&number.to_le_bytes()), &length.to_le_bytes());
    crc32c::crc32c_append(head, body)
}

impl BlockFileWriter {
    /// Creates a file. Removes what an earlier attempt left under the name.
    pub fn create(disk: Arc<dyn Disk>, name: &str) -> Result<Self, BlockFileError> {
        Self::discard(&*disk, name)?;
        let file = disk.create(name).map_err(io_error("create", name))?;
        let pending = PendingFile {
            disk,
            name: name.to_owned(),
            file,
            blocks: Vec::new(),
            end: 0,
            placed: false,
        };
        let header = header();
        let mut writer = Self {
            pending,
            checksums: crc32c::crc32c(&header),
            unsynced_bytes: 0,
        };
        writer.write(&header)?;
        Ok(writer)
    }

    /// Removes the remains of an interrupted attempt under this name, if there are any.
    pub fn discard(disk: &dyn Disk, name: &str) -> Result<(), BlockFileError> {
        match disk.remove(name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error("remove", name)(error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Appends a block. May block on the disk. After an error the file can't be completed.
    pub fn push(&mut self, body: &[u8]) -> Result<(), BlockFileError> {
        let number = self.next_block();
        let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
        if body.len() > BODY_BYTES_MAX {
            return Err(BlockFileError::TooLong {
                file: self.pending.name.clone(),
                bytes: body.len(),
            });
        }
        let checksum = block_checksum(number, body);
        let mut block = Vec::with_capacity(BLOCK_HEADER_BYTES + body.len());
        block.extend_from_slice(&length.to_le_bytes());
        block.extend_from_slice(&checksum.to_le_bytes());
        block.extend_from_slice(body);
        self.pending.blocks.push(Location {
            offset: self.pending.end,
            body_bytes: length,
        });
        self.checksums = crc32c::crc32c_append(self.checksums, &checksum.to_le_bytes());
        self.write(&block)
    }

    /// Number of the next block.
    pub fn next_block(&self) -> u32 {
        u32::try_from(self.pending.blocks.len()).unwrap_or(u32::MAX)
    }

    /// Bytes written so far.
    pub fn bytes(&self) -> u64 {
        self.pending.end
    }

    /// Writes the footer and syncs the file.
    pub fn finish(mut self) -> Result<FinishedBlockFile, BlockFileError> {
        let footer = footer(self.next_block(), self.checksums);
        self.write(&footer)?;
        let PendingFile { name, file, .. } = &self.pending;
        file.sync_all().map_err(io_error("sync", name))?;
        Ok(FinishedBlockFile(self.pending))
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), BlockFileError> {
        let PendingFile { name, file, end, .. } = &mut self.pending;
        file.write_at(*end, bytes).map_err(io_error("write", name))?;
        *end += bytes.len() as u64;
        self.unsynced_bytes += bytes.len() as u64;
        if self.unsynced_bytes >= PIECE_BYTES {
            // After a failed sync the kernel drops the dirty pages, so a later successful sync wouldn't make them durable.
            file.sync().map_err(io_error("sync", name))?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }
}

impl FinishedBlockFile {
    /// Renames the file to its final name. A file of that name is replaced; it stays readable for those who hold it open.
    pub fn place(self, name: &str) -> Result<BlockFile, BlockFileError> {
        let Self(mut pending) = self;
        // 1. Write and sync: done. 2. Rename. 3. Sync the folder. Only then may the caller drop what the file replaces.
        // A crash before 3 leaves the old or the new file under the name, and both are complete.
        let renamed = pending.disk.rename(&pending.name, name);
        renamed.map_err(io_error("rename", &pending.name))?;
        pending.placed = true;
        pending.disk.sync_folder().map_err(io_error("sync", "the folder"))?;
        Ok(BlockFile {
            name: name.to_owned(),
            file: Arc::clone(&pending.file),
            blocks: std::mem::take(&mut pending.blocks),
            bytes: pending.end,
        })
    }

    /// File size in bytes.
    pub fn bytes(&self) -> u64 {
        self.0.end
    }
}

impl Drop for PendingFile {
    fn drop(&mut self) {
        if !self.placed {
            // If this fails, the next attempt removes the file.
            let _ = self.disk.remove(&self.name);
        }
    }
}

impl BlockFile {
    /// Opens a file and reads all of it. Calls `seen` with each block, in order. Returns `None` if the file doesn't exist.
    pub fn open<E: From<BlockFileError>>(
        disk: &dyn Disk,
        name: &str,
        mut seen: impl FnMut(u32, Bytes) -> Result<(), E>,
    ) -> Result<Option<Self>, E> {
        let names = disk.list().map_err(io_error("list", "the folder"))?;
        if !names.iter().any(|found| found == name) {
            return Ok(None);
        }
        let mut opened = Self::open_unchecked(disk, name)?;
        opened.check_header()?;
        let (mut offset, mut checksums) = (HEADER_BYTES as u64, crc32c::crc32c(&header()));
        let mut asked_to = 0;
        loop {
            if offset + READ_AHEAD_BYTES > asked_to {
                opened.file.read_ahead(asked_to, READ_AHEAD_BYTES);
                asked_to += READ_AHEAD_BYTES;
            }
            let number = u32::try_from(opened.blocks.len()).unwrap_or(u32::MAX);
            let [length, checksum] = opened.block_header(offset)?;
            if length == FOOTER_MARK {
                opened.check_footer(offset, &footer(number, checksums))?;
                return Ok(Some(opened));
            }
            let location = Location {
                offset,
                body_bytes: length,
            };
            seen(number, opened.body(number, location)?)?;
            opened.blocks.push(location);
            checksums = crc32c::crc32c_append(checksums, &checksum.to_le_bytes());
            offset += BLOCK_HEADER_BYTES as u64 + u64::from(length);
        }
    }

    /// Returns the body of a block, or `None` if there is no block of this number.
    pub fn read(&self, number: u32) -> Result<Option<Bytes>, BlockFileError> {
        match self.blocks.get(number as usize) {
            Some(location) => self.body(number, *location).map(Some),
            None => Ok(None),
        }
    }

    /// Reads the whole file from the disk again. Calls `report` with the body size of each block, or with the damage
    /// found. `report` decides whether to continue. May block on the disk.
    pub fn check(&self, report: &mut dyn FnMut(Result<u64, BlockFileError>) -> ControlFlow<()>) -> ControlFlow<()> {
        self.file.forget();
        let mut is_whole = true;
        let mut checksums = crc32c::crc32c(&header());
        if let Err(error) = self.check_header() {
            report(Err(error))?;
        }
        for (number, location) in (0..).zip(&self.blocks) {
            let block = self
                .body(number, *location)
                .and_then(|_| self.block_header(location.offset));
            if let Ok([_, checksum]) = block {
                checksums = crc32c::crc32c_append(checksums, &checksum.to_le_bytes());
            }
            is_whole &= block.is_ok();
            report(block.map(|_| u64::from(location.body_bytes)))?;
        }
        // The footer contains a checksum over the checksums of all blocks, so all of them are needed to check it.
        if is_whole
            && let Err(error) = self.check_footer(self.bytes - FOOTER_BYTES as u64, &footer(self.blocks(), checksums))
        {
            report(Err(error))?;
        }
        ControlFlow::Continue(())
    }

    /// Number of blocks.
    pub fn blocks(&self) -> u32 {
        u32::try_from(self.blocks.len()).unwrap_or(u32::MAX)
    }

    /// File size in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Opens a file without reading any block.
    fn open_unchecked(disk: &dyn Disk, name: &str) -> Result<Self, BlockFileError> {
        let file = disk.open(name).map_err(io_error("open", name))?;
        let bytes = file.len().map_err(io_error("measure", name))?;
        Ok(Self {
            name: name.to_owned(),
            file,
            blocks: Vec::new(),
            bytes,
        })
    }

    fn body(&self, number: u32, location: Location) -> Result<Bytes, BlockFileError> {
        let Location { offset, body_bytes } = location;
        if body_bytes as usize > BODY_BYTES_MAX {
            return Err(self.damaged(offset, BlockFlaw::Length { bytes: body_bytes }));
        }
        let mut block = vec![0; BLOCK_HEADER_BYTES + body_bytes as usize];
        self.fill(offset, &mut block)?;
        let block = Bytes::from(block);
        let stored = le_u32(&block[4..]);
        let body = block.slice(BLOCK_HEADER_BYTES..);
        let computed = block_checksum(number, &body);
        if stored == computed && le_u32(&block) == body_bytes {
            Ok(body)
        } else {
            Err(self.damaged(offset, BlockFlaw::Checksum { stored, computed }))
        }
    }

    fn check_header(&self) -> Result<(), BlockFileError> {
        let mut found = [0; HEADER_BYTES];
        self.fill(0, &mut found)?;
        if found[..MAGIC.len()] != MAGIC {
            return Err(self.damaged(0, BlockFlaw::Foreign));
        }
        match le_u32(&found[MAGIC.len()..]) {
            FORMAT => Ok(()),
            found => Err(BlockFileError::Version {
                file: self.name.clone(),
                found,
                known: FORMAT,
            }),
        }
    }

    fn block_header(&self, offset: u64) -> Result<[u32; 2], BlockFileError> {
        let mut found = [0; BLOCK_HEADER_BYTES];
        self.fill(offset, &mut found)?;
        Ok([le_u32(&found), le_u32(&found[4..])])
    }

    fn check_footer(&self, offset: u64, expected: &[u8; FOOTER_BYTES]) -> Result<(), BlockFileError> {
        let mut found = [0; FOOTER_BYTES];
        self.fill(offset, &mut found)?;
        if found != *expected {
            let [stored, computed] = [&found, expected].map(|footer| le_u32(&footer[8..]));
            return Err(self.damaged(offset, BlockFlaw::Checksum { stored, computed }));
        }
        if offset + FOOTER_BYTES as u64 != self.bytes {
            return Err(self.damaged(offset + FOOTER_BYTES as u64, BlockFlaw::Long));
        }
        Ok(())
    }

    fn fill(&self, offset: u64, buffer: &mut [u8]) -> Result<(), BlockFileError> {
        if offset.saturating_add(buffer.len() as u64) > self.bytes {
            return Err(self.damaged(offset, BlockFlaw::Short));
        }
        self.file.read_at(offset, buffer).map_err(io_error("read", &self.name))
    }

    fn damaged(&self, offset: u64, why: BlockFlaw) -> BlockFileError {
        let file = self.name.clone();
        BlockFileError::Damaged { file, offset, why }
    }
}

fn header() -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[..MAGIC.len()].copy_from_slice(&MAGIC);
    header[MAGIC.len()..].copy_from_slice(&FORMAT.to_le_bytes());
    header
}

fn footer(blocks: u32, checksums: u32) -> [u8; FOOTER_BYTES] {
    let mut footer = [0; FOOTER_BYTES];
    let checksum = crc32c::crc32c_append(checksums, &blocks.to_le_bytes());
    for (field, number) in footer.as_chunks_mut().0.iter_mut().zip([FOOTER_MARK, blocks, checksum]) {
        *field = number.to_le_bytes();
    }
    footer
}

/// Decodes the first four bytes. Callers pass at least four.
fn le_u32(bytes: &[u8]) -> u32 {
    bytes.first_chunk().copied().map_or(0, u32::from_le_bytes)
}

fn io_error(doing: &'static str, file: &str) -> impl FnOnce(io::Error) -> BlockFileError {
    let file = file.to_owned();
    move |source| BlockFileError::Io { doing, file, source }
}

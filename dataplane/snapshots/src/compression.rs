//! Decompression of RDB files, as they arrive. The first bytes tell the format.
//! Guarantees that the checksums of the format are verified. Leaves to the reader to limit the decompressed size.
//!
//! ```text
//!   file = RDB file | gzip | Zstandard | LZ4 | "VCS", 1, codec, 0, 1, Zstandard or LZ4      the last: `rdbcompression` of Valkey 9.2
//! ```

use std::io::{BufRead, BufReader, Cursor, Error, ErrorKind, Read, Result};

use flate2::bufread::MultiGzDecoder;
use lz4_flex::frame::FrameDecoder as Lz4Decoder;
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

/// Length of the header that Valkey puts before the compressed data.
const ENVELOPE_BYTES: usize = 7;

/// Length of the longest magic number.
const MAGIC_BYTES: usize = 4;

/// Returns a reader of the RDB file within a file that may be compressed. The decoders take up to 200 MiB of memory, and a few MiB for files
/// of Valkey.
pub fn decompressed<'a>(file: impl Read + 'a) -> Result<Box<dyn Read + 'a>> {
    decoder_for(Box::new(file))
}

/// Not generic, so that the decoders are compiled once, and optimized.
fn decoder_for<'a>(mut file: Box<dyn Read + 'a>) -> Result<Box<dyn Read + 'a>> {
    let mut start = Vec::new();
    let mut first_bytes = file.by_ref().take((ENVELOPE_BYTES + MAGIC_BYTES) as u64);
    first_bytes.read_to_end(&mut start)?;
    match start.as_slice() {
        [b'V', b'C', b'S', 1, _codec, 0, 1, ..] => drop(start.drain(..ENVELOPE_BYTES)),
        [b'V', b'C', b'S', ..] => return Err(invalid("it has an unknown header of Valkey's compression")),
        _ => {}
    }
    let file = BufReader::new(Cursor::new(start.clone()).chain(file));
    Ok(match start.as_slice() {
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(file)),
        // Ends after the first frame. Each further one, however short, could make the decoder clear 4 MiB of memory.
        [0x04, 0x22, 0x4d, 0x18, ..] => Box::new(Lz4Decoder::new(file)),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Box::new(Zstandard {
            file,
            frame: FrameDecoder::new(),
        }),
        _ => Box::new(file),
    })
}

/// Reader of all frames of a Zstandard file. The library's own reader stops after the first one, and ignores its checksum.
struct Zstandard<R> {
    file: R,
    frame: FrameDecoder,
}

impl<R: BufRead> Read for Zstandard<R> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        let Self { file, frame } = self;
        while frame.can_collect() == 0 {
            if !frame.is_finished() {
                let one_block = BlockDecodingStrategy::UptoBlocks(1);
                frame.decode_blocks(&mut *file, one_block).map_err(invalid)?;
                continue;
            }
            let stored = frame.get_checksum_from_data();
            if stored.is_some() && stored != frame.get_calculated_checksum() {
                return Err(invalid("the checksum of the compressed data is wrong"));
            }
            if file.fill_buf()?.is_empty() {
                return Ok(0);
            }
            frame.reset(&mut *file).map_err(invalid)?;
        }
        frame.read(into)
    }
}

fn invalid(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::new(ErrorKind::InvalidData, reason)
}

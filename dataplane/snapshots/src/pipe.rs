//! Pipes between worker threads and tasks that access the object store.
//! Guarantees that a pipe holds only a few pieces, and that both ends finish when one of them is closed. Counts and checksums all bytes
//! that pass.

use std::io::{self, Read, Write};

use bytes::{Buf, Bytes, BytesMut};
use tokio::sync::mpsc;

use crate::objects::PIECE_BYTES;

/// Maximum number of queued pieces.
const QUEUED_MAX: usize = 1;

/// Number and checksum of the bytes that passed through a pipe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Checksum {
    pub(crate) bytes: u64,
    pub(crate) crc32c: u32,
}

impl Checksum {
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        self.crc32c = crc32c::crc32c_append(self.crc32c, bytes);
    }
}

/// Creates a pipe from a thread to a task.
pub(crate) fn to_task() -> (PieceWriter, mpsc::Receiver<Bytes>) {
    let (to, pieces) = mpsc::channel(QUEUED_MAX);
    let writer = PieceWriter {
        to,
        piece: BytesMut::new(),
        sum: Checksum::default(),
    };
    (writer, pieces)
}

/// Creates a pipe from a task to a thread.
pub(crate) fn to_thread() -> (mpsc::Sender<Bytes>, PieceReader) {
    let (to, from) = mpsc::channel(QUEUED_MAX);
    let reader = PieceReader {
        from,
        piece: Bytes::new(),
        sum: Checksum::default(),
    };
    (to, reader)
}

/// Writer that sends its data in pieces. It blocks, so it must not be used on a thread that runs tasks.
pub(crate) struct PieceWriter {
    to: mpsc::Sender<Bytes>,
    piece: BytesMut,
    sum: Checksum,
}

impl PieceWriter {
    /// Sends the remaining data and returns the checksum of everything.
    pub(crate) fn finish(mut self) -> io::Result<Checksum> {
        if !self.piece.is_empty() {
            self.send()?;
        }
        Ok(self.sum)
    }

    fn send(&mut self) -> io::Result<()> {
        let piece = self.piece.split().freeze();
        self.sum.add(&piece);
        self.to
            .blocking_send(piece)
            .map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))
    }
}

impl Write for PieceWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(PIECE_BYTES - self.piece.len());
        let (now, _) = bytes.split_at(taken);
        self.piece.extend_from_slice(now);
        // All pieces but the last have the same size, which some stores require.
        if self.piece.len() == PIECE_BYTES {
            self.send()?;
        }
        Ok(taken)
    }

    /// Does nothing, since pieces are sent when they are full.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reader of data that arrives in pieces. It blocks, so it must not be used on a thread that runs tasks.
pub(crate) struct PieceReader {
    from: mpsc::Receiver<Bytes>,
    piece: Bytes,
    sum: Checksum,
}

impl PieceReader {
    /// Reads and discards the remaining data and returns the checksum of everything.
    pub(crate) fn finish(mut self) -> Checksum {
        while self.fill() {
            self.piece.clear();
        }
        self.sum
    }

    /// Waits for the next piece if the current one is used up. Returns false at the end of the data.
    fn fill(&mut self) -> bool {
        while self.piece.is_empty() {
            let Some(piece) = self.from.blocking_recv() else {
                return false;
            };
            self.sum.add(&piece);
            self.piece = piece;
        }
        true
    }
}

impl Read for PieceReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if !self.fill() {
            return Ok(0);
        }
        let taken = into.len().min(self.piece.len());
        self.piece.copy_to_slice(into.split_at_mut(taken).0);
        Ok(taken)
    }
}

//! Queue of bytes for a client, in chunks.
//! Guarantees that bytes aren't copied when others are appended, and that a chunk is freed after it was sent. So a
//! reply uses little more memory than its size, even if it is very long. A large message for many clients is never copied.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Size from which a chunk doesn't grow any more, in bytes. Data that exceeds its capacity starts the next chunk.
const CHUNK_BYTES: usize = 64 << 10;

/// Queue of bytes for a client, in chunks.
#[derive(Debug, Default)]
pub(crate) struct Chunks {
    /// Chunks before the last one, never empty.
    full: VecDeque<Chunk>,
    full_bytes: usize,
    /// Chunk to which bytes are appended.
    last: BytesMut,
}

#[derive(Debug)]
enum Chunk {
    Own(BytesMut),
    /// Bytes that other queues may hold too. Their memory is counted where they are created.
    Shared(Bytes),
}

impl Chunks {
    pub(crate) fn len(&self) -> usize {
        self.full_bytes + self.last.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Memory of all chunks that aren't shared.
    pub(crate) fn memory_bytes(&self) -> usize {
        let full: usize = self.full.iter().map(Chunk::memory_bytes).sum();
        full + self.last.capacity() + self.full.capacity() * size_of::<Chunk>()
    }

    /// Returns the buffer to which the next `bytes` bytes are appended.
    pub(crate) fn buffer_for(&mut self, bytes: usize) -> &mut BytesMut {
        if self.last.len() >= CHUNK_BYTES && self.last.capacity() - self.last.len() < bytes {
            let full = std::mem::replace(&mut self.last, BytesMut::with_capacity(bytes.max(CHUNK_BYTES)));
            self.full_bytes += full.len();
            self.full.push_back(Chunk::Own(full));
        }
        &mut self.last
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) {
        self.buffer_for(bytes.len()).extend_from_slice(bytes);
    }

    /// Appends bytes without copying them.
    pub(crate) fn put_shared(&mut self, bytes: &Bytes) {
        for chunk in [Chunk::Own(self.last.split()), Chunk::Shared(bytes.clone())] {
            if !chunk.bytes().is_empty() {
                self.full_bytes += chunk.bytes().len();
                self.full.push_back(chunk);
            }
        }
    }

    /// Appends an error reply. Line breaks in the text become spaces.
    pub(crate) fn put_error(&mut self, text: &[u8]) {
        let output = self.buffer_for(text.len() + 3);
        output.put_u8(b'-');
        let start = output.len();
        output.put_slice(text);
        let line = output.get_mut(start..).unwrap_or_default();
        for byte in line.iter_mut().filter(|byte| matches!(byte, b'\r' | b'\n')) {
            *byte = b' ';
        }
        output.put_slice(b"\r\n");
    }

    /// Keeps the first `len` bytes and drops the rest.
    pub(crate) fn truncate(&mut self, len: usize) {
        while len < self.full_bytes
            && let Some(full) = self.full.pop_back()
        {
            self.full_bytes -= full.bytes().len();
            self.last = match full {
                Chunk::Own(bytes) => bytes,
                Chunk::Shared(bytes) => bytes.into(),
            };
        }
        self.last.truncate(len - self.full_bytes);
    }

    /// The first chunk.
    pub(crate) fn first(&self) -> &[u8] {
        self.full.front().map_or(&self.last, Chunk::bytes)
    }

    /// Returns all chunks in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.full.iter().map(Chunk::bytes).chain([&*self.last])
    }

    /// Drops the first `bytes` bytes of the first chunk.
    pub(crate) fn advance(&mut self, bytes: usize) {
        let Some(first) = self.full.front_mut() else {
            return self.last.advance(bytes);
        };
        match first {
            Chunk::Own(first) => first.advance(bytes),
            Chunk::Shared(first) => first.advance(bytes),
        }
        self.full_bytes -= bytes;
        if first.bytes().is_empty() {
            self.full.pop_front();
        }
        if self.full.is_empty() {
            self.full = VecDeque::new();
        }
    }

    /// Buffer of an empty output, to be lent or taken back.
    pub(crate) fn buffer(&mut self) -> &mut BytesMut {
        &mut self.last
    }
}

impl Chunk {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Own(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }

    fn memory_bytes(&self) -> usize {
        match self {
            Self::Own(bytes) => bytes.capacity(),
            Self::Shared(_) => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(chunks: &Chunks) -> Vec<u8> {
        chunks.iter().flatten().copied().collect()
    }

    #[test]
    fn appended_bytes_stay_in_order_and_use_little_more_memory() {
        let (mut chunks, mut expected) = (Chunks::default(), Vec::new());
        for number in 0..300_u32 {
            let piece = [b'a' + (number % 26) as u8].repeat((number * 9_973 % 90_000) as usize);
            chunks.put(&piece);
            expected.extend(piece);
        }
        chunks.put(&vec![b'!'; 3 * CHUNK_BYTES]);
        expected.extend(vec![b'!'; 3 * CHUNK_BYTES]);
        assert!(all(&chunks) == expected);
        assert_eq!(chunks.len(), expected.len());
        let spare = chunks.memory_bytes() - chunks.len();
        assert!(spare < chunks.len() / 4, "{spare} of {}", chunks.len());
        // The queue can be truncated anywhere and continues from there.
        for len in [expected.len() - 5, 4 * CHUNK_BYTES, CHUNK_BYTES + 1, 7, 0] {
            chunks.truncate(len);
            chunks.put(b"more");
            let more = [&expected[..len], b"more"].concat();
            assert!(all(&chunks) == more && chunks.len() == more.len(), "{len}");
        }
    }

    #[test]
    fn sent_chunks_are_freed_while_others_wait() {
        let mut chunks = Chunks::default();
        (0..10_240).for_each(|_| chunks.put(&[b'x'; 1024]));
        let mut sent = 0;
        while !chunks.is_empty() {
            let bytes = chunks.first().len().min(300_000);
            chunks.advance(bytes);
            sent += bytes;
            assert!(chunks.memory_bytes() <= chunks.len() * 5 / 4 + 2 * CHUNK_BYTES);
        }
        assert_eq!(sent, 10 << 20);
    }
}

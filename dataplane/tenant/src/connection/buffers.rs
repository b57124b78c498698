//! Cache of buffers for the connections of one worker.
//! A connection has no buffers between two requests, and the next connection reuses them without an allocation.

use std::cell::RefCell;

use bytes::BytesMut;

/// Size of an input buffer, in bytes.
pub(super) const INPUT_BYTES: usize = 16 << 10;

/// Initial size of an output buffer, in bytes. It grows with longer replies.
const OUTPUT_BYTES: usize = 1 << 10;

/// Maximum size of a cached buffer, in bytes. Buffers that a large request or reply has enlarged beyond it are freed.
const CACHED_BYTES_MAX: usize = 64 << 10;

/// Maximum number of cached buffers of each kind.
const CACHED_MAX: usize = 64;

/// Cache of empty buffers.
#[derive(Debug, Default)]
pub(crate) struct Buffers {
    input: RefCell<Vec<BytesMut>>,
    output: RefCell<Vec<BytesMut>>,
}

impl Buffers {
    /// Returns the number of cached input buffers and output buffers.
    #[cfg(test)]
    pub(crate) fn cached(&self) -> (usize, usize) {
        (self.input.borrow().len(), self.output.borrow().len())
    }

    /// Gives a connection an input buffer, unless it has one.
    pub(super) fn lend_input(&self, buffer: &mut BytesMut) {
        lend(&self.input, buffer, INPUT_BYTES);
    }

    /// Gives a connection an output buffer, unless it has one.
    pub(super) fn lend_output(&self, buffer: &mut BytesMut) {
        lend(&self.output, buffer, OUTPUT_BYTES);
    }

    /// Takes an input buffer back if it is empty.
    pub(super) fn take_input(&self, buffer: &mut BytesMut) {
        take(&self.input, buffer, INPUT_BYTES);
    }

    /// Takes an output buffer back if it is empty.
    pub(super) fn take_output(&self, buffer: &mut BytesMut) {
        take(&self.output, buffer, OUTPUT_BYTES);
    }
}

fn lend(cache: &RefCell<Vec<BytesMut>>, buffer: &mut BytesMut, bytes: usize) {
    if buffer.is_empty() && buffer.capacity() < bytes {
        *buffer = cache
            .borrow_mut()
            .pop()
            .unwrap_or_else(|| BytesMut::with_capacity(bytes));
    }
}

fn take(cache: &RefCell<Vec<BytesMut>>, buffer: &mut BytesMut, bytes: usize) {
    if !buffer.is_empty() {
        return;
    }
    let mut empty = std::mem::take(buffer);
    // `capacity` doesn't include the space of bytes that were already consumed, so it can't tell the size of the buffer.
    if empty.try_reclaim(CACHED_BYTES_MAX + 1) || !empty.try_reclaim(bytes) {
        return;
    }
    let mut cache = cache.borrow_mut();
    if cache.len() < CACHED_MAX {
        cache.push(empty);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Buf;

    #[test]
    fn an_empty_buffer_is_reused() {
        let buffers = Buffers::default();
        let mut first = BytesMut::new();
        buffers.lend_input(&mut first);
        first.extend_from_slice(&[b'x'; INPUT_BYTES]);
        first.advance(INPUT_BYTES);
        let address = first.as_ptr().wrapping_sub(INPUT_BYTES);
        buffers.take_input(&mut first);
        assert_eq!(first.capacity(), 0);
        let mut second = BytesMut::new();
        buffers.lend_input(&mut second);
        assert_eq!((second.as_ptr(), second.capacity()), (address, INPUT_BYTES));
    }

    #[test]
    fn a_buffer_with_bytes_is_neither_taken_nor_replaced() {
        let buffers = Buffers::default();
        let mut buffer = BytesMut::from(&b"x"[..]);
        buffers.take_input(&mut buffer);
        buffers.lend_input(&mut buffer);
        assert_eq!(buffer, &b"x"[..]);
    }

    #[test]
    fn a_large_buffer_is_freed() {
        let buffers = Buffers::default();
        let mut buffer = BytesMut::with_capacity(CACHED_BYTES_MAX * 2);
        buffers.take_output(&mut buffer);
        assert_eq!((buffer.capacity(), buffers.output.borrow().len()), (0, 0));
    }

    /// The capacity doesn't include the space of the bytes that were sent.
    #[test]
    fn a_large_buffer_is_freed_after_its_bytes_were_sent() {
        let buffers = Buffers::default();
        let mut buffer = BytesMut::with_capacity(CACHED_BYTES_MAX * 4);
        buffer.extend_from_slice(&[b'x'; CACHED_BYTES_MAX * 4 - OUTPUT_BYTES * 2]);
        buffer.advance(buffer.len());
        assert_eq!(buffer.capacity(), OUTPUT_BYTES * 2);
        buffers.take_output(&mut buffer);
        assert_eq!((buffer.capacity(), buffers.output.borrow().len()), (0, 0));
    }
}

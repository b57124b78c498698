//! Writer of replies.
//!
//! Replies are encoded by `tenure-resp`, directly into the output. Once a reply exceeds the limit of the output, the
//! rest of it is not written. Leaves to the caller: dropping such a reply, and replying with an error.

use tenure_engine::{CommandError, Protocol, Reply};
use tenure_resp::{ReplyWriter, Version};

use super::Chunks;

/// Writer of one reply.
#[derive(Debug)]
pub(crate) struct Writer<'o> {
    output: &'o mut Chunks,
    version: Version,
    output_bytes_max: usize,
    is_too_long: bool,
}

/// Maximum encoded size of a piece without its text, in bytes.
const SHORT_BYTES: usize = 32;

impl<'o> Writer<'o> {
    /// Creates a writer that appends to an output, up to `output_bytes_max`.
    pub(crate) fn new(output: &'o mut Chunks, protocol: Protocol, output_bytes_max: usize) -> Self {
        let version = match protocol {
            Protocol::Resp2 => Version::Resp2,
            Protocol::Resp3 => Version::Resp3,
        };
        Self {
            output,
            version,
            output_bytes_max,
            is_too_long: false,
        }
    }

    /// Writes a piece with this many bytes of text. Nothing is written after a piece that exceeded the limit: a request
    /// can ask for the same large value a million times.
    fn write(&mut self, text_bytes: usize, what: impl FnOnce(&mut ReplyWriter<'_>)) {
        let bytes = text_bytes + SHORT_BYTES;
        self.is_too_long |= self.output.len() + bytes > self.output_bytes_max;
        if !self.is_too_long {
            what(&mut ReplyWriter::new(self.output.buffer_for(bytes), self.version));
        }
    }
}

impl Reply for Writer<'_> {
    fn protocol(&self) -> Protocol {
        match self.version {
            Version::Resp2 => Protocol::Resp2,
            Version::Resp3 => Protocol::Resp3,
        }
    }

    fn check_length(&self) -> Result<(), CommandError> {
        if self.is_too_long {
            return Err(CommandError::ReplyTooLong {
                bytes_max: self.output_bytes_max,
            });
        }
        Ok(())
    }

    fn simple(&mut self, text: &[u8]) {
        self.write(text.len(), |writer| writer.simple(text));
    }

    fn error(&mut self, text: &[u8]) {
        self.write(text.len(), |writer| writer.error(text));
    }

    fn integer(&mut self, number: i64) {
        self.write(0, |writer| writer.integer(number));
    }

    fn bulk(&mut self, bytes: &[u8]) {
        self.write(bytes.len(), |writer| writer.bulk(bytes));
    }

    fn null(&mut self) {
        self.write(0, |writer| writer.null());
    }

    fn null_array(&mut self) {
        self.write(0, |writer| writer.null_array());
    }

    fn array(&mut self, replies: usize) {
        self.write(0, |writer| writer.array(replies));
    }

    fn map(&mut self, pairs: usize) {
        self.write(0, |writer| writer.map(pairs));
    }

    fn set(&mut self, replies: usize) {
        self.write(0, |writer| writer.set(replies));
    }

    fn push(&mut self, replies: usize) {
        self.write(0, |writer| writer.push(replies));
    }

    fn double(&mut self, number: f64) {
        self.decimal(&tenure_engine::shortest(number));
    }

    fn decimal(&mut self, digits: &str) {
        self.write(digits.len(), |writer| writer.decimal(digits));
    }

    fn boolean(&mut self, yes: bool) {
        self.write(0, |writer| writer.boolean(yes));
    }

    fn big_number(&mut self, digits: &str) {
        self.write(digits.len(), |writer| writer.big_number(digits));
    }

    fn verbatim(&mut self, format: &str, text: &[u8]) {
        self.write(text.len(), |writer| writer.verbatim(format, text));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_written_after_the_limit() {
        let mut output = Chunks::default();
        let mut writer = Writer::new(&mut output, Protocol::Resp2, 1_000);
        writer.array(1_000_000);
        assert_eq!(writer.check_length(), Ok(()));
        for _ in 0..1_000_000 {
            writer.bulk(&[b'x'; 60]);
        }
        assert_eq!(
            writer.check_length(),
            Err(CommandError::ReplyTooLong { bytes_max: 1_000 })
        );
        // Short pieces are omitted as well, because the reply is dropped anyway.
        writer.ok();
        assert!((900..1_000).contains(&output.len()), "{}", output.len());
    }
}

//! Replies of commands, written piece by piece.
//! A command doesn't know whether a socket, a transaction, a script or a test reads its reply.

use crate::CommandError;

/// Version of the protocol that a client has chosen with HELLO.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Protocol {
    /// RESP2: the version of clients that never sent HELLO.
    #[default]
    Resp2,
    /// RESP3.
    Resp3,
}

/// Receiver of a reply. A header (`array`, `map`, `set`) is followed by exactly as many complete replies as it announces.
///
/// Types that RESP2 lacks are written as Redis writes them to a RESP2 client: a map as a flat array, a double as a bulk string, a boolean
/// as an integer, null as the null bulk string. A command whose replies differ in other ways between the versions checks
/// [`Reply::protocol`].
pub trait Reply {
    /// Version of the protocol in which the reply is sent.
    fn protocol(&self) -> Protocol;
    /// Writes a status such as `OK`.
    fn simple(&mut self, text: &[u8]);
    /// Writes an error in place of a reply: its code, a blank and the message.
    fn error(&mut self, text: &[u8]);
    /// Writes an integer.
    fn integer(&mut self, number: i64);
    /// Writes bytes.
    fn bulk(&mut self, bytes: &[u8]);
    /// Writes null in place of a value.
    fn null(&mut self);
    /// Writes null in place of an array. Differs from `null` in RESP2 only.
    fn null_array(&mut self);
    /// Begins an array: this many replies follow.
    fn array(&mut self, replies: usize);
    /// Begins a map: this many pairs of replies follow.
    fn map(&mut self, pairs: usize);
    /// Begins a set: this many replies follow, whose order has no meaning.
    fn set(&mut self, replies: usize);
    /// Begins a message that looks like those of pub/sub: this many replies follow.
    fn push(&mut self, replies: usize) {
        self.array(replies);
    }
    /// Writes a floating-point number.
    fn double(&mut self, number: f64);
    /// Writes a floating-point number, given in decimal.
    fn decimal(&mut self, digits: &str) {
        self.bulk(digits.as_bytes());
    }
    /// Writes a boolean.
    fn boolean(&mut self, yes: bool);
    /// Writes an integer of any length, given in decimal.
    fn big_number(&mut self, digits: &str) {
        self.bulk(digits.as_bytes());
    }
    /// Writes text for people. `format` is `txt` or `mkd`.
    fn verbatim(&mut self, format: &str, text: &[u8]);

    /// Fails if the reply is longer than the client may be sent; the reply is dropped then. A command that removes the data that it returns
    /// calls this before the removal, or the data would be lost.
    fn check_length(&self) -> Result<(), CommandError> {
        Ok(())
    }

    /// Writes `OK`.
    fn ok(&mut self) {
        self.simple(b"OK");
    }

    /// Writes bytes, or null.
    fn bulk_or_null(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }
}

//! Encoding of replies into the output buffer of a connection.
//! Guarantees that text in a reply cannot start a new line. Types that RESP2 lacks are written as Redis writes them to
//! RESP2 clients.

use bytes::{BufMut, BytesMut};

/// Version of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Version {
    /// RESP2.
    Resp2,
    /// RESP3.
    Resp3,
}

/// Appends replies to a buffer. The header of an array, map, set or push must be followed by the stated number of
/// complete replies.
#[derive(Debug)]
pub struct ReplyWriter<'a> {
    out: &'a mut BytesMut,
    version: Version,
}

impl<'a> ReplyWriter<'a> {
    /// Creates a writer that appends to `out`.
    pub fn new(out: &'a mut BytesMut, version: Version) -> Self {
        Self { out, version }
    }

    /// Version of the protocol that is written.
    pub fn version(&self) -> Version {
        self.version
    }

    /// Writes a simple string, such as `+OK`.
    pub fn simple(&mut self, text: &[u8]) {
        self.line(b'+', text);
    }

    /// Writes an error: its code, a blank and the message.
    pub fn error(&mut self, text: &[u8]) {
        self.line(b'-', text);
    }

    /// Writes an integer.
    pub fn integer(&mut self, number: i64) {
        self.out.put_u8(b':');
        if number < 0 {
            self.out.put_u8(b'-');
        }
        self.digits(number.unsigned_abs());
    }

    /// Writes a bulk string.
    pub fn bulk(&mut self, bytes: &[u8]) {
        // Reserve once for the header and the bytes.
        self.out.reserve(bytes.len() + 32);
        self.head(b'$', bytes.len());
        self.out.put_slice(bytes);
        self.out.put_slice(b"\r\n");
    }

    /// Writes null.
    pub fn null(&mut self) {
        self.out.put_slice(self.choose(b"$-1\r\n", b"_\r\n"));
    }

    /// Writes a null array, which RESP2 distinguishes from null.
    pub fn null_array(&mut self) {
        self.out.put_slice(self.choose(b"*-1\r\n", b"_\r\n"));
    }

    /// Writes the header of an array with this number of replies.
    pub fn array(&mut self, replies: usize) {
        self.head(b'*', replies);
    }

    /// Writes the header of a map with this number of pairs.
    pub fn map(&mut self, pairs: usize) {
        match self.version {
            Version::Resp2 => self.head(b'*', pairs * 2),
            Version::Resp3 => self.head(b'%', pairs),
        }
    }

    /// Writes the header of a set with this number of replies.
    pub fn set(&mut self, replies: usize) {
        match self.version {
            Version::Resp2 => self.head(b'*', replies),
            Version::Resp3 => self.head(b'~', replies),
        }
    }

    /// Writes the header of a push message with this number of replies.
    pub fn push(&mut self, replies: usize) {
        match self.version {
            Version::Resp2 => self.head(b'*', replies),
            Version::Resp3 => self.head(b'>', replies),
        }
    }

    /// Writes a floating-point number, given in decimal.
    pub fn decimal(&mut self, digits: &str) {
        match self.version {
            Version::Resp2 => self.bulk(digits.as_bytes()),
            Version::Resp3 => self.line(b',', digits.as_bytes()),
        }
    }

    /// Writes a boolean.
    pub fn boolean(&mut self, yes: bool) {
        let (number, truth): (&[u8], &[u8]) = if yes {
            (b":1\r\n", b"#t\r\n")
        } else {
            (b":0\r\n", b"#f\r\n")
        };
        self.out.put_slice(self.choose(number, truth));
    }

    /// Writes an integer of any length, given in decimal.
    pub fn big_number(&mut self, digits: &str) {
        match self.version {
            Version::Resp2 => self.bulk(digits.as_bytes()),
            Version::Resp3 => self.line(b'(', digits.as_bytes()),
        }
    }

    /// Writes text for people. `format` has three letters, such as `txt`.
    pub fn verbatim(&mut self, format: &str, text: &[u8]) {
        match self.version {
            Version::Resp2 => self.bulk(text),
            Version::Resp3 => {
                self.head(b'=', format.len() + 1 + text.len());
                self.out.put_slice(format.as_bytes());
                self.out.put_u8(b':');
                self.out.put_slice(text);
                self.out.put_slice(b"\r\n");
            }
        }
    }

    fn choose<'b>(&self, resp2: &'b [u8], resp3: &'b [u8]) -> &'b [u8] {
        match self.version {
            Version::Resp2 => resp2,
            Version::Resp3 => resp3,
        }
    }

    fn line(&mut self, kind: u8, text: &[u8]) {
        self.out.put_u8(kind);
        let start = self.out.len();
        self.out.put_slice(text);
        for byte in &mut self.out[start..] {
            if matches!(byte, b'\r' | b'\n') {
                *byte = b' ';
            }
        }
        self.out.put_slice(b"\r\n");
    }

    fn head(&mut self, kind: u8, number: usize) {
        self.out.put_u8(kind);
        self.digits(number as u64);
    }

    /// Writes a number and a line end.
    fn digits(&mut self, mut number: u64) {
        let mut text = [0; 22];
        text[20..].copy_from_slice(b"\r\n");
        let mut start = 20;
        loop {
            start -= 1;
            text[start] = b'0' + (number % 10).to_le_bytes()[0];
            number /= 10;
            if number == 0 {
                break;
            }
        }
        self.out.put_slice(&text[start..]);
    }
}

//! Parsing of requests: arrays of bulk strings, or inline requests.
//! Arguments of arrays are not copied; those of inline requests are copied into the parser. Each byte is examined once,
//! however many reads a request arrives in. Lengths are checked against the limits before memory is allocated for them.
//! The error texts are those of Redis and Valkey. After an error the connection has to be closed. A request that is only too large
//! is no such error: it is dropped as it arrives, and no byte of it is taken for another request.

use std::ops::Range;

use crate::inline;

/// Maximum length of an inline request, and of a line that holds a length.
const LINE_BYTES_MAX: usize = 64 << 10;

/// Maximum number of digits in a valid length. More digits would be leading zeros or a length above every limit.
const DIGITS_MAX: usize = 19;

/// Capacities that are kept from one request to the next.
const RETAINED_PARTS: usize = 64;
const RETAINED_LINE_BYTES: usize = 1 << 10;

/// First bytes of a TLS handshake. No command starts with them.
const TLS_HANDSHAKE: &[u8] = &[0x16, 0x03];

/// Maximum number of arguments of a request. A command takes up to two microseconds for each, and loses its lease after ten seconds.
const ARGUMENTS_MAX: usize = 2 << 20;

/// Maximum length of an argument, as in Redis. A greater one is more likely garbage than a length, so nobody waits for its end.
const BULK_BYTES_MAX: usize = 512 << 20;

/// Maximum length of a word that is kept of a request that is too large.
const NAME_BYTES_MAX: usize = 128;

/// Limits for a client that has not logged in.
const ARGUMENTS_MAX_BEFORE_AUTH: usize = 10;
const BULK_BYTES_MAX_BEFORE_AUTH: usize = 16 << 10;
const LINE_BYTES_MAX_BEFORE_AUTH: usize = 4 << 10;

/// Result of parsing the start of a buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parsed {
    /// Incomplete request.
    Incomplete {
        /// Lower bound of the number of missing bytes.
        missing: usize,
    },
    /// Request. Its arguments are the ranges [`RequestParser::parts`] of [`RequestParser::source`].
    Request {
        /// Length in bytes.
        consumed: usize,
    },
    /// Bytes that get no reply: an empty line, an empty array, or a part of a request that is too large.
    Empty {
        /// Length in bytes.
        consumed: usize,
    },
    /// Last part of a request that is too large. Its error is due only now, because libraries expect no reply while they send.
    /// [`RequestParser::parts`] has up to two of its first words. It can't be parsed again.
    TooLarge {
        /// Length of the part in bytes.
        consumed: usize,
        /// Limit that the request exceeds.
        excess: Excess,
    },
}

/// Limit that a request exceeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Excess {
    /// Total length of the arguments.
    #[error(
        "a request of this cluster may have at most {max} bytes of arguments: send less at once, or raise --request-max"
    )]
    Bytes {
        /// Limit in bytes.
        max: u32,
    },
    /// Number of arguments.
    #[error("a request may have at most {ARGUMENTS_MAX} arguments: send fewer at once")]
    Arguments,
}

/// Protocol error. Its text is the error reply, without the leading `-`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The number of arguments is invalid.
    #[error("ERR Protocol error: invalid multibulk length")]
    InvalidMultibulkLength,
    /// The number of arguments has too many digits.
    #[error("ERR Protocol error: too big mbulk count string")]
    MultibulkCountTooLong,
    /// An argument does not start with `$`.
    #[error("ERR Protocol error: expected '$', got '{}'", got.escape_ascii())]
    ExpectedDollar {
        /// Byte that was found instead.
        got: u8,
    },
    /// The length of an argument is invalid.
    #[error("ERR Protocol error: invalid bulk length")]
    InvalidBulkLength,
    /// The length of an argument has too many digits.
    #[error("ERR Protocol error: too big bulk count string")]
    BulkCountTooLong,
    /// A length or an argument is not followed by `\r\n`.
    #[error("ERR Protocol error: invalid CRLF in request")]
    InvalidLineEnd,
    /// An argument is longer than any cluster allows.
    #[error("ERR Protocol error: invalid bulk length, above the largest --request-max of {BULK_BYTES_MAX} bytes")]
    BulkTooLong,
    /// An inline request is too long.
    #[error("ERR Protocol error: too big inline request")]
    InlineTooLong,
    /// A quote is not closed, or is closed in the middle of a word.
    #[error("ERR Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// A client that has not logged in sent too many arguments.
    #[error("ERR Protocol error: unauthenticated multibulk length")]
    UnauthenticatedMultibulkLength,
    /// A client that has not logged in sent too large an argument.
    #[error("ERR Protocol error: unauthenticated bulk length")]
    UnauthenticatedBulkLength,
    /// A client speaks HTTP: a web page may have made its reader's browser send the request. The connection is closed
    /// without a reply.
    #[error("ERR this is no HTTP server")]
    Http,
    /// A client speaks TLS on a port without TLS. The rest of its bytes must not run as commands: a third party may
    /// have chosen them. The connection is closed without a reply.
    #[error("ERR this port does not speak TLS")]
    Tls,
}

/// Parser of the requests of one connection. Remembers how much of an incomplete request it has examined.
#[derive(Debug)]
pub struct RequestParser {
    request_bytes_max: usize,
    authenticated: bool,
    parts: Vec<Range<usize>>,
    /// Words of an inline request without quotes, or the first words of a request that is too large.
    line: Vec<u8>,
    is_line: bool,
    state: State,
    /// Offset up to which the end of the current line was searched for, so that no byte is examined twice.
    searched: usize,
}

/// Position of a parser among the requests.
#[derive(Debug, Clone, Copy)]
enum State {
    /// The buffer starts with a request of which no argument is parsed.
    Between,
    /// The buffer starts with an incomplete array. Followed by `Dropping` if that turns out to be too large.
    Collecting(Progress),
    /// The buffer starts within an array that is too large.
    Dropping(Dropping),
}

/// Rest of an array that is too large.
#[derive(Debug, Clone, Copy)]
struct Dropping {
    /// Number of arguments that have not begun.
    left: usize,
    /// Bytes up to the line end of the argument that has begun, if one has.
    unread: Option<u32>,
    excess: Excess,
}

/// Progress within an incomplete array.
#[derive(Debug, Clone, Copy)]
struct Progress {
    /// Number of arguments that are not parsed yet.
    left: usize,
    /// Offset of the next argument.
    at: usize,
    /// Total length of the parsed arguments, in bytes.
    bytes: usize,
}

impl RequestParser {
    /// Creates a parser for a client that has logged in or doesn't need to. `request_bytes_max` limits the total length
    /// of a request's arguments.
    pub fn new(request_bytes_max: usize) -> Self {
        Self {
            request_bytes_max,
            authenticated: true,
            parts: Vec::new(),
            line: Vec::new(),
            is_line: false,
            state: State::Between,
            searched: 0,
        }
    }

    /// Changes the limit of requests. It applies to the rest of an incomplete one, too.
    pub fn set_request_bytes_max(&mut self, request_bytes_max: usize) {
        self.request_bytes_max = request_bytes_max;
    }

    /// Sets whether the client has logged in. Lower limits apply until then.
    pub fn set_authenticated(&mut self, authenticated: bool) {
        self.authenticated = authenticated;
    }

    /// Frees memory retained from a large request. Must be called only while the buffer is empty.
    pub fn rest(&mut self) {
        if let State::Between = self.state {
            self.forget_request();
        }
    }

    /// Whether a request is incomplete although its bytes so far are consumed.
    pub fn is_dropping(&self) -> bool {
        matches!(self.state, State::Dropping(_))
    }

    /// Heap memory used by the parser, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.parts.capacity() * size_of::<Range<usize>>() + self.line.capacity()
    }

    /// Ranges of the arguments of the last parsed request within its [`source`](Self::source).
    pub fn parts(&self) -> &[Range<usize>] {
        &self.parts
    }

    /// Bytes that [`parts`](Self::parts) refer to: `buffer`, or the parser's copy of an inline request.
    pub fn source<'b>(&'b self, buffer: &'b [u8]) -> &'b [u8] {
        if self.is_line { &self.line } else { buffer }
    }

    /// Parses the request at the start of `buffer`. After `Incomplete`, the next call must pass the same bytes followed
    /// by more; after any other result, the bytes behind the consumed ones.
    pub fn parse(&mut self, buffer: &[u8]) -> Result<Parsed, RequestError> {
        let Some(first) = buffer.first() else {
            return Ok(Parsed::Incomplete { missing: 1 });
        };
        let progress = match self.state {
            State::Collecting(progress) => progress,
            State::Dropping(dropping) => return self.drop_arguments(buffer, 0, dropping),
            State::Between if *first != b'*' => return self.parse_line(buffer),
            State::Between => {
                self.is_line = false;
                self.forget_request();
                match self.array_head(buffer)? {
                    Ok(progress) => progress,
                    Err(parsed) => return Ok(parsed),
                }
            }
        };
        self.collect_arguments(buffer, progress)
    }

    fn collect_arguments(&mut self, buffer: &[u8], mut progress: Progress) -> Result<Parsed, RequestError> {
        let missing = loop {
            if progress.left == 0 {
                self.state = State::Between;
                return Ok(Parsed::Request { consumed: progress.at });
            }
            let Some(part) = self.bulk_head(buffer, progress.at)? else {
                break 1;
            };
            let (bytes, end) = (progress.bytes + (part.end - part.start), part.end + 2);
            if bytes > self.request_bytes_max {
                let max = self.request_bytes_max.try_into().unwrap_or(u32::MAX);
                return self.refuse(buffer, progress, Excess::Bytes { max });
            }
            // Only after the command's name.
            if progress.left >= ARGUMENTS_MAX && !self.parts.is_empty() {
                return self.refuse(buffer, progress, Excess::Arguments);
            }
            if !has_line_end(buffer, part.end)? {
                break end - buffer.len();
            }
            self.parts.push(part);
            (progress.left, progress.at, progress.bytes) = (progress.left - 1, end, bytes);
        };
        self.state = State::Collecting(progress);
        Ok(Parsed::Incomplete { missing })
    }

    /// Begins to drop an array. Keeps the words that can name its command and subcommand.
    #[cold]
    fn refuse(
        &mut self,
        buffer: &[u8],
        Progress { left, at, .. }: Progress,
        excess: Excess,
    ) -> Result<Parsed, RequestError> {
        let words = std::mem::take(&mut self.parts)
            .into_iter()
            .filter_map(|part| buffer.get(part));
        for word in words.take(2).take_while(|word| word.len() <= NAME_BYTES_MAX) {
            self.parts.push(self.line.len()..self.line.len() + word.len());
            self.line.extend_from_slice(word);
        }
        self.is_line = true;
        let unread = None;
        self.drop_arguments(buffer, at, Dropping { left, unread, excess })
    }

    /// Drops what has arrived of an array after the first `consumed` bytes. Checks its syntax all the same.
    #[cold]
    fn drop_arguments(
        &mut self,
        buffer: &[u8],
        mut consumed: usize,
        mut rest: Dropping,
    ) -> Result<Parsed, RequestError> {
        loop {
            let end = if let Some(unread) = rest.unread.take() {
                consumed + unread as usize
            } else if rest.left == 0 {
                self.state = State::Between;
                let excess = rest.excess;
                return Ok(Parsed::TooLarge { consumed, excess });
            } else if let Some(part) = self.bulk_head(buffer, consumed)? {
                rest.left -= 1;
                part.end
            } else {
                break;
            };
            if !has_line_end(buffer, end)? {
                consumed = end.min(buffer.len());
                rest.unread = Some((end - consumed).try_into().map_err(|_| RequestError::BulkTooLong)?);
                break;
            }
            consumed = end + 2;
        }
        self.state = State::Dropping(rest);
        self.searched = self.searched.saturating_sub(consumed);
        Ok(match consumed {
            0 => Parsed::Incomplete { missing: 1 },
            _ => Parsed::Empty { consumed },
        })
    }

    /// Returns the offset of `end`, the byte that ends a line. Returns `None` if it has not arrived, or if it is behind
    /// the offset `last`, so that the line is longer than allowed.
    fn line_end(&mut self, buffer: &[u8], from: usize, last: usize, end: u8) -> Option<usize> {
        let from = from.max(self.searched);
        let until = buffer.len().min(last + 1);
        let found = buffer
            .get(from..until)
            .unwrap_or_default()
            .iter()
            .position(|byte| *byte == end);
        self.searched = if found.is_some() { 0 } else { until };
        found.map(|found| from + found)
    }

    /// Parses the number at `start` and returns it with the offset of the next line. Returns `None` if the line is
    /// incomplete or ends behind `last`, and an inner `None` if the number is invalid. Leading zeros are invalid, as in
    /// Redis: otherwise a length could have any number of digits, and the buffered part of a request would have no limit.
    fn number(&mut self, buffer: &[u8], start: usize, last: usize) -> Option<(Option<i64>, usize)> {
        let at = match canonical(buffer, start)? {
            Ok(number) => {
                self.searched = 0;
                return Some(number);
            }
            Err(at) => at,
        };
        // The error is reported only when the line is complete, so that the result does not depend on how it was split.
        let end = self.line_end(buffer, at, last, b'\r')?;
        Some((None, end + 2))
    }

    /// Discards the last parsed request, and frees its memory if it was large.
    fn forget_request(&mut self) {
        self.parts.clear();
        self.line.clear();
        if self.parts.capacity() > RETAINED_PARTS {
            self.parts = Vec::new();
        }
        if self.line.capacity() > RETAINED_LINE_BYTES {
            self.line = Vec::new();
        }
    }

    /// Parses the header of an array, such as `*3`. The inner error is the result to return to the caller.
    fn array_head(&mut self, buffer: &[u8]) -> Result<Result<Progress, Parsed>, RequestError> {
        let bytes_max = if self.authenticated {
            LINE_BYTES_MAX
        } else {
            LINE_BYTES_MAX_BEFORE_AUTH
        };
        let Some((count, at)) = self.number(buffer, 1, bytes_max) else {
            if buffer.len() > bytes_max {
                return Err(RequestError::MultibulkCountTooLong);
            }
            return Ok(Err(Parsed::Incomplete { missing: 1 }));
        };
        let count = count.ok_or(RequestError::InvalidMultibulkLength)?;
        if buffer.get(at - 1) != Some(&b'\n') {
            return Err(RequestError::InvalidLineEnd);
        }
        let Ok(left) = usize::try_from(count) else {
            return Ok(Err(Parsed::Empty { consumed: at }));
        };
        if i32::try_from(left).is_err() {
            return Err(RequestError::InvalidMultibulkLength);
        }
        if left > ARGUMENTS_MAX_BEFORE_AUTH && !self.authenticated {
            return Err(RequestError::UnauthenticatedMultibulkLength);
        }
        if left == 0 {
            return Ok(Err(Parsed::Empty { consumed: at }));
        }
        Ok(Ok(Progress { left, at, bytes: 0 }))
    }

    /// Parses the header of an argument, such as `$5`, and returns the range that it announces. Returns `None` if it is incomplete.
    #[inline(always)]
    fn bulk_head(&mut self, buffer: &[u8], at: usize) -> Result<Option<Range<usize>>, RequestError> {
        let Some(first) = buffer.get(at) else {
            return Ok(None);
        };
        if *first != b'$' {
            return Err(RequestError::ExpectedDollar { got: *first });
        }
        let Some((length, start)) = self.number(buffer, at + 1, at + LINE_BYTES_MAX) else {
            if buffer.len() - at > LINE_BYTES_MAX {
                return Err(RequestError::BulkCountTooLong);
            }
            return Ok(None);
        };
        let length = length.and_then(|length| usize::try_from(length).ok());
        let length = length.ok_or(RequestError::InvalidBulkLength)?;
        if length > BULK_BYTES_MAX_BEFORE_AUTH && !self.authenticated {
            return Err(RequestError::UnauthenticatedBulkLength);
        }
        if length > BULK_BYTES_MAX {
            return Err(RequestError::BulkTooLong);
        }
        if buffer.get(start - 1) != Some(&b'\n') {
            return Err(RequestError::InvalidLineEnd);
        }
        Ok(Some(start..start + length))
    }

    fn parse_line(&mut self, buffer: &[u8]) -> Result<Parsed, RequestError> {
        self.is_line = true;
        self.forget_request();
        if buffer.starts_with(TLS_HANDSHAKE) {
            return Err(RequestError::Tls);
        }
        let Some(end) = self.line_end(buffer, 0, LINE_BYTES_MAX, b'\n') else {
            if buffer.len() > LINE_BYTES_MAX {
                return Err(RequestError::InlineTooLong);
            }
            return Ok(Parsed::Incomplete { missing: 1 });
        };
        let line = &buffer[..end];
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        inline::words(line, &mut self.line, &mut self.parts).ok_or(RequestError::UnbalancedQuotes)?;
        let consumed = end + 1;
        let Some(first) = self.parts.first() else {
            return Ok(Parsed::Empty { consumed });
        };
        let first = &self.line[first.clone()];
        if first.eq_ignore_ascii_case(b"post") || first.eq_ignore_ascii_case(b"host:") {
            return Err(RequestError::Http);
        }
        Ok(Parsed::Request { consumed })
    }
}

/// Returns the first argument of the request at the start of `buffer`, which usually is a key, and advances past the request. Returns
/// `None` unless that is complete and has 2 to 8 words. For hints only: the request may be invalid.
pub fn peek_key<'b>(buffer: &mut &'b [u8]) -> Option<&'b [u8]> {
    let length = |start| {
        let (number, next) = canonical(buffer, start + 1)?.ok()?;
        Some((usize::try_from(number?).ok()?, next))
    };
    let (words, mut at) = length(0).filter(|(words, _)| (2..=8).contains(words))?;
    let mut key = None;
    for word in 0..words {
        let (len, start) = length(at)?;
        let bytes = buffer.get(start..)?.get(..len)?;
        key = if word == 1 { Some(bytes) } else { key };
        at = start + len + 2;
    }
    *buffer = buffer.get(at..)?;
    key
}

/// Whether the line end after an argument has arrived. Redis doesn't check it, and stores a truncated value if a client has miscounted.
fn has_line_end(buffer: &[u8], at: usize) -> Result<bool, RequestError> {
    match buffer.get(at..at + 2) {
        None => Ok(false),
        Some(b"\r\n") => Ok(true),
        Some(_) => Err(RequestError::InvalidLineEnd),
    }
}

/// Parses the number at `start` and returns it with the offset of the next line. The inner error is the offset at which
/// the text stops being a number in canonical form. Returns `None` if more bytes are needed.
fn canonical(buffer: &[u8], start: usize) -> Option<Result<(Option<i64>, usize), usize>> {
    let mut value: i64 = 0;
    let negative = buffer.get(start) == Some(&b'-');
    let digits = start + usize::from(negative);
    let mut at = digits;
    loop {
        let byte = *buffer.get(at)?;
        if !byte.is_ascii_digit() || at - digits == DIGITS_MAX {
            break;
        }
        // Nineteen digits may overflow. Saturation is enough, since such a value is above every limit.
        value = value.saturating_mul(10).saturating_add(i64::from(byte - b'0'));
        at += 1;
    }
    let is_canonical = match at - digits {
        0 => false,
        1 => !negative || value != 0,
        _ => buffer.get(digits) != Some(&b'0'),
    };
    if !is_canonical || buffer.get(at) != Some(&b'\r') {
        return Some(Err(at));
    }
    // The line feed must have arrived too.
    buffer.get(at + 1)?;
    Some(Ok((Some(if negative { -value } else { value }), at + 2)))
}

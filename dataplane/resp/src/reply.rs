//! Decoding of replies, and encoding of requests.
//! The work is linear in the bytes, however many reads a reply arrives in, and values are built only when their reply is complete. The
//! redis-protocol crate parses the scalars. It gets no aggregate, because it recurses without a limit, and no bulk string, because its
//! length is known by then, and links between nodes would pay for it twice.

use std::ops::Range;
use std::slice::Iter;

use bytes::{BufMut, Bytes, BytesMut};
use redis_protocol::resp3::decode::complete::decode_range;
use redis_protocol::resp3::types::RangeFrame;

use crate::Version;

/// Size of a reply above which its buffer is not used again, in bytes.
const RETAINED_BYTES: usize = 64 << 10;

/// Decoder of the replies on one connection, which has to be closed after an error. Copies no strings.
#[derive(Debug)]
pub struct ReplyDecoder {
    version: Version,
    limits: ReplyLimits,
    /// Bytes and elements of earlier replies, if they count.
    spent: Option<(usize, usize)>,
    input: BytesMut,
    progress: Progress,
}

/// Limits of a reply.
#[derive(Debug, Clone, Copy)]
pub struct ReplyLimits {
    /// Maximum size on the wire.
    pub bytes: usize,
    /// Maximum number of values, including the reply itself. Each takes far more memory than its bytes.
    pub elements: usize,
    /// Maximum nesting of aggregates. The type is small, so that recursion into a [`Value`] can't overflow the stack.
    pub depth: u8,
}

/// Progress within an incomplete reply.
#[derive(Debug, Default)]
struct Progress {
    frames: Vec<Frame>,
    /// Sum of their elements.
    announced: usize,
    /// Offset of the next frame. Beyond the input while a string arrives.
    at: usize,
    /// Offset at which the search for the end of a line continues.
    searched: usize,
}

/// Scalar, or head of an aggregate.
#[derive(Debug)]
struct Frame {
    bytes: Range<usize>,
    /// Offset of its second line.
    body: usize,
    elements: usize,
}

impl ReplyDecoder {
    /// Creates a decoder with limits for each reply.
    pub fn new(version: Version, limits: ReplyLimits) -> Self {
        let (spent, input, progress) = Default::default();
        Self {
            version,
            limits,
            spent,
            input,
            progress,
        }
    }

    /// Applies the limits of bytes and elements to all replies together.
    pub fn in_total(mut self) -> Self {
        self.spent = Some((0, 0));
        self
    }

    /// Bytes that are not decoded yet. The caller only appends to them.
    pub fn input(&mut self) -> &mut BytesMut {
        &mut self.input
    }

    /// Lower bound of the number of bytes that an incomplete reply lacks.
    pub fn missing(&self) -> usize {
        self.progress.at.saturating_sub(self.input.len()).max(1)
    }

    /// Returns the next reply, or `None` if it is incomplete.
    pub fn decode(&mut self) -> Result<Option<Value>, DecodeError> {
        let (limits, progress, (bytes, elements)) = (self.limits, &mut self.progress, self.spent.unwrap_or_default());
        let bytes_max = limits.bytes - bytes;
        let input = self.input.get(..bytes_max).unwrap_or(&self.input);
        while progress.frames.len() <= progress.announced || progress.at > input.len() {
            if !progress.find_frame(input, self.version)? {
                let fits = input.len() < bytes_max && progress.at <= bytes_max;
                return fits.then_some(None).ok_or(DecodeError::Bytes(limits.bytes));
            }
            if progress.announced >= limits.elements - elements {
                return Err(DecodeError::Elements(limits.elements));
            }
        }
        let at = progress.at;
        self.spent = self.spent.map(|_| (bytes + at, elements + progress.frames.len()));
        let reply = self.input.split_to(at).freeze();
        // The rest is copied only if it is shorter, which keeps the work linear.
        if at > RETAINED_BYTES.max(self.input.len()) {
            self.input = BytesMut::from(&self.input[..]);
        }
        let value = self.value(&reply, &mut self.progress.frames.iter(), limits.depth);
        self.progress.reset();
        value.map(Some)
    }

    /// Builds the value that begins with the next frame, and may have `depth` levels.
    fn value(&self, reply: &Bytes, frames: &mut Iter<'_, Frame>, depth: u8) -> Result<Value, DecodeError> {
        let malformed = DecodeError::Malformed(self.version);
        let Frame { bytes, body, elements } = frames.next().ok_or(malformed)?;
        let aggregate = match &reply[bytes.clone()] {
            b"$-1\r\n" | b"*-1\r\n" => return Ok(Value::Null),
            [b'$', .., b'\r', b'\n'] => return Ok(Value::Bulk(reply.slice(*body..bytes.end - 2))),
            [b'*', ..] => Value::Array,
            [b'~', ..] => Value::Set,
            [b'>', ..] => Value::Push,
            [b'%', ..] => map,
            frame => return scalar(reply, frame).ok_or(malformed),
        };
        let depth = depth.checked_sub(1).ok_or(DecodeError::Depth(self.limits.depth))?;
        let mut values = Vec::with_capacity(*elements);
        for _ in 0..*elements {
            values.push(self.value(reply, frames, depth)?);
        }
        Ok(aggregate(values))
    }
}

impl Progress {
    /// Prepares for the next reply. Keeps room for the frames of a short one.
    fn reset(&mut self) {
        self.frames.clear();
        self.frames.shrink_to(16);
        (self.announced, self.at, self.searched) = (0, 0, 0);
    }

    /// Notes the next frame. Returns `false` if its first line is incomplete.
    fn find_frame(&mut self, input: &[u8], version: Version) -> Result<bool, DecodeError> {
        let (start, from, malformed) = (self.at, self.at.max(self.searched), DecodeError::Malformed(version));
        let kind = match (input.get(start), version) {
            (None, _) => return Ok(false),
            (Some(kind @ (b'+' | b'-' | b':' | b'$' | b'*')), _) => kind,
            (Some(kind @ (b'_' | b'#' | b',' | b'(' | b'!' | b'=' | b'%' | b'~' | b'>')), Version::Resp3) => kind,
            _ => return Err(malformed),
        };
        let Some(found) = input[from..].windows(2).position(|pair| pair == b"\r\n") else {
            self.searched = input.len() - 1;
            return Ok(false);
        };
        let (line, body) = (&input[start + 1..from + found], from + found + 2);
        let length = length_of(line);
        let (body_bytes, elements) = match kind {
            b'$' | b'*' if version == Version::Resp2 && line == b"-1" => (0, 0),
            b'$' | b'!' | b'=' => (length.ok_or(malformed)?.saturating_add(2), 0),
            b'*' | b'~' | b'>' => (0, length.ok_or(malformed)?),
            b'%' => (0, length.ok_or(malformed)?.saturating_mul(2)),
            _ => (0, 0),
        };
        self.at = body.saturating_add(body_bytes);
        self.announced = self.announced.saturating_add(elements);
        let bytes = start..self.at;
        self.frames.push(Frame { bytes, body, elements });
        Ok(true)
    }
}

/// A reply.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    /// Simple string, such as `+OK`.
    Simple(Bytes),
    /// Error message.
    Error(Bytes),
    /// Integer.
    Integer(i64),
    /// Bulk string.
    Bulk(Bytes),
    /// Null.
    Null,
    /// Array of replies.
    Array(Vec<Value>),
    /// Map: pairs of key and value.
    Map(Vec<(Value, Value)>),
    /// Set of replies.
    Set(Vec<Value>),
    /// Push message, sent without a request.
    Push(Vec<Value>),
    /// Floating-point number.
    Double(f64),
    /// Boolean.
    Boolean(bool),
    /// Integer of any length, in decimal.
    BigNumber(Bytes),
    /// Text for people, such as the reply to `INFO`.
    Verbatim(Bytes),
}

/// Reason why bytes could not be decoded as a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// Violation of the protocol, or an attribute or a streamed reply, which we never send.
    #[error("the bytes are not a valid {0:?} reply")]
    Malformed(Version),
    /// Excess of [`ReplyLimits::bytes`].
    #[error("the reply has more than {0} bytes")]
    Bytes(usize),
    /// Excess of [`ReplyLimits::elements`].
    #[error("the reply has more than {0} elements")]
    Elements(usize),
    /// Excess of [`ReplyLimits::depth`].
    #[error("the reply has more than {0} levels")]
    Depth(u8),
}

/// Encodes a request as an array of bulk strings.
pub fn encode_request(args: &[&[u8]], out: &mut BytesMut) {
    out.put_slice(format!("*{}\r\n", args.len()).as_bytes());
    for arg in args {
        out.put_slice(format!("${}\r\n", arg.len()).as_bytes());
        out.put_slice(arg);
        out.put_slice(b"\r\n");
    }
}

/// Parses a frame within `reply`. Takes ranges from the crate, whose other frames need UTF-8 in errors.
#[allow(clippy::wildcard_enum_match_arm, reason = "the caller takes the others")]
fn scalar(reply: &Bytes, frame: &[u8]) -> Option<Value> {
    let text = |(start, end)| frame.get(start..end).map(|text| reply.slice_ref(text));
    Some(match decode_range(frame).ok()??.0 {
        // The crate skips any two bytes after a string.
        _ if !frame.ends_with(b"\r\n") => return None,
        RangeFrame::SimpleString { data, .. } => Value::Simple(text(data)?),
        RangeFrame::SimpleError { data, .. } | RangeFrame::BlobError { data, .. } => Value::Error(text(data)?),
        RangeFrame::Boolean { data, .. } => Value::Boolean(data),
        RangeFrame::Null => Value::Null,
        RangeFrame::Number { data, .. } => Value::Integer(data),
        RangeFrame::Double { data, .. } => Value::Double(data),
        RangeFrame::BigNumber { data, .. } => Value::BigNumber(text(data)?),
        RangeFrame::VerbatimString { data, .. } => Value::Verbatim(text(data)?),
        _ => return None,
    })
}

/// Parses a length. `str::parse` would check the UTF-8 first, which links between nodes would pay for each message.
fn length_of(digits: &[u8]) -> Option<usize> {
    let add = |length: usize, digit: &u8| {
        length
            .checked_mul(10)?
            .checked_add(char::from(*digit).to_digit(10)? as usize)
    };
    digits.first().and_then(|_| digits.iter().try_fold(0, add))
}

fn map(values: Vec<Value>) -> Value {
    let mut values = values.into_iter();
    Value::Map(std::iter::from_fn(|| values.next().zip(values.next())).collect())
}

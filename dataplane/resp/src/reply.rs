//! Decoding of replies, for the command line, tests and the benchmark.
//! Invalid bytes are an error, never a panic. The redis-protocol crate does the parsing. It stores maps and sets in
//! hash tables, so their elements are in no particular order.

use bytes::{BufMut, Bytes, BytesMut};
use redis_protocol::resp2;
use redis_protocol::resp2::types::BytesFrame as Resp2Frame;
use redis_protocol::resp3;
use redis_protocol::resp3::types::BytesFrame as Resp3Frame;

use crate::Version;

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
    /// Set: replies in no particular order.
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
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// Violation of the protocol.
    #[error("the bytes are not a valid {version:?} reply")]
    Malformed {
        /// Expected version of the protocol.
        version: Version,
        /// Error of the parser.
        source: redis_protocol::error::RedisProtocolError,
    },
    /// A frame that only clients send, or a part of a streamed reply.
    #[error("a server does not reply with this type of frame")]
    Unexpected,
}

/// Decodes the reply at the start of the buffer. Returns it with its length in bytes, or `None` if it is incomplete.
pub fn decode(buffer: &Bytes, version: Version) -> Result<Option<(Value, usize)>, DecodeError> {
    // Errors repeat arguments, which can be any bytes. The crate accepts only UTF-8 there.
    if buffer.starts_with(b"-") {
        let end = buffer.windows(2).position(|pair| pair == b"\r\n");
        return Ok(end.map(|end| (Value::Error(buffer.slice(1..end)), end + 2)));
    }
    let malformed = |source| DecodeError::Malformed { version, source };
    match version {
        Version::Resp2 => match resp2::decode::decode_bytes(buffer).map_err(malformed)? {
            Some((frame, bytes)) => Ok(Some((from_resp2(frame), bytes))),
            None => Ok(None),
        },
        Version::Resp3 => match resp3::decode::complete::decode_bytes(buffer).map_err(malformed)? {
            Some((frame, bytes)) => Ok(Some((from_resp3(frame)?, bytes))),
            None => Ok(None),
        },
    }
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

fn from_resp2(frame: Resp2Frame) -> Value {
    match frame {
        Resp2Frame::SimpleString(text) => Value::Simple(text),
        Resp2Frame::Error(text) => Value::Error(text.into_inner()),
        Resp2Frame::Integer(number) => Value::Integer(number),
        Resp2Frame::BulkString(bytes) => Value::Bulk(bytes),
        Resp2Frame::Array(frames) => Value::Array(frames.into_iter().map(from_resp2).collect()),
        Resp2Frame::Null => Value::Null,
    }
}

fn from_resp3(frame: Resp3Frame) -> Result<Value, DecodeError> {
    let all = |frames: Vec<Resp3Frame>| frames.into_iter().map(from_resp3).collect::<Result<Vec<_>, _>>();
    Ok(match frame {
        Resp3Frame::BlobString { data, .. } => Value::Bulk(data),
        Resp3Frame::BlobError { data, .. } => Value::Error(data),
        Resp3Frame::SimpleString { data, .. } => Value::Simple(data),
        Resp3Frame::SimpleError { data, .. } => Value::Error(data.into_inner()),
        Resp3Frame::Boolean { data, .. } => Value::Boolean(data),
        Resp3Frame::Null => Value::Null,
        Resp3Frame::Number { data, .. } => Value::Integer(data),
        Resp3Frame::Double { data, .. } => Value::Double(data),
        Resp3Frame::BigNumber { data, .. } => Value::BigNumber(data),
        Resp3Frame::VerbatimString { data, .. } => Value::Verbatim(data),
        Resp3Frame::Array { data, .. } => Value::Array(all(data)?),
        Resp3Frame::Push { data, .. } => Value::Push(all(data)?),
        Resp3Frame::Set { data, .. } => Value::Set(all(data.into_iter().collect())?),
        Resp3Frame::Map { data, .. } => {
            let pair = |(key, value)| Ok((from_resp3(key)?, from_resp3(value)?));
            Value::Map(data.into_iter().map(pair).collect::<Result<_, DecodeError>>()?)
        }
        Resp3Frame::Hello { .. } | Resp3Frame::ChunkedString(_) => return Err(DecodeError::Unexpected),
    })
}

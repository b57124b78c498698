//! RESP2 and RESP3 over bytes: a parser for requests, a writer for replies, and a decoder of replies.
//! Guarantees that no input causes a panic or takes memory beyond the limits, and that the result does not depend on
//! how the network splits the bytes. Leaves sockets and the meaning of commands to its callers.
//!
//! The request parser is our own because it is on the hot path of every command. Replies are decoded with the
//! redis-protocol crate, which no other package uses.

mod inline;
mod reply;
mod request;
mod writer;

pub use inline::split_line;
pub use reply::{DecodeError, ReplyDecoder, ReplyLimits, Value, encode_request};
pub use request::{Excess, Parsed, RequestError, RequestParser, peek_key};
pub use writer::{ReplyWriter, Version};

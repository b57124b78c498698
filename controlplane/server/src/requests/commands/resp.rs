//! Connection to a cluster that turns replies in RESP2 into JSON.
//! A tenant's script chooses the replies. So their size and depth are limited.

use std::io::{Error, Result};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::BytesMut;
use serde_json::{Value, json};
use tenure_resp::{DecodeError, ReplyDecoder, ReplyLimits, Value as Reply, Version, encode_request};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Limits of all replies on a connection together.
const LIMITS: ReplyLimits = ReplyLimits {
    bytes: 1 << 20,
    elements: 20_000,
    depth: 32,
};

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for T {}

pub(super) struct Connection {
    stream: Box<dyn Stream>,
    decoder: ReplyDecoder,
}

impl Connection {
    pub(super) fn new(stream: impl Stream) -> Self {
        let (stream, decoder) = (Box::new(stream), ReplyDecoder::new(Version::Resp2, LIMITS).in_total());
        Self { stream, decoder }
    }

    /// Sends commands as a pipeline, and returns their replies.
    pub(super) async fn ask(&mut self, commands: &[Vec<Vec<u8>>]) -> Result<Vec<Value>> {
        let (mut bytes, mut replies) = (BytesMut::new(), Vec::new());
        for words in commands {
            encode_request(&Vec::from_iter(words.iter().map(Vec::as_slice)), &mut bytes);
        }
        self.stream.write_all(&bytes).await?;
        self.stream.flush().await?;
        while replies.len() < commands.len() {
            match self.decoder.decode() {
                Ok(Some(reply)) => replies.push(to_json(&reply)),
                Ok(None) if self.stream.read_buf(self.decoder.input()).await? > 0 => {}
                Ok(None) => return Err(Error::other("the cluster has closed the connection")),
                Err(DecodeError::Malformed(_)) => return Err(Error::other("a reply is not in RESP2")),
                Err(_) => return Err(too_large()),
            }
        }
        Ok(replies)
    }
}

#[allow(clippy::wildcard_enum_match_arm, reason = "RESP2 has no other types")]
fn to_json(reply: &Reply) -> Value {
    let binary = |bytes| json!({ "base64": BASE64_STANDARD.encode(bytes) });
    match reply {
        Reply::Simple(text) => json!({ "status": String::from_utf8_lossy(text) }),
        Reply::Error(text) => json!({ "error": String::from_utf8_lossy(text) }),
        Reply::Integer(number) => json!(number),
        Reply::Bulk(bytes) => str::from_utf8(bytes).map_or_else(|_| binary(bytes), Value::from),
        Reply::Array(replies) => replies.iter().map(to_json).collect(),
        _ => Value::Null,
    }
}

fn too_large() -> Error {
    let ReplyLimits { elements, depth, .. } = LIMITS;
    Error::other(format!(
        "the replies have more than 1 MiB, {elements} elements or {depth} levels"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(reply: impl Into<Vec<u8>>) -> std::result::Result<Value, String> {
        let stream = tokio::io::join(std::io::Cursor::new(reply.into()), tokio::io::sink());
        let replies = Connection::new(stream).ask(&[vec![b"X".to_vec()]]).await;
        replies
            .map(|mut replies| replies.remove(0))
            .map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn every_type_of_reply_has_its_json() {
        let reply =
            b"*7\r\n+OK\r\n-ERR \xff\r\n:-9223372036854775808\r\n$2\r\n\r\n\r\n$1\r\n\xff\r\n$-1\r\n*1\r\n*-1\r\n";
        let expected =
            json!([{"status": "OK"}, {"error": "ERR \u{fffd}"}, i64::MIN, "\r\n", {"base64": "/w=="}, null, [null]]);
        assert_eq!(read(reply).await, Ok(expected));
    }

    #[tokio::test]
    async fn no_reply_takes_unbounded_memory_or_stack() {
        for reply in [
            "*1\r\n".repeat(100_000),
            format!("${}\r\n", usize::MAX),
            format!("*{}\r\n", usize::MAX),
            format!("+{}\r\n", "x".repeat(2 << 20)),
            format!("*2000\r\n{}", format!("$1000\r\n{}\r\n", "x".repeat(1000)).repeat(2000)),
        ] {
            assert_eq!(read(reply).await, Err(too_large().to_string()));
        }
    }

    #[tokio::test]
    async fn the_limits_apply_to_all_replies_together() {
        let replies = std::io::Cursor::new(":1\r\n".repeat(20_001));
        let mut connection = Connection::new(tokio::io::join(replies, tokio::io::sink()));
        connection.ask(&vec![vec![]; 20_000]).await.unwrap();
        assert!(connection.ask(&[vec![]]).await.is_err());
    }
}

//! Connection to a cluster that turns replies in RESP2 into JSON.
//! A tenant's script chooses the replies. So their size and depth are limited, and they are read in one pass: the decoder of
//! `dataplane/resp` has neither property.

use std::io::{Error, Result};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, Take};

/// Maximum size of all replies on a connection.
const REPLY_BYTES_MAX: u64 = 1 << 20;
/// Maximum number of their elements. Each takes far more memory than its bytes.
const ELEMENTS_MAX: usize = 20_000;
/// Maximum nesting of lists.
const DEPTH_MAX: usize = 32;

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for T {}

pub(super) struct Connection {
    stream: Take<BufReader<Box<dyn Stream>>>,
    elements_left: usize,
}

impl Connection {
    pub(super) fn new(stream: impl Stream) -> Self {
        let stream: Box<dyn Stream> = Box::new(stream);
        Self {
            stream: BufReader::new(stream).take(REPLY_BYTES_MAX),
            elements_left: ELEMENTS_MAX,
        }
    }

    /// Sends commands as a pipeline, and returns their replies.
    pub(super) async fn ask(&mut self, commands: &[Vec<Vec<u8>>]) -> Result<Vec<Value>> {
        let mut bytes = Vec::new();
        for words in commands {
            bytes.extend(format!("*{}\r\n", words.len()).bytes());
            for word in words {
                bytes.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
            }
        }
        self.stream.get_mut().write_all(&bytes).await?;
        self.stream.get_mut().flush().await?;
        self.list(commands.len(), 0).await
    }

    async fn list(&mut self, count: usize, depth: usize) -> Result<Vec<Value>> {
        self.elements_left = self.elements_left.checked_sub(count).ok_or_else(too_large)?;
        if depth > DEPTH_MAX {
            return Err(too_large());
        }
        let mut elements = Vec::new();
        for _ in 0..count {
            let mut line = Vec::new();
            self.stream.read_until(b'\n', &mut line).await?;
            let line = line.strip_suffix(b"\r\n").ok_or_else(|| self.ended())?;
            let (kind, text) = line.split_first().ok_or_else(not_resp2)?;
            let text = String::from_utf8_lossy(text);
            let length = || text.parse::<usize>().map_err(|_| not_resp2());
            elements.push(match kind {
                b'+' => json!({ "status": text }),
                b'-' => json!({ "error": text }),
                b':' => text.parse::<i64>().map_err(|_| not_resp2())?.into(),
                b'$' | b'*' if text == "-1" => Value::Null,
                b'$' => self.string(length()?).await?,
                b'*' => Box::pin(self.list(length()?, depth + 1)).await?.into(),
                _ => return Err(not_resp2()),
            });
        }
        Ok(elements)
    }

    async fn string(&mut self, length: usize) -> Result<Value> {
        if length as u64 > self.stream.limit() {
            return Err(too_large());
        }
        let mut bytes = vec![0; length + "\r\n".len()];
        self.stream.read_exact(&mut bytes).await.map_err(|_| self.ended())?;
        bytes.truncate(length);
        let binary = |error: std::string::FromUtf8Error| json!({ "base64": BASE64_STANDARD.encode(error.as_bytes()) });
        Ok(String::from_utf8(bytes).map_or_else(binary, Value::from))
    }

    fn ended(&self) -> Error {
        match self.stream.limit() {
            0 => too_large(),
            _ => Error::other("the cluster has closed the connection"),
        }
    }
}

fn too_large() -> Error {
    Error::other(format!(
        "the replies have more than 1 MiB, {ELEMENTS_MAX} elements or {DEPTH_MAX} levels"
    ))
}

fn not_resp2() -> Error {
    Error::other("a reply is not in RESP2")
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
}

//! Connections that stop reading: data from the peer stays in its buffers and in those of the system.
//! They read enough for the handshake and the first response, and nothing after that. The peer may close such a
//! connection.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use tenure_log_node::transport::{Dial, Io, TcpDial};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Bytes to read. More than the handshakes of TLS and HTTP/2 need, and less than a batch of records.
const READ_BYTES_MAX: usize = 16 << 10;

/// Opens connections that stop reading after the handshake.
pub(super) struct UnreadDial;

impl Dial for UnreadDial {
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        let connection = TcpDial.dial(address);
        Box::pin(async move { Ok(Box::new(Unread::new(connection.await?)) as Box<dyn Io>) })
    }
}

struct Unread {
    io: Box<dyn Io>,
    remaining_bytes: usize,
}

impl Unread {
    fn new(io: Box<dyn Io>) -> Self {
        Self {
            io,
            remaining_bytes: READ_BYTES_MAX,
        }
    }
}

impl AsyncRead for Unread {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.remaining_bytes == 0 {
            // Pending without a registered waker: the task is never woken for more data.
            return Poll::Pending;
        }
        let before = buf.filled().len();
        let read = Pin::new(&mut self.io).poll_read(cx, buf);
        self.remaining_bytes = self.remaining_bytes.saturating_sub(buf.filled().len() - before);
        read
    }
}

impl AsyncWrite for Unread {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn reading_stops_after_the_handshake() {
        let (here, mut there) = tokio::io::duplex(1 << 20);
        there.write_all(&vec![7; 1 << 20]).await.unwrap();
        let mut unread = Unread::new(Box::new(here));
        let (mut buffer, mut bytes) = ([0; 4096], 0);
        while let Some(read) = unread.read(&mut buffer).now_or_never() {
            bytes += read.unwrap();
        }
        assert_eq!(bytes, READ_BYTES_MAX);
    }
}

//! Byte stream with a seat, for servers that handle their connections by themselves, such as those of HTTP and gRPC.
//! Guarantees that reads and writes fail once the connection was evicted, also those that are waiting.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::Seat;

/// Byte stream that fails when it loses its seat.
#[derive(Debug)]
pub struct Seated<S> {
    /// Stream of the connection.
    pub stream: S,
    /// Seat of the connection.
    pub seat: Seat,
}

impl<S: Unpin> Seated<S> {
    fn stream(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut S>> {
        match self.seat.poll_evicted(cx) {
            Poll::Ready(()) => Err(io::Error::other("newer connections need the place of this one")),
            Poll::Pending => Ok(Pin::new(&mut self.stream)),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Seated<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.stream(cx)?.poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Seated<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.stream(cx)?.poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;
    use crate::Lobby;

    #[tokio::test]
    async fn an_eviction_ends_a_read_or_write_that_waits() {
        let lobby = Lobby::<u8>::new(1);
        for is_read in [true, false] {
            let ((stream, _peer), seat) = (duplex(1), lobby.enter(0));
            let mut seated = Seated { stream, seat };
            let waiting = tokio::spawn(async move {
                match is_read {
                    true => seated.read_u8().await.map(drop),
                    false => seated.write_all(b"ab").await,
                }
            });
            tokio::task::yield_now().await;
            let _newer = lobby.enter(0);
            assert!(waiting.await.unwrap().is_err());
        }
    }
}

//! Limits on connections: their number, age and stalls.
//! Guarantees that a new connection is never refused. It counts for its source address until it shows an API key, and then for its caller.
//! At the limit of either kind, the address or caller with the most connections loses the one that has been unused for longest. Every
//! connection ends after a maximum time, even if the peer does not read its responses. A client is asked to close it well before.
//! The kernel holds a fixed amount of memory for each, and none for a socket that no limit counts.
//! `serve` limits how long a request may take to arrive.

use std::future::{Future, Ready, ready};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready as when_ready};
use std::time::Duration;

use axum::Extension;
use axum::http::{HeaderValue, header};
use axum::middleware::AddExtension;
use axum::response::Response;
use axum_server::accept::Accept;
use socket2::SockRef;
use tenure_lobby::{Closer, Lingering, Lobby, Seat, Seated};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};
use tower::Layer;

use crate::service::rate::{Caller, Class};

/// Size of each buffer of a socket, which Linux doubles. They would grow to megabytes, and all sockets of a machine share one limit.
const BUFFER_BYTES: usize = 32 << 10;

/// Limits on connections.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Maximum number of connections that have shown no API key, and of those that have. An eighth as many may linger after their end.
    pub connections_max: usize,
    /// Maximum age of a connection.
    pub life_max: Duration,
    /// Maximum time for which a write may wait for the peer to read.
    pub stall_max: Duration,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            connections_max: 1024,
            life_max: Duration::from_secs(600),
            stall_max: Duration::from_secs(30),
        }
    }
}

/// Acceptor that applies the limits.
#[derive(Debug, Clone)]
pub(super) struct ConnectionLimiter {
    bounds: Bounds,
    strangers: Lobby,
    closer: Closer,
    callers: Lobby<Caller>,
}

impl ConnectionLimiter {
    /// Returns an acceptor without connections.
    pub(super) fn new(bounds: Bounds) -> Self {
        Self {
            bounds,
            strangers: Lobby::new(bounds.connections_max),
            closer: Closer::delivering(bounds.connections_max / 8),
            callers: Lobby::new(bounds.connections_max),
        }
    }
}

impl<S> Accept<TcpStream, S> for ConnectionLimiter {
    type Stream = BoundedStream<Seated<Lingering>>;
    type Service = AddExtension<S, Connection>;
    type Future = Ready<io::Result<(Self::Stream, Self::Service)>>;

    fn accept(&self, stream: TcpStream, service: S) -> Self::Future {
        ready(
            bound_memory(&stream, &self.bounds)
                .and_then(|()| stream.peer_addr())
                .map(|peer| {
                    let seat = self.strangers.enter(peer.ip());
                    let connection = Connection {
                        seat: seat.clone(),
                        callers: self.callers.clone(),
                        retires_at: Instant::now() + self.bounds.life_max / 2,
                    };
                    let stream = self.closer.guard(stream);
                    let stream = BoundedStream::new(Seated { stream, seat }, &self.bounds);
                    (stream, Extension(connection).layer(service))
                }),
        )
    }
}

fn bound_memory(stream: &TcpStream, bounds: &Bounds) -> io::Result<()> {
    let socket = SockRef::from(stream);
    socket.set_send_buffer_size(BUFFER_BYTES)?;
    socket.set_recv_buffer_size(BUFFER_BYTES)?;
    // Also holds while the socket lingers.
    socket.set_tcp_user_timeout(Some(bounds.stall_max))
}

/// Connection on which a request has arrived.
#[derive(Debug, Clone)]
pub(super) struct Connection {
    seat: Seat,
    callers: Lobby<Caller>,
    retires_at: Instant,
}

/// Makes a response the last one of an old connection, so that the maximum age cuts off no request.
pub(super) async fn retire(Extension(connection): Extension<Connection>, mut response: Response) -> Response {
    if Instant::now() >= connection.retires_at {
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(header::CONNECTION, close);
    }
    response
}

impl Connection {
    /// Counts the connection for the caller whose key it has shown. A class with many connections loses its own first.
    pub(super) fn count_for(&self, caller: Caller, class: Class) {
        self.callers.reseat(&self.seat, caller, class as u64);
    }
}

/// Connection that ends after its maximum age or after a stall.
#[derive(Debug)]
pub(super) struct BoundedStream<I> {
    inner: I,
    end: Pin<Box<Sleep>>,
    stall_max: Duration,
    /// End of the current stall. `None` while the peer reads.
    stalled: Option<Pin<Box<Sleep>>>,
}

impl<I> BoundedStream<I> {
    fn new(inner: I, bounds: &Bounds) -> Self {
        Self {
            inner,
            end: Box::pin(sleep(bounds.life_max)),
            stall_max: bounds.stall_max,
            stalled: None,
        }
    }

    fn check_age(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        match self.end.as_mut().poll(context) {
            Poll::Ready(()) => Err(timed_out("the connection reached its maximum age")),
            Poll::Pending => Ok(()),
        }
    }

    /// Returns an error if the peer has not read anything for the maximum time.
    fn check_stall<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        let stall_max = self.stall_max;
        let until = self.stalled.get_or_insert_with(|| Box::pin(sleep(stall_max)));
        when_ready!(until.as_mut().poll(context));
        Poll::Ready(Err(timed_out("the peer does not read what is written")))
    }
}

fn timed_out(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, why)
}

impl<I: AsyncRead + Unpin> AsyncRead for BoundedStream<I> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.check_age(context)?;
        Pin::new(&mut this.inner).poll_read(context, into)
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for BoundedStream<I> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.check_age(context)?;
        match Pin::new(&mut this.inner).poll_write(context, bytes) {
            Poll::Pending => this.check_stall(context),
            written => {
                this.stalled = None;
                written
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::time::timeout;

    use super::*;

    /// Timeout for steps that have to succeed.
    const BOUND: Duration = Duration::from_secs(20);
    const SHORT: Duration = Duration::from_millis(20);

    fn bounded(life_max: Duration, stall_max: Duration) -> (BoundedStream<DuplexStream>, DuplexStream) {
        let bounds = Bounds {
            life_max,
            stall_max,
            ..Bounds::default()
        };
        let (ours, theirs) = duplex(16);
        (BoundedStream::new(ours, &bounds), theirs)
    }

    #[tokio::test]
    async fn the_kernel_holds_little_for_a_peer_that_does_not_read_and_only_for_a_while() {
        let port = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _peer = TcpStream::connect(port.local_addr().unwrap()).await.unwrap();
        let stream = port.accept().await.unwrap().0;
        let socket = SockRef::from(&stream).try_clone().unwrap();
        let _accepted = ConnectionLimiter::new(Bounds::default()).accept(stream, ()).await;
        let sizes = [socket.send_buffer_size(), socket.recv_buffer_size()];
        assert_eq!(sizes.map(Result::unwrap), [2 * BUFFER_BYTES; 2]);
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(Bounds::default().stall_max));
        assert_eq!(socket.linger().unwrap(), None, "a slow client gets its last response");
    }

    #[tokio::test]
    async fn an_active_connection_ends_at_its_maximum_age() {
        let (mut ours, theirs) = bounded(SHORT, BOUND);
        let ended = timeout(BOUND, ours.read_u8()).await.unwrap();
        assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::TimedOut);
        let ended = timeout(BOUND, ours.write_u8(1)).await.unwrap();
        assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::TimedOut);
        drop(theirs);
    }

    #[tokio::test]
    async fn a_connection_whose_peer_does_not_read_ends() {
        let (mut ours, mut theirs) = bounded(BOUND * 2, SHORT);
        ours.write_all(&[1; 16]).await.unwrap();
        let ended = timeout(BOUND, ours.write_u8(1)).await.unwrap();
        assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::TimedOut);
        // The peer reads again, so writes continue.
        theirs.read_exact(&mut [0; 16]).await.unwrap();
        ours.write_all(&[1; 16]).await.unwrap();
        assert!(ours.stalled.is_none());
    }
}

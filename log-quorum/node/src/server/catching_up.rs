//! Separate thread for connections over which readers catch up.
//! All data for such readers is read, encoded and encrypted on that thread. The node's own thread only accepts the
//! connection and reads its first message. The client declares the purpose of the connection in that message, the start
//! of the TLS handshake (ALPN). A connection without a declared purpose is served normally. `log_service` provides the
//! answers.

use std::any::Any;
use std::io;
use std::net;
use std::thread;

use futures::{Stream, StreamExt};
use rustls::server::Acceptor;
use tenure_lobby::{Seat, Seated};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::runtime;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Router;

use crate::transport::{Arrival, CATCHING_UP, HANDSHAKE_TIMEOUT, Io, Transport};

/// Maximum number of connections waiting for the thread.
const TRANSFERS_MAX: usize = 64;

/// Handle of the thread, which ends when this is dropped.
pub(crate) struct CatchingUp(mpsc::Sender<(DetachedConnection, Seat)>);

impl CatchingUp {
    /// Starts the thread, which serves connections with `router`.
    pub(crate) fn start(router: Router, transport: Transport) -> io::Result<Self> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let (connections, handed_over) = mpsc::channel(TRANSFERS_MAX);
        let serve = move || {
            let take = |(connection, seat): (DetachedConnection, _)| {
                std::future::ready(connection.take().ok().map(|stream| Seated { stream, seat }))
            };
            let handed_over = transport.secure(ReceiverStream::new(handed_over).filter_map(take));
            if let Err(error) = runtime.block_on(router.serve_with_incoming(handed_over)) {
                tracing::error!(%error, "the server for readers that catch up has stopped");
            }
            // A blocked read from the disk must not delay the shutdown.
            runtime.shutdown_background();
        };
        thread::Builder::new().name("catching-up".to_owned()).spawn(serve)?;
        Ok(Self(connections))
    }

    /// Passes the connections for catching up to the thread, and returns the others.
    pub(crate) fn take_from(self, all: impl Stream<Item = Arrival>) -> impl Stream<Item = Arrival> {
        let identified = all.map(async |Seated { stream, seat }: Arrival| {
            let read = seat.unless_evicted(tokio::time::timeout(HANDSHAKE_TIMEOUT, read_purpose(stream)));
            let (purpose, connection) = read.await.ok_or(io::ErrorKind::ConnectionAborted)???;
            Ok((purpose, connection, seat))
        });
        let elsewhere = move |identified: io::Result<(Purpose, Replayed, Seat)>| {
            let handed_over = match identified {
                Ok((Purpose::Other, connection, seat)) => {
                    let stream: Box<dyn Io> = Box::new(connection);
                    return Some(Seated { stream, seat });
                }
                Ok((Purpose::CatchingUp, connection, seat)) => {
                    DetachedConnection::of(connection).map(|detached| (detached, seat))
                }
                Err(error) => Err(error),
            };
            match handed_over.map(|connection| self.0.try_send(connection)) {
                Ok(Ok(())) => {}
                Ok(Err(_)) => tracing::warn!("rejected a reader that catches up: too many connected at the same time"),
                Err(error) => tracing::debug!(%error, "a connection was closed before its first message"),
            }
            None
        };
        // The lobby limits their number.
        let identified = identified.buffer_unordered(usize::MAX);
        identified.filter_map(move |identified| std::future::ready(elsewhere(identified)))
    }
}

/// Purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    CatchingUp,
    Other,
}

/// Reads the first message of a connection, and returns its purpose and a connection that replays what was read.
async fn read_purpose(mut io: Box<dyn Io>) -> io::Result<(Purpose, Replayed)> {
    let mut received = Vec::with_capacity(1024);
    let mut hello = Acceptor::default();
    let purpose = loop {
        let before = received.len();
        if io.read_buf(&mut received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut new = &received[before..];
        while !new.is_empty() {
            // Accepts no more than the maximum size of the first message.
            hello.read_tls(&mut new)?;
        }
        match hello.accept() {
            Ok(None) => {}
            Ok(Some(accepted)) => {
                let hello = accepted.client_hello();
                let catches_up = hello
                    .alpn()
                    .is_some_and(|mut protocols| protocols.any(|protocol| protocol == CATCHING_UP));
                break if catches_up {
                    Purpose::CatchingUp
                } else {
                    Purpose::Other
                };
            }
            // The server gets the same error and reports it to the client.
            Err(_) => break Purpose::Other,
        }
    };
    Ok((purpose, Replayed { received, stream: io }))
}

/// Connection with its first message.
type Replayed = tenure_lobby::Replayed<Box<dyn Io>>;

/// Same connection without a runtime, for the transfer to another thread.
struct DetachedConnection {
    received: Vec<u8>,
    io: Detached,
}

/// Byte stream that is not registered with a runtime.
enum Detached {
    Socket(net::TcpStream),
    /// Stream of a test, which is never registered.
    Other(Box<dyn Io>),
}

impl DetachedConnection {
    /// Deregisters the socket from the runtime that accepted it.
    fn of(Replayed { received, stream: io }: Replayed) -> io::Result<Self> {
        let stream: &dyn Any = &*io;
        if !stream.is::<TcpStream>() {
            let io = Detached::Other(io);
            return Ok(Self { received, io });
        }
        let socket: Box<dyn Any> = io;
        let socket = socket.downcast::<TcpStream>().map_err(|_| io::ErrorKind::Unsupported)?;
        let io = Detached::Socket(socket.into_std()?);
        Ok(Self { received, io })
    }

    /// Registers the socket with the current runtime.
    fn take(self) -> io::Result<Box<dyn Io>> {
        let io: Box<dyn Io> = match self.io {
            Detached::Socket(socket) => Box::new(TcpStream::from_std(socket)?),
            Detached::Other(io) => io,
        };
        let received = self.received;
        Ok(Box::new(Replayed { received, stream: io }))
    }
}

#[cfg(test)]
mod tests;

//! Lingering close: keeps the last replies from being lost when the server ends a connection (RFC 9112, section 9.6).
//! Guarantees bounds on the number of lingering sockets, on their time, and on the rate at which all of them together are read.
//!
//! A closed socket answers further requests with a reset. That drops the replies which are still being sent, and a client whose next write
//! fails never reads those that have arrived. It would not learn why it was refused, or would repeat commands that have run.

use std::any::Any;
use std::io::{self, ErrorKind, IoSlice};
use std::net::{self, Ipv4Addr, Shutdown};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf, copy, sink};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::{Lobby, Seat};

/// A socket lingers as long as each batch arrives within this timeout. Idle connections of a pool are never closed by their clients, and a
/// client that sends small requests and never reads needs the reset to notice the end.
const BATCH_TIMEOUT: Duration = Duration::from_secs(3);
const BATCH_BYTES: u64 = 64 << 10;

/// Mean interval between two batches of all sockets together: 250 MiB/s. Strangers must not keep a thread busy.
const BATCH_INTERVAL: Duration = Duration::from_micros(250);

/// Unused time that later batches may make up for. Timers are coarser than the interval.
const BURST: Duration = Duration::from_millis(5);

/// Maximum time that a socket lingers.
const LINGER_MAX: Duration = Duration::from_secs(60);

/// Interval between looks at a socket that waits for its client to take the rest.
const DELIVERY_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum time that lingering sockets delay the stop of their server.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);

/// Closer of the sockets of one server. Clones share their state.
#[derive(Debug, Clone)]
pub struct Closer {
    limits: Arc<Limits>,
    unsent: Unsent,
    /// Has a receiver for each lingering socket.
    lingering: watch::Sender<()>,
}

/// Party that bounds the kernel's memory for data that a client has not taken when its connection ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Unsent {
    /// The server, by another handle of the socket.
    Watched,
    /// The closer.
    Seated,
}

#[derive(Debug)]
struct Limits {
    /// Separate from the lobby of new connections. There each evicted connection would evict the next one.
    seats: Lobby,
    /// Connections of a proxy that the server has ended, and whose clients have not taken all replies.
    unfinished: Lobby,
    /// Time at which the batches so far are paid for.
    paid_at: Mutex<Instant>,
}

impl Closer {
    /// Returns a closer that lets this many sockets linger. Beyond that, the address with the most loses its oldest one.
    pub fn new(sockets_max: usize) -> Self {
        let (seats, paid_at) = (Lobby::new(sockets_max), Mutex::new(Instant::now()));
        let unfinished = Lobby::new(sockets_max / 8);
        Self {
            limits: Arc::new(Limits {
                seats,
                unfinished,
                paid_at,
            }),
            unsent: Unsent::Watched,
            lingering: watch::Sender::default(),
        }
    }

    /// Like [`Closer::new`], but a [guarded](Closer::guard) socket keeps its seat until both sides have ended it, and is reset if it loses
    /// the seat or takes too long. So the kernel holds nothing for sockets without a seat.
    pub fn delivering(sockets_max: usize) -> Self {
        let unsent = Unsent::Seated;
        Self {
            unsent,
            ..Self::new(sockets_max)
        }
    }

    /// Returns a closer for another server. It shares the limits, but [finishes](Closer::finish) on its own.
    #[must_use]
    pub fn sibling(&self) -> Self {
        Self {
            lingering: watch::Sender::default(),
            ..self.clone()
        }
    }

    /// Returns a socket that is [closed](Closer::close) when it is dropped, whatever has ended its connection.
    pub fn guard(&self, socket: TcpStream) -> Lingering {
        let (socket, closer) = (Some(socket), self.clone());
        Lingering {
            socket,
            closer,
            held: Box::new(()),
            is_abrupt: None,
        }
    }

    /// Ends the output of a socket that the caller is about to drop. A task of the current runtime drops what the client still sends.
    pub fn close(&self, socket: &TcpStream) {
        // After an error the client is gone, or no file or runtime is left.
        if may_send(socket) {
            let _ = (socket.as_fd().try_clone_to_owned()).and_then(|copy| self.linger(copy.into(), Box::new(())));
        }
    }

    /// Seats a client that still has to take replies after its server has ended. There are an eighth as many seats as for lingering.
    pub fn seat_unfinished(&self, socket: &TcpStream) -> Seat {
        let source = socket
            .peer_addr()
            .map_or(Ipv4Addr::UNSPECIFIED.into(), |peer| peer.ip());
        self.limits.unfinished.enter(source)
    }

    /// Gives the clients of a server that stops a moment to read their last replies.
    pub async fn finish(&self) {
        let _ = timeout(FINISH_TIMEOUT, self.lingering.closed()).await;
    }

    fn linger(&self, socket: net::TcpStream, held: Held) -> io::Result<()> {
        let runtime = Handle::try_current().map_err(io::Error::other)?;
        socket.shutdown(Shutdown::Write)?;
        let seat = self.limits.seats.enter(socket.peer_addr()?.ip());
        let (limits, unsent, counted) = (Arc::clone(&self.limits), self.unsent, self.lingering.subscribe());
        runtime.spawn(async move {
            if let Ok(mut socket) = TcpStream::from_std(socket) {
                seat.unless_evicted(limits.drain(&mut socket)).await;
                if unsent == Unsent::Seated {
                    seat.unless_evicted(timeout(LINGER_MAX, ended(&socket))).await;
                    let _ = socket.set_zero_linger();
                }
            }
            drop((held, counted));
        });
        Ok(())
    }
}

/// Whether the client of a socket has not ended its side. Drops a byte of its input.
fn may_send(socket: &TcpStream) -> bool {
    (socket.try_read(&mut [0])).map_or_else(|error| error.kind() == ErrorKind::WouldBlock, |bytes| bytes > 0)
}

/// Resolves when both sides have ended a connection, and the client has acknowledged all data. The kernel then forgets the peer.
async fn ended(socket: &TcpStream) {
    while socket.peer_addr().is_ok() {
        sleep(DELIVERY_INTERVAL).await;
    }
}

impl Limits {
    async fn drain(&self, mut socket: impl AsyncRead + Unpin) {
        let draining = async {
            while let Ok(Ok(BATCH_BYTES)) =
                timeout(BATCH_TIMEOUT, copy(&mut (&mut socket).take(BATCH_BYTES), &mut sink())).await
            {
                sleep_until(self.charge_batch()).await;
            }
        };
        let _ = timeout(LINGER_MAX, draining).await;
    }

    /// Returns the time at which the next batch of the same socket may be read.
    fn charge_batch(&self) -> Instant {
        let (mut paid_at, now) = (
            self.paid_at.lock().unwrap_or_else(PoisonError::into_inner),
            Instant::now(),
        );
        *paid_at = now.checked_sub(BURST).unwrap_or(now).max(*paid_at) + BATCH_INTERVAL;
        *paid_at
    }
}

/// Socket that lingers when it is dropped. That needs no further file descriptor, which a sandbox would refuse.
#[derive(Debug)]
pub struct Lingering {
    /// `None` only while it is dropped.
    socket: Option<TcpStream>,
    closer: Closer,
    held: Held,
    is_abrupt: Option<Arc<AtomicBool>>,
}

/// Value that is dropped when a socket is closed.
type Held = Box<dyn Any + Send + Sync>;

impl Lingering {
    /// Keeps a value until the socket is closed, which is after it has lingered.
    #[must_use]
    pub fn holding(mut self, value: impl Any + Send + Sync) -> Self {
        self.held = Box::new(value);
        self
    }

    /// Puts off the end of the output until the socket is dropped. If the flag is set then, it neither ends nor lingers, so that whoever else
    /// has the socket can reset it.
    #[must_use]
    pub fn abrupt_if(mut self, flag: Arc<AtomicBool>) -> Self {
        self.is_abrupt = Some(flag);
        self
    }

    fn socket(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        self.socket.as_mut().map(Pin::new).ok_or(ErrorKind::NotConnected.into())
    }
}

impl Drop for Lingering {
    fn drop(&mut self) {
        let is_abrupt = self.is_abrupt.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed));
        let lingers = |socket: &TcpStream| !is_abrupt && (self.closer.unsent == Unsent::Seated || may_send(socket));
        if let Some(socket) = self.socket.take().filter(lingers) {
            let held = std::mem::replace(&mut self.held, Box::new(()));
            let _ = socket.into_std().and_then(|socket| self.closer.linger(socket, held));
        }
    }
}

impl AsyncRead for Lingering {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for Lingering {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.socket()?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.socket()?.poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.is_abrupt {
            Some(_) => Poll::Ready(Ok(())),
            None => self.socket()?.poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt, duplex, repeat};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn only_the_newest_sockets_linger() {
        let (closer, port) = (Closer::new(1), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let mut clients = Vec::new();
        for _ in 0..2 {
            clients.push(TcpStream::connect(port.local_addr().unwrap()).await.unwrap());
            drop(closer.sibling().guard(port.accept().await.unwrap().0));
        }
        let large = vec![0; 16 << 20];
        assert!(clients[0].write_all(&large).await.is_err());
        clients[1].write_all(&large).await.unwrap();
        assert_eq!(clients[1].read(&mut [0]).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn unsent_data_is_kept_only_for_a_socket_with_a_seat() {
        let (closer, port) = (Closer::delivering(1), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let mut clients = Vec::new();
        for _ in 0..2 {
            let mut client = TcpStream::connect(port.local_addr().unwrap()).await.unwrap();
            let mut socket = closer.guard(port.accept().await.unwrap().0);
            client.shutdown().await.unwrap();
            assert_eq!(socket.read(&mut [0]).await.unwrap(), 0);
            let sent_bytes = socket.write(&vec![0; 16 << 20]).await.unwrap();
            clients.push((client, sent_bytes as u64));
        }
        let (evicted, _) = &mut clients[0];
        evicted.ready(tokio::io::Interest::ERROR).await.unwrap();
        let (seated, sent_bytes) = &mut clients[1];
        assert_eq!(copy(seated, &mut sink()).await.unwrap(), *sent_bytes);
        closer.lingering.closed().await;
    }

    /// The clock is simulated.
    #[tokio::test(start_paused = true)]
    async fn a_socket_lingers_during_an_upload_but_not_for_ever() {
        for (bytes_per_second, expected) in [(0, BATCH_TIMEOUT), (100, BATCH_TIMEOUT), (50_000, LINGER_MAX)] {
            let ((mut client, socket), began) = (duplex(1 << 20), Instant::now());
            let sending = tokio::spawn(async move {
                while client.write_all(&vec![0; bytes_per_second]).await.is_ok() {
                    sleep(Duration::from_secs(1)).await;
                }
            });
            Closer::new(1).limits.drain(socket).await;
            assert_eq!(began.elapsed(), expected);
            sending.abort();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn all_lingering_sockets_share_one_rate() {
        let (closer, began) = (Closer::new(2), Instant::now());
        let flood = async || closer.sibling().limits.drain(repeat(0).take(100 * BATCH_BYTES)).await;
        tokio::join!(flood(), flood());
        assert!(began.elapsed() >= 200 * BATCH_INTERVAL);
    }
}

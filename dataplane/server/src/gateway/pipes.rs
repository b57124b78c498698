//! Bytes between a client and the primary, in both directions, as they are.
//! Guarantees that no byte is lost or reordered, that the end of one direction is passed on without ending the other, and that a poll does
//! a limited amount of work. Each direction keeps at most 16 KiB, and nothing while it is idle. Leaves to the caller the reasons to end.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt;
use tenure_lobby::Closer;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::counters::Counters;

/// Maximum number of bytes that are read at once, after which other connections have their turn. The buffer for them exists only during a
/// poll. Larger ones cost less processor time, but a few busy connections would delay all others.
const READ_BYTES: usize = 16 << 10;

/// Silence after which a reply counts as complete.
const QUIET: Duration = Duration::from_millis(20);

/// Time for which a client may take no replies after the primary has ended the connection.
pub(super) const STALLED_MAX: Duration = Duration::from_secs(30);

/// Interval between looks at the primary's socket while the client is behind.
const BEHIND_INTERVAL: Duration = Duration::from_millis(250);

/// Sockets of a client and of the primary.
#[derive(Debug)]
pub(super) struct Pipes<S> {
    pub(super) client: S,
    primary: S,
    requests: Pipe,
    replies: Pipe,
    /// Whether the last bytes came from the primary.
    is_answered: bool,
    /// Whether the primary has ended the connection while the client had not.
    is_ended_by_primary: bool,
}

/// One direction.
#[derive(Debug, Default)]
struct Pipe {
    /// Bytes that the receiver has not taken yet. Without any, there is no buffer.
    rest: Vec<u8>,
    /// Number of bytes that the receiver has taken.
    passed: u64,
    phase: Phase,
    /// Whether a read has failed.
    has_lost_sender: bool,
    /// Whether a write has failed.
    has_lost_receiver: bool,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Open,
    /// The sender has ended. The receiver still has to take the rest, and to learn of the end.
    Ending,
    /// The receiver has learned of the end, or is gone.
    Ended,
}

impl Pipes<TcpStream> {
    /// Returns the local address of the socket to the primary if that stays in TIME-WAIT: this side has ended the connection first, and the
    /// primary has followed without a reset. A connection that both haven't ended is reset when it is dropped.
    pub(super) fn waits_at(&self) -> Option<IpAddr> {
        // The kernel forgets the peer when both sides have ended.
        if self.is_ended_by_primary && !self.replies.has_lost_receiver || self.primary.peer_addr().is_ok() {
            return None;
        }
        let is_reset = self.replies.has_lost_sender || !matches!(self.primary.take_error(), Ok(None));
        let local = (!is_reset && !self.requests.has_lost_receiver).then(|| self.primary.local_addr());
        Some(local?.ok()?.ip())
    }

    /// Like [`Pipes::forward`], but bounds the wait for a client that is behind when the primary has ended the connection. That end comes
    /// after the replies, and would not be read. The client may be a stranger, whom the primary's lobby no longer counts.
    pub(super) async fn forward_taken(&mut self, counters: &Counters, closer: &Closer) {
        let (mut seat, mut taken_at) = (None, Instant::now());
        loop {
            let until_behind = poll_fn(|cx| match self.poll_counted(cx, counters) {
                Poll::Pending if self.replies.rest.is_empty() => Poll::Pending,
                Poll::Pending => Poll::Ready(false),
                Poll::Ready(()) => Poll::Ready(true),
            });
            if until_behind.await {
                return;
            }
            let before = self.replies.passed;
            if timeout(BEHIND_INTERVAL, self.forward(counters)).await.is_ok() {
                return;
            }
            let readable = self.primary.ready(Interest::READABLE).now_or_never();
            let has_ended = matches!(readable, Some(Ok(ready)) if ready.is_read_closed());
            self.is_ended_by_primary |= has_ended && self.requests.phase == Phase::Open;
            if !has_ended || self.replies.passed > before {
                taken_at = Instant::now();
            }
            if has_ended {
                let seat = seat.get_or_insert_with(|| closer.seat_unfinished(&self.client));
                if taken_at.elapsed() >= STALLED_MAX || poll_fn(|cx| seat.poll_evicted(cx)).now_or_never().is_some() {
                    return;
                }
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Pipes<S> {
    pub(super) fn new(client: S, primary: S) -> Self {
        Self {
            client,
            primary,
            requests: Pipe::default(),
            replies: Pipe::default(),
            is_answered: false,
            is_ended_by_primary: false,
        }
    }

    /// Forwards until the primary has ended the connection and the client has all replies, or until the client is gone. Can be cancelled
    /// and continued.
    pub(super) async fn forward(&mut self, counters: &Counters) {
        poll_fn(|cx| self.poll_counted(cx, counters)).await;
    }

    fn poll_counted(&mut self, cx: &mut Context<'_>, counters: &Counters) -> Poll<()> {
        let before = self.passed();
        let polled = self.poll(cx);
        if before != self.passed() {
            counters.forward(self.passed() - before);
        }
        polled
    }

    /// Forwards until no reply is outstanding, but at most for this time.
    pub(super) async fn finish(&mut self, counters: &Counters, within: Duration) {
        let deadline = Instant::now() + within;
        while Instant::now() < deadline {
            let before = self.passed();
            let has_ended = timeout(QUIET, self.forward(counters)).await.is_ok();
            if has_ended || self.is_answered && self.passed() == before {
                return;
            }
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let requests = self.requests.passed;
        // After a failure to write, the primary may have sent replies that are still to be read.
        let _ = self.requests.poll(cx, &mut self.client, &mut self.primary);
        let replies = self.replies.passed;
        let polled = self.replies.poll(cx, &mut self.primary, &mut self.client);
        self.is_ended_by_primary |= self.requests.phase == Phase::Open && self.replies.phase != Phase::Open;
        if self.replies.passed > replies {
            self.is_answered = true;
        } else if self.requests.passed > requests {
            self.is_answered = false;
        }
        polled
    }

    fn passed(&self) -> u64 {
        self.requests.passed + self.replies.passed
    }
}

impl Pipe {
    /// Passes on what the sender has sent, up to a limit. Ready after the end.
    fn poll<S>(&mut self, cx: &mut Context<'_>, from: &mut S, to: &mut S) -> Poll<()>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let until = self.passed + READ_BYTES as u64;
        while self.phase != Phase::Ended {
            if !self.rest.is_empty() {
                let rest = std::mem::take(&mut self.rest);
                if !self.write(cx, to, &rest) {
                    return Poll::Pending;
                }
            } else if self.phase == Phase::Ending {
                // The end of a connection that has failed can't be passed on.
                let _ = ready!(Pin::new(&mut *to).poll_shutdown(cx));
                self.phase = Phase::Ended;
            } else if self.passed >= until {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            } else {
                let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
                let mut read = ReadBuf::uninit(&mut space);
                self.has_lost_sender = ready!(Pin::new(&mut *from).poll_read(cx, &mut read)).is_err();
                if self.has_lost_sender || read.filled().is_empty() {
                    self.phase = Phase::Ending;
                } else if !self.write(cx, to, read.filled()) {
                    return Poll::Pending;
                }
            }
        }
        Poll::Ready(())
    }

    /// Writes bytes, and keeps what the receiver doesn't take. Returns false if it wakes the task later.
    fn write<S: AsyncWrite + Unpin>(&mut self, cx: &mut Context<'_>, to: &mut S, mut bytes: &[u8]) -> bool {
        while !bytes.is_empty() {
            match Pin::new(&mut *to).poll_write(cx, bytes) {
                Poll::Ready(Ok(taken)) if taken > 0 => {
                    self.passed += taken as u64;
                    bytes = bytes.get(taken..).unwrap_or_default();
                }
                Poll::Ready(Ok(_) | Err(_)) => {
                    (self.phase, self.has_lost_receiver) = (Phase::Ended, true);
                    return true;
                }
                Poll::Pending => {
                    self.rest = bytes.to_vec();
                    return false;
                }
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    /// Returns a client and a primary, with sockets that buffer this many bytes.
    fn connected(bytes: usize) -> (DuplexStream, DuplexStream, Pipes<DuplexStream>) {
        let ((client, to_client), (primary, to_primary)) = (duplex(bytes), duplex(bytes));
        (client, primary, Pipes::new(to_client, to_primary))
    }

    fn has_buffers<S>(pipes: &Pipes<S>) -> [bool; 2] {
        [&pipes.requests, &pipes.replies].map(|pipe| pipe.rest.capacity() > 0)
    }

    #[tokio::test]
    async fn a_connection_has_a_buffer_only_for_bytes_that_the_receiver_does_not_take() {
        let (mut client, mut primary, mut pipes) = connected(8);
        let counters = Counters::default();
        client.write_all(b"request").await.unwrap();
        primary.write_all(b"reply 01").await.unwrap();
        let step =
            async |pipes: &mut Pipes<_>| assert!(futures::poll!(Box::pin(pipes.forward(&counters))).is_pending());
        step(&mut pipes).await;
        assert_eq!(has_buffers(&pipes), [false, false]);
        primary.write_all(b" and 2").await.unwrap();
        step(&mut pipes).await;
        assert_eq!(
            has_buffers(&pipes),
            [false, true],
            "the client has not read the first part"
        );
        let mut replies = [0; 14];
        client.read_exact(&mut replies[..8]).await.unwrap();
        step(&mut pipes).await;
        client.read_exact(&mut replies[8..]).await.unwrap();
        assert_eq!(&replies, b"reply 01 and 2");
        assert_eq!(has_buffers(&pipes), [false, false]);
        assert_eq!(counters.bytes(), 7 + 14);
    }

    #[tokio::test]
    async fn a_client_that_sends_nothing_more_still_gets_its_replies() {
        let (mut client, mut primary, mut pipes) = connected(64);
        let counters = Counters::default();
        client.write_all(b"last request").await.unwrap();
        client.shutdown().await.unwrap();
        let serving = async {
            let mut requests = Vec::new();
            primary.read_to_end(&mut requests).await.unwrap();
            primary.write_all(&requests).await.unwrap();
            drop(primary);
            let mut replies = Vec::new();
            client.read_to_end(&mut replies).await.unwrap();
            assert_eq!(replies, b"last request");
        };
        tokio::join!(pipes.forward(&counters), serving);
    }

    #[tokio::test]
    async fn a_busy_connection_lets_others_run() {
        let (mut client, _primary, mut pipes) = connected(1 << 20);
        client.write_all(&vec![b'x'; 1 << 20]).await.unwrap();
        let counters = Counters::default();
        assert!(futures::poll!(Box::pin(pipes.forward(&counters))).is_pending());
        assert_eq!(counters.bytes(), READ_BYTES as u64);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_finishes_when_no_reply_is_outstanding_or_at_the_deadline() {
        let (mut client, mut primary, mut pipes) = connected(64);
        let (counters, grace) = (Counters::default(), Duration::from_secs(1));
        client.write_all(b"request").await.unwrap();
        let began = Instant::now();
        pipes.finish(&counters, grace).await;
        assert!(began.elapsed() >= grace);
        primary.write_all(b"reply").await.unwrap();
        let began = Instant::now();
        pipes.finish(&counters, grace).await;
        assert!(began.elapsed() < grace);
    }
}

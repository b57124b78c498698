//! Channel between two processes of a machine: messages over a Unix socket, which may contain a [`Reply`] or a [`Passed`] socket.
//! Guarantees that messages and answers arrive in the order in which they were sent, that sending never waits, and that a peer which
//! isn't [trusted](Trust) can use only a bounded amount of memory. Leaves to the caller what a message may ask for, and deadlines.
//!
//! Both processes run the same program, so the encoding is no stable format. It is postcard's, after a header:
//!
//! ```text
//!   length of the body (4)  kind (1)  files (1)  replies (1)  subject (8)  first reply (8)  body
//! ```
//!
//! The side that waits for an answer numbers its reply. The subject of a frame is the number of the reply that it answers, drops or cancels.

mod attachments;
mod frame;
mod outbox;
mod receiver;
mod reply;
#[cfg(test)]
mod tests;

use std::marker::PhantomData;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::{fmt, io};

use serde::Serialize;

pub use self::attachments::Passed;
use self::frame::{Frame, Kind};
use self::outbox::Outbox;
pub use self::receiver::Receiver;
pub use self::reply::{Answer, Reply, reply};

/// Opens one end of a channel, which sends `Out` and receives `In`. It is closed when the receiver is dropped.
pub fn open<Out, In>(socket: UnixStream, trust: Trust) -> (Sender<Out>, Receiver<In>) {
    let outbox = Outbox::new(socket);
    let receiver = Receiver::new(Arc::clone(&outbox), trust);
    (Sender(outbox, PhantomData), receiver)
}

/// Limits for the peer of a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trust {
    /// The peer has no limits, and may pass sockets.
    Full,
    /// The peer may be hostile. It can pass no socket, and a longer frame closes the channel. Nothing more is read from it while it has too
    /// many requests in progress, or the sender [is congested](Sender::is_congested). A frame may contain one reply, and the peer may end
    /// each reply once. So a caller that paces the messages limits all frames.
    None {
        /// Maximum size of a message or an answer.
        frame_bytes_max: usize,
    },
}

/// Reason why a channel has ended.
#[derive(Debug, thiserror::Error)]
pub enum Closed {
    /// The peer has closed its socket, or has ended.
    #[error("the other process has closed the channel")]
    ByPeer,
    /// The socket has failed.
    #[error("the socket of the channel has failed")]
    Socket(#[from] io::Error),
    /// The peer has sent too long a frame.
    #[error("the other process has sent a message of {bytes} bytes, which is too long")]
    TooLong {
        /// Length in its header.
        bytes: usize,
    },
    /// The peer has sent something that is no message of this channel.
    #[error("the other process has sent an invalid message")]
    Invalid,
}

/// Sending half of a channel, for any thread.
pub struct Sender<M>(Arc<Outbox>, PhantomData<fn(M)>);

impl<M: Serialize> Sender<M> {
    /// Sends a message, or drops it if the channel is closed. The receiver of this end writes later what the socket doesn't take at once.
    pub fn send(&self, message: M) {
        self.0.send(Frame::of(Kind::Message, 0, &message));
    }
}

impl<M> Sender<M> {
    /// Whether so much waits for the peer that the caller should send only what it must.
    pub fn is_congested(&self) -> bool {
        self.backlog_bytes() >= outbox::CONGESTED_BYTES
    }

    /// Returns the size of what the socket has not taken yet.
    pub fn backlog_bytes(&self) -> usize {
        self.0.backlog_bytes()
    }

    /// Resolves when the socket has taken all that was sent, or the channel is closed.
    pub async fn flushed(&self) {
        self.0.flushed().await;
    }
}

impl<M> Clone for Sender<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0), PhantomData)
    }
}

impl<M> fmt::Debug for Sender<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sender").finish_non_exhaustive()
    }
}

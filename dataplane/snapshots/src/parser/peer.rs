//! Connection to a parser that nobody trusts.
//! Guarantees that lengths are checked before memory is allocated, and that every wait ends. Blocks no thread.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, TryFutureExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::timeout;

use super::messages::{ANSWER_BYTES_MAX, Answer, LENGTHS_BYTES, Request, head, lengths};

/// Bytes that a parser must take within one timeout: about as many as its socket holds.
const WRITE_BYTES: usize = 256 << 10;

/// Connection to a parser. It cannot be used after an error, or after a call was cancelled.
pub(crate) struct Peer {
    socket: UnixStream,
    /// Timeout of one read or write. `None` waits forever.
    timeout: Option<Duration>,
    is_stopped: watch::Receiver<bool>,
    pub(super) has_ended: bool,
}

/// Failure of the process that parses the data of a tenant, or of the connection to it.
#[derive(Debug, thiserror::Error)]
pub enum ParserError {
    /// The process or its socket cannot be created.
    #[error("the process that parses the data cannot be started")]
    Start(#[source] io::Error),
    /// The process has closed its socket.
    #[error("the process that parses the data has ended: it has crashed, was killed, or ran out of memory")]
    Ended(#[from] io::Error),
    /// The process hangs.
    #[error("the process that parses the data did not answer within {after:?}")]
    TimedOut {
        /// Timeout.
        after: Duration,
    },
    /// The job has to end.
    #[error("the process that parses the data was stopped")]
    Stopped,
    /// The process does not follow the protocol.
    #[error("the process that parses the data has sent an invalid answer")]
    Invalid,
}

impl Peer {
    pub(crate) fn new(socket: std::os::unix::net::UnixStream, timeout: Option<Duration>) -> Result<Self, ParserError> {
        let socket = socket.set_nonblocking(true).and_then(|()| UnixStream::from_std(socket));
        let socket = socket.map_err(ParserError::Start)?;
        Ok(Self {
            socket,
            timeout,
            is_stopped: watch::channel(false).1,
            has_ended: false,
        })
    }

    /// Returns a connection whose calls fail once the value is true.
    pub(super) fn until(self, is_stopped: watch::Receiver<bool>) -> Self {
        Self { is_stopped, ..self }
    }

    /// Sends a request, and returns its answer, which must have no body.
    pub(crate) async fn ask(&mut self, request: &Request, body: &[u8]) -> Result<Answer, ParserError> {
        self.send(request, body).await?;
        Ok(self.receive(0).await?.0)
    }

    pub(crate) async fn send(&mut self, request: &Request, body: &[u8]) -> Result<(), ParserError> {
        let head = head(request, body)?;
        for bytes in [&head[..]].into_iter().chain(body.chunks(WRITE_BYTES)) {
            self.within(async |socket| socket.write_all(bytes).await).await?;
        }
        Ok(())
    }

    /// Returns the next answer with its body.
    pub(crate) async fn receive(&mut self, body_bytes_max: usize) -> Result<(Answer, Bytes), ParserError> {
        let mut start = [0; LENGTHS_BYTES];
        self.within(async |socket| socket.read_exact(&mut start).await).await?;
        let (answer_bytes, body_bytes) = lengths(start);
        if answer_bytes > ANSWER_BYTES_MAX || body_bytes > body_bytes_max {
            return Err(ParserError::Invalid);
        }
        let mut frame = vec![0; answer_bytes + body_bytes];
        self.within(async |socket| socket.read_exact(&mut frame).await).await?;
        let mut body = Bytes::from(frame);
        let answer = serde_json::from_slice(&body.split_to(answer_bytes));
        Ok((answer.map_err(|_| ParserError::Invalid)?, body))
    }

    async fn within<T>(
        &mut self,
        transfer: impl AsyncFnOnce(&mut UnixStream) -> io::Result<T>,
    ) -> Result<T, ParserError> {
        let transfer = transfer(&mut self.socket).inspect_err(|_| self.has_ended = true);
        let timed = async {
            let Some(after) = self.timeout else {
                return Ok(transfer.await?);
            };
            let done = timeout(after, transfer).await;
            Ok(done.map_err(|_| ParserError::TimedOut { after })??)
        };
        tokio::select! {
            biased;
            true = self.is_stopped.wait_for(|is_so| *is_so).map(|seen| seen.is_ok()) => Err(ParserError::Stopped),
            done = timed => done,
        }
    }
}

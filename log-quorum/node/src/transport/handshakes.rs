//! Handshakes of one outgoing connection: name lookup, TCP and TLS.
//! A handshake goes on when its call gives up, and a later call gets the connection. So a peer that is slow to reach is reached in the
//! end, although no call waits long for one that is down.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tenure_identity::Name;
use tokio::sync::Notify;
use tokio::task::{Id, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};

use super::{HANDSHAKE_TIMEOUT, Io, Transport};

/// Time after a timeout in which calls fail at once. Those have waited in the queue of the connection, and would otherwise time out one
/// after the other, or arrive when they are outdated.
const QUEUE_FAILS_FOR: Duration = Duration::from_millis(5);

/// Handshakes with one peer. They are few: one is left behind per connect timeout, and ends after [`HANDSHAKE_TIMEOUT`].
pub(super) struct Handshakes {
    transport: Transport,
    peer: Name,
    address: String,
    purpose: Option<&'static [u8]>,
    running: JoinSet<io::Result<Box<dyn Io>>>,
    /// Whether the last handshake went to the announced address, without success so far.
    doubts_announced: bool,
    timed_out_at: Option<Instant>,
}

impl Handshakes {
    pub(super) fn new(transport: Transport, peer: Name, address: String, purpose: Option<&'static [u8]>) -> Self {
        Self {
            transport,
            peer,
            address,
            purpose,
            running: JoinSet::new(),
            doubts_announced: false,
            timed_out_at: None,
        }
    }

    /// Returns the connection of the first handshake that succeeds, and ends the others.
    pub(super) async fn connect(&mut self) -> io::Result<Box<dyn Io>> {
        let earlier = std::iter::from_fn(|| self.running.try_join_next()).find_map(|ended| ended.ok()?.ok());
        let stream = match earlier {
            Some(stream) => stream,
            None => self.attempt().await?,
        };
        (self.running, self.doubts_announced) = (JoinSet::new(), false);
        Ok(stream)
    }

    /// Begins another handshake, because TCP repeats the lost packets of earlier ones ever more rarely. Fails if it fails or stalls.
    async fn attempt(&mut self) -> io::Result<Box<dyn Io>> {
        if self.timed_out_at.is_some_and(|at| at.elapsed() < QUEUE_FAILS_FOR) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let dialled = Arc::new(Notify::new());
        let newest = self.begin(Arc::clone(&dialled));
        let timeout = self.transport.timeouts.connect;
        let mut deadline = Instant::now() + timeout;
        loop {
            tokio::select! {
                biased;
                Some(ended) = self.running.join_next_with_id() => {
                    let (id, outcome) = ended?;
                    if outcome.is_ok() || id == newest {
                        return outcome;
                    }
                }
                () = dialled.notified() => deadline = Instant::now() + timeout,
                () = sleep_until(deadline) => {
                    self.timed_out_at = Some(Instant::now());
                    return Err(io::ErrorKind::TimedOut.into());
                }
            }
        }
    }

    /// Dials the announced and the configured address in turn, because either may be outdated.
    fn begin(&mut self, dialled: Arc<Notify>) -> Id {
        let (peer, purpose, credentials) = (self.peer, self.purpose, self.transport.credentials.clone());
        let announced = self.transport.announced(peer).filter(|_| !self.doubts_announced);
        let dialling = self.transport.dial.dial(announced.as_ref().unwrap_or(&self.address));
        self.doubts_announced = announced.is_some();
        let handshake = timeout(HANDSHAKE_TIMEOUT, async move {
            let mut stream = dialling.await?;
            dialled.notify_one();
            if let Some(credentials) = credentials {
                stream = Box::new(credentials.connect(peer, purpose, stream).await?);
            }
            Ok(stream)
        });
        self.running.spawn(async { handshake.await? }).id()
    }
}

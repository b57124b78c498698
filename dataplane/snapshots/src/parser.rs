//! Parsers: the processes that read the data of a tenant. Each job of the snapshotter has its own. On a data node, it is the tenant's process.
//! Guarantees:
//! - Only `inside` reads RDB files and effects, or has an image. It needs nothing but one socket.
//! - The process of a job starts when there is something to parse, and is killed when the job ends in any way.
//! - A process that ends, hangs or lies fails only its job. It can spoil only the data that it was given.

mod inside;
mod messages;
mod peer;

use std::io;
use std::ops::RangeInclusive;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, watch};

pub use self::inside::{Loaded, load_newest, serve_job};
pub(crate) use self::messages::{Answer, Import, Reason, Request, Summary, Written};
pub use self::peer::ParserError;
pub(crate) use self::peer::Peer;
use crate::objects::PIECE_BYTES;
use crate::store::Checksum;

/// Limit of a process's memory, as a multiple of what its job has reserved. The kernel also counts memory that is mapped and not used.
const MEMORY_FACTOR: u64 = 3;

/// Memory that a process gets beyond that, for decoders and for the copy of a value.
const MEMORY_EXTRA_BYTES: u64 = 1 << 30;

/// Growth of the timeout for each GiB that is reserved. Some steps go through all data without an answer.
const TIME_PER_GIB: Duration = Duration::from_secs(30);

/// Time of a whole job, as a multiple of the timeout.
const TIMEOUTS_PER_JOB: u32 = 20;

/// Function that starts a process which calls [`serve_job`] with this socket. Dropping the result must kill the process.
pub type StartParser = Arc<dyn Fn(UnixStream, ParserMemory) -> io::Result<Box<dyn Send>> + Send + Sync>;

/// Memory of a parser's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParserMemory {
    /// Memory that its job has reserved. More is its own only while nobody else needs it.
    pub reserved_bytes: u64,
    /// Memory that it may map.
    pub mapped_bytes_max: u64,
}

/// Parser of one job. It holds the current data, which is that of one stream, and the joined data of earlier streams.
pub(crate) struct Parser {
    start: StartParser,
    /// Memory that the data may take.
    pub(crate) reserved_bytes: u64,
    memory_bytes_max: u64,
    timeout: Option<Duration>,
    running: Option<(Peer, Box<dyn Send>)>,
    stop: watch::Sender<bool>,
}

impl Parser {
    /// Creates the parser of a job that has reserved this much memory. `timeout` is that for a job without data.
    pub(crate) fn new(start: StartParser, reserved_bytes: u64, timeout: Option<Duration>) -> Self {
        let more = TIME_PER_GIB * u32::try_from(reserved_bytes >> 30).unwrap_or(u32::MAX);
        Self {
            start,
            reserved_bytes,
            memory_bytes_max: reserved_bytes
                .saturating_mul(MEMORY_FACTOR)
                .saturating_add(MEMORY_EXTRA_BYTES),
            timeout: timeout.map(|timeout| timeout + more),
            running: None,
            stop: watch::Sender::default(),
        }
    }

    /// Returns the time that the whole job may take. `None`: any.
    pub(crate) fn job_time_max(&self) -> Option<Duration> {
        self.timeout.map(|timeout| timeout * TIMEOUTS_PER_JOB)
    }

    /// Returns a function that makes the current request and all later ones fail. The job then cleans up as after any failure.
    pub(crate) fn stopper(&self) -> impl FnOnce() + use<> {
        let stop = self.stop.clone();
        move || _ = stop.send_replace(true)
    }

    /// Returns the connection to the process, which the first call starts.
    pub(crate) fn peer(&mut self) -> Result<&mut Peer, ParserError> {
        let running = match self.running.take() {
            Some(running) => running,
            None => {
                let (ours, theirs) = UnixStream::pair().map_err(ParserError::Start)?;
                let memory = ParserMemory {
                    reserved_bytes: self.reserved_bytes,
                    mapped_bytes_max: self.memory_bytes_max,
                };
                let process = (self.start)(theirs, memory).map_err(ParserError::Start)?;
                (Peer::new(ours, self.timeout)?.until(self.stop.subscribe()), process)
            }
        };
        Ok(&mut self.running.insert(running).0)
    }

    /// Whether the process has ended during a request, for example at the limit of its memory.
    pub(crate) fn has_ended(&self) -> bool {
        self.running.as_ref().is_some_and(|(peer, _)| peer.has_ended)
    }

    /// Drops the slices of an incomplete turn, and describes the current data.
    pub(crate) async fn end_replay(&mut self) -> Result<Summary, ParserError> {
        self.peer()?.ask(&Request::EndReplay, &[]).await?.summary()
    }

    /// Moves those keys of the current data that are in both sets of slots to the joined data, and describes that. Drops the other keys.
    pub(crate) async fn join(&mut self, slots: [Vec<RangeInclusive<u16>>; 2]) -> Result<Summary, ParserError> {
        self.peer()?.ask(&Request::Join(slots), &[]).await?.summary()
    }

    /// Sends the RDB file of the joined data in pieces, or that of the current data if nothing was joined. Drops the data.
    pub(crate) async fn write(
        &mut self,
        aux_fields: Vec<(String, String)>,
        to: mpsc::Sender<Bytes>,
    ) -> Result<(Checksum, Written), ParserError> {
        // No file is larger than the process that writes it.
        let (bytes_max, mut sum) = (self.memory_bytes_max, Checksum::default());
        let peer = self.peer()?;
        peer.send(&Request::Write(aux_fields), &[]).await?;
        loop {
            // All pieces but the last have the same size, which some stores require.
            let may_follow = sum.bytes % PIECE_BYTES as u64 == 0 && sum.bytes < bytes_max;
            match peer.receive(PIECE_BYTES).await? {
                (Answer::Piece, piece) if may_follow && !piece.is_empty() => {
                    sum.add(&piece);
                    // Fails if the store has failed, whose error is the one that counts.
                    to.send(piece).await.map_err(io::Error::other)?;
                }
                (Answer::Written(written), _) if written.keys <= sum.bytes && written.memory_bytes <= bytes_max => {
                    return Ok((sum, written));
                }
                _ => return Err(ParserError::Invalid),
            }
        }
    }
}

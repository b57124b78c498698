//! State of one end of a channel that all threads share: frames that wait for the socket, and open replies.
//! Guarantees that a frame is written by the thread that sends it, unless others wait before it. Drops nothing under its lock that could
//! send.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::Shutdown;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::channel::oneshot;
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use tokio::sync::Notify;

use crate::frame::{Frame, Header, Kind};
use crate::reply::{Deliver, Owed, Ticket};

/// Bytes that wait for the socket, from which on a channel is congested.
pub(crate) const CONGESTED_BYTES: usize = 8 << 20;

/// Bytes for which a frame counts while it waits, besides its length: its smallest buffer, and its entry in the backlog.
const FRAME_BYTES: usize = 320;

/// Bytes for which a file counts while it waits.
const FILE_BYTES: usize = 8 << 10;

/// Maximum number of unanswered requests of a peer that isn't trusted. Four times the appends in flight of 1,024 shards.
const REQUESTS_MAX: usize = 16_384;

/// Room for the files of one frame. Linux passes at most 253.
pub(crate) const FILES_BYTES: usize = rustix::cmsg_space!(ScmRights(253));

pub(crate) struct Outbox {
    pub(crate) socket: Arc<UnixStream>,
    state: Mutex<State>,
    /// Notified when the receiver has to write, or may read again.
    pub(crate) changed: Notify,
    emptied: Notify,
}

#[derive(Default)]
struct State {
    is_closed: bool,
    backlog: VecDeque<Unsent>,
    backlog_bytes: usize,
    next_reply: u64,
    /// Replies that this side has sent.
    awaited: BTreeMap<u64, Deliver>,
    /// Replies that the peer waits for. Dropping a sender closes the reply.
    owed: BTreeMap<u64, oneshot::Sender<Infallible>>,
    /// Number of replies of the peer that exist here, including cancelled ones.
    requests: usize,
    /// Number of frames that the peer may still send to answer or drop replies of this side.
    answers_left: u64,
    /// Number of frames that the peer may still send to cancel its own replies.
    cancellations_left: u64,
}

struct Unsent {
    bytes: Vec<u8>,
    written: usize,
    files: Vec<OwnedFd>,
}

impl Outbox {
    pub(crate) fn new(socket: UnixStream) -> Arc<Self> {
        Arc::new(Self {
            socket: Arc::new(socket),
            state: Mutex::default(),
            changed: Notify::new(),
            emptied: Notify::new(),
        })
    }

    /// Sends a frame. One that could not be encoded closes the channel, because later ones may depend on it.
    pub(crate) fn send(self: &Arc<Self>, mut frame: Option<Frame>) {
        let mut state = self.lock();
        if state.is_closed {
            return;
        }
        let first_reply = state.next_reply;
        let Some(mut frame) = frame.take_if(|frame| frame.seal(first_reply).is_some()) else {
            return self.shut_down();
        };
        let mut tickets = Vec::new();
        for reply in frame.attached.replies.drain(..) {
            let number = state.next_reply;
            state.next_reply += 1;
            state.answers_left += 1;
            state.awaited.insert(number, reply.deliver);
            reply.ticket.get_or_init(|| Ticket(Arc::downgrade(self), number));
            tickets.push(reply.ticket);
        }
        state.backlog_bytes += FRAME_BYTES + frame.bytes.len() + frame.attached.files.len() * FILE_BYTES;
        state.backlog.push_back(Unsent {
            bytes: frame.bytes,
            written: 0,
            files: frame.attached.files,
        });
        if state.backlog.len() == 1 && !self.write(&mut state) {
            self.changed.notify_one();
        }
        drop(state);
        // Cancels the replies whose answers were dropped already.
        drop(tickets);
    }

    /// Writes as much as the socket takes. Returns whether that was all.
    pub(crate) fn flush(&self) -> bool {
        let is_empty = self.write(&mut self.lock());
        if is_empty {
            self.emptied.notify_waiters();
        }
        is_empty
    }

    fn write(&self, state: &mut State) -> bool {
        while let Some(first) = state.backlog.front_mut() {
            let rest = first.bytes.len() - first.written;
            let written = match write(&self.socket, &first.bytes[first.written..], &first.files) {
                Ok(written) => written,
                Err(Errno::AGAIN) => return false,
                // The receiver finds the end, after all that the peer has sent.
                Err(_) => {
                    self.shut_down();
                    rest
                }
            };
            first.written += written;
            state.backlog_bytes -= written + std::mem::take(&mut first.files).len() * FILE_BYTES;
            if written == rest {
                state.backlog.pop_front();
                state.backlog_bytes -= FRAME_BYTES;
            }
        }
        true
    }

    fn shut_down(&self) {
        // Fails if the peer is gone.
        let _: io::Result<()> = self.socket.shutdown(Shutdown::Both);
    }

    /// Ends the channel, and all replies of both sides.
    pub(crate) fn close(&self) {
        let mut state = self.lock();
        let closed = State {
            is_closed: true,
            requests: state.requests,
            ..State::default()
        };
        let before = std::mem::replace(&mut *state, closed);
        drop(state);
        self.shut_down();
        drop(before);
        self.emptied.notify_waiters();
    }

    pub(crate) fn has_backlog(&self) -> bool {
        !self.lock().backlog.is_empty()
    }

    pub(crate) fn backlog_bytes(&self) -> usize {
        self.lock().backlog_bytes
    }

    /// Whether a further message of a peer that isn't trusted has to wait.
    pub(crate) fn is_full(&self) -> bool {
        let state = self.lock();
        state.backlog_bytes >= CONGESTED_BYTES || state.requests >= REQUESTS_MAX
    }

    /// Counts a frame of a peer that isn't trusted. Returns whether an honest peer could have sent it.
    pub(crate) fn admit(&self, header: &Header) -> bool {
        let mut state = self.lock();
        let is_bare = header.body_bytes == 0 && header.replies == 0;
        let take = |left: &mut u64| left.checked_sub(1).map(|rest| *left = rest).is_some();
        let is_expected = match header.kind {
            Kind::Message => true,
            Kind::Answer => take(&mut state.answers_left),
            Kind::Dropped => is_bare && take(&mut state.answers_left),
            Kind::Cancelled => is_bare && take(&mut state.cancellations_left),
        };
        state.cancellations_left += u64::from(header.replies);
        is_expected && header.replies <= 1
    }

    pub(crate) async fn flushed(&self) {
        loop {
            let emptied = self.emptied.notified();
            if !self.has_backlog() {
                return;
            }
            emptied.await;
        }
    }

    /// Returns the way to whoever waits for an answer. `None` if it was answered or cancelled before.
    pub(crate) fn take_awaited(&self, number: u64) -> Option<Deliver> {
        self.lock().awaited.remove(&number)
    }

    /// Returns a reply that the peer has sent.
    pub(crate) fn owe(self: &Arc<Self>, number: u64) -> Owed {
        let ((sender, cancelled), mut state) = (oneshot::channel(), self.lock());
        state.requests += 1;
        state.owed.insert(number, sender);
        Owed {
            outbox: Arc::clone(self),
            number,
            cancelled,
        }
    }

    /// Closes a reply of the peer. Returns whether the peer was still waiting for it.
    pub(crate) fn settle(&self, number: u64) -> bool {
        self.lock().owed.remove(&number).is_some()
    }

    /// Notes that a reply of the peer no longer exists.
    pub(crate) fn end_request(&self) {
        let mut state = self.lock();
        if state.requests == REQUESTS_MAX {
            self.changed.notify_one();
        }
        state.requests -= 1;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn write(socket: &UnixStream, bytes: &[u8], files: &[OwnedFd]) -> Result<usize, Errno> {
    let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
    if files.is_empty() {
        return retry_on_intr(|| rustix::net::send(socket, bytes, flags));
    }
    let (files, mut room) = (
        Vec::from_iter(files.iter().map(AsFd::as_fd)),
        [MaybeUninit::uninit(); FILES_BYTES],
    );
    let mut control = SendAncillaryBuffer::new(&mut room);
    control.push(SendAncillaryMessage::ScmRights(&files));
    retry_on_intr(|| sendmsg(socket, &[IoSlice::new(bytes)], &mut control, flags))
}

//! Receiving half of a channel, which also writes the backlog of the sending half.
//! Guarantees that memory for a frame grows only as its bytes arrive, and that a busy peer doesn't keep the thread from other tasks.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, IoSliceMut};
use std::marker::PhantomData;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use rustix::io::{Errno, retry_on_intr};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, ReturnFlags, recvmsg};
use serde::de::DeserializeOwned;
use tokio::io::unix::AsyncFd;
use tokio::io::{Interest, Ready};
use tokio::task::coop::consume_budget;

use crate::attachments::{self, Incoming};
use crate::frame::{Header, Kind};
use crate::outbox::{FILES_BYTES, Outbox};
use crate::{Closed, Trust};

/// Size of the buffer at first. Most channels are idle, and their messages small.
const BUFFER_BYTES_MIN: usize = 2 << 10;

/// Size above which an empty buffer is freed. Enough for an append, so that a busy channel keeps its buffer.
const BUFFER_BYTES_KEPT: usize = 512 << 10;

/// Receiving half of a channel. Answers arrive, and a backlog is written, only while [`Receiver::next`] is awaited.
pub struct Receiver<M> {
    frames: Frames,
    last_bytes: usize,
    messages: PhantomData<fn() -> M>,
}

struct Frames {
    outbox: Arc<Outbox>,
    trust: Trust,
    /// Registration with the runtime. It asks for room only while there is a backlog, or each read of the peer would wake the thread.
    registered: Option<(AsyncFd<Arc<UnixStream>>, Interest)>,
    /// Has the unread bytes from `start` to `end`.
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    /// Files of the frames that weren't taken yet.
    files: VecDeque<Vec<OwnedFd>>,
}

impl<M> Receiver<M> {
    pub(crate) fn new(outbox: Arc<Outbox>, trust: Trust) -> Self {
        let frames = Frames {
            outbox,
            trust,
            registered: None,
            buffer: Vec::new(),
            start: 0,
            end: 0,
            files: VecDeque::new(),
        };
        Self {
            frames,
            last_bytes: 0,
            messages: PhantomData,
        }
    }

    /// Returns the size of the last message.
    pub const fn last_bytes(&self) -> usize {
        self.last_bytes
    }

    /// Leaves the runtime, so that another one can go on receiving.
    pub fn detach(&mut self) {
        self.frames.registered = None;
    }
}

impl<M: DeserializeOwned> Receiver<M> {
    /// Waits for the next message. Can be cancelled. After an error the caller should drop the receiver, which ends all replies.
    pub async fn next(&mut self) -> Result<M, Closed> {
        let (body, attached) = self.frames.next_message().await?;
        self.last_bytes = body.len();
        attachments::provide(attached, || postcard::from_bytes(body)).map_err(|_| Closed::Invalid)
    }
}

impl Frames {
    /// Handles the frames about replies, until there is a message.
    async fn next_message(&mut self) -> Result<(&[u8], Incoming), Closed> {
        loop {
            consume_budget().await;
            let may_take = self.trust == Trust::Full || !self.outbox.is_full();
            let Some(header) = self.complete_header()?.filter(|_| may_take) else {
                self.wait(may_take).await?;
                continue;
            };
            if self.trust != Trust::Full && !self.outbox.admit(&header) {
                return Err(Closed::Invalid);
            }
            let body = self.start + Header::BYTES..self.start + Header::BYTES + header.body_bytes as usize;
            self.start = body.end;
            let files = (header.files > 0).then(|| self.files.pop_front()).flatten();
            let replies = (0..header.replies).map(|at| self.outbox.owe(header.first_reply.wrapping_add(at.into())));
            let attached = Incoming {
                files: files.unwrap_or_default().into_iter(),
                replies: Vec::from_iter(replies).into_iter(),
            };
            match header.kind {
                Kind::Message => return Ok((&self.buffer[body], attached)),
                Kind::Answer => {
                    if let Some(deliver) = self.outbox.take_awaited(header.subject) {
                        attachments::provide(attached, || deliver(&self.buffer[body])).map_err(|_| Closed::Invalid)?;
                    }
                }
                Kind::Dropped => drop(self.outbox.take_awaited(header.subject)),
                Kind::Cancelled => _ = self.outbox.settle(header.subject),
            }
        }
    }

    /// Returns the header of the next frame, if all of that has arrived.
    fn complete_header(&self) -> Result<Option<Header>, Closed> {
        let Some((header, body)) = self.buffer[self.start..self.end].split_first_chunk() else {
            return Ok(None);
        };
        let header = Header::parse(header).ok_or(Closed::Invalid)?;
        let bytes = header.body_bytes as usize;
        match self.trust {
            Trust::None { frame_bytes_max } if bytes > frame_bytes_max => Err(Closed::TooLong { bytes }),
            Trust::None { .. } | Trust::Full => Ok((body.len() >= bytes).then_some(header)),
        }
    }

    /// Waits until something was read or written, or the outbox has changed.
    async fn wait(&mut self, may_read: bool) -> Result<(), Closed> {
        let interest = match (may_read, self.outbox.has_backlog()) {
            (true, true) => Interest::READABLE | Interest::WRITABLE,
            (true, false) => Interest::READABLE,
            (false, true) => Interest::WRITABLE,
            (false, false) => Interest::ERROR,
        };
        // The runtime takes a socket only once, so an old registration is dropped first.
        let kept = self.registered.take().filter(|(_, before)| *before == interest);
        #[allow(
            deprecated,
            reason = "sound with a socket that it owns, and its successor is an unsafe function"
        )]
        let register = || {
            io::Result::Ok((
                AsyncFd::with_interest(Arc::clone(&self.outbox.socket), interest)?,
                interest,
            ))
        };
        let (socket, _) = self.registered.insert(kept.map_or_else(register, Ok)?);
        let mut ready = tokio::select! {
            biased;
            ready = socket.ready(interest) => ready?,
            () = self.outbox.changed.notified() => return Ok(()),
        };
        if ready.ready().is_error() {
            return Err(Closed::ByPeer);
        }
        if ready.ready().is_writable() && !self.outbox.flush() {
            ready.clear_ready_matching(Ready::WRITABLE);
        }
        if !ready.ready().is_readable() {
            return Ok(());
        }
        let room = make_room(&mut self.buffer, &mut self.start, &mut self.end);
        match read(&self.outbox.socket, room, self.trust) {
            Ok((0, _)) | Err(Errno::CONNRESET) => return Err(Closed::ByPeer),
            Ok((bytes, files)) => {
                // A short read has emptied the socket, unless it has stopped after files. Another one would only cost a system call.
                if bytes < room.len() && files.is_none() {
                    ready.clear_ready_matching(Ready::READABLE);
                }
                self.end += bytes;
                self.files.extend(files);
            }
            Err(Errno::AGAIN) => ready.clear_ready_matching(Ready::READABLE),
            Err(error) => return Err(io::Error::from(error).into()),
        }
        Ok(())
    }
}

/// Moves the unread bytes to the start of the buffer, and returns the rest. A buffer that was full doubles.
fn make_room<'b>(buffer: &'b mut Vec<u8>, start: &mut usize, end: &mut usize) -> &'b mut [u8] {
    if *start == *end && buffer.len() > BUFFER_BYTES_KEPT {
        (*buffer, *start, *end) = (Vec::new(), 0, 0);
    }
    let was_full = *end == buffer.len();
    if *start > 0 {
        buffer.copy_within(*start..*end, 0);
        (*start, *end) = (0, *end - *start);
    }
    if was_full && (buffer.len() < BUFFER_BYTES_KEPT || *end == buffer.len()) {
        buffer.resize((2 * buffer.len()).max(BUFFER_BYTES_MIN), 0);
    }
    &mut buffer[*end..]
}

/// Reads bytes, and the files of one frame if there are any. The kernel closes the files that aren't taken.
fn read(socket: &UnixStream, into: &mut [u8], trust: Trust) -> Result<(usize, Option<Vec<OwnedFd>>), Errno> {
    let mut room = [MaybeUninit::uninit(); FILES_BYTES];
    let mut control = match trust {
        Trust::Full => RecvAncillaryBuffer::new(&mut room),
        Trust::None { .. } => RecvAncillaryBuffer::default(),
    };
    let flags = RecvFlags::DONTWAIT | RecvFlags::CMSG_CLOEXEC;
    let read = retry_on_intr(|| recvmsg(socket, &mut [IoSliceMut::new(into)], &mut control, flags))?;
    let mut files = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(passed) = message {
            files.extend(passed);
        }
    }
    let are_lost = read.flags.contains(ReturnFlags::CTRUNC);
    match trust {
        Trust::None { .. } if are_lost => Err(Errno::PERM),
        Trust::None { .. } | Trust::Full => Ok((read.bytes, (are_lost || !files.is_empty()).then_some(files))),
    }
}

impl Drop for Frames {
    fn drop(&mut self) {
        self.outbox.close();
    }
}

impl<M> fmt::Debug for Receiver<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receiver").finish_non_exhaustive()
    }
}

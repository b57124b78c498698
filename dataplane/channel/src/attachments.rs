//! Parts of a message that aren't bytes: sockets and replies.
//! serde passes no context, so they wait in a variable of the thread while one value is encoded or decoded, in the order of their fields.
//! Servo's `ipc-channel` does the same.

use std::cell::RefCell;
use std::os::fd::OwnedFd;
use std::sync::{Mutex, PoisonError};
use std::vec;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use crate::reply::{Awaited, Owed};

thread_local! {
    static OUTGOING: RefCell<Outgoing> = RefCell::default();
    static INCOMING: RefCell<Incoming> = RefCell::default();
}

/// Attachments of a frame that is sent.
#[derive(Default)]
pub(crate) struct Outgoing {
    pub(crate) files: Vec<OwnedFd>,
    pub(crate) replies: Vec<Awaited>,
}

/// Attachments of a frame that has arrived. Those that its body doesn't use are dropped.
#[derive(Default)]
pub(crate) struct Incoming {
    pub(crate) files: vec::IntoIter<OwnedFd>,
    pub(crate) replies: vec::IntoIter<Owed>,
}

/// Socket that moves to the other process with its message.
#[derive(Debug)]
pub struct Passed<S>(Mutex<Option<S>>);

impl<S> Passed<S> {
    /// Returns the socket. `None` if this process had no file descriptor left for it.
    pub fn take(self) -> Option<S> {
        self.0.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S> From<S> for Passed<S> {
    fn from(socket: S) -> Self {
        Self(Mutex::new(Some(socket)))
    }
}

impl<S: Into<OwnedFd>> Serialize for Passed<S> {
    fn serialize<W: Serializer>(&self, serializer: W) -> Result<W::Ok, W::Error> {
        let socket = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        let socket = socket.ok_or_else(|| ser::Error::custom("the socket is gone"))?;
        OUTGOING.with_borrow_mut(|outgoing| outgoing.files.push(socket.into()));
        serializer.serialize_unit()
    }
}

impl<'de, S: From<OwnedFd>> Deserialize<'de> for Passed<S> {
    fn deserialize<R: Deserializer<'de>>(deserializer: R) -> Result<Self, R::Error> {
        <()>::deserialize(deserializer)?;
        let file = INCOMING.with_borrow_mut(|incoming| incoming.files.next());
        Ok(Self(Mutex::new(file.map(S::from))))
    }
}

/// Runs an encoder, and returns the attachments that it has met.
pub(crate) fn collect<T>(encode: impl FnOnce() -> T) -> (T, Outgoing) {
    (encode(), OUTGOING.take())
}

/// Runs a decoder that finds these attachments.
pub(crate) fn provide<T>(incoming: Incoming, decode: impl FnOnce() -> T) -> T {
    INCOMING.set(incoming);
    let decoded = decode();
    drop(INCOMING.take());
    decoded
}

pub(crate) fn put_reply(reply: Awaited) {
    OUTGOING.with_borrow_mut(|outgoing| outgoing.replies.push(reply));
}

pub(crate) fn take_reply<E: de::Error>() -> Result<Owed, E> {
    let reply = INCOMING.with_borrow_mut(|incoming| incoming.replies.next());
    reply.ok_or_else(|| E::custom("the frame has too few replies"))
}

//! Way back for one answer, within a process or across a channel.
//! Guarantees that each side learns when the other has given up, or its process has ended.

use std::convert::Infallible;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Instant;

use futures::FutureExt;
use futures::channel::oneshot;
use postcard::{DeserializerError, UnexpectedEnd};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

use crate::attachments;
use crate::frame::{Frame, Kind};
use crate::outbox::Outbox;

/// Returns a reply, to be put into a message, and the future of its answer.
pub fn reply<T>() -> (Reply<T>, Answer<T>) {
    let ((sender, value), ticket) = (oneshot::channel(), Arc::default());
    let way = Way::Here(sender, Arc::clone(&ticket));
    (Reply(Mutex::new(Some(way))), Answer { value, _ticket: ticket })
}

/// Sender of one answer. Can cross one channel.
pub struct Reply<T>(Mutex<Option<Way<T>>>);

enum Way<T> {
    Here(oneshot::Sender<T>, Arc<OnceLock<Ticket>>),
    There(Owed),
}

/// Future of an answer. `None` if the reply was dropped. Dropping this [closes](Reply::closed) the reply.
pub struct Answer<T> {
    value: oneshot::Receiver<T>,
    _ticket: Arc<OnceLock<Ticket>>,
}

/// Number of a reply that has left this process. Cancels it on drop, unless it was answered.
pub(crate) struct Ticket(pub(crate) Weak<Outbox>, pub(crate) u64);

/// Reply that is leaving this process.
pub(crate) struct Awaited {
    pub(crate) deliver: Deliver,
    pub(crate) ticket: Arc<OnceLock<Ticket>>,
}

/// Function that decodes an answer, and gives it to whoever waits.
pub(crate) type Deliver = Box<dyn FnOnce(&[u8]) -> Result<(), DeserializerError<UnexpectedEnd, Infallible>> + Send>;

/// Reply that has come from the other process.
pub(crate) struct Owed {
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) number: u64,
    pub(crate) cancelled: oneshot::Receiver<Infallible>,
}

impl<T: Serialize> Reply<T> {
    /// Sends the answer, or drops it if nobody waits any more.
    pub fn send(self, answer: T) {
        match self.0.into_inner().unwrap_or_else(PoisonError::into_inner) {
            Some(Way::Here(sender, _)) => drop(sender.send(answer)),
            Some(Way::There(owed)) if owed.outbox.settle(owed.number) => {
                owed.outbox.send(Frame::of(Kind::Answer, owed.number, &answer));
            }
            Some(Way::There(_)) | None => {}
        }
    }

    /// Sends the result of a future, unless nobody waits for it any more. Then the future is dropped.
    pub async fn send_when(mut self, answer: impl Future<Output = T>) {
        tokio::select! {
            biased;
            answer = answer => self.send(answer),
            () = self.closed() => {}
        }
    }
}

impl<T> Reply<T> {
    /// Resolves when nobody waits for the answer any more.
    pub async fn closed(&mut self) {
        match self.0.get_mut().unwrap_or_else(PoisonError::into_inner) {
            Some(Way::Here(sender, _)) => sender.cancellation().await,
            Some(Way::There(owed)) => drop((&mut owed.cancelled).await),
            None => {}
        }
    }
}

impl<T> Answer<T> {
    /// Blocks the thread until the answer has come, or until the deadline. Another thread must receive for the channel.
    pub fn wait_until(mut self, deadline: Instant) -> Option<T> {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        loop {
            match self.poll_unpin(&mut Context::from_waker(&waker)) {
                Poll::Ready(answer) => return answer,
                Poll::Pending => thread::park_timeout(deadline.checked_duration_since(Instant::now())?),
            }
        }
    }
}

impl<T> Future for Answer<T> {
    type Output = Option<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        self.value.poll_unpin(cx).map(Result::ok)
    }
}

impl<T: DeserializeOwned + Send + 'static> Serialize for Reply<T> {
    fn serialize<W: Serializer>(&self, serializer: W) -> Result<W::Ok, W::Error> {
        let way = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(Way::Here(sender, ticket)) = way else {
            return Err(ser::Error::custom("a reply can cross only one channel"));
        };
        let deliver = Box::new(|body: &[u8]| postcard::from_bytes(body).map(|answer| drop(sender.send(answer))));
        attachments::put_reply(Awaited { deliver, ticket });
        serializer.serialize_unit()
    }
}

impl<'de, T> Deserialize<'de> for Reply<T> {
    fn deserialize<R: Deserializer<'de>>(deserializer: R) -> Result<Self, R::Error> {
        <()>::deserialize(deserializer)?;
        Ok(Self(Mutex::new(Some(Way::There(attachments::take_reply()?)))))
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if let Some(outbox) = self.0.upgrade().filter(|outbox| outbox.take_awaited(self.1).is_some()) {
            outbox.send(Frame::about(Kind::Cancelled, self.1));
        }
    }
}

impl Drop for Owed {
    fn drop(&mut self) {
        if self.outbox.settle(self.number) {
            self.outbox.send(Frame::about(Kind::Dropped, self.number));
        }
        self.outbox.end_request();
    }
}

impl<T> fmt::Debug for Reply<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reply")
    }
}

impl<T> fmt::Debug for Answer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Answer")
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

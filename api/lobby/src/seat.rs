//! Seat of one connection in a lobby. Guarantees that the seat is free again when the connection has left or ended.

use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use futures::FutureExt;
use futures::future::{BoxFuture, Fuse, FusedFuture};

/// Seat of a connection, which becomes free when the last clone is dropped. The default is in no lobby, and is never evicted.
#[derive(Clone, Default)]
pub struct Seat(Arc<Mutex<Option<Taken>>>);

/// Seat as its lobby has given it out.
pub(crate) struct Taken {
    evicted: Fuse<BoxFuture<'static, ()>>,
    release: Box<dyn Fn() + Send>,
}

impl Seat {
    /// Returns a seat in the lobby of another process. The future resolves at the eviction, and is dropped when the seat becomes free.
    pub fn elsewhere(evicted: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(Arc::new(Mutex::new(Some(Taken::new(evicted, || ())))))
    }

    /// Frees the seat, because the connection has logged in. It isn't evicted after that.
    pub fn leave(&self) {
        *self.lock() = None;
    }

    /// Ready when the connection was evicted, and must be closed. Wakes only the task that has polled last.
    pub fn poll_evicted(&self, cx: &mut Context<'_>) -> Poll<()> {
        match &mut *self.lock() {
            Some(taken) if taken.evicted.is_terminated() => Poll::Ready(()),
            Some(taken) => taken.evicted.poll_unpin(cx),
            None => Poll::Pending,
        }
    }

    /// Runs a future of the connection. `None`: the connection was evicted first.
    pub async fn unless_evicted<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        poll_fn(|cx| match self.poll_evicted(cx) {
            Poll::Ready(()) => Poll::Ready(None),
            // Polls the seat again, because the future may have changed it.
            Poll::Pending => match future.as_mut().poll(cx) {
                Poll::Ready(output) => Poll::Ready(Some(output)),
                Poll::Pending => self.poll_evicted(cx).map(|()| None),
            },
        })
        .await
    }

    pub(crate) fn take(&self, taken: Taken) {
        *self.lock() = Some(taken);
    }

    fn lock(&self) -> MutexGuard<'_, Option<Taken>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Seat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Seat").finish_non_exhaustive()
    }
}

impl Taken {
    pub(crate) fn new(evicted: impl Future<Output = ()> + Send + 'static, release: impl Fn() + Send + 'static) -> Self {
        let (evicted, release) = (evicted.boxed().fuse(), Box::new(release));
        Self { evicted, release }
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        (self.release)();
    }
}

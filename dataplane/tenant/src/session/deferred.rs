//! Outcome of a command that waits for something outside of its shard, such as the control plane.
//! Guarantees that the command runs once. Its request stays in the input meanwhile, so that later ones wait, but it is not checked again:
//! the command may have removed its own permission.

use std::fmt;
use std::task::{Context, Poll};

use futures::future::LocalBoxFuture;
use tenure_engine::Reply;

use super::{Next, Session, SessionCall, SessionError, Wait};
use crate::client::{Client, End};

/// Future of an outcome: a number, `OK` without one, or an error. Dropped if the client disconnects.
pub(crate) struct Deferred(pub(crate) LocalBoxFuture<'static, Result<Option<i64>, SessionError>>);

impl SessionCall<'_, '_> {
    /// Makes the client wait for an outcome, which becomes the reply. Not for transactions and scripts, which can't wait.
    pub(crate) fn defer(&mut self, outcome: impl Future<Output = Result<Option<i64>, SessionError>> + 'static) -> Next {
        // Otherwise one such request after the other would put the end off.
        if self.client.must_end() >= Some(End::Revoked) {
            return Next::Close;
        }
        self.session.deferred = Some(Deferred(Box::pin(outcome)));
        // For the first poll.
        self.client.wake();
        Next::Wait(Wait::WakeUp)
    }
}

impl Deferred {
    /// Writes the reply if the outcome is there. Otherwise the session keeps waiting.
    pub(super) fn poll(
        mut self,
        session: &mut Session,
        client: &Client,
        reply: &mut dyn Reply,
    ) -> Result<Next, SessionError> {
        let Poll::Ready(outcome) = self.0.as_mut().poll(&mut Context::from_waker(&client.waker())) else {
            session.deferred = Some(self);
            return Ok(Next::Wait(Wait::WakeUp));
        };
        // The connection may have put its end off for this reply.
        client.wake();
        match outcome? {
            Some(number) => reply.integer(number),
            None => reply.ok(),
        }
        Ok(Next::Continue)
    }
}

impl fmt::Debug for Deferred {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Deferred")
    }
}

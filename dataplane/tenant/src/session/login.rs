//! Requests that follow a failed login.
//! Guarantees that none of them runs unless the client can have read the error before it sent them. They were meant for another user, and
//! perhaps for another cluster. A client that has read the error keeps its user, as in Redis.

use tenure_engine::Args;

use super::{Rejection, Replies, Session, SessionError};
use crate::client::Client;

/// Effect of the last login on the requests of a connection that has a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Login {
    /// Requests run.
    Settled,
    /// The login has failed within the current request. The rest of a transaction is refused.
    Failing,
    /// Requests are refused until a login succeeds. Nothing else shows where a pipeline ends.
    Failed,
}

impl Session {
    /// Notes the error of a request, in case that it is a login. Any error counts, also one of syntax.
    pub(super) fn note_error(&mut self, client: &Client, args: Args<'_>, error: &Rejection) {
        // The user accepts any password then, and some libraries go on after this error.
        let is_needless = matches!(error, Rejection::Session(SessionError::NoPasswordConfigured));
        // Its arguments are unknown then, and so is whether a pipeline goes on behind it.
        let is_dropped = matches!(error, Rejection::RequestTooLarge(_));
        let is_login = is_login(args) || is_dropped && is_named(args, b"hello");
        if self.login == Login::Settled && is_login && client.has_user() && !is_needless {
            // A client that begins with a login does not mean the user that it has without one.
            let is_first = client.commands.get() <= 1;
            self.login = if is_first || is_dropped || self.replies != Replies::On {
                Login::Failed
            } else {
                Login::Failing
            };
        }
    }

    /// Ends a request. `has_more`: whether the client has sent more without waiting for the reply.
    #[inline]
    pub(crate) fn end_request(&mut self, has_more: bool) {
        if self.login == Login::Failing {
            self.login = if has_more { Login::Failed } else { Login::Settled };
        }
    }

    /// Checks that a request does not follow a failed login.
    #[inline]
    pub(super) fn check_login(&self, args: Args<'_>) -> Result<(), Rejection> {
        if self.login == Login::Settled || is_login(args) || is_named(args, b"quit") {
            return Ok(());
        }
        Err(Rejection::LoginFailed)
    }
}

fn is_login(args: Args<'_>) -> bool {
    is_named(args, b"auth") || is_named(args, b"hello") && args.iter().any(|word| word.eq_ignore_ascii_case(b"auth"))
}

fn is_named(args: Args<'_>, name: &[u8]) -> bool {
    args.get(0).is_some_and(|first| first.eq_ignore_ascii_case(name))
}

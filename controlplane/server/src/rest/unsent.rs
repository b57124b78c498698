//! Limit on the responses that a caller has not read yet. Otherwise each of its connections could keep megabytes in memory.
//! A request is refused before it runs, never after it has changed something.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Bytes;

use crate::service::ApiError;
use crate::service::rate::{Account, too_many};

/// Size of a caller's unread responses from which it gets no more.
const BYTES_MAX: usize = 8 << 20;

/// Size of the unread responses of each caller.
#[derive(Debug, Clone, Default)]
pub(super) struct Unsent(Arc<Mutex<HashMap<Account, usize>>>);

impl Unsent {
    /// Checks that a caller may get another response.
    pub(super) fn admit(&self, caller: Account) -> Result<(), ApiError> {
        match self.lock().get(&caller) {
            Some(BYTES_MAX..) => Err(too_many(Duration::ZERO, "earlier responses have not been read yet")),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns a body that counts for a caller until it is dropped.
    pub(super) fn count(&self, caller: Account, body: String) -> Bytes {
        *self.lock().entry(caller).or_default() += body.len();
        let unsent = self.clone();
        Bytes::from_owner(Counted { unsent, caller, body })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Account, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Counted {
    unsent: Unsent,
    caller: Account,
    body: String,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        self.body.as_bytes()
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut callers = self.unsent.lock();
        let left = callers
            .remove(&self.caller)
            .unwrap_or_default()
            .saturating_sub(self.body.len());
        callers.extend((left > 0).then_some((self.caller, left)));
    }
}

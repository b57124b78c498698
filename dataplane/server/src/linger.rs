//! Lingering close: keeps the last replies from being lost when the server ends a connection (RFC 9112, section 9.6).
//!
//! A closed socket answers further requests with a reset. That drops the replies which are still being sent, and a client whose next write
//! fails may never read those that have arrived. It would then repeat commands that have run.

use std::time::Duration;

use tokio::io::{AsyncRead, copy, sink};
use tokio::time::timeout;

/// Maximum time that a connection lingers. Idle connections of a pool are never closed by their clients.
pub(crate) const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// Drops what the other side sends until it closes the connection. The caller has shut down its own side.
pub(crate) async fn linger(socket: &mut (impl AsyncRead + Unpin)) {
    let _ = timeout(LINGER_TIMEOUT, copy(socket, &mut sink())).await;
}

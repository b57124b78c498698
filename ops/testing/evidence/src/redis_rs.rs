//! Client with redis-rs: a cluster client that writes in a loop, with the library's own retries.

use std::time::Duration;

use redis::Cmd;
use tenure_probe::{Ledger, Mode, Moment};
use tokio::time::sleep;

use crate::cluster_access::ClusterAccess;
use crate::responses::Responses;

/// Pause between two writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(3);

/// Runs the client for ever.
pub(crate) async fn write(access: ClusterAccess, ledger: Ledger, responses: Responses) {
    let writer = ledger.writer("redis-rs", Mode::RetriedAppend);
    let mut client = loop {
        match access.cluster().await {
            Ok(client) => break client,
            Err(_) => sleep(WRITE_INTERVAL).await,
        }
    };
    loop {
        let write = writer.begin(Moment::now());
        // After an error, which redis-rs returns after all retries, the outcome of the write is unknown.
        if let Ok(length) = Cmd::new().arg(&write.request).query_async(&mut client).await {
            responses.lock().acknowledge(write, length, Moment::now());
        }
        sleep(WRITE_INTERVAL).await;
    }
}

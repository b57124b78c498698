//! Client with redis-rs: a cluster client that writes in a loop, with the library's own retries.

use std::time::Duration;

use redis::cmd;
use tenure_probe::Moment;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cluster_access::ClusterAccess;
use crate::ledger::WriterHandle;

/// Pause between two writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(3);

/// Starts the client, which runs until `tasks` is dropped.
pub(crate) fn spawn_client(tasks: &mut JoinSet<()>, access: &ClusterAccess, writer: WriterHandle) {
    tasks.spawn(write(access.clone(), writer));
}

async fn write(access: ClusterAccess, writer: WriterHandle) {
    let mut client = loop {
        match access.cluster().await {
            Ok(client) => break client,
            Err(_) => sleep(WRITE_INTERVAL).await,
        }
    };
    for element in 0.. {
        let mut append = cmd("APPEND");
        append.arg(writer.key(element)).arg(WriterHandle::text(element));
        // After an error, which redis-rs returns after all retries, the outcome of the write is unknown.
        if let Ok(length) = append.query_async(&mut client).await {
            writer.acknowledge(element, length, Moment::now());
        }
        sleep(WRITE_INTERVAL).await;
    }
}

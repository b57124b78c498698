//! Neighbours of the quiet tenant. They use the log through the same client as data nodes do.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use futures::StreamExt;
use tenure_devcluster::LogNodes;
use tenure_log::Log;
use tenure_log_node::QuorumLog;
use tenure_types::{GroupId, Lsn, NodeId, StreamId, TenantId};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::unread::UnreadDial;
use crate::comparison::Neighbour;
use crate::owner::Owner;
use crate::platform::{log_client, log_client_over};

/// Number of streams of the tenant that writes at full speed. Each has one record in flight at any time.
const WRITERS: u32 = 64;
const RECORD_BYTES: usize = 8 << 10;
const WRITER_TENANT: TenantId = TenantId::new(2);

/// Records that a disconnected replica has missed. They are more than log nodes cache in memory.
const MISSED_RECORDS: usize = 4000;
const MISSED_RECORD_BYTES: usize = 64 << 10;
const MISSED_TENANT: TenantId = TenantId::new(3);

/// Number of readers that never read their responses, and how many of them share a connection.
const STALLED: usize = 100;
const STALLED_PER_CONNECTION: usize = 10;
/// Pause after a node has closed a connection because its responses were not read.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// Clients and streams of all neighbours. At most one neighbour runs at a time.
pub(super) struct NeighbourLoads {
    owners: Vec<Owner>,
    missed: StreamId,
    /// Client that only knows the leader.
    at_leader: QuorumLog,
    /// Clients that only know the leader and never read its responses.
    unread: Vec<QuorumLog>,
}

/// Running neighbour.
pub(super) struct RunningLoad {
    stop: Arc<AtomicBool>,
    owners: JoinSet<Result<Owner>>,
    readers: JoinSet<()>,
}

impl NeighbourLoads {
    /// Writes the records that neighbours need into `group`. Readers connect to `leader`, the node that proposes for
    /// the quiet tenant.
    pub(super) async fn prepare(nodes: &LogNodes, group: GroupId, leader: NodeId) -> Result<Self> {
        // The neighbours have their own client, because they would have their own data nodes.
        let log = log_client(nodes, &nodes.nodes())?;
        let unread =
            (0..STALLED / STALLED_PER_CONNECTION).map(|_| log_client_over(Arc::new(UnreadDial), nodes, &[leader]));
        let unread = unread.collect::<Result<_>>()?;
        let mut missed = Owner::begin(&log, MISSED_TENANT, StreamId::new(group, 2), MISSED_RECORD_BYTES).await?;
        for _ in 0..MISSED_RECORDS {
            missed.commit().await?;
        }
        let mut owners = Vec::new();
        for number in 0..WRITERS {
            let stream = StreamId::new(group, 100 + number);
            owners.push(Owner::begin(&log, WRITER_TENANT, stream, RECORD_BYTES).await?);
        }
        Ok(Self {
            owners,
            missed: missed.stream(),
            at_leader: log_client(nodes, &[leader])?,
            unread,
        })
    }

    /// Starts a neighbour.
    pub(super) fn begin(&mut self, neighbour: Neighbour) -> RunningLoad {
        let mut running = RunningLoad {
            stop: Arc::default(),
            owners: JoinSet::new(),
            readers: JoinSet::new(),
        };
        match neighbour {
            Neighbour::Writer => {
                for owner in self.owners.drain(..) {
                    running.owners.spawn(write(owner, Arc::clone(&running.stop)));
                }
            }
            Neighbour::StalledReaders => {
                for log in self.unread.iter().cycle().take(STALLED) {
                    running.readers.spawn(tail_repeatedly(log.clone(), self.missed));
                }
            }
            Neighbour::LateReplica => {
                running
                    .readers
                    .spawn(catch_up_repeatedly(self.at_leader.clone(), self.missed));
            }
        }
        running
    }

    /// Stops the neighbour and trims the records that it has written.
    pub(super) async fn end(&mut self, mut running: RunningLoad) -> Result<()> {
        running.stop.store(true, Ordering::Relaxed);
        while let Some(owner) = running.owners.join_next().await {
            let owner = owner??;
            owner.trim().await?;
            self.owners.push(owner);
        }
        running.readers.shutdown().await;
        Ok(())
    }
}

async fn write(mut owner: Owner, stop: Arc<AtomicBool>) -> Result<Owner> {
    while !stop.load(Ordering::Relaxed) {
        owner.commit().await?;
    }
    Ok(owner)
}

/// Tails the stream over a connection that is never read, and reconnects when the node closes it.
async fn tail_repeatedly(log: QuorumLog, stream: StreamId) {
    loop {
        let mut tail = log.tail(stream, Lsn::FIRST);
        while let Some(Ok(_)) = tail.next().await {}
        sleep(RETRY_AFTER).await;
    }
}

/// Repeatedly reads the stream from the first record to the last one.
async fn catch_up_repeatedly(log: QuorumLog, stream: StreamId) {
    loop {
        let mut tail = log.tail(stream, Lsn::FIRST);
        while let Some(Ok(batch)) = tail.next().await {
            if batch.numbered().last().is_none_or(|(lsn, _)| lsn >= batch.tail) {
                break;
            }
        }
    }
}

//! Heartbeats of this node to a replica at which it has clients.
//! Guarantees that the replica learns of a stop at once, and that a broken connection is opened again. There is one connection for all
//! clients at a replica, and none without clients.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use tenure_types::StreamId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep};

use super::origin::Origin;
use crate::client::MOVE_TIMEOUT;
use crate::forwarded::{ALIVE, HEARTBEAT_INTERVAL, STOPPING};
use crate::layout::ReplicaLayout;
use crate::linger::LINGER_TIMEOUT;

/// Heartbeats to the replicas of one shard.
#[derive(Debug, Default)]
pub(super) struct Heartbeats(Arc<Mutex<BTreeMap<ReplicaLayout, Arc<Heartbeat>>>>);

/// Heartbeats to one replica. They are sent as long as a client holds this.
#[derive(Debug, Default)]
pub(super) struct Heartbeat {
    /// Time until which the replica closes the connections of its clients itself, after a planned change.
    moving_until: Mutex<Option<Instant>>,
}

impl Heartbeats {
    /// Notes a new client at a replica.
    pub(super) fn join(&self, origin: &Arc<Origin>, stream: StreamId, replica: ReplicaLayout) -> Arc<Heartbeat> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let start = |replica: &ReplicaLayout| {
            let replica = replica.clone();
            let heartbeat = Arc::<Heartbeat>::default();
            let (all, origin, sender) = (Arc::clone(&self.0), Arc::clone(origin), Arc::clone(&heartbeat));
            tokio::spawn(async move {
                let is_used = || {
                    let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
                    // The map and this task hold it, too.
                    Arc::strong_count(&sender) > 2 || all.remove(&replica).is_none()
                };
                let unused = async {
                    while is_used() {
                        sleep(HEARTBEAT_INTERVAL).await;
                    }
                };
                tokio::select! {
                    () = unused => {}
                    never = sender.keep_sending(&origin, stream, &replica) => match never {},
                }
            });
            heartbeat
        };
        Arc::clone(all.entry(replica).or_insert_with_key(start))
    }
}

impl Heartbeat {
    /// Returns the time until which the replica closes its clients itself, or `None` if there is no planned change.
    pub(super) fn moving_until(&self) -> Option<Instant> {
        let until = *self.moving_until.lock().unwrap_or_else(PoisonError::into_inner);
        until.filter(|until| Instant::now() < *until)
    }

    async fn keep_sending(&self, origin: &Origin, stream: StreamId, replica: &ReplicaLayout) -> Infallible {
        loop {
            // The replica closes the connection whenever it has no client of this node for a moment.
            let Err(_) = self.send(origin, stream, replica).await;
            origin.pause(HEARTBEAT_INTERVAL).await;
        }
    }

    async fn send(&self, origin: &Origin, stream: StreamId, replica: &ReplicaLayout) -> io::Result<Infallible> {
        let mut socket = origin.connect(replica, stream, None, &[]).await?;
        loop {
            let is_stopping = origin.is_stopping();
            if is_stopping {
                self.note_moving();
            }
            socket.write_u8(if is_stopping { STOPPING } else { ALIVE }).await?;
            tokio::select! {
                moving = socket.read_u8() => moving.map(|_| self.note_moving())?,
                () = origin.pause(HEARTBEAT_INTERVAL) => {}
            }
        }
    }

    fn note_moving(&self) {
        let until = Instant::now() + MOVE_TIMEOUT + LINGER_TIMEOUT;
        *self.moving_until.lock().unwrap_or_else(PoisonError::into_inner) = Some(until);
    }
}

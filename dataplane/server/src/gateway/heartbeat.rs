//! Heartbeats of this node to a replica at which it has clients.
//! Guarantees that the replica learns of a stop at once, and that a broken connection is opened again. There is one connection for all
//! clients at a replica, and none without clients. If the cluster can sleep, the replica must reply, because there is no failover during
//! sleep. It must also reply if the cluster has a reader URL, because the log doesn't track followers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use tenure_tenant::forwarded::{ALIVE, ASKING, HEARTBEAT_INTERVAL, MOVE_TIMEOUT, STOPPING};
use tenure_types::StreamId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use super::client::GRACE;
use super::destinations::Location;
use super::origin::Origin;
use crate::layout::ReplicaLayout;

/// Number of missed replies after which a replica counts as lost: while its shard is asleep, and while it is awake. The second limit is
/// longer than any command, and matters only if the other replicas have missed the wake-up.
const MISSED_ASLEEP_MAX: u32 = 6;
const MISSED_MAX: u32 = 30;

/// The same for readers. Longer than a script or transaction may take at a replica.
const MISSED_BY_READERS_MAX: u32 = 12;

/// Heartbeats to the replicas of one shard.
#[derive(Debug, Default)]
pub(super) struct Heartbeats(Arc<Mutex<BTreeMap<ReplicaLayout, Arc<Heartbeat>>>>);

/// Heartbeats to one replica. They are sent as long as a client holds this.
#[derive(Debug, Default)]
pub(super) struct Heartbeat {
    /// End of the drain in a planned change. Until then the replica closes its client connections itself.
    moving_until: Mutex<Option<Instant>>,
    /// Number of intervals that have begun since the last answer. 0 before the first one, because older versions never answer.
    missed: AtomicU32,
    lost: Notify,
    lost_for_readers: Notify,
}

impl Heartbeats {
    /// Notes a new client at a replica.
    pub(super) fn join(
        &self,
        origin: &Arc<Origin>,
        stream: StreamId,
        replica: ReplicaLayout,
        location: watch::Receiver<Location>,
        is_reader: bool,
    ) -> Arc<Heartbeat> {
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
                        sender.count_interval(&location.borrow());
                    }
                };
                tokio::select! {
                    () = unused => {}
                    never = sender.keep_sending(&origin, stream, &replica, &location) => match never {},
                }
            });
            heartbeat
        };
        let heartbeat = all.entry(replica).or_insert_with_key(start);
        if is_reader || heartbeat.missed.load(Ordering::Relaxed) > 0 {
            heartbeat.note_answer();
        }
        Arc::clone(heartbeat)
    }
}

impl Heartbeat {
    /// Returns the end of the replica's drain, or `None` if there is no planned change.
    pub(super) fn moving_until(&self) -> Option<Instant> {
        let until = *self.moving_until.lock().unwrap_or_else(PoisonError::into_inner);
        until.filter(|until| Instant::now() < *until)
    }

    /// Resolves at the next interval in which the replica counts as lost.
    pub(super) fn lost(&self, is_reader: bool) -> Notified<'_> {
        if is_reader { &self.lost_for_readers } else { &self.lost }.notified()
    }

    fn count_interval(&self, location: &Location) {
        let is_expected = |missed: &u32| *missed > 0 && must_answer(location);
        let next = |missed| {
            Some(
                Some(missed)
                    .filter(is_expected)
                    .map_or(0, |missed| missed.saturating_add(1)),
            )
        };
        let missed = self.missed.try_update(Ordering::Relaxed, Ordering::Relaxed, next);
        let missed_max = if location.is_released() {
            MISSED_ASLEEP_MAX
        } else {
            MISSED_MAX
        };
        if missed.is_ok_and(|missed| missed > MISSED_BY_READERS_MAX) {
            self.lost_for_readers.notify_waiters();
        }
        if location.sleeps && missed.is_ok_and(|missed| missed > missed_max) {
            self.lost.notify_waiters();
        }
    }

    /// Notes that the replica has answered, or has accepted a client.
    fn note_answer(&self) {
        self.missed.store(1, Ordering::Relaxed);
    }

    async fn keep_sending(
        &self,
        origin: &Origin,
        stream: StreamId,
        replica: &ReplicaLayout,
        location: &watch::Receiver<Location>,
    ) -> Infallible {
        loop {
            // The replica closes the connection whenever it has no client of this node for a moment.
            let Err(_) = self.send(origin, stream, replica, location).await;
            origin.pause(HEARTBEAT_INTERVAL).await;
        }
    }

    async fn send(
        &self,
        origin: &Origin,
        stream: StreamId,
        replica: &ReplicaLayout,
        location: &watch::Receiver<Location>,
    ) -> io::Result<Infallible> {
        let mut socket = origin.connect(replica, stream, None, &[]).await?;
        loop {
            let is_stopping = origin.is_stopping();
            if is_stopping {
                self.note_moving();
            }
            let alive = if must_answer(&location.borrow()) { ASKING } else { ALIVE };
            socket.write_u8(if is_stopping { STOPPING } else { alive }).await?;
            let mut pause = pin!(origin.pause(HEARTBEAT_INTERVAL));
            loop {
                tokio::select! {
                    read = socket.read_u8() => match read? {
                        ALIVE => self.note_answer(),
                        _ => self.note_moving(),
                    },
                    () = &mut pause => break,
                }
            }
        }
    }

    fn note_moving(&self) {
        let until = Instant::now() + MOVE_TIMEOUT + GRACE;
        *self.moving_until.lock().unwrap_or_else(PoisonError::into_inner) = Some(until);
    }
}

/// Whether heartbeats ask for an answer.
fn must_answer(location: &Location) -> bool {
    location.sleeps || location.has_reader
}

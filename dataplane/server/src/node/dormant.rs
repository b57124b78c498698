//! Dormant replicas: asleep and without connections. They have only a layout and a report, and no worker, buffers or statistics.
//! Guarantees that no client is lost when a replica becomes dormant or restarts: its entrance and port stay open, and a small task starts
//! it on demand. A tenant whose replicas are all dormant has no process. A replica whose process has failed starts again, too.
//!
//! ```text
//!   hosted, and can sleep ──▶ dormant ──a connection, an owner in the log, or no more sleep──▶ running
//!                                ▲───────────────asleep without a connection────────────────────┘
//! ```

use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt;
use tenure_log::Ownership;
use tenure_tenant::messages::ReplicaReport;
use tenure_types::StreamId;
use tokio::sync::Mutex;
use tokio::time::sleep;
use tracing::debug;

use super::hosted::Inventory;
use crate::entrances::Needed;
use crate::metrics::Dormant;
use crate::tenants::{Ended, Ending};

/// Pause before a failed start or poll is retried.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Timeout of a poll of the log. Partial results are used. Doubles while no answer arrives.
const ANSWER_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT_MAX: Duration = Duration::from_secs(4);

/// Task that starts a dormant replica on demand.
pub(super) struct Keeper {
    pub(super) inventory: Weak<Mutex<Inventory>>,
    pub(super) stream: StreamId,
    /// Notified when the node or a client needs the replica. Its pointer also distinguishes this replica from others of the same stream.
    pub(super) needed: Arc<Needed>,
}

impl Keeper {
    /// Runs until the replica is removed, or the node stops. `ended`: resolves when the replica ends, if it is running.
    pub(super) async fn run(self, mut ended: Option<Ended>) -> Option<Infallible> {
        let stream = self.stream;
        loop {
            if let Some(ended) = ended {
                let ending = ended.await;
                self.with(|inventory| inventory.note_ended(stream, ending)).await?;
                if ending == Ending::Gone {
                    sleep(RETRY_AFTER).await;
                    self.needed.now.notify_one();
                }
            }
            self.needed.now.notified().await;
            let started = self.with(|inventory| inventory.start(stream)).await?;
            if let Err(error) = &started {
                debug!(%stream, %error, "could not start a dormant replica, retrying");
                sleep(RETRY_AFTER).await;
                self.needed.now.notify_one();
            }
            ended = started.ok();
        }
    }

    /// Changes the inventory, unless the replica was removed from it.
    async fn with<T>(&self, change: impl FnOnce(&mut Inventory) -> T) -> Option<T> {
        let mut inventory = self.inventory.upgrade()?.lock_owned().await;
        let replica = inventory.replicas.get(&self.stream)?;
        Arc::ptr_eq(&replica.entrance.needed, &self.needed).then(|| change(&mut inventory))
    }
}

/// Polls the log for replicas that started dormant, and starts those whose shards are not asleep. Runs until the node stops.
pub(super) async fn check_all(inventory: Weak<Mutex<Inventory>>) -> Option<Infallible> {
    let (log, added) = {
        let inventory = inventory.upgrade()?.lock_owned().await;
        (
            Arc::clone(&inventory.node.tenants.process.log),
            Arc::clone(&inventory.unchecked_added),
        )
    };
    let mut within = ANSWER_TIMEOUT_MIN;
    loop {
        let streams = Vec::from_iter(inventory.upgrade()?.lock().await.unchecked.iter().copied());
        if streams.is_empty() {
            added.notified().await;
            continue;
        }
        let mut unanswered = streams.len();
        let mut answers = std::pin::pin!(log.describe(streams).take_until(sleep(within)));
        within = (within * 2).min(ANSWER_TIMEOUT_MAX);
        while let Some(answer) = answers.next().await {
            if let Ok(status) = answer.outcome {
                (unanswered, within) = (unanswered.saturating_sub(1), ANSWER_TIMEOUT_MIN);
                let ownership = status.and_then(|status| status.description.ownership);
                inventory.upgrade()?.lock().await.note_checked(answer.stream, ownership);
            }
        }
        if unanswered > 0 {
            sleep(RETRY_AFTER).await;
        }
    }
}

/// Returns the dormant replicas, for metrics.
pub(super) async fn list(inventory: Weak<Mutex<Inventory>>) -> Vec<Dormant> {
    let Some(inventory) = inventory.upgrade() else {
        return Vec::new();
    };
    let inventory = inventory.lock().await;
    let dormant = inventory
        .replicas
        .iter()
        .filter(|(_, replica)| replica.entrance.running().is_none() && !replica.identity.is_retired);
    let dormant = dormant.filter_map(|(stream, replica)| {
        Some(Dormant {
            stream: *stream,
            is_up: inventory.node.tenants.services.reports.is_asleep(*stream),
            cluster: Arc::clone(&inventory.clusters.get(&replica.identity.cluster)?.layout),
            shard: replica.identity.shard.clone(),
        })
    });
    dormant.collect()
}

impl Inventory {
    /// Applies the current layout to a replica, if it is dormant.
    pub(super) fn update_dormant(&self, stream: StreamId) {
        let dormant = self
            .replicas
            .get(&stream)
            .filter(|replica| replica.entrance.running().is_none());
        let Some((replica, cluster)) = dormant.and_then(|one| Some((one, self.clusters.get(&one.identity.cluster)?)))
        else {
            return;
        };
        let access_digest = cluster.layout.users.digest();
        let reports = &self.node.tenants.services.reports;
        reports.change_dormant(stream, |report| {
            Some(ReplicaReport {
                access_digest,
                ..report?
            })
        });
        if cluster.layout.sleeps_after(stream).is_none() {
            replica.entrance.needed.now.notify_one();
        }
    }

    /// Marks a replica as dormant after it has ended.
    fn note_ended(&mut self, stream: StreamId, ending: Ending) {
        if let Some(replica) = self.replicas.get_mut(&stream) {
            replica.entrance.set(None);
            replica.is_known_asleep &= ending == Ending::Unused;
        }
        // Its process may have been ended before it had heard from the log.
        if ending == Ending::Evicted {
            self.unchecked.insert(stream);
            self.unchecked_added.notify_one();
        }
        self.update_dormant(stream);
    }

    /// Applies the poll result for a replica that started dormant.
    fn note_checked(&mut self, stream: StreamId, ownership: Option<Ownership>) -> Option<()> {
        self.unchecked.take(&stream)?;
        let replica = self.replicas.get_mut(&stream)?;
        let ordered = self
            .clusters
            .get(&replica.identity.cluster)?
            .layout
            .shard(stream)?
            .give_up;
        match ownership.filter(|current| current.released && ordered != Some(current.epoch)) {
            Some(Ownership { epoch, .. }) => {
                let has_settled = true;
                let settled = |report: Option<_>| {
                    Some(ReplicaReport {
                        epoch,
                        has_settled,
                        ..report?
                    })
                };
                self.node.tenants.services.reports.change_dormant(stream, settled);
                replica.is_known_asleep = true;
            }
            None => replica.entrance.needed.now.notify_one(),
        }
        Some(())
    }
}

//! Effects of a new stream status on a worker: the routes of its clients, and the takeover of shards by its replicas.
//! Leaves polling to [`crate::observe`], and the decisions to [`tenure_ownership::nominate`].

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use tenure_ownership::life::Event;
use tenure_types::StreamId;
use tokio::time::Duration;

use super::{Replica, Replicas};
use crate::messages::Observed;
use crate::observe::Watcher;
use crate::topology::Topology;

/// Applies status changes of all streams in the clusters of these replicas. Updates the watched streams when replicas or layouts change.
/// Never returns. `every`: maximum poll interval.
pub(crate) async fn apply_observations(watcher: Arc<Watcher>, replicas: Rc<Replicas>, every: Duration) {
    let mut changes = replicas.changes();
    loop {
        changes.mark_unchanged();
        let observers = StreamObservers::new(&replicas.list());
        watcher.watch(observers.streams());
        loop {
            tokio::select! {
                news = watcher.news() => {
                    for observed in news {
                        if let Some(due) = observers.apply(&observed).filter(|due| *due < every) {
                            watcher.poll_within(observed.stream, due);
                        }
                    }
                }
                changed = changes.changed() => match changed {
                    Ok(()) => break,
                    Err(_) => return std::future::pending().await,
                },
            }
        }
    }
}

/// Replicas and routes that depend on the status of streams.
pub(super) struct StreamObservers {
    replicas: BTreeMap<StreamId, Rc<Replica>>,
    /// Topology for each stream of the clusters, including shards on other nodes, because clients are redirected there.
    topologies: BTreeMap<StreamId, Rc<Topology>>,
}

impl StreamObservers {
    pub(super) fn new(replicas: &[Rc<Replica>]) -> Self {
        let mut observers = Self {
            replicas: BTreeMap::new(),
            topologies: BTreeMap::new(),
        };
        for replica in replicas.iter().filter(|replica| replica.phase().polls()) {
            // This includes the shard of the replica, unless that is retired.
            for shard in replica.topology.layout().live_shards() {
                observers.topologies.insert(shard.stream, Rc::clone(&replica.topology));
            }
            observers.replicas.insert(replica.stream(), Rc::clone(replica));
        }
        observers
    }

    /// Returns the streams to watch. `true`: this worker has a replica of the stream.
    pub(super) fn streams(&self) -> BTreeMap<StreamId, bool> {
        let streams = self.topologies.keys();
        streams
            .map(|stream| (*stream, self.replicas.contains_key(stream)))
            .collect()
    }

    /// Applies the status of a stream. Returns the time until its replica may take the shard over, if it must wait for that.
    pub(super) fn apply(
        &self,
        Observed {
            stream,
            status,
            asked_at,
        }: &Observed,
    ) -> Option<Duration> {
        if let (Some(topology), Some(current)) = (self.topologies.get(stream), status.description.ownership) {
            // A released epoch that is already known must not replace a stand-in.
            let counts = !current.released || current.epoch > topology.epoch_of(*stream);
            let is_news = counts && topology.learn(*stream, current.epoch, current.owner.node);
            if let Some(replica) = self.replicas.get(stream).filter(|_| is_news) {
                replica
                    .tallies
                    .epochs
                    .update(|count| count + u64::from(!replica.phase().is_resting()));
                replica.reporting.news.report_now();
            }
        }
        let replica = self.replicas.get(stream).filter(|replica| replica.phase().polls())?;
        replica.health.awaits_log.set(false);
        replica.note_tail(*asked_at, status.description.tail);
        let was_silent = replica.follows_silent_owner();
        replica.signals.observed.send_replace(Some(*status));
        if !was_silent && replica.follows_silent_owner() {
            replica.advance(Event::ChangeExpected);
        }
        replica.due_in(status)
    }
}

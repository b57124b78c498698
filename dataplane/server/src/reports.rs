//! Newest report of each replica on a node, from its tenant or, while it is dormant, from the node itself.
//! Guarantees that replicas of a stuck worker never count as ready.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tenure_ownership::Standing;
use tenure_tenant::messages::{Refused, ReplicaReport};
use tenure_types::StreamId;
use tokio::sync::watch;

use crate::layout::ClusterName;

/// Trouble of a replica whose worker or process is stuck.
#[derive(Debug, thiserror::Error)]
#[error("the tenant's process on this node doesn't answer: it is frozen, or busy with one request")]
pub(crate) struct Stuck;

/// Newest report of each replica on a node.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// Streams of the replicas, also of dormant ones, without those that are being removed. Locked before `all`.
    pub(crate) hosted: watch::Sender<BTreeMap<StreamId, ClusterName>>,
    all: Mutex<All>,
    changed: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct All {
    running: BTreeMap<StreamId, ReplicaReport>,
    /// Streams of the replicas whose workers don't answer.
    stuck: BTreeSet<StreamId>,
    /// Reports of dormant replicas. A report in `running` takes precedence.
    dormant: BTreeMap<StreamId, ReplicaReport>,
    /// Streams that have left `running`, or changed in `dormant`, since the last [`Reports::take_news`].
    changed: BTreeSet<StreamId>,
}

impl Reports {
    /// Returns all reports, by stream.
    pub(crate) fn list(&self) -> Vec<ReplicaReport> {
        let (wanted, all) = (&self.hosted.borrow(), self.lock());
        let streams = BTreeSet::from_iter(all.running.keys().chain(all.dormant.keys()));
        streams
            .into_iter()
            .filter_map(|stream| all.get(*stream, wanted))
            .collect()
    }

    /// Returns the reports that may have changed since the last call, and the streams that may have lost theirs.
    pub(crate) fn take_news(&self) -> (Vec<ReplicaReport>, Vec<StreamId>) {
        let (wanted, mut all) = (&self.hosted.borrow(), self.lock());
        let mut streams = std::mem::take(&mut all.changed);
        streams.extend(all.running.keys());
        let reports = Vec::from_iter(streams.iter().filter_map(|stream| all.get(*stream, wanted)));
        streams.retain(|stream| reports.binary_search_by_key(stream, |report| report.stream).is_err());
        (reports, streams.into_iter().collect())
    }

    /// Whether the replica of a stream on this node is the primary, and answers.
    pub(crate) fn is_primary(&self, stream: StreamId) -> bool {
        let all = self.lock();
        let running = all.running.get(&stream);
        running.is_some_and(|report| report.standing == Standing::Primary && !all.stuck.contains(&stream))
    }

    /// Whether a replica that doesn't run is asleep, and not waiting for its process.
    pub(crate) fn is_asleep(&self, stream: StreamId) -> bool {
        (self.lock().dormant.get(&stream)).is_none_or(|report| report.standing == Standing::Asleep)
    }

    /// Sets the report of a replica that is becoming dormant, unless it was removed meanwhile.
    pub(crate) fn put_dormant_if_hosted(&self, report: ReplicaReport) {
        let hosted = self.hosted.borrow();
        if hosted.contains_key(&report.stream) {
            self.put_dormant(report);
        }
    }

    /// Sets the report of a dormant replica.
    pub(crate) fn put_dormant(&self, report: ReplicaReport) {
        self.change_dormant(report.stream, |_| Some(report));
    }

    /// Notes that a replica is being removed. Its worker reports it until that is complete.
    pub(crate) fn remove(&self, stream: StreamId) {
        self.hosted.send_modify(|hosted| drop(hosted.remove(&stream)));
        self.change_dormant(stream, |_| None);
    }

    /// Replaces the report of a dormant replica by the result of a function.
    pub(crate) fn change_dormant(
        &self,
        stream: StreamId,
        change: impl FnOnce(Option<ReplicaReport>) -> Option<ReplicaReport>,
    ) {
        let mut all = self.lock();
        let before = all.dormant.remove(&stream);
        let after = change(before.clone());
        if after != before {
            all.changed.insert(stream);
            self.notify();
        }
        all.dormant.extend(after.map(|report| (stream, report)));
    }

    /// Whether a replica has a report.
    pub(crate) fn has(&self, stream: StreamId) -> bool {
        let all = self.lock();
        all.running.contains_key(&stream) || all.dormant.contains_key(&stream)
    }

    /// Has the report of a replica sent again, because it has taken or freed its memory.
    pub(crate) fn repeat(&self, stream: StreamId) {
        self.lock().changed.insert(stream);
        self.notify();
    }

    /// Notifies the receivers of a change.
    fn notify(&self) {
        self.changed.send_replace(());
    }

    /// Returns a receiver that is notified of changes.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Takes the reports of a worker. `gone`: the streams whose replicas it no longer has.
    pub(crate) fn replace(&self, reports: Vec<ReplicaReport>, gone: Vec<StreamId>) {
        let mut all = self.lock();
        for report in reports {
            let stream = report.stream;
            if all.running.insert(stream, report).is_none() {
                all.dormant.remove(&stream);
            }
        }
        gone.iter().for_each(|stream| drop(all.running.remove(stream)));
        all.changed.extend(gone);
        drop(all);
        self.notify();
    }

    /// Replaces the streams of one tenant whose workers are stuck.
    pub(crate) fn replace_stuck(&self, before: &BTreeSet<StreamId>, now: &BTreeSet<StreamId>) {
        if before != now {
            let mut all = self.lock();
            all.stuck = &(&all.stuck - before) | now;
            self.notify();
        }
    }

    /// Whether the worker of a replica doesn't answer.
    pub(crate) fn is_stuck(&self, stream: StreamId) -> bool {
        self.lock().stuck.contains(&stream)
    }

    fn lock(&self) -> MutexGuard<'_, All> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl All {
    /// Returns the report of a stream. A replica that a stuck worker can't remove has one until its process is ended: it still holds memory.
    fn get(&self, stream: StreamId, wanted: &BTreeMap<StreamId, ClusterName>) -> Option<ReplicaReport> {
        match self.running.get(&stream) {
            Some(report) if self.stuck.contains(&stream) => Some(ReplicaReport {
                standing: Standing::Lapsed,
                trouble: (wanted.get(&stream)).map(|cluster| Refused::new(cluster.clone(), Some(stream), &Stuck)),
                ..report.clone()
            }),
            Some(report) => Some(report.clone()),
            None => self.dormant.get(&stream).cloned(),
        }
    }
}

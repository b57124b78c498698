//! Reports on the replicas of a node, for other threads.
//! Guarantees that a new standing, incarnation or epoch is reported at once, and any other change within a second. Idle replicas cause no
//! work. Replicas of a stuck worker never count as ready.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_ownership::Standing;
use tenure_types::StreamId;
use tokio::sync::watch;
use tokio::time::Instant;

use super::{Shared, Stuck, Watched, sweep};
use crate::cluster_name::ClusterName;
use crate::layout::limit;
use crate::replica::{News, Refused, ReplicaReport, Replicas};

/// Interval between reports of numbers, such as keys and connections, while there is activity.
const NUMBERS_INTERVAL: Duration = Duration::from_secs(1);

/// Newest report of each replica on a node.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    all: Mutex<All>,
    changed: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct All {
    running: BTreeMap<StreamId, Reported>,
    /// Replicas without a worker. A report in `running` goes first.
    dormant: BTreeMap<StreamId, ReplicaReport>,
    /// Streams that have left `running`, or changed in `dormant`, since the last [`Reports::take_news`].
    changed: BTreeSet<StreamId>,
}

/// Report of a replica, with its worker.
type Reported = (ReplicaReport, Arc<Watched>);

impl Reports {
    /// Returns all reports, by stream. `wanted`: the streams of the replicas that aren't being removed.
    pub(crate) fn list(&self, wanted: &BTreeMap<StreamId, ClusterName>) -> Vec<ReplicaReport> {
        let all = self.lock();
        let streams = BTreeSet::from_iter(all.running.keys().chain(all.dormant.keys()));
        streams
            .into_iter()
            .filter_map(|stream| all.get(*stream, wanted))
            .collect()
    }

    /// Returns the reports that may have changed since the last call, and the streams that may have lost theirs.
    pub(crate) fn take_news(&self, wanted: &BTreeMap<StreamId, ClusterName>) -> (Vec<ReplicaReport>, Vec<StreamId>) {
        let mut all = self.lock();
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
        running.is_some_and(|(report, worker)| report.standing == Standing::Primary && !worker.is_stuck())
    }

    /// Sets the report of a replica that has no worker, or is about to lose it.
    pub(crate) fn put_dormant(&self, report: ReplicaReport) {
        self.change_dormant(report.stream, |_| Some(report));
    }

    pub(crate) fn remove_dormant(&self, stream: StreamId) {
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

    /// Notifies the receivers of a change.
    pub(crate) fn notify(&self) {
        self.changed.send_replace(());
    }

    /// Returns a receiver that is notified of changes.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Replaces the reports of one worker.
    fn replace(&self, before: &[ReplicaReport], now: &[ReplicaReport], worker: &Arc<Watched>) {
        let mut all = self.lock();
        let mut gone = BTreeSet::from_iter(before.iter().map(|report| report.stream));
        for report in now {
            if !gone.remove(&report.stream) {
                all.dormant.remove(&report.stream);
            }
            all.running.insert(report.stream, (report.clone(), Arc::clone(worker)));
        }
        gone.iter().for_each(|stream| drop(all.running.remove(stream)));
        all.changed.extend(gone);
        drop(all);
        self.notify();
    }

    fn lock(&self) -> MutexGuard<'_, All> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl All {
    /// Returns the report of a stream. A stuck worker may never complete a removal, so that counts as complete: the port is closed, and no
    /// lease is renewed.
    fn get(&self, stream: StreamId, wanted: &BTreeMap<StreamId, ClusterName>) -> Option<ReplicaReport> {
        match self.running.get(&stream) {
            Some((report, worker)) if worker.is_stuck() => Some(ReplicaReport {
                standing: Standing::Lapsed,
                trouble: Some(Refused::new(wanted.get(&stream)?.clone(), Some(stream), &Stuck)),
                ..report.clone()
            }),
            Some((report, _)) => Some(report.clone()),
            None => self.dormant.get(&stream).cloned(),
        }
    }
}

/// Reports the replicas of one worker, and checks connections that wait for the log.
pub(super) struct Reporter {
    replicas: Rc<Replicas>,
    shared: Arc<Shared>,
    worker: Arc<Watched>,
    reported: RefCell<Vec<ReplicaReport>>,
}

impl Drop for Reporter {
    /// Removes the reports of a worker that has panicked, because its replicas are down until it has restarted.
    fn drop(&mut self) {
        self.shared.reports.replace(self.reported.get_mut(), &[], &self.worker);
    }
}

impl Reporter {
    pub(super) fn new(replicas: Rc<Replicas>, shared: Arc<Shared>, worker: Arc<Watched>) -> Self {
        Self {
            replicas,
            shared,
            worker,
            reported: RefCell::default(),
        }
    }

    /// Reports at once if anything has changed.
    pub(super) fn publish(&self) {
        self.publish_if(true);
    }

    fn publish_if(&self, with_numbers: bool) {
        let replicas = self.replicas.list();
        let awake = replicas.iter().filter(|replica| !replica.phase().is_asleep());
        let reserved = awake.map(|replica| {
            replica
                .topology()
                .layout()
                .reserved_bytes(replica.stream(), replica.config.node)
        });
        self.worker
            .heap
            .set_reserved_bytes(limit(reserved.fold(0, u64::saturating_add)));
        let now: Vec<_> = replicas.iter().map(|replica| replica.report()).collect();
        let mut reported = self.reported.borrow_mut();
        let is_news = if with_numbers {
            *reported != now
        } else {
            let urgent = now.iter().map(ReplicaReport::urgent);
            !reported.iter().map(ReplicaReport::urgent).eq(urgent)
        };
        if is_news {
            self.shared.reports.replace(&reported, &now, &self.worker);
            *reported = now;
        }
    }

    /// Publishes reports. Never returns.
    pub(super) async fn run(self: Rc<Self>, news: Rc<News>) {
        let mut changes = self.replicas.changes();
        // Time of the next report of numbers. `None` without activity since the last one.
        let mut next: Option<Instant> = None;
        self.publish();
        loop {
            let replicas = self.replicas.list();
            // The end of a wait-out sends no notification.
            let waits_out = replicas.iter().filter_map(|replica| replica.wait_out_left()).min();
            let far = Instant::now() + NUMBERS_INTERVAL;
            let mut with_numbers = false;
            tokio::select! {
                () = news.urgent.notified() => {}
                changed = changes.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(waits_out.unwrap_or_default()), if waits_out.is_some() => {}
                () = news.activity.notified(), if next.is_none() => {
                    next = Some(far);
                    continue;
                }
                () = tokio::time::sleep_until(next.unwrap_or(far)), if next.is_some() => with_numbers = true,
            }
            self.publish_if(with_numbers);
            if with_numbers {
                next = sweep(&replicas, self.shared.reply_deadline).then_some(far);
            }
        }
    }
}

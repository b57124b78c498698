//! Reports on the replicas of a node, for other threads.
//! Guarantees that a new standing, incarnation or epoch is reported at once, and any other change within a second. Idle replicas cause no
//! work. Replicas of a stuck worker never count as ready.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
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
    all: Mutex<BTreeMap<StreamId, Reported>>,
    changed: watch::Sender<()>,
}

/// Report of a replica, with its worker.
type Reported = (ReplicaReport, Arc<Watched>);

impl Reports {
    /// Returns all reports, by stream. `wanted`: the streams of the replicas that aren't being removed. A stuck worker may never complete a
    /// removal, so that counts as complete: the port is closed, and no lease is renewed.
    pub(crate) fn list(&self, wanted: &BTreeMap<StreamId, ClusterName>) -> Vec<ReplicaReport> {
        let all = self.all.lock().unwrap_or_else(PoisonError::into_inner);
        let current = |(report, worker): &Reported| {
            if !worker.is_stuck() {
                return Some(report.clone());
            }
            let cluster = wanted.get(&report.stream)?.clone();
            Some(ReplicaReport {
                standing: Standing::Lapsed,
                trouble: Some(Refused::new(cluster, Some(report.stream), &Stuck)),
                ..report.clone()
            })
        };
        all.values().filter_map(current).collect()
    }

    /// Whether the replica of a stream on this node is the primary, and answers.
    pub(crate) fn is_primary(&self, stream: StreamId) -> bool {
        let all = self.all.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&stream)
            .is_some_and(|(report, worker)| report.standing == Standing::Primary && !worker.is_stuck())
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
        let mut all = self.all.lock().unwrap_or_else(PoisonError::into_inner);
        before.iter().for_each(|report| drop(all.remove(&report.stream)));
        all.extend(
            now.iter()
                .map(|report| (report.stream, (report.clone(), Arc::clone(worker)))),
        );
        drop(all);
        self.notify();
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
        let awake = replicas.iter().filter(|replica| !replica.is_asleep());
        let reserved = awake.map(|replica| replica.topology().layout().reserved_bytes(replica.stream()));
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

//! Reports on the replicas of a worker, for the node.
//! Guarantees that a new standing, incarnation or epoch is reported at once, and any other change within a second. Idle replicas cause no
//! work.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Shared, sweep};
use crate::messages::{Notice, ReplicaReport};
use crate::replica::{News, Replicas};

/// Interval between reports of numbers, such as keys and connections, while there is activity.
const NUMBERS_INTERVAL: Duration = Duration::from_secs(1);

/// Reports the replicas of one worker, and checks connections that wait for the log.
pub(super) struct Reporter {
    replicas: Rc<Replicas>,
    shared: Arc<Shared>,
    reported: RefCell<Vec<ReplicaReport>>,
}

impl Drop for Reporter {
    /// Removes the reports of a worker that has panicked, because its replicas are down until it has restarted.
    fn drop(&mut self) {
        self.replace(Vec::new());
    }
}

impl Reporter {
    pub(super) fn new(replicas: Rc<Replicas>, shared: Arc<Shared>) -> Self {
        Self {
            replicas,
            shared,
            reported: RefCell::default(),
        }
    }

    /// Reports at once if anything has changed.
    pub(super) fn publish(&self) {
        self.publish_if(true);
    }

    fn publish_if(&self, with_numbers: bool) {
        let replicas = self.replicas.list();
        let now: Vec<_> = replicas.iter().map(|replica| replica.report()).collect();
        let reported = self.reported.borrow();
        let is_news = if with_numbers {
            *reported != now
        } else {
            let urgent = now.iter().map(ReplicaReport::urgent);
            !reported.iter().map(ReplicaReport::urgent).eq(urgent)
        };
        drop(reported);
        if is_news {
            self.replace(now);
        }
    }

    fn replace(&self, reports: Vec<ReplicaReport>) {
        let streams = BTreeSet::from_iter(reports.iter().map(|report| report.stream));
        let before = self
            .reported
            .replace(reports.clone())
            .into_iter()
            .map(|report| report.stream);
        let gone = before.filter(|stream| !streams.contains(stream)).collect();
        self.shared.node.tell(Notice::Reports { reports, gone });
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
                next = sweep(&replicas, self.shared.process.settings.reply_deadline).then_some(far);
            }
        }
    }
}

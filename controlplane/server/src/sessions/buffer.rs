//! Buffer for the reports of data nodes until they are in SQL.
//! Only the newest session of a node can add reports. The reports of all nodes are written together.

use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tenure_control_model::{Change, NodeReport, ReplicaSeen, Write};
use tenure_control_store::{Store, StoreError};
use tenure_types::NodeId;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::shared::{Shared, Worlds};

/// Interval between writes while an operation runs: it may wait for a replica to catch up, which does not count as a change.
const INTERVAL: Duration = Duration::from_millis(250);
/// Interval between writes otherwise, unless a report has changes. A third of a node's lease, so that one write may fail.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum pause between two writes.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// Newest reports of all data nodes.
#[derive(Debug, Default)]
pub(crate) struct ReportBuffer {
    nodes: Mutex<BTreeMap<NodeId, NodeReports>>,
    /// Notified when a report has changes, so that it is written at once.
    changed: Notify,
}

#[derive(Debug)]
struct NodeReports {
    /// Number of the node's newest session.
    session: watch::Sender<u64>,
    /// Newest report, and whether it still has to be written.
    report: Option<NodeReport>,
    is_new: bool,
}

/// Session of a data node, which can add reports to the buffer.
#[derive(Debug)]
pub(crate) struct SessionEntry {
    buffer: Arc<ReportBuffer>,
    node: NodeId,
    session: u64,
    sessions: watch::Receiver<u64>,
}

impl ReportBuffer {
    /// Begins a session. Earlier sessions of the same node end.
    pub(crate) fn begin(self: &Arc<Self>, node: NodeId) -> SessionEntry {
        let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let node_reports = nodes.entry(node).or_insert_with(|| NodeReports {
            session: watch::Sender::new(0),
            report: None,
            is_new: false,
        });
        node_reports.session.send_modify(|session| *session += 1);
        let session = *node_reports.session.borrow();
        SessionEntry {
            buffer: Arc::clone(self),
            node,
            session,
            sessions: node_reports.session.subscribe(),
        }
    }

    /// Ends all sessions, and drops their reports, which would replace newer ones.
    fn end_sessions(&self) {
        for node_reports in self.nodes.lock().unwrap_or_else(PoisonError::into_inner).values_mut() {
            node_reports.session.send_modify(|session| *session += 1);
            node_reports.is_new = false;
        }
    }

    /// Has the reports written at once.
    pub(crate) fn flush(&self) {
        self.changed.notify_one();
    }

    /// Takes the reports that arrived since the last call.
    fn take_new(&self) -> Vec<NodeReport> {
        let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let new = nodes.values_mut().filter_map(|node_reports| {
            let is_new = mem::take(&mut node_reports.is_new);
            node_reports.report.clone().filter(|_| is_new)
        });
        new.collect()
    }

    /// Marks reports as unwritten again after a failed write. Newer reports replace them.
    fn return_unwritten(&self, reports: &[NodeReport]) {
        let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        for report in reports {
            if let Some(node_reports) = nodes.get_mut(&report.node) {
                node_reports.is_new = true;
            }
        }
    }
}

impl SessionEntry {
    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// Resolves when a newer session of the node has begun, or all have to end.
    pub(crate) async fn superseded(&mut self) {
        let session = self.session;
        // The buffer lives as long as the control plane.
        let _ = self.sessions.wait_for(|newest| *newest != session).await;
    }

    /// Stores a report in the buffer, if this is the newest session of its node.
    pub(crate) fn receive(&self, report: NodeReport) {
        let mut nodes = self.buffer.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(node_reports) = nodes.get_mut(&self.node) else {
            return;
        };
        if *node_reports.session.borrow() != self.session {
            return;
        }
        if node_reports
            .report
            .as_ref()
            .is_none_or(|before| is_changed(before, &report))
        {
            self.buffer.changed.notify_one();
        }
        node_reports.report = Some(report);
        node_reports.is_new = true;
    }
}

/// Whether more changed than numbers that always change.
fn is_changed(before: &NodeReport, after: &NodeReport) -> bool {
    let lasting = |seen: &ReplicaSeen| {
        (
            seen.stream,
            seen.standing,
            seen.incarnation,
            seen.epoch,
            seen.access_digest,
            seen.requested_bytes,
            seen.limit_bytes,
            Vec::from_iter(seen.portions.iter().map(|portion| portion.bytes_max)),
        )
    };
    (before.generation, before.applied_generation) != (after.generation, after.applied_generation)
        || before.refusals != after.refusals
        || before.plugins != after.plugins
        || before.replicas != after.replicas
            && !before
                .replicas
                .iter()
                .map(lasting)
                .eq(after.replicas.iter().map(lasting))
}

/// Writes reports and leases to the database, forever.
pub(crate) async fn store_reports(shared: Shared, world: Worlds, buffer: Arc<ReportBuffer>) {
    let mut is_failing = false;
    loop {
        sleep(PAUSE_MIN).await;
        let is_idle = world.borrow().as_ref().is_some_and(|world| world.operations.is_empty());
        let interval = if is_idle { IDLE_INTERVAL } else { INTERVAL };
        let _ = timeout(interval, buffer.changed.notified()).await;
        let (until, reports) = (shared.now(), buffer.take_new());
        if reports.is_empty() {
            shared.stalls.note_stored(until, until);
            continue;
        }
        match write(&*shared.store, &reports).await {
            Ok(()) if is_failing => info!("reports of data nodes are stored again"),
            Ok(()) => {}
            Err(error) => {
                buffer.return_unwritten(&reports);
                // The other control planes may reach the database, and would take these nodes for lost.
                if world
                    .borrow()
                    .as_ref()
                    .is_some_and(|world| world.control_planes.len() > 1)
                {
                    buffer.end_sessions();
                }
                if !is_failing {
                    warn!(
                        error = crate::error_chain(&error),
                        "reports of data nodes cannot be stored"
                    );
                }
                is_failing = true;
                continue;
            }
        }
        is_failing = false;
        shared.stalls.note_stored(until, shared.now());
        shared.wake.notify_one();
    }
}

async fn write(store: &dyn Store, reports: &[NodeReport]) -> Result<(), StoreError> {
    // A lease counts from the arrival of the report, not from now: an outage of the database must not prolong it.
    let writes = |report: &NodeReport| {
        [
            Write::RenewNode(report.node, report.at),
            Write::PutReport(report.clone()),
        ]
    };
    let writes = reports.iter().flat_map(writes).collect();
    store.apply(Change { writes }).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestDatabase, report, seen};
    use futures::FutureExt;
    use tenure_control_model::{Expect, Standing, World};
    use tenure_control_store::SqliteStore;

    #[tokio::test]
    async fn only_the_newest_session_of_a_node_can_report() {
        let buffer = Arc::new(ReportBuffer::default());
        let mut first = buffer.begin(NodeId::new(1));
        first.receive(report(1, Vec::new()));
        let second = buffer.begin(NodeId::new(1));
        first.superseded().await;
        first.receive(report(1, vec![seen(1, 1, Standing::Primary)]));
        assert_eq!(buffer.take_new()[0].replicas, []);
        second.receive(report(1, vec![seen(1, 1, Standing::Primary)]));
        assert_eq!(buffer.take_new()[0].replicas.len(), 1);
        assert!(buffer.take_new().is_empty(), "it is taken once");
    }

    #[test]
    fn a_report_is_written_at_once_only_if_it_has_changes() {
        let buffer = Arc::new(ReportBuffer::default());
        let entry = buffer.begin(NodeId::new(1));
        let hurries = |replica: ReplicaSeen| {
            entry.receive(report(1, vec![replica]));
            buffer.changed.notified().now_or_never().is_some()
        };
        let follows = seen(1, 1, Standing::Replica);
        assert!(hurries(follows.clone()));
        assert!(!hurries(ReplicaSeen {
            keys: follows.keys + 1,
            ..follows
        }));
        assert!(hurries(seen(1, 1, Standing::Primary)));
    }

    #[tokio::test]
    async fn a_lease_counts_from_the_arrival_of_the_report() {
        let folder = tempfile::tempdir().unwrap();
        let store = SqliteStore::open(&folder.path().join("a.sqlite")).await.unwrap();
        let mut node = crate::testing::world().nodes.remove(0);
        node.seen_at = crate::testing::before(9000);
        let made = Change::default().with(Write::PutNode(node, Expect::Absent));
        store.apply(made).await.unwrap();
        let receive = NodeReport {
            at: crate::testing::before(700),
            ..report(1, Vec::new())
        };
        write(&store, std::slice::from_ref(&receive)).await.unwrap();
        let world = store.world().await.unwrap();
        let (node, reported) = (&world.nodes[0], world.reports.first().cloned());
        assert_eq!((node.seen_at, reported), (receive.at, Some(receive)));
    }

    #[test]
    fn numbers_that_always_change_are_not_a_change() {
        let of = |seen: ReplicaSeen| report(1, vec![seen]);
        let before = seen(1, 1, Standing::Replica);
        assert!(!is_changed(
            &of(before.clone()),
            &of(ReplicaSeen {
                keys: 9,
                lsn: None,
                ..before.clone()
            })
        ));
        assert!(is_changed(
            &of(before.clone()),
            &of(ReplicaSeen {
                standing: Standing::Primary,
                ..before.clone()
            })
        ));
        assert!(is_changed(&of(before.clone()), &report(1, Vec::new())));
    }

    #[tokio::test]
    async fn sessions_end_if_their_reports_cannot_be_stored_and_another_control_plane_may_do_that() {
        let database = TestDatabase::new(&World::default()).await;
        database.faulty.fail_if(|_| true);
        let row = |name: &str| tenure_control_model::ControlPlane {
            name: name.to_owned(),
            process: 1,
            leads: false,
            host: String::new(),
            metrics: None,
            seen_at: crate::testing::NOW,
            revision: tenure_control_model::Revision::FIRST,
        };
        let world = World {
            control_planes: vec![row("a"), row("b")].into(),
            ..World::default()
        };
        let (buffer, (_sender, world)) = (Arc::new(ReportBuffer::default()), watch::channel(Some(Arc::new(world))));
        let mut session = buffer.begin(NodeId::new(1));
        session.receive(report(1, Vec::new()));
        tokio::spawn(store_reports(database.shared.clone(), world, Arc::clone(&buffer)));
        timeout(Duration::from_secs(60), session.superseded()).await.unwrap();
        assert_eq!(buffer.take_new(), []);
    }

    #[test]
    fn unwritten_reports_are_taken_again() {
        let buffer = Arc::new(ReportBuffer::default());
        let session = buffer.begin(NodeId::new(1));
        session.receive(report(1, Vec::new()));
        let taken = buffer.take_new();
        buffer.return_unwritten(&taken);
        assert_eq!(buffer.take_new().len(), 1);
    }
}

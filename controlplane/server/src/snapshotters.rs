//! gRPC service for snapshotters: reports up, orders down.
//! Guarantees that one snapshotter is active at a time, as far as this control plane can tell, and that its report is
//! in SQL before it is answered. Reports of inactive snapshotters change nothing. The snapshotter decides when to make
//! a snapshot, and what the log trims.

mod orders;
mod report;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tenure_control_model::{Admission, Change, Shard, Snapshot, Snapshotter, World, Write};
use tenure_control_store::StoreError;
use tenure_types::NodeRole;
use tenure_wire::control_v1 as wire;
use tonic::{Request, Response, Status};
use tracing::warn;

#[cfg(test)]
pub(crate) use self::orders::orders;
use self::orders::{Sent, works};
use self::report::{Report, StreamReport};
use crate::generated::snapshotters_server::Snapshotters;
use crate::node_port::Peer;
use crate::shared::{Shared, Worlds};
use crate::snapshots::refusal;

/// Maximum number of streams written in one change. The first report of a snapshotter has all streams, and other
/// writers must not wait for long.
const STREAMS_OF_CHANGE_MAX: usize = 100;

/// Number of snapshots that the database lists for a tenant, and the least for each shard. A deletion removes them in one transaction, for
/// which all other changes wait. Restores don't need these rows.
const LISTED_OF_TENANT_MAX: usize = 10_000;
const LISTED_MIN: usize = 50;

/// Time for which an answer waits for a new generation.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Timeout for reading the name of the object store.
const STORE_TIMEOUT: Duration = Duration::from_secs(3);

/// gRPC service for snapshotters.
#[derive(Clone)]
pub(crate) struct Exchanges {
    pub(crate) shared: Shared,
    /// Newest state that was read from the database. `None` before the first read.
    pub(crate) world: Worlds,
    pub(crate) sent: Arc<Mutex<Sent>>,
}

#[tonic::async_trait]
impl Snapshotters for Exchanges {
    async fn exchange(
        &self,
        request: Request<wire::SnapshotterReport>,
    ) -> Result<Response<wire::SnapshotterOrders>, Status> {
        let peer = Peer::of(&request);
        self.answer(&peer, request.into_inner()).await.map(Response::new)
    }
}

impl Exchanges {
    async fn answer(&self, peer: &Peer, report: wire::SnapshotterReport) -> Result<wire::SnapshotterOrders, Status> {
        let (now, known, number) = (self.shared.now(), report.generation, report.orders_number);
        let mut report =
            report::read(report, peer.ip, now).map_err(|invalid| Status::invalid_argument(invalid.to_string()))?;
        let id = report.snapshotter.id;
        let expected = NodeRole::Snapshot.node(id);
        if !peer.is(expected) {
            warn!(snapshotter = %id, "a caller claims to be a snapshotter that its certificate does not name");
            return Err(Status::permission_denied(format!(
                "the certificate does not name {expected}"
            )));
        }
        let world = self.world.borrow().clone();
        let world = world.ok_or_else(|| Status::unavailable("the control plane has not read its database yet"))?;
        let platform = world.object_store.is_none().then(|| world.platform.clone());
        let is_unnamed = platform.is_some() && report.snapshotter.store.is_none();
        let mut refusal = refusal(&world, &report.snapshotter);
        if refusal.is_none() && world.object_store.is_none() {
            refusal = self.first_store_refusal(&report.snapshotter).await;
            report.snapshotter.store.take_if(|_| refusal.is_some());
        }
        let works = refusal.is_none() && works(&world, &report.snapshotter, now);
        // Stored before the response: the snapshotter does not repeat what was answered.
        self.store_report(&world, report, works).await.map_err(|error| {
            warn!(snapshotter = %id, error = crate::error_chain(&error), "a snapshotter's report could not be stored");
            Status::unavailable("the report could not be stored: send it again")
        })?;
        let is_news =
            |world: &Option<Arc<World>>| !works || world.as_ref().is_some_and(|world| world.generation != known);
        let _ = tokio::time::timeout(WAIT_MAX, self.world.clone().wait_for(is_news)).await;
        let world = self.world.borrow().clone().unwrap_or(world);
        if world.is_behind() {
            return Err(Status::unavailable(
                "the database of the control plane may lack shards that nodes host",
            ));
        }
        let orders = works.then(|| {
            let view = self.shared.view_of(World::clone(&world), Duration::ZERO);
            self.sent
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .next(&view, number)
        });
        Ok(wire::SnapshotterOrders {
            works,
            // The snapshotter names its store next, so there is nothing to warn about.
            refusal: refusal.filter(|_| !is_unnamed),
            platform,
            control_process: self.shared.process,
            generation: world.generation,
            ..orders.unwrap_or_default()
        })
    }

    /// Returns why the object store of a snapshotter can't become the platform's. Otherwise the first holder of a join token would choose it.
    async fn first_store_refusal(&self, snapshotter: &Snapshotter) -> Option<String> {
        let compared = self.shared.own.may_be_store(snapshotter.store.as_deref()?);
        let reason = match tokio::time::timeout(STORE_TIMEOUT, compared).await {
            Ok(Ok(true)) => return None,
            Ok(Ok(false)) => "has another object store than the control plane: check [snapshots] of both",
            Ok(Err(_)) | Err(_) => {
                "waits until the control plane can read its own object store: check [snapshots] there"
            }
        };
        Some(format!("snapshotter {} {reason}", snapshotter.id.get()))
    }

    async fn store_report(&self, world: &World, report: Report, works: bool) -> Result<(), StoreError> {
        if let Some(store) = first_store(world, &report.snapshotter).filter(|_| works) {
            // Written before the snapshots in it. Of two snapshotters with different stores the first wins.
            self.shared.store.apply(Change::default().with(store)).await?;
        }
        let identity = world.identity(NodeRole::Snapshot.node(report.snapshotter.id));
        let awaits_admission = works && identity.is_some_and(|row| row.admission == Admission::Pending);
        let snapshotter = Write::PutSnapshotter(report.snapshotter);
        let reported = report.streams.into_iter().filter(|_| works);
        let reported: Vec<Write> = reported.filter_map(|reported| change_for(world, reported)).collect();
        let is_changed = !reported.is_empty();
        for writes in reported.chunks(STREAMS_OF_CHANGE_MAX) {
            // A shard that was deleted since `world` was read must not fail the report for all tenants.
            if !self.apply_unless_outdated(writes).await? {
                for write in writes.chunks(1) {
                    self.apply_unless_outdated(write).await?;
                }
            }
        }
        self.shared.store.apply(Change::default().with(snapshotter)).await?;
        if is_changed || awaits_admission {
            self.shared.wake.notify_one();
        }
        Ok(())
    }

    /// Returns false, and changes nothing, if the shard of one of the writes is gone.
    async fn apply_unless_outdated(&self, writes: &[Write]) -> Result<bool, StoreError> {
        let writes = writes.to_vec();
        match self.shared.store.apply(Change { writes }).await {
            Err(StoreError::Conflict { .. }) => Ok(false),
            applied => applied.map(|_| true),
        }
    }
}

/// Returns the change that makes this snapshotter's object store the platform's, if it has none.
fn first_store(world: &World, snapshotter: &Snapshotter) -> Option<Write> {
    let store = snapshotter.store.as_ref().filter(|_| world.object_store.is_none())?;
    Some(Write::PutObjectStore(store.clone()))
}

/// Returns the change for a report of a stream. `None` if the stream has neither a shard nor a pending removal.
fn change_for(world: &World, reported: StreamReport) -> Option<Write> {
    let stream = reported.saved.stream;
    if let Some(shard) = world.shard_of(stream) {
        return Some(match reported.snapshots {
            Some(snapshots) => Write::PutSaved(reported.saved, listed(world, shard, snapshots)),
            None => Write::PutSavedFailure(stream, reported.saved.failure),
        });
    }
    let is_removed = reported.is_removed && world.removal_of(stream).is_some();
    is_removed.then_some(Write::DeleteRemoval(stream))
}

/// Returns the newest snapshots of a shard, as far as they fit into its part of its tenant's rows.
fn listed(world: &World, shard: &Shard, mut snapshots: Vec<Snapshot>) -> Vec<Snapshot> {
    if let Some(cluster) = world.cluster(shard.cluster).filter(|_| snapshots.len() > LISTED_MIN) {
        let clusters = world.clusters_of(cluster.tenant);
        let shards = clusters.flat_map(|cluster| world.shards_of(cluster.id)).count();
        let count_max = (LISTED_OF_TENANT_MAX / shards.max(1)).max(LISTED_MIN);
        snapshots.drain(..snapshots.len().saturating_sub(count_max));
    }
    snapshots
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestDatabase, failure, removal, stream};
    use tenure_types::NodeId;
    use tokio::sync::watch;
    use tonic::Code;

    /// Returns a report of a stream: it has one snapshot, or it is removed.
    fn reported(stream: u64, removed: bool) -> wire::StreamSnapshots {
        let snapshot = wire::Snapshot {
            lsn: 4,
            begun_at_millis: 9,
            file: "a.rdb".to_owned(),
            ..wire::Snapshot::default()
        };
        wire::StreamSnapshots {
            stream,
            snapshots: if removed { Vec::new() } else { vec![snapshot] },
            removed,
            ..wire::StreamSnapshots::default()
        }
    }

    fn report(node: u64, streams: Vec<wire::StreamSnapshots>) -> wire::SnapshotterReport {
        wire::SnapshotterReport {
            node,
            process: 7,
            version: "0.1.0".to_owned(),
            streams,
            store: "one".to_owned(),
            metrics: String::new(),
            memory_bytes: 0,
            generation: 0,
            orders_number: 0,
        }
    }

    fn peer(node: u64) -> Peer {
        crate::testing::peer(NodeRole::Snapshot, node)
    }

    /// Returns a database with two shards and the pending removal of a third stream, without snapshotters.
    async fn database() -> TestDatabase {
        let mut world = crate::testing::world();
        (world.snapshotters, world.saved) = Default::default();
        world.removals = vec![removal(9)].into();
        TestDatabase::new(&world).await
    }

    impl TestDatabase {
        async fn exchanges(&self) -> Exchanges {
            let world = Arc::new(self.store.world().await.unwrap());
            Exchanges {
                shared: self.shared.clone(),
                world: watch::channel(Some(world)).1,
                sent: Arc::default(),
            }
        }

        async fn exchange(
            &self,
            node: u64,
            streams: Vec<wire::StreamSnapshots>,
        ) -> Result<wire::SnapshotterOrders, Status> {
            let platform = self.store.world().await.unwrap().platform;
            self.exchange_of(node, &format!("{platform}-1"), streams).await
        }

        /// Sends a report of a snapshotter with the object store `store`.
        async fn exchange_of(
            &self,
            node: u64,
            store: &str,
            streams: Vec<wire::StreamSnapshots>,
        ) -> Result<wire::SnapshotterOrders, Status> {
            let report = wire::SnapshotterReport {
                store: store.to_owned(),
                ..report(node, streams)
            };
            self.exchanges().await.answer(&peer(node), report).await
        }
    }

    #[tokio::test]
    async fn a_snapshotter_needs_a_certificate_with_its_name() {
        let database = database().await;
        let exchanges = database.exchanges().await;
        let data_node = crate::testing::peer(NodeRole::Data, 1);
        for peer in [peer(2), data_node, Peer::default()] {
            let refused = exchanges.answer(&peer, report(1, Vec::new())).await.unwrap_err();
            assert_eq!(refused.code(), Code::PermissionDenied);
        }
        assert_eq!(database.store.world().await.unwrap().snapshotters, []);
        assert!(database.exchange(1, Vec::new()).await.unwrap().works);
        assert_eq!(
            database.exchange(0, Vec::new()).await.unwrap_err().code(),
            Code::InvalidArgument
        );
    }

    #[tokio::test]
    async fn only_reports_of_the_active_snapshotter_are_stored() {
        let database = database().await;
        let (shard, removed_stream) = (stream(1).to_bits(), removal(9).stream.to_bits());
        let orders = database
            .exchange(1, vec![reported(shard, false), reported(777, false)])
            .await
            .unwrap();
        let removes: Vec<_> = orders
            .streams
            .iter()
            .map(|order| (order.stream, order.remove))
            .collect();
        assert_eq!(
            removes,
            [(shard, false), (stream(2).to_bits(), false), (removed_stream, true)]
        );
        let world = database.store.world().await.unwrap();
        assert_eq!((world.saved.len(), world.saved[0].stream), (1, stream(1)));
        assert_eq!(world.snapshotters[0].id, NodeId::new(1));

        let waits = database
            .exchange(
                2,
                vec![reported(stream(2).to_bits(), false), reported(removed_stream, true)],
            )
            .await
            .unwrap();
        assert_eq!((waits.works, waits.streams, waits.refusal), (false, Vec::new(), None));
        let after = database.store.world().await.unwrap();
        assert_eq!((&after.saved, &after.removals), (&world.saved, &world.removals));
        assert_eq!(after.snapshotters.len(), 2);

        database
            .exchange(1, vec![reported(removed_stream, true)])
            .await
            .unwrap();
        assert_eq!(database.store.world().await.unwrap().removals, []);
    }

    #[tokio::test]
    async fn a_shard_that_was_just_deleted_does_not_fail_the_report_of_the_others() {
        let database = database().await;
        let mut stale = database.store.world().await.unwrap();
        let mut shards = Vec::from_iter(stale.shards.iter().cloned());
        shards[1].stream = stream(777);
        stale.shards = shards.into();
        let streams = [777, 1].map(|number| reported(stream(number).to_bits(), false));
        let report = wire::SnapshotterReport {
            store: format!("{}-1", stale.platform),
            ..report(1, streams.into())
        };
        let exchanges = Exchanges {
            world: watch::channel(Some(Arc::new(stale))).1,
            ..database.exchanges().await
        };
        assert!(exchanges.answer(&peer(1), report).await.unwrap().works);
        let world = database.store.world().await.unwrap();
        assert_eq!((world.saved.len(), world.saved[0].stream), (1, stream(1)));
    }

    #[tokio::test]
    async fn the_first_object_store_must_be_that_of_the_control_plane() {
        let database = database().await;
        let platform = database.store.world().await.unwrap().platform;
        let stranger = format!("{platform}-elsewhere");
        let refused = database.exchange_of(1, &stranger, Vec::new()).await.unwrap();
        assert!(
            !refused.works
                && refused
                    .refusal
                    .unwrap()
                    .contains("another object store than the control plane")
        );
        assert!(database.exchange(2, Vec::new()).await.unwrap().works);
        assert_eq!(
            database.store.world().await.unwrap().object_store,
            Some(format!("{platform}-1"))
        );
    }

    #[tokio::test]
    async fn a_snapshotter_with_another_object_store_is_refused_and_does_not_block_others() {
        let database = database().await;
        let platform = database.store.world().await.unwrap().platform;
        let (one, two) = (format!("{platform}-1"), format!("{platform}-2"));
        let exchange = async |node, store: &str| {
            let reported = vec![reported(stream(1).to_bits(), false)];
            database.exchange_of(node, store, reported).await.unwrap()
        };
        assert!(exchange(2, &one).await.works);
        let silent = exchange(1, "").await;
        let why = "snapshotter 1 has not identified its object store yet: if this lasts, see its log";
        assert_eq!((silent.works, silent.refusal.as_deref()), (false, Some(why)));
        let saved = database.store.world().await.unwrap().saved;
        let refused = exchange(1, &two).await;
        assert_eq!((refused.works, refused.streams.len()), (false, 0));
        let why =
            format!("snapshotter 1 writes to another object store than the one that holds the snapshots: {two:?}");
        assert_eq!(refused.refusal, Some(why));
        assert!(exchange(2, &one).await.works);
        let world = database.store.world().await.unwrap();
        assert_eq!((&world.saved, world.object_store), (&saved, Some(one.clone())));
        let waits = exchange(3, &one).await;
        assert_eq!((waits.works, waits.refusal), (false, None));
    }

    /// Two platforms with one store would use the same stream numbers, and remove each other's snapshots.
    #[tokio::test]
    async fn the_object_store_of_another_platform_is_refused() {
        let (ours, theirs) = (database().await, database().await);
        let theirs = theirs.store.world().await.unwrap().platform;
        let refused = ours.exchange_of(1, &format!("{theirs}-1"), Vec::new()).await.unwrap();
        assert!(!refused.works);
        let why = refused.refusal.unwrap();
        assert!(
            why.contains("which another platform uses: give each platform its own folder"),
            "{why}"
        );
        assert_eq!(ours.store.world().await.unwrap().object_store, None);

        let unnamed = ours.exchange_of(1, "", Vec::new()).await.unwrap();
        assert_eq!((unnamed.works, unnamed.refusal), (false, None));
        let named = format!("{}-1", unnamed.platform.unwrap());
        assert!(ours.exchange_of(1, &named, Vec::new()).await.unwrap().works);
        let after = ours.exchange_of(1, &named, Vec::new()).await.unwrap();
        assert_eq!(
            after.platform, None,
            "an empty folder may be one whose volume is not mounted"
        );
    }

    #[test]
    fn the_shards_of_a_tenant_share_its_rows_of_snapshots_and_keep_the_newest() {
        let world = crate::testing::world();
        let shard = world.shard_of(stream(1)).unwrap();
        let snapshot = |keys| Snapshot {
            lsn: None,
            written_at: crate::testing::NOW,
            begun_at: crate::testing::NOW,
            keys,
            bytes: 0,
            file: String::new(),
        };
        let listed = listed(&world, shard, (0..6000).map(snapshot).collect());
        assert_eq!((listed.len(), listed[0].keys), (5000, 1000));
    }

    #[tokio::test]
    async fn a_report_of_an_unlisted_stream_changes_only_its_failure() {
        let database = database().await;
        let stream = stream(1).to_bits();
        database.exchange(1, vec![reported(stream, false)]).await.unwrap();
        let before = database.store.world().await.unwrap().saved;
        let unlisted = wire::StreamSnapshots {
            stream,
            failure: Some("the object store does not answer".to_owned()),
            unlisted: true,
            ..wire::StreamSnapshots::default()
        };
        database.exchange(1, vec![unlisted]).await.unwrap();
        let after = database.store.world().await.unwrap().saved;
        assert_eq!(
            (after[0].newest, after[0].restorable),
            (before[0].newest, before[0].restorable)
        );
        assert_eq!(after[0].failure, Some(failure("the object store does not answer")));
    }

    #[tokio::test]
    async fn a_report_that_cannot_be_stored_is_not_answered() {
        let database = database().await;
        let writes: [fn(&Write) -> bool; 3] = [
            |write| matches!(write, Write::PutObjectStore(_)),
            |write| matches!(write, Write::PutSaved(..)),
            |write| matches!(write, Write::PutSnapshotter(_)),
        ];
        for fails in writes {
            database.faulty.fail_if(move |change| change.writes.iter().any(fails));
            let reported = vec![reported(stream(1).to_bits(), false)];
            let refused = database.exchange(1, reported).await.unwrap_err();
            assert_eq!(refused.code(), Code::Unavailable);
        }
        database.faulty.stop_intercepting();
        assert!(database.exchange(1, Vec::new()).await.unwrap().works);
    }

    #[tokio::test]
    async fn another_snapshotter_takes_over_from_a_silent_one() {
        let database = database().await;
        assert!(database.exchange(1, Vec::new()).await.unwrap().works);
        assert!(!database.exchange(2, Vec::new()).await.unwrap().works);
        database
            .clock
            .advance(crate::snapshots::SNAPSHOTTER_TIMEOUT + std::time::Duration::from_millis(1));
        assert!(database.exchange(2, Vec::new()).await.unwrap().works);
        assert!(database.exchange(1, Vec::new()).await.unwrap().works);
        assert!(!database.exchange(2, Vec::new()).await.unwrap().works);
    }
}

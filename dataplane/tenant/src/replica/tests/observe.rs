//! Status of all streams in the clusters of a node.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tenure_log::{Create, Fence, Log, ManualClock, MemoryLog, MemoryOptions};
use tenure_types::{Clock, Epoch, GroupId, Incarnation, LeaseLength, Owner, StreamId};

use crate::layout::ClusterLayout;
use crate::replica::{Replica, ReplicaParts, Replicas};
use crate::testing::{FaultyLog, observe_for_tests, two_shards};

#[tokio::test(flavor = "local", start_paused = true)]
async fn the_owners_of_other_shards_are_known_even_if_another_log_group_does_not_answer() {
    let mut cluster = two_shards();
    let (hosted, elsewhere) = (GroupId::new(1), GroupId::new(2));
    cluster.shards[0].stream = StreamId::new(hosted, 1);
    cluster.shards[1].stream = StreamId::new(elsewhere, 1);
    let (stream, node) = (cluster.shards[1].stream, cluster.shards[1].primary);
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::new());
    let log = FaultyLog::new(MemoryLog::new(Arc::clone(&clock), MemoryOptions::default()));
    let lease = LeaseLength::from_millis(1200).unwrap();
    let create = Create::new(stream, cluster.tenant);
    log.create(create).await.unwrap();
    let fence = Fence::by_control_plane(
        stream,
        Epoch::NONE,
        Owner::new(node, Incarnation::new(9).unwrap()),
        lease,
    );
    log.fence(fence).await.unwrap();
    log.mute(hosted);
    let log: Arc<dyn Log> = Arc::new(log);
    let replica = first_replica(cluster, clock, Arc::clone(&log), lease);
    let topology = Rc::clone(replica.topology());
    let observing = observe_for_tests(log, Replicas::of(vec![replica]), Duration::from_millis(200));
    let _ = tokio::time::timeout(Duration::from_secs(1), observing).await;
    assert_eq!(topology.epoch_of(stream), Epoch::new(1));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn polling_continues_even_if_leases_are_shorter_than_the_minimum_interval() {
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::new());
    let log: Arc<dyn Log> = Arc::new(MemoryLog::new(Arc::clone(&clock), MemoryOptions::default()));
    let lease = LeaseLength::from_millis(6).unwrap();
    let replica = first_replica(two_shards(), clock, Arc::clone(&log), lease);
    let observing = observe_for_tests(log, Replicas::of(vec![replica]), lease.as_duration() / 6);
    // It must not end, not even with a panic.
    assert!(tokio::time::timeout(Duration::from_secs(1), observing).await.is_err());
}

/// Creates the primary of a cluster's first shard, without running it.
fn first_replica(cluster: ClusterLayout, clock: Arc<dyn Clock>, log: Arc<dyn Log>, lease: LeaseLength) -> Rc<Replica> {
    let node = cluster.shards[0].primary;
    let mut parts = ReplicaParts::for_tests(node, cluster, clock, log);
    parts.config.lease = lease;
    Replica::new(parts)
}

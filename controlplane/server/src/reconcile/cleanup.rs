//! Deletes the rows of replicas that have left, once their nodes report that they are removed. Their ports can then be reused.

use tenure_control_model::{Change, ClusterState, Replica, ReplicaState};

use crate::view::View;

pub(super) fn plan(view: &View) -> Vec<Change> {
    let is_leaving = |replica: &&Replica| replica.state == ReplicaState::Leaving;
    let leaving = view.replicas_in_focus().filter(is_leaving);
    // Replicas of a deleted cluster are removed with the cluster.
    let remaining = leaving.filter(|replica| {
        let shard = view.shard(replica.shard);
        let cluster = shard.and_then(|shard| view.cluster(shard.cluster));
        cluster.is_some_and(|cluster| cluster.state != ClusterState::Deleting)
    });
    let removed = remaining.filter(|replica| view.is_removed(replica));
    removed.map(|replica| Change::from(replica.deleted())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{NOW, before, observed, report, world};
    use tenure_types::NodeId;

    #[test]
    fn a_leaving_replica_is_deleted_once_its_node_no_longer_reports_it() {
        let (mut world, observed, options) = (world(), observed(), Options::default());
        let node = NodeId::new(2);
        let leaving = world.replicas.iter_mut().find(|replica| replica.node == node).unwrap();
        leaving.state = ReplicaState::Leaving;
        leaving.since = before(1000);
        let plans = |world: &_| plan(&View::of(world, &observed, &options));
        assert!(plans(&world).is_empty(), "it is still there");
        world.reports[1] = report(2, Vec::new());
        assert_eq!(plans(&world).len(), 1);
        (world.reports[1].at, world.reports[1].generation) = (before(2000), 6);
        assert!(
            plans(&world).is_empty(),
            "the report may be older than the order to leave"
        );
        world.reports[1].generation = 7;
        assert_eq!(
            plans(&world).len(),
            1,
            "the clock was set back, but the generation is the newest"
        );
        world.reports[1].at = NOW;
        world.nodes[1].seen_at = before(60_000);
        assert!(plans(&world).is_empty(), "the node is not responding");
    }
}

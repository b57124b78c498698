//! Control plane's view of sleeping clusters. Data nodes decide when a cluster sleeps and wakes.
//! Guarantees that a shard is not polled while all of its replicas report that they are asleep.

use std::time::Duration;

use tenure_control_model::{Cluster, ClusterState, Replica, ReplicaState, Shard, Standing, World};
use tenure_types::{Epoch, NodeId, WallTime};

use super::View;
use crate::observed::is_recent;

/// Maximum age of a report that replaces a poll of the log. Nodes report twice a second.
const REPORT_AGE_MAX: Duration = Duration::from_secs(3);

/// Returns the newest epoch known to the replicas of a shard, if all have recently reported that they are asleep. If the log has shown that
/// epoch as released, the stream can't have changed since.
pub(crate) fn asleep_in(world: &World, shard: &Shard, now: WallTime) -> Option<Epoch> {
    let mut newest = None;
    for replica in world.replicas_of(shard.id) {
        let report = world.last_report(replica.node)?;
        let seen = report
            .replica(shard.stream)
            .filter(|_| is_recent(report.at, now, REPORT_AGE_MAX));
        newest = newest.max(Some(seen.filter(|seen| seen.standing == Standing::Asleep)?.epoch));
    }
    newest
}

impl View {
    /// Whether a shard can sleep. If so, its replicas take a released epoch only on demand.
    pub(crate) fn can_sleep(&self, shard: &Shard) -> bool {
        let cluster = self.cluster(shard.cluster);
        cluster.is_some_and(|cluster| cluster.spec_of_nodes().sleep_after().is_some() && cluster.resharding.is_none())
    }

    /// Whether the live replicas of a shard are asleep, and no owner is in contact with the log.
    pub(crate) fn is_asleep(&self, shard: &Shard) -> bool {
        let members = self.members_of(shard.id);
        let mut seen = members.filter_map(|replica| self.seen(shard, replica.node)).peekable();
        let are_asleep = seen.peek().is_some() && seen.all(|seen| seen.standing == Standing::Asleep);
        // A new replica also reports that it is asleep, until its first poll.
        are_asleep
            && self
                .last_stream(shard)
                .is_none_or(|stream| stream.owned.is_some() && !stream.is_heard())
    }

    /// Returns the node of a shard's primary. `None` while the shard is asleep.
    pub(crate) fn primary_of(&self, shard: &Shard) -> Option<NodeId> {
        let (_, owner) = self.owned(shard).filter(|_| !self.is_asleep(shard))?;
        Some(owner.node)
    }

    /// Returns the memory that placement counts for each replica of a shard, in bytes. Sleeping shards may be overcommitted.
    pub(crate) fn promised_bytes(&self, shard: &Shard) -> u64 {
        let factor = self.options.sleep_overcommit.get();
        let is_shared = factor > 1 && self.can_sleep(shard) && self.is_asleep(shard);
        self.reserved_bytes(shard)
            .div_ceil(if is_shared { factor.into() } else { 1 })
    }

    /// Whether a cluster needs no work until one of its rows or reports changes: it is asleep on live nodes, and the log confirms that.
    pub(crate) fn is_quiet(&self, cluster: &Cluster) -> bool {
        let is_settled = |replica: &Replica| replica.state == ReplicaState::Wanted && replica.replaces.is_none();
        let sleeps = |shard: &Shard| {
            let released = self.last_stream(shard).filter(|seen| seen.released);
            let released = released.and_then(|seen| seen.owned).map(|(epoch, _)| epoch);
            self.can_sleep(shard)
                && shard.give_up.is_none()
                && asleep_in(self, shard, self.now).is_some_and(|known| Some(known) <= released)
                && self.replicas_of(shard.id).all(is_settled)
        };
        cluster.state == ClusterState::Active
            && self
                .all_shards_of(cluster.id)
                .all(|shard| shard.is_retired() || sleeps(shard))
            && self.operations_of(cluster.id).next().is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{SHOP, asleep, stream};
    use crate::{Observed, Options};

    fn view(world: &World, observed: &Observed, factor: u16) -> View {
        let options = Options {
            sleep_overcommit: factor.try_into().unwrap(),
            ..Options::default()
        };
        View::of(world, observed, &options)
    }

    #[test]
    fn a_shard_keeps_its_whole_reservation_unless_it_sleeps_and_the_operator_overcommits() {
        let (mut world, observed) = asleep();
        world.reports[1].replicas[1].standing = Standing::Loading;
        let promised = |factor| {
            Vec::from_iter(
                world
                    .shards
                    .iter()
                    .map(|shard| view(&world, &observed, factor).promised_bytes(shard) >> 20),
            )
        };
        assert_eq!((promised(1), promised(4)), (vec![4, 4], vec![1, 4]));
    }

    #[test]
    fn a_cluster_is_healthy_at_each_step_of_waking() {
        use Standing::{Asleep, Primary, Replica, Waking};
        for standings in [
            [Asleep, Asleep],
            [Waking, Asleep],
            [Primary, Asleep],
            [Primary, Waking],
            [Waking, Replica],
        ] {
            for is_released in [true, false] {
                let (mut world, mut observed) = asleep();
                [
                    world.reports[0].replicas[0].standing,
                    world.reports[1].replicas[0].standing,
                ] = standings;
                let seen = observed.streams.get_mut(&stream(1)).unwrap();
                (seen.released, seen.silent) = (is_released, Duration::ZERO);
                let conditions = crate::show::conditions(&view(&world, &observed, 1), &world.clusters[SHOP]);
                let unmet = conditions[..3]
                    .iter()
                    .find(|one| one.status == tenure_admin::ConditionStatus::False);
                assert_eq!(unmet, None, "{standings:?} {is_released}");
            }
        }
    }
}

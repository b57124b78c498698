//! Orders for the active snapshotter. It gets all of them once, and then their changes.
//! The same database gives the same orders, sorted by stream. No stream is removed while a new cluster still has to be restored from it.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use tenure_control_model::{
    Beginning, Cluster, ClusterId, ClusterState, Moment, Origin, Phase, Removal, Shard, SlotRange, Snapshotter, Stage,
    TenantKey, World, removals_over_quota, stored_share,
};
use tenure_types::{Lsn, Quota, StreamId, WallTime};
use tenure_wire::control_v1 as wire;

use crate::operations::create_snapshots::CreateSnapshots;
use crate::operations::delete_cluster::DeleteCluster;
use crate::snapshots::{lacking, refusal, responding};
use crate::view::{Focus, View, asleep_in};
use crate::workflow::running;

/// Step in which the restore window of a source grows while a restore from it waits, so that orders do not change all the time.
const NEEDED_STEP_SECONDS: u64 = 3600;

/// Maximum number of removals in the orders, which must fit into one message. The others follow when these are done.
const REMOVALS_MAX: usize = 20_000;

/// The same for one tenant.
const REMOVALS_OF_TENANT_MAX: usize = 200;

/// Whether this snapshotter, which has just reported and is not refused, is the active one. Refused snapshotters do not count.
pub(super) fn works(world: &World, snapshotter: &Snapshotter, now: WallTime) -> bool {
    let mut others = responding(world, now).filter(|other| refusal(world, other).is_none());
    others.all(|other| other.id >= snapshotter.id)
}

/// Orders that were sent last.
#[derive(Debug, Default)]
pub(crate) struct Sent {
    number: u64,
    focus: Focus,
    orders: Orders,
    has_removals: bool,
}

/// Order of each stream, with its cluster unless that was deleted.
type Orders = BTreeMap<u64, (Option<ClusterId>, wire::StreamOrder)>;

impl Sent {
    /// Returns the current orders for a snapshotter that follows those with this number.
    pub(super) fn next(&mut self, view: &View, number: u64) -> wire::SnapshotterOrders {
        let view = self.focus.next_until_quiet(view);
        let current = orders_of(&view, view.clusters_in_focus(), view.now);
        let is_withdrawn = |stream: &u64, (cluster, _): &mut (Option<ClusterId>, _)| {
            cluster.is_none_or(|cluster| view.is_in_focus(cluster)) && !current.contains_key(stream)
        };
        let had_removals = std::mem::replace(
            &mut self.has_removals,
            current.values().any(|(cluster, _)| cluster.is_none()),
        );
        let mut withdrawn = Vec::new();
        if had_removals || view.focus.as_ref().is_none_or(|clusters| !clusters.is_empty()) {
            withdrawn.extend(self.orders.extract_if(.., is_withdrawn).map(|(stream, _)| stream));
        }
        let is_new = |(stream, order): &(u64, _)| self.orders.get(stream) != Some(order);
        let changed = Orders::from_iter(current.into_iter().filter(is_new));
        let is_partial = number != 0 && number == self.number;
        if !withdrawn.is_empty() || !changed.is_empty() || self.number == 0 {
            self.number = rand::random::<NonZeroU64>().get();
        }
        self.orders.extend(changed.clone());
        let streams = if is_partial { &changed } else { &self.orders };
        wire::SnapshotterOrders {
            number: self.number,
            is_partial,
            streams: streams.values().map(|(_, order)| order.clone()).collect(),
            withdrawn: if is_partial { withdrawn } else { Vec::new() },
            ..wire::SnapshotterOrders::default()
        }
    }
}

/// Returns all orders.
#[cfg(test)]
pub(crate) fn orders(world: &World, now: WallTime) -> Vec<wire::StreamOrder> {
    let orders = orders_of(world, world.clusters.iter(), now);
    orders.into_values().map(|(_, order)| order).collect()
}

/// Returns the orders for these clusters, for those that are being restored from, and for deleted ones.
fn orders_of<'a>(world: &'a World, clusters: impl Iterator<Item = &'a Cluster>, now: WallTime) -> Orders {
    let index = Index::of(world, clusters, now);
    let made = index
        .shards
        .iter()
        .filter_map(|shard| Some((Some(shard.cluster), index.order(shard)?)));
    let mut counts = BTreeMap::<_, usize>::new();
    let has_turn = |removal: &&Removal| {
        let count = counts.entry(removal.tenant).or_default();
        *count += 1;
        *count <= REMOVALS_OF_TENANT_MAX
    };
    let due = world.removals.iter().filter(|removal| index.can_remove(removal, now));
    let removed = due.filter(has_turn).take(REMOVALS_MAX);
    let all = made.chain(removed.map(|removal| (None, removal_of(removal))));
    all.map(|(cluster, order)| (order.stream, (cluster, order))).collect()
}

/// Facts about all streams that the order for each one depends on.
struct Index<'a> {
    world: &'a World,
    now: WallTime,
    /// Shards that get orders. The other fields may lack the rest.
    shards: Vec<&'a Shard>,
    /// Earliest begin of the snapshots that were requested of a cluster.
    requested_from: BTreeMap<ClusterId, WallTime>,
    /// The same for clusters that are being deleted, and wait for their final snapshot.
    final_from: BTreeMap<ClusterId, WallTime>,
    /// Times when slow writes made a snapshot of a stream due.
    due_at: BTreeMap<StreamId, WallTime>,
    /// Streams that new clusters are restored from, and the necessary restore window in seconds.
    needed: BTreeMap<StreamId, u64>,
    /// Clusters whose creation has failed. Their data is not restored.
    abandoned: BTreeSet<ClusterId>,
    /// Streams of deleted clusters that their tenant may not keep.
    over_quota: BTreeSet<StreamId>,
    /// Size that the files of each shard may have, for tenants that are near their quota.
    shares: BTreeMap<TenantKey, u64>,
}

impl<'a> Index<'a> {
    fn of(world: &'a World, clusters: impl Iterator<Item = &'a Cluster>, now: WallTime) -> Self {
        let requested = running::<CreateSnapshots>(world);
        let requested_from =
            requested.filter_map(|(operation, snapshots)| Some((operation.cluster?, snapshots.begun_from)));
        let final_from = running::<DeleteCluster>(world).filter_map(|(operation, deletion)| {
            let (cluster, from) = (
                operation.cluster?,
                deletion.stopped_at.filter(|_| deletion.has_final_snapshot)?,
            );
            lacking(world, cluster, from).next().map(|_| (cluster, from))
        });
        let is_abandoned = |cluster: &&Cluster| {
            cluster.state == ClusterState::Creating && world.operations_of(cluster.id).next().is_none()
        };
        let abandoned: BTreeSet<_> = world
            .clusters
            .iter()
            .filter(is_abandoned)
            .map(|cluster| cluster.id)
            .collect();
        let mut needed = BTreeMap::new();
        for shard in world.shards.iter().filter(|shard| !abandoned.contains(&shard.cluster)) {
            for Moment { stream, at, .. } in shard.beginning.moments() {
                let ago = now.as_unix_millis().saturating_sub(at.as_unix_millis()) / 1000;
                let seconds = (ago / NEEDED_STEP_SECONDS + 2) * NEEDED_STEP_SECONDS;
                let longest = needed.entry(*stream).or_insert(seconds);
                *longest = seconds.max(*longest);
            }
        }
        let sources = needed
            .keys()
            .filter_map(|stream| world.cluster(world.shard_of(*stream)?.cluster));
        let clusters = BTreeSet::from_iter(clusters.chain(sources).map(|cluster| (cluster.tenant, cluster.id)));
        let shards = Vec::from_iter(clusters.iter().flat_map(|(_, cluster)| world.all_shards_of(*cluster)));
        let mut due_at = BTreeMap::new();
        let reported = |shard: &&'a Shard| {
            let stream = shard.stream;
            world.reports.iter().filter_map(move |report| report.replica(stream))
        };
        for seen in shards.iter().flat_map(reported) {
            // A snapshot that is ordered for a later time would count for every request until then.
            if let Some(at) = seen.snapshot_due_at.filter(|at| *at <= now) {
                // A child that can't replay the records of its parents needs newer snapshots of them.
                let parents = world
                    .shard_of(seen.stream)
                    .into_iter()
                    .flat_map(|shard| world.parents_of(shard));
                for stream in parents.map(|parent| parent.stream).chain([seen.stream]) {
                    let newest = due_at.entry(stream).or_insert(at);
                    *newest = at.max(*newest);
                }
            }
        }
        // Spares the sums of tenants whose quotas are far away.
        let stored = world.saved.iter().map(|saved| saved.stored_bytes);
        let stored = stored.chain(world.removals.iter().map(|removal| removal.stored_bytes));
        let stored_bytes = stored.fold(0, u64::saturating_add);
        let tenants = BTreeSet::from_iter(clusters.iter().map(|(tenant, _)| *tenant));
        let tenants = tenants.into_iter().filter_map(|tenant| world.tenant(tenant));
        let tenants = tenants.filter(|tenant| stored_bytes >= tenant.spec.quota(Quota::StoredBytes) / 2);
        let shares = tenants.filter_map(|tenant| Some((tenant.id, stored_share(world, tenant)?)));
        Self {
            world,
            now,
            shards,
            shares: shares.collect(),
            requested_from: requested_from.collect(),
            final_from: final_from.collect(),
            due_at,
            needed,
            abandoned,
            over_quota: removals_over_quota(world),
        }
    }

    /// Returns the order to make snapshots of a shard. `None` if there are none to make. Existing snapshots stay.
    fn order(&self, shard: &Shard) -> Option<wire::StreamOrder> {
        let cluster = self.world.cluster(shard.cluster)?;
        let final_from = self.final_from.get(&cluster.id);
        if cluster.state == ClusterState::Deleting && final_from.is_none() || self.abandoned.contains(&cluster.id) {
            return None;
        }
        let spec = self.world.spec_of(shard)?;
        let window = spec.restore_window_seconds;
        let resharding_from = match cluster.resharding.map(|resharding| resharding.phase) {
            Some(Phase::Preparing { from }) if shard.lineage.stage == Stage::Current => Some(from),
            Some(Phase::Saving { from }) if shard.lineage.stage == Stage::Sealed && window > 0 => Some(from),
            Some(_) | None => None,
        };
        let needed = self.needed.get(&shard.stream).copied().unwrap_or(0);
        let requested_from = self
            .requested_from
            .get(&cluster.id)
            .max(self.due_at.get(&shard.stream))
            .max(final_from)
            .max(resharding_from.as_ref());
        // The moment that a restore waits for may be the oldest in a full archive. Without any limit, a tenant could fill the store by
        // restoring all the time.
        let archives = if needed > 0 { 2 } else { 1 };
        Some(wire::StreamOrder {
            stream: shard.stream.to_bits(),
            tenant: self.world.tenant(cluster.tenant)?.number.get(),
            cluster: cluster.name.to_string(),
            shard: shard.name.clone(),
            slots: shard.slots.iter().map(slots).collect(),
            restore_window_seconds: window.max(needed),
            begun_from_millis: requested_from.map_or(0, |requested_from| requested_from.as_unix_millis()),
            origin: self.origin(shard),
            remove: false,
            begins_with_snapshot: shard.beginning != Beginning::Empty,
            memory_bytes: spec.memory_bytes,
            archive_bytes_max: spec.archive_bytes().saturating_mul(archives),
            stored_bytes_max: self
                .shares
                .get(&cluster.tenant)
                .map_or(0, |share| share.saturating_mul(archives)),
            asleep_in_epoch: asleep_in(self.world, shard, self.now).map(|epoch| epoch.get()),
        })
    }

    fn origin(&self, shard: &Shard) -> Option<wire::Origin> {
        let whole = |stream: StreamId| wire::Moment {
            stream: stream.to_bits(),
            begins_with_snapshot: self.began_with_data(stream),
            ..wire::Moment::default()
        };
        let moment = |moment: &Moment| wire::Moment {
            at_millis: moment.at.as_unix_millis(),
            upto_lsn: moment.upto.map_or(0, Lsn::get),
            slots: moment.slots.iter().map(slots).collect(),
            ..whole(moment.stream)
        };
        let of = |moments: Vec<_>, are_parents| {
            (!moments.is_empty()).then_some(wire::origin::Origin::Moments(wire::Moments { moments, are_parents }))
        };
        let origin = match &shard.beginning {
            Beginning::Empty => None,
            Beginning::Restored => of(
                self.world
                    .parents_of(shard)
                    .map(|parent| whole(parent.stream))
                    .collect(),
                true,
            ),
            Beginning::Restoring(Origin::Moments(moments)) => of(moments.iter().map(moment).collect(), false),
            Beginning::Restoring(Origin::RdbFile(file)) => Some(wire::origin::Origin::RdbFile(file.clone())),
        };
        origin.is_some().then_some(wire::Origin { origin })
    }

    fn began_with_data(&self, stream: StreamId) -> bool {
        let live = self
            .world
            .shard_of(stream)
            .map(|shard| shard.beginning != Beginning::Empty);
        let deleted = || Some(self.world.removal_of(stream)?.final_snapshot.as_ref()?.began_with_data);
        live.or_else(deleted).unwrap_or(false)
    }

    fn can_remove(&self, removal: &Removal, now: WallTime) -> bool {
        let is_due = removal.keep_until <= now || self.over_quota.contains(&removal.stream);
        is_due && !self.needed.contains_key(&removal.stream) && self.world.shard_of(removal.stream).is_none()
    }
}

fn removal_of(removal: &Removal) -> wire::StreamOrder {
    wire::StreamOrder {
        stream: removal.stream.to_bits(),
        tenant: removal.tenant.get(),
        cluster: removal.cluster.clone(),
        shard: removal.shard.clone(),
        remove: true,
        ..wire::StreamOrder::default()
    }
}

fn slots(range: &SlotRange) -> wire::SlotRange {
    wire::SlotRange {
        first: range.first.into(),
        last: range.last.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, SHOP, before, operation, removal, snapshotter, stream, world};
    use prost::Message;

    fn bytes(world: &World) -> Vec<u8> {
        let streams = orders(world, NOW);
        let orders = wire::SnapshotterOrders {
            works: true,
            streams,
            ..wire::SnapshotterOrders::default()
        };
        orders.encode_to_vec()
    }

    #[test]
    fn the_responding_snapshotter_with_the_lowest_number_is_active() {
        let mut world = world();
        let mut early = snapshotter(1);
        let is_chosen = |world: &World, id| works(world, &snapshotter(id), NOW);
        for (silent_millis, second_works) in [(200, false), (10_000, false), (10_001, true)] {
            early.seen_at = before(silent_millis);
            world.snapshotters = vec![early.clone(), snapshotter(2), snapshotter(3)].into();
            assert!(is_chosen(&world, 1), "it has just reported");
            assert_eq!(is_chosen(&world, 2), second_works, "{silent_millis}");
            assert!(!is_chosen(&world, 3));
        }
        (world.object_store, early.store, early.seen_at) = (Some("one".to_owned()), Some("two".to_owned()), NOW);
        world.snapshotters[0] = early;
        assert!(
            is_chosen(&world, 2),
            "the first writes to another store, so it is refused"
        );
        world.snapshotters.clear();
        assert!(is_chosen(&world, 9), "the first snapshotter of the platform");
    }

    #[test]
    fn a_snapshotter_that_has_the_last_orders_gets_only_their_changes() {
        let (mut sent, mut world) = (Sent::default(), world());
        let mut next = |world: &World, number| {
            let view = View::of(world, &crate::testing::observed(), &crate::Options::default());
            let orders = sent.next(&view, number);
            (
                orders.number,
                (orders.is_partial, orders.streams.len(), orders.withdrawn.len()),
            )
        };
        let (first, sizes) = next(&world, 0);
        assert_eq!(sizes, (false, 2, 0));
        assert_eq!(next(&world, first), (first, (true, 0, 0)));
        world.shards.remove(1);
        let (second, sizes) = next(&world, first);
        assert_eq!(sizes, (true, 0, 1));
        assert_eq!(next(&world, first), (second, (false, 1, 0)), "the answer was lost");
        world.clusters[SHOP].spec.memory_bytes += 1;
        assert_eq!(next(&world, second).1, (true, 1, 0));
    }

    #[test]
    fn orders_are_sorted_by_stream_and_depend_only_on_the_database() {
        let mut world = world();
        let sent = orders(&world, NOW);
        let expected = wire::StreamOrder {
            stream: stream(1).to_bits(),
            tenant: 1,
            cluster: "shop".to_owned(),
            shard: "0001".to_owned(),
            slots: vec![wire::SlotRange { first: 0, last: 8191 }],
            restore_window_seconds: 86_400,
            memory_bytes: 1 << 20,
            archive_bytes_max: 256 << 20,
            stored_bytes_max: 0,
            ..wire::StreamOrder::default()
        };
        assert_eq!((sent.len(), &sent[0]), (2, &expected));
        let before = bytes(&world);
        world.shards.reverse();
        assert_eq!(bytes(&world), before);
        world.clusters[SHOP].state = ClusterState::Deleting;
        assert!(orders(&world, NOW).is_empty(), "no snapshots are made or removed");
    }

    #[test]
    fn a_cluster_whose_creation_failed_is_not_restored_and_its_source_can_be_removed() {
        let mut world = world();
        let source = removal(9);
        world.removals = vec![source.clone()].into();
        world.clusters[SHOP].state = ClusterState::Creating;
        world.shards[0].beginning = Beginning::Restoring(crate::testing::moment(source.stream, before(1000), None));
        let ordered = |world: &World| {
            let orders = orders(world, NOW);
            orders.iter().map(|order| order.remove).collect::<Vec<_>>()
        };
        world.operations = vec![operation(&crate::operations::create_cluster::CreateCluster {})].into();
        assert_eq!(ordered(&world), [false, false]);
        world.operations.clear();
        assert_eq!(ordered(&world), [true], "its source can be removed");
    }

    #[test]
    fn requested_snapshots_must_begin_after_the_request() {
        let mut world = world();
        let begun_from = before(500);
        world.operations = vec![operation(&CreateSnapshots { begun_from })].into();
        assert!(
            orders(&world, NOW)
                .iter()
                .all(|order| order.begun_from_millis == begun_from.as_unix_millis())
        );
    }

    #[test]
    fn a_snapshot_is_ordered_when_a_node_reports_slow_writes() {
        let mut world = world();
        let stream = world.reports[0].replicas[0].stream.to_bits();
        let ahead = WallTime::from_unix_millis(NOW.as_unix_millis() + 1);
        for (due_at, begun_from) in [(before(5), before(5).as_unix_millis()), (ahead, 0)] {
            world.reports[0].replicas[0].snapshot_due_at = Some(due_at);
            for order in orders(&world, NOW) {
                let expected = if order.stream == stream { begun_from } else { 0 };
                assert_eq!(order.begun_from_millis, expected);
            }
        }
    }

    #[test]
    fn the_source_of_a_restore_is_retained_until_the_restore_is_done() {
        let mut world = world();
        world.clusters[SHOP].spec.restore_window_seconds = 60;
        let source = removal(9);
        world.removals = vec![source.clone()].into();
        let is_removed = |world: &World| orders(world, NOW).iter().any(|order| order.remove);
        assert!(is_removed(&world));
        let origin = |stream, at, upto| Beginning::Restoring(crate::testing::moment(stream, at, upto));
        world.shards[0].beginning = origin(source.stream, before(1000), Lsn::new(7));
        world.shards[1].beginning = origin(stream(1), before(7_300_000), None);
        assert!(!is_removed(&world));
        let sent = orders(&world, NOW);
        let moment = wire::Moment {
            stream: source.stream.to_bits(),
            at_millis: before(1000).as_unix_millis(),
            begins_with_snapshot: false,
            upto_lsn: 7,
            slots: Vec::new(),
        };
        assert_eq!(
            sent[0].origin.clone().unwrap().origin,
            Some(wire::origin::Origin::Moments(wire::Moments {
                moments: vec![moment],
                are_parents: false
            }))
        );
        let windows = [sent[0].restore_window_seconds, sent[1].restore_window_seconds];
        assert_eq!(windows, [4 * 3600, 60], "longer than the configured window");
        assert_eq!(sent[0].archive_bytes_max, 2 * sent[1].archive_bytes_max);
        for shard in world.shards.iter_mut() {
            shard.beginning = Beginning::Restored;
        }
        assert!(is_removed(&world));
        assert_eq!(orders(&world, NOW)[0].origin, None);
        world.removals[0].keep_until = WallTime::from_unix_millis(NOW.as_unix_millis() + 1);
        assert!(!is_removed(&world), "its cluster was deleted recently");
    }

    #[test]
    fn near_its_quota_the_shards_of_a_tenant_share_what_deleted_ones_leave() {
        let mut world = world();
        let tenant = world.tenants[0].number;
        let deleted = Removal {
            tenant,
            stored_bytes: 200,
            ..removal(101)
        };
        world.removals = vec![deleted].into();
        (world.saved[0].stored_bytes, world.saved[1].stored_bytes) = (700, 100);
        for (max, share) in [(2002, 0), (1324, 1024), (1000, 688), (300, 50), (100, 1)] {
            world.tenants[0].spec.stored_bytes_max = max;
            let sent = orders(&world, NOW);
            assert_eq!(
                [sent[0].stored_bytes_max, sent[1].stored_bytes_max],
                [share; 2],
                "{max}"
            );
        }
    }

    #[test]
    fn the_orders_have_a_bounded_number_of_removals_of_each_tenant_and_of_all() {
        let removed = |tenants: u32, each: u32| {
            let of_tenant = |number| Removal {
                tenant: tenure_types::TenantId::new(u64::from(number / each)),
                ..removal(1000 + number)
            };
            let mut world = world();
            world.removals = (0..tenants * each).map(of_tenant).collect();
            orders(&world, NOW).iter().filter(|order| order.remove).count()
        };
        assert_eq!(removed(2, 500), 2 * REMOVALS_OF_TENANT_MAX);
        assert_eq!(removed(250, 100), REMOVALS_MAX);
    }

    #[test]
    fn the_files_of_a_tenants_older_deleted_shards_go_early_if_it_has_too_many() {
        let mut world = world();
        let kept_for = |number: u32| Removal {
            tenant: world.tenants[0].number,
            keep_until: WallTime::from_unix_millis(NOW.as_unix_millis() + u64::from(number)),
            ..removal(number)
        };
        world.removals = (101..=104).map(kept_for).collect();
        let mut removed = |replicas_max, memory_bytes_max| {
            let spec = &mut world.tenants[0].spec;
            (spec.replicas_max, spec.memory_bytes_max) = (replicas_max, memory_bytes_max);
            let orders = orders(&world, NOW).into_iter().filter(|order| order.remove);
            orders.map(|order| order.stream).collect::<Vec<_>>()
        };
        assert_eq!(removed(4, 3), [0; 0]);
        assert_eq!(removed(3, 3), [stream(101).to_bits()]);
        assert_eq!(removed(4, 2), [stream(101).to_bits(), stream(102).to_bits()]);
    }
}

//! Focus: the clusters that a control loop must check, so that its cost grows with activity and not with the size of the platform.
//! Guarantees that a cluster is in focus from any change of its rows or reports until the loop drops it. All clusters are in focus when a
//! node is lost or returns, and once a minute for time-based rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tenure_control_model::{Cluster, ClusterId, Replica, Shard, TenantKey, World};
use tenure_types::{BootTime, NodeId};

use super::View;

/// Maximum interval between two rounds over all clusters.
const ALL_INTERVAL: Duration = Duration::from_secs(60);

/// State of a loop between two rounds. The first round has all clusters.
#[derive(Debug, Default)]
pub(crate) struct Focus {
    /// World and live nodes of the last round, and the time of the last round with all clusters.
    last: Option<(World, Vec<NodeId>, BootTime)>,
    kept: BTreeSet<ClusterId>,
}

impl Focus {
    /// Begins a round. Returns the view with the clusters that were kept or have changed, including deleted ones.
    pub(crate) fn next(&mut self, view: &View) -> View {
        let live = Vec::from_iter(view.nodes.iter().filter_map(|node| Some(view.report_of(node.id)?.node)));
        let last = self.last.take();
        let last = last.filter(|(_, known, at)| *known == live && view.boot.elapsed_since(*at) < ALL_INTERVAL);
        let mut clusters = std::mem::take(&mut self.kept);
        if let Some((world, ..)) = &last {
            clusters.extend(view.changed_clusters(world));
            clusters.extend(view.reported_clusters(world));
        }
        self.last = Some((
            view.world.clone(),
            live,
            last.as_ref().map_or(view.boot, |(.., at)| *at),
        ));
        View {
            focus: last.map(|_| Arc::new(clusters)),
            ..view.clone()
        }
    }

    /// Keeps clusters in focus for the next round.
    pub(crate) fn keep<'a>(&mut self, clusters: impl IntoIterator<Item = &'a Cluster>) {
        self.kept.extend(clusters.into_iter().map(|cluster| cluster.id));
    }

    /// Begins a round, and keeps all clusters that are not [quiet](View::is_quiet).
    pub(crate) fn next_until_quiet(&mut self, view: &View) -> View {
        let view = self.next(view);
        self.keep(view.clusters_in_focus().filter(|cluster| !view.is_quiet(cluster)));
        view
    }
}

impl View {
    /// Returns a key that sorts the tenant first which has waited longest.
    pub(crate) fn turn_of(&self, tenant: TenantKey) -> u64 {
        self.turns.get(&Some(tenant)).copied().unwrap_or(0)
    }

    /// Returns the clusters in focus, by the turns of their tenants and then by id. So a reconciler that makes one change in a pass serves
    /// tenants in turns.
    pub(crate) fn clusters_in_focus(&self) -> impl Iterator<Item = &Cluster> {
        let ids = self.focus.iter().flat_map(|ids| ids.iter());
        let all = self.focus.is_none().then_some(&self.clusters).into_iter().flatten();
        let mut all = Vec::from_iter(all.chain(ids.filter_map(|id| self.cluster(*id))));
        if !self.turns.is_empty() {
            all.sort_by_cached_key(|cluster| self.turn_of(cluster.tenant));
        }
        all.into_iter()
    }

    /// Returns their shards in all stages.
    pub(crate) fn shards_in_focus(&self) -> impl Iterator<Item = &Shard> {
        self.clusters_in_focus()
            .flat_map(|cluster| self.all_shards_of(cluster.id))
    }

    /// Returns their replicas, including those that are leaving.
    pub(crate) fn replicas_in_focus(&self) -> impl Iterator<Item = &Replica> {
        self.shards_in_focus().flat_map(|shard| self.replicas_of(shard.id))
    }

    /// Whether a cluster is in focus, or was deleted since the last round.
    pub(crate) fn is_in_focus(&self, cluster: ClusterId) -> bool {
        self.focus.as_ref().is_none_or(|ids| ids.contains(&cluster))
    }

    /// Removes the entries of clusters that were deleted since the last round.
    pub(crate) fn forget_deleted<T>(&self, entries: &mut BTreeMap<ClusterId, T>) {
        let Some(ids) = &self.focus else {
            return entries.retain(|id, _| self.cluster(*id).is_some());
        };
        for id in ids.iter().filter(|id| self.cluster(**id).is_none()) {
            entries.remove(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_control_model::Standing;
    use tenure_types::WallTime;

    use super::*;
    use crate::Options;
    use crate::testing::{SHOP, observed, world};

    fn names(view: &View) -> Vec<&str> {
        view.clusters_in_focus().map(|cluster| cluster.name.as_str()).collect()
    }

    #[test]
    fn a_cluster_is_in_focus_after_each_kind_of_change() {
        let changes: [fn(&mut World); 7] = [
            |world| world.clusters[SHOP].seed += 1,
            |world| world.tenants[0].spec.replicas_max += 1,
            |world| world.shards[0].preferred = NodeId::new(9),
            |world| drop(world.replicas.remove(0)),
            |world| world.saved[0].stored_bytes += 1,
            |world| world.reports[0].replicas[0].standing = Standing::Broken,
            |world| world.gateway.shared_port = Some(1),
        ];
        for (number, change) in changes.into_iter().enumerate() {
            let (mut focus, mut view) = (Focus::default(), View::of(&world(), &observed(), &Options::default()));
            assert_eq!(names(&focus.next(&view)), ["shop"]);
            view.world.reports[0].forwarded_clients += 1;
            assert!(names(&focus.next(&view)).is_empty());
            change(&mut view.world);
            assert_eq!(names(&focus.next(&view)), ["shop"], "change {number}");
            assert!(names(&focus.next(&view)).is_empty());
        }
    }

    #[test]
    fn all_clusters_are_in_focus_when_a_node_is_lost_and_once_a_minute() {
        let (mut focus, mut view) = (Focus::default(), View::of(&world(), &observed(), &Options::default()));
        focus.next(&view);
        view.world.nodes[0].seen_at = WallTime::from_unix_millis(0);
        assert!(focus.next(&view).focus.is_none());
        assert!(focus.next(&view).focus.is_some());
        view.boot = view.boot.saturating_add(ALL_INTERVAL);
        assert!(focus.next(&view).focus.is_none());
    }

    #[test]
    fn a_cluster_that_is_awake_stays_in_focus() {
        let (mut focus, view) = (Focus::default(), View::of(&world(), &observed(), &Options::default()));
        for _ in 0..3 {
            assert_eq!(names(&focus.next_until_quiet(&view)), ["shop"]);
        }
    }
}

//! Resources of the data nodes, for placement.
//! Guarantees the same inventory as one that is computed from the whole world. Computes only the clusters that differ from the last call.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use tenure_control_model::{Allocation, Cluster, ClusterId, Inventory};

use super::{Focus, View};
use crate::text::data_node;

/// Allocations of each cluster in the view of the last call.
#[derive(Debug, Default)]
pub struct Allocations(Mutex<(Focus, BTreeMap<ClusterId, Vec<Allocation>>)>);

impl View {
    /// Returns the name of each data node, and `clients` for the ports of URLs, with the numbers of ports that are in use, resting and free.
    pub(crate) fn port_pools(&self, inventory: &Inventory) -> impl Iterator<Item = (String, [usize; 3])> {
        let nodes = inventory.ports().map(|(node, counts)| (data_node(node), counts));
        nodes.chain([("clients".to_owned(), self.options.clients.count_ports(self))])
    }

    /// Returns the resources of all nodes.
    pub(crate) fn inventory(&self) -> Inventory {
        let (focus, known) = &mut *self.allocations.0.lock().unwrap_or_else(PoisonError::into_inner);
        let view = focus.next(self);
        view.forget_deleted(known);
        let of = |cluster| Allocation::of(&view, cluster, |shard, _| view.promised_bytes(shard));
        known.extend(view.clusters_in_focus().map(|cluster| (cluster.id, of(cluster))));
        // Keep these in focus: they count for less once the log confirms their sleep, and that changes no row.
        let may_shrink = |cluster: &&Cluster| {
            view.options.sleep_overcommit.get() > 1 && cluster.spec.sleep_after().is_some() && !view.is_quiet(cluster)
        };
        focus.keep(view.clusters_in_focus().filter(may_shrink));
        Inventory::with(&view, |node| view.is_alive(node.id), known.values().flatten().copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;
    use crate::testing::{SHOP, observed, world};

    #[test]
    fn the_inventory_follows_every_change_in_both_directions() {
        let first = View::of(&world(), &observed(), &Options::default());
        let (mut larger, mut smaller, mut empty) = (first.clone(), first.clone(), first.clone());
        larger.world.clusters[SHOP].spec.memory_bytes *= 2;
        smaller.world.replicas.pop();
        (empty.world.clusters, empty.world.shards, empty.world.replicas) = Default::default();
        for view in [&first, &larger, &smaller, &first, &empty, &larger] {
            assert_eq!(view.inventory(), Inventory::of(view, |node| view.is_alive(node.id)));
        }
    }
}

//! Applies a new layout to a running node.
//! Guarantees that the node hosts what the layout says, and nothing else. A part that can't be applied is refused on its own, with the
//! reason, and doesn't affect the rest. A refused cluster stays unchanged. Applying the same layout again only retries what failed
//! before, even if the earlier call was cancelled.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tenure_types::StreamId;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tracing::{info, warn};

use super::DataNode;
use super::host_error::HostError;
use super::hosted::{HostedCluster, HostedReplica, Identity, Inventory};
use crate::cluster_name::ClusterName;
use crate::gateway::ClosedPorts;
use crate::layout::{GatewayLayout, Layout, ShardLayout};
use crate::listener;
use crate::replica::{Refused, error_chain};
use crate::room::Reservation;
use crate::worker::{Order, Removing};

/// Sends an order without waiting, because the thread may be busy for long, and other tenants have orders, too.
fn order(orders: &mpsc::Sender<Order>, order: Order) -> Result<(), HostError> {
    orders.try_send(order).map_err(|_| HostError::Busy)
}

impl DataNode {
    /// Hosts what the layout says. Returns the parts that were refused, which can succeed in a later call. `unchanged`:
    /// clusters with an invalid new configuration, which keep their current one. Waits for the removal of a replica only if
    /// its stream is needed, and at most for 10 s.
    pub async fn apply(&self, mut layout: Layout, unchanged: &BTreeSet<ClusterName>) -> Vec<Refused> {
        let mut inventory = self.hosted.lock().await;
        let mut refused = Vec::new();
        let gateway = std::mem::take(&mut layout.gateway);
        refused.extend(
            self.forward(gateway)
                .err()
                .map(|error| Refused::of_node(error_chain(&error))),
        );
        let clusters = check_clusters(&inventory, layout, unchanged, &mut refused);
        let wanted = self.wanted(&clusters, &mut refused);
        let reservation = |(stream, (_, cluster, _)): (&StreamId, &Wanted)| {
            let (bytes, is_held) = (
                cluster.layout.reserved_bytes(*stream),
                cluster.layout.sleeps_after(*stream).is_none(),
            );
            (*stream, Reservation { bytes, is_held })
        };
        self.shared.room.replace(wanted.iter().map(reservation).collect());
        // Shared by all replicas, so that a tenant with a busy thread delays the others only once.
        let deadline = Instant::now() + self.removal_timeout;
        // 1. Update clusters, so that existing replicas know of new ones. 2. Remove replicas. 3. Add replicas, which may need the ports of
        // removed ones. If this is cancelled, the next call finds the remaining differences.
        self.update_clusters(&mut inventory, clusters, &mut refused);
        self.remove_unwanted(&mut inventory, &wanted, &mut refused);
        for (stream, (identity, cluster, shard)) in unblocked_first(&inventory, wanted) {
            if let Err(error) = self
                .host_replica(&mut inventory, &identity, &cluster, &shard, deadline)
                .await
            {
                warn!(cluster = %identity.cluster.name, %stream, %error, "could not host a shard");
                refused.push(Refused::new(identity.cluster, Some(stream), &error));
            }
        }
        self.plugins.send_replace(inventory.plugins());
        refused
    }

    /// Accepts clients at these stable addresses, and nowhere else.
    fn forward(&self, layout: GatewayLayout) -> Result<(), ClosedPorts> {
        self.shared.forwarders.set(&layout);
        self.gateway.apply(layout)
    }

    /// Returns the replicas of these clusters that belong on this node.
    fn wanted(
        &self,
        clusters: &BTreeMap<ClusterName, HostedCluster>,
        refused: &mut Vec<Refused>,
    ) -> BTreeMap<StreamId, Wanted> {
        let mut wanted: BTreeMap<StreamId, Wanted> = BTreeMap::new();
        for cluster in clusters.values() {
            for shard in cluster.layout.all_shards() {
                let Some(identity) = Identity::of(&cluster.layout, shard, self.shared.node) else {
                    continue;
                };
                match wanted.entry(shard.stream) {
                    Entry::Vacant(free) => {
                        free.insert((identity, cluster.clone(), shard.clone()));
                    }
                    Entry::Occupied(_) => {
                        let error = HostError::StreamTaken {
                            cluster: cluster.layout.name.clone(),
                            shard: shard.name.clone(),
                            stream: shard.stream,
                        };
                        refused.push(Refused::new(identity.cluster, Some(shard.stream), &error));
                    }
                }
            }
        }
        wanted
    }

    /// Sends changed clusters to the workers. If a worker can't take the order, the cluster stays unchanged.
    fn update_clusters(
        &self,
        inventory: &mut Inventory,
        clusters: BTreeMap<ClusterName, HostedCluster>,
        refused: &mut Vec<Refused>,
    ) {
        let mut known = std::mem::take(&mut inventory.clusters);
        for (name, cluster) in clusters {
            let before = known.remove(&name);
            if before.as_ref().is_some_and(|before| before.is_same(&cluster)) {
                inventory.clusters.insert(name, cluster);
                continue;
            }
            let workers = inventory.workers.iter().filter(|(id, _)| id.tenant == name.tenant);
            let results = workers.map(|(id, orders)| {
                inventory.check_answers(*id)?;
                order(
                    orders,
                    Order::Cluster(
                        Arc::clone(&cluster.layout),
                        cluster.tls.clone(),
                        cluster.plugins.clone(),
                    ),
                )
            });
            match results.collect::<Result<(), HostError>>() {
                Ok(()) => drop(inventory.clusters.insert(name, cluster)),
                Err(error) => {
                    refused.push(Refused::new(name.clone(), None, &error));
                    inventory.clusters.extend(before.map(|before| (name, before)));
                }
            }
        }
    }

    /// Removes replicas that the layout no longer has, or has with another identity.
    fn remove_unwanted(
        &self,
        inventory: &mut Inventory,
        wanted: &BTreeMap<StreamId, Wanted>,
        refused: &mut Vec<Refused>,
    ) {
        inventory
            .removals
            .retain(|_, done| matches!(done.try_recv(), Err(oneshot::error::TryRecvError::Empty)));
        let is_wanted = |stream: &StreamId, replica: &HostedReplica| {
            wanted
                .get(stream)
                .is_some_and(|(identity, ..)| *identity == replica.identity)
        };
        let unwanted = inventory
            .replicas
            .iter()
            .filter(|(stream, replica)| !is_wanted(stream, replica));
        let unwanted: Vec<_> = unwanted.map(|(stream, replica)| (*stream, replica.clone())).collect();
        for (stream, replica) in unwanted {
            // Before the order: the worker drops this handle at once, but another one of the same socket only later.
            let listener = replica.listener.upgrade();
            let (_done, done) = oneshot::channel();
            let remove = |orders: &mpsc::Sender<Order>| {
                let _orders = orders.clone();
                order(orders, Order::Remove(stream, Removing { _done, _orders }))
            };
            if let Some(Err(error)) = inventory.workers.get(&replica.worker).map(remove) {
                refused.push(Refused::new(replica.identity.cluster, Some(stream), &error));
                continue;
            }
            info!(cluster = %replica.identity.cluster.name, %stream, "removing a shard");
            inventory.replicas.remove(&stream);
            // The worker may be busy for long, and another tenant may be given the port.
            if let Some(listener) = listener {
                listener::close(&listener);
            }
            self.shared.forwarders.entrances().close(stream);
            inventory.removals.insert(stream, done);
        }
        inventory.stop_idle_workers();
        self.publish(inventory);
    }

    async fn host_replica(
        &self,
        inventory: &mut Inventory,
        identity: &Identity,
        cluster: &HostedCluster,
        shard: &ShardLayout,
        deadline: Instant,
    ) -> Result<(), HostError> {
        let stream = shard.stream;
        if inventory
            .replicas
            .get(&stream)
            .is_some_and(|replica| replica.identity == *identity)
        {
            return Ok(());
        }
        let worker = inventory.least_loaded_worker(identity.cluster.tenant);
        inventory.check_answers(worker)?;
        // Two replicas of one stream would conflict: the removal of the first would also remove the second.
        if let Some(done) = inventory.removals.get_mut(&stream) {
            let blocked = |_| HostError::Blocked {
                cluster: cluster.layout.name.clone(),
                shard: shard.name.clone(),
            };
            let _closed = tokio::time::timeout_at(deadline, done).await.map_err(blocked)?;
            inventory.removals.remove(&stream);
        }
        let hosted = inventory.bind(cluster, shard, identity)?;
        let listener = Arc::downgrade(&hosted.listener);
        let running = inventory
            .handles
            .get(&worker)
            .and_then(|handle| handle.orders.upgrade());
        let orders = match running {
            Some(orders) => orders,
            None => self.start_worker(inventory, worker, &cluster.layout.tenant_name)?,
        };
        order(&orders, Order::Host(Box::new(hosted)))?;
        inventory.workers.insert(worker, orders);
        inventory.replicas.insert(
            stream,
            HostedReplica {
                worker,
                listener,
                identity: identity.clone(),
            },
        );
        self.publish(inventory);
        info!(cluster = %identity.cluster.name, %stream, port = identity.port, ?worker, "hosting a shard");
        Ok(())
    }
}

/// Replica that belongs on this node, with its cluster and its shard.
type Wanted = (Identity, HostedCluster, ShardLayout);

/// Checks the clusters of a layout. Invalid ones keep their current configuration.
fn check_clusters(
    inventory: &Inventory,
    layout: Layout,
    unchanged: &BTreeSet<ClusterName>,
    refused: &mut Vec<Refused>,
) -> BTreeMap<ClusterName, HostedCluster> {
    let mut clusters = BTreeMap::new();
    let mut retained: BTreeSet<ClusterName> = unchanged.clone();
    for cluster in layout.clusters {
        let name = ClusterName::of(&cluster);
        let before = inventory.clusters.get(&name);
        let follows = |before: &HostedCluster| cluster.check_after(&before.layout);
        let checked = cluster.check().and_then(|()| before.map_or(Ok(()), follows));
        match checked
            .map_err(HostError::from)
            .and_then(|()| HostedCluster::of(cluster, before))
        {
            Ok(cluster) => {
                clusters.insert(name, cluster);
            }
            Err(error) => {
                warn!(cluster = %name.name, %error, "could not apply the configuration of a cluster");
                refused.push(Refused::new(name.clone(), None, &error));
                retained.insert(name);
            }
        }
    }
    for name in retained {
        if let Some(before) = inventory.clusters.get(&name) {
            clusters.entry(name).or_insert_with(|| before.clone());
        }
    }
    clusters
}

/// Sorts replicas that wait for a removal last.
fn unblocked_first(inventory: &Inventory, wanted: BTreeMap<StreamId, Wanted>) -> Vec<(StreamId, Wanted)> {
    let mut wanted: Vec<_> = wanted.into_iter().collect();
    wanted.sort_by_key(|(stream, _)| inventory.removals.contains_key(stream));
    wanted
}

//! Applies a new layout, or a part of one, to a running node.
//! Guarantees that the node hosts what the layout says, and nothing else. A part that can't be applied is refused on its own, with the
//! reason, and doesn't affect the rest. A refused cluster stays unchanged. Applying the same layout again only retries what failed
//! before, even if the earlier call was cancelled.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use tenure_tenant::error_chain;
use tenure_tenant::messages::Refused;
use tenure_types::StreamId;
use tokio::task::yield_now;
use tokio::time::timeout_at;
use tracing::{info, warn};

use super::DataNode;
use super::host_error::HostError;
use super::hosted::{HostedCluster, Identity, Inventory};
use crate::layout::{ClusterLayout, ClusterName, GatewayLayout, Layout, Scope};
use crate::room::Reservation;
use crate::tenants::Undelivered;

/// Time for which a change of a cluster waits for its tenant, before the node goes on with others. A process that runs takes a millisecond.
pub(super) const CONFIRM_TIMEOUT: Duration = Duration::from_millis(500);

/// Replicas that belong on this node.
type Wanted = BTreeMap<StreamId, (Identity, Reservation)>;

impl DataNode {
    /// Hosts what the layout says. Returns the parts that were refused, which can succeed in a later call. `unchanged`:
    /// clusters with an invalid new configuration, which keep their current one. Waits for the removal of a replica only if
    /// its stream is needed, and no longer than for a change.
    pub async fn apply(&self, layout: Layout, unchanged: &BTreeSet<ClusterName>) -> Vec<Refused> {
        self.apply_part(layout, &Scope::default(), unchanged, || ()).await
    }

    /// Like [`Self::apply`], but leaves alone what is out of scope. Calls `configured` once each tenant finds its new
    /// configurations before any later order, such as a renewal of the lease on its users.
    pub(crate) async fn apply_part(
        &self,
        layout: Layout,
        scope: &Scope,
        unchanged: &BTreeSet<ClusterName>,
        configured: impl FnOnce(),
    ) -> Vec<Refused> {
        if self.hosted.lock().await.is_stopping {
            let mut refused = Vec::new();
            let clusters = self.check_clusters(layout.clusters, unchanged, &mut refused).await;
            update_clusters(&mut *self.hosted.lock().await, clusters, scope);
            configured();
            return refused;
        }
        let GatewayLayout { peers, host, .. } = &layout.gateway;
        (self.tenants).change_platform(|platform| (platform.peers, platform.host) = (peers.clone(), host.clone()));
        let process = &self.tenants.process;
        process.lobby.resize(super::seats_among(peers.len(), &process.settings));
        let closed = self.gateway.apply(layout.gateway, scope.routes.as_ref()).await.err();
        let mut refused = Vec::from_iter(closed.map(|error| Refused::of_node(error_chain(&error))));
        let clusters = self.check_clusters(layout.clusters, unchanged, &mut refused).await;
        let wanted = self.wanted(&clusters, &mut refused);
        // 1. Update clusters, so that existing replicas know of new ones. 2. Remove replicas. 3. Add replicas, which may need the ports of
        // removed ones. If this is cancelled, the next call finds the remaining differences.
        let mut inventory = self.hosted.lock().await;
        self.reserve(&inventory, &wanted);
        update_clusters(&mut inventory, clusters, scope);
        remove_unwanted(&mut inventory, &wanted, scope);
        configured();
        let mut wanted = Vec::from_iter(wanted);
        wanted.sort_by_key(|(stream, _)| inventory.removals.contains_key(stream));
        drop(inventory);
        for (stream, (identity, reservation)) in wanted {
            if let Err(error) = self.host_replica(stream, &identity, reservation).await {
                warn!(cluster = %identity.cluster.name, %stream, %error, "could not host a shard");
                refused.push(Refused::new(identity.cluster, Some(stream), &error));
            }
        }
        self.plugins.send_replace(self.hosted.lock().await.plugins());
        refused.extend(self.unconfirmed(scope).await);
        refused
    }

    /// Waits for the tenants that have just got a change. Returns the clusters in scope whose tenants have not taken theirs.
    async fn unconfirmed(&self, scope: &Scope) -> Vec<Refused> {
        let sent = self.hosted.lock().await.unconfirmed.clone();
        join_all(
            sent.into_values()
                .map(|(at, confirmed)| timeout_at(at + CONFIRM_TIMEOUT, confirmed)),
        )
        .await;
        let unconfirmed = &mut self.hosted.lock().await.unconfirmed;
        unconfirmed.retain(|_, (_, confirmed)| confirmed.clone().now_or_never().is_none());
        let names = unconfirmed.keys().filter(|name| scope.has(name));
        names
            .map(|name| Refused::new(name.clone(), None, &Undelivered::Busy))
            .collect()
    }

    /// Checks the clusters of a layout. Invalid ones keep their current configuration.
    async fn check_clusters(
        &self,
        layouts: Vec<ClusterLayout>,
        unchanged: &BTreeSet<ClusterName>,
        refused: &mut Vec<Refused>,
    ) -> BTreeMap<ClusterName, HostedCluster> {
        let (mut clusters, mut retained) = (BTreeMap::new(), unchanged.clone());
        for cluster in layouts {
            let name = ClusterName::of(&cluster);
            let before = self.hosted.lock().await.clusters.get(&name).cloned();
            let follows = |before: &HostedCluster| cluster.check_after(&before.layout);
            let checked = cluster.check().and_then(|()| before.as_ref().map_or(Ok(()), follows));
            match checked
                .map_err(HostError::from)
                .and_then(|()| HostedCluster::of(cluster, before.as_ref(), &self.plugin_service))
            {
                Ok(cluster) => drop(clusters.insert(name, cluster)),
                Err(error) => {
                    warn!(cluster = %name.name, %error, "could not apply the configuration of a cluster");
                    refused.push(Refused::new(name.clone(), None, &error));
                    retained.insert(name);
                }
            }
            // Thousands take a second, in which the node has to report.
            yield_now().await;
        }
        let inventory = self.hosted.lock().await;
        for name in retained {
            if let Some(before) = inventory.clusters.get(&name) {
                clusters.entry(name).or_insert_with(|| before.clone());
            }
        }
        clusters
    }

    /// Returns the replicas of these clusters that belong on this node.
    fn wanted(&self, clusters: &BTreeMap<ClusterName, HostedCluster>, refused: &mut Vec<Refused>) -> Wanted {
        let mut wanted = Wanted::new();
        for layout in clusters.values().map(|cluster| &cluster.layout) {
            for shard in layout.all_shards() {
                let (stream, Some(identity)) = (shard.stream, Identity::of(layout, shard, self.id())) else {
                    continue;
                };
                match wanted.entry(stream) {
                    Entry::Vacant(free) => {
                        let (bytes, may_sleep) = (
                            layout.reserved_bytes(stream, self.id()),
                            layout.sleeps_after(stream).is_some(),
                        );
                        free.insert((identity, Reservation { bytes, may_sleep }));
                    }
                    Entry::Occupied(_) => {
                        let (cluster, shard) = (layout.name.clone(), shard.name.clone());
                        let error = HostError::StreamTaken { cluster, shard, stream };
                        refused.push(Refused::new(identity.cluster, Some(stream), &error));
                    }
                }
            }
        }
        wanted
    }

    /// Updates the reservations of the replicas that stay.
    fn reserve(&self, inventory: &Inventory, wanted: &Wanted) {
        for (stream, (identity, reservation)) in wanted {
            if inventory
                .replicas
                .get(stream)
                .is_some_and(|replica| replica.can_become(identity))
            {
                self.tenants.services.room.set(*stream, *reservation);
            }
        }
    }

    async fn host_replica(
        &self,
        stream: StreamId,
        identity: &Identity,
        reservation: Reservation,
    ) -> Result<(), HostError> {
        // Two replicas of one stream would conflict: the removal of the first would also remove the second.
        let removal = self.hosted.lock().await.removal_of(stream)?;
        if let Some((began, done)) = removal {
            let blocked = |_| HostError::Blocked {
                cluster: identity.cluster.name.clone(),
                shard: identity.shard.clone(),
            };
            let _closed = timeout_at(began + self.removal_timeout, done).await.map_err(blocked)?;
        }
        let mut inventory = self.hosted.lock().await;
        let is_new = !inventory.replicas.contains_key(&stream);
        if is_new {
            self.tenants.services.room.set(stream, reservation);
        }
        let hosted = inventory.host(stream, identity);
        if is_new && hosted.is_err() {
            self.tenants.services.room.remove(stream);
        }
        hosted
    }
}

/// Replaces the clusters in scope.
fn update_clusters(inventory: &mut Inventory, clusters: BTreeMap<ClusterName, HostedCluster>, scope: &Scope) {
    (inventory.clusters).retain(|name, _| !scope.has(name) || clusters.contains_key(name));
    for (name, cluster) in clusters {
        inventory.configure(name, cluster);
    }
}

/// Removes the replicas in scope that the layout no longer has, or has with another identity.
fn remove_unwanted(inventory: &mut Inventory, wanted: &Wanted, scope: &Scope) {
    inventory
        .removals
        .retain(|_, (_, done)| done.clone().now_or_never().is_none());
    let mut unwanted = Vec::new();
    for (stream, replica) in &mut inventory.replicas {
        if scope.has(&replica.identity.cluster) {
            match wanted.get(stream).filter(|(identity, _)| replica.can_become(identity)) {
                Some((identity, _)) => replica.identity.clone_from(identity),
                None => unwanted.push((*stream, replica.identity.cluster.clone())),
            }
        }
    }
    for (stream, cluster) in unwanted {
        info!(cluster = %cluster.name, %stream, "removing a shard");
        inventory.remove(stream);
    }
    inventory.close_unused_ports();
}

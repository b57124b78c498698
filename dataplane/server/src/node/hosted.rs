//! Inventory of a data node: its clusters, replicas and workers.
//! Plain data with queries. Binds ports, but sends no orders.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::num::NonZeroUsize;
use std::sync::{Arc, Weak};

use rustls::ServerConfig;
use tenure_types::{NodeId, StreamId, TenantId};
use tokio::sync::{mpsc, oneshot};

use super::host_error::HostError;
use crate::cluster_name::ClusterName;
use crate::layout::{ClusterLayout, ShardLayout};
use crate::plugin::Attached;
use crate::worker::{NewReplica, Order, Stuck, WorkerHandle, WorkerId};
use crate::{listener, tls};

/// Clusters, replicas and workers of a node.
#[derive(Debug)]
pub(super) struct Inventory {
    /// Maximum number of workers for each tenant.
    workers_max: usize,
    /// Address on which all ports listen.
    listen: IpAddr,
    /// Order channel of each worker with replicas. A worker ends when it is removed here, and its removals are complete.
    pub(super) workers: BTreeMap<WorkerId, mpsc::Sender<Order>>,
    /// All workers that may still run.
    pub(super) handles: BTreeMap<WorkerId, WorkerHandle>,
    pub(super) clusters: BTreeMap<ClusterName, HostedCluster>,
    pub(super) replicas: BTreeMap<StreamId, HostedReplica>,
    /// Replicas that are being removed. The channel closes when that is complete.
    pub(super) removals: BTreeMap<StreamId, oneshot::Receiver<Infallible>>,
}

/// Cluster with its current configuration.
#[derive(Debug, Clone)]
pub(super) struct HostedCluster {
    pub(super) layout: Arc<ClusterLayout>,
    pub(super) tls: Option<Arc<ServerConfig>>,
    /// Separate from the layout, because connections keep the layout for longer than a plugin is attached.
    pub(super) plugins: Vec<Arc<Attached>>,
}

/// Replica and its worker.
#[derive(Debug, Clone)]
pub(super) struct HostedReplica {
    pub(super) worker: WorkerId,
    pub(super) listener: Weak<TcpListener>,
    pub(super) identity: Identity,
}

/// Properties that never change during the life of a replica. If one of them differs, it is another replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) cluster: ClusterName,
    pub(super) shard: String,
    pub(super) port: u16,
    /// Hash seed of its image.
    seed: u64,
}

impl Inventory {
    pub(super) fn new(workers_max: NonZeroUsize, listen: IpAddr) -> Self {
        Self {
            listen,
            workers_max: workers_max.get(),
            workers: BTreeMap::new(),
            handles: BTreeMap::new(),
            clusters: BTreeMap::new(),
            replicas: BTreeMap::new(),
            removals: BTreeMap::new(),
        }
    }

    /// Binds the port of a replica.
    pub(super) fn bind(
        &self,
        cluster: &HostedCluster,
        shard: &ShardLayout,
        identity: &Identity,
    ) -> Result<NewReplica, HostError> {
        if self.replicas.contains_key(&shard.stream) {
            return Err(HostError::StreamTaken {
                cluster: cluster.layout.name.clone(),
                shard: shard.name.clone(),
                stream: shard.stream,
            });
        }
        let address = SocketAddr::new(self.listen, identity.port);
        let listener = listener::open(address).map_err(|source| HostError::Port {
            cluster: cluster.layout.name.clone(),
            shard: shard.name.clone(),
            address,
            source,
        })?;
        Ok(NewReplica {
            listener: Arc::new(listener),
            cluster: Arc::clone(&cluster.layout),
            shard: shard.clone(),
            tls: cluster.tls.clone(),
            plugins: cluster.plugins.clone(),
        })
    }

    /// Returns the worker of a tenant with the fewest replicas. It may not have been started yet.
    pub(super) fn least_loaded_worker(&self, tenant: TenantId) -> WorkerId {
        let replicas_of = |number: &usize| {
            let id = WorkerId {
                tenant,
                number: *number,
            };
            self.replicas.values().filter(|replica| replica.worker == id).count()
        };
        let number = (0..self.workers_max).min_by_key(replicas_of).unwrap_or(0);
        WorkerId { tenant, number }
    }

    /// Stops the workers without replicas.
    pub(super) fn stop_idle_workers(&mut self) {
        let replicas = &self.replicas;
        self.workers
            .retain(|id, _| replicas.values().any(|replica| replica.worker == *id));
        self.handles.retain(|_, handle| handle.orders.strong_count() > 0);
    }

    /// Fails if a worker is stuck. Its queue must keep room for removals.
    pub(super) fn check_answers(&self, worker: WorkerId) -> Result<(), Stuck> {
        let is_stuck = self
            .handles
            .get(&worker)
            .is_some_and(|handle| handle.watched.is_stuck());
        if is_stuck { Err(Stuck) } else { Ok(()) }
    }

    /// Returns the plugins of all clusters that have a replica here.
    pub(super) fn plugins(&self) -> Vec<Arc<Attached>> {
        let clusters = self.replicas.values().map(|replica| &replica.identity.cluster);
        let hosted: BTreeSet<_> = clusters.collect();
        let clusters = self.clusters.iter().filter(|(name, _)| hosted.contains(name));
        let all = clusters.flat_map(|(_, cluster)| cluster.plugins.iter());
        all.filter(|attached| attached.module().is_some()).cloned().collect()
    }

    /// Returns the streams of all replicas, with their clusters.
    pub(super) fn streams(&self) -> BTreeMap<StreamId, ClusterName> {
        let replicas = self.replicas.iter();
        replicas
            .map(|(stream, replica)| (*stream, replica.identity.cluster.clone()))
            .collect()
    }
}

impl HostedCluster {
    /// Whether layout and plugins are the same, so that workers need no update.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let mut plugins = self.plugins.iter().zip(&other.plugins);
        let same_plugins = self.plugins.len() == other.plugins.len() && plugins.all(|(one, two)| Arc::ptr_eq(one, two));
        self.layout == other.layout && same_plugins
    }

    /// Creates a cluster from a valid layout. Keeps the TLS configuration if the certificates are the same, so that TLS sessions can be
    /// resumed.
    pub(super) fn of(mut layout: ClusterLayout, before: Option<&Self>) -> Result<Self, HostError> {
        let attached = before.map(|before| before.plugins.as_slice()).unwrap_or_default();
        let plugins = Attached::all(&layout, attached);
        layout.plugins = Vec::new();
        let authorities = layout.users.authorities_pem();
        let reusable = before
            .filter(|before| before.layout.tls == layout.tls && before.layout.users.authorities_pem() == authorities);
        let tls = match (reusable, &layout.tls) {
            (Some(reusable), _) => reusable.tls.clone(),
            (None, shown) => {
                let config = shown
                    .as_ref()
                    .map(|shown| tls::server_config(shown, authorities))
                    .transpose();
                config.map_err(|source| HostError::Tls {
                    cluster: layout.name.clone(),
                    source,
                })?
            }
        };
        Ok(Self {
            layout: Arc::new(layout),
            tls,
            plugins,
        })
    }
}

impl Identity {
    /// Returns the identity of the replica on this node, or `None` if the node doesn't host the shard.
    pub(super) fn of(cluster: &ClusterLayout, shard: &ShardLayout, node: NodeId) -> Option<Self> {
        Some(Self {
            cluster: ClusterName::of(cluster),
            shard: shard.name.clone(),
            port: shard.address_on(node)?.port,
            seed: cluster.seed,
        })
    }
}

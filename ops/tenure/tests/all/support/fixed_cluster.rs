//! A cluster for tests that run no control plane.
//! It is written to the desired state of each data node, as if a control plane had sent it before it went down. So the
//! nodes start in the same way as in production. The cluster never changes, and has no stable address. So the nodes need
//! no lease on its users, which would stop one that is cut off from the log before the leases of its shards could be tested.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use sha2::{Digest, Sha256};
use tenure_devcluster::{Authority, DataNodes, LogNodes};
use tenure_engine::SLOTS;
use tenure_log::{Create, Log};
use tenure_server::{DesiredFile, Users};
use tenure_types::{ClusterSpec, GroupId, NodeId, StreamId, TenantId, TenantSpec};
use tenure_wire::control_v1 as wire;

use super::log_client::log_client;
use super::wait::until;

pub(crate) const PASSWORD: &str = "a password";

/// Options of the cluster `demo`.
pub(crate) struct FixedCluster {
    pub(crate) shards: u16,
    /// Number of replicas per shard, besides the primary.
    pub(crate) replicas: u8,
    /// Whether clients use neither TLS nor the [`PASSWORD`].
    pub(crate) is_plain: bool,
    pub(crate) spec: ClusterSpec,
}

/// Stream and nodes of a shard.
pub(crate) struct FixedShard {
    pub(crate) stream: StreamId,
    /// Nodes with their addresses for clients. The first one is the first primary.
    pub(crate) replicas: Vec<(NodeId, SocketAddr)>,
}

impl FixedCluster {
    pub(crate) fn new(shards: u16, replicas: u8) -> Self {
        Self {
            shards,
            replicas,
            is_plain: false,
            spec: ClusterSpec::default(),
        }
    }

    /// Assigns the shards in rotation to nodes that are not running, and replaces their desired state.
    pub(crate) fn install(&self, data: &DataNodes, authority: &Authority) -> Vec<FixedShard> {
        let nodes = data.nodes();
        assert!(usize::from(self.replicas) < nodes.len(), "each replica needs a node");
        let mut free: BTreeMap<_, _> = nodes.iter().map(|node| (*node, data.addresses_of(*node))).collect();
        let place = |shard: u16| {
            let hosts = nodes.iter().cycle().skip(shard.into());
            let replica = |node: &NodeId| (*node, free.get_mut(node).unwrap().next().expect("a port is left"));
            FixedShard {
                stream: stream_of(shard),
                replicas: hosts.take(usize::from(self.replicas) + 1).map(replica).collect(),
            }
        };
        let shards: Vec<_> = (0..self.shards).map(place).collect();
        let desired = wire::Desired {
            generation: 1,
            clusters: vec![self.to_wire(&shards, authority)],
            gateway: None,
            is_fixed: true,
            awaited: Vec::new(),
        };
        for node in nodes {
            let mut file = DesiredFile::open(&data.data_dir(node).unwrap()).unwrap();
            file.replace(&desired).unwrap();
        }
        shards
    }

    /// Creates the streams of the shards and of the probes, as that control plane would have. The log must run.
    pub(crate) async fn create_streams(&self, log: &LogNodes) {
        let client = log_client(log.authority(), log.addresses(), false);
        let of_shard = |shard| Create {
            restore_window: self.spec.restore_window_seconds > 0,
            ..Create::new(stream_of(shard), TenantId::new(1))
        };
        let probe = Create::new(StreamId::probe(GroupId::new(0)), TenantId::new(0));
        for create in (0..self.shards).map(of_shard).chain([probe]) {
            until("the stream is created", async || client.create(create).await.ok()).await;
        }
    }

    fn to_wire(&self, shards: &[FixedShard], authority: &Authority) -> wire::Cluster {
        let users = Users::of_default((!self.is_plain).then(|| Sha256::digest(PASSWORD).into()));
        let spec = ClusterSpec {
            replicas: self.replicas,
            ..self.spec
        };
        let first_slot = |index: u32| index * u32::from(SLOTS) / u32::from(self.shards);
        let replica = |(node, address): &(NodeId, SocketAddr)| wire::Replica {
            node: node.get(),
            address: address.to_string(),
            shares_port: false,
        };
        let shard = |(shard, index): (&FixedShard, u32)| wire::Shard {
            name: format!("{:04}", index + 1),
            stream: shard.stream.to_bits(),
            slots: vec![wire::SlotRange {
                first: first_slot(index),
                last: first_slot(index + 1) - 1,
            }],
            preferred: shard.replicas[0].0.get(),
            replicas: shard.replicas.iter().map(replica).collect(),
            ..wire::Shard::default()
        };
        wire::Cluster {
            name: "demo".to_owned(),
            tenant: 1,
            tenant_name: "1".to_owned(),
            tenant_spec: serde_json::to_string(&TenantSpec::default()).unwrap(),
            seed: 0x7e57,
            users: serde_json::to_string(&Vec::from_iter(users.iter())).unwrap(),
            spec: serde_json::to_string(&spec).unwrap(),
            tls: (!self.is_plain).then(|| authority.loopback_server().unwrap()),
            shards: shards.iter().zip(0..).map(shard).collect(),
            ..wire::Cluster::default()
        }
    }
}

fn stream_of(shard: u16) -> StreamId {
    StreamId::new(GroupId::new(0), u32::from(shard) + 1)
}

//! Clusters for tests that run no control plane.
//! They are written to the desired state of each data node, as if a control plane had sent it before it went down. So
//! the nodes start in the same way as in production. The clusters never change, and have no stable addresses. So the nodes need no lease on their
//! users, which would stop one that is cut off from the log before the leases of its shards could be tested.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use sha2::{Digest, Sha256};
use tenure_server::{ClusterLayout, DesiredFile, ReplicaLayout, ShardLayout, SlotRange, Users};
use tenure_types::{ClusterSpec, NodeId, TenantId, TenantSpec};
use tenure_wire::control_v1 as wire;

use crate::{Authority, Placement};

/// Options of a cluster.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    /// Unique name. Default `demo`.
    pub name: String,
    /// Tenant that owns the cluster. Default 1.
    pub tenant: TenantId,
    /// Seed for hashing keys.
    pub seed: u64,
    /// Password of the only user, `default`. `None` if clients need none.
    pub password: Option<String>,
    /// Settings. Default: those of [`ClusterSpec`].
    pub spec: ClusterSpec,
    /// Whether clients use TLS. Default true.
    pub tls: bool,
    /// Number of shards. Default 1.
    pub shards: u16,
    /// Number of replicas per shard, besides the primary. Default 1.
    pub replicas: u16,
}

impl ClusterOptions {
    /// Creates default options.
    pub fn new(seed: u64, password: Option<String>) -> Self {
        Self {
            name: "demo".to_owned(),
            tenant: TenantId::new(1),
            seed,
            password,
            spec: ClusterSpec::default(),
            tls: true,
            shards: 1,
            replicas: 1,
        }
    }
}

/// Assigns nodes and streams to the clusters, one after another. `next_port` returns an unused port of a node.
pub(crate) fn place(
    options: &[ClusterOptions],
    data_nodes: u16,
    authority: &Authority,
    mut next_port: impl FnMut(NodeId) -> Option<SocketAddr>,
) -> Result<Vec<ClusterLayout>> {
    let mut first_stream = 1;
    let mut clusters = Vec::new();
    for options in options {
        let placement = Placement {
            shards: options.shards,
            replicas: options.replicas,
            data_nodes,
        };
        let server = options.tls.then(|| authority.loopback_server()).transpose()?;
        let cluster = ClusterLayout {
            name: options.name.clone(),
            tenant: options.tenant,
            tenant_name: options.tenant.get().to_string(),
            tenant_spec: TenantSpec::default(),
            seed: options.seed,
            users: Users::of_default(
                options
                    .password
                    .as_ref()
                    .map(|password| Sha256::digest(password).into()),
            ),
            spec: ClusterSpec {
                replicas: options.replicas.try_into()?,
                ..options.spec
            },
            tls: server,
            shards: placement.plan(first_stream, &mut next_port)?,
            plugins: Vec::new(),
            resharding: None,
            retired: Vec::new(),
        };
        // A node would only report an invalid cluster, and the test would wait for it.
        cluster.check()?;
        clusters.push(cluster);
        first_stream += u32::from(options.shards);
    }
    Ok(clusters)
}

/// Replaces the desired state in the `data_dir` of a node that is not running.
pub(crate) fn write_desired(clusters: &[ClusterLayout], data_dir: &Path) -> Result<()> {
    let desired = wire::Desired {
        generation: 1,
        clusters: clusters.iter().map(cluster).collect::<Result<_>>()?,
        gateway: None,
        is_fixed: true,
    };
    Ok(DesiredFile::open(data_dir)?.replace(&desired)?)
}

fn cluster(cluster: &ClusterLayout) -> Result<wire::Cluster> {
    Ok(wire::Cluster {
        name: cluster.name.clone(),
        tenant: cluster.tenant.get(),
        tenant_name: cluster.tenant_name.clone(),
        tenant_spec: serde_json::to_string(&cluster.tenant_spec)?,
        users_generation: 0,
        seed: cluster.seed,
        users: serde_json::to_string(&Vec::from_iter(cluster.users.iter()))?,
        client_certificates: String::new(),
        spec: serde_json::to_string(&cluster.spec)?,
        tls: cluster.tls.clone().map(|tls| wire::ServerCertificate {
            certificate_pem: tls.certificate_pem,
            key_pem: tls.key_pem,
        }),
        shards: cluster.shards.iter().map(shard).collect(),
        plugins: Vec::new(),
        resharding: None,
        retired: Vec::new(),
    })
}

fn shard(shard: &ShardLayout) -> wire::Shard {
    let slots = |slots: &SlotRange| wire::SlotRange {
        first: slots.first.into(),
        last: slots.last.into(),
    };
    let replica = |replica: &ReplicaLayout| wire::Replica {
        node: replica.node.get(),
        address: replica.address.to_string(),
        shares_port: false,
    };
    wire::Shard {
        name: shard.name.clone(),
        stream: shard.stream.to_bits(),
        slots: shard.slots.iter().map(slots).collect(),
        preferred: shard.primary.get(),
        replicas: shard.replicas.iter().map(replica).collect(),
        ..wire::Shard::default()
    }
}

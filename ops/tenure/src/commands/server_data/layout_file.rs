//! Layout file: clusters, and the data nodes of their shards. All data nodes read the same file if there is no control
//! plane. The comments here are the manual.
//! Nothing is open to everybody by default: a user without a password and a cluster without TLS must be configured
//! explicitly. A layout that no data node could host is an error. `Layout::check` checks the slots.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use serde::Deserialize;
use tenure_server::{ClusterLayout, Layout, ReplicaLayout, ServerCertificate, ShardLayout};
use tenure_types::{ClusterMode, ClusterSpec, EvictionPolicy, NodeId, TenantId, TenantSpec, User};

use self::values::{Password, Seed, Slots, Stream};
use super::config::EXAMPLE_HINT;
use crate::failure::{Failure, OrHint};
use crate::settings;

mod values;

pub(super) const EXAMPLE: &str = r#"Example layout (keep it private, because it contains secrets; relative paths start at the folder of the file):

  [[cluster]]
  name = "demo"
  tenant = 1
  seed = "9ae16a3b2f90404f"           # random and secret, the same on all nodes: 64 bits in hexadecimal
  users = [                           # "none" instead of a hash: no password is needed
      { name = "default", password_sha256 = "5e884898da28047151d0e56f8dc6292773603d0d6aabbdd62a11ef721d1542d8" },
  ]
  mode = "cluster"                    # or "standalone", with one shard
  memory_bytes = 268435456            # for the keys of one shard
  eviction_policy = "noeviction"      # when the memory is full
  connections_max = 10000             # maximum per replica
  request_bytes_max = 33554432        # maximum size of a request, and of a value; at most 536870912
  clients_memory_bytes_max = 268435456  # for all connections to one replica: requests, transactions and replies

  [cluster.tls]                       # or plaintext = true above, for development
  certificate = "demo.pem"
  key = "demo.key"

  [[cluster.shards]]
  name = "0001"
  stream = "stream-0-1"               # group and number in the log; never reuse it for another shard
  slots = ["0-8191"]
  primary = 1
  replicas = [                        # all nodes that host it, each with the address for clients
      { node = 1, address = "127.0.0.1:7501" },
      { node = 2, address = "127.0.0.1:7502" },
  ]

  [[cluster.shards]]
  name = "0002"
  stream = "stream-0-2"
  slots = ["8192-16383"]
  primary = 2
  replicas = [{ node = 2, address = "127.0.0.1:7503" }, { node = 3, address = "127.0.0.1:7504" }]
"#;

/// Reads a layout file.
pub(super) fn read(path: &Path) -> Result<Layout, Failure> {
    let text: LayoutText = settings::read(path, EXAMPLE_HINT)?;
    into_layout(text.cluster, path)
}

/// Converts clusters that were read from the file `path`.
pub(super) fn into_layout(clusters: Vec<ClusterText>, path: &Path) -> Result<Layout, Failure> {
    let folder = path.parent().unwrap_or(Path::new(""));
    let clusters = clusters
        .into_iter()
        .map(|cluster| cluster.into_layout(folder))
        .collect::<Result<_, _>>()
        .with_context(|| format!("{} cannot be used", path.display()))
        .or_hint(EXAMPLE_HINT)?;
    let layout = Layout::of(clusters);
    check(&layout)
        .and_then(|()| Ok(layout.check()?))
        .with_context(|| format!("{} cannot be used", path.display()))
        .or_hint("every cluster, shard, stream and port must be unique, and every slot must belong to one shard")?;
    Ok(layout)
}

/// Checks that names, streams and addresses are unique.
fn check(layout: &Layout) -> anyhow::Result<()> {
    let (mut names, mut streams, mut addresses) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for cluster in &layout.clusters {
        let ClusterLayout { name, tenant, .. } = cluster;
        ensure!(names.insert((*tenant, name)), "{tenant} has two clusters named {name}");
        let mut users = BTreeSet::new();
        for User { name: user, .. } in &cluster.users {
            ensure!(users.insert(user), "cluster {name}: user {user} is listed twice");
        }
        let mut shards = BTreeSet::new();
        for shard in &cluster.shards {
            let ShardLayout { name: own, stream, .. } = shard;
            ensure!(shards.insert(own), "cluster {name}: shard {own} is listed twice");
            ensure!(
                streams.insert(*stream),
                "cluster {name}, shard {own}: another shard has {stream}"
            );
            let mut nodes = BTreeSet::new();
            for ReplicaLayout { node, address } in &shard.replicas {
                ensure!(
                    nodes.insert(*node),
                    "cluster {name}, shard {own}: {node} is listed twice"
                );
                ensure!(
                    addresses.insert(*address),
                    "cluster {name}, shard {own}: another replica has {address}"
                );
            }
        }
    }
    Ok(())
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct LayoutText {
    #[serde(default)]
    cluster: Vec<ClusterText>,
}

/// Cluster of a tenant.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClusterText {
    /// Name of the cluster, unique within the tenant. Since 0.1.
    name: String,
    /// Number of the tenant that owns the cluster. Since 0.1.
    tenant: u64,
    /// Seed for the hashes of keys: 16 hexadecimal digits. Keep it secret: with it, a client could create keys that
    /// slow down the shard. Since 0.1.
    seed: Seed,
    /// Users who can log in. Default none. Since 0.1.
    #[serde(default)]
    users: Vec<UserText>,
    /// Kind of Redis server that clients see: `standalone` or `cluster`. Default `standalone` with one shard, else `cluster`. Since 0.1.
    mode: Option<ClusterMode>,
    /// Memory for the keys of one shard. Default 256 MiB. Since 0.1.
    memory_bytes: Option<u64>,
    /// Eviction policy, by its name in `maxmemory-policy`. Default noeviction. Since 0.1.
    eviction_policy: Option<EvictionPolicy>,
    /// Maximum number of connections to one replica. Default 10,000. Since 0.1.
    connections_max: Option<u64>,
    /// Maximum size of a request, in bytes. Default 32 MiB. At most 512 MiB, and at most half of `clients_memory_bytes_max`. Since 0.1.
    request_bytes_max: Option<u64>,
    /// Memory for all connections to one replica together. If it is exceeded, the connection that uses most is closed.
    /// Replies that wait to be read can use three quarters of it. Default: the larger of 256 MiB, five of the largest requests, and a
    /// quarter of `memory_bytes`. Since 0.1.
    clients_memory_bytes_max: Option<u64>,
    /// Certificate for clients. Required unless `plaintext` is set. Since 0.1.
    tls: Option<ServerCertificateText>,
    /// Whether clients connect without TLS. For development only. Since 0.1.
    #[serde(default)]
    plaintext: bool,
    /// Shards of the cluster. Every slot belongs to exactly one of them. Since 0.1.
    shards: Vec<ShardText>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct UserText {
    /// Name of the user, as in `AUTH name password`. `AUTH password` logs in as `default`. Since 0.1.
    name: String,
    /// SHA-256 of the password in hexadecimal, or `none` if no password is needed. Since 0.1.
    password_sha256: Password,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ServerCertificateText {
    /// PEM file with the certificate, and with intermediate certificates. Since 0.1.
    certificate: PathBuf,
    /// PEM file with the private key. Since 0.1.
    key: PathBuf,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ShardText {
    /// Name of the shard, such as `0001`. Since 0.1.
    name: String,
    /// Stream of the shard in the log. Since 0.1.
    stream: Stream,
    /// Slots of the shard: ranges such as `0-8191`, or single slots. Since 0.1.
    slots: Vec<Slots>,
    /// Number of the data node that is the primary. Since 0.1.
    primary: NonZeroU64,
    /// Data nodes that host the shard, including the primary. Since 0.1.
    replicas: Vec<ReplicaText>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ReplicaText {
    /// Number of the data node. Since 0.1.
    node: NonZeroU64,
    /// Address on which the node listens for this shard, and at which clients reach it. Since 0.1.
    address: SocketAddr,
}

impl ClusterText {
    fn into_layout(self, folder: &Path) -> anyhow::Result<ClusterLayout> {
        let spec = self.spec();
        let Self {
            name, tls, plaintext, ..
        } = self;
        ensure!(!name.is_empty(), "a cluster needs a name");
        ensure!(
            tls.is_some() != plaintext,
            "cluster {name}: add [cluster.tls], or plaintext = true to serve clients without TLS"
        );
        Ok(ClusterLayout {
            name,
            tenant: TenantId::new(self.tenant),
            tenant_name: self.tenant.to_string(),
            tenant_spec: TenantSpec::default(),
            seed: self.seed.0,
            users: self.users.into_iter().map(UserText::into_user).collect(),
            spec,
            tls: tls.map(|tls| tls.read(folder)).transpose()?,
            shards: self.shards.into_iter().map(ShardText::into_layout).collect(),
            plugins: Vec::new(),
        })
    }

    fn spec(&self) -> ClusterSpec {
        let default = ClusterSpec::default();
        ClusterSpec {
            mode: self.mode,
            memory_bytes: self.memory_bytes.unwrap_or(default.memory_bytes),
            eviction_policy: self.eviction_policy.unwrap_or_default(),
            connections_max: self.connections_max.unwrap_or(default.connections_max),
            request_bytes_max: self.request_bytes_max.unwrap_or(default.request_bytes_max),
            clients_memory_bytes_max: self.clients_memory_bytes_max,
            // Restores and archives need a control plane.
            restore_window_seconds: 0,
            ..default
        }
    }
}

impl ServerCertificateText {
    fn read(&self, folder: &Path) -> anyhow::Result<ServerCertificate> {
        let (certificate, key) = (folder.join(&self.certificate), folder.join(&self.key));
        let read = |path: &Path| fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()));
        let shown = ServerCertificate {
            certificate_pem: read(&certificate)?,
            key_pem: read(&key)?,
        };
        let unusable = || {
            let (certificate, key) = (certificate.display(), key.display());
            format!("cannot use the certificate {certificate} with the key {key}")
        };
        shown.check().with_context(unusable)?;
        Ok(shown)
    }
}

impl UserText {
    fn into_user(self) -> User {
        User {
            name: self.name,
            password_sha256: self.password_sha256.0,
        }
    }
}

impl ShardText {
    fn into_layout(self) -> ShardLayout {
        let replica = |replica: ReplicaText| ReplicaLayout {
            node: NodeId::new(replica.node.get()),
            address: replica.address,
        };
        ShardLayout {
            name: self.name,
            stream: self.stream.0,
            slots: self.slots.into_iter().map(|slots| slots.0).collect(),
            primary: NodeId::new(self.primary.get()),
            replicas: self.replicas.into_iter().map(replica).collect(),
            give_up: None,
            // Restores need a control plane.
            begins_with_snapshot: false,
        }
    }
}

#[cfg(test)]
mod tests;

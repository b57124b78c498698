//! Layout file of the data nodes, in TOML, readable only by its owner.
//! Data nodes read the same layout from the file as it was written from. `ops/tenure` defines the meaning of its keys.
//!
//! ```text
//! <folder>/layout.toml
//! <folder>/cluster-demo/certificate.pem, key.pem
//! ```

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Serialize;
use tenure_server::{ClusterLayout, Layout, ServerCertificate, ShardLayout};
use tenure_types::{ClusterMode, EvictionPolicy, User};

use crate::atomic_file::{PRIVATE, PUBLIC, make_folder, replace};

/// Writes the layout file, replacing an existing one, and the certificates of the clusters next to it.
pub fn write_layout(layout: &Layout, path: &Path) -> Result<()> {
    let folder = path.parent().context("a layout file lies in a folder")?;
    let cluster = layout.clusters.iter().map(|cluster| ClusterText::new(cluster, folder));
    let cluster = cluster.collect::<Result<_>>()?;
    replace(path, &toml::to_string(&LayoutText { cluster })?, PRIVATE)
}

/// Folder of a cluster's certificate.
pub(crate) fn certificate_folder(folder: &Path, cluster: &str) -> PathBuf {
    folder.join(format!("cluster-{cluster}"))
}

#[derive(Serialize)]
struct LayoutText {
    cluster: Vec<ClusterText>,
}

#[derive(Serialize)]
struct ClusterText {
    name: String,
    tenant: u64,
    seed: String,
    mode: Option<ClusterMode>,
    memory_bytes: u64,
    eviction_policy: EvictionPolicy,
    connections_max: u64,
    request_bytes_max: u64,
    clients_memory_bytes_max: Option<u64>,
    plaintext: bool,
    users: Vec<UserText>,
    tls: Option<ServerCertificateText>,
    shards: Vec<ShardText>,
}

#[derive(Serialize)]
struct UserText {
    name: String,
    password_sha256: String,
}

#[derive(Serialize)]
struct ServerCertificateText {
    certificate: PathBuf,
    key: PathBuf,
}

#[derive(Serialize)]
struct ShardText {
    name: String,
    stream: String,
    slots: Vec<String>,
    primary: u64,
    replicas: Vec<ReplicaText>,
}

#[derive(Serialize)]
struct ReplicaText {
    node: u64,
    address: SocketAddr,
}

impl ClusterText {
    fn new(cluster: &ClusterLayout, folder: &Path) -> Result<Self> {
        let spec = cluster.spec;
        let folder = certificate_folder(folder, &cluster.name);
        let tls = cluster
            .tls
            .as_ref()
            .map(|certificate| ServerCertificateText::write(certificate, &folder));
        Ok(Self {
            name: cluster.name.clone(),
            tenant: cluster.tenant.get(),
            seed: format!("{:016x}", cluster.seed),
            mode: spec.mode,
            memory_bytes: spec.memory_bytes,
            eviction_policy: spec.eviction_policy,
            connections_max: spec.connections_max,
            request_bytes_max: spec.request_bytes_max,
            clients_memory_bytes_max: spec.clients_memory_bytes_max,
            plaintext: cluster.tls.is_none(),
            users: cluster.users.iter().map(UserText::new).collect(),
            tls: tls.transpose()?,
            shards: cluster.shards.iter().map(ShardText::new).collect(),
        })
    }
}

impl UserText {
    fn new(user: &User) -> Self {
        let hex = |hash: [u8; 32]| hash.iter().map(|byte| format!("{byte:02x}")).collect();
        Self {
            name: user.name.clone(),
            password_sha256: user.password_sha256.map_or_else(|| "none".to_owned(), hex),
        }
    }
}

impl ServerCertificateText {
    /// Writes the certificate and its key.
    fn write(server: &ServerCertificate, folder: &Path) -> Result<Self> {
        make_folder(folder)?;
        let (certificate, key) = (folder.join("certificate.pem"), folder.join("key.pem"));
        replace(&key, &server.key_pem, PRIVATE)?;
        replace(&certificate, &server.certificate_pem, PUBLIC)?;
        Ok(Self { certificate, key })
    }
}

impl ShardText {
    fn new(shard: &ShardLayout) -> Self {
        let slots = shard
            .slots
            .iter()
            .map(|range| format!("{}-{}", range.first, range.last));
        let replicas = shard.replicas.iter().map(|replica| ReplicaText {
            node: replica.node.get(),
            address: replica.address,
        });
        Self {
            name: shard.name.clone(),
            stream: shard.stream.to_string(),
            slots: slots.collect(),
            primary: shard.primary.get(),
            replicas: replicas.collect(),
        }
    }
}

//! Work that the sandbox of a tenant leaves to the node: signatures of handshakes, and connections to other replicas.
//! Guarantees that a tenant gets signatures only with the keys of its own clusters, and no more than it was offered clients. It reaches only
//! the replicas of its own clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tenure_tenant::ClusterKey;
use tenure_tenant::forwarded::Header;
use tenure_tenant::messages::{self, Handshake, Linked, Reply};
use tenure_types::StreamId;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep, timeout};

use super::inbox::Inbox;
use crate::layout::{ClusterLayout, ReplicaLayout};

/// Time for which a key still signs after its cluster has got another, or has left the process. Handshakes may have begun with it.
const KEY_GRACE: Duration = Duration::from_secs(60);

/// Maximum number of signatures that a tenant can save up, as it does with resumed sessions. As many clients can wait in the lobby.
const SIGNATURES_MAX: u32 = 8192;

/// Timeout of a connection. The tenant has given up by then.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Minimum interval between the connections of a tenant. Each takes a seat in the lobby of the other node, under the address of this one.
const CONNECT_INTERVAL: Duration = Duration::from_millis(1);

/// Probes of a silent link. A link sends nothing itself, so only these reveal that the other machine has lost power.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(3))
    .with_interval(Duration::from_secs(1))
    .with_retries(5);

/// Keys of the clusters of one process.
#[derive(Debug, Default)]
pub(super) struct Keys {
    /// Keys by their ids, each with its certificate, and the time since which no replica has it.
    all: BTreeMap<[u8; 32], (ClusterKey, String, Option<Instant>)>,
    signatures: u32,
}

impl Keys {
    /// Returns the key of a cluster, with which the process may sign from now on.
    pub(super) fn add(&mut self, layout: &ClusterLayout) -> Option<ClusterKey> {
        let shown = layout.tls.as_ref()?;
        let id = ClusterKey::id_of(shown);
        let key = (self.all.remove(&id).map(|(key, ..)| key)).or_else(|| ClusterKey::of(shown))?;
        self.all.insert(id, (key.clone(), shown.certificate_pem.clone(), None));
        Some(key)
    }

    /// Drops the keys that none of the process's clusters has had for a while. They can share one.
    pub(super) fn prune<'l>(&mut self, clusters: impl Iterator<Item = &'l ClusterLayout>) {
        let used = BTreeSet::from_iter(clusters.filter_map(|cluster| Some(&cluster.tls.as_ref()?.certificate_pem)));
        self.all.retain(|_, (_, certificate, unused_since)| {
            used.contains(certificate) || unused_since.get_or_insert_with(Instant::now).elapsed() < KEY_GRACE
        });
    }

    pub(super) fn allow_signature(&mut self) {
        self.signatures = SIGNATURES_MAX.min(self.signatures + 1);
    }

    /// Returns the key for a handshake, if the process may have a signature.
    pub(super) fn take_signature(&mut self, handshake: &Handshake) -> Option<ClusterKey> {
        self.signatures = self.signatures.checked_sub(1)?;
        Some(self.all.get(&handshake.key)?.0.clone())
    }
}

impl Inbox {
    /// Answers with a signature. Tenants take turns, because one with RSA takes milliseconds.
    pub(super) async fn sign(self: Arc<Self>, key: ClusterKey, handshake: Handshake, reply: Reply<Vec<u8>>) {
        let _turn = self.permits.signatures.acquire().await;
        if let Some(signature) = key.sign(&handshake) {
            reply.send(signature);
        }
    }

    /// Answers with a connection to a replica, and ends that when the tenant no longer counts it.
    pub(super) async fn connect(
        self: Arc<Self>,
        stream: StreamId,
        replica: ReplicaLayout,
        mut reply: Reply<Result<Linked, String>>,
    ) {
        let connecting = async {
            let turn = self.permits.links.acquire().await;
            sleep(CONNECT_INTERVAL).await;
            drop(turn);
            let sockets = &self.services.sockets;
            let file = (sockets.files.take(self.tenant, 1))
                .ok_or_else(|| io::Error::other("the tenant has used up its share of this node's connections"))?;
            let port = self.process.local_ports.take(&replica.address, self.tenant, None)?;
            let mut socket = timeout(CONNECT_TIMEOUT, self.services.resolver.connect(&replica.address)).await??;
            socket.set_nodelay(true)?;
            SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE)?;
            if replica.shares_port {
                socket.write_all(&Header::naming(stream).encode()).await?;
            }
            let watched = sockets.watch(file, &[socket.as_fd()])?;
            io::Result::Ok((socket.into_std()?, watched, port))
        };
        let (theirs, watched, _port) = tokio::select! {
            connected = connecting => match connected {
                Ok(connected) => connected,
                Err(error) => return reply.send(Err(error.to_string())),
            },
            () = reply.closed() => return,
        };
        let (socket, (is_open, closed)) = (theirs.into(), messages::reply());
        reply.send(Ok(Linked { socket, is_open }));
        closed.await;
        // The tenant may keep its socket.
        watched.reset();
    }
}

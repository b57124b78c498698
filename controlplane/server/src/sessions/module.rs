//! Transfers of plugin modules to data nodes.
//! A node can fetch only modules in its desired state. The number of concurrent transfers and the duration of each are
//! limited, which bounds the memory here.

use std::sync::Arc;
use std::time::Duration;

use tenure_control_model::{PluginId, World};
use tenure_types::NodeRole;
use tenure_wire::control_v1::ModulePart;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::{error, info};

use crate::desired::has_cluster;
use crate::node_port::Peer;
use crate::shared::Shared;

/// Maximum size of one part, in bytes.
const PART_BYTES_MAX: usize = 64 << 10;
/// Capacity of the queue of parts to send.
const PARTS_MAX: usize = 4;
/// Maximum number of concurrent transfers. Their memory is at most this number times the largest module.
const TRANSFERS_MAX: usize = 8;
/// Timeout for a permit while all transfers are in use.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for each part. A slow transfer goes on, because the next one would be as slow.
const PART_TIMEOUT: Duration = Duration::from_secs(30);

/// Permits for concurrent transfers.
#[derive(Debug, Clone)]
pub(crate) struct Transfers(Arc<Semaphore>);

impl Default for Transfers {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(TRANSFERS_MAX)))
    }
}

impl Transfers {
    /// Starts to send a module in parts.
    pub(super) async fn start(
        &self,
        shared: &Shared,
        plugin: PluginId,
    ) -> Result<ReceiverStream<Result<ModulePart, Status>>, Status> {
        let permit = tokio::time::timeout(PERMIT_TIMEOUT, Arc::clone(&self.0).acquire_owned()).await;
        let busy = || Status::resource_exhausted("too many modules are in transfer: try again");
        let permit = permit.map_err(|_| busy())?.map_err(|_| busy())?;
        let module = shared.store.module(plugin).await.map_err(|failed| {
            error!(%plugin, error = crate::error_chain(&failed), "a module could not be read");
            Status::unavailable("the database of the control plane does not answer")
        })?;
        // The plugin was detached and deleted since the database was read.
        let module = module.ok_or_else(|| Status::not_found("the plugin was deleted"))?;
        let (parts, stream) = mpsc::channel(PARTS_MAX);
        tokio::spawn(send(plugin, module, parts, permit));
        Ok(ReceiverStream::new(stream))
    }
}

async fn send(
    plugin: PluginId,
    module: Vec<u8>,
    parts: mpsc::Sender<Result<ModulePart, Status>>,
    _permit: OwnedSemaphorePermit,
) {
    for part in module.chunks(PART_BYTES_MAX) {
        let bytes = part.to_vec().into();
        if let Err(error) = parts.send_timeout(Ok(ModulePart { bytes }), PART_TIMEOUT).await {
            // The stream ends early, which the hash reveals.
            return info!(%plugin, %error, "the transfer of a module has failed");
        }
    }
}

/// Returns the plugin with this hash if it is in the desired state of the caller.
pub(super) fn authorized_plugin(world: &World, peer: &Peer, sha256: &[u8]) -> Option<PluginId> {
    let node = world.nodes.iter().find(|node| peer.is(NodeRole::Data.node(node.id)))?;
    let is_hosted = |id| {
        world
            .cluster(id)
            .is_some_and(|cluster| has_cluster(world, node.id, cluster))
    };
    let mut attachments = world.attachments.iter();
    let attachment = attachments.find(|attachment| attachment.sha256 == sha256 && is_hosted(attachment.cluster))?;
    Some(attachment.plugin)
}

#[cfg(test)]
mod tests {
    use tenure_control_model::{
        Attachment, Change, ClusterId, ClusterState, Expect, Plugin, PluginVersion, ReplicaState, Write,
    };
    use tenure_control_store::{SqliteStore, Store};
    use tenure_log::{ManualClock, MemoryLog, MemoryOptions};
    use tenure_types::NodeId;
    use tokio_stream::StreamExt;

    use super::*;
    use crate::testing::{SHOP, attachment, world};

    fn peer(node: u64) -> Peer {
        crate::testing::peer(NodeRole::Data, node)
    }

    #[test]
    fn a_node_can_fetch_only_modules_in_its_desired_state() {
        let mut world = world();
        world.attachments.push(attachment("ratelimit", 1));
        let is_authorized =
            |world: &World, peer: &Peer, hash: [u8; 32]| authorized_plugin(world, peer, &hash).is_some();
        assert!(is_authorized(&world, &peer(1), [1; 32]) && is_authorized(&world, &peer(2), [1; 32]));
        assert!(!is_authorized(&world, &peer(1), [2; 32]), "no cluster has this plugin");
        assert!(
            !is_authorized(&world, &peer(3), [1; 32]),
            "it hosts nothing of the cluster"
        );
        assert!(!is_authorized(&world, &peer(9), [1; 32]), "an unknown node");
        assert!(!is_authorized(&world, &Peer::default(), [1; 32]));
        assert!(authorized_plugin(&world, &peer(1), &[1; 31]).is_none());
        let on_2 = world
            .replicas
            .iter_mut()
            .filter(|replica| replica.node == NodeId::new(2));
        on_2.for_each(|replica| replica.state = ReplicaState::Leaving);
        assert!(!is_authorized(&world, &peer(2), [1; 32]), "it hosts it no longer");
        world.clusters[SHOP].state = ClusterState::Deleting;
        assert!(!is_authorized(&world, &peer(1), [1; 32]));
    }

    #[test]
    fn a_node_gets_the_copy_of_a_cluster_that_it_hosts() {
        let mut world = world();
        world.attachments.push(Attachment {
            cluster: ClusterId::new(0),
            plugin: PluginId::new(9),
            ..attachment("ratelimit", 1)
        });
        world.attachments.push(attachment("ratelimit", 1));
        assert_eq!(authorized_plugin(&world, &peer(1), &[1; 32]), Some(PluginId::new(1)));
    }

    async fn stored_module(module: &[u8]) -> (Shared, PluginId, tempfile::TempDir) {
        let folder = tempfile::tempdir().unwrap();
        let store = Arc::new(SqliteStore::open(&folder.path().join("a.sqlite")).await.unwrap());
        let tenant = world().tenants.remove(0);
        let plugin = Plugin {
            id: PluginId::new(1),
            tenant: tenant.id,
            name: "ratelimit".to_owned(),
            version: PluginVersion { numbers: [1, 0, 0] },
            sha256: [1; 32],
            bytes: module.len() as u64,
            evicts: false,
            manifest: String::new(),
            created_at: tenant.created_at,
        };
        let change = Change::default()
            .with(Write::PutTenant(tenant, Expect::Absent))
            .with(Write::AddPlugin(plugin, module.to_vec()));
        store.apply(change).await.unwrap();
        let clock = Arc::new(ManualClock::new());
        let log = Arc::new(MemoryLog::new(clock.clone(), MemoryOptions::default()));
        (crate::testing::shared(store, log, clock), PluginId::new(1), folder)
    }

    #[tokio::test]
    async fn a_module_is_sent_in_parts_of_limited_size() {
        let module: Vec<u8> = (0..251).cycle().take(3 * PART_BYTES_MAX + 5).collect();
        let (shared, plugin, _folder) = stored_module(&module).await;
        let parts = Transfers::default().start(&shared, plugin).await.unwrap();
        let parts: Vec<_> = parts.map(|part| part.unwrap().bytes).collect().await;
        assert_eq!(parts.iter().map(|part| part.len()).max(), Some(PART_BYTES_MAX));
        assert_eq!(parts.concat(), module);
        let missing = Transfers::default().start(&shared, PluginId::new(2)).await.unwrap_err();
        assert_eq!(missing.code(), tonic::Code::NotFound);
    }

    #[tokio::test]
    async fn a_cancelled_transfer_releases_its_permit() {
        let module = vec![0; (PARTS_MAX + 2) * PART_BYTES_MAX];
        let (shared, plugin, _folder) = stored_module(&module).await;
        let transfers = Transfers::default();
        let mut streams = Vec::new();
        for _ in 0..TRANSFERS_MAX {
            streams.push(transfers.start(&shared, plugin).await.unwrap());
        }
        assert_eq!(transfers.0.available_permits(), 0);
        streams.pop();
        let one_more = transfers.start(&shared, plugin).await.unwrap();
        assert_eq!(one_more.collect::<Vec<_>>().await.len(), PARTS_MAX + 2);
    }
}

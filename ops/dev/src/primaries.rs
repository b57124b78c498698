//! Primary of each shard: the owner of its newest epoch in the log.
//! An older epoch never replaces a newer one, even if it is reported late. Until the log has reported an owner, or if
//! the owner does not host the shard, the primary of the layout is used. A log that does not respond changes nothing
//! and is not an error. `contract` and `greeting` publish the primaries, `supervisor` decides when to query.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use tenure_cli::api_client::ApiClient;
use tenure_devcluster::credentials_file;
use tenure_identity::Credentials;
use tenure_log::{DescribeAnswer, Log};
use tenure_log_node::transport::{TcpDial, Timeouts, Transport};
use tenure_log_node::{ClientOptions, NodeAddress, QuorumLog};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_server::{ClusterLayout, Layout, ShardLayout};
use tenure_types::{Epoch, NodeId, StreamId};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use super::cluster;
use super::platform::{Platform, client};
use super::saved_settings::SavedSettings;

/// Timeout of a query. Short, because the query is soon repeated, and a call in flight must not delay the shutdown of log nodes.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// Owners of shards, as reported by the log.
#[derive(Debug, Default)]
pub(super) struct Primaries(BTreeMap<StreamId, ReportedOwner>);

/// Owner of a shard's stream, as reported by the log.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReportedOwner {
    stream: StreamId,
    epoch: Epoch,
    node: NodeId,
}

impl Primaries {
    /// Returns the primary of a shard.
    pub(super) fn of(&self, shard: &ShardLayout) -> NodeId {
        let owner = self.0.get(&shard.stream).map(|owned| owned.node);
        let host = owner.filter(|node| shard.address_on(*node).is_some());
        host.unwrap_or(shard.primary)
    }

    /// Stores reported owners. Returns a message for each shard whose primary has changed.
    pub(super) fn update(&mut self, layout: &Layout, reported: &[ReportedOwner]) -> Vec<String> {
        let shards = |primaries: &Self| -> Vec<_> {
            let all = layout.clusters.iter().flat_map(|cluster| {
                let named = cluster.shards.iter().map(move |shard| (&cluster.name, shard));
                named.map(|(cluster, shard)| (cluster, shard, primaries.of(shard)))
            });
            all.collect()
        };
        let before = shards(self);
        reported.iter().for_each(|owned| self.take(*owned));
        let moved = before.into_iter().zip(shards(self)).filter(|(old, new)| old != new);
        let message = |(cluster, shard, node): (&String, &ShardLayout, NodeId)| {
            let address = shard.address_on(node).map(|address| format!(" at {address}"));
            let (shard, address) = (&shard.name, address.unwrap_or_default());
            format!("{cluster}/{shard} is now served by data-{}{address}", node.get())
        };
        moved.map(|(_, new)| message(new)).collect()
    }

    fn take(&mut self, owned: ReportedOwner) {
        let known = self.0.entry(owned.stream).or_insert(owned);
        if known.epoch < owned.epoch {
            *known = owned;
        }
    }
}

/// Queries the log for the owners of the shards, and the control plane for their nodes. Connections are closed when it is dropped.
#[derive(Clone)]
pub(super) struct StatusQuery {
    /// Credentials of the snapshotter, with the file in which it renews them.
    borrowed: (PathBuf, Credentials),
    log: QuorumLog,
    api: Arc<ApiClient>,
    saved: Arc<SavedSettings>,
}

/// Result of a query.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) owned: Vec<ReportedOwner>,
    /// `None` if the control plane did not respond.
    pub(super) cluster: Option<ClusterLayout>,
}

impl StatusQuery {
    /// Creates a query for all shards of a platform. Must be called inside a runtime.
    pub(super) fn new(platform: &Platform, saved: &SavedSettings) -> Result<Self, Failure> {
        let file = credentials_file(platform.snapshot.folder(platform.snapshot.id()).or_hint(DEFECT)?);
        let credentials = Credentials::from_pem(&fs::read_to_string(&file).or_hint(DEFECT)?).or_hint(DEFECT)?;
        let transport = Transport::new(Arc::new(TcpDial), Some(credentials.clone()), Timeouts::BETWEEN_NODES);
        let nodes = platform.log.addresses().into_iter().map(|(id, address)| NodeAddress {
            id,
            address: address.to_string(),
        });
        let options = ClientOptions {
            call_deadline: QUERY_TIMEOUT,
            ..ClientOptions::default()
        };
        let log = QuorumLog::new(transport, nodes.collect(), options, &Handle::current()).or_hint(DEFECT)?;
        Ok(Self {
            borrowed: (file, credentials),
            log,
            api: Arc::new(client(&platform.control)?),
            saved: Arc::new(saved.clone()),
        })
    }

    /// Queries both once. Returns in bounded time, with or without responses.
    pub(super) async fn ask(self, layout: &Layout) -> Report {
        let (api, saved) = (Arc::clone(&self.api), Arc::clone(&self.saved));
        let cluster = spawn_blocking(move || cluster::layout(&api, &saved).ok());
        let (owned, cluster) = tokio::join!(self.owners(layout), cluster);
        Report {
            owned,
            cluster: cluster.ok().flatten(),
        }
    }

    /// Queries the log once. Returns after about a second at most, with or without responses.
    pub(super) async fn owners(self, layout: &Layout) -> Vec<ReportedOwner> {
        let (file, credentials) = &self.borrowed;
        let stored = fs::read_to_string(file).ok().and_then(|text| text.parse().ok());
        if let Some(grant) = stored.filter(|grant| *grant != *credentials.grant()) {
            // If the snapshotter has another key now, the old certificate is used until it expires.
            drop(credentials.replace(grant));
        }
        owners(&self.log, layout).await
    }
}

async fn owners(log: &QuorumLog, layout: &Layout) -> Vec<ReportedOwner> {
    let shards = layout.clusters.iter().flat_map(|cluster| &cluster.shards);
    let answers = log.describe(shards.map(|shard| shard.stream).collect());
    let owned = answers.filter_map(|answer| async move { ReportedOwner::from_answer(&answer) });
    owned.collect().await
}

impl ReportedOwner {
    fn from_answer(answer: &DescribeAnswer) -> Option<Self> {
        let status = answer.outcome.ok()??;
        let ownership = status.description.ownership?;
        Some(Self {
            stream: answer.stream,
            epoch: ownership.epoch,
            node: ownership.owner.node,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::{SocketAddr, TcpListener};

    use tenure_server::{ClusterLayout, ReplicaLayout};
    use tenure_types::ClusterSpec;
    use tenure_types::{GroupId, TenantId, TenantSpec};
    use tokio::time::timeout;

    use super::*;

    /// Shard 0001 on data-1 and data-2, shard 0002 on data-2 and data-3, each with its primary first.
    fn layout() -> Layout {
        let replica = |shard: u16, node: u16| ReplicaLayout {
            node: NodeId::new(node.into()),
            address: SocketAddr::from(([127, 0, 0, 1], 7500 + 10 * shard + node)).into(),
            shares_port: false,
        };
        let shard = |shard: u16| ShardLayout {
            name: format!("000{shard}"),
            stream: StreamId::new(GroupId::new(0), shard.into()),
            slots: Vec::new(),
            primary: NodeId::new(shard.into()),
            replicas: vec![replica(shard, shard), replica(shard, shard + 1)],
            give_up: None,
            begins_with_snapshot: false,
        };
        let cluster = ClusterLayout {
            name: "demo".to_owned(),
            tenant: TenantId::new(1),
            tenant_name: "1".to_owned(),
            tenant_spec: TenantSpec::default(),
            seed: 0,
            users: tenure_server::Users::of_default(None),
            spec: ClusterSpec::default(),
            tls: None,
            shards: vec![shard(1), shard(2)],
            plugins: Vec::new(),
            resharding: None,
            lower_memory_bytes: None,
            retired: Vec::new(),
        };
        Layout::of(vec![cluster])
    }

    fn owned(shard: u32, epoch: u64, node: u64) -> ReportedOwner {
        ReportedOwner {
            stream: StreamId::new(GroupId::new(0), shard),
            epoch: Epoch::new(epoch),
            node: NodeId::new(node),
        }
    }

    #[track_caller]
    fn check(primaries: &Primaries, expected: [u64; 2]) {
        let layout = layout();
        let reported = layout.clusters[0].shards.iter().map(|shard| primaries.of(shard).get());
        assert_eq!(reported.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_layouts_primary_is_used_until_the_log_reports_an_owner() {
        let mut primaries = Primaries::default();
        check(&primaries, [1, 2]);
        assert!(primaries.update(&layout(), &[]).is_empty());
        check(&primaries, [1, 2]);
    }

    #[test]
    fn each_change_of_a_primary_is_reported_once() {
        let mut primaries = Primaries::default();
        let layout = layout();
        let line = |shard: usize, node| {
            let address = layout.clusters[0].shards[shard - 1]
                .address_on(NodeId::new(node))
                .unwrap();
            format!("demo/000{shard} is now served by data-{node} at {address}")
        };
        let learned = [
            (vec![owned(1, 4, 1), owned(2, 7, 3)], vec![line(2, 3)], [1, 3]),
            (vec![owned(1, 4, 1), owned(2, 7, 3)], vec![], [1, 3]),
            // The same node under a new epoch, as after its restart.
            (vec![owned(1, 5, 1), owned(2, 8, 3)], vec![], [1, 3]),
            (
                vec![owned(2, 9, 2), owned(1, 6, 2)],
                vec![line(1, 2), line(2, 2)],
                [2, 2],
            ),
            // No response, or only a part of it.
            (vec![], vec![], [2, 2]),
            (vec![owned(1, 7, 1)], vec![line(1, 1)], [1, 2]),
        ];
        for (reported, lines, expected) in learned {
            assert_eq!(primaries.update(&layout, &reported), lines, "{reported:?}");
            check(&primaries, expected);
        }
    }

    #[test]
    fn an_older_epoch_never_replaces_a_newer_one() {
        let mut primaries = Primaries::default();
        primaries.update(&layout(), &[owned(1, 5, 2)]);
        for late in [owned(1, 4, 1), owned(1, 5, 1)] {
            assert!(primaries.update(&layout(), &[late]).is_empty(), "{late:?}");
            check(&primaries, [2, 2]);
        }
    }

    #[test]
    fn an_owner_that_does_not_host_the_shard_is_ignored() {
        let mut primaries = Primaries::default();
        assert!(primaries.update(&layout(), &[owned(1, 5, 3)]).is_empty());
        check(&primaries, [1, 2]);
        // A late report does not bring back the previous owner.
        assert!(primaries.update(&layout(), &[owned(1, 4, 2)]).is_empty());
        check(&primaries, [1, 2]);
    }

    #[tokio::test]
    async fn a_log_that_does_not_respond_reports_nothing_in_bounded_time() {
        let closed = TcpListener::bind("127.0.0.1:0").unwrap();
        let node = NodeAddress {
            id: NodeId::new(1),
            address: closed.local_addr().unwrap().to_string(),
        };
        drop(closed);
        let transport = Transport::new(Arc::new(TcpDial), None, Timeouts::BETWEEN_NODES);
        let options = ClientOptions {
            call_deadline: Duration::from_millis(50),
            ..ClientOptions::default()
        };
        let log = QuorumLog::new(transport, vec![node], options, &Handle::current()).unwrap();
        let layout = layout();
        let reported = timeout(Duration::from_secs(30), owners(&log, &layout)).await.unwrap();
        assert!(reported.is_empty(), "{reported:?}");
    }

    #[test]
    fn an_unknown_stream_is_ignored() {
        let mut primaries = Primaries::default();
        assert!(primaries.update(&layout(), &[owned(3, 1, 3)]).is_empty());
        check(&primaries, [1, 2]);
    }
}

//! The real platform on loopback: a control plane, three log nodes and three data nodes, each in its own process, with
//! mutual TLS. It has one cluster with one shard, which has a replica on every data node.
//! All processes end when the platform is dropped. All waits have a timeout. `tenure_devcluster` manages the processes.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::StreamExt;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tempfile::TempDir;
use tenure_devcluster::{ControlNode, DataNodes, Fleet, LogNodes, PlatformOptions};
use tenure_log::{Log, Ownership};
use tenure_log_node::transport::{Dial, TcpDial, Timeouts, Transport};
use tenure_log_node::{ClientOptions, NodeAddress, QuorumLog};
use tenure_probe::Moment;
use tenure_proxies::Links;
use tenure_types::{NodeId, StreamId};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::Settings;
use crate::cluster_access::ClusterAccess;
use crate::shell::Shell;

/// Timeout of all waits for a state.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const TENANT: &str = "demo";
const CLUSTER: &str = "demo";
/// The only shard of the cluster.
const SHARD: &str = "0001";
/// Key of a string that shows whether a replica follows.
const MARKER: &str = "marker";

/// Whether connections between processes can be interrupted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Network {
    /// Processes connect to each other directly.
    Direct,
    /// Connections between log nodes, and from data nodes to log nodes, go through proxies.
    Breakable,
}

/// Processes of the platform, and access to its cluster. Fields are dropped in order: data nodes end first, and the
/// folder is removed last.
pub(crate) struct Platform {
    pub(crate) data: DataNodes,
    pub(crate) control: ControlNode,
    pub(crate) log: LogNodes,
    /// Proxies between the log nodes, and from the data nodes to them. None with [`Network::Direct`].
    pub(crate) log_links: Links,
    pub(crate) data_links: Links,
    pub(crate) access: ClusterAccess,
    shell: Shell,
    stream: StreamId,
    log_client: QuorumLog,
    folder: TempDir,
}

impl Platform {
    /// Starts the platform and waits until the cluster exists. Its files are on the same disk as the results.
    pub(crate) async fn start(settings: &Settings, network: Network) -> Result<Self> {
        let folder = tempfile::TempDir::with_prefix_in("platform-", settings.results.folder())?;
        let mut options = PlatformOptions::new(&settings.binary, folder.path());
        options.log.profile = settings.profile.into();
        options.data.profile = options.log.profile;
        options.data.ports_per_node = 1;
        let mut platform = tenure_devcluster::Platform::prepare(options).await?;
        let (log_links, data_links) = match network {
            Network::Direct => Default::default(),
            Network::Breakable => (
                Links::between(&platform.log).await?,
                Links::to_log(&platform.data, &platform.log).await?,
            ),
        };
        platform.start_control().await?;
        platform.data.launch_all()?;
        platform.data.wait_all_ready().await?;
        let tenure_devcluster::Platform { data, control, log, .. } = platform;
        let shell = Shell {
            binary: settings.binary.clone(),
            api: format!("https://{}", control.api()),
            token: control.token()?,
            ca: control.authority().to_owned(),
            home: folder.path().to_owned(),
            tenant: TENANT,
        };
        let _: IgnoredAny = shell.json(&["tenant", "create", TENANT]).await?;
        let cluster: ClusterJson = shell
            .json(&[
                "cluster",
                "create",
                CLUSTER,
                "--mode",
                "cluster",
                "--replicas",
                "2",
                "--wait",
            ])
            .await?;
        let (access, stream) = cluster.into_access()?;
        Ok(Self {
            log_client: log_client(&log, &log.nodes())?,
            data,
            control,
            log,
            log_links,
            data_links,
            access,
            shell,
            stream,
            folder,
        })
    }

    /// Returns the current epoch and owner of the shard.
    pub(crate) async fn ownership(&self) -> Result<Ownership> {
        until("the shard has an owner", async || {
            let description = self.log_client.describe(vec![self.stream]).next().await?;
            description.outcome.ok()??.description.ownership
        })
        .await
    }

    /// Waits until the shard has a later epoch than `before`.
    pub(crate) async fn wait_for_next_epoch(&self, before: &Ownership) -> Result<()> {
        until("the shard has a new epoch", async || {
            let now = self.ownership().await.ok()?;
            (now.epoch > before.epoch).then_some(())
        })
        .await
    }

    /// Returns the leader of the log. Waits until it differs from `before`.
    pub(crate) async fn log_leader(&self, before: Option<NodeId>) -> Result<NodeId> {
        until("the log has a leader", async || {
            let status = self.log_client.status().await.ok()?;
            let leader = status.groups.first()?.leader?;
            (Some(leader) != before).then_some(leader)
        })
        .await
    }

    /// Restarts a log node and waits until it has all committed entries.
    pub(crate) async fn restart_log(&mut self, node: NodeId) -> Result<()> {
        self.log.restart(node).await?;
        let committed = async |log: &QuorumLog| Some(log.status().await.ok()?.groups.first()?.committed);
        let wanted = until("the log reports its committed index", async || {
            committed(&self.log_client).await
        })
        .await?;
        let own = log_client(&self.log, &[node])?;
        until("the log node has caught up", async || {
            committed(&own).await.filter(|index| *index >= wanted)
        })
        .await?;
        Ok(())
    }

    /// Waits until all replicas have all current writes. If the control plane runs, also waits until it reports them as
    /// healthy.
    pub(crate) async fn wait_until_healthy(&self) -> Result<()> {
        let mut client = until("a client connects to the cluster", async || {
            self.access.cluster().await.ok()
        })
        .await?;
        let marker = format!("{:?}", Moment::now());
        let mut set = redis::cmd("SET");
        set.arg(MARKER).arg(&marker);
        until("a write is acknowledged", async || {
            set.query_async::<()>(&mut client).await.ok()
        })
        .await?;
        for (node, address) in &self.access.replicas {
            until(&format!("{node} follows"), async || {
                let found = self.access.read_at(*address, MARKER).await;
                (found.as_ref() == Some(&marker)).then_some(())
            })
            .await?;
        }
        if self.control.is_running(self.control.id())? {
            until("the control plane reports all replicas as healthy", async || {
                let shown: ClusterJson = self.shell.json(&["cluster", "show", CLUSTER]).await.ok()?;
                shown.is_healthy().then_some(())
            })
            .await?;
        }
        Ok(())
    }

    /// Fails over to another replica with the API, and waits until it is the primary.
    pub(crate) async fn fail_over(&self) -> Result<()> {
        let arguments = ["cluster", "failover", CLUSTER, "--shard", SHARD, "--wait"];
        let completed = timeout(TIMEOUT, self.shell.json::<IgnoredAny>(&arguments)).await;
        completed.with_context(|| format!("the failover did not complete within {TIMEOUT:?}"))??;
        Ok(())
    }

    /// Writes the cluster's CA certificate to a file and returns its path.
    pub(crate) fn ca_file(&self) -> Result<PathBuf> {
        let path = self.folder.path().join("cluster.pem");
        fs::write(&path, &self.access.ca_pem)?;
        Ok(path)
    }

    /// Returns the name and output file of every process.
    pub(crate) fn outputs(&self) -> Vec<(String, PathBuf)> {
        let fleets: [&Fleet; 3] = [&self.control, &self.log, &self.data];
        let outputs = fleets.into_iter().flat_map(|fleet| {
            let nodes = fleet.nodes().into_iter();
            nodes.filter_map(|node| Some((fleet.name(node), fleet.folder(node).ok()?.join("output.log"))))
        });
        outputs.collect()
    }

    /// Copies the output of every process to a folder.
    pub(crate) fn keep_outputs(&self, to: &Path) -> Result<()> {
        fs::create_dir_all(to)?;
        for (name, output) in self.outputs() {
            fs::copy(&output, to.join(format!("{name}.log")))
                .with_context(|| format!("could not copy {}", output.display()))?;
        }
        Ok(())
    }
}

/// Polls until `look` returns a value. `what` is the expected state, for the error message.
pub(crate) async fn until<T>(what: &str, mut poll: impl AsyncFnMut() -> Option<T>) -> Result<T> {
    let polling = async {
        loop {
            if let Some(found) = poll().await {
                return found;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let found = timeout(TIMEOUT, polling).await;
    found.with_context(|| format!("timed out after {TIMEOUT:?} while waiting until {what}"))
}

/// Creates a client that knows these log nodes.
pub(crate) fn log_client(log: &LogNodes, nodes: &[NodeId]) -> Result<QuorumLog> {
    log_client_over(Arc::new(TcpDial), log, nodes)
}

/// Creates a client whose connections are opened by `dial`.
pub(crate) fn log_client_over(dial: Arc<dyn Dial>, log: &LogNodes, nodes: &[NodeId]) -> Result<QuorumLog> {
    let patience = Timeouts {
        connect: Duration::from_secs(1),
        silence: Duration::from_secs(1),
    };
    let transport = Transport::new(dial, Some(log.authority().control_plane()?), patience);
    let address = |id: &NodeId| {
        Ok(NodeAddress {
            id: *id,
            address: log.address(*id)?.to_string(),
        })
    };
    let nodes = nodes.iter().map(address).collect::<Result<_>>()?;
    let options = ClientOptions {
        // No nodes join here, and a client for a single node must not use the others.
        learns_nodes: false,
        ..ClientOptions::default()
    };
    Ok(QuorumLog::new(transport, nodes, options, &Handle::current())?)
}

/// Part of a cluster's description as `tenure` prints it with `--output json`. `tenure_admin` defines the format.
#[derive(Deserialize)]
struct ClusterJson {
    cluster: ClusterText,
    shards: Vec<ShardText>,
    password: Option<String>,
}

#[derive(Deserialize)]
struct ClusterText {
    ca_pem: Option<String>,
}

#[derive(Deserialize)]
struct ShardText {
    stream: String,
    replicas: Vec<ReplicaText>,
}

#[derive(Deserialize)]
struct ReplicaText {
    node: String,
    address: String,
    role: String,
}

impl ClusterJson {
    fn into_access(self) -> Result<(ClusterAccess, StreamId)> {
        let shard = self.shards.first().context("the cluster has no shard")?;
        let replica = |replica: &ReplicaText| {
            let number = replica
                .node
                .strip_prefix("data-")
                .context("invalid name of a data node")?;
            Ok((NodeId::new(number.parse()?), replica.address.parse()?))
        };
        let access = ClusterAccess {
            replicas: shard.replicas.iter().map(replica).collect::<Result<_>>()?,
            password: self.password.context("the cluster was created without a password")?,
            ca_pem: self.cluster.ca_pem.context("the cluster has no CA certificate")?,
        };
        Ok((access, shard.stream.parse()?))
    }

    /// Whether one replica is the primary and all others follow.
    fn is_healthy(&self) -> bool {
        let roles = || {
            self.shards
                .iter()
                .flat_map(|shard| &shard.replicas)
                .map(|replica| replica.role.as_str())
        };
        roles().filter(|role| *role == "PRIMARY").count() == 1
            && roles().all(|role| matches!(role, "PRIMARY" | "REPLICA"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(roles: [&str; 2]) -> ClusterJson {
        let replica = |(index, role): (usize, &&str)| {
            format!(
                r#"{{"node": "data-{0}", "address": "127.0.0.1:750{0}", "role": "{role}", "lsn": 7}}"#,
                index + 1
            )
        };
        let replicas: Vec<_> = roles.iter().enumerate().map(replica).collect();
        let text = format!(
            r#"{{"cluster": {{"ca_pem": "pem", "name": "demo"}}, "password": "secret", "shards": [{{"stream": "stream-0-1", "replicas": [{}]}}]}}"#,
            replicas.join(",")
        );
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn the_output_of_the_command_line_contains_addresses_and_credentials() {
        let (access, stream) = printed(["PRIMARY", "REPLICA"]).into_access().unwrap();
        assert_eq!(stream.to_string(), "stream-0-1");
        let expected = [(1, "127.0.0.1:7501"), (2, "127.0.0.1:7502")];
        assert_eq!(
            access.replicas,
            expected.map(|(node, address)| (NodeId::new(node), address.parse().unwrap()))
        );
        assert_eq!((access.password.as_str(), access.ca_pem.as_str()), ("secret", "pem"));
        assert!(!format!("{access:?}").contains("secret"));
    }

    #[test]
    fn a_shard_is_healthy_with_one_primary_and_followers() {
        for (roles, expected) in [
            (["PRIMARY", "REPLICA"], true),
            (["REPLICA", "PRIMARY"], true),
            (["PRIMARY", "LOST"], false),
            (["PRIMARY", "LOADING"], false),
            (["REPLICA", "REPLICA"], false),
        ] {
            assert_eq!(printed(roles).is_healthy(), expected, "{roles:?}");
        }
    }
}

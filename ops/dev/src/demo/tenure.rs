//! Tenure in the demo: the platform of `tenure dev` on free ports. Clients know only the cluster's URL.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::{fs, io};

use anyhow::{Context, anyhow, ensure};
use futures::future::try_join_all;
use tenure_admin::ReplicaRole;
use tenure_admin::calls::{self, Page};
use tenure_cli::api_client::ApiClient;
use tenure_cli::cluster::address::host_and_port;
use tenure_devcluster::{Fleet, Ports};
use tenure_probe::{Connection, Dial, RESPONSE_TIMEOUT};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tokio::task::spawn_blocking;

use super::{Fault, Route, Subject, until};
use crate::contract;
use crate::folder::Folder;
use crate::platform::{self, DEMO, Platform};
use crate::saved_settings::{Flags, SavedSettings};

pub(super) struct Tenure {
    platform: Platform,
    api: Arc<ApiClient>,
}

/// Names of the nodes that lead.
struct Leaders {
    primary: String,
    log: String,
}

impl Tenure {
    /// Starts a platform with a cluster, and returns it with the way to the cluster's URL.
    pub(super) async fn start(folder: &Folder) -> Result<(Self, Dial), Failure> {
        let saved = SavedSettings::new(&Flags::default())?;
        let platform = Platform::start(folder, &saved, |_| Ports::Claimed).await?;
        let dial = || {
            let (_, port) = host_and_port(&platform.url).context("the URL has no port")?;
            let ca_pem = fs::read_to_string(contract::authority(folder))?;
            Dial::tls(
                SocketAddr::from((Ipv4Addr::LOCALHOST, port.parse()?)),
                &ca_pem,
                &saved.password,
            )
        };
        let dial = dial().or_hint(DEFECT)?;
        let api = Arc::new(platform::client(&platform.control)?);
        Ok((Self { platform, api }, dial))
    }

    /// Waits until the control plane sees no fault.
    async fn leaders(&self) -> anyhow::Result<Leaders> {
        until(async || {
            let api = Arc::clone(&self.api);
            spawn_blocking(move || leaders(&api)).await?
        })
        .await
    }
}

impl Subject for Tenure {
    async fn wait_until_whole(&self) -> anyhow::Result<()> {
        try_join_all(self.platform.fleets().map(Fleet::wait_all_ready)).await?;
        self.leaders().await.map(drop)
    }

    async fn kill(&self, fault: Fault) -> anyhow::Result<Option<String>> {
        let (fleet, name): (&Fleet, _) = match fault {
            Fault::Primary => (&self.platform.data, self.leaders().await?.primary),
            Fault::LogLeader => (&self.platform.log, self.leaders().await?.log),
            Fault::Everything => {
                let fleets = self.platform.fleets();
                try_join_all(fleets.map(Fleet::kill_all)).await?;
                let count: usize = fleets.iter().map(|fleet| fleet.nodes().len()).sum();
                return Ok(Some(format!("all {count} processes")));
            }
        };
        let node = fleet.nodes().into_iter().find(|node| fleet.name(*node) == name);
        fleet.kill(node.with_context(|| format!("there is no {name}"))?).await?;
        Ok(Some(name))
    }

    fn restart(&mut self) -> anyhow::Result<()> {
        let Platform {
            log,
            control,
            data,
            snapshot,
            ..
        } = &mut self.platform;
        let fleets: [&mut Fleet; 4] = [log, control, data, snapshot];
        for fleet in fleets {
            for node in fleet.nodes() {
                if !fleet.is_running(node)? {
                    fleet.launch(node)?;
                }
            }
        }
        Ok(())
    }
}

impl Route for Dial {
    async fn connect(&self) -> io::Result<Connection> {
        Self::connect(self, RESPONSE_TIMEOUT).await
    }
}

fn leaders(api: &ApiClient) -> anyhow::Result<Leaders> {
    let plain = |failure: Failure| anyhow!(failure.message());
    let shards = api
        .send(calls::list_shards(DEMO, DEMO, &Page::default()))
        .map_err(plain)?
        .items;
    let replicas = &shards.first().context("the cluster has no shard")?.replicas;
    let with_role = |role| replicas.iter().find(|replica| replica.role == role);
    let primary = with_role(ReplicaRole::Primary).context("the shard has no primary")?;
    with_role(ReplicaRole::Replica).context("the shard has no replica")?;
    let groups = api.send(calls::log_groups()).map_err(plain)?.groups;
    let group = groups.first().context("the log has no group")?;
    ensure!(group.silent.is_empty(), "{} does not respond", group.silent.join(", "));
    Ok(Leaders {
        primary: primary.node.clone(),
        log: group.leader.clone().context("the log has no leader")?,
    })
}

//! Processes of one `tenure dev`.
//! All of them are killed when this value is dropped. A clean stop ends the snapshotter and the control plane first,
//! then the data nodes, then the log. So the control plane never considers a stopping node lost, and each primary can
//! still release its epoch. `supervisor` handles everything between start and stop.

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use tenure_admin::{ScrapeTarget, calls};
use tenure_cli::api_client::ApiClient;
use tenure_cli::console;
use tenure_devcluster::{
    CLIENT_PORTS, ControlNode, DataNodes, Fleet, LogNodes, PlatformOptions, PortInUse, Ports, SnapshotNode,
};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_server::{ClusterLayout, Layout};
use tenure_wiring::LEASE_FAST;
use tokio::task::spawn_blocking;

use super::cluster;
use super::folder::Folder;
use super::primaries::Primaries;
use super::saved_settings::{SavedSettings, Shape};
use super::say;

/// Name of the cluster, and of its tenant.
pub(super) const DEMO: &str = "demo";
/// Disk limit of each log node (`cap_bytes`). Same as the default of `tenure server log`.
const LOG_CAP_BYTES: u64 = 8 << 30;
/// Slightly longer than a data node needs at most.
const STOP_DATA_TIMEOUT: Duration = Duration::from_secs(12);
const STOP_LOG_TIMEOUT: Duration = Duration::from_secs(10);
const STOP_CONTROL_TIMEOUT: Duration = Duration::from_secs(10);
const STOP_SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);

/// Running processes, and the current layout of the cluster.
#[derive(Debug)]
pub(super) struct Platform {
    // Dropped in this order.
    pub(super) snapshot: SnapshotNode,
    pub(super) data: DataNodes,
    pub(super) control: ControlNode,
    pub(super) log: LogNodes,
    /// Folder of the object store.
    pub(super) snapshots: PathBuf,
    /// URL of the cluster, without user and password.
    pub(super) url: String,
    /// Link that signs in to the console once.
    pub(super) console: String,
    /// Token for the ports for metrics.
    pub(super) metrics_token: String,
    /// Clusters and the nodes of their shards, as last reported by the control plane.
    pub(super) layout: Layout,
    /// Primaries that the log has reported.
    pub(super) primaries: Primaries,
}

impl Platform {
    /// Starts all processes, and returns when all of them serve. `ports` chooses the ports of a role, given the first one of its settings.
    pub(super) async fn start(
        folder: &Folder,
        saved: &SavedSettings,
        ports: fn(u16) -> Ports,
    ) -> Result<Self, Failure> {
        let binary = env::current_exe()
            .context("could not find the file of this program")
            .or_hint(DEFECT)?;
        let [control_metrics, snapshot_metrics, log_metrics, data_metrics] = saved.shape.metrics_ports().map(ports);
        let mut options = PlatformOptions::new(&binary, folder.path());
        options.log.count = u64::from(saved.shape.log_nodes);
        options.log.groups = u32::from(saved.shape.log_groups);
        options.log.ports = ports(saved.shape.log_port());
        options.log.metrics = Some(log_metrics);
        // A new leader that has no better information waits for the longest possible lease.
        options.log.lease_max = Some(LEASE_FAST);
        options.log.cap_bytes = LOG_CAP_BYTES;
        options.control.ports = ports(saved.shape.base_port);
        options.control.client_ports = ports(saved.shape.clients_port());
        options.control.metrics = Some(control_metrics);
        options.data.count = saved.shape.data_nodes;
        options.data.ports = ports(saved.shape.data_port());
        options.data.metrics = Some(data_metrics);
        options.data.ports_per_node = saved.shape.ports_per_node();
        options.snapshot.metrics = Some(snapshot_metrics);
        let snapshots = options.snapshot.snapshots.clone();
        let processes = tenure_devcluster::Platform::prepare(options).await;
        let tenure_devcluster::Platform {
            mut snapshot,
            mut data,
            mut control,
            mut log,
        } = processes.map_err(not_prepared)?;
        log.prepare_spare().map_err(not_prepared)?;
        log.launch_all().or_hint(DEFECT)?;
        control.launch_all().or_hint(DEFECT)?;
        data.launch_all().or_hint(DEFECT)?;
        snapshot.launch_all().or_hint(DEFECT)?;
        let output = format!("see output.log of that process in {}", folder.path().display());
        let served = tokio::try_join!(log.wait_all_ready(), control.wait_all_ready());
        served.or_hint(&output)?;
        let (api, made) = (client(&control)?, saved.clone());
        let demo = move || {
            cluster::create(&api, &made)?;
            let targets = api.send(calls::scrape_targets())?;
            let token = targets
                .iter()
                .find_map(ScrapeTarget::token)
                .unwrap_or_default()
                .to_owned();
            Ok::<_, Failure>((
                cluster::url(&api)?,
                cluster::layout(&api, &made)?,
                console::link(&api)?,
                token,
            ))
        };
        let (url, layout, console, metrics_token) = spawn_blocking(demo).await.or_hint(DEFECT)??;
        let served = tokio::try_join!(data.wait_all_ready(), snapshot.wait_all_ready());
        served.or_hint(&output)?;
        Ok(Self {
            snapshot,
            data,
            control,
            log,
            snapshots,
            url,
            console,
            metrics_token,
            layout: Layout::of(vec![layout]),
            primaries: Primaries::default(),
        })
    }

    /// Stores the layout that the control plane reported. Returns whether it has changed.
    pub(super) fn update_layout(&mut self, cluster: ClusterLayout) -> bool {
        let reported = vec![cluster];
        let is_news = self.layout.clusters != reported;
        self.layout.clusters = reported;
        is_news
    }

    /// Returns the processes of each role.
    pub(super) fn fleets(&self) -> [&Fleet; 4] {
        [&self.log, &self.control, &self.data, &self.snapshot]
    }

    /// Stops all processes. Those that do not stop in time are reported and killed.
    pub(super) async fn stop(&self) {
        let [log, control, data, snapshot] = self.fleets();
        for (fleet, timeout) in [
            (snapshot, STOP_SNAPSHOT_TIMEOUT),
            (control, STOP_CONTROL_TIMEOUT),
            (data, STOP_DATA_TIMEOUT),
            (log, STOP_LOG_TIMEOUT),
        ] {
            match fleet.stop_all(timeout).await {
                Ok(late) => late.iter().for_each(|late| say(&format!("killed: {late}"))),
                Err(error) => say(&format!("could not stop the {} nodes: {error:#}", fleet.role())),
            }
        }
    }
}

/// Checks that all ports are free.
pub(super) async fn check_ports(shape: &Shape) -> Result<(), Failure> {
    let log = (1..=shape.log_nodes).map(|number| format!("log-{number}"));
    let claims = async {
        let log = Ports::From(shape.log_port()).claim(log).await?;
        let control = ["control-1 (API)", "control-1 (nodes)"].map(str::to_owned);
        let control = Ports::From(shape.base_port).claim(control).await?;
        let clients = (0..CLIENT_PORTS).map(|_| "the data nodes (clients)".to_owned());
        let clients = Ports::From(shape.clients_port()).claim(clients).await?;
        let nodes = 1..=shape.data_nodes;
        let names = (0..shape.ports_per_node()).flat_map(|_| nodes.clone().map(|node| format!("data-{node}")));
        let data = Ports::From(shape.data_port()).claim(names).await?;
        let mut metrics = Vec::new();
        let counts = [
            ("control", 1),
            ("snapshot", 1),
            ("log", shape.log_nodes),
            ("data", shape.data_nodes),
        ];
        for (first, (role, count)) in shape.metrics_ports().into_iter().zip(counts) {
            let names = (1..=count).map(|number| format!("{role}-{number} (metrics)"));
            metrics.extend(Ports::From(first).claim(names).await?);
        }
        anyhow::Ok((log, control, clients, data, metrics))
    };
    claims.await.map(|_| ()).map_err(not_prepared)
}

/// Creates an API client with the operator's token.
pub(super) fn client(control: &ControlNode) -> Result<ApiClient, Failure> {
    let token = control.token().or_hint(DEFECT)?;
    ApiClient::for_local_platform(control.api(), token, control.authority().to_owned())
}

fn not_prepared(error: anyhow::Error) -> Failure {
    let hint = match error.downcast_ref::<PortInUse>() {
        Some(_) => {
            "stop the process that uses the port, or choose others for a new folder: --data-dir FOLDER --base-port PORT"
        }
        None => "check the disk and the permissions of the --data-dir folder",
    };
    Failure::new(error, hint)
}

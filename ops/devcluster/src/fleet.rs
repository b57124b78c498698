//! Processes of one role: starts, stops, kills, pauses and waits for them, one by one or all at once.
//! A node keeps its folder after a restart. All processes end when this value is dropped, and when this process is
//! killed. Every wait has a timeout. Each role defines the files in its folders.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustix::process::Signal;
use serde::Serialize;
use tenure_types::NodeId;

use crate::{Port, Ports, Process, State};

/// Timeout of waits for one process. Long, because other tests may use the machine at the same time.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Nodes of one role, running or not.
#[derive(Debug)]
pub struct Fleet {
    binary: PathBuf,
    role: &'static str,
    log_filter: Option<String>,
    environment: BTreeMap<String, OsString>,
    members: BTreeMap<NodeId, Member>,
    metrics: BTreeMap<NodeId, Port>,
}

#[derive(Debug)]
struct Member {
    folder: PathBuf,
    /// Last started process. `None` before the first start.
    process: Option<Process>,
}

impl Fleet {
    /// Creates nodes 1 to `count`, each with its own folder, without starting them.
    pub(crate) fn new(
        binary: PathBuf,
        role: &'static str,
        log_filter: Option<String>,
        folder: &Path,
        count: u64,
    ) -> Self {
        let member = |number| Member {
            folder: folder.join(name(role, NodeId::new(number))),
            process: None,
        };
        Self {
            binary,
            role,
            log_filter,
            environment: BTreeMap::new(),
            members: (1..=count)
                .map(|number| (NodeId::new(number), member(number)))
                .collect(),
            metrics: BTreeMap::new(),
        }
    }

    /// Addresses of `/metrics` in the order of the nodes, if enabled.
    pub fn metrics(&self) -> Vec<SocketAddr> {
        self.metrics.values().map(metrics_address).collect()
    }

    pub(crate) fn metrics_section(&self, node: NodeId) -> Option<MetricsSection> {
        self.metrics.get(&node).map(|port| MetricsSection {
            listen: metrics_address(port),
        })
    }

    /// Claims ports for the metrics of all nodes. Claims none if `ports` is `None`.
    pub(crate) async fn claim_metrics(&mut self, ports: Option<Ports>) -> Result<()> {
        if let Some(ports) = ports {
            let names = self
                .nodes()
                .into_iter()
                .map(|node| format!("{} (metrics)", self.name(node)));
            self.metrics = self.nodes().into_iter().zip(ports.claim(names).await?).collect();
        }
        Ok(())
    }

    /// Sets additional environment variables for all nodes. Takes effect at their next start.
    pub(crate) fn set_environment(&mut self, environment: BTreeMap<String, OsString>) {
        self.environment = environment;
    }

    /// Adds a node that is not running. Its folder is next to those of the others.
    pub(crate) fn add(&mut self, node: NodeId, folder: &Path) {
        let folder = folder.join(self.name(node));
        self.members.insert(node, Member { folder, process: None });
    }

    /// Removes a node that is not running. Keeps its folder.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.members.remove(&node);
    }

    /// Role of the nodes: the subcommand of `tenure server` that runs them.
    pub fn role(&self) -> &'static str {
        self.role
    }

    /// Name of a node, such as `log-1`.
    pub fn name(&self, node: NodeId) -> String {
        name(self.role, node)
    }

    /// Numbers of all nodes.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    /// Folder with all files of a node.
    pub fn folder(&self, node: NodeId) -> Result<&Path> {
        Ok(&self.member(node)?.folder)
    }

    /// Path of a node's configuration.
    pub fn config_file(&self, node: NodeId) -> Result<PathBuf> {
        self.folder(node).map(config_file)
    }

    /// Last started process of a node.
    pub fn process(&self, node: NodeId) -> Result<&Process> {
        let process = self.member(node)?.process.as_ref();
        process.with_context(|| format!("{} was never started", self.name(node)))
    }

    /// Whether the process of a node is running.
    pub fn is_running(&self, node: NodeId) -> Result<bool> {
        let state = self.member(node)?.process.as_ref().map(Process::state);
        Ok(matches!(state, Some(State::Starting | State::Ready)))
    }

    /// Starts a node without waiting. Fails if it is running, because two processes cannot share a folder.
    pub fn launch(&mut self, node: NodeId) -> Result<()> {
        let name = self.name(node);
        if self.is_running(node)? {
            bail!("{name} is already running");
        }
        let mut command = Command::new(&self.binary);
        // The id of this process lets a child notice that its parent died before it started to watch it.
        command.args([
            "server",
            self.role,
            &format!("--die-with-parent={}", std::process::id()),
        ]);
        command.arg("--config").arg(self.config_file(node)?);
        // Ctrl-C in a terminal must reach only this process, which then stops the others in the right order.
        command.process_group(0);
        command.envs(&self.environment);
        if let Some(filter) = &self.log_filter {
            command.env("TENURE_LOG", filter);
        }
        let output = self.folder(node)?.join("output.log");
        let process = Process::start(&name, command, &output)?;
        self.member_mut(node)?.process = Some(process);
        Ok(())
    }

    /// Starts all nodes without waiting.
    pub fn launch_all(&mut self) -> Result<()> {
        self.nodes().into_iter().try_for_each(|node| self.launch(node))
    }

    /// Starts a node and waits until it is ready.
    pub async fn restart(&mut self, node: NodeId) -> Result<()> {
        self.launch(node)?;
        self.wait_ready(node).await
    }

    /// Waits until a started node is ready.
    pub async fn wait_ready(&self, node: NodeId) -> Result<()> {
        self.process(node)?.wait_ready(TIMEOUT).await
    }

    /// Waits until all nodes are ready. All of them must have been started.
    pub async fn wait_all_ready(&self) -> Result<()> {
        let waits = self.nodes().into_iter().map(|node| self.wait_ready(node));
        futures::future::try_join_all(waits).await?;
        Ok(())
    }

    /// Kills a node (SIGKILL) and waits until it has ended.
    pub async fn kill(&self, node: NodeId) -> Result<ExitStatus> {
        self.process(node)?.kill(TIMEOUT).await
    }

    /// Kills all running nodes (SIGKILL) at once, as a power loss does, and waits until they have ended.
    pub async fn kill_all(&self) -> Result<()> {
        for process in self.processes() {
            process.signal_if_alive(Signal::KILL)?;
        }
        for process in self.processes() {
            process.wait_ended(TIMEOUT).await?;
        }
        Ok(())
    }

    /// Stops a node (SIGTERM) and waits until it has ended.
    pub async fn stop(&self, node: NodeId) -> Result<ExitStatus> {
        self.process(node)?.stop(TIMEOUT).await
    }

    /// Stops all running nodes (SIGTERM), including paused ones, and waits until they have ended. Kills those that take
    /// longer than `within`, and returns an error message for each, with the last lines of its output.
    pub async fn stop_all(&self, within: Duration) -> Result<Vec<String>> {
        for process in self.processes() {
            process.signal_if_alive(Signal::TERM)?;
            process.signal_if_alive(Signal::CONT)?;
        }
        let ends = self.processes().map(|process| process.wait_ended(within));
        let ends = futures::future::join_all(ends).await;
        let late: Vec<String> = ends
            .into_iter()
            .filter_map(Result::err)
            .map(|late| late.to_string())
            .collect();
        if !late.is_empty() {
            self.kill_all().await?;
        }
        Ok(late)
    }

    /// Pauses a node (SIGSTOP).
    pub fn pause(&self, node: NodeId) -> Result<()> {
        self.process(node)?.pause()
    }

    /// Resumes a paused node (SIGCONT).
    pub fn resume(&self, node: NodeId) -> Result<()> {
        self.process(node)?.resume()
    }

    fn processes(&self) -> impl Iterator<Item = &Process> {
        self.members.values().filter_map(|member| member.process.as_ref())
    }

    fn member(&self, node: NodeId) -> Result<&Member> {
        self.members
            .get(&node)
            .with_context(|| format!("there is no {}", self.name(node)))
    }

    fn member_mut(&mut self, node: NodeId) -> Result<&mut Member> {
        let name = self.name(node);
        self.members
            .get_mut(&node)
            .with_context(|| format!("there is no {name}"))
    }
}

/// Gives the nodes of a role all methods of their [`Fleet`].
macro_rules! controls_its_fleet {
    ($role:ty) => {
        impl std::ops::Deref for $role {
            type Target = Fleet;

            fn deref(&self) -> &Fleet {
                &self.fleet
            }
        }

        impl std::ops::DerefMut for $role {
            fn deref_mut(&mut self) -> &mut Fleet {
                &mut self.fleet
            }
        }
    };
}
pub(crate) use controls_its_fleet;

/// Section `[log]` of a node's configuration: addresses of the log nodes by their numbers.
pub(crate) fn log_section(log: &BTreeMap<NodeId, SocketAddr>) -> BTreeMap<String, SocketAddr> {
    log.iter()
        .map(|(node, address)| (node.get().to_string(), *address))
        .collect()
}

/// Returns the address of a port for metrics: the only one that its certificate has.
fn metrics_address(port: &Port) -> SocketAddr {
    (tenure_identity::METRICS_LOOPBACK, port.address().port()).into()
}

/// Section `[metrics]` of a node's configuration, limited to the settings used here. `ops/wiring` defines their
/// meaning.
#[derive(Serialize)]
pub(crate) struct MetricsSection {
    listen: SocketAddr,
}

/// Path of a node's configuration.
pub(crate) fn config_file(folder: &Path) -> PathBuf {
    folder.join("config.toml")
}

fn name(role: &str, node: NodeId) -> String {
    format!("{role}-{}", node.get())
}

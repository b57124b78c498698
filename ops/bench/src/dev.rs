//! Starts Tenure with `tenure dev`: three log nodes, a control plane and a data node, each in its own process.
//! The processes are the same as in production, with mutual TLS between them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde::Deserialize;
use tenure_devcluster::{Port, Process};

use crate::channel::{Channel, Endpoint};
use crate::server::{Kind, Member, Server};

const READY_WITHIN: Duration = Duration::from_secs(60);

/// Ports used by `tenure dev` with this configuration, relative to its base port.
const PORTS: [std::ops::RangeInclusive<u16>; 3] = [0..=1, 11..=13, 101..=118];
/// Base ports to try: the first, the distance between them, and their number.
const BASE_PORT_FIRST: u16 = 20_000;
const BASE_PORT_STEP: usize = 120;
const BASE_PORTS: usize = 90;

/// Memory limit of the shard. More than any load needs.
const MEMORY: &str = "4gb";

/// Returns the binary to measure: `named`, or the one next to this program.
pub(crate) fn find(named: Option<PathBuf>) -> Result<PathBuf> {
    let binary = match named {
        Some(named) => named,
        None => std::env::current_exe()
            .context("could not find this program's own file")?
            .with_file_name("tenure"),
    };
    if !binary.is_file() {
        bail!(
            "{} does not exist\nhint: run cargo build --release -p tenure, or set --tenure FILE",
            binary.display()
        );
    }
    Ok(binary)
}

/// Starts Tenure and waits until it is ready.
pub(crate) async fn start(binary: &Path, channel: Channel, within: &Path) -> Result<Server> {
    let files = tempfile::Builder::new().prefix("tenure-bench-").tempdir_in(within)?;
    let data = files.path().join("data");
    let mut command = Command::new(binary);
    command.args(["dev", &format!("--die-with-parent={}", std::process::id())]);
    command.args([
        "--data-nodes",
        "1",
        "--replicas",
        "0",
        "--shards",
        "1",
        "--memory",
        MEMORY,
    ]);
    command
        .args(["--base-port", &free_base_port()?.to_string()])
        .arg("--data-dir")
        .arg(&data);
    if channel == Channel::Plain {
        command.arg("--no-tls");
    }
    let process = Process::start("tenure-dev", command, &files.path().join("output.log"))?;
    process.wait_ready(READY_WITHIN).await?;
    let path = data.join("dev.json");
    let text = fs::read_to_string(&path).with_context(|| format!("could not read {}", path.display()))?;
    let dev: DevJson =
        serde_json::from_str(&text).with_context(|| format!("{} has an unexpected format", path.display()))?;
    let (endpoint, processes) = dev.into_endpoint_and_members()?;
    Ok(Server {
        kind: Kind::Tenure,
        endpoint,
        processes,
        running: vec![process],
        _ports: Vec::new(),
        _files: files,
    })
}

/// Required fields of dev.json (ops/docs/start/dev.md).
#[derive(Debug, Deserialize)]
struct DevJson {
    processes: Vec<DevProcess>,
    clusters: Vec<DevCluster>,
}

#[derive(Debug, Deserialize)]
struct DevProcess {
    role: String,
    name: String,
    pid: u32,
}

#[derive(Debug, Deserialize)]
struct DevCluster {
    endpoints: Vec<std::net::SocketAddr>,
    password: String,
    ca: Option<PathBuf>,
}

impl DevJson {
    fn into_endpoint_and_members(self) -> Result<(Endpoint, Vec<Member>)> {
        let cluster = self.clusters.into_iter().next().context("dev.json has no cluster")?;
        let endpoint = cluster
            .endpoints
            .first()
            .context("the cluster in dev.json has no endpoint")?;
        let endpoint = Endpoint {
            port: endpoint.port(),
            password: Some(cluster.password),
            authority: cluster.ca,
        };
        let mut processes = self.processes;
        processes.sort_by_key(|process| (process.role != "data", process.name.clone()));
        let members = processes.into_iter().map(|process| Member {
            name: process.name,
            pid: process.pid,
        });
        Ok((endpoint, members.collect()))
    }
}

/// Finds a base port from which all ports are free. Releases them again, because `tenure dev` binds them itself.
fn free_base_port() -> Result<u16> {
    for base in (BASE_PORT_FIRST..).step_by(BASE_PORT_STEP).take(BASE_PORTS) {
        let ports = PORTS.into_iter().flatten().map(|offset| Port::try_claim(base + offset));
        if ports.collect::<Result<Vec<_>>>()?.iter().all(Option::is_some) {
            return Ok(base);
        }
    }
    bail!("found no {BASE_PORT_STEP} free ports in a row on 127.0.0.1, starting at {BASE_PORT_FIRST}");
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn the_data_node_comes_first_and_clients_use_the_first_endpoint() {
        let text = r#"{"api": {}, "processes": [{"role": "log", "name": "log-1", "pid": 1, "ports": {}},
            {"role": "data", "name": "data-1", "pid": 2, "ports": {}}],
            "clusters": [{"endpoints": ["127.0.0.1:7501"], "password": "secret", "ca": null}]}"#;
        let (endpoint, members) = serde_json::from_str::<DevJson>(text)
            .unwrap()
            .into_endpoint_and_members()
            .unwrap();
        assert_eq!(
            (endpoint.port, endpoint.password.as_deref(), endpoint.authority),
            (7501, Some("secret"), None)
        );
        let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
        assert_eq!(names, ["data-1", "log-1"]);
    }
}

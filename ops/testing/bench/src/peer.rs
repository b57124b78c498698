//! Starts redis-server and valkey-server with usual settings.
//! A started server is ready. It does not read the configuration files of the machine.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tempfile::TempDir;
use tenure_devcluster::{Authority, Port, Process};
use tenure_program::atomic_file::{PRIVATE, PUBLIC, replace};

use crate::channel::{Channel, Endpoint};
use crate::redis_raft::{self, RedisRaft};
use crate::server::{Kind, Member, Server, ask};

/// Maximum time until a server replies. Long, because the machine may be busy.
const SERVES_WITHIN: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Binaries of the other servers.
#[derive(Debug, Clone)]
pub(crate) struct Peers {
    pub(crate) redis: PathBuf,
    /// `None` if valkey-server is not installed.
    pub(crate) valkey: Option<PathBuf>,
    /// `None` if it was not specified.
    pub(crate) redis_raft: Option<RedisRaft>,
}

/// Configuration of a server.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) kind: Kind,
    pub(crate) channel: Channel,
    /// Run as a cluster with one shard that owns all slots. Uses more memory per key.
    pub(crate) in_cluster_mode: bool,
}

impl Peers {
    /// Finds the binaries. Fails if redis-server is missing.
    pub(crate) fn find(valkey: Option<PathBuf>, redis_raft: Option<RedisRaft>) -> Result<Self> {
        let missing = "redis-server is not on the PATH\nhint: apt install redis-server redis-tools";
        for tool in ["redis-benchmark", "redis-cli"] {
            ensure!(
                on_path(tool).is_some(),
                "{tool} is not on the PATH\nhint: apt install redis-tools"
            );
        }
        let raft = redis_raft
            .iter()
            .flat_map(|raft| raft.server.iter().chain([&raft.module]));
        for named in valkey.iter().chain(raft) {
            ensure!(named.is_file(), "{} is not a file", named.display());
        }
        Ok(Self {
            redis: on_path("redis-server").context(missing)?,
            valkey: valkey.or_else(|| on_path("valkey-server")),
            redis_raft,
        })
    }

    /// Returns the server without persistence: Valkey, or else Redis.
    pub(crate) fn in_memory(&self) -> Kind {
        if self.valkey.is_some() {
            Kind::Valkey
        } else {
            Kind::Redis
        }
    }

    /// Returns the version of each server.
    pub(crate) fn versions(&self) -> Result<Vec<String>> {
        let raft = self.redis_raft.iter().filter_map(|raft| raft.server.as_ref());
        let binaries = std::iter::once(&self.redis).chain(&self.valkey).chain(raft);
        binaries
            .map(|binary| {
                let output = Command::new(binary).arg("--version").output();
                let output = output.with_context(|| format!("could not start {}", binary.display()))?;
                Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
            })
            .collect()
    }

    /// Starts a server and waits until it is ready.
    pub(crate) async fn start(&self, shape: Shape, within: &Path) -> Result<Server> {
        let files = tempfile::Builder::new().prefix("tenure-bench-").tempdir_in(within)?;
        let is_replicated = matches!(shape.kind, Kind::ValkeyThreeCopies | Kind::RedisRaft);
        let copies = if is_replicated { 3 } else { 1 };
        let authority = match shape.channel {
            Channel::Plain => None,
            Channel::Tls => Some(write_certificates(&files)?),
        };
        let (mut running, mut processes, mut ports, mut first) = (Vec::new(), Vec::new(), Vec::new(), None::<Endpoint>);
        for copy in 1..=copies {
            // The first port is for clients, the second for other nodes in cluster mode.
            let (port, bus) = (Port::claim()?, Port::claim()?);
            let endpoint = Endpoint {
                address: port.address(),
                password: None,
                authority: authority.clone(),
            };
            let name = format!("{}-{copy}", shape.kind).to_lowercase().replace([' ', ','], "-");
            let folder = files.path().join(&name);
            std::fs::create_dir(&folder)?;
            let mut command = self.command(shape, &endpoint, bus.number(), files.path())?;
            command.arg("--dir").arg(&folder);
            if let Some(first) = first.as_ref().filter(|_| shape.kind == Kind::ValkeyThreeCopies) {
                command.args(["--replicaof", "127.0.0.1", &first.address.port().to_string()]);
            }
            let process = Process::start(&name, command, &files.path().join(format!("{name}.log")))?;
            wait_until_ready(&process, &endpoint)?;
            if shape.kind == Kind::RedisRaft {
                redis_raft::join(&endpoint, first.as_ref())?;
            }
            processes.push(Member {
                name,
                pid: process.id(),
            });
            running.push(process);
            ports.extend([port, bus]);
            first.get_or_insert(endpoint);
        }
        let endpoint = first.context("a server has at least one process")?;
        if shape.in_cluster_mode {
            ask(&endpoint, &["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
            wait_until("the cluster is ready", || {
                Ok(ask(&endpoint, &["CLUSTER", "INFO"])?.contains("cluster_state:ok"))
            })?;
        }
        match shape.kind {
            Kind::ValkeyThreeCopies => wait_until("both replicas are in sync", || {
                Ok(ask(&endpoint, &["WAITAOF", "1", "2", "100"])?.lines().eq(["1", "2"]))
            })?,
            Kind::RedisRaft => wait_until("all nodes are voters", || redis_raft::is_complete(&endpoint, copies))?,
            Kind::Tenure | Kind::Forwarded | Kind::Distant | Kind::Redis | Kind::RedisAlways | Kind::Valkey => {}
        }
        Ok(Server {
            kind: shape.kind,
            endpoint,
            processes,
            _running: Rc::new((running, ports, files)),
        })
    }

    fn raft(&self) -> Result<&RedisRaft> {
        let raft = self.redis_raft.as_ref();
        raft.context("the module of RedisRaft is missing\nhint: set --redis-raft FILE")
    }

    fn command(&self, shape: Shape, endpoint: &Endpoint, bus: u16, files: &Path) -> Result<Command> {
        let binary = match shape.kind {
            Kind::Redis | Kind::RedisAlways => &self.redis,
            Kind::Valkey | Kind::ValkeyThreeCopies => self
                .valkey
                .as_ref()
                .context("valkey-server is not on the PATH\nhint: set --valkey-server FILE")?,
            Kind::RedisRaft => self.raft()?.server.as_ref().unwrap_or(&self.redis),
            Kind::Tenure | Kind::Forwarded | Kind::Distant => bail!("{} is not a single process", shape.kind),
        };
        // The servers cannot stop with their parent by themselves. setpriv configures it in the kernel and then
        // executes the server.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--"]).arg(binary);
        let port = endpoint.address.port().to_string();
        match shape.channel {
            Channel::Plain => command.args(["--port", &port]),
            Channel::Tls => {
                command.args(["--port", "0", "--tls-port", &port, "--tls-auth-clients", "no"]);
                for (flag, file) in [
                    ("--tls-ca-cert-file", "ca.pem"),
                    ("--tls-cert-file", "certificate.pem"),
                    ("--tls-key-file", "key.pem"),
                ] {
                    command.arg(flag).arg(files.join(file));
                }
                &mut command
            }
        };
        command.args(["--bind", "127.0.0.1", "--save", "", "--daemonize", "no"]);
        if matches!(shape.kind, Kind::RedisAlways | Kind::ValkeyThreeCopies) {
            command.args(["--appendonly", "yes", "--appendfsync", "always"]);
        }
        if shape.kind == Kind::RedisRaft {
            self.raft()?.configure(&mut command, endpoint);
        }
        if shape.in_cluster_mode {
            command.args(["--cluster-enabled", "yes", "--cluster-port", &bus.to_string()]);
        }
        Ok(command)
    }
}

/// Writes a server certificate and its key. Returns the path of the CA certificate.
fn write_certificates(files: &TempDir) -> Result<PathBuf> {
    let authority = Authority::new()?;
    let server = authority.loopback_server()?;
    let path = |name: &str| files.path().join(name);
    replace(&path("ca.pem"), &authority.certificate_pem(), PUBLIC)?;
    replace(&path("certificate.pem"), &server.certificate_pem, PUBLIC)?;
    replace(&path("key.pem"), &server.key_pem, PRIVATE)?;
    Ok(path("ca.pem"))
}

fn wait_until_ready(process: &Process, endpoint: &Endpoint) -> Result<()> {
    wait_until("it replies to PING", || {
        if let tenure_devcluster::State::Ended(status) = process.state() {
            bail!(
                "{} ended with {status}: {}",
                process.name(),
                process.last_lines(5).join("; ")
            );
        }
        Ok(ask(endpoint, &["PING"]).is_ok_and(|reply| reply == "PONG"))
    })
    .with_context(|| format!("{} is not ready", process.name()))
}

fn wait_until(condition: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let begun = Instant::now();
    while !holds()? {
        ensure!(
            begun.elapsed() < SERVES_WITHIN,
            "timed out after {SERVES_WITHIN:?} waiting until {condition}"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path)
        .map(|folder| folder.join(name))
        .find(|file| file.is_file())
}

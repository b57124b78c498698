//! Redis in the demo: a primary, a replica, and a Sentinel that fails over. Clients ask Sentinel for the primary.
//! Sentinel waits as long for a silent primary as a lease of Tenure lasts here. The servers have their default settings, and the user's flags.

use std::cell::Cell;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, io};

use anyhow::{Context, anyhow, bail, ensure};
use futures::future::try_join_all;
use tenure_devcluster::{Port, Process, State};
use tenure_probe::{Connection, Dial};
use tenure_program::atomic_file::make_folder;
use tenure_program::failure::{Failure, OrHint};
use tenure_program::printable::printable;
use tenure_resp::Value;
use tenure_wiring::LEASE_FAST;

use super::{Arguments, Fault, Route, Subject, TIMEOUT, until};
use crate::folder::Folder;
use crate::programs::{killed_with_parent, on_path, start, wait_until_it_listens};
use crate::say;

/// Name of the primary in Sentinel.
const SERVICE: &str = "demo";
const HINT: &str = "check --redis-server and the flags after --, or run only Tenure with --no-redis";

/// Installed redis-server or valkey-server.
pub(super) struct Program {
    /// Product and version, such as `Redis 8.2.1`.
    pub(super) name: String,
    file: PathBuf,
    flags: Vec<String>,
}

pub(super) struct Redis {
    pub(super) program: Program,
    servers: [Node; 2],
    sentinel: Node,
    /// Index of the server that Sentinel has last named as the primary.
    primary: Cell<usize>,
}

/// Address of Sentinel.
pub(super) struct Sentinel(Dial);

struct Node {
    name: &'static str,
    folder: PathBuf,
    /// `None` before the first start.
    process: Option<Process>,
    port: Port,
}

impl Program {
    /// Returns `None` if there is nothing to compare with, and the user has not asked for it.
    pub(super) fn find(arguments: &Arguments) -> Result<Option<Self>, Failure> {
        if arguments.no_redis {
            return Ok(None);
        }
        let is_requested = arguments.redis_server.is_some() || !arguments.redis_flags.is_empty();
        match Self::inspect(arguments) {
            Ok(program) => Ok(Some(program)),
            Err(error) if is_requested => Err(Failure::usage(error, HINT)),
            Err(error) => {
                say(&format!("no comparison with Redis: {error:#}"));
                Ok(None)
            }
        }
    }

    /// Finds the program, and asks it for its product and version.
    fn inspect(arguments: &Arguments) -> anyhow::Result<Self> {
        let installed = || ["redis-server", "valkey-server"].into_iter().find_map(on_path);
        let file = arguments.redis_server.clone().or_else(installed);
        let file = file.context("redis-server is not on the PATH")?;
        // Servers run in their own folders, where a relative path would not be found.
        let file = std::path::absolute(&file)
            .ok()
            .filter(|file| file.is_file())
            .unwrap_or(file);
        let output = Command::new(&file).arg("--version").stdin(Stdio::null()).output();
        let output = output.with_context(|| format!("could not run {}", file.display()))?;
        let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let line = printable(printed.lines().next().unwrap_or_default());
        let [product, "server", version, ..] = Vec::from_iter(line.split(' '))[..] else {
            bail!(
                "{} --version has printed no version of Redis or Valkey: {line}",
                file.display()
            );
        };
        Ok(Self {
            name: format!("{product} {}", version.trim_start_matches("v=")),
            file,
            flags: arguments.redis_flags.clone(),
        })
    }
}

impl Redis {
    /// Starts all processes, and returns when Sentinel could fail over.
    pub(super) async fn start(program: Program, folder: &Folder) -> Result<Self, Failure> {
        let node = |name| Node::new(name, folder.path()).or_hint("check the disk of TMPDIR");
        let mut redis = Self {
            program,
            servers: [node("server-1")?, node("server-2")?],
            sentinel: node("sentinel")?,
            primary: Cell::new(0),
        };
        redis.start_in_order().await.or_hint(HINT)?;
        Ok(redis)
    }

    pub(super) fn route(&self) -> Sentinel {
        Sentinel(Dial::plain(self.sentinel.port.address()))
    }

    async fn start_in_order(&mut self) -> anyhow::Result<()> {
        for index in 0..self.servers.len() {
            self.start_server(index)?;
            self.servers[index].wait_until_it_listens().await?;
        }
        ask(&Dial::plain(self.servers[0].port.address()), &["PING"]).await?;
        // Sentinel looks for replicas at its start, and then only every 10 s.
        until(async || self.check_replica().await).await?;
        let (port, millis) = (self.servers[0].port.number(), LEASE_FAST.as_millis());
        let config = format!(
            "sentinel monitor {SERVICE} 127.0.0.1 {port} 1\nsentinel down-after-milliseconds {SERVICE} {millis}\n"
        );
        fs::write(self.sentinel.folder.join("sentinel.conf"), config)?;
        self.restart()?;
        self.sentinel.wait_until_it_listens().await?;
        self.wait_until_whole().await
    }

    fn start_server(&mut self, index: usize) -> anyhow::Result<()> {
        let mut flags = Vec::new();
        let primary = self.servers[self.primary.get()].port.number().to_string();
        if index != self.primary.get() {
            flags.extend(["--replicaof", "127.0.0.1", &primary]);
        }
        flags.extend(self.program.flags.iter().map(String::as_str));
        self.servers[index].start(&self.program.file, &flags)
    }

    async fn check_replica(&self) -> anyhow::Result<()> {
        let replica = Dial::plain(self.servers[1 - self.primary.get()].port.address());
        let info = text(&ask(&replica, &["INFO", "replication"]).await?);
        ensure!(
            info.contains("master_link_status:up"),
            "the replica does not follow the primary"
        );
        Ok(())
    }
}

impl Subject for Redis {
    async fn wait_until_whole(&self) -> anyhow::Result<()> {
        let sentinel = self.route();
        until(async || {
            let primary = sentinel.primary().await?;
            self.primary.set(usize::from(primary == self.servers[1].port.address()));
            self.check_replica().await?;
            let known = text(&ask(&sentinel.0, &["SENTINEL", "REPLICAS", SERVICE]).await?);
            ensure!(
                known.contains("master-link-status ok"),
                "Sentinel does not know the replica"
            );
            Ok(())
        })
        .await
    }

    async fn kill(&self, fault: Fault) -> anyhow::Result<Option<String>> {
        let ([first, second], primary) = (&self.servers, &self.servers[self.primary.get()]);
        let (nodes, name) = match fault {
            Fault::Primary => (vec![primary], primary.name),
            Fault::LogLeader => return Ok(None),
            Fault::Everything => (vec![first, second, &self.sentinel], "all 3 processes"),
        };
        try_join_all(
            nodes
                .iter()
                .flat_map(|node| &node.process)
                .map(|process| process.kill(TIMEOUT)),
        )
        .await?;
        Ok(Some(name.to_owned()))
    }

    fn restart(&mut self) -> anyhow::Result<()> {
        // If only one server runs, Sentinel has made it the primary.
        if let Some(survivor) = self
            .servers
            .iter()
            .position(Node::is_running)
            .filter(|_| self.sentinel.is_running())
        {
            self.primary.set(survivor);
        }
        for index in 0..self.servers.len() {
            self.start_server(index)?;
        }
        self.sentinel
            .start(&self.program.file, &["sentinel.conf", "--sentinel"])
    }
}

impl Sentinel {
    async fn primary(&self) -> anyhow::Result<SocketAddr> {
        let address = text(&ask(&self.0, &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", SERVICE]).await?);
        Ok(address.replace(' ', ":").parse()?)
    }
}

impl Route for Sentinel {
    async fn connect(&self) -> io::Result<Connection> {
        Route::connect(&Dial::plain(self.primary().await.map_err(io::Error::other)?)).await
    }
}

impl Node {
    fn new(name: &'static str, parent: &Path) -> anyhow::Result<Self> {
        let folder = parent.join(format!("redis-{name}"));
        make_folder(&folder)?;
        let (process, port) = (None, Port::claim()?);
        Ok(Self {
            name,
            folder,
            process,
            port,
        })
    }

    fn is_running(&self) -> bool {
        let state = self.process.as_ref().map(Process::state);
        matches!(state, Some(State::Starting | State::Ready))
    }

    /// Starts the process, unless it runs.
    fn start(&mut self, program: &Path, flags: &[&str]) -> anyhow::Result<()> {
        if !self.is_running() {
            let mut command = killed_with_parent(program);
            // The last flag wins, so no flag of the user opens the server to others, or lets it outlive the demo.
            command
                .args(flags)
                .args(["--bind", "127.0.0.1", "--daemonize", "no", "--dir", "."]);
            command.args(["--port", &self.port.number().to_string()]);
            self.process = Some(start(self.name, command, &self.folder).map_err(|failure| anyhow!(failure.message()))?);
        }
        Ok(())
    }

    async fn wait_until_it_listens(&self) -> anyhow::Result<()> {
        let process = self.process.as_ref().context("the process was not started")?;
        let listens = wait_until_it_listens(process, &self.port.address().to_string()).await;
        listens.map_err(|failure| {
            anyhow!(
                "{} of Redis: {}\n{}",
                self.name,
                failure.message(),
                process.last_lines(4).join("\n")
            )
        })
    }
}

async fn ask(dial: &Dial, request: &[&str]) -> anyhow::Result<Value> {
    let reply = Route::connect(dial).await?.ask(request).await?;
    if let Value::Error(message) = &reply {
        bail!("{} was refused: {}", request[0], String::from_utf8_lossy(message));
    }
    Ok(reply)
}

/// Returns all strings of a reply, separated by blanks.
fn text(reply: &Value) -> String {
    if let Value::Array(items) = reply {
        return Vec::from_iter(items.iter().map(text)).join(" ");
    }
    let Value::Bulk(bytes) = reply else {
        return String::new();
    };
    String::from_utf8_lossy(bytes).into_owned()
}

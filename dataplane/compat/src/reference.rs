//! A redis-server or valkey-server to compare with, stopped on drop.
//! Listens on loopback only, and stores nothing on disk.

use std::io::{BufRead, BufReader, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

use crate::client::{Client, Target};
use crate::report::Protocol;

/// Maximum number of starts. A start fails if another process takes the free port first.
const ATTEMPTS: usize = 5;
/// A Redis cluster accepts writes about two seconds after its start.
const READY_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Mode of a redis-server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Mode {
    /// Without cluster mode, like a standalone cluster of Tenure.
    #[default]
    Alone,
    /// Only node of a cluster. Answers CLUSTER commands.
    Cluster,
}

/// A running redis-server, stopped on drop.
#[derive(Debug)]
pub struct Reference {
    child: Child,
    target: Target,
    /// Output of the server. Kept open, because the server complains if it cannot write its log.
    log: BufReader<ChildStdout>,
    /// Removed after the server has stopped.
    _folder: TempDir,
}

impl Reference {
    /// Starts a server without cluster mode.
    pub fn start() -> Result<Self> {
        Self::start_in(Mode::Alone)
    }

    /// Starts a server on a free port and waits until it accepts commands for all keys.
    pub fn start_in(mode: Mode) -> Result<Self> {
        Self::start_program(Path::new("redis-server"), mode)
    }

    /// Does the same with another program that has the options of redis-server.
    pub fn start_program(program: &Path, mode: Mode) -> Result<Self> {
        for _ in 0..ATTEMPTS {
            if let Some(reference) = Self::try_start(program, mode)? {
                if mode == Mode::Cluster {
                    reference.take_all_slots()?;
                }
                return Ok(reference);
            }
        }
        bail!("{program:?} ended {ATTEMPTS} times before it listened\nhint: start it by hand and read its output")
    }

    /// Address of the server.
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Starts a server. Returns `None` if it exits at once, for example because its port is taken.
    fn try_start(program: &Path, mode: Mode) -> Result<Option<Self>> {
        let folder = tempfile::tempdir().context("cannot create a folder for redis-server")?;
        // Hold both listeners until both ports are known, so that the ports differ.
        let (clients, bus) = (free_port()?, free_port()?);
        let (address, bus_port) = (clients.local_addr()?, bus.local_addr()?.port());
        drop((clients, bus));
        let mut command = Command::new(program);
        command
            .args(["--bind", "127.0.0.1", "--port", &address.port().to_string()])
            .args(["--save", "", "--appendonly", "no", "--dir"])
            .arg(folder.path());
        if mode == Mode::Cluster {
            command.args(["--cluster-enabled", "yes", "--cluster-port", &bus_port.to_string()]);
        }
        let child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn();
        let mut child = match child {
            Ok(child) => child,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                bail!("{program:?} is not installed\nhint: .ci/run installs it")
            }
            Err(error) => return Err(error).context("cannot start redis-server"),
        };
        let log = child.stdout.take().context("redis-server has no output")?;
        let mut reference = Self {
            child,
            target: Target::open(address),
            log: BufReader::new(log),
            _folder: folder,
        };
        Ok(reference.wait_until_it_listens()?.then_some(reference))
    }

    /// Reads the server's log until it reports that the server is ready. Returns false if the log ends first.
    fn wait_until_it_listens(&mut self) -> Result<bool> {
        let mut line = String::new();
        while self
            .log
            .read_line(&mut line)
            .context("cannot read the log of redis-server")?
            > 0
        {
            if line.contains("Ready to accept connections") {
                return Ok(true);
            }
            line.clear();
        }
        Ok(false)
    }

    fn take_all_slots(&self) -> Result<()> {
        let mut client = Client::connect(&self.target, Protocol::Resp2)?;
        client.must(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
        let begun = Instant::now();
        while !client
            .must(&["CLUSTER", "INFO"])?
            .to_string()
            .contains("cluster_state:ok")
        {
            if begun.elapsed() > READY_TIMEOUT {
                bail!("the cluster of redis-server is not ready after {READY_TIMEOUT:?}");
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}

impl Drop for Reference {
    fn drop(&mut self) {
        // The server may have exited already, and a destructor cannot report errors.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

fn free_port() -> Result<TcpListener> {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    TcpListener::bind(any).context("there is no free port on loopback")
}

//! `tenure dev` for a test, with its own ports and its own folder.

pub(crate) mod take_over;

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tenure_devcluster::{Port, Process};

use super::control_plane::command_line::CommandLine;
use super::wait::{TIMEOUT, until, until_true};

/// Number of ports from its base port on that a `tenure dev` with a few shards may use, and one more.
const BLOCK: u16 = 200;

/// Folder, ports and process of a `tenure dev`.
pub(crate) struct Dev {
    temporary: TempDir,
    pub(crate) base_port: u16,
    process: Option<Process>,
    _block: Port,
}

impl Dev {
    /// Chooses a folder and ports, but starts nothing yet.
    pub(crate) fn new() -> Self {
        let (base_port, block) = free_base_port();
        Self {
            temporary: tempfile::tempdir().unwrap(),
            base_port,
            process: None,
            _block: block,
        }
    }

    /// Starts a platform, and waits until it serves.
    pub(crate) async fn start(flags: &[&str]) -> Self {
        let mut dev = Self::new();
        let base_port = dev.base_port.to_string();
        dev.run(&[&["--base-port", &base_port], flags].concat()).await;
        dev
    }

    /// Starts the platform on its folder, and waits until it serves.
    pub(crate) async fn run(&mut self, flags: &[&str]) {
        let mut command = self.command();
        command.arg("--data-dir").arg(self.folder()).args(flags);
        self.serve(command).await;
    }

    /// Starts the platform without `--data-dir`. It creates its folder in `temporary`.
    pub(crate) async fn run_temporary(&mut self, temporary: &Path) {
        let mut command = self.command();
        command
            .args(["--base-port", &self.base_port.to_string()])
            .env("TMPDIR", temporary);
        self.serve(command).await;
    }

    async fn serve(&mut self, command: Command) {
        self.process = None;
        let process = Process::start("dev", command, &self.output()).unwrap();
        process.wait_ready(TIMEOUT).await.unwrap();
        self.process = Some(process);
    }

    /// Starts a platform on the folder, which must fail. Returns its output.
    pub(crate) async fn refused(&self, flags: &[&str]) -> String {
        let mut command = self.command();
        command.arg("--data-dir").arg(self.folder()).args(flags);
        let output = self.temporary.path().join("refused.log");
        let process = Process::start("refused", command, &output).unwrap();
        let status = process.wait_ended(TIMEOUT).await.unwrap();
        let message = fs::read_to_string(&output).unwrap();
        assert_eq!(status.code(), Some(1), "{message}");
        message
    }

    fn command(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tenure"));
        command.args(["dev", &format!("--die-with-parent={}", std::process::id())]);
        command.env_remove("TENURE_LOG");
        command
    }

    pub(crate) fn folder(&self) -> PathBuf {
        self.temporary.path().canonicalize().unwrap().join("data")
    }

    fn output(&self) -> PathBuf {
        self.temporary.path().join("output.log")
    }

    pub(crate) fn process(&self) -> &Process {
        self.process.as_ref().unwrap()
    }

    /// Returns the current contents of dev.json.
    pub(crate) fn contract(&self) -> Value {
        serde_json::from_str(&fs::read_to_string(self.folder().join("dev.json")).unwrap()).unwrap()
    }

    /// Returns a terminal of the operator.
    pub(crate) fn shell(&self) -> CommandLine {
        let api = &self.contract()["api"];
        let [url, token, ca] = ["url", "token", "ca"].map(|key| api[key].as_str().unwrap().to_owned());
        CommandLine::new(url, token, Path::new(&ca), &self.folder())
    }

    /// Returns the names and ids of the processes in dev.json.
    pub(crate) fn pids(&self) -> Vec<(String, u32)> {
        let contract = self.contract();
        let named = contract["processes"].as_array().unwrap().iter();
        let pid = |process: &Value| u32::try_from(process["pid"].as_u64().unwrap()).unwrap();
        named
            .map(|process| (process["name"].as_str().unwrap().to_owned(), pid(process)))
            .collect()
    }

    pub(crate) fn pid(&self, name: &str) -> u32 {
        let pids = self.pids();
        pids.iter().find(|(named, _)| named == name).unwrap().1
    }

    /// Returns the first shard's primary in dev.json.
    pub(crate) fn primary(&self) -> Value {
        self.contract()["clusters"][0]["shards"][0]["primary"].clone()
    }

    /// Logs in at the first shard's primary without TLS, and sends a request. Returns this many lines of the replies.
    /// Repeats the request while the shard cannot reach its log, as cluster clients do: on a busy machine its lease may lapse.
    pub(crate) async fn ask(&self, line: &str, lines: usize) -> String {
        until("the primary executes a request", async || {
            let answer = self.try_ask(line, lines).unwrap();
            // dev.json names a new primary up to a second late.
            let codes = ["-CLUSTERDOWN", "-MOVED", "-READONLY"];
            (!codes.iter().any(|code| answer.contains(code))).then_some(answer)
        })
        .await
    }

    /// Sends a request once. Returns fewer lines after an error, or if the primary closes the connection.
    pub(crate) fn try_ask(&self, line: &str, lines: usize) -> io::Result<String> {
        let mut stream = TcpStream::connect(self.primary()["addr"].as_str().unwrap())?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let password = &self.contract()["clusters"][0]["password"];
        stream.write_all(format!("AUTH {}\r\n{line}", password.as_str().unwrap()).as_bytes())?;
        let mut answers = BufReader::new(stream);
        let mut answer = String::new();
        for _ in 0..lines {
            let start = answer.len();
            answers.read_line(&mut answer)?;
            if answer[start..].starts_with('-') {
                break;
            }
        }
        Ok(answer)
    }

    /// Returns the whole output so far.
    pub(crate) fn printed(&self) -> String {
        fs::read_to_string(self.output()).unwrap()
    }

    /// Waits until the output contains a text.
    pub(crate) async fn wait_for_output(&self, text: &str) {
        until_true(text, async || self.printed().contains(text)).await;
    }
}

/// Returns the ids of the children of a process that have this name, such as `tenure-tenant`.
pub(crate) fn children(parent: u32, name: &str) -> Vec<u32> {
    let all = tenure_devcluster::children(parent).into_iter();
    all.filter_map(|(id, own)| (own == name).then_some(id)).collect()
}

/// Whether a process is running. A zombie is not.
pub(crate) fn is_alive(pid: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

/// Kills a process with `kill -9`. It is a child of a running `tenure dev`, so its id cannot have been reused.
pub(crate) fn kill(pid: u32) {
    signal(pid, Signal::KILL);
}

/// Pauses a process with SIGSTOP. Its id is safe for the same reason as in [`kill`].
pub(crate) fn pause(pid: u32) {
    signal(pid, Signal::STOP);
}

fn signal(pid: u32, signal: Signal) {
    let pid = Pid::from_raw(i32::try_from(pid).unwrap()).unwrap();
    kill_process(pid, signal).unwrap();
}

/// Returns the first port of a free block, and a claim on its last one, which keeps other tests away from the block.
/// All blocks are below the ports that [`Port::claim`] chooses.
pub(crate) fn free_base_port() -> (u16, Port) {
    let mut bases: Vec<u16> = (2_000..10_000).step_by(BLOCK.into()).collect();
    // Each process starts at another block, so that the clients of a test that has just ended reach nobody.
    let first = usize::try_from(std::process::id()).unwrap() % bases.len();
    bases.rotate_left(first);
    let claim = |base| {
        let last = Port::try_claim(base + BLOCK - 1).unwrap()?;
        let is_free = (base..base + BLOCK - 1).all(|port| Port::try_claim(port).unwrap().is_some());
        is_free.then_some((base, last))
    };
    bases.into_iter().find_map(claim).unwrap()
}

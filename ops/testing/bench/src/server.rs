//! Types of compared servers, and running servers.
//! A server stops and its files are removed when it is dropped.

use std::any::Any;
use std::fmt;
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use crate::channel::Endpoint;

/// Type of server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    /// Tenure at its URL, for clients that reach the node of the primary. Each write is synced three times, here on the same disk.
    Tenure,
    /// The same platform, for clients that reach another node.
    Forwarded,
    /// Like `Tenure`, with a round trip of 1 ms between the log nodes.
    Distant,
    /// redis-server without persistence.
    Redis,
    /// redis-server with `appendonly yes` and `appendfsync always`. Each write is synced on one disk.
    RedisAlways,
    /// valkey-server without persistence.
    Valkey,
    /// valkey-server with two replicas, all with `appendfsync always`. WAITAOF waits until all three have synced a
    /// write.
    ValkeyThreeCopies,
    /// redis-server with the module RedisRaft and three nodes that sync their logs. Each write is synced on at least
    /// two disks.
    RedisRaft,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tenure => "Tenure",
            Self::Forwarded => "Tenure through another node",
            Self::Distant => "Tenure with 1 ms between voters",
            Self::Redis => "redis",
            Self::RedisAlways => "redis always",
            Self::Valkey => "Valkey",
            Self::ValkeyThreeCopies => "Valkey, 3 copies",
            Self::RedisRaft => "RedisRaft",
        })
    }
}

/// Running server.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) kind: Kind,
    pub(crate) endpoint: Endpoint,
    /// Processes of the server. The first one serves clients.
    pub(crate) processes: Vec<Member>,
    /// Processes, claims on ports, and files.
    pub(crate) _running: Rc<dyn Any>,
}

/// One process of a server.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) pid: u32,
}

impl Server {
    /// Runs a command with redis-cli and returns its output.
    pub(crate) fn ask(&self, words: &[&str]) -> Result<String> {
        ask(&self.endpoint, words)
    }

    /// Returns a number from INFO, such as `used_memory`.
    pub(crate) fn info_number(&self, field: &str) -> Result<u64> {
        let text = self.ask(&["INFO"])?;
        let line = text
            .lines()
            .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        let number = line.and_then(|number| number.trim().parse().ok());
        number.with_context(|| format!("INFO of {} has no number {field}", self.kind))
    }
}

/// Runs a command with redis-cli and returns its output.
pub(crate) fn ask(endpoint: &Endpoint, words: &[&str]) -> Result<String> {
    let mut command = endpoint.command("redis-cli");
    command.arg("--no-auth-warning").args(words);
    let output = command
        .output()
        .context("could not start redis-cli\nhint: apt install redis-tools")?;
    let reply = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    ensure!(
        output.status.success(),
        "redis-cli {} failed: {reply} {}",
        words.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(reply)
}

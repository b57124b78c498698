//! RedisRaft: three redis-servers with a common Raft log.
//! A load starts after all three nodes have become voters. Clients connect to the first node, which is the leader.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::channel::Endpoint;
use crate::server::ask;

/// RedisRaft module, and the server that loads it.
#[derive(Debug, Clone)]
pub(crate) struct RedisRaft {
    pub(crate) module: PathBuf,
    /// `None` for the redis-server on the PATH.
    pub(crate) server: Option<PathBuf>,
}

impl RedisRaft {
    /// Adds the flags that a redis-server with this endpoint needs.
    pub(crate) fn configure(&self, command: &mut Command, endpoint: &Endpoint) {
        let address = endpoint.address.to_string();
        command.arg("--loadmodule").arg(&self.module);
        command.args(["--raft.addr", &address]);
        command.args(["--raft.log-filename", "raft.log", "--raft.log-fsync", "yes"]);
    }
}

/// Adds a node to the cluster of `first`. Without `first`, creates the cluster.
pub(crate) fn join(endpoint: &Endpoint, first: Option<&Endpoint>) -> Result<()> {
    let reply = match first {
        None => ask(endpoint, &["RAFT.CLUSTER", "INIT"])?,
        Some(first) => ask(endpoint, &["RAFT.CLUSTER", "JOIN", &first.address.to_string()])?,
    };
    ensure!(reply.starts_with("OK"), "RedisRaft replied {reply}");
    Ok(())
}

/// Whether the cluster has this number of voters.
pub(crate) fn is_complete(endpoint: &Endpoint, nodes: usize) -> Result<bool> {
    let voting = format!("raft_num_voting_nodes:{nodes}");
    Ok(ask(endpoint, &["INFO", "raft"])?
        .lines()
        .any(|line| line.trim() == voting))
}

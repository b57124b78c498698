//! Changes of a node's configuration. They take effect at its next start.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Result, ensure};
use tenure_devcluster::{Fleet, LogNodes};
use tenure_types::NodeId;

/// Changes the configuration of a node. Returns the previous one.
pub fn edit_config(fleet: &Fleet, node: NodeId, edit: impl FnOnce(&mut toml::Table)) -> Result<toml::Table> {
    let path = fleet.config_file(node)?;
    let before: toml::Table = fs::read_to_string(&path)?.parse()?;
    let mut after = before.clone();
    edit(&mut after);
    fs::write(&path, after.to_string())?;
    Ok(before)
}

/// Makes a node connect to `via` instead of `called`. Fails unless its configuration has that address, because a test
/// without its fault would prove nothing.
pub fn redirect(fleet: &Fleet, node: NodeId, called: SocketAddr, via: SocketAddr) -> Result<()> {
    let path = fleet.config_file(node)?;
    let config = fs::read_to_string(&path)?;
    let [called, via] = [called, via].map(|address| format!("\"{address}\""));
    ensure!(config.contains(&called), "{} does not call {called}", fleet.name(node));
    Ok(fs::write(&path, config.replace(&called, &via))?)
}

/// Like [`redirect`], between two log nodes. They know each other from the quorum, not from their configurations.
pub(crate) fn redirect_peer(log: &LogNodes, node: NodeId, called: SocketAddr, via: SocketAddr) -> Result<()> {
    edit_config(log, node, |config| {
        let dial = config.entry("dial").or_insert_with(|| toml::Table::new().into());
        if let Some(dial) = dial.as_table_mut() {
            dial.insert(called.to_string(), via.to_string().into());
        }
    })?;
    Ok(())
}

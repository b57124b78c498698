//! Files of a log node with `auto_join`. [`AutoJoin`] finds its place in the quorum.
//! Guarantees that a control plane's database gets only one quorum: the node that it has numbered 1 begins it, at the start at which it got
//! that number.

use std::path::PathBuf;
use std::{fs, io};

use anyhow::{Context, anyhow};
use tenure_log_node::AutoJoin;
use tenure_program::atomic_file::{PRIVATE, make_folder, replace};
use tenure_program::failure::{Failure, OrHint};
use tenure_types::{Address, NodeId};

use super::bootstrap_file;
use super::config::Config;

/// Empty file of a folder whose node has not yet acted on its number.
const NEW_FILE: &str = "new";

const CHECK_FOLDER: &str = "check that this user may read and write the data_dir, and its disk";

/// Folder and address of a node that has `auto_join`.
pub(super) struct AutoJoinFolder {
    folder: PathBuf,
    pub(super) address: Address,
    peers: Vec<Address>,
}

impl AutoJoinFolder {
    /// Prepares the folder, if the configuration has `auto_join`. Must be called before the node gets its credentials.
    pub(super) fn of(config: &Config) -> Result<Option<Self>, Failure> {
        let Some(address) = config.address.clone().filter(|_| config.auto_join) else {
            return Ok(None);
        };
        let folder = config.data_dir.clone();
        make_folder(&folder).or_hint(CHECK_FOLDER)?;
        if !config.identity.has_joined()? {
            replace(&folder.join(NEW_FILE), "", PRIVATE).or_hint(CHECK_FOLDER)?;
        }
        Ok(Some(Self {
            folder,
            address,
            peers: config.peers.clone(),
        }))
    }

    /// Fails if the node is about to begin a quorum while a peer runs. Nodes that wait for a new quorum have no port yet.
    pub(super) async fn check_is_alone(&self, joining: &AutoJoin) -> Result<(), Failure> {
        if joining.node != AutoJoin::FIRST || !self.folder.join(NEW_FILE).exists() {
            return Ok(());
        }
        let Some(peer) = joining.running_peer(&self.peers).await else {
            return Ok(());
        };
        Err(Failure::new(
            anyhow!("the control plane takes this node for the first one, but a log node runs at {peer}"),
            "bring back the database of the control plane, and then empty this data_dir. For a new platform, empty those of all nodes",
        ))
    }

    /// Returns the path of the bootstrap file, which only the first node has. Writes it if that node is new.
    pub(super) fn bootstrap_file(&self, node: NodeId) -> Result<Option<PathBuf>, Failure> {
        let (path, new) = (self.folder.join("bootstrap.toml"), self.folder.join(NEW_FILE));
        // 1. Write the bootstrap file. 2. Remove the marker. 3. Start the node. After a crash before 2, nothing has used the file.
        if new.exists() {
            let remove = |path: &PathBuf| match fs::remove_file(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                Ok(()) | Err(_) => fs::File::open(&self.folder)?.sync_all(),
            };
            let could_not = || format!("could not change {}", self.folder.display());
            if node == AutoJoin::FIRST {
                remove(&path).with_context(could_not).or_hint(CHECK_FOLDER)?;
                bootstrap_file::write_of_one(&path, self.address.to_string())?;
            }
            remove(&new).with_context(could_not).or_hint(CHECK_FOLDER)?;
        }
        Ok((node == AutoJoin::FIRST).then_some(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_node_begins_a_quorum_and_only_when_it_is_new() {
        for (node, is_new, begins) in [(1, true, true), (1, false, false), (2, true, false)] {
            let folder = tempfile::tempdir().unwrap();
            let auto = AutoJoinFolder {
                folder: folder.path().to_owned(),
                address: "a:1".parse().unwrap(),
                peers: Vec::new(),
            };
            if is_new {
                fs::write(folder.path().join(NEW_FILE), "").unwrap();
            }
            let read = || fs::read(auto.bootstrap_file(NodeId::new(node)).unwrap()?).ok();
            let first = read();
            assert_eq!((first.is_some(), read()), (begins, first));
        }
    }
}

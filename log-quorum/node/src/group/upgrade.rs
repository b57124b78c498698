//! Upgrade of a log group to a newer format, once all of its members can read it.
//! Log nodes can be upgraded in any order. No member receives entries that it cannot read, so a majority never depends
//! on an upgrade. `raft/format` defines the format of later entries. `voters` ensures that a new member reads
//! everything that the leader reads. So no older node can join between the check and the entry that begins the format.

use std::sync::Arc;
use std::time::Duration;

use super::Group;
use crate::raft::format::Format;
use crate::raft::stored;
use crate::raft::types::Voter;

/// Interval between checks, while a group uses an older format than this node's newest.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Upgrades the formats of all groups. Never returns, but does nothing once every group has this node's newest format.
pub(crate) async fn begin_newer_formats(groups: Arc<Vec<Group>>) {
    while groups.iter().any(Group::has_older_format) {
        tokio::time::sleep(CHECK_INTERVAL).await;
        for group in groups.iter() {
            if group.has_older_format() {
                group.begin_newer_format().await;
            }
        }
    }
    std::future::pending().await
}

impl Group {
    fn has_older_format(&self) -> bool {
        let formats = self.store.formats();
        formats.written() < formats.own()
    }

    /// Begins the newest format that all members read, if this node is the leader and the format is newer than the
    /// current one.
    async fn begin_newer_format(&self) {
        let (Ok(leadership), Ok(members)) = (self.leadership(), self.led_members()) else {
            return;
        };
        let others = members.nodes().filter(|(node, _)| *node != self.raft.node_id());
        let asked = others.map(|(node, member)| self.format_of(*node, member));
        let responses = futures::future::join_all(asked).await;
        let formats = self.store.formats();
        let format = responses.into_iter().fold(formats.own(), Ord::min);
        if format > formats.written() {
            tracing::info!(group = %self.id, %format, "all members read a newer format; upgrading the group");
            // Rejected if another node has led since, because it may have added a member that was not asked. The result
            // is ignored: the next check finds out, and a second entry has no effect.
            let _ = self
                .raft
                .write(stored::beginning_of(format))
                .with_leader(leadership)
                .await;
        }
    }

    /// Asks another member for the newest format that it reads. One that does not respond counts as old.
    async fn format_of(&self, node: u64, member: &Voter) -> Format {
        let responses = self.network.hello(node, &member.address).await;
        Format::from_wire(
            responses
                .filter(|responses| responses.node == node)
                .map_or(0, |responses| responses.format),
        )
    }
}

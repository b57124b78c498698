//! Simulated operator that changes the voters, like `tenure log add`, `remove` and `replace`.
//! Retries until the voters are as requested, and detects it if they change again. Leaves to `chaos`: the requested
//! changes, and their time.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tenure_log_node::{ChangeVoters, NodeAddress};
use tenure_types::NodeId;

use crate::host::{PORT, transport};
use crate::phase::Phase;
use crate::plan::World;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Interval between two changes, so that faults also happen to the voters after the first one.
const CHANGE_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum time after the last fault until a voter reports the requested members.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(30);

/// Change of the voters, like one command of an operator.
#[derive(Debug, Clone)]
pub(crate) struct Change {
    /// Nodes that become voters.
    pub add: Vec<NodeId>,
    /// Nodes that are removed.
    pub remove: Vec<NodeId>,
}

/// Requested changes, in order. Empty until a fault requires them. Clones share the same state.
#[derive(Clone, Default)]
pub(crate) struct VoterChanges(Arc<Mutex<Vec<Change>>>);

impl VoterChanges {
    /// Requests these changes. Called at most once per run.
    pub(crate) fn set(&self, changes: Vec<Change>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = changes;
    }

    /// Voters after all changes, where the initial voters are the nodes 1 to `first`.
    pub(crate) fn voters(&self, first: u64) -> BTreeSet<NodeId> {
        let mut voters: BTreeSet<_> = (1..=first).map(NodeId::new).collect();
        for Change { add, remove } in self.changes() {
            voters.extend(add);
            voters.retain(|voter| !remove.contains(voter));
        }
        voters
    }

    fn changes(&self) -> Vec<Change> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Address of a log node.
pub(crate) fn address(number: u64) -> NodeAddress {
    NodeAddress {
        id: NodeId::new(number),
        address: format!("log-{number}:{PORT}"),
    }
}

/// Waits until changes are requested or the run ends, and then executes them. The initial voters are the nodes 1 to `first`.
pub(crate) async fn change_voters(
    world: World,
    voter_changes: VoterChanges,
    first: u64,
    phase: Phase,
) -> turmoil::Result {
    let changes = loop {
        let changes = voter_changes.changes();
        if !changes.is_empty() {
            break changes;
        }
        if phase.is_over() {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    // Asks only nodes that stay: a removed node soon stops answering, and reports outdated members.
    let stay = voter_changes.voters(first);
    let change = ChangeVoters {
        transport: transport(world),
        caller: *stay.first().expect("some stay"),
        ways_in: stay.iter().map(|node| address(node.get())).collect(),
    };
    for (made, Change { add, remove }) in changes.into_iter().enumerate() {
        if made > 0 {
            tokio::time::sleep(CHANGE_INTERVAL).await;
        }
        let newcomers: Vec<_> = add.iter().map(|node| address(node.get())).collect();
        while let Err(error) = change.change(&newcomers, &remove, |_| {}).await {
            tracing::info!(%error, "changing the voters failed, retrying");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        tracing::info!(?add, ?remove, "the voters were changed");
    }
    while !phase.is_over() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let reported = async {
        while members(&change).await != stay {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let reported = tokio::time::timeout(MEMBERS_TIMEOUT, reported).await;
    reported.map_err(|_| format!("the members did not become {stay:?}, or changed again"))?;
    Ok(())
}

/// Members of all groups according to one node, or an empty set if none answers.
async fn members(change: &ChangeVoters) -> BTreeSet<NodeId> {
    let view = change.view().await;
    let members = view.map(|view| view.members).unwrap_or_default();
    members.into_iter().map(|member| member.id).collect()
}

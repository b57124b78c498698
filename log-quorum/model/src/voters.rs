//! Model of Tenure's additions to Raft: voters that lose their disks and are replaced, and group snapshots that replace
//! entries of the journal.
//! Gives the same guarantees as the main model, for its own scopes, properties and rules.
//! Leaves to others: consensus itself, which openraft provides. Raft is modelled only as far as these rules depend on it.
//!
//! Simplifications:
//! - No messages. An election is won in one step by a minimal set of voters that would grant it. A lost election changes only
//!   terms. A follower receives everything that its leader has, or its group snapshot, in one step.
//! - An entry is committed as soon as it is on the disks of a majority that follows the leader that wrote it, which is the
//!   earliest possible time. A leader that learns of it late simply doesn't act on it yet.
//! - A change of voters needs the majorities of both the old and the new voters until it is committed, as in openraft. Then
//!   the leader completes it with a second entry.
//! - Journal writes are synced before they are acknowledged (`log-quorum/storage`). Only files of group snapshots may exist
//!   merely in the page cache. Entries stand for their records: a node has both or neither.
//! - A dead node is one that takes no further step. Power losses matter only if they remove something.
//! - A disk is lost, or the end of a journal damaged, only while every other voter has its disk.
//! - A leader's knowledge of a voter whose journal was cut has no influence: with three voters, what that voter acknowledged is committed.
//!
//! In one respect the model allows more than the code: a spare node becomes a voter before it has any data. Nothing
//! breaks, so catching up first isn't required for safety. It avoids a delay for writers, and protects against the loss
//! of another voter in the meantime.

mod moves;
pub mod properties;
pub mod rules;
pub mod scope;
pub mod state;

use arrayvec::ArrayVec;
use stateright::{Model, Property};

pub use moves::Move;
pub use rules::Rule;
pub use scope::Scope;
pub use state::State;

use state::Node;

/// Log group in one scope, with all rules or without one.
pub type Protocol = crate::protocol::Protocol<Scope, Rule>;

impl Model for Protocol {
    type State = State;
    type Action = Move;

    /// There is no leader, and the log is empty.
    fn init_states(&self) -> Vec<State> {
        vec![State {
            nodes: [const { Node::new() }; scope::NODES],
            committed: ArrayVec::new(),
            written: 0,
            lost: 0,
            cut: 0,
        }]
    }

    fn actions(&self, state: &State, moves: &mut Vec<Move>) {
        self.offer(state, moves);
    }

    fn next_state(&self, last: &State, action: Move) -> Option<State> {
        let mut next = last.clone();
        self.take(&mut next, action);
        self.commit(&mut next);
        (next != *last).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        [properties::always(), properties::sometimes(&self.scope)].concat()
    }
}

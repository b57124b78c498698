//! Model of resharding: all shards of a cluster (parents) are sealed, and new shards (children) take over their slots.
//! Guarantees that a slot has at most one server, which has all its writes, and that the first seal is the commit point:
//! after it, the children come to serve without the control plane.
//! Leaves to others: the length of leases and the commit pipeline (main model), and the archive (`snapshots`).
//!
//! Simplifications, and why no run is lost by them:
//! - A fenced owner may serve reads until the wait-out of a successor ends. The main model proves that it stops by then.
//! - A write is committed when it is sent, or never, so an owner is always drained. Only a seal can be in flight.
//! - An owner never learns the outcome of its seal: it doesn't serve in either case. Redirects change no state.
//! - After a failover the new owner loads and replays in one step: the fence has closed the stream to others.
//! - A child has one follower before its first epoch. It stands for the replica that wins that epoch, on either node.
//! - A dead control plane is one that takes no further step. Failovers don't need it: replicas nominate themselves.
//! - The children of a cancelled plan keep running, as on a partitioned node that is no part of the later plan.
//! - The snapshots of a deleted stream are deleted with it, which allows less than keeping them.
//!
//! Not covered: effects across slots, nodes that join or lose their disk, and a resharding of the children.

mod moves;
pub mod properties;
pub mod rules;
pub mod scope;
pub mod state;

use stateright::{Model, Property};

pub use moves::Move;
pub use rules::Rule;
pub use scope::Scope;
pub use state::State;

/// Cluster in one scope, with all rules or without one.
pub type Protocol = crate::protocol::Protocol<Scope, Rule>;

impl Model for Protocol {
    type State = State;
    type Action = Move;

    /// The parents serve on different nodes, and there is no plan. Either node can have the first parent.
    fn init_states(&self) -> Vec<State> {
        (0..scope::NODES).map(|node| State::new(&self.scope, node)).collect()
    }

    fn actions(&self, state: &State, moves: &mut Vec<Move>) {
        self.offer(state, moves);
    }

    fn next_state(&self, last: &State, action: Move) -> Option<State> {
        let mut next = last.clone();
        self.take(&mut next, action);
        (next != *last).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        [properties::always(), properties::sometimes(&self.scope)].concat()
    }
}

//! Model of turns that are larger than a record. They are written in slices of one record each, and become visible with the last slice.
//! Gives the same guarantees as the main model, for its own scopes, properties and rules. The log doesn't know about
//! slices: every process that replays a stream follows these rules on its own, and all of them get the same result.
//! Leaves to others: permission to write and to answer clients (main model), and trimming (`snapshots`).
//!
//! Simplifications, and why no run is lost by them:
//! - A record is committed when it is sent, or never, so a record in flight is one that was not sent yet. The log accepts the
//!   records of an epoch in order, and none after a fence; the main model proves that.
//! - Effects are represented by the records that contain them. An image is the set of records whose effects it contains.
//! - A process always starts from the newest snapshot. Older snapshots are covered by earlier states of the model.
//! - A restore is a replay that ends early: the content of a process at each position is what a restore would return.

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

use state::{Image, Process};

/// Stream in one scope, with all rules or without one.
pub type Protocol = crate::protocol::Protocol<Scope, Rule>;

impl Model for Protocol {
    type State = State;
    type Action = Move;

    /// The stream has neither an owner nor records.
    fn init_states(&self) -> Vec<State> {
        vec![State {
            stream: ArrayVec::new(),
            epoch: 0,
            granted: None,
            processes: [Process::following(Image::NOTHING); scope::PROCESSES],
            snapshot: Image::NOTHING,
            acknowledged: 0,
        }]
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

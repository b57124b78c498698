//! Model of snapshots, archive, trim and retention for one stream.
//! Gives the same guarantees as the main model, for its own scopes, properties and rules. The verdicts on trims follow
//! `protocol/src/trim.rs`, and a test compares both.
//! Leaves to others: that the log retains all records that were not trimmed (`voters`, and the tests of the journal).
//!
//! Simplifications, and why no run is lost by them:
//! - A snapshot is one object, so a damaged manifest equals a damaged snapshot. A file without a manifest is invisible to
//!   others, so it belongs to the state of its writer and disappears if that one crashes.
//! - Loading an image and reading the log after it is one step. Concurrent events could only make it fail.
//! - Old objects are removed in one step. The intermediate states have more objects, so they can do no less.
//! - The archive has one part per record, written by any snapshotter. A part that arrives after its record was trimmed either
//!   exists already or is no longer needed.
//! - Points in time are positions. The restore window begins at one of them and advances.
//! - Replicas are no processes here. Instead, every state is checked for what a replica that starts now would load.
//! - A stalled snapshotter is one that takes no step for a long time. It may resume between any two steps.
//!
//! In some respects the model allows more than the code: a snapshotter may choose any two snapshots that it has seen,
//! and trims as much as the log accepts.
//!
//! The proof assumes that one stored snapshot at a time gets corrupted, and the next one only after that is removed. Not guaranteed:
//! - The initial data of a stream is a single object until the stream has its first own snapshot. If it gets corrupted before, it
//!   is lost. This is detected, and nothing else is served instead.
//! - A corrupted snapshot or archived record can make parts of the restore window unavailable, but never the current data.

mod moves;
pub mod properties;
pub mod rules;
pub mod scope;
pub mod state;
pub mod trim;

use arrayvec::ArrayVec;
use stateright::{Model, Property};

pub use moves::Move;
pub use rules::Rule;
pub use scope::Scope;
pub use state::State;

use scope::SNAPSHOTS_MAX;
use state::{Archive, Failures, History, Image, Stage};

/// Snapshots of one stream in one scope, with all rules or without one.
pub type Protocol = crate::protocol::Protocol<Scope, Rule>;

impl Protocol {
    /// Returns the images that a process may load now before it reads the log: the newest intact snapshot that fits the
    /// log. There may be several at the same position, or none if the process has to wait or fail. `waits` is the rule
    /// that prevents it from starting without data.
    pub fn loadable(&self, state: &State, waits: Rule) -> ArrayVec<Image, SNAPSHOTS_MAX> {
        let fits = |image: Image| image.history != History::Foreign || !self.follows(Rule::LoadComparesChains);
        let usable = state
            .snapshots
            .iter()
            .filter(|snapshot| snapshot.intact && snapshot.image.lsn >= state.trim && fits(snapshot.image))
            .map(|snapshot| snapshot.image);
        let newest = usable.clone().map(|image| image.lsn).max();
        let mut found: ArrayVec<Image, SNAPSHOTS_MAX> = usable.filter(|image| Some(image.lsn) == newest).collect();
        let may_begin_with_nothing = !self.scope.begins_with_data || !self.follows(waits);
        if found.is_empty() && state.trim == 0 && may_begin_with_nothing {
            found.push(Image::NOTHING);
        }
        found
    }
}

impl Model for Protocol {
    type State = State;
    type Action = Move;

    /// The stream exists and has no records.
    fn init_states(&self) -> Vec<State> {
        vec![State {
            tail: 0,
            trim: 0,
            window: 0,
            served: (!self.scope.begins_with_data).then_some(History::FromNothing),
            snapshots: ArrayVec::new(),
            archive: Archive {
                intact: 0,
                unreadable: 0,
            },
            snapshotters: [Stage::Idle; 2],
            failures: Failures::default(),
        }]
    }

    fn actions(&self, state: &State, moves: &mut Vec<Move>) {
        self.offer(state, moves);
    }

    fn next_state(&self, last: &State, action: Move) -> Option<State> {
        let mut next = last.clone();
        self.take(&mut next, action);
        // The order of snapshots and of snapshotters has no meaning, so equal sets are equal states.
        next.snapshots.sort_unstable();
        next.snapshotters.sort_unstable();
        (next != *last).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        [properties::always(&self.scope), properties::sometimes(&self.scope)].concat()
    }
}

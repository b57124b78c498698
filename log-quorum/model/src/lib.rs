//! Model of fences, leases, the commit pipeline and failover, checked exhaustively with `stateright`. There are four
//! smaller models with a state of their own: [`slices`] for turns larger than a record, [`snapshots`] for archive, trim
//! and restore, [`voters`] for group snapshots and lost voters, and [`resharding`] for slots that pass to new shards.
//! Within the limits of a [`Scope`], every order of events keeps every property. For every [`Rule`] there is a scope in which a property
//! breaks if the rule is removed. The code follows the model: changes to fences, leases or verdicts are made here first.
//! Leaves to others: Raft itself. A commit is a single step here; openraft has its own tests.
//!
//! Simplifications, and why no run is lost by them:
//! - One stream. Streams share no state on which a verdict or a lease depends.
//! - An answer arrives when it is sent. Leases count from the request and `clear_in` from the answer, so a late answer allows
//!   less than an early one. A lost answer is one that was never sent.
//! - A renewal is sent, arrives and is confirmed in one step, and is answered in another, at any later time. A renewal that
//!   spent time in transit is older and allows less.
//! - A record that was sent may arrive at any time, any number of times, in any order, or never.
//! - A fence or release reaches the leader when it is sent. Its sender learns the outcome from the committed log, at any later
//!   time. A process has one renewal in flight; a new one replaces it.
//! - Two log nodes, and at most one leadership that ended unnoticed: a third node has no further memory that could answer.
//! - A dead process is one that takes no further step. Every process may stop at any time. A frozen node renews no more, and
//!   passes no answer on, while the process of its tenant goes on. Both read the same clock of their machine.
//! - Data that can't influence later steps is dropped, so that more states are equal (`moves/forget.rs`).
//! - Only the clock rates that can do the most harm are tried (see `moves/tick.rs`). One scope tries all of them.
//!
//! In some respects the model allows more than the code, which makes the proof stronger: the control plane fences for
//! any process at any time; an owner executes writes without a lease; a new log leader confirms renewals before it has
//! committed inherited entries; a deposed leader keeps its memory while it applies entries of its successor.
//!
//! Some rules are covered by the tests of the code instead, because no run here depends on them: Append, Release and
//! the recognition of a fence compare the incarnation; dropping an image creates a new incarnation; and a released
//! epoch accepts nothing. They are redundant with each other and with the rule that a renewal contains the incarnation.
//!
//! Not covered: reads from replicas in READONLY mode, expiry, and the choice of the next owner.

mod moves;
pub mod properties;
pub mod protocol;
pub mod resharding;
pub mod rules;
pub mod scope;
pub mod search;
pub mod slices;
pub mod snapshots;
pub mod state;
pub mod stream;
pub mod voters;

use stateright::{Model, Property};

pub use moves::Move;
pub use rules::Rule;
pub use scope::Scope;
pub use state::State;

use scope::{DRIFT, LEASE_MAX, Ticks};
use stream::Owner;

/// Protocol in one scope, complete or without one rule.
pub type Protocol = protocol::Protocol<Scope, Rule>;

impl Protocol {
    /// Converts `span` so that it is long enough on any other clock, unless `rule` is disabled.
    fn stretched(&self, span: Ticks, rule: Rule) -> Ticks {
        if self.follows(rule) { span * DRIFT } else { span }
    }

    /// Wait at the start of a leadership, `W(L_max)`.
    fn longest_wait(&self) -> Ticks {
        self.stretched(LEASE_MAX, Rule::ClearAtDrift)
    }

    /// Whether this process may answer a client now.
    pub fn may_serve(&self, process: &state::Process) -> bool {
        let may_answer = |wait_left: Ticks| wait_left == 0;
        let has_lease = |lease_left: Ticks| lease_left > 0 || !self.follows(Rule::LeaseCheck);
        process
            .hold()
            .is_some_and(|hold| may_answer(hold.wait_left) && has_lease(hold.lease_left))
    }

    fn first_state(&self, lease: Ticks) -> State {
        let first = Owner {
            process: 0,
            incarnation: 0,
        };
        let mut processes: arrayvec::ArrayVec<_, _> = self.scope.nodes.iter().map(|_| state::Process::new()).collect();
        processes[0].pending_epoch = Some(1);
        State {
            log: [stream::Entry::Fence {
                epoch: 1,
                owner: first,
                lease,
                claim: None,
            }]
            .into_iter()
            .collect(),
            pending: arrayvec::ArrayVec::new(),
            current: state::Leadership {
                node: 0,
                applied: 1,
                clear_left: 0,
                old_left: 0,
                fence_unnoted: false,
            },
            deposed: None,
            processes,
            wire: arrayvec::ArrayVec::new(),
            seen: 0,
            executed: 0,
            elections: 0,
            retained_wrong_image: false,
        }
    }
}

impl Model for Protocol {
    type State = State;
    type Action = Move;

    /// The first fence is committed, and its owner, process 0, doesn't know it yet.
    fn init_states(&self) -> Vec<State> {
        self.scope.leases.iter().map(|&lease| self.first_state(lease)).collect()
    }

    fn actions(&self, state: &State, moves: &mut Vec<Move>) {
        self.offer(state, moves);
    }

    fn next_state(&self, last: &State, action: Move) -> Option<State> {
        let mut next = last.clone();
        self.take(&mut next, action);
        self.forget(&mut next);
        self.show(&mut next);
        (next != *last).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        [properties::always(), properties::sometimes(&self.scope)].concat()
    }
}

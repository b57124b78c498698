//! Attached eviction policy, as one shard uses it.
//!
//! Guarantees that a quarantined policy isn't asked, and that a command waits for it no longer than
//! [`COMMAND_MILLIS_MAX`] and one more round. Leaves to the engine: which key is evicted if the policy doesn't answer.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tenure_engine::eviction::Guest;
use tenure_types::{BootTime, PolicyKind};

use super::Running;
use crate::clocks::Clocks;

/// Maximum time that a policy may take for all evictions of a command. Afterwards the least recently used keys are evicted.
const COMMAND_MILLIS_MAX: u64 = 10;

#[derive(Debug)]
pub(crate) struct Evictor {
    policy: Rc<Running>,
    guest: Guest,
    /// Time from which the policy is no longer asked.
    ends_at: Rc<Cell<BootTime>>,
}

impl Evictor {
    /// Creates the evictor. `None` if the plugin isn't an eviction policy.
    pub(crate) fn new(policy: &Rc<Running>, clock: &Arc<Clocks>) -> Option<Self> {
        let (asked, clock) = (Rc::clone(policy), Arc::clone(clock));
        let ends_at = Rc::new(Cell::new(clock.boot()));
        let asked_until = Rc::clone(&ends_at);
        let guest = Guest::new(policy.policy_kind()?, move |round| {
            asked.evict(round, asked_until.get(), &clock)
        });
        Some(Self {
            policy: Rc::clone(policy),
            guest,
            ends_at,
        })
    }

    /// Whether this plugin is the policy.
    pub(crate) fn asks(&self, policy: &Rc<Running>) -> bool {
        Rc::ptr_eq(&self.policy, policy)
    }

    /// Returns the guest for the evictions of a command that starts at this time.
    pub(crate) fn begin(&mut self, now: BootTime) -> &mut Guest {
        self.ends_at
            .set(now.saturating_add(Duration::from_millis(COMMAND_MILLIS_MAX)));
        &mut self.guest
    }

    pub(crate) fn kind(&self) -> PolicyKind {
        self.guest.kind
    }
}

//! Eviction policies to simulate: built in, or from outside of the engine.

use tenure_engine::eviction::{Guest, Method, QueuePolicy};
use tenure_types::EvictionPolicy;

/// Eviction policy to simulate.
#[derive(Clone, Copy)]
pub struct Policy<'a> {
    /// Name in reports.
    pub name: &'a str,
    pub(crate) choice: Choice<'a>,
    /// Whether it evicts only objects with an expiry.
    pub(crate) is_volatile: bool,
}

/// Source of a policy's choices.
#[derive(Clone, Copy)]
pub(crate) enum Choice<'a> {
    BuiltIn(Method),
    /// Creates a new instance of the policy. Called for each simulation.
    Guest(&'a (dyn Fn() -> Guest + Sync)),
}

impl<'a> Policy<'a> {
    /// Evicts the oldest object. Clusters don't offer it.
    pub(crate) const FIFO: Self = Self {
        name: "fifo",
        choice: Choice::BuiltIn(Method::Queues(QueuePolicy::Fifo)),
        is_volatile: false,
    };

    /// Returns a policy of the engine.
    pub fn built_in(policy: EvictionPolicy) -> Self {
        Self {
            name: policy.name(),
            choice: Choice::BuiltIn(Method::of(policy)),
            is_volatile: policy.is_volatile(),
        }
    }

    /// Returns the built-in policies that evict only keys with an expiry, or else those that evict any key.
    pub fn all_built_in(is_volatile: bool) -> impl Iterator<Item = Self> {
        let all = EvictionPolicy::ALL.into_iter().map(Self::built_in);
        all.filter(move |policy| policy.evicts() && policy.is_volatile == is_volatile)
    }

    /// Returns a policy from outside of the engine, such as a plugin. `start` creates an instance for each simulation. `is_volatile`:
    /// whether it is shown only keys with an expiry.
    pub fn guest(name: &'a str, start: &'a (dyn Fn() -> Guest + Sync), is_volatile: bool) -> Self {
        Self {
            name,
            choice: Choice::Guest(start),
            is_volatile,
        }
    }

    /// Whether the policy evicts anything.
    pub fn evicts(&self) -> bool {
        !matches!(self.choice, Choice::BuiltIn(Method::Never))
    }
}

//! Parameters that all models share: the scope of a search, and the rule that it disables.
//! Leaves to each model: its scopes, its rules, and its steps, which are methods of its own `Protocol`.

/// Protocol in one scope `S`, complete or without one rule `R`.
#[derive(Clone, Copy, Debug)]
pub struct Protocol<S, R> {
    /// Limits of the search.
    pub scope: S,
    /// Rule that is disabled, if any.
    pub without: Option<R>,
}

impl<S, R: Copy + PartialEq> Protocol<S, R> {
    /// Creates a protocol with every rule.
    pub fn whole(scope: S) -> Self {
        Self { scope, without: None }
    }

    /// Creates a protocol with every rule except `rule`.
    pub fn without(scope: S, rule: R) -> Self {
        let without = Some(rule);
        Self { scope, without }
    }

    pub(crate) fn follows(&self, rule: R) -> bool {
        self.without != Some(rule)
    }
}

//! Limits of commands that read far more than they are sent or return: those that combine, search or sort values.

use std::cmp::Ordering;

use crate::{CommandError, Operation};

/// Maximum number of elements that one command reads, which takes some seconds. Redis has no such limit. Here another node would take over
/// the shard after ten seconds.
const STEPS_MAX: usize = 8 << 20;
/// Maximum number of keys that one command may name. The effect of a command that stores its result contains all of them.
const KEYS_MAX: usize = 64 << 10;

/// Length of long members that counts as one step, in bytes. They are hashed or compared each time that they are read.
const BYTES_PER_STEP: usize = 256;

/// Work that a command may still do. A step takes about as long as reading an element of a set.
pub(crate) struct Steps(usize);

impl Steps {
    pub(crate) const fn new() -> Self {
        Self(STEPS_MAX)
    }

    /// Counts work before it is done. Fails if it is too much.
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), CommandError> {
        self.0 = self.0.checked_sub(steps).ok_or_else(too_much)?;
        Ok(())
    }
}

/// Keeps the first `count` items of an order, and sorts only those.
pub(crate) fn select<T>(items: &mut Vec<T>, count: usize, order: impl Fn(&T, &T) -> Ordering) {
    if count < items.len() {
        items.select_nth_unstable_by(count, &order);
        items.truncate(count);
    }
    items.sort_unstable_by(order);
}

/// Checks the number of keys. Call it before the keys are looked up.
pub(crate) fn check_keys(keys: usize) -> Result<(), CommandError> {
    if keys > KEYS_MAX { Err(too_much()) } else { Ok(()) }
}

/// Checks the work to combine sets, given the length and the memory of each. A key that is named twice counts twice.
pub(crate) fn check_steps(sets: &[(usize, usize)], operation: Operation) -> Result<(), CommandError> {
    let steps_of = |(len, memory_bytes): &(usize, usize)| (memory_bytes / BYTES_PER_STEP).max(*len);
    // Each member of one set is looked up in all others.
    let looked_up = match operation {
        Operation::Union => return Steps::new().spend(sets.iter().map(steps_of).sum()),
        Operation::Intersection => sets.iter().min_by_key(|(len, _)| len),
        Operation::Difference => sets.first(),
    };
    Steps::new().spend(looked_up.map_or(0, steps_of).saturating_mul(sets.len()))
}

fn too_much() -> CommandError {
    CommandError::TooMuchWork {
        steps_max: STEPS_MAX,
        keys_max: KEYS_MAX,
    }
}

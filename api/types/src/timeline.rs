//! Timelines of the control plane's database. The term is PostgreSQL's.

use std::fmt;

use crate::{GroupId, StreamId};

/// Number of generations of desired states in one timeline. Decimal, so that people can read both parts of a generation.
const GENERATIONS: u64 = 1_000_000_000_000;

/// Number of recoveries in the history of a control plane's database. All generations of a timeline are above those of earlier ones, so
/// a data node that knows it refuses every control plane from before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Timeline(u32);

impl Timeline {
    /// Returns the timeline with this number.
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// Returns the timeline that a generation belongs to.
    #[allow(clippy::cast_possible_truncation, reason = "the quotient is below 2^25")]
    pub const fn of(generation: u64) -> Self {
        Self((generation / GENERATIONS) as u32)
    }

    /// Returns the number.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Returns the next timeline.
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the generation with which the timeline begins.
    pub const fn first_generation(self) -> u64 {
        GENERATIONS.saturating_mul(self.0 as u64)
    }

    /// Returns the empty stream whose existence in the log says that this timeline has begun. Their numbers count down from the highest.
    pub const fn marker(self) -> StreamId {
        StreamId::new(GroupId::new(0), u32::MAX - self.0)
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

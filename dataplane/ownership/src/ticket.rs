//! Tickets: the order in which replies are released.

/// Number of a turn that changed data. A reply that depends on the turn leaves when its ticket is released, after the record of
/// the turn is committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Ticket {
    /// Number of the role, counted for each replica. Tickets that a role leaves unreleased are never released.
    role: u64,
    turn: u64,
}

impl Ticket {
    pub(crate) fn next(self) -> Self {
        Self {
            turn: self.turn + 1,
            ..self
        }
    }

    pub(crate) fn previous(self) -> Self {
        Self {
            turn: self.turn.saturating_sub(1),
            ..self
        }
    }

    /// Returns the ticket before the first one of the next role.
    pub fn next_role(self) -> Self {
        Self {
            role: self.role + 1,
            turn: 0,
        }
    }

    /// Whether the ticket is released when `newest` is the newest released one.
    pub fn is_released(self, newest: Self) -> bool {
        self.role == newest.role && self.turn <= newest.turn
    }

    /// Whether both tickets belong to the same role.
    pub fn is_same_role(self, other: Self) -> bool {
        self.role == other.role
    }

    /// Creates a ticket of the first role.
    pub const fn of(turn: u64) -> Self {
        Self { role: 0, turn }
    }
}

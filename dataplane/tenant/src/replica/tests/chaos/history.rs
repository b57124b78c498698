//! Linearizability check for one register: are the replies of clients possible with a single copy of the data?
//!
//! Every write has a unique value, so no search is needed (Gibbons and Korach, "Testing Shared Memories", 1997). A write and the reads
//! of its value form a cluster. If an operation of the cluster ended before another one started, the register holds the value at least
//! from the first end to the last start, its *forward zone*. Otherwise all operations overlap, and their common time is the *backward
//! zone*. The history is valid if no two forward zones overlap and no backward zone lies within a forward zone.

use std::collections::BTreeMap;
use std::fmt;

/// Time, counted in steps of the test.
pub(super) type Step = u64;

/// End of an operation that may still take effect.
const NEVER: Step = Step::MAX;

/// Value of a register before the first write.
pub(super) const NONE: u64 = 0;

/// Operations on one register.
#[derive(Debug, Default)]
pub(super) struct History(Vec<Operation>);

#[derive(Debug, Clone, Copy)]
struct Operation {
    is_write: bool,
    value: u64,
    begun: Step,
    ended: Step,
}

/// Violation in a history.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Illegal {
    values: (u64, u64),
    why: &'static str,
}

impl fmt::Display for Illegal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "values {} and {}: {}", self.values.0, self.values.1, self.why)
    }
}

impl History {
    /// Adds a write. `ended`: the time of its acknowledgement. `None` if it may take effect at any time.
    pub(super) fn write(&mut self, value: u64, begun: Step, ended: Option<Step>) {
        self.0.push(Operation {
            is_write: true,
            value,
            begun,
            ended: ended.unwrap_or(NEVER),
        });
    }

    pub(super) fn read(&mut self, value: u64, begun: Step, ended: Step) {
        self.0.push(Operation {
            is_write: false,
            value,
            begun,
            ended,
        });
    }

    /// Checks that a valid order of the operations exists.
    pub(super) fn check(&self) -> Result<(), Illegal> {
        let mut clusters: BTreeMap<u64, Vec<Operation>> = BTreeMap::new();
        // The initial value counts as written at the start.
        clusters.entry(NONE).or_default().push(Operation {
            is_write: true,
            value: NONE,
            begun: 0,
            ended: 0,
        });
        for operation in &self.0 {
            clusters.entry(operation.value).or_default().push(*operation);
        }
        // A write without an acknowledgement that nobody has read may never have taken effect.
        clusters.retain(|_, cluster| cluster.len() > 1 || cluster[0].ended != NEVER);
        let mut zones = Vec::new();
        for (value, cluster) in clusters {
            let illegal = |why| Illegal {
                values: (value, value),
                why,
            };
            let write = cluster.iter().find(|operation| operation.is_write);
            let write = write.ok_or_else(|| illegal("the value was read but never written"))?;
            if cluster.iter().any(|read| read.ended < write.begun) {
                return Err(illegal("the value was read before it was written"));
            }
            let first_end = cluster.iter().map(|operation| operation.ended).min().unwrap();
            let last_begin = cluster.iter().map(|operation| operation.begun).max().unwrap();
            zones.push((value, first_end, last_begin));
        }
        for (at, one) in zones.iter().enumerate() {
            for other in &zones[at + 1..] {
                check_pair(*one, *other)?;
            }
        }
        Ok(())
    }
}

/// Value, first end and last start of its operations.
type Zone = (u64, Step, Step);

fn check_pair(one: Zone, other: Zone) -> Result<(), Illegal> {
    let is_forward = |zone: Zone| zone.1 < zone.2;
    let illegal = |why| {
        Err(Illegal {
            values: (one.0, other.0),
            why,
        })
    };
    match (is_forward(one), is_forward(other)) {
        (true, true) if one.1 < other.2 && other.1 < one.2 => illegal("both were the current value at the same time"),
        (true, false) if one.1 < other.2 && other.1 < one.2 => illegal("the second lies within the first"),
        (false, true) if other.1 < one.2 && one.1 < other.2 => illegal("the first lies within the second"),
        _ => Ok(()),
    }
}

mod tests {
    use super::*;

    fn check(operations: &[(char, u64, Step, Step)]) -> bool {
        let mut history = History::default();
        for (kind, value, begun, ended) in operations {
            match kind {
                'w' => history.write(*value, *begun, (*ended != NEVER).then_some(*ended)),
                _ => history.read(*value, *begun, *ended),
            }
        }
        history.check().is_ok()
    }

    #[test]
    fn possible_histories_are_accepted() {
        assert!(check(&[
            ('r', NONE, 1, 2),
            ('w', 1, 3, 4),
            ('r', 1, 5, 6),
            ('w', 2, 7, 8),
            ('r', 2, 9, 10)
        ]));
        assert!(
            check(&[('w', 1, 1, 9), ('r', NONE, 2, 3), ('r', 1, 4, 5)]),
            "the write took effect between the reads"
        );
        assert!(
            check(&[('w', 1, 1, NEVER), ('r', NONE, 2, 3), ('r', NONE, 8, 9)]),
            "the write never took effect"
        );
        assert!(
            check(&[('w', 1, 1, NEVER), ('r', NONE, 2, 3), ('r', 1, 8, 9)]),
            "the write took effect late"
        );
        assert!(check(&[('w', 1, 1, 9), ('w', 2, 2, 8), ('r', 1, 10, 11)]));
    }

    #[test]
    fn impossible_histories_are_rejected() {
        assert!(!check(&[('w', 1, 1, 2), ('r', NONE, 3, 4)]), "a write was lost");
        assert!(
            !check(&[('w', 1, 1, 2), ('w', 2, 3, 4), ('r', 1, 5, 6)]),
            "a read was stale"
        );
        assert!(
            !check(&[('w', 1, 1, NEVER), ('r', 1, 2, 3), ('r', NONE, 4, 5)]),
            "a read returned an older value than the one before"
        );
        assert!(
            !check(&[('r', 1, 1, 2), ('w', 1, 3, 4)]),
            "a read returned a future write"
        );
        assert!(!check(&[('r', 7, 1, 2)]), "the value was never written");
        assert!(!check(&[
            ('w', 1, 1, 2),
            ('w', 2, 3, 4),
            ('r', 2, 5, 6),
            ('r', 1, 7, 8),
            ('r', 2, 9, 10)
        ]));
    }
}

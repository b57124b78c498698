//! Owners of streams: a node, together with the incarnation of its replica.
//! Guarantees that two incarnations of one node never compare as equal, provided that the caller draws them at random.
//! Never reads a random source itself.

use std::fmt;
use std::num::NonZeroU64;

use crate::NodeId;

/// Random number that identifies one start of a replica on a node. Drawn at process start and whenever the replica reloads its data.
///
/// A restarted node has lost the records whose outcome it did not know, so it must not be mistaken for its predecessor.
/// Every Append, Renew and Release carries this number, and the log compares it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct Incarnation(NonZeroU64);

impl Incarnation {
    /// Creates the incarnation with this value. Returns `None` for 0, the value of a field that was not set.
    pub const fn new(random: u64) -> Option<Self> {
        match NonZeroU64::new(random) {
            Some(value) => Some(Self(value)),
            None => None,
        }
    }

    /// Returns the value, for encodings.
    pub const fn get(self) -> u64 {
        self.0.get()
    }
}

impl fmt::Display for Incarnation {
    /// Writes 16 hexadecimal digits.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Writer of a stream, as named by a fence: a node and its incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct Owner {
    /// Data node.
    pub node: NodeId,
    /// Incarnation of the replica on that node.
    pub incarnation: Incarnation,
}

impl Owner {
    /// Names a replica by its node and its incarnation.
    pub const fn new(node: NodeId, incarnation: Incarnation) -> Self {
        Self { node, incarnation }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.node, self.incarnation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incarnation_of_zero_is_refused() {
        assert_eq!(Incarnation::new(0), None);
        assert_eq!(Incarnation::new(7).map(Incarnation::get), Some(7));
    }

    #[test]
    fn an_owner_is_written_as_node_and_incarnation() {
        let owner = Owner::new(NodeId::new(3), Incarnation::new(0xbeef).unwrap());
        assert_eq!(owner.to_string(), "node-3/000000000000beef");
    }
}

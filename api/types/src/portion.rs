//! Portions: the data that a new shard inherits from one old shard in a resharding.

use serde::{Deserialize, Serialize};

/// Portion, as a replica of the old shard has measured it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Portion {
    /// Memory of its keys, and of the libraries and scripts that every new shard gets.
    pub bytes: u64,
    /// Limit that the replica enforces. `None`: it has got none.
    pub bytes_max: Option<u64>,
}

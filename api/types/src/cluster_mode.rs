//! Mode of a cluster: the kind of Redis server that its clients see.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Kind of Redis server that the clients of a cluster see. `standalone`: a server without cluster support, where any keys can be used
/// together. It has one shard. `cluster`: Redis Cluster with any number of shards, where the keys of a request must be in one slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClusterMode {
    /// Redis without cluster support.
    Standalone,
    /// Redis Cluster.
    Cluster,
}

/// Error for a name that is not a mode.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("there is no mode {0:?}: expected standalone or cluster")]
pub struct ParseClusterModeError(String);

impl ClusterMode {
    /// Returns the mode of a cluster with this many shards for which none was chosen.
    pub const fn default_for(shards: usize) -> Self {
        if shards > 1 { Self::Cluster } else { Self::Standalone }
    }

    /// Returns the name of the mode, as `INFO` and `HELLO` show it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Cluster => "cluster",
        }
    }

    /// Whether a cluster in this mode can have this many shards.
    pub const fn allows(self, shards: usize) -> bool {
        matches!(self, Self::Cluster) || shards <= 1
    }
}

impl FromStr for ClusterMode {
    type Err = ParseClusterModeError;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let mut all = [Self::Standalone, Self::Cluster].into_iter();
        all.find(|mode| mode.name() == name)
            .ok_or_else(|| ParseClusterModeError(name.to_owned()))
    }
}

impl fmt::Display for ClusterMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

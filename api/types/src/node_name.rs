//! Names of nodes, such as `data-2`. Each role has its own numbers.
//! Guarantees that a name has exactly one text form.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// Kind of process that joins a platform.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeRole {
    /// Log node.
    Log,
    /// Data node.
    Data,
    /// Snapshotter.
    Snapshot,
}

/// Role and number of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeName {
    /// Role.
    pub role: NodeRole,
    /// Number among the nodes of that role.
    pub id: NodeId,
}

/// Text that is not a role, or not the name of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected log, data or snapshot, and in the name of a node a dash and its number")]
pub struct ParseNodeNameError;

impl NodeRole {
    /// All roles.
    pub const ALL: [Self; 3] = [Self::Log, Self::Data, Self::Snapshot];

    /// Returns the name of the role.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Data => "data",
            Self::Snapshot => "snapshot",
        }
    }

    /// Returns the name of the node with this role and number.
    pub const fn node(self, id: NodeId) -> NodeName {
        NodeName { role: self, id }
    }
}

impl FromStr for NodeRole {
    type Err = ParseNodeNameError;

    fn from_str(text: &str) -> Result<Self, ParseNodeNameError> {
        Self::ALL
            .into_iter()
            .find(|role| role.name() == text)
            .ok_or(ParseNodeNameError)
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.role.name(), self.id.get())
    }
}

impl FromStr for NodeName {
    type Err = ParseNodeNameError;

    fn from_str(text: &str) -> Result<Self, ParseNodeNameError> {
        let (role, number) = text.split_once('-').ok_or(ParseNodeNameError)?;
        let id = NodeId::new(number.parse().map_err(|_| ParseNodeNameError)?);
        let name = role.parse::<NodeRole>()?.node(id);
        (name.to_string() == text).then_some(name).ok_or(ParseNodeNameError)
    }
}

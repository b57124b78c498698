//! Connections to the log of data nodes, control planes and snapshotters: their section `[log]`, and errors.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU64;

use serde::Deserialize;
use serde::de::{Deserializer, Error};
use tenure_log_node::{ClientError, NodeAddress};
use tenure_program::failure::Failure;
use tenure_types::NodeId;

/// Number of a log node, as the key of its address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogNode(NonZeroU64);

impl fmt::Display for LogNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<'de> Deserialize<'de> for LogNode {
    /// Parses the number from text, because TOML keys are text. Only one spelling is valid, so that two keys cannot be the same node.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let number = text
            .parse()
            .ok()
            .filter(|number: &NonZeroU64| number.to_string() == text);
        let wrong = || D::Error::custom(format_args!("{text:?} is not the number of a log node"));
        number.map(Self).ok_or_else(wrong)
    }
}

/// Returns the configured log nodes. The client adds those that have announced an address.
pub(super) fn addresses(log: &BTreeMap<LogNode, String>) -> Vec<NodeAddress> {
    let node = |(node, address): (&LogNode, &String)| NodeAddress {
        id: NodeId::new(node.0.get()),
        address: address.clone(),
    };
    log.iter().map(node).collect()
}

pub(super) fn no_client(error: ClientError) -> Failure {
    let hint = match &error {
        ClientError::NoNodes => "list the log nodes under [log], or give them an address in their configurations",
        ClientError::NamedTwice { .. } => "list each log node once under [log]",
        ClientError::Transport { .. } => "check the address under [log]",
    };
    Failure::new(error, hint)
}

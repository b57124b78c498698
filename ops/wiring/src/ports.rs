//! Ranges of ports in the configurations of data nodes and control planes.

use std::ops::RangeInclusive;

use serde::Deserialize;
use serde::de::{Deserializer, Error};

/// Range of ports such as `7501-7516`, or a single port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PortsText(pub(super) RangeInclusive<u16>);

impl<'de> Deserialize<'de> for PortsText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let (first, last) = text.split_once('-').unwrap_or((&text, &text));
        match (first.parse(), last.parse()) {
            (Ok(first), Ok(last)) if 0 < first && first <= last => Ok(Self(first..=last)),
            _ => Err(D::Error::custom(format_args!(
                "{text:?} is not a range of ports: expected for example \"7501-7516\""
            ))),
        }
    }
}

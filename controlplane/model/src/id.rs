//! Ids of resources: a prefix for the kind of resource, and a number that sorts by age.
//! Guarantees that ids of different kinds cannot be mixed up.
//! The caller provides the numbers (UUID version 7).

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Error for text that is not an id of the expected kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not an id of this kind: expected {prefix}_ and 32 hexadecimal digits")]
pub struct ParseIdError {
    /// Text that was parsed.
    pub text: String,
    /// Expected prefix.
    pub prefix: &'static str,
}

macro_rules! id {
    ($(#[$doc:meta])* $name:ident, $prefix:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(u128);

        impl $name {
            /// Creates the id with this number.
            pub const fn new(number: u128) -> Self {
                Self(number)
            }

            /// Returns the number.
            pub const fn get(self) -> u128 {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "_{:032x}"), self.0)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            /// Accepts only the canonical form that `Display` writes, since two text forms of one id would compare as different.
            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                let digits = text.strip_prefix(concat!($prefix, "_"));
                let number = digits.and_then(|digits| u128::from_str_radix(digits, 16).ok());
                number
                    .map(Self)
                    .filter(|id| id.to_string() == text)
                    .ok_or_else(|| ParseIdError { text: text.to_owned(), prefix: $prefix })
            }
        }
    };
}

id! {
    /// Id of a tenant.
    TenantKey, "ten"
}
id! {
    /// Id of a cluster.
    ClusterId, "clu"
}
id! {
    /// Id of a shard.
    ShardId, "shd"
}
id! {
    /// Id of a plugin version.
    PluginId, "plg"
}
id! {
    /// Id of an operation.
    OperationId, "op"
}
id! {
    /// Id of an event.
    EventId, "evt"
}
id! {
    /// Id of a line in the log of a cluster's plugins.
    LineId, "lin"
}
id! {
    /// Id of an API key. The public part of the key.
    ApiKeyId, "key"
}
id! {
    /// Id of a join token.
    JoinTokenId, "jtk"
}
id! {
    /// Id of a failover attempt.
    FailoverId, "fov"
}
id! {
    /// Id of a row of the audit log.
    AuditId, "aud"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_parsed_back_only_from_its_canonical_text() {
        let id = ClusterId::new(0x0192_0000_0000_7000_8000_0000_0000_00af);
        let text = "clu_01920000000070008000000000 0000af".replace(' ', "");
        assert_eq!(id.to_string(), text);
        assert_eq!(text.parse(), Ok(id));
        for other in [
            "",
            "clu_",
            "clu_AF",
            "ten_019200000000700080000000000000af",
            "clu_1",
            &text.to_uppercase(),
        ] {
            assert!(other.parse::<ClusterId>().is_err(), "{other}");
        }
    }
}

//! Ids of tenants, log groups and nodes.
//! Guarantees that every id has exactly one text form, such as `tenant-17`, which can be parsed back.
//! The control plane assigns the numbers and never reuses one.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

/// Defines an id type: a number with the text form `<prefix>-<number>`, which can be parsed back.
macro_rules! id {
    ($(#[$doc:meta])* $name:ident($number:ty), $prefix:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
        pub struct $name($number);

        impl $name {
            /// Creates the id with this number.
            pub const fn new(number: $number) -> Self {
                Self(number)
            }

            /// Returns the number, for encodings.
            pub const fn get(self) -> $number {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "-{}"), self.0)
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                number_after($prefix, text).map(Self)
            }
        }
    };
}

id! {
    /// Id of a tenant: the owner of clusters, users, plugins and keys.
    TenantId(u64), "tenant"
}
id! {
    /// Id of a log group: a Raft group of the log quorum that stores many streams.
    GroupId(u32), "group"
}
id! {
    /// Id of a log node, a data node or a snapshotter.
    NodeId(u64), "node"
}

/// Error for text that is not an id of the expected kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseIdError {
    /// The text does not start with the expected prefix.
    #[error("{text:?} is not a {kind} id: expected {kind}-<number>, such as {kind}-17")]
    Prefix {
        /// Text that was parsed.
        text: String,
        /// Expected kind of id: `tenant`, `group` or `node`.
        kind: &'static str,
    },
    /// The part after the dash is not a number, or is too large for this kind of id.
    #[error("{text:?} is not a {kind} id: {number:?} is not a valid number")]
    Number {
        /// Text that was parsed.
        text: String,
        /// Expected kind of id: `tenant`, `group` or `node`.
        kind: &'static str,
        /// Part of the text after the dash.
        number: String,
        /// Error of the number parser.
        source: ParseIntError,
    },
    /// The number is not in its canonical form, as in `017` or `+17`. Two text forms of one id would compare as different.
    #[error("{text:?} is not a {kind} id: write it {kind}-{number}")]
    Spelling {
        /// Text that was parsed.
        text: String,
        /// Expected kind of id: `tenant`, `group` or `node`.
        kind: &'static str,
        /// Number in its canonical form.
        number: String,
    },
}

fn number_after<N>(kind: &'static str, text: &str) -> Result<N, ParseIdError>
where
    N: FromStr<Err = ParseIntError> + fmt::Display,
{
    let written = text.strip_prefix(kind).and_then(|rest| rest.strip_prefix('-'));
    let written = written.ok_or_else(|| ParseIdError::Prefix {
        text: text.to_owned(),
        kind,
    })?;
    let number: N = written.parse().map_err(|source| ParseIdError::Number {
        text: text.to_owned(),
        kind,
        number: written.to_owned(),
        source,
    })?;
    if number.to_string() == written {
        Ok(number)
    } else {
        Err(ParseIdError::Spelling {
            text: text.to_owned(),
            kind,
            number: number.to_string(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_parsed_back_from_their_text() {
        for number in [0, 17, u64::MAX] {
            assert_eq!(TenantId::new(number).to_string().parse(), Ok(TenantId::new(number)));
            assert_eq!(NodeId::new(number).to_string().parse(), Ok(NodeId::new(number)));
        }
        assert_eq!(GroupId::new(u32::MAX).to_string().parse(), Ok(GroupId::new(u32::MAX)));
        assert_eq!(TenantId::new(17).to_string(), "tenant-17");
    }

    #[test]
    fn a_parse_error_says_what_was_expected() {
        let cases = [
            (
                "17",
                r#""17" is not a tenant id: expected tenant-<number>, such as tenant-17"#,
            ),
            (
                "",
                r#""" is not a tenant id: expected tenant-<number>, such as tenant-17"#,
            ),
            (
                "node-17",
                r#""node-17" is not a tenant id: expected tenant-<number>, such as tenant-17"#,
            ),
            (
                "tenants-17",
                r#""tenants-17" is not a tenant id: expected tenant-<number>, such as tenant-17"#,
            ),
            ("tenant-", r#""tenant-" is not a tenant id: "" is not a valid number"#),
            (
                "tenant--1",
                r#""tenant--1" is not a tenant id: "-1" is not a valid number"#,
            ),
            (
                "tenant-1 ",
                r#""tenant-1 " is not a tenant id: "1 " is not a valid number"#,
            ),
            ("tenant-017", r#""tenant-017" is not a tenant id: write it tenant-17"#),
            ("tenant-+17", r#""tenant-+17" is not a tenant id: write it tenant-17"#),
        ];
        for (text, sentence) in cases {
            assert_eq!(text.parse::<TenantId>().unwrap_err().to_string(), sentence);
        }
    }

    #[test]
    fn a_number_too_large_for_its_id_is_refused() {
        assert!("group-4294967296".parse::<GroupId>().is_err());
        assert!("tenant-18446744073709551616".parse::<TenantId>().is_err());
    }
}

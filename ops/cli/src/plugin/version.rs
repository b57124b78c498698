//! Plugin names on the command line.

use std::str::FromStr;

use tenure_control_model::PluginVersion;

/// `NAME@VERSION`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct VersionedName {
    pub(super) name: String,
    pub(super) version: PluginVersion,
}

/// `NAME`, or `NAME@VERSION`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PluginName {
    pub(super) name: String,
    pub(super) version: Option<PluginVersion>,
}

/// Error for a text that is not a plugin name with a version.
#[derive(Debug, thiserror::Error)]
#[error("expected NAME@VERSION, such as ratelimit@1.0.2")]
pub(super) struct InvalidName;

impl FromStr for VersionedName {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let PluginName { name, version } = text.parse()?;
        let version = version.ok_or(InvalidName)?;
        Ok(Self { name, version })
    }
}

impl FromStr for PluginName {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let (name, version) = match text.split_once('@') {
            Some((name, version)) => (name, Some(version.parse().map_err(|_| InvalidName)?)),
            None => (text, None),
        };
        if name.is_empty() {
            return Err(InvalidName);
        }
        Ok(Self {
            name: name.to_owned(),
            version,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_follows_an_at_sign() {
        let named: VersionedName = "ratelimit@1.0.2".parse().unwrap();
        assert_eq!(
            (named.name.as_str(), named.version.to_string().as_str()),
            ("ratelimit", "1.0.2")
        );
        assert_eq!("ratelimit".parse::<PluginName>().unwrap().version, None);
        for bad in ["", "@1.0.0", "a@", "a@1", "a@1.0.0@2.0.0", "a@latest"] {
            assert!(
                bad.parse::<VersionedName>().is_err() && bad.parse::<PluginName>().is_err(),
                "{bad}"
            );
        }
        assert!("a".parse::<VersionedName>().is_err());
    }
}

//! Plugin versions that tenants have pushed, and the clusters that they are attached to.
//! Versions compare as numbers. `plugins/abi` defines the rules for modules and manifests.

use std::fmt;
use std::str::FromStr;

use tenure_types::{NodeId, WallTime};

use crate::{ClusterId, LineId, PluginId, Revision, TenantKey};

/// Maximum total size of the modules of one tenant, in bytes.
pub const PLUGIN_BYTES_OF_TENANT_MAX: u64 = 64 << 20;
/// Maximum number of plugins that are attached to one cluster.
pub const PLUGINS_OF_CLUSTER_MAX: u64 = 16;

/// Version of a plugin. Its module is stored separately and only read to send it to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plugin {
    /// Id of the version.
    pub id: PluginId,
    /// Tenant that pushed the plugin.
    pub tenant: TenantKey,
    /// Name, from the manifest. Unique within the tenant together with the version.
    pub name: String,
    /// Version, from the manifest.
    pub version: PluginVersion,
    /// SHA-256 of the module, which identifies the plugin.
    pub sha256: [u8; 32],
    /// Size of the module.
    pub bytes: u64,
    /// Manifest of the module as JSON, already validated.
    pub manifest: String,
    /// Whether the plugin is an eviction policy.
    pub evicts: bool,
    /// Time when the version was pushed.
    pub created_at: WallTime,
}

/// Version of a plugin, as far as it counts against the limits of its tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pushed {
    /// Id of the version.
    pub id: PluginId,
    /// Tenant that pushed it.
    pub tenant: TenantKey,
    /// Size of the module.
    pub bytes: u64,
}

impl Plugin {
    /// Returns a new attachment of this version.
    pub fn attached_to(&self, cluster: ClusterId, at: WallTime) -> Attachment {
        Attachment {
            cluster,
            name: self.name.clone(),
            plugin: self.id,
            version: self.version,
            sha256: self.sha256,
            bytes: self.bytes,
            evicts: self.evicts,
            attached_at: at,
            revision: Revision::FIRST,
        }
    }
}

/// Attachment of a plugin to a cluster. A cluster can have one version of each plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attachment {
    /// Cluster that runs the plugin.
    pub cluster: ClusterId,
    /// Name of the plugin. Together with `cluster`, the key of the row.
    pub name: String,
    /// Id of the attached version. The fields `version` to `evicts` are copies from that version.
    pub plugin: PluginId,
    /// Attached version.
    pub version: PluginVersion,
    /// SHA-256 of the module.
    pub sha256: [u8; 32],
    /// Size of the module.
    pub bytes: u64,
    /// Whether the plugin is an eviction policy.
    pub evicts: bool,
    /// Time when this version was attached.
    pub attached_at: WallTime,
    /// Revision of the row.
    pub revision: Revision,
}

/// Line that a plugin has printed on a node, or one of its faults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PluginLogLine {
    /// Id of the line. Later lines have higher ones.
    pub id: LineId,
    /// Time by the node's clock.
    pub at: WallTime,
    /// Data node that ran the plugin.
    pub node: NodeId,
    /// Name of the plugin.
    pub plugin: String,
    /// Version of the plugin.
    pub version: PluginVersion,
    /// One of [`PluginLogLine::LEVELS`].
    pub level: String,
    /// One line of text. The tenant's code has chosen it.
    pub text: String,
}

impl PluginLogLine {
    /// Level of a fault.
    pub const FAULT: &str = "fault";
    /// All levels.
    pub const LEVELS: [&str; 5] = ["debug", "info", "warn", "error", Self::FAULT];
}

/// Version of a plugin: three numbers, as in `1.0.2`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PluginVersion {
    /// Major, minor and patch version.
    pub numbers: [u32; 3],
}

/// Error for text that is not a plugin version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a valid version: use three numbers, as in 1.0.2")]
pub struct PluginVersionError {
    /// Text that was parsed.
    pub text: String,
}

impl fmt::Display for PluginVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.numbers;
        write!(f, "{major}.{minor}.{patch}")
    }
}

impl FromStr for PluginVersion {
    type Err = PluginVersionError;

    /// Accepts only the canonical form that `Display` writes, since two text forms of one version would compare as different.
    fn from_str(text: &str) -> Result<Self, PluginVersionError> {
        let numbers: Option<Vec<u32>> = text.split('.').map(|number| number.parse().ok()).collect();
        let numbers = numbers.and_then(|numbers| numbers.try_into().ok());
        numbers
            .map(|numbers| Self { numbers })
            .filter(|version| version.to_string() == text)
            .ok_or_else(|| PluginVersionError { text: text.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_compare_as_numbers_and_have_one_text_form() {
        let version = |text: &str| text.parse::<PluginVersion>().unwrap();
        assert!(version("1.10.0") > version("1.9.99"));
        assert!(version("2.0.0") > version("1.999999.0"));
        assert_eq!(version("1.0.2").to_string(), "1.0.2");
        for bad in [
            "", "1", "1.0", "1.0.0.0", "1.0.x", "01.0.0", "+1.0.0", "1..0", " 1.0.0", "1.0.-1",
        ] {
            assert!(bad.parse::<PluginVersion>().is_err(), "{bad}");
        }
    }
}

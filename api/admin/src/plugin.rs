//! Plugins and their use by clusters: `/v1/tenants/{tenant}/plugins`

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A version of a plugin: a WebAssembly module that a tenant has pushed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Plugin {
    /// Id, such as `plg_0192…`.
    pub id: String,
    /// Name of the tenant.
    pub tenant: String,
    /// Name of the plugin, from its manifest.
    pub name: String,
    /// Version, such as `1.0.2`. A version's module never changes.
    pub version: String,
    /// SHA-256 of the module, in hexadecimal digits.
    pub sha256: String,
    /// Size of the module, in bytes.
    pub bytes: u64,
    /// Description, from the manifest.
    pub description: String,
    /// Commands that the plugin adds.
    pub commands: Vec<String>,
    /// Whether the plugin is an eviction policy.
    #[serde(default)]
    pub evicts: bool,
    /// Names of the clusters that this version is attached to.
    pub clusters: Vec<String>,
    /// Time when the version was pushed.
    pub created_at: String,
    /// Complete manifest. Absent in lists, and when a request is repeated with the same `Idempotency-Key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<serde_json::Value>,
}

/// The WebAssembly module of a version of a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PluginModule {
    /// Bytes that were pushed, in Base64 with padding.
    pub base64: String,
}

/// Request body of `PUT /v1/tenants/{tenant}/clusters/{cluster}/plugins/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AttachPlugin {
    /// Version to attach, such as `1.0.2`. It must have been pushed before, or be built in.
    #[schema(format = "version", pattern = r"^((0|[1-9][0-9]{0,5})\.){2}(0|[1-9][0-9]{0,5})$")]
    pub version: String,
}

/// A plugin that is attached to a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterPlugin {
    /// Name of the plugin.
    pub name: String,
    /// Attached version.
    pub version: String,
    /// SHA-256 of the version's module, in hexadecimal digits.
    pub sha256: String,
    /// Whether the plugin is the cluster's eviction policy.
    #[serde(default)]
    pub evicts: bool,
    /// Whether the cluster's nodes run the plugin.
    pub state: PluginState,
    /// Nodes on which the plugin does not run correctly.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<PluginProblem>,
}

/// State of a plugin on the nodes of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum PluginState {
    /// At least one node has not loaded the plugin yet.
    Attaching,
    /// Every node runs the plugin.
    Active,
    /// At least one node could not load the plugin, has quarantined it, or does not respond.
    Degraded,
}

/// A problem with a plugin on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PluginProblem {
    /// Name of the node, such as `data-1`.
    pub node: String,
    /// Kind of problem.
    pub kind: PluginProblemKind,
    /// Reason, as a sentence.
    pub reason: String,
}

/// Kinds of problems with a plugin on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum PluginProblemKind {
    /// The plugin failed too often. Its commands return an error until the quarantine ends.
    Quarantined,
    /// The node could not load the plugin, and retries. It serves the cluster without the plugin, or with its previous version.
    Refused,
    /// The node does not respond.
    Lost,
}

/// A line that a plugin has printed, or one of its faults.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PluginLogLine {
    /// Id, such as `lin_0192…`.
    pub id: String,
    /// Time by the node's clock.
    pub at: String,
    /// Name of the node that ran the plugin, such as `data-1`.
    pub node: String,
    /// Name of the plugin.
    pub plugin: String,
    /// Version of the plugin.
    pub version: String,
    /// `debug`, `info`, `warn` or `error` for a line that the plugin has printed. `fault` if it has trapped or exceeded a limit.
    pub level: String,
    /// Text of the line.
    pub text: String,
}

//! Plugins that come with Tenure, and that every tenant can attach without a push.
//! The first attachment copies a version to the tenant. From then on it is like a pushed one, so an upgrade of Tenure changes no plugin
//! that a cluster runs.

use tenure_plugin_abi::Manifest;

/// Plugin that comes with Tenure. Its module needs no check.
#[derive(Debug)]
pub struct BuiltInPlugin {
    /// Manifest of the module.
    pub manifest: Manifest,
    /// Module.
    pub module: Vec<u8>,
}

/// Returns all built-in plugins. A function, so that a control plane loads them only when it needs them.
pub type BuiltInPlugins = fn() -> &'static [BuiltInPlugin];

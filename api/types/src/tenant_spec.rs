//! Settings that the operator chooses for a tenant, as one document: the REST API shows it, the control plane stores it, and nodes get it
//! with each cluster. The document is JSON. A new setting needs a default, so that documents without it stay valid.

use serde::{Deserialize, Serialize};

/// Settings of a tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default)]
pub struct TenantSpec {
    /// Whether the tenant's clusters compile and run Lua scripts and functions.
    #[schema(required = true)]
    pub scripts: bool,
    /// Whether the tenant's clusters run their plugins.
    #[schema(required = true)]
    pub plugins: bool,
    /// Maximum number of primaries and replicas of all of the tenant's clusters together. Each takes a port, files and memory of a node.
    #[schema(required = true)]
    pub replicas_max: u32,
    /// Maximum memory that nodes reserve for these primaries and replicas together, in bytes.
    #[schema(required = true)]
    pub memory_bytes_max: u64,
}

/// Kind of a tenant's code that runs in the process of a data node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TenantCode {
    /// Lua scripts and functions.
    Scripts,
    /// WASM plugins.
    Plugins,
}

impl TenantCode {
    /// All kinds.
    pub const ALL: [Self; 2] = [Self::Scripts, Self::Plugins];

    /// Returns the kind with this [name](Self::name).
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|code| code.name() == name)
    }

    /// Returns the name of its setting.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Scripts => "scripts",
            Self::Plugins => "plugins",
        }
    }
}

impl TenantSpec {
    /// Whether the tenant's clusters run this kind of code.
    pub const fn allows(self, code: TenantCode) -> bool {
        match code {
            TenantCode::Scripts => self.scripts,
            TenantCode::Plugins => self.plugins,
        }
    }

    /// Turns a kind of code on or off.
    pub const fn set(&mut self, code: TenantCode, is_on: bool) {
        match code {
            TenantCode::Scripts => self.scripts = is_on,
            TenantCode::Plugins => self.plugins = is_on,
        }
    }
}

impl Default for TenantSpec {
    fn default() -> Self {
        Self {
            scripts: true,
            plugins: true,
            replicas_max: 200,
            memory_bytes_max: 64 << 30,
        }
    }
}

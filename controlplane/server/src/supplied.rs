//! Certificates that the operator supplies. Guarantees that an API with an authority of its own never shows one whose key data nodes have.

use std::sync::Arc;

use tenure_control_model::World;
use tenure_identity::Supplied;

/// Certificates of the operator, each in place of those from an authority of the platform.
#[derive(Debug, Clone, Default)]
pub struct SuppliedCertificates {
    /// Certificate of all clusters. Its key is in the database and on all data nodes.
    pub clients: Option<Arc<Supplied>>,
    /// Certificate of the API, for the names that it has. Its key never leaves this process.
    pub api: Option<Arc<Supplied>>,
}

impl SuppliedCertificates {
    /// Returns the one that the API shows. A platform from 0.1.0 goes on with that of the clusters until it replaces the API's authority.
    pub(crate) fn shown_by_api(&self, world: &World) -> Option<&Arc<Supplied>> {
        let shared = self.clients.as_ref().filter(|_| world.shares_api_authority());
        self.api.as_ref().or(shared)
    }
}

//! Authorized request, as handlers receive it. Has no `Debug`, because the body may contain a password.

use std::sync::Arc;

use serde::de::{DeserializeOwned, IgnoredAny};
use sha2::{Digest, Sha256};
use tenure_admin::reason;
use tenure_control_model::{
    ApiKey, Change, Cluster, ClusterState, Lock, Node, Plugin, PluginId, Revision, Tenant, TenantKey, World, Write,
};
use tenure_control_store::Store;
use tenure_plugin_abi::{Kind, Manifest};
use tracing::error;

use super::auth::visible_tenant;
use super::{ApiError, Code, IF_MATCH, IdempotencyKey, Request, Service, body};
use crate::built_in::BuiltInPlugin;
use crate::text::{data_node_of, etag};
use crate::view::{View, new_id};

/// Request that its caller is allowed to make.
pub(crate) struct Call {
    pub(crate) service: Arc<Service>,
    pub(super) request: &'static Request,
    /// API key of the caller.
    pub(crate) key: ApiKey,
    /// Tenant that the request names, which the caller may see.
    pub(crate) tenant: Option<Tenant>,
    pub(crate) input: Input,
    /// View from the start of the request. Plans get a newer one. Its world is empty for a long poll.
    pub(crate) view: View,
}

/// Input of a request.
pub(crate) struct Input {
    /// Names of resources, and those options of the request that were given.
    pub(crate) arguments: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
    pub(crate) idempotency: Option<IdempotencyKey>,
    /// Address of the control plane as the caller has named it, such as `control.example:7400`.
    pub(crate) host: Option<String>,
}

impl Call {
    /// Returns the store, for rows that are not in the view. Handlers write through [`decide`](Self::decide).
    pub(crate) fn store(&self) -> &dyn Store {
        &*self.service.shared.store
    }

    /// Returns an optional argument.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let found = self.input.arguments.iter().find(|(given, _)| given == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Returns an argument that names a resource.
    pub(crate) fn name(&self, name: &str) -> Result<&str, ApiError> {
        self.get(name).ok_or_else(ApiError::internal)
    }

    /// Parses the body, and checks it against the schema that the request declares.
    pub(crate) fn read<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        body::read(&self.input.body, self.request.body)
    }

    /// Checks that the body of a request that takes none is empty or `{}`.
    pub(crate) fn read_nothing(&self) -> Result<(), ApiError> {
        self.read::<IgnoredAny>().map(drop)
    }

    /// Returns the current row of the tenant that the request names.
    pub(crate) fn tenant<'w>(&self, world: &'w World) -> Result<&'w Tenant, ApiError> {
        let named = self.tenant.as_ref().ok_or_else(ApiError::internal)?;
        let deleted = || ApiError::not_found("tenant", named.name.as_str());
        world.tenant(named.id).ok_or_else(deleted)
    }

    /// Returns the tenant whose rows a list shows: the caller's own, or the one in the option `tenant`. `None` means all tenants, for
    /// a key of the platform.
    pub(crate) fn tenant_asked_for(&self) -> Result<Option<TenantKey>, ApiError> {
        match self.get("tenant") {
            Some(name) => Ok(Some(visible_tenant(&self.view, &self.key, name)?.id)),
            None => Ok(self.key.tenant),
        }
    }

    /// Returns the cluster that the request names.
    pub(crate) fn cluster<'w>(&self, world: &'w World) -> Result<&'w Cluster, ApiError> {
        let name = self.name("cluster")?;
        let cluster = world.cluster_named(self.tenant(world)?.id, name);
        cluster.ok_or_else(|| ApiError::not_found("cluster", name))
    }

    /// Returns the data node that the request names.
    pub(crate) fn node<'w>(&self, world: &'w World) -> Result<&'w Node, ApiError> {
        let name = self.name("name")?;
        let node = data_node_of(name).and_then(|id| world.node(id));
        node.ok_or_else(|| ApiError::not_found("data node", name).because(reason::NO_DATA_NODE))
    }

    /// Returns a version of the tenant's plugin.
    pub(crate) async fn plugin(&self, name: &str, version: &str) -> Result<Plugin, ApiError> {
        let missing = || ApiError::not_found("plugin", &format!("{name}@{version}"));
        let (tenant, version) = (self.tenant(&self.view)?.id, version.parse().map_err(|_| missing())?);
        self.store().plugin(tenant, name, version).await?.ok_or_else(missing)
    }

    /// Returns a version of the tenant's plugin. If it is built in and the tenant has no copy yet, also returns the change that stores one.
    pub(crate) async fn plugin_or_built_in(&self, name: &str, version: &str) -> Result<(Plugin, Change), ApiError> {
        let missing = match self.plugin(name, version).await {
            Err(error) if error.code == Code::NotFound => error,
            found => return Ok((found?, Change::default())),
        };
        let mut all = (self.service.shared.built_in_plugins)().iter();
        let built_in = all.find(|plugin| plugin.manifest.name == name && plugin.manifest.version == version);
        let BuiltInPlugin { manifest, module } = built_in.ok_or(missing)?;
        let plugin = self.new_plugin(module, manifest)?;
        Ok((plugin.clone(), Write::AddPlugin(plugin, module.clone()).into()))
    }

    /// Returns the row of a new version of the tenant's plugin.
    pub(crate) fn new_plugin(&self, module: &[u8], manifest: &Manifest) -> Result<Plugin, ApiError> {
        let internal = |error: &dyn std::error::Error| {
            error!(%error, "the manifest of a checked module cannot be used");
            ApiError::internal()
        };
        Ok(Plugin {
            id: PluginId::new(new_id()),
            tenant: self.tenant(&self.view)?.id,
            name: manifest.name.clone(),
            // The rules for manifests are stricter than those for versions.
            version: manifest.version.parse().map_err(|error| internal(&error))?,
            sha256: Sha256::digest(module).into(),
            bytes: module.len() as u64,
            manifest: serde_json::to_string(manifest).map_err(|error| internal(&error))?,
            evicts: manifest.kind == Kind::Evict,
            created_at: self.view.now,
        })
    }

    /// Checks that a cluster can be changed now. `consequence` says what is not possible if it is not active.
    pub(crate) fn require_idle(&self, world: &World, cluster: &Cluster, consequence: &str) -> Result<(), ApiError> {
        self.require_match(cluster.revision)?;
        if let Some(holder) = world.holder_of(&Lock::cluster(cluster.id)) {
            return Err(ApiError::in_progress(holder));
        }
        match cluster.state {
            ClusterState::Active => Ok(()),
            ClusterState::Creating => Err(ApiError::not_active(cluster, "its creation has failed, so delete it")),
            ClusterState::Deleting => Err(ApiError::not_active(cluster, consequence)),
        }
    }

    /// Checks that [`IF_MATCH`], if it was given, has this revision.
    pub(crate) fn require_match(&self, revision: Revision) -> Result<(), ApiError> {
        let now = etag(revision);
        if self.get(IF_MATCH.0).is_none_or(|etags| has_etag(etags, &now)) {
            return Ok(());
        }
        let detail = format!(
            "the current etag is {now}, which If-Match does not have: read the resource again before changing it"
        );
        Err(ApiError::new(Code::PreconditionFailed, detail))
    }
}

fn has_etag(etags: &str, etag: &str) -> bool {
    etags.trim() == "*" || etags.split(',').any(|tag| tag.trim() == etag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_strong_etag_matches() {
        for etags in ["*", "\"3\"", "\"2\", \"3\""] {
            assert!(has_etag(etags, "\"3\""), "{etags}");
        }
        for etags in ["", "3", "\"2\"", "W/\"3\"", "\"2\", *"] {
            assert!(!has_etag(etags, "\"3\""), "{etags}");
        }
    }
}

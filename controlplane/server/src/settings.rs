//! Changes the settings of a cluster, and checks how they relate. The rule of each single one is in its declaration, in `api/types`.
//! Guarantees that a new cluster and a changed one pass the same checks. A new cluster is a change of the defaults.

use sha2::{Digest, Sha256};
use tenure_admin::reason;
use tenure_control_model::{Cluster, Plugin, Tenant, check_quotas, size};
use tenure_types::{ClusterMode, ClusterSettings, ClusterSpec, EvictionPolicy};

use crate::service::formats::plugin_policy;
use crate::service::{ApiError, Call, Code};
use crate::snapshots::responding;
use crate::view::View;

const TAGS_MAX: usize = 50;

/// Number of deleted shards beyond its quota above which a tenant gets no new ones.
const OVERDUE_REMOVALS_MAX: u64 = 1000;

/// Returns the cluster with the requested settings.
pub(crate) fn changed(before: &Cluster, requested: &ClusterSettings) -> Result<Cluster, ApiError> {
    let (old, new) = (before.spec, requested.applied_to(before.spec));
    let (shards, reader) = (new.shards, new.reader);
    if requested.mode.is_some_and(|mode| !mode.allows(shards.into())) {
        let rule = format!("cluster for {shards} shards: a standalone cluster has one shard");
        return Err(ApiError::invalid_field("/mode", rule));
    }
    let memory_bytes_max = new.memory_bytes_max.filter(|max| *max > 0);
    // With bounds, this is the lower one. The largest request has to fit it, so that shrinking never refuses one.
    let memory_bytes = requested
        .memory_bytes
        .unwrap_or(memory_bytes_max.map_or(old.memory_bytes, |_| old.memory_bytes_lowest()));
    if let Some(max) = memory_bytes_max.filter(|max| *max < memory_bytes) {
        let (max, min) = (size(max), size(memory_bytes));
        let rule =
            format!("at least the memory that a shard begins with, {min}, but it is {max}: raise this, or lower that");
        return Err(ApiError::invalid_field("/memory_bytes_max", rule));
    }
    let highest = ClusterSpec::request_bytes_highest(memory_bytes);
    let request_bytes_max = match requested.request_bytes_max {
        Some(bytes) if bytes > highest => {
            let rule = format!(
                "at most {} ({highest} bytes) for a shard with {}",
                size(highest),
                size(memory_bytes)
            );
            return Err(ApiError::invalid_field("/request_bytes_max", rule));
        }
        Some(bytes) => bytes,
        None if memory_bytes < old.memory_bytes => old.request_bytes_max.min(highest),
        None => old.request_bytes_max,
    };
    // A plugin's name is no policy: `allkeys-lru` is used while the plugin cannot run, and after it is detached.
    let policy = |name: &String| name.parse().unwrap_or(EvictionPolicy::AllKeysLru);
    let mut after = Cluster {
        spec: ClusterSpec {
            memory_bytes,
            memory_bytes_min: memory_bytes_max.and(Some(memory_bytes)),
            memory_bytes_max,
            request_bytes_max,
            eviction_policy: requested.eviction_policy.as_ref().map_or(old.eviction_policy, policy),
            sleep_after_seconds: new.sleep_after_seconds.filter(|seconds| *seconds > 0),
            reader_port: old.reader_port.filter(|_| reader),
            ..new
        },
        is_protected: requested.deletion_protection.unwrap_or(before.is_protected),
        ..before.clone()
    };
    if reader && after.spec.mode() == ClusterMode::Cluster {
        let rule = "has to be off in cluster mode, where clients find the replicas by themselves: turn it off in this request, or before";
        return Err(ApiError::invalid_field("/reader", rule));
    }
    keep_grown_memory(&mut after.spec, &old);
    for (key, value) in requested.tags.iter().flatten() {
        match value {
            Some(value) => after.tags.insert(key.clone(), value.clone()),
            None => after.tags.remove(key),
        };
    }
    if after.tags.len() > TAGS_MAX {
        let rule = format!(
            "at most {TAGS_MAX} tags, but the cluster would have {}",
            after.tags.len()
        );
        return Err(ApiError::invalid_field("/tags", rule));
    }
    // Settings that the request doesn't have may not fit the requested ones.
    let checked = after.spec.check();
    checked.map_err(|error| ApiError::invalid_field("/request_bytes_max", error.to_string()))?;
    Ok(after)
}

/// Gives a cluster whose limit changes by itself the memory that all of its shards had together, as far as its bounds allow.
pub(crate) fn keep_grown_memory(new: &mut ClusterSpec, old: &ClusterSpec) {
    if let Some(max) = new.memory_bytes_max {
        let all_bytes = old.memory_bytes.saturating_mul(old.shards.into());
        let each_bytes = all_bytes.div_ceil(new.shards.max(1).into());
        new.memory_bytes = each_bytes.max(new.memory_bytes_lowest()).min(max);
    }
}

/// Checks that the caller may have a cluster with the settings `new`, and that the snapshotter can load it. `old`: those that it has.
pub(crate) fn permit(
    call: &Call,
    view: &View,
    tenant: &Tenant,
    new: &ClusterSpec,
    old: Option<&ClusterSpec>,
) -> Result<(), ApiError> {
    // Only an operator raises the limit that protects the object store.
    let is_raised = |spec: &&ClusterSpec| spec.archive_bytes() > spec.archive_bytes_default();
    let granted = old.filter(is_raised).map_or(0, ClusterSpec::archive_bytes);
    let allowed = new.archive_bytes_default().max(granted);
    if call.key.tenant.is_some() && new.archive_bytes() > allowed {
        let detail =
            format!("an archive of more than {allowed} bytes needs an API key of the platform, not of a tenant");
        return Err(ApiError::new(Code::Forbidden, detail));
    }
    check_limits(view, tenant, new, old)
}

/// Checks the quotas of the tenant, and that the snapshotter can load a shard.
pub(crate) fn check_limits(
    view: &View,
    tenant: &Tenant,
    new: &ClusterSpec,
    old: Option<&ClusterSpec>,
) -> Result<(), ApiError> {
    let within_quotas = check_quotas(view, tenant, new, old);
    within_quotas.map_err(|exceeded| ApiError::new(Code::QuotaExceeded, exceeded.to_string()))?;
    if old.is_none_or(|old| old.shards != new.shards) {
        check_removals(view, tenant)?;
    }
    // Without snapshots the log would fill up, and writes would stop.
    let memory_bytes = responding(view, view.now).find_map(|snapshotter| snapshotter.memory_bytes);
    // A replay holds up to half more than the limit: keys up to their ceiling, or a transaction beside them.
    let loadable = memory_bytes.map(|bytes| bytes / 3 * 2);
    let is_larger = old.is_none_or(|old| new.memory_bytes > old.memory_bytes);
    if let Some(loadable) = loadable.filter(|loadable| is_larger && new.memory_bytes > *loadable) {
        let (wanted, loadable) = (size(new.memory_bytes), size(loadable));
        let detail = format!(
            "a shard of {wanted} would get no snapshots, because the snapshotter has room for shards of at most {loadable}: ask the \
             operator to raise its memory_bytes to one and a half times the shard"
        );
        return Err(ApiError::new(Code::NoCapacity, detail).because(reason::NO_SNAPSHOTTER));
    }
    Ok(())
}

/// Checks that a tenant may have new shards. It could otherwise delete them faster than the snapshotter removes their files.
fn check_removals(view: &View, tenant: &Tenant) -> Result<(), ApiError> {
    let (deleted, kept) = (view.removals_of(tenant).count() as u64, tenant.spec.replicas_max);
    if deleted.saturating_sub(kept) <= OVERDUE_REMOVALS_MAX {
        return Ok(());
    }
    let detail = format!(
        "the tenant has the files of {deleted} deleted shards, and its quota replicas_max keeps {kept}: try again when the snapshotter \
         has removed the others"
    );
    Err(ApiError::new(Code::QuotaExceeded, detail))
}

/// Returns the plugin that is the requested eviction policy, if one is.
pub(crate) async fn evicting_plugin(call: &Call, policy: Option<&str>) -> Result<Option<Plugin>, ApiError> {
    let Some((name, version)) = policy.and_then(plugin_policy) else {
        return Ok(None);
    };
    let plugin = call.plugin(name, version).await?;
    if !plugin.evicts {
        let rule = format!("an eviction policy: plugin {name}@{version} adds commands, so attach it instead");
        return Err(ApiError::invalid_field("/eviction_policy", rule));
    }
    Ok(Some(plugin))
}

/// Returns the hash of a password, which is stored.
pub(crate) fn hash(password: &str) -> [u8; 32] {
    Sha256::digest(password).into()
}

#[cfg(test)]
mod tests {
    use tenure_control_model::Removal;

    use super::*;
    use crate::options::Options;
    use crate::testing::{observed, removal, world};

    #[test]
    fn a_tenant_gets_no_new_shards_while_too_many_deleted_ones_wait_for_their_removal() {
        for (overdue, is_allowed) in [(OVERDUE_REMOVALS_MAX, true), (OVERDUE_REMOVALS_MAX + 1, false)] {
            let mut world = world();
            world.tenants[0].spec.replicas_max = 100;
            let (tenant, old) = (world.tenants[0].clone(), world.clusters[0].spec);
            let deleted = |number| Removal {
                tenant: tenant.number,
                ..removal(1000 + number)
            };
            world.removals = (0..100 + u32::try_from(overdue).unwrap()).map(deleted).collect();
            let (view, mut resharded) = (View::of(&world, &observed(), &Options::default()), old);
            resharded.shards += 1;
            let allows = |new, old| check_limits(&view, &tenant, new, old).is_ok();
            assert_eq!(allows(&old, None), is_allowed);
            assert_eq!(allows(&resharded, Some(&old)), is_allowed);
            assert!(allows(&old, Some(&old)), "other changes go on");
        }
    }
}

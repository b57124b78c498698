//! Settings of a cluster that can be chosen at its creation and changed later: their rules, and how a request changes them.
//! Guarantees that a new cluster and a changed one pass the same checks. A new cluster is a change of the defaults.

use serde_json::Value;
use sha2::{Digest, Sha256};
use tenure_admin::UpdateCluster;
use tenure_control_model::{Cluster, Plugin, PluginVersion, Tenant, check_quotas, size};
use tenure_types::{ClusterMode, ClusterSpec, EvictionPolicy};

use crate::service::body::{Field, is_whole};
use crate::service::{ApiError, Call, Code};
use crate::snapshots::responding;
use crate::view::View;

const MIB: u64 = 1 << 20;
const SHARDS_MAX: u64 = 500;
const REPLICAS_MAX: u64 = 5;
const MEMORY_BYTES_MIN: u64 = MIB;
/// Maximum memory of a shard: 16 TiB. More than a node has, and small enough that no sum over a cluster overflows.
const MEMORY_BYTES_MAX: u64 = 16 << 40;
const REQUEST_BYTES_MIN: u64 = MIB;
/// 35 days.
const RESTORE_WINDOW_SECONDS_MAX: u64 = 35 * 24 * 3600;
const TAGS_MAX: usize = 50;
const TAGS: &str = "at most 50 texts of up to 255 bytes without control characters, whose keys have 1 to 63 letters, \
                    digits and -_./:";

/// Rule for passwords.
pub(crate) const PASSWORD: Field = Field {
    name: "password",
    optional: false,
    rule: "16 to 128 printable ASCII characters without spaces",
    is_valid: |value| value.as_str().is_some_and(is_password),
};

/// Fields of `UpdateCluster`. `CreateCluster` has them, too.
pub(crate) const FIELDS: &[Field] = &[
    Field {
        name: "shards",
        optional: true,
        rule: "a whole number from 1 to 500",
        is_valid: |value| is_whole(value, 1..=SHARDS_MAX),
    },
    Field {
        name: "mode",
        optional: true,
        rule: "standalone or cluster",
        is_valid: |value| value.as_str().is_some_and(|name| name.parse::<ClusterMode>().is_ok()),
    },
    Field {
        name: "replicas",
        optional: true,
        rule: "a whole number from 0 to 5: replicas of each shard in addition to its primary",
        is_valid: |value| is_whole(value, 0..=REPLICAS_MAX),
    },
    Field {
        name: "memory_bytes",
        optional: true,
        rule: "from 1 MiB to 16 TiB for one shard, a whole number of bytes",
        is_valid: |value| is_whole(value, MEMORY_BYTES_MIN..=MEMORY_BYTES_MAX),
    },
    Field {
        name: "memory_bytes_max",
        optional: true,
        rule: "up to 16 TiB for one shard, a whole number of bytes",
        is_valid: |value| is_whole(value, 0..=MEMORY_BYTES_MAX),
    },
    Field {
        name: "request_bytes_max",
        optional: true,
        rule: "from 1 MiB to 512 MiB, a whole number of bytes",
        is_valid: |value| is_whole(value, REQUEST_BYTES_MIN..=ClusterSpec::REQUEST_BYTES_MAX),
    },
    Field {
        name: "eviction_policy",
        optional: true,
        rule: "an eviction policy, such as noeviction, allkeys-lru, allkeys-s3fifo or volatile-ttl (use/eviction.md in the book has all), or plugin:NAME@VERSION",
        is_valid: |value| {
            value
                .as_str()
                .is_some_and(|name| is_policy(name) || plugin_policy(name).is_some())
        },
    },
    Field {
        name: "restore_window_seconds",
        optional: true,
        rule: "from 0 to 35 days, a whole number of seconds",
        is_valid: |value| is_whole(value, 0..=RESTORE_WINDOW_SECONDS_MAX),
    },
    Field {
        name: "archive_bytes_max",
        optional: true,
        rule: "at least 1 MiB for one shard, a whole number of bytes",
        is_valid: |value| is_whole(value, MIB..=u64::MAX),
    },
    Field {
        name: "sleep_after_seconds",
        optional: true,
        rule: "up to 35 days, a whole number of seconds; 0 for a cluster that never sleeps",
        is_valid: |value| is_whole(value, 0..=ClusterSpec::SLEEP_AFTER_SECONDS_MAX),
    },
    Field {
        name: "reader",
        optional: true,
        rule: "true or false",
        is_valid: Value::is_boolean,
    },
    Field {
        name: "tags",
        optional: true,
        rule: TAGS,
        is_valid: |value| value.as_object().is_some_and(|tags| tags.iter().all(is_tag)),
    },
    Field {
        name: "deletion_protection",
        optional: true,
        rule: "true or false",
        is_valid: Value::is_boolean,
    },
];

/// Returns the cluster with the requested settings.
pub(crate) fn changed(before: &Cluster, requested: &UpdateCluster) -> Result<Cluster, ApiError> {
    // Names every field, so that no setting can be requested without effect.
    let UpdateCluster {
        shards,
        mode,
        replicas,
        memory_bytes,
        memory_bytes_max,
        request_bytes_max,
        eviction_policy,
        restore_window_seconds,
        archive_bytes_max,
        sleep_after_seconds,
        reader,
        tags,
        deletion_protection,
    } = requested;
    let old = before.spec;
    let shards = shards.unwrap_or(old.shards);
    if mode.is_some_and(|mode| !mode.allows(shards.into())) {
        let rule = format!("cluster for {shards} shards: a standalone cluster has one shard");
        return Err(ApiError::invalid_field("/mode", rule));
    }
    let memory_bytes_max = memory_bytes_max.or(old.memory_bytes_max).filter(|max| *max > 0);
    // With bounds, this is the lower one. The largest request has to fit it, so that shrinking never refuses one.
    let memory_bytes = memory_bytes.unwrap_or(memory_bytes_max.map_or(old.memory_bytes, |_| old.memory_bytes_lowest()));
    if let Some(max) = memory_bytes_max.filter(|max| *max < memory_bytes) {
        let (max, min) = (size(max), size(memory_bytes));
        let rule =
            format!("at least the memory that a shard begins with, {min}, but it is {max}: ask for less of that, too");
        return Err(ApiError::invalid_field("/memory_bytes_max", rule));
    }
    let highest = ClusterSpec::request_bytes_highest(memory_bytes);
    let request_bytes_max = match *request_bytes_max {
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
    let reader = reader.unwrap_or(old.reader);
    let mut after = Cluster {
        spec: ClusterSpec {
            shards,
            mode: mode.or(old.mode),
            replicas: replicas.unwrap_or(old.replicas),
            memory_bytes,
            memory_bytes_min: memory_bytes_max.and(Some(memory_bytes)),
            memory_bytes_max,
            request_bytes_max,
            eviction_policy: eviction_policy.as_ref().map_or(old.eviction_policy, policy),
            restore_window_seconds: restore_window_seconds.unwrap_or(old.restore_window_seconds),
            archive_bytes_max: archive_bytes_max.or(old.archive_bytes_max),
            sleep_after_seconds: sleep_after_seconds
                .or(old.sleep_after_seconds)
                .filter(|seconds| *seconds > 0),
            reader,
            reader_port: old.reader_port.filter(|_| reader),
            ..old
        },
        is_protected: deletion_protection.unwrap_or(before.is_protected),
        ..before.clone()
    };
    if reader && after.spec.mode() == ClusterMode::Cluster {
        let rule = "has to be off in cluster mode, where clients find the replicas by themselves: turn it off in this request, or before";
        return Err(ApiError::invalid_field("/reader", rule));
    }
    keep_grown_memory(&mut after.spec, &old);
    for (key, value) in tags.iter().flatten() {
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
    // Without snapshots the log would fill up, and writes would stop.
    let loadable = responding(view, view.now).find_map(|snapshotter| snapshotter.memory_bytes);
    let is_larger = old.is_none_or(|old| new.memory_bytes > old.memory_bytes);
    if let Some(loadable) = loadable.filter(|loadable| is_larger && new.memory_bytes > *loadable) {
        let (wanted, loadable) = (size(new.memory_bytes), size(loadable));
        let detail = format!(
            "a shard of {wanted} would get no snapshots, because the snapshotter loads at most {loadable}: ask the operator to \
             raise its memory_bytes"
        );
        return Err(ApiError::new(Code::NoCapacity, detail));
    }
    Ok(())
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

/// Returns name and version of an eviction policy that is a plugin, such as `plugin:gdsf@1.0.0`.
fn plugin_policy(name: &str) -> Option<(&str, &str)> {
    let (name, version) = name.strip_prefix("plugin:")?.split_once('@')?;
    version.parse::<PluginVersion>().ok()?;
    Some((name, version))
}

/// Whether this is the name of an eviction policy, exactly as it is stored.
fn is_policy(name: &str) -> bool {
    name.parse().is_ok_and(|policy: EvictionPolicy| policy.name() == name)
}

fn is_password(text: &str) -> bool {
    (16..=128).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn is_tag((key, value): (&String, &Value)) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
    let is_text = |text: &str| text.len() <= 255 && !text.chars().any(char::is_control);
    (1..=63).contains(&key.len())
        && key.bytes().all(is_plain)
        && (value.is_null() || value.as_str().is_some_and(is_text))
}

//! Parameters of a new cluster: rules and defaults.

use serde_json::Value;
use sha2::{Digest, Sha256};
use tenure_admin::CreateCluster;
use tenure_control_model::{ApiKey, PluginVersion};
use tenure_types::{ClusterMode, ClusterSpec, EvictionPolicy, User};

use crate::service::body::{Field, Part, is_whole};
use crate::service::{ApiError, Code, rules};
use crate::show::time_of;

const MIB: u64 = 1 << 20;
const SHARDS_MAX: u64 = 500;
const REPLICAS_MAX: u64 = 5;
const MEMORY_BYTES_MIN: u64 = MIB;
/// Maximum memory of a shard: 16 TiB. More than a node has, and small enough that no sum over a cluster overflows.
const MEMORY_BYTES_MAX: u64 = 16 << 40;
const REQUEST_BYTES_MIN: u64 = MIB;
/// 35 days.
const RESTORE_WINDOW_SECONDS_MAX: u64 = 35 * 24 * 3600;

/// Folder of files to import, with a subfolder for each tenant.
pub(super) const IMPORTS: &str = "imports/";
const IMPORT_BYTES_MAX: usize = 255;

/// Fields of `CreateCluster`.
pub(super) const FIELDS: &[Field] = &[
    rules::NAME_FIELD,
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
        rule: "memory of one shard in bytes, a whole number from 1048576 (1 MiB) to 17592186044416 (16 TiB)",
        is_valid: |value| is_whole(value, MEMORY_BYTES_MIN..=MEMORY_BYTES_MAX),
    },
    Field {
        name: "request_bytes_max",
        optional: true,
        rule: "size of the largest request in bytes, a whole number from 1048576 (1 MiB) to 536870912 (512 MiB)",
        is_valid: |value| is_whole(value, REQUEST_BYTES_MIN..=ClusterSpec::REQUEST_BYTES_MAX),
    },
    Field {
        name: "eviction_policy",
        optional: true,
        rule: "an eviction policy, such as noeviction, allkeys-lru, allkeys-s3fifo or volatile-ttl (ops/docs/eviction.md has all), or plugin:NAME@VERSION",
        is_valid: |value| {
            value
                .as_str()
                .is_some_and(|name| is_policy(name) || plugin_policy(name).is_some())
        },
    },
    Field {
        name: "tls",
        optional: true,
        rule: "true or false",
        is_valid: Value::is_boolean,
    },
    Field {
        name: "restore_window_seconds",
        optional: true,
        rule: "a whole number from 0 to 3024000 (35 days): how far back the cluster can be restored",
        is_valid: |value| is_whole(value, 0..=RESTORE_WINDOW_SECONDS_MAX),
    },
    Field {
        name: "archive_bytes_max",
        optional: true,
        rule: "size of the archive of one shard in bytes, a whole number from 1048576 (1 MiB)",
        is_valid: |value| is_whole(value, MIB..=u64::MAX),
    },
    Field {
        name: "restore",
        optional: true,
        rule: "an object with cluster, and optionally at or lsns; or with rdb_file",
        is_valid: Value::is_object,
    },
    Field {
        name: "password",
        optional: false,
        rule: "16 to 128 printable ASCII characters without spaces",
        is_valid: |value| value.as_str().is_some_and(is_password),
    },
];

/// Fields of the object `restore`.
pub(super) const PARTS: &[Part] = &[Part {
    name: "restore",
    fields: &[
        Field {
            name: "cluster",
            optional: true,
            rule: rules::NAME,
            is_valid: rules::is_name,
        },
        Field {
            name: "at",
            optional: true,
            rule: "an RFC 3339 time, such as 2026-11-22T10:15:00Z",
            is_valid: |value| value.as_str().is_some_and(|text| time_of(text).is_some()),
        },
        Field {
            name: "lsns",
            optional: true,
            rule: "an object with the LSN of each shard, such as {\"0001\": 4711}",
            is_valid: |value| {
                let lsns = value.as_object();
                lsns.is_some_and(|lsns| !lsns.is_empty() && lsns.values().all(Value::is_u64))
            },
        },
        Field {
            name: "rdb_file",
            optional: true,
            rule: "the path of a file relative to imports/<tenant>/ in the object store, such as shop.rdb: letters, \
                   digits, -, _ and . between slashes, at most 255 characters",
            is_valid: |value| value.as_str().is_some_and(is_import),
        },
    ],
}];

/// Returns the specification of a new cluster. Defaults come from the cluster that it is restored from, if there is one.
pub(super) fn spec(requested: &CreateCluster, source: Option<&ClusterSpec>) -> Result<ClusterSpec, ApiError> {
    let default = source.copied().unwrap_or_default();
    // Names every field, so that no setting can be requested without effect.
    let CreateCluster {
        name: _,
        shards,
        mode,
        replicas,
        memory_bytes,
        request_bytes_max,
        eviction_policy,
        tls,
        restore_window_seconds,
        archive_bytes_max,
        restore: _,
        password: _,
    } = requested;
    let shards = shards.unwrap_or(default.shards);
    if mode.is_some_and(|mode| !mode.allows(shards.into())) {
        let rule = format!("cluster for {shards} shards: a standalone cluster has one shard");
        return Err(ApiError::invalid_field("/mode", rule));
    }
    let mode = mode.or(source.map(ClusterSpec::mode));
    let memory_bytes = memory_bytes.unwrap_or(default.memory_bytes);
    // A write is in memory up to four times on its way to the log, and a node reserves nothing for that.
    let largest = (memory_bytes / 4).max(64 * MIB).min(memory_bytes);
    if request_bytes_max.is_some_and(|bytes| bytes > largest) {
        let rule = format!("at most {largest} for a shard with {memory_bytes} bytes of memory");
        return Err(ApiError::invalid_field("/request_bytes_max", rule));
    }
    let inherited = source.map(|source| source.request_bytes_max.min(largest.max(64 * MIB)));
    let request_bytes_max = request_bytes_max.or(inherited);
    // A plugin's name is no policy: `allkeys-lru` is used while the plugin cannot run, and after it is detached.
    let policy = |name: &String| name.parse().unwrap_or(EvictionPolicy::AllKeysLru);
    let spec = ClusterSpec {
        shards,
        // Always stored, so that it stays when the number of shards changes.
        mode: Some(mode.unwrap_or(ClusterMode::default_for(shards.into()))),
        replicas: replicas.unwrap_or(default.replicas),
        memory_bytes,
        request_bytes_max: request_bytes_max.unwrap_or_else(|| ClusterSpec::request_bytes_default(memory_bytes)),
        eviction_policy: eviction_policy.as_ref().map_or(default.eviction_policy, policy),
        tls: tls.unwrap_or(default.tls),
        restore_window_seconds: restore_window_seconds.unwrap_or(default.restore_window_seconds),
        // Not inherited, or a tenant could multiply a limit that an operator has raised for one cluster.
        archive_bytes_max: *archive_bytes_max,
        ..default
    };
    // A restored cluster has settings of another one, which may not fit the requested ones.
    spec.check()
        .map_err(|error| ApiError::invalid_field("/request_bytes_max", error.to_string()))?;
    Ok(spec)
}

/// Checks that only an operator raises the limit that protects the object store.
pub(super) fn permit(caller: &ApiKey, spec: &ClusterSpec) -> Result<(), ApiError> {
    let default = spec.archive_bytes_default();
    if caller.tenant.is_none() || spec.archive_bytes() <= default {
        return Ok(());
    }
    let detail = format!("an archive of more than {default} bytes needs an API key of the platform, not of a tenant");
    Err(ApiError::new(Code::Forbidden, detail))
}

/// Returns name and version of an eviction policy that is a plugin, such as `plugin:gdsf@1.0.0`.
pub(super) fn plugin_policy(name: &str) -> Option<(&str, &str)> {
    let (name, version) = name.strip_prefix("plugin:")?.split_once('@')?;
    version.parse::<PluginVersion>().ok()?;
    Some((name, version))
}

/// Whether this is the name of an eviction policy, exactly as it is stored.
fn is_policy(name: &str) -> bool {
    name.parse().is_ok_and(|policy: EvictionPolicy| policy.name() == name)
}

/// Returns the user `default` with the requested password.
pub(super) fn users(requested: &CreateCluster) -> Vec<User> {
    vec![User {
        name: "default".to_owned(),
        password_sha256: Some(Sha256::digest(&requested.password).into()),
    }]
}

fn is_password(text: &str) -> bool {
    (16..=128).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Whether this is a valid file name below the tenant's import folder. Other files of the object store must not be accessible: it holds
/// the snapshots of all tenants. A name that begins with the import folder is refused, because it would lead to a missing file.
fn is_import(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let is_segment = |segment: &str| !segment.is_empty() && !segment.starts_with('.') && segment.bytes().all(is_plain);
    name.len() <= IMPORT_BYTES_MAX && !name.starts_with(IMPORTS) && name.split('/').all(is_segment)
}

//! Body of a request that describes a whole cluster: its rules, and the defaults of what it omits.

use serde_json::Value;
use tenure_admin::{CreateCluster, UpdateCluster};
use tenure_control_model::{Cluster, ClusterId};
use tenure_types::{ClusterMode, ClusterSpec};

use crate::service::body::{Field, Part, read_with_parts};
use crate::service::{ApiError, Call, rules};
use crate::settings;
use crate::text::time_of;

/// Folder of files to import, with a subfolder for each tenant.
pub(super) const IMPORTS: &str = "imports/";
const IMPORT_BYTES_MAX: usize = 255;

/// Fields of `CreateCluster` besides the settings that can be changed.
const FIELDS: &[Field] = &[
    rules::NAME_FIELD,
    Field {
        name: "tls",
        optional: true,
        rule: "true or false",
        is_valid: Value::is_boolean,
    },
    Field {
        name: "own_port",
        optional: true,
        rule: "true or false",
        is_valid: Value::is_boolean,
    },
    Field {
        name: "restore",
        optional: true,
        rule: "an object with cluster, and optionally at or lsns; or with rdb_file",
        is_valid: Value::is_object,
    },
    settings::PASSWORD,
];

/// Fields of the object `restore`.
const PARTS: &[Part] = &[Part {
    name: "restore",
    fields: &[
        Field {
            name: "cluster",
            optional: true,
            rule: "the name or the id of a cluster",
            is_valid: |value| rules::is_name(value) || value.as_str().is_some_and(|id| id.parse::<ClusterId>().is_ok()),
        },
        Field {
            name: "at",
            optional: true,
            rule: "an RFC 3339 time since 1970, such as 2026-11-22T10:15:00Z",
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
            name: "plugins",
            optional: true,
            rule: "true or false",
            is_valid: Value::is_boolean,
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

/// Parses the body.
pub(crate) fn read(call: &Call) -> Result<CreateCluster, ApiError> {
    read_with_parts(&call.input.body, &[FIELDS, settings::FIELDS].concat(), PARTS)
}

/// Whether the default of `replicas` applies, and is 0: a single data node has no place for one.
pub(crate) fn gets_no_replica(requested: &CreateCluster, world: &tenure_control_model::World) -> bool {
    requested.replicas.is_none() && world.nodes.len() == 1
}

/// Returns `cluster` with the settings that a request describes. Those that it omits come from `source`, or have their defaults.
pub(crate) fn described(
    cluster: &Cluster,
    requested: &CreateCluster,
    source: Option<&ClusterSpec>,
) -> Result<Cluster, ApiError> {
    // Names every field, so that no setting can be requested without effect.
    let CreateCluster {
        name: _,
        shards,
        mode,
        replicas,
        memory_bytes,
        memory_bytes_max,
        request_bytes_max,
        eviction_policy,
        tls,
        own_port: _,
        restore_window_seconds,
        archive_bytes_max,
        sleep_after_seconds,
        reader,
        tags,
        deletion_protection,
        restore: _,
        password: _,
    } = requested.clone();
    let default = source.copied().unwrap_or_else(|| {
        let memory_bytes = memory_bytes.unwrap_or(ClusterSpec::default().memory_bytes);
        ClusterSpec {
            memory_bytes,
            request_bytes_max: ClusterSpec::request_bytes_default(memory_bytes),
            ..ClusterSpec::default()
        }
    });
    let shards = shards.unwrap_or(default.shards);
    let inherited = default.mode.filter(|mode| mode.allows(shards.into()));
    let defaults = Cluster {
        spec: ClusterSpec {
            shards,
            // Always stored, so that it stays when the number of shards changes.
            mode: Some(inherited.unwrap_or(ClusterMode::default_for(shards.into()))),
            tls: tls.unwrap_or(default.tls),
            // Not inherited, or a tenant could multiply a limit that an operator has raised for one cluster.
            archive_bytes_max: None,
            reader: default.reader && shards == 1 && mode != Some(ClusterMode::Cluster),
            reader_port: cluster.spec.reader_port,
            ..default
        },
        tags: tags.unwrap_or_default(),
        is_protected: false,
        ..cluster.clone()
    };
    let settings = UpdateCluster {
        shards: None,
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
        tags: None,
        deletion_protection,
    };
    settings::changed(&defaults, &settings)
}

/// Whether this is a valid file name below the tenant's import folder. Other files of the object store must not be accessible: it holds
/// the snapshots of all tenants. A name that begins with the import folder is refused, because it would lead to a missing file.
fn is_import(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let is_segment = |segment: &str| !segment.is_empty() && !segment.starts_with('.') && segment.bytes().all(is_plain);
    name.len() <= IMPORT_BYTES_MAX && !name.starts_with(IMPORTS) && name.split('/').all(is_segment)
}

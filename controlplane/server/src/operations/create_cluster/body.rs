//! Body of a request that describes a whole cluster: the defaults of what it omits.

use std::collections::BTreeMap;

use tenure_admin::CreateCluster;
use tenure_control_model::Cluster;
use tenure_types::{ClusterMode, ClusterSettings, ClusterSpec};

use crate::service::ApiError;
use crate::settings;

/// Whether the default of `replicas` applies, and is 0: a single data node has no place for one.
pub(crate) fn gets_no_replica(requested: &CreateCluster, world: &tenure_control_model::World) -> bool {
    requested.settings.replicas.is_none() && world.nodes.len() == 1
}

/// Returns `cluster` with the settings that a request describes. Those that it omits come from `source`, or have their defaults.
pub(crate) fn described(
    cluster: &Cluster,
    requested: &CreateCluster,
    source: Option<&ClusterSpec>,
) -> Result<Cluster, ApiError> {
    let ClusterSettings {
        shards,
        mode,
        memory_bytes,
        ..
    } = requested.settings;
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
            tls: requested.tls.unwrap_or(default.tls),
            // Not inherited, or a tenant could multiply a limit that an operator has raised for one cluster.
            archive_bytes_max: None,
            reader: default.reader && shards == 1 && mode != Some(ClusterMode::Cluster),
            reader_port: cluster.spec.reader_port,
            ..default
        },
        tags: BTreeMap::new(),
        is_protected: false,
        ..cluster.clone()
    };
    settings::changed(&defaults, &requested.settings)
}

//! Settings of a cluster, each declared once: how it is stored, its default, and what a request may choose.
//! They are stored as one JSON document, which the REST API shows and every node that hosts a shard gets. A new setting needs a default,
//! so that documents without it stay valid; an old one never changes its meaning. The control plane checks how settings relate.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::openapi::schema::{Object, ObjectBuilder, SchemaFormat, SchemaType, Type};

use crate::{ClusterMode, EvictionPolicy};

/// Defines [`ClusterSpec`] and [`ClusterSettings`] from one list. `name: Type = default` is a field of the first. If `requested: Type` follows,
/// it is also a field of the second, whose `schema` is the rule for requests. Fields after the `;` are only in requests.
macro_rules! settings {
    (
        $(
            $(#[$stored_meta:meta])* $name:ident: $stored:ty = $default:expr
            $(=> { $(#[$requested_meta:meta])* requested: $requested:ty })?
        ),*;
        $($(#[$other_meta:meta])* $other_name:ident: $other:ty),*
    ) => {
        /// Settings of a cluster.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
        #[serde(default)]
        pub struct ClusterSpec {
            $($(#[$stored_meta])* pub $name: $stored,)*
        }

        impl Default for ClusterSpec {
            fn default() -> Self {
                Self { $($name: $default,)* }
            }
        }

        /// Settings in a request, and the body of `PATCH` of a cluster. There, absent settings stay as they are. The defaults are those of a new
        /// cluster.
        #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
        #[serde(deny_unknown_fields)]
        #[schema(as = UpdateCluster)]
        pub struct ClusterSettings {
            $($(
                $(#[$requested_meta])*
                #[serde(skip_serializing_if = "Option::is_none")]
                pub $name: Option<$requested>,
            )?)*
            $(
                $(#[$other_meta])*
                #[serde(skip_serializing_if = "Option::is_none")]
                pub $other_name: Option<$other>,
            )*
        }

        impl ClusterSettings {
            /// Returns the request for the values in `spec`.
            pub fn of(spec: &ClusterSpec) -> Self {
                Self {
                    $($($name: Option::<$requested>::from(spec.$name),)?)*
                    $($other_name: None,)*
                }
            }

            /// Returns `spec` with the requested values, unchecked.
            pub fn applied_to(&self, mut spec: ClusterSpec) -> ClusterSpec {
                $($(spec.$name = self.$name.map_or(spec.$name, <$requested>::into);)?)*
                spec
            }
        }
    };
}

settings! {
    /// Number of shards.
    #[schema(required = true)]
    shards: u16 = 1 => {
        /// Number of shards. Default 1, or as many as the cluster has whose data is restored. A change replaces all shards by new ones while the
        /// cluster serves, and those get the other settings of the request. That needs cluster mode, and room for the old and the new shards.
        #[schema(minimum = 1, maximum = 500)]
        requested: u16
    },

    /// Kind of Redis server that clients see. Absent only for clusters of earlier builds: `standalone` with one shard, else `cluster`.
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<ClusterMode> = None => {
        /// Kind of Redis server that clients see. Default: `standalone` with one shard, else `cluster`, which several shards need.
        requested: ClusterMode
    },

    /// Number of replicas of each shard, in addition to its primary.
    #[schema(required = true)]
    replicas: u8 = 1 => {
        /// Number of replicas of each shard, in addition to its primary. Default 1. A change never removes the primary.
        #[schema(maximum = 5)]
        requested: u8
    },

    /// Current memory limit for the keys of each shard, in bytes.
    #[schema(required = true)]
    memory_bytes: u64 = 256 << 20 => {
        /// Memory limit for the keys of each shard, in bytes, and its lower bound if there is a `memory_bytes_max`. Default 256 MiB. A restored
        /// cluster needs at least the memory of its source. Lowering it below a shard's use needs an `allkeys-` policy, which evicts the rest.
        // 16 TiB is more than a node has, and so little that no sum over a cluster overflows.
        #[schema(minimum = 1_048_576, maximum = 17_592_186_044_416_i64)]
        requested: u64
    },

    /// Size to which `memory_bytes` can shrink by itself. Absent if it is fixed.
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_bytes_min: Option<u64> = None,

    /// Size to which `memory_bytes` can grow by itself. Absent if it is fixed.
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_bytes_max: Option<u64> = None => {
        /// Size to which the memory limit of each shard can grow by itself, in bytes. It shrinks again as far as `memory_bytes`. Default 0: the
        /// limit is fixed at `memory_bytes`, or at its current size.
        #[schema(maximum = 17_592_186_044_416_i64)]
        requested: u64
    },

    /// Maximum size of a request, in bytes.
    #[schema(required = true)]
    request_bytes_max: u64 = 32 << 20 => {
        /// Maximum size of a request, in bytes. At most `memory_bytes`, and above 64 MiB at most a quarter of it. Default: 32 MiB for a shard of
        /// 256 MiB, an eighth of a larger one, and less for one below 128 MiB. A change to less memory lowers it as far as necessary.
        #[schema(minimum = 1_048_576, maximum = 536_870_912)]
        requested: u64
    },

    /// Built-in eviction policy. If one of the cluster's `plugins` is an eviction policy, the built-in policy is used only while the plugin
    /// cannot run.
    #[schema(value_type = String, required = true)]
    eviction_policy: EvictionPolicy = EvictionPolicy::NoEviction,

    /// Whether clients connect with TLS.
    #[schema(required = true)]
    tls: bool = true,

    /// Length of the restore window in seconds: the cluster can be restored to any moment of this time up to now.
    #[schema(required = true)]
    restore_window_seconds: u64 = 24 * 3600 => {
        /// Length of the restore window in seconds: the cluster can be restored to any moment of this time up to now. At most 35 days. Default
        /// 86,400 (1 day). Shortening it removes the older moments for good.
        #[schema(maximum = 3_024_000)]
        requested: u64
    },

    /// Maximum size of the archive of each shard, in bytes: the snapshots and records that only the restore window needs. At the limit,
    /// the window gets shorter. Absent: 100 times `memory_bytes`, and at least 256 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    archive_bytes_max: Option<u64> = None => {
        /// Maximum size of the archive of each shard, in bytes. At the limit, the restore window gets shorter. Default, also for a restored
        /// cluster: 100 times `memory_bytes`, and at least 256 MiB. More than the default needs an API key of the platform.
        #[schema(minimum = 1_048_576)]
        requested: u64
    },

    /// Maximum number of connections to each replica.
    #[schema(required = true)]
    connections_max: u64 = 10_000,

    /// Memory limit for all connections to a replica, in bytes: incomplete requests, queued transactions, watched keys and unread replies.
    /// Beyond it, the connection that uses most is closed. Absent: the larger of 256 MiB, five of the largest requests, and a quarter of
    /// `memory_bytes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    clients_memory_bytes_max: Option<u64> = None,

    /// Time without a data command after which the cluster sleeps, in seconds. Absent: it never does.
    #[serde(skip_serializing_if = "Option::is_none")]
    sleep_after_seconds: Option<u64> = None => {
        /// Time without a data command after which the cluster sleeps, in seconds. It then has no data in memory, and its next data command
        /// waits until that is loaded again. At most 35 days. Default 0: it never sleeps, and wakes if it is asleep.
        #[schema(maximum = 3_024_000)]
        requested: u64
    },

    /// Whether the cluster has a reader URL. Absent: it has none.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    reader: bool = false => {
        /// Whether a standalone cluster has a second URL, for reading from replicas. Default false. Turning it off closes its clients and gives
        /// up its port.
        requested: bool
    },

    /// Port of the reader URL, which the control plane has chosen. Absent if the cluster has no ports of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    reader_port: Option<u16> = None;

    /// Eviction policy: `noeviction` (default), `allkeys-lru`, `allkeys-lfu`, `allkeys-random`, `allkeys-s3fifo`, `allkeys-sieve` or
    /// `allkeys-gdsf`; their `volatile-` variants, which evict only keys with an expiry; `volatile-ttl`; or `plugin:NAME@VERSION`, which
    /// attaches the plugin and uses `allkeys-lru` while it cannot run. A change replaces a plugin that is the policy now.
    #[schema(
        format = "eviction-policy",
        pattern = r"^(noeviction|volatile-ttl|(allkeys|volatile)-(lru|lfu|random|s3fifo|sieve|gdsf)|plugin:[^@]+@((0|[1-9][0-9]{0,5})\.){2}(0|[1-9][0-9]{0,5}))$"
    )]
    eviction_policy: String,

    /// Labels to set. `None` removes one.
    #[schema(schema_with = tags_schema)]
    tags: BTreeMap<String, Option<String>>,

    /// Whether requests to delete the cluster are refused. Default false, also for a restored cluster.
    deletion_protection: bool
}

/// Returns the schema of tags. An attribute can't give the keys of a map a format.
fn tags_schema() -> Object {
    let or_null = |kind| ObjectBuilder::new().schema_type(SchemaType::from_iter([kind, Type::Null]));
    let format = |name: &str| Some(SchemaFormat::Custom(name.to_owned()));
    let description = "Labels to set, such as `{\"team\": \"checkout\"}`; `null` removes one. A cluster has at most 50. A key has 1 to 63 letters, digits \
        and `-_./:`, and a value at most 255 bytes without control characters. Default none, also for a restored cluster.";
    or_null(Type::Object)
        .description(Some(description))
        .property_names(Some(
            ObjectBuilder::new().schema_type(Type::String).format(format("tag-key")),
        ))
        .additional_properties(Some(or_null(Type::String).format(format("tag-value"))))
        .build()
}

/// Error in the settings of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClusterSpecError {
    /// A limit is 0.
    #[error("{0} is 0: it must be at least 1")]
    Zero(&'static str),
    /// Requests of this size would block other shards for too long.
    #[error("request_bytes_max is {0}, but at most {max} is possible", max = ClusterSpec::REQUEST_BYTES_MAX)]
    RequestsTooLarge(u64),
    /// A client that sends a request of this size, or reads its data, would be disconnected.
    #[error(
        "request_bytes_max is {0}, and clients_memory_bytes_max must be at least twice as much: raise it, or lower request_bytes_max"
    )]
    NoRoomForRequests(u64),
}

impl ClusterSpec {
    /// Upper limit for `request_bytes_max`, and the default limit of Redis for a value. A write is copied two or three times in a row, which
    /// takes about 3 ms for each MiB. Meanwhile the tenant's other shards on the thread have to wait.
    pub const REQUEST_BYTES_MAX: u64 = 512 << 20;

    /// Upper limit for [`ClusterSpec::transaction_bytes_max`]. Has space for two of the largest requests.
    pub const TRANSACTION_BYTES_MAX: u64 = Self::REQUEST_BYTES_MAX / 2 * 5;

    /// Returns the mode.
    pub fn mode(&self) -> ClusterMode {
        self.mode.unwrap_or(ClusterMode::default_for(self.shards.into()))
    }

    /// Longest `sleep_after_seconds`: 35 days.
    const SLEEP_AFTER_SECONDS_MAX: u64 = 35 * 24 * 3600;

    /// Returns the time without a data command after which the cluster sleeps. `None` if it never does.
    pub fn sleep_after(&self) -> Option<Duration> {
        let seconds = self.sleep_after_seconds.filter(|seconds| *seconds > 0)?;
        Some(Duration::from_secs(seconds.min(Self::SLEEP_AFTER_SECONDS_MAX)))
    }

    /// Returns the memory that the tenant has asked for, in bytes: the lower bound of a limit that changes by itself.
    pub fn memory_bytes_lowest(&self) -> u64 {
        self.memory_bytes_min.unwrap_or(self.memory_bytes)
    }

    /// Returns the use of a shard from which its limit has to grow before writes are refused, in bytes: three quarters. `None` if the limit
    /// can't grow, or if every key can be evicted instead.
    pub fn growth_threshold_bytes(&self) -> Option<u64> {
        let grows = self.memory_bytes_max > Some(self.memory_bytes) && !self.eviction_policy.evicts_all();
        grows.then_some(self.memory_bytes / 4 * 3)
    }

    /// Returns the default of `request_bytes_max` for a shard with this memory: a quarter of it up to 32 MiB, then an eighth. At least 8 MiB,
    /// unless the shard is smaller.
    pub fn request_bytes_default(memory_bytes: u64) -> u64 {
        let of_small = (memory_bytes / 4).clamp(8 << 20, 32 << 20).min(memory_bytes);
        (memory_bytes / 8).clamp(of_small, Self::REQUEST_BYTES_MAX)
    }

    /// Returns the highest `request_bytes_max` that a tenant may choose for a shard with this memory. A write is in memory up to four times on
    /// its way to the log, and a node reserves nothing for that.
    pub fn request_bytes_highest(memory_bytes: u64) -> u64 {
        (memory_bytes / 4).max(64 << 20).min(memory_bytes)
    }

    /// Returns the limit for each kind of memory that one transaction or script takes, in bytes: its queued commands, its writes and messages
    /// beyond those, its undo data beyond the data itself, and the values of Lua. The last quarter of the connections' memory is for the request
    /// that is being read, and for other clients.
    pub fn transaction_bytes_max(&self) -> u64 {
        (self.clients_memory_bytes() / 4 * 3).min(Self::TRANSACTION_BYTES_MAX)
    }

    /// Returns the memory limit for all connections to a replica, in bytes. The default has space for four of the largest requests and for
    /// other clients, and for long replies.
    pub fn clients_memory_bytes(&self) -> u64 {
        let default = || (256 << 20).max(5 * self.request_bytes_max).max(self.memory_bytes / 4);
        self.clients_memory_bytes_max.unwrap_or_else(default)
    }

    /// Multiple of a shard's memory that its archive may have by default.
    pub const ARCHIVE_FACTOR: u64 = 100;

    /// Memory by which the keys of a shard may stay above their limit, in bytes.
    pub const MARGIN_BYTES: u64 = 16 << 20;

    /// Returns the memory that a node reserves for a replica, in bytes. Its keys may stay above their limit by a margin of up to 16 MiB,
    /// and its statistics and buffers take up to 2 MiB. From 256 MiB on that is so little that the node's spare memory covers it.
    pub fn reserved_bytes(&self) -> u64 {
        let overhead = self.memory_bytes.min(Self::MARGIN_BYTES) + (2 << 20);
        let with_overhead = self.memory_bytes.saturating_add(overhead);
        with_overhead.min(256 << 20).max(self.memory_bytes)
    }

    /// Returns the part of a replica's memory that its reservation doesn't cover, in bytes.
    pub fn excess_bytes(&self, memory_bytes: u64) -> u64 {
        memory_bytes.saturating_sub(self.reserved_bytes().saturating_add(Self::MARGIN_BYTES))
    }

    /// Returns the maximum size of the archive of each shard, in bytes.
    pub fn archive_bytes(&self) -> u64 {
        self.archive_bytes_max.unwrap_or_else(|| self.archive_bytes_default())
    }

    /// Returns the default of `archive_bytes_max`. Snapshots are about as large as the records between them, so it is enough to write a
    /// full shard 50 times within the restore window.
    pub fn archive_bytes_default(&self) -> u64 {
        self.memory_bytes.saturating_mul(Self::ARCHIVE_FACTOR).max(256 << 20)
    }

    /// Checks the limits.
    pub fn check(&self) -> Result<(), ClusterSpecError> {
        let limits = [
            ("memory_bytes", self.memory_bytes),
            ("request_bytes_max", self.request_bytes_max),
            ("connections_max", self.connections_max),
        ];
        if let Some((name, _)) = limits.into_iter().find(|(_, limit)| *limit == 0) {
            return Err(ClusterSpecError::Zero(name));
        }
        if self.request_bytes_max > Self::REQUEST_BYTES_MAX {
            return Err(ClusterSpecError::RequestsTooLarge(self.request_bytes_max));
        }
        if 2 * self.request_bytes_max > self.clients_memory_bytes() {
            return Err(ClusterSpecError::NoRoomForRequests(self.request_bytes_max));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn stored_documents_keep_their_form_and_meaning() {
        let spec = ClusterSpec {
            eviction_policy: EvictionPolicy::AllKeysLru,
            clients_memory_bytes_max: Some(5),
            ..ClusterSpec::default()
        };
        let document = r#"{"shards":1,"replicas":1,"memory_bytes":268435456,"request_bytes_max":33554432,"eviction_policy":"allkeys-lru","tls":true,"restore_window_seconds":86400,"connections_max":10000,"clients_memory_bytes_max":5}"#;
        assert_eq!(serde_json::to_string(&spec).unwrap(), document);
        assert_eq!(serde_json::from_str::<ClusterSpec>(document).unwrap(), spec);
        // Written before the other settings existed, or after a later one was added.
        let other = r#"{"shards":1,"a_later_setting":1}"#;
        assert_eq!(
            serde_json::from_str::<ClusterSpec>(other).unwrap(),
            ClusterSpec::default()
        );
    }

    #[test]
    fn without_a_mode_only_a_cluster_with_one_shard_is_standalone() {
        for (document, mode) in [
            (r#"{"shards":1}"#, ClusterMode::Standalone),
            (r#"{"shards":2}"#, ClusterMode::Cluster),
            (r#"{"shards":1,"mode":"cluster"}"#, ClusterMode::Cluster),
        ] {
            assert_eq!(serde_json::from_str::<ClusterSpec>(document).unwrap().mode(), mode);
        }
    }

    #[test]
    fn an_unknown_eviction_policy_is_an_error_that_lists_the_known_ones() {
        let error = serde_json::from_str::<ClusterSpec>(r#"{"eviction_policy":"lru"}"#).unwrap_err();
        let message = error.to_string();
        assert!(
            message.starts_with("there is no eviction policy \"lru\": expected one of noeviction, "),
            "{message}"
        );
    }

    #[test]
    fn client_memory_fits_several_of_the_largest_requests() {
        // The smallest, default and largest request, and a large shard.
        for (request_mib, memory_mib, clients_mib) in [(1, 256, 256), (8, 256, 256), (64, 256, 320), (32, 4096, 1024)] {
            let spec = ClusterSpec {
                request_bytes_max: request_mib * MIB,
                memory_bytes: memory_mib * MIB,
                ..ClusterSpec::default()
            };
            assert_eq!(spec.clients_memory_bytes(), clients_mib * MIB, "{request_mib} MiB");
            assert_eq!(spec.check(), Ok(()));
        }
    }

    #[test]
    fn a_transaction_has_space_for_two_of_the_largest_requests_and_the_connection_for_another() {
        for memory_mib in [1, 64, 256, 1 << 10, 4 << 10, 1 << 20] {
            let memory_bytes = memory_mib * MIB;
            let spec = ClusterSpec {
                memory_bytes,
                request_bytes_max: ClusterSpec::request_bytes_default(memory_bytes),
                ..ClusterSpec::default()
            };
            let (request, transaction) = (spec.request_bytes_max, spec.transaction_bytes_max());
            assert!(2 * request + MIB <= transaction, "{memory_mib} MiB");
            assert!(transaction + request < spec.clients_memory_bytes(), "{memory_mib} MiB");
        }
    }

    #[test]
    fn small_shards_reserve_their_margin_and_overhead() {
        for (memory_mib, reserved_mib) in [(1, 4), (16, 34), (100, 118), (250, 256), (256, 256), (4096, 4096)] {
            let spec = ClusterSpec {
                memory_bytes: memory_mib * MIB,
                ..ClusterSpec::default()
            };
            assert_eq!(spec.reserved_bytes(), reserved_mib * MIB);
        }
    }

    #[test]
    fn limits_that_no_client_could_use_are_refused() {
        let checked = |change: fn(&mut ClusterSpec)| {
            let mut spec = ClusterSpec::default();
            change(&mut spec);
            spec.check()
        };
        assert_eq!(
            checked(|spec| spec.memory_bytes = 0),
            Err(ClusterSpecError::Zero("memory_bytes"))
        );
        assert_eq!(
            checked(|spec| spec.connections_max = 0),
            Err(ClusterSpecError::Zero("connections_max"))
        );
        assert_eq!(
            checked(|spec| spec.request_bytes_max = 512 * MIB + 1),
            Err(ClusterSpecError::RequestsTooLarge(512 * MIB + 1))
        );
        assert_eq!(
            checked(|spec| spec.clients_memory_bytes_max = Some(64 * MIB - 1)),
            Err(ClusterSpecError::NoRoomForRequests(32 * MIB))
        );
    }
}

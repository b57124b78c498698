//! Settings that CONFIG GET shows.

use std::ops::RangeInclusive;
use std::time::Duration;

use tenure_engine::EventClasses;

use crate::access::AccessLog;
use crate::client::{UNREAD_BYTES_MAX, link_unread_bytes_max};
use crate::commands::cluster::view::View;
use crate::layout::limit;
use crate::replica::Replica;
use crate::statistics::{CommandLog, LogKind};

/// Settings that are the same for every cluster. A Redis server with these values would behave like this one.
const FIXED: &[(&str, &str)] = &[
    ("acl-pubsub-default", "resetchannels"),
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("activedefrag", "no"),
    ("aof-use-rdb-preamble", "yes"),
    ("bind", "*"),
    ("busy-reply-threshold", "5000"),
    ("cluster-allow-reads-when-down", "no"),
    ("cluster-node-timeout", "15000"),
    ("cluster-require-full-coverage", "yes"),
    ("databases", "16"),
    ("dbfilename", ""),
    ("dir", ""),
    ("hash-max-listpack-entries", "512"),
    ("hash-max-listpack-value", "64"),
    ("hash-max-ziplist-entries", "512"),
    ("hash-max-ziplist-value", "64"),
    ("hz", "10"),
    ("io-threads", "1"),
    ("latency-tracking", "yes"),
    ("latency-tracking-info-percentiles", "50 99 99.9"),
    ("lazyfree-lazy-eviction", "no"),
    ("lazyfree-lazy-expire", "no"),
    ("lazyfree-lazy-server-del", "no"),
    ("lazyfree-lazy-user-del", "no"),
    ("lazyfree-lazy-user-flush", "no"),
    ("lfu-decay-time", "1"),
    ("lfu-log-factor", "10"),
    ("list-compress-depth", "0"),
    ("list-max-listpack-size", "-2"),
    ("list-max-ziplist-size", "-2"),
    ("lua-time-limit", "5000"),
    ("maxmemory-samples", "5"),
    ("min-replicas-to-write", "0"),
    ("protected-mode", "no"),
    ("replica-priority", "100"),
    ("replica-read-only", "yes"),
    ("replica-serve-stale-data", "no"),
    ("save", ""),
    ("set-max-intset-entries", "512"),
    ("set-max-listpack-entries", "128"),
    ("set-max-listpack-value", "64"),
    ("slave-read-only", "yes"),
    ("stream-node-max-bytes", "4096"),
    ("stream-node-max-entries", "100"),
    ("tcp-keepalive", "300"),
    ("timeout", "0"),
    ("zset-max-listpack-entries", "128"),
    ("zset-max-listpack-value", "64"),
    ("zset-max-ziplist-entries", "128"),
    ("zset-max-ziplist-value", "64"),
];

/// Setting with four words for each class of clients. A change may name only some classes.
const OUTPUT_LIMITS: &str = "client-output-buffer-limit";

/// Length above which a text is the value of no setting, in bytes.
const VALUE_BYTES_MAX: usize = 256;

/// Units of sizes, as in `redis.conf`.
const UNITS: [(&str, u64); 7] = [
    ("b", 1),
    ("k", 1_000),
    ("kb", 1 << 10),
    ("m", 1_000_000),
    ("mb", 1 << 20),
    ("g", 1_000_000_000),
    ("gb", 1 << 30),
];

/// Settings of one replica that CONFIG SET changes. The slow log has the names of both Redis and Valkey.
pub(super) const OWN_SETTINGS: [(&str, OwnSetting); 11] = [
    ("acllog-max-len", OwnSetting::AccessLogLength),
    ("commandlog-execution-slower-than", OwnSetting::Threshold(LogKind::Slow)),
    (
        "commandlog-large-reply-max-len",
        OwnSetting::Length(LogKind::LargeReply),
    ),
    (
        "commandlog-large-request-max-len",
        OwnSetting::Length(LogKind::LargeRequest),
    ),
    (
        "commandlog-reply-larger-than",
        OwnSetting::Threshold(LogKind::LargeReply),
    ),
    (
        "commandlog-request-larger-than",
        OwnSetting::Threshold(LogKind::LargeRequest),
    ),
    ("commandlog-slow-execution-max-len", OwnSetting::Length(LogKind::Slow)),
    ("latency-monitor-threshold", OwnSetting::SpikeThreshold),
    ("slowlog-log-slower-than", OwnSetting::Threshold(LogKind::Slow)),
    ("slowlog-max-len", OwnSetting::Length(LogKind::Slow)),
    ("tracking-table-max-keys", OwnSetting::TrackedKeys),
];

/// Setting of one replica that its tenant can change.
#[derive(Debug, Clone, Copy)]
pub(super) enum OwnSetting {
    /// Maximum number of entries of ACL LOG.
    AccessLogLength,
    /// Shortest latency spike, in milliseconds. 0 disables them.
    SpikeThreshold,
    /// Threshold of a command log. -1 disables the log.
    Threshold(LogKind),
    /// Maximum number of entries of a command log.
    Length(LogKind),
    /// Maximum number of keys that are tracked for the caches of clients. 0: only their memory is limited.
    TrackedKeys,
}

impl OwnSetting {
    pub(super) fn range(self) -> RangeInclusive<i64> {
        match self {
            Self::AccessLogLength => 0..=AccessLog::LEN_MAX as i64,
            Self::SpikeThreshold => 0..=MILLIS_MAX,
            Self::Threshold(_) => -1..=i64::MAX,
            Self::Length(_) => 0..=CommandLog::LEN_MAX as i64,
            Self::TrackedKeys => 0..=i64::MAX,
        }
    }

    pub(super) fn set(self, replica: &Replica, value: i64) {
        let (statistics, unsigned) = (&replica.statistics, u64::try_from(value).ok());
        match self {
            Self::SpikeThreshold => {
                statistics.spikes.borrow_mut().threshold =
                    unsigned.filter(|millis| *millis > 0).map(Duration::from_millis);
            }
            Self::Threshold(kind) => statistics.log(kind).borrow_mut().threshold = unsigned,
            Self::Length(kind) => statistics.log(kind).borrow_mut().keep(value.try_into().unwrap_or(0)),
            Self::AccessLogLength => replica.access_log.borrow_mut().len_max = value.try_into().unwrap_or(0),
            Self::TrackedKeys => replica.frontend.tracking.set_keys_max(value.try_into().unwrap_or(0)),
        }
    }

    fn get(self, replica: &Replica) -> String {
        let statistics = &replica.statistics;
        match self {
            Self::AccessLogLength => replica.access_log.borrow().len_max.to_string(),
            Self::SpikeThreshold => statistics
                .spikes
                .borrow()
                .threshold
                .unwrap_or_default()
                .as_millis()
                .to_string(),
            Self::Threshold(kind) => statistics
                .log(kind)
                .borrow()
                .threshold
                .map_or(-1, i128::from)
                .to_string(),
            Self::Length(kind) => statistics.log(kind).borrow().len_max().to_string(),
            Self::TrackedKeys => replica.frontend.tracking.keys_max().to_string(),
        }
    }
}

/// Longest threshold of latency spikes, in milliseconds: a day.
const MILLIS_MAX: i64 = 86_400_000;

/// Returns all settings with their values for this cluster.
pub(super) fn settings(replica: &Replica, event_classes: EventClasses) -> Vec<(&'static str, String)> {
    let view = View::of(replica);
    let spec = &view.cluster().spec;
    let port = view.own_address().map_or(0, |address| address.port);
    let (plain, tls) = match view.cluster().tls {
        Some(_) => (0, port),
        None => (port, 0),
    };
    let link_bytes_max = link_unread_bytes_max(limit(spec.clients_memory_bytes()));
    let cluster_enabled = if view.cluster().is_standalone() { "no" } else { "yes" };
    let own = [
        (
            OUTPUT_LIMITS,
            format!("normal 0 0 0 slave {link_bytes_max} 0 0 pubsub {UNREAD_BYTES_MAX} 0 0"),
        ),
        ("client-query-buffer-limit", spec.request_bytes_max.to_string()),
        ("cluster-enabled", cluster_enabled.to_owned()),
        ("maxclients", spec.connections_max.to_string()),
        ("maxmemory-clients", spec.clients_memory_bytes().to_string()),
        ("maxmemory", spec.memory_bytes.to_string()),
        ("maxmemory-policy", replica.eviction_policy()),
        (EventClasses::NAME, event_classes.to_string()),
        ("port", plain.to_string()),
        ("proto-max-bulk-len", spec.request_bytes_max.to_string()),
        ("tls-port", tls.to_string()),
    ];
    let fixed = FIXED.iter().map(|(name, value)| (*name, (*value).to_owned()));
    let of_replica = OWN_SETTINGS.iter().map(|(name, own)| (*name, own.get(replica)));
    fixed.chain(own).chain(of_replica).collect()
}

/// Whether CONFIG SET would leave a setting as it is.
pub(super) fn is_same_value(name: &str, value: &[u8], current: &str) -> bool {
    if value.len() > VALUE_BYTES_MAX {
        return false;
    }
    let (value, current) = (words(&String::from_utf8_lossy(value)), words(current));
    let is_current = |class| current.chunks(4).any(|known| known == class);
    value == current || (name == OUTPUT_LIMITS && !value.is_empty() && value.chunks(4).all(is_current))
}

/// Returns the words of a value in lower case, with sizes in bytes.
fn words(value: &str) -> Vec<String> {
    let canonical = |word: &str| {
        let bytes = |(unit, bytes): (&str, u64)| word.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(bytes);
        UNITS
            .into_iter()
            .find_map(bytes)
            .map_or_else(|| word.to_owned(), |bytes| bytes.to_string())
    };
    value
        .to_ascii_lowercase()
        .split_ascii_whitespace()
        .map(canonical)
        .collect()
}

//! Settings that CONFIG GET shows.

use std::ops::RangeInclusive;
use std::time::Duration;

use tenure_engine::EventClasses;

use crate::client::{LINK_UNREAD_BYTES_MAX, UNREAD_BYTES_MAX};
use crate::commands::cluster::view::View;
use crate::replica::Replica;
use crate::statistics::{SlowLog, Statistics};

/// Settings that are the same for every cluster. A Redis server with these values would behave like this one.
const FIXED: &[(&str, &str)] = &[
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("activedefrag", "no"),
    ("aof-use-rdb-preamble", "yes"),
    ("bind", "*"),
    ("busy-reply-threshold", "5000"),
    ("cluster-allow-reads-when-down", "no"),
    ("cluster-enabled", "yes"),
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
    ("save", ""),
    ("set-max-intset-entries", "512"),
    ("set-max-listpack-entries", "128"),
    ("set-max-listpack-value", "64"),
    ("slave-read-only", "yes"),
    ("stream-node-max-bytes", "4096"),
    ("stream-node-max-entries", "100"),
    ("tcp-keepalive", "300"),
    ("timeout", "0"),
    ("tracking-table-max-keys", "0"),
    ("zset-max-listpack-entries", "128"),
    ("zset-max-listpack-value", "64"),
    ("zset-max-ziplist-entries", "128"),
    ("zset-max-ziplist-value", "64"),
];

/// Setting of one replica that its tenant can change.
pub(super) struct OwnSetting {
    pub(super) name: &'static str,
    pub(super) range: RangeInclusive<i64>,
    get: fn(&Statistics) -> i64,
    pub(super) set: fn(&Statistics, i64),
}

/// Settings that CONFIG SET changes.
pub(super) const OWN_SETTINGS: [OwnSetting; 3] = [
    OwnSetting {
        name: "latency-monitor-threshold",
        range: 0..=MILLIS_MAX,
        get: |statistics| {
            let threshold = statistics.spikes.borrow().threshold;
            threshold.map_or(0, |threshold| number(threshold.as_millis()))
        },
        // 0 disables it.
        set: |statistics, millis| {
            let millis = u64::try_from(millis).ok().filter(|millis| *millis > 0);
            statistics.spikes.borrow_mut().threshold = millis.map(Duration::from_millis);
        },
    },
    OwnSetting {
        name: "slowlog-log-slower-than",
        range: -1..=MILLIS_MAX * 1000,
        get: |statistics| {
            let slower_than = statistics.slow_log.borrow().slower_than;
            slower_than.map_or(-1, |slower_than| number(slower_than.as_micros()))
        },
        // -1 disables it.
        set: |statistics, micros| {
            let slower_than = u64::try_from(micros).ok().map(Duration::from_micros);
            statistics.slow_log.borrow_mut().slower_than = slower_than;
        },
    },
    OwnSetting {
        name: "slowlog-max-len",
        range: 0..=SlowLog::LEN_MAX as i64,
        get: |statistics| number(statistics.slow_log.borrow().len_max() as u128),
        set: |statistics, len_max| {
            statistics
                .slow_log
                .borrow_mut()
                .keep(usize::try_from(len_max).unwrap_or_default());
        },
    },
];

/// Longest threshold, in milliseconds: a day.
const MILLIS_MAX: i64 = 86_400_000;

fn number(value: u128) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Returns all settings with their values for this cluster.
pub(super) fn settings(replica: &Replica, event_classes: EventClasses) -> Vec<(&'static str, String)> {
    let view = View::of(replica);
    let spec = &view.cluster().spec;
    let port = view.own_address().map_or(0, |address| address.port());
    let (plain, tls) = match view.cluster().tls {
        Some(_) => (0, port),
        None => (port, 0),
    };
    let own = [
        (
            "client-output-buffer-limit",
            format!("normal 0 0 0 slave {LINK_UNREAD_BYTES_MAX} 0 0 pubsub {UNREAD_BYTES_MAX} 0 0"),
        ),
        ("client-query-buffer-limit", spec.request_bytes_max.to_string()),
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
    let of_replica = OWN_SETTINGS
        .iter()
        .map(|own| (own.name, (own.get)(&replica.statistics).to_string()));
    fixed.chain(own).chain(of_replica).collect()
}

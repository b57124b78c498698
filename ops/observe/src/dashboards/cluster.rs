//! Dashboard of a cluster. Panels that also exist in the dashboards of redis_exporter have the same order.

use crate::dashboard::{DAY, Dashboard, HOUR, Kind::*, Unit::*, panel};

pub(crate) const DASHBOARD: Dashboard = Dashboard {
    uid: "tenure-cluster",
    title: "Tenure / Cluster",
    variables: &[("tenant", "redis_instance_info"), ("cluster", "redis_instance_info"), ("shard", "redis_instance_info")],
    rows: &[("Overview", &[
        panel(Stat(Seconds), "Uptime", &[("", "max(time() - redis_start_time_seconds{..shard})")])
            .note("Time since the oldest replica was started on its node."),
        panel(Stat(Count), "Clients", &[("", "sum(redis_connected_clients{..shard})")]),
        panel(Stat(Share), "Memory usage", &[("", "max(redis_memory_used_bytes{..shard} / redis_memory_max_bytes{..shard})")])
            .note("Usage of the fullest shard. Normal for a cache; a cluster that evicts no keys refuses writes at 100 %."),
        panel(Stat(Share), "Lease remaining", &[("", "min(tenure_lease_remaining_seconds{..shard} / tenure_lease_length_seconds{..shard})")]).limits(0.5, 0.25)
            .note("Often below 50 %: leases are renewed late. At 0 %, the cluster does not reply."),
        panel(Stat(Count), "Replica lag in log records", &[
            ("", "max(max by (tenant, cluster, shard) (tenure_replica_lsn{..shard}) - min by (tenant, cluster, shard) (tenure_replica_lsn{..shard}))"),
        ]).note("Number of records that the slowest replica has not applied, plus records written between two scrapes. Growing: its node is slow or cannot reach the log."),
        panel(Stat(Seconds), "Oldest write not in a snapshot", &[("", "max(time() - tenure_cluster_snapshot_timestamp_seconds{..cluster})")]).limits(7.0 * HOUR, DAY)
            .note("The write is safe in the log; only a recovery takes longer. Up to six hours is normal."),
        panel(Lines(PerSecond), "Commands", &[
            ("{{cluster}}", "topk(10, sum by (tenant, cluster) (rate(redis_commands_processed_total{..shard}[..])))"),
        ]),
        panel(Lines(PerSecond), "Hits and misses", &[
            ("hits", "sum(rate(redis_keyspace_hits_total{..shard}[..]))"),
            ("misses", "sum(rate(redis_keyspace_misses_total{..shard}[..]))"),
        ]),
        panel(Stack(Count), "Replicas by role", &[("{{standing}}", "sum by (standing) (tenure_standing{..shard}) > 0")])
            .note("One primary for each shard. Lapsed: the log does not respond. Outdated: upgrade the node. Broken: see the node's log."),
    ]), ("Latency and errors", &[
        panel(Lines(Seconds), "Reply latency", &[
            ("{{access}} p50", "histogram_quantile(0.5, sum by (le, access) (rate(tenure_reply_seconds_bucket{..shard}[..])))"),
            ("{{access}} p99", "histogram_quantile(0.99, sum by (le, access) (rate(tenure_reply_seconds_bucket{..shard}[..])))"),
        ]).note("Time from reading a request until its reply can be sent. Writes wait for the log."),
        panel(Lines(Seconds), "Commit latency", &[
            ("p50", "histogram_quantile(0.5, sum by (le) (rate(tenure_commit_seconds_bucket{..shard}[..])))"),
            ("p99", "histogram_quantile(0.99, sum by (le) (rate(tenure_commit_seconds_bucket{..shard}[..])))"),
        ]).note("Time that a write spends in the log quorum."),
        panel(Stack(PerSecond), "Errors", &[("{{err}}", "sum by (err) (rate(redis_errors_total{..shard}[..]))")]).may_be_empty()
            .note("CLUSTERDOWN, TRYAGAIN: check the log quorum. OOM: the cluster is full. MOVED: the client uses an outdated list of shards."),
        panel(Lines(Count), "Pub/sub", &[
            ("subscribers", "sum(redis_pubsub_clients{..shard})"),
            ("closed as slow", "sum(increase(tenure_slow_subscribers_total{..shard}[..]))"),
            ("broken links", "sum(tenure_pubsub_broken_links{..shard})"),
        ]).note("Slow subscribers miss messages. So do those on a node with a broken link to another one."),
    ]), ("Memory, network and keys", &[
        panel(Lines(Bytes), "Total memory usage", &[
            ("used", "sum(max by (tenant, cluster, shard) (redis_memory_used_bytes{..shard}))"),
            ("max", "sum(max by (tenant, cluster, shard) (redis_memory_max_bytes{..shard}))"),
        ]),
        panel(Lines(BytesPerSecond), "Network I/O", &[
            ("input", "sum(rate(redis_net_input_bytes_total{..shard}[..]))"),
            ("output", "sum(rate(redis_net_output_bytes_total{..shard}[..]))"),
        ]),
        panel(Stack(Count), "Keys by database", &[("{{db}}", "sum by (db) (max by (tenant, cluster, shard, db) (redis_db_keys{..shard}))")]),
        panel(Stack(Count), "Keys with and without expiry", &[
            ("not expiring", "sum(max by (tenant, cluster, shard, db) (redis_db_keys{..shard} - redis_db_keys_expiring{..shard}))"),
            ("expiring", "sum(max by (tenant, cluster, shard, db) (redis_db_keys_expiring{..shard}))"),
        ]),
        panel(Lines(PerSecond), "Expired and evicted keys", &[
            ("expired", "sum(rate(redis_expired_keys_total{..shard}[..]))"),
            ("evicted", "sum(rate(redis_evicted_keys_total{..shard}[..]))"),
        ]).note("If the cluster is not a cache, evictions mean that it needs more memory."),
    ]), ("Commands", &[
        panel(Stack(PerSecond), "Calls by command", &[("{{cmd}}", "topk(10, sum by (cmd) (rate(redis_commands_total{..shard}[..])))")]),
        panel(Lines(Seconds), "Average time by command", &[
            ("{{cmd}}", "topk(10, sum by (cmd) (rate(redis_commands_duration_seconds_total{..shard}[..])) / (sum by (cmd) (rate(redis_commands_total{..shard}[..])) > 0))"),
        ]).note("Time that a call runs on its thread, excluding waits for the log."),
        panel(Stack(Share), "Total time by command", &[
            ("{{cmd}}", "topk(10, sum by (cmd) (rate(redis_commands_duration_seconds_total{..shard}[..])))"),
        ]).note("100 % is one processor. SLOWLOG GET shows the keys of slow calls."),
    ]), ("Shards", &[
        panel(Table(&[PerSecond, Share, Bytes]), "Busiest replicas", &[
            ("commands", "sort_desc(sum by (tenant, cluster, shard, instance) (rate(redis_commands_processed_total{..shard}[..])))"),
            ("processor", "sum by (tenant, cluster, shard, instance) (rate(redis_cpu_user_seconds_total{..shard}[..]))"),
            ("memory", "sum by (tenant, cluster, shard, instance) (redis_memory_used_bytes{..shard})"),
        ]),
    ])],
};

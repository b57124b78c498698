//! Dashboard of the platform: health, free capacity and busiest tenants.

use crate::dashboard::{DAY, Dashboard, HOUR, Kind::*, Unit::*, panel};

pub(crate) const DASHBOARD: Dashboard = Dashboard {
    uid: "tenure-platform",
    title: "Tenure / Platform",
    variables: &[],
    rows: &[("Health", &[
        panel(Stat(YesNo), "Log can commit", &[("", "min(max by (group) (tenure_raft_has_leader)) or vector(0)")]).limits(1.0, 0.5)
            .note("No: writes stop, and leases expire. Check that a majority of the log nodes runs and can connect to each other."),
        panel(Stat(Count), "Processes down", &[("", "sum(1 - up{component=~'log|data|control|snapshot'})")]).limits(1.0, 1.0),
        panel(Stat(Count), "Clusters down", &[("", "count(max by (tenant, cluster) (tenure_cluster_condition{condition='Available'}) == 0) or vector(0)")])
            .limits(1.0, 1.0).note("Clusters in which a shard has no working primary. Normal for seconds during a failover."),
        panel(Stat(Count), "Clusters", &[("", "max(tenure_control_clusters{state='active'})")]),
        panel(Stat(Bytes), "Room for a new shard", &[("", "max(tenure_control_largest_new_shard_bytes)")])
            .note("Largest memory limit per shard that is possible for a new cluster with one replica per shard."),
        panel(Stat(Seconds), "Oldest write not in a snapshot", &[("", "max(time() - tenure_cluster_snapshot_timestamp_seconds)")]).limits(7.0 * HOUR, DAY)
            .note("The write is safe in the log; only a recovery takes longer. Up to six hours is normal."),
        panel(Stat(Share), "Fullest log disk", &[
            ("", "max((tenure_log_disk_used_bytes + on (instance) sum by (instance) (tenure_log_retained_bytes)) / on (instance) tenure_log_disk_limit_bytes)"),
        ]).limits(0.6, 0.8).note("Used plus retained bytes, as a share of the limit. At 7/8, the log refuses writes."),
        panel(Stat(Seconds), "Next certificate expires in", &[("", "min(last_over_time(tenure_certificate_expires_at_seconds[14d]) and on (instance) up) - time()")]).limits(30.0 * DAY, 7.0 * DAY),
    ]), ("Traffic", &[
        panel(Stack(PerSecond), "Commands by tenant", &[("{{tenant}}", "topk(10, sum by (tenant) (rate(redis_commands_processed_total[..])))")]),
        panel(Lines(Seconds), "Reply latency", &[
            ("{{access}} p50", "histogram_quantile(0.5, sum by (le, access) (rate(tenure_reply_seconds_bucket[..])))"),
            ("{{access}} p99", "histogram_quantile(0.99, sum by (le, access) (rate(tenure_reply_seconds_bucket[..])))"),
        ]).note("Writes wait for the log; reads wait only for earlier writes to the same keys."),
        panel(Stack(PerSecond), "Errors", &[("{{err}}", "sum by (err) (rate(redis_errors_total[..]))")]).may_be_empty()
            .note("CLUSTERDOWN and TRYAGAIN: check the log quorum. OOM: a cluster is full."),
    ]), ("Tenants and clusters", &[
        panel(Table(&[PerSecond, Share, Bytes, Bytes]), "Busiest tenants", &[
            ("commands", "sort_desc(sum by (tenant) (rate(redis_commands_processed_total[..])))"),
            ("processor", "sum by (tenant) (rate(redis_cpu_user_seconds_total[..]))"),
            ("memory", "sum by (tenant) (max by (tenant, cluster, shard) (redis_memory_used_bytes))"),
            ("object store", "sum by (tenant) (max by (tenant, cluster) (tenure_cluster_stored_bytes))"),
        ]).note("Processor time includes all replicas; 100 % is one processor. Memory excludes replicas."),
        panel(Table(&[PerSecond, Seconds, Share, Seconds]), "Busiest clusters", &[
            ("commands", "sort_desc(sum by (tenant, cluster) (rate(redis_commands_processed_total[..])))"),
            ("reply p99", "histogram_quantile(0.99, sum by (le, tenant, cluster) (rate(tenure_reply_seconds_bucket[..])))"),
            ("memory", "max by (tenant, cluster) (redis_memory_used_bytes / redis_memory_max_bytes)"),
            ("snapshot behind by", "time() - max by (tenant, cluster) (tenure_cluster_snapshot_timestamp_seconds)"),
        ]).note("Memory usage of the fullest shard. Writes that are not in a snapshot yet are safe in the log."),
    ]), ("Control plane", &[
        panel(Stack(PerSecond), "API requests by status", &[("{{status}}", "sum by (status) (rate(tenure_control_http_requests_total[..]))")])
            .note("5xx: the database does not respond, or there is a bug. 429: an API key exceeds its rate limit."),
        panel(Lines(Seconds), "Reconciliation", &[
            ("{{reconciler}} p99", "histogram_quantile(0.99, sum by (le, reconciler) (rate(tenure_control_reconcile_seconds_bucket[..])))"),
        ]).note("Above a second: the database is slow, or the log does not respond. This delays failovers."),
        panel(Lines(Count), "Changes in progress", &[
            ("operations {{state}}", "max by (state) (tenure_control_operations)"),
            ("clusters {{state}}", "max by (state) (tenure_control_clusters{state!='active'})"),
            ("snapshots failing", "max(tenure_control_snapshots_failing)"),
        ]).note("Above 0 for long: tenure operation list shows what the changes wait for."),
        panel(Lines(Share), "Memory allocated to shards", &[
            ("{{node}}", "max by (node) (tenure_control_node_promised_bytes / tenure_control_node_memory_bytes)"),
        ]).note("Share of a data node's memory for shards. At 100 %, the node receives no more shards."),
        panel(Lines(Count), "Data nodes", &[("{{state}}", "max by (state) (tenure_control_nodes)")])
            .note("Replicas of a silent node are moved to other nodes after a while."),
        panel(Lines(Count), "Forced failovers in an hour", &[("{{outcome}}", "sum by (outcome) (increase(tenure_control_failovers_total[1h]))")])
            .note("Failovers by the control plane, without planned ones and those by replicas themselves. Many failovers without an upgrade: data nodes stall or lose their network connection."),
    ]), ("Processes and certificates", &[
        panel(Table(&[Count, Count]), "Processes", &[
            ("up", "sort_desc(sum by (component) (up{component=~'log|data|control|snapshot'}))"),
            ("down", "sum by (component) (1 - up{component=~'log|data|control|snapshot'})"),
        ]),
        panel(Table(&[Count]), "Versions", &[("processes", "sort_desc(count by (component, version) (tenure_build_info))")])
            .note("More than one version is normal only during an upgrade."),
        panel(Table(&[Seconds]), "Certificates of processes", &[
            ("expires in", "sort(min by (component, instance) (last_over_time(tenure_certificate_expires_at_seconds[14d]) and on (instance) up) - time())"),
        ]).note("Less than a month left: issue a new certificate and restart the process."),
        panel(Table(&[Seconds]), "Certificates of clusters", &[
            ("expires in", "sort(min by (tenant, cluster) (tenure_cluster_certificate_expires_at_seconds) - time())"),
        ]).may_be_empty().note("Less than 120 days left: the control plane failed to renew it. Clusters without TLS have none."),
    ])],
};

//! Dashboard of the log quorum: leaders, commit latency, busiest tenants, disk use.

use crate::dashboard::{Dashboard, Kind::*, Unit::*, panel};

/// Adds the tenant's name to series that contain only its number.
macro_rules! named {
    ($promql:literal) => { concat!($promql, " * on (tenant_id) group_left (tenant) max by (tenant_id, tenant) (tenure_tenant_info)") };
}

pub(crate) const DASHBOARD: Dashboard = Dashboard {
    uid: "tenure-log",
    title: "Tenure / Log quorum",
    variables: &[("group", "tenure_raft_term")],
    rows: &[("Quorum", &[
        panel(Stat(YesNo), "Can commit", &[("", "min(max by (group) (tenure_raft_has_leader{..group})) or vector(0)")]).limits(1.0, 0.5)
            .note("No: writes stop, and leases expire. Check that a majority of the log nodes runs and can connect to each other."),
        panel(Stat(Count), "Silent voters", &[("", "max(tenure_raft_silent_voters{..group})")]).limits(1.0, 2.0)
            .note("Above 0 for a minute: a log node is down. With three log nodes, no other may fail."),
        panel(Stat(Count), "Leader changes in an hour", &[("", "round(max(increase(tenure_raft_leader_changes_total{..group}[1h])))")]).limits(3.0, 10.0)
            .note("More than a few: set profile = \"conservative\", or use faster disks."),
        panel(Stat(Share), "Fullest disk: used + retained", &[
            ("", "max((tenure_log_disk_used_bytes + on (instance) sum by (instance) (tenure_log_retained_bytes)) / on (instance) tenure_log_disk_limit_bytes)"),
        ]).limits(0.6, 0.8).note("Used plus retained bytes, as a share of the limit. At 7/8, the log refuses writes."),
        panel(Stat(YesNo), "A disk is full", &[("", "max(tenure_log_disk_full or tenure_log_stalled)")]).limits(1.0, 1.0)
            .note("Yes: free space at once."),
        panel(Stat(Count), "Damaged records", &[("", "sum(tenure_log_damaged_places) + sum(tenure_log_damaged_reads_total)")]).limits(1.0, 1.0)
            .note("Above 0: replace the log node. Its log names the damaged record."),
        panel(Table(&[YesNo, YesNo, Count, Count]), "Voters", &[
            ("leads", "sort_desc(max by (group, instance) (tenure_raft_is_leader{..group}))"),
            ("has a leader", "max by (group, instance) (tenure_raft_has_leader{..group})"),
            ("term", "max by (group, instance) (tenure_raft_term{..group})"),
            ("applied", "max by (group, instance) (tenure_raft_applied_index{..group})"),
        ]).note("A voter that has applied far less than the others is slow, or was disconnected."),
        panel(Table(&[Bytes, Bytes, Bytes, Share]), "Disks", &[
            ("used", "sort_desc(sum by (instance) (tenure_log_disk_used_bytes))"),
            ("retained", "sum by (instance) (tenure_log_retained_bytes)"),
            ("limit", "sum by (instance) (tenure_log_disk_limit_bytes)"),
            ("used + retained", "(sum by (instance) (tenure_log_disk_used_bytes) + sum by (instance) (tenure_log_retained_bytes)) / sum by (instance) (tenure_log_disk_limit_bytes)"),
        ]).note("Retained records are not in a snapshot yet. If they reach 2/5 of the limit, writes are refused."),
    ]), ("Latency", &[
        panel(Lines(Seconds), "Sync of the journal", &[
            ("{{instance}} p50", "histogram_quantile(0.5, sum by (le, instance) (rate(tenure_log_fsync_seconds_bucket[..])))"),
            ("{{instance}} p99", "histogram_quantile(0.99, sum by (le, instance) (rate(tenure_log_fsync_seconds_bucket[..])))"),
        ]).note("Every write waits until a majority has synced it."),
        panel(Lines(Seconds), "Queueing in the leader", &[
            ("p50", "histogram_quantile(0.5, sum by (le) (rate(tenure_log_propose_wait_seconds_bucket{..group}[..])))"),
            ("p99", "histogram_quantile(0.99, sum by (le) (rate(tenure_log_propose_wait_seconds_bucket{..group}[..])))"),
        ]).note("High while syncs are fast: clients write more than the log group can process."),
        panel(Lines(Seconds), "Commit, as data nodes see it", &[
            ("p50", "histogram_quantile(0.5, sum by (le) (rate(tenure_commit_seconds_bucket[..])))"),
            ("p99", "histogram_quantile(0.99, sum by (le) (rate(tenure_commit_seconds_bucket[..])))"),
        ]).note("Writes of clients wait for this time. The difference to the sync is network and queueing."),
    ]), ("Tenants", &[
        panel(Stack(PerSecond), "Calls by tenant", &[
            ("{{tenant}}", named!("sum by (tenant_id) (rate(tenure_log_tenant_calls_total{..group}[..]))")),
        ]),
        panel(Lines(Seconds), "Commit latency by tenant", &[
            ("{{tenant}}", named!("sum by (tenant_id) (rate(tenure_log_tenant_commit_seconds_total{..group}[..])) / (sum by (tenant_id) (rate(tenure_log_tenant_calls_total{..group}[..])) > 0)")),
        ]).note("High for only one tenant: it writes more than its share."),
        panel(Stack(Bytes), "Retained by tenant", &[
            ("{{tenant}}", named!("max by (tenant_id) (sum by (instance, tenant_id) (tenure_log_tenant_retained_bytes{..group}))")),
        ]).note("Records that are not in a snapshot yet. Growing for more than six hours: check that snapshots are made."),
    ]), ("Journal", &[
        panel(Lines(BytesPerSecond), "Written", &[("{{instance}}", "sum by (instance) (rate(tenure_log_batch_bytes_sum[..]))")]),
        panel(Lines(Bytes), "Disk use", &[("{{instance}}", "sum by (instance) (tenure_log_disk_used_bytes)")]),
        panel(Lines(Count), "Term", &[("group {{group}}", "max by (group) (tenure_raft_term{..group})")])
            .note("Growing continuously: elections fail. Check the disks and the network between log nodes."),
    ])],
};

//! Dashboard of processes: processor, memory and open files, and for data nodes also shards and workers.

use crate::dashboard::{DAY, Dashboard, Kind::*, Unit::*, panel};

pub(crate) const DASHBOARD: Dashboard = Dashboard {
    uid: "tenure-node",
    title: "Tenure / Node",
    variables: &[("component", "tenure_build_info"), ("instance", "tenure_build_info")],
    rows: &[("Process", &[
        panel(Stat(Seconds), "Uptime", &[("", "min(time() - process_start_time_seconds{..instance})")])
            .note("Time since the last start of a process."),
        panel(Stat(Bytes), "Memory", &[("", "sum(process_resident_memory_bytes{..instance} + tenure_children_memory_bytes{..instance})")]),
        panel(Stat(Share), "Open files", &[("", "max(process_open_fds{..instance} / process_max_fds{..instance})")]).limits(0.7, 0.9)
            .note("Share of the limit, in the process with the highest share."),
        panel(Stat(Seconds), "Certificate expires in", &[("", "min(last_over_time(tenure_certificate_expires_at_seconds{..instance}[14d]) and on (instance) up) - time()")]).limits(30.0 * DAY, 7.0 * DAY),
        panel(Stack(Share), "Processor by process", &[
            ("{{instance}}", "sum by (instance) (rate(tenure_thread_cpu_seconds_total{..instance}[..]))"),
        ]).note("100 % is one processor."),
        panel(Lines(Share), "Busiest threads", &[
            ("{{instance}} {{thread}}", "topk(8, sum by (instance, thread) (rate(tenure_thread_cpu_seconds_total{..instance}[..])))"),
        ]).note("A thread at 100 % is overloaded."),
        panel(Lines(Bytes), "Memory by process", &[("{{instance}}", "sum by (instance) (process_resident_memory_bytes{..instance} + tenure_children_memory_bytes{..instance})")]),
    ]), ("Data nodes", &[
        panel(Stat(YesNo), "Session with the control plane", &[("", "min(tenure_control_session_up{..instance})")]).limits(1.0, 0.5)
            .note("No: the node serves its shards, but does not receive changes."),
        panel(Stat(Count), "Refused orders", &[("", "sum(tenure_refusals{..instance})")]).limits(1.0, 1.0)
            .note("Instructions of the control plane that a node could not follow. tenure cluster show gives the reason."),
        panel(Stat(Count), "Workers", &[("", "sum(tenure_workers{..instance})")]).note("Threads that serve tenants."),
        panel(Stat(Count), "Silent workers", &[("", "sum(tenure_workers_silent{..instance})")]).limits(1.0, 3.0)
            .note("Workers that have run a single command for more than a second. Often above 0: a tenant sends slow commands."),
        panel(Stack(Share), "Processor by tenant", &[
            ("{{tenant}}", "topk(10, sum by (tenant) (rate(redis_cpu_user_seconds_total{..instance}[..])))"),
        ]).note("100 % is one processor. A tenant can use one processor per worker on the node."),
        panel(Stack(Bytes), "Memory of keys by tenant", &[
            ("{{tenant}}", "topk(10, sum by (tenant) (redis_memory_used_bytes{..instance}))"),
        ]).note("Includes replicas."),
        panel(Stack(Count), "Connections by tenant", &[("{{tenant}}", "topk(10, sum by (tenant) (redis_connected_clients{..instance}))")]),
        panel(Table(&[Share, PerSecond, Bytes, Bytes]), "Shards", &[
            ("processor", "sort_desc(sum by (instance, tenant, cluster, shard) (rate(redis_cpu_user_seconds_total{..instance}[..])))"),
            ("commands", "sum by (instance, tenant, cluster, shard) (rate(redis_commands_processed_total{..instance}[..]))"),
            ("memory", "sum by (instance, tenant, cluster, shard) (redis_memory_used_bytes{..instance})"),
            ("still to load", "sum by (instance, tenant, cluster, shard) (tenure_loading_left_bytes{..instance})"),
        ]),
    ])],
};

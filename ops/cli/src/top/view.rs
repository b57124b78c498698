//! View of `tenure top`: totals, problems and three tables, computed from the scrapes of all processes.
//! The numbers equal those of the dashboards and alerts in `ops/observe`. Reads no clock and no network.

use serde_json::{Value, json};
use tenure_program::printable::printable;
use tenure_program::timestamp;
use tenure_program::wrap::WIDTH;
use tenure_types::WallTime;

use super::samples::{Sample, Samples};
use super::table::{Cell, Row, Sort, Table};

/// Days until a certificate expires, from which on that is no problem.
const CERTIFICATE_DAYS_MIN: f64 = 21.0;

/// Initial sort orders: clusters by operations, nodes and log groups by name.
pub(super) const SORTS: [Sort; 3] = [Sort::by(2), Sort::by(0), Sort::by(0)];

pub(super) struct View {
    pub(super) at: WallTime,
    pub(super) totals: String,
    pub(super) problems: Vec<String>,
    pub(super) tables: [Table; 3],
}

/// A process of the platform.
pub(super) struct Process<'a> {
    pub(super) name: &'a str,
    pub(super) component: &'a str,
    pub(super) zone: &'a str,
    /// Samples of the newest scrape, or the reason why it failed.
    pub(super) scrape: Result<Vec<Sample<'a>>, &'a str>,
}

impl View {
    pub(super) fn new(processes: &[Process<'_>], at: WallTime) -> Self {
        let scrapes = processes.iter().flat_map(|process| &process.scrape);
        let all: Samples<'_> = scrapes.flatten().collect();
        let mut clusters = all.by(|sample| (sample.label("tenant"), sample.label("cluster")));
        // Files in the object store outlive their cluster, and their metrics have its name.
        clusters.retain(|_, samples| samples.has("redis_up") || samples.has("tenure_cluster_shards"));
        let mut groups = all.by(|sample| sample.label("group"));
        groups.remove("");

        let mut problems = Vec::new();
        for (group, samples) in &groups {
            if samples.max("tenure_raft_has_leader") == 0.0 {
                problems.push(format!("log group {group} has no leader: writes wait"));
            }
        }
        if groups.is_empty() {
            problems.push("no log node answers: writes wait".to_owned());
        }
        let can_commit = problems.is_empty();
        let mut up = processes.len();
        for process in processes {
            if let Err(why) = process.scrape {
                problems.push(format!("{} is down: {why}", process.name));
                up -= 1;
            }
        }
        problems.extend(all.iter().filter_map(|sample| problem(sample, at)));

        let voters = processes.iter().filter(|process| process.component == "log");
        let voters = voters.count() as f64;
        let clusters = clusters.iter().map(|(name, samples)| cluster_row(*name, samples));
        let nodes = processes.iter().map(|process| node_row(process, at));
        let groups = groups
            .iter()
            .map(|(group, samples)| group_row(group, voters, samples, &all));
        let tables = [
            Table::new("Clusters", clusters),
            Table::new("Nodes", nodes),
            Table::new("Log groups", groups),
        ];
        let totals = [
            format!("ops/s {:.0}", all.rate("redis_commands_processed_total")),
            format!("clients {}", all.sum("redis_connected_clients")),
            format!("clusters {}", tables[0].rows.len()),
            format!("processes {up}/{} up", processes.len()),
            format!("log {}", if can_commit { "can commit" } else { "CANNOT COMMIT" }),
        ];
        Self {
            at,
            totals: totals.join("   "),
            problems: problems.iter().map(|problem| printable(problem)).collect(),
            tables,
        }
    }

    /// Formats all tables, with the columns that fit into a line.
    pub(super) fn text(&self) -> String {
        let mut lines = vec![format!("{}   {}", timestamp::text(self.at), self.totals)];
        lines.extend(self.problems.iter().map(|problem| format!("problem: {problem}")));
        for (table, sort) in self.tables.iter().zip(SORTS) {
            lines.extend([String::new(), table.title.to_owned()]);
            lines.extend(table.lines(WIDTH, sort, ""));
        }
        lines.iter().map(|line| format!("{}\n", line.trim_end())).collect()
    }

    /// Returns all tables as JSON.
    pub(super) fn json(&self) -> Value {
        let [clusters, nodes, groups] = self.tables.each_ref().map(Table::json);
        let at = timestamp::text(self.at);
        json!({"at": at, "problems": self.problems, "clusters": clusters, "nodes": nodes, "log_groups": groups})
    }
}

/// Returns the problem that a sample indicates, if any.
fn problem(sample: &Sample<'_>, at: WallTime) -> Option<String> {
    let process = sample.process;
    let [tenant, cluster] = ["tenant", "cluster"].map(|name| sample.label(name));
    match (sample.name, sample.label("standing")) {
        ("tenure_standing", standing @ ("lapsed" | "outdated" | "broken")) if sample.value == 1.0 => {
            let shard = sample.label("shard");
            Some(format!(
                "shard {shard} of {tenant}/{cluster} is {standing} on {process}"
            ))
        }
        ("tenure_cluster_condition", _) if sample.label("condition") == "Available" && sample.value == 0.0 => Some(
            format!("{tenant}/{cluster} is down: a shard has no primary that answers"),
        ),
        ("tenure_cluster_condition", _) if sample.label("condition") == "ReplicasReady" && sample.value == 0.0 => {
            Some(format!("{tenant}/{cluster} lacks a replica"))
        }
        ("tenure_log_stalled", _) if sample.value == 1.0 => Some(format!("the disk of {process} is full")),
        ("tenure_certificate_expires_at_seconds" | "tenure_cluster_certificate_expires_at_seconds", _) => {
            let days = days_until(sample.value, at);
            let cluster = format!("{tenant}/{cluster}");
            let owner = if cluster == "/" { process } else { &cluster };
            (days < CERTIFICATE_DAYS_MIN).then(|| format!("the certificate of {owner} expires in {days:.0} days"))
        }
        _ => None,
    }
}

/// Returns the days until a time in seconds since the Unix epoch.
fn days_until(seconds: f64, at: WallTime) -> f64 {
    (seconds - at.as_unix_millis() as f64 / 1000.0) / 86_400.0
}

fn cluster_row((tenant, cluster): (&str, &str), samples: &Samples<'_>) -> Row {
    // Sum over the shards. Replicas of a shard have the same keys, so only the largest value counts.
    let of_shards = |name| {
        let shards = samples
            .named(name)
            .by(|sample| (sample.label("shard"), sample.label("db")));
        shards.values().fold(0.0, |sum, replicas| sum + replicas.max(name))
    };
    let latency = |access, share| {
        let replies = samples.named("tenure_reply_seconds_bucket");
        let replies = replies.by(|sample| sample.label("access")).remove(access);
        Cell::latency(replies.and_then(|replies| replies.quantile(share)))
    };
    let [used, limit] = ["redis_memory_used_bytes", "redis_memory_max_bytes"].map(of_shards);
    let [hits, misses] = ["hits", "misses"].map(|kind| samples.rate(&format!("redis_keyspace_{kind}_total")));
    vec![
        ("TENANT", 0, Cell::name(tenant)),
        ("CLUSTER", 0, Cell::name(cluster)),
        ("OPS/S", 0, Cell::count(samples.rate("redis_commands_processed_total"))),
        ("READ P50", 9, latency("read", 0.5)),
        ("READ P99", 4, latency("read", 0.99)),
        ("WRITE P50", 8, latency("write", 0.5)),
        ("WRITE P99", 1, latency("write", 0.99)),
        ("MEMORY", 2, Cell::bytes(used).of(Cell::bytes(limit))),
        ("KEYS", 7, Cell::count(of_shards("redis_db_keys"))),
        ("CLIENTS", 6, Cell::count(samples.sum("redis_connected_clients"))),
        ("HITS", 10, Cell::share(hits / (hits + misses))),
        ("CPU", 3, Cell::share(samples.rate("redis_cpu_user_seconds_total"))),
        ("ERRORS/S", 5, Cell::count(samples.rate("redis_errors_total"))),
        ("EVICTED/S", 11, Cell::count(samples.rate("redis_evicted_keys_total"))),
    ]
}

fn node_row(process: &Process<'_>, at: WallTime) -> Row {
    let samples: Samples<'_> = process.scrape.iter().flatten().collect();
    // Only data nodes have shards, and a process that is down has no samples.
    let of = |name, cell| if samples.has(name) { cell } else { Cell::none() };
    let standings = samples.named("tenure_standing").by(|sample| sample.label("standing"));
    let [primaries, replicas] = ["primary", "replica"].map(|standing| {
        let shards = standings.get(standing);
        Cell::count(shards.map_or(0.0, |shards| shards.sum("tenure_standing")))
    });
    let version = samples.iter().find(|sample| sample.name == "tenure_build_info");
    let version = version.map_or("", |sample| sample.label("version"));
    let expires = samples.max("tenure_certificate_expires_at_seconds");
    let (cpu, memory) = ("tenure_thread_cpu_seconds_total", "process_resident_memory_bytes");
    let operations = samples.rate("redis_commands_processed_total");
    vec![
        ("NAME", 0, Cell::name(process.name)),
        ("ZONE", 6, Cell::name(process.zone)),
        (
            "STATE",
            0,
            Cell::name(if process.scrape.is_ok() { "up" } else { "DOWN" }),
        ),
        ("CPU", 1, of(cpu, Cell::share(samples.rate(cpu)))),
        (
            "MEMORY",
            2,
            of(
                memory,
                Cell::bytes(samples.sum(memory) + samples.sum("tenure_children_memory_bytes")),
            ),
        ),
        ("SHARDS", 3, of("tenure_workers", primaries.of(replicas))),
        ("OPS/S", 4, of("tenure_workers", Cell::count(operations))),
        ("VERSION", 5, Cell::name(version)),
        (
            "CERT DAYS",
            7,
            of("tenure_build_info", Cell::count(days_until(expires, at).min(9999.0))),
        ),
    ]
}

/// Returns the row of a log group. `all` includes samples that log nodes report for all their groups together. Each of
/// the `voters` votes in every group.
fn group_row(group: &str, voters: f64, samples: &Samples<'_>, all: &Samples<'_>) -> Row {
    // A leader that lost its majority still reports that it leads.
    let leads = |node: &Samples<'_>| node.sum("tenure_raft_is_leader") + node.sum("tenure_raft_has_leader") == 2.0;
    let nodes = samples.by(|sample| sample.process);
    let leader = nodes.iter().find(|(_, node)| leads(node));
    let leader = leader.map_or_else(Cell::none, |(name, _)| Cell::name(name));
    // A voter that is cut off reports all others as silent.
    let silent = nodes.values().map(|node| node.sum("tenure_raft_silent_voters"));
    let up = (voters - silent.fold(voters, f64::min)).min(nodes.len() as f64);
    let commits = nodes.values().map(|node| node.rate("tenure_raft_committed_index"));
    let syncs = all.named("tenure_log_fsync_seconds_bucket").quantile(0.99);
    let waits = samples.named("tenure_log_propose_wait_seconds_bucket").quantile(0.99);
    let disks = all.by(|sample| sample.process).into_values().map(|node| {
        let used = node.sum("tenure_log_disk_used_bytes") + node.sum("tenure_log_retained_bytes");
        Cell::bytes(used).of(Cell::bytes(node.sum("tenure_log_disk_limit_bytes")))
    });
    let fullest = disks.max_by(|one, other| one.order.total_cmp(&other.order));
    vec![
        ("GROUP", 0, Cell::name(group)),
        ("LEADER", 0, leader),
        ("VOTERS", 0, Cell::count(up).of(Cell::count(voters))),
        ("COMMITS/S", 1, Cell::count(commits.fold(0.0, f64::max))),
        ("SYNC P99", 2, Cell::latency(syncs)),
        ("WAIT P99", 3, Cell::latency(waits)),
        ("DISK", 4, fullest.unwrap_or_else(Cell::none)),
    ]
}

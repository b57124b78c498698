//! Sections of INFO.

use std::fmt::{Display, Write};

use tenure_ownership::Standing;

use super::Shown;
use crate::commands::cluster::view::View;
use crate::commands::role;
use crate::frontend::Paused;
use crate::layout::limit;
use crate::messages::{CommandTotals, Loading};
use crate::pubsub::Topic;
use crate::session::SessionCall;
use crate::statistics::CommandStatistics;

/// Section of INFO.
pub(super) struct Section {
    /// Name in requests, such as `stats`.
    pub(super) name: &'static str,
    /// Heading in the reply, such as `Stats`.
    pub(super) title: &'static str,
    pub(super) shown: Shown,
    /// Function that adds the section's lines.
    write: fn(&mut SessionCall<'_, '_>, &mut String),
    /// Fields of Redis that are always 0 here, separated by spaces. Most are about forks or defragmentation. Tools expect them.
    zeros: &'static str,
}

impl Section {
    pub(super) fn write(&self, call: &mut SessionCall<'_, '_>, text: &mut String) {
        (self.write)(call, text);
        for name in self.zeros.split_ascii_whitespace() {
            line(text, name, 0);
        }
    }
}

const fn section(
    name: &'static str,
    title: &'static str,
    shown: Shown,
    write: fn(&mut SessionCall<'_, '_>, &mut String),
) -> Section {
    Section {
        name,
        title,
        shown,
        write,
        zeros: "",
    }
}

/// Sections in the order of Redis.
pub(super) const SECTIONS: &[Section] = &[
    Section {
        zeros: "process_id io_threads_active redis_git_dirty",
        ..section("server", "Server", Shown::ByDefault, server)
    },
    Section {
        zeros: "cluster_connections",
        ..section("clients", "Clients", Shown::ByDefault, clients)
    },
    Section {
        zeros: "used_memory_overhead used_memory_startup allocator_frag_bytes allocator_rss_bytes mem_fragmentation_bytes \
                mem_not_counted_for_evict mem_replication_backlog mem_clients_slaves mem_aof_buffer active_defrag_running \
                lazyfree_pending_objects lazyfreed_objects allocator_muzzy used_memory_vm_functions rss_overhead_bytes \
                mem_total_replication_buffers mem_cluster_links mem_overhead_db_hashtable_rehashing",
        ..section("memory", "Memory", Shown::ByDefault, memory)
    },
    Section {
        zeros: "rdb_changes_since_last_save rdb_bgsave_in_progress rdb_last_cow_size aof_rewrite_in_progress aof_rewrite_scheduled \
                aof_last_cow_size module_fork_in_progress module_fork_last_cow_size current_cow_peak current_cow_size \
                current_cow_size_age current_fork_perc current_save_keys_processed current_save_keys_total rdb_saves \
                rdb_last_load_keys_expired rdb_last_load_keys_loaded aof_rewrites aof_rewrites_consecutive_failures \
                aof_pending_rewrite aof_buffer_length aof_pending_bio_fsync aof_delayed_fsync",
        ..section("persistence", "Persistence", Shown::ByDefault, persistence)
    },
    Section {
        zeros: "sync_full sync_partial_ok sync_partial_err expired_stale_perc expired_time_cap_reached_count latest_fork_usec \
                migrate_cached_sockets slave_expires_tracked_keys active_defrag_hits active_defrag_misses active_defrag_key_hits \
                active_defrag_key_misses unexpected_error_replies dump_payload_sanitizations io_threaded_reads_processed \
                io_threaded_writes_processed total_net_repl_input_bytes total_net_repl_output_bytes instantaneous_input_repl_kbps \
                instantaneous_output_repl_kbps expire_cycle_cpu_milliseconds total_eviction_exceeded_time \
                current_eviction_exceeded_time total_forks total_active_defrag_time current_active_defrag_time \
                io_threaded_total_prefetch_batches io_threaded_total_prefetch_entries client_query_buffer_limit_disconnections \
                reply_buffer_shrinks reply_buffer_expands",
        ..section("stats", "Stats", Shown::ByDefault, stats)
    },
    Section {
        zeros: "repl_backlog_active repl_backlog_first_byte_offset repl_backlog_histlen",
        ..section("replication", "Replication", Shown::ByDefault, replication)
    },
    Section {
        // The CPU time of a shard isn't divided into user and system time.
        zeros: "used_cpu_sys used_cpu_sys_children used_cpu_user_children used_cpu_sys_main_thread",
        ..section("cpu", "CPU", Shown::ByDefault, cpu)
    },
    section("modules", "Modules", Shown::ByDefault, nothing),
    section("commandstats", "Commandstats", Shown::WithAll, command_stats),
    section("errorstats", "Errorstats", Shown::ByDefault, error_stats),
    section("latencystats", "Latencystats", Shown::WithAll, latency_stats),
    section("hotkeys", "Hotkeys", Shown::WithAll, hot_keys),
    section("cluster", "Cluster", Shown::ByDefault, cluster),
    section("keyspace", "Keyspace", Shown::ByDefault, keyspace),
];

fn line(text: &mut String, name: &str, value: impl Display) {
    // Writing to a string does not fail.
    let _ = write!(text, "{name}:{value}\r\n");
}

/// Adds a number of bytes, and the same for people.
fn size(text: &mut String, name: &str, bytes: usize) {
    line(text, name, bytes);
    line(text, &format!("{name}_human"), human(bytes));
}

fn server(call: &mut SessionCall<'_, '_>, text: &mut String) {
    let view = View::of(call.replica);
    let uptime = call.turn.now().elapsed_since(call.replica.started_at()).as_secs();
    line(text, "redis_version", crate::REDIS_VERSION);
    // As in a build of Redis outside of git.
    line(text, "redis_git_sha1", "00000000");
    line(text, "redis_build_id", "0000000000000000");
    line(text, "tenure_version", env!("CARGO_PKG_VERSION"));
    line(text, "redis_mode", call.replica.cluster().mode());
    line(text, "os", "Linux");
    line(text, "arch_bits", usize::BITS);
    line(text, "monotonic_clock", "POSIX clock_gettime");
    line(text, "multiplexing_api", "epoll");
    line(text, "atomicvar_api", "c11-builtin");
    // As in a build of Redis by another compiler.
    line(text, "gcc_version", "0.0.0");
    line(text, "process_supervised", "no");
    line(text, "run_id", view.own_id());
    let port = view.own_address().map_or(0, |address| address.port);
    line(text, "tcp_port", port);
    let transport = if view.cluster().tls.is_some() { "tls" } else { "tcp" };
    line(text, "listener0", format_args!("name={transport},bind=*,port={port}"));
    let millis = call.replica.clock().wall().as_unix_millis();
    line(text, "server_time_usec", millis.saturating_mul(1000));
    line(text, "lru_clock", millis / 1000 % (1 << 24));
    line(text, "uptime_in_seconds", uptime);
    line(text, "uptime_in_days", uptime / 86_400);
    line(text, "hz", 10);
    line(text, "configured_hz", 10);
    line(text, "executable", "");
    line(text, "config_file", "");
    line(text, "availability_zone", &call.replica.config.zone);
}

fn clients(call: &mut SessionCall<'_, '_>, text: &mut String) {
    let clients = &call.replica.frontend.clients;
    line(text, "connected_clients", clients.count(|client| !client.is_link));
    line(
        text,
        "client_recent_max_input_buffer",
        clients.max(|client| client.input_bytes),
    );
    line(
        text,
        "client_recent_max_output_buffer",
        clients.max(|client| client.output_bytes),
    );
    line(
        text,
        "clients_in_timeout_table",
        call.replica.frontend.blocked.with_deadline(),
    );
    line(text, "watching_clients", clients.count(|client| client.watched > 0));
    line(text, "total_watched_keys", call.replica.frontend.watched_keys());
    line(text, "blocked_clients", call.replica.frontend.blocked_clients());
    let (keys, keys_on_removal) = call.replica.frontend.blocked.keys();
    line(text, "total_blocking_keys", keys);
    line(text, "total_blocking_keys_on_nokey", keys_on_removal);
    line(
        text,
        "tracking_clients",
        call.replica.frontend.tracking.measure().clients,
    );
    line(text, "pubsub_clients", call.replica.frontend.channels.subscribers());
    line(text, "maxclients", call.replica.cluster().spec.connections_max);
    let (reason, actions) = match call.replica.frontend.paused() {
        None => ("none", "none"),
        Some(Paused::Writes) => ("client_pause", "write"),
        Some(Paused::All) => ("client_pause", "all"),
    };
    line(text, "paused_reason", reason);
    line(text, "paused_actions", actions);
    line(
        text,
        "paused_timeout_milliseconds",
        call.replica.frontend.pause_left().as_millis(),
    );
}

/// Returns the memory of the keys, in bytes. Never 0: it includes their table. It reveals no key, so the reply doesn't depend on any.
fn used_memory(call: &mut SessionCall<'_, '_>) -> usize {
    call.turn.image().memory_bytes()
}

fn memory(call: &mut SessionCall<'_, '_>, text: &mut String) {
    let (used, spec) = (used_memory(call), call.replica.cluster().spec);
    size(text, "used_memory", used);
    let peak = call.replica.tallies.memory_peak(used);
    size(text, "used_memory_peak", peak);
    let percent = used as f64 * 100.0 / peak as f64;
    line(text, "used_memory_peak_perc", format_args!("{percent:.2}%"));
    line(text, "used_memory_dataset_perc", "100.00%");
    // The memory of the process and of the machine isn't shown, because tenants share it.
    size(text, "used_memory_rss", used);
    size(
        text,
        "total_system_memory",
        limit(spec.memory_bytes.saturating_add(spec.clients_memory_bytes())),
    );
    for name in [
        "used_memory_dataset",
        "allocator_allocated",
        "allocator_active",
        "allocator_resident",
    ] {
        line(text, name, used);
    }
    for name in [
        "allocator_frag_ratio",
        "allocator_rss_ratio",
        "rss_overhead_ratio",
        "mem_fragmentation_ratio",
    ] {
        line(text, name, "1.00");
    }
    // Scripts and functions share one interpreter.
    let scripts = &call.replica.scripts;
    size(text, "used_memory_lua", scripts.memory_bytes());
    line(text, "used_memory_vm_eval", scripts.memory_bytes());
    size(text, "used_memory_vm_total", scripts.memory_bytes());
    let metadata = call.turn.image().metadata();
    let (of_scripts, of_functions) = (metadata.scripts.memory_bytes(), metadata.libraries.memory_bytes());
    line(text, "used_memory_scripts_eval", of_scripts);
    line(text, "used_memory_functions", of_functions);
    size(text, "used_memory_scripts", of_scripts + of_functions);
    line(text, "number_of_cached_scripts", scripts.len(&metadata.scripts));
    line(text, "number_of_functions", scripts.function_count());
    line(text, "number_of_libraries", metadata.libraries.len());
    size(text, "maxmemory", limit(spec.memory_bytes));
    line(text, "mem_clients_normal", call.replica.frontend.clients.memory_bytes());
    line(text, "maxmemory_policy", call.replica.eviction_policy());
    line(text, "mem_allocator", "shared");
}

fn persistence(call: &mut SessionCall<'_, '_>, text: &mut String) {
    let standing = call.turn.status().shown();
    line(text, "loading", u8::from(standing == Standing::Loading));
    line(text, "async_loading", 0);
    line(text, "asleep", u8::from(standing == Standing::Asleep));
    line(
        text,
        "rdb_last_save_time",
        call.replica.clock().wall().as_unix_millis() / 1000,
    );
    line(text, "rdb_last_bgsave_status", "ok");
    for name in [
        "rdb_last_bgsave_time_sec",
        "rdb_current_bgsave_time_sec",
        "aof_last_rewrite_time_sec",
        "aof_current_rewrite_time_sec",
    ] {
        line(text, name, -1);
    }
    let (is_exporting, failure) = call.replica.exports.status();
    line(text, "rdb_export_in_progress", u8::from(is_exporting));
    line(text, "rdb_last_export_error", failure.unwrap_or_default());
    line(text, "aof_enabled", 1);
    // As just after a rewrite. Tools divide one by the other.
    for name in ["aof_current_size", "aof_base_size"] {
        line(text, name, used_memory(call));
    }
    line(text, "aof_last_bgrewrite_status", "ok");
    let status = match standing {
        Standing::Lapsed | Standing::Outdated | Standing::Broken => "err",
        Standing::Loading | Standing::Primary | Standing::Replica | Standing::Sealed | Standing::Asleep => "ok",
    };
    line(text, "aof_last_write_status", status);
    if standing == Standing::Loading {
        // As in Redis, zeros while the total size is unknown. A new owner that waits for the end of the previous lease
        // loads nothing.
        let Loading {
            loaded_bytes,
            total_bytes,
        } = call.turn.loading().unwrap_or_default();
        let percent = loaded_bytes as f64 * 100.0 / total_bytes.max(1) as f64;
        line(text, "loading_total_bytes", total_bytes);
        line(text, "loading_loaded_bytes", loaded_bytes);
        line(text, "loading_loaded_perc", format!("{percent:.2}"));
    }
}

fn stats(call: &mut SessionCall<'_, '_>, text: &mut String) {
    let counters = &call.replica.counters;
    line(text, "total_connections_received", counters.connections_received.get());
    line(text, "total_commands_processed", counters.commands_processed.get());
    let [commands, input, output, reads] = counters.per_second(call.replica.started_at(), call.turn.now());
    line(text, "instantaneous_ops_per_sec", commands);
    for (name, bytes) in [
        ("instantaneous_input_kbps", input),
        ("instantaneous_output_kbps", output),
    ] {
        line(text, name, format_args!("{:.2}", bytes as f64 / 1024.0));
    }
    // A shard has no event loop of its own. Each read counts as a cycle, which takes as long as its commands.
    let times = call
        .replica
        .statistics
        .commands(|command| command.totals().time.as_micros());
    let (cycles, micros) = (counters.reads.get().max(1), times.values().sum::<u128>().max(1));
    line(text, "eventloop_cycles", cycles);
    line(text, "eventloop_duration_sum", micros);
    line(text, "eventloop_duration_cmd_sum", micros);
    line(text, "instantaneous_eventloop_cycles_per_sec", reads);
    line(
        text,
        "instantaneous_eventloop_duration_usec",
        micros / u128::from(cycles),
    );
    line(text, "evicted_clients", counters.evicted_clients.get());
    line(text, "total_net_input_bytes", counters.input_bytes.get());
    line(text, "total_net_output_bytes", counters.output_bytes.get());
    line(text, "rejected_connections", counters.connections_refused.get());
    line(text, "total_reads_processed", counters.reads.get());
    line(text, "total_writes_processed", counters.writes.get());
    line(text, "total_error_replies", call.replica.statistics.error_replies());
    let stats = call.turn.image().stats();
    line(text, "expired_keys", stats.expired);
    // The names in Valkey and in Redis.
    line(text, "expired_fields", stats.expired_fields);
    line(text, "expired_subkeys", stats.expired_fields);
    line(text, "evicted_keys", stats.evicted);
    line(text, "evicted_scripts", call.replica.scripts.evicted());
    line(text, "keyspace_hits", stats.hits);
    line(text, "keyspace_misses", stats.misses);
    let channels = &call.replica.frontend.channels;
    line(text, "pubsub_channels", channels.len(Topic::Channel));
    line(text, "pubsub_patterns", channels.len(Topic::Pattern));
    line(text, "pubsubshard_channels", channels.len(Topic::ShardChannel));
    let tracking = call.replica.frontend.tracking.measure();
    line(text, "tracking_total_keys", tracking.keys);
    line(text, "tracking_total_items", tracking.items);
    line(text, "tracking_total_prefixes", tracking.prefixes);
    let slow_subscribers = call.replica.tallies.slow_subscribers.get();
    line(text, "client_output_buffer_limit_disconnections", slow_subscribers);
    for (reason, count) in crate::messages::Reason::ALL
        .into_iter()
        .zip(&call.replica.tallies.denials)
    {
        line(text, reason.names().1, count.get());
    }
}

fn replication(call: &mut SessionCall<'_, '_>, text: &mut String) {
    let view = View::of(call.replica);
    let standing = call.turn.standing();
    let (is_primary, offset) = (view.is_primary(standing), call.turn.offset().records);
    let followers = if is_primary {
        role::followers(call, &view)
    } else {
        Vec::new()
    };
    line(text, "role", if is_primary { "master" } else { "slave" });
    if let Some(primary) = view.own_primary().filter(|_| !is_primary) {
        line(text, "master_host", &primary.host);
        line(text, "master_port", primary.port);
        let staleness = call.turn.following().map(|time| time.as_secs().cast_signed());
        // Sleep must raise no alert.
        let staleness = staleness.or((call.turn.status().shown() == Standing::Asleep).then_some(0));
        line(
            text,
            "master_link_status",
            if staleness.is_some() { "up" } else { "down" },
        );
        line(text, "master_last_io_seconds_ago", staleness.unwrap_or(-1));
        line(text, "master_sync_in_progress", u8::from(standing == Standing::Loading));
        line(text, "slave_read_repl_offset", offset);
        line(text, "slave_repl_offset", offset);
        line(text, "slave_priority", 100);
        line(text, "slave_read_only", 1);
        line(text, "replica_announced", 1);
    }
    line(text, "connected_slaves", followers.len());
    for (at, address) in followers.iter().enumerate() {
        let (ip, port) = (&address.host, address.port);
        let progress = call.replica.frontend.acks.progress(address);
        let (applied, lag) = (
            progress.applied.records,
            progress.behind_since.map_or(0, |since| since.elapsed().as_secs()),
        );
        let follower = format!("ip={ip},port={port},state=online,offset={applied},lag={lag}");
        line(text, &format!("slave{at}"), follower);
    }
    line(text, "master_failover_state", "no-failover");
    line(text, "master_replid", view.own_shard_id());
    line(text, "master_replid2", "0".repeat(40));
    line(text, "master_repl_offset", offset);
    line(text, "second_repl_offset", -1);
    // The default of Redis, which shows it without a backlog, too. Tools divide by it.
    line(text, "repl_backlog_size", 1 << 20);
}

fn cpu(call: &mut SessionCall<'_, '_>, text: &mut String) {
    let busy = call.replica.busy().as_secs_f64();
    for name in [
        "used_cpu_user",
        "used_cpu_user_main_thread",
        "used_active_time_main_thread",
    ] {
        line(text, name, format_args!("{busy:.6}"));
    }
}

fn command_stats(call: &mut SessionCall<'_, '_>, text: &mut String) {
    for (name, totals) in call.replica.statistics.commands(CommandStatistics::totals) {
        let CommandTotals {
            calls,
            time,
            failed,
            rejected,
        } = totals;
        let micros = time.as_micros();
        let mean = micros as f64 / calls.max(1) as f64;
        let stats = format_args!(
            "calls={calls},usec={micros},usec_per_call={mean:.2},rejected_calls={rejected},failed_calls={failed}"
        );
        line(text, &format!("cmdstat_{name}"), stats);
    }
}

fn error_stats(call: &mut SessionCall<'_, '_>, text: &mut String) {
    for (code, count) in call.replica.statistics.errors() {
        line(text, &format!("errorstat_{code}"), format_args!("count={count}"));
    }
}

fn latency_stats(call: &mut SessionCall<'_, '_>, text: &mut String) {
    let quantiles = |command: &CommandStatistics| {
        let micros = |quantile| command.calls.quantile(quantile).as_micros();
        (command.calls.count() > 0).then(|| [0.5, 0.99, 0.999].map(micros))
    };
    for (name, quantiles) in call.replica.statistics.commands(quantiles) {
        if let Some([p50, p99, p999]) = quantiles {
            let stats = format_args!("p50={p50}.000,p99={p99}.000,p99.9={p999}.000");
            line(text, &format!("latency_percentiles_usec_{name}"), stats);
        }
    }
}

fn hot_keys(call: &mut SessionCall<'_, '_>, text: &mut String) {
    let is_active = call.replica.statistics.is_tracking_hot_keys(call.turn.now());
    line(text, "hotkeys-tracking-active", u8::from(is_active));
}

fn cluster(call: &mut SessionCall<'_, '_>, text: &mut String) {
    let is_enabled = !call.replica.cluster().is_standalone();
    line(text, "cluster_enabled", u8::from(is_enabled));
}

fn keyspace(call: &mut SessionCall<'_, '_>, text: &mut String) {
    match call.turn.standing() {
        Standing::Primary | Standing::Replica => {}
        Standing::Loading
        | Standing::Lapsed
        | Standing::Outdated
        | Standing::Broken
        | Standing::Sealed
        | Standing::Asleep => return,
    }
    call.turn.look_at_all();
    let image = call.turn.image();
    let databases = image.keyspace().databases();
    let counts: Vec<_> = databases
        .map(|database| {
            (
                database.number(),
                database.len(),
                database.volatile(),
                database.with_volatile_fields(),
            )
        })
        .collect();
    for (number, keys, expires, hashes) in counts {
        let avg_ttl = image.average_time_to_live(number).as_millis();
        let mut counts = format!("keys={keys},expires={expires},avg_ttl={avg_ttl}");
        // The names in Redis and in Valkey. Not always, because older versions of redis_exporter ignore a line with more parts.
        if hashes > 0 {
            counts += &format!(",subexpiry={hashes},keys_with_volatile_items={hashes}");
        }
        line(text, &format!("db{}", number.get()), counts);
    }
}

fn nothing(_call: &mut SessionCall<'_, '_>, _text: &mut String) {}

/// Formats a number of bytes like Redis, such as `1.68M`.
pub(in crate::commands) fn human(bytes: usize) -> String {
    const UNITS: [(usize, char); 4] = [(1 << 40, 'T'), (1 << 30, 'G'), (1 << 20, 'M'), (1 << 10, 'K')];
    match UNITS.into_iter().find(|(unit, _)| bytes >= *unit) {
        Some((unit, name)) => {
            #[allow(clippy::cast_precision_loss, reason = "two digits are shown")]
            let number = bytes as f64 / unit as f64;
            format!("{number:.2}{name}")
        }
        None => format!("{bytes}B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_formatted_as_in_redis() {
        for (bytes, shown) in [
            (0, "0B"),
            (1023, "1023B"),
            (1024, "1.00K"),
            (1_764_272, "1.68M"),
            (25_276_510_208, "23.54G"),
        ] {
            assert_eq!(human(bytes), shown);
        }
    }
}

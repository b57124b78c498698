//! INFO: what exporters, tools and libraries read. Describes this shard only, and nothing of the process and the
//! machine that tenants share.
//!
//! The number of keys is data. A reply that contains it depends on all keys, and it is omitted while the shard can't
//! serve data.

mod sections;

use tenure_engine::command::specs;

use super::argument::{is, names};
use crate::session::{Next, SessionCall, SessionCommand, SessionError};
use sections::SECTIONS;
pub(super) use sections::human;

pub(super) const INFO: SessionCommand = SessionCommand::new(
    specs::INFO.doc("Returns information and statistics about the shard.", "O(1)"),
    info,
);

/// Requests that show a section without naming it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shown {
    /// INFO without arguments, and `default`.
    ByDefault,
    /// Only `all` and `everything`.
    WithAll,
}

fn info(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let names = names(call.args.from(1))?;
    let mut text = String::new();
    for section in SECTIONS {
        let is_wanted = |name: &[u8]| {
            is(name, "all")
                || is(name, "everything")
                || (is(name, "default") && section.shown == Shown::ByDefault)
                || is(name, section.name)
        };
        let is_shown = match names.is_empty() {
            true => section.shown == Shown::ByDefault,
            false => names.iter().any(is_wanted),
        };
        if is_shown {
            if !text.is_empty() {
                text.push_str("\r\n");
            }
            text.push_str(&format!("# {}\r\n", section.title));
            section.write(call, &mut text);
        }
    }
    call.reply.verbatim("txt", text.as_bytes());
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::commands::harness::{Server, layout};
    use crate::snapshots::Reading;

    fn titles(text: &str) -> Vec<&str> {
        text.lines().filter_map(|line| line.strip_prefix("# ")).collect()
    }

    const DEFAULT: [&str; 11] = [
        "Server",
        "Clients",
        "Memory",
        "Persistence",
        "Stats",
        "Replication",
        "CPU",
        "Modules",
        "Errorstats",
        "Cluster",
        "Keyspace",
    ];

    #[test]
    fn sections_are_chosen_by_name() {
        let mut server = Server::new();
        assert_eq!(titles(&server.run("INFO")), DEFAULT);
        assert_eq!(titles(&server.run("INFO default")), DEFAULT);
        assert_eq!(titles(&server.run("INFO everything")).len(), 14);
        assert!(titles(&server.run("INFO ALL")).contains(&"Commandstats"));
        assert_eq!(titles(&server.run("INFO keyspace nope SERVER")), ["Server", "Keyspace"]);
        server.check(&[
            ("INFO nope", ""),
            ("INFO cluster", "# Cluster\r\ncluster_enabled:1\r\n"),
        ]);
    }

    #[test]
    fn info_has_the_fields_that_exporters_and_libraries_read() {
        let mut server = Server::new();
        server.run("SET a 1");
        server.clock.advance(Duration::from_secs(90_000));
        server.replica.renew_for_tests();
        server.connect(8, "127.0.0.1:50008");
        let text = server.run("INFO");
        for line in [
            "redis_version:7.4.0",
            "redis_mode:cluster",
            "tcp_port:7001",
            "uptime_in_seconds:90000",
            "uptime_in_days:1",
            "connected_clients:2",
            "maxclients:10000",
            "maxmemory:268435456",
            "maxmemory_human:256.00M",
            "maxmemory_policy:noeviction",
            "aof_enabled:1",
            "loading:0",
            "total_commands_processed:0",
            "role:master",
            "connected_slaves:1",
            "slave0:ip=127.0.0.2,port=7002,state=online,offset=0,lag=0",
            "cluster_enabled:1",
            "db0:keys=1,expires=0,avg_ttl=0",
        ] {
            assert!(text.lines().any(|shown| shown == line), "{line} in {text}");
        }
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with("# ")) {
            assert!(line.contains(':'), "{line}");
        }
    }

    #[test]
    fn fields_by_which_tools_divide_are_positive_in_an_empty_shard() {
        let text = Server::new().run("INFO");
        for name in
            "used_memory used_memory_peak used_memory_rss total_system_memory aof_base_size eventloop_cycles repl_backlog_size".split(' ')
        {
            let value = text
                .lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse::<u64>().ok());
            assert!(value > Some(0), "{name}");
        }
    }

    #[test]
    fn info_hello_and_config_agree_on_the_mode() {
        for (mode, number, word) in [("standalone", 0, "no"), ("cluster", 1, "yes")] {
            let mut one = layout();
            one.shards.truncate(1);
            one.spec.mode = mode.parse().ok();
            let mut server = Server::of(one);
            let text = server.run("INFO");
            assert!(text.contains(&format!("redis_mode:{mode}\r\n")), "{text}");
            assert!(text.contains(&format!("cluster_enabled:{number}\r\n")), "{text}");
            assert!(server.run("HELLO").contains(&format!(r#""mode" "{mode}""#)));
            assert!(
                server
                    .run("CONFIG GET cluster-enabled")
                    .contains(&format!(r#""{word}""#))
            );
        }
    }

    #[test]
    fn the_rate_of_commands_covers_the_time_since_the_previous_request() {
        let mut server = Server::new();
        let mut rate_after = |seconds, commands| {
            let processed = &server.replica.counters.commands_processed;
            processed.set(processed.get() + commands);
            server.clock.advance(Duration::from_secs(seconds));
            let text = server.run("INFO stats");
            let rate = text.split("instantaneous_ops_per_sec:").nth(1).unwrap();
            rate.lines().next().unwrap().to_owned()
        };
        assert_eq!(rate_after(10, 1000), "100");
        assert_eq!(rate_after(0, 500), "100");
        assert_eq!(rate_after(5, 500), "200");
        server.check(&[("CONFIG RESETSTAT", "OK")]);
        assert!(server.run("INFO stats").contains("instantaneous_ops_per_sec:0\r\n"));
    }

    #[test]
    fn only_a_reply_that_counts_keys_depends_on_them() {
        let mut server = Server::new();
        for (line, depends) in [
            ("INFO server clients memory", false),
            ("INFO keyspace", true),
            ("INFO", true),
        ] {
            server.run(line);
            assert_eq!(server.looked_at_all, depends, "{line}");
        }
    }

    #[test]
    fn an_empty_keyspace_has_no_line() {
        let mut server = Server::of(layout());
        server.check(&[("INFO keyspace", "# Keyspace\r\n")]);
    }

    #[test]
    fn a_replica_reports_its_primary() {
        let text = Server::follower().run("INFO replication");
        for line in [
            "role:slave",
            "master_host:127.0.0.1",
            "master_port:7001",
            "master_link_status:up",
            "connected_slaves:0",
        ] {
            assert!(text.lines().any(|shown| shown == line), "{line} in {text}");
        }
    }

    #[test]
    fn a_loading_shard_reports_its_progress() {
        let mut server = Server::follower();
        let loading = |server: &mut Server| {
            let text = server.run("INFO persistence");
            let lines = text.lines().filter(|line| line.contains("loading"));
            lines.map(str::to_owned).collect::<Vec<_>>()
        };
        assert_eq!(loading(&mut server), ["loading:0", "async_loading:0"]);
        server.replica.load_for_tests(Reading {
            bytes: 800,
            read_bytes: 100,
            ..Reading::default()
        });
        assert_eq!(
            loading(&mut server),
            [
                "loading:1",
                "async_loading:0",
                "loading_total_bytes:800",
                "loading_loaded_bytes:100",
                "loading_loaded_perc:12.50",
            ]
        );
    }

    /// Clients use it to read from a replica in their own zone.
    #[test]
    fn info_shows_the_availability_zone() {
        let text = Server::new().run("INFO server");
        assert!(text.contains("availability_zone:a\r\n"), "{text}");
    }

    #[test]
    fn after_the_end_of_the_lease_info_omits_the_number_of_keys() {
        let mut server = Server::new();
        server.run("SET a 1");
        server.clock.advance(Duration::from_secs(5));
        let text = server.run("INFO");
        assert!(text.contains("aof_last_write_status:err\r\n"), "{text}");
        assert!(text.ends_with("# Keyspace\r\n"), "{text}");
        assert!(!server.looked_at_all);
    }
}

//! CONFIG: the settings that libraries and tools ask for.
//!
//! Settings of the cluster have their real values. The others are those of a Redis server that would behave like this
//! one. Few can be changed: the thresholds of the command logs and of latency spikes and the size of the tracking table, which belong
//! to this replica, and `notify-keyspace-events`, which is part of the shard's data. Each can be set to the value that it has, as programs
//! do at their start.

mod settings;

use std::collections::BTreeMap;

use tenure_engine::command::{Flags, specs};
use tenure_engine::{CommandError, EventClasses, MetadataChange, glob};
use tenure_ownership::Standing;

use super::argument::{integer, is, names, to_text};
use super::container::help;
use crate::session::{Next, Reason, SessionCall, SessionCommand, SessionError, Wait};
use settings::{OWN_SETTINGS, is_same_value, settings};

pub(super) const CONFIG: SessionCommand = SessionCommand::container(
    specs::CONFIG.doc("Commands about the configuration.", "O(1)"),
    &[GET, RESETSTAT, SET, help(specs::CONFIG_HELP)],
);

const GET: SessionCommand = SessionCommand::new(
    specs::CONFIG_GET.doc("Returns the settings that match patterns.", "O(N) for N patterns"),
    get,
);

fn get(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let settings = settings(call.replica, call.turn.image().metadata().event_classes);
    let mut found: BTreeMap<String, &str> = BTreeMap::new();
    for wanted in names(call.args.from(2))?.iter() {
        let pattern = wanted.to_ascii_lowercase();
        for (name, value) in &settings {
            if pattern == name.as_bytes() {
                // A setting that is requested by its name is returned in the given spelling.
                found.insert(String::from_utf8_lossy(wanted).into_owned(), value);
            } else if glob::matches(&pattern, name.as_bytes()) {
                found.insert((*name).to_owned(), value);
            }
        }
    }
    let is_of_shard = |name: &String| name.eq_ignore_ascii_case(EventClasses::NAME);
    if found.keys().any(is_of_shard) {
        // Libraries add their events to the value that they read. An old one would remove those of others.
        // Exporters ask for all settings, which must not wake a cluster.
        let is_named = || found.len() == 1 || call.args.iter().any(|arg| is(arg, EventClasses::NAME));
        if awaits_owner(call) && (!call.replica.phase().is_resting() || is_named()) {
            return Ok(Next::Wait(Wait::Owner));
        }
        match call.turn.can_answer(Flags::NONE) {
            Ok(()) => call.turn.look_at_metadata(),
            Err(refusal) if found.len() == 1 => return Err(refusal.into()),
            Err(_) => found.retain(|name, _| !is_of_shard(name)),
        }
    }
    call.reply.map(found.len());
    for (name, value) in found {
        call.reply.bulk(name.as_bytes());
        call.reply.bulk(value.as_bytes());
    }
    Ok(Next::Continue)
}

const RESETSTAT: SessionCommand = SessionCommand::new(
    specs::CONFIG_RESETSTAT.doc("Resets the statistics of INFO.", "O(1)"),
    |call| {
        call.replica.counters.reset(call.turn.now());
        call.replica.statistics.reset();
        call.turn.image().forget_stats();
        call.reply.ok();
        Ok(Next::Continue)
    },
);

const SET: SessionCommand = SessionCommand::new(
    specs::CONFIG_SET.doc(
        "Changes the keyspace events of the shard, or the command logs and the tracking table on this node.",
        "O(N) for N settings",
    ),
    set,
);

/// Changes all given settings, or none if there is an error.
fn set(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let args = names(call.args.from(2))?;
    let current = settings(call.replica, call.turn.image().metadata().event_classes);
    let (mut changes, mut event_classes) = (Vec::new(), None);
    for at in (0..args.len()).step_by(2) {
        let (Some(name), Some(value)) = (args.get(at), args.get(at + 1)) else {
            return Err(SessionError::Command(CommandError::WrongArity {
                command: "config|set".to_owned(),
            }));
        };
        let name = to_text(name).to_ascii_lowercase();
        if name == EventClasses::NAME {
            event_classes = Some(EventClasses::parse(value).ok_or(SessionError::EventClasses)?);
            continue;
        }
        let own = OWN_SETTINGS.iter().find(|(known, _)| *known == name);
        let Some((_, own)) = own else {
            let Some((_, current)) = current.iter().find(|(known, _)| *known == name) else {
                return Err(SessionError::UnknownSetting { name });
            };
            if is_same_value(&name, value, current) {
                continue;
            }
            return Err(SessionError::NotForTenants {
                command: format!("CONFIG SET {name}"),
                reason: Reason::Settings,
            });
        };
        let value = integer(value).ok().filter(|value| own.range().contains(value));
        let Some(value) = value else {
            let (min, max) = own.range().into_inner();
            return Err(SessionError::SettingRange { name, min, max });
        };
        changes.push((own, value));
    }
    match event_classes {
        Some(_) if awaits_owner(call) => return Ok(Next::Wait(Wait::Owner)),
        // Cluster clients send the command to all nodes, and fail unless all succeed. A replica gets the setting from its primary.
        Some(_) if call.turn.standing() == Standing::Replica && !call.client.is_forwarded() => {}
        // Subscribers send it at their start.
        Some(classes) if call.client.is_reader() && call.turn.image().metadata().event_classes == classes => {}
        Some(classes) => call.turn.change_metadata(args.bytes(), |image| {
            image.write_metadata(MetadataChange::Notify { classes })?;
            Ok(())
        })?,
        None => {}
    }
    for (own, value) in changes {
        own.set(call.replica, value);
    }
    call.reply.ok();
    Ok(Next::Continue)
}

/// Whether the request has to wait for the next owner of the shard. A transaction can't.
fn awaits_owner(call: &SessionCall<'_, '_>) -> bool {
    call.turn.status().awaits_owner() && !call.session.runs_queue()
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::{Server, layout};

    #[test]
    fn settings_are_found_by_patterns_in_any_case() {
        Server::new().check(&[
            ("CONFIG GET nope", "[]"),
            ("CONFIG GET databases", "[\"databases\" \"16\"]"),
            ("CONFIG GET SAVE", "[\"SAVE\" \"\"]"),
            (
                "CONFIG GET append* maxmemory appendonly",
                r#"["appendfsync" "always" "appendonly" "yes" "maxmemory" "268435456"]"#,
            ),
            ("HELLO 3", "*"),
            ("CONFIG GET timeout", "{\"timeout\" => \"0\"}"),
        ]);
    }

    #[test]
    fn limits_are_those_of_the_cluster() {
        let mut cluster = layout();
        cluster.spec.connections_max = 12;
        cluster.spec.request_bytes_max = 34;
        Server::of(cluster).check(&[
            ("CONFIG GET maxclients", "[\"maxclients\" \"12\"]"),
            ("CONFIG GET proto-max-bulk-len", "[\"proto-max-bulk-len\" \"34\"]"),
            ("CONFIG GET maxmemory-policy", "[\"maxmemory-policy\" \"noeviction\"]"),
            ("CONFIG GET tls-port", "[\"tls-port\" \"0\"]"),
            ("CONFIG GET port", "[\"port\" \"7001\"]"),
        ]);
    }

    #[test]
    fn only_settings_of_this_replica_can_be_changed() {
        Server::new().check(&[
            ("CONFIG SET slowlog-max-len 5 SLOWLOG-LOG-SLOWER-THAN 0", "OK"),
            (
                "CONFIG GET slowlog*",
                r#"["slowlog-log-slower-than" "0" "slowlog-max-len" "5"]"#,
            ),
            (
                "CONFIG SET slowlog-max-len 6 maxmemory 1",
                "(error) ERR CONFIG SET maxmemory is not for tenants: settings are changed in the control plane",
            ),
            (
                "CONFIG SET slowlog-max-len 6 nope 1",
                "(error) ERR Unknown option or number of arguments for CONFIG SET - 'nope'",
            ),
            (
                "CONFIG SET slowlog-max-len 100000",
                "(error) ERR CONFIG SET failed (possibly related to argument 'slowlog-max-len') - argument must be between \
                 0 and 1024 inclusive",
            ),
            (
                "CONFIG SET slowlog-max-len 6 latency-monitor-threshold",
                "(error) ERR wrong number of arguments for 'config|set' command",
            ),
            ("CONFIG GET slowlog-max-len", r#"["slowlog-max-len" "5"]"#),
        ]);
    }

    #[test]
    fn a_setting_can_be_set_to_the_value_that_it_has() {
        Server::new().check(&[
            (
                "CONFIG SET maxmemory-policy NOEVICTION appendonly yes maxmemory 256mb slowlog-max-len 5",
                "OK",
            ),
            ("CONFIG GET slowlog-max-len", r#"["slowlog-max-len" "5"]"#),
            (
                "CONFIG SET maxmemory 256m",
                "(error) ERR CONFIG SET maxmemory is not for tenants: settings are changed in the control plane",
            ),
        ]);
        for (value, is_same) in [
            ("pubsub 1kb 0 0", true),
            ("pubsub 1024 0 0 normal 0 0 0", true),
            ("pubsub 0 0 0", false),
            ("", false),
        ] {
            let (name, current) = ("client-output-buffer-limit", "normal 0 0 0 pubsub 1024 0 0");
            assert_eq!(
                super::is_same_value(name, value.as_bytes(), current),
                is_same,
                "{value}"
            );
        }
    }

    #[test]
    fn only_the_primary_changes_the_keyspace_events_of_its_shard() {
        Server::new().check(&[
            ("CONFIG SET notify-keyspace-events xE slowlog-max-len 5", "OK"),
            ("FLUSHALL", "OK"),
            ("CONFIG GET notify*", r#"["notify-keyspace-events" "xE"]"#),
        ]);
        let mut follower = Server::follower();
        follower.check(&[
            ("CONFIG SET notify-keyspace-events KA", "OK"),
            ("CONFIG GET notify*", r#"["notify-keyspace-events" ""]"#),
        ]);
        follower.client.forward_for_tests();
        follower.check(&[
            (
                "CONFIG SET slowlog-max-len 5 notify-keyspace-events KA",
                "(error) READONLY You can't write against a read only replica.",
            ),
            ("CONFIG GET slowlog-max-len", r#"["slowlog-max-len" "128"]"#),
        ]);
    }

    #[test]
    fn only_reads_count_as_hits_and_misses() {
        let mut server = Server::new();
        for write in [
            "HSET h f v",
            "HSET h g v",
            "INCR n",
            "INCR n",
            "LPOP none",
            "EXPIRE n 100",
            "DEL none",
        ] {
            server.run(write);
        }
        assert!(
            server
                .run("INFO stats")
                .contains("keyspace_hits:0\r\nkeyspace_misses:0\r\n")
        );
        for read in ["HGET h f", "GETEX n EX 100", "MGET n none"] {
            server.run(read);
        }
        assert!(
            server
                .run("INFO stats")
                .contains("keyspace_hits:3\r\nkeyspace_misses:1\r\n")
        );
        for read in [
            "EXISTS n none",
            "TTL n",
            "TYPE none",
            "SET n 1 GET",
            "COPY n m",
            "GETDEL m",
            "SUNIONSTORE m none",
            "ZUNION 1 none",
            "LCS n n",
            "MOVE n 1",
        ] {
            server.run(read);
        }
        assert!(
            server
                .run("INFO stats")
                .contains("keyspace_hits:10\r\nkeyspace_misses:5\r\n")
        );
    }

    #[test]
    fn resetstat_counts_from_zero() {
        let mut server = Server::new();
        server.replica.counters.commands_processed.set(5);
        server.check(&[("GET a", "(nil)")]);
        assert!(server.run("INFO stats").contains("keyspace_misses:1\r\n"));
        server.check(&[("CONFIG RESETSTAT", "OK")]);
        assert!(server.run("INFO stats").contains("keyspace_misses:0\r\n"));
        assert_eq!(server.replica.counters.commands_processed.get(), 0);
    }
}

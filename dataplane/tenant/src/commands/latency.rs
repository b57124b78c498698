//! LATENCY: execution times of commands, and latency spikes: the latest events of this shard that exceeded a threshold.
//!
//! Events are `command`, `fast-command` for commands with the flag `fast`, and `log-commit` for the time until the log
//! has committed a write. `CONFIG SET latency-monitor-threshold` changes the threshold.

use std::collections::VecDeque;
use std::fmt::Write;

use tenure_engine::command::specs;

use super::argument::{names, to_text};
use super::container::help;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};
use crate::statistics::{CommandStatistics, Spike, Spikes};

/// Longest bar of LATENCY GRAPH, in characters.
const BAR_MAX: u64 = 40;

pub(super) const LATENCY: SessionCommand = SessionCommand::container(
    specs::LATENCY.doc("Commands about latency spikes.", "O(1)"),
    &[
        DOCTOR,
        GRAPH,
        HISTOGRAM,
        HISTORY,
        LATEST,
        RESET,
        help(specs::LATENCY_HELP),
    ],
);

const DOCTOR: SessionCommand = SessionCommand::new(
    specs::LATENCY_DOCTOR.doc("Summarizes the latency spikes, and suggests causes.", "O(1)"),
    |call| {
        let mut text = String::new();
        for (event, samples) in call.replica.statistics.spikes.borrow().events() {
            let advice = match *event {
                "log-commit" => {
                    "the metric tenure_log_fsync_seconds shows the operator whether the log's disks are slow"
                }
                _ => "SLOWLOG GET lists slow commands",
            };
            let (count, longest) = (samples.len(), longest(samples));
            // Writing to a string does not fail.
            let _ = writeln!(text, "{event}: {count} spikes, the longest took {longest} ms; {advice}");
        }
        if text.is_empty() {
            text.push_str("No latency spikes since the shard started on this node or since LATENCY RESET.\n");
        }
        call.reply.verbatim("txt", text.as_bytes());
        Ok(Next::Continue)
    },
);

const GRAPH: SessionCommand = SessionCommand::new(
    specs::LATENCY_GRAPH.doc("Draws the latency spikes of an event.", "O(1)"),
    |call| {
        let event = to_text(&call.args[2]);
        let spikes = call.replica.statistics.spikes.borrow();
        let Some(samples) = samples(&spikes, &event) else {
            return Err(SessionError::NoSuchEvent { event });
        };
        let (now_seconds, longest) = (call.replica.clock().wall().as_unix_millis() / 1000, longest(samples));
        let mut text = String::new();
        for sample in samples {
            let (millis, ago) = (millis(sample), now_seconds.saturating_sub(sample.at_seconds));
            let bar: String = (0..BAR_MAX)
                .take_while(|at| at * longest < millis * BAR_MAX)
                .map(|_| '#')
                .collect();
            let _ = writeln!(text, "{ago:>8} s ago {millis:>8} ms {bar}");
        }
        call.reply.verbatim("txt", text.as_bytes());
        Ok(Next::Continue)
    },
);

const HISTOGRAM: SessionCommand = SessionCommand::new(
    specs::LATENCY_HISTOGRAM.doc("Returns the distribution of execution times per command.", "O(1)"),
    |call| {
        let wanted = names(call.args.from(2))?;
        let read = |command: &CommandStatistics| (command.calls.count(), command.calls.by_power());
        let mut commands = call.replica.statistics.commands(read);
        commands.retain(|name, (calls, _)| {
            let (container, _) = name.split_once('|').unwrap_or((name, ""));
            let is_it = |wanted: &[u8]| {
                [name, container]
                    .iter()
                    .any(|name| wanted.eq_ignore_ascii_case(name.as_bytes()))
            };
            *calls > 0 && (wanted.is_empty() || wanted.iter().any(is_it))
        });
        call.reply.map(commands.len());
        for (name, (calls, buckets)) in commands {
            call.reply.bulk(name.as_bytes());
            call.reply.map(2);
            call.reply.bulk(b"calls");
            integer(call, calls);
            call.reply.bulk(b"histogram_usec");
            call.reply.map(buckets.len());
            for (micros, count) in buckets {
                integer(call, micros);
                integer(call, count);
            }
        }
        Ok(Next::Continue)
    },
);

const HISTORY: SessionCommand = SessionCommand::new(
    specs::LATENCY_HISTORY.doc("Returns the latency spikes of an event.", "O(1)"),
    |call| {
        let spikes = call.replica.statistics.spikes.borrow();
        let samples = samples(&spikes, &to_text(&call.args[2]));
        call.reply.array(samples.map_or(0, VecDeque::len));
        for sample in samples.into_iter().flatten() {
            call.reply.array(2);
            integer(call, sample.at_seconds);
            integer(call, millis(sample));
        }
        Ok(Next::Continue)
    },
);

const LATEST: SessionCommand = SessionCommand::new(
    specs::LATENCY_LATEST.doc(
        "Returns the latest and the longest latency spike of each event.",
        "O(1)",
    ),
    |call| {
        let spikes = call.replica.statistics.spikes.borrow();
        call.reply.array(spikes.events().len());
        for (event, samples) in spikes.events() {
            call.reply.array(4);
            call.reply.bulk(event.as_bytes());
            let newest = samples.back();
            integer(call, newest.map_or(0, |newest| newest.at_seconds));
            integer(call, newest.map_or(0, millis));
            integer(call, longest(samples));
        }
        Ok(Next::Continue)
    },
);

const RESET: SessionCommand = SessionCommand::new(
    specs::LATENCY_RESET.doc("Deletes the latency spikes of some events, or of all.", "O(1)"),
    |call| {
        let wanted = names(call.args.from(2))?;
        let mut spikes = call.replica.statistics.spikes.borrow_mut();
        let events: Vec<_> = match wanted.is_empty() {
            true => spikes.events().keys().map(|event| (*event).to_owned()).collect(),
            false => wanted.iter().map(|event| to_text(event).to_ascii_lowercase()).collect(),
        };
        let forgotten = events.iter().filter(|event| spikes.forget(event)).count();
        integer(call, forgotten as u64);
        Ok(Next::Continue)
    },
);

fn samples<'s>(spikes: &'s Spikes, event: &str) -> Option<&'s VecDeque<Spike>> {
    spikes.events().get(event.to_ascii_lowercase().as_str())
}

fn millis(sample: &Spike) -> u64 {
    u64::try_from(sample.took.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the duration of the longest spike, in milliseconds.
fn longest(samples: &VecDeque<Spike>) -> u64 {
    samples.iter().map(millis).max().unwrap_or_default()
}

fn integer(call: &mut SessionCall<'_, '_>, number: u64) {
    call.reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tenure_types::WallTime;

    use crate::commands::harness::Server;

    #[test]
    fn without_spikes_the_replies_are_empty() {
        Server::new().check(&[
            ("LATENCY LATEST", "[]"),
            ("LATENCY HISTORY command", "[]"),
            ("LATENCY HISTOGRAM", "[]"),
            ("LATENCY RESET command", "(integer) 0"),
            ("LATENCY GRAPH foo", "(error) ERR No samples available for event 'foo'"),
        ]);
    }

    #[test]
    fn spikes_are_shown_until_they_are_reset() {
        let mut server = Server::new();
        let statistics = &server.replica.statistics;
        for (event, second, millis) in [("command", 5, 300), ("command", 6, 150), ("log-commit", 7, 100)] {
            let now = || WallTime::from_unix_millis(second * 1000);
            let mut spikes = statistics.spikes.borrow_mut();
            spikes.note(event, Duration::from_millis(millis), now);
        }
        server.check(&[
            (
                "LATENCY LATEST",
                r#"[["command" (integer) 6 (integer) 150 (integer) 300] ["log-commit" (integer) 7 (integer) 100 (integer) 100]]"#,
            ),
            (
                "LATENCY HISTORY COMMAND",
                "[[(integer) 5 (integer) 300] [(integer) 6 (integer) 150]]",
            ),
            ("LATENCY RESET command nope", "(integer) 1"),
            ("LATENCY HISTORY command", "[]"),
            ("LATENCY RESET", "(integer) 1"),
        ]);
    }

    #[test]
    fn a_histogram_is_cumulative_by_powers_of_two() {
        let mut server = Server::new();
        for (command, micros) in [("get", 3), ("get", 3), ("get", 100), ("config|get", 1)] {
            let took = Duration::from_micros(micros);
            server.replica.statistics.count(command, took, false);
        }
        let config = r#"["config|get" ["calls" (integer) 1 "histogram_usec" [(integer) 2 (integer) 1]]]"#;
        server.check(&[
            (
                "LATENCY HISTOGRAM GET nope",
                r#"["get" ["calls" (integer) 3 "histogram_usec" [(integer) 4 (integer) 2 (integer) 128 (integer) 3]]]"#,
            ),
            ("LATENCY HISTOGRAM config", config),
            ("LATENCY HISTOGRAM config|get", config),
        ]);
    }
}

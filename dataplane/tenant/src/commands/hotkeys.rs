//! HOTKEYS, as in Redis 8.6: finds the keys whose commands take the most time or traffic on this replica.

use std::collections::BTreeSet;
use std::time::Duration;

use tenure_engine::command::newer;
use tenure_engine::{CommandError, Reply, SLOTS};

use super::argument::{integer, is};
use super::cluster::view::{View, ranges};
use super::container::help;
use crate::layout::SlotRange;
use crate::session::{Next, SessionCall, SessionCommand};
use crate::statistics::{HotKeys, HotKeysOptions};

pub(super) const HOTKEYS: SessionCommand = SessionCommand::container(
    newer::HOTKEYS.doc("Commands about the keys that take the most time or traffic.", "O(1)"),
    &[GET, RESET, START, STOP, help(newer::HOTKEYS_HELP)],
);

const START: SessionCommand = SessionCommand::new(
    newer::HOTKEYS_START.doc(
        "Starts tracking, with METRICS count [CPU] [NET] [COUNT keys] [DURATION seconds] [SAMPLE ratio] [SLOTS count slot ...].",
        "O(N) for N slots",
    ),
    |call| {
        check_stopped(call, "hotkey tracking session already in progress")?;
        let hot_keys = HotKeys::start(options(call)?, call.turn.now(), call.replica.clock().wall());
        call.replica.statistics.hot_keys.replace(Some(Box::new(hot_keys)));
        call.reply.ok();
        Ok(Next::Continue)
    },
);

const STOP: SessionCommand = SessionCommand::new(
    newer::HOTKEYS_STOP.doc("Stops tracking, and keeps the results.", "O(1)"),
    |call| {
        let mut hot_keys = call.replica.statistics.hot_keys.borrow_mut();
        match hot_keys.as_mut().is_some_and(|hot_keys| hot_keys.stop(call.turn.now())) {
            true => call.reply.ok(),
            false => call.reply.null(),
        }
        Ok(Next::Continue)
    },
);

const RESET: SessionCommand = SessionCommand::new(
    newer::HOTKEYS_RESET.doc("Deletes the results of a tracking that has stopped.", "O(1)"),
    |call| {
        check_stopped(call, "hotkey tracking session in progress, stop tracking first")?;
        call.replica.statistics.hot_keys.take();
        call.reply.ok();
        Ok(Next::Continue)
    },
);

const GET: SessionCommand = SessionCommand::new(
    newer::HOTKEYS_GET.doc("Returns the results of the latest tracking.", "O(1)"),
    |call| {
        match call.replica.statistics.hot_keys.borrow().as_deref() {
            Some(hot_keys) => report(call, hot_keys),
            None => call.reply.null(),
        }
        Ok(Next::Continue)
    },
);

fn check_stopped(call: &SessionCall<'_, '_>, error: &'static str) -> Result<(), CommandError> {
    match call.replica.statistics.is_tracking_hot_keys(call.turn.now()) {
        true => Err(CommandError::invalid(error)),
        false => Ok(()),
    }
}

fn options(call: &SessionCall<'_, '_>) -> Result<HotKeysOptions, CommandError> {
    let invalid = CommandError::invalid;
    let number = |word: &[u8], max: usize, error: &'static str| {
        let number = integer(word).ok().and_then(|number| usize::try_from(number).ok());
        number.filter(|number| (1..=max).contains(number)).ok_or(invalid(error))
    };
    let mut words = call.args.from(2).iter();
    let (Some(_), Some(metrics)) = (words.next().filter(|word| is(word, "metrics")), words.next()) else {
        return Err(invalid("METRICS parameter is required"));
    };
    let count = number(metrics, 2, "METRICS count must be > 0 and <= 2")?;
    let metrics: Vec<_> = words.by_ref().take(count).collect();
    if metrics.len() < count {
        return Err(invalid("METRICS count does not match number of metric types provided"));
    }
    let [by_time, by_bytes] = ["cpu", "net"].map(|name| metrics.iter().any(|metric| is(metric, name)));
    if usize::from(by_time) + usize::from(by_bytes) < count {
        return Err(invalid("METRICS no valid metrics passed. Supported: CPU|NET"));
    }
    let mut options = HotKeysOptions {
        by_time,
        by_bytes,
        count: 10,
        duration: None,
        sample_ratio: 1,
        slots: BTreeSet::new(),
    };
    while let Some(option) = words.next() {
        let value = words.next().ok_or(CommandError::Syntax)?;
        if is(option, "count") {
            options.count = number(value, 64, "COUNT must be between 1 and 64")?;
        } else if is(option, "duration") {
            let seconds = number(value, 1_000_000, "DURATION must be between 1 and 1000000")?;
            options.duration = Some(Duration::from_secs(seconds as u64));
        } else if is(option, "sample") {
            options.sample_ratio = number(value, i32::MAX as usize, "SAMPLE ratio must be positive")?;
        } else if is(option, "slots") {
            if call.replica.cluster().is_standalone() {
                return Err(invalid("SLOTS parameter cannot be used in non-cluster mode"));
            }
            let count = number(value, SLOTS.into(), "SLOTS count must be between 1 and 16384")?;
            let own = own_slots(call);
            for _ in 0..count {
                let word = words.next().ok_or(invalid("not enough slot numbers provided"))?;
                options.slots.insert(slot(word, &own)?);
            }
        } else {
            return Err(CommandError::Syntax);
        }
    }
    Ok(options)
}

fn slot(word: &[u8], own: &[SlotRange]) -> Result<u16, CommandError> {
    let slot = integer(word).ok().and_then(|slot| u16::try_from(slot).ok());
    match slot.filter(|slot| *slot < SLOTS) {
        Some(slot) if own.iter().any(|range| (range.first..=range.last).contains(&slot)) => Ok(slot),
        Some(slot) => Err(CommandError::invalid(format!("slot {slot} not handled by this node"))),
        None => Err(CommandError::invalid("Invalid or out of range slot")),
    }
}

fn own_slots(call: &SessionCall<'_, '_>) -> Vec<SlotRange> {
    View::of(call.replica).own_shard().map(ranges).unwrap_or_default()
}

/// Writes an array of one map, so that clients can join the replies of several nodes.
fn report(call: &mut SessionCall<'_, '_>, hot_keys: &HotKeys) {
    let (now, options) = (call.turn.now(), &hot_keys.options);
    let HotKeys {
        all, selected, sampled, ..
    } = hot_keys;
    let has_slots = !options.slots.is_empty();
    let has_both = has_slots && options.sample_ratio > 1;
    let elapsed_millis = u64::try_from(hot_keys.elapsed(now).as_millis()).unwrap_or(u64::MAX);
    let figures = [
        (has_both, "sampled-commands-selected-slots-us", sampled.nanos / 1000),
        (has_slots, "all-commands-selected-slots-us", selected.nanos / 1000),
        (true, "all-commands-all-slots-us", all.nanos / 1000),
        (has_both, "net-bytes-sampled-commands-selected-slots", sampled.bytes),
        (has_slots, "net-bytes-all-commands-selected-slots", selected.bytes),
        (true, "net-bytes-all-commands-all-slots", all.bytes),
        (
            true,
            "collection-start-time-unix-ms",
            hot_keys.started_at.as_unix_millis(),
        ),
        (true, "collection-duration-ms", elapsed_millis),
        // Redis shows the time of its process, which tenants share here.
        (options.by_time, "total-cpu-time-user-ms", all.nanos / 1_000_000),
        (options.by_time, "total-cpu-time-sys-ms", 0),
        (options.by_bytes, "total-net-bytes", sampled.bytes),
    ];
    let rankings = [
        (options.by_time, "by-cpu-time-us", hot_keys.by_micros()),
        (options.by_bytes, "by-net-bytes", hot_keys.by_bytes()),
    ];
    let figures = figures.iter().filter(|(is_shown, ..)| *is_shown);
    let rankings = rankings.iter().filter(|(is_shown, ..)| *is_shown);
    let slots = if has_slots {
        runs(&options.slots)
    } else {
        own_slots(call)
    };

    let reply = &mut *call.reply;
    reply.array(1);
    reply.map(3 + figures.clone().count() + rankings.clone().count());
    pair(reply, b"tracking-active", hot_keys.is_active(now).into());
    pair(reply, b"sample-ratio", options.sample_ratio as u64);
    reply.bulk(b"selected-slots");
    reply.array(slots.len());
    for SlotRange { first, last } in slots {
        let ends: &[u16] = if first == last { &[first] } else { &[first, last] };
        reply.array(ends.len());
        ends.iter().for_each(|slot| reply.integer((*slot).into()));
    }
    figures.for_each(|(_, name, figure)| pair(reply, name.as_bytes(), *figure));
    for (_, name, keys) in rankings {
        reply.bulk(name.as_bytes());
        reply.array(2 * keys.len());
        keys.iter().for_each(|(key, figure)| pair(reply, key, *figure));
    }
}

fn pair(reply: &mut dyn Reply, name: &[u8], figure: u64) {
    reply.bulk(name);
    reply.integer(i64::try_from(figure).unwrap_or(i64::MAX));
}

/// Joins consecutive slots.
fn runs(slots: &BTreeSet<u16>) -> Vec<SlotRange> {
    let mut runs: Vec<SlotRange> = Vec::new();
    for &slot in slots {
        match runs.last_mut() {
            Some(run) if run.last + 1 == slot => run.last = slot,
            Some(_) | None => runs.push(SlotRange {
                first: slot,
                last: slot,
            }),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::commands::harness::Server;

    #[test]
    fn wrong_options_start_nothing() {
        let mut server = Server::new();
        for (options, error) in [
            ("", "METRICS parameter is required"),
            ("METRICS 3 CPU NET CPU", "METRICS count must be > 0 and <= 2"),
            (
                "METRICS 2 CPU",
                "METRICS count does not match number of metric types provided",
            ),
            (
                "METRICS 2 CPU DISK",
                "METRICS no valid metrics passed. Supported: CPU|NET",
            ),
            ("METRICS 1 CPU COUNT 65", "COUNT must be between 1 and 64"),
            ("METRICS 1 CPU COUNT", "syntax error"),
            ("METRICS 1 CPU DURATION 0", "DURATION must be between 1 and 1000000"),
            ("METRICS 1 CPU SAMPLE 0", "SAMPLE ratio must be positive"),
            ("METRICS 1 CPU SLOTS 2 1", "not enough slot numbers provided"),
            ("METRICS 1 CPU SLOTS 1 16384", "Invalid or out of range slot"),
            ("METRICS 1 CPU SLOTS 1 9000", "slot 9000 not handled by this node"),
        ] {
            let reply = server.run(&format!("HOTKEYS START {options}"));
            assert_eq!(reply, format!("(error) ERR {error}"));
        }
        server.check(&[("HOTKEYS GET", "(nil)"), ("HOTKEYS STOP", "(nil)")]);
    }

    #[test]
    fn tracking_ends_after_its_duration_and_its_results_stay_until_reset() {
        let mut server = Server::new();
        server.check(&[
            ("HOTKEYS START METRICS 1 NET DURATION 1 SLOTS 3 9 1 2", "OK"),
            (
                "HOTKEYS START METRICS 1 CPU",
                "(error) ERR hotkey tracking session already in progress",
            ),
            (
                "HOTKEYS RESET",
                "(error) ERR hotkey tracking session in progress, stop tracking first",
            ),
        ]);
        server.clock.advance(Duration::from_millis(1500));
        server.replica.renew_for_tests();
        let report = "[[\"tracking-active\" (integer) 0 \"sample-ratio\" (integer) 1 \
            \"selected-slots\" [[(integer) 1 (integer) 2] [(integer) 9]] \
            \"all-commands-selected-slots-us\" (integer) 0 \"all-commands-all-slots-us\" (integer) 0 \
            \"net-bytes-all-commands-selected-slots\" (integer) 0 \"net-bytes-all-commands-all-slots\" (integer) 0 \
            \"collection-start-time-unix-ms\" (integer) 1700000000000 \"collection-duration-ms\" (integer) 1000 \
            \"total-net-bytes\" (integer) 0 \"by-net-bytes\" []]]";
        server.check(&[
            ("HOTKEYS STOP", "(nil)"),
            ("HOTKEYS GET", report),
            ("HOTKEYS RESET", "OK"),
            ("HOTKEYS GET", "(nil)"),
        ]);
    }
}

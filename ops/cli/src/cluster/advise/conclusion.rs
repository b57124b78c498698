//! Advice in sentences. Names each reason to doubt it that the sample shows.

use std::time::Duration;

use tenure_simulator::Advice;

use super::LOCAL;
use crate::output::size;

/// Part of the misses that twice the memory must avoid to be mentioned, in percent.
const GAIN_PERCENT_MIN: u64 = 3;

/// Number of times that evictions must replace the memory until other policies have learned which keys to keep. With published traces,
/// less hid up to all of their gain.
const TURNOVERS_MIN: u64 = 5;

/// Number of sampled keys below which the figures are rough.
const KEYS_MIN: usize = 1_000;

/// Difference between simulated and measured misses that is mentioned, in percent of the reads.
const ERROR_PERCENT_MAX: u64 = 2;

/// Cluster and sample that the advice is about.
pub(super) struct Subject<'a> {
    pub(super) cluster: &'a str,
    pub(super) duration: Duration,
    /// Number of reads, including those of the warm-up.
    pub(super) reads: u64,
    /// Whether the memory or the policy was changed during the sample.
    pub(super) has_changed: bool,
    /// Whether the present policy evicts anything.
    pub(super) evicts: bool,
}

/// Describes the sample.
pub(super) fn summary(advice: &Advice, subject: &Subject<'_>) -> String {
    let sampled = match advice.weight {
        1 => format!("all {} keys", count(advice.keys as u64)),
        weight => format!("{} keys, 1 in {}", count(advice.keys as u64), count(weight)),
    };
    let has_warm_up = subject.reads > advice.report.requests;
    let after = if has_warm_up { " after the warm-up" } else { "" };
    format!(
        "Sampled {sampled}, for {}. Of {} reads{after}, {} % missed.",
        duration(subject.duration),
        count(advice.report.requests),
        share(advice.measured_misses, advice),
    )
}

/// Returns the advice, then the doubts.
pub(super) fn conclusion(advice: &Advice, subject: &Subject<'_>) -> Vec<String> {
    let (report, cluster) = (&advice.report, subject.cluster);
    let (policy, present) = (&report.rows[advice.row], advice.misses(0));
    let (name, memory_bytes) = (&policy.policy, report.cache_bytes[advice.column]);
    let gain = |misses: u64| (present.saturating_sub(misses) * 100 + present / 2) / present.max(1);
    let saving = advice.enough_memory_bytes.map(|bytes| {
        let (less, now) = (exact_size(bytes), exact_size(memory_bytes));
        format!("{less} would do as well as {now} today")
    });
    let mut lines = Vec::new();
    if subject.has_changed {
        return vec![format!(
            "The memory or the policy of {cluster} was changed during the sample. Take another one."
        )];
    } else if !subject.evicts && !advice.is_full {
        return vec![format!(
            "{cluster} evicts nothing, and has room. Keep noeviction unless all of its keys may be lost."
        )];
    } else if !subject.evicts {
        lines.push(format!(
            "{cluster} evicts nothing and is full, so writes are refused. Give it more memory, or a policy if all of its keys may be lost."
        ));
    }
    match (advice.is_gain, saving) {
        (true, saving) => {
            let saving = saving.map(|saving| format!("; with it, {saving}")).unwrap_or_default();
            lines.push(format!(
                "{name} would miss {} % less{saving}.",
                gain(advice.misses(advice.row))
            ));
        }
        (false, Some(saving)) => lines.push(format!("No policy would miss clearly less than {name}; {saving}.")),
        (false, None) => lines.push(format!("No policy would miss clearly less than {name}.")),
    }
    let twice = report.cache_bytes.iter().position(|bytes| *bytes == 2 * memory_bytes);
    if let Some(twice) = twice.map(|column| policy.misses[column])
        && gain(twice) >= gain(advice.misses(advice.row)) + GAIN_PERCENT_MIN
    {
        let (more, gain) = (exact_size(2 * memory_bytes), gain(twice));
        lines.push(format!(
            "With {name} and {more}, {cluster} would miss {gain} % less than today."
        ));
    }
    if advice.is_gain && !name.starts_with(LOCAL) {
        lines.push(format!(
            "To change the policy: tenure cluster update {cluster} --eviction-policy {name}"
        ));
    }
    if advice.enough_memory_bytes.is_some() {
        lines.push(
            "Less memory deletes keys, also those that are read rarely. Sample the busiest hours before you lower it."
                .to_owned(),
        );
    }
    lines.extend(doubts(advice, subject, memory_bytes));
    lines
}

fn doubts(advice: &Advice, subject: &Subject<'_>, memory_bytes: u64) -> Vec<String> {
    let mut lines = Vec::new();
    if (1..memory_bytes.saturating_mul(TURNOVERS_MIN)).contains(&advice.evicted_bytes) {
        let percent = (advice.evicted_bytes * 100 / memory_bytes).max(1);
        let seconds = subject.duration.as_secs().max(1) * 2 * TURNOVERS_MIN * 100 / percent;
        let unit = if seconds > 3_600 { 3_600 } else { 60 };
        let longer = duration(Duration::from_secs(seconds.next_multiple_of(unit))).replace(' ', "");
        let times = format!("{}.{:02}", percent / 100, percent % 100);
        lines.push(format!(
            "The sample is short: evictions replaced the memory only {times} times."
        ));
        lines.push(format!(
            "Other policies and more memory may gain more than shown. Try --for {longer}."
        ));
    }
    if advice.weight > 1 && advice.keys < KEYS_MIN {
        lines.push("The figures are rough, because few keys were sampled. Try more --accesses.".to_owned());
    }
    if advice.misses(0).abs_diff(advice.measured_misses) * 100 > advice.report.requests * ERROR_PERCENT_MAX {
        lines.push(format!(
            "The present settings miss {} % in the simulation, but {} % in the cluster. Compare the figures only with each other.",
            share(advice.misses(0), advice),
            share(advice.measured_misses, advice),
        ));
    }
    lines
}

/// Formats misses in percent of the reads, with two decimals.
fn share(misses: u64, advice: &Advice) -> String {
    let reads = advice.report.requests.max(1);
    let hundredths = (misses * 10_000 + reads / 2) / reads;
    format!("{}.{:02}", hundredths / 100, hundredths % 100)
}

/// Formats a size as `--memory` takes it, without decimals.
fn exact_size(bytes: u64) -> String {
    match bytes.is_multiple_of(1 << 30) {
        true => size::text(bytes),
        false => format!("{}MiB", bytes.div_ceil(1 << 20)),
    }
}

/// Formats a number with commas between thousands.
pub(super) fn count(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", count(number / 1_000), number % 1_000),
    }
}

/// Formats a duration in whole seconds.
pub(super) fn duration(duration: Duration) -> String {
    humantime::format_duration(Duration::from_secs(duration.as_secs())).to_string()
}

#[cfg(test)]
mod tests {
    use tenure_simulator::{Report, Row};

    use super::*;

    const SUBJECT: Subject<'_> = Subject {
        cluster: "shop",
        duration: Duration::from_secs(600),
        reads: 2_000_000,
        has_changed: false,
        evicts: true,
    };

    fn advice() -> Advice {
        let row = |policy: &str, misses: [u64; 3]| Row {
            policy: policy.to_owned(),
            misses: misses.to_vec(),
        };
        Advice {
            report: Report {
                requests: 1_000_000,
                cache_bytes: vec![512 << 20, 1 << 30, 2 << 30],
                rows: vec![
                    row("allkeys-lru", [260_000, 200_000, 150_000]),
                    row("allkeys-s3fifo", [210_000, 164_000, 140_000]),
                ],
            },
            measured_misses: 201_050,
            keys: 40_000,
            weight: 16,
            column: 1,
            row: 1,
            is_gain: true,
            is_full: true,
            enough_memory_bytes: Some(600 << 20),
            evicted_bytes: 5 << 30,
        }
    }

    #[test]
    fn the_conclusion_names_the_gain_the_saving_and_the_command() {
        assert_eq!(
            summary(&advice(), &SUBJECT),
            "Sampled 40,000 keys, 1 in 16, for 10m. Of 1,000,000 reads after the warm-up, 20.11 % missed."
        );
        assert_eq!(
            conclusion(&advice(), &SUBJECT),
            [
                "allkeys-s3fifo would miss 18 % less; with it, 600MiB would do as well as 1GiB today.",
                "With allkeys-s3fifo and 2GiB, shop would miss 30 % less than today.",
                "To change the policy: tenure cluster update shop --eviction-policy allkeys-s3fifo",
                "Less memory deletes keys, also those that are read rarely. Sample the busiest hours before you lower it.",
            ]
        );
    }

    #[test]
    fn a_short_small_or_unexplained_sample_is_doubted() {
        let advice = Advice {
            evicted_bytes: 1 << 28,
            keys: 999,
            measured_misses: 230_000,
            ..advice()
        };
        let [short, longer, small, unexplained] = &conclusion(&advice, &SUBJECT)[4..] else {
            panic!("a doubt is missing");
        };
        assert!(
            short.contains("only 0.25 times") && longer.ends_with("Try --for 7h."),
            "{short}"
        );
        assert!(small.contains("few keys"), "{small}");
        assert!(
            unexplained.contains("20.00 % in the simulation, but 23.00 %"),
            "{unexplained}"
        );
    }

    #[test]
    fn a_cluster_that_evicts_nothing_or_was_changed_is_warned_first() {
        let (evicts, has_changed, is_full) = (false, true, false);
        let (database, changed) = (Subject { evicts, ..SUBJECT }, Subject { has_changed, ..SUBJECT });
        assert!(conclusion(&advice(), &database)[0].contains("writes are refused"));
        assert!(
            conclusion(&Advice { is_full, ..advice() }, &database)
                .concat()
                .ends_with("may be lost.")
        );
        assert!(conclusion(&advice(), &changed).concat().ends_with("Take another one."));
    }
}

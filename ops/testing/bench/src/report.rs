//! Formats the results as Markdown tables, as in ops/docs/design/benchmarks.
//! Ratios are always shown with the measurements behind them. Missing measurements are left out.

use std::collections::BTreeSet;
use std::fmt::Write;

use crate::compare::{Compared, Sample};
use crate::figures::Spread;
use crate::load::Load;
use crate::server::Kind;
use crate::target::{BYTES_PER_KEY, Measure, THREE_COPIES};

/// Formats all tables.
pub(crate) fn tables(compared: &Compared) -> String {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = conditions(&mut text, compared);
    let _ = targets(&mut text, compared);
    let _ = loads(&mut text, compared);
    let _ = curves(&mut text, compared);
    let _ = throttled(&mut text, compared);
    let _ = bytes_per_key(&mut text, compared);
    text
}

fn conditions(text: &mut String, compared: &Compared) -> std::fmt::Result {
    let machine = &compared.machine;
    let gibibytes = machine.memory_bytes >> 30;
    writeln!(text, "Command: `{}`\n", compared.command)?;
    writeln!(
        text,
        "Machine: {} CPUs ({}), {gibibytes} GiB, Linux {}. Load average before {}, after {}. Scheduling class of this program: {}.",
        machine.cpus,
        machine.cpu_model,
        machine.kernel,
        machine.load_average,
        compared.load_average_after,
        machine.scheduling
    )?;
    let others: Vec<_> = compared
        .others
        .iter()
        .map(|(name, cpu)| format!("{name} {cpu:.1} s"))
        .collect();
    let others = if others.is_empty() {
        "none".to_owned()
    } else {
        others.join(", ")
    };
    writeln!(
        text,
        "Other processes, with their CPU time (excluding those that ended): {others}.\n"
    )?;
    for version in &compared.versions {
        writeln!(text, "- {version}")?;
    }
    for idle in &compared.idle {
        let scheduling: Vec<_> = idle
            .scheduling
            .iter()
            .map(|(name, classes)| format!("{name} {classes}"))
            .collect();
        writeln!(
            text,
            "- {}, idle: {:.3} CPU seconds per second; threads: {}",
            idle.kind,
            idle.cpu,
            scheduling.join("; ")
        )?;
    }
    writeln!(
        text,
        "\n{} rounds, each measurement over about {} s.\n",
        compared.rounds, compared.figure_seconds
    )
}

fn targets(text: &mut String, compared: &Compared) -> std::fmt::Result {
    if compared.samples.is_empty() && compared.three_copies.is_empty() {
        return Ok(());
    }
    writeln!(
        text,
        "| # | load | server | against | ratio (lowest to highest) | target | | processor time per request, µs |"
    )?;
    writeln!(text, "|---|---|---|---|---|---|---|---|")?;
    for target in &compared.targets {
        let (figure, sign, suffix): (fn(&Sample) -> f64, _, _) = match target.measure {
            Measure::Throughput => (|sample| sample.seen.per_second, "≥", ""),
            Measure::P50 => (|sample| sample.seen.p50_millis, "≤", ", median latency"),
            Measure::Cpu => (
                |sample| sample.server_micros(|index, _| index == 0),
                "≤",
                ", processor time",
            ),
        };
        let [ours, theirs] = [target.ours, target.against].map(|kind| samples(compared, target.load, kind));
        let ratios = ours
            .iter()
            .zip(&theirs)
            .map(|(ours, theirs)| figure(ours) / figure(theirs));
        let Some(ratio) = Spread::of(ratios) else { continue };
        let (wanted, verdict) = match target.ratio {
            Some(wanted) => (
                format!("{sign} {wanted:.2}"),
                verdict(target.is_reached_by(ratio.median)),
            ),
            None => Default::default(),
        };
        let [our_micros, their_micros] =
            [ours, theirs].map(|of| median(&of, |sample| sample.server_micros(|_, _| true)));
        writeln!(
            text,
            "| {:?} | {}{suffix} | {} | {} | {} | {wanted} | {verdict} | {our_micros:.1} against {their_micros:.1} |",
            target.section,
            target.load,
            target.ours,
            target.against,
            spread(ratio),
        )?;
    }
    for (pipeline, wanted) in THREE_COPIES {
        let of = compared.three_copies.iter().filter(|round| round.pipeline == pipeline);
        if let Some(ratio) = Spread::of(of.map(|round| round.tenure_per_second / round.valkey_per_second)) {
            writeln!(
                text,
                "| S5 | SET, c50 P{pipeline}, no TLS | Tenure | Valkey, 3 copies, WAITAOF 1 2 | {} | ≥ {wanted:.2} | {} | |",
                spread(ratio),
                verdict(ratio.median >= wanted)
            )?;
        }
    }
    writeln!(text)
}

fn verdict(is_reached: bool) -> &'static str {
    if is_reached { "reached" } else { "**missed**" }
}

fn loads(text: &mut String, compared: &Compared) -> std::fmt::Result {
    let measured: BTreeSet<_> = compared
        .samples
        .iter()
        .map(|sample| (sample.load, sample.kind))
        .collect();
    if measured.is_empty() {
        return Ok(());
    }
    writeln!(
        text,
        "Processor time is in µs per request: of the process that executes it, of the log nodes, of all other processes of the server, \
         and of redis-benchmark.\n"
    )?;
    writeln!(
        text,
        "| load | server | thousand/s (lowest to highest) | p50 ms | p99 ms | primary | log | others | client |"
    )?;
    writeln!(text, "|---|---|---|---|---|---|---|---|---|")?;
    for (load, kind) in measured {
        let of = samples(compared, load, kind);
        let Some(rate) = Spread::of(of.iter().map(|sample| sample.seen.per_second / 1000.0)) else {
            continue;
        };
        let micros = |selects: fn(usize, &str) -> bool| median(&of, |sample| sample.server_micros(selects));
        writeln!(
            text,
            "| {load} | {kind} | {:.1} ({:.1} to {:.1}) | {:.3} | {:.3} | {:.2} | {:.2} | {:.2} | {:.2} |",
            rate.median,
            rate.min,
            rate.max,
            median(&of, |sample| sample.seen.p50_millis),
            median(&of, |sample| sample.seen.p99_millis),
            micros(|index, _| index == 0),
            micros(|_, name| name.starts_with("log-")),
            micros(|index, name| index > 0 && !name.starts_with("log-")),
            median(&of, Sample::load_micros),
        )?;
    }
    writeln!(text)
}

fn curves(text: &mut String, compared: &Compared) -> std::fmt::Result {
    let Some(first) = compared.curves.first() else {
        return Ok(());
    };
    writeln!(
        text,
        "S7: median and 99th percentile in ms, at a part of the server's own peak rate.\n"
    )?;
    write!(text, "| load | server | peak, thousand/s |")?;
    first
        .points
        .iter()
        .try_for_each(|point| write!(text, " {} % |", point.percent))?;
    writeln!(text, "\n|---|---|---|{}", "---|".repeat(first.points.len()))?;
    for curve in &compared.curves {
        write!(text, "| {} | {} | {:.1} |", curve.mix, curve.kind, curve.peak / 1000.0)?;
        for point in &curve.points {
            write!(text, " {:.2}, {:.2} |", point.p50_millis, point.p99_millis)?;
        }
        writeln!(text)?;
    }
    writeln!(text)
}

fn throttled(text: &mut String, compared: &Compared) -> std::fmt::Result {
    let micros = |kind, is_plugin| {
        let of = compared
            .throttled
            .iter()
            .filter(move |of| of.kind == kind && of.is_plugin == is_plugin);
        of.map(|of| of.micros)
    };
    let Some(plugin) = Spread::of(micros(Kind::Tenure, true)) else {
        return Ok(());
    };
    writeln!(
        text,
        "S16, target < 1: time per call by `INFO commandstats`. `CL.THROTTLE` takes {} µs.\n",
        spread(plugin)
    )?;
    writeln!(
        text,
        "| the same in Lua | µs | ratio of the plugin to it | |\n|---|---|---|---|"
    )?;
    for kind in [Kind::Tenure, Kind::Valkey, Kind::Redis] {
        let ratios = micros(Kind::Tenure, true)
            .zip(micros(kind, false))
            .map(|(ours, theirs)| ours / theirs);
        if let Some((script, ratio)) = Spread::of(micros(kind, false)).zip(Spread::of(ratios)) {
            let verdict = verdict(ratio.median < 1.0);
            writeln!(text, "| {kind} | {} | {} | {verdict} |", spread(script), spread(ratio))?;
        }
    }
    writeln!(text)
}

fn bytes_per_key(text: &mut String, compared: &Compared) -> std::fmt::Result {
    if compared.bytes_per_key.is_empty() {
        return Ok(());
    }
    writeln!(
        text,
        "S10, target ≤ {BYTES_PER_KEY:.2}: growth of the process per key, and growth of the memory that the \
         server accounts for. Other servers run in cluster mode.\n"
    )?;
    writeln!(
        text,
        "| keys | server | bytes per key | accounted | ratio of Tenure to it | |"
    )?;
    writeln!(text, "|---|---|---|---|---|---|")?;
    for found in &compared.bytes_per_key {
        let ours = compared
            .bytes_per_key
            .iter()
            .find(|ours| ours.kind == Kind::Tenure && ours.shape == found.shape);
        let ratio = ours
            .filter(|_| found.kind != Kind::Tenure)
            .map(|ours| ours.resident / found.resident);
        let ratio_text = ratio.map_or_else(String::new, |ratio| format!("{ratio:.2}"));
        let verdict = ratio.map_or("", |ratio| verdict(ratio <= BYTES_PER_KEY));
        writeln!(
            text,
            "| {} × {} | {} | {:.1} | {:.1} | {ratio_text} | {verdict} |",
            found.keys, found.shape, found.kind, found.resident, found.accounted
        )?;
    }
    writeln!(text)
}

/// Returns the results of a load on a server, in the order of the rounds.
fn samples(compared: &Compared, load: Load, kind: Kind) -> Vec<&Sample> {
    let samples = compared.samples.iter();
    samples
        .filter(|sample| sample.load == load && sample.kind == kind)
        .collect()
}

fn median(samples: &[&Sample], figure: impl Fn(&Sample) -> f64) -> f64 {
    Spread::of(samples.iter().copied().map(figure)).map_or(f64::NAN, |spread| spread.median)
}

fn spread(of: Spread) -> String {
    format!("{:.2} ({:.2} to {:.2})", of.median, of.min, of.max)
}

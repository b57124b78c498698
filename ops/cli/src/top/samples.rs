//! Samples in the text format of Prometheus, with their rates between two scrapes of one process.
//! A counter that was reset has no negative rate. Invalid lines are skipped, and no input causes a panic.

use std::collections::BTreeMap;

/// Sample of a metric.
pub(super) struct Sample<'a> {
    /// Name of the process that was scraped.
    pub(super) process: &'a str,
    pub(super) name: &'a str,
    /// Labels: the text between the braces.
    labels: &'a str,
    pub(super) value: f64,
    /// Growth per second since the previous scrape. 0 in the first scrape of a process.
    pub(super) per_second: f64,
}

impl<'a> Sample<'a> {
    /// Returns the value of a label, or an empty text if the sample does not have it.
    pub(super) fn label(&self, wanted: &str) -> &'a str {
        let mut rest = self.labels;
        while let Some((name, quoted)) = rest.split_once("=\"") {
            let mut is_escaped = false;
            let end = quoted.find(|letter| {
                let ends = letter == '"' && !is_escaped;
                is_escaped = letter == '\\' && !is_escaped;
                ends
            });
            let Some((value, after)) = end.and_then(|end| quoted.split_at_checked(end)) else {
                break;
            };
            if name == wanted {
                return value;
            }
            rest = after.trim_start_matches(['"', ',', ' ']);
        }
        ""
    }
}

/// Parses a scrape of a process. `before` is the previous scrape, and the seconds between the two.
pub(super) fn read<'a>(process: &'a str, now: &'a str, before: Option<(&str, f64)>) -> Vec<Sample<'a>> {
    let (text, seconds) = before.unwrap_or((now, 1.0));
    let old: BTreeMap<&str, f64> = text.lines().filter_map(series).collect();
    let sample = |(series, value): (&'a str, f64)| {
        // A new series has counted from 0, and so has one that is smaller now.
        let old = old.get(series).copied().filter(|old| *old <= value);
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        Sample {
            process,
            name,
            labels,
            value,
            per_second: (value - old.unwrap_or(0.0)) / seconds,
        }
    };
    now.lines().filter_map(series).map(sample).collect()
}

/// Parses a line into the series, which is the name with its labels, and the value.
fn series(line: &str) -> Option<(&str, f64)> {
    let end = match line.rfind('}') {
        Some(brace) => brace + 1,
        None => line.find(' ')?,
    };
    let (series, rest) = line.split_at(end);
    // A timestamp may follow the value.
    let value = rest.split_whitespace().next()?.parse().ok()?;
    (!line.starts_with('#')).then_some((series, value))
}

/// Group of samples, such as those of one cluster.
#[derive(Default)]
pub(super) struct Samples<'a>(Vec<&'a Sample<'a>>);

impl<'a> FromIterator<&'a Sample<'a>> for Samples<'a> {
    fn from_iter<I: IntoIterator<Item = &'a Sample<'a>>>(samples: I) -> Self {
        Self(samples.into_iter().collect())
    }
}

impl<'a> Samples<'a> {
    pub(super) fn iter(&self) -> impl Iterator<Item = &'a Sample<'a>> {
        self.0.iter().copied()
    }

    pub(super) fn by<K: Ord>(&self, key: impl Fn(&'a Sample<'a>) -> K) -> BTreeMap<K, Self> {
        let mut parts: BTreeMap<K, Self> = BTreeMap::new();
        for sample in self.iter() {
            parts.entry(key(sample)).or_default().0.push(sample);
        }
        parts
    }

    pub(super) fn named(&self, name: &str) -> Self {
        self.iter().filter(|sample| sample.name == name).collect()
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.iter().any(|sample| sample.name == name)
    }

    pub(super) fn sum(&self, name: &str) -> f64 {
        self.named(name).iter().fold(0.0, |sum, sample| sum + sample.value)
    }

    pub(super) fn max(&self, name: &str) -> f64 {
        self.named(name).iter().fold(0.0, |max, sample| sample.value.max(max))
    }

    /// Returns the growth per second of all samples with this name together.
    pub(super) fn rate(&self, name: &str) -> f64 {
        self.named(name).iter().fold(0.0, |sum, sample| sum + sample.per_second)
    }

    /// Returns a quantile of the values since the previous scrape, estimated like `histogram_quantile` of Prometheus.
    /// The samples are buckets of one histogram, or of several with the same bounds. Returns `None` if there are no
    /// values.
    pub(super) fn quantile(&self, share: f64) -> Option<f64> {
        let bucket = |sample: &Sample<'_>| Some((sample.label("le").parse().ok()?, sample.per_second));
        let mut buckets: Vec<(f64, f64)> = self.iter().filter_map(bucket).collect();
        buckets.sort_by(|one, other| one.0.total_cmp(&other.0));
        let all: f64 = buckets
            .iter()
            .filter(|(bound, _)| bound.is_infinite())
            .map(|(_, count)| count)
            .sum();
        let (mut lower, mut below) = (0.0, 0.0);
        for same in buckets.chunk_by(|one, other| one.0 == other.0) {
            let (upper, count) = (same[0].0, same.iter().fold(0.0, |sum, (_, count)| sum + count));
            if count > below && count >= share * all {
                let within = (share * all - below) / (count - below);
                return Some(if upper.is_finite() {
                    lower + (upper - lower) * within
                } else {
                    lower
                });
            }
            (lower, below) = (upper, count);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_lines_are_skipped() {
        let text = "# HELP a {b} 1\na 1\nb{x=\"}\\\" ,y=\\\\\",y=\"2\"} 2.5 1700000000\nc{x=\"1\nd\n\ne{} +Inf\n} 1\nf{=\"é} 1\n";
        let samples = read("", text, None);
        let found: Vec<_> = samples.iter().map(|sample| (sample.name, sample.value)).collect();
        assert_eq!(
            found,
            [("a", 1.0), ("b", 2.5), ("e", f64::INFINITY), ("}", 1.0), ("f", 1.0)]
        );
        assert_eq!(samples[1].label("x"), "}\\\" ,y=\\\\");
        assert_eq!((samples[1].label("y"), samples[1].label("z")), ("2", ""));
    }

    #[test]
    fn a_counter_that_was_reset_has_no_negative_rate() {
        for (before, now, per_second) in [
            (Some("a 10"), "a 30", 10.0),
            (Some("a 10"), "a 6", 3.0),
            (Some("b 10"), "a 6", 3.0),
            (None, "a 6", 0.0),
        ] {
            let samples = read("", now, before.map(|text| (text, 2.0)));
            assert_eq!(samples[0].per_second, per_second, "{before:?} {now}");
        }
    }

    #[test]
    fn quantiles_equal_those_of_prometheus() {
        for (share, buckets, expected) in [
            (0.5, "a{le=\"1\"} 0\na{le=\"2\"} 10\na{le=\"+Inf\"} 10", Some(1.5)),
            (0.99, "a{le=\"+Inf\"} 10\na{le=\"2\"} 5\na{le=\"1\"} 5", Some(2.0)),
            (
                0.5,
                "a{le=\"1\"} 1\na{le=\"+Inf\"} 1\na{x=\"\",le=\"1\"} 3\na{x=\"\",le=\"+Inf\"} 7",
                Some(1.0),
            ),
            (0.5, "a{le=\"1\"} 0\na{le=\"+Inf\"} 0", None),
            (0.5, "a{le=\"+Inf\"} NaN", None),
            (0.5, "a 1", None),
        ] {
            let samples = read("", buckets, Some(("", 1.0)));
            let found = samples.iter().collect::<Samples<'_>>().quantile(share);
            assert_eq!(found, expected, "{share} {buckets}");
        }
    }
}

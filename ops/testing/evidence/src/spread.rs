//! Summary of several durations: median, 90th percentile and maximum.

use std::fmt;
use std::time::Duration;

use crate::platform::TIMEOUT;

/// Summary of several durations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Spread {
    pub(crate) median: Duration,
    pub(crate) p90: Duration,
    pub(crate) max: Duration,
}

impl Spread {
    /// Returns the nearest-rank percentiles, so each is one of the durations. Returns `None` without durations.
    pub(crate) fn of(mut figures: Vec<Duration>) -> Option<Self> {
        figures.sort_unstable();
        let rank = |percent: usize| {
            let rank = (figures.len() * percent).div_ceil(100);
            figures.get(rank.max(1) - 1).copied()
        };
        Some(Self {
            median: rank(50)?,
            p90: rank(90)?,
            max: rank(100)?,
        })
    }
}

/// Formats the durations in milliseconds, as columns of a Markdown table.
impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { median, p90, max } = self;
        write!(
            f,
            "{} | {} | {}",
            format_millis(*median),
            format_millis(*p90),
            format_millis(*max)
        )
    }
}

/// Formats a duration in milliseconds. At the timeout, the failover may not have completed.
fn format_millis(figure: Duration) -> String {
    if figure < TIMEOUT {
        figure.as_millis().to_string()
    } else {
        format!("> {} s", TIMEOUT.as_secs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spread(figures: impl IntoIterator<Item = u64>) -> Option<String> {
        Spread::of(figures.into_iter().map(Duration::from_millis).collect()).map(|spread| spread.to_string())
    }

    #[test]
    fn percentiles_are_measured_values() {
        assert_eq!(spread((1..=50).rev()).unwrap(), "25 | 45 | 50");
        assert_eq!(spread([7]).unwrap(), "7 | 7 | 7");
        assert_eq!(spread([3, 1]).unwrap(), "1 | 3 | 3");
        assert_eq!(spread([]), None);
    }

    #[test]
    fn timeouts_are_marked() {
        assert_eq!(spread([1700, 1800, 60_000]).unwrap(), "1800 | > 60 s | > 60 s");
    }
}

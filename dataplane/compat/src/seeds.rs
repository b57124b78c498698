//! Seeds of a random test, chosen by the environment.
//! Without a variable every run has the same seeds, so CI fails only for a change, never for bad luck. `cargo xtask soak` tries new ones.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// Returns consecutive seeds, by default from 1 to `count`.
///
/// - `TENURE_SEED` is the first seed. Without the other variables it is the only one.
/// - `TENURE_SEEDS` is the number of seeds.
/// - `TENURE_MINUTES` is the time after which there are no more seeds.
pub fn seeds(count: u64) -> Result<impl Iterator<Item = u64>> {
    let (first, minutes) = (number("TENURE_SEED")?, number("TENURE_MINUTES")?);
    let count = match (number("TENURE_SEEDS")?, minutes, first) {
        (Some(count), _, _) => count,
        (None, Some(_), _) => u64::MAX,
        (None, None, Some(_)) => 1,
        (None, None, None) => count,
    };
    let (first, begun) = (first.unwrap_or(1), Instant::now());
    let has_time = move |_: &u64| minutes.is_none_or(|minutes| begun.elapsed() < Duration::from_mins(minutes));
    Ok((first..first.saturating_add(count)).take_while(has_time))
}

fn number(variable: &str) -> Result<Option<u64>> {
    let number = std::env::var(variable).ok().map(|text| text.parse());
    number
        .transpose()
        .with_context(|| format!("{variable} is not a number"))
}

//! Repeats a measurement until there are enough results. Continues after existing results, and retries after errors.
//! Runs that could not be measured are saved with the reason. After a few of them, it gives up.

use std::ops::Range;

use anyhow::{Result, ensure};

use crate::results::Entry;
use crate::scenario::Scenario;
use crate::{Settings, print_progress};

const MISHAPS_MAX: usize = 3;

/// Measures until there are `wanted` results. `count` returns the number of existing results. `measure` produces the
/// results with the given numbers, or some of them.
pub(crate) async fn until_complete(
    settings: &Settings,
    scenario: Scenario,
    wanted: usize,
    count: impl Fn() -> Result<usize>,
    measure: impl AsyncFn(Range<usize>) -> Result<()>,
) -> Result<()> {
    let mut mishaps = 0;
    loop {
        let done = count()?;
        if done >= wanted {
            return Ok(());
        }
        print_progress(&format!("{scenario}: {done} of {wanted} runs are complete, starting"));
        let Err(error) = measure(done..wanted).await else {
            continue;
        };
        print_progress(&format!("{scenario}: {error:#}"));
        let mishap = Entry::Mishap(format!("{error:#}"));
        settings.results.append(scenario, settings.profile, &mishap)?;
        mishaps += 1;
        ensure!(
            mishaps < MISHAPS_MAX,
            "{mishaps} runs of {scenario} could not be measured"
        );
    }
}

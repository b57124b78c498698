//! Results of the demo, during its run and at its end: as text of 80 columns, and as JSON.

use std::cell::{OnceCell, RefCell};
use std::time::Duration;

use anyhow::{bail, ensure};
use serde::Serialize;
use tenure_probe::{Moment, Pause};

use super::Fault;
use super::load::{Tally, WRITERS, WRITES_PER_SECOND};

/// Number of bars in a time line.
const BARS: u32 = 60;
const HEIGHTS: [char; 8] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇'];
/// Widths of the first column, and of the others.
const LABEL: usize = 19;
const CELL: usize = 30;

pub(super) struct Report {
    pub(super) start: Moment,
    /// Length of the run if no recovery is slow.
    pub(super) planned: Duration,
    pub(super) tenure: Side,
    pub(super) redis: Option<Side>,
    pub(super) redis_flags: Vec<String>,
}

/// Observations of one database.
pub(super) struct Side {
    pub(super) name: String,
    pub(super) tally: Tally,
    pub(super) trials: RefCell<Vec<Trial>>,
    /// Reason why the test could not go on.
    failure: OnceCell<String>,
}

/// Injected fault. It is blamed for everything until the next one.
pub(super) struct Trial {
    pub(super) fault: Fault,
    pub(super) at: Moment,
    pub(super) lost_before: usize,
    /// `None` if the database has no such process.
    pub(super) killed: Option<String>,
}

/// Report as JSON.
#[derive(Serialize)]
pub(super) struct Document<'a> {
    tenure: Summary<'a>,
    redis: Option<Summary<'a>>,
}

#[derive(Serialize)]
struct Summary<'a> {
    name: &'a str,
    acknowledged: usize,
    /// `None` after a failure, like `lost`: the last count may be out of date.
    found: Option<usize>,
    lost: Option<usize>,
    faults: Vec<Outcome>,
    failure: Option<&'a String>,
}

#[derive(Serialize)]
struct Outcome {
    fault: Fault,
    killed: Option<String>,
    /// Longest time without an acknowledged write. `None` if nothing was killed.
    pause_millis: Option<u128>,
    lost: Option<usize>,
}

impl Report {
    pub(super) fn sides(&self) -> impl Iterator<Item = &Side> {
        [&self.tenure].into_iter().chain(&self.redis)
    }

    /// Fails unless Tenure has recovered from every fault with all writes.
    pub(super) fn verdict(&self) -> anyhow::Result<()> {
        let lost = self.tenure.tally.count.get().lost();
        ensure!(lost == 0, "Tenure has lost {lost} acknowledged writes");
        if let Some(failure) = self.tenure.failure.get() {
            bail!("the test of Tenure has failed: {failure}");
        }
        Ok(())
    }

    pub(super) fn document(&self, now: Moment) -> Document<'_> {
        Document {
            tenure: self.tenure.summary(now),
            redis: self.redis.as_ref().map(|side| side.summary(now)),
        }
    }

    /// Returns the table and the time lines.
    pub(super) fn figures(&self, now: Moment) -> String {
        let summaries = Vec::from_iter(self.sides().map(|side| side.summary(now)));
        let row = |label: &str, cell: &dyn Fn(&Summary<'_>) -> String| {
            let cells = summaries.iter().map(|summary| format!("{:CELL$}", cell(summary)));
            format!("{label:LABEL$}{}", String::from_iter(cells))
                .trim_end()
                .to_owned()
        };
        let mut lines = vec![
            format!("{WRITERS} clients write numbered keys, while processes are killed with kill -9."),
            String::new(),
            row("WRITES", &|summary| summary.name.to_owned()),
            row("acknowledged", &|summary| grouped(summary.acknowledged)),
            row("still there", &|summary| if_known(summary.found)),
            row("lost", &|summary| if_known(summary.lost)),
            String::new(),
            "KILLED".to_owned(),
        ];
        for (index, fault) in Fault::ALL.into_iter().enumerate() {
            let cell = |summary: &Summary<'_>| summary.faults.get(index).map(Outcome::text).unwrap_or_default();
            lines.push(row(&format!("{} {}", index + 1, fault.text()), &cell));
        }
        lines.extend([String::new(), "WRITES PER SECOND".to_owned()]);
        let bar = self.planned.max(now.since(self.start)) / BARS;
        for side in self.sides() {
            lines.push(format!("{:LABEL$}{}", side.name, side.time_line(self.start, bar, now)));
        }
        let mut marks = String::new();
        for (index, trial) in self.tenure.trials.borrow().iter().enumerate() {
            let column = LABEL + bar_at(trial.at.since(self.start), bar);
            marks = format!("{marks:column$}{}", index + 1);
        }
        lines.join("\n") + "\n" + &marks + "\n"
    }

    /// Returns the figures, with what they do and don't show.
    pub(super) fn conclusion(&self, now: Moment) -> String {
        let mut text = format!("\n{}\n", self.figures(now));
        for side in self.sides() {
            let (name, count) = (&side.name, side.tally.count.get());
            let all = grouped(count.acknowledged);
            text += &match (side.failure.get(), count.lost()) {
                (Some(failure), _) => format!("The test of {name} has failed: {failure}.\n"),
                (None, 0) => format!("{name} has kept all {all} acknowledged writes.\n"),
                (None, lost) => format!("{name} has lost {} of {all} acknowledged writes.\n", grouped(lost)),
            };
        }
        text += &match &self.redis {
            None => "\n".to_owned(),
            Some(Side { name, .. }) if self.redis_flags.is_empty() => format!(
                "\n{name} had a replica, Sentinel and its default settings, which save only\n\
                 snapshots. To give it an append-only file: tenure demo -- --appendonly yes\n"
            ),
            Some(Side { name, .. }) => format!("\n{name} had a replica, Sentinel and {}\n", self.redis_flags.join(" ")),
        };
        text + "kill -9 ends processes, but cuts neither power nor network. For those faults,\nsee design/testing.md in the book.\n"
    }
}

impl Side {
    pub(super) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            tally: Tally::default(),
            trials: RefCell::default(),
            failure: OnceCell::new(),
        }
    }

    /// Runs steps unless earlier ones have failed, and notes their failure.
    pub(super) async fn attempt(&self, steps: impl Future<Output = anyhow::Result<()>>) {
        if self.failure.get().is_none()
            && let Err(error) = steps.await
        {
            self.failure.get_or_init(|| format!("{error:#}"));
        }
    }

    fn summary(&self, now: Moment) -> Summary<'_> {
        let (count, trials) = (self.tally.count.get(), self.trials.borrow());
        let (times, lost) = (self.tally.ledger.times(), count.lost());
        let is_known = self.failure.get().is_none();
        let outcome = |(index, trial): (usize, &Trial)| {
            let next = trials.get(index + 1);
            let (end, lost_after) = next.map_or((now, lost), |next| (next.at, next.lost_before));
            let [first, last] = [trial.at, end].map(|moment| times.partition_point(|time| *time <= moment));
            // A pause that has not ended lasts until the end.
            let pause = Pause::longest([&times[first.saturating_sub(1)..last], &[end]].concat(), trial.at);
            Outcome {
                fault: trial.fault,
                killed: trial.killed.clone(),
                pause_millis: trial
                    .killed
                    .as_ref()
                    .map(|_| pause.map_or(0, |pause| pause.length().as_millis())),
                lost: (is_known || next.is_some()).then(|| lost_after.saturating_sub(trial.lost_before)),
            }
        };
        Summary {
            name: &self.name,
            acknowledged: count.acknowledged,
            found: is_known.then_some(count.found),
            lost: is_known.then_some(lost),
            faults: trials.iter().enumerate().map(outcome).collect(),
            failure: self.failure.get(),
        }
    }

    /// Returns a bar for each complete interval. Its height is the share of the planned writes that were acknowledged.
    fn time_line(&self, start: Moment, bar: Duration, now: Moment) -> String {
        let mut writes = vec![0_u32; bar_at(now.since(start), bar)];
        for time in self.tally.ledger.times() {
            if let Some(count) = writes.get_mut(bar_at(time.since(start), bar)) {
                *count += 1;
            }
        }
        let top = HEIGHTS.len() - 1;
        let height = |count: &u32| {
            let filled = Duration::from_secs(1) * *count / WRITES_PER_SECOND;
            // Rounds to the nearest height, but shows a gap only if there was no write.
            let level = bar_at(filled * 2 * u32::try_from(top).unwrap_or(1), bar).div_ceil(2);
            HEIGHTS[level.clamp(usize::from(*count > 0), top)]
        };
        writes.iter().map(height).collect()
    }
}

impl Outcome {
    fn text(&self) -> String {
        let Some(millis) = self.pause_millis else {
            return "has none".to_owned();
        };
        format!(
            "{}.{:02} s pause, {} lost",
            millis / 1000,
            millis % 1000 / 10,
            if_known(self.lost)
        )
    }
}

/// Returns the number of whole bars in a time.
fn bar_at(time: Duration, bar: Duration) -> usize {
    usize::try_from(time.as_nanos() / bar.as_nanos().max(1)).unwrap_or(usize::MAX)
}

fn if_known(number: Option<usize>) -> String {
    number.map_or_else(|| "?".to_owned(), grouped)
}

/// Formats a number with a comma between thousands.
fn grouped(number: usize) -> String {
    match number {
        0..1000 => number.to_string(),
        1000.. => format!("{},{:03}", grouped(number / 1000), number % 1000),
    }
}

#[cfg(test)]
mod tests {
    use tenure_probe::Mode;

    use super::*;
    use crate::demo::load::Count;

    fn at(millis: u64) -> Moment {
        Moment::from_nanos(millis * 1_000_000)
    }

    /// Returns a run of 12 s. Writes stop from 2 to 3.5 s, and from 10 s on.
    fn report(lost: usize) -> Report {
        let tenure = Side::new("Tenure");
        let writer = tenure.tally.ledger.writer("key", Mode::Set);
        for millis in (0..=2000).chain(3500..=10_000).flat_map(|millis| [millis; 2]) {
            writer.begin(at(millis)).acknowledge(at(millis));
        }
        let acknowledged = tenure.tally.ledger.acknowledged();
        let found = acknowledged - lost;
        tenure.tally.count.set(Count { acknowledged, found });
        let trial = |(fault, millis, lost_before)| Trial {
            fault,
            at: at(millis),
            lost_before,
            killed: (fault != Fault::LogLeader).then(String::new),
        };
        let faults = [
            (Fault::Primary, 2000, 0),
            (Fault::LogLeader, 6000, lost / 10),
            (Fault::Everything, 10_000, lost / 10),
        ];
        tenure.trials.replace(faults.map(trial).into());
        Report {
            start: at(0),
            planned: Duration::from_secs(12),
            tenure,
            redis: None,
            redis_flags: Vec::new(),
        }
    }

    #[test]
    fn each_fault_is_blamed_for_its_own_pause_and_losses() {
        let expected = "\
WRITES             Tenure
acknowledged       17,004
still there        15,004
lost               2,000

KILLED
1 the primary      1.50 s pause, 200 lost
2 the log's leader has none
3 everything       2.00 s pause, 1,800 lost

WRITES PER SECOND
Tenure             ▇▇▇▇▇▇▇▇▇▇▁      ▄▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▇▁
                             1                   2                   3";
        let figures = report(2000).figures(at(12_000));
        assert_eq!(
            Vec::from_iter(figures.lines().skip(2).map(str::trim_end)).join("\n"),
            expected
        );
    }

    #[tokio::test]
    async fn the_demo_fails_if_tenure_loses_a_write_or_does_not_recover() {
        assert!(report(1).verdict().is_err());
        let whole = report(0);
        whole.verdict().unwrap();
        whole.tenure.attempt(async { bail!("no write is acknowledged") }).await;
        assert!(whole.verdict().is_err());
        let text = whole.conclusion(at(12_000));
        assert!(
            !text.contains("has kept") && text.contains("still there        ?\n"),
            "{text}"
        );
    }
}

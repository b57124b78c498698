//! Processor time of this process by thread name, and of its children by their kind. The busiest thread limits the speed of a process.
//! Counters never decrease, even if threads end. Each scrape reads `/proc/self/task`, and nothing runs between scrapes.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::sync::{Arc, Mutex, PoisonError};

use prometheus::core::{Collector, Desc};
use prometheus::proto::{Counter, LabelPair, Metric, MetricFamily, MetricType};

use crate::children::{Children, Watched};

const NAME: &str = "tenure_thread_cpu_seconds_total";
const HELP: &str = "Processor time of all threads with the same name.";
const LABEL: &str = "thread";

/// Length of a tick: Linux counts in hundredths of a second on every platform that Tenure runs on.
const TICKS_PER_SECOND: f64 = 100.0;

/// Indexes of fields in a stat file, counted after the name.
const USER_TICKS: usize = 11;
const SYSTEM_TICKS: usize = 12;

/// Collector for the processor time of threads.
pub(super) struct Threads {
    description: Desc,
    children: Children,
    last_scrape: Mutex<LastScrape>,
}

/// State at the last scrape.
#[derive(Debug, Default)]
struct LastScrape {
    threads: BTreeMap<String, Thread>,
    /// Ticks of threads that have ended, by name.
    ended: BTreeMap<String, u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Thread {
    name: String,
    ticks: u64,
}

impl Threads {
    /// Creates a collector for the threads of this process.
    pub(super) fn new(children: Children) -> Result<Self, prometheus::Error> {
        let labels = vec![LABEL.to_owned()];
        Ok(Self {
            description: Desc::new(NAME.to_owned(), HELP.to_owned(), labels, HashMap::new())?,
            children,
            last_scrape: Mutex::default(),
        })
    }
}

impl Collector for Threads {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.description]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut last_scrape = self.last_scrape.lock().unwrap_or_else(PoisonError::into_inner);
        let metrics = last_scrape
            .update(read_threads(&self.children))
            .into_iter()
            .map(|(name, ticks)| {
                let mut label = LabelPair::default();
                label.set_name(LABEL.to_owned());
                label.set_value(name);
                let mut counter = Counter::default();
                counter.set_value(ticks as f64 / TICKS_PER_SECOND);
                let mut metric = Metric::from_label(vec![label]);
                metric.set_counter(counter);
                metric
            });
        let mut family = MetricFamily::default();
        family.set_name(NAME.to_owned());
        family.set_help(HELP.to_owned());
        family.set_field_type(MetricType::COUNTER);
        family.set_metric(metrics.collect());
        vec![family]
    }
}

impl LastScrape {
    /// Returns ticks by name, including those of threads that have ended since the first scrape.
    fn update(&mut self, threads: BTreeMap<String, Thread>) -> BTreeMap<String, u64> {
        for (id, thread) in std::mem::take(&mut self.threads) {
            // An id can be reused for another thread.
            let is_alive = threads
                .get(&id)
                .is_some_and(|now| now.name == thread.name && now.ticks >= thread.ticks);
            if !is_alive {
                *self.ended.entry(thread.name).or_default() += thread.ticks;
            }
        }
        let mut ticks = self.ended.clone();
        for thread in threads.values() {
            *ticks.entry(thread.name.clone()).or_default() += thread.ticks;
        }
        self.threads = threads;
        ticks
    }
}

/// Returns all threads by id, or none if the system does not provide them.
fn read_threads(children: &Children) -> BTreeMap<String, Thread> {
    let Ok(tasks) = fs::read_dir("/proc/self/task") else {
        return BTreeMap::new();
    };
    let thread = |task: std::io::Result<fs::DirEntry>| {
        let task = task.ok()?;
        // A thread that has ended in the meantime has no file.
        let stat = fs::read_to_string(task.path().join("stat")).ok()?;
        Some((task.file_name().into_string().ok()?, parse(&stat)?))
    };
    let child = |child: Arc<Watched>| {
        let ticks = parse(&fs::read_to_string(format!("/proc/{}/stat", child.id)).ok()?)?.ticks;
        let name = child.label.to_owned();
        Some((child.id.to_string(), Thread { name, ticks }))
    };
    let children = children.list().into_iter().filter_map(child);
    tasks.filter_map(thread).chain(children).collect()
}

/// Parses a stat file. The name is in parentheses, and can contain parentheses itself.
fn parse(stat: &str) -> Option<Thread> {
    let (name, fields) = stat.split_once(" (")?.1.rsplit_once(") ")?;
    let fields: Vec<_> = fields.split(' ').collect();
    let ticks = |at: usize| fields.get(at)?.parse::<u64>().ok();
    Some(Thread {
        name: name.to_owned(),
        ticks: ticks(USER_TICKS)? + ticks(SYSTEM_TICKS)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn thread(name: &str, ticks: u64) -> Thread {
        let name = name.to_owned();
        Thread { name, ticks }
    }

    #[test]
    fn the_time_of_an_ended_thread_still_counts() {
        let mut last_scrape = LastScrape::default();
        let mut ticks_after = |threads: &[(&str, Thread)]| {
            let threads = threads.iter().map(|(id, thread)| ((*id).to_owned(), thread.clone()));
            let ticks = last_scrape.update(threads.collect());
            (ticks.get("wal").copied(), ticks.get("reader").copied())
        };
        assert_eq!(
            ticks_after(&[("1", thread("wal", 5)), ("2", thread("reader", 3))]),
            (Some(5), Some(3))
        );
        assert_eq!(ticks_after(&[("1", thread("wal", 6))]), (Some(6), Some(3)));
        // The same id, but another thread.
        assert_eq!(ticks_after(&[("1", thread("reader", 2))]), (Some(6), Some(5)));
        assert_eq!(ticks_after(&[("1", thread("reader", 1))]), (Some(6), Some(6)));
    }

    #[test]
    fn a_thread_name_can_contain_parentheses() {
        let fields = "S 1 1 1 0 -1 4194304 0 0 0 0 40 2 0 0 20 0 1 0 5";
        let stat = format!("77 (a) (b) {fields}");
        assert_eq!(parse(&stat), Some(thread("a) (b", 42)));
        assert_eq!(parse("77 (a) S 1"), None);
        assert!(!read_threads(&Children::default()).is_empty());
    }
}

//! Supervision of a running platform: reports dead processes and new primaries, and restarts processes if requested.
//! Every death is reported with the exit status and the last lines of output. `dev.json` lists the running processes
//! and the primaries that the log reports. A process that keeps dying is restarted at growing intervals. `platform`
//! handles start and stop.

use std::convert::Infallible;
use std::future;
use std::process::ExitStatus;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use tenure_devcluster::{Fleet, State};
use tenure_types::NodeId;
use tokio::time::{Instant, sleep};

use super::folder::Folder;
use super::platform::Platform;
use super::primaries::{Report, StatusQuery};
use super::saved_settings::SavedSettings;
use super::{contract, say};

/// Number of output lines that are shown of a dead process.
const LAST_LINES: usize = 5;
const RESTART_DELAY_MIN: Duration = Duration::from_millis(200);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(10);
/// Run time after which a process counts as stable: its next restart has the shortest delay again.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// Interval between queries for primaries.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);

/// Supervisor of a running platform.
pub(super) struct Supervisor {
    platform: Platform,
    query: StatusQuery,
    respawn: bool,
    events: FuturesUnordered<BoxFuture<'static, Event>>,
}

/// Process of the platform.
#[derive(Debug, Clone, Copy)]
enum Child {
    Log(NodeId),
    Control(NodeId),
    Data(NodeId),
    Snapshot(NodeId),
}

enum Event {
    /// The process has exited. `delay` is the delay before its last start.
    Ended {
        child: Child,
        status: Option<ExitStatus>,
        run_time: Duration,
        delay: Duration,
    },
    /// A restarted process serves, or has died before it did. The death is reported by its own event.
    Settled { child: Child, serves: bool },
    /// The delay before a restart is over.
    RestartDue { child: Child, delay: Duration },
    /// A query for owners and layout has ended, possibly without responses.
    Report(Box<Report>),
}

impl Supervisor {
    pub(super) fn new(platform: Platform, query: StatusQuery, respawn: bool) -> Self {
        Self {
            platform,
            query,
            respawn,
            events: FuturesUnordered::new(),
        }
    }

    /// Watches the processes and the primaries. Never returns, and may be dropped at any time.
    pub(super) async fn watch(&mut self, folder: &Folder, saved: &SavedSettings) -> Infallible {
        for node in self.platform.log.nodes() {
            self.await_end(Child::Log(node), Duration::ZERO);
        }
        for node in self.platform.control.nodes() {
            self.await_end(Child::Control(node), Duration::ZERO);
        }
        for node in self.platform.data.nodes() {
            self.await_end(Child::Data(node), Duration::ZERO);
        }
        for node in self.platform.snapshot.nodes() {
            self.await_end(Child::Snapshot(node), Duration::ZERO);
        }
        self.schedule_query();
        while let Some(event) = self.events.next().await {
            let changed = self.handle(event);
            if changed && let Err(error) = contract::write(folder, saved, &self.platform) {
                say(&format!("dev.json is out of date: {error:#}"));
            }
        }
        // Never reached, because a next query is always scheduled.
        future::pending().await
    }

    pub(super) fn into_platform(self) -> Platform {
        self.platform
    }

    /// Handles an event. Returns whether `dev.json` must be updated.
    fn handle(&mut self, event: Event) -> bool {
        match event {
            Event::Ended {
                child,
                status,
                run_time,
                delay,
            } => {
                say(&self.exit_message(child, status));
                if self.respawn {
                    self.start_after(child, next_delay(run_time, delay));
                }
                true
            }
            Event::RestartDue { child, delay } => match self.fleet_mut(child).launch(child.node()) {
                Ok(()) => {
                    self.await_end(child, delay);
                    self.await_ready(child);
                    true
                }
                Err(error) => {
                    say(&format!("could not restart {}: {error:#}", self.name(child)));
                    self.start_after(child, next_delay(Duration::ZERO, delay));
                    false
                }
            },
            Event::Settled { child, serves } => {
                if serves {
                    say(&format!("{} serves again", self.name(child)));
                }
                false
            }
            Event::Report(reported) => {
                self.schedule_query();
                let is_elsewhere = reported
                    .cluster
                    .is_some_and(|cluster| self.platform.update_layout(cluster));
                let Platform { layout, primaries, .. } = &mut self.platform;
                let moved = primaries.update(layout, &reported.owned);
                moved.iter().for_each(|line| say(line));
                is_elsewhere || !moved.is_empty()
            }
        }
    }

    fn exit_message(&self, child: Child, status: Option<ExitStatus>) -> String {
        let status = status.map_or_else(|| "unknown reason".to_owned(), |status| status.to_string());
        let mut text = format!("{} ended: {status}", self.name(child));
        let Ok(process) = self.fleet(child).process(child.node()) else {
            return text;
        };
        text += &format!("\n  last lines of {}:", process.output().display());
        for line in process.last_lines(LAST_LINES) {
            text += &format!("\n  | {line}");
        }
        text
    }

    fn await_end(&self, child: Child, delay: Duration) {
        let Ok(process) = self.fleet(child).process(child.node()) else {
            return;
        };
        let (mut state, started) = (process.watch(), Instant::now());
        self.events.push(Box::pin(async move {
            let status = match state
                .wait_for(|state| matches!(state, State::Ended(_)))
                .await
                .as_deref()
            {
                Ok(State::Ended(status)) => Some(*status),
                Ok(State::Starting | State::Ready) | Err(_) => None,
            };
            Event::Ended {
                child,
                status,
                run_time: started.elapsed(),
                delay,
            }
        }));
    }

    fn await_ready(&self, child: Child) {
        let Ok(process) = self.fleet(child).process(child.node()) else {
            return;
        };
        let mut state = process.watch();
        self.events.push(Box::pin(async move {
            let settled = state.wait_for(|state| *state != State::Starting).await;
            let serves = settled.is_ok_and(|state| *state == State::Ready);
            Event::Settled { child, serves }
        }));
    }

    fn schedule_query(&self) {
        let (query, layout) = (self.query.clone(), self.platform.layout.clone());
        self.events.push(Box::pin(async move {
            sleep(QUERY_INTERVAL).await;
            Event::Report(Box::new(query.ask(&layout).await))
        }));
    }

    fn start_after(&self, child: Child, delay: Duration) {
        say(&format!("{} will be restarted in {delay:?}", self.name(child)));
        self.events.push(Box::pin(async move {
            sleep(delay).await;
            Event::RestartDue { child, delay }
        }));
    }

    fn name(&self, child: Child) -> String {
        self.fleet(child).name(child.node())
    }

    fn fleet(&self, child: Child) -> &Fleet {
        match child {
            Child::Log(_) => &self.platform.log,
            Child::Control(_) => &self.platform.control,
            Child::Data(_) => &self.platform.data,
            Child::Snapshot(_) => &self.platform.snapshot,
        }
    }

    fn fleet_mut(&mut self, child: Child) -> &mut Fleet {
        match child {
            Child::Log(_) => &mut self.platform.log,
            Child::Control(_) => &mut self.platform.control,
            Child::Data(_) => &mut self.platform.data,
            Child::Snapshot(_) => &mut self.platform.snapshot,
        }
    }
}

impl Child {
    fn node(self) -> NodeId {
        match self {
            Self::Log(node) | Self::Control(node) | Self::Data(node) | Self::Snapshot(node) => node,
        }
    }
}

/// Returns the delay before the next start of a process. `run_time` is its run time, and `last` the delay before its last start.
fn next_delay(run_time: Duration, last: Duration) -> Duration {
    if run_time >= STABLE_AFTER {
        return RESTART_DELAY_MIN;
    }
    (last * 2).clamp(RESTART_DELAY_MIN, RESTART_DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_keeps_dying_is_restarted_at_growing_intervals() {
        let mut delay = Duration::ZERO;
        let delays: Vec<_> = (0..8)
            .map(|_| {
                delay = next_delay(Duration::from_secs(1), delay);
                delay.as_millis()
            })
            .collect();
        assert_eq!(delays, [200, 400, 800, 1600, 3200, 6400, 10_000, 10_000]);
        assert_eq!(next_delay(STABLE_AFTER, delay), RESTART_DELAY_MIN);
    }
}

//! Probes: a data node goes each part of its clients' path all the time, so that a fault is known before a client meets it.
//! Guarantees that no probe touches the data of a tenant or wakes a cluster, that one which hangs delays no other, and that an election or
//! a restart is not reported. Leaves to replicas what their own clients get, and to the control plane what a failure means.
//!
//! ```text
//!   host of the URLs ──▶ this node ──▶ port of another node        this node ──append──▶ each group of the log ──tail──▶ this node
//! ```

mod log;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tenure_log::Log;
use tenure_tenant::error_chain;
use tenure_tenant::messages::Platform;
use tenure_types::{Check, FailedCheck, GroupId, LeaseLength};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::gateway::Gateway;
use crate::layout::ReplicaLayout;
use crate::task::Task;

/// Pause after an attempt: if it has succeeded, and otherwise. Each success costs the log nodes a sync.
const INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Timeout of each step of an attempt. Less than libraries wait for a reply by default.
const STEP_TIMEOUT: Duration = Duration::from_secs(4);

/// Time from the start of the first failed attempt after which a further one is reported.
const GRACE: Duration = Duration::from_secs(5);

/// Probes of a node, by what they check.
#[derive(Debug, Default)]
pub(crate) struct Probes(Mutex<BTreeMap<Check, Probe>>);

#[derive(Debug)]
struct Probe {
    target: Target,
    /// Reason of the reported failure.
    failure: Arc<Mutex<Option<String>>>,
    _task: Task,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Target {
    Url(String, u16),
    Replica(ReplicaLayout),
    Log(GroupId),
}

/// Parts of the node that its clients use, too.
pub(crate) struct Path {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) lease: LeaseLength,
    pub(crate) platform: watch::Receiver<Arc<Platform>>,
}

impl Probes {
    /// Keeps a probe running for each part of the path. Never returns.
    pub(crate) async fn run(&self, path: Path) -> Infallible {
        let (path, mut groups) = (Arc::new(path), Vec::new());
        loop {
            if groups.is_empty() {
                groups = path
                    .log
                    .status()
                    .await
                    .map_or_else(|_| Vec::new(), |status| status.groups);
            }
            // Every log has the first group.
            let of_log = groups
                .iter()
                .map(|status| status.group)
                .chain([GroupId::new(0)])
                .map(Target::Log);
            let url = path.gateway.sample_url().map(|(host, port)| Target::Url(host, port));
            let targets = of_log
                .chain(url)
                .chain(path.gateway.sample_replicas().map(Target::Replica));
            self.replace(targets.map(|target| (target.check(), target)).collect(), &path);
            sleep(INTERVAL).await;
        }
    }

    /// Returns the checks that fail at present.
    pub(crate) fn failed(&self) -> Vec<FailedCheck> {
        let failed = |(check, probe): (&Check, &Probe)| Some(check.failed(lock(&probe.failure).as_deref()?));
        lock(&self.0).iter().filter_map(failed).collect()
    }

    fn replace(&self, targets: BTreeMap<Check, Target>, path: &Arc<Path>) {
        let mut probes = lock(&self.0);
        probes.retain(|check, probe| targets.get(check) == Some(&probe.target));
        for (check, target) in targets {
            probes.entry(check).or_insert_with(|| {
                let failure = Arc::default();
                let (path, probed, reported) = (Arc::clone(path), target.clone(), Arc::clone(&failure));
                let task = tokio::spawn(async move { repeat(check, || probed.attempt(&path), &reported).await });
                Probe {
                    target,
                    failure,
                    _task: Task(task),
                }
            });
        }
    }
}

impl Target {
    fn check(&self) -> Check {
        match self {
            Self::Url(..) => Check::Url,
            Self::Replica(replica) => Check::Forwarding(replica.node),
            Self::Log(group) => Check::Log(*group),
        }
    }

    async fn attempt(&self, path: &Path) -> Result<(), String> {
        match self {
            Self::Url(host, port) => step(&format!("connecting to {host}:{port}"), connect(host, *port)).await,
            // A node that is down gets no clients, and is reported by itself.
            Self::Replica(one) if path.platform.borrow().is_silent(one.node) => Ok(()),
            Self::Replica(one) => step(&format!("connecting to {}", one.address), path.gateway.knock(one)).await,
            Self::Log(group) => log::write_and_read(&*path.log, *group, path.lease).await,
        }
    }
}

/// Repeats an attempt for ever, and keeps the reason of a lasting failure in `reported`.
async fn repeat<F>(check: Check, attempt: impl Fn() -> F, reported: &Mutex<Option<String>>)
where
    F: Future<Output = Result<(), String>>,
{
    // Many networks don't lead from a node to its own load balancer.
    let (mut should_work, mut failing_since) = (check != Check::Url, None);
    loop {
        let (began, failure) = (Instant::now(), attempt().await.err());
        should_work |= failure.is_none();
        failing_since = failing_since
            .or(Some(began))
            .filter(|_| should_work && failure.is_some());
        let failure = failure.filter(|_| failing_since.is_some_and(|since| began >= since + GRACE));
        let before = std::mem::replace(&mut *lock(reported), failure.clone());
        match (before, failure) {
            (None, Some(reason)) => warn!(?check, reason, "a probe fails"),
            (Some(_), None) => info!(?check, "a probe succeeds again"),
            (None, None) | (Some(_), Some(_)) => {}
        }
        sleep(failing_since.map_or(INTERVAL, |_| RETRY_INTERVAL)).await;
    }
}

/// Runs one step of an attempt. The error names it.
async fn step<T, E: std::error::Error>(doing: &str, work: impl Future<Output = Result<T, E>>) -> Result<T, String> {
    match timeout(STEP_TIMEOUT, work).await {
        Ok(done) => done.map_err(|error| format!("{doing} fails: {}", error_chain(&error))),
        Err(_) => Err(format!("{doing} takes more than {} s", STEP_TIMEOUT.as_secs())),
    }
}

/// Connects with any address of a host.
async fn connect(host: &str, port: u16) -> io::Result<()> {
    let mut attempts = FuturesUnordered::from_iter(lookup_host((host, port)).await?.map(TcpStream::connect));
    let mut outcome = Err(io::ErrorKind::NotFound.into());
    while outcome.is_err()
        && let Some(attempt) = attempts.next().await
    {
        outcome = attempt.map(drop);
    }
    outcome
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_lasting_failure_is_reported_and_that_of_the_url_only_if_it_has_ever_worked() {
        // Attempts, and what is reported after each.
        for (check, attempts, expected) in [
            (Check::Log(GroupId::new(0)), "xxxxxxx.xxxxx.x", ".....xx........"),
            (Check::Url, "xxxxxxx.xxxxxx.", ".............x."),
        ] {
            let (reported, seen) = (Mutex::new(None::<String>), RefCell::new(String::new()));
            let attempt = || async {
                let next = attempts.chars().nth(seen.borrow().len());
                seen.borrow_mut().push(lock(&reported).as_ref().map_or('.', |_| 'x'));
                match next {
                    Some(next) => (next == '.').then_some(()).ok_or_else(String::new),
                    None => std::future::pending().await,
                }
            };
            let _ = timeout(100 * INTERVAL, repeat(check, attempt, &reported)).await;
            assert_eq!(&seen.take()[1..], expected, "{check:?}");
        }
    }
}

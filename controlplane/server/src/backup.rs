//! Schedule of the backups of the database.
//! Guarantees that a backup begins at most a second after a change, unless the last one took longer than a tenth of a second: backups take
//! at most a tenth of the time. A failed one is tried again, and delays nothing else. A [`BackupTarget`] copies and stores them.

use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use prometheus::{IntCounter, PullingGauge, Registry};
use tenure_control_model::Node;
use tenure_control_store::Store;
use tenure_types::{Clock, Timeline, WallTime};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep_until};
use tracing::{debug, info, warn};

/// Interval between checks for changes.
const INTERVAL: Duration = Duration::from_millis(100);

/// Minimum time from the beginning of one backup to that of the next.
const SPACING_MIN: Duration = Duration::from_secs(1);

/// Pause after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Interval between backups without changes, for events and the audit log.
const REFRESH_AFTER: Duration = Duration::from_secs(3600);

/// Time after the start in which a live data node has reported.
const FIRST_REPORT_MILLIS: u64 = 5000;

/// Way in which the database is backed up.
pub enum BackupPlan {
    /// Not by this process: the database is PostgreSQL.
    ByOperator,
    /// Not at all, which is a problem.
    NoObjectStore,
    /// By this process, after each change.
    To(Box<dyn BackupTarget>),
}

/// Database that can be copied, with the object store for its copies.
#[async_trait]
pub trait BackupTarget: Send + Sync {
    /// Returns the number of changes by this process that need a backup.
    fn changes(&self) -> u64;

    /// Adds a backup, and returns its name. Fails unless the object store has the name `own`.
    async fn add(&self, timeline: Timeline, at: WallTime, own: &str) -> Result<String, Box<dyn Error + Send + Sync>>;
}

/// State of the backups of the database.
#[derive(Debug, Clone, Default)]
pub struct BackupState {
    /// Reason why the database is not backed up, if it should be.
    pub problem: Option<String>,
    /// Time before which all changes are in a backup. `None` if this process makes none.
    pub complete_at: Option<WallTime>,
}

/// Task that makes the backups.
pub(crate) struct Backup {
    store: Arc<dyn Store>,
    clock: Arc<dyn Clock>,
    target: Box<dyn BackupTarget>,
    /// Last time at which all changes were in a backup, or the start.
    complete_at: Arc<Mutex<Instant>>,
    failures: IntCounter,
    state: watch::Sender<BackupState>,
    started_at: WallTime,
}

impl Backup {
    /// Sets the first state, and returns the task if the plan needs one.
    pub(crate) fn of(
        plan: BackupPlan,
        store: Arc<dyn Store>,
        clock: Arc<dyn Clock>,
        registry: &Registry,
        state: watch::Sender<BackupState>,
    ) -> Result<Option<Self>, prometheus::Error> {
        let target = match plan {
            BackupPlan::ByOperator => return Ok(None),
            BackupPlan::NoObjectStore => {
                state.send_modify(|state| state.problem = Some("the configuration has no [snapshots]".to_owned()));
                warn!("the database is not backed up: add [snapshots] to the configuration");
                return Ok(None);
            }
            BackupPlan::To(target) => target,
        };
        state.send_modify(|state| state.complete_at = Some(WallTime::from_unix_millis(0)));
        let complete_at = Arc::new(Mutex::new(Instant::now()));
        let since = Arc::clone(&complete_at);
        let lag = move || {
            since
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .elapsed()
                .as_secs_f64()
        };
        let help = "Time since all changes of the database were in a backup.";
        let lag = PullingGauge::new("tenure_control_backup_lag_seconds", help, Box::new(lag))?;
        let help = "Backups of the database that failed.";
        let failures = IntCounter::new("tenure_control_backup_failures_total", help)?;
        registry.register(Box::new(lag))?;
        registry.register(Box::new(failures.clone()))?;
        Ok(Some(Self {
            started_at: clock.wall(),
            store,
            clock,
            target,
            complete_at,
            failures,
            state,
        }))
    }

    /// Makes backups until `last` resolves, and then one more if there are changes.
    pub(crate) async fn run(self, mut last: oneshot::Receiver<()>) {
        // The number of changes in the newest backup, and its beginning. Earlier processes may have left changes.
        let (mut saved, mut next) = (None::<(u64, Instant)>, Instant::now());
        loop {
            let is_last = tokio::select! {
                _ = &mut last => true,
                () = sleep_until(Instant::now() + INTERVAL) => false,
            };
            let (began, changes) = (Instant::now(), self.target.changes());
            let current = saved.filter(|(saved, _)| *saved == changes);
            if current.is_some() {
                self.set_complete_at(began);
            }
            if current.is_none_or(|(_, at)| at.elapsed() > REFRESH_AFTER) && (began >= next || is_last) {
                match self.make().await {
                    Ok(None) => next = began + SPACING_MIN,
                    Ok(Some(name)) => {
                        if self.set_problem(None) || saved.is_none() {
                            info!(%name, "the database is backed up");
                        }
                        (saved, next) = (Some((changes, began)), began + SPACING_MIN.max(began.elapsed() * 10));
                        self.set_complete_at(began);
                    }
                    Err(error) => {
                        let error = crate::error_chain(&*error);
                        if self.set_problem(Some(error.clone())) {
                            debug!(error, "a backup failed again");
                        } else {
                            warn!(error, "the database cannot be backed up");
                        }
                        self.failures.inc();
                        next = Instant::now() + RETRY_AFTER;
                    }
                }
            }
            if is_last {
                return;
            }
        }
    }

    /// Makes a backup. Returns `None` if no snapshotter has named the object store yet, or if nodes have not had time to report.
    async fn make(&self) -> Result<Option<String>, Box<dyn Error + Send + Sync>> {
        let world = self.store.world().await?;
        let Some(own) = &world.object_store else {
            return Ok(None);
        };
        // Backups of an older copy would displace those of the newest database.
        let now = self.clock.wall();
        let running_millis = now.as_unix_millis().abs_diff(self.started_at.as_unix_millis());
        let is_silent = |node: &Node| node.seen_at < self.started_at;
        if running_millis < FIRST_REPORT_MILLIS && !world.nodes.is_empty() && world.nodes.iter().all(is_silent) {
            return Ok(None);
        }
        if world.outrun_by().is_some() {
            return Err("the database is an older copy".into());
        }
        self.target.add(world.timeline(), now, own).await.map(Some)
    }

    fn set_complete_at(&self, at: Instant) {
        *self.complete_at.lock().unwrap_or_else(PoisonError::into_inner) = at;
        let ago_millis = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let at = WallTime::from_unix_millis(self.clock.wall().as_unix_millis().saturating_sub(ago_millis));
        self.state.send_modify(|state| state.complete_at = Some(at));
    }

    /// Sets the reason why the last attempt failed. Returns whether the one before had failed.
    fn set_problem(&self, problem: Option<String>) -> bool {
        let had_failed = self.state.borrow().problem.is_some();
        self.state.send_modify(|state| state.problem = problem);
        had_failed
    }
}

//! Backups of SQLite, in the object store of the snapshots.
//! Guarantees that a backup begins at most a second after a change, unless the last one took longer than a tenth of a second: backups take
//! at most a tenth of the time. A failed one is tried again, and delays nothing else. `tenure_snapshots` encrypts and stores them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, anyhow};
use prometheus::{IntCounter, PullingGauge, Registry};
use tenure_control_model::Node;
use tenure_control_server::BackupState;
use tenure_control_store::{SqliteStore, Store};
use tenure_devcluster::{PRIVATE, replace};
use tenure_snapshots::{BackupName, Backups, RecoveryKey};
use tenure_types::{Clock, WallTime};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, info, warn};

use super::CHECK_DISK;
use super::config::Config;
use super::first_start::exists;
use crate::failure::{DEFECT, Failure, OrHint};
use crate::machine_clock::MachineClock;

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

/// Timeout for the list of backups at the first start.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// Task that makes the backups.
pub(super) struct Backup {
    store: Arc<SqliteStore>,
    backups: Backups,
    /// File for the copy of the database.
    copy: PathBuf,
    /// Last time at which all changes were in a backup, or the start.
    complete_at: Arc<Mutex<Instant>>,
    failures: IntCounter,
    state: watch::Sender<BackupState>,
    started_at: WallTime,
}

impl Backup {
    /// Returns the task, unless the database is PostgreSQL or no object store is configured.
    pub(super) fn of(
        config: &Config,
        sqlite: Option<Arc<SqliteStore>>,
        registry: &Registry,
        state: watch::Sender<BackupState>,
    ) -> Result<Option<Self>, Failure> {
        let Some(store) = sqlite else { return Ok(None) };
        let Some(snapshots) = &config.snapshots else {
            state.send_modify(|state| state.problem = Some("the configuration has no [snapshots]".to_owned()));
            warn!("the database is not backed up: add [snapshots] to the configuration");
            return Ok(None);
        };
        let path = config.recovery_key_path();
        if config.recovery_key_file.is_none() && !exists(&path)? {
            write_key(&path, &RecoveryKey::new(rand::random()))?;
            warn!(path = %path.display(), "created the recovery key: keep a copy on another machine, or no backup can be read");
        }
        state.send_modify(|state| state.complete_at = Some(WallTime::from_unix_millis(0)));
        let complete_at = Arc::new(Mutex::new(Instant::now()));
        let since = Arc::clone(&complete_at);
        let lag = Box::new(move || {
            since
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .elapsed()
                .as_secs_f64()
        });
        let lag = PullingGauge::new(
            "tenure_control_backup_lag_seconds",
            "Time since all changes of the database were in a backup.",
            lag,
        );
        let failures = IntCounter::new(
            "tenure_control_backup_failures_total",
            "Backups of the database that failed.",
        )
        .or_hint(DEFECT)?;
        registry.register(Box::new(lag.or_hint(DEFECT)?)).or_hint(DEFECT)?;
        registry.register(Box::new(failures.clone())).or_hint(DEFECT)?;
        Ok(Some(Self {
            store,
            backups: Backups::new(snapshots.location()?.open_optional()?, &read_key(&path)?),
            copy: config.data_dir.join("backup.sqlite"),
            complete_at,
            failures,
            state,
            started_at: MachineClock.wall(),
        }))
    }

    /// Makes backups until `last` resolves, and then one more if there are changes.
    pub(super) async fn run(self, mut last: oneshot::Receiver<()>) {
        // The number of changes in the newest backup, and its beginning. Earlier processes may have left changes.
        let (mut saved, mut next) = (None::<(u64, Instant)>, Instant::now());
        loop {
            let is_last = tokio::select! {
                _ = &mut last => true,
                () = sleep_until(Instant::now() + INTERVAL) => false,
            };
            let (began, changes) = (Instant::now(), self.store.changes_to_back_up());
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
                        if self.set_problem(Some(format!("{error:#}"))) {
                            debug!(error = format!("{error:#}"), "a backup failed again");
                        } else {
                            warn!(error = format!("{error:#}"), "the database cannot be backed up");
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
    async fn make(&self) -> anyhow::Result<Option<BackupName>> {
        let world = self.store.world().await?;
        let Some(own) = &world.object_store else {
            return Ok(None);
        };
        // Backups of an older copy would displace those of the newest database.
        let running_millis = MachineClock
            .wall()
            .as_unix_millis()
            .abs_diff(self.started_at.as_unix_millis());
        let is_silent = |node: &Node| node.seen_at < self.started_at;
        if running_millis < FIRST_REPORT_MILLIS && !world.nodes.is_empty() && world.nodes.iter().all(is_silent) {
            return Ok(None);
        }
        anyhow::ensure!(world.outrun_by().is_none(), "the database is an older copy");
        let name = BackupName {
            timeline: world.timeline(),
            at: MachineClock.wall(),
        };
        let copied = self.store.copy_to(&self.copy).await;
        let database = File::open(&self.copy);
        // The space is free again when the file is closed, also after a crash.
        let _ = fs::remove_file(&self.copy);
        copied?;
        Ok(Some(self.backups.add(name, |store| store == own, database?).await?))
    }

    fn set_complete_at(&self, at: Instant) {
        *self.complete_at.lock().unwrap_or_else(PoisonError::into_inner) = at;
        let ago_millis = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let at = WallTime::from_unix_millis(MachineClock.wall().as_unix_millis().saturating_sub(ago_millis));
        self.state.send_modify(|state| state.complete_at = Some(at));
    }

    /// Sets the reason why the last attempt failed. Returns whether the one before had failed.
    fn set_problem(&self, problem: Option<String>) -> bool {
        let had_failed = self.state.borrow().problem.is_some();
        self.state.send_modify(|state| state.problem = problem);
        had_failed
    }
}

/// Fails if the object store has backups, for a control plane whose database is new. A store that does not answer is no error.
pub(super) async fn check_none_exists(config: &Config) -> Result<(), Failure> {
    let Some(snapshots) = &config.snapshots else {
        return Ok(());
    };
    let backups = Backups::new(snapshots.location()?.open_optional()?, &RecoveryKey::new([0; 32]));
    match timeout(LIST_TIMEOUT, backups.list()).await {
        Ok(Ok(names)) if !names.is_empty() => Err(Failure::new(
            anyhow!("the database is empty, but the object store has backups of a control plane"),
            "run tenure server recover first. A new platform needs an object store of its own",
        )),
        Ok(_) | Err(_) => Ok(()),
    }
}

pub(super) fn read_key(path: &Path) -> Result<RecoveryKey, Failure> {
    let key = fs::read_to_string(path)
        .map_err(anyhow::Error::from)
        .and_then(|text| text.parse().map_err(anyhow::Error::msg));
    key.with_context(|| format!("could not read the recovery key in {}", path.display()))
        .or_hint(
            "name a copy of recovery.key from the control plane's data_dir, with --recovery-key or recovery_key_file",
        )
}

pub(super) fn write_key(path: &Path, key: &RecoveryKey) -> Result<(), Failure> {
    replace(path, &format!("{}\n", key.reveal()), PRIVATE).or_hint(CHECK_DISK)
}

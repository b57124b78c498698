//! Files of the backups of SQLite: the recovery key, and the copy of the database. `tenure_control_server` decides when to make a backup,
//! and `tenure_snapshots` encrypts and stores it.

use std::error::Error;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use async_trait::async_trait;
use tenure_control_server::{BackupPlan, BackupTarget};
use tenure_control_store::SqliteStore;
use tenure_program::atomic_file::{PRIVATE, replace};
use tenure_program::failure::{Failure, OrHint};
use tenure_snapshots::{BackupName, Backups, RecoveryKey};
use tenure_types::{Timeline, WallTime};
use tokio::time::timeout;
use tracing::warn;

use super::CHECK_DISK;
use super::config::Config;
use super::first_start::exists;

/// Timeout for the list of backups at the first start.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// Database and object store of this process.
struct Target {
    store: Arc<SqliteStore>,
    backups: Backups,
    /// File for the copy of the database.
    copy: PathBuf,
}

#[async_trait]
impl BackupTarget for Target {
    fn changes(&self) -> u64 {
        self.store.changes_to_back_up()
    }

    async fn add(&self, timeline: Timeline, at: WallTime, own: &str) -> Result<String, Box<dyn Error + Send + Sync>> {
        let copied = self.store.copy_to(&self.copy).await;
        let database = File::open(&self.copy);
        // The space is free again when the file is closed, also after a crash.
        let _ = fs::remove_file(&self.copy);
        copied?;
        let name = BackupName { timeline, at };
        Ok(self
            .backups
            .add(name, |store| store == own, database?)
            .await?
            .to_string())
    }
}

/// Returns how the database is backed up. Creates the recovery key if it is needed and missing.
pub(super) fn plan(config: &Config, sqlite: Option<Arc<SqliteStore>>) -> Result<BackupPlan, Failure> {
    let Some(store) = sqlite else {
        return Ok(BackupPlan::ByOperator);
    };
    let Some(snapshots) = &config.snapshots else {
        return Ok(BackupPlan::NoObjectStore);
    };
    let path = config.recovery_key_path();
    if config.recovery_key_file.is_none() && !exists(&path)? {
        write_key(&path, &RecoveryKey::new(rand::random()))?;
        warn!(path = %path.display(), "created the recovery key: keep a copy on another machine, or no backup can be read");
    }
    Ok(BackupPlan::To(Box::new(Target {
        store,
        backups: Backups::new(snapshots.location()?.open_optional()?, &read_key(&path)?),
        copy: config.data_dir.join("backup.sqlite"),
    })))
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

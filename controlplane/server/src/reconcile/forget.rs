//! Deletes old rows, so that no table grows without bound.

use std::time::Duration;

use tenure_control_model::oldest_usage;
use tenure_control_store::StoreError;
use tenure_types::{BootTime, WallTime};

use crate::shared::Shared;

/// Interval between deletions. Each deletes a limited number of rows.
const INTERVAL: Duration = Duration::from_secs(5);

/// Time for which events, operations, failovers and audit rows are retained: 30 days.
const RETENTION_MILLIS: u64 = 30 * 24 * 3600 * 1000;

/// Time of the last deletion.
#[derive(Debug, Default)]
pub(super) struct Forget(Option<BootTime>);

impl Forget {
    pub(super) async fn act(&mut self, shared: &Shared) -> Result<(), StoreError> {
        let now = shared.clock.boot();
        if self.0.is_some_and(|last| now.elapsed_since(last) < INTERVAL) {
            return Ok(());
        }
        self.0 = Some(now);
        let before = WallTime::from_unix_millis(shared.now().as_unix_millis().saturating_sub(RETENTION_MILLIS));
        shared.store.forget(shared.now(), before).await?;
        let oldest = oldest_usage(shared.now(), shared.options.usage_retention);
        shared.store.forget_usage(oldest).await
    }
}

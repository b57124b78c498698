//! Dependencies that all parts of the control plane share.
//! The clock, the log and the database are passed in; nothing is looked up from a global.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tenure_control_model::World;
use tenure_control_store::{Store, StoreError};
use tenure_log::Log;
use tenure_types::{Clock, Vocabulary, WallTime};
use tokio::sync::{Notify, watch};

use crate::backup::BackupState;
use crate::built_in::BuiltInPlugins;
use crate::history::History;
use crate::metrics::Metrics;
use crate::observed::Observed;
use crate::options::Options;
use crate::plugin_check::PluginCheck;
use crate::processes::OwnProcess;
use crate::stall::Stalls;
use crate::supplied::SuppliedCertificates;
use crate::view::{Allocations, View};

/// Newest state of the database. `None` before the first one is read.
pub(crate) type Worlds = watch::Receiver<Option<Arc<World>>>;

/// Dependencies that all parts of the control plane share. Clones refer to the same instances.
#[derive(Clone)]
pub struct Shared {
    /// Random number that identifies this start of the process.
    pub process: u64,
    /// This process and its machine.
    pub own: Arc<dyn OwnProcess>,
    /// Database with the desired and the reported state.
    pub store: Arc<dyn Store>,
    /// Log, which owns the epochs.
    pub log: Arc<dyn Log>,
    /// Clocks of the machine.
    pub clock: Arc<dyn Clock>,
    /// Newest known state of the log.
    pub observed: watch::Receiver<Arc<Observed>>,
    /// Whether the log has yet to confirm that the database is no older copy.
    pub awaits_bulletin: Arc<AtomicBool>,
    /// State of the backups of the database.
    pub backups: watch::Receiver<BackupState>,
    /// Check of pushed plugin modules.
    pub plugin_check: Arc<dyn PluginCheck>,
    /// Plugins that come with Tenure.
    pub built_in_plugins: BuiltInPlugins,
    /// Names of commands, for the rules of users.
    pub vocabulary: Vocabulary,
    /// Whether the command with this name can wait for other clients, or has replies without end.
    pub waits: fn(&[u8]) -> bool,
    /// Metrics of clusters in the last hour.
    pub history: Arc<History>,
    /// Times in which this process could not store reports.
    pub stalls: Arc<Stalls>,
    /// Allocations of the clusters, as last computed.
    pub allocations: Arc<Allocations>,
    /// Wakes the reconcilers for another pass.
    pub wake: Arc<Notify>,
    /// Certificates that the operator has supplied.
    pub supplied: watch::Receiver<SuppliedCertificates>,
    /// Configuration.
    pub options: Arc<Options>,
    /// Metrics of this process.
    pub metrics: Metrics,
}

impl Shared {
    /// Returns the current wall-clock time.
    pub fn now(&self) -> WallTime {
        self.clock.wall()
    }

    /// Returns the current view. The caller knows for how long it has been watching.
    pub(crate) async fn view(&self, watching_for: Duration) -> Result<View, StoreError> {
        Ok(self.view_of(self.store.world().await?, watching_for))
    }

    /// Returns the view of a world that is nearly current.
    pub(crate) fn view_of(&self, world: World, watching_for: Duration) -> View {
        let now = self.now();
        let stalls = [self.stalls.from(now), self.stalls.of_others(&world, self.process, now)];
        View {
            world,
            focus: None,
            turns: Arc::default(),
            awaits_bulletin: self.awaits_bulletin.load(Ordering::Relaxed),
            allocations: Arc::clone(&self.allocations),
            stalled_from: stalls.into_iter().flatten().min(),
            observed: Arc::clone(&self.observed.borrow()),
            options: Arc::clone(&self.options),
            supplied: self.supplied.borrow().clone(),
            backed_up_at: self.backups.borrow().complete_at,
            now,
            boot: self.clock.boot(),
            watching_for,
            silences: BTreeMap::new(),
        }
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared")
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

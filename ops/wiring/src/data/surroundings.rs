//! Parts of a running data node that follow the rest of the platform: the settings from the control plane, and the voters of the log.

use std::convert::Infallible;
use std::future;
use std::time::Duration;

use tenure_identity::Credentials;
use tenure_log::Log;
use tenure_server::DataNode;
use tenure_snapshots::Store;
use tenure_types::StoreSeen;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::info;

use crate::platform_settings::{PlatformSettings, watch_store};
use crate::process::Process;
use crate::snapshot_store::Location;

/// Interval between requests for the status of the log.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Time without a leader of the log after which a node should get no clients. Longer than an election: a floating address that moves
/// ends all connections.
const LOG_SILENCE_MAX: Duration = Duration::from_secs(8);

/// Applies the settings of the platform whenever they change. Keeps `store` at their object store, or at `own_store`, and probes it.
pub(super) async fn follow_settings(
    credentials: &Credentials,
    node: &DataNode,
    store: &watch::Sender<Store>,
    own_store: Option<&Location>,
    process: &Process,
) -> Infallible {
    loop {
        let settings = PlatformSettings::of(credentials);
        node.set_load_balancers(settings.load_balancers.clone());
        let watching = async {
            let Some(location) = own_store.or(settings.snapshots.as_ref()) else {
                return future::pending().await;
            };
            match location.open_optional() {
                Ok(new) => {
                    info!(store = %location, "using the object store");
                    store.send_modify(|store| *store = new.clone().counted_with(store));
                    watch_store(&new, location, process).await
                }
                Err(failure) => process.set_store(Some(StoreSeen::Failed(failure.message()))),
            }
            future::pending().await
        };
        tokio::select! {
            never = watching => return never,
            () = settings.changed(credentials, PlatformSettings::clone) => {}
        }
    }
}

/// Contact of a node with the log. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct LogContact {
    /// Last time at which a leader was known.
    led_at: watch::Sender<Option<Instant>>,
}

impl LogContact {
    /// Asks the log again and again. That also tells the client of new voters while it has nothing to send.
    pub(super) async fn follow(&self, log: &dyn Log, node: &DataNode) -> Infallible {
        loop {
            let groups = log.status().await.map(|status| status.groups).unwrap_or_default();
            let led = groups.iter().filter(|group| group.leader.is_some());
            if let Some(voters) = led.map(|group| group.voters.len()).min() {
                node.set_durable_copies(voters / 2 + 1);
                self.led_at.send_replace(Some(Instant::now()));
            }
            sleep(LOG_INTERVAL).await;
        }
    }

    /// Whether the node has recently heard of a leader.
    pub(super) fn is_recent(&self) -> bool {
        self.led_at.borrow().is_some_and(|at| at.elapsed() < LOG_SILENCE_MAX)
    }
}

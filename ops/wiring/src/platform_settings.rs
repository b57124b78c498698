//! Settings of the platform: the part of a control plane's configuration that data nodes and snapshotters get with their grants.
//! They store it with their credentials, so it is there without a control plane, and a new control plane can be set up from it.

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::pin;
use std::time::Duration;

use anyhow::anyhow;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use tenure_identity::{Credentials, Settings};
use tenure_program::failure::Failure;
use tenure_snapshots::Store;
use tenure_types::StoreSeen;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::process::Process;
use super::snapshot_store::Location;

/// Interval between checks of the object store, and the same while it has no name or fails.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Warning of a node that has no object store.
pub(super) const NO_STORE: &str =
    "waiting for an object store: add [snapshots] here, or for_nodes = true to that of the control plane";

/// Settings of the platform. They are JSON, and versions before and after this one read them, so a new field needs a default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlatformSettings {
    /// Object store, if `[snapshots]` has `for_nodes`.
    pub snapshots: Option<Location>,
    /// Id of the move for which snapshotters pause.
    pub paused_for: Option<String>,
    /// The others are those of `[clients]`.
    pub host: Option<String>,
    /// Ranges of the ports for clusters.
    pub ports: Vec<String>,
    /// Port that all clusters share.
    pub shared_port: Option<u16>,
    /// Address that keepalived moves between the machines.
    pub floating_ip: Option<IpAddr>,
    /// Networks that may send a PROXY header.
    pub load_balancers: Vec<IpNet>,
}

impl PlatformSettings {
    /// Returns the newest settings of a node.
    pub fn of(credentials: &Credentials) -> Self {
        Self::parse(&credentials.grant().settings.0)
    }

    /// Reads the text from a control plane. Without one, nothing is set.
    pub fn parse(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_default()
    }

    /// Returns the text for grants. It is empty if nodes need nothing of it.
    pub(super) fn text(&self) -> Settings {
        let is_needed = self.snapshots.is_some() || !self.load_balancers.is_empty();
        Settings(
            serde_json::to_string(self)
                .ok()
                .filter(|_| is_needed)
                .unwrap_or_default(),
        )
    }

    /// Waits until the settings of a node name an object store. Its grant may be older than `for_nodes`.
    pub(super) async fn wait_for_store(credentials: &Credentials) {
        let settings = Self::of(credentials);
        if settings.snapshots.is_none() {
            warn!("{NO_STORE}");
            settings
                .changed(credentials, |settings| settings.snapshots.is_some())
                .await;
        }
    }

    /// Returns the object store.
    pub fn location(&self) -> Result<&Location, Failure> {
        self.snapshots.as_ref().ok_or_else(|| {
            let hint =
                "add [snapshots] to the configuration of this node, or for_nodes = true to that of the control plane";
            Failure::new(anyhow!("the control plane has named no object store"), hint)
        })
    }

    /// Resolves when a part of the settings of a node is no longer as it is in these.
    pub(super) async fn changed<T: PartialEq>(&self, credentials: &Credentials, part: impl Fn(&Self) -> T) {
        loop {
            let changed = credentials.changed();
            if part(&Self::of(credentials)) != part(self) {
                return;
            }
            changed.await;
        }
    }
}

/// Keeps the object store in the report of a process current.
pub(super) async fn watch_store(store: &Store, location: &Location, process: &Process) -> Infallible {
    let began = Instant::now();
    loop {
        let mut reading = pin!(store.name());
        let name = match timeout(CHECK_INTERVAL, &mut reading).await {
            Ok(name) => name,
            // The request and its retries may take minutes to fail.
            Err(_) => {
                process.set_store(Some(StoreSeen::Failed(format!(
                    "the object store {location} does not answer"
                ))));
                reading.await
            }
        };
        let (seen, pause) = match name {
            Ok(Some(name)) => (
                StoreSeen::Named {
                    name,
                    place: location.place(),
                },
                CHECK_INTERVAL,
            ),
            Ok(None) => (StoreSeen::Unnamed, RECHECK_INTERVAL),
            // Without its causes, which differ with each request. `tenure doctor` shows them.
            Err(error) => (StoreSeen::Failed(error.to_string()), RECHECK_INTERVAL),
        };
        // A new store has no name until a snapshotter has started.
        process.set_store(Some(seen).filter(|seen| *seen != StoreSeen::Unnamed || began.elapsed() > CHECK_INTERVAL));
        sleep(pause).await;
    }
}

//! Configuration of a control plane.

use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::time::Duration;

use tenure_identity::{Settings, Validity};
use tenure_types::{TenantSpec, WallTime};

use crate::clients::Clients;

/// Configuration of a control plane.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// Name of this control plane, unique among those on its database. Default `control`. Since 0.1.
    pub name: String,
    /// Name or IP address of its machine, for Prometheus. Default `127.0.0.1`. Since 0.1.
    pub host: String,
    /// Time without a report after which a data node counts as lost. Default 3 s: nodes report once a second. Since 0.1.
    pub node_lease: Duration,
    /// Time after which a replica on a lost node is replaced if its shard has other live replicas. Default 5 min: a
    /// restart is faster than another copy. Since 0.1.
    pub replace_after: Duration,
    /// Time after which a replica on a lost node is replaced if its shard has no live replica. Default 10 s. Since 0.1.
    pub rescue_after: Duration,
    /// Time for which a data node has to be back before primaries are handed over to it again. `None`: never. Default 1 min: a node that
    /// crashes again has usually done so by then. Since 0.1.
    pub spread_after: Option<Duration>,
    /// Time for which a cluster has to use little of its memory before a limit that changes by itself is halved. Default 1 h: growing again
    /// can need a move. Since 0.1.
    pub shrink_after: Duration,
    /// Percentage of lost data nodes from which this process suspects its own network. It then pauses between
    /// replacements, and replaces replicas of shards without a live replica first. Only nodes that host replicas or are
    /// alive count. Default 50. Since 0.1.
    pub brake_percent: u8,
    /// Number of times that memory is promised to clusters while they sleep. Above 1, a cluster may have to move before it can wake.
    /// Default 1. Since 0.1.
    pub sleep_overcommit: NonZeroU16,
    /// Requests per second, and size of a burst, for all API keys of a tenant together or for one key of the platform.
    /// Default 50. Since 0.1.
    pub requests_per_second: u32,
    /// Validity of all certificates. They are renewed after a third of it, so the platform outlasts an outage of the control plane for the
    /// rest. Default 90 days. Since 0.1.
    pub certificate_lifetime: Duration,
    /// Time for which usage is retained: a quarter, and time to bill it. Default 100 days. Since 0.1.
    pub usage_retention: Duration,
    /// Settings that a new tenant gets. Since 0.1.
    pub new_tenants: TenantSpec,
    /// Addresses at which applications connect to clusters.
    pub clients: Clients,
    /// Address on which this process serves metrics to Prometheus. Default none. Since 0.1.
    pub metrics: Option<SocketAddr>,
    /// Settings for data nodes and snapshotters. Default none. Since 0.1.
    pub settings: Settings,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            name: "control".to_owned(),
            host: "127.0.0.1".to_owned(),
            node_lease: Duration::from_secs(3),
            replace_after: Duration::from_secs(300),
            rescue_after: Duration::from_secs(10),
            spread_after: Some(Duration::from_secs(60)),
            shrink_after: Duration::from_secs(3600),
            brake_percent: 50,
            sleep_overcommit: NonZeroU16::MIN,
            requests_per_second: 50,
            certificate_lifetime: Duration::from_secs(90 * 24 * 3600),
            usage_retention: Duration::from_secs(100 * 24 * 3600),
            new_tenants: TenantSpec::default(),
            clients: Clients::default(),
            metrics: None,
            settings: Settings::default(),
        }
    }
}

impl Options {
    /// Returns the validity of certificates that are issued at this time.
    pub const fn validity(&self, now: WallTime) -> Validity {
        let lifetime = self.certificate_lifetime;
        Validity { now, lifetime }
    }
}

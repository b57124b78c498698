//! Data nodes and their reports.

use core::net::SocketAddr;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tenure_types::{
    Check, Epoch, FailedCheck, Host, Incarnation, Lsn, NodeId, Portion, StreamId, TenantId, TenantLoad, WallTime,
};

use crate::table::Index::First;
use crate::{Attachment, Name, Revision, Table};

/// Data node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// Number of the node, unique among data nodes.
    pub id: NodeId,
    /// Availability zone.
    pub zone: String,
    /// IP address or DNS name that the node announced last.
    pub host: Host,
    /// Ports on which the node can serve shards, in the order of allocation.
    pub ports: Vec<PortRange>,
    /// Memory that can be allocated to shards.
    pub memory_bytes: u64,
    /// Setting by an operator.
    pub policy: NodePolicy,
    /// Random number that identifies the current start of the node's process.
    pub process: u64,
    /// Version of the program.
    pub version: String,
    /// Newest record version that the node reads, which is also the version that it writes.
    pub engine_version: u16,
    /// Address of the metrics endpoint for Prometheus. An unspecified IP stands for the address at which others reach the node. `None` if
    /// there is no endpoint.
    pub metrics: Option<SocketAddr>,
    /// Time when the node first connected.
    pub registered_at: WallTime,
    /// Time when the node's session was last known to be alive, by the clock of the control plane.
    pub seen_at: WallTime,
    /// Revision of the row. Changes of `seen_at` are not counted.
    pub revision: Revision,
}

/// Setting that controls whether a node gets new shards and clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum NodePolicy {
    /// The node accepts new shards.
    Active,
    /// The node keeps its shards but gets no new ones.
    Cordoned,
    /// The node gets no new shards, and forwards no clients.
    Drained,
}

/// Range of ports; both ends are included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PortRange {
    /// First port.
    pub first: u16,
    /// Last port.
    pub last: u16,
}

impl PortRange {
    /// Whether it has this port.
    pub const fn contains(&self, port: u16) -> bool {
        self.first <= port && port <= self.last
    }

    /// Returns the lowest port that is in both ranges.
    pub fn first_common(&self, other: &Self) -> Option<u16> {
        let first = self.first.max(other.first);
        (first <= self.last.min(other.last)).then_some(first)
    }
}

/// Latest report of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeReport {
    /// Node that sent the report.
    pub node: NodeId,
    /// Time when the report arrived.
    pub at: WallTime,
    /// Generation of the newest desired state that the node has stored on its disk; 0 before the first.
    pub generation: u64,
    /// Generation that the node has applied, except for `refusals`.
    pub applied_generation: u64,
    /// Number of client connections that the node forwards.
    pub forwarded_clients: u64,
    /// All replicas that the node hosts, ordered by stream.
    pub replicas: Table<ReplicaSeen>,
    /// Parts of the desired state that the node could not apply.
    pub refusals: Vec<Refusal>,
    /// Plugins on the node, one entry for each cluster.
    pub plugins: Table<PluginSeen>,
    /// Load of each tenant with a replica on the node.
    pub loads: Table<TenantLoad>,
    /// Checks of the node that fail, ordered by check.
    pub failed_checks: Table<FailedCheck>,
}

/// State of a replica, as reported by its node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaSeen {
    /// Stream of the shard.
    pub stream: StreamId,
    /// Current role.
    pub standing: Standing,
    /// Incarnation of the replica.
    pub incarnation: Incarnation,
    /// Newest epoch that the replica knows.
    pub epoch: Epoch,
    /// Position up to which the replica has applied the stream; `None` if it has applied nothing.
    pub lsn: Option<Lsn>,
    /// Progress of loading the data; `None` if there is nothing to load, or if the amount is not known yet.
    pub loading: Option<Loading>,
    /// Number of keys.
    pub keys: u64,
    /// Memory used by the keys.
    pub memory_bytes: u64,
    /// Memory that its writes need, if its limit has to grow for them, or that a cache needs if it can't take a lower limit. Otherwise 0.
    pub requested_bytes: u64,
    /// Memory limit that it enforces, or would enforce as the owner; `None` if it doesn't run, or its node is of an earlier build.
    pub limit_bytes: Option<u64>,
    /// For a parent in a resharding: the data of each of its children. Empty until all are measured.
    pub portions: Vec<Portion>,
    /// Number of client connections.
    pub clients: u64,
    /// Time when keys of different slots last met in one command or transaction; `None` if they have not since the replica was created.
    pub slots_crossed_at: Option<WallTime>,
    /// Time when this replica last made a snapshot due: replaying its writes would take long, or its memory limit was lowered.
    pub snapshot_due_at: Option<WallTime>,
    /// Digest of the users that the replica enforces; `None` if its node is of an earlier build.
    pub access_digest: Option<u64>,
}

/// Progress of loading a replica's data from a snapshot and the log records after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loading {
    /// Bytes that have been loaded.
    pub loaded_bytes: u64,
    /// Total when loading began. Excludes records that were written since.
    pub total_bytes: u64,
}

impl Loading {
    /// Returns the progress in percent, from 0 to 100.
    pub fn percent(self) -> u64 {
        self.loaded_bytes.min(self.total_bytes).saturating_mul(100) / self.total_bytes.max(1)
    }
}

/// Current role of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Standing {
    /// Replays the log, or waits until an earlier lease has expired.
    Loading,
    /// Owns the shard and serves clients.
    Primary,
    /// Follows the primary.
    Replica,
    /// Owns the shard, but its lease has expired because the log does not answer.
    Lapsed,
    /// Has data that does not match the stream.
    Broken,
    /// Cannot read its stream, which a newer engine writes, until the node is upgraded.
    Outdated,
    /// Belongs to a shard that new ones have replaced, and redirects its clients.
    Sealed,
    /// Has dropped its data because its cluster is idle.
    Asleep,
    /// Is waking up or falling asleep, without a problem.
    Waking,
}

/// Part of the desired state that a node could not apply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Stream of the affected shard; `None` if a whole cluster is affected.
    pub stream: Option<StreamId>,
    /// Number of the cluster's tenant, since another tenant may have a cluster of the same name. 0 if no cluster is named.
    pub tenant: TenantId,
    /// Name of the cluster; empty if the whole desired state is affected.
    pub cluster: String,
    /// Reason, as a sentence.
    pub reason: String,
    /// Affected plugin of the cluster; `None` if the refusal does not concern a plugin.
    pub plugin: Option<String>,
}

impl Refusal {
    /// Returns whether the refusal concerns this cluster of the tenant with this number.
    pub fn is_of(&self, tenant: TenantId, cluster: &Name) -> bool {
        self.tenant == tenant && self.cluster == cluster.as_str()
    }

    /// Returns whether the refusal prevents the node from hosting any part of this cluster. A refused plugin does not.
    pub fn is_of_whole(&self, tenant: TenantId, cluster: &Name) -> bool {
        self.stream.is_none() && self.plugin.is_none() && self.is_of(tenant, cluster)
    }
}

/// Plugin on a node, as reported by the node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PluginSeen {
    /// Number of the tenant.
    pub tenant: TenantId,
    /// Name of the cluster.
    pub cluster: String,
    /// Name of the plugin.
    pub name: String,
    /// SHA-256 of the plugin's module, which identifies the version.
    pub sha256: [u8; 32],
    /// Reason for the quarantine, during which the plugin's commands return an error; `None` if the plugin runs.
    pub quarantined: Option<String>,
}

/// State of an attached plugin on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PluginStanding<'a> {
    /// The plugin runs.
    Runs,
    /// The plugin is in quarantine for this reason: its commands return an error.
    Quarantined(&'a str),
    /// The node could not load the plugin for this reason, and retries.
    Refused(&'a str),
    /// The node has not reported this version of the plugin yet.
    NotYet,
}

impl NodeReport {
    /// Completes a partial report with the replicas of the previous one, except those that were `removed`.
    pub fn complete(&mut self, previous: &Table<ReplicaSeen>, removed: &BTreeSet<StreamId>) {
        let reported = std::mem::replace(&mut self.replicas, previous.clone());
        if !removed.is_empty() {
            self.replicas.delete(|seen| removed.contains(&seen.stream));
        }
        for seen in &reported {
            if self.replicas.find(seen.stream, |known| known.stream) != Some(seen) {
                self.replicas.put(seen.clone(), |known| known.stream);
            }
        }
    }

    /// Returns the reason why a check fails, if it does.
    pub fn failure(&self, check: Check) -> Option<&str> {
        Some(&self.failed_checks.find(check, |failed| failed.check)?.reason)
    }

    /// Returns the load of the tenant with this number.
    pub fn load(&self, tenant: u64) -> Option<&TenantLoad> {
        self.loads.select(First, |load| load.tenant, tenant).next()
    }

    /// Returns the replica of the shard with this stream, if the node hosts one.
    pub fn replica(&self, stream: StreamId) -> Option<&ReplicaSeen> {
        self.replicas.select(First, |seen| seen.stream, stream).next()
    }

    /// Returns the state of an attached plugin on this node. `tenant` and `cluster` identify the cluster of the attachment.
    pub fn plugin(&self, tenant: TenantId, cluster: &Name, attachment: &Attachment) -> PluginStanding<'_> {
        let runs = self
            .plugins_of(tenant, cluster)
            .find(|seen| seen.name == attachment.name);
        if let Some(seen) = runs.filter(|seen| seen.sha256 == attachment.sha256) {
            return match &seen.quarantined {
                Some(reason) => PluginStanding::Quarantined(reason),
                None => PluginStanding::Runs,
            };
        }
        let is_of_it = |refusal: &&Refusal| {
            refusal.is_of(tenant, cluster) && refusal.plugin.as_deref() == Some(attachment.name.as_str())
        };
        match self.refusals.iter().find(is_of_it) {
            Some(refusal) => PluginStanding::Refused(&refusal.reason),
            None => PluginStanding::NotYet,
        }
    }

    /// Returns the plugins that the node runs for a cluster.
    pub fn plugins_of(&self, tenant: TenantId, cluster: &Name) -> impl Iterator<Item = &PluginSeen> {
        let key = (tenant, cluster.as_str());
        let plugins = self
            .plugins
            .range(First, |seen| (seen.tenant, seen.cluster.as_str()), &key);
        plugins.take_while(move |seen| (seen.tenant, seen.cluster.as_str()) == key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterId, PluginId, PluginVersion};

    #[test]
    fn a_refusal_concerns_no_other_cluster_of_the_same_name() {
        let refusal = |plugin: Option<&str>| Refusal {
            stream: None,
            tenant: TenantId::new(1),
            cluster: "shop".to_owned(),
            reason: "the module does not start".to_owned(),
            plugin: plugin.map(str::to_owned),
        };
        let report = NodeReport {
            node: NodeId::new(1),
            at: WallTime::from_unix_millis(0),
            generation: 1,
            replicas: Default::default(),
            failed_checks: Table::default(),
            refusals: vec![refusal(None), refusal(Some("ratelimit"))],
            plugins: Default::default(),
            applied_generation: 1,
            forwarded_clients: 0,
            loads: Vec::new().into(),
        };
        let attachment = Attachment {
            cluster: ClusterId::new(1),
            name: "ratelimit".to_owned(),
            plugin: PluginId::new(1),
            version: PluginVersion { numbers: [1, 0, 0] },
            sha256: [1; 32],
            bytes: 8,
            evicts: false,
            attached_at: WallTime::from_unix_millis(0),
            revision: Revision::FIRST,
        };
        let (shop, other): (Name, Name) = ("shop".parse().unwrap(), "other".parse().unwrap());
        let refused = PluginStanding::Refused("the module does not start");
        for (tenant, cluster, standing, is_of_whole) in [
            (1, &shop, refused, true),
            (2, &shop, PluginStanding::NotYet, false),
            (1, &other, PluginStanding::NotYet, false),
        ] {
            let tenant = TenantId::new(tenant);
            let case = format!("{tenant:?} {cluster}");
            assert_eq!(report.plugin(tenant, cluster, &attachment), standing, "{case}");
            assert_eq!(report.refusals[0].is_of_whole(tenant, cluster), is_of_whole, "{case}");
            assert!(!report.refusals[1].is_of_whole(tenant, cluster), "{case}");
        }
    }
}

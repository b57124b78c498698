//! Constants of a replica, and the services of its node.
//! Guarantees that neither changes while the replica runs. Leaves the limits of the cluster, which may change, to its topology.

use std::rc::Rc;
use std::sync::Arc;

use tenure_log::{EngineVersion, Log};
use tenure_types::{LeaseLength, NodeId, StreamId};

use crate::budget::Budget;
use crate::clocks::Clocks;
use crate::leases::{Leases, Pulse};
use crate::meter::Meter;
use crate::node::Node;
use crate::snapshots::Snapshots;

/// Constants of a replica.
#[derive(Debug)]
pub(crate) struct ReplicaConfig {
    pub(crate) node: NodeId,
    /// Availability zone of the node. Empty if none is configured.
    pub(crate) zone: Arc<str>,
    /// Name of the shard in its cluster.
    pub(crate) shard_name: String,
    pub(crate) stream: StreamId,
    /// Whether the initial data must come from a snapshot, even if the log has all records.
    pub(crate) begins_with_snapshot: bool,
    /// Whether the stream, if this replica creates it, keeps records until they are archived.
    pub(crate) restore_window: bool,
    /// Engine version of the records that the replica writes, and the newest that it reads.
    pub(crate) engine_version: EngineVersion,
    /// Maximum size of the effects in one record. Larger turns are split into slices.
    pub(crate) slice_bytes_max: usize,
    /// Lease length of the epochs that the replica requests.
    pub(crate) lease: LeaseLength,
}

/// Services of the process, the tenant and the worker, which a replica shares with others.
pub(crate) struct Services {
    pub(crate) clock: Arc<Clocks>,
    pub(crate) log: Arc<dyn Log>,
    /// Snapshot store. `None`: all data is read from the log.
    pub(crate) snapshots: Option<Arc<dyn Snapshots>>,
    /// Leases of the tenant, which renew its epochs.
    pub(crate) leases: Arc<Leases>,
    /// Sign of life of the replica's thread.
    pub(crate) pulse: Arc<Pulse>,
    pub(crate) node: Arc<Node>,
    /// Resource budget of the tenant.
    pub(crate) budget: Rc<Budget>,
    /// Usage of the replica, which the node collects.
    pub(crate) meter: Arc<Meter>,
}

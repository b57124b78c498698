//! Snapshots, as reported by the snapshotter, and the snapshotters themselves.
//! The object store is the source of truth; these rows are a copy.

use core::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use tenure_types::{Lsn, NodeId, StreamId, TenantId, WallTime};

use crate::FinalSnapshot;

/// Snapshot of a shard: a verified RDB file in the object store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// Position of the last record in the snapshot; `None` if it contains only the data that the stream began with.
    pub lsn: Option<Lsn>,
    /// Time when the newest record in the snapshot was written.
    pub written_at: WallTime,
    /// Time when the snapshot was started. It contains every record that was committed by then.
    pub begun_at: WallTime,
    /// Number of keys.
    pub keys: u64,
    /// Size of the RDB file.
    pub bytes: u64,
    /// Name of the RDB file in the object store.
    pub file: String,
}

/// Snapshot in the list of a cluster's snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedSnapshot {
    /// Unique id that sorts by age.
    pub id: String,
    /// Name of the shard.
    pub shard: String,
    /// Snapshot data.
    pub snapshot: Snapshot,
}

/// State of a stream's snapshots, as last reported. Contains only the newest snapshot, since decisions need no others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedStream {
    /// Stream of an existing shard.
    pub stream: StreamId,
    /// Newest snapshot; `None` if there is none.
    pub newest: Option<SavedPoint>,
    /// Range of time from which the shard can be restored; `None` if it cannot be restored.
    pub restorable: Option<Moments>,
    /// Whether the stream had moments before `restorable`.
    pub is_truncated: bool,
    /// Reason why the snapshotter cannot carry out its orders for this stream.
    pub failure: Option<SnapshotFailure>,
    /// Total size of the stream's files in the object store: snapshots and archived records.
    pub stored_bytes: u64,
}

impl SavedStream {
    /// Returns the state of a stream without snapshots.
    pub const fn empty(stream: StreamId) -> Self {
        Self {
            stream,
            newest: None,
            restorable: None,
            is_truncated: false,
            failure: None,
            stored_bytes: 0,
        }
    }
}

/// Failure of the snapshotter to carry out an order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotFailure {
    /// Reason, as a sentence for operators.
    pub reason: String,
    /// Whether a retry would fail in the same way.
    pub is_final: bool,
}

/// Position and start time of a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SavedPoint {
    /// Position of the last record in the snapshot; `None` if it contains only the data that the stream began with.
    pub lsn: Option<Lsn>,
    /// Time when the snapshot was started.
    pub begun_at: WallTime,
}

/// Range of time; both ends are included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moments {
    /// First moment.
    pub from: WallTime,
    /// Last moment.
    pub to: WallTime,
}

impl Moments {
    /// Returns the intersection of the ranges. `None` if it is empty, or if one of them is missing.
    pub fn shared(all: impl IntoIterator<Item = Option<Self>>) -> Option<Self> {
        let shared = all.into_iter().reduce(|one, other| {
            let (one, other) = (one?, other?);
            Some(Self {
                from: one.from.max(other.from),
                to: one.to.min(other.to),
            })
        });
        shared.flatten().filter(|moments| moments.from <= moments.to)
    }
}

/// Process that creates snapshots. Only one of them is active at a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshotter {
    /// Number of the snapshotter, unique among snapshotters.
    pub id: NodeId,
    /// Random number that identifies the current start of the process.
    pub process: u64,
    /// Version of the program.
    pub version: String,
    /// Name of the object store that the snapshotter writes to; `None` if the store did not answer.
    pub store: Option<String>,
    /// Address from which the snapshotter connects, if known.
    pub host: Option<IpAddr>,
    /// Address of the metrics endpoint for Prometheus. An unspecified IP stands for the address at which others reach the process. `None`
    /// if there is no endpoint.
    pub metrics: Option<SocketAddr>,
    /// Memory for the data of shards, in bytes; `None` if unknown. A larger shard gets no snapshot.
    pub memory_bytes: Option<u64>,
    /// Time of the last call.
    pub seen_at: WallTime,
}

/// Stream of a deleted cluster whose files are still in the object store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removal {
    /// Stream to remove.
    pub stream: StreamId,
    /// Number of the tenant.
    pub tenant: TenantId,
    /// Name of the deleted cluster.
    pub cluster: String,
    /// Name of the deleted shard.
    pub shard: String,
    /// Time until which the files are kept.
    pub keep_until: WallTime,
    /// Total size of the files.
    pub stored_bytes: u64,
    /// Snapshot with all data of the shard; `None` if the cluster was deleted without one.
    pub final_snapshot: Option<FinalSnapshot>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_restorable_when_all_its_shards_are() {
        let moments = |from, to| {
            let at = WallTime::from_unix_millis;
            Some(Moments {
                from: at(from),
                to: at(to),
            })
        };
        for (all, shared) in [
            (vec![moments(3, 9)], moments(3, 9)),
            (vec![moments(3, 9), moments(5, 12)], moments(5, 9)),
            (vec![moments(3, 5), moments(5, 12)], moments(5, 5)),
            (vec![moments(3, 4), moments(5, 12)], None),
            (vec![moments(3, 9), None, moments(5, 12)], None),
            (vec![], None),
        ] {
            assert_eq!(Moments::shared(all.clone()), shared, "{all:?}");
        }
    }
}

//! Report of a replica for the control plane: its state, and the reason if it can't serve.

use tenure_ownership::Standing;
use tenure_types::{Check, Epoch, FailedCheck, Incarnation, Lsn, Portion, StreamId, TenantId, WallTime};

use crate::error_chain;
use crate::layout::{ClusterLayout, ClusterName};

/// Report of a replica on this node.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ReplicaReport {
    /// Stream of the shard.
    pub stream: StreamId,
    /// State of the replica.
    pub standing: Standing,
    /// Whether it is waking up or falling asleep, nothing prevents loading, and requests have not timed out.
    pub is_waking: bool,
    /// Incarnation of its image. Needed to fence on its behalf.
    pub incarnation: Incarnation,
    /// Newest epoch that it knows.
    pub epoch: Epoch,
    /// Last position that it holds and that is known to be committed. `None` if it holds no records.
    pub lsn: Option<Lsn>,
    /// Progress of loading. `None` if it isn't loading, or if the total is unknown.
    pub loading: Option<Loading>,
    /// Number of keys.
    pub keys: u64,
    /// Memory used by the keys.
    pub memory_bytes: u64,
    /// Memory that its writes need, if the limit has to grow for them, or that a cache needs if it can't take a lower limit. Otherwise 0.
    pub requested_bytes: u64,
    /// Memory limit that it enforces, or would enforce as the owner. `None` if it doesn't run.
    pub limit_bytes: Option<u64>,
    /// For a parent in a resharding: the data of each of its children. Empty until all are measured.
    pub portions: Vec<Portion>,
    /// Number of connections.
    pub clients: u64,
    /// Time when keys of different slots last met in a command or transaction. `None`: not since the replica was created.
    pub slots_crossed_at: Option<WallTime>,
    /// Time when writes on this replica last made a snapshot due, because replaying them would take long. `None` if they never did.
    pub snapshot_due_at: Option<WallTime>,
    /// Digest of the users that it enforces.
    pub access_digest: u64,
    /// Whether it has ever served, or seen another replica serve.
    pub has_settled: bool,
    /// Unexpected problem that keeps it from serving. It retries by itself.
    pub trouble: Option<Refused>,
    /// Problem of a primary, or of a replica that follows.
    pub failed_check: Option<FailedCheck>,
}

impl ReplicaReport {
    /// Returns the report of a replica that starts dormant.
    pub fn dormant(stream: StreamId, incarnation: Incarnation, access_digest: u64) -> Self {
        Self {
            stream,
            standing: Standing::Asleep,
            is_waking: false,
            incarnation,
            epoch: Epoch::NONE,
            lsn: None,
            loading: None,
            keys: 0,
            memory_bytes: 0,
            requested_bytes: 0,
            limit_bytes: None,
            portions: Vec::new(),
            clients: 0,
            slots_crossed_at: None,
            snapshot_due_at: None,
            access_digest,
            has_settled: false,
            trouble: None,
            failed_check: None,
        }
    }

    /// Returns the report with short texts, and without anything that isn't about its own replica in this cluster.
    #[must_use]
    pub fn confined_to(mut self, layout: &ClusterLayout) -> Self {
        const TEXT_BYTES_MAX: usize = 1000;
        let short = |text: &str| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        let stream = self.stream;
        // A copy, because a vector that is cut keeps its memory.
        self.portions = (self.portions.iter().take(layout.portions_of(stream).len()).copied()).collect();
        self.trouble = self.trouble.map(|trouble| Refused {
            cluster: ClusterName::of(layout),
            stream: Some(stream),
            plugin: None,
            reason: short(&trouble.reason),
        });
        let own = [Check::Writes, Check::Reads, Check::Wake, Check::Memory].map(|check| check(stream));
        let failed = self.failed_check.filter(|failed| own.contains(&failed.check));
        self.failed_check = failed.map(|FailedCheck { check, reason }| FailedCheck {
            check,
            reason: short(&reason),
        });
        self
    }

    /// Returns the fields whose changes are reported at once.
    pub(crate) fn urgent(&self) -> impl PartialEq {
        (
            self.stream,
            self.standing,
            self.incarnation,
            self.epoch,
            [self.access_digest, self.requested_bytes],
            Vec::from_iter(self.portions.iter().map(|portion| portion.bytes_max)),
            [self.has_settled, self.is_waking],
            (&self.trouble, &self.failed_check),
        )
    }
}

/// Progress of a replica that loads its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct Loading {
    /// Number of bytes read so far. At most `total_bytes`.
    pub loaded_bytes: u64,
    /// Number of bytes to read, without those written since loading started.
    pub total_bytes: u64,
}

/// Part of a layout that couldn't be applied.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Refused {
    /// Cluster that it belongs to.
    pub cluster: ClusterName,
    /// Stream of the refused shard. `None` if the whole cluster or a plugin was refused.
    pub stream: Option<StreamId>,
    /// Name of the refused plugin, if it is one. The cluster is hosted without it, or with its previous version.
    pub plugin: Option<String>,
    /// Reason, as a sentence for an operator.
    pub reason: String,
}

impl Refused {
    /// Creates the report of a refused cluster or shard.
    pub fn new(cluster: ClusterName, stream: Option<StreamId>, error: &dyn std::error::Error) -> Self {
        Self {
            cluster,
            stream,
            plugin: None,
            reason: error_chain(error),
        }
    }

    /// Creates the report of a part that belongs to no cluster of this node.
    pub fn of_node(reason: String) -> Self {
        let (tenant, name) = (TenantId::new(0), String::new());
        Self {
            cluster: ClusterName { tenant, name },
            stream: None,
            plugin: None,
            reason,
        }
    }
}

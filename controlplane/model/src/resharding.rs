//! Resharding: the replacement of all shards of a cluster (the parents) by new ones (the children), which inherit their data.
//! Leaves the steps to the operation in `controlplane/server`. These rows hold its whole state, so it continues after a recovery.

use serde::{Deserialize, Serialize};
use tenure_types::{ClusterSpec, WallTime};

use crate::{ClusterId, Shard, SlotRange, World};

/// Resharding in progress. Stored as JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resharding {
    /// Current phase.
    pub phase: Phase,
    /// Settings of the shards that are not current: the children before the switch, the parents after it.
    pub other: ClusterSpec,
}

/// Phase of a resharding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// The parents are being snapshotted. Nodes don't know the children yet.
    Preparing {
        /// Earliest start time of these snapshots.
        from: WallTime,
    },
    /// The children load and follow their parents. The last phase that can be cancelled.
    Loading,
    /// The seal is ordered. Ends when every child has an owner.
    Sealing,
    /// The children serve, but still load from their parents. Ends when they have their own snapshots.
    Saving {
        /// Earliest start time of the parents' final snapshots.
        from: WallTime,
    },
}

impl Phase {
    /// Whether the seal has been ordered.
    pub const fn has_sealed(self) -> bool {
        matches!(self, Self::Sealing | Self::Saving { .. })
    }
}

/// Position of a shard in the resharding history of its cluster. Stored as JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Lineage {
    /// Current stage.
    pub stage: Stage,
    /// Number of reshardings before the shard. Its parents have one less.
    pub depth: u32,
    /// Time of the last seal of its parents. Earlier points in time are restored from the parents. `None` if they can't be restored.
    pub began_at: Option<WallTime>,
    /// Index of a retired shard among the parents of its resharding. Its addresses map to the current shard with that index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<u32>,
}

/// Stage of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// A child before the switch. Followed by `Current`, or by `Retired` if the resharding is cancelled.
    Next,
    /// The shard has its slots. Followed by `Sealed`.
    #[default]
    Current,
    /// A parent after the switch. Followed by `Retired`.
    Sealed,
    /// The stream is no longer needed, and is deleted. The row stays while the shard has retired replicas.
    Retired {
        /// Time when the shard was retired.
        at: WallTime,
    },
}

impl Shard {
    /// Whether the stream of the shard is not needed any more.
    pub const fn is_retired(&self) -> bool {
        matches!(self.lineage.stage, Stage::Retired { .. })
    }

    /// Whether the shard will never serve again, so that its replicas need no replacement.
    pub const fn has_ended(&self) -> bool {
        matches!(self.lineage.stage, Stage::Sealed | Stage::Retired { .. })
    }

    /// Returns the shard in another stage, without a handover order or limits of portions.
    #[must_use]
    pub fn in_stage(&self, stage: Stage) -> Self {
        Self {
            lineage: Lineage { stage, ..self.lineage },
            give_up: None,
            portion_bytes_max: Vec::new(),
            ..self.clone()
        }
    }
}

impl World {
    /// Returns the shards of a cluster in this stage, ordered by name.
    pub fn shards_in(&self, cluster: ClusterId, stage: Stage) -> impl Iterator<Item = &Shard> + Clone {
        let all = self.all_shards_of(cluster);
        all.filter(move |shard| shard.lineage.stage == stage)
    }

    /// Returns the stages of the parents and of the children while a cluster is resharded.
    pub fn stages_of(&self, cluster: ClusterId) -> Option<(Stage, Stage)> {
        Some(match self.cluster(cluster)?.resharding?.phase {
            Phase::Preparing { .. } | Phase::Loading | Phase::Sealing => (Stage::Current, Stage::Next),
            Phase::Saving { .. } => (Stage::Sealed, Stage::Current),
        })
    }

    /// Returns the parents that a shard still loads from, ordered by name. Empty unless it is a child in a resharding.
    pub fn parents_of<'a>(&'a self, child: &'a Shard) -> impl Iterator<Item = &'a Shard> {
        let stages = self.stages_of(child.cluster);
        let stages = stages.filter(|(_, children)| *children == child.lineage.stage);
        let all = stages
            .into_iter()
            .flat_map(|(parents, _)| self.shards_in(child.cluster, parents));
        all.filter(|parent| !common_slots(&parent.slots, &child.slots).is_empty())
    }

    /// Returns the children that inherit from a parent before the switch, in the order of its portions.
    pub fn children_of<'a>(&'a self, parent: &'a Shard) -> impl Iterator<Item = &'a Shard> {
        let all = self.shards_in(parent.cluster, Stage::Next);
        all.filter(|child| !common_slots(&parent.slots, &child.slots).is_empty())
    }

    /// Returns the requested settings of a shard. `None` if it is retired, and has no data.
    pub fn spec_of(&self, shard: &Shard) -> Option<ClusterSpec> {
        let cluster = self.cluster(shard.cluster)?;
        match shard.lineage.stage {
            Stage::Current => Some(cluster.reserving_spec()),
            Stage::Next | Stage::Sealed => Some(cluster.resharding?.other),
            Stage::Retired { .. } => None,
        }
    }

    /// Returns the memory that a node reserves for a replica of a shard, in bytes.
    pub fn reserved_bytes(&self, shard: &Shard) -> u64 {
        self.spec_of(shard).map_or(0, |spec| spec.reserved_bytes())
    }
}

/// Returns the slots that are in both lists.
pub fn common_slots(one: &[SlotRange], other: &[SlotRange]) -> Vec<SlotRange> {
    let pairs = one.iter().flat_map(|one| other.iter().map(move |other| (one, other)));
    let common = pairs.map(|(one, other)| SlotRange {
        first: one.first.max(other.first),
        last: one.last.min(other.last),
    });
    common.filter(|range| range.first <= range.last).collect()
}

//! Deleted clusters that can be restored: each of their shards has a final snapshot, whose files are not due for removal.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tenure_types::{ClusterSpec, TenantId, WallTime};

use crate::{ClusterId, Lowered, Moments, Removal, SlotRange, World, removals_over_quota};

/// Last snapshot of a deleted shard, with everything that a restore needs to know. Stored as JSON, so a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalSnapshot {
    /// Id of the cluster.
    pub cluster: ClusterId,
    /// Settings of the cluster.
    pub spec: ClusterSpec,
    /// Last time that its memory limit was lowered.
    pub lowered: Option<Lowered>,
    /// Port of the cluster's URL.
    pub port: Option<u16>,
    /// Names and versions of the cluster's plugins.
    pub plugins: Vec<(String, String)>,
    /// Hash slots of the shard.
    pub slots: Vec<SlotRange>,
    /// Whether the shard began with restored data.
    pub began_with_data: bool,
    /// Oldest engine version that reads the data.
    pub engine_min: u16,
    /// Position of the last record; 0 if there is none.
    pub lsn: u64,
    /// Range of time that can be restored. It ends when the snapshot was started.
    pub restorable: Moments,
}

/// Deleted cluster that can be restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedCluster<'a> {
    /// First shard, for everything that all shards have in common.
    pub first: DeletedShard<'a>,
    /// All shards, ordered by name.
    pub shards: Vec<DeletedShard<'a>>,
}

/// Shard of a deleted cluster.
pub type DeletedShard<'a> = (&'a Removal, &'a FinalSnapshot);

impl World {
    /// Returns the deleted clusters of a tenant that can be restored, ordered by id. Searches all removals.
    pub fn deleted_clusters(&self, tenant: TenantId, now: WallTime) -> Vec<DeletedCluster<'_>> {
        let over_quota = removals_over_quota(self);
        let is_kept = |removal: &&Removal| {
            removal.tenant == tenant && removal.keep_until > now && !over_quota.contains(&removal.stream)
        };
        let mut clusters: BTreeMap<ClusterId, Vec<DeletedShard<'_>>> = BTreeMap::new();
        for removal in self.removals.iter().filter(is_kept) {
            if let Some(snapshot) = &removal.final_snapshot {
                clusters.entry(snapshot.cluster).or_default().push((removal, snapshot));
            }
        }
        let complete = clusters.into_values().filter_map(|mut shards| {
            shards.sort_by_key(|(removal, _)| &removal.shard);
            let first = *shards.first()?;
            (shards.len() == usize::from(first.1.spec.shards)).then_some(DeletedCluster { first, shards })
        });
        complete.collect()
    }
}

//! Deleted clusters that can be restored: each of their shards has a final snapshot, whose files are not due for removal. The shards that
//! a resharding has replaced are kept in the same way.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tenure_types::{ClusterSpec, TenantId, WallTime};

use crate::{ClusterId, Lineage, Lowered, Moments, Removal, SlotRange, Stage, World, removals_over_quota};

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
    /// Place of the shard in the history of its cluster. Its stage is `Current` if the cluster was deleted with it.
    #[serde(default)]
    pub lineage: Lineage,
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
        let kept = with_snapshots(self.removals.iter().filter(is_kept));
        let last = kept.filter(|(_, snapshot)| snapshot.lineage.stage == Stage::Current);
        complete(last, |snapshot| snapshot.cluster).into_values().collect()
    }

    /// Returns the earlier shards of a cluster from which moments can be restored, newest first, each set as a cluster of its own. `shards`:
    /// the lineage of the shards that followed them.
    pub fn ancestors(
        &self,
        cluster: ClusterId,
        shards: impl IntoIterator<Item = Lineage>,
        now: WallTime,
    ) -> Vec<DeletedCluster<'_>> {
        let Some(mut depth) = depth_before(shards) else {
            return Vec::new();
        };
        let over_quota = removals_over_quota(self);
        let is_kept = |removal: &&Removal| removal.keep_until > now && !over_quota.contains(&removal.stream);
        let kept = with_snapshots(self.removals.iter().filter(is_kept));
        let own = kept.filter(|(_, snapshot)| snapshot.cluster == cluster);
        let (mut by_depth, mut ancestors) = (complete(own, |snapshot| snapshot.lineage.depth), Vec::new());
        while let Some(parents) = by_depth.remove(&depth) {
            let earlier = depth_before(parents.lineage());
            ancestors.push(parents);
            let Some(earlier) = earlier else { break };
            depth = earlier;
        }
        ancestors
    }
}

impl DeletedCluster<'_> {
    /// Returns the lineage of each shard.
    pub fn lineage(&self) -> impl Iterator<Item = Lineage> {
        self.shards.iter().map(|(_, snapshot)| snapshot.lineage)
    }
}

/// Returns the depth of the parents of these shards, if each shard's history reaches back to them.
fn depth_before(shards: impl IntoIterator<Item = Lineage>) -> Option<u32> {
    let depths = shards
        .into_iter()
        .map(|shard| shard.began_at.and(shard.depth.checked_sub(1)));
    depths.min()?
}

fn with_snapshots<'a>(removals: impl Iterator<Item = &'a Removal>) -> impl Iterator<Item = DeletedShard<'a>> {
    removals.filter_map(|removal| Some((removal, removal.final_snapshot.as_ref()?)))
}

/// Groups shards by a key, and returns the groups that have all slots.
fn complete<'a, K: Ord>(
    shards: impl Iterator<Item = DeletedShard<'a>>,
    key: impl Fn(&FinalSnapshot) -> K,
) -> BTreeMap<K, DeletedCluster<'a>> {
    let mut groups: BTreeMap<K, Vec<DeletedShard<'_>>> = BTreeMap::new();
    shards.for_each(|shard| groups.entry(key(shard.1)).or_default().push(shard));
    let complete = groups.into_iter().filter_map(|(key, mut shards)| {
        shards.sort_by_key(|(removal, _)| &removal.shard);
        let first = *shards.first()?;
        (shards.len() == usize::from(first.1.spec.shards)).then_some((key, DeletedCluster { first, shards }))
    });
    complete.collect()
}

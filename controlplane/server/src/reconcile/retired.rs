//! Deletes the streams of retired shards at once, retired replicas after a week, and then the rows of their shards.
//! Guarantees that a row stays until its stream is deleted. Leaves to placement to reclaim ports earlier if a tenant needs them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tenure_control_model::{Change, ClusterState, Replica, ReplicaState, Shard, Write};
use tenure_types::{Quota, StreamId};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::observed::since;
use crate::operations::delete_cluster::delete_streams;
use crate::shared::Shared;
use crate::view::View;

/// Time for which a retired replica keeps answering.
const ANSWERS_FOR: Duration = Duration::from_secs(7 * 24 * 3600);

/// Maximum wait for a deletion in one pass. A later pass collects the result of a slower one.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// Deletion of the streams of retired shards.
#[derive(Debug, Default)]
pub(super) struct Retired {
    /// Streams that this process has deleted.
    deleted: BTreeSet<StreamId>,
    /// Deletion in progress, if any. Returns its streams on success.
    deleting: JoinSet<Option<Vec<StreamId>>>,
}

impl Retired {
    /// Deletes the streams that may still exist. If the log does not answer, a later pass tries again.
    pub(super) async fn act(&mut self, shared: &Shared, view: &View) {
        self.deleted.retain(|stream| view.shard_of(*stream).is_some());
        let retired = view.shards_in_focus().filter(|shard| shard.is_retired());
        let streams = Vec::from_iter(
            retired
                .map(|shard| shard.stream)
                .filter(|stream| !self.deleted.contains(stream)),
        );
        if !streams.is_empty() && self.deleting.is_empty() {
            let (log, timeline) = (Arc::clone(&shared.log), view.timeline());
            self.deleting
                .spawn(async move { delete_streams(&*log, timeline, &streams).await.then_some(streams) });
        }
        if let Ok(Some(Ok(Some(streams)))) = timeout(WAIT_MAX, self.deleting.join_next()).await {
            self.deleted.extend(streams);
        }
    }

    pub(super) fn plan(&self, view: &View) -> Vec<Change> {
        let shards = self.deleted.iter().filter_map(|stream| view.shard_of(*stream));
        let writes = shards.filter_map(|shard| writes(view, shard)).chain([expired(view)]);
        writes
            .filter(|writes| !writes.is_empty())
            .map(|writes| Change { writes })
            .collect()
    }
}

/// Returns the deletions of expired retired replicas. A tenant keeps the newest ones, up to its replica quota. Those from its latest change
/// are kept even above the quota.
fn expired(view: &View) -> Vec<Write> {
    let mut retired = Vec::from_iter(
        view.replicas
            .iter()
            .filter(|replica| replica.state == ReplicaState::Retired),
    );
    retired.sort_by_key(|replica| Reverse(replica.since));
    let mut tenants = BTreeMap::new();
    let deletion = |replica: &Replica| {
        let cluster = view.cluster(view.shard(replica.shard)?.cluster)?;
        let (latest, count) = tenants.entry(cluster.tenant).or_insert((replica.since, 0));
        *count += 1;
        let is_surplus = replica.since < *latest && *count > view.tenant(cluster.tenant)?.spec.quota(Quota::Replicas);
        let is_over = is_surplus || since(replica.since, view.now) > ANSWERS_FOR || !cluster.keeps_addresses();
        // A child may be waiting for the address.
        (is_over && cluster.resharding.is_none()).then(|| replica.deleted())
    };
    retired.into_iter().filter_map(deletion).collect()
}

fn writes(view: &View, shard: &Shard) -> Option<Vec<Write>> {
    // Otherwise the rows are deleted with the cluster.
    view.cluster(shard.cluster)
        .filter(|cluster| shard.is_retired() && cluster.state != ClusterState::Deleting)?;
    if view.all_replicas_of(shard.id).next().is_none() {
        return Some(vec![Write::DeleteShard(shard.id, shard.revision)]);
    }
    // Version 0.1.0 left members behind in retired shards.
    Some(
        view.members_of(shard.id)
            .map(|replica| view.dismissal(replica, view.now))
            .collect(),
    )
}

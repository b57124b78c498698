//! Removes what is left of retired shards: their streams at once, their replicas when no client needs them, and then their rows.
//! Guarantees that a row stays until its stream is deleted.
//!
//! Some clients forget the URL once they know the nodes, as redis-py does. If all of those went away, an idle client would never find the
//! new shards. So a replica stays for as long as clients are connected to it, within limits.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tenure_control_model::{Change, ClusterState, Shard, Stage, Write};
use tenure_types::{Quota, StreamId, WallTime};

use crate::observed::since;
use crate::operations::delete_cluster::delete_streams;
use crate::operations::waits::is_lost;
use crate::shared::Shared;
use crate::view::View;

/// Time for which a replica redirects clients in any case.
const REDIRECT_MIN: Duration = Duration::from_secs(10 * 60);

/// Time after which a replica is removed although it has clients.
const REDIRECT_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// Number of reshardings that a replica outlasts, including its own.
const RESHARDINGS_MAX: u32 = 2;

/// Streams of retired shards that this process has deleted.
#[derive(Debug, Default)]
pub(super) struct Retired(BTreeSet<StreamId>);

impl Retired {
    /// Deletes the streams that may still exist. If the log does not answer, the next pass tries again.
    pub(super) async fn act(&mut self, shared: &Shared, view: &View) {
        self.0.retain(|stream| view.shard_of(*stream).is_some());
        let retired = view.shards_in_focus().filter(|shard| shard.is_retired());
        let streams = Vec::from_iter(
            retired
                .map(|shard| shard.stream)
                .filter(|stream| !self.0.contains(stream)),
        );
        if !streams.is_empty() && delete_streams(&*shared.log, view.timeline(), &streams).await {
            self.0.extend(streams);
        }
    }

    pub(super) fn plan(&self, view: &View) -> Vec<Change> {
        let shards = self.0.iter().filter_map(|stream| view.shard_of(*stream));
        let over_quota = over_quota(view, shards.clone());
        let changes = shards.filter_map(|shard| writes(view, shard, over_quota.contains(&shard.stream)));
        changes
            .filter(|writes| !writes.is_empty())
            .map(|writes| Change { writes })
            .collect()
    }
}

/// Returns the retired shards that have to free their ports. A tenant keeps as many retired replicas as it may have others, the latest
/// first. Those of its last resharding always stay.
fn over_quota<'v>(view: &View, retired: impl Iterator<Item = &'v Shard>) -> BTreeSet<StreamId> {
    let dated = retired.filter_map(|shard| Some((retired_at(shard)?, shard)));
    let mut dated = Vec::from_iter(dated);
    dated.sort_by_key(|(at, _)| Reverse(*at));
    let (mut tenants, mut over) = (BTreeMap::new(), BTreeSet::new());
    for (at, shard) in dated {
        let tenant = view
            .cluster(shard.cluster)
            .and_then(|cluster| view.tenant(cluster.tenant));
        let Some(tenant) = tenant else { continue };
        let (latest, replicas) = tenants.entry(tenant.id).or_insert((at, 0));
        *replicas += view.members_of(shard.id).count() as u64;
        if at < *latest && *replicas > tenant.spec.quota(Quota::Replicas) {
            over.insert(shard.stream);
        }
    }
    over
}

const fn retired_at(shard: &Shard) -> Option<WallTime> {
    match shard.lineage.stage {
        Stage::Retired { at } => Some(at),
        Stage::Next | Stage::Current | Stage::Sealed => None,
    }
}

fn writes(view: &View, shard: &Shard, is_over_quota: bool) -> Option<Vec<Write>> {
    let at = retired_at(shard)?;
    // Otherwise the rows are deleted with the cluster.
    view.cluster(shard.cluster)
        .filter(|cluster| cluster.state != ClusterState::Deleting)?;
    if view.replicas_of(shard.id).next().is_none() {
        return Some(vec![Write::DeleteShard(shard.id, shard.revision)]);
    }
    let (age, current) = (since(at, view.now), view.shards_of(shard.cluster).next()?);
    let is_over = is_over_quota || age > REDIRECT_MAX || current.lineage.depth > shard.lineage.depth + RESHARDINGS_MAX;
    let is_needed = |node| {
        age < REDIRECT_MIN || !is_lost(view, node) && view.last_seen(shard, node).is_some_and(|seen| seen.clients > 0)
    };
    let useless = view
        .members_of(shard.id)
        .filter(|replica| is_over || !is_needed(replica.node));
    Some(useless.map(|replica| replica.removed(view.now)).collect())
}

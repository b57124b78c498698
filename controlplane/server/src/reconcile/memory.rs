//! Changes the memory limit of clusters that have bounds for it: doubles it before writes are refused, and halves it after a long time of
//! little use. Guarantees that a step stays within the bounds, the tenant's quotas and the room of the nodes, that each step is an event, and that
//! a lower limit counts only once the nodes have confirmed it. Leaves to the data nodes that writes wait for a step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tenure_control_model::{
    Change, Cluster, ClusterId, ClusterState, Operation, Shard, Standing, TenantKey, Write, size,
};
use tenure_types::BootTime;

use super::turns::expects_generation;
use crate::history::History;
use crate::operations::update_cluster::lowering::{Lowering, confirmed};
use crate::operations::update_cluster::{UpdateCluster, resize};
use crate::view::View;
use crate::workflow::Workflow;

/// Use of the fullest shard below which the limit shrinks, in percent. Twice as much is well below the threshold for growth.
const SHRINK_PERCENT: u64 = 30;
/// Use of a shard from which a cache counts as full, in percent.
const FULL_PERCENT: u64 = 95;
/// Share of the reads of a minute that a full cache has to miss before it grows, in percent, and their minimum number.
const MISSES_PERCENT: f32 = 10.0;
const MISSES_MIN: f32 = 100.0;
/// Interval between attempts to grow from the same limit. Each attempt tries placements, so it is longer by as much for every ten
/// clusters of the tenant that can't grow, or for every ten tenants that have such.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a move was cancelled, in which the tenant can change the bounds.
const CANCEL_PAUSE: Duration = Duration::from_secs(10);

/// State between two passes: the last finding about each cluster, with its limit and its maximum then, and its time.
#[derive(Debug, Default)]
pub(super) struct Memory(BTreeMap<ClusterId, (Finding, [u64; 2], BootTime)>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Finding {
    /// All shards have used little, as far as they were awake. The time is that of the step.
    Oversized,
    /// The limit had to grow and could not, and an event has said so. The time is that of the next attempt.
    Stuck,
}

impl Memory {
    /// Returns the events about clusters that can't grow, and one step at most: the next one has to count with it.
    pub(super) fn plan(&mut self, view: &View, history: &History) -> Vec<Change> {
        view.forget_deleted(&mut self.0);
        let mut changes = Vec::new();
        for cluster in view.clusters_in_focus() {
            changes.extend(self.plan_cluster(view, history, cluster));
            if changes.last().is_some_and(expects_generation) {
                break;
            }
        }
        changes
    }

    fn plan_cluster(&mut self, view: &View, history: &History, cluster: &Cluster) -> Option<Change> {
        let (id, spec) = (cluster.id, &cluster.spec);
        if cluster.awaits_lowering() && view.operations_of(id).all(|operation| !updates(operation)) {
            return end_shrinking(view, cluster);
        }
        let (limit, max) = (cluster.held_spec().memory_bytes, spec.memory_bytes_max?);
        let after = |finding, pause| (finding, [limit, max], view.boot.saturating_add(pause));
        if cluster.held_memory_bytes.is_some() {
            self.0.insert(id, after(Finding::Stuck, CANCEL_PAUSE));
            return None;
        }
        let usages = Vec::from_iter(view.shards_of(id).filter_map(|shard| Usage::of(view, shard, limit)));
        let fullest = usages.iter().max_by_key(|usage| usage.bytes);
        let fullest = fullest.filter(|_| cluster.state == ClusterState::Active)?;
        let is_oversized = fullest.percent < SHRINK_PERCENT && limit > spec.memory_bytes_lowest();
        let finding = if is_oversized {
            Finding::Oversized
        } else {
            Finding::Stuck
        };
        // Any other finding has ended.
        let known = self.0.remove(&id);
        let known = known.filter(|known| (known.0, known.1) == (finding, [limit, max]));
        self.0.extend(known.map(|known| (id, known)));
        let is_due = known.map(|(.., at)| at <= view.boot);

        if is_oversized {
            self.0.entry(id).or_insert(after(finding, view.options.shrink_after));
            let is_settled = usages.len() == usize::from(spec.shards) && view.operations_of(id).next().is_none();
            return (is_settled && is_due?).then(|| shrink(view, cluster, fullest))?;
        } else if is_due == Some(false) {
            return None;
        }
        let reason = reason_to_grow(view, history, cluster, fullest)?;
        match grow(view, cluster, max) {
            Ok((bytes, change)) => {
                let message = format!("grows from {} to {}: {reason}", size(limit), size(bytes));
                Some(change.with(event(view, cluster, "memory-growing", &message)))
            }
            Err(obstacle) => {
                let stuck = self.0.iter().filter(|(_, known)| known.0 == finding);
                let tenants = stuck.filter_map(|(id, _)| Some(view.cluster(*id)?.tenant));
                let pause = retry_interval(cluster.tenant, tenants.collect());
                let is_news = self.0.insert(id, after(finding, pause)).is_none();
                let message = format!("cannot grow beyond {}, although {reason}: {obstacle}", size(limit));
                is_news.then(|| event(view, cluster, "memory-stuck", &message).into())
            }
        }
    }
}

/// Returns the time until the next attempt of a tenant's cluster. `stuck` has the tenant of each cluster that can't grow.
fn retry_interval(tenant: TenantKey, stuck: Vec<TenantKey>) -> Duration {
    let own = stuck.iter().filter(|other| **other == tenant).count();
    let count = own.max(BTreeSet::from_iter(stuck).len());
    RETRY_INTERVAL * u32::try_from(1 + count / 10).unwrap_or(u32::MAX)
}

/// Memory that a shard uses, or needs for writes that wait.
struct Usage<'v> {
    shard: &'v Shard,
    bytes: u64,
    percent: u64,
}

impl<'v> Usage<'v> {
    /// Returns `None` unless the primary serves: other replicas may have an earlier state, or none.
    fn of(view: &View, shard: &'v Shard, limit: u64) -> Option<Self> {
        let seen = view.seen(shard, view.primary_of(shard)?)?;
        let bytes = seen.memory_bytes.max(seen.requested_bytes);
        let percent = bytes.saturating_mul(100) / limit.max(1);
        (seen.standing == Standing::Primary).then_some(Self { shard, bytes, percent })
    }

    fn text(&self) -> String {
        let Self { shard, bytes, percent } = self;
        format!("shard {} needs {} ({percent} %)", shard.name, size(*bytes))
    }
}

/// Returns why a cluster needs more memory, if it does. At its maximum, that is when it is nearly full.
fn reason_to_grow(view: &View, history: &History, cluster: &Cluster, fullest: &Usage<'_>) -> Option<String> {
    let spec = &cluster.spec;
    if !spec.eviction_policy.evicts_all() {
        let threshold = spec.growth_threshold_bytes().unwrap_or(spec.memory_bytes / 10 * 9);
        return (fullest.bytes >= threshold).then(|| fullest.text());
    }
    let (hits, misses) = (fullest.percent >= FULL_PERCENT).then(|| history.hits_and_misses(cluster.id, view.now))?;
    let (name, missed) = (&fullest.shard.name, 100.0 * misses / (hits + misses));
    let reason = || format!("shard {name} is full, and {missed:.0} % of the reads of the last minute missed");
    (misses >= MISSES_MIN && missed >= MISSES_PERCENT).then(reason)
}

/// Plans the largest of four steps for which no replica has to move, since that takes time. Otherwise the largest that is possible.
/// Returns the new limit with the change, or the obstacle of the smallest step.
fn grow(view: &View, cluster: &Cluster, max: u64) -> Result<(u64, Change), String> {
    let limit = cluster.spec.memory_bytes;
    if limit >= max {
        return Err("it is at its maximum: raise that with `tenure cluster update --memory-max`".to_owned());
    }
    let (mut with_moves, mut obstacle) = (None, String::new());
    for part in [1, 2, 4, 8] {
        let bytes = (limit + limit / part).next_multiple_of(1 << 20).min(max);
        match resize(view, cluster, bytes) {
            Ok(change)
                if change
                    .writes
                    .iter()
                    .any(|write| matches!(write, Write::PutOperation(..))) =>
            {
                with_moves.get_or_insert((bytes, change));
            }
            Ok(change) => return Ok((bytes, change)),
            Err(refusal) => obstacle = format!("a request for {} is refused: {}", size(bytes), refusal.detail),
        }
    }
    with_moves.ok_or(obstacle)
}

fn shrink(view: &View, cluster: &Cluster, fullest: &Usage<'_>) -> Option<Change> {
    let limit = cluster.spec.memory_bytes;
    let half = (limit / 2).next_multiple_of(1 << 20).min(limit);
    let bytes = half.max(cluster.spec.memory_bytes_lowest());
    let message = format!("shrinks from {} to {}: {}", size(limit), size(bytes), fullest.text());
    let change = resize(view, cluster, bytes).ok()?;
    Some(change.with(event(view, cluster, "memory-shrinking", &message)))
}

/// Ends a step down once the nodes have confirmed it, or takes it back if a shard needs more by now.
fn end_shrinking(view: &View, cluster: &Cluster) -> Option<Change> {
    let limit = cluster.spec.memory_bytes;
    if matches!(Lowering::of(view, cluster, 0), Lowering::Confirmed) {
        return Some(confirmed(view, cluster).into());
    }
    let mut usages = view
        .shards_of(cluster.id)
        .filter_map(|shard| Usage::of(view, shard, limit));
    let threshold = cluster.spec.growth_threshold_bytes().unwrap_or(limit);
    let (full, spec) = (usages.find(|usage| usage.bytes >= threshold)?, cluster.held_spec());
    let message = format!(
        "grows from {} to {}: {}",
        size(limit),
        size(spec.memory_bytes),
        full.text()
    );
    let row = Cluster {
        spec,
        held_memory_bytes: None,
        ..cluster.clone()
    };
    Some(Change::from(Write::cluster(row)).with(event(view, cluster, "memory-growing", &message)))
}

fn updates(operation: &Operation) -> bool {
    operation.kind == UpdateCluster::KIND
}

fn event(view: &View, cluster: &Cluster, kind: &str, message: &str) -> Write {
    let message = format!("the memory of cluster {} {message}", view.cluster_path(cluster));
    Write::AddEvent(view.event(kind, Some(cluster), message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_that_cannot_grow_delay_only_the_attempts_of_their_own_tenant() {
        let [red, blue] = [1, 2].map(TenantKey::new);
        let seconds = [red, blue].map(|tenant| retry_interval(tenant, vec![red; 98]).as_secs());
        assert_eq!(seconds, [10, 1]);
    }
}

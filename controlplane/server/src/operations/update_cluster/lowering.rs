//! Fall of a memory limit. The old limit stays reserved, and counts for the quota, until the nodes have confirmed the new one.
//! Guarantees that a limit falls only when each primary reports that it enforces it, and all other replicas would. The size in a report is
//! no proof: the keys may have grown since, or the shard may be asleep.

use tenure_control_model::{Cluster, Lowered, Shard, Standing, Write, size};
use tenure_types::NodeId;

use super::checks::check_keys_fit;
use crate::service::ApiError;
use crate::text::data_node;
use crate::view::View;
use crate::waits::is_lost;

/// State of a lower limit on the nodes.
pub(crate) enum Lowering {
    /// A shard has no primary, which alone knows the size of its keys. With a message, like the next one.
    Wakes(String),
    /// Keys are being evicted, or a replica doesn't have the limit yet.
    Frees(String),
    /// The keys don't fit, and can't be evicted.
    Refused(ApiError),
    /// The memory is free.
    Confirmed,
}

impl Lowering {
    /// Returns the state of a cluster that awaits a lower limit. Reports from before `generation` don't count: they may confirm the same limit
    /// for an earlier change, which was cancelled.
    pub(crate) fn of(view: &View, cluster: &Cluster, generation: u64) -> Self {
        let shards = || view.shards_of(cluster.id);
        if let Some(shard) = shards().find(|shard| !view.is_served(shard)) {
            return Self::Wakes(format!(
                "shard {} has no primary yet, to show the size of its keys",
                shard.name
            ));
        }
        let mut members = shards().flat_map(|shard| view.members_of(shard.id).map(move |row| (shard, row.node)));
        let waiting =
            members.find_map(|(shard, node)| unconfirmed(view, shard, node, (cluster.spec.memory_bytes, generation)));
        // Under the new limit, keys may fill its margin. Nodes of an earlier build report no limit, so there the size has to do.
        let is_enforced = |shard: &Shard| {
            let seen = view.primary_of(shard).and_then(|node| view.seen(shard, node));
            seen.and_then(|seen| seen.limit_bytes) == Some(cluster.spec.memory_bytes)
        };
        let open = shards().filter(|shard| !is_enforced(shard));
        match check_keys_fit(view, open, &cluster.spec) {
            Ok(()) => waiting.map_or(Self::Confirmed, Self::Frees),
            Err(refusal) => Self::Refused(refusal),
        }
    }
}

/// Returns the write that ends the reservation of the old limit.
pub(crate) fn confirmed(view: &View, cluster: &Cluster) -> Write {
    let at = view.now;
    Write::cluster(Cluster {
        held_memory_bytes: None,
        lowered: cluster.lowered.map(|lowered| Lowered { at, ..lowered }),
        ..cluster.clone()
    })
}

/// Returns what a replica still has to do for a limit, as a message. A node that is lost gets the limit when it returns.
fn unconfirmed(view: &View, shard: &Shard, node: NodeId, (limit, generation): (u64, u64)) -> Option<String> {
    let (name, place) = (&shard.name, data_node(node));
    let report = view
        .report_of(node)
        .filter(|report| report.applied_generation >= generation);
    let Some(seen) = report.and_then(|report| report.replica(shard.stream)) else {
        return (!is_lost(view, node)).then(|| format!("waiting for shard {name} on {place}"));
    };
    if matches!(seen.standing, Standing::Loading | Standing::Waking | Standing::Asleep) {
        return Some(format!("{place} is loading shard {name}"));
    }
    let uses = || {
        format!(
            "shard {name} uses {} of {} on {place}",
            size(seen.memory_bytes),
            size(limit)
        )
    };
    seen.limit_bytes.is_some_and(|enforced| enforced != limit).then(uses)
}

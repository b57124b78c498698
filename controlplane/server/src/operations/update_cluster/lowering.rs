//! Fall of a memory limit. The old limit stays reserved, and counts for the quota, until the nodes have confirmed the new one.
//! Guarantees that a limit falls only when each primary reports that it enforces it, and all other replicas would. The size in a report is
//! no proof: the keys may have grown since, or the shard may be asleep.

use tenure_control_model::{Cluster, Lowered, Shard, Standing, Write, size};
use tenure_types::{ClusterSpec, NodeId};

use super::checks::check_keys_fit;
use crate::text::data_node;
use crate::view::View;
use crate::waits::is_lost;

/// State of a lower limit on the nodes.
pub(crate) enum Lowering {
    /// A shard has no primary, which alone knows the size of its keys. With a message, like the next two.
    Wakes(String),
    /// Keys are being evicted, or a replica doesn't have the limit yet.
    Frees(String),
    /// The data doesn't fit, and can't be evicted.
    Refused(String),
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
        let members = shards().flat_map(|shard| view.members_of(shard.id).map(move |row| (shard, row.node)));
        let obstacles = members.filter_map(|(shard, node)| obstacle(view, &cluster.spec, generation, shard, node));
        let first = obstacles.min_by_key(|obstacle| !matches!(obstacle, Self::Refused(_)));
        first.unwrap_or(Self::Confirmed)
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

/// Returns what keeps a replica from confirming the limit of its cluster. A node that is lost gets the limit when it returns.
fn obstacle(view: &View, spec: &ClusterSpec, generation: u64, shard: &Shard, node: NodeId) -> Option<Lowering> {
    let (name, place, limit) = (&shard.name, data_node(node), size(spec.memory_bytes));
    let report = view
        .report_of(node)
        .filter(|report| report.applied_generation >= generation);
    let Some(seen) = report.and_then(|report| report.replica(shard.stream)) else {
        return (!is_lost(view, node)).then(|| Lowering::Frees(format!("waiting for shard {name} on {place}")));
    };
    if matches!(seen.standing, Standing::Loading | Standing::Waking | Standing::Asleep) {
        return Some(Lowering::Frees(format!("{place} is loading shard {name}")));
    }
    // Under the new limit, keys may fill its margin.
    if seen.limit_bytes == Some(spec.memory_bytes) {
        return None;
    }
    if let (Standing::Primary, Err(refusal)) = (seen.standing, check_keys_fit(view, [shard].into_iter(), spec)) {
        return Some(Lowering::Refused(refusal.detail));
    }
    if spec.eviction_policy.evicts_all() && seen.requested_bytes > spec.memory_bytes {
        return Some(Lowering::Refused(format!(
            "the libraries and scripts of shard {name} need {}, which is more than {limit}, and no policy evicts them: delete some first",
            size(seen.requested_bytes)
        )));
    }
    // Nodes of an earlier build report no limit, so there the size has to do.
    let waiting = format!("shard {name} uses {} of {limit} on {place}", size(seen.memory_bytes));
    seen.limit_bytes.map(|_| Lowering::Frees(waiting))
}

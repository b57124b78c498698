//! Limits of portions: the most that each child may inherit from each of its parents.
//! Guarantees that the limits of a child's portions add up to no more than its ceiling, and that the seal is ordered only when every replica of
//! every parent enforces them. A child has to take all that its parents write until their seals, and its own size is old news by then.

use std::collections::BTreeMap;

use tenure_control_model::{Cluster, Shard, ShardId, Standing, Write};
use tenure_types::{ClusterSpec, Portion};

use super::child_bytes_max;
use crate::text::data_node;
use crate::view::View;
use crate::waits::follows;

/// State of the limits on the nodes.
pub(super) enum Limits<'v> {
    /// A replica of a parent has not measured its portions, or doesn't enforce their limits yet. With a message.
    Awaited(String),
    /// The limits have to be set by these writes: for the first time, or because a portion has used half of its room.
    Due(Vec<Write>),
    /// This child would inherit so many bytes, which is too much.
    Exceeded(&'v Shard, u64),
    /// All children will fit.
    Enforced,
}

impl<'v> Limits<'v> {
    /// Returns the state of a cluster whose children have these settings.
    pub(super) fn of(view: &'v View, cluster: &Cluster, spec: &ClusterSpec) -> Self {
        let (mut parents, mut awaited) = (Vec::new(), None);
        for parent in view.shards_of(cluster.id) {
            let children = Vec::from_iter(view.children_of(parent));
            let mut sizes = vec![0; children.len()];
            for node in view.members_of(parent.id).map(|replica| replica.node) {
                let waiting = || format!("{} is measuring shard {}", data_node(node), parent.name);
                let portions = match view.seen(parent, node) {
                    // A node of an earlier build measures nothing.
                    Some(seen) if seen.limit_bytes.is_none() && follows(view, parent, node) => return Self::Enforced,
                    Some(seen) if matches!(seen.standing, Standing::Broken | Standing::Outdated) => continue,
                    Some(seen) if seen.portions.len() == children.len() => &seen.portions,
                    Some(_) | None => return Self::Awaited(waiting()),
                };
                (sizes.iter_mut().zip(portions)).for_each(|(bytes, portion)| *bytes = portion.bytes.max(*bytes));
                let enforced = portions.iter().map(|Portion { bytes_max, .. }| *bytes_max);
                if !enforced.eq(parent.portion_bytes_max.iter().copied().map(Some)) {
                    awaited = awaited.or_else(|| Some(waiting()));
                }
            }
            parents.push((parent, Vec::from_iter(children.into_iter().zip(sizes))));
        }
        // The size of each child, and the number of its parents.
        let mut sums = BTreeMap::<ShardId, (u64, u64)>::new();
        for (child, bytes) in parents.iter().flat_map(|(_, portions)| portions) {
            let (sum, count) = sums.entry(child.id).or_default();
            (*sum, *count) = (sum.saturating_add(*bytes), *count + 1);
            if *sum > child_bytes_max(spec) {
                return Self::Exceeded(child, *sum);
            }
        }
        // Each parent gets an equal share of the room that a child has left.
        let share = |child: &Shard| {
            sums.get(&child.id)
                .map_or(0, |(sum, count)| (ceiling_bytes(spec) - sum) / count)
        };
        let has_room = |(parent, portions): &(&Shard, Vec<(&Shard, u64)>)| {
            let mut limited = portions.iter().zip(&parent.portion_bytes_max);
            limited.len() == portions.len() && limited.all(|((child, bytes), max)| bytes + share(child) / 2 <= *max)
        };
        if parents.iter().all(has_room) {
            return awaited.map_or(Self::Enforced, Self::Awaited);
        }
        let limited = |(parent, portions): &(&Shard, Vec<(&Shard, u64)>)| {
            Write::shard(Shard {
                portion_bytes_max: portions.iter().map(|(child, bytes)| bytes + share(child)).collect(),
                ..Shard::clone(parent)
            })
        };
        Self::Due(parents.iter().map(limited).collect())
    }
}

/// Returns the memory that a child may have at its first moment, in bytes. No policy has a lower ceiling.
fn ceiling_bytes(spec: &ClusterSpec) -> u64 {
    let margin = spec.memory_bytes.min(ClusterSpec::MARGIN_BYTES);
    child_bytes_max(spec).max(spec.memory_bytes + margin)
}

//! Order in which the changes of a pass are written, so that the work of one tenant holds up no other.
//! Guarantees that tenants take turns for the generation, which only one change of a pass can expect, and that events take few
//! transactions and a bounded number of rows for each tenant.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tenure_control_model::{Change, ClusterId, ShardId, TenantKey, Write};
use tenure_types::BootTime;

/// Maximum number of events of a tenant in a window. Further ones are dropped.
const EVENTS_MAX: usize = 2000;
const EVENTS_WINDOW: Duration = Duration::from_secs(600);

/// Time without a turn after which the earlier ones are forgotten. Longer than any pause of a reconciler between two changes.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// State between two passes.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// Tenants that have had a generation, with the number of their last turn. `None` is the platform.
    pub(super) last: Arc<BTreeMap<Option<TenantKey>, u64>>,
    count: u64,
    last_at: Option<BootTime>,
    /// Start of the window, and the events of each tenant in it.
    events: Option<(BootTime, BTreeMap<TenantKey, usize>)>,
}

impl Turns {
    /// Returns a key that sorts the tenant first which has waited longest.
    fn rank(&self, tenant: Option<TenantKey>) -> u64 {
        self.last.get(&tenant).copied().unwrap_or(0)
    }

    /// Returns the changes of a pass in their order: those that expect the generation, because most others would end it, then the others,
    /// then one with all mere events.
    pub(super) fn order(&mut self, changes: Vec<Change>, now: BootTime) -> Vec<Change> {
        let (events, mut changes): (Vec<_>, Vec<_>) = changes.into_iter().partition(is_only_events);
        changes.sort_by_cached_key(|change| match expects_generation(change) {
            true => self.rank(tenant_of(change)),
            false => u64::MAX,
        });
        // The second change of a row would have a conflict, which splits its batch. The next pass plans it again.
        let mut changed = BTreeSet::new();
        changes.retain(|change| {
            let rows = BTreeSet::from_iter(change.writes.iter().filter_map(row_of));
            let is_first = changed.is_disjoint(&rows);
            if is_first && !expects_generation(change) {
                changed.extend(rows);
            }
            is_first
        });
        match changes.first().filter(|change| expects_generation(change)) {
            Some(first) => {
                (self.count, self.last_at) = (self.count + 1, Some(now));
                Arc::make_mut(&mut self.last).insert(tenant_of(first), self.count);
            }
            None if self
                .last_at
                .take_if(|at| now.elapsed_since(*at) >= FORGET_AFTER)
                .is_some() =>
            {
                self.last = Arc::default()
            }
            None => {}
        }
        self.events
            .take_if(|(began, _)| now.elapsed_since(*began) >= EVENTS_WINDOW);
        let (_, counts) = self.events.get_or_insert((now, BTreeMap::new()));
        let mut has_room = |tenant| {
            let count = counts.entry(tenant).or_default();
            *count += 1;
            *count <= EVENTS_MAX
        };
        let writes = Vec::from_iter(events.into_iter().flat_map(|event| event.writes));
        changes.push(Change { writes });
        for Change { writes } in &mut changes {
            writes.retain(|write| !matches!(write, Write::AddEvent(event) if !event.tenant.is_none_or(&mut has_room)));
        }
        changes.retain(|change| !change.writes.is_empty());
        changes
    }
}

pub(super) fn is_only_events(change: &Change) -> bool {
    (change.writes.iter()).all(|write| matches!(write, Write::AddEvent(_)))
}

pub(super) fn expects_generation(change: &Change) -> bool {
    (change.writes.iter()).any(|write| matches!(write, Write::ExpectGeneration(_)))
}

/// Returns the row that a write replaces, if several reconcilers change those of its kind.
fn row_of(write: &Write) -> Option<(ClusterId, Option<ShardId>)> {
    if let Write::PutShard(shard, _) = write {
        Some((shard.cluster, Some(shard.id)))
    } else if let Write::PutCluster(cluster, _) = write {
        Some((cluster.id, None))
    } else {
        None
    }
}

/// Returns the tenant of a change, which has an operation or an event if it has one.
fn tenant_of(change: &Change) -> Option<TenantKey> {
    change.writes.iter().find_map(|write| {
        if let Write::PutOperation(operation, _) = write {
            operation.tenant
        } else if let Write::AddEvent(event) = write {
            event.tenant
        } else {
            None
        }
    })
}

#[cfg(test)]
mod tests {
    use tenure_control_model::Event;

    use super::*;
    use crate::Options;
    use crate::testing::{observed, world};
    use crate::view::View;

    fn event(tenant: u8) -> Change {
        let event = View::of(&world(), &observed(), &Options::default()).event("kind", None, String::new());
        let tenant = Some(TenantKey::new(tenant.into()));
        Write::AddEvent(Event { tenant, ..event }).into()
    }

    #[test]
    fn tenants_take_turns_for_the_generation_however_many_changes_each_has() {
        let (mut turns, step) = (Turns::default(), |tenant| {
            event(tenant).with(Write::ExpectGeneration(7))
        });
        let firsts = [(); 4].map(|()| {
            let other = event(4).with(Write::DeleteRemoval(crate::testing::stream(1)));
            let changes = vec![other, step(1), step(1), step(2), step(1), step(3)];
            tenant_of(&turns.order(changes, BootTime::from_nanos(0))[0])
        });
        assert_eq!(firsts, [1, 2, 3, 1].map(|tenant| tenant_of(&event(tenant))));
    }

    #[test]
    fn a_pass_changes_a_shard_only_once() {
        let changes = [0, 1, 0].map(|index| Change::from(Write::shard(world().shards[index].clone())));
        let ordered = Turns::default().order(changes.to_vec(), BootTime::from_nanos(0));
        assert_eq!(ordered, changes[..2]);
    }

    #[test]
    fn the_events_of_a_pass_are_one_change_and_a_tenant_has_a_bounded_number_in_a_window() {
        let mut turns = Turns::default();
        let written = [0, 599, 600].map(|seconds| {
            let events = std::iter::repeat_n(event(1), EVENTS_MAX + 1)
                .chain([event(2)])
                .collect();
            let changes = turns.order(events, BootTime::from_nanos(seconds * 1_000_000_000));
            Vec::from_iter(changes.iter().map(|change| change.writes.len()))
        });
        assert_eq!(written, [[EVENTS_MAX + 1], [1], [EVENTS_MAX + 1]]);
    }
}

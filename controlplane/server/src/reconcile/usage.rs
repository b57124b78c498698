//! Adds the memory and the stored bytes of all streams to their usage. The model has the rules.

use tenure_control_model::{Change, sweep};

use crate::view::View;

pub(super) fn plan(view: &View) -> Vec<Change> {
    // The sweeps catch up when the world has all clusters again.
    if view.recovery.is_some() {
        return Vec::new();
    }
    Vec::from_iter(sweep(view, view.now, view.options.usage_retention))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tenure_control_model::{ClusterState, Hour, World, Write};
    use tenure_types::WallTime;

    use super::*;
    use crate::options::Options;
    use crate::testing::{NOW, SHOP, observed, removal, world};

    const HOUR: u64 = 3_600_000;

    /// World in which sweeps began at [`NOW`], which is a whole hour.
    struct Swept {
        world: World,
        /// Memory and stored bytes by hours since then.
        hours: BTreeMap<u32, (u64, u64)>,
    }

    impl Swept {
        fn new(world: World) -> Self {
            let hours = BTreeMap::new();
            let mut swept = Self { world, hours };
            swept.until(0);
            swept
        }

        /// Applies all steps that are due at this time. Returns their number.
        fn until(&mut self, millis: u64) -> usize {
            let step = || {
                let mut view = View::of(&self.world, &observed(), &Options::default());
                view.now = WallTime::from_unix_millis(NOW.as_unix_millis() + millis);
                let change = plan(&view).pop()?;
                self.world.apply(&change);
                for write in &change.writes {
                    if let Write::AddUsage(row) = write {
                        let sum = self.hours.entry(row.hour.get() - Hour::of(NOW).get()).or_default();
                        *sum = (sum.0 + row.usage.memory_byte_hours, sum.1 + row.usage.stored_byte_hours);
                    }
                }
                Some(())
            };
            std::iter::from_fn(step).count()
        }
    }

    /// Two shards with a primary and a replica of 1 MiB each, and with 500 bytes of files each.
    const FULL_HOUR: (u64, u64) = (4 << 20, 1000);

    #[test]
    fn the_memory_of_a_cluster_that_can_sleep_is_left_to_its_nodes() {
        let mut swept = Swept::new(crate::testing::asleep().0);
        swept.until(HOUR);
        assert_eq!(swept.hours[&0], (0, FULL_HOUR.1));
    }

    #[test]
    fn an_hour_has_exactly_what_was_held_however_it_is_divided() {
        let (mut often, mut after_an_outage) = (Swept::new(world()), Swept::new(world()));
        for millis in (0..2 * HOUR).step_by(17_003) {
            often.until(millis);
        }
        for swept in [&mut often, &mut after_an_outage] {
            swept.until(2 * HOUR + 60_000);
            assert_eq!((swept.hours[&0], swept.hours[&1]), (FULL_HOUR, FULL_HOUR));
        }
    }

    #[test]
    fn a_clock_that_goes_back_counts_nothing_twice() {
        let mut swept = Swept::new(world());
        for millis in [HOUR, 0, HOUR / 2, HOUR] {
            swept.until(millis);
        }
        assert_eq!(Vec::from_iter(swept.hours), [(0, FULL_HOUR)]);
    }

    #[test]
    fn memory_counts_from_the_creation_until_the_deletion_and_files_until_their_removal() {
        let mut swept = Swept::new(world());
        swept.world.clusters[SHOP].created_at = WallTime::from_unix_millis(NOW.as_unix_millis() + HOUR / 2);
        swept.until(HOUR);
        swept.world.clusters[SHOP].state = ClusterState::Deleting;
        swept.world.removals = vec![removal(1), removal(2)].into();
        swept.until(2 * HOUR);
        swept.world.shards.clear();
        swept.until(3 * HOUR);
        swept.world.removals.clear();
        swept.until(4 * HOUR);
        assert_eq!(
            Vec::from_iter(swept.hours.into_values()),
            [(2 << 20, 500), (0, 1000), (0, 140)]
        );
    }

    #[test]
    fn many_streams_take_several_changes_and_each_counts_once() {
        let mut swept = Swept::new(world());
        swept.world.removals = (3..=500).map(removal).collect();
        assert_eq!(swept.until(HOUR), 3);
        assert_eq!(swept.hours[&0], (4 << 20, 1000 + 498 * 70));
    }
}

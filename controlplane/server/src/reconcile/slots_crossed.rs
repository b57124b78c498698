//! Stores when applications last used keys of different slots together, as data nodes report it. Writes at most once an hour for each cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use tenure_control_model::{Change, Write};
use tenure_types::{StreamId, WallTime};

use crate::observed::since;
use crate::view::View;

/// Minimum time between two values that are stored.
const INTERVAL: Duration = Duration::from_secs(3600);

pub(super) fn plan(view: &View) -> Vec<Change> {
    let seen = view.replicas_in_focus();
    let seen = seen.filter_map(|replica| view.last_seen(view.shard(replica.shard)?, replica.node));
    let mut streams = BTreeMap::new();
    for (stream, at) in seen.filter_map(|seen| Some((seen.stream, seen.slots_crossed_at?))) {
        let newest = streams.entry(stream).or_insert(at);
        *newest = at.max(*newest);
    }
    // Only clusters with a single shard permit it.
    let news = |(stream, at): (StreamId, WallTime)| {
        let cluster = view.cluster(view.shard_of(stream)?.cluster)?;
        // The clock of the node may be ahead.
        let at = at.min(view.now);
        let is_news = cluster
            .slots_crossed_at
            .is_none_or(|known| since(known, at) >= INTERVAL);
        is_news.then_some(Write::PutSlotsCrossed(cluster.id, at))
    };
    let writes: Vec<_> = streams.into_iter().filter_map(news).collect();
    if writes.is_empty() {
        return Vec::new();
    }
    vec![Change { writes }]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{NOW, SHOP, before, observed, world};

    #[test]
    fn the_newest_time_is_stored_at_most_once_an_hour() {
        const HOUR: u64 = 3_600_000;
        let (mut world, observed, options) = (world(), observed(), Options::default());
        let planned = |world: &_| plan(&View::of(world, &observed, &options));
        assert!(planned(&world).is_empty());
        world.reports[0].replicas[0].slots_crossed_at = Some(before(HOUR + 1));
        world.reports[1].replicas[0].slots_crossed_at = Some(before(HOUR));
        let shop = world.clusters[SHOP].id;
        let stored = |at| vec![Change::default().with(Write::PutSlotsCrossed(shop, at))];
        assert_eq!(planned(&world), stored(before(HOUR)));
        world.clusters[SHOP].slots_crossed_at = Some(before(HOUR));
        world.reports[0].replicas[0].slots_crossed_at = Some(before(1));
        assert!(planned(&world).is_empty());
        let ahead = tenure_types::WallTime::from_unix_millis(NOW.as_unix_millis() + HOUR);
        world.reports[0].replicas[0].slots_crossed_at = Some(ahead);
        assert_eq!(planned(&world), stored(NOW));
    }
}

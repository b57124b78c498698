//! Updates the stored owners of shards from the log, with an event for each new primary.

use tenure_control_model::{Change, Event, Shard, Write};

use crate::text::data_node;
use crate::view::View;

pub(super) fn plan(view: &View) -> Vec<Change> {
    view.shards_in_focus()
        .filter_map(|shard| updated(view, shard))
        .collect()
}

fn updated(view: &View, shard: &Shard) -> Option<Change> {
    let (epoch, owner) = view.stream(shard)?.owned?;
    if shard.owned.is_some_and(|(known, _)| known >= epoch) {
        return None;
    }
    let before = shard.owned.map(|(_, owner)| owner.node);
    // Each change of the row is sent to all nodes, and a cluster may wake every few seconds.
    if before == Some(owner.node) && view.can_sleep(shard) {
        return None;
    }
    let message = match before {
        Some(before) if before != owner.node => format!(
            "{} is now owned by {} in epoch {epoch}, previously by {}",
            view.path_of(shard),
            data_node(owner.node),
            data_node(before)
        ),
        _ => format!(
            "{} is owned by {} in epoch {epoch}",
            view.path_of(shard),
            data_node(owner.node)
        ),
    };
    let event = Event {
        shard: Some(shard.id),
        node: Some(owner.node),
        ..view.event("primary-changed", view.cluster(shard.cluster), message)
    };
    let shard = Shard {
        owned: Some((epoch, owner)),
        ..shard.clone()
    };
    Some(Change::from(Write::shard(shard)).with(Write::AddEvent(event)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{observed, owner, stream, world};
    use tenure_types::Epoch;

    #[test]
    fn a_shard_that_wakes_where_it_was_changes_no_desired_state() {
        let (world, mut observed) = crate::testing::asleep();
        let mut changes = |node| {
            observed.streams.get_mut(&stream(1)).unwrap().owned = Some((Epoch::new(4), owner(node, 1)));
            plan(&View::of(&world, &observed, &Options::default())).len()
        };
        assert_eq!((changes(1), changes(2)), (0, 1));
    }

    #[test]
    fn a_newer_epoch_is_stored_with_an_event_and_an_older_one_is_ignored() {
        let (world, mut observed, options) = (world(), observed(), Options::default());
        assert!(plan(&View::of(&world, &observed, &options)).is_empty());
        let seen = observed.streams.get_mut(&stream(1)).unwrap();
        seen.owned = Some((Epoch::new(4), owner(2, 1)));
        let plans = plan(&View::of(&world, &observed, &options));
        let Write::PutShard(shard, _) = &plans[0].writes[0] else {
            panic!("no shard was put");
        };
        assert_eq!(shard.owned, Some((Epoch::new(4), owner(2, 1))));
        let Write::AddEvent(event) = &plans[0].writes[1] else {
            panic!("no event was added");
        };
        assert_eq!(
            event.message,
            "demo/shop/0001 is now owned by data-2 in epoch 4, previously by data-1"
        );
        let seen = observed.streams.get_mut(&stream(1)).unwrap();
        seen.owned = Some((Epoch::new(2), owner(2, 1)));
        assert!(plan(&View::of(&world, &observed, &options)).is_empty());
    }
}

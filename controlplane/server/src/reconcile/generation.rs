//! Detects that the database is an older copy: nodes or the `bulletin` then have a newer generation. Only an operator can resolve that, so
//! an event says so, once for each of them and each start of this process.
//! Guarantees that an older copy does not create new generations. Otherwise nodes would accept it one day, and close
//! shards that were created after the copy.

use std::collections::BTreeSet;
use std::time::Duration;

use tenure_control_model::{Change, Event, Write};
use tenure_types::NodeId;
use tracing::error;

use crate::view::View;

/// Time in which all live nodes have reported after a start. They report at least every two seconds.
const FIRST_REPORTS_TIMEOUT: Duration = Duration::from_secs(5);

/// State between two passes.
#[derive(Debug, Default)]
pub(super) struct Generation {
    /// Nodes whose events were added. `None` is the log.
    ahead: BTreeSet<Option<NodeId>>,
    /// Whether all nodes have had time to report their generations.
    has_reports: bool,
}

impl Generation {
    /// Whether the desired state of nodes may change, which creates a new generation. Not right after a start: the
    /// generations of the nodes are not known yet.
    pub(super) fn may_change(&mut self, view: &View) -> bool {
        let mut nodes = view.nodes.iter();
        self.has_reports |=
            view.watching_for >= FIRST_REPORTS_TIMEOUT || nodes.all(|node| view.report_of(node.id).is_some());
        self.has_reports && view.doubt().is_none() && !view.is_behind()
    }

    pub(super) fn plan(&mut self, view: &View) -> Vec<Change> {
        let mut changes = Vec::new();
        for ahead in view.all_ahead().filter(|ahead| self.ahead.insert(ahead.node)) {
            let known = view.generation;
            error!(%ahead, known, "the database seems to be an older copy");
            let message = format!(
                "{ahead}, but this database is at {known}, so it seems to be an older copy. No desired state changes until the newest \
                 database is restored, or this one is recovered with tenure server recover --existing-database"
            );
            let event = Event {
                node: ahead.node,
                ..view.event("database-behind", None, message)
            };
            changes.push(Change::from(Write::AddEvent(event)));
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{observed, world};
    use tenure_control_model::World;

    #[test]
    fn no_new_generation_is_created_by_an_older_copy_or_before_nodes_have_reported() {
        let (world, observed, options) = (world(), observed(), Options::default());
        let may_change = |watching_for, change: fn(&mut World)| {
            let mut world = world.clone();
            change(&mut world);
            let mut view = View::of(&world, &observed, &options);
            view.watching_for = watching_for;
            Generation::default().may_change(&view)
        };
        let (started, long) = (Duration::ZERO, FIRST_REPORTS_TIMEOUT);
        assert!(may_change(started, |_| ()), "every node has reported");
        assert!(!may_change(started, |world| world.reports.truncate(2)));
        assert!(
            may_change(long, |world| world.reports.truncate(2)),
            "the third node is lost"
        );
        assert!(!may_change(long, |world| world.reports[1].generation = 8));
        assert!(!may_change(long, |world| world.logged_generation = 8));
    }

    #[test]
    fn only_the_log_can_speak_for_a_silent_node() {
        let mut view = View::of(&world(), &observed(), &Options::default());
        view.awaits_bulletin = true;
        assert!(Generation::default().may_change(&view));
        view.world.nodes[2].seen_at = crate::testing::before(60_000);
        assert!(!Generation::default().may_change(&view));
        view.awaits_bulletin = false;
        assert!(Generation::default().may_change(&view));
    }

    #[test]
    fn an_older_copy_causes_one_event_for_each_node() {
        let (mut world, observed, options) = (world(), observed(), Options::default());
        let mut generation = Generation::default();
        let mut events = |world: &_| generation.plan(&View::of(world, &observed, &options)).len();
        assert_eq!(events(&world), 0);
        world.reports[0].generation = world.generation + 1;
        assert_eq!(events(&world), 1);
        assert_eq!(events(&world), 0);
        world.reports[1].generation = world.generation + 1;
        assert_eq!(events(&world), 1);
    }
}

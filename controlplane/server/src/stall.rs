//! Stalls: times in which this process was late with storing reports, because it lacked processor time, was frozen, or waited for the database.
//! The loss of another control plane counts as one, because its nodes have to find this one.
//! Guarantees that such time is not taken for the silence of a node: one that was alive before a stall is alive until it has had time to
//! connect and report again. Failovers don't wait for that, since the log decides them.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_control_model::World;
use tenure_types::WallTime;

use crate::observed::{after, since};

/// Age of the newest stored reports from which this process is late. They are stored every second.
const LATE_AFTER: Duration = Duration::from_secs(2);

/// Age of the row of another control plane from which it is late. Rows are renewed every second.
const OTHER_LATE_AFTER: Duration = Duration::from_millis(1500);

/// Time after a stall in which all live nodes have reported. They end a silent session, and wait up to 2 s before the next one.
const GRACE: Duration = Duration::from_secs(5);

/// Stalls of this process.
#[derive(Debug, Default)]
pub struct Stalls(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// Time of the first round.
    started_at: Option<WallTime>,
    /// Time until which all reports that had arrived are stored. `None` before the first round.
    stored_until: Option<WallTime>,
    /// Beginning and end of the last stall. Those that follow each other within [`GRACE`] are one.
    last: Option<(WallTime, WallTime)>,
}

impl Stalls {
    /// Notes that all reports are stored which had arrived at the time `until`.
    pub(crate) fn note_stored(&self, until: WallTime, now: WallTime) {
        let mut known = self.lock();
        if known.late_from(now).is_some() {
            known.last = known.from(now).map(|from| (from, now));
        }
        known.stored_until = Some(until);
        known.started_at.get_or_insert(until);
    }

    /// Returns the beginning of a stall that goes on or has just ended.
    pub(crate) fn from(&self, now: WallTime) -> Option<WallTime> {
        self.lock().from(now)
    }

    /// Returns the earliest time from which a control plane other than `process` is late, if that is recent. One that was silent before
    /// this process started doesn't count: its row may be from an older copy of the database.
    pub(crate) fn of_others(&self, world: &World, process: u64, now: WallTime) -> Option<WallTime> {
        let started_at = self.lock().started_at?;
        let others = (world.control_planes.iter()).filter(|row| row.process != process && row.seen_at >= started_at);
        let late_from = others.map(|row| after(row.seen_at, OTHER_LATE_AFTER));
        late_from.filter(|from| *from <= now && since(*from, now) < GRACE).min()
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Known {
    fn late_from(&self, now: WallTime) -> Option<WallTime> {
        self.stored_until.filter(|until| since(*until, now) > LATE_AFTER)
    }

    fn from(&self, now: WallTime) -> Option<WallTime> {
        let late_from = self.late_from(now);
        let is_recent = |(_, to): &(WallTime, WallTime)| *to <= now && since(*to, late_from.unwrap_or(now)) <= GRACE;
        self.last.filter(is_recent).map(|(from, _)| from).or(late_from)
    }
}

#[cfg(test)]
mod tests {
    use tenure_control_model::{ControlPlane, Revision};
    use tenure_types::NodeId;

    use super::*;
    use crate::Options;
    use crate::testing::{NOW, TestDatabase, before, observed, world};
    use crate::view::View;

    #[test]
    fn a_stall_lasts_from_the_last_stored_reports_until_nodes_could_report_again() {
        let (stalls, at) = (Stalls::default(), |seconds: u64| {
            WallTime::from_unix_millis(seconds * 1000)
        });
        let store = |seconds: std::ops::Range<u64>| seconds.for_each(|now| stalls.note_stored(at(now), at(now)));
        store(0..11);
        assert_eq!([11, 13].map(|now| stalls.from(at(now))), [None, Some(at(10))]);
        store(30..32);
        // The nodes have not reported between the two.
        store(60..66);
        assert_eq!([65, 66].map(|now| stalls.from(at(now))), [Some(at(10)), None]);
    }

    #[test]
    fn a_stall_keeps_only_those_nodes_alive_that_were_alive_before_it() {
        let mut view = View::of(&world(), &observed(), &Options::default());
        for (at, seconds) in [(0, 21), (1, 24)] {
            (view.world.nodes[at].seen_at, view.world.reports[at].at) =
                (before(seconds * 1000), before(seconds * 1000));
        }
        let live = |view: &View| [1, 2].map(|node| view.report_of(NodeId::new(node)).is_some());
        assert_eq!((live(&view), view.now), ([false, false], NOW));
        view.stalled_from = Some(before(20_000));
        assert_eq!(live(&view), [true, false]);
    }

    #[tokio::test]
    async fn the_nodes_of_a_lost_control_plane_have_time_to_find_another_one() {
        let database = TestDatabase::new(&world()).await;
        let (shared, mut world) = (&database.shared, world());
        let lost_at = shared.now();
        shared.stalls.note_stored(lost_at, lost_at);
        world.nodes[0].seen_at = lost_at;
        world.control_planes.push(ControlPlane {
            name: "other".to_owned(),
            process: shared.process + 1,
            leads: true,
            host: String::new(),
            metrics: None,
            seen_at: lost_at,
            revision: Revision::FIRST,
        });
        let wait = |seconds| {
            // This process keeps up.
            for _ in 0..seconds {
                database.clock.advance(Duration::from_secs(1));
                shared.stalls.note_stored(shared.now(), shared.now());
            }
            let view = shared.view_of(world.clone(), Duration::MAX);
            (view.is_alive(NodeId::new(1)), view.is_catching_up())
        };
        assert_eq!([4, 3].map(wait), [(true, true), (false, false)]);

        let (started_later, now) = (Stalls::default(), after(lost_at, Duration::from_secs(2)));
        started_later.note_stored(now, now);
        assert_eq!(started_later.of_others(&world, shared.process, now), None);
    }
}

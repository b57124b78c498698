//! Freshness of a cluster's snapshots.
//! A snapshot in progress is not a failure, and a cluster without writes needs no new snapshots.

use std::time::Duration;

use tenure_control_model::{Shard, World};
use tenure_types::WallTime;

use super::{Idle, SNAPSHOTTER_TIMEOUT, idle};
use crate::observed::Observed;

/// Age of an unsaved record from which snapshots are late. A snapshotter makes a new snapshot after six hours, which may take a while.
const LATE_AFTER: Duration = Duration::from_secs(7 * 3600);

/// Freshness of a cluster's snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// Snapshots are up to date.
    Fresh,
    /// This process has just started, and no snapshotter has reported yet.
    Unknown,
    /// Snapshots are missing or late, for this reason and with a message. No data is lost, but the log retains what they lack, and grows.
    Stale(Stale, String),
}

/// Reason why snapshots are stale.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stale {
    /// No snapshotter responds.
    NoSnapshotter,
    /// The snapshotters write to another object store than the one with the snapshots, or to none.
    OtherStore,
    /// The snapshotter reports a failure.
    Failing,
    /// The snapshotter reports no failure, but makes no snapshots either.
    Late,
}

/// Returns the freshness of the snapshots of `shards`. `watching_for` is the time for which this process has been receiving reports.
pub(crate) fn freshness<'a>(
    world: &World,
    observed: &Observed,
    now: WallTime,
    watching_for: Duration,
    shards: impl Iterator<Item = &'a Shard> + Clone,
) -> Freshness {
    match idle(world, now) {
        None => {}
        Some(Idle::Silent) if watching_for <= SNAPSHOTTER_TIMEOUT => return Freshness::Unknown,
        Some(Idle::Silent) => {
            let message =
                "no snapshotter is responding, so the log is not trimmed: start one with tenure server snapshot";
            return Freshness::Stale(Stale::NoSnapshotter, message.to_owned());
        }
        Some(Idle::Refused(message)) => return Freshness::Stale(Stale::OtherStore, message),
    }
    let failing = shards.clone().find_map(|shard| {
        let failure = world.saved_of(shard.stream)?.failure.as_ref()?;
        Some(format!("shard {}: {}", shard.name, failure.reason))
    });
    if let Some(message) = failing {
        return Freshness::Stale(Stale::Failing, message);
    }
    let late = shards.clone().find_map(|shard| {
        let since = observed.unsaved.get(&shard.stream)?.since;
        let millis = now.as_unix_millis().saturating_sub(since.as_unix_millis());
        let minutes = millis / 60_000;
        let is_late = Duration::from_millis(millis) > LATE_AFTER;
        is_late.then(|| {
            format!(
                "shard {} has had writes that are in no snapshot for {minutes} minutes",
                shard.name
            )
        })
    });
    late.map_or(Freshness::Fresh, |message| Freshness::Stale(Stale::Late, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::Unsaved;
    use crate::testing::{NOW, before, failure, observed, snapshotter, stream, world};

    const HOUR_MILLIS: u64 = 3_600_000;

    #[test]
    fn snapshots_are_fresh_unless_they_are_missing_or_failing_or_late() {
        let describe = |world: &World, observed: &Observed, watching_for| match freshness(
            world,
            observed,
            NOW,
            Duration::from_millis(watching_for),
            world.shards.iter(),
        ) {
            Freshness::Fresh => "fresh".to_owned(),
            Freshness::Unknown => "unknown".to_owned(),
            Freshness::Stale(stale, message) => format!("{stale:?}: {message}"),
        };
        let (mut world, mut observed) = (world(), observed());
        assert_eq!(describe(&world, &observed, 0), "fresh");
        let since = |millis| Unsaved {
            newest: None,
            since: before(millis),
        };
        observed.unsaved.insert(stream(2), since(7 * HOUR_MILLIS));
        assert_eq!(describe(&world, &observed, 0), "fresh");
        observed.unsaved.insert(stream(2), since(7 * HOUR_MILLIS + 60_000));
        let late = "Late: shard 0002 has had writes that are in no snapshot for 421 minutes";
        assert_eq!(describe(&world, &observed, 0), late);
        world.saved[0].failure = Some(failure("the object store does not answer"));
        let failing = "Failing: shard 0001: the object store does not answer";
        assert_eq!(describe(&world, &observed, 0), failing);
        (world.object_store, world.snapshotters[0].store) = (Some("one".to_owned()), Some("two".to_owned()));
        let elsewhere =
            "OtherStore: snapshotter 1 writes to another object store than the one that holds the snapshots: \"two\"";
        assert_eq!(describe(&world, &observed, 0), elsewhere);
        world.snapshotters.push(snapshotter(2));
        assert_eq!(describe(&world, &observed, 0), failing, "another works");
        world.snapshotters.pop();
        world.snapshotters[0].seen_at = before(10_001);
        assert_eq!(describe(&world, &observed, 10_000), "unknown");
        assert!(describe(&world, &observed, 10_001).starts_with("NoSnapshotter: no snapshotter is responding"));
    }
}

//! Decides when a snapshot of a stream is due, and how urgent it is. Pure functions.
//! Guarantees:
//! - The log after the newest snapshot is not much larger than the snapshot, so a replica starts in about the time that it takes to load
//!   the snapshot.
//! - The log retains about as many bytes as a snapshot has, and almost nothing while it is short of space.
//! - This also holds for a full log. Nobody can write then, so a snapshot has to become due without new writes.
//! - It holds for any number of shards, however little each of them retains.

use std::time::Duration;

use tenure_types::{Lsn, WallTime};

use crate::manifest::Manifest;

/// Maximum age of the newest snapshot once something was written after it. A lower value would fill restore windows with snapshots of large
/// shards that are rarely written to.
pub(crate) const AGE_MAX: Duration = Duration::from_secs(6 * 3600);

/// Maximum age while the log is short of space, if it retains at least a thousandth of the replay limit. A lower value would fill restore
/// windows with snapshots. Without the condition, large snapshots that free almost nothing would delay all others.
pub(crate) const AGE_MAX_WHILE_SHORT: Duration = Duration::from_secs(5 * 60);

/// Size of the log to replay, in thousandths of the limit, that is reached only after an outage or without any snapshots.
const LONG_PER_MILLE: u64 = 2000;

/// Divisor of `replay_bytes_min`. The result is the number of bytes that justifies another snapshot only to let the log drop records.
/// Applies to idle shards, and to all shards while the log is short of space.
const WORTH_DROPPING_DIVISOR: u64 = 16;

/// Size of the log to replay from which a shard that sleeps gets a snapshot, unless its last one is more than [`ASLEEP_DIVISOR`] times as
/// large. Less is replayed in milliseconds.
const ASLEEP_BYTES_MIN: u64 = 256 << 10;
const ASLEEP_DIVISOR: u64 = 8;

/// Facts about a stream that decide whether a snapshot is due.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Facts<'a> {
    pub(crate) newest: Option<&'a Manifest>,
    /// Newest snapshot of an earlier position than `newest`. The log can drop the records that it covers.
    pub(crate) second_newest: Option<&'a Manifest>,
    /// Position of the newest record that the log has dropped.
    pub(crate) trim: Option<Lsn>,
    /// Bytes charged for all records that were ever appended to the stream, as reported by the log.
    pub(crate) appended_bytes: u64,
    pub(crate) tail: Option<Lsn>,
    /// Earliest acceptable start time of the newest snapshot, as ordered.
    pub(crate) begun_from: WallTime,
    pub(crate) now: WallTime,
    /// Size of the log that is always acceptable to replay.
    pub(crate) replay_bytes_min: u64,
    /// Whether the tenant will soon be unable to write unless the log drops records. New writes cannot make a snapshot due then.
    pub(crate) short_of_room: bool,
    /// Whether the shard has no owner on purpose, as while it sleeps. A client will wait for the replay.
    pub(crate) is_released: bool,
}

/// Urgency of a snapshot, with the reason. Later variants are more urgent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// Something was written after the newest snapshot, which has reached its maximum age, or the shard sleeps.
    Old,
    /// The stream has no snapshot.
    First,
    /// The log to replay has reached its limit, or the log is short of space. `per_mille` is the size of the log in thousandths of the
    /// limit.
    Grown { per_mille: u64 },
    /// A newer snapshot was ordered.
    Requested,
    /// Like [`Grown`](Self::Grown), but the stream retains so much that the log may soon be full for all tenants.
    Critical { per_mille: u64 },
}

/// Returns the urgency of the next snapshot, or `None` if none is due.
pub(crate) fn urgency(facts: Facts<'_>) -> Option<Urgency> {
    let begun_at = facts
        .newest
        .map_or(WallTime::from_unix_millis(0), |newest| newest.begun_at);
    let age_millis = facts.now.as_unix_millis().saturating_sub(begun_at.as_unix_millis());
    let age = Duration::from_millis(age_millis);
    let requested = (begun_at < facts.begun_from).then_some(Urgency::Requested);
    let requested = requested.max(urgency_while_short(facts, age));
    let Some(newest) = facts.newest else {
        return urgency_by_size(facts).max(requested).or(Some(Urgency::First));
    };
    // An earlier round ended before the log could drop records. If nobody can write, nothing else would make the next round due.
    let is_trim_missed = facts.second_newest.is_some_and(|covered| covered.lsn > facts.trim);
    let requested = requested.max(is_trim_missed.then_some(Urgency::Grown { per_mille: 1000 }));
    if facts.tail <= newest.lsn {
        return requested;
    }
    let replay_bytes = facts.appended_bytes.saturating_sub(newest.appended_bytes);
    let delays_waking = facts.is_released && replay_bytes >= ASLEEP_BYTES_MIN.max(newest.bytes / ASLEEP_DIVISOR);
    urgency_by_size(facts)
        .max(requested)
        .or((age > AGE_MAX || delays_waking).then_some(Urgency::Old))
}

/// Returns the urgency while the log is short of space. The size of the newest snapshot does not matter, since the log may have space for
/// only a small part of it. Even small amounts count, since thousands of shards may retain as little while nobody can write to any of them.
fn urgency_while_short(facts: Facts<'_>, age: Duration) -> Option<Urgency> {
    let (before, min) = (facts.second_newest, facts.replay_bytes_min);
    // Two snapshots of different positions are needed to drop records, so the last record always remains.
    let could_drop = Lsn::distance(facts.trim, facts.tail) > Some(1);
    let per_mille = replay_per_mille(before, facts.appended_bytes, min);
    let is_at_tail = facts.newest.is_some_and(|newest| newest.lsn >= facts.tail);
    let is_due = if is_at_tail {
        // The next snapshot would have to end before this one. That is impossible if the log retains only a single write, so it is not
        // tried all the time.
        age > AGE_MAX
    } else {
        is_worth_dropping(before, facts.appended_bytes, min) || (per_mille > 0 && age > AGE_MAX_WHILE_SHORT)
    };
    (facts.short_of_room && could_drop && is_due).then_some(Urgency::Grown {
        per_mille: per_mille.min(LONG_PER_MILLE - 1),
    })
}

/// Returns the urgency by the number of bytes that the log could drop.
fn urgency_by_size(facts: Facts<'_>) -> Option<Urgency> {
    let min = facts.replay_bytes_min;
    let per_mille = replay_per_mille(facts.newest, facts.appended_bytes, min);
    // The log still has all records that the newest snapshot covers. It drops them after the next snapshot.
    let newest = facts.newest.filter(|newest| newest.lsn.is_some());
    let retained = newest
        .filter(|newest| is_long(facts.second_newest, newest.appended_bytes, min))
        .map(|newest| replay_per_mille(facts.second_newest, newest.appended_bytes, min));
    let is_due = per_mille >= 1000 || retained.is_some();
    let per_mille = per_mille.max(retained.unwrap_or(0));
    is_due.then_some(if per_mille >= LONG_PER_MILLE {
        Urgency::Critical { per_mille }
    } else {
        Urgency::Grown { per_mille }
    })
}

/// Returns whether so much was written since a snapshot, or without any, that the next snapshot has to be followed by another one at once.
fn is_long(before: Option<&Manifest>, appended_bytes: u64, replay_bytes_min: u64) -> bool {
    before.is_none() || replay_per_mille(before, appended_bytes, replay_bytes_min) >= LONG_PER_MILLE
}

/// Returns whether the next snapshot omits the last turn of the stream.
///
/// The log drops only records that are covered by two snapshots of different positions. When nobody writes any more, a second position
/// exists only if the first snapshot ends before the last record. The second snapshot is then made once the first one is old, or at once
/// after a long replay. Otherwise, idle shards would keep a full log full. A snapshot that was ordered contains everything, unless the log
/// is short of space: then the next one does.
pub(crate) fn omits_last_turn(
    before: Option<&Manifest>,
    appended_bytes: u64,
    replay_bytes_min: u64,
    is_requested: bool,
    short_of_room: bool,
) -> bool {
    short_of_room
        || is_long(before, appended_bytes, replay_bytes_min)
        || (!is_requested && is_worth_dropping(before, appended_bytes, replay_bytes_min))
}

/// Returns whether the log retains so many bytes after a snapshot that another one is worthwhile only to drop them.
fn is_worth_dropping(before: Option<&Manifest>, appended_bytes: u64, replay_bytes_min: u64) -> bool {
    let retained_bytes = appended_bytes.saturating_sub(before.map_or(0, |before| before.appended_bytes));
    retained_bytes >= replay_bytes_min / WORTH_DROPPING_DIVISOR
}

/// Returns the size of the log after a snapshot, in thousandths of the limit. The limit is the size of the snapshot, but at least
/// `replay_bytes_min`.
fn replay_per_mille(from: Option<&Manifest>, appended_bytes: u64, replay_bytes_min: u64) -> u64 {
    let (before, snapshot_bytes) = from.map_or((0, 0), |from| (from.appended_bytes, from.bytes));
    let limit_bytes = snapshot_bytes.max(replay_bytes_min).max(1);
    appended_bytes.saturating_sub(before).saturating_mul(1000) / limit_bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::manifest_of;

    const NOW: u64 = 1_700_000_000_000;
    const HOUR: u64 = 3_600_000;
    const MIB: u64 = 1 << 20;

    /// Stream without records or snapshots, in a log that has space.
    const UNWRITTEN: Facts<'_> = Facts {
        newest: None,
        second_newest: None,
        trim: None,
        appended_bytes: 0,
        tail: None,
        begun_from: WallTime::from_unix_millis(0),
        now: WallTime::from_unix_millis(NOW),
        replay_bytes_min: 16 * MIB,
        short_of_room: false,
        is_released: false,
    };

    #[test]
    fn a_snapshot_is_due_when_replaying_costs_more_than_loading() {
        // Milliseconds since the start of the newest snapshot, its size, bytes written since, milliseconds since the ordered start time;
        // expected urgency.
        let cases = [
            (0, MIB, 0, None, None),
            (7 * HOUR, MIB, 0, None, None),
            (HOUR / 2, MIB, 1, None, None),
            (7 * HOUR, MIB, 1, None, Some(Urgency::Old)),
            (1, MIB, 16 * MIB - 1, None, None),
            (1, MIB, 16 * MIB, None, Some(Urgency::Grown { per_mille: 1000 })),
            (1, 100 * MIB, 99 * MIB, None, None),
            (1, 100 * MIB, 150 * MIB, None, Some(Urgency::Grown { per_mille: 1500 })),
            (1, MIB, 32 * MIB, None, Some(Urgency::Critical { per_mille: 2000 })),
            (10, MIB, 31 * MIB, Some(5), Some(Urgency::Requested)),
            (10, MIB, 32 * MIB, Some(5), Some(Urgency::Critical { per_mille: 2000 })),
            (10, MIB, 0, Some(5), Some(Urgency::Requested)),
            (10, MIB, 0, Some(10), None),
            (10, MIB, 0, Some(20), None),
        ];
        for (begun_ago, bytes, written, asked_ago, due) in cases {
            let mut newest = manifest_of(Lsn::new(10));
            let second_newest = manifest_of(Lsn::new(5));
            newest.begun_at = WallTime::from_unix_millis(NOW - begun_ago);
            (newest.bytes, newest.appended_bytes) = (bytes, 1000);
            let facts = Facts {
                newest: Some(&newest),
                second_newest: Some(&second_newest),
                trim: second_newest.lsn,
                appended_bytes: 1000 + written,
                tail: Lsn::new(10 + written),
                begun_from: WallTime::from_unix_millis(asked_ago.map_or(0, |ago| NOW - ago)),
                ..UNWRITTEN
            };
            assert_eq!(urgency(facts), due, "{facts:?}");
        }
    }

    #[test]
    fn a_shard_that_sleeps_gets_a_snapshot_unless_its_replay_is_short() {
        let is_due = |bytes, appended_bytes, is_released| {
            let newest = Manifest {
                bytes,
                appended_bytes: 0,
                begun_at: WallTime::from_unix_millis(NOW),
                ..manifest_of(Lsn::new(9))
            };
            let second_newest = manifest_of(None);
            let facts = Facts {
                newest: Some(&newest),
                second_newest: Some(&second_newest),
                appended_bytes,
                tail: Lsn::new(10),
                is_released,
                ..UNWRITTEN
            };
            urgency(facts).is_some()
        };
        assert!(is_due(MIB, MIB, true) && !is_due(MIB, MIB, false));
        assert!(!is_due(MIB, 1000, true) && !is_due(100 * MIB, MIB, true));
    }

    #[test]
    fn while_the_log_is_short_of_space_a_snapshot_is_due_as_soon_as_records_could_be_dropped() {
        // Size of each snapshot, bytes written between the two, and since the newest, all in MiB; expected ratio in thousandths.
        let cases = [
            // The log has space for only half of such a snapshot.
            (1024, 444, 88, Some(519)),
            (1024, 444, 0, Some(433)),
            (1024, 0, 1, Some(0)),
            (1024, 0, 0, None),
            (1, 0, 4, Some(250)),
            // Below the critical size, an ordered snapshot is more urgent.
            (1, 31, 15, Some(1999)),
        ];
        for (snapshot, between, since, per_mille) in cases {
            let snapshot = |lsn, appended_bytes| Manifest {
                bytes: snapshot * MIB,
                appended_bytes,
                begun_at: WallTime::from_unix_millis(NOW),
                ..manifest_of(Lsn::new(lsn))
            };
            let (second_newest, newest) = (snapshot(5, 0), snapshot(9, between * MIB));
            let facts = |short_of_room| Facts {
                newest: Some(&newest),
                second_newest: Some(&second_newest),
                trim: second_newest.lsn,
                appended_bytes: newest.appended_bytes + since * MIB,
                tail: Lsn::new(10),
                short_of_room,
                ..UNWRITTEN
            };
            let due = per_mille.map(|per_mille| Urgency::Grown { per_mille });
            assert_eq!(urgency(facts(true)), due, "{between} MiB, then {since}");
            assert_eq!(urgency(facts(false)), None, "there is space");
        }
    }

    /// Thousands of shards may retain that little each, and fill the log together.
    #[test]
    fn while_the_log_is_short_of_space_even_few_records_are_dropped_in_the_end() {
        const MINUTE: u64 = 60_000;
        let grown = |per_mille| Some(Urgency::Grown { per_mille });
        // Size of the snapshots in MiB, age of the newest one, positions of both; expected urgency. The tail is at 10, and the log retains
        // 500 KiB after the first snapshot.
        let cases = [
            (1, 4 * MINUTE, [5, 9], None),
            (1, 6 * MINUTE, [5, 9], grown(30)),
            // The log retains too little to justify such a large snapshot.
            (1024, 6 * MINUTE, [5, 9], None),
            (1024, 7 * HOUR, [5, 9], Some(Urgency::Old)),
            // A snapshot at the tail leaves no later position for another one.
            (1, 6 * MINUTE, [5, 10], None),
            (1, 7 * HOUR, [5, 10], grown(30)),
            (1024, 7 * HOUR, [5, 10], grown(0)),
            // The last record always remains.
            (1, 7 * HOUR, [9, 10], None),
        ];
        for (mib, age, lsns, due) in cases {
            let [second_newest, newest] = lsns.map(|lsn| Manifest {
                bytes: mib * MIB,
                begun_at: WallTime::from_unix_millis(NOW - age),
                ..manifest_of(Lsn::new(lsn))
            });
            let facts = Facts {
                newest: Some(&newest),
                second_newest: Some(&second_newest),
                trim: second_newest.lsn,
                appended_bytes: 500 << 10,
                tail: Lsn::new(10),
                short_of_room: true,
                ..UNWRITTEN
            };
            assert_eq!(urgency(facts), due, "{facts:?}");
        }
    }

    #[test]
    fn a_stream_without_a_snapshot_gets_one() {
        let facts = |appended_bytes, begun_from| Facts {
            appended_bytes,
            begun_from: WallTime::from_unix_millis(begun_from),
            ..UNWRITTEN
        };
        assert_eq!(urgency(facts(0, 0)), Some(Urgency::First));
        assert_eq!(urgency(facts(0, 1)), Some(Urgency::Requested));
        let grown = Urgency::Critical { per_mille: 2000 };
        assert_eq!(urgency(facts(32 * MIB, 0)), Some(grown));
    }

    #[test]
    fn a_missed_trim_makes_a_snapshot_due_without_new_writes() {
        let (newest, second_newest) = (manifest_of(Lsn::new(10)), manifest_of(Lsn::new(9)));
        let due = |trim| {
            urgency(Facts {
                newest: Some(&newest),
                second_newest: Some(&second_newest),
                trim: Lsn::new(trim),
                appended_bytes: newest.appended_bytes,
                tail: newest.lsn,
                begun_from: newest.begun_at,
                now: newest.begun_at,
                ..UNWRITTEN
            })
        };
        assert_eq!(due(9), None);
        assert_eq!(due(8), Some(Urgency::Grown { per_mille: 1000 }));
    }

    #[test]
    fn after_a_long_replay_another_snapshot_follows_at_once() {
        // Position and charged bytes of the second newest snapshot, then of the newest, and the tail; expected urgency.
        let cases = [
            (
                Some((5, 0)),
                (99, 32 * MIB),
                100,
                Some(Urgency::Critical { per_mille: 2000 }),
            ),
            (Some((5, 0)), (100, 32 * MIB), 100, None),
            (Some((5, 0)), (99, 31 * MIB), 100, None),
            (Some((99, 32 * MIB)), (100, 32 * MIB), 101, None),
            // With snapshots of a single position, nothing is ever dropped, so even a small amount counts.
            (None, (99, 1 << 10), 100, Some(Urgency::Grown { per_mille: 0 })),
            (None, (0, 0), 100, None),
        ];
        for (second_newest, newest, tail, due) in cases {
            let manifest = |(lsn, appended_bytes)| {
                let begun_at = WallTime::from_unix_millis(NOW);
                let manifest = manifest_of(Lsn::new(lsn));
                Manifest {
                    appended_bytes,
                    begun_at,
                    ..manifest
                }
            };
            let (second_newest, newest) = (second_newest.map(manifest), manifest(newest));
            let facts = Facts {
                newest: Some(&newest),
                second_newest: second_newest.as_ref(),
                trim: second_newest.as_ref().and_then(|covered| covered.lsn),
                appended_bytes: newest.appended_bytes + 100,
                tail: Lsn::new(tail),
                ..UNWRITTEN
            };
            assert_eq!(urgency(facts), due, "{facts:?}");
        }
    }
}

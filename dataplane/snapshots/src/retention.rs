//! Decides which snapshots and archive parts can be removed. Pure functions.
//! Guarantees:
//! - The newest snapshots of the two newest positions are kept in any case, because the log was trimmed by them.
//! - All snapshots from the beginning of the restore window on are kept, unless they exceed the limit of the archive.
//! - Only the oldest snapshots are removed. One in the middle may be the beginning of the window for another snapshotter that has already
//!   removed the older ones (`RemoveOldestOnly` in the model).
//! - A clock that is ahead removes nothing: the window ends at the newest snapshot at the latest, so an idle stream keeps its window.
//!
//! `round` verifies that the two newest snapshots are intact before anything is removed.

use std::cmp::Reverse;

use tenure_types::{Lsn, WallTime};

use crate::names::PartName;

/// Maximum number of snapshots in the archive of a stream. Every round lists them all, however small they are.
pub(crate) const ARCHIVED_SNAPSHOTS_MAX: usize = 10_000;

/// Number of snapshots that the streams of a tenant share. The snapshotter needs about 1 KiB of memory for each.
const TENANT_SNAPSHOTS_MAX: usize = 50_000;

/// Number of snapshots that each stream may archive all the same. A shard with few writes makes 140 in the longest window.
pub(crate) const ARCHIVED_SNAPSHOTS_MIN: usize = 250;

/// Facts about a snapshot that decide whether it is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SnapshotPoint {
    pub(crate) lsn: Option<Lsn>,
    pub(crate) written_at: WallTime,
}

/// Returns for each snapshot whether it is kept. The snapshots must be sorted from oldest to newest.
pub(crate) fn retained(snapshots: &[SnapshotPoint], now: WallTime, window_millis: u64) -> Vec<bool> {
    // Of several snapshots of one position, the last one contains as much as the others.
    let is_last_of_its_position = |at: usize| snapshots.get(at + 1).is_none_or(|next| next.lsn != snapshots[at].lsn);
    let candidates: Vec<usize> = (0..snapshots.len()).filter(|at| is_last_of_its_position(*at)).collect();
    let newest_from = candidates.len().saturating_sub(2);

    let window_from = window_from(snapshots, now, window_millis);
    // The first moments of the window are restored from the newest snapshot before it.
    let is_before = |at: &usize| snapshots[*at].written_at <= window_from;
    let needed_from = candidates.iter().rposition(is_before).unwrap_or(0);

    let mut retained = vec![false; snapshots.len()];
    for at in candidates.into_iter().skip(needed_from.min(newest_from)) {
        retained[at] = true;
    }
    retained
}

/// Returns the beginning of the restore window.
pub(crate) fn window_from(snapshots: &[SnapshotPoint], now: WallTime, window_millis: u64) -> WallTime {
    let newest = snapshots.last().map_or(now, |newest| newest.written_at);
    WallTime::from_unix_millis(now.min(newest).as_unix_millis().saturating_sub(window_millis))
}

/// Returns the number of snapshots that each stream of a tenant may archive, given the numbers that they have. Those with few leave their
/// part to the others.
pub(crate) fn archived_snapshots_max(mut counts: Vec<usize>) -> usize {
    counts.sort_unstable_by_key(|count| Reverse(*count));
    let mut left = TENANT_SNAPSHOTS_MAX;
    while let Some(fewest) = counts
        .last()
        .filter(|fewest| counts.len() > 1 && **fewest <= left / counts.len())
    {
        left -= fewest;
        counts.pop();
    }
    (left / counts.len().max(1)).clamp(ARCHIVED_SNAPSHOTS_MIN, ARCHIVED_SNAPSHOTS_MAX)
}

/// Returns the position from which the archive fits into both limits: that of the oldest snapshot to keep. `None` if everything fits.
///
/// `snapshots` and `parts` are the files that the restore window needs, with their sizes: snapshots of different positions from oldest to
/// newest, and parts by their last record. The archive is everything before the second newest snapshot.
pub(crate) fn fits_from(
    snapshots: &[(Option<Lsn>, u64)],
    parts: &[(Lsn, u64)],
    bytes_max: u64,
    count_max: usize,
) -> Option<Lsn> {
    let mut snapshots = snapshots.iter().rev().skip(1);
    let mut oldest = snapshots.next()?.0?;
    let mut parts: Vec<_> = parts.iter().filter(|(last, _)| *last <= oldest).collect();
    parts.sort_unstable();
    let mut bytes = 0_u64;
    // Each step adds an older snapshot with the records after it. The last one adds the records before the first snapshot.
    for (count, (lsn, snapshot_bytes)) in snapshots.chain(&[(None, 0)]).enumerate() {
        let after = parts.drain(parts.partition_point(|(last, _)| Some(*last) <= *lsn)..);
        bytes = after.fold(bytes.saturating_add(*snapshot_bytes), |sum, (_, bytes)| {
            sum.saturating_add(*bytes)
        });
        if bytes > bytes_max || count == count_max {
            return Some(oldest);
        }
        oldest = (*lsn)?;
    }
    None
}

/// Returns the size of the files that are no archive: the two newest snapshots, and the records since. Arguments as for [`fits_from`].
pub(crate) fn recent_bytes(snapshots: &[(Option<Lsn>, u64)], parts: &[(Lsn, u64)]) -> u64 {
    let newest = snapshots.iter().rev().take(2);
    let from = newest.clone().map(|(lsn, _)| *lsn).min().flatten();
    let parts = parts
        .iter()
        .filter(|(last, _)| Some(*last) > from)
        .map(|(_, bytes)| *bytes);
    newest
        .map(|(_, bytes)| *bytes)
        .chain(parts)
        .fold(0, u64::saturating_add)
}

/// Returns the archive parts that are not needed if `oldest` is the position of the oldest snapshot that is kept. `None` if all parts are
/// needed.
pub(crate) fn obsolete_parts(parts: &[PartName], oldest: Option<Lsn>) -> impl Iterator<Item = PartName> {
    parts.iter().copied().filter(move |part| Some(part.last) <= oldest)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_000_000;

    fn points(snapshots: &[(u64, u64)]) -> Vec<SnapshotPoint> {
        let points = |(lsn, ago): &(u64, u64)| SnapshotPoint {
            lsn: Lsn::new(*lsn),
            written_at: WallTime::from_unix_millis(NOW - ago),
        };
        snapshots.iter().map(points).collect()
    }

    #[test]
    fn the_two_newest_snapshots_and_those_of_the_window_are_kept() {
        // Position and age of each snapshot, length of the window; expected positions.
        type Case<'a> = (&'a [(u64, u64)], u64, &'a [u64]);
        let cases: [Case<'_>; 9] = [
            (&[], 100, &[]),
            (&[(5, 10)], 0, &[5]),
            (&[(1, 30), (5, 20), (9, 10)], 0, &[5, 9]),
            // Position 0 is removed like any other.
            (&[(0, 500), (5, 20)], 0, &[0, 5]),
            (&[(0, 500), (5, 490), (9, 10)], 100, &[5, 9]),
            (&[(0, 50), (5, 20), (9, 10)], 100, &[0, 5, 9]),
            // The newest snapshot before the window is its beginning.
            (&[(1, 300), (2, 200), (3, 90), (4, 50), (5, 1)], 100, &[2, 3, 4, 5]),
            (&[(1, 99), (2, 90), (3, 80), (4, 70), (5, 60)], 100, &[1, 2, 3, 4, 5]),
            // The two newest snapshots are kept at any age.
            (&[(1, 9000), (2, 8000), (3, 7000)], 100, &[2, 3]),
        ];
        for (snapshots, window, stay) in cases {
            let retained = retained(&points(snapshots), WallTime::from_unix_millis(NOW), window);
            let retained = snapshots.iter().zip(retained).filter(|(_, retained)| *retained);
            let lsns: Vec<u64> = retained.map(|((lsn, _), _)| *lsn).collect();
            assert_eq!(lsns, stay, "{snapshots:?} in a window of {window}");
        }
    }

    #[test]
    fn a_clock_that_is_ahead_removes_nothing() {
        let snapshots = points(&[(1, 99), (2, 90), (3, 80), (4, 70)]);
        for ahead in [0, 50, 1_000_000] {
            let retained = retained(&snapshots, WallTime::from_unix_millis(NOW + ahead), 100);
            assert_eq!(retained, [true; 4], "{ahead} ms ahead");
        }
    }

    #[test]
    fn of_several_snapshots_of_one_position_the_last_one_is_kept() {
        let snapshots = points(&[(3, 40), (5, 30), (5, 30), (5, 30)]);
        let retained = retained(&snapshots, WallTime::from_unix_millis(NOW), 0);
        assert_eq!(retained, [true, false, false, true]);
    }

    /// Snapshots that are removed now are not needed by a later window.
    #[test]
    fn repeated_removals_keep_every_moment_of_the_window() {
        let window = 100;
        let mut snapshots: Vec<SnapshotPoint> = Vec::new();
        for now in 1..2000_u64 {
            let at = WallTime::from_unix_millis(now);
            if now % 7 == 0 {
                let lsn = Lsn::new(now);
                snapshots.push(SnapshotPoint { lsn, written_at: at });
            }
            let mut retained = retained(&snapshots, at, window).into_iter();
            snapshots.retain(|_| retained.next().unwrap());
            let begins = snapshots.first().map_or(now, |first| first.written_at.as_unix_millis());
            assert!(begins <= now.saturating_sub(window).max(7), "at {now}: {snapshots:?}");
            assert!(snapshots.len() <= 17, "at {now}: {snapshots:?}");
        }
    }

    #[test]
    fn the_limit_removes_the_oldest_files_but_never_the_two_newest_snapshots() {
        let snapshots = [10, 20, 30, 40].map(|lsn| (Lsn::new(lsn), 100));
        // The part that ends at 31 also has records before the second newest snapshot, and is kept in any case.
        let parts = [5, 10, 20, 25, 31, 40].map(|last| (Lsn::new(last).unwrap(), 1));
        for (bytes_max, from) in [(0, 30), (100, 30), (101, 20), (201, 20), (202, 10), (203, 10), (204, 0)] {
            assert_eq!(
                fits_from(&snapshots, &parts, bytes_max, 9),
                Lsn::new(from),
                "{bytes_max}"
            );
        }
        assert_eq!(fits_from(&snapshots[..1], &parts, 0, 9), None);
        let with_initial_data = [(None, 100), snapshots[0], snapshots[1]];
        assert_eq!(fits_from(&with_initial_data, &parts, 101, 9), Lsn::new(10));
        assert_eq!(fits_from(&with_initial_data, &parts, 102, 9), None);
        assert_eq!(fits_from(&with_initial_data[..2], &parts, 0, 9), None);
    }

    #[test]
    fn the_number_of_snapshots_is_limited_however_small_they_are() {
        let snapshots: Vec<_> = (1..=10_005).map(|lsn| (Lsn::new(lsn), 0)).collect();
        assert_eq!(
            fits_from(&snapshots, &[], u64::MAX, ARCHIVED_SNAPSHOTS_MAX),
            Lsn::new(4)
        );
    }

    #[test]
    fn the_streams_of_a_tenant_share_a_number_of_snapshots_evenly() {
        // Number of streams with 4,000 snapshots and with 100; the expected limit.
        for (large, small, expected) in [
            (0, 0, 10_000),
            (1, 0, 10_000),
            (20, 0, 2500),
            (20, 100, 2000),
            (400, 0, 250),
        ] {
            let counts = [vec![4000; large], vec![100; small]].concat();
            assert_eq!(archived_snapshots_max(counts), expected, "{large} and {small}");
        }
    }

    #[test]
    fn parts_before_the_oldest_snapshot_are_removed() {
        let part = |first, last| PartName {
            first: Lsn::new(first).unwrap(),
            last: Lsn::new(last).unwrap(),
        };
        let parts = [part(1, 4), part(5, 9), part(10, 12)];
        let obsolete = |oldest| obsolete_parts(&parts, Lsn::new(oldest)).count();
        assert_eq!(
            [obsolete(0), obsolete(4), obsolete(8), obsolete(9), obsolete(20)],
            [0, 1, 1, 2, 3]
        );
    }
}

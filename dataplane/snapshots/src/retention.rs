//! Decides which snapshots and archive parts can be removed. Pure functions.
//! Guarantees:
//! - The newest snapshots of the two newest positions are kept in any case, because the log was trimmed by them.
//! - All snapshots from the beginning of the restore window on are kept, unless they exceed the limit of the archive.
//! - Only the oldest snapshots are removed. One in the middle may be the beginning of the window for another snapshotter that has already
//!   removed the older ones (`RemoveOldestOnly` in the model).
//! - A clock that is ahead removes nothing: the window ends at the newest snapshot at the latest, so an idle stream keeps its window.
//!
//! `round` verifies that the two newest snapshots are intact before anything is removed.

use tenure_types::{Lsn, WallTime};

use crate::names::PartName;

/// Maximum number of snapshots in the archive of a stream. Every round lists them all, however small they are.
const ARCHIVED_SNAPSHOTS_MAX: usize = 10_000;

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

/// Returns the position from which the archive fits into `bytes_max`: that of the oldest snapshot to keep. `None` if everything fits.
///
/// `snapshots` and `parts` are the files that the restore window needs, with their sizes: snapshots of different positions from oldest to
/// newest, and parts by their last record. The archive is everything before the second newest snapshot.
pub(crate) fn fits_from(snapshots: &[(Option<Lsn>, u64)], parts: &[(Lsn, u64)], bytes_max: u64) -> Option<Lsn> {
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
        if bytes > bytes_max || count == ARCHIVED_SNAPSHOTS_MAX {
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
            assert_eq!(fits_from(&snapshots, &parts, bytes_max), Lsn::new(from), "{bytes_max}");
        }
        assert_eq!(fits_from(&snapshots[..1], &parts, 0), None);
        let with_initial_data = [(None, 100), snapshots[0], snapshots[1]];
        assert_eq!(fits_from(&with_initial_data, &parts, 101), Lsn::new(10));
        assert_eq!(fits_from(&with_initial_data, &parts, 102), None);
        assert_eq!(fits_from(&with_initial_data[..2], &parts, 0), None);
    }

    #[test]
    fn the_number_of_snapshots_is_limited_however_small_they_are() {
        let snapshots: Vec<_> = (1..=10_005).map(|lsn| (Lsn::new(lsn), 0)).collect();
        assert_eq!(fits_from(&snapshots, &[], u64::MAX), Lsn::new(4));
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

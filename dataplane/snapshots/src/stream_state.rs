//! State of each stream, and the changes that were not reported to the control plane yet.
//! Guarantees that every change is reported until the control plane has answered, and that everything is reported again after the control
//! plane has restarted. Reports have a limited size, and the passing of time alone rarely causes one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tenure_log::{Description, StreamStatus};
use tenure_types::{BootTime, Epoch, Lsn, StreamId, WallTime};
use tenure_wire::control_v1 as wire;

use crate::archive::covered_from;
use crate::failure::{Failure, Retry};
use crate::origin::Checkpoint;
use crate::round::Progress;
use crate::store::StreamContents;

/// Maximum number of streams in one report.
const STREAMS_PER_REPORT_MAX: usize = 1000;

/// Maximum number of snapshots in one report. Each takes about 150 bytes.
const SNAPSHOTS_PER_REPORT_MAX: usize = 50_000;

/// Maximum number of snapshots that are reported for one stream: the newest ones.
const SNAPSHOTS_PER_STREAM_MAX: usize = 1000;

/// Precision of the latest restorable moment in reports, since it moves constantly.
const RESTORABLE_STEP_MILLIS: u64 = 60_000;

/// Change of the latest restorable moment that causes a report.
const RESTORABLE_CHANGE_MILLIS: u64 = 10 * RESTORABLE_STEP_MILLIS;

/// Pause after a failure. It doubles with each consecutive failure, up to the maximum.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Minimum pause while only a part of a write is new. The rest usually arrives within this time.
const PARTIAL_WRITE_PAUSE_MIN: Duration = Duration::from_secs(5);

/// State of a stream.
#[derive(Debug, Default)]
pub(crate) struct StreamState {
    /// Contents of the object store; `None` if it was not listed yet.
    pub(crate) contents: Option<StreamContents>,
    /// Number of listings whose snapshots differed from those of the previous listing.
    listings: u64,
    /// State in the log; `None` if the stream does not exist there, or if the log has not been asked yet.
    pub(crate) description: Option<Description>,
    /// Whether the log is short of space for the stream's tenant.
    pub(crate) short_of_room: bool,
    /// Whether a request for `description` was ever made, with or without an answer.
    pub(crate) is_asked: bool,
    /// Time when the log was asked for `description`.
    described_at: Option<WallTime>,
    /// State that the previous round of this process left.
    pub(crate) progress: Progress,
    /// Part of the initial data that the previous job has left.
    pub(crate) checkpoint: Option<Checkpoint>,
    /// Number of losses of the log for which this process has set the affected files aside.
    pub(crate) losses: u64,
    /// Time when work on the stream last began.
    pub(crate) worked_at: Option<BootTime>,
    /// Time of the last search for snapshots that can be removed.
    pub(crate) cleaned_up_at: Option<BootTime>,
    pub(crate) removed: bool,
    /// Memory that the next job reserves at least, because the last one had too little.
    pub(crate) needed_bytes: u64,
    /// End of the pause while only a part of a write is new.
    incomplete_until: Option<BootTime>,
    failed: Option<Failed>,
    /// Summary in the latest report, and in the latest report that was answered.
    sent: Option<Summary>,
    answered: Option<Summary>,
}

/// Contents of a report about a stream, except the snapshots themselves.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Summary {
    listings: u64,
    stored_bytes: u64,
    restorable: Option<(u64, u64)>,
    truncated: bool,
    failure: Option<Failure>,
    removed: bool,
    unlisted: bool,
}

#[derive(Debug)]
struct Failed {
    failure: Failure,
    pause: Duration,
    until: BootTime,
}

impl StreamState {
    /// Stores an answer of the log, which was asked at `asked_at`. `None` if the stream does not exist there.
    pub(crate) fn described(&mut self, status: Option<StreamStatus>, asked_at: WallTime) {
        let before = std::mem::replace(&mut self.description, status.map(|status| status.description));
        self.short_of_room = status.is_some_and(|status| status.short_of_room);
        self.described_at = Some(asked_at);
        // A round may have trimmed the stream since the log was asked.
        if let Some((before, now)) = before.zip(self.description)
            && before.losses() == now.losses()
            && before.trim <= now.tail
        {
            self.trimmed(before.trim);
        }
    }

    /// Whether the description is still true because the shard sleeps in its epoch. If so, it counts as from `now`.
    pub(crate) fn confirm_asleep(&mut self, asleep_in: Option<Epoch>, now: WallTime) -> bool {
        let released = self.released_epoch();
        let is_true = asleep_in.is_some() && asleep_in <= released;
        self.described_at = is_true.then_some(now).or(self.described_at);
        is_true
    }

    /// Returns the newest epoch, if its owner has released it.
    pub(crate) fn released_epoch(&self) -> Option<Epoch> {
        let ownership = self.description?.ownership?;
        ownership.released.then_some(ownership.epoch)
    }

    /// Updates the description after the log has dropped records.
    pub(crate) fn trimmed(&mut self, upto: Option<Lsn>) {
        if let Some(description) = &mut self.description {
            description.trim = description.trim.max(upto);
        }
    }

    /// Pauses the stream because there are no complete new writes for a snapshot. Not a failure.
    pub(crate) fn wait(&mut self, began: BootTime, now: BootTime) {
        self.incomplete_until = Some(now.saturating_add(PARTIAL_WRITE_PAUSE_MIN.max(now.elapsed_since(began))));
    }

    /// Records a failure and pauses the stream for at least as long as the attempt took, so that others get half of the time.
    pub(crate) fn failed(&mut self, failure: Failure, began: BootTime, now: BootTime) {
        let before = self.failed.take();
        let pause = before.map_or(PAUSE_MIN, |before| (before.pause * 2).min(PAUSE_MAX));
        self.failed = Some(Failed {
            failure,
            pause,
            until: now.saturating_add(pause.max(now.elapsed_since(began))),
        });
    }

    pub(crate) fn succeeded(&mut self) {
        self.failed = None;
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.failed.is_some()
    }

    /// Returns whether the stream is paused after a failure, or because it has no complete new writes.
    pub(crate) fn is_paused(&self, now: BootTime) -> bool {
        let until = self.failed.as_ref().map(|failed| failed.until);
        until.max(self.incomplete_until).is_some_and(|until| now < until)
    }

    /// Stores the result of a listing.
    pub(crate) fn listed(&mut self, contents: StreamContents) {
        let before = self.contents.as_ref().map(|before| &before.snapshots);
        self.listings += u64::from(before != Some(&contents.snapshots));
        self.contents = Some(contents);
    }

    /// Whether nothing is wrong, and nothing has to be reported.
    pub(crate) fn is_settled(&self) -> bool {
        !self.is_failing() && !self.short_of_room && self.contents.is_some() && self.unreported().is_none()
    }

    /// Returns the summary if it differs from that in the last answered report.
    fn unreported(&self) -> Option<Summary> {
        let is_change = |summary: &Summary| {
            self.answered
                .as_ref()
                .is_none_or(|previous| summary.is_change_after(previous))
        };
        self.summary().filter(is_change)
    }

    /// Returns the summary for a report, or `None` if nothing is known yet.
    fn summary(&self) -> Option<Summary> {
        let failure = self.failed.as_ref().map(|failed| failed.failure.clone());
        if self.contents.is_none() && failure.is_none() && !self.removed {
            return None;
        }
        let restorable = self.restorable();
        Some(Summary {
            listings: self.listings,
            stored_bytes: self.contents.as_ref().map_or(0, |contents| contents.stored_bytes),
            restorable: restorable.map(|(range, _)| range),
            truncated: restorable.is_some_and(|(_, is_truncated)| is_truncated),
            failure,
            removed: self.removed,
            unlisted: self.contents.is_none() && !self.removed,
        })
    }

    fn report(&self, stream: StreamId, summary: Summary) -> wire::StreamSnapshots {
        let snapshots = self
            .contents
            .as_ref()
            .map_or(&[][..], |contents| &contents.snapshots[..]);
        let newest = &snapshots[snapshots.len().saturating_sub(SNAPSHOTS_PER_STREAM_MAX)..];
        wire::StreamSnapshots {
            stream: stream.to_bits(),
            snapshots: newest
                .iter()
                .map(|snapshot| snapshot_message(&snapshot.manifest))
                .collect(),
            restorable_from_millis: summary.restorable.map(|(from, _)| from),
            restorable_to_millis: summary.restorable.map(|(_, to)| to),
            failure_is_final: summary
                .failure
                .as_ref()
                .is_some_and(|failure| failure.retry != Retry::Later),
            failure: summary.failure.map(|failure| failure.reason),
            removed: summary.removed,
            unlisted: summary.unlisted,
            stored_bytes: summary.stored_bytes,
            truncated: summary.truncated,
        }
    }

    /// Returns the range of time from which the stream can be restored, in milliseconds. It begins with the first snapshot after which the
    /// log and the archive have all records. Newer records are in the log. If all records of the stream exist and reproduce its data, the
    /// range begins at 0. Also returns whether the stream had earlier moments.
    fn restorable(&self) -> Option<((u64, u64), bool)> {
        let contents = self.contents.as_ref()?;
        let trim = self.description.and_then(|description| description.trim);
        let first = &contents.restorable_from(trim)?.manifest;
        let is_complete = covered_from(&contents.archived, trim).is_none() && !contents.began_with_data();
        // The initial data may be much older than the stream.
        let from = match first.lsn {
            _ if is_complete => 0,
            None if first.begins_with_data => first.written_at.max(first.begun_at).as_unix_millis(),
            _ => first.written_at.as_unix_millis(),
        };
        let newest = contents.snapshots.last()?.manifest.begun_at.as_unix_millis();
        let described = self.described_at.filter(|_| self.description.is_some());
        let now = described.map_or(0, |at| {
            at.as_unix_millis() / RESTORABLE_STEP_MILLIS * RESTORABLE_STEP_MILLIS
        });
        Some(((from, now.max(newest).max(from)), !is_complete && first.lsn.is_some()))
    }
}

fn snapshot_message(manifest: &crate::Manifest) -> wire::Snapshot {
    wire::Snapshot {
        lsn: Lsn::count(manifest.lsn),
        written_at_millis: manifest.written_at.as_unix_millis(),
        begun_at_millis: manifest.begun_at.as_unix_millis(),
        keys: manifest.keys,
        bytes: manifest.bytes,
        file: manifest.file.clone(),
    }
}

impl Summary {
    fn is_change_after(&self, previous: &Self) -> bool {
        let difference = match (self.restorable, previous.restorable) {
            (Some((_, to)), Some((_, previous))) => to.abs_diff(previous),
            _ => 0,
        };
        let same_moment = Self {
            restorable: self.restorable.map(|(from, to)| {
                let previous = previous.restorable.map_or(to, |(_, previous)| previous);
                (from, previous)
            }),
            ..self.clone()
        };
        difference >= RESTORABLE_CHANGE_MILLIS || same_moment != *previous
    }
}

/// Returns the changes of some streams since the last answered report, limited to the size of one report.
pub(crate) fn changes(
    streams: &mut BTreeMap<StreamId, StreamState>,
    of: &BTreeSet<StreamId>,
) -> Vec<wire::StreamSnapshots> {
    let (mut reports, mut snapshots) = (Vec::new(), 0);
    for stream in of {
        let Some((summary, state)) = streams
            .get_mut(stream)
            .and_then(|state| Some((state.unreported()?, state)))
        else {
            continue;
        };
        let report = state.report(*stream, summary.clone());
        snapshots += report.snapshots.len();
        if reports.len() == STREAMS_PER_REPORT_MAX || snapshots > SNAPSHOTS_PER_REPORT_MAX {
            break;
        }
        state.sent = Some(summary);
        reports.push(report);
    }
    reports
}

/// Marks all streams as not reported. Another process of the control plane answers now, and its database may lack earlier reports.
pub(crate) fn mark_all_unreported(streams: &mut BTreeMap<StreamId, StreamState>) {
    for state in streams.values_mut() {
        state.answered = None;
    }
}

/// Marks these reports as answered.
pub(crate) fn mark_answered(streams: &mut BTreeMap<StreamId, StreamState>, reports: &[wire::StreamSnapshots]) {
    for report in reports {
        if let Some(state) = streams.get_mut(&StreamId::from_bits(report.stream)) {
            state.answered = state.sent.take();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::SnapshotName;
    use crate::store::Snapshot;
    use crate::tests::manifest_of;
    use tenure_types::GroupId;

    fn state(snapshots: u64) -> StreamState {
        let snapshot = |lsn| Snapshot {
            name: SnapshotName {
                lsn: Lsn::new(lsn),
                unique: 1,
            },
            manifest: manifest_of(Lsn::new(lsn)),
        };
        let mut state = StreamState::default();
        state.listed(StreamContents {
            snapshots: (1..=snapshots).map(snapshot).collect(),
            ..StreamContents::default()
        });
        state
    }

    #[test]
    fn reports_have_a_limited_size_and_cover_everything_in_the_end() {
        let stream = |number| StreamId::new(GroupId::new(0), number);
        let mut streams: BTreeMap<_, _> = (0..120).map(|number| (stream(number), state(1500))).collect();
        let mut previous = Vec::new();
        loop {
            let all = streams.keys().copied().collect();
            let reports = changes(&mut streams, &all);
            if reports.is_empty() {
                break;
            }
            let snapshots: usize = reports.iter().map(|report| report.snapshots.len()).sum();
            assert!(snapshots <= SNAPSHOTS_PER_REPORT_MAX);
            previous.extend(reports.iter().map(|report| report.stream));
            for report in &reports {
                assert_eq!(report.snapshots.len(), 1000);
                assert_eq!(
                    report.snapshots.last().unwrap().lsn,
                    1500,
                    "the newest snapshots are reported"
                );
            }
            mark_answered(&mut streams, &reports);
        }
        let all: Vec<_> = streams.keys().map(|stream| stream.to_bits()).collect();
        assert_eq!(previous, all);
    }

    #[test]
    fn the_passing_of_time_rarely_causes_a_report() {
        let summary = |to| Summary {
            listings: 1,
            stored_bytes: 7,
            restorable: Some((5, to)),
            truncated: false,
            failure: None,
            removed: false,
            unlisted: false,
        };
        let previous = summary(RESTORABLE_STEP_MILLIS);
        assert!(!summary(RESTORABLE_STEP_MILLIS).is_change_after(&previous));
        assert!(!summary(9 * RESTORABLE_STEP_MILLIS).is_change_after(&previous));
        assert!(summary(11 * RESTORABLE_STEP_MILLIS).is_change_after(&previous));
        let other = Summary {
            listings: 2,
            ..summary(RESTORABLE_STEP_MILLIS)
        };
        assert!(other.is_change_after(&previous));
        let larger = Summary {
            stored_bytes: 8,
            ..summary(RESTORABLE_STEP_MILLIS)
        };
        assert!(larger.is_change_after(&previous));
        let none = Summary {
            restorable: None,
            ..summary(RESTORABLE_STEP_MILLIS)
        };
        assert!(none.is_change_after(&previous) && previous.is_change_after(&none));
    }
}

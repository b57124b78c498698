//! Converts reports of snapshotters to types of the model.
//! A report is either understood or refused with the invalid field. Invalid data about one stream does not affect the
//! others: a refused snapshotter counts as silent, and then no snapshots are made.

use std::net::IpAddr;

use tenure_control_model::{Moments, SavedPoint, SavedStream, Snapshot, SnapshotFailure, Snapshotter};
use tenure_types::{Lsn, NodeId, StreamId, WallTime};
use tenure_wire::control_v1 as wire;

use crate::convert::{InvalidField, invalid, truncated};

/// Maximum number of streams in one report.
const STREAMS_MAX: usize = 100_000;
/// Maximum number of snapshots read per stream, the newest.
const SNAPSHOTS_MAX: usize = 10_000;

/// Report of a snapshotter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Report {
    /// Sender of the report.
    pub(super) snapshotter: Snapshotter,
    /// Streams that changed since the last report.
    pub(super) streams: Vec<StreamReport>,
}

/// Change of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StreamReport {
    /// State of its snapshots. If the stream was not listed, only the failure is valid.
    pub(super) saved: SavedStream,
    /// Snapshots of the stream, oldest first. `None` if it was not listed.
    pub(super) snapshots: Option<Vec<Snapshot>>,
    /// Whether all its objects were removed, as ordered.
    pub(super) is_removed: bool,
}

/// Converts a report that came from the address `ip`.
pub(super) fn read(report: wire::SnapshotterReport, ip: Option<IpAddr>, now: WallTime) -> Result<Report, InvalidField> {
    if report.node == 0 || report.process == 0 {
        return Err(invalid("node or process", 0, "numbers from 1"));
    }
    if report.streams.len() > STREAMS_MAX {
        return Err(invalid("the number of streams", report.streams.len(), "at most 100000"));
    }
    Ok(Report {
        snapshotter: Snapshotter {
            id: NodeId::new(report.node),
            process: report.process,
            version: truncated(report.version),
            store: Some(truncated(report.store)).filter(|store| !store.is_empty()),
            host: ip,
            metrics: report.metrics.parse().ok(),
            memory_bytes: Some(report.memory_bytes).filter(|bytes| *bytes > 0),
            seen_at: now,
        },
        streams: report.streams.into_iter().map(stream_report).collect(),
    })
}

fn stream_report(report: wire::StreamSnapshots) -> StreamReport {
    let older = report.snapshots.len().saturating_sub(SNAPSHOTS_MAX);
    let snapshots: Vec<Snapshot> = report.snapshots.into_iter().skip(older).map(snapshot).collect();
    let newest = snapshots.last().map(|newest| SavedPoint {
        lsn: newest.lsn,
        begun_at: newest.begun_at,
    });
    StreamReport {
        saved: SavedStream {
            stream: StreamId::from_bits(report.stream),
            newest,
            restorable: restorable(report.restorable_from_millis, report.restorable_to_millis),
            is_truncated: report.truncated,
            failure: report.failure.map(|reason| SnapshotFailure {
                reason: truncated(reason),
                is_final: report.failure_is_final,
            }),
            stored_bytes: report.stored_bytes,
        },
        snapshots: (!report.unlisted).then_some(snapshots),
        is_removed: report.removed && !report.unlisted,
    }
}

/// Returns the time range that can be restored. `None` unless both ends are there in the right order.
fn restorable(from: Option<u64>, to: Option<u64>) -> Option<Moments> {
    let moments = Moments {
        from: WallTime::from_unix_millis(from?),
        to: WallTime::from_unix_millis(to?),
    };
    (moments.from <= moments.to).then_some(moments)
}

fn snapshot(snapshot: wire::Snapshot) -> Snapshot {
    Snapshot {
        lsn: Lsn::new(snapshot.lsn),
        written_at: WallTime::from_unix_millis(snapshot.written_at_millis),
        begun_at: WallTime::from_unix_millis(snapshot.begun_at_millis),
        keys: snapshot.keys,
        bytes: snapshot.bytes,
        file: truncated(snapshot.file),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::NOW;

    fn stream(number: u64) -> wire::StreamSnapshots {
        wire::StreamSnapshots {
            stream: number,
            snapshots: vec![wire::Snapshot {
                lsn: 0,
                begun_at_millis: 5,
                file: "a.rdb".repeat(1000),
                ..wire::Snapshot::default()
            }],
            restorable_from_millis: Some(3),
            restorable_to_millis: Some(3),
            ..wire::StreamSnapshots::default()
        }
    }

    fn report(streams: Vec<wire::StreamSnapshots>) -> wire::SnapshotterReport {
        wire::SnapshotterReport {
            node: 1,
            process: 2,
            version: "0.1.0".to_owned(),
            streams,
            store: "one".to_owned(),
            metrics: "0.0.0.0:7403".to_owned(),
            memory_bytes: 0,
            generation: 0,
            orders_number: 0,
        }
    }

    #[test]
    fn a_report_without_a_node_or_process_is_refused() {
        let report = report(vec![stream(7)]);
        let converted = read(report.clone(), None, NOW).unwrap();
        let stream = &converted.streams[0];
        assert_eq!(converted.snapshotter.seen_at, NOW);
        assert_eq!(stream.saved.newest.unwrap().lsn, None);
        assert_eq!(stream.snapshots.as_ref().unwrap()[0].file.len(), 1024);
        assert_eq!(converted.snapshotter.store.as_deref(), Some("one"));
        let invalid: [fn(&mut wire::SnapshotterReport); 2] = [|report| report.node = 0, |report| report.process = 0];
        for change in invalid {
            let mut report = report.clone();
            change(&mut report);
            assert!(read(report, None, NOW).is_err());
        }
    }

    #[test]
    fn invalid_data_about_one_stream_does_not_refuse_the_report() {
        let (mut many, mut back, mut half) = (stream(7), stream(8), stream(9));
        let snapshot = |lsn| wire::Snapshot {
            lsn,
            ..wire::Snapshot::default()
        };
        let most = u64::try_from(SNAPSHOTS_MAX).unwrap();
        many.snapshots = (0..most + 2).map(snapshot).collect();
        (back.restorable_to_millis, half.restorable_from_millis) = (Some(2), None);
        let streams = read(report(vec![many, back, half, stream(10)]), None, NOW)
            .unwrap()
            .streams;
        let stored = streams[0].snapshots.as_ref().unwrap();
        assert_eq!(
            (stored.len(), stored[0].lsn),
            (SNAPSHOTS_MAX, Lsn::new(2)),
            "the newest"
        );
        assert_eq!(streams[0].saved.newest.unwrap().lsn, Lsn::new(most + 1));
        let restorable: Vec<_> = streams.iter().map(|stream| stream.saved.restorable.is_some()).collect();
        assert_eq!(restorable, [true, false, false, true]);
    }
}

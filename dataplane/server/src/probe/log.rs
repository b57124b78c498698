//! Probe of a log group: renews, appends and reads as a shard does, over the same connections.
//! All nodes share one stream in each group, as the same owner. Its records depend only on their positions, so the log takes a second
//! append at a position for a resend, and commits it all the same. The control plane creates the stream. No snapshotter is told of it,
//! so nothing is archived, and the probe trims it itself.

use bytes::Bytes;
use futures::{Stream, StreamExt};
use tenure_log::{
    Append, AppendVerdict, CallError, Description, Draft, EngineVersion, Fence, Log, Renew, StreamPoint, Trim, Unknown,
};
use tenure_tenant::Batches;
use tenure_types::{Epoch, GroupId, Incarnation, LeaseLength, Lsn, NodeId, Owner, StreamId, WallTime};

use super::step;

// Nodes of all versions have to agree on these, and on the records.
const OWNER: Owner = Owner::new(
    NodeId::new(0),
    Incarnation::new(u64::from_be_bytes(*b"probe v1")).unwrap(),
);

/// Number of records from which the stream is trimmed.
const RECORDS_MAX: u64 = 64;

/// Commits a record, and reads it back. Writes nothing to a log that has no room, or before the stream exists.
pub(super) async fn write_and_read(log: &dyn Log, group: GroupId, lease: LeaseLength) -> Result<(), String> {
    let (stream, incarnation, under_lease) = (StreamId::probe(group), OWNER.incarnation, true);
    let Some((before, epoch)) = own(log, stream, lease).await? else {
        return Ok(());
    };
    let renewals = log.renew(vec![Renew {
        stream,
        epoch,
        incarnation,
        under_lease,
    }]);
    let renewed = step("renewing a lease", async { only(renewals).await?.outcome }).await?;
    if renewed.are_disks_full {
        return Err("the disks of the log are full".to_owned());
    }
    let draft = Draft {
        epoch,
        incarnation,
        written_at: WallTime::from_unix_millis(0),
        engine_version: EngineVersion::new(1),
        payload: Bytes::from_static(b"probe"),
    };
    let lsn = Lsn::after(before.tail).ok_or("the stream has no positions left")?;
    let record = draft.close(lsn, before.chain);
    if renewed.credit.left(before.appended_bytes) == 0 {
        return Err("the log is at its cap until snapshots are made".to_owned());
    }
    let append = Append {
        stream,
        epoch,
        incarnation,
        under_lease,
        prev_lsn: before.tail,
        records: vec![record.clone()],
    };
    let committing = async {
        match log.append(append).await {
            // A leader whose disks hang says that it is none, which would name the wrong cause.
            Err(CallError::Unknown(Unknown::NoLeader { .. })) => std::future::pending().await,
            answer => answer,
        }
    };
    if let AppendVerdict::Fenced(fenced) = step("committing a write", committing).await?.verdict {
        return Err(fenced.to_string());
    }
    let read = step("reading a write back", Batches::of(stream).reported(log, lsn)).await?;
    if read.records.first() != Some(&record) {
        return Err(format!("the record at {lsn} differs from the one that was written"));
    }
    if let Some(upto) = before
        .tail
        .filter(|_| lsn.get() - Lsn::count(before.trim) >= RECORDS_MAX)
    {
        let [second_newest, newest] =
            [(upto, before.chain), (lsn, record.chain)].map(|(lsn, chain)| StreamPoint { lsn, chain });
        // Is submitted without a wait. After a failure the next attempt trims.
        drop(log.trim(Trim {
            stream,
            upto,
            newest,
            second_newest,
            archived: None,
        }));
    }
    Ok(())
}

/// Returns the stream with the epoch of the probes, if it exists. Fences it at first, and again after a recovery of the log.
async fn own(log: &dyn Log, stream: StreamId, lease: LeaseLength) -> Result<Option<(Description, Epoch)>, String> {
    let describing = async { only(log.describe(vec![stream])).await?.outcome };
    let Some(status) = step("asking the leader", describing).await? else {
        return Ok(None);
    };
    let described = status.description;
    if let Some(current) = described
        .ownership
        .filter(|current| current.owner == OWNER && !current.released)
    {
        return Ok(Some((described, current.epoch)));
    }
    let last = described.ownership.map_or(Epoch::NONE, |current| current.epoch);
    let fence = Fence::by_control_plane(stream, last, OWNER, lease);
    Ok(Some((
        described,
        step("beginning an epoch", log.fence(fence)).await?.epoch,
    )))
}

async fn only<T>(mut answers: impl Stream<Item = T> + Unpin) -> Result<T, Unknown> {
    answers.next().await.ok_or(Unknown::Disconnected)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use tenure_log::{Create, ManualClock, MemoryLog, MemoryOptions};
    use tenure_types::TenantId;

    use super::*;
    use tenure_tenant::testing::FaultyLog;

    const GROUP: GroupId = GroupId::new(0);
    const LEASE: LeaseLength = LeaseLength::from_millis(1200).unwrap();

    async fn log() -> MemoryLog {
        let log = MemoryLog::new(Arc::new(ManualClock::new()), MemoryOptions::default());
        assert_eq!(
            write_and_read(&log, GROUP, LEASE).await,
            Ok(()),
            "a new platform has no problem"
        );
        log.create(Create::new(StreamId::probe(GROUP), TenantId::new(0)))
            .await
            .unwrap();
        log
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_share_a_stream_that_stays_short_and_survives_a_recovery_of_the_log() {
        let log = log().await;
        let distant = FaultyLog::distant(log.clone(), Duration::from_millis(300));
        for round in 0..3 * RECORDS_MAX {
            if round == 100 {
                log.lose_all_but(log.laggard());
            }
            let probe = || write_and_read(&distant, GROUP, LEASE);
            assert_eq!(tokio::join!(probe(), probe()), (Ok(()), Ok(())));
        }
        let (described, _) = own(&log, StreamId::probe(GROUP), LEASE).await.unwrap().unwrap();
        assert_eq!(Lsn::count(described.tail), 3 * RECORDS_MAX, "both wrote the same");
        assert!(Lsn::count(described.trim) >= 2 * RECORDS_MAX, "{described:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_probe_says_why_it_fails_and_adds_nothing_to_a_full_log() {
        type Fault = fn(&MemoryLog);
        let faults: [(Fault, &str); 3] = [
            (|log| log.fill_disks(true), "the disks of the log are full"),
            (|log| log.grant_credit(0), "the log is at its cap"),
            (|log| log.refuse_for(Duration::MAX), "asking the leader fails"),
        ];
        for (fault, expected) in faults {
            let log = log().await;
            fault(&log);
            let reason = write_and_read(&log, GROUP, LEASE).await.unwrap_err();
            assert!(reason.starts_with(expected), "{reason}");
            let owned = own(&log, StreamId::probe(GROUP), LEASE).await;
            assert_eq!(owned.ok().flatten().and_then(|(described, _)| described.tail), None);
        }
    }
}

//! Writer that behaves like an owner in the data plane: it fences, keeps many records in flight, resends those without
//! a verdict, and starts over when it is fenced. It reports everything that it receives to the oracle.

use std::collections::VecDeque;
use std::iter::repeat_n;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesOrdered;
use tenure_log::{
    Append, AppendVerdict, CallError, Chain, Draft, EngineVersion, Fence, FenceRefused, Fenced, Granted, Log, Record,
    Release, Renew, Reply, StreamPoint, Trim, TrimRefused, Unsettled, WaitOut,
};
use tenure_types::{BootTime, Clock, Epoch, Incarnation, LeaseLength, Lsn, NodeId, Owner, WallTime};

use crate::clock::SimClock;
use crate::oracle::Oracle;
use crate::phase::Phase;

/// Maximum number of records in flight.
const IN_FLIGHT_MAX: usize = 8;
/// Delay before a call with an unknown outcome is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Number of records between the two snapshots that a writer claims to have. It trims once both are acknowledged.
const SNAPSHOT_RECORDS: u64 = 20;
/// Extra size of every seventh record in bytes, so that a group snapshot has many blocks.
const LARGE_BYTES: usize = 8000;

/// Interval between renewals.
const RENEW_INTERVAL: Duration = Duration::from_millis(20);
/// Number of epochs for which a writer stays with a stream before it continues with the next one. So the writers
/// sometimes compete, and sometimes don't.
const EPOCHS_PER_STREAM: usize = 4;
/// Maximum number of epochs that a writer renews at the same time, including the newest.
const RENEWED_EPOCHS_MAX: usize = 3;

/// Times after which a process is killed, or for which it is frozen. Some are shorter than a lease, and some longer.
const FAULT_MILLIS: [u64; 5] = [0, 1500, 300, 0, 900];

/// Writer of all streams, one at a time.
pub(crate) struct Writer {
    pub log: Arc<dyn Log>,
    /// Separate client for renewals. It stays with a leader that answers them, independently of the appends.
    pub(crate) renewing: Arc<dyn Log>,
    /// Oracle of the current stream.
    pub oracle: Oracle,
    pub node: NodeId,
    pub(crate) clock: SimClock,
    /// Number of records per epoch, after which the writer fences again.
    pub records_per_epoch: u64,
    pub phase: Phase,
    /// Number of incarnations so far.
    pub incarnations: u64,
    /// Whether its process is killed in every third epoch, and frozen in another third.
    pub(crate) has_faults: bool,
}

/// Epoch of a writer, with its closed and pending records.
struct OwnedEpoch {
    owner: Owner,
    granted: Granted,
    tail: Option<Lsn>,
    chain: Chain,
    pending: VecDeque<PendingRecord>,
    closed: Vec<(Lsn, Record)>,
    /// End of the newest snapshot, as far as this owner knows.
    snapshot: Option<StreamPoint>,
}

/// Record without a verdict.
struct PendingRecord {
    lsn: Lsn,
    record: Record,
    /// Time of the first attempt, by the owner's clock.
    first_at: BootTime,
}

/// Outcome of an epoch.
enum Outcome {
    /// The records were all acknowledged, and the writer has reached its number of records.
    Settled,
    /// The epoch was fenced by another owner.
    Fenced,
    /// The log doesn't know the epoch, although it was granted.
    Forgotten,
}

impl Writer {
    /// Owns the streams one after another, again and again, until the time with faults ends. Then completes the pending records.
    pub(crate) async fn run(mut self, streams: &[Oracle]) {
        let mut renewals = VecDeque::new();
        let schedule = streams.iter().flat_map(|stream| repeat_n(stream, EPOCHS_PER_STREAM));
        for stream in schedule.cycle() {
            if self.phase.is_over() {
                break;
            }
            self.oracle = stream.clone();
            let Some(mut owned) = self.fence().await else {
                tokio::time::sleep(RETRY_INTERVAL).await;
                continue;
            };
            let fault = self.has_faults.then_some(self.incarnations % 3);
            let time = Duration::from_millis(FAULT_MILLIS[usize::try_from(self.incarnations % 5).expect("small")]);
            if fault == Some(1) {
                self.write_until_killed(owned, time).await;
                continue;
            }
            if fault == Some(2) {
                // Its appends go on without it. Nobody renews, and it takes their answers only after the pause.
                self.write_for_a_moment(&mut owned).await;
                tokio::time::sleep(time).await;
            }
            let renewal = tokio::spawn(self.renew_forever(&owned));
            match self.write(&mut owned).await {
                Outcome::Settled | Outcome::Fenced | Outcome::Forgotten => {}
            }
            renewals.push_back(renewal);
            if renewals.len() > RENEWED_EPOCHS_MAX {
                renewals.pop_front().expect("not empty").abort();
            }
        }
        renewals.iter().for_each(tokio::task::JoinHandle::abort);
    }

    /// Renews for this time, and is then killed with appends in flight. Its node releases the epoch if the wait-out was over.
    async fn write_until_killed(&self, mut owned: OwnedEpoch, time: Duration) {
        let renewal = tokio::spawn(self.renew_forever(&owned));
        tokio::time::sleep(time).await;
        self.write_for_a_moment(&mut owned).await;
        renewal.abort();
        let (epoch, incarnation) = (owned.granted.epoch, owned.owner.incarnation);
        if self.oracle.killed(epoch, self.clock.when(self.clock.boot())) {
            let stream = self.oracle.stream();
            tokio::spawn(self.renewing.release(Release {
                stream,
                epoch,
                incarnation,
            }));
        }
    }

    async fn write_for_a_moment(&self, owned: &mut OwnedEpoch) {
        let _ = tokio::time::timeout(RENEW_INTERVAL, self.write(owned)).await;
    }

    /// Renews an epoch forever, even after it has ended. This is the worst case of an owner that receives no answers.
    fn renew_forever(&self, owned: &OwnedEpoch) -> impl Future<Output = ()> + Send + use<> {
        let renew = Renew {
            stream: self.oracle.stream(),
            epoch: owned.granted.epoch,
            incarnation: owned.owner.incarnation,
            under_lease: false,
        };
        let (log, oracle) = (Arc::clone(&self.renewing), self.oracle.clone());
        let (clock, lease) = (self.clock, owned.granted.lease.as_duration());
        async move {
            loop {
                let (newest_when_sent, sent_at) = (oracle.newest_epoch(), clock.boot());
                let answer = log.renew(vec![renew]).next().await;
                if let Some(Ok(renewed)) = answer.map(|answer| answer.outcome) {
                    oracle.renewed(renew.epoch, newest_when_sent);
                    oracle.extended(renew.epoch, clock.when(sent_at.saturating_add(lease)));
                    if let Some(clear_in) = renewed.clear_in {
                        oracle.shortened(renew.epoch, clock.when(clock.boot().saturating_add(clear_in)));
                    }
                }
                tokio::time::sleep(RENEW_INTERVAL).await;
            }
        }
    }

    /// Owns the stream for one record. Returns its position.
    pub(crate) async fn write_once(mut self) -> Lsn {
        loop {
            if let Some(mut owned) = self.fence().await
                && let Outcome::Settled = self.write(&mut owned).await
            {
                return owned.tail.expect("a record was written");
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Fences the current owner of the stream. Returns `None` if another writer was faster.
    async fn fence(&mut self) -> Option<OwnedEpoch> {
        self.incarnations += 1;
        let incarnation = Incarnation::new(self.node.get() << 32 | self.incarnations)?;
        let owner = Owner::new(self.node, incarnation);
        let expect_epoch = self.current_epoch().await;
        let fence = Fence::by_control_plane(
            self.oracle.stream(),
            expect_epoch,
            owner,
            LeaseLength::from_millis(1200)?,
        );
        let granted = match settled(|| self.log.fence(fence)).await {
            Ok(granted) => granted,
            Err(FenceRefused::Lost { .. }) => return None,
            Err(refused) => panic!("unexpected refusal of a fence: {refused}"),
        };
        let wait = match granted.wait_out {
            WaitOut::Nothing => Duration::ZERO,
            WaitOut::For(longest) => longest.wait_out(),
        };
        let visible_from = self.clock.boot().saturating_add(wait);
        self.oracle.granted(granted.epoch, owner, self.clock.when(visible_from));
        Some(OwnedEpoch {
            owner,
            tail: granted.tail,
            chain: granted.chain,
            granted,
            pending: VecDeque::new(),
            closed: Vec::new(),
            snapshot: None,
        })
    }

    async fn current_epoch(&self) -> Epoch {
        loop {
            let answer = self.log.describe(vec![self.oracle.stream()]).next().await;
            match answer.map(|answer| answer.outcome) {
                Some(Ok(Some(status))) => {
                    return status.description.ownership.map_or(Epoch::NONE, |own| own.epoch);
                }
                Some(Ok(None) | Err(_)) | None => tokio::time::sleep(RETRY_INTERVAL).await,
            }
        }
    }

    async fn write(&self, owned: &mut OwnedEpoch) -> Outcome {
        loop {
            let mut in_flight = FuturesOrdered::new();
            // Resends everything without a verdict in order, then sends new records.
            for sent in &owned.pending {
                in_flight.push_back(self.send(owned, sent.lsn, sent.record.clone()));
            }
            loop {
                while in_flight.len() < IN_FLIGHT_MAX && self.wants_more(owned) {
                    let (lsn, record) = owned.close(self.clock.boot());
                    in_flight.push_back(self.send(owned, lsn, record));
                }
                let Some(outcome) = in_flight.next().await else {
                    return Outcome::Settled;
                };
                match outcome {
                    Ok(AppendVerdict::Ok { lsn }) => self.acknowledge(owned, lsn),
                    Ok(AppendVerdict::Fenced(fenced)) => {
                        self.end(owned, fenced);
                        return Outcome::Fenced;
                    }
                    // The log has lost the fence and everything after it. The next owner overwrites these positions,
                    // and the oracle detects it.
                    Err(CallError::Refused(Unsettled::Ahead { .. })) => return Outcome::Forgotten,
                    // The outcome is unknown: go back to the first record without a verdict. Records still in flight
                    // may take effect, but their answers are ignored.
                    Err(again) => {
                        assert!(again.is_retryable(), "an append was refused: {again}");
                        break;
                    }
                }
            }
            drop(in_flight);
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    fn wants_more(&self, owned: &OwnedEpoch) -> bool {
        !self.phase.is_over() && (owned.closed.len() as u64) < self.records_per_epoch
    }

    fn send(
        &self,
        owned: &OwnedEpoch,
        lsn: Lsn,
        record: Record,
    ) -> impl Future<Output = Result<AppendVerdict, CallError<Unsettled>>> + use<> {
        let append = Append {
            stream: self.oracle.stream(),
            epoch: owned.granted.epoch,
            incarnation: owned.owner.incarnation,
            under_lease: true,
            prev_lsn: Lsn::new(lsn.get() - 1),
            records: vec![record],
        };
        let reply = self.log.append(append);
        async move { reply.await.map(|appended| appended.verdict) }
    }

    fn acknowledge(&self, owned: &mut OwnedEpoch, upto: Lsn) {
        let settled = owned.pending.partition_point(|sent| sent.lsn <= upto);
        let mut newest = None;
        for PendingRecord { lsn, record, first_at } in owned.pending.drain(..settled) {
            let chain = record.chain;
            newest = Some((StreamPoint { lsn, chain }, first_at));
            self.oracle.acknowledged(lsn, record);
        }
        if let Some((newest, first_at)) = newest {
            let deadline = first_at.saturating_add(owned.granted.lease.as_duration());
            self.oracle.extended(owned.granted.epoch, self.clock.when(deadline));
            self.snapshot(owned, newest);
        }
    }

    /// Claims that a snapshot covers all acknowledged records, if one is due. Trims what the preceding snapshot covers.
    fn snapshot(&self, owned: &mut OwnedEpoch, newest: StreamPoint) {
        let Some(second_newest) = owned.snapshot else {
            owned.snapshot = Some(newest);
            return;
        };
        if newest.lsn.get() < second_newest.lsn.get() + SNAPSHOT_RECORDS {
            return;
        }
        owned.snapshot = Some(newest);
        let trim = Trim {
            stream: self.oracle.stream(),
            upto: second_newest.lsn,
            newest,
            second_newest,
            archived: None,
        };
        self.oracle.trimming(trim.upto);
        let (reply, oracle) = (self.log.trim(trim), self.oracle.clone());
        tokio::spawn(async move {
            match reply.await {
                // Another owner trimmed further, or the outcome is unknown.
                Ok(_) | Err(CallError::Refused(TrimRefused::Backwards { .. }) | CallError::Unknown(_)) => {}
                Err(CallError::Refused(refused)) => oracle.trim_refused(&refused),
            }
        });
    }

    fn end(&self, owned: &mut OwnedEpoch, fenced: Fenced) {
        let (epoch, incarnation) = (owned.granted.epoch, owned.owner.incarnation);
        let closed = std::mem::take(&mut owned.closed);
        self.oracle.fenced(epoch, incarnation, fenced.fence_lsn, closed);
    }
}

impl OwnedEpoch {
    /// Closes a record. Its payload contains the owner and the position, so it is unique.
    fn close(&mut self, now: BootTime) -> (Lsn, Record) {
        let lsn = Lsn::after(self.tail).expect("no simulation lasts that long");
        let mut payload = format!("{}@{lsn}", self.owner).into_bytes();
        if lsn.get().is_multiple_of(7) {
            payload.resize(payload.len() + LARGE_BYTES, b'.');
        }
        let draft = Draft {
            epoch: self.granted.epoch,
            incarnation: self.owner.incarnation,
            written_at: WallTime::from_unix_millis(1_700_000_000_000),
            engine_version: EngineVersion::new(1),
            payload: Bytes::from(payload),
        };
        let record = draft.close(lsn, self.chain);
        (self.tail, self.chain) = (Some(lsn), record.chain);
        self.pending.push_back(PendingRecord {
            lsn,
            record: record.clone(),
            first_at: now,
        });
        self.closed.push((lsn, record.clone()));
        (lsn, record)
    }
}

/// Repeats a call until its outcome is known.
pub(crate) async fn settled<T, R>(mut call: impl FnMut() -> Reply<T, R>) -> Result<T, R> {
    loop {
        match call().await {
            Ok(answer) => return Ok(answer),
            Err(CallError::Refused(refused)) => return Err(refused),
            Err(CallError::Unknown(_)) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    }
}

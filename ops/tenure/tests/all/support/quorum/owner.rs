//! Owner of a stream: fences it, appends records, resends them until there is a verdict, and remembers those that were acknowledged.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use tenure_log::{
    Append, AppendVerdict, CallError, Chain, Create, Credit, Draft, EngineVersion, Fence, Granted, Log, Record, Renew,
    Reply, StreamPoint, Trim,
};
use tenure_types::{
    Epoch, GroupId, Incarnation, LeaseLength, Lsn, NodeId, Owner as Name, StreamId, TenantId, WallTime,
};

use super::LEASE_MAX_MILLIS;
use crate::support::wait::TIMEOUT;

const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Returns the id of stream `number` in group 0.
pub(crate) fn stream(number: u32) -> StreamId {
    StreamId::new(GroupId::new(0), number)
}

/// Owner of a stream.
pub(crate) struct Owner {
    log: Arc<dyn Log>,
    stream: StreamId,
    granted: Granted,
    incarnation: Incarnation,
    tail: Option<Lsn>,
    chain: Chain,
    /// Highest credit that the log has granted.
    pub(crate) credit: Credit,
    /// Bytes charged for the stream, as counted by the owner.
    pub(crate) appended_bytes: u64,
    /// Records that were acknowledged.
    pub(crate) acknowledged: Vec<(Lsn, Record)>,
}

impl Owner {
    /// Creates the stream if it does not exist, for a tenant that has no other stream, and fences it.
    pub(crate) async fn fencing(log: &Arc<dyn Log>, stream: StreamId, number: u64) -> Self {
        let create = Create::new(stream, TenantId::new(u64::from(stream.number())));
        retry_until_known(|| log.create(create)).await.unwrap();
        let incarnation = Incarnation::new(number).unwrap();
        let fence = Fence::by_control_plane(
            stream,
            current_epoch(log.as_ref(), stream).await,
            Name {
                node: NodeId::new(number),
                incarnation,
            },
            LeaseLength::from_millis(LEASE_MAX_MILLIS / 2).unwrap(),
        );
        let granted = retry_until_known(|| log.fence(fence)).await.unwrap();
        Self {
            log: Arc::clone(log),
            stream,
            incarnation,
            tail: granted.tail,
            chain: granted.chain,
            credit: Credit::NONE,
            appended_bytes: granted.appended_bytes,
            granted,
            acknowledged: Vec::new(),
        }
    }

    /// Appends one record and resends it until it is acknowledged.
    pub(crate) async fn write(&mut self, payload: Vec<u8>) {
        self.write_together(vec![payload]).await;
    }

    /// Appends several records at once.
    pub(crate) async fn write_together(&mut self, payloads: Vec<Vec<u8>>) {
        let prev_lsn = self.tail;
        let records: Vec<_> = payloads.into_iter().map(|payload| self.close(payload)).collect();
        let append = Append {
            stream: self.stream,
            epoch: self.granted.epoch,
            incarnation: self.incarnation,
            under_lease: true,
            prev_lsn,
            records: records.iter().map(|(_, record)| record.clone()).collect(),
        };
        let appended = retry_until_known(|| self.log.append(append.clone())).await.unwrap();
        let lsn = self.tail.unwrap();
        assert_eq!(appended.verdict, AppendVerdict::Ok { lsn });
        self.credit = self.credit.or(appended.credit);
        self.acknowledged.extend(records);
    }

    /// Whether there is credit for another record.
    pub(crate) fn has_credit(&self) -> bool {
        self.credit.left(self.appended_bytes) > 0
    }

    /// Renews the lease, and receives new credit.
    pub(crate) async fn renew(&mut self) {
        let renew = Renew {
            stream: self.stream,
            epoch: self.granted.epoch,
            incarnation: self.incarnation,
            under_lease: true,
        };
        let renewed = retry_until_known(|| {
            let mut answers = self.log.renew(vec![renew]);
            Box::pin(async move { answers.next().await.unwrap().outcome })
        });
        let credit = renewed.await.unwrap().credit;
        self.credit = self.credit.or(credit);
    }

    /// Waits until there is credit.
    pub(crate) async fn until_it_has_credit(&mut self) {
        let has_credit = async {
            while !self.has_credit() {
                tokio::time::sleep(RETRY_DELAY).await;
                self.renew().await;
            }
        };
        tokio::time::timeout(TIMEOUT, has_credit).await.expect("credit in time");
    }

    /// Trims the stream, as after two snapshots, so that the log can drop all records but the newest.
    pub(crate) async fn trim(&self) {
        let [.., second_newest, newest] = self.acknowledged.as_slice() else {
            return;
        };
        let point = |(lsn, record): &(Lsn, Record)| StreamPoint {
            lsn: *lsn,
            chain: record.chain,
        };
        let trim = Trim {
            stream: self.stream,
            upto: second_newest.0,
            newest: point(newest),
            second_newest: point(second_newest),
            archived: None,
        };
        retry_until_known(|| self.log.trim(trim)).await.unwrap();
    }

    fn close(&mut self, payload: Vec<u8>) -> (Lsn, Record) {
        let lsn = Lsn::after(self.tail).unwrap();
        let draft = Draft {
            epoch: self.granted.epoch,
            incarnation: self.incarnation,
            written_at: WallTime::from_unix_millis(1_700_000_000_000),
            engine_version: EngineVersion::new(1),
            payload: Bytes::from(payload),
        };
        let record = draft.close(lsn, self.chain);
        (self.tail, self.chain) = (Some(lsn), record.chain);
        self.appended_bytes += record.charged_bytes();
        (lsn, record)
    }

    /// Waits until `log` has all records that were acknowledged, and checks them.
    pub(crate) async fn check_read_through(&self, log: &dyn Log) {
        let read = tokio::time::timeout(TIMEOUT, self.read_through(log)).await;
        read.expect("the log has all records in time");
    }

    async fn read_through(&self, log: &dyn Log) {
        let mut records = Vec::new();
        let last = self.acknowledged.last().map(|(lsn, _)| *lsn);
        while Lsn::new(records.len() as u64) < last {
            let mut tailing = log.tail(self.stream, Lsn::new(records.len() as u64 + 1).unwrap());
            while let Some(Ok(batch)) = tailing.next().await {
                records.extend(batch.records);
                if Lsn::new(records.len() as u64) >= last {
                    break;
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        for (lsn, record) in &self.acknowledged {
            let index = usize::try_from(lsn.get() - 1).unwrap();
            assert_eq!(records.get(index), Some(record), "the record at {lsn}");
        }
    }
}

async fn current_epoch(log: &dyn Log, stream: StreamId) -> Epoch {
    loop {
        let answer = log.describe(vec![stream]).next().await.unwrap();
        match answer.outcome {
            Ok(Some(status)) => return status.description.ownership.map_or(Epoch::NONE, |own| own.epoch),
            Ok(None) | Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

/// Repeats a call until its outcome is known.
pub(crate) async fn retry_until_known<T, R>(mut call: impl FnMut() -> Reply<T, R>) -> Result<T, R> {
    loop {
        match call().await {
            Ok(answer) => return Ok(answer),
            Err(CallError::Refused(refused)) => return Err(refused),
            Err(CallError::Unknown(_)) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

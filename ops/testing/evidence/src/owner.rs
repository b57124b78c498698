//! Owner of one stream in the log. Appends one record at a time, and retries until it is committed.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use tenure_log::{
    Append, AppendVerdict, CallError, Chain, Create, Draft, EngineVersion, Fence, Log, StreamPoint, Trim,
};
use tenure_log_node::QuorumLog;
use tenure_types::{Epoch, Incarnation, LeaseLength, Lsn, NodeId, StreamId, TenantId, WallTime};

use crate::platform::until;

/// Node ID of a data node that does not exist. All streams here belong to it.
const NODE: NodeId = NodeId::new(99);
const INCARNATION: Incarnation = Incarnation::new(1).unwrap();
/// A length that all profiles allow. The tests never wait until it expires.
const LEASE: LeaseLength = LeaseLength::from_millis(1000).unwrap();
/// Pause before a record is sent again.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// Owner of one stream.
pub(crate) struct Owner {
    log: QuorumLog,
    stream: StreamId,
    payload: Vec<u8>,
    /// Newest record, and the one before it.
    newest: Option<StreamPoint>,
    before: Option<StreamPoint>,
}

impl Owner {
    /// Creates a stream and takes ownership of it. Each of its records will have `record_bytes` bytes.
    pub(crate) async fn begin(
        log: &QuorumLog,
        tenant: TenantId,
        stream: StreamId,
        record_bytes: usize,
    ) -> Result<Self> {
        let create = Create::new(stream, tenant);
        until("the stream is created", async || log.create(create).await.ok()).await?;
        let fence = Fence::by_control_plane(
            stream,
            Epoch::NONE,
            tenure_types::Owner {
                node: NODE,
                incarnation: INCARNATION,
            },
            LEASE,
        );
        until("the stream has an owner", async || log.fence(fence).await.ok()).await?;
        Ok(Self {
            log: log.clone(),
            stream,
            payload: vec![7; record_bytes],
            newest: None,
            before: None,
        })
    }

    /// Returns the stream.
    pub(crate) fn stream(&self) -> StreamId {
        self.stream
    }

    /// Returns the newest record.
    pub(crate) fn newest(&self) -> Option<StreamPoint> {
        self.newest
    }

    /// Appends a record and waits until it is committed.
    pub(crate) async fn commit(&mut self) -> Result<()> {
        let prev_lsn = self.newest.map(|point| point.lsn);
        let lsn = Lsn::after(prev_lsn).unwrap_or(Lsn::FIRST);
        let draft = Draft {
            epoch: Epoch::new(1),
            incarnation: INCARNATION,
            written_at: WallTime::from_unix_millis(1),
            engine_version: EngineVersion::new(1),
            payload: self.payload.clone().into(),
        };
        let chain = self.newest.map_or(Chain::start_of(self.stream), |point| point.chain);
        let record = draft.close(lsn, chain);
        let chain = record.chain;
        let append = Append {
            stream: self.stream,
            epoch: Epoch::new(1),
            incarnation: INCARNATION,
            under_lease: true,
            prev_lsn,
            records: vec![record],
        };
        loop {
            match self.log.append(append.clone()).await {
                Ok(appended) => {
                    let expected = AppendVerdict::Ok { lsn };
                    ensure!(appended.verdict == expected, "{}: the append was rejected", self.stream);
                    break;
                }
                Err(error) if error.is_retryable() => tokio::time::sleep(RETRY_AFTER).await,
                Err(error) => return Err(error.into()),
            }
        }
        self.before = self.newest.replace(StreamPoint { lsn, chain });
        Ok(())
    }

    /// Trims all records except the newest, as if snapshots contained them.
    pub(crate) async fn trim(&self) -> Result<()> {
        let (Some(newest), Some(second_newest)) = (self.newest, self.before) else {
            return Ok(());
        };
        let trim = Trim {
            stream: self.stream,
            upto: second_newest.lsn,
            newest,
            second_newest,
            archived: None,
        };
        let trimmed = until("records are trimmed", async || match self.log.trim(trim).await {
            Err(CallError::Unknown(_)) => None,
            judged => Some(judged),
        });
        match trimmed.await? {
            Ok(_) => Ok(()),
            Err(error) => bail!("the log could not trim records: {error}"),
        }
    }
}

//! First owner of a stream, for the tests.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use tenure_log::{Append, CallError, Chain, Create, Draft, EngineVersion, Fence, Log, Record, Renew, Reply};
use tenure_log_node::QuorumLog;
use tenure_types::{Epoch, Incarnation, LeaseLength, Lsn, NodeId, Owner as Name, StreamId, TenantId, WallTime};

const TRY_AGAIN_AFTER: Duration = Duration::from_millis(10);

/// First owner of a stream.
pub(crate) struct Owner {
    pub(crate) stream: StreamId,
    epoch: Epoch,
    incarnation: Incarnation,
}

impl Owner {
    /// Creates the stream for this tenant, and fences it for this owner.
    pub(crate) async fn take(log: &QuorumLog, stream: StreamId, tenant: TenantId) -> Self {
        let create = Create::new(stream, tenant);
        answered(|| log.create(create)).await;
        let incarnation = Incarnation::new(9).unwrap();
        let fence = Fence::by_control_plane(
            stream,
            Epoch::NONE,
            Name {
                node: NodeId::new(9),
                incarnation,
            },
            LeaseLength::from_millis(1200).unwrap(),
        );
        let epoch = answered(|| log.fence(fence)).await.epoch;
        Self {
            stream,
            epoch,
            incarnation,
        }
    }

    /// Creates the record at `lsn`. `previous` is the checksum of the record before it.
    pub(crate) fn close(&self, lsn: Lsn, previous: Chain, payload: Bytes) -> Record {
        let draft = Draft {
            epoch: self.epoch,
            incarnation: self.incarnation,
            written_at: WallTime::from_unix_millis(1),
            engine_version: EngineVersion::new(1),
            payload,
        };
        draft.close(lsn, previous)
    }

    pub(crate) fn appending(&self, prev_lsn: Option<Lsn>, records: Vec<Record>) -> Append {
        Append {
            stream: self.stream,
            epoch: self.epoch,
            incarnation: self.incarnation,
            under_lease: true,
            prev_lsn,
            records,
        }
    }

    pub(crate) fn renewing(&self) -> Renew {
        Renew {
            stream: self.stream,
            epoch: self.epoch,
            incarnation: self.incarnation,
            under_lease: true,
        }
    }
}

/// Repeats a call until it has a result. Panics if it is refused.
pub(crate) async fn answered<T, R: Display>(mut call: impl FnMut() -> Reply<T, R>) -> T {
    loop {
        match call().await {
            Ok(answer) => return answer,
            Err(CallError::Refused(refused)) => panic!("{refused}"),
            Err(CallError::Unknown(_)) => tokio::time::sleep(TRY_AGAIN_AFTER).await,
        }
    }
}

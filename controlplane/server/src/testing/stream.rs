//! A stream with an owner and records.

use bytes::Bytes;
use tenure_log::{Append, Chain, Create, Draft, EngineVersion, Fence, Log};
use tenure_types::{Epoch, Lsn, Owner, StreamId, TenantId, WallTime};

use super::L;

/// Creates a stream with this owner and two records.
pub(crate) async fn create_stream(log: &dyn Log, stream: StreamId, owner: Owner) {
    let create = Create::new(stream, TenantId::new(1));
    log.create(create).await.unwrap();
    let fence = Fence::by_control_plane(stream, Epoch::NONE, owner, L);
    let granted = log.fence(fence).await.unwrap();
    let mut chain = Chain::start_of(stream);
    let record = |lsn: u64, chain: &mut Chain| {
        let draft = Draft {
            epoch: granted.epoch,
            incarnation: owner.incarnation,
            written_at: WallTime::from_unix_millis(1),
            engine_version: EngineVersion::new(1),
            payload: Bytes::from_static(b"payload"),
        };
        let record = draft.close(Lsn::new(lsn).unwrap(), *chain);
        *chain = record.chain;
        record
    };
    let append = Append {
        stream,
        epoch: granted.epoch,
        incarnation: owner.incarnation,
        under_lease: true,
        prev_lsn: None,
        records: vec![record(1, &mut chain), record(2, &mut chain)],
    };
    log.append(append).await.unwrap();
}

//! Tests of the whole snapshotter, with a log in memory, an object store that can fail on request, and manual clocks.

use tenure_log::{Chain, EngineVersion};
use tenure_types::{GroupId, Lsn, StreamId, TenantId, WallTime};

use crate::Manifest;

pub(crate) const STREAM: StreamId = StreamId::new(GroupId::new(0), 1);

/// Creates the manifest of a snapshot that does not exist.
pub(crate) fn manifest_of(lsn: Option<Lsn>) -> Manifest {
    Manifest {
        stream: STREAM,
        tenant: TenantId::new(1),
        cluster: "orders".to_owned(),
        shard: "0001".to_owned(),
        lsn,
        chain: Chain::start_of(STREAM),
        written_at: WallTime::from_unix_millis(0),
        begun_at: WallTime::from_unix_millis(0),
        slots: vec![0..=16383],
        engine_version: EngineVersion::new(1),
        file: String::new(),
        bytes: 0,
        crc32c: 0,
        keys: 0,
        digest: 0,
        memory_bytes: 0,
        appended_bytes: 0,
        begins_with_data: false,
    }
}

mod backups;
mod compressed;
mod crashes;
mod exchange;
mod faults;
mod limits;
mod origins;
mod outages;
mod parsers;
mod rounds;
mod s3;
mod stored;
mod world;

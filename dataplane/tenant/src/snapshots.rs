//! Interface of a tenant to snapshots, which can replace the first records of a stream.
//! Leaves the storage to the implementation of [`Snapshots`], which must return only verified snapshots.

use std::fmt;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use futures::future::BoxFuture;
use tenure_engine::rdb::Subset;
use tenure_engine::{Image, ImageOptions};
use tenure_log::{Chain, EngineVersion};
use tenure_types::{Lsn, StreamId, TenantId, WallTime};
use tokio::sync::watch;

/// Source of the snapshots of all shards.
pub(crate) trait Snapshots: Send + Sync {
    /// Returns the newest snapshot of a stream, as an image with these options, or `None` if there is none. Keys outside of `subset`
    /// aren't needed. The caller's thread serves clients, so the future must work on other threads, and time out by itself if the store
    /// doesn't answer. Sends its progress to `reading`.
    fn newest(
        &self,
        stream: StreamId,
        subset: Subset,
        options: ImageOptions,
        reading: watch::Sender<Option<Reading>>,
    ) -> BoxFuture<'static, Result<Option<Snapshot>, SnapshotsError>>;
}

/// Function that reads the newest snapshot from a socket of the node, keeps this subset of its keys, and reports its progress. Blocks.
pub type ReadSnapshot = Arc<
    dyn Fn(&UnixStream, &Subset, ImageOptions, &dyn Fn(Reading)) -> Result<Option<Snapshot>, SnapshotsError>
        + Send
        + Sync,
>;

/// Error when snapshots can't be read.
pub type SnapshotsError = Box<dyn std::error::Error + Send + Sync>;

/// Error when the keys of a [`Subset`] need more than its memory.
#[derive(Debug, thiserror::Error)]
#[error("the keys need more memory than the shard has")]
pub struct TooLarge;

/// Progress of a snapshot that is being read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Reading {
    /// Size of the snapshot.
    pub bytes: u64,
    /// Number of bytes read so far.
    pub read_bytes: u64,
    /// Bytes charged by the log for the records that the snapshot replaces.
    pub appended_bytes: u64,
    /// Memory that its data needs.
    pub memory_bytes: u64,
}

/// Data of a shard, up to a position of its stream.
pub struct Snapshot {
    /// Tenant of the cluster.
    pub tenant: TenantId,
    /// Name of the cluster.
    pub cluster: String,
    /// Name of the shard.
    pub shard: String,
    /// Newest engine version that has written any of the data.
    pub engine_version: EngineVersion,
    /// Data of the shard.
    pub image: Image,
    /// Position of the last record in the snapshot. `None` for the initial data of a stream.
    pub lsn: Option<Lsn>,
    /// Chain checksum of the stream at this position.
    pub chain: Chain,
    /// Time of the last record, or the time of the initial data.
    pub written_at: WallTime,
}

impl fmt::Debug for Snapshot {
    /// Omits the data of the tenant.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { lsn, chain, .. } = self;
        f.debug_struct("Snapshot")
            .field("lsn", lsn)
            .field("chain", chain)
            .finish_non_exhaustive()
    }
}

//! Snapshot store, as data nodes read it.

use std::sync::Arc;

use futures::future::BoxFuture;
use tenure_engine::ImageOptions;
use tenure_engine::rdb::Subset;
use tenure_server::{Reading, Snapshot, Snapshots, SnapshotsError, TooLarge};
use tenure_snapshots::{LoadError, Loaded, Manifest, Store};
use tenure_types::StreamId;
use tokio::sync::watch;

/// Source of snapshots that reads the current store.
pub(crate) struct StoredSnapshots(pub(crate) watch::Receiver<Store>);

impl Snapshots for StoredSnapshots {
    fn newest(
        &self,
        stream: StreamId,
        subset: Subset,
        options: ImageOptions,
        reading: watch::Sender<Option<Reading>>,
    ) -> BoxFuture<'static, Result<Option<Snapshot>, SnapshotsError>> {
        let store = self.0.borrow().clone();
        let tell = move |manifest: &Manifest, read_bytes| {
            reading.send_replace(Some(Reading {
                bytes: manifest.bytes,
                read_bytes,
                appended_bytes: manifest.appended_bytes,
            }));
        };
        Box::pin(async move {
            let loaded = match store.load_newest(stream, &subset, options, Arc::new(tell)).await {
                Err(LoadError::TooLarge) => return Err(TooLarge.into()),
                loaded => loaded?,
            };
            Ok(loaded.map(|Loaded { manifest, image }| Snapshot {
                tenant: manifest.tenant,
                cluster: manifest.cluster,
                shard: manifest.shard,
                engine_version: manifest.engine_version,
                image,
                lsn: manifest.lsn,
                chain: manifest.chain,
                written_at: manifest.written_at,
            }))
        })
    }
}

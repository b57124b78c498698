//! Writing of snapshots.

use std::ops::RangeInclusive;

use bytes::Bytes;
use futures::FutureExt;
use object_store::path::Path;
use tenure_log::Chain;
use tenure_types::{Lsn, StreamId, TenantId, WallTime};
use tokio::sync::{mpsc, oneshot};
use tracing::debug;

use super::{Checksum, LoadError, Store};
use crate::manifest::Manifest;
use crate::names::SnapshotName;
use crate::objects::ObjectError;
use crate::parser::{Parser, ParserError, Written};
use crate::position::LogPosition;
use crate::replay::Data;

/// Metadata of a snapshot that has not been written yet.
#[derive(Debug, Clone)]
pub(crate) struct Draft {
    pub(crate) stream: StreamId,
    pub(crate) tenant: TenantId,
    pub(crate) cluster: String,
    pub(crate) shard: String,
    pub(crate) slots: Vec<RangeInclusive<u16>>,
    pub(crate) position: LogPosition,
    pub(crate) begun_at: WallTime,
    pub(crate) appended_bytes: u64,
    pub(crate) begins_with_data: bool,
}

/// Error when creating a snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PutError {
    /// The object store failed.
    #[error("the snapshot cannot be written")]
    Store(#[from] ObjectError),
    /// The written file cannot be loaded. The snapshot does not count.
    #[error("the snapshot was written but cannot be loaded")]
    Verification(#[from] LoadError),
    /// The manifest cannot be serialized. Not expected to happen.
    #[error("the manifest cannot be written")]
    Manifest(#[from] serde_json::Error),
    /// The manifest cannot be read back.
    #[error("the manifest was written but cannot be read back")]
    ManifestLost,
    /// The parser failed.
    #[error(transparent)]
    Parser(#[from] ParserError),
}

impl Store {
    /// Creates a snapshot of the data in a parser, and returns its manifest. `unique` names the RDB file and must never have been used before.
    pub(crate) async fn put(
        &self,
        draft: Draft,
        data: Data,
        name: SnapshotName,
        unique: u64,
        parser: &mut Parser,
    ) -> Result<Manifest, PutError> {
        // 1. Write the file. 2. Read it back from the store and load it. 3. Write the manifest.
        // A crash before step 3 leaves a file that does not count as a snapshot. It is removed after some time.
        let manifest = self
            .put_file(draft, data, SnapshotName { unique, ..name }, parser)
            .await?;
        // From here on, the manifest may exist even if the store reports an error, so the file must be kept.
        let text = Bytes::from(manifest.encode()?);
        self.objects.create(&name.manifest(manifest.stream), text).await?;
        match self.manifest(manifest.stream, name).await? {
            Some(Ok(found)) if found == manifest => Ok(manifest),
            Some(_) | None => Err(PutError::ManifestLost),
        }
    }

    /// Writes and verifies the RDB file. Returns the manifest for it, without which it is no snapshot.
    pub(crate) async fn put_file(
        &self,
        draft: Draft,
        data: Data,
        name: SnapshotName,
        parser: &mut Parser,
    ) -> Result<Manifest, PutError> {
        let file = name.rdb_file(draft.stream);
        let written = self.write_and_load(draft, data, &file, parser).await;
        if written.is_err() {
            // The file may be as large as the shard, and each retry would leave another one.
            self.remove_file(file).await;
        }
        written
    }

    /// Removes an RDB file that has no manifest. If that fails, it is removed after some time.
    pub(crate) async fn remove_file(&self, file: Path) {
        if let Err(error) = self.objects.remove(vec![file]).await {
            debug!(%error, "a file without a manifest could not be removed");
        }
    }

    async fn write_and_load(
        &self,
        draft: Draft,
        data: Data,
        file: &Path,
        parser: &mut Parser,
    ) -> Result<Manifest, PutError> {
        let (written_at, engine_version) = (data.written_at, data.engine_version);
        let (sum, written) = self.write(&draft, parser, file).await?;
        let manifest = Manifest {
            stream: draft.stream,
            tenant: draft.tenant,
            cluster: draft.cluster,
            shard: draft.shard,
            lsn: draft.position.tail,
            chain: draft.position.chain,
            written_at,
            begun_at: draft.begun_at,
            slots: draft.slots,
            engine_version,
            file: file.to_string(),
            bytes: sum.bytes,
            crc32c: sum.crc32c,
            keys: written.keys,
            digest: written.digest,
            memory_bytes: written.memory_bytes,
            appended_bytes: draft.appended_bytes,
            begins_with_data: draft.begins_with_data,
        };
        self.give(parser.peer()?, &manifest).await?;
        Ok(manifest)
    }

    async fn write(&self, draft: &Draft, parser: &mut Parser, file: &Path) -> Result<(Checksum, Written), PutError> {
        let aux_fields = [
            ("tenure-stream", draft.stream.to_string()),
            ("tenure-lsn", Lsn::count(draft.position.tail).to_string()),
            ("tenure-chain", Chain::to_string(&draft.position.chain)),
        ];
        let aux_fields = aux_fields.map(|(name, value)| (name.to_owned(), value)).into();
        let ((to, pieces), (completed, is_complete)) = (mpsc::channel(1), oneshot::channel());
        let writing = async move {
            let written = parser.write(aux_fields, to).await;
            written.inspect(|_| _ = completed.send(()))
        };
        let is_complete = is_complete.map(|completed| completed.is_ok());
        let (stored, written) = tokio::join!(self.objects.write(file, pieces, is_complete), writing);
        stored?;
        Ok(written?)
    }
}

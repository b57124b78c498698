//! Listing the files of a stream.

mod manifests;

use std::collections::{BTreeMap, BTreeSet};

use object_store::path::Path;
use tenure_types::{Lsn, StreamId};
use tracing::warn;

use super::Store;
use crate::archive::{covered_from, joined};
use crate::manifest::{Manifest, ManifestError};
use crate::names::{Kind, PartName, SnapshotName, folder, snapshots_folder};
use crate::objects::{Listed, ObjectError};
use crate::orders::Order;

/// Maximum size of a manifest, far above the actual sizes.
const MANIFEST_BYTES_MAX: u64 = 1 << 20;

/// Snapshot with the name of its manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) name: SnapshotName,
    pub(crate) manifest: Manifest,
}

/// Files that the store has of one stream.
#[derive(Debug, Clone, Default)]
pub(crate) struct StreamContents {
    /// Snapshots, from oldest to newest.
    pub(crate) snapshots: Vec<Snapshot>,
    /// Parts of the archive, ordered by their first record.
    pub(crate) parts: Vec<PartName>,
    /// Size of each part.
    pub(crate) part_bytes: BTreeMap<PartName, u64>,
    /// Parts of the archive, merged where they follow each other, since there may be very many.
    pub(crate) archived: Vec<PartName>,
    /// Manifests that cannot be read, because they are damaged or from a later version.
    pub(crate) unreadable: Vec<SnapshotName>,
    /// RDB files without a manifest, from snapshots that are in progress or have failed. Excludes those whose manifest was set aside.
    pub(crate) orphans: Vec<Listed>,
    /// Total size of all objects of the stream.
    pub(crate) stored_bytes: u64,
    /// Time of the newest change, by the store's clock. Used to determine the age of orphans.
    pub(crate) changed_at_millis: u64,
}

impl StreamContents {
    /// Returns whether the stream began with data, so that its records alone cannot reproduce its contents.
    pub(crate) fn began_with_data(&self) -> bool {
        self.snapshots.iter().any(|snapshot| snapshot.manifest.begins_with_data)
    }

    /// Returns a snapshot of another shard than the ordered one, which belongs to another platform's stream with the same number.
    pub(crate) fn foreign(&self, order: &Order) -> Option<&Manifest> {
        let ordered = (order.tenant, &order.cluster, &order.shard);
        let mut manifests = self.snapshots.iter().map(|snapshot| &snapshot.manifest);
        manifests.find(|manifest| (manifest.tenant, &manifest.cluster, &manifest.shard) != ordered)
    }
}

impl Store {
    pub(crate) async fn contents(&self, stream: StreamId) -> Result<StreamContents, ObjectError> {
        let listed = self.objects.list(&folder(stream)).await?;
        let (mut contents, mut manifests, mut files) = (StreamContents::default(), Vec::new(), Vec::new());
        let mut set_aside = Vec::new();
        for object in listed {
            contents.stored_bytes += object.size;
            let file = Listed::from(object.clone());
            contents.changed_at_millis = contents.changed_at_millis.max(file.changed_at_millis);
            match Kind::of(&file.path) {
                Some(Kind::Manifest(name)) => manifests.push((name, object)),
                Some(Kind::RdbFile(_)) => files.push(file),
                Some(Kind::Lost(name)) => set_aside.push(name.rdb_file(stream)),
                Some(Kind::Part(name)) => drop(contents.part_bytes.insert(name, object.size)),
                None => {}
            }
        }
        contents.parts = contents.part_bytes.keys().copied().collect();
        contents.archived = joined(&contents.parts);
        for (name, found) in self.manifests(stream, manifests).await? {
            match found {
                Some(Ok(manifest)) => contents.snapshots.push(Snapshot { name, manifest }),
                Some(Err(error)) => {
                    warn!(%stream, ?name, error = crate::error_chain(&error), "a manifest cannot be read");
                    self.counts().damaged.inc();
                    contents.unreadable.push(name);
                }
                // The manifest was removed after the listing.
                None => {}
            }
        }
        let age = |snapshot: &Snapshot| (snapshot.manifest.lsn, snapshot.manifest.begun_at, snapshot.name);
        contents.snapshots.sort_by_key(age);
        let named: BTreeSet<&str> = contents
            .snapshots
            .iter()
            .map(|one| one.manifest.file.as_str())
            .collect();
        // A manifest that cannot be read may refer to any of the files.
        if contents.unreadable.is_empty() {
            let is_orphan = |file: &Listed| !named.contains(file.path.as_ref()) && !set_aside.contains(&file.path);
            contents.orphans = files.into_iter().filter(is_orphan).collect();
        }
        Ok(contents)
    }

    /// Returns the names of all snapshots, from newest to oldest.
    pub(super) async fn newest_first(&self, stream: StreamId) -> Result<Vec<SnapshotName>, ObjectError> {
        let listed = self.objects.list(&snapshots_folder(stream)).await?;
        let names = listed.iter().filter_map(|object| match Kind::of(&object.location) {
            Some(Kind::Manifest(name)) => Some(name),
            Some(Kind::RdbFile(_) | Kind::Lost(_) | Kind::Part(_)) | None => None,
        });
        let mut names: Vec<_> = names.collect();
        names.sort_by(|one, other| other.cmp(one));
        Ok(names)
    }

    /// Reads a manifest from the store, bypassing the cache. Returns `None` if it does not exist.
    pub(crate) async fn manifest(
        &self,
        stream: StreamId,
        name: SnapshotName,
    ) -> Result<Option<Result<Manifest, ManifestError>>, ObjectError> {
        let stored = match self.objects.get(&name.manifest(stream), MANIFEST_BYTES_MAX).await {
            Ok(stored) => stored,
            Err(ObjectError::Missing { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        let manifest = Manifest::decode(&String::from_utf8_lossy(&stored));
        Ok(Some(manifest.and_then(|manifest| {
            let is_its_own = manifest.stream == stream && manifest.lsn == name.lsn;
            is_its_own.then_some(manifest).ok_or_else(|| ManifestError::Misplaced {
                manifest: name.manifest(stream).to_string(),
            })
        })))
    }

    /// Removes all objects of a stream.
    pub(crate) async fn remove_all(&self, stream: StreamId) -> Result<(), ObjectError> {
        let listed = self.objects.list(&folder(stream)).await?;
        let is_manifest = |path: &Path| matches!(Kind::of(path), Some(Kind::Manifest(_)));
        // 1. Remove the manifests. 2. Remove everything else. A crash between the steps leaves files that do not count as snapshots.
        let paths = listed.into_iter().map(|object| object.location);
        let (manifests, others) = paths.partition(is_manifest);
        self.objects.remove(manifests).await?;
        self.objects.remove(others).await?;
        self.objects.remove_folder(&folder(stream)).await
    }
}

impl StreamContents {
    /// Returns the first snapshot from which every later moment can be restored, if the log has dropped the records up to `trim`.
    pub(crate) fn restorable_from(&self, trim: Option<Lsn>) -> Option<&Snapshot> {
        let from = covered_from(&self.archived, trim);
        let at = self.snapshots.partition_point(|snapshot| snapshot.manifest.lsn < from);
        self.snapshots.get(at)
    }
}

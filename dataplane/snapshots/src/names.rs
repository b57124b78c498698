//! Names of the objects in the object store. A list of them shows which snapshots and records exist, without reading any object.
//! Guarantees that names sort by position. Objects with unknown names are ignored, and removed only together with their stream.
//! If the log has lost records, the manifests and archive parts that contain them are set aside: renamed to `.lost`.
//!
//! ```text
//!   v1/streams/<stream, 16 hex digits>/snapshots/<lsn, 20 digits>-<unique, 16 hex digits>.rdb    data
//!                                                                                         .json   manifest, written last
//!                                       archive/<first lsn>-<last lsn>.records                    20 digits each
//!                                                                                         .lost   manifest or part that was set aside
//!   v1/store.json                                                                                name of the store, written at first use
//!   v1/snapshotter/orders                                                                        latest orders
//!                  heartbeat.json                                                                who works without a control plane
//!   v1/control/<timeline, 4 digits>-<milliseconds since 1970, 13 digits>.backup                  backups of the control plane
//!   v1/probes/<16 hex digits>                                                                    removed at once
//!   imports/<anything>                                                                           RDB files of users
//! ```

use object_store::path::Path;
use tenure_types::{Lsn, StreamId};

/// Object with the name of the store, which distinguishes it from all others.
pub(crate) const STORE_NAME: &str = "v1/store.json";

/// Object with the latest orders of the active snapshotter.
pub(crate) const ORDERS: &str = "v1/snapshotter/orders";

/// Object that the active snapshotter rewrites while no control plane answers.
pub(crate) const HEARTBEAT: &str = "v1/snapshotter/heartbeat.json";

/// Folder for backups of the control plane.
pub(crate) const BACKUPS: &str = "v1/control";

/// Folder for RDB files that users want to import.
pub(crate) const IMPORTS: &str = "imports/";

/// Folder for probes, by which processes find out whether they use the same store.
pub(crate) const PROBES: &str = "v1/probes";

/// Name of a snapshot, for both its manifest and its RDB file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SnapshotName {
    /// Position of the last record in the snapshot.
    pub(crate) lsn: Option<Lsn>,
    /// Number that distinguishes snapshots of the same position. 0 for the initial data of a stream, see [`ORIGIN`](Self::ORIGIN).
    pub(crate) unique: u64,
}

impl SnapshotName {
    /// Name of the snapshot with the initial data. It is fixed, so that only one of several concurrent attempts succeeds.
    pub(crate) const ORIGIN: Self = Self { lsn: None, unique: 0 };

    pub(crate) fn manifest(self, stream: StreamId) -> Path {
        self.path(stream, "json")
    }

    pub(crate) fn rdb_file(self, stream: StreamId) -> Path {
        self.path(stream, "rdb")
    }

    fn path(self, stream: StreamId, ending: &str) -> Path {
        let (lsn, unique) = (Lsn::count(self.lsn), self.unique);
        Path::from(format!("{}/snapshots/{lsn:020}-{unique:016x}.{ending}", folder(stream)))
    }
}

/// Name of an archive part: an object with consecutive records of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PartName {
    /// Position of the first record.
    pub(crate) first: Lsn,
    /// Position of the last record.
    pub(crate) last: Lsn,
}

impl PartName {
    pub(crate) fn path(self, stream: StreamId) -> Path {
        Path::from(format!(
            "{}/archive/{:020}-{:020}.records",
            folder(stream),
            self.first.get(),
            self.last.get()
        ))
    }
}

/// Kind of an object in the folder of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Manifest(SnapshotName),
    RdbFile(SnapshotName),
    /// Manifest of a snapshot that was set aside, because the log has lost its records.
    Lost(SnapshotName),
    Part(PartName),
}

impl Kind {
    /// Returns the kind of an object by its name, or `None` if the name is unknown. Archive parts that were set aside count as unknown.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let (folder, name) = path.as_ref().rsplit_once('/')?;
        let (stem, ending) = name.rsplit_once('.')?;
        let (left, right) = stem.split_once('-')?;
        let number = |digits: &str| -> Option<u64> { digits.parse().ok().filter(|_| digits.len() == 20) };
        let snapshot = || {
            let unique = u64::from_str_radix(right, 16).ok().filter(|_| right.len() == 16)?;
            let lsn = Lsn::new(number(left)?);
            Some(SnapshotName { lsn, unique })
        };
        match (folder.rsplit_once('/')?.1, ending) {
            ("snapshots", "json") => snapshot().map(Self::Manifest),
            ("snapshots", "rdb") => snapshot().map(Self::RdbFile),
            ("snapshots", "lost") => snapshot().map(Self::Lost),
            ("archive", "records") => {
                let (first, last) = (Lsn::new(number(left)?)?, Lsn::new(number(right)?)?);
                (first <= last).then_some(Self::Part(PartName { first, last }))
            }
            _ => None,
        }
    }
}

/// Returns the new name of a manifest or an archive part that is set aside because the log has lost its records.
pub(crate) fn lost_name(path: &Path) -> Path {
    let name = path.as_ref();
    let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
    Path::from(format!("{stem}.lost"))
}

/// Returns the folder with all snapshots of a stream.
pub(crate) fn snapshots_folder(stream: StreamId) -> Path {
    folder(stream).join("snapshots")
}

/// Returns the folder with all objects of a stream.
pub(crate) fn folder(stream: StreamId) -> Path {
    Path::from(format!("v1/streams/{:016x}", stream.to_bits()))
}

/// Returns the path of a file that a user wants to import, or `None` if it is not below the folder for imports.
pub(crate) fn import(name: &str) -> Option<Path> {
    let path = Path::parse(name).ok()?;
    path.as_ref().starts_with(IMPORTS).then_some(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tenure_types::GroupId;

    const STREAM: StreamId = StreamId::new(GroupId::new(2), 17);

    #[test]
    fn names_are_parsed_back_and_do_not_change() {
        let name = SnapshotName {
            lsn: Lsn::new(1234),
            unique: 0xbeef,
        };
        let part = PartName {
            first: Lsn::FIRST,
            last: Lsn::new(99).unwrap(),
        };
        let written = [
            (
                name.manifest(STREAM),
                Kind::Manifest(name),
                "v1/streams/0000000200000011/snapshots/00000000000000001234-000000000000beef.json",
            ),
            (
                name.rdb_file(STREAM),
                Kind::RdbFile(name),
                "v1/streams/0000000200000011/snapshots/00000000000000001234-000000000000beef.rdb",
            ),
            (
                lost_name(&name.manifest(STREAM)),
                Kind::Lost(name),
                "v1/streams/0000000200000011/snapshots/00000000000000001234-000000000000beef.lost",
            ),
            (
                part.path(STREAM),
                Kind::Part(part),
                "v1/streams/0000000200000011/archive/00000000000000000001-00000000000000000099.records",
            ),
        ];
        for (path, kind, text) in written {
            assert_eq!(path.as_ref(), text);
            assert_eq!(Kind::of(&path), Some(kind), "{path}");
        }
    }

    #[test]
    fn unknown_names_have_no_kind() {
        for name in [
            "v1/streams/0000000200000011/snapshots/notes.txt",
            "v1/streams/0000000200000011/snapshots/1-2.rdb",
            "v1/streams/0000000200000011/archive/00000000000000000009-00000000000000000001.records",
            "v1/streams/0000000200000011/archive/00000000000000000000-00000000000000000001.records",
            "v1/streams/0000000200000011/archive/00000000000000000001-00000000000000000009.lost",
            "dump.rdb",
        ] {
            assert_eq!(Kind::of(&Path::from(name)), None, "{name}");
        }
    }

    #[test]
    fn only_files_below_imports_are_imported() {
        assert_eq!(import("imports/a.rdb"), Some(Path::from("imports/a.rdb")));
        for name in [
            "a.rdb",
            "imports/../v1/streams/x",
            "",
            "importsx/a",
            "v1/streams/1/snapshots/x.rdb",
        ] {
            assert_eq!(import(name), None, "{name}");
        }
    }
}

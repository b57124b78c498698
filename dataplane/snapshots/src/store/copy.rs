//! Copy of a whole store, to move it.
//! Guarantees that every copied object was read back and compared, and that the target gets the name of the source last: until then no
//! snapshotter works there. Removes nothing of another platform. The caller has to stop all snapshotters before the last pass.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectMeta;
use object_store::path::Path;
use tokio::sync::mpsc;
use xxhash_rust::xxh3::Xxh3;

use super::Store;
use crate::names::{IMPORTS, PROBES, STORE_NAME};
use crate::objects::{ObjectError, Objects, PIECE_BYTES};

/// Number of objects that are copied at a time.
const OBJECTS_IN_FLIGHT: usize = 4;

/// Object in the target with the name of the source, while a copy is incomplete.
const COPY_OF: &str = "v1/copy-of";

/// Copy in progress.
#[derive(Debug)]
pub struct Copier {
    from: Store,
    to: Store,
    /// Objects of the source as they were when they were copied.
    done: BTreeMap<Path, ObjectMeta>,
}

/// Amount that a pass has copied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Copied {
    /// Number of objects.
    pub objects: usize,
    /// Their size.
    pub bytes: u64,
}

/// Reason why a store cannot be copied.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// One of the stores has failed.
    #[error(transparent)]
    Store(#[from] ObjectError),
    /// The source is empty.
    #[error("the current object store has no {STORE_NAME}: is its folder mounted?")]
    Unnamed,
    /// Source and target are one store.
    #[error("both are the same object store")]
    Same,
    /// The target has other objects.
    #[error("the new object store is not empty")]
    InUse,
    /// The copy of an object differs from the original.
    #[error("{0} was not read back as it was written")]
    Differs(String),
}

impl Copier {
    /// Checks that the target is empty, or an earlier copy of the source. `probe` is a random number.
    pub async fn begin(from: Store, to: Store, probe: u64) -> Result<Self, CopyError> {
        let name = from.name().await?.ok_or(CopyError::Unnamed)?;
        if to.with_probe(probe, from.has_probe(probe)).await?? {
            return Err(CopyError::Same);
        }
        let marker = Path::from(COPY_OF);
        let is_earlier_copy = match to.objects.get(&marker, PIECE_BYTES as u64).await {
            Err(ObjectError::Missing { .. }) => false,
            marked => marked? == name,
        };
        if !is_earlier_copy && !to.is_unused().await? {
            return Err(CopyError::InUse);
        }
        to.objects.put(&marker, name.into()).await?;
        let done = BTreeMap::new();
        Ok(Self { from, to, done })
    }

    /// Copies what has changed since the last pass, while snapshotters may work. Reports the amount so far after each object.
    pub async fn pass(&mut self, mut report: impl FnMut(Copied)) -> Result<Copied, CopyError> {
        let (from, to) = (&self.from.objects, &self.to.objects);
        let mut listed = from.list(&Path::from("v1")).await?;
        listed.extend(from.list(&Path::from(IMPORTS)).await?);
        listed.retain(|object| is_content(&object.location));
        let present = BTreeSet::from_iter(listed.iter().map(|object| object.location.clone()));
        self.done.retain(|path, _| present.contains(path));
        listed.retain(|object| self.done.get(&object.location) != Some(object));
        let copies = stream::iter(listed)
            .map(async |object| Ok::<_, CopyError>(copy(from, to, &object).await?.then_some(object)));
        let (mut copies, mut copied) = (copies.buffer_unordered(OBJECTS_IN_FLIGHT), Copied::default());
        while let Some(object) = copies.try_next().await? {
            let Some(object) = object else { continue };
            (copied.objects, copied.bytes) = (copied.objects + 1, copied.bytes + object.size);
            self.done.insert(object.location.clone(), object);
            report(copied);
        }
        Ok(copied)
    }

    /// Makes the target equal to the source, in which no snapshotter may work any more.
    pub async fn finish(&mut self) -> Result<Copied, CopyError> {
        // 1. Copy the rest. 2. Remove what the source has lost meanwhile. 3. Copy the name. Each step can be repeated.
        let copied = self.pass(|_| ()).await?;
        let (from, to) = (&self.from.objects, &self.to.objects);
        let paths = to
            .list(&Path::from("v1"))
            .await?
            .into_iter()
            .map(|object| object.location);
        to.remove(
            paths
                .filter(|path| is_content(path) && !self.done.contains_key(path))
                .collect(),
        )
        .await?;
        let name = from.head(&Path::from(STORE_NAME)).await?;
        copy(from, to, &name).await?.then_some(copied).ok_or(CopyError::Unnamed)
    }

    /// Takes the name from the source, once everybody uses the target. No snapshotter with old settings can work there afterwards.
    pub async fn retire(self) -> Result<(), CopyError> {
        self.from.objects.remove(vec![Path::from(STORE_NAME)]).await?;
        Ok(self.to.objects.remove(vec![Path::from(COPY_OF)]).await?)
    }
}

fn is_content(path: &Path) -> bool {
    ![STORE_NAME, COPY_OF].contains(&path.as_ref()) && !path.as_ref().starts_with(PROBES)
}

/// Copies an object. Returns false if it is gone, or is an import that is no regular file.
async fn copy(from: &Objects, to: &Objects, object: &ObjectMeta) -> Result<bool, CopyError> {
    let path = &object.location;
    // As for all readers: a link among our own objects may lead to another disk.
    if path.as_ref().starts_with(IMPORTS) && !from.is_regular_file(path).await? {
        return Ok(false);
    }
    let sent = match object.size > PIECE_BYTES as u64 {
        true => send_in_pieces(from, to, object).await,
        false => send_whole(from, to, path).await,
    };
    let (bytes, hash) = match sent {
        Err(ObjectError::Missing { .. }) if matches!(from.head(path).await, Err(ObjectError::Missing { .. })) => {
            return Ok(false);
        }
        sent => sent?,
    };
    let is_equal = to.head(path).await?.size == bytes && read(to, path, bytes, None).await? == hash;
    is_equal
        .then_some(true)
        .ok_or_else(|| CopyError::Differs(path.to_string()))
}

/// Returns the size and the hash of what was sent. A small object may have been replaced since it was listed.
async fn send_whole(from: &Objects, to: &Objects, path: &Path) -> Result<(u64, u128), ObjectError> {
    let bytes = from.get(path, 2 * PIECE_BYTES as u64).await?;
    let sent = (bytes.len() as u64, xxhash_rust::xxh3::xxh3_128(&bytes));
    to.put(path, bytes).await.map(|()| sent)
}

async fn send_in_pieces(from: &Objects, to: &Objects, object: &ObjectMeta) -> Result<(u64, u128), ObjectError> {
    let ((sender, pieces), (tell, told)) = (mpsc::channel(1), tokio::sync::oneshot::channel());
    let reading = async {
        let hash = read(from, &object.location, object.size, Some(sender)).await;
        let _ = tell.send(hash.is_ok());
        hash
    };
    let (hash, written) = tokio::join!(
        reading,
        to.write(&object.location, pieces, async { told.await == Ok(true) })
    );
    written.and(hash).map(|hash| (object.size, hash))
}

/// Returns the hash of an object, and passes its pieces on.
async fn read(from: &Objects, path: &Path, bytes: u64, on: Option<mpsc::Sender<Bytes>>) -> Result<u128, ObjectError> {
    let (sender, mut pieces) = mpsc::channel::<Bytes>(1);
    let hashing = async move {
        let mut hash = Box::new(Xxh3::new());
        while let Some(piece) = pieces.recv().await {
            hash.update(&piece);
            if let Some(on) = &on
                && on.send(piece).await.is_err()
            {
                break;
            }
        }
        hash.digest128()
    };
    let (read, hash) = tokio::join!(from.read(path, 0..bytes, sender), hashing);
    read.map(|()| hash)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    fn put(folder: &Path, name: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
        fs::write(folder.join(name), content).unwrap();
    }

    async fn begin(from: &Path, to: &Path) -> Result<Copier, CopyError> {
        Copier::begin(Store::in_folder(from).unwrap(), Store::in_folder(to).unwrap(), 7).await
    }

    #[tokio::test]
    async fn a_copy_follows_changes_and_gets_its_name_last() {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [from, to] = [folders[0].path(), folders[1].path()];
        let large = Vec::from_iter((0..=250_u8).cycle().take(PIECE_BYTES + 5));
        put(from, STORE_NAME, r#"{"id":"a"}"#);
        put(from, "elsewhere/1/large.rdb", &large);
        std::os::unix::fs::symlink("../elsewhere", from.join("v1/streams")).unwrap();
        put(from, "v1/streams/1/old.json", "old");
        put(from, "v1/snapshotter/orders", "first");
        put(from, "imports/demo/empty.rdb", "");
        std::os::unix::fs::symlink("/etc/passwd", from.join("imports/demo/link.rdb")).unwrap();
        begin(from, to).await.unwrap().pass(|_| ()).await.unwrap();

        let mut copier = begin(from, to).await.expect("an interrupted copy is continued");
        assert_eq!(copier.pass(|_| ()).await.unwrap().objects, 4);
        assert!(!to.join(STORE_NAME).exists());
        fs::remove_file(from.join("v1/streams/1/old.json")).unwrap();
        put(from, "v1/snapshotter/orders", "second");
        assert_eq!(copier.finish().await.unwrap(), Copied { objects: 1, bytes: 6 });
        copier.retire().await.unwrap();

        assert!(fs::read(to.join("v1/streams/1/large.rdb")).unwrap() == large);
        assert_eq!(fs::read(to.join("v1/snapshotter/orders")).unwrap(), b"second");
        assert!(to.join("imports/demo/empty.rdb").exists() && to.join(STORE_NAME).exists());
        for gone in [
            to.join("v1/streams/1/old.json"),
            to.join("imports/demo/link.rdb"),
            from.join(STORE_NAME),
        ] {
            assert!(!gone.exists(), "{gone:?}");
        }
    }

    #[tokio::test]
    async fn nothing_is_copied_onto_itself_or_over_another_platform() {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [from, to] = [folders[0].path(), folders[1].path()];
        assert!(matches!(begin(from, to).await, Err(CopyError::Unnamed)));
        put(from, STORE_NAME, r#"{"id":"a"}"#);
        assert!(matches!(begin(from, from).await, Err(CopyError::Same)));
        put(to, "v1/control/1.backup", "theirs");
        assert!(matches!(begin(from, to).await, Err(CopyError::InUse)));
        put(to, COPY_OF, "b");
        assert!(matches!(begin(from, to).await, Err(CopyError::InUse)));
    }
}

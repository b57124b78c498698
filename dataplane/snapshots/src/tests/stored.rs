//! Loading of snapshots: which ones are returned, and which are refused.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::sync::{Arc, Barrier, Mutex};
use std::time::Duration;

use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutPayload};
use tenure_engine::rdb::Subset;
use tenure_types::Lsn;
use tokio::time::timeout;

use super::STREAM;
use super::origins::with_window;
use super::world::{OPTIONS, RETRY_POLICY, World, Writer, order_of};
use crate::names::PartName;
use crate::objects::RetryPolicy;
use crate::store::PIECES_LOADED_MAX;
use crate::{LoadError, Loaded, Manifest, OnProgress, Store};

/// Creates a world whose store has two snapshots. Returns it with the paths of their files, the older one first, and the writer.
async fn with_two_snapshots() -> (World, Vec<Path>, Writer) {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    for _ in 0..2 {
        writer.write_some(30).await;
        world.settle().await;
    }
    let contents = world.clean.contents(STREAM).await.unwrap();
    let files = contents
        .snapshots
        .iter()
        .map(|one| Path::from(one.manifest.file.as_str()));
    (world, files.collect(), writer)
}

async fn replace(world: &World, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let objects = &world.faulty.inner;
    let mut bytes = objects.get(path).await.unwrap().bytes().await.unwrap().to_vec();
    change(&mut bytes);
    objects.put(path, PutPayload::from(bytes)).await.unwrap();
}

async fn newest_lsn(store: &Store) -> Result<Option<u64>, LoadError> {
    let newest = store.newest(STREAM, OPTIONS).await?;
    Ok(newest.map(|loaded| Lsn::count(loaded.manifest.lsn)))
}

async fn load_with(store: &Store, on_progress: OnProgress) -> Result<Option<Loaded>, LoadError> {
    store.load_newest(STREAM, &Subset::all(), OPTIONS, on_progress).await
}

#[tokio::test]
async fn a_damaged_snapshot_is_skipped_and_never_returned() {
    type Change = fn(&mut Vec<u8>);
    let changes: [(&str, Change); 4] = [
        ("flipped", |bytes| *bytes.last_mut().unwrap() ^= 1),
        ("flipped within", |bytes| {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
        }),
        ("cut", |bytes| bytes.truncate(bytes.len() / 2)),
        ("empty", Vec::clear),
    ];
    for (damage, change) in changes {
        let (world, files, _) = with_two_snapshots().await;
        assert_eq!(newest_lsn(&world.clean).await.unwrap(), Some(59));
        replace(&world, &files[1], change).await;
        assert_eq!(newest_lsn(&world.clean).await.unwrap(), Some(30), "{damage}");
        assert_eq!(world.clean.counts().damaged.get(), 1, "{damage}: the damage is counted");
        replace(&world, &files[0], change).await;
        let error = newest_lsn(&world.clean).await.unwrap_err();
        assert!(
            matches!(error, LoadError::AllDamaged { snapshots: 2, .. }),
            "{damage}: {error}"
        );
    }
}

#[tokio::test]
async fn loading_reports_the_snapshot_and_its_progress() {
    let (world, files, _) = with_two_snapshots().await;
    let bytes = async |file: &Path| world.faulty.inner.head(file).await.unwrap().size;
    let (older, newer) = (bytes(&files[0]).await, bytes(&files[1]).await);
    // The checksum is at the end, so the whole file is read.
    replace(&world, &files[1], |bytes| *bytes.last_mut().unwrap() ^= 1).await;
    let progress = Arc::new(Mutex::new(Vec::new()));
    let recorder = Arc::clone(&progress);
    let on_progress = move |manifest: &Manifest, read_bytes| {
        let entry = (Lsn::count(manifest.lsn), read_bytes);
        recorder.lock().unwrap().push(entry);
    };
    let loaded = load_with(&world.clean, Arc::new(on_progress)).await.unwrap().unwrap();
    assert_eq!(Lsn::count(loaded.manifest.lsn), 30);
    let mut progress = progress.lock().unwrap().clone();
    progress.dedup();
    assert_eq!(progress, [(59, 0), (59, newer), (30, 0), (30, older)]);
}

/// A node that starts may have hundreds of shards to load.
#[tokio::test(start_paused = true)]
async fn loading_waits_until_enough_pieces_are_free() {
    let (world, ..) = with_two_snapshots().await;
    let others = world.clean.load_permits.acquire_many(PIECES_LOADED_MAX).await.unwrap();
    let mut loading = pin!(newest_lsn(&world.clean));
    let waits = timeout(Duration::from_secs(3600), &mut loading).await;
    assert!(waits.is_err(), "{waits:?}");
    drop(others);
    assert_eq!(loading.await.unwrap(), Some(59));
}

#[tokio::test(start_paused = true)]
async fn a_parser_that_does_nothing_loses_its_permits_and_then_its_connection() {
    let (world, ..) = with_two_snapshots().await;
    let store = Store::new(Arc::clone(&world.faulty.inner), RetryPolicy::default());
    let (ours, mut theirs) = UnixStream::pair().unwrap();
    theirs.write_all(b"\x06\0\0\0\0\0\0\0\"More\"").unwrap();
    let mut serving = store.serve_newest(STREAM, ours);
    for (seconds, held) in [(1, 1), (2, 0)] {
        assert!(timeout(Duration::from_secs(seconds), &mut serving).await.is_err());
        assert_eq!(
            store.load_permits.available_permits() + held,
            PIECES_LOADED_MAX as usize
        );
    }
    timeout(Duration::from_secs(60), serving).await.unwrap();
}

#[tokio::test]
async fn a_slow_parser_gets_the_whole_file() {
    let (world, mut writer) = World::ordering(order_of(STREAM)).await;
    writer.write_large(10).await;
    world.settle().await;
    let on_progress = |_: &Manifest, read_bytes| {
        static ONCE: std::sync::Once = std::sync::Once::new();
        if read_bytes > 0 {
            ONCE.call_once(|| std::thread::sleep(Duration::from_millis(2100)));
        }
    };
    let loaded = load_with(&world.clean, Arc::new(on_progress)).await.unwrap().unwrap();
    assert!(loaded.manifest.bytes > 8 << 20);
}

/// Each load waits until the other one has started.
#[tokio::test]
async fn snapshots_are_loaded_concurrently() {
    let (world, ..) = with_two_snapshots().await;
    let both = Arc::new(Barrier::new(2));
    let loads = (0..2).map(|_| {
        let both = Arc::clone(&both);
        let on_progress = move |_: &Manifest, read_bytes: u64| {
            if read_bytes == 0 {
                both.wait();
            }
        };
        load_with(&world.clean, Arc::new(on_progress))
    });
    let loaded = futures::future::join_all(loads).await;
    assert!(loaded.iter().all(|loaded| matches!(loaded, Ok(Some(_)))));
}

#[tokio::test]
async fn a_snapshot_with_a_missing_file_or_a_damaged_manifest_is_skipped() {
    let (world, files, _) = with_two_snapshots().await;
    world.faulty.inner.delete(&files[1]).await.unwrap();
    assert_eq!(newest_lsn(&world.clean).await.unwrap(), Some(30));

    let (world, files, _) = with_two_snapshots().await;
    let manifest = Path::from(files[1].as_ref().replace(".rdb", ".json"));
    replace(&world, &manifest, |bytes| bytes[100] ^= 1).await;
    assert_eq!(newest_lsn(&world.clean).await.unwrap(), Some(30));
}

#[tokio::test(start_paused = true)]
async fn a_store_that_does_not_answer_is_not_an_empty_one() {
    let (world, ..) = with_two_snapshots().await;
    let store = Store::new(Arc::new(world.faulty.clone()), RETRY_POLICY);
    world.faulty.set_down(true);
    assert!(matches!(newest_lsn(&store).await, Err(LoadError::Store(_))));
    world.faulty.set_down(false);
    assert_eq!(newest_lsn(&store).await.unwrap(), Some(59));
    let empty = super::world::World::new(2);
    assert_eq!(newest_lsn(&empty.clean).await.unwrap(), None);
}

/// With a long restore window, there are hundreds of pages.
#[tokio::test(start_paused = true)]
async fn the_timeout_of_a_listing_applies_to_each_page() {
    let (world, ..) = with_two_snapshots().await;
    for lsn in 1..=10 {
        let last = Lsn::new(lsn).unwrap();
        let part = PartName {
            first: Lsn::FIRST,
            last,
        }
        .path(STREAM);
        world.faulty.inner.put(&part, PutPayload::new()).await.unwrap();
    }
    let store = Store::new(Arc::new(world.faulty.clone()), RETRY_POLICY);
    let step = RETRY_POLICY.request - Duration::from_secs(1);
    world.faulty.set_listing_pause(step);
    let contents = store.contents(STREAM).await.unwrap();
    assert_eq!((contents.snapshots.len(), contents.parts.len()), (2, 10));

    let began = tokio::time::Instant::now();
    assert_eq!(newest_lsn(&store).await.unwrap(), Some(59));
    assert!(began.elapsed() < 5 * step, "loading does not list the archive");

    world.faulty.set_listing_pause(RETRY_POLICY.request + step);
    assert!(
        store.contents(STREAM).await.is_err(),
        "a single page exceeds the timeout"
    );
}

#[tokio::test]
async fn a_manifest_is_cached_while_its_listing_stays_the_same() {
    let (world, files, _) = with_two_snapshots().await;
    let store = Store::new(Arc::clone(&world.faulty.inner), RETRY_POLICY);
    let read = async || {
        let before = store.counts().store_read_bytes.get();
        let contents = store.contents(STREAM).await.unwrap();
        (contents, store.counts().store_read_bytes.get() - before)
    };
    let (first, bytes) = read().await;
    let (second, bytes_again) = read().await;
    assert_eq!(second.snapshots, first.snapshots);
    assert!(bytes > 0 && bytes_again == 0, "{bytes}, then {bytes_again}");

    let manifest = Path::from(files[1].as_ref().replace(".rdb", ".json"));
    replace(&world, &manifest, |bytes| bytes[100] ^= 1).await;
    let (damaged, _) = read().await;
    assert_eq!((damaged.snapshots.len(), damaged.unreadable.len()), (1, 1));

    store.retain_cached_manifests(|stream| *stream != STREAM);
    assert!(store.objects.manifests.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_folder_can_be_the_object_store() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("snapshots");
    let error = Store::in_folder(&path).unwrap_err().to_string();
    assert!(error.contains("does not exist: mount its volume"), "{error}");
    assert!(!path.exists(), "an empty folder would look like an empty store");
    let comes = Store::in_folder_to_come(&path.join("../snapshots")).unwrap();
    assert!(matches!(newest_lsn(&comes).await, Err(LoadError::Store(_))));
    std::fs::create_dir(&path).unwrap();
    assert_eq!(newest_lsn(&comes).await.unwrap(), None, "the folder is mounted now");
    let store = Store::in_folder(&path.join("../snapshots")).unwrap();
    assert_eq!(newest_lsn(&store).await.unwrap(), None, "the store is still empty");

    let files = object_store::local::LocalFileSystem::new_with_prefix(&path).unwrap();
    let world = World::over(Arc::new(files) as Arc<dyn ObjectStore>, 1);
    let mut writer = Writer::of(&world, STREAM, true).await;
    world.order(&[with_window()]);
    world.run_rounds(&mut writer, 4).await;
    assert_eq!(newest_lsn(&store).await.unwrap(), Some(159));
    assert_eq!(world.restored(STREAM).await, writer.digest());

    // Larger than one piece, and than one archive part.
    writer.write_large(20).await;
    world.settle().await;
    assert_eq!(newest_lsn(&store).await.unwrap(), Some(180));
    let contents = store.contents(STREAM).await.unwrap();
    assert!(contents.snapshots.last().unwrap().manifest.bytes > 20 << 20);
    let large = contents.parts.iter().filter(|part| part.last.get() > 160);
    assert_eq!(large.count(), 2);
    assert_eq!(world.restored(STREAM).await, writer.digest());

    std::fs::remove_dir_all(&path).unwrap();
    let missing = newest_lsn(&store).await;
    assert!(
        matches!(missing, Err(LoadError::Store(_))),
        "a missing folder is not an empty store: {missing:?}"
    );
}

#[tokio::test]
async fn a_store_keeps_its_first_name() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("snapshots");
    std::fs::create_dir(&path).unwrap();
    let store = Store::in_folder(&path).unwrap();
    let name_or = async |new: &str| store.name_or(Some(new.to_owned())).await;
    assert_eq!(store.name().await.unwrap(), None);
    for new in ["ours", "theirs"] {
        assert_eq!(name_or(new).await.unwrap().as_deref(), Some("ours"));
    }
    std::fs::remove_dir_all(&path).unwrap();
    assert!(name_or("ours").await.is_err());
    assert!(!path.exists(), "a missing folder is not created");
    std::fs::create_dir(&path).unwrap();
    assert_eq!(store.name().await.unwrap(), None, "a new folder has no name");
}

/// Several snapshots can then be loaded concurrently, on any thread.
#[test]
fn loading_can_be_sent_to_another_thread() {
    fn is_send(_: impl Send) {}
    let world = World::new(1);
    is_send(world.clean.newest(STREAM, OPTIONS));
    is_send(world.snapshotter.run(Vec::new(), std::future::pending()));
}

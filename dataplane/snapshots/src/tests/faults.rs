//! Object store that injects faults into the requests to another store.
//! Guarantees that the faults depend only on the seed and on the order of the requests. Each request yields once, so that work can be
//! dropped at that point.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, UploadPart,
};

/// Fault that is injected into a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Good,
    /// Refuses the request without doing anything.
    Fails,
    /// Carries out the request and returns an error.
    AnswerLost,
    /// Never answers.
    Hangs,
    /// Flips a bit of the data that is read or written.
    Flips,
    /// Writes only the first half of the data.
    Halves,
    /// Acknowledges the write without doing it.
    Loses,
}

/// Object store with injected faults.
#[derive(Debug, Clone)]
pub(super) struct Faulty {
    pub(super) inner: Arc<dyn ObjectStore>,
    random: Arc<Mutex<u64>>,
    /// Number of faulty requests per thousand.
    per_mille: Arc<AtomicU64>,
    is_down: Arc<AtomicBool>,
    /// Whether to flip a bit in all data that is written.
    flips_writes: Arc<AtomicBool>,
    /// Delay for each object in a listing.
    listing_millis: Arc<AtomicU64>,
    /// Folder to which that delay is limited.
    slow: Arc<OnceLock<Path>>,
    /// Folder in which no write is answered.
    hanging: Arc<OnceLock<Path>>,
}

impl Faulty {
    pub(super) fn over(inner: Arc<dyn ObjectStore>, seed: u64) -> Self {
        Self {
            inner,
            random: Arc::new(Mutex::new(seed)),
            per_mille: Arc::default(),
            is_down: Arc::default(),
            flips_writes: Arc::default(),
            listing_millis: Arc::default(),
            slow: Arc::default(),
            hanging: Arc::default(),
        }
    }

    pub(super) fn fail(&self, per_mille: u64) {
        self.per_mille.store(per_mille, SeqCst);
    }

    pub(super) fn set_down(&self, is_down: bool) {
        self.is_down.store(is_down, SeqCst);
    }

    pub(super) fn set_flips_writes(&self, flips: bool) {
        self.flips_writes.store(flips, SeqCst);
    }

    pub(super) fn hang_writes_below(&self, folder: Path) {
        self.hanging.set(folder).unwrap();
    }

    pub(super) fn set_listing_pause(&self, of_each: Duration) {
        let millis = of_each.as_millis().try_into().unwrap();
        self.listing_millis.store(millis, SeqCst);
    }

    pub(super) fn pause_listings_only_of(&self, folder: Path) {
        self.slow.set(folder).unwrap();
    }

    fn random(&self) -> u64 {
        let mut random = self.random.lock().unwrap();
        *random = splitmix(*random);
        *random
    }

    async fn fate(&self) -> Result<Fate> {
        tokio::task::yield_now().await;
        if self.is_down.load(SeqCst) {
            return Err(failed());
        }
        let drawn = self.random();
        if drawn % 1000 >= self.per_mille.load(SeqCst) {
            return Ok(Fate::Good);
        }
        let fates = [
            Fate::Fails,
            Fate::AnswerLost,
            Fate::Hangs,
            Fate::Flips,
            Fate::Halves,
            Fate::Loses,
        ];
        let fate = fates[usize::try_from(drawn / 1000 % 6).unwrap()];
        match fate {
            Fate::Fails => Err(failed()),
            Fate::Hangs => std::future::pending().await,
            Fate::Good | Fate::AnswerLost | Fate::Flips | Fate::Halves | Fate::Loses => Ok(fate),
        }
    }

    fn spoil(&self, bytes: Bytes, fate: Fate) -> Bytes {
        match fate {
            Fate::Flips if !bytes.is_empty() => {
                let mut flipped = bytes.to_vec();
                let at = usize::try_from(self.random() % flipped.len() as u64).unwrap();
                flipped[at] ^= 1 << (self.random() % 8);
                flipped.into()
            }
            Fate::Halves => bytes.slice(..bytes.len() / 2),
            Fate::Flips | Fate::Good | Fate::Fails | Fate::AnswerLost | Fate::Hangs | Fate::Loses => bytes,
        }
    }

    async fn write(&self, path: &Path, bytes: Bytes, options: PutOptions) -> Result<PutResult> {
        if self.hanging.get().is_some_and(|folder| path.prefix_matches(folder)) {
            std::future::pending::<()>().await;
        }
        let mut fate = self.fate().await?;
        if self.flips_writes.load(SeqCst) {
            fate = Fate::Flips;
        }
        if fate == Fate::Loses {
            return Ok(PutResult {
                e_tag: None,
                version: None,
                extensions: Default::default(),
            });
        }
        let spoilt = PutPayload::from_bytes(self.spoil(bytes, fate));
        let put = self.inner.put_opts(path, spoilt, options).await?;
        if fate == Fate::AnswerLost {
            Err(failed())
        } else {
            Ok(put)
        }
    }
}

impl fmt::Display for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a store that fails")
    }
}

#[async_trait]
impl ObjectStore for Faulty {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.write(path, payload.into(), options).await
    }

    async fn put_multipart_opts(&self, path: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.fate().await?;
        Ok(Box::new(Upload {
            to: self.clone(),
            path: path.clone(),
            parts: Vec::new(),
        }))
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let fate = self.fate().await?;
        let is_head = options.head;
        let mut got = self.inner.get_opts(path, options).await?;
        if fate == Fate::Flips && !is_head {
            let (meta, range): (ObjectMeta, Range<u64>) = (got.meta.clone(), got.range.clone());
            let bytes = self.spoil(got.bytes().await?, fate);
            got = GetResult {
                payload: GetResultPayload::Stream(stream::once(async { Ok(bytes) }).boxed()),
                meta,
                range,
                attributes: Default::default(),
                extensions: Default::default(),
            };
        }
        Ok(got)
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let this = self.clone();
        let delete = move |path: Result<Path>| {
            let this = this.clone();
            async move {
                let path = path?;
                this.fate().await?;
                this.inner.delete(&path).await?;
                Ok(path)
            }
        };
        paths.then(delete).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (this, mut listed) = (self.clone(), self.inner.list(prefix));
        let pause = Duration::from_millis(self.listing_millis.load(SeqCst));
        if !pause.is_zero() && self.slow.get().is_none_or(|folder| prefix == Some(folder)) {
            let slowly = listed.then(move |object| tokio::time::sleep(pause).map(|()| object));
            listed = slowly.boxed();
        }
        let fate = async move { this.fate().await };
        let list = fate.map(|fate| match fate {
            Ok(_) => listed,
            Err(error) => stream::once(async { Err(error) }).boxed(),
        });
        list.flatten_stream().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.inner.copy_opts(from, to, options).await
    }
}

/// Multipart upload that collects all parts until it is completed.
#[derive(Debug)]
struct Upload {
    to: Faulty,
    path: Path,
    parts: Vec<Bytes>,
}

#[async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, part: PutPayload) -> UploadPart {
        self.parts.push(part.into());
        let to = self.to.clone();
        async move { to.fate().await.map(drop) }.boxed()
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let whole = self.parts.concat().into();
        self.to.write(&self.path, whole, PutOptions::default()).await
    }

    async fn abort(&mut self) -> Result<()> {
        Ok(())
    }
}

fn failed() -> Error {
    Error::Generic {
        store: "test",
        source: "injected failure".into(),
    }
}

pub(super) fn splitmix(seed: u64) -> u64 {
    let mut mixed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

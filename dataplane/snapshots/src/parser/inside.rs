//! The inside of a parser: all code of this package that reads the data of a tenant.
//! Guarantees that it uses nothing but its socket, with blocking calls: no file, no runtime, no thread. It trusts the other side.

use std::io::{self, Read, Take, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tenure_engine::rdb::{self, Limits, RdbError, Subset};
use tenure_engine::{Image, ImageOptions, Mode, Slots};
use tenure_types::{StreamId, WallTime};

use super::messages::{Answer, Import, LENGTHS_BYTES, Request, Summary, Written, head, lengths};
use crate::archive::take_record;
use crate::objects::PIECE_BYTES;
use crate::{LoadError, Manifest, ObjectError, decompressed};

/// Data of a snapshot.
#[derive(Debug)]
pub struct Loaded {
    /// Description of the snapshot, with the position where the log continues.
    pub manifest: Manifest,
    /// Data of the shard.
    pub image: Image,
}

/// Loads the newest intact snapshot from [`Store::serve_newest`](crate::Store::serve_newest) at the other end of the socket. Blocks. Returns
/// `None` if there are no snapshots. If the object store does not answer, an error is returned, since it may have snapshots.
///
/// Loads only the keys of `subset`. `on_progress` gets the snapshot that is being read, and the number of bytes that were read of its file.
pub fn load_newest(
    socket: &UnixStream,
    subset: &Subset,
    options: ImageOptions,
    on_progress: &dyn Fn(&Manifest, u64),
) -> Result<Option<Loaded>, LoadError> {
    socket.set_nonblocking(false)?;
    loop {
        let manifest = match receive(socket)? {
            (Request::Load, body) => manifest(&body)?,
            (Request::NoSnapshot { damaged: 0, .. }, _) => return Ok(None),
            (Request::NoSnapshot { stream, damaged }, _) => {
                let (stream, snapshots) = (StreamId::from_bits(stream), damaged);
                return Err(LoadError::AllDamaged { stream, snapshots });
            }
            (Request::StoreFailed(reason), _) => return Err(ObjectError::Forwarded { reason }.into()),
            _ => return Err(io::Error::from(io::ErrorKind::InvalidData).into()),
        };
        let loaded = load(socket, &manifest, subset, options, on_progress);
        // A node that has stopped waiting does not spoil the result. Without one, the next read fails.
        let _ = send(socket, loaded.as_ref().err().unwrap_or(&Answer::Done), &[]);
        match loaded {
            Ok(image) => return Ok(Some(Loaded { manifest, image })),
            Err(Answer::TooLarge) => return Err(LoadError::TooLarge),
            Err(_) => {}
        }
    }
}

/// Carries out the requests of one job of a snapshotter. Blocks until the socket is closed, which is returned as an error. `seed` is for
/// hashes of keys, and must be random: a tenant that knew it could choose keys that make the hash table slow.
pub fn serve_job(socket: UnixStream, seed: u64) -> io::Result<()> {
    let options = ImageOptions::unlimited(seed, 0);
    let (mut image, mut joined) = (Image::new(options), None);
    let take = |image: &mut Image| std::mem::replace(image, Image::new(options));
    loop {
        let ((request, body), mut applied) = (receive(&socket)?, Vec::new());
        let answer = match request {
            Request::Load => {
                drop(take(&mut image));
                let loaded = load(&socket, &manifest(&body)?, &Subset::all(), options, &|_, _| {});
                loaded.map(|loaded| image = loaded).err().unwrap_or(Answer::Done)
            }
            Request::Import(file) => import(&socket, file, &mut image).err().unwrap_or(Answer::Done),
            Request::Replay { time, memory_bytes_max } => {
                let replayed = replay(&mut image, body.into(), time, memory_bytes_max);
                replayed.map(|ends| applied = ends).err().unwrap_or(Answer::Done)
            }
            Request::EndReplay => summary(&mut image),
            Request::Join([own, shard]) => {
                let joined = joined.get_or_insert_with(|| Image::new(options));
                let parent = joined.inherit(take(&mut image), Slots::of(own).and(&Slots::of(shard)));
                joined.join(parent);
                summary(joined)
            }
            Request::Write(aux_fields) => {
                let image = joined.take().unwrap_or(take(&mut image));
                Answer::Written(write(&socket, &image, &aux_fields)?)
            }
            Request::Piece | Request::End { .. } | Request::NoSnapshot { .. } | Request::StoreFailed(_) => {
                return Err(io::ErrorKind::InvalidData.into());
            }
        };
        send(&socket, &answer, &applied)?;
    }
}

/// Loads and verifies the data of a snapshot. The digest is verified only if all of its keys are in `subset`.
fn load(
    socket: &UnixStream,
    manifest: &Manifest,
    subset: &Subset,
    options: ImageOptions,
    on_progress: &dyn Fn(&Manifest, u64),
) -> Result<Image, Answer> {
    let mut image = Image::new(options);
    image.begin_turn(manifest.written_at, Mode::Replica);
    let on_progress = |read_bytes| on_progress(manifest, read_bytes);
    on_progress(0);
    let (is_whole, mut others) = (subset.slots == Slots::all(), 0);
    if is_whole && manifest.memory_bytes > subset.memory_bytes_max as u64 {
        return Err(Answer::TooLarge);
    }
    let mut file = FileReader::new(socket, &on_progress);
    let wanted = |key: &[u8], _| {
        let is_wanted = is_whole || subset.slots.has_key(key);
        others += u64::from(!is_wanted);
        is_wanted
    };
    let limits = Limits {
        memory_bytes_max: subset.memory_bytes_max,
        ..Limits::NONE
    };
    let read = rdb::read_within(limits, &mut file, &mut image, wanted).map_err(refused)?;
    // The verdict on the checksum comes after the last piece.
    io::copy(&mut file, &mut io::sink()).map_err(|error| unreadable(&error))?;
    let (keys, digest) = (
        read.keys + others,
        if others == 0 { image.digest() } else { manifest.digest },
    );
    let (stored_keys, stored) = (manifest.keys, manifest.digest);
    if (keys, digest) != (stored_keys, stored) {
        let text = format!("it contains {keys} keys with digest {digest:016x}, not {stored_keys} with {stored:016x}");
        return Err(Answer::Unreadable(text.into()));
    }
    Ok(image)
}

fn import(socket: &UnixStream, import: Import, image: &mut Image) -> Result<(), Answer> {
    let (slots, now) = (Slots::of(import.slots), import.now);
    image.begin_turn(now, Mode::Replica);
    let wanted = |key: &[u8], expires_at: Option<WallTime>| slots.has_key(key) && expires_at.is_none_or(|at| at > now);
    let limits = Limits {
        memory_bytes_max: usize::try_from(import.memory_bytes_max).unwrap_or(usize::MAX),
        bytes_max: import.unpacked_bytes_max,
    };
    decompressed(FileReader::new(socket, &|_| {}))
        .map_err(|source| RdbError::Io { at: 0, source })
        .and_then(|from| rdb::read_within(limits, from, image, wanted))
        .map_err(refused)?;
    // The export of a full shard must fit into one of the same size.
    if image.memory_bytes() as u64 > import.shard_bytes_max.map_or(u64::MAX, Image::full_bytes) {
        return Err(Answer::ShardFull);
    }
    // An import has data only. Older engines must be able to read its snapshot.
    image.forget_settings();
    Ok(())
}

/// Returns for each applied record whether it ends a turn.
fn replay(image: &mut Image, mut records: Bytes, time: Duration, memory_bytes_max: u64) -> Result<Vec<u8>, Answer> {
    let (began, mut ends) = (Instant::now(), Vec::new());
    while !records.is_empty() {
        let record = take_record(&mut records).map_err(|error| unreadable(&error))?;
        let ends_turn = image.replay_record(record.epoch, record.written_at, &record.payload);
        let ends_turn = ends_turn.map_err(|error| unreadable(&error))?;
        // One short record can copy a large value.
        if (image.memory_bytes() + image.open_turn_bytes()) as u64 > memory_bytes_max {
            return Err(Answer::TooLarge);
        }
        ends.push(u8::from(ends_turn));
        if began.elapsed() >= time {
            break;
        }
    }
    Ok(ends)
}

fn summary(image: &mut Image) -> Answer {
    Answer::Summary(Summary {
        is_within_turn: image.drop_open_turn(),
        is_sealed: image.metadata().seal.is_some(),
        memory_bytes: image.memory_bytes() as u64,
    })
}

fn write(socket: &UnixStream, image: &Image, aux_fields: &[(String, String)]) -> io::Result<Written> {
    let aux_fields = Vec::from_iter(aux_fields.iter().map(|(name, value)| (&**name, &**value)));
    let piece = Vec::new();
    let mut file = FileWriter { socket, piece };
    let keys = rdb::write(image, &aux_fields, &mut file)?.keys;
    send(socket, &Answer::Piece, &file.piece)?;
    Ok(Written {
        keys,
        digest: image.digest(),
        memory_bytes: image.memory_bytes() as u64,
    })
}

fn manifest(body: &[u8]) -> io::Result<Manifest> {
    Manifest::decode(&String::from_utf8_lossy(body)).map_err(io::Error::other)
}

fn refused(error: RdbError) -> Answer {
    match matches!(error, RdbError::TooLarge { .. }) {
        true => Answer::TooLarge,
        false => unreadable(&error),
    }
}

fn unreadable(error: &dyn std::error::Error) -> Answer {
    Answer::Unreadable(crate::error_chain(error).into())
}

/// Reader of a file that asks for one piece after the other. Skips the rest of the current piece when it is dropped.
struct FileReader<'a> {
    piece: Take<&'a UnixStream>,
    is_last: bool,
    read_bytes: u64,
    on_progress: &'a dyn Fn(u64),
}

impl<'a> FileReader<'a> {
    fn new(socket: &'a UnixStream, on_progress: &'a dyn Fn(u64)) -> Self {
        Self {
            piece: socket.take(0),
            is_last: false,
            read_bytes: 0,
            on_progress,
        }
    }
}

impl Read for FileReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.piece.limit() == 0 && !self.is_last {
            send(self.piece.get_ref(), &Answer::More, &[])?;
            let (request, bytes) = receive_head(self.piece.get_ref())?;
            self.piece.set_limit(bytes as u64);
            self.is_last = !matches!(request, Request::Piece);
            if self.is_last && !matches!(request, Request::End { is_intact: true }) {
                return Err(io::ErrorKind::InvalidData.into());
            }
        }
        let read = self.piece.read(into)?;
        if read == 0 && !self.is_last && !into.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.read_bytes += read as u64;
        (self.on_progress)(self.read_bytes);
        Ok(read)
    }
}

impl Drop for FileReader<'_> {
    fn drop(&mut self) {
        let _ = io::copy(&mut self.piece, &mut io::sink());
    }
}

/// Writer of a file that sends a piece when it is full and more follows. So the last piece remains, and is not empty.
struct FileWriter<'a> {
    socket: &'a UnixStream,
    piece: Vec<u8>,
}

impl Write for FileWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.piece.len() == PIECE_BYTES && !bytes.is_empty() {
            send(self.socket, &Answer::Piece, &self.piece)?;
            self.piece.clear();
        }
        let (now, _) = bytes.split_at(bytes.len().min(PIECE_BYTES - self.piece.len()));
        self.piece.write(now)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn send(mut socket: &UnixStream, answer: &Answer, body: &[u8]) -> io::Result<()> {
    socket.write_all(&head(answer, body)?)?;
    socket.write_all(body)
}

/// Returns the next request with its body.
fn receive(mut socket: &UnixStream) -> io::Result<(Request, Vec<u8>)> {
    let (request, bytes) = receive_head(socket)?;
    let mut body = vec![0; bytes];
    socket.read_exact(&mut body)?;
    Ok((request, body))
}

/// Returns the next request, and the length of its body, which is still in the socket.
fn receive_head(mut socket: &UnixStream) -> io::Result<(Request, usize)> {
    let mut start = [0; LENGTHS_BYTES];
    socket.read_exact(&mut start)?;
    let (request_bytes, body_bytes) = lengths(start);
    let mut request = vec![0; request_bytes];
    socket.read_exact(&mut request)?;
    Ok((serde_json::from_slice(&request)?, body_bytes))
}

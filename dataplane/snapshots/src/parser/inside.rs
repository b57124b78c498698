//! The inside of a parser: all code of this package that reads the data of a tenant.
//! Guarantees that it uses nothing but its socket, with blocking calls: no file, no runtime, no thread. It trusts the other side.

use std::io::{self, Read, Take, Write};
use std::os::unix::net::UnixStream;

use tenure_engine::rdb::{self, Limits, RdbError, Subset};
use tenure_engine::{Image, ImageOptions, Mode, Slots};
use tenure_types::StreamId;

use super::messages::{Answer, LENGTHS_BYTES, Request, head, lengths};
use crate::{LoadError, Manifest, ObjectError};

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
    socket: UnixStream,
    subset: &Subset,
    options: ImageOptions,
    on_progress: &dyn Fn(&Manifest, u64),
) -> Result<Option<Loaded>, LoadError> {
    socket.set_nonblocking(false)?;
    loop {
        let manifest = match receive(&socket)? {
            (Request::Load, body) => manifest(&body)?,
            (Request::NoSnapshot { damaged: 0, .. }, _) => return Ok(None),
            (Request::NoSnapshot { stream, damaged }, _) => {
                let (stream, snapshots) = (StreamId::from_bits(stream), damaged);
                return Err(LoadError::AllDamaged { stream, snapshots });
            }
            (Request::StoreFailed(reason), _) => return Err(ObjectError::Forwarded { reason }.into()),
            _ => return Err(io::Error::from(io::ErrorKind::InvalidData).into()),
        };
        let loaded = load(&socket, &manifest, subset, options, on_progress);
        // A node that has stopped waiting does not spoil the result. Without one, the next read fails.
        let _ = send(&socket, loaded.as_ref().err().unwrap_or(&Answer::Done), &[]);
        match loaded {
            Ok(image) => return Ok(Some(Loaded { manifest, image })),
            Err(Answer::TooLarge) => return Err(LoadError::TooLarge),
            Err(_) => {}
        }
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
    let mut file = FileReader::new(socket, &on_progress);
    let (is_whole, mut others) = (subset.slots == Slots::all(), 0);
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

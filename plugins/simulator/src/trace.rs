//! Traces of requests: the object of each request and its size.
//! A file whose name does not determine its format is refused, unless the caller specifies the format.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use ruzstd::decoding::{FrameDecoder, StreamingDecoder};
use tenure_engine::Entry;

/// Time between requests of traces without times, in microseconds. Enough for policies to distinguish consecutive
/// requests.
const MICROS_PER_REQUEST: u64 = 4_000;

/// Size of objects in traces without sizes, in bytes.
const BYTES_DEFAULT: u32 = 1_024;

/// Format of a trace after decompression.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Lines of `time,object,size`, `object,size` or `object`. More columns and lines with `#` are skipped.
    Csv,
    /// Records of 24 bytes, as libCacheSim writes them: time (u32), object (u64), size (u32), next request (i64), little-endian.
    OracleGeneral,
    /// Objects as big-endian numbers of 32 bits.
    Keys32,
    /// Objects as big-endian numbers of 64 bits.
    Keys64,
}

impl Format {
    /// All formats and their names on the command line.
    pub const ALL: [(&str, Self); 4] = [
        ("csv", Self::Csv),
        ("oracle-general", Self::OracleGeneral),
        ("keys32", Self::Keys32),
        ("keys64", Self::Keys64),
    ];

    /// Returns the format that belongs to a file name.
    fn of_name(name: &str) -> Option<Self> {
        let name = name.strip_suffix(".zst").unwrap_or(name);
        let has_end = |ends: &[&str]| ends.iter().any(|end| name.ends_with(end));
        if has_end(&[".csv", ".txt"]) {
            Some(Self::Csv)
        } else if has_end(&[".oracleGeneral.bin", ".oracleGeneral"]) {
            Some(Self::OracleGeneral)
        } else {
            None
        }
    }
}

/// Request for an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Request {
    /// Number of the object. Objects are numbered from 0 in the order of their first requests.
    pub object: u32,
    /// Size of the object in bytes, 1 or more.
    pub bytes: u32,
}

/// Sequence of requests.
#[derive(Debug, Clone, Default)]
pub struct Trace {
    /// Requests in their order.
    pub requests: Vec<Request>,
    /// Size of each object at its first request.
    pub sizes: Vec<u32>,
    /// Mean time between requests in microseconds.
    pub micros_per_request: u64,
    /// Whether sizes are the memory that objects use in a cluster. See [`Trace::stored`].
    pub is_stored: bool,
}

/// Error while reading a trace.
#[derive(Debug, thiserror::Error)]
pub enum TraceError {
    /// The file cannot be read.
    #[error("could not read {path}")]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// Cause of the error.
        source: io::Error,
    },
    /// The format is not specified, and the file name does not determine it.
    #[error("the format of {path} is unknown: its name has no known extension")]
    UnknownFormat {
        /// Path of the file.
        path: PathBuf,
    },
    /// A line has an invalid format.
    #[error("line {line} does not have the form time,object,size: {text:?}")]
    BadLine {
        /// Line number, from 1.
        line: usize,
        /// Start of the line.
        text: String,
    },
    /// The file ends in the middle of a record.
    #[error("the trace ends in the middle of a record: it is truncated or has another format")]
    CutOff,
    /// The trace has no requests.
    #[error("the trace has no requests")]
    Empty,
    /// The trace has more than 2^32 objects.
    #[error("the trace has more than 4294967295 objects: simulate a part of it")]
    TooManyObjects,
}

impl Trace {
    /// Reads a file, or standard input if the path is `-`. Decompresses it if its name ends with `.zst`. Without
    /// `format`, the name determines the format.
    pub fn read(path: &Path, format: Option<Format>) -> Result<Self, TraceError> {
        let unreadable = |source| TraceError::Unreadable {
            path: path.to_owned(),
            source,
        };
        let name = path.to_string_lossy();
        let format = format
            .or_else(|| Format::of_name(&name))
            .ok_or_else(|| TraceError::UnknownFormat { path: path.to_owned() })?;
        let packed: Box<dyn Read> = if name == "-" {
            Box::new(io::stdin().lock())
        } else {
            Box::new(File::open(path).map_err(unreadable)?)
        };
        let from: Box<dyn Read> = if name.ends_with(".zst") {
            Box::new(Unpacked::new(packed).map_err(unreadable)?)
        } else {
            packed
        };
        Self::parse(BufReader::with_capacity(1 << 20, from), format).map_err(|error| match error {
            ParseError::Io(source) => unreadable(source),
            ParseError::Trace(error) => error,
        })
    }

    /// Total size of all objects, in bytes. A cache of this size misses only the first request of each object.
    pub fn footprint_bytes(&self) -> u64 {
        self.sizes.iter().copied().map(u64::from).sum()
    }

    /// Replaces the size of each object by the memory that it uses in a cluster, as a string whose key and value
    /// together have the original size. Caches then also count the metadata of their policies.
    #[must_use]
    pub fn stored(mut self) -> Self {
        let mut known = HashMap::new();
        let mut stored = |bytes: u32| {
            *known.entry(bytes).or_insert_with(|| {
                let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
                u32::try_from(Entry::memory_bytes_of(bytes)).unwrap_or(u32::MAX)
            })
        };
        self.sizes.iter_mut().for_each(|bytes| *bytes = stored(*bytes));
        for request in &mut self.requests {
            request.bytes = stored(request.bytes);
        }
        self.is_stored = true;
        self
    }

    fn parse(mut from: impl BufRead, format: Format) -> Result<Self, ParseError> {
        let mut builder = Builder::default();
        let (mut first_second, mut last_second) = (None, 0.0);
        match format {
            Format::Csv => {
                let mut line = String::new();
                for number in 1.. {
                    line.clear();
                    if from.read_line(&mut line)? == 0 {
                        break;
                    }
                    let text = line.trim();
                    if text.is_empty() || text.starts_with('#') {
                        continue;
                    }
                    let (second, object, bytes) = columns(text).ok_or_else(|| TraceError::BadLine {
                        line: number,
                        text: text.chars().take(60).collect(),
                    })?;
                    if let Some(second) = second {
                        first_second.get_or_insert(second);
                        last_second = second;
                    }
                    builder.add(object, bytes)?;
                }
            }
            Format::OracleGeneral => {
                while let Some(record) = next_record::<24>(&mut from)? {
                    let [e, f, g, h, id @ .., a, b, c, d, _, _, _, _, _, _, _, _] = record;
                    let id: [u8; 8] = id;
                    last_second = u32::from_le_bytes([e, f, g, h]).into();
                    first_second.get_or_insert(last_second);
                    builder.add(&id, u32::from_le_bytes([a, b, c, d]))?;
                }
            }
            Format::Keys32 => {
                while let Some(record) = next_record::<4>(&mut from)? {
                    builder.add(&record, BYTES_DEFAULT)?;
                }
            }
            Format::Keys64 => {
                while let Some(record) = next_record::<8>(&mut from)? {
                    builder.add(&record, BYTES_DEFAULT)?;
                }
            }
        }
        if builder.trace.requests.is_empty() {
            return Err(TraceError::Empty.into());
        }
        let seconds = last_second - first_second.unwrap_or(last_second);
        builder.trace.micros_per_request = micros_per_request(seconds, builder.trace.requests.len());
        Ok(builder.trace)
    }
}

#[allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the result is a rounded mean"
)]
fn micros_per_request(seconds: f64, requests: usize) -> u64 {
    let micros = seconds * 1_000_000.0 / requests as f64;
    if micros >= 1.0 {
        micros as u64
    } else {
        MICROS_PER_REQUEST
    }
}

/// Parses the time, object and size of a line.
fn columns(text: &str) -> Option<(Option<f64>, &[u8], u32)> {
    let columns: Vec<&str> = text.split(',').map(str::trim).collect();
    let (second, object, bytes) = match columns.as_slice() {
        [object] => (None, *object, Some(BYTES_DEFAULT)),
        [object, bytes] => (None, *object, bytes.parse().ok()),
        [second, object, bytes, ..] => (Some(second.parse().ok()?), *object, bytes.parse().ok()),
        [] => return None,
    };
    Some((second, object.as_bytes(), bytes?)).filter(|(_, object, _)| !object.is_empty())
}

/// Decompressed content of a file with one or more zstd frames.
struct Unpacked {
    /// Current frame. `None` at the end of the file.
    frame: Option<Frame>,
}

type Frame = StreamingDecoder<BufReader<Box<dyn Read>>, FrameDecoder>;

impl Unpacked {
    fn new(packed: Box<dyn Read>) -> io::Result<Self> {
        let frame = StreamingDecoder::new(BufReader::new(packed)).map_err(io::Error::other)?;
        Ok(Self { frame: Some(frame) })
    }
}

impl Read for Unpacked {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(frame) = &mut self.frame {
            let read = frame.read(buffer)?;
            if read > 0 || buffer.is_empty() {
                return Ok(read);
            }
            let mut packed = self.frame.take().map(StreamingDecoder::into_inner);
            if let Some(packed) = packed.take_if(|packed| packed.fill_buf().is_ok_and(|rest| !rest.is_empty())) {
                self.frame = Some(StreamingDecoder::new(packed).map_err(io::Error::other)?);
            }
        }
        Ok(0)
    }
}

fn next_record<const N: usize>(from: &mut impl BufRead) -> Result<Option<[u8; N]>, ParseError> {
    if from.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut record = [0; N];
    match from.read_exact(&mut record) {
        Ok(()) => Ok(Some(record)),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(TraceError::CutOff.into()),
        Err(error) => Err(error.into()),
    }
}

#[derive(Debug, thiserror::Error)]
enum ParseError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Trace(#[from] TraceError),
}

/// Assigns numbers to objects in the order of their first requests.
#[derive(Default)]
struct Builder {
    trace: Trace,
    numbers: HashMap<Box<[u8]>, u32>,
}

impl Builder {
    fn add(&mut self, object: &[u8], bytes: u32) -> Result<(), TraceError> {
        let bytes = bytes.max(1);
        let object = match self.numbers.get(object) {
            Some(number) => *number,
            None => {
                let number = u32::try_from(self.numbers.len()).map_err(|_| TraceError::TooManyObjects)?;
                self.numbers.insert(object.into(), number);
                self.trace.sizes.push(bytes);
                number
            }
        };
        self.trace.requests.push(Request { object, bytes });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(bytes: &[u8], format: Format) -> Result<Vec<(u32, u32)>, String> {
        let trace = Trace::parse(bytes, format).map_err(|error| error.to_string())?;
        let requests = trace.requests.iter();
        Ok(requests.map(|request| (request.object, request.bytes)).collect())
    }

    #[test]
    fn all_formats_are_parsed() {
        let csv = b"# time, object, size, next\n0, 77, 10, 3\n1, 5, 0\n2, 77, 10, -1\n";
        assert_eq!(parsed(csv, Format::Csv), Ok(vec![(0, 10), (1, 1), (0, 10)]));
        assert_eq!(
            parsed(b"a\nb\na\n", Format::Csv),
            Ok(vec![(0, 1_024), (1, 1_024), (0, 1_024)])
        );
        assert_eq!(
            parsed(&[0, 0, 0, 1, 0, 0, 0, 2], Format::Keys32),
            Ok(vec![(0, 1_024), (1, 1_024)])
        );
        assert_eq!(parsed(&[0, 0, 0, 1, 0, 0, 0, 2], Format::Keys64), Ok(vec![(0, 1_024)]));
        let mut record = [0; 24];
        (record[4], record[12]) = (9, 200);
        assert_eq!(parsed(&record, Format::OracleGeneral), Ok(vec![(0, 200)]));
    }

    #[test]
    fn the_mean_time_between_requests_is_that_of_the_trace() {
        let micros = |csv: &[u8]| {
            Trace::parse(csv, Format::Csv)
                .map(|trace| trace.micros_per_request)
                .ok()
        };
        assert_eq!(micros(b"10,a,1\n10,b,1\n12.5,a,1\n12,c,1\n"), Some(500_000));
        assert_eq!(micros(b"a,1\nb,1\n"), Some(4_000));
    }

    #[test]
    fn invalid_traces_are_refused() {
        let cut_off = "the trace ends in the middle of a record: it is truncated or has another format";
        assert_eq!(parsed(&[0; 25], Format::OracleGeneral), Err(cut_off.to_owned()));
        assert_eq!(parsed(b"", Format::Csv), Err("the trace has no requests".to_owned()));
        let bad = "line 2 does not have the form time,object,size: \"1,2,x\"";
        assert_eq!(parsed(b"1,2,3\n1,2,x\n", Format::Csv), Err(bad.to_owned()));
    }
}

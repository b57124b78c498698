//! Reading an RDB file into an image.
//! Entries are built as the bytes arrive, and are added to the table once, without effects.

mod arriving;

use std::io::Read as ReadBytes;

use tenure_types::WallTime;

use self::arriving::Arriving;
use super::source::Source;
use super::{RdbError, section};
use crate::dump::{Dialect, Input, skip_key_metadata, skip_module_data};
use crate::{DatabaseNumber, Image, types};

/// Last version without a checksum.
const VERSION_WITHOUT_CHECKSUM: u16 = 4;
/// Maximum memory of the facts that are returned; further ones are skipped. Redis once stored its scripts as facts.
const FACTS_BYTES_MAX: usize = 64 << 10;
/// Maximum bytes of a key in an error.
const SHOWN_BYTES_MAX: usize = 128;

/// Result of reading a file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Read {
    /// Number of keys that were added to the image.
    pub keys: u64,
    /// Number of keys that were not wanted, or had no elements.
    pub skipped: u64,
    /// Length of the file in bytes.
    pub bytes: u64,
    /// Facts about the writer of the file: names and values, in the order of the file. Metadata is not among them.
    pub facts: Vec<(String, String)>,
}

impl Read {
    /// Maximum bytes of a key. Data nodes don't let clients write longer ones either: effects that name a key, such as its deletion when it
    /// expires, must fit into a record. Members, values and fields without an expiry are logged only as clients send them.
    pub const KEY_BYTES_MAX: usize = 1 << 20;
}

/// Limits for a file that is not trusted: a small one may contain very much data.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Memory of the image and of the value that is being read. Only the copy of a field or member that is being added is not counted.
    pub memory_bytes_max: usize,
    /// Bytes that are read or decompressed, including those of keys that are not wanted. Bounds the time.
    pub bytes_max: u64,
}

impl Limits {
    /// No limits.
    pub const NONE: Self = Self {
        memory_bytes_max: usize::MAX,
        bytes_max: u64::MAX,
    };
}

/// Part of a snapshot that a reader needs.
#[derive(Debug, Clone)]
pub struct Subset {
    /// Slots whose keys are needed.
    pub slots: crate::Slots,
    /// Memory that these keys may take, in bytes.
    pub memory_bytes_max: usize,
}

impl Subset {
    /// Returns the whole snapshot, without a limit.
    pub fn all() -> Self {
        Self {
            slots: crate::Slots::all(),
            memory_bytes_max: usize::MAX,
        }
    }
}

/// Reads a whole RDB file of Redis or Valkey into an image, without effects. `wanted` returns whether to add a key, given its expiry: all
/// keys of Tenure's own snapshots are needed, but only those keys of other files that are not expired. Libraries of functions are always
/// added.
///
/// Eviction treats the keys as created at the time of the image, so [`Image::begin_turn`] must be called before. After an error the image
/// contains some of the keys, and must be discarded.
pub fn read(
    from: impl ReadBytes,
    image: &mut Image,
    wanted: impl FnMut(&[u8], Option<WallTime>) -> bool,
) -> Result<Read, RdbError> {
    read_within(Limits::NONE, from, image, wanted)
}

/// Does the same as [`read`], but fails before it exceeds a limit.
pub fn read_within(
    limits: Limits,
    mut from: impl ReadBytes,
    image: &mut Image,
    mut wanted: impl FnMut(&[u8], Option<WallTime>) -> bool,
) -> Result<Read, RdbError> {
    read_file(Source::new(&mut from, limits), image, &mut wanted)
}

/// Decides whether a key with this expiry is added.
type Wanted<'w> = &'w mut dyn FnMut(&[u8], Option<WallTime>) -> bool;

/// Not generic, so that the reader is compiled once, and optimized whoever calls it.
fn read_file<'i>(source: Source<'i>, image: &'i mut Image, wanted: Wanted<'i>) -> Result<Read, RdbError> {
    let mut reader = Reader {
        source,
        image,
        wanted,
        dialect: Dialect::Redis,
        key: Vec::new(),
        key_at: 0,
        database: 0,
        arriving: Arriving::default(),
        done: Read::default(),
        facts_bytes: 0,
    };
    let version;
    (version, reader.dialect) = reader.header()?;
    reader.sections()?;
    reader.end(version)?;
    reader.done.bytes = reader.source.at();
    Ok(reader.done)
}

struct Reader<'i> {
    source: Source<'i>,
    image: &'i mut Image,
    wanted: Wanted<'i>,
    dialect: Dialect,
    /// Key that is being read, and its position.
    key: Vec<u8>,
    key_at: u64,
    database: u64,
    arriving: Arriving,
    done: Read,
    facts_bytes: usize,
}

impl Reader<'_> {
    /// Reads the header, and returns the version with its dialect.
    fn header(&mut self) -> Result<(u16, Dialect), RdbError> {
        let start: [u8; 9] = self.source.array()?;
        let (digits, dialect) = if let Some(digits) = start.strip_prefix(b"REDIS") {
            (digits, Dialect::Redis)
        } else if let Some(digits) = start.strip_prefix(b"VALKEY") {
            (digits, Dialect::Valkey)
        } else {
            let start = start.escape_ascii().to_string();
            return Err(RdbError::NoRdbFile { start });
        };
        let is_number = digits.iter().all(u8::is_ascii_digit);
        let digits = String::from_utf8_lossy(digits);
        match digits.parse() {
            Ok(version) if is_number && Dialect::of(version) == Some(dialect) => Ok((version, dialect)),
            Ok(_) | Err(_) => Err(RdbError::UnknownVersion {
                version: digits.escape_debug().to_string(),
            }),
        }
    }

    /// Reads all sections up to the end.
    fn sections(&mut self) -> Result<(), RdbError> {
        let mut expires_at = None;
        loop {
            let at = self.source.at();
            match self.source.byte()? {
                section::END => return Ok(()),
                section::EXPIRY_MILLIS => {
                    expires_at = Some(time(i64::from_le_bytes(self.source.array()?)));
                }
                section::EXPIRY_SECONDS => {
                    let seconds = i32::from_le_bytes(self.source.array()?);
                    expires_at = Some(time(i64::from(seconds) * 1_000));
                }
                // Access data is not restored.
                section::FREQUENCY => drop(self.source.byte()?),
                section::IDLE_TIME => drop(self.source.length()?),
                section::DATABASE => self.database = self.source.length()?,
                section::SIZES => self.source.skip_lengths(2)?,
                section::SLOT_INFO => self.source.skip_lengths(3)?,
                section::TEMPLATE if self.dialect == Dialect::Redis => self.source.read_template()?,
                section::SLOT_IMPORT if self.dialect == Dialect::Valkey => self.slots_arriving()?,
                section::FACT => self.fact()?,
                section::MODULE_FACTS => {
                    self.source.length()?;
                    skip_module_data(&mut self.source)?;
                }
                section::LIBRARY => self.library()?,
                section::LIBRARY_OF_CANDIDATE => {
                    return Err(self
                        .source
                        .damage("it has functions in the format of release candidates of Redis 7.0"));
                }
                kind if skip_key_metadata(kind, self.dialect, &mut self.source)? => {}
                kind => {
                    self.key_at = at;
                    self.key(kind, expires_at.take())?;
                }
            }
        }
    }

    /// Reads what follows the last section: the checksum.
    fn end(&mut self, version: u16) -> Result<(), RdbError> {
        if version > VERSION_WITHOUT_CHECKSUM {
            let computed = self.source.checksum();
            let written = u64::from_le_bytes(self.source.array()?);
            if written != 0 && written != computed {
                return Err(RdbError::Checksum { written, computed });
            }
        }
        // An append-only file may begin as an RDB file does, and what follows is data too.
        if !self.source.is_at_end()? {
            return Err(self.source.damage("there is data after its end"));
        }
        Ok(())
    }

    fn key(&mut self, kind: u8, expires_at: Option<WallTime>) -> Result<(), RdbError> {
        self.key_name()?;
        let read = self.value(kind, expires_at);
        if let Err(RdbError::Damaged { at, what }) = read {
            let key = self.shown_key();
            return Err(RdbError::DamagedValue { key, at, what });
        }
        read
    }

    fn value(&mut self, kind: u8, expires_at: Option<WallTime>) -> Result<(), RdbError> {
        let layout = types::layout(kind).filter(|_| self.dialect.unsupported(kind).is_none());
        let layout = layout.ok_or_else(|| self.refused(kind))?;
        let database = DatabaseNumber::new(self.database).ok_or_else(|| RdbError::NoSuchDatabase {
            key: self.shown_key(),
            at: self.key_at,
            database: self.database,
        })?;
        if self.arriving.has(&self.key) || !(self.wanted)(&self.key, expires_at) {
            self.done.skipped += 1;
            return layout.skip(&mut self.source);
        }
        let head = self.image.new_head(&self.key, expires_at);
        // Some versions of Redis wrote values without elements by mistake, and skip them too.
        let Some(entry) = types::read(kind, head, self.image.keyspace().seed(), &mut self.source)? else {
            self.done.skipped += 1;
            return Ok(());
        };
        if !self.image.load(database, &self.key, entry) {
            return Err(RdbError::KeyExists {
                key: self.shown_key(),
                at: self.key_at,
            });
        }
        self.done.keys += 1;
        self.source.set_image_bytes(self.image.memory_bytes())
    }

    fn library(&mut self) -> Result<(), RdbError> {
        let loaded = self.image.loading().libraries.load(&self.source.string()?);
        let at = self.source.at();
        loaded.map_err(|source| RdbError::Library { at, source })?;
        self.source.set_image_bytes(self.image.memory_bytes())
    }

    fn key_name(&mut self) -> Result<(), RdbError> {
        let key = self.source.string()?;
        if key.len() > Read::KEY_BYTES_MAX {
            return Err(RdbError::KeyTooLong {
                key: shown(&key),
                at: self.key_at,
                bytes: key.len(),
                bytes_max: Read::KEY_BYTES_MAX,
            });
        }
        self.key.clear();
        self.key.extend_from_slice(&key);
        Ok(())
    }

    fn fact(&mut self) -> Result<(), RdbError> {
        let name = self.source.string()?.into_owned();
        self.source.grow(name.capacity())?;
        let value = self.source.string()?;
        if self.image.loading().load_fact(&name, &value) {
            self.source.grow(0)?;
            return self.source.set_image_bytes(self.image.memory_bytes());
        }
        // An empty fact takes memory too.
        let bytes = size_of::<(String, String)>() + name.len() + value.len();
        self.facts_bytes = self.facts_bytes.saturating_add(bytes);
        if self.facts_bytes <= FACTS_BYTES_MAX {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            self.done.facts.push((text(&name), text(&value)));
        }
        self.source.grow(0)
    }

    fn slots_arriving(&mut self) -> Result<(), RdbError> {
        self.source.skip_string()?;
        for _ in 0..self.source.length()? {
            let (first, last) = (self.source.length()?, self.source.length()?);
            if !self.arriving.add(first, last) {
                return Err(self.source.damage("it names slots that don't exist"));
            }
        }
        Ok(())
    }

    fn refused(&mut self, format: u8) -> RdbError {
        let (key, at) = (self.shown_key(), self.key_at);
        match self.dialect.unsupported(format) {
            Some(_) if matches!(format, 6 | 7) => match self.source.length() {
                Ok(id) => RdbError::ModuleValue {
                    key,
                    at,
                    module: module_name(id),
                },
                Err(error) => error,
            },
            Some(kind) => RdbError::UnsupportedType { key, at, kind },
            None => self.source.damage("the type of a value is unknown"),
        }
    }

    fn shown_key(&self) -> String {
        shown(&self.key)
    }
}

fn shown(key: &[u8]) -> String {
    let start = key.get(..SHOWN_BYTES_MAX);
    let rest = if start.is_some() { "…" } else { "" };
    format!("{}{rest}", start.unwrap_or(key).escape_ascii())
}

/// Converts an expiry. Times before 1970 and invalid times are long past.
fn time(unix_millis: i64) -> WallTime {
    WallTime::from_unix_millis(u64::try_from(unix_millis).unwrap_or(0).max(1))
}

/// Returns the name of a module's type: nine letters of 6 bits each, the first in the highest bits, then 10 bits of a version.
fn module_name(id: u64) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let letter = |at: u32| char::from(LETTERS[usize::from((id >> (58 - 6 * at)).to_le_bytes()[0] & 0x3f)]);
    (0..9).map(letter).collect()
}

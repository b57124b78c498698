//! Libraries of functions: what FUNCTION LOAD stores, by name.
//! Guarantees that what a file or a payload adds begins with a valid line of metadata, which names it, and that all codes together have a
//! bounded length. Commands check the same before they write an effect.
//! Leaves to the server: to compile the codes and to run their functions. Nothing here depends on their language.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::collections::memory::class_bytes;

/// Maximum bytes of unknown metadata in an error.
const SHOWN_BYTES_MAX: usize = 128;

/// Memory that the map takes for an entry: its nodes are at least half full.
const ENTRY_BYTES: usize = 2 * size_of::<(Box<[u8]>, Box<[u8]>)>();

/// Libraries of one shard.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Libraries {
    codes: BTreeMap<Box<[u8]>, Box<[u8]>>,
    code_bytes: usize,
    memory_bytes: usize,
    revision: u64,
}

/// Metadata in the first line of a library: `#!lua name=mylib`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LibraryHeader<'a> {
    /// Language of the code, as written.
    pub engine: &'a [u8],
    /// Name of the library: letters, digits and underscores.
    pub name: &'a [u8],
}

/// Error of a library that can't be stored. If Redis has the same error, the text is that of Redis.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LibraryError {
    /// The code doesn't begin with `#!`.
    #[error("Missing library metadata")]
    MetadataMissing,
    /// The first line doesn't end, or contains a zero byte.
    #[error("Invalid library metadata")]
    MetadataInvalid,
    /// The first line contains something other than a name.
    #[error("Invalid metadata value given: {value}")]
    MetadataUnknown {
        /// The value, cut after 128 bytes. Invalid UTF-8 is replaced.
        value: String,
    },
    /// The first line has several names.
    #[error("Invalid metadata value, name argument was given multiple times")]
    NameRepeated,
    /// The first line has no name.
    #[error("Library name was not given")]
    NameMissing,
    /// The name is empty, or contains something other than letters, digits and underscores.
    #[error(
        "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"
    )]
    NameInvalid,
    /// There is a library with this name.
    #[error("Library '{name}' already exists")]
    Exists {
        /// Name of the library.
        name: String,
    },
    /// All libraries together would have too much code.
    #[error("the libraries of functions would have more than {bytes_max} bytes of code together")]
    TooLarge {
        /// Maximum bytes of code.
        bytes_max: usize,
    },
}

impl Libraries {
    /// Maximum bytes of the codes of all libraries.
    pub const CODE_BYTES_MAX: usize = 16 << 20;

    /// Parses the first line of a library. The name may be in quotes.
    pub fn parse_header(code: &[u8]) -> Result<LibraryHeader<'_>, LibraryError> {
        let metadata = code.strip_prefix(b"#!").ok_or(LibraryError::MetadataMissing)?;
        let end = metadata.iter().position(|byte| *byte == b'\n');
        let line = end.map(|end| &metadata[..end]).filter(|line| !line.contains(&0));
        let line = line.ok_or(LibraryError::MetadataInvalid)?;
        // Nothing stands between `#!` and the engine, so the first word may be empty.
        let mut words = line.split(u8::is_ascii_whitespace);
        let (engine, mut name) = (words.next().unwrap_or_default(), None);
        for word in words.filter(|word| !word.is_empty()) {
            match word.split_at_checked(5) {
                Some((key, _)) if key.eq_ignore_ascii_case(b"name=") && name.is_some() => {
                    return Err(LibraryError::NameRepeated);
                }
                Some((key, value)) if key.eq_ignore_ascii_case(b"name=") => name = Some(value),
                _ => {
                    let shown = word.get(..SHOWN_BYTES_MAX).unwrap_or(word);
                    let value = String::from_utf8_lossy(shown).into_owned();
                    return Err(LibraryError::MetadataUnknown { value });
                }
            }
        }
        let name = match name.ok_or(LibraryError::NameMissing)? {
            [b'"', name @ .., b'"'] | [b'\'', name @ .., b'\''] | name => name,
        };
        let is_valid = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
        if name.is_empty() || !name.iter().all(is_valid) {
            return Err(LibraryError::NameInvalid);
        }
        Ok(LibraryHeader { engine, name })
    }

    /// Returns the code of a library, with its first line.
    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.codes.get(name).map(|code| &**code)
    }

    /// Returns names and codes, in the order of the names.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.codes.iter().map(|(name, code)| (&**name, &**code))
    }

    /// Number of libraries.
    pub fn len(&self) -> usize {
        self.codes.len()
    }

    /// Whether there are no libraries.
    pub fn is_empty(&self) -> bool {
        self.codes.is_empty()
    }

    /// Digest of all names and codes. Equal libraries have the same revision, on every node and also after a change was undone. Different
    /// ones have the same revision with a probability of 1 in 2^64.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Bytes of memory that all libraries take.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Checks whether libraries may be added, each in place of the one with its name.
    pub fn admit<'a>(&self, added: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Result<(), LibraryError> {
        let (mut more, mut fewer) = (0_usize, 0);
        for (name, code) in added {
            more = more.saturating_add(code.len());
            fewer += self.get(name).map_or(0, <[u8]>::len);
        }
        if self.code_bytes.saturating_add(more).saturating_sub(fewer) > Self::CODE_BYTES_MAX {
            let bytes_max = Self::CODE_BYTES_MAX;
            return Err(LibraryError::TooLarge { bytes_max });
        }
        Ok(())
    }

    /// Adds a library of a file or payload.
    pub(crate) fn load(&mut self, code: &[u8]) -> Result<(), LibraryError> {
        let name = Self::parse_header(code)?.name;
        if self.get(name).is_some() {
            let name = String::from_utf8_lossy(name).into_owned();
            return Err(LibraryError::Exists { name });
        }
        self.admit([(name, code)].into_iter())?;
        self.set(name, Some(code.into()));
        Ok(())
    }

    /// Replaces the code of a library, or removes the library. Returns the old code.
    pub(super) fn set(&mut self, name: &[u8], code: Option<Box<[u8]>>) -> Option<Box<[u8]>> {
        if let Some(code) = &code {
            self.code_bytes += code.len();
            self.memory_bytes += memory_of(name, code);
            self.revision = self.revision.wrapping_add(digest_of(name, code));
        }
        let replaced = match code {
            Some(code) => self.codes.insert(name.into(), code),
            None => self.codes.remove(name),
        };
        if let Some(code) = &replaced {
            self.code_bytes -= code.len();
            self.memory_bytes -= memory_of(name, code);
            self.revision = self.revision.wrapping_sub(digest_of(name, code));
        }
        replaced
    }
}

fn memory_of(name: &[u8], code: &[u8]) -> usize {
    ENTRY_BYTES + class_bytes(name.len()) + class_bytes(code.len())
}

fn digest_of(name: &[u8], code: &[u8]) -> u64 {
    xxh3_64_with_seed(code, xxh3_64(name))
}

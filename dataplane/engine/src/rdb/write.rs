//! Writing an RDB file.

use std::io::{Result, Write};

use super::section;
use super::sink::Sink;
use crate::dump::{Output, VALKEY_VERSION, put_length, put_libraries, put_string, version_of};
use crate::{Cursor, Entry, EventClasses, Image};

/// Lowest version that has scores as bits. Redis 4 wrote it, and every server since reads it.
const SCORES_VERSION: u16 = 8;
/// Lowest version that has libraries. Redis 7.0 wrote it, and every server since reads it.
const LIBRARIES_VERSION: u16 = 10;

/// Number of keys that are written between checks for errors.
const KEYS_AT_ONCE: usize = 4_096;

/// Result of writing a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Written {
    /// Number of keys.
    pub keys: u64,
    /// Length of the file in bytes.
    pub bytes: u64,
}

/// Writes a whole RDB file. `facts` are names and values that readers skip if they don't know them. Expired keys are written too, because
/// later effects in the log may refer to them.
pub fn write<W: Write>(image: &Image, facts: &[(&str, &str)], out: W) -> Result<Written> {
    let (keyspace, libraries) = (image.keyspace(), image.libraries());
    let mut sink = Sink::new(out);
    let header = match version(image) {
        version @ VALKEY_VERSION.. => format!("VALKEY{version:03}"),
        version => format!("REDIS{version:04}"),
    };
    sink.put(header.as_bytes());
    let event_classes = image.event_classes().to_string();
    let setting = (!event_classes.is_empty()).then_some((EventClasses::NAME, event_classes.as_str()));
    for (name, value) in facts.iter().chain(&setting) {
        sink.put(&[section::FACT]);
        put_string(&mut sink, name.as_bytes());
        put_string(&mut sink, value.as_bytes());
    }
    put_libraries(&mut sink, libraries);
    for database in keyspace.databases() {
        sink.put(&[section::DATABASE]);
        put_length(&mut sink, database.number().get().into());
        sink.put(&[section::SIZES]);
        put_length(&mut sink, database.len());
        put_length(&mut sink, database.volatile());

        let mut from = Some(Cursor::START);
        while let Some(cursor) = from {
            from = database.scan(cursor, KEYS_AT_ONCE, |entry| put_entry(&mut sink, entry));
            sink.check()?;
        }
    }
    sink.put(&[section::END]);
    Ok(Written {
        keys: keyspace.len() as u64,
        bytes: sink.finish()?,
    })
}

/// Returns the lowest version that can hold the data.
fn version(image: &Image) -> u16 {
    let has_libraries = !image.libraries().is_empty();
    let mut version = if has_libraries {
        LIBRARIES_VERSION
    } else {
        SCORES_VERSION
    };
    for database in image.keyspace().databases() {
        let raise = |entry: &Entry| version = version.max(version_of(entry.value().format()));
        database.scan(Cursor::START, usize::MAX, raise);
    }
    version
}

fn put_entry(out: &mut impl Output, entry: &Entry) {
    if let Some(at) = entry.expires_at() {
        out.put(&[section::EXPIRY_MILLIS]);
        out.put(&at.as_unix_millis().to_le_bytes());
    }
    let value = entry.value();
    out.put(&[value.format()]);
    put_string(out, entry.key());
    value.write(out);
}

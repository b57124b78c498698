//! Writing an RDB file.

use std::io::{Result, Write};

use super::section;
use super::sink::Sink;
use crate::dump::{Dialect, Output, Target, put_fact, put_length, put_string, version_of};
use crate::{Cursor, Database, DatabaseNumber, Entry, Image, Metadata};

/// Lowest version that has scores as bits. Redis 4 wrote it, and every server since reads it.
const SCORES_VERSION: u16 = 8;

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
pub fn write(image: &Image, facts: &[(&str, &str)], out: impl Write) -> Result<Written> {
    write_for(Target::default(), image, facts, out)
}

/// Does the same as [`write()`], for another server.
pub fn write_for(target: Target, image: &Image, facts: &[(&str, &str)], mut out: impl Write) -> Result<Written> {
    write_file(target, image, facts, &mut out)
}

/// Not generic, so that the writer is compiled once, and optimized whoever calls it.
fn write_file(target: Target, image: &Image, facts: &[(&str, &str)], out: &mut dyn Write) -> Result<Written> {
    let keyspace = image.keyspace();
    let mut version = lowest_version(image.metadata());
    for database in keyspace.databases() {
        let raise = |entry: &Entry| version = version.max(version_of_entry(entry, target.dialect));
        database.scan(Cursor::START, usize::MAX, raise);
    }
    let mut sink = Sink::new(out);
    sink.put(header(version).as_bytes());
    put_facts(&mut sink, facts);
    image.metadata().write(&mut sink, true);
    for database in keyspace.databases() {
        put_database(&mut sink, database.number());
        put_sizes(&mut sink, database);
        let mut from = Some(Cursor::START);
        while let Some(cursor) = from {
            from = database.scan(cursor, KEYS_AT_ONCE, |entry| put_entry(&mut sink, entry, target));
            sink.check()?;
        }
    }
    sink.put(&[section::END]);
    Ok(Written {
        keys: keyspace.len() as u64,
        bytes: sink.finish()?,
    })
}

/// Returns the version of a file with this metadata and no keys.
pub(super) fn lowest_version(metadata: &Metadata) -> u16 {
    metadata.file_version().max(SCORES_VERSION)
}

/// Returns the lowest version that can hold an entry.
pub(super) fn version_of_entry(entry: &Entry, dialect: Dialect) -> u16 {
    version_of(entry.value().format(dialect))
}

pub(super) fn header(version: u16) -> String {
    match Dialect::of(version) {
        Some(Dialect::Valkey) => format!("VALKEY{version:03}"),
        Some(Dialect::Redis) | None => format!("REDIS{version:04}"),
    }
}

pub(super) fn put_facts(out: &mut impl Output, facts: &[(&str, &str)]) {
    for (name, value) in facts {
        put_fact(out, name.as_bytes(), value.as_bytes());
    }
}

/// Selects the database of the next keys.
pub(super) fn put_database(out: &mut impl Output, number: DatabaseNumber) {
    out.put(&[section::DATABASE]);
    put_length(out, number.get().into());
}

/// Writes the numbers of keys, by which servers size their tables.
pub(super) fn put_sizes(out: &mut impl Output, database: Database<'_>) {
    out.put(&[section::SIZES]);
    put_length(out, database.len());
    put_length(out, database.volatile());
}

pub(super) fn put_entry(out: &mut impl Output, entry: &Entry, target: Target) {
    if let Some(at) = entry.expires_at() {
        out.put(&[section::EXPIRY_MILLIS]);
        out.put(&at.as_unix_millis().to_le_bytes());
    }
    let value = entry.value();
    out.put(&[value.format(target.dialect)]);
    put_string(out, entry.key());
    value.write(target, out);
}

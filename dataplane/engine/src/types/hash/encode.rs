//! Hashes in DUMP payloads and RDB files.
//! Redis and Valkey have different formats for fields that expire, and neither reads those of the other. All are read here, and that of
//! Valkey is written.

use tenure_types::WallTime;

use super::value::HashBuilder;
use crate::dump::{FieldExpiries, Input, Layout, Output, Packing, put_length, put_string};
use crate::number::parse_i64;
use crate::types::FileFormat;
use crate::{Hash, HashField};

const PLAIN: u8 = 4;
const WITH_EXPIRIES: u8 = 22;

/// Expiry that stands for none in the format of Valkey.
const NO_EXPIRY: i64 = -1;

const INVALID_EXPIRY: &str = "the expiry of a field is invalid";

impl FileFormat for Hash {
    const FORMATS: &'static [(u8, Layout)] = &[
        (PLAIN, Layout::Strings(2)),
        (9, Layout::Packed(Packing::Zipmap)),
        (13, Layout::Packed(Packing::Ziplist)),
        (16, Layout::Packed(Packing::Listpack)),
        (WITH_EXPIRIES, Layout::ExpiringFields(FieldExpiries::Absolute)),
        (24, Layout::ExpiringFields(FieldExpiries::Relative)),
        (25, Layout::ExpiringFields(FieldExpiries::Packed)),
    ];

    fn format(&self) -> u8 {
        self.next_expiry().map_or(PLAIN, |_| WITH_EXPIRIES)
    }

    fn write(&self, out: &mut impl Output) {
        let has_expiries = self.format() == WITH_EXPIRIES;
        put_length(out, self.len());
        for field in self.fields() {
            put_string(out, field.name);
            put_string(out, field.value);
            if has_expiries {
                let millis = field.expires_at.map(|at| at.as_unix_millis().cast_signed());
                out.put(&millis.unwrap_or(NO_EXPIRY).to_le_bytes());
            }
        }
    }

    fn read<I: Input>(layout: Layout, seed: u64, input: &mut I) -> Result<Self, I::Error> {
        let mut hash = HashBuilder::new(seed);
        let mut add = |name: &[u8], value: &[u8], expires_at| {
            hash.add(HashField {
                name,
                value,
                expires_at,
            })?;
            Ok(hash.memory_bytes())
        };
        let mut hash_bytes = 0;
        match layout {
            Layout::ExpiringFields(FieldExpiries::Absolute) => {
                for _ in 0..input.length()? {
                    let (name, value) = read_pair(input, hash_bytes)?;
                    let expiry = expiry(i64::from_le_bytes(input.array()?), NO_EXPIRY);
                    let added = expiry.and_then(|expires_at| add(&name, &value, expires_at));
                    hash_bytes = added.map_err(|what| input.damage(what))?;
                    input.grow(hash_bytes)?;
                }
            }
            Layout::ExpiringFields(FieldExpiries::Relative) => {
                let earliest = u64::from_le_bytes(input.array()?);
                for _ in 0..input.length()? {
                    let millis = input
                        .length()?
                        .checked_sub(1)
                        .map(|after| earliest.saturating_add(after));
                    let (name, value) = read_pair(input, hash_bytes)?;
                    let expiry = millis.map(|millis| time(millis.cast_signed())).transpose();
                    let added = expiry.and_then(|expires_at| add(&name, &value, expires_at));
                    hash_bytes = added.map_err(|what| input.damage(what))?;
                    input.grow(hash_bytes)?;
                }
            }
            Layout::ExpiringFields(FieldExpiries::Packed) => {
                let _earliest = input.array::<8>()?;
                Layout::Packed(Packing::Listpack).each_tuple(input, |[name, value, millis]| {
                    add(name, value, expiry(parse_i64(millis).ok_or(INVALID_EXPIRY)?, 0)?)
                })?;
            }
            Layout::String
            | Layout::Strings(_)
            | Layout::Scored(_)
            | Layout::Packed(_)
            | Layout::Ziplists
            | Layout::Listpacks
            | Layout::Stream(_) => layout.each_tuple(input, |[name, value]| add(name, value, None))?,
        }
        hash.finish().map_err(|what| input.damage(what))
    }
}

/// Reads the name and the value of a field, for a hash that takes this much memory so far.
fn read_pair<I: Input>(input: &mut I, hash_bytes: usize) -> Result<(Vec<u8>, Vec<u8>), I::Error> {
    let name = input.string()?.into_owned();
    input.grow(hash_bytes + name.capacity())?;
    Ok((name, input.string()?.into_owned()))
}

/// Converts a Unix time in milliseconds. `none` is the number that stands for no expiry.
fn expiry(millis: i64, none: i64) -> Result<Option<WallTime>, &'static str> {
    (millis != none).then(|| time(millis)).transpose()
}

fn time(millis: i64) -> Result<WallTime, &'static str> {
    let millis = u64::try_from(millis).map_err(|_| INVALID_EXPIRY)?;
    Ok(WallTime::from_unix_millis(millis))
}

//! Hashes in DUMP payloads and RDB files.
//! Redis and Valkey have different formats for fields that expire, and neither reads those of the other. All are read here. The dialect
//! decides which one is written.

use tenure_types::WallTime;

use super::value::HashBuilder;
use crate::dump::{
    Dialect, FieldExpiries, Input, Layout, Output, Packing, Target, Templated, put_length, put_number, put_string,
};
use crate::number::parse_i64;
use crate::types::FileFormat;
use crate::{Hash, HashField};

const PLAIN: u8 = 4;
const VALKEY_EXPIRIES: u8 = 22;
const REDIS_EXPIRIES: u8 = 24;

/// Latest expiry of a field in Redis, in Unix milliseconds: in the year 4199. Later ones are written as this one.
const REDIS_EXPIRY_MAX: u64 = (1 << 46) - 1;

/// Expiry that stands for none in the format of Valkey.
const NO_EXPIRY: i64 = -1;

const INVALID_EXPIRY: &str = "the expiry of a field is invalid";

impl FileFormat for Hash {
    const FORMATS: &'static [(u8, Layout)] = &[
        (PLAIN, Layout::Strings(2)),
        (9, Layout::Packed(Packing::Zipmap)),
        (13, Layout::Packed(Packing::Ziplist)),
        (16, Layout::Packed(Packing::Listpack)),
        (VALKEY_EXPIRIES, Layout::ExpiringFields(FieldExpiries::Absolute)),
        (REDIS_EXPIRIES, Layout::ExpiringFields(FieldExpiries::Relative)),
        (25, Layout::ExpiringFields(FieldExpiries::Packed)),
        (29, templated(true, true)),
        (30, templated(false, true)),
        (31, templated(true, false)),
        (32, templated(false, false)),
    ];

    fn format(&self, dialect: Dialect) -> u8 {
        match (self.next_expiry(), dialect) {
            (None, _) => PLAIN,
            (Some(_), Dialect::Valkey) => VALKEY_EXPIRIES,
            (Some(_), Dialect::Redis) => REDIS_EXPIRIES,
        }
    }

    fn write(&self, target: Target, out: &mut impl Output) {
        let format = self.format(target.dialect);
        // 0 stands for no expiry in Redis.
        let in_redis = |at: WallTime| at.as_unix_millis().clamp(1, REDIS_EXPIRY_MAX);
        let earliest = self.next_expiry().map_or(0, in_redis);
        if format == REDIS_EXPIRIES {
            out.put(&earliest.to_le_bytes());
        }
        put_length(out, self.len());
        for field in self.fields() {
            if format == REDIS_EXPIRIES {
                put_number(out, field.expires_at.map_or(0, |at| in_redis(at) - earliest + 1));
            }
            put_string(out, field.name);
            put_string(out, field.value);
            if format == VALKEY_EXPIRIES {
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
            Layout::Templated(layout) => layout.each_field(input, |[name, value]| add(name, value, None))?,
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

const fn templated(is_inline: bool, is_packed: bool) -> Layout {
    Layout::Templated(Templated { is_inline, is_packed })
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

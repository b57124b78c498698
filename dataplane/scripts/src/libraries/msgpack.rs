//! `cmsgpack`: values in the format MessagePack, as lua-cmsgpack 0.4.0 writes it.
//! A table whose keys are 1 to n is an array, also an empty one; any other is a map. Tables below a depth of 16 become nil.

use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};

use super::{
    DEPTH_MAX, Int, Interrupts, Output, RESULTS_MAX, Text, bad_argument, decoding, encoding, signed, unsigned,
};

/// Depth below which tables are packed as nil. Tables may contain themselves.
const PACKED_DEPTH_MAX: i32 = 16;

/// Creates the table of the library's functions.
pub(crate) fn table(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    table.set("_NAME", "cmsgpack")?;
    table.set("_VERSION", "lua-cmsgpack 0.4.0")?;
    table.set("pack", lua.create_function(pack)?)?;
    table.set(
        "unpack",
        lua.create_function(|lua, Text(data)| unpack(lua, &data, 0, 0))?,
    )?;
    let one = |lua: &Lua, (Text(data), offset): (_, Option<Int>)| unpack(lua, &data, 1, offset.unwrap_or_default().0);
    table.set("unpack_one", lua.create_function(one)?)?;
    let limited = |lua: &Lua, (Text(data), Int(limit), offset): (_, _, Option<Int>)| {
        unpack(lua, &data, limit, offset.unwrap_or_default().0)
    };
    table.set("unpack_limit", lua.create_function(limited)?)?;
    Ok(table)
}

/// Packs values one after the other.
fn pack(lua: &Lua, values: MultiValue) -> Result<LuaString> {
    if values.is_empty() {
        return Err(bad_argument(0, "pack", "MessagePack pack needs input."));
    }
    let mut packer = Packer {
        interrupts: Interrupts::new(lua),
        out: Output::new(lua),
    };
    encoding(lua, || {
        values.iter().try_for_each(|value| packer.value(value, 0))?;
        Ok(packer.out.bytes)
    })
}

struct Packer {
    interrupts: Interrupts,
    out: Output,
}

impl Packer {
    /// Packs a value that is within this many tables.
    #[allow(clippy::wildcard_enum_match_arm, reason = "every other type is packed as nil")]
    fn value(&mut self, value: &Value, depth: i32) -> Result<()> {
        self.interrupts.poll()?;
        match value {
            Value::Boolean(value) => self.out.push(&[0xc2 + u8::from(*value)]),
            Value::Integer(number) => put_number(&mut self.out, *number as f64),
            Value::Number(number) => put_number(&mut self.out, *number),
            Value::String(text) => {
                let text = text.as_bytes();
                put_head(&mut self.out, (0xa0, 31), [0xd9, 0xda, 0xdb, 0], text.len() as u64)?;
                self.out.push(&text)
            }
            Value::Table(table) if depth < PACKED_DEPTH_MAX => self.table(table, depth + 1),
            _ => self.out.push(&[0xc0]),
        }
    }

    fn table(&mut self, table: &Table, depth: i32) -> Result<()> {
        let (mut entries, mut last, mut is_array) = (0, 0, true);
        table.for_each(|key: Value, _: Value| {
            let index = key.as_i32().and_then(|key| u64::try_from(key).ok()).unwrap_or(0);
            is_array &= index > 0;
            last = last.max(index);
            entries += 1;
            Ok(())
        })?;
        if is_array && last == entries {
            put_head(&mut self.out, (0x90, 15), [0, 0xdc, 0xdd, 0], entries)?;
            return (1..=entries).try_for_each(|index| self.value(&table.raw_get(index)?, depth));
        }
        put_head(&mut self.out, (0x80, 15), [0, 0xde, 0xdf, 0], entries)?;
        table.for_each(|key: Value, value: Value| {
            self.value(&key, depth)?;
            self.value(&value, depth)
        })
    }
}

/// Packs a number as the shortest integer or float that is equal to it.
fn put_number(out: &mut Output, number: f64) -> Result<()> {
    #[allow(clippy::cast_possible_truncation, reason = "compared with the number")]
    let (integer, float) = (number as i64, number as f32);
    let bytes = integer.to_be_bytes();
    // The largest i64 is not a float: what looks equal to it is larger.
    if integer as f64 != number || integer == i64::MAX {
        if f64::from(float) == number {
            out.push(&[0xca])?;
            return out.push(&float.to_be_bytes());
        }
        out.push(&[0xcb])?;
        return out.push(&number.to_be_bytes());
    }
    match integer {
        0.. => put_head(out, (0, 127), [0xcc, 0xcd, 0xce, 0xcf], integer.unsigned_abs()),
        -32.. => out.push(&bytes[7..]),
        _ => {
            let width = (0_u8..3).find(|width| integer >> ((8 << width) - 1) == -1).unwrap_or(3);
            out.push(&[0xd0 + width])?;
            out.push(&bytes[8 - (1 << width)..])
        }
    }
}

/// Packs a length or a number in as few bytes as possible: within the marker up to a maximum, or in 1, 2, 4 or 8 bytes after one of four
/// markers. A marker of zero doesn't exist.
fn put_head(out: &mut Output, (marker, within): (u8, u64), markers: [u8; 4], number: u64) -> Result<()> {
    let bytes = number.to_be_bytes();
    if number <= within {
        return out.push(&[marker | bytes[7]]);
    }
    let width = (0..3)
        .find(|width| markers[*width] > 0 && number >> (8 << width) == 0)
        .unwrap_or(3);
    out.push(&[markers[width]])?;
    out.push(&bytes[8 - (1 << width)..])
}

/// Unpacks the values from an offset on, at most `limit`. They follow the offset of the next value, or -1 at the end. Without offset and
/// limit, only the values are returned.
fn unpack(lua: &Lua, data: &LuaString, limit: i64, offset: i64) -> Result<MultiValue> {
    let data = data.as_bytes();
    let length = data.len();
    let (Ok(most), Ok(start)) = (usize::try_from(limit), usize::try_from(offset)) else {
        let reason = format!("Invalid request to unpack with offset of {offset} and limit of {length}.");
        return Err(Error::runtime(reason));
    };
    let rest = data
        .get(start..)
        .ok_or_else(|| Error::runtime(format!("Start offset {offset} greater than input length {length}.")))?;
    let all = limit == 0 && offset == 0;
    let mut input = Input {
        lua,
        interrupts: Interrupts::new(lua),
        rest,
    };
    let mut results = MultiValue::new();
    while !input.rest.is_empty() && (all || results.len() < most) {
        if results.len() == RESULTS_MAX {
            return Err(too_deep());
        }
        results.push_back(decoding(lua, input.rest, || input.value(0))?);
    }
    if !all {
        let next = length - input.rest.len();
        results.push_front(Value::Number(if next == length { -1.0 } else { next as f64 }));
    }
    Ok(results)
}

/// Returns the error for too many values at once, or too many tables within each other. Redis has one for both.
fn too_deep() -> Error {
    Error::runtime("stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)")
}

/// Packed values that have not been read.
struct Input<'a> {
    lua: &'a Lua,
    interrupts: Interrupts,
    rest: &'a [u8],
}

impl<'a> Input<'a> {
    /// Unpacks a value that is within this many tables.
    fn value(&mut self, depth: i32) -> Result<Value> {
        self.interrupts.poll()?;
        let marker = self.take(1)?[0];
        let length = match marker {
            0x80..=0x9f => u64::from(marker & 0xf),
            0xa0..=0xbf => u64::from(marker & 0x1f),
            0xd9..=0xdb => self.number(1 << (marker - 0xd9))?,
            0xdc..=0xdf => self.number(2 << (marker & 1))?,
            _ => 0,
        };
        Ok(match marker {
            0x00..=0x7f => Value::Number(marker.into()),
            0xe0..=0xff => Value::Number(marker.cast_signed().into()),
            0xc0 => Value::Nil,
            0xc2 | 0xc3 => Value::Boolean(marker == 0xc3),
            0xca => Value::Number(f32::from_bits(u32::try_from(self.number(4)?).unwrap_or_default()).into()),
            0xcb => Value::Number(f64::from_bits(self.number(8)?)),
            // As in Redis, a number above the largest i64 becomes negative.
            0xcc..=0xcf => Value::Number(self.number(1 << (marker - 0xcc))?.cast_signed() as f64),
            0xd0..=0xd3 => {
                let bytes = 1 << (marker - 0xd0);
                Value::Number(signed(self.number(bytes)?, bytes) as f64)
            }
            0xa0..=0xbf | 0xd9..=0xdb => Value::String(self.lua.create_string(self.take(length)?)?),
            0x80..=0x8f | 0xde | 0xdf => self.table(length, true, depth + 1)?,
            0x90..=0x9f | 0xdc | 0xdd => self.table(length, false, depth + 1)?,
            0xc1 | 0xc4..=0xc9 | 0xd4..=0xd8 => return Err(Error::runtime("Bad data format in input.")),
        })
    }

    /// Nothing is allocated for the length, because it may be wrong.
    fn table(&mut self, length: u64, is_map: bool, depth: i32) -> Result<Value> {
        if depth > DEPTH_MAX {
            return Err(too_deep());
        }
        let table = self.lua.create_table()?;
        for index in 1..=length {
            let key = if is_map {
                self.value(depth)?
            } else {
                Value::Number(index as f64)
            };
            table.raw_set(key, self.value(depth)?)?;
        }
        Ok(Value::Table(table))
    }

    fn number(&mut self, bytes: u64) -> Result<u64> {
        Ok(unsigned(self.take(bytes)?))
    }

    fn take(&mut self, bytes: u64) -> Result<&'a [u8]> {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let split = self.rest.split_at_checked(bytes);
        let (taken, rest) = split.ok_or_else(|| Error::runtime("Missing bytes in input."))?;
        self.rest = rest;
        Ok(taken)
    }
}

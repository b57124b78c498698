//! Libraries that Redis adds to Lua: `bit`, `cjson`, `cmsgpack` and `struct`.
//! Guarantees that their functions return what they return in Redis, and that no argument makes one of them panic, recurse without
//! bound, or allocate much more than it was given and returns. Metamethods are not called.
//! Differences from Redis: the limits below, the texts of some errors, and the order in which the keys of a table are written.
//! The interpreter limits the memory and the time that a script may use.

pub(crate) mod bits;
pub(crate) mod json;
pub(crate) mod msgpack;
pub(crate) mod search;
pub(crate) mod structs;

#[cfg(test)]
mod tests;

use std::rc::Rc;

use mlua::{Error, FromLua, Lua, LuaString, Result, Value};

use crate::answer::whole;
use crate::limits::Limits;

/// Number of values that a function returns, at most. In Redis it is about 8,000.
pub(crate) const RESULTS_MAX: usize = 32_768;
/// Depth to which JSON is read and written and MessagePack is read, at most. In Redis it is 1000 by default, for which the stack of a worker
/// is too small: a level takes up to 6 KiB in a debug build.
const DEPTH_MAX: i32 = 128;

/// Memory that the values in one byte of JSON or MessagePack take at most, in bytes. A single byte can be a table within a table.
const DECODED_BYTES_MAX: usize = 256;

/// Argument that is a string, or a number with the 14 digits of Lua 5.1.
struct Text(LuaString);

impl FromLua for Text {
    fn from_lua(value: Value, lua: &Lua) -> Result<Self> {
        match value.as_f64().or(value.as_i64().map(|number| number as f64)) {
            Some(number) => lua.create_string(tenure_engine::significant(number, 14)),
            None => LuaString::from_lua(value, lua),
        }
        .map(Self)
    }
}

/// Argument that is the integer part of any number.
#[derive(Default)]
struct Int(i64);

impl FromLua for Int {
    fn from_lua(value: Value, lua: &Lua) -> Result<Self> {
        f64::from_lua(value, lua).map(whole).map(Self)
    }
}

/// String that a function is about to return. Until then it is outside of the interpreter's memory, so it needs a limit of its own.
struct Output {
    bytes: Vec<u8>,
    bytes_max: usize,
}

impl Output {
    fn new(lua: &Lua) -> Self {
        let limits = lua.app_data_ref::<Rc<Limits>>();
        Self {
            bytes: Vec::new(),
            bytes_max: limits.map_or(usize::MAX, |limits| limits.outside_bytes_max(lua)),
        }
    }

    fn push(&mut self, bytes: &[u8]) -> Result<()> {
        if self.bytes.len() + bytes.len() > self.bytes_max {
            return Err(Error::MemoryError(String::new()));
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }
}

/// Stops a script that is out of time while a function reads or writes many values. Their number can grow exponentially with the number of
/// tables, because one table can be in many others.
struct Interrupts {
    limits: Option<Rc<Limits>>,
    values: usize,
}

impl Interrupts {
    /// Number of values between two readings of the clock. Even an empty table takes milliseconds if it had millions of elements before.
    const INTERVAL: usize = 64;

    fn new(lua: &Lua) -> Self {
        let limits = lua.app_data_ref::<Rc<Limits>>().map(|limits| Rc::clone(&limits));
        Self { limits, values: 0 }
    }

    /// Counts a value.
    fn poll(&mut self) -> Result<()> {
        self.values += 1;
        match &self.limits {
            Some(limits) if self.values.is_multiple_of(Self::INTERVAL) => limits.check().map(drop),
            Some(_) | None => Ok(()),
        }
    }
}

/// Runs a function that creates values of at most this size. See [`Limits::allocate`].
fn allocate<T>(lua: &Lua, bytes_max: usize, work: impl FnOnce() -> T) -> T {
    match lua.app_data_ref::<Rc<Limits>>() {
        Some(limits) => limits.allocate(lua, bytes_max, work),
        None => work(),
    }
}

/// Runs a function that creates the values that are encoded in this text.
fn decoding<T>(lua: &Lua, text: &[u8], work: impl FnOnce() -> T) -> T {
    allocate(lua, text.len().saturating_mul(DECODED_BYTES_MAX), work)
}

/// Runs a function that only reads values, and returns their encoding as a string.
fn encoding(lua: &Lua, work: impl FnOnce() -> Result<Vec<u8>>) -> Result<LuaString> {
    let bytes = allocate(lua, 0, work)?;
    allocate(lua, bytes.len(), || lua.create_string(&bytes))
}

/// Returns the error for an argument, in the words of Lua.
fn bad_argument(position: usize, function: &str, reason: &str) -> Error {
    Error::runtime(format!("bad argument #{position} to '{function}' ({reason})"))
}

/// Reads an integer, highest byte first. Of more than 8 bytes, the last 8 count.
fn unsigned<'a>(bytes: impl IntoIterator<Item = &'a u8>) -> u64 {
    bytes.into_iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Extends the sign of an integer that was read from 1 to 8 bytes.
fn signed(number: u64, bytes: u64) -> i64 {
    let unused = 64 - 8 * bytes;
    (number << unused).cast_signed() >> unused
}

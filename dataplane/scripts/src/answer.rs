//! Results of scripts as replies.
//! Runs no Lua: metamethods are ignored. A table can contain itself, so depth, length and time are limited.
#![expect(clippy::wildcard_enum_match_arm, reason = "the values of Lua are not ours to list")]

use std::rc::Rc;

use mlua::{Error, Lua, Table, Value};
use tenure_engine::{Protocol, Reply};

use crate::error::Stopped;
use crate::limits::Limits;

/// Depth from which on nested tables are replaced by an error.
const DEPTH_MAX: usize = 128;

/// Result of a script.
#[derive(Debug)]
pub struct Answer {
    pub(crate) value: Value,
    /// Protocol version that the script has chosen. In RESP2, Lua's `true` is 1 and `false` is null.
    pub(crate) protocol: Protocol,
    pub(crate) limits: Rc<Limits>,
    pub(crate) lua: Lua,
}

impl Answer {
    /// Returns the text of the error, if the result is one.
    pub fn as_error(&self) -> Option<Vec<u8>> {
        let table = self.value.as_table()?;
        self.limits.allocate(&self.lua, 0, || line(table, "err"))
    }

    /// Writes the result as a reply. The reply is incomplete after an error, and if it becomes too long.
    pub fn write(&self, reply: &mut dyn Reply) -> Result<(), Stopped> {
        // Creates only the names of the fields that it looks for.
        match self
            .limits
            .allocate(&self.lua, 0, || self.put(&self.value, DEPTH_MAX, reply))
        {
            Err(_) if reply.check_length().is_ok() => Err(self.limits.stopped().unwrap_or(self.limits.out_of_memory())),
            _ => Ok(()),
        }
    }

    fn put(&self, value: &Value, depth_left: usize, reply: &mut dyn Reply) -> mlua::Result<()> {
        match value {
            Value::String(text) => reply.bulk(&text.as_bytes()),
            Value::Integer(number) => reply.integer(*number),
            Value::Number(number) => reply.integer(whole(*number)),
            Value::Boolean(yes) if self.protocol == Protocol::Resp3 => reply.boolean(*yes),
            Value::Boolean(true) => reply.integer(1),
            Value::Table(_) if depth_left == 0 => reply.error(b"ERR reached lua stack limit"),
            Value::Table(table) => self.put_table(table, depth_left - 1, reply)?,
            _ => reply.null(),
        }
        reply.check_length().map_err(Error::external)
    }

    fn put_table(&self, table: &Table, depth_left: usize, reply: &mut dyn Reply) -> mlua::Result<()> {
        self.limits.check()?;
        if let Some(error) = line(table, "err") {
            reply.error(&error);
        } else if let Some(status) = line(table, "ok") {
            reply.simple(&status);
        } else if let Some(number) = number(table, "double") {
            reply.double(number);
        } else if let Some(digits) = text(table, "big_number") {
            reply.big_number(&String::from_utf8_lossy(&digits).replace(['\r', '\n'], " "));
        } else if let Value::Table(parts) = table.raw_get("verbatim_string")?
            && let (Some(format), Some(string)) = (text(&parts, "format"), text(&parts, "string"))
        {
            let format = format.get(..3).unwrap_or(&format).escape_ascii().to_string();
            reply.verbatim(&format!("{format:3.3}"), &string);
        } else if let Value::Table(map) = table.raw_get("map")? {
            reply.map(entries(&map)?);
            map.for_each(|key: Value, value: Value| {
                self.put(&key, depth_left, reply)?;
                self.put(&value, depth_left, reply)
            })?;
        } else if let Value::Table(set) = table.raw_get("set")? {
            reply.set(entries(&set)?);
            set.for_each(|member: Value, _: Value| self.put(&member, depth_left, reply))?;
        } else {
            // The elements up to the first missing one, which may be fewer than the length that Lua reports.
            reply.array(table.sequence_values::<Value>().count());
            for element in table.sequence_values() {
                self.put(&element?, depth_left, reply)?;
            }
        }
        Ok(())
    }
}

fn entries(table: &Table) -> mlua::Result<usize> {
    let mut entries = 0;
    let counted = table.for_each(|_: Value, _: Value| {
        entries += 1;
        Ok(())
    });
    counted.map(|()| entries)
}

/// Returns a field if it is a string.
fn text(table: &Table, name: &str) -> Option<Vec<u8>> {
    Some(table.raw_get::<Value>(name).ok()?.as_string()?.as_bytes().to_vec())
}

/// Returns a field if it is a string, as a status or an error. As in Redis, it ends at a zero byte, and has blanks for its line ends.
pub(crate) fn line(table: &Table, name: &str) -> Option<Vec<u8>> {
    let bytes = text(table, name)?.into_iter().take_while(|byte| *byte != 0);
    Some(
        bytes
            .map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte })
            .collect(),
    )
}

/// Returns a field if it is a number.
fn number(table: &Table, name: &str) -> Option<f64> {
    match table.raw_get(name).ok()? {
        Value::Number(number) => Some(number),
        #[expect(clippy::cast_precision_loss, reason = "the script has the number as a float")]
        Value::Integer(number) => Some(number as f64),
        _ => None,
    }
}

/// Returns the integer part of a number. As in Redis, it is the smallest integer if the number is too large.
#[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
pub(crate) fn whole(number: f64) -> i64 {
    const TOO_LARGE: f64 = 9_223_372_036_854_775_808.0;
    if (-TOO_LARGE..TOO_LARGE).contains(&number) {
        number as i64
    } else {
        i64::MIN
    }
}

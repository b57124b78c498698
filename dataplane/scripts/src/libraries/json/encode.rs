//! `cjson.encode`. Numbers are written with 14 significant digits, unless a setting says otherwise.

use mlua::{Error, Lua, Result, Table, Value};

use super::{ARRAY_MARK, ESCAPES, OFF, ON, Options};
use crate::libraries::{DEPTH_MAX, Interrupts, Output};

pub(super) fn encode(lua: &Lua, options: Options, value: &Value) -> Result<Vec<u8>> {
    let mut encoder = Encoder {
        options,
        interrupts: Interrupts::new(lua),
        out: Output::new(lua),
    };
    encoder.value(value, 0)?;
    Ok(encoder.out.bytes)
}

struct Encoder {
    options: Options,
    interrupts: Interrupts,
    out: Output,
}

impl Encoder {
    /// Writes a value that is within this many tables.
    #[allow(clippy::wildcard_enum_match_arm, reason = "every other type is refused")]
    fn value(&mut self, value: &Value, depth: i32) -> Result<()> {
        self.interrupts.poll()?;
        match value {
            Value::Nil => self.out.push(b"null"),
            Value::LightUserData(pointer) if pointer.0.is_null() => self.out.push(b"null"),
            Value::Boolean(value) => self.out.push(if *value { b"true" } else { b"false" }),
            Value::Integer(number) => self.number(*number as f64),
            Value::Number(number) => self.number(*number),
            Value::String(text) => self.string(&text.as_bytes()),
            Value::Table(table) => self.table(table, depth + 1),
            _ => Err(refused(value.type_name(), "type not supported")),
        }
    }

    fn table(&mut self, table: &Table, depth: i32) -> Result<()> {
        if depth > self.options.encode_max_depth.min(DEPTH_MAX) {
            return Err(Error::runtime(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        let length = self.array_length(table)?;
        let mark = table.metatable().filter(|_| table.is_empty());
        if length > 0 || mark.is_some_and(|metatable| metatable.raw_get(ARRAY_MARK).unwrap_or(false)) {
            self.out.push(b"[")?;
            for index in 1..=length {
                if index > 1 {
                    self.out.push(b",")?;
                }
                self.value(&table.raw_get(index)?, depth)?;
            }
            return self.out.push(b"]");
        }
        let mut separator: &[u8] = b"{";
        table.for_each(|key: Value, value: Value| {
            self.out.push(separator)?;
            separator = b",";
            if matches!(key, Value::Integer(_) | Value::Number(_)) {
                self.out.push(b"\"")?;
                self.value(&key, depth)?;
                self.out.push(b"\"")?;
            } else if let Value::String(key) = key {
                self.string(&key.as_bytes())?;
            } else {
                return Err(refused(key.type_name(), "table key must be a number or string"));
            }
            self.out.push(b":")?;
            self.value(&value, depth)
        })?;
        self.out.push(if separator == b"{" { b"{}" } else { b"}" })
    }

    /// Returns the largest key, or zero for a table that is not an array: one with other keys than positive integers.
    fn array_length(&self, table: &Table) -> Result<i32> {
        let (mut elements, mut length) = (0, 0);
        for entry in table.pairs::<Value, Value>() {
            // In Redis, larger integers overflow, and make an object, too.
            let Some(key) = entry?.0.as_i32().filter(|key| *key > 0) else {
                return Ok(0);
            };
            elements += 1;
            length = length.max(key);
        }
        let options = &self.options;
        let is_sparse = i64::from(length) > elements * i64::from(options.sparse_ratio) && length > options.sparse_safe;
        match is_sparse && options.sparse_ratio > 0 {
            false => Ok(length),
            true if options.sparse_convert == ON => Ok(0),
            true => Err(refused("table", "excessively sparse array")),
        }
    }

    fn number(&mut self, number: f64) -> Result<()> {
        let digits = usize::try_from(self.options.number_precision).unwrap_or(1);
        match self.options.write_invalid {
            invalid if invalid == ON || number.is_finite() => {
                let text = tenure_engine::significant(number, digits);
                self.out.push(text.as_bytes())
            }
            OFF => Err(refused("number", "must not be NaN or Inf")),
            _ => self.out.push(b"null"),
        }
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        let is_escaped = |byte: &u8| matches!(byte, 0..0x20 | 0x7f | b'"' | b'\\' | b'/');
        self.out.push(b"\"")?;
        for part in text.split_inclusive(is_escaped) {
            let Some((last, plain)) = part.split_last().filter(|(last, _)| is_escaped(last)) else {
                self.out.push(part)?;
                continue;
            };
            self.out.push(plain)?;
            match ESCAPES.iter().find(|(_, byte)| byte == last) {
                Some((letter, _)) => self.out.push(&[b'\\', *letter])?,
                None => self.out.push(format!("\\u{last:04x}").as_bytes())?,
            }
        }
        self.out.push(b"\"")
    }
}

fn refused(type_name: &str, reason: &str) -> Error {
    Error::runtime(format!("Cannot serialise {type_name}: {reason}"))
}

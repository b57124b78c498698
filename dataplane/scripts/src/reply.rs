//! Replies of commands as values of Lua.
//! Guarantees that no more text is read than fits into the interpreter. Its limit alone would not do that: Lua stores equal strings once,
//! and a command can return the same large value thousands of times.

use std::cell::Cell;

use mlua::{Error, Lua, Table, Value};
use tenure_engine::{CommandError, Protocol, Reply, shortest};

use crate::limits::Limits;

/// Memory of an element of a table, in bytes.
const ELEMENT_BYTES: usize = 16;

/// Receives the reply of a command and builds a value of Lua from it.
pub(crate) struct LuaReply<'l> {
    lua: &'l Lua,
    limits: &'l Limits,
    protocol: Protocol,
    /// Containers whose elements are still missing, the outermost first.
    open: Vec<Open>,
    /// Bytes that further strings may have.
    text_bytes_left: Cell<usize>,
    done: Option<mlua::Result<Value>>,
}

struct Open {
    shape: Shape,
    table: Table,
    /// Number of missing elements. A pair of a map counts as two.
    missing: usize,
    /// Number of present elements.
    present: usize,
}

enum Shape {
    Array,
    Map { key: Option<Value> },
    Set,
}

impl<'l> LuaReply<'l> {
    pub(crate) fn new(lua: &'l Lua, limits: &'l Limits, protocol: Protocol) -> Self {
        Self {
            lua,
            limits,
            protocol,
            open: Vec::new(),
            text_bytes_left: Cell::new(limits.memory_bytes_max()),
            done: None,
        }
    }

    /// Returns the value. Fails if the interpreter has too little memory for it.
    pub(crate) fn finish(self) -> mlua::Result<Value> {
        self.done.unwrap_or(Ok(Value::Nil))
    }

    fn put(&mut self, value: mlua::Result<Value>) {
        if matches!(self.done, Some(Err(_))) {
            return;
        }
        let (lua, limits) = (self.lua, self.limits);
        match value {
            Ok(value) if !self.open.is_empty() => {
                if let Err(error) = limits.allocate(lua, 0, || self.add(value)) {
                    self.done = Some(Err(error));
                }
            }
            whole => self.done = Some(whole),
        }
    }

    fn add(&mut self, mut value: Value) -> mlua::Result<()> {
        while let Some(open) = self.open.last_mut() {
            open.present += 1;
            open.missing -= 1;
            match &mut open.shape {
                Shape::Array => open.table.raw_seti(open.present, value)?,
                Shape::Set => open.table.raw_set(value, true)?,
                Shape::Map { key } => match key.take() {
                    None => *key = Some(value),
                    Some(key) => open.table.raw_set(key, value)?,
                },
            }
            if open.missing > 0 {
                return Ok(());
            }
            let Some(full) = self.open.pop() else { return Ok(()) };
            value = self.close(full)?;
        }
        self.done = Some(Ok(value));
        Ok(())
    }

    /// Returns the value of a container whose elements are complete.
    fn close(&self, full: Open) -> mlua::Result<Value> {
        match full.shape {
            Shape::Array => Ok(Value::Table(full.table)),
            Shape::Map { .. } => self.field("map", Value::Table(full.table)),
            Shape::Set => self.field("set", Value::Table(full.table)),
        }
    }

    fn open(&mut self, shape: Shape, missing: usize) {
        // A table that grows has up to twice the space that it needs, and three times while it is copied.
        let capacity = match shape {
            Shape::Array => missing.min(self.text_bytes_left.get() / ELEMENT_BYTES),
            Shape::Map { .. } | Shape::Set => 0,
        };
        let create = || self.lua.create_table_with_capacity(capacity, 0);
        match self.limits.allocate(self.lua, capacity * ELEMENT_BYTES, create) {
            Ok(table) if missing == 0 => {
                let (missing, present) = (0, 0);
                let empty = Open {
                    shape,
                    table,
                    missing,
                    present,
                };
                let empty = self.close(empty);
                self.put(empty);
            }
            Ok(table) => self.open.push(Open {
                shape,
                table,
                missing,
                present: 0,
            }),
            Err(error) => self.put(Err(error)),
        }
    }

    /// Returns a table with one field, as which a script sees what Lua has no type for.
    fn field(&self, name: &str, value: Value) -> mlua::Result<Value> {
        self.limits.allocate(self.lua, 0, || {
            let table = self.lua.create_table_with_capacity(0, 1)?;
            table.raw_set(name, value)?;
            Ok(Value::Table(table))
        })
    }

    fn string(&self, bytes: &[u8]) -> mlua::Result<Value> {
        let left = self.text_bytes_left.get().checked_sub(bytes.len());
        self.text_bytes_left.set(left.unwrap_or(0));
        left.ok_or_else(|| Error::MemoryError(String::new()))?;
        let create = || self.lua.create_string(bytes).map(Value::String);
        self.limits.allocate(self.lua, bytes.len(), create)
    }

    fn text(&mut self, name: &str, text: &[u8]) {
        let value = self.string(text).and_then(|text| self.field(name, text));
        self.put(value);
    }
}

impl Reply for LuaReply<'_> {
    fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Fails if the interpreter has no memory left, before a command removes what it returns.
    fn check_length(&self) -> Result<(), CommandError> {
        match self.done {
            Some(Err(_)) => Err(CommandError::ReplyTooLong { bytes_max: 0 }),
            Some(Ok(_)) | None => Ok(()),
        }
    }

    fn simple(&mut self, text: &[u8]) {
        self.text("ok", text);
    }

    fn error(&mut self, text: &[u8]) {
        self.text("err", text);
    }

    fn integer(&mut self, number: i64) {
        self.put(Ok(Value::Integer(number)));
    }

    fn bulk(&mut self, bytes: &[u8]) {
        let value = self.string(bytes);
        self.put(value);
    }

    fn null(&mut self) {
        self.put(Ok(match self.protocol {
            Protocol::Resp2 => Value::Boolean(false),
            Protocol::Resp3 => Value::Nil,
        }));
    }

    fn null_array(&mut self) {
        self.null();
    }

    fn array(&mut self, replies: usize) {
        self.open(Shape::Array, replies);
    }

    fn map(&mut self, pairs: usize) {
        match self.protocol {
            Protocol::Resp2 => self.open(Shape::Array, pairs.saturating_mul(2)),
            Protocol::Resp3 => self.open(Shape::Map { key: None }, pairs.saturating_mul(2)),
        }
    }

    fn set(&mut self, replies: usize) {
        match self.protocol {
            Protocol::Resp2 => self.open(Shape::Array, replies),
            Protocol::Resp3 => self.open(Shape::Set, replies),
        }
    }

    fn double(&mut self, number: f64) {
        let value = match self.protocol {
            Protocol::Resp2 => self.string(shortest(number).as_bytes()),
            Protocol::Resp3 => self.field("double", Value::Number(number)),
        };
        self.put(value);
    }

    fn decimal(&mut self, digits: &str) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(digits.as_bytes()),
            Protocol::Resp3 => self.double(digits.parse().unwrap_or(f64::NAN)),
        }
    }

    fn boolean(&mut self, yes: bool) {
        self.put(Ok(match self.protocol {
            Protocol::Resp2 => Value::Integer(yes.into()),
            Protocol::Resp3 => Value::Boolean(yes),
        }));
    }

    fn big_number(&mut self, digits: &str) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(digits.as_bytes()),
            Protocol::Resp3 => self.text("big_number", digits.as_bytes()),
        }
    }

    fn verbatim(&mut self, format: &str, text: &[u8]) {
        let value = match self.protocol {
            Protocol::Resp2 => self.string(text),
            Protocol::Resp3 => self.verbatim_string(format, text),
        };
        self.put(value);
    }
}

impl LuaReply<'_> {
    fn verbatim_string(&self, format: &str, text: &[u8]) -> mlua::Result<Value> {
        let parts = self.lua.create_table_with_capacity(0, 2)?;
        parts.raw_set("format", format)?;
        parts.raw_set("string", self.string(text)?)?;
        self.field("verbatim_string", Value::Table(parts))
    }
}

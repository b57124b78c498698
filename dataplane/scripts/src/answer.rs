//! Results of scripts as replies.
#![expect(clippy::wildcard_enum_match_arm, reason = "the values of Lua are not ours to list")]

use mlua::{Table, Value};
use tenure_engine::{Protocol, Reply};

/// Depth from which on nested tables are replaced by an error. A table can contain itself.
const DEPTH_MAX: usize = 128;

/// Result of a script.
#[derive(Debug)]
pub struct Answer {
    pub(crate) value: Value,
    /// Version of the protocol that the script has chosen. In the older one, Lua's `true` is 1 and `false` is null.
    pub(crate) protocol: Protocol,
}

impl Answer {
    /// Returns the text of the error, if the result is one.
    pub fn as_error(&self) -> Option<String> {
        match &self.value {
            Value::Table(table) => field(table, "err").as_ref().map(text),
            _ => None,
        }
    }

    /// Writes the result as a reply.
    pub fn write(&self, reply: &mut dyn Reply) {
        self.put(&self.value, DEPTH_MAX, reply);
    }

    fn put(&self, value: &Value, depth_left: usize, reply: &mut dyn Reply) {
        match value {
            Value::String(text) => reply.bulk(&text.as_bytes()),
            Value::Integer(number) => reply.integer(*number),
            Value::Number(number) => reply.integer(whole(*number)),
            Value::Boolean(yes) if self.protocol == Protocol::Resp3 => reply.boolean(*yes),
            Value::Boolean(true) => reply.integer(1),
            Value::Table(_) if depth_left == 0 => reply.error("ERR reached lua stack limit"),
            Value::Table(table) => self.put_table(table, depth_left - 1, reply),
            _ => reply.null(),
        }
    }

    fn put_table(&self, table: &Table, depth_left: usize, reply: &mut dyn Reply) {
        if let Some(error) = field(table, "err") {
            return reply.error(&text(&error));
        }
        if let Some(status) = field(table, "ok") {
            return reply.simple(&text(&status));
        }
        match field(table, "double") {
            Some(Value::Number(number)) => return reply.double(number),
            #[expect(clippy::cast_precision_loss, reason = "the script has the number as a float")]
            Some(Value::Integer(number)) => return reply.double(number as f64),
            _ => {}
        }
        if let Some(Value::Table(map)) = field(table, "map") {
            let pairs = pairs(&map);
            reply.map(pairs.len());
            for (key, value) in pairs {
                self.put(&key, depth_left, reply);
                self.put(&value, depth_left, reply);
            }
            return;
        }
        if let Some(Value::Table(set)) = field(table, "set") {
            let members = pairs(&set);
            reply.set(members.len());
            members
                .iter()
                .for_each(|(member, _)| self.put(member, depth_left, reply));
            return;
        }
        if let Some(Value::String(digits)) = field(table, "big_number") {
            return reply.big_number(&digits.to_string_lossy());
        }
        if let Some(Value::Table(parts)) = field(table, "verbatim_string")
            && let (Some(format), Some(string)) = (field(&parts, "format"), field(&parts, "string"))
        {
            return reply.verbatim(&text(&format), &text(&string));
        }
        // The elements up to the first missing one, which may be fewer than the length that Lua tells.
        let element = |index: usize| table.raw_get(index).unwrap_or(Value::Nil);
        let length = (1..).take_while(|index| !element(*index).is_nil()).count();
        reply.array(length);
        for index in 1..=length {
            if reply.check_length().is_err() {
                return;
            }
            self.put(&element(index), depth_left, reply);
        }
    }
}

fn field(table: &Table, name: &str) -> Option<Value> {
    table.raw_get(name).ok().filter(|value: &Value| !value.is_nil())
}

fn pairs(table: &Table) -> Vec<(Value, Value)> {
    table.pairs().flatten().collect()
}

fn text(value: &Value) -> String {
    value.to_string().unwrap_or_default()
}

/// Returns the integer part of a number. As in Redis, it is the smallest integer if the number is too large.
#[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
fn whole(number: f64) -> i64 {
    const TOO_LARGE: f64 = 9_223_372_036_854_775_808.0;
    if (-TOO_LARGE..TOO_LARGE).contains(&number) {
        number as i64
    } else {
        i64::MIN
    }
}

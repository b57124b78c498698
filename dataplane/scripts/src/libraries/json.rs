//! `cjson`: JSON, as lua-cjson 2.1 reads and writes it.
//! Strings are bytes, and need not be UTF-8. An empty table is an object, and `null` is a light userdata.

mod decode;
mod encode;

use std::cell::Cell;
use std::rc::Rc;

use mlua::{IntoLua, Lua, MultiValue, Result, Table, Value, Variadic};

use super::{Text, bad_argument, decoding, encoding};

/// Letters of escape sequences, and the bytes that they stand for.
const ESCAPES: [(u8, u8); 8] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'/', b'/'),
    (b'b', 0x08),
    (b't', b'\t'),
    (b'n', b'\n'),
    (b'f', 0x0c),
    (b'r', b'\r'),
];
/// Field of a metatable whose table is written as an array, even if it is empty.
const ARRAY_MARK: &str = "__is_cjson_array";

const OFF: i32 = 0;
const ON: i32 = 1;

/// Settings of one instance of the library. Switches are [`OFF`] or [`ON`]. Scripts change them by the functions in [`SETTERS`].
#[derive(Clone, Copy)]
struct Options {
    /// Whether a sparse array is written as an object, instead of being refused. An array is sparse if its length exceeds `sparse_safe`,
    /// and `sparse_ratio` times the number of its elements. A ratio of zero stands for no limit.
    sparse_convert: i32,
    sparse_ratio: i32,
    sparse_safe: i32,
    encode_max_depth: i32,
    decode_max_depth: i32,
    /// Significant digits of numbers.
    number_precision: i32,
    /// Without effect: no buffer is kept.
    keep_buffer: i32,
    /// Whether infinity and NaN are written. 2 stands for writing them as null.
    write_invalid: i32,
    /// Whether infinity, NaN, and numbers with leading zeros or a plus sign are read.
    read_invalid: i32,
    /// Whether arrays are marked, so that they remain arrays when they are empty. Redis has this since 8.4.
    mark_arrays: i32,
}

/// Values that a setting may have.
enum Allowed {
    Numbers(i32, i32),
    /// Index in [`WORDS`], up to a maximum. The first two are false and true as well.
    Words(i32),
}

type Setting = (fn(&mut Options) -> &mut i32, Allowed);

const WORDS: [(i32, &str); 3] = [(OFF, "off"), (ON, "on"), (2, "null")];
const SWITCH: Allowed = Allowed::Words(ON);
const COUNT: Allowed = Allowed::Numbers(0, i32::MAX);
const DEPTH: Allowed = Allowed::Numbers(1, i32::MAX);
const DIGITS: Allowed = Allowed::Numbers(1, 14);

/// Functions that change settings, with one argument for each setting. They return the settings.
const SETTERS: [(&str, &[Setting]); 8] = [
    (
        "encode_sparse_array",
        &[
            (|all| &mut all.sparse_convert, SWITCH),
            (|all| &mut all.sparse_ratio, COUNT),
            (|all| &mut all.sparse_safe, COUNT),
        ],
    ),
    ("encode_max_depth", &[(|all| &mut all.encode_max_depth, DEPTH)]),
    ("decode_max_depth", &[(|all| &mut all.decode_max_depth, DEPTH)]),
    ("encode_number_precision", &[(|all| &mut all.number_precision, DIGITS)]),
    ("encode_keep_buffer", &[(|all| &mut all.keep_buffer, SWITCH)]),
    (
        "encode_invalid_numbers",
        &[(|all| &mut all.write_invalid, Allowed::Words(2))],
    ),
    ("decode_invalid_numbers", &[(|all| &mut all.read_invalid, SWITCH)]),
    ("decode_array_with_array_mt", &[(|all| &mut all.mark_arrays, SWITCH)]),
];

/// Current settings of an instance. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Settings(Rc<Cell<Options>>);

impl Settings {
    /// Restores the defaults.
    pub(crate) fn reset(&self) {
        self.0.take();
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            sparse_convert: OFF,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_max_depth: 1_000,
            decode_max_depth: 1_000,
            number_precision: 14,
            keep_buffer: ON,
            write_invalid: OFF,
            read_invalid: ON,
            mark_arrays: OFF,
        }
    }
}

/// Creates the table of the library's functions.
pub(crate) fn table(lua: &Lua, Settings(options): Settings) -> Result<Table> {
    let table = lua.create_table()?;
    table.set("_NAME", "cjson")?;
    table.set("_VERSION", "2.1.0")?;
    table.set("null", Value::NULL)?;
    table.set(
        "new",
        lua.create_function(|lua, ()| self::table(lua, Settings::default()))?,
    )?;

    let shared = options.clone();
    let encode = move |lua: &Lua, values: Variadic<Value>| match values.as_slice() {
        [value] => encoding(lua, || encode::encode(lua, shared.get(), value)),
        _ => Err(bad_argument(1, "encode", "expected 1 argument")),
    };
    table.set("encode", lua.create_function(encode)?)?;
    let array_metatable = lua.create_table_from([(ARRAY_MARK, true)])?;
    array_metatable.set_readonly(true);
    let shared = options.clone();
    let decode = move |lua: &Lua, (Text(text), others): (Text, MultiValue)| match others.is_empty() {
        true => {
            let text = text.as_bytes();
            decoding(lua, &text, || {
                decode::decode(lua, shared.get(), &array_metatable, &text)
            })
        }
        false => Err(bad_argument(1, "decode", "expected 1 argument")),
    };
    table.set("decode", lua.create_function(decode)?)?;

    for (name, settings) in SETTERS {
        let options = options.clone();
        let set = move |lua: &Lua, arguments: Variadic<Value>| {
            let mut changed = options.get();
            let mut results = MultiValue::new();
            for (index, (field, allowed)) in settings.iter().enumerate() {
                let setting = field(&mut changed);
                if let Some(argument) = arguments.get(index).filter(|argument| !argument.is_nil()) {
                    *setting = allowed
                        .read(argument)
                        .map_err(|reason| bad_argument(1, name, &reason))?;
                }
                results.push_back(allowed.show(lua, *setting)?);
            }
            options.set(changed);
            Ok(results)
        };
        table.set(name, lua.create_function(set)?)?;
    }
    Ok(table)
}

impl Allowed {
    fn read(&self, argument: &Value) -> std::result::Result<i32, String> {
        match (self, argument) {
            (Self::Numbers(min, max), _) => {
                let number = argument.as_i32().filter(|number| (min..=max).contains(&number));
                number.ok_or_else(|| format!("expected integer between {min} and {max}"))
            }
            (Self::Words(_), Value::Boolean(on)) => Ok((*on).into()),
            (Self::Words(max), _) => {
                let argument = argument.to_string().unwrap_or_default();
                let found = WORDS.iter().find(|(index, word)| index <= max && *word == argument);
                found
                    .map(|(index, _)| *index)
                    .ok_or_else(|| format!("invalid option '{argument}'"))
            }
        }
    }

    fn show(&self, lua: &Lua, setting: i32) -> Result<Value> {
        match (self, setting) {
            (Self::Words(_), OFF | ON) => Ok(Value::Boolean(setting == ON)),
            (Self::Words(_), _) => "null".into_lua(lua),
            (Self::Numbers(..), _) => setting.into_lua(lua),
        }
    }
}

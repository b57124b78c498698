//! `struct`: packs values into strings, and unpacks them, by a format.
//!
//! ```text
//!   b B        integer of 1 byte, signed or unsigned     f d     float, double
//!   h H        2 bytes                                   x       a zero byte
//!   l L T      8 bytes (T is unsigned)                   cN      N bytes of a string; c0 takes the length from the value, or from
//!   iN IN      N bytes, up to 32, or 4                           the number unpacked before it
//!   < > !N     little or big endian, alignment up to N   s       string that ends with a zero byte
//! ```

use mlua::{Error, FromLua, Lua, LuaString, MultiValue, Result, Table, Value};

use super::{Int, Output, RESULTS_MAX, Text, bad_argument, signed, unsigned};

/// Largest size of an integer in bytes.
const INTEGER_BYTES_MAX: usize = 32;

/// Creates the table of the library's functions.
pub(crate) fn table(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    table.set("pack", lua.create_function(pack)?)?;
    table.set("unpack", lua.create_function(unpack)?)?;
    table.set("size", lua.create_function(size)?)?;
    Ok(table)
}

fn pack(lua: &Lua, (Text(format), mut values): (Text, MultiValue)) -> Result<LuaString> {
    let format = format.as_bytes();
    let mut format = Format::new(&format, "pack");
    let mut out = Output::new(lua);
    let mut arguments = 1;
    while let Some(Element { letter, size, padding }) = format.next(out.bytes.len())? {
        out.push(&[0; INTEGER_BYTES_MAX][..padding])?;
        if letter == b'x' {
            out.push(&[0])?;
            continue;
        }
        let value = values.pop_front().unwrap_or(Value::Nil);
        arguments += 1;
        let type_name = value.type_name();
        let wrong_type = |expected| {
            let reason = format!("{expected} expected, got {type_name}");
            bad_argument(arguments, "pack", &reason)
        };
        if matches!(letter, b'c' | b's') {
            let Text(text) = Text::from_lua(value, lua).map_err(|_| wrong_type("string"))?;
            let text = text.as_bytes();
            let text = text.get(..if size == 0 { text.len() } else { size });
            // Redis counts one argument too many here.
            out.push(text.ok_or_else(|| bad_argument(arguments + 1, "pack", "string too short"))?)?;
            out.push(if letter == b's' { &[0] } else { &[] })?;
            continue;
        }
        let number = f64::from_lua(value, lua).map_err(|_| wrong_type("number"))?;
        #[allow(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "Redis leaves it to the processor, too"
        )]
        let bits = match letter {
            b'f' => (number as f32).to_bits().into(),
            b'd' => number.to_bits(),
            _ if number < 0.0 => (number as i64).cast_unsigned(),
            _ => number as u64,
        };
        let mut bytes = [0; INTEGER_BYTES_MAX];
        bytes[..8].copy_from_slice(&bits.to_le_bytes());
        if format.big_endian {
            bytes[..size].reverse();
        }
        out.push(&bytes[..size])?;
    }
    lua.create_string(out.bytes)
}

/// Returns the values, and the position behind them. Positions start at 1.
fn unpack(lua: &Lua, (Text(format), Text(data), from): (Text, Text, Option<Int>)) -> Result<MultiValue> {
    let (format, data) = (format.as_bytes(), data.as_bytes());
    let mut format = Format::new(&format, "unpack");
    let too_short = || bad_argument(2, "unpack", "data string too short");
    let from = usize::try_from(from.map_or(1, |Int(from)| from)).unwrap_or_default();
    let mut at = from
        .checked_sub(1)
        .ok_or_else(|| bad_argument(3, "unpack", "offset must be 1 or greater"))?;
    let mut results = MultiValue::new();
    while let Some(Element { letter, size, padding }) = format.next(at)? {
        if results.len() == RESULTS_MAX {
            return Err(Error::runtime("stack overflow (too many results)"));
        }
        at += padding;
        let rest = data.get(at..).ok_or_else(too_short)?;
        let length = match letter {
            b's' => {
                let zero = rest.iter().position(|byte| *byte == 0);
                zero.ok_or_else(|| Error::runtime("unfinished string in data"))?
            }
            b'c' if size == 0 => {
                let size = results.pop_back().and_then(|size| f64::from_lua(size, lua).ok());
                let size = size.ok_or_else(|| Error::runtime("format 'c0' needs a previous size"))?;
                #[allow(clippy::cast_possible_truncation, reason = "a length out of range is refused")]
                usize::try_from(size as i64).map_err(|_| too_short())?
            }
            _ => size,
        };
        let bytes = rest.get(..length).ok_or_else(too_short)?;
        match letter {
            b'x' => {}
            b's' | b'c' => results.push_back(Value::String(lua.create_string(bytes)?)),
            _ => results.push_back(Value::Number(number(letter, bytes, format.big_endian))),
        }
        at += length + usize::from(letter == b's');
    }
    results.push_back(Value::Number((at + 1) as f64));
    Ok(results)
}

fn size(_: &Lua, Text(format): Text) -> Result<f64> {
    let format = format.as_bytes();
    let mut format = Format::new(&format, "size");
    let mut size = 0;
    while let Some(element) = format.next(size)? {
        match element.letter {
            b's' => return Err(bad_argument(1, "size", "option 's' has no fixed size")),
            b'c' if element.size == 0 => return Err(bad_argument(1, "size", "option 'c0' has no fixed size")),
            _ => size += element.padding + element.size,
        }
    }
    Ok(size as f64)
}

fn number(letter: u8, bytes: &[u8], big_endian: bool) -> f64 {
    let bits = if big_endian {
        unsigned(bytes)
    } else {
        unsigned(bytes.iter().rev())
    };
    match letter {
        b'f' => f32::from_bits(u32::try_from(bits).unwrap_or_default()).into(),
        b'd' => f64::from_bits(bits),
        _ if letter.is_ascii_uppercase() => bits as f64,
        _ => signed(bits, bytes.len().clamp(1, 8) as u64) as f64,
    }
}

/// Part of a format that stands for bytes.
struct Element {
    letter: u8,
    /// Size in bytes. Zero for strings of any length.
    size: usize,
    /// Number of bytes before the element that align it. Less than [`INTEGER_BYTES_MAX`].
    padding: usize,
}

/// Reader of a format.
struct Format<'a> {
    rest: &'a [u8],
    function: &'static str,
    big_endian: bool,
    alignment: usize,
}

impl<'a> Format<'a> {
    fn new(format: &'a [u8], function: &'static str) -> Self {
        Self {
            rest: format,
            function,
            big_endian: false,
            alignment: 1,
        }
    }

    /// Returns the next element, for a position in the packed string.
    fn next(&mut self, position: usize) -> Result<Option<Element>> {
        while let Some((&letter, rest)) = self.rest.split_first() {
            self.rest = rest;
            let size = match letter {
                0 => break,
                b' ' => continue,
                b'<' | b'>' => {
                    self.big_endian = letter == b'>';
                    continue;
                }
                b'!' => {
                    let alignment = self.number(8)?;
                    if !alignment.is_power_of_two() {
                        return Err(Error::runtime(format!("alignment {alignment} is not a power of 2")));
                    }
                    self.alignment = alignment;
                    continue;
                }
                b's' => 0,
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'f' => 4,
                b'l' | b'L' | b'T' | b'd' => 8,
                b'c' => self.number(1)?,
                b'i' | b'I' => self.number(4)?,
                _ => {
                    let reason = format!("invalid format option '{}'", letter.escape_ascii());
                    return Err(bad_argument(1, self.function, &reason));
                }
            };
            if letter != b'c' && size > INTEGER_BYTES_MAX {
                let reason = format!("integral size {size} is larger than limit of {INTEGER_BYTES_MAX}");
                return Err(Error::runtime(reason));
            }
            let padding = match size.min(self.alignment) {
                0 => 0,
                _ if letter == b'c' => 0,
                unit => (unit - (position & (unit - 1))) & (unit - 1),
            };
            return Ok(Some(Element { letter, size, padding }));
        }
        Ok(None)
    }

    /// Reads a number that may follow a letter.
    fn number(&mut self, default: usize) -> Result<usize> {
        let digits = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (digits, rest) = self.rest.split_at(digits);
        self.rest = rest;
        if digits.is_empty() {
            return Ok(default);
        }
        let add = |sum: i32, digit: &u8| sum.checked_mul(10)?.checked_add(i32::from(digit - b'0'));
        let number = digits
            .iter()
            .try_fold(0, add)
            .and_then(|number| usize::try_from(number).ok());
        number.ok_or_else(|| Error::runtime("integral size overflow"))
    }
}

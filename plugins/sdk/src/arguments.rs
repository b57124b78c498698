//! Arguments of a command, converted to the parameters of its function. The errors are those of Redis.

use std::num::NonZero;
use std::str::FromStr;

use crate::{Error, Key, Result, host};

/// Error for an unknown option, or one without its value.
pub const SYNTAX_ERROR: &str = "ERR syntax error";

const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

/// Type of a parameter: a text, bytes, a number, or a type of your own.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be a parameter of a command",
    note = "use `Key`, `&str`, `&[u8]` or a number, or implement `FromArg` for it. `Key` and `bool` must be written without an alias, and not in an `Option`"
)]
pub trait FromArg<'a>: Sized {
    /// Converts an argument. The client reads the error.
    fn from_arg(arg: &'a [u8]) -> Result<Self>;
}

impl<'a> FromArg<'a> for &'a [u8] {
    fn from_arg(arg: &'a [u8]) -> Result<Self> {
        Ok(arg)
    }
}

impl FromArg<'_> for Vec<u8> {
    fn from_arg(arg: &[u8]) -> Result<Self> {
        Ok(arg.to_vec())
    }
}

impl<'a> FromArg<'a> for &'a str {
    fn from_arg(arg: &'a [u8]) -> Result<Self> {
        Ok(std::str::from_utf8(arg).map_err(|_| "ERR value is not valid UTF-8")?)
    }
}

impl FromArg<'_> for String {
    fn from_arg(arg: &[u8]) -> Result<Self> {
        <&str>::from_arg(arg).map(str::to_owned)
    }
}

macro_rules! floats {
    ($($type:ty)*) => {$(
        impl FromArg<'_> for $type {
            fn from_arg(arg: &[u8]) -> Result<Self> {
                // A number that is too large parses as infinity, which Redis accepts only by its name.
                let is_valid = |number: &Self| number.is_finite() || number.is_infinite() && !arg.iter().any(u8::is_ascii_digit);
                Ok(parse(arg).filter(is_valid).ok_or("ERR value is not a valid float")?)
            }
        }
    )*};
}
floats!(f32 f64);

macro_rules! integers {
    ($($type:ty)*) => {$(
        impl FromArg<'_> for $type {
            fn from_arg(arg: &[u8]) -> Result<Self> {
                integer(arg)
            }
        }

        impl FromArg<'_> for NonZero<$type> {
            fn from_arg(arg: &[u8]) -> Result<Self> {
                integer(arg)
            }
        }
    )*};
}
integers!(i8 i16 i32 i64 isize u8 u16 u32 u64 usize);

/// Parses an integer in its only form: without `+` and without leading zeros.
fn integer<T: FromStr>(arg: &[u8]) -> Result<T> {
    let is_plain = !matches!(arg, [b'+', ..] | [b'0', _, ..] | [b'-', b'0', ..]);
    Ok(parse(arg).filter(|_| is_plain).ok_or(NOT_AN_INTEGER)?)
}

fn parse<T: FromStr>(arg: &[u8]) -> Option<T> {
    std::str::from_utf8(arg).ok()?.parse().ok()
}

/// Arguments that have not been read yet.
#[derive(Debug)]
pub struct Arguments<'a> {
    command: &'a [u8],
    rest: &'a [Vec<u8>],
    /// Whether an option has been read. From then on, a missing argument is an error of syntax.
    has_options: bool,
}

impl<'a> Arguments<'a> {
    /// Reads a value.
    pub fn value<T: FromArg<'a>>(&mut self) -> Result<T> {
        let (first, rest) = self.rest.split_first().ok_or_else(|| self.wrong_number())?;
        self.rest = rest;
        T::from_arg(first)
    }

    /// Reads a key.
    pub fn key(&mut self) -> Result<Key<'a>> {
        self.value().map(Key)
    }

    /// Reads something unless all arguments are read.
    pub fn optional<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        (!self.rest.is_empty()).then(|| read(self)).transpose()
    }

    /// Reads something at least once, until all arguments are read.
    pub fn repeated<T>(&mut self, read: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut all = vec![read(self)?];
        while !self.rest.is_empty() {
            all.push(read(self)?);
        }
        Ok(all)
    }

    /// Reads the name of an option, in upper case. `None` if all arguments are read.
    pub fn option(&mut self) -> Option<Vec<u8>> {
        self.has_options = true;
        let (name, rest) = self.rest.split_first()?;
        self.rest = rest;
        Some(name.to_ascii_uppercase())
    }

    /// Checks that all arguments are read.
    pub fn end(&self) -> Result {
        self.rest.is_empty().then_some(()).ok_or_else(|| self.wrong_number())
    }

    fn wrong_number(&self) -> Error {
        if self.has_options {
            return SYNTAX_ERROR.into();
        }
        let command = String::from_utf8_lossy(self.command).to_ascii_lowercase();
        format!("ERR wrong number of arguments for '{command}' command").into()
    }
}

/// Runs a function that reads the arguments and writes the reply. Returns the value for the node.
pub fn run_command(command: fn(&mut Arguments<'_>) -> Result) -> i32 {
    host::report_panics();
    let run = || {
        let all = host::arguments()?;
        let (name, rest) = all.split_first().ok_or(SYNTAX_ERROR)?;
        command(&mut Arguments {
            command: name,
            rest,
            has_options: false,
        })
    };
    match run() {
        Ok(()) => 0,
        Err(error) => {
            host::fail(&error.to_string());
            1
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_the_forms_that_redis_accepts() {
        for (text, number) in [("0", 0), ("-5", -5), ("9223372036854775807", i64::MAX)] {
            assert_eq!(i64::from_arg(text.as_bytes()).unwrap(), number);
        }
        for text in ["", "+5", "05", "-0", " 5", "5 ", "1.0", "9223372036854775808"] {
            assert!(i64::from_arg(text.as_bytes()).is_err(), "{text}");
        }
        for (text, number) in [("1e3", 1000.0), ("+.5", 0.5), ("-inf", f64::NEG_INFINITY)] {
            assert_eq!(f64::from_arg(text.as_bytes()).unwrap(), number);
        }
        for text in ["", "nan", "1e999", " 1", "1x"] {
            assert!(f64::from_arg(text.as_bytes()).is_err(), "{text}");
        }
    }
}

//! Replies as values: read from RESP3, converted to types of Rust, and compared in tests.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;
use std::hash::Hash;
use std::io::BufRead;

use crate::{Error, FromArg, Result};

/// Reply of any type. In a test it can be compared with a number, a text, a `bool` and an array of those.
#[derive(Clone, PartialEq)]
pub enum Value {
    /// No value.
    Null,
    /// An integer.
    Integer(i64),
    /// A floating-point number. Clients with RESP2 get it as a text.
    Double(f64),
    /// A boolean. Clients with RESP2 get 1 or 0.
    Boolean(bool),
    /// A string.
    Bytes(Vec<u8>),
    /// One line such as `OK`.
    Status(String),
    /// An error. As a part of a command's reply, it doesn't undo the command.
    Error(String),
    /// An array.
    Array(Vec<Self>),
    /// A set. Clients with RESP2 get an array.
    Set(Vec<Self>),
    /// A map. Clients with RESP2 get an array of keys and values in turn.
    Map(Vec<(Self, Self)>),
}

impl Value {
    /// Converts the value. Fails if it is an error, or of another type.
    pub fn to<T: FromValue>(self) -> Result<T> {
        T::from_value(self)
    }

    /// Reads a reply of a node. `None` if it is incomplete or malformed.
    pub(crate) fn read(from: &mut impl BufRead) -> Option<Self> {
        let mut line = Vec::new();
        from.read_until(b'\n', &mut line).ok()?;
        let (kind, line) = line.strip_suffix(b"\r\n")?.split_first()?;
        let line = String::from_utf8_lossy(line);
        let mut elements = || {
            (0..line.parse::<usize>().ok()?)
                .map(|_| Self::read(from))
                .collect::<Option<_>>()
        };
        Some(match kind {
            b'_' => Self::Null,
            b':' => Self::Integer(line.parse().ok()?),
            b',' => Self::Double(line.parse().ok()?),
            b'#' => Self::Boolean(line == "t"),
            b'+' | b'(' => Self::Status(line.into_owned()),
            b'-' => Self::Error(line.into_owned()),
            b'*' | b'>' => Self::Array(elements()?),
            b'~' => Self::Set(elements()?),
            b'%' => {
                let pairs = (0..line.parse::<usize>().ok()?).map(|_| Some((Self::read(from)?, Self::read(from)?)));
                Self::Map(pairs.collect::<Option<_>>()?)
            }
            b'$' | b'=' => {
                let len: usize = line.parse().ok()?;
                let mut bytes = vec![0; len + "\r\n".len()];
                from.read_exact(&mut bytes).ok()?;
                bytes.truncate(len);
                // A verbatim string starts with its format.
                bytes.drain(..if *kind == b'=' { "txt:".len().min(len) } else { 0 });
                Self::Bytes(bytes)
            }
            _ => return None,
        })
    }

    /// Returns a string, or a number as text.
    fn into_bytes(self, expected: &str) -> Result<Vec<u8>> {
        match self {
            Self::Bytes(bytes) => Ok(bytes),
            Self::Status(text) => Ok(text.into_bytes()),
            Self::Integer(number) => Ok(number.to_string().into_bytes()),
            Self::Double(number) => Ok(number.to_string().into_bytes()),
            Self::Null | Self::Boolean(_) | Self::Error(_) | Self::Array(_) | Self::Set(_) | Self::Map(_) => {
                Err(self.mismatch(expected))
            }
        }
    }

    /// Returns the elements of an array or set, or the pairs of a map.
    fn into_elements(self) -> Result<Vec<Self>> {
        match self {
            Self::Array(elements) | Self::Set(elements) => Ok(elements),
            Self::Map(pairs) => Ok(pairs
                .into_iter()
                .map(|pair| Self::Array(<[_; 2]>::from(pair).into()))
                .collect()),
            Self::Null
            | Self::Integer(_)
            | Self::Double(_)
            | Self::Boolean(_)
            | Self::Bytes(_)
            | Self::Status(_)
            | Self::Error(_) => Err(self.mismatch("a list")),
        }
    }

    fn mismatch(self, expected: &str) -> Error {
        let found = match self {
            Self::Error(message) => return message.into(),
            Self::Null => "null, which needs an Option",
            Self::Integer(_) | Self::Double(_) => "a number",
            Self::Boolean(_) => "a boolean",
            Self::Bytes(_) | Self::Status(_) => "a string",
            Self::Array(_) | Self::Set(_) | Self::Map(_) => "a list",
        };
        format!("ERR the plugin expected {expected} in a reply, but got {found}").into()
    }
}

/// Type to which a reply can be converted. Strings and numbers convert to each other, a map to a list of pairs, and anything to `()`.
#[diagnostic::on_unimplemented(
    message = "a reply can't be converted to `{Self}`",
    note = "name the type of the reply, as in `call::<u64>(…)`, or ignore it with `call::<()>(…)`"
)]
pub trait FromValue: Sized {
    /// Converts a reply.
    fn from_value(value: Value) -> Result<Self>;
}

impl FromValue for Value {
    fn from_value(value: Value) -> Result<Self> {
        Ok(value)
    }
}

impl FromValue for () {
    fn from_value(value: Value) -> Result {
        if let Value::Error(message) = value {
            Err(message.into())
        } else {
            Ok(())
        }
    }
}

/// False for null and 0, true for `OK` and other integers.
impl FromValue for bool {
    fn from_value(value: Value) -> Result<Self> {
        Ok(match value {
            Value::Null => false,
            Value::Status(_) => true,
            Value::Boolean(yes) => yes,
            other @ (Value::Integer(_)
            | Value::Double(_)
            | Value::Bytes(_)
            | Value::Error(_)
            | Value::Array(_)
            | Value::Set(_)
            | Value::Map(_)) => i64::from_value(other)? != 0,
        })
    }
}

impl FromValue for Vec<u8> {
    fn from_value(value: Value) -> Result<Self> {
        value.into_bytes("a string")
    }
}

macro_rules! parsed {
    ($expected:literal: $($type:ty)*) => {$(
        impl FromValue for $type {
            fn from_value(value: Value) -> Result<Self> {
                Self::from_arg(&value.into_bytes($expected)?)
            }
        }
    )*};
}
parsed!("a string": String);
parsed!("a number": i16 i32 i64 isize u16 u32 u64 usize f32 f64);

impl<T: FromValue> FromValue for Option<T> {
    fn from_value(value: Value) -> Result<Self> {
        (!matches!(value, Value::Null))
            .then(|| T::from_value(value))
            .transpose()
    }
}

macro_rules! collections {
    ($(<$($parameter:ident $(: $bound:ident $(+ $more:ident)?)?),*> $type:ty;)*) => {$(
        impl<$($parameter: FromValue $(+ $bound $(+ $more)?)?),*> FromValue for $type {
            fn from_value(value: Value) -> Result<Self> {
                value.into_elements()?.into_iter().map(Value::to::<<Self as IntoIterator>::Item>).collect()
            }
        }
    )*};
}
collections! {
    <T> Vec<T>;
    <T: Ord> BTreeSet<T>;
    <T: Eq + Hash> HashSet<T>;
    <K: Ord, V> BTreeMap<K, V>;
    <K: Eq + Hash, V> HashMap<K, V>;
}

macro_rules! tuples {
    () => {};
    ($first:ident $($rest:ident)*) => {
        impl<$first: FromValue, $($rest: FromValue),*> FromValue for ($first, $($rest),*) {
            #[allow(non_snake_case, reason = "each element has the name of its type")]
            fn from_value(value: Value) -> Result<Self> {
                let elements = value.into_elements()?;
                let wrong = |elements: Vec<_>| format!("ERR the plugin expected another number of elements in a reply than {}", elements.len());
                let [$first, $($rest),*] = elements.try_into().map_err(wrong)?;
                Ok(($first.to()?, $($rest.to()?),*))
            }
        }
        tuples!($($rest)*);
    };
}
tuples!(A B C D E F G H);

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("Null"),
            Self::Integer(number) => number.fmt(f),
            Self::Double(number) => number.fmt(f),
            Self::Boolean(yes) => yes.fmt(f),
            Self::Bytes(bytes) => match std::str::from_utf8(bytes) {
                Ok(text) => text.fmt(f),
                Err(_) => write!(f, "b\"{}\"", bytes.escape_ascii()),
            },
            Self::Status(text) => write!(f, "Status({text:?})"),
            Self::Error(text) => write!(f, "Error({text:?})"),
            Self::Array(elements) => f.debug_list().entries(elements).finish(),
            Self::Set(elements) => f.debug_set().entries(elements).finish(),
            Self::Map(pairs) => f
                .debug_map()
                .entries(pairs.iter().map(|(key, value)| (key, value)))
                .finish(),
        }
    }
}

macro_rules! comparisons {
    ($($type:ty => $variant:ident),*) => {$(
        impl PartialEq<$type> for Value {
            fn eq(&self, other: &$type) -> bool {
                *self == Self::$variant(*other)
            }
        }
    )*};
}
comparisons!(i64 => Integer, f64 => Double, bool => Boolean);

/// A string, a status and an error equal their text.
impl PartialEq<&str> for Value {
    fn eq(&self, other: &&str) -> bool {
        matches!(self, Self::Bytes(bytes) if bytes == other.as_bytes())
            || matches!(self, Self::Status(text) | Self::Error(text) if text == other)
    }
}

impl<T, const N: usize> PartialEq<[T; N]> for Value
where
    Self: PartialEq<T>,
{
    fn eq(&self, other: &[T; N]) -> bool {
        matches!(self, Self::Array(elements) | Self::Set(elements) if elements == other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(resp: &str) -> Value {
        Value::read(&mut resp.replace(' ', "\r\n").as_bytes()).unwrap()
    }

    #[test]
    fn all_types_of_resp3_are_read() {
        let value = read("*8 _ :-1 ,inf #t =6 txt:ab %1 +k $0  ~1 -ERR (12 ");
        let shown = r#"[Null, -1, inf, true, "ab", {Status("k"): ""}, {Error("ERR")}, Status("12")]"#;
        assert_eq!(format!("{value:?}"), shown);
        for incomplete in ["", ":1", "*2\r\n:1\r\n", "$3\r\nab\r\n", "?\r\n"] {
            assert_eq!(Value::read(&mut incomplete.as_bytes()), None);
        }
    }

    #[test]
    fn replies_convert_to_the_types_that_fit_them() {
        let pairs = vec![("a".to_owned(), 1_u64)];
        assert_eq!(read("%1 $1 a $1 1 ").to::<Vec<(String, u64)>>().unwrap(), pairs);
        assert_eq!(
            read("*1 *2 $1 a ,1 ").to::<BTreeMap<_, _>>().unwrap(),
            BTreeMap::from_iter(pairs)
        );
        assert_eq!(read("*2 _ :0 ").to::<(Option<u64>, bool)>().unwrap(), (None, false));
        let error = |resp| read(resp).to::<u64>().unwrap_err().to_string();
        assert!(error("_ ").ends_with("a number in a reply, but got null, which needs an Option"));
        assert_eq!(error(":-1 "), "ERR value is not an integer or out of range");
        assert_eq!(error("-WRONGTYPE "), "WRONGTYPE");
    }
}

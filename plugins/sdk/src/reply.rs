//! Replies of commands, from the values that their functions return.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::host::{self, Piece};
use crate::{Error, Key, Result, Value};

/// Type that a command can return.
///
/// | type | reply |
/// |---|---|
/// | `()` | `OK` |
/// | integers, `f64`, `bool` | the same, up to 2^63 - 1. With RESP2, `f64` is a text and `bool` is 1 or 0 |
/// | `&str`, `String`, `&[u8]`, `Vec<u8>`, [`Key`] | a string |
/// | `Option` | null for `None` |
/// | `Vec`, arrays, tuples | an array |
/// | maps and sets | a map or set. With RESP2, an array |
/// | [`Value`] | any reply |
/// | `Result` | for `Err`, the command fails, and its writes are undone |
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be the reply of a command",
    note = "return a text, a number other than `u8`, a tuple or collection of those, or a `Value`"
)]
pub trait Reply {
    /// Writes the reply. For a type of your own, call it on exactly one other value, such as a tuple of its fields.
    fn reply(self) -> Result;
}

fn write(piece: Piece<'_>) -> Result {
    host::reply(piece);
    Ok(())
}

fn write_all<T: Reply>(header: Piece<'_>, elements: impl IntoIterator<Item = T>) -> Result {
    write(header)?;
    elements.into_iter().try_for_each(Reply::reply)
}

fn write_map<K: Reply, V: Reply>(mut pairs: impl ExactSizeIterator<Item = (K, V)>) -> Result {
    write(Piece::Map(pairs.len()))?;
    pairs.try_for_each(|(key, value)| key.reply().and_then(|()| value.reply()))
}

/// Implements [`Reply`] for each type by its expression.
macro_rules! replies {
    ($([$($generics:tt)*] $type:ty => |$value:pat_param| $write:expr;)*) => {$(
        impl<$($generics)*> Reply for $type {
            fn reply(self) -> Result {
                let $value = self;
                $write
            }
        }
    )*};
}

replies! {
    [] () => |()| write(Piece::Status("OK"));
    [] bool => |yes| write(Piece::Boolean(yes));
    [] f64 => |number| write(Piece::Double(number));
    [] f32 => |number| write(Piece::Double(number.into()));
    [] &[u8] => |bytes| write(Piece::Bytes(bytes));
    [] Vec<u8> => |bytes| write(Piece::Bytes(&bytes));
    [] &str => |text| write(Piece::Bytes(text.as_bytes()));
    [] String => |text| write(Piece::Bytes(text.as_bytes()));
    [] Key<'_> => |key| write(Piece::Bytes(&key));
    [T: Reply] Option<T> => |option| option.map_or_else(|| write(Piece::Null), Reply::reply);
    [T: Reply, E: Into<Error>] Result<T, E> => |result| result.map_err(Into::into)?.reply();
    [T: Reply] Vec<T> => |list| write_all(Piece::Array(list.len()), list);
    [T: Reply, const N: usize] [T; N] => |list| write_all(Piece::Array(N), list);
    [T: Reply] BTreeSet<T> => |set| write_all(Piece::Set(set.len()), set);
    [T: Reply, S] HashSet<T, S> => |set| write_all(Piece::Set(set.len()), set);
    [K: Reply, V: Reply] BTreeMap<K, V> => |map| write_map(map.into_iter());
    [K: Reply, V: Reply, S] HashMap<K, V, S> => |map| write_map(map.into_iter());
    [] Value => |value| match value {
        Value::Null => write(Piece::Null),
        Value::Integer(number) => number.reply(),
        Value::Double(number) => number.reply(),
        Value::Boolean(yes) => yes.reply(),
        Value::Bytes(bytes) => bytes.reply(),
        Value::Status(text) => write(Piece::Status(&text)),
        Value::Error(text) => write(Piece::Error(&text)),
        Value::Array(list) => list.reply(),
        Value::Set(set) => write_all(Piece::Set(set.len()), set),
        Value::Map(pairs) => write_map(pairs.into_iter()),
    };
}

macro_rules! integers {
    ($($type:ty)*) => {
        replies! {$(
            [] $type => |number| write(Piece::Integer(i64::try_from(number).map_err(|_| "ERR the plugin replied with an integer above 2^63 - 1")?));
        )*}
    };
}
integers!(i16 i32 i64 isize u16 u32 u64 usize);

macro_rules! tuples {
    () => {};
    ($first:ident $($rest:ident)*) => {
        impl<$first: Reply, $($rest: Reply),*> Reply for ($first, $($rest),*) {
            #[allow(non_snake_case, reason = "each element has the name of its type")]
            fn reply(self) -> Result {
                let ($first, $($rest),*) = self;
                write(Piece::Array([stringify!($first), $(stringify!($rest)),*].len()))?;
                $first.reply()?;
                $($rest.reply()?;)*
                Ok(())
            }
        }
        tuples!($($rest)*);
    };
}
tuples!(A B C D E F G H I J K L);
